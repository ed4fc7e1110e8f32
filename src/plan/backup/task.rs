//! What an EtcdBackup or an EtcdBackupSchedule asks for.

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::{Resource, ResourceExt};
use quorate_api::backup::{BackupStore, EtcdBackupSpec};
use quorate_api::{EtcdBackup, EtcdBackupSchedule, EtcdRestore};
use serde_json::Value;

use crate::manifests::common;
use crate::names;

/// The common part of both kinds.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    /// Namespace of the object.
    pub namespace: String,
    /// Name of the object.
    pub name: String,
    /// UID of the object.
    pub uid: String,
    /// Generation of the object.
    pub generation: i64,
    /// Whether the object is being deleted.
    pub deleting: bool,
    /// Label of its Jobs and Pods, with its name.
    pub label: &'static str,
    /// The owner reference of its Jobs.
    pub owner: Value,
    /// The EtcdCluster.
    pub cluster: String,
    /// Where the backups are kept.
    pub store: BackupStore,
    /// Resources of the containers, if not the usual ones.
    pub resources: Option<ResourceRequirements>,
    /// Whether files are compressed.
    pub compress: bool,
    /// When they are made; `None` for once.
    pub schedule: Option<Schedule>,
}

/// Regular backups.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// As in a CronJob.
    pub schedule: String,
    /// Name of the time zone.
    pub time_zone: String,
    /// Number of backups that are kept.
    pub keep: i32,
    /// Further rules that keep backups: the end of a flag `--keep-…`, and its value.
    pub keep_also: Vec<(&'static str, i32)>,
    /// Whether the changes between them are kept, too.
    pub continuous: bool,
    /// After so many days one of them is restored as a test.
    pub drill_every_days: Option<i32>,
    /// Whether none are made.
    pub paused: bool,
}

/// A kind that asks for backups.
pub trait HasTask {
    /// What it asks for.
    fn task(&self) -> Task;
}

impl HasTask for EtcdBackup {
    fn task(&self) -> Task {
        let EtcdBackupSpec { cluster_ref, store, compress, resources } = &self.spec;
        Task {
            compress: *compress,
            ..build_task(self, names::BACKUP, &cluster_ref.name, (store, resources), None)
        }
    }
}

impl HasTask for EtcdBackupSchedule {
    fn task(&self) -> Task {
        let spec = &self.spec;
        let keep_also = [
            ("days", spec.keep_days),
            ("daily", spec.keep_daily),
            ("weekly", spec.keep_weekly),
            ("monthly", spec.keep_monthly),
        ];
        let schedule = Schedule {
            keep_also: keep_also.into_iter().filter_map(|(flag, count)| Some((flag, count?))).collect(),
            schedule: spec
                .schedule
                .clone()
                .unwrap_or_else(|| hourly_cron_line(&self.uid().unwrap_or_default())),
            time_zone: spec.time_zone.clone(),
            keep: spec.keep,
            continuous: spec.continuous,
            drill_every_days: spec.drill_every_days,
            paused: spec.paused,
        };
        let place = (&spec.store, &spec.resources);
        Task {
            compress: spec.compress,
            ..build_task(self, names::BACKUP_SCHEDULE, &spec.cluster_ref.name, place, Some(schedule))
        }
    }
}

/// Only for the Pod of its restore test, which gets the store with the backup.
impl HasTask for EtcdRestore {
    fn task(&self) -> Task {
        build_task(self, names::RESTORE, &self.spec.cluster_ref.name, (&BackupStore::default(), &None), None)
    }
}

fn build_task<K>(
    object: &K,
    label: &'static str,
    cluster: &str,
    (store, resources): (&BackupStore, &Option<ResourceRequirements>),
    schedule: Option<Schedule>,
) -> Task
where
    K: Resource<DynamicType = ()>,
{
    let name = object.name_any();
    let uid = object.uid().unwrap_or_default();
    Task {
        namespace: object.namespace().unwrap_or_default(),
        owner: common::owner::<K>(&name, &uid),
        name,
        uid,
        generation: object.meta().generation.unwrap_or_default(),
        deleting: object.meta().deletion_timestamp.is_some(),
        label,
        cluster: cluster.to_owned(),
        store: store.clone(),
        resources: resources.clone(),
        compress: false,
        schedule,
    }
}

/// Every hour, at a minute that depends on the object, so that many clusters are not backed up at the same moment.
fn hourly_cron_line(uid: &str) -> String {
    let sum = uid.bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    format!("{} * * * *", sum % 60)
}
