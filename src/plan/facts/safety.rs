//! Whether the cluster can do without a member: the answer for every rule that stops a voter or removes it.
//!
//! - A healthy voter leaves or is restarted only while all others are healthy.
//! - A voter that is down leaves while the healthy ones have quorum.
//! - A voter that only the operator cannot reach stays, because it may still vote.
//! - A voter that may have the right data stays while data may differ (W-3).
//!
//! Rules call [`check_disruption`]. Directly before a step, `apply` observes once more, and checks here that the answer still holds.
//! The quorum arithmetic is in `etcd/quorum.rs`, which the command line uses, too.

use std::collections::BTreeMap;

use quorate_api::consistency::RemovalCheckState;
use quorate_etcd::quorum::{can_do_without, others_have_quorum};
use quorate_etcd::survey::{Alarm, Answer, Survey};

use super::access::restarts_before_opening;
use super::illness::avoided_member;
use super::owned::owns_pod;
use super::roster::{Member, Roster};
pub use crate::actions::wait::DisruptionBlocker;
use crate::desired::Desired;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::observed::{Inputs, Observed};

/// What a rule wants to do to voters.
#[derive(Clone, Copy)]
pub(crate) enum Disruption<'a> {
    /// A voter begins to leave. The others must have quorum in a list of `list` voters.
    Leave { member: &'a Member<'a>, list: usize },
    /// A voter does not vote, and is still in the list.
    Absence(&'a Member<'a>),
    /// A healthy voter is to leave, no matter which one. All voters must be healthy.
    AnyHealthyVoterLeaves,
    /// A voter is removed on weaker evidence: it is only down, or its Pod has not gone yet. It must be the only one that
    /// is not healthy.
    OnlyFailure(&'a Member<'a>),
    /// Voters are removed from the list together.
    Removal(&'a [&'a Member<'a>]),
    /// Any one of the healthy members restarts.
    Restart,
    /// A healthy voter that clients do not reach stops answering.
    Defragmentation(&'a Member<'a>),
    /// A slow member restarts. It may serve only intermittently, so it need not be healthy.
    RestartOfSlow(&'a Member<'a>),
}

/// Checks whether the cluster can bear a disruption now.
pub(crate) fn check_disruption(roster: &Roster, disruption: Disruption) -> Result<(), DisruptionBlocker> {
    let voters = roster.voter_count();
    match disruption {
        Disruption::Leave { member, list } => {
            require(member.healthy || member.is_down(), DisruptionBlocker::MayVote)?;
            can_do_without(member.healthy, roster.healthy_voter_count(), voters, list)
                .map_err(DisruptionBlocker::Needed)?;
            check_data_expendable(roster, member)
        }
        Disruption::Absence(member) => others_have_quorum(roster.healthy_voters_except(member), voters)
            .map_err(DisruptionBlocker::Needed),
        Disruption::AnyHealthyVoterLeaves => require(roster.all_healthy(), DisruptionBlocker::NotServing),
        Disruption::OnlyFailure(member) => {
            require(roster.healthy_voters_except(member) + 1 == voters, DisruptionBlocker::OtherSilent)
        }
        Disruption::Removal(leaving) => check_removal(roster, leaving),
        Disruption::Restart => check_restart(roster, None, |_| true),
        Disruption::Defragmentation(member) => check_restart(roster, Some(member), |_| true),
        Disruption::RestartOfSlow(slow) => check_restart(roster, Some(slow), |member| member.id != slow.id),
    }
}

/// Checks whether the cluster can do without a voter's data.
pub(crate) fn check_data_expendable(roster: &Roster, member: &Member) -> Result<(), DisruptionBlocker> {
    let record = &roster.inputs.observed.record;

    // It must always be possible to cancel a handover.
    if member.discarded || member.has_lost_data() || !roster.guests.is_empty() {
        return Ok(());
    }
    if !member.healthy {
        return require(!record.is_tie(), DisruptionBlocker::DataDiffer);
    }
    require(record.dispute.is_none(), DisruptionBlocker::DataDiffer)?;
    require(record.is_removal_checked(), DisruptionBlocker::NotCompared)
}

/// Checks that voters can be removed together. A member that answers also votes, whatever Kubernetes reports about its Pod. So it stays
/// while a voter that is to remain does not answer.
fn check_removal(roster: &Roster, leaving: &[&Member]) -> Result<(), DisruptionBlocker> {
    let votes = |member: &Member| member.answer.is_some_and(|answer| answer.quorum.is_some());
    let stays = |member: &&Member| !leaving.iter().any(|left| left.id == member.id);
    let costs_a_vote = leaving.iter().any(|member| votes(member));
    let guests_vote = roster.guests.iter().all(|guest| guest.healthy || guest.listed.learner);
    require(
        !costs_a_vote || guests_vote && roster.voters.iter().filter(stays).all(votes),
        DisruptionBlocker::OtherSilent,
    )
}

/// Whether every member but `except` has been ready for `spec.disruption.minReadySeconds`. After a defragmentation the time starts
/// again, because the member was ready while it was out of the Service.
pub(crate) fn have_settled(roster: &Roster, except: Option<&Member>) -> bool {
    let Inputs { desired, observed } = roster.inputs;
    let Some(seconds) = desired.spec.disruption.min_ready_seconds else { return true };
    let mut others = roster.voters.iter().filter(|member| except.is_none_or(|except| except.id != member.id));
    others.all(|member| {
        let since = member
            .pod
            .and_then(|pod| pod.ready_changed)
            .max(observed.record.defragmented.get(&member.name).copied());
        since.is_some_and(|since| observed.now.duration_since(since).as_secs() >= i64::from(seconds))
    })
}

/// Whether only a sidecar keeps a Pod from being ready, and an edit may remedy that. Such Pods restart first.
pub(crate) fn awaits_edit(desired: &Desired, pod: &MemberPod) -> bool {
    pod.awaits_sidecar && Drift::of(desired, pod) == Some(Drift::Edited)
}

/// Checks that a member may restart. The voters for which `must_serve` is true must be healthy and in the Service, except that
/// `withdrawn` may be out of the Service.
fn check_restart(
    roster: &Roster,
    withdrawn: Option<&Member>,
    must_serve: impl Fn(&Member) -> bool,
) -> Result<(), DisruptionBlocker> {
    let Inputs { desired, observed } = roster.inputs;
    let voters = &roster.voters;
    // The Pod of a removed member cannot end while its disk hangs.
    let is_membership_settled = roster.learners.is_empty()
        && roster.unknown_ids.is_empty()
        && roster.guests.is_empty()
        && voters.len() == observed.record.members.len()
        && observed
            .pods
            .iter()
            .all(|(name, pod)| roster.member(name).is_some() || pod.is_overdue(observed.now))
        && voters.iter().all(|member| member.recorded && member.pod.is_some());
    require(is_membership_settled, DisruptionBlocker::Unsettled)?;
    let is_withdrawn = |member: &Member| {
        withdrawn.is_some_and(|withdrawn| withdrawn.id == member.id)
            || avoided_member(roster.inputs) == Some(&member.name)
            || restarts_before_opening(roster.inputs)
    };
    let serves = |member: &Member| {
        member.pod.is_some_and(|pod| {
            owns_pod(desired, pod)
                && (pod.ready || awaits_edit(desired, pod))
                && (pod.voter_label || is_withdrawn(member))
        })
    };
    let mut required_voters = voters.iter().filter(|member| must_serve(member));
    require(required_voters.all(|member| member.healthy && serves(member)), DisruptionBlocker::NotServing)?;
    require(have_settled(roster, withdrawn), DisruptionBlocker::NotServing)?;
    require(roster.leader.is_some(), DisruptionBlocker::NoLeader)?;
    // etcd compares the data when it starts, and may exit on a member whose data are right. The alarm of a full database does not
    // block a restart, because a larger quota needs one.
    let has_dispute = observed.record.dispute.is_some();
    let has_corrupt_alarm = observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::Corrupt);
    require(!has_dispute && !has_corrupt_alarm, DisruptionBlocker::DataDiffer)?;
    // If members restart without a comparison, one after another could copy a damaged leader. But no restart waits for a
    // comparison that cannot happen, as during a defragmentation.
    let cannot_compare = observed.comparison.is_not_compared || observed.record.defragmentation.is_some();
    // A restarting voter is down, so it would leave without the comparison that the removal waits for (W-3).
    // While a slow voter does not serve, no comparison can begin.
    let removal_waits = observed.record.removal_state() == Some(RemovalCheckState::Waiting)
        && !roster.has_equal_voters()
        && voters.iter().all(|member| member.healthy);
    require(
        observed.record.unverified.is_empty() && !removal_waits || cannot_compare,
        DisruptionBlocker::NotCompared,
    )
}

/// Whether a running voter that has never served may be stopped: the others have quorum without it, or none of them serves.
pub(crate) fn may_stop_starting(Inputs { desired, observed }: Inputs, name: &str) -> bool {
    let record = &observed.record;
    let others = record.members.keys().filter(|other| *other != name && !record.joining.contains(*other));
    let serving = others
        .filter(|other| observed.serves(other) || observed.pods.get(*other).is_some_and(|pod| pod.ready))
        .count();
    serving == 0
        || record.joining.contains(name)
        || others_have_quorum(serving, record.voters(&desired.name)).is_ok()
}

/// Checks that no Pod was deleted since the observation. Answers do not show that: an etcd whose Pod was just deleted
/// answers for up to a second.
pub fn check_same_pods(
    observed: &Observed,
    now: &BTreeMap<String, MemberPod>,
) -> Result<(), DisruptionBlocker> {
    let stays = |(name, pod): (&String, &MemberPod)| {
        now.get(name).is_some_and(|now| now.uid == pod.uid && !now.deleting)
    };
    require(observed.pods.iter().filter(|(_, pod)| !pod.deleting).all(stays), DisruptionBlocker::PodDeleted)
}

/// Checks that members answer as in the observation, learners included, because a change of the member list depends on each of them.
/// Members with quorum must name the same leader, or else the step may hit the new leader (I-8).
pub fn check_same_answers(observed: &Observed, now: &Survey) -> Result<(), DisruptionBlocker> {
    let identity_and_leader =
        |answer: &Answer| (answer.member_id, answer.quorum.is_some().then_some(answer.leader));
    let same = now.iter().all(|(name, answer)| {
        let of_guest = || Some(&observed.guests.asked.get(&name.parse().ok()?)?.answer);
        let before = observed.survey.get(name).or_else(of_guest).and_then(|answer| answer.as_ref().ok());
        before.map(identity_and_leader) == answer.as_ref().ok().map(identity_and_leader)
    });
    require(same, DisruptionBlocker::AnswerChanged)
}

/// Checks that a member has answered no linearizable read, so that the cluster loses nothing with its Pod.
pub fn silent(survey: &Survey, member: &str) -> Result<(), DisruptionBlocker> {
    let answer = survey.get(member).and_then(|answer| answer.as_ref().ok());
    require(answer.is_none_or(|answer| answer.quorum.is_none()), DisruptionBlocker::ServesAgain)
}

fn require(holds: bool, otherwise: DisruptionBlocker) -> Result<(), DisruptionBlocker> {
    if holds { Ok(()) } else { Err(otherwise) }
}
