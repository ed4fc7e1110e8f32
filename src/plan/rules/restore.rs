//! A cluster that sleeps begins anew from a backup, if `spec.startFrom.givesUp` names the ID of its present data.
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

use quorate_api::backup::StartFrom;
use quorate_api::cluster::ClusterState;
use quorate_api::reason::Reason;

use super::records::begin_again;
use super::trial::{failure, tries_spec};
use super::{Ensure, Finding, Plan, owns};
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
    let tell = |plan: &mut Plan, words: &str| {
        let message = format!("No member runs, because the cluster begins anew from a backup. {words}");
        plan.findings
            .push(stopped(desired).unwrap_or_else(|| Finding::waiting(Reason::Hibernated, None, message)));
    };
    match observed.trial.as_ref().filter(|pod| !pod.deleting) {
        Some(pod) if pod.starts_from != Some(mark(from)) || !tries_spec(desired, pod) => {
            tell(&mut plan, "First etcd tries it.");
            plan.ensure.push(Ensure::EndTrial { uid: pod.uid.clone() });
        }
        Some(pod) if pod.ready => {
            return Some(begin_again(inputs, ordered_by(desired).as_deref().unwrap_or("spec.startFrom")));
        }
        Some(pod) => match failure(pod) {
            None => tell(&mut plan, "First etcd tries it."),
            Some(why) => {
                tell(&mut plan, "It cannot be restored, so the present data are kept.");
                plan.findings.push(Finding::stalled(
                    Reason::RestoreFailed,
                    None,
                    format!("The backup of spec.startFrom cannot be restored: {why}. Nothing was changed. Correct spec.startFrom, or remove givesUp to wake the cluster with its present data."),
                ));
                // An edit of a Secret or of the bucket shows only in another try.
                if pod.ended() {
                    plan.ensure.push(Ensure::EndTrial { uid: pod.uid.clone() });
                }
            }
        },
        None => {
            tell(&mut plan, "First etcd tries it.");
            let member = observed.record.members.keys().next()?;
            plan.ensure.push(Ensure::Try { manifest: trial(desired, member, Some(from)) });
        }
    }
    plan.findings.sort_by_key(|finding| !finding.stalled);
    Some(plan)
}

/// A running cluster does not stop by itself for that.
pub(super) fn must_sleep_first(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let runs = observed.pods.values().any(|pod| owns(desired, pod));
    wanted(desired, observed).filter(|_| runs).map(|_| {
        let message = "spec.startFrom.givesUp names the data of this running cluster, which keeps them. For a backup in their place, set spec.state to Hibernated, wait until no member runs, and set it to Running again.";
        stopped(desired).unwrap_or_else(|| Finding::stalled(Reason::RestoreFailed, None, message.to_owned()))
    })
}

/// The message while an EtcdRestore stops the members. Its user has set no field of the spec.
pub(super) fn stopped(desired: &Desired) -> Option<Finding> {
    let message = format!(
        "The members are stopped for {}. To wake the cluster as it was, delete that EtcdRestore.",
        ordered_by(desired)?
    );
    Some(Finding::waiting(Reason::Hibernated, None, message))
}

pub(super) fn ordered_by(desired: &Desired) -> Option<String> {
    desired.restore.as_ref().map(|restore| format!("the EtcdRestore {}", restore.name))
}

/// Why the backup cannot be restored, if the plan has found that. The rules would try again and again, while no member serves.
pub fn failed(observed: &Observed, plan: &Plan) -> Option<String> {
    let former_members_run = observed.record.cluster_id.is_some() && !observed.pods.is_empty();
    if former_members_run || !plan.findings.iter().any(|finding| finding.reason == Reason::RestoreFailed) {
        return None;
    }
    observed.pods.values().chain(&observed.trial).find_map(failure)
}
