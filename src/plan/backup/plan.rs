//! Which Jobs a backup or a schedule needs.

use quorate_api::EtcdCluster;
use quorate_api::backup::BackupStatus;
use serde_json::Value;

use super::manifests::{cron_job, deployment, first, job};
use super::observed::{Observed, is_of};
use super::task::{Schedule, Task};
use crate::installation::Installation;
use crate::kind::ObjectKind;
use crate::manifests::common::{digest, is_controlled_by};

pub fn has_formed(cluster: &EtcdCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some())
}

/// The Jobs that should exist, with those that do.
pub fn wanted<'a>(
    installation: &Installation,
    task: &Task,
    observed: &'a Observed,
    cluster: &EtcdCluster,
    before: &BackupStatus,
) -> Vec<(ObjectKind, Value, Option<&'a Value>)> {
    let has_ended = before.last.is_some() || observed.last_end().is_some();
    let one = |name: &str, found: &'a Option<Value>| {
        // A Job cannot be changed, and one that has ended is not made again.
        let missing = found.as_ref().is_none_or(|found| !is_controlled_by(&task.uid, found));
        (missing && !has_ended && !observed.is_stopped())
            .then(|| (ObjectKind::Job, job(task, cluster, installation, name), found.as_ref()))
    };
    let Some(rhythm) = &task.rhythm else { return one(&task.name, &observed.job).into_iter().collect() };
    let paused = |paused: bool| Schedule { paused: rhythm.paused || paused, ..rhythm.clone() };
    let regular = cron_job(task, &paused(observed.is_stopped()), cluster, installation);
    let begins = if rhythm.paused { None } else { one(&first(task), &observed.first) };
    // The follower gets the last changes of members that stop. And it would make a backup of its own beside the first one.
    let serves = cluster.status.as_ref().is_some_and(|status| status.ready_replicas > 0);
    let has_base = before.last.as_ref().is_some_and(|last| is_of(last, cluster.cluster_id()));
    let has_failed =
        observed.last_end().is_some_and(|end| !end.result.as_ref().is_ok_and(|made| made.proven));
    let waits = (observed.is_stopped() && !serves) || !(has_base || has_failed);
    let changes = (rhythm.continuous || observed.changes.is_some()).then(|| {
        (
            ObjectKind::Deployment,
            deployment(task, &paused(waits), cluster, installation),
            observed.changes.as_ref(),
        )
    });
    std::iter::once((ObjectKind::CronJob, regular, observed.job.as_ref()))
        .chain(begins)
        .chain(changes)
        .collect()
}

/// Name of the Job for a backup that cannot wait: the first one of a new cluster ID, or the one before a minor upgrade.
pub fn extra_job_name(task: &Task, cluster: &EtcdCluster, status: &BackupStatus) -> Option<String> {
    task.rhythm.as_ref().filter(|rhythm| !rhythm.paused)?;
    let of_cluster = cluster.status.as_ref().filter(|status| status.ready_replicas > 0)?;
    let (id, last) = (cluster.cluster_id()?, status.last.as_ref()?);
    let awaited = of_cluster.roll_out.as_ref().and_then(|roll_out| roll_out.backup.as_ref());
    let awaited = awaited.filter(|backup| backup.schedule == task.name && backup.revision > last.revision);
    let occasion = if is_of(last, Some(id)) { format!("{id} {}", awaited?.revision) } else { id.to_owned() };
    Some(format!("{}-{}", task.name, digest(&occasion).get(..8)?))
}
