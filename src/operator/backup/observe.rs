//! Reads Kubernetes. Nothing is written.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Resource, ResourceExt as _};
use quorate_api::EtcdCluster;
use quorate_api::backup::BackupStatus;
use quorate_plan::backup::jobs::{ScheduleJob, job_uid_of};
use quorate_plan::backup::manifests::{changes, first};
use quorate_plan::backup::observed::{
    Observed, RestoreTestPod, Run, fitting_backups, is_starting, keeps_changes, makes_backup, never_started,
    refused, stuck, was_disrupted,
};
use quorate_plan::backup::restore_test;
use quorate_plan::backup::store::{PresentStore, References, StoreId, describe_missing};
use quorate_plan::backup::task::Task;
use quorate_plan::json;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::references;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read, read_child, read_or_use_cache};

/// A whole observation. The library exports [`Observed`], so that type cannot get further fields.
pub(super) struct Observation {
    pub(super) observed: Observed,
    pub(super) store: PresentStore,
    pub(super) jobs: Vec<ScheduleJob>,
    /// How many backups the store's volume can keep, as the newest Pod says.
    pub(super) fitting_backups: Option<u64>,
}

/// Reads everything once. The runs are those of all Pods, whichever store they have used.
pub async fn observe(context: &Context, task: &Task) -> Result<Observed, ObserveError> {
    let (observed, pods) = read_children(context, task).await?;
    let runs = pods.iter().filter(|pod| is_run(context, pod)).map(Run::of).collect();
    Ok(Observed { runs, ..observed })
}

/// Reads everything once. The runs are those that have used the present store.
pub(super) async fn observe_with_store(
    context: &Context,
    task: &Task,
    before: &BackupStatus,
) -> Result<Observation, ObserveError> {
    let (mut observed, mut pods) = read_children(context, task).await?;
    let is_over = task.schedule.is_none() && before.last.is_some();
    let references = if is_over { References::default() } else { references::of_task(context, task).await? };
    let store = PresentStore::of(task, before, observed.job.as_ref(), references);
    let mut jobs = Vec::new();
    if task.schedule.is_some() {
        // After the CronJob and the Pods, so that the list has the Jobs of which those tell.
        let all: Vec<Job> = list_labelled(context, task, "Job").await?;
        jobs.extend(all.iter().filter_map(|job| ScheduleJob::of(job, task, observed.job.as_ref(), &pods)));
        pods.retain(|pod| {
            let id = pod.annotations().get(names::STORE_ID).and_then(|id| StoreId::parse(id));
            let has_its_job = job_uid_of(pod)
                .is_none_or(|uid| all.iter().any(|job| job.metadata.uid.as_ref() == Some(uid)));
            has_its_job && !store.has_changed && store.is_used_by(id.as_ref(), before)
        });
    }
    pods.retain(|pod| is_run(context, pod));
    observed.runs = pods.iter().map(Run::of).collect();
    if !store.missing.is_empty() {
        observed.stuck = Some(describe_missing(&store.missing));
    }
    let newest_end = observed.last_proven().map(|(end, _)| end.at);
    let is_outdated = before.last.as_ref().is_some_and(|last| newest_end < last.time.parse().ok());
    let fitting_backups = if is_outdated { None } else { pods.iter().rev().find_map(fitting_backups) };
    Ok(Observation { observed, store, jobs, fitting_backups })
}

fn is_run(context: &Context, pod: &Pod) -> bool {
    makes_backup(pod) && !was_disrupted(pod, context.now())
}

/// An observation without runs, and all Pods, the oldest first.
async fn read_children(context: &Context, task: &Task) -> Result<(Observed, Vec<Pod>), ObserveError> {
    let (cluster, (job, first), changes, mut pods, drill) = tokio::try_join!(
        read_cluster(context, task),
        read_jobs(context, task),
        read_deployment(context, task),
        list_labelled::<Pod>(context, task, "Pod"),
        restore_test_pod(context, task)
    )?;
    let now = context.now();
    pods.sort_by_key(|pod| pod.creation_timestamp().map(|at| at.0));
    let (starting, started): (Vec<&Pod>, Vec<&Pod>) = pods
        .iter()
        .filter(|pod| {
            keeps_changes(pod) && pod.metadata.deletion_timestamp.is_none() && !was_disrupted(pod, now)
        })
        .partition(|pod| is_starting(pod, now));
    let stuck = started.into_iter().find_map(|pod| stuck(pod).or_else(|| never_started(pod)));
    let stuck = stuck.or_else(|| refused(changes.as_ref()?));
    let follower_starts = !starting.is_empty();
    Ok((Observed { cluster, job, first, changes, runs: Vec::new(), stuck, follower_starts, drill }, pods))
}

async fn read_cluster(context: &Context, task: &Task) -> Result<Option<EtcdCluster>, ObserveError> {
    let resource = ApiResource::erase::<EtcdCluster>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &task.namespace, &resource);
    let what = format!("EtcdCluster {}", task.cluster);
    let found =
        read_or_use_cache(context, "EtcdCluster", &task.cluster, read(&what, api.get_opt(&task.cluster)))
            .await?;
    Ok(found.and_then(|found| json::parse(&found).ok()))
}

async fn read_jobs(context: &Context, task: &Task) -> Result<(Option<Value>, Option<Value>), ObserveError> {
    let namespace = &task.namespace;
    if task.schedule.is_none() {
        let job = read_child::<Job>(context, namespace, ObjectKind::Job, task.name.clone()).await?;
        return Ok((job.map(|(.., job)| job), None));
    }
    let (job, first) = tokio::try_join!(
        read_child::<CronJob>(context, namespace, ObjectKind::CronJob, task.name.clone()),
        read_child::<Job>(context, namespace, ObjectKind::Job, first(task)),
    )?;
    Ok((job.map(|(.., job)| job), first.map(|(.., first)| first)))
}

/// The Deployment that keeps the changes between backups.
async fn read_deployment(context: &Context, task: &Task) -> Result<Option<Value>, ObserveError> {
    if task.schedule.is_none() {
        return Ok(None);
    }
    let found =
        read_child::<Deployment>(context, &task.namespace, ObjectKind::Deployment, changes(task)).await?;
    Ok(found.map(|(.., found)| found))
}

/// The Pod in which a backup is restored as a test.
async fn restore_test_pod(context: &Context, task: &Task) -> Result<Option<RestoreTestPod>, ObserveError> {
    if task.schedule.is_none() {
        return Ok(None);
    }
    let found =
        read_child::<Pod>(context, &task.namespace, ObjectKind::Pod, restore_test::name(task)).await?;
    Ok(found.and_then(|(.., found)| RestoreTestPod::of(found, context.now())))
}

/// The Jobs or Pods of a backup or a schedule.
async fn list_labelled<K>(context: &Context, task: &Task, kind: &str) -> Result<Vec<K>, ObserveError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned
        + Serialize,
{
    let api: Api<K> = Api::namespaced(context.client.clone(), &task.namespace);
    let selector = ListParams::default().labels(&format!("{}={}", names::BACKUP_UID, task.uid));
    read_or_use_cache(context, kind, "", list(&format!("{kind}s"), &api, &selector)).await
}
