//! The Jobs of a schedule: which of them are replaced, and whether a backup was missed.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_api::backup::BackupStatus;
use serde_json::Value;

use super::cron::{NextRun, next_run};
use super::store::{PresentStore, StoreId};
use super::task::{Schedule, Task};
use crate::manifests::common::is_controlled_by;
use crate::names;

/// `kubectl create job --from` sets this annotation, and names the CronJob as the owner.
const CREATED_BY_USER: &str = "cronjob.kubernetes.io/instantiate";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobState {
    /// The Job has no Pod that runs: the Pod is refused, is pending, or waits for its next try.
    Waiting,
    Running,
    Succeeded,
    Failed,
}

/// A Job that the operator or the schedule's CronJob has created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleJob {
    pub name: String,
    pub uid: String,
    pub created: Option<Timestamp>,
    pub state: JobState,
    pub store: Option<StoreId>,
    /// Hash of its spec.
    pub template: Option<String>,
    /// The annotation [`names::BEFORE_HIBERNATION`].
    pub hibernation: Option<String>,
}

impl ScheduleJob {
    /// `None` for a Job that a user has created, or that is being deleted.
    pub fn of(job: &Job, task: &Task, cron_job: Option<&Value>, pods: &[Pod]) -> Option<Self> {
        let own_cron_job = cron_job.filter(|cron_job| is_controlled_by(&task.uid, cron_job));
        let cron_job_uid = own_cron_job.and_then(|cron_job| cron_job.pointer("/metadata/uid")?.as_str());
        let owner = job.owner_references().iter().find(|owner| owner.controller == Some(true))?;
        let is_own = owner.uid == task.uid || Some(owner.uid.as_str()) == cron_job_uid;
        let annotation = |name: &str| job.annotations().get(name).cloned();
        if !is_own || annotation(CREATED_BY_USER).is_some() || job.metadata.deletion_timestamp.is_some() {
            return None;
        }
        let uid = job.uid()?;
        let has_started = |pod: &Pod| {
            let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
            job_uid_of(pod) == Some(&uid) && matches!(phase, Some("Running" | "Succeeded"))
        };
        let unfinished = if pods.iter().any(has_started) { JobState::Running } else { JobState::Waiting };
        Some(Self {
            name: job.name_any(),
            created: job.creation_timestamp().map(|at| at.0),
            state: final_state(job).unwrap_or(unfinished),
            store: annotation(names::STORE_ID).and_then(|id| StoreId::parse(&id)),
            template: annotation(names::TEMPLATE),
            hibernation: annotation(names::BEFORE_HIBERNATION),
            uid,
        })
    }

    /// Whether the Job writes to a former store, or is stuck with an older spec than `template`. A Job cannot be edited.
    pub fn is_outdated(&self, store: &PresentStore, template: &str, before: &BackupStatus) -> bool {
        let is_stuck = matches!(self.state, JobState::Waiting | JobState::Failed);
        !store.is_used_by(self.store.as_ref(), before)
            || (is_stuck && self.template.as_deref() != Some(template))
    }

    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.state, JobState::Waiting | JobState::Running)
    }
}

/// How a Job has ended, if it has.
pub(super) fn final_state(job: &Job) -> Option<JobState> {
    let conditions = job.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.filter(|condition| condition.status == "True").find_map(|condition| {
        match condition.type_.as_str() {
            "Complete" => Some(JobState::Succeeded),
            "Failed" => Some(JobState::Failed),
            _ => None,
        }
    })
}

/// The UID of the Job that has created a Pod.
pub fn job_uid_of(pod: &Pod) -> Option<&String> {
    pod.owner_references().iter().find(|owner| owner.kind == "Job").map(|owner| &owner.uid)
}

/// The time at which a backup was due that no Job has tried, and that the CronJob will not begin by itself.
pub(super) fn find_missed_run(
    schedule: &Schedule,
    status: &BackupStatus,
    cron_job: &Value,
    jobs: &[ScheduleJob],
    now: Timestamp,
) -> Option<Timestamp> {
    let due = status.due.as_ref()?.parse::<Timestamp>().ok().filter(|due| *due <= now)?;
    let is_tried = jobs.iter().any(|job| job.is_unfinished() || job.created >= Some(due));
    (!is_tried && !is_about_to_run(schedule, cron_job, now)).then_some(due)
}

/// Whether a run of the CronJob is due, and Kubernetes will still begin it.
fn is_about_to_run(schedule: &Schedule, cron_job: &Value, now: Timestamp) -> bool {
    let time = |path: &str| cron_job.pointer(path)?.as_str()?.parse::<Timestamp>().ok();
    let last_run = time("/status/lastScheduleTime").or_else(|| time("/metadata/creationTimestamp"));
    let deadline = cron_job.pointer("/spec/startingDeadlineSeconds").and_then(Value::as_i64);
    let oldest_run = deadline.and_then(|seconds| now.checked_sub(SignedDuration::from_secs(seconds)).ok());
    let Some(after) = last_run.max(oldest_run) else { return false };
    matches!(next_run(&schedule.cron, &schedule.time_zone, after), NextRun::At(at) if at <= now)
}
