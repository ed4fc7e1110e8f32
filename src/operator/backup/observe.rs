//! Reads Kubernetes. Nothing is written.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, ResourceExt as _};
use quorate_api::{EtcdBackupSchedule, EtcdCluster};
use quorate_plan::backup::manifests::{changes, first};
use quorate_plan::backup::observed::{
    Observed, RestoreTestPod, Run, is_of, is_starting, keeps_changes, makes_backup, refused, stuck,
    was_disrupted,
};
use quorate_plan::backup::restore_test;
use quorate_plan::backup::task::Task;
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::record::Record;
use serde_json::Value;

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{cached, child, list, read};

/// Reads everything once.
pub async fn observe(context: &Context, task: &Task) -> Result<Observed, ObserveError> {
    let (cluster, (job, first), changes, pods, drill) = tokio::try_join!(
        cluster(context, task),
        jobs(context, task),
        deployment(context, task),
        pods(context, task),
        restore_test_pod(context, task)
    )?;
    let now = context.now();
    let backups = pods.iter().filter(|pod| makes_backup(pod) && !was_disrupted(pod, now));
    let mut runs: Vec<Run> = backups.map(Run::of).collect();
    runs.sort_by_key(|run| run.created);
    let (starting, started): (Vec<&Pod>, Vec<&Pod>) = pods
        .iter()
        .filter(|pod| {
            keeps_changes(pod) && pod.metadata.deletion_timestamp.is_none() && !was_disrupted(pod, now)
        })
        .partition(|pod| is_starting(pod, now));
    let stuck = started.into_iter().find_map(stuck).or_else(|| refused(changes.as_ref()?));
    Ok(Observed { cluster, job, first, changes, runs, stuck, follower_starts: !starting.is_empty(), drill })
}

/// The schedules of a cluster that are not paused, each with the revision of its last backup of the present cluster ID.
pub(crate) async fn schedules(
    context: &Context,
    desired: &Desired,
    record: &Record,
) -> Result<BTreeMap<String, Option<i64>>, ObserveError> {
    let resource = ApiResource::erase::<EtcdBackupSchedule>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &desired.namespace, &resource);
    let found = match read("EtcdBackupSchedules", api.list(&ListParams::default())).await {
        // An installation may lack the kind.
        Err(error) if error.is_missing() || error.is_forbidden() => return Ok(BTreeMap::new()),
        found => found?,
    };
    let id = record.cluster_id.map(|id| id.to_string());
    let all = found.into_iter().filter_map(|found| found.try_parse::<EtcdBackupSchedule>().ok());
    let running = all.filter(|one| one.spec.cluster_ref.name == desired.name && !one.spec.paused);
    let last = |one: &EtcdBackupSchedule| {
        one.status.as_ref()?.last.as_ref().filter(|last| is_of(last, id.as_deref())).map(|last| last.revision)
    };
    Ok(running.map(|one| (one.name_any(), last(&one))).collect())
}

async fn cluster(context: &Context, task: &Task) -> Result<Option<EtcdCluster>, ObserveError> {
    let resource = ApiResource::erase::<EtcdCluster>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &task.namespace, &resource);
    let what = format!("EtcdCluster {}", task.cluster);
    let found =
        cached(context, "EtcdCluster", &task.cluster, read(&what, api.get_opt(&task.cluster))).await?;
    Ok(found.and_then(|found| found.try_parse().ok()))
}

async fn jobs(context: &Context, task: &Task) -> Result<(Option<Value>, Option<Value>), ObserveError> {
    let namespace = &task.namespace;
    if task.rhythm.is_none() {
        let job = child::<Job>(context, namespace, ObjectKind::Job, task.name.clone()).await?;
        return Ok((job.map(|(.., job)| job), None));
    }
    let (job, first) = tokio::try_join!(
        child::<CronJob>(context, namespace, ObjectKind::CronJob, task.name.clone()),
        child::<Job>(context, namespace, ObjectKind::Job, first(task)),
    )?;
    Ok((job.map(|(.., job)| job), first.map(|(.., first)| first)))
}

/// The Deployment that keeps the changes between backups.
async fn deployment(context: &Context, task: &Task) -> Result<Option<Value>, ObserveError> {
    if task.rhythm.is_none() {
        return Ok(None);
    }
    let found = child::<Deployment>(context, &task.namespace, ObjectKind::Deployment, changes(task)).await?;
    Ok(found.map(|(.., found)| found))
}

/// The Pod in which a backup is restored as a test.
async fn restore_test_pod(context: &Context, task: &Task) -> Result<Option<RestoreTestPod>, ObserveError> {
    if task.rhythm.is_none() {
        return Ok(None);
    }
    let found = child::<Pod>(context, &task.namespace, ObjectKind::Pod, restore_test::name(task)).await?;
    Ok(found.and_then(|(.., found)| RestoreTestPod::of(found, context.now())))
}

/// The Pods that make backups or keep changes.
async fn pods(context: &Context, task: &Task) -> Result<Vec<Pod>, ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &task.namespace);
    let selector = ListParams::default().labels(&format!("{}={}", names::BACKUP_UID, task.uid));
    cached(context, "Pod", "", list("Pods", &api, &selector)).await
}
