//! The metrics of an EtcdBackupSchedule. An EtcdBackup is made once, and has none.

use jiff::Timestamp;
use quorate_api::backup::BackupStatus;
use quorate_api::condition::{STALLED, is_true};
use quorate_api::{EtcdBackup, EtcdBackupSchedule};

use crate::metrics::{Amount, ObjectGauge, Sample, one, truth};

/// State of a schedule when it was last observed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScheduleSample {
    /// Whether nothing is wrong with the last backup.
    pub ready: bool,
    /// When the last proven backup was made.
    pub made: Option<i64>,
}

/// Nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupSample;

/// Nothing, for an EtcdRestore.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoreSample;

impl Sample for RestoreSample {
    const KIND: &'static str = "EtcdRestore";
    const GAUGES: &'static [ObjectGauge<Self>] = &[];
}

impl Sample for ScheduleSample {
    const KIND: &'static str = "EtcdBackupSchedule";
    const GAUGES: &'static [ObjectGauge<Self>] = &[
        ("backup_ready", "1 while the last backup of a schedule was made and proven.", |sample| {
            truth(sample.ready)
        }),
        ("backup_timestamp_seconds", "When the last proven backup of a schedule was made.", |sample| {
            one(sample.made.map(Amount::Whole))
        }),
    ];
}

impl Sample for BackupSample {
    const KIND: &'static str = "EtcdBackup";
    const GAUGES: &'static [ObjectGauge<Self>] = &[];
}

/// A kind whose metrics come from its status.
pub trait Measured {
    /// Its metrics.
    type Sample: Sample;
    /// Its state.
    fn sample(status: &BackupStatus) -> Self::Sample;
}

impl Measured for EtcdBackupSchedule {
    type Sample = ScheduleSample;

    fn sample(status: &BackupStatus) -> ScheduleSample {
        let made = status.last.as_ref().and_then(|last| last.time.parse::<Timestamp>().ok());
        // Until the first backup has ended, and during a pause, nothing is wrong.
        let ready = !is_true(&status.conditions, STALLED);
        ScheduleSample { ready, made: made.map(Timestamp::as_second) }
    }
}

impl Measured for EtcdBackup {
    type Sample = BackupSample;

    fn sample(_: &BackupStatus) -> BackupSample {
        BackupSample
    }
}
