//! The mirror's own keys and leases in etcd.

pub mod checkpoint;
pub mod configs;
pub(crate) mod hex;
pub mod json;
pub mod ledger;
pub(crate) mod loop_detection;
pub mod origin;
pub mod saved;
