//! Members that keep crashing, whatever they print.
//!
//! **Invariant (I-20):** a cause outside the member costs at most one member. So a crash counts only beside a healthy member with the
//! same image and settings, and for a day after such a repair no other member is replaced for crashes.

use jiff::SignedDuration;
use quorate_api::repair::RepairCause;
use quorate_etcd::failure::Failure;

use super::roster::{Member, Roster};
use crate::observed::Observed;
use crate::observed::guard_report::GuardReport;
use crate::observed::member_pod::MemberPod;
use crate::observed::replacement::Replacement;

/// With its usual back-off, a kubelet takes about three minutes for this many restarts.
const MIN_RESTARTS: i32 = 5;
/// A container that has run for this time may be the one that succeeds.
const MAX_RUNTIME: SignedDuration = SignedDuration::from_secs(20);
/// The exit code that a container runtime gives a container which has ended with its node.
const EXIT_UNKNOWN: i32 = 255;
/// Time for which an earlier repair counts when a member fails in the same way.
pub(super) const RELAPSE_PERIOD: SignedDuration = SignedDuration::from_hours(24);

/// How the Pod last ended, if it has done so again and again.
pub(crate) fn repeated_crash<'a>(observed: &Observed, pod: &'a MemberPod) -> Option<&'a GuardReport> {
    let may_succeed = pod.running_since.is_some_and(|since| observed.now.duration_since(since) > MAX_RUNTIME);
    let is_looping = pod.restarts >= MIN_RESTARTS
        && pod.ended_recently
        && pod.last_run_was_short
        && !may_succeed
        && !pod.deleting;
    let is_of_reboot = |report: &GuardReport| report.exit == Some(EXIT_UNKNOWN) && report.lines.is_empty();
    let report =
        pod.unresolved_exit().filter(|report| is_looping && !report.disconnected && !is_of_reboot(report))?;
    pod.failure()?.may_be_of_this_member().then_some(report)
}

/// How a learner keeps crashing, if another one is tried in its place. It must have run before, or else the next one would fail alike.
/// A join that fails for the network is retried by the same learner.
pub(super) fn crash_of_learner<'a>(roster: &Roster, learner: &Member<'a>) -> Option<&'a GuardReport> {
    let observed = roster.inputs.observed;
    learner.volume.filter(|volume| volume.started)?;
    let pod = learner.pod?;
    let report = repeated_crash(observed, pod)?;
    let cannot_join = matches!(pod.failure()?, Failure::JoinStale | Failure::PeersUnreachable);
    (!cannot_join && has_healthy_twin(observed, pod) && repair_of_predecessor(roster, learner).is_none())
        .then_some(report)
}

/// Whether a member serves with the image and the settings of this Pod.
pub(crate) fn has_healthy_twin(observed: &Observed, pod: &MemberPod) -> bool {
    let is_alike = |other: &MemberPod| other.image == pod.image && other.settings == pod.settings;
    observed.pods.iter().any(|(name, other)| is_alike(other) && observed.serves(name))
}

/// The repair for crashes that has brought this learner in.
pub(crate) fn repair_of_predecessor<'a>(roster: &Roster<'a>, learner: &Member) -> Option<&'a Replacement> {
    let predecessor = learner.volume?.replaces?.to_string();
    repairs(roster.inputs.observed).find(|repair| repair.member_id() == Some(&predecessor))
}

/// The repair for crashes of another member within the last day. Two such failures have a common cause more often than not.
pub(crate) fn recent_repair_of_another<'a>(
    observed: &'a Observed,
    member: &Member,
) -> Option<&'a Replacement> {
    let id = member.id.to_string();
    repairs(observed).find(|repair| {
        repair.member_id() != Some(&id) && observed.now.duration_since(repair.created) < RELAPSE_PERIOD
    })
}

/// The repairs for crashes that have begun, newest first.
fn repairs(observed: &Observed) -> impl Iterator<Item = &Replacement> {
    let all = observed.objects.replacements.iter().rev();
    all.filter(|replacement| {
        replacement.repair_cause() == Some(RepairCause::MemberCrashed) && replacement.has_started()
    })
}
