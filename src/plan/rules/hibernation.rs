//! Stops all members while `spec.state` is Hibernated. Volumes, IDs, Secrets and Services stay, and certificates are renewed.
//!
//! First the Service leads no client to a member any more, then the followers stop, then the leader. Waking needs no rule:
//! missing Pods are recreated, all at once, on their volumes.
//!
//! **Invariant:** a cluster falls asleep only when no member joins, leaves, is replaced or waits for an edit. So it wakes
//! with the members and the etcd version that it had. Only one whose data the user gives up waits for none of this, which could
//! never end without quorum.

use std::fmt;

use quorate_api::cluster::ClusterState;
use quorate_api::reason::Reason;
use quorate_api::replacement::Phase;
use serde_json::Value;

use super::deletion::PodDeletion;
use super::finding::IntoFinding;
use super::restart_cause::RestartCause;
use super::roster::Roster;
use super::{Ensure, Finding, Plan, Step, is_usable, owns, restart_cause, restore};
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::manifests::pod::role_labels;
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::{Volume, VolumeState};

/// Stops the next member, if the cluster should sleep and nothing is unfinished. Returns whether no other rule may change
/// the members.
pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) -> bool {
    let Inputs { desired, observed } = inputs;
    if desired.spec.state != ClusterState::Hibernated || observed.record.cluster_id.is_none() {
        return false;
    }
    let pods: Vec<(&String, &MemberPod)> =
        observed.pods.iter().filter(|(_, pod)| owns(desired, pod)).collect();
    if let Some(unfinished) = unfinished(inputs, roster, &pods) {
        plan.report(Hibernation::WaitsFor(unfinished));
        return false;
    }
    plan.findings.push(hibernated(desired));
    if pods.is_empty() {
        plan.ensure.extend(super::members::grow_volumes(inputs));
    }
    let served = pods.iter().filter(|(_, pod)| pod.voter_label && !pod.deleting);
    let shut = |(name, pod): &(&String, &MemberPod)| -> Value {
        role_labels(desired, name, pod, false, pod.in_budget)
    };
    let shut: Vec<Ensure> =
        served.map(|pod| Ensure::Apply { kind: ObjectKind::Pod, manifest: shut(pod) }).collect();
    if !shut.is_empty() {
        plan.ensure.extend(shut);
        return true;
    }
    let leader = roster.and_then(|roster| roster.members().find(|member| Some(member.id) == roster.leader));
    let leads = |name: &str| leader.is_some_and(|leader| leader.name == name);
    let mut running = pods.iter().filter(|(_, pod)| !pod.deleting);
    let next = running.clone().find(|(name, _)| !leads(name)).or_else(|| running.next());
    // The leader stops when the others are gone.
    if let Some((name, pod)) = next.filter(|(name, _)| !leads(name) || pods.len() == 1) {
        let why = restore::ordered_by(desired).map_or(PodDeletion::Hibernation, PodDeletion::Restore);
        plan.step = Some(Step::Stop(pod.precondition(name, why)));
    }
    true
}

/// A replacement that begins in this plan has counted on the member that would stop.
pub(super) fn wait_for_new_replacement(Inputs { desired, observed }: Inputs, plan: &mut Plan) {
    let begins = plan.replacements.iter().any(|update| update.status.phase == Some(Phase::Running));
    if begins && restore::named(desired, observed).is_none() {
        plan.step = None;
    }
}

/// The message about a cluster without Pods that sleeps. It also counts while `spec.paused` keeps all rules from acting.
pub(super) fn idle_finding(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let sleeps = desired.spec.state == ClusterState::Hibernated && !desired.deleting;
    (sleeps && observed.record.cluster_id.is_some() && observed.pods.is_empty()).then(|| hibernated(desired))
}

fn hibernated(desired: &Desired) -> Finding {
    restore::stopped(desired).map_or_else(|| Hibernation::Stopped.into_finding(), IntoFinding::into_finding)
}

/// What a running cluster finishes first. A cluster without Pods sleeps, whatever is edited.
fn unfinished(inputs: Inputs, roster: Option<&Roster>, pods: &[(&String, &MemberPod)]) -> Option<Unfinished> {
    let Inputs { desired, observed } = inputs;
    let record = &observed.record;
    let edited = |(name, pod): &(&String, &MemberPod)| {
        !pod.deleting && restart_cause::cause(inputs, name, pod) == Some(RestartCause::Edited)
    };
    // Without the member list, as in an election, only its volume shows a learner that was just added. That matters until the
    // members have left the Service.
    let is_new = |volume: &Volume| volume.state == VolumeState::Joining && is_usable(desired, volume);
    let may_join = roster.is_none()
        && pods.iter().any(|(_, pod)| pod.voter_label)
        && observed.volumes.values().any(is_new);
    let joins = may_join || !record.joining.is_empty();
    if pods.is_empty() || restore::named(desired, observed).is_some() {
        None
    } else if observed.replacements.iter().any(|replacement| replacement.phase() == Phase::Running) {
        Some(Unfinished::Replacement)
    } else if joins || record.voters(&desired.name) != desired.replicas {
        Some(Unfinished::Scaling)
    } else if observed.trial.is_some() || desired.release.next.is_some() || pods.iter().any(edited) {
        Some(Unfinished::RollOut)
    } else {
        None
    }
}

enum Hibernation {
    WaitsFor(Unfinished),
    Stopped,
}

enum Unfinished {
    Replacement,
    Scaling,
    RollOut,
}

impl IntoFinding for Hibernation {
    fn reason(&self) -> Reason {
        match self {
            Self::WaitsFor(_) => Reason::Hibernating,
            Self::Stopped => Reason::Hibernated,
        }
    }

    fn is_stalled(&self) -> bool {
        false
    }
}

impl fmt::Display for Hibernation {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::WaitsFor(unfinished) => {
                let unfinished = match unfinished {
                    Unfinished::Replacement => "the running replacement has ended",
                    Unfinished::Scaling => "the cluster has spec.replicas members",
                    Unfinished::RollOut => "all members run this spec",
                };
                write!(formatter, "spec.state is Hibernated: the members stop as soon as {unfinished}.")
            }
            Self::Stopped => write!(
                formatter,
                "spec.state is Hibernated: no member runs, and the volumes are kept. To wake the cluster, set spec.state to Running."
            ),
        }
    }
}
