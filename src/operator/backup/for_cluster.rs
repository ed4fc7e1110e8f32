//! What the reconcile of an EtcdCluster reads of its schedules: whether they have made the backup that it waits for.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::Job;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, ResourceExt as _};
use quorate_api::EtcdBackupSchedule;
use quorate_api::cluster::ClusterState;
use quorate_plan::backup::hibernation::{self, MAX_WAIT};
use quorate_plan::backup::observed::is_of;
use quorate_plan::desired::Desired;
use quorate_plan::json;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::record::Record;

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::read;
use crate::state::HibernationRequest;

/// The schedules of a cluster that are not paused, each with the revision of its last backup, if that is of the current cluster ID.
pub(crate) async fn last_revisions(
    context: &Context,
    desired: &Desired,
    record: &Record,
) -> Result<BTreeMap<String, Option<i64>>, ObserveError> {
    let id = record.cluster_id.map(|id| id.to_string());
    let last = |schedule: &EtcdBackupSchedule| {
        schedule
            .status
            .as_ref()?
            .last
            .as_ref()
            .filter(|last| is_of(last, id.as_deref()))
            .map(|last| last.revision)
    };
    Ok(list_unpaused_schedules(context, desired)
        .await?
        .iter()
        .map(|schedule| (schedule.name_any(), last(schedule)))
        .collect())
}

/// Whether hibernation must wait for a schedule's final backup. It does not once the members have left the Service, or after
/// [`MAX_WAIT`].
pub(crate) async fn awaits_backup(
    context: &Context,
    desired: &Desired,
    pods: &BTreeMap<String, MemberPod>,
) -> Result<bool, ObserveError> {
    let is_any_in_service = pods.values().any(|pod| pod.voter_label && pod.ready && !pod.deleting);
    if desired.spec.state != ClusterState::Hibernated || desired.restore.is_some() || !is_any_in_service {
        return Ok(false);
    }
    let generation = desired.generation;
    let now = context.now();
    let earlier = context.memory.read(&desired.uid, |state| state.hibernation_request);
    let since =
        earlier.filter(|earlier| earlier.generation == generation).map_or(now, |earlier| earlier.since);
    context.memory.change(&desired.uid, |state| {
        state.hibernation_request = Some(HibernationRequest { generation, since });
    });
    if now.duration_since(since) >= MAX_WAIT {
        return Ok(false);
    }
    let jobs: Api<Job> = Api::namespaced(context.client.clone(), &desired.namespace);
    let request = hibernation::backup_request(&desired.uid, generation);
    for schedule in list_unpaused_schedules(context, desired).await? {
        let name = hibernation::job_name(&schedule.name_any());
        let job = read(&format!("Job {name}"), jobs.get_opt(&name)).await?;
        if !job.is_some_and(|job| hibernation::has_ended(&job, &request)) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn list_unpaused_schedules(
    context: &Context,
    desired: &Desired,
) -> Result<Vec<EtcdBackupSchedule>, ObserveError> {
    let resource = ApiResource::erase::<EtcdBackupSchedule>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &desired.namespace, &resource);
    let found = match read("EtcdBackupSchedules", api.list(&ListParams::default())).await {
        // An installation may lack the kind.
        Err(error) if error.is_missing() || error.is_forbidden() => return Ok(Vec::new()),
        found => found?,
    };
    let all = found.iter().filter_map(|found| json::parse::<EtcdBackupSchedule>(found).ok());
    Ok(all
        .filter(|schedule| schedule.spec.cluster_ref.name == desired.name && !schedule.spec.paused)
        .collect())
}
