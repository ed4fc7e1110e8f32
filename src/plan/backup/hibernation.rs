//! The backup before a hibernation. Each schedule that is not paused runs a Job for the generation of the EtcdCluster that asks for it,
//! and the members stop when those Jobs have ended, or after [`MAX_WAIT`].

use jiff::SignedDuration;
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use quorate_api::EtcdCluster;
use quorate_api::cluster::ClusterState;

use super::jobs::final_state;
use crate::names;

/// How long a hibernation waits for its backups. It is less than the default of `spec.progressDeadline`.
pub const MAX_WAIT: SignedDuration = SignedDuration::from_mins(10);

pub fn job_name(schedule: &str) -> String {
    format!("{schedule}-hibernate")
}

/// The value of [`names::BEFORE_HIBERNATION`].
pub fn backup_request(cluster_uid: &str, generation: i64) -> String {
    format!("{cluster_uid} {generation}")
}

/// The request of a cluster that is about to hibernate. One that stops for a restore waits for no backup.
pub(super) fn request_of(cluster: &EtcdCluster) -> Option<String> {
    let gives_up = cluster.spec.start_from.as_ref().and_then(|from| from.gives_up.as_deref());
    let is_restored = gives_up.is_some() && gives_up == cluster.cluster_id();
    if cluster.spec.state != ClusterState::Hibernated || cluster.spec.paused || is_restored {
        return None;
    }
    Some(backup_request(&cluster.uid()?, cluster.metadata.generation?))
}

/// Whether this is the Job for the request, and has ended in any way.
pub fn has_ended(job: &Job, request: &str) -> bool {
    job.annotations().get(names::BEFORE_HIBERNATION).is_some_and(|own| own == request)
        && final_state(job).is_some()
}
