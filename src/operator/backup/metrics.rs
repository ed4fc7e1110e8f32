//! The metrics of an EtcdBackupSchedule. An EtcdBackup is made once, and has none.

use jiff::Timestamp;
use quorate_api::backup::BackupStatus;
use quorate_api::condition::{CHANGES_KEPT, STALLED, STORE_TOO_SMALL, is_true};
use quorate_api::{EtcdBackup, EtcdBackupSchedule};

use crate::metrics::{Amount, ObjectGauge, Sample, boolean_series, one};

/// State of a schedule when it was last observed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScheduleSample {
    /// Name of the schedule's EtcdCluster.
    pub cluster: String,
    /// Whether the schedule is not Stalled.
    pub ready: bool,
    /// When the last verified backup was made, in seconds of the Unix epoch.
    pub made: Option<i64>,
    /// When the next backup is due, or was due, in seconds of the Unix epoch.
    pub due: Option<i64>,
    /// Whether the last changes are in the store; `None` unless the schedule is continuous and runs.
    pub changes_kept: Option<bool>,
    /// Whether outdated files could not be deleted.
    pub retention_failed: bool,
    /// Whether the volume has no space for all backups that the schedule keeps.
    pub store_too_small: bool,
}

/// An EtcdBackup has no metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupSample;

/// An EtcdRestore has no metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoreSample;

impl Sample for RestoreSample {
    const KIND: &'static str = "EtcdRestore";
    const GAUGES: &'static [ObjectGauge<Self>] = &[];
}

impl Sample for ScheduleSample {
    const KIND: &'static str = "EtcdBackupSchedule";
    const GAUGES: &'static [ObjectGauge<Self>] = &[
        (
            "backup_schedule_info",
            "Always 1. The label etcd_cluster names the schedule's EtcdCluster.",
            |sample| vec![(vec![("etcd_cluster", sample.cluster.clone())], Amount::Whole(1))],
        ),
        (
            "backup_ready",
            "1 while a schedule's last backup was made and verified, and until its first has ended.",
            |sample| boolean_series(sample.ready),
        ),
        (
            "backup_timestamp_seconds",
            "Time of a schedule's last verified backup. Absent before the first.",
            |sample| one(sample.made.map(Amount::Whole)),
        ),
        (
            "backup_due_timestamp_seconds",
            "When the backup after the last verified one is due. Absent while the schedule is paused or its cluster is stopped.",
            |sample| one(sample.due.map(Amount::Whole)),
        ),
        (
            "backup_changes_kept",
            "1 while a continuous schedule has stored all changes, except for the last 90 seconds at most.",
            |sample| one(sample.changes_kept.map(|kept| Amount::Whole(kept.into()))),
        ),
        (
            "backup_retention_failed",
            "1 if outdated files could not be deleted after the last backup.",
            |sample| boolean_series(sample.retention_failed),
        ),
        (
            "backup_store_too_small",
            "1 while a schedule's volume has no space for all the backups that it keeps.",
            |sample| boolean_series(sample.store_too_small),
        ),
    ];
}

impl Sample for BackupSample {
    const KIND: &'static str = "EtcdBackup";
    const GAUGES: &'static [ObjectGauge<Self>] = &[];
}

/// A kind whose metrics come from its status.
pub trait Measured {
    /// The values from which the metrics are rendered.
    type Sample: Sample;
    /// The values of this object when it has this status.
    fn sample(&self, status: &BackupStatus) -> Self::Sample;
}

impl Measured for EtcdBackupSchedule {
    type Sample = ScheduleSample;

    fn sample(&self, status: &BackupStatus) -> ScheduleSample {
        let made = status.last.as_ref().and_then(|last| last.time.parse::<Timestamp>().ok());
        // Until the first backup has ended, and during a pause, nothing is wrong.
        let ready = !is_true(&status.conditions, STALLED);
        let changes = status.conditions.iter().find(|condition| condition.type_ == CHANGES_KEPT);
        ScheduleSample {
            cluster: self.spec.cluster_ref.name.clone(),
            ready,
            made: made.map(Timestamp::as_second),
            due: status.due.as_ref().and_then(|due| due.parse().ok()).map(Timestamp::as_second),
            changes_kept: changes.map(|condition| condition.status == "True"),
            retention_failed: status.last.as_ref().is_some_and(|last| last.not_deleted.is_some()),
            store_too_small: is_true(&status.conditions, STORE_TOO_SMALL),
        }
    }
}

impl Measured for EtcdBackup {
    type Sample = BackupSample;

    fn sample(&self, _: &BackupStatus) -> BackupSample {
        BackupSample
    }
}
