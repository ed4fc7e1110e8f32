//! The line about a cluster's backups.

use kube::api::ApiResource;
use kube::{Resource, ResourceExt as _};
use quorate_api::backup::{BackupMade, BackupStatus};
use quorate_api::condition::{CHANGES_KEPT, PAUSED, STALLED, STORE_TOO_SMALL, is_true};
use quorate_api::reason::Reason;
use quorate_api::{EtcdBackup, EtcdBackupSchedule};
use quorate_plan::json;
use quorate_report::grouped;
use serde::de::DeserializeOwned;

use crate::connect::Host;
use crate::problem::Problem;
use crate::style::{Ink, Style, strip_control_characters};

/// The schedules of a cluster.
pub(crate) async fn list_schedules(host: &Host, cluster: &str) -> Result<Vec<EtcdBackupSchedule>, Problem> {
    let mut all = list_objects::<EtcdBackupSchedule>(host).await?;
    all.retain(|schedule| schedule.spec.cluster_ref.name == cluster);
    Ok(all)
}

/// The EtcdBackups of a cluster that have a verified backup, the newest last.
pub(crate) async fn single_backups(host: &Host, cluster: &str) -> Result<Vec<EtcdBackup>, Problem> {
    let time = |backup: &EtcdBackup| Some(backup.status.as_ref()?.last.as_ref()?.time.clone());
    let mut all = list_objects::<EtcdBackup>(host).await?;
    all.retain(|backup| backup.spec.cluster_ref.name == cluster && time(backup).is_some());
    all.sort_by_key(time);
    Ok(all)
}

async fn list_objects<K: Resource<DynamicType = ()> + DeserializeOwned>(
    host: &Host,
) -> Result<Vec<K>, Problem> {
    let found = host.untyped(&ApiResource::erase::<K>(&()), Some(&host.namespace)).labelled("").await?;
    Ok(found.iter().filter_map(|found| json::parse(found).ok()).collect())
}

/// The state of a cluster's backups, from its schedules and EtcdBackups.
pub(super) struct Backups {
    pub(super) line: String,
    /// The message of a schedule that is stalled or paused, does not keep the changes, or will fill its volume.
    pub(super) problem: Option<String>,
    /// The schedules' last backups.
    pub(super) last: Vec<BackupMade>,
}

/// Reads the state of a cluster's backups. `None` if this user may not list the objects.
pub(super) async fn read_backups(host: &Host, cluster: &str, style: &Style) -> Option<Backups> {
    let all = list_schedules(host, cluster).await.ok()?;
    let descriptions: Vec<String> =
        all.iter().map(|one| describe_schedule(&one.name_any(), one.status.as_ref(), style)).collect();
    let problem = all.iter().find_map(|one| {
        let conditions = &one.status.as_ref()?.conditions;
        let find = |type_: &str, status: &str| {
            conditions.iter().find(|one| one.type_ == type_ && one.status == status)
        };
        let problem = find(STALLED, "True")
            .or_else(|| find(CHANGES_KEPT, "False"))
            .or_else(|| find(STORE_TOO_SMALL, "True"))
            // A schedule also pauses while its cluster hibernates.
            .or_else(|| if one.spec.paused { find(PAUSED, "True") } else { None })?;
        Some(strip_control_characters(&format!("EtcdBackupSchedule {}: {}", one.name_any(), problem.message)))
    });
    let line = if !descriptions.is_empty() {
        descriptions.join("; ")
    } else if let Some(newest_backup) = single_backups(host, cluster).await.ok()?.pop() {
        let none = style.paint("no schedule", Ink::Warning);
        format!(
            "{}; {none}",
            describe_schedule(&newest_backup.name_any(), newest_backup.status.as_ref(), style)
        )
    } else {
        format!("{}: create an EtcdBackupSchedule", style.paint("none", Ink::Warning))
    };
    Some(Backups { line, problem, last: all.into_iter().filter_map(|one| one.status?.last).collect() })
}

fn describe_schedule(name: &str, status: Option<&BackupStatus>, style: &Style) -> String {
    let status = status.cloned().unwrap_or_default();
    let last = status.last.as_ref().map(|last| {
        let age = last.time.parse().map_or_default(|time| style.since(time));
        let encrypted = last.encrypted.map_or("", |is| if is { ", encrypted" } else { ", not encrypted" });
        let changes = if is_true(&status.conditions, CHANGES_KEPT) { ", and all changes since" } else { "" };
        format!("{age} ago, revision {}, {}{encrypted}{changes}", grouped(last.revision), last.size)
    });
    let last = last.unwrap_or_else(|| "none in this store yet".to_owned());
    let is_stopped = is_true(&status.conditions, STALLED) || is_true(&status.conditions, PAUSED);
    let reason = if is_stopped { status.reason } else { None };
    // A schedule also has the reason Hibernated during a restore, so the text does not mention hibernation.
    let reason = reason.map(|reason| {
        if reason == Reason::Hibernated.to_string() { "waits for the members".to_owned() } else { reason }
    });
    let trouble = reason.map(|reason| format!(" - {}", style.paint(&reason, Ink::Warning)));
    format!("{last} ({name}){}", trouble.unwrap_or_default())
}
