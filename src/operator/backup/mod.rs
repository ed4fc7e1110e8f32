//! EtcdBackup and EtcdBackupSchedule: the operator makes a Job, or a CronJob, which runs `quorate backup save`.
//!
//! `observe` reads the cluster and the Pods of the Jobs, `manifests` makes the Jobs, and `status` tells what the Pods have reported.
//! The operator neither reads the credentials of a bucket nor talks to it.
//! `restore` has the kind EtcdRestore, which begins with a `drill`.
//!
//! **Invariants:**
//! - An EtcdBackup that has ended is not made again, also if its Job is deleted.
//! - A Job or CronJob that belongs to another owner is never changed.

mod cron;
pub mod drill;
pub mod manifests;
pub mod metrics;
pub mod observe;
pub mod observed;
pub mod reconcile;
mod restore;
pub mod status;
pub mod task;
pub mod watch;

#[cfg(test)]
mod tests;
