//! EtcdBackup and EtcdBackupSchedule: a Job, or a CronJob, runs `quorate backup save`.
//!
//! [`task`] is what the spec asks for, [`plan`] says which of the [`manifests`] should exist, and [`status`] has what the Pods have
//! reported.
//!
//! **Invariants:**
//! - An EtcdBackup that has ended is not made again, also if its Job is deleted.
//! - A Job or CronJob that belongs to another owner is never changed.

mod cron;
pub mod manifests;
pub mod observed;
pub mod plan;
pub mod restore_test;
pub mod status;
pub mod task;
