//! The reconcile of an EtcdBackup or EtcdBackupSchedule: observe, make the Jobs, report.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};
use quorate_api::backup::BackupStatus;
use quorate_api::condition::{READY, STALLED, STORE_TOO_SMALL};
use quorate_api::reason::Reason;
use quorate_api::{EtcdBackup, EtcdBackupSchedule};
use quorate_plan::backup::jobs::ScheduleJob;
use quorate_plan::backup::observed::RestoreTestPod;
use quorate_plan::backup::plan::{Inputs, has_formed};
use quorate_plan::backup::restore_test::RestoreTestStep;
use quorate_plan::backup::space::store_too_small;
use quorate_plan::backup::status::BackupFinding;
use quorate_plan::backup::store::without_backups;
use quorate_plan::backup::task::{HasTask, Task};
use quorate_plan::backup::{restore_test, status};
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::{is_as_sealed, is_controlled_by, name_of, with_resource_version};
use quorate_plan::names;
use serde_json::{Value, json};

use super::metrics::Measured;
use super::observe::observe;
use super::watch::watch_tasks;
use crate::change::Watches;
use crate::context::Context;
use crate::failure::{ApplyError, ReconcileError, Verb};
use crate::read::read_child;
use crate::reconcile::{Action, Kind, Outcome, write_status};
use crate::scope::Scope;
use crate::write::{Notes, apiserver_message, delete_pod_at_once, dynamic_api, server_side_apply, write};

/// Time until the next reconcile. An event of the cluster, a Job or a Pod causes one at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Time until the next reconcile while an object of the store is missing. The creation of that object causes no event.
const MISSING_OBJECT_PAUSE: Duration = Duration::from_secs(5);

/// Implements [`Kind`] for EtcdBackup and EtcdBackupSchedule, which differ only in their [`Task`].
macro_rules! kind {
    ($kind:ty, $label:expr, $smallest:expr) => {
        impl Kind for $kind {
            type Sample = <Self as Measured>::Sample;
            type Status = BackupStatus;

            const LABEL: &str = $label;
            const MAX_RECONCILES_IN_A_ROW: usize = 4;
            const HAS_RECORD: bool = false;
            const IS_CACHED: bool = true;
            const CONDITIONS_WITH_EVENTS: &[&str] = &[READY, STALLED, STORE_TOO_SMALL];

            fn smallest_spec() -> Value {
                $smallest
            }

            fn status(&self) -> Option<&BackupStatus> {
                self.status.as_ref()
            }

            fn conditions(status: &BackupStatus) -> &[Condition] {
                &status.conditions
            }

            fn invalid(&self, why: &dyn Display, now: Timestamp) -> BackupStatus {
                let before = self.status.clone().unwrap_or_default();
                status::invalid(&before, &self.task(), &why.to_string(), now)
            }

            fn differs(before: &BackupStatus, after: &BackupStatus, _: Timestamp) -> bool {
                before != after
            }

            fn events(_: &BackupStatus, _: &BackupStatus) -> Notes {
                Notes::new()
            }

            fn update_metrics_of_invalid(&self, context: &Context, status: &BackupStatus) {
                update_metrics(context, self, status);
            }

            async fn reconcile_once(
                &self,
                context: &Context,
                _: Option<&str>,
            ) -> Result<Outcome, ReconcileError> {
                reconcile_once(context, self).await
            }

            fn watch(scope: &Scope, context: &Arc<Context>) -> Watches<Self> {
                watch_tasks(scope, &context.client)
            }
        }
    };
}

kind!(EtcdBackup, names::BACKUP, json!({"clusterRef": {"name": ""}, "store": {}}));

kind!(EtcdBackupSchedule, names::BACKUP_SCHEDULE, json!({"clusterRef": {"name": ""}, "store": {}}));

async fn reconcile_once<K>(context: &Context, object: &K) -> Result<Outcome, ReconcileError>
where
    K: Kind<Status = BackupStatus, Sample = <K as Measured>::Sample> + HasTask + Measured,
{
    let task = object.task();
    let before = object.status().cloned().unwrap_or_default();
    if task.deleting {
        // Kubernetes deletes the Jobs by their owner references.
        return Ok(Outcome::Done(Action::AwaitChange));
    }
    let observed = observe(context, &task, &before).await?;
    let mut finding = status::missing_references(&before, &task, &observed, context.now());
    if observed.store.has_changed && before.last.is_some() {
        // Only the CronJob shows which store the status is about, so the status changes first.
        let after =
            status::status(&without_backups(&before), &task, &observed, finding.as_ref(), context.now());
        write_status(context, object, after).await?;
        return Ok(Outcome::Again);
    }
    let mut changed = false;
    let step = restore_test::next(&task, &observed, &before, &context.installation, context.now());
    let mut write_results = Vec::new();
    if let Some(RestoreTestStep::End { uid }) = &step {
        write_results.push(
            match delete_pod_at_once(context, &task.namespace, &restore_test::name(&task), uid).await {
                Err(error) if !error.is_conflict_or_gone() => Err(to_refusal(error)),
                Ok(()) | Err(_) => Ok(true),
            },
        );
    }
    match &observed.cluster {
        // Flux applies a schedule before its cluster, and gives up at once on anything that is Stalled.
        None if object
            .creation_timestamp()
            .is_some_and(|created| context.now() < created.0 + CHECK_INTERVAL) =>
        {
            let message = format!("The backup waits until the EtcdCluster {} is created.", task.cluster);
            finding = Some((Reason::BackupRunning, message));
        }
        None => {
            let message = format!(
                "There is no EtcdCluster {} in this namespace. Create it, or correct spec.clusterRef.",
                task.cluster
            );
            finding = Some((Reason::ClusterMissing, message));
        }
        Some(cluster) if !has_formed(cluster) && observed.job.is_none() => {
            let message = format!("The backup waits until the EtcdCluster {} has formed.", task.cluster);
            finding = Some((Reason::BackupRunning, message));
        }
        Some(cluster) => {
            // A backup that has just ended is not in the stored status yet.
            let interim_status = status::status(&before, &task, &observed, None, context.now());
            let inputs = Inputs {
                installation: &context.installation,
                task: &task,
                observed: &observed,
                cluster,
                status: &interim_status,
                now: context.now(),
            };
            for (kind, manifest, found) in inputs.wanted() {
                write_results.push(apply_manifest(context, &task, kind, manifest, found).await);
            }
            for job in inputs.outdated_jobs() {
                write_results.push(delete_job(context, &task, job).await);
            }
            if let Some(job) = inputs.extra_job()
                && read_child::<Job>(context, &task.namespace, ObjectKind::Job, name_of(&job))
                    .await?
                    .is_none()
            {
                write_results.push(apply_manifest(context, &task, ObjectKind::Job, job, None).await);
            }
            if let Some(RestoreTestStep::Begin(pods)) = step {
                write_results
                    .push(begin_restore_test(context, &task, observed.restore_test.as_ref(), pods).await);
            }
        }
    }
    for write_result in write_results {
        match write_result {
            Ok(has_changed) => changed |= has_changed,
            Err(Refused::NeedsUser(reported)) => finding = Some(reported),
            Err(Refused::NamespaceTerminating) => return Ok(Outcome::Done(Action::AwaitChange)),
            Err(Refused::Other(error)) => return Err(error.into()),
        }
    }
    let mut after = status::status(&before, &task, &observed, finding.as_ref(), context.now());
    after.conditions.extend(store_too_small(&before, &task, observed.fitting_backups, context.now()));
    update_metrics(context, object, &after);
    write_status(context, object, after).await?;
    let action = match finding {
        Some(_) if !observed.store.missing.is_empty() => Action::Wait(MISSING_OBJECT_PAUSE),
        Some(_) => Action::Wait(CHECK_INTERVAL),
        None => Action::Quiet(CHECK_INTERVAL),
    };
    Ok(if changed { Outcome::Again } else { Outcome::Done(action) })
}

/// Deletes a Job, and with it its Pods.
async fn delete_job(context: &Context, task: &Task, job: &ScheduleJob) -> Result<bool, Refused> {
    let preconditions = Some(Preconditions { uid: Some(job.uid.clone()), resource_version: None });
    let parameters = DeleteParams { preconditions, ..DeleteParams::background() };
    let api = dynamic_api(context, &task.namespace, ObjectKind::Job);
    match write(context, Verb::Delete, format!("Job {}", job.name), api.delete(&job.name, &parameters)).await
    {
        Err(error) if !error.is_conflict_or_gone() => Err(to_refusal(error)),
        Ok(_) | Err(_) => Ok(true),
    }
}

/// Creates the Pod of a restore test: with small resource requests, or with a member's if Kubernetes refuses those.
pub(super) async fn begin_restore_test(
    context: &Context,
    task: &Task,
    found: Option<&RestoreTestPod>,
    [small, larger]: [Value; 2],
) -> Result<bool, Refused> {
    let found = found.map(|test| &test.found);
    match apply_manifest(context, task, ObjectKind::Pod, small, found).await {
        Err(Refused::NeedsUser((Reason::ReconcileError, _))) => {
            apply_manifest(context, task, ObjectKind::Pod, larger, found).await
        }
        result => result,
    }
}

/// Why a write has failed, or was not attempted.
pub(super) enum Refused {
    /// Only a user can help. The caller puts the finding into the status.
    NeedsUser(BackupFinding),
    /// The namespace is being deleted.
    NamespaceTerminating,
    Other(ApplyError),
}

/// Applies a manifest, unless `found` matches it or belongs to another application. Returns whether anything has changed.
async fn apply_manifest(
    context: &Context,
    task: &Task,
    kind: ObjectKind,
    manifest: Value,
    found: Option<&Value>,
) -> Result<bool, Refused> {
    let name = name_of(&manifest);
    if found.is_some_and(|found| !is_controlled_by(&task.uid, found)) {
        let message = format!(
            "The {kind} {name} belongs to another application, so the operator does not change it. Delete it, or use another name."
        );
        return Err(Refused::NeedsUser((Reason::NameTaken, message)));
    }
    if found.is_some_and(|found| is_as_sealed(&manifest, found)) {
        return Ok(false);
    }
    let version = found.and_then(|found| found.pointer("/metadata/resourceVersion")?.as_str());
    let api = dynamic_api(context, &task.namespace, kind);
    server_side_apply(
        context,
        &api,
        &task.uid,
        kind,
        &with_resource_version(manifest.clone(), found),
        version,
    )
    .await
    .map_err(to_refusal)
}

pub(super) fn to_refusal(error: ApplyError) -> Refused {
    if error.is_namespace_terminating() {
        return Refused::NamespaceTerminating;
    }
    if !error.is_refusal() || error.is_conflict() {
        return Refused::Other(error);
    }
    let cause = apiserver_message(&error);
    let message = format!("Kubernetes refuses a write: {}. {}", cause.trim_end_matches('.'), error.remedy());
    Refused::NeedsUser((Reason::ReconcileError, message.trim_end().to_owned()))
}

fn update_metrics<K: Kind + Measured>(context: &Context, object: &K, status: &BackupStatus) {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    context.metrics.set_sample(&namespace, &name, &object.sample(status));
}
