//! The mirror's own keys and leases in etcd.

pub mod checkpoint;
pub(crate) mod hex;
pub mod loop_detection;
pub mod origin;

pub use quorate_report::mirror::leases as holding_leases;

pub use crate::release;
