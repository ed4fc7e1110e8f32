//! The mirror's own keys and leases in etcd.

pub mod checkpoint;
pub(crate) mod hex;
pub(crate) mod loop_detection;
pub mod origin;
