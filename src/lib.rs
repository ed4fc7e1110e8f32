//! Quorate: a Kubernetes operator for etcd.
//!
//! [`api`] has its custom resources, and is the interface of this library.

mod released;

#[doc(inline)]
pub use quorate_api as api;
#[doc(hidden)]
pub use released::{backup, cli, etcd, mirror, operator};
