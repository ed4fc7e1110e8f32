//! A cluster that sleeps restarts from a backup, if `spec.startFrom.givesUp` names the ID of its present data.
//!
//! | members' Pods | the backup, in a Pod of its own | next |
//! |---|---|---|
//! | some | not tried | a message: the cluster must sleep first |
//! | none | not tried | it is tried |
//! | none | cannot be restored | a message; without `givesUp` the cluster wakes with its present data |
//! | none | etcd serves it | a first start is recorded, and that begins with the backup |
//!
//! **Invariants:**
//! - Before etcd has served the backup, nothing of the present cluster changes.
//! - The present data stay on their volumes, which no new member uses.
//! - It happens once: the new cluster has another ID.

use std::fmt;

use quorate_api::backup::StartFrom;
use quorate_api::cluster::ClusterState;
use quorate_api::reason::Reason;

use super::finding::IntoFinding;
use super::records::begin_again;
use super::trial::{failure, tries_spec};
use super::{Ensure, Plan, owns};
use crate::desired::Desired;
use crate::manifests::backup_store::mark;
use crate::manifests::trial::trial;
use crate::observed::{Inputs, Observed};

/// The backup for which the present data are given up.
pub(super) fn named<'a>(desired: &'a Desired, observed: &Observed) -> Option<&'a StartFrom> {
    let id = observed.record.cluster_id?.to_string();
    desired.spec.start_from.as_ref().filter(|from| from.gives_up.as_ref() == Some(&id))
}

/// The same, once the cluster should run.
pub fn wanted<'a>(desired: &'a Desired, observed: &Observed) -> Option<&'a StartFrom> {
    named(desired, observed).filter(|_| desired.spec.state == ClusterState::Running)
}

/// The whole plan while no member runs.
pub(super) fn rule(inputs: Inputs) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    let from = wanted(desired, observed)?;
    if !observed.pods.is_empty() {
        return None;
    }
    let mut plan = Plan::default();
    let trying = || stopped(desired).unwrap_or(Restoring::Trying);
    match observed.trial.as_ref().filter(|pod| !pod.deleting) {
        Some(pod) if pod.starts_from != Some(mark(from)) || !tries_spec(desired, pod) => {
            plan.report(trying());
            plan.ensure.push(Ensure::EndTrial { uid: pod.uid.clone() });
        }
        Some(pod) if pod.ready => {
            return Some(begin_again(inputs));
        }
        Some(pod) => match failure(pod) {
            None => plan.report(trying()),
            Some(why) => {
                plan.report(stopped(desired).unwrap_or(Restoring::DataKept));
                plan.report(Restoring::Failed(why));
                // An edit of a Secret or of the bucket shows only in another try.
                if pod.ended() {
                    plan.ensure.push(Ensure::EndTrial { uid: pod.uid.clone() });
                }
            }
        },
        None => {
            plan.report(trying());
            let member = observed.record.members.keys().next()?;
            plan.ensure.push(Ensure::Try { manifest: trial(desired, member, Some(from)) });
        }
    }
    plan.findings.sort_by_key(|finding| !finding.stalled);
    Some(plan)
}

/// A running cluster does not stop by itself for that.
pub(super) fn must_hibernate_first(inputs: Inputs<'_>) -> Option<Restoring<'_>> {
    let Inputs { desired, observed } = inputs;
    let runs = observed.pods.values().any(|pod| owns(desired, pod));
    wanted(desired, observed).filter(|_| runs).map(|_| stopped(desired).unwrap_or(Restoring::StillRunning))
}

/// The message while an EtcdRestore stops the members. Its user has set no field of the spec.
pub(super) fn stopped(desired: &Desired) -> Option<Restoring<'_>> {
    ordered_by(desired).map(Restoring::StoppedFor)
}

/// Name of the EtcdRestore that asks for the restore.
pub(super) fn ordered_by(desired: &Desired) -> Option<&str> {
    desired.restore.as_ref().map(|restore| restore.name.as_str())
}

/// Why the backup cannot be restored, if the plan has found that. The rules would try again and again, while no member serves.
pub fn failed(observed: &Observed, plan: &Plan) -> Option<String> {
    let former_members_run = observed.record.cluster_id.is_some() && !observed.pods.is_empty();
    if former_members_run || !plan.findings.iter().any(|finding| finding.reason == Reason::RestoreFailed) {
        return None;
    }
    observed.pods.values().chain(&observed.trial).find_map(failure)
}

/// Where the restore of a cluster stands.
pub(super) enum Restoring<'a> {
    StillRunning,
    /// With the name of the EtcdRestore.
    StoppedFor(&'a str),
    Trying,
    DataKept,
    Failed(String),
}

impl IntoFinding for Restoring<'_> {
    fn reason(&self) -> Reason {
        if self.is_stalled() { Reason::RestoreFailed } else { Reason::Hibernated }
    }

    fn is_stalled(&self) -> bool {
        matches!(self, Self::StillRunning | Self::Failed(_))
    }
}

impl fmt::Display for Restoring<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        const STOPPED: &str = "No member runs, because spec.startFrom replaces the data.";
        match self {
            Self::StillRunning => write!(
                formatter,
                "spec.startFrom.givesUp names the data of this running cluster, which keeps them. For a backup in their place, set spec.state to Hibernated, wait until no member runs, and set it to Running again."
            ),
            Self::StoppedFor(restore) => write!(
                formatter,
                "The members are stopped for the EtcdRestore {restore}. To restart the cluster with its current data, delete that EtcdRestore."
            ),
            Self::Trying => write!(formatter, "{STOPPED} It is tested first."),
            Self::DataKept => {
                write!(formatter, "{STOPPED} It cannot be restored, so the current data are kept.")
            }
            Self::Failed(why) => write!(
                formatter,
                "The backup of spec.startFrom cannot be restored: {why}. Nothing was changed. Correct spec.startFrom, or remove givesUp to restart the cluster with its current data."
            ),
        }
    }
}
