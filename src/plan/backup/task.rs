//! What an EtcdBackup or an EtcdBackupSchedule asks for.

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::{Resource, ResourceExt};
use quorate_api::backup::{BackupStore, DEFAULT_KEEP_DAILY, EtcdBackupSpec};
use quorate_api::{EtcdBackup, EtcdBackupSchedule, EtcdRestore};
use serde_json::Value;

use crate::manifests::common;
use crate::names;

/// The part of the spec and metadata that EtcdBackup and EtcdBackupSchedule share.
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
    /// The label that has the object's name on its Jobs and Pods.
    pub label: &'static str,
    /// The owner references of the object's Jobs.
    pub owner: Value,
    /// Name of the EtcdCluster.
    pub cluster: String,
    /// Where the backups are kept.
    pub store: BackupStore,
    /// Resources of the containers, if not the usual ones.
    pub resources: Option<ResourceRequirements>,
    /// Whether files are compressed.
    pub compress: bool,
    /// When backups are made; `None` for a single backup.
    pub schedule: Option<Schedule>,
}

/// Regular backups.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// The cron line, as in a CronJob.
    pub cron: String,
    /// Name of the time zone.
    pub time_zone: String,
    /// Number of backups that are kept.
    pub keep: i32,
    /// Further rules that keep backups: the end of a flag `--keep-…`, and its value.
    pub keep_also: Vec<(&'static str, i32)>,
    /// Whether the changes between backups are stored, too.
    pub continuous: bool,
    /// Days between two restore tests.
    pub restore_test_days: Option<i32>,
    /// Whether `spec.paused` stops all backups.
    pub paused: bool,
}

impl Schedule {
    /// Number of days of which the last backup is kept.
    pub(super) fn keep_daily(&self) -> i32 {
        self.keep_also.iter().find(|(rule, _)| *rule == "daily").map_or(0, |(_, count)| *count)
    }
}

/// A kind that asks for backups.
pub trait HasTask {
    /// The backups that the object asks for.
    fn task(&self) -> Task;
}

impl HasTask for EtcdBackup {
    fn task(&self) -> Task {
        let EtcdBackupSpec { cluster_ref, store, compress, resources } = &self.spec;
        Task {
            compress: *compress,
            ..build_task(self, names::BACKUP, &cluster_ref.name, store, resources.as_ref(), None)
        }
    }
}

impl HasTask for EtcdBackupSchedule {
    fn task(&self) -> Task {
        let spec = &self.spec;
        let keep_also = [
            ("days", spec.keep_days),
            ("daily", Some(spec.keep_daily.unwrap_or(DEFAULT_KEEP_DAILY.into()))),
            ("weekly", spec.keep_weekly),
            ("monthly", spec.keep_monthly),
        ];
        let schedule = Schedule {
            keep_also: keep_also.into_iter().filter_map(|(flag, count)| Some((flag, count?))).collect(),
            cron: spec.schedule.clone().unwrap_or_else(|| hourly_cron_line(&self.uid().unwrap_or_default())),
            time_zone: spec.time_zone.clone(),
            keep: spec.keep,
            continuous: spec.continuous,
            restore_test_days: spec.drill_every_days,
            paused: spec.paused,
        };
        Task {
            compress: spec.compress,
            ..build_task(
                self,
                names::BACKUP_SCHEDULE,
                &spec.cluster_ref.name,
                &spec.store,
                spec.resources.as_ref(),
                Some(schedule),
            )
        }
    }
}

/// An EtcdRestore needs a task only for the Pod that checks its backup. That Pod gets the store from the backup, not from the task.
impl HasTask for EtcdRestore {
    fn task(&self) -> Task {
        build_task(self, names::RESTORE, &self.spec.cluster_ref.name, &BackupStore::default(), None, None)
    }
}

fn build_task<K>(
    object: &K,
    label: &'static str,
    cluster: &str,
    store: &BackupStore,
    resources: Option<&ResourceRequirements>,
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
        resources: resources.cloned(),
        compress: false,
        schedule,
    }
}

/// Every hour, at a minute that depends on the object, so that many clusters are not backed up at the same time.
fn hourly_cron_line(uid: &str) -> String {
    let sum = uid.bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    format!("{} * * * *", sum % 60)
}
