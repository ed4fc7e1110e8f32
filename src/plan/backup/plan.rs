//! Which Jobs a backup or a schedule needs.

use jiff::Timestamp;
use quorate_api::EtcdCluster;
use quorate_api::backup::BackupStatus;
use quorate_report::backup::name;
use serde_json::Value;

use super::hibernation;
use super::jobs::{JobState, ScheduleJob, find_missed_run};
use super::manifests::{Workloads, first_job_name};
use super::observed::{Observed, is_of};
use super::task::{Schedule, Task};
use crate::installation::Installation;
use crate::kind::ObjectKind;
use crate::manifests::common::{digest, is_as_sealed, is_controlled_by};

/// Whether the cluster has its cluster ID.
pub fn has_formed(cluster: &EtcdCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some())
}

/// All that the decisions depend on.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub installation: &'a Installation,
    pub task: &'a Task,
    pub observed: &'a Observed,
    pub cluster: &'a EtcdCluster,
    /// The status, including the backups that have just ended.
    pub status: &'a BackupStatus,
    pub now: Timestamp,
}

impl<'a> Inputs<'a> {
    /// The objects that should exist: the kind, the manifest, and the object that was found.
    pub fn wanted(self) -> Vec<(ObjectKind, Value, Option<&'a Value>)> {
        let Self { task, observed, .. } = self;
        let workloads = self.workloads();
        let Some(schedule) = &task.schedule else {
            return self.one_time_job(workloads.job(&task.name), observed.job.as_ref()).into_iter().collect();
        };
        let cron_job = workloads.cron_job(&paused_if(schedule, observed.is_stopped()));
        let mut wanted = vec![(ObjectKind::CronJob, cron_job, observed.job.as_ref())];
        if self.may_begin_job() {
            wanted
                .extend(self.one_time_job(workloads.job(&first_job_name(task)), observed.first_job.as_ref()));
        }
        if schedule.continuous || observed.follower.is_some() {
            wanted.push((
                ObjectKind::Deployment,
                self.follower_deployment(schedule),
                observed.follower.as_ref(),
            ));
        }
        wanted
    }

    /// The Job for a backup that cannot wait for the next run, unless a Job of its name exists.
    pub fn extra_job(self) -> Option<Value> {
        let Self { task, cluster, .. } = self;
        if !self.may_begin_job() || !self.serves() || self.observed.is_stopped() {
            return None;
        }
        // Once that Job has ended, an upgrade for which the hibernation waits may still need a backup.
        if let Some(request) = hibernation::request_of(cluster)
            && !self
                .observed
                .jobs
                .iter()
                .any(|job| job.hibernation.as_ref() == Some(&request) && !job.is_unfinished())
        {
            return Some(self.workloads().hibernation_job(&request));
        }
        let name = format!("{}-{}", task.name, digest(&self.backup_occasion()?).get(..8)?);
        Some(self.workloads().extra_job(&name))
    }

    /// The Jobs that are deleted. If their backups are still needed, they are then created again.
    pub fn outdated_jobs(self) -> Vec<&'a ScheduleJob> {
        let template = self.workloads().template_hash();
        let request = hibernation::request_of(self.cluster);
        let is_outdated = |job: &&ScheduleJob| {
            let is_of_earlier_hibernation =
                job.hibernation.is_some() && request.is_some() && job.hibernation != request;
            is_of_earlier_hibernation || job.is_outdated(&self.observed.store, &template, self.status)
        };
        self.observed.jobs.iter().filter(is_outdated).collect()
    }

    /// Identifies the reason for an extra backup; the text stays the same until that backup is made. The reasons are a new cluster ID,
    /// a minor upgrade, a backup before a hibernation that has failed, a missed run, and a revocation.
    fn backup_occasion(self) -> Option<String> {
        let Self { task, observed, cluster, status, .. } = self;
        let id = cluster.cluster_id()?;
        if let Some(last) = &status.last {
            if !is_of(last, Some(id)) {
                return Some(id.to_owned());
            }
            let awaited =
                cluster.status.as_ref()?.roll_out.as_ref().and_then(|roll_out| roll_out.backup.as_ref());
            if let Some(backup) =
                awaited.filter(|backup| backup.schedule == task.name && backup.revision > last.revision)
            {
                return Some(format!("{id} {}", backup.revision));
            }
            let has_failed_since = |job: &&ScheduleJob| {
                job.hibernation.is_some()
                    && job.state == JobState::Failed
                    && job.created > last.time.parse().ok()
            };
            if hibernation::request_of(cluster).is_none()
                && let Some(failed) = self.observed.jobs.iter().find(has_failed_since)
            {
                return Some(failed.uid.clone());
            }
        } else if observed.last_end().is_none() {
            // The Job for the first backup is still to come.
            return None;
        }
        let missed_run = find_missed_run(
            task.schedule.as_ref()?,
            status,
            observed.job.as_ref()?,
            &observed.jobs,
            self.now,
        );
        let due = missed_run.or_else(|| self.unsaved_revocation())?;
        Some(format!("{id} {due}"))
    }

    /// The time of a revocation that the last backup may lack (U-11). A Job that runs may save it.
    fn unsaved_revocation(self) -> Option<Timestamp> {
        let revocations = self.cluster.status.as_ref()?.revocations.as_ref()?;
        let requested: Timestamp = revocations.backup_after.as_ref()?.parse().ok()?;
        // The time in the name is taken before the snapshot, and that in the status after it.
        let began = name::parse(&self.status.last.as_ref()?.file)?.made()?;
        let is_unsaved = began <= requested.as_millisecond();
        (is_unsaved && !self.observed.jobs.iter().any(ScheduleJob::is_unfinished)).then_some(requested)
    }

    /// The Job of an EtcdBackup, or a schedule's first one, if it must be created. A Job cannot be changed, and one that has ended is
    /// not made again.
    fn one_time_job(
        self,
        job: Value,
        found: Option<&'a Value>,
    ) -> Option<(ObjectKind, Value, Option<&'a Value>)> {
        let has_ended = self.status.last.is_some() || self.observed.last_end().is_some();
        let is_missing = found.is_none_or(|found| !is_controlled_by(&self.task.uid, found));
        (is_missing && !has_ended && !self.observed.is_stopped()).then_some((ObjectKind::Job, job, found))
    }

    /// The Deployment of the follower, which stores the changes between backups.
    fn follower_deployment(self, schedule: &Schedule) -> Value {
        let Self { observed, cluster, status, .. } = self;
        let manifest = |waits: bool| self.workloads().deployment(&paused_if(schedule, waits));
        let running = manifest(false);
        // A follower that starts without a backup in the store would make one of its own. So it waits for the end of the first backup.
        let has_base = status.last.as_ref().is_some_and(|last| is_of(last, cluster.cluster_id()));
        let has_failed =
            observed.last_end().is_some_and(|end| !end.result.as_ref().is_ok_and(|made| made.proven));
        let runs_already = observed.follower.as_ref().is_some_and(|found| is_as_sealed(&running, found));
        // The follower keeps running while the members stop, to get their last changes.
        let has_stopped = observed.is_stopped() && !self.serves();
        if has_stopped || !(has_base || has_failed || runs_already) { manifest(true) } else { running }
    }

    fn may_begin_job(self) -> bool {
        let is_active = self.task.schedule.as_ref().is_some_and(|schedule| !schedule.paused);
        is_active && !self.observed.store.has_changed && self.observed.store.missing.is_empty()
    }

    fn serves(self) -> bool {
        self.cluster.status.as_ref().is_some_and(|status| status.ready_replicas > 0)
    }

    fn workloads(self) -> Workloads<'a> {
        let Self { installation, task, cluster, observed, .. } = self;
        Workloads { task, cluster, installation, store: &observed.store.id }
    }
}

/// The schedule, which is also paused if the condition holds.
fn paused_if(schedule: &Schedule, condition: bool) -> Schedule {
    Schedule { paused: schedule.paused || condition, ..schedule.clone() }
}
