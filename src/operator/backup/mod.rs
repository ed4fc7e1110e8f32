//! Reads and writes for EtcdBackup, EtcdBackupSchedule and EtcdRestore. `quorate_plan::backup` and `quorate_plan::restore` decide.
//!
//! The operator neither reads the credentials of a bucket nor talks to it.

pub mod metrics;
pub mod observe;
pub mod reconcile;
mod restore;
pub mod watch;
