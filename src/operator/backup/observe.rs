//! Reads Kubernetes for an EtcdBackup or an EtcdBackupSchedule. Nothing is written.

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
use quorate_plan::backup::manifests::{first_job_name, follower_name};
use quorate_plan::backup::observed::{
    Observed, RestoreTestPod, Run, fitting_backups, is_follower, is_starting, makes_backup, never_started,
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

/// Reads everything once.
pub(super) async fn observe(
    context: &Context,
    task: &Task,
    before: &BackupStatus,
) -> Result<Observed, ObserveError> {
    let (cluster, (job, first_job), follower, mut pods, restore_test) = tokio::try_join!(
        read_cluster(context, task),
        read_jobs(context, task),
        read_deployment(context, task),
        list_labelled::<Pod>(context, task, "Pod"),
        restore_test_pod(context, task)
    )?;
    let now = context.now();
    pods.sort_by_key(|pod| pod.creation_timestamp().map(|at| at.0));
    let is_finished_backup = task.schedule.is_none() && before.last.is_some();
    let references =
        if is_finished_backup { References::default() } else { references::of_task(context, task).await? };
    let store = PresentStore::of(task, before, job.as_ref(), references);

    let (starting, started): (Vec<&Pod>, Vec<&Pod>) = pods
        .iter()
        .filter(|pod| {
            is_follower(pod) && pod.metadata.deletion_timestamp.is_none() && !was_disrupted(pod, now)
        })
        .partition(|pod| is_starting(pod, now));
    let follower_starts = !starting.is_empty();
    let stuck = if store.missing.is_empty() {
        let of_pod = started.into_iter().find_map(|pod| stuck(pod).or_else(|| never_started(pod)));
        of_pod.or_else(|| refused(follower.as_ref()?))
    } else {
        Some(describe_missing(&store.missing))
    };

    let mut jobs = Vec::new();
    if task.schedule.is_some() {
        // After the CronJob and the Pods, so that the list has every Job that they refer to.
        let all_jobs: Vec<Job> = list_labelled(context, task, "Job").await?;
        jobs.extend(
            all_jobs.iter().filter_map(|listed_job| ScheduleJob::of(listed_job, task, job.as_ref(), &pods)),
        );
        pods.retain(|pod| {
            let id = pod.annotations().get(names::STORE_ID).and_then(|id| StoreId::parse(id));
            let has_its_job = job_uid_of(pod)
                .is_none_or(|uid| all_jobs.iter().any(|job| job.metadata.uid.as_ref() == Some(uid)));
            has_its_job && !store.has_changed && store.is_used_by(id.as_ref(), before)
        });
    }
    pods.retain(|pod| makes_backup(pod) && !was_disrupted(pod, now));
    let mut observed = Observed {
        cluster,
        job,
        first_job,
        jobs,
        runs: pods.iter().map(Run::of).collect(),
        store,
        fitting_backups: pods.iter().rev().find_map(fitting_backups),
        follower,
        stuck,
        follower_starts,
        restore_test,
    };
    // If the Pod of the last backup is gone, the remaining Pods report an outdated number of backups that fit into the store.
    let newest_end = observed.last_proven().map(|(end, _)| end.at);
    if before.last.as_ref().is_some_and(|last| newest_end < last.time.parse().ok()) {
        observed.fitting_backups = None;
    }
    Ok(observed)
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

/// The Job of a backup; or the CronJob of a schedule, and the Job of its first backup.
async fn read_jobs(context: &Context, task: &Task) -> Result<(Option<Value>, Option<Value>), ObserveError> {
    let namespace = &task.namespace;
    if task.schedule.is_none() {
        let job = read_child::<Job>(context, namespace, ObjectKind::Job, task.name.clone()).await?;
        return Ok((job.map(|(.., job)| job), None));
    }
    let (job, first) = tokio::try_join!(
        read_child::<CronJob>(context, namespace, ObjectKind::CronJob, task.name.clone()),
        read_child::<Job>(context, namespace, ObjectKind::Job, first_job_name(task)),
    )?;
    Ok((job.map(|(.., job)| job), first.map(|(.., first)| first)))
}

/// The Deployment of the follower, which stores the changes between backups.
async fn read_deployment(context: &Context, task: &Task) -> Result<Option<Value>, ObserveError> {
    if task.schedule.is_none() {
        return Ok(None);
    }
    let found =
        read_child::<Deployment>(context, &task.namespace, ObjectKind::Deployment, follower_name(task))
            .await?;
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
