//! EtcdBackup and EtcdBackupSchedule: a Job, or a CronJob, runs `quorate backup save`.
//!
//! [`task`] is what the spec asks for, [`plan`] says which of the [`manifests`] should exist, and [`status`] has what the Pods have
//! reported.
//!
//! **Invariants:**
//! - An EtcdBackup that has ended is not made again, also if its Job is deleted.
//! - A Job or CronJob that belongs to another owner is never changed.
//! - A schedule's `status.last` is in the store that its CronJob names ([`store`]).

mod cron;
pub mod hibernation;
pub mod jobs;
pub mod manifests;
pub mod observed;
pub mod plan;
pub mod restore_test;
pub mod space;
pub mod status;
pub mod store;
pub mod task;
