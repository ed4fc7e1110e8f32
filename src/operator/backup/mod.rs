//! Reads and writes for EtcdBackup, EtcdBackupSchedule and EtcdRestore. `quorate_plan::backup` and `quorate_plan::restore` decide.
//!
//! The operator does not talk to a bucket. Of the store's Secret it keeps only hashes of the address and of the keys for encryption.

pub(crate) mod for_cluster;
pub mod metrics;
mod observe;
mod reconcile;
mod references;
mod restore;
mod watch;
