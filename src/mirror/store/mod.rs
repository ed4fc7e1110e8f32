//! The mirror's own keys and leases in etcd.

pub mod checkpoint;
pub(crate) mod hex;
pub mod holding_leases;
pub mod loop_detection;
pub mod origin;
pub mod release;
