//! Quorate: a Kubernetes operator for etcd.
//!
//! The library is [`api`], the custom resources. With `default-features = false`, the operator is not compiled.

#[doc(inline)]
pub use quorate_api as api;
