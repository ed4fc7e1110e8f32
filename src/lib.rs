//! Quorate: a Kubernetes operator for etcd.
//!
//! [`api`] has its custom resources, and is the interface of this library.

mod released;

#[doc(inline)]
pub use quorate_api as api;
#[doc(hidden)]
#[expect(deprecated, reason = "this is where they are exported")]
pub use released::{backup, cli, etcd, mirror, operator};
