//! Which members join and leave beside guests. The states and invariants are in the rule `handover`.

use quorate_api::handover::Goal;
use quorate_etcd::MemberId;
use quorate_etcd::failure::Failure;

use super::roster::{Member, Roster};
use super::safety;
use super::safety::Disruption;
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;

/// Whether the cluster is to begin by joining guests.
pub(crate) fn has_not_begun(Inputs { desired, observed }: Inputs) -> bool {
    desired.spec.handover.is_some() && observed.record.bootstrap.is_none()
}

/// Whether one more member should join.
pub(crate) fn wants_another_member(roster: &Roster) -> bool {
    let desired = roster.inputs.desired;
    let own_voters = roster.voters.len();
    match desired.goal() {
        Some(Goal::Take) => own_voters < desired.replicas,
        Some(Goal::Try) => own_voters == 0 || own_voters < desired.replicas && guests_keep_quorum(roster),
        Some(Goal::Give) | None => false,
    }
}

/// Whether the guests alone have quorum after one more promotion.
pub(crate) fn guests_keep_quorum(roster: &Roster) -> bool {
    roster.healthy_guests() > roster.voters.len() + 1
}

/// The voter that leaves next: one that has lost its data, or any voter if the goal is `Give` and enough guests are healthy.
pub(crate) fn next_leaving_voter<'a>(roster: &'a Roster<'a>) -> Option<&'a Member<'a>> {
    let Inputs { desired, observed } = roster.inputs;
    let handover = desired.spec.handover.as_ref()?;
    let can_give =
        desired.goal() == Some(Goal::Give) && roster.healthy_guests() >= usize::from(handover.voters);
    let leaves = |member: &&Member| {
        // The guard's report of a defect is lost with the Pod, which is deleted before the member is removed.
        let is_stopped =
            observed.record.leaving == Some(member.id) && member.pod.is_none_or(|pod| pod.deleting);
        let is_lost = member.is_down() && (is_stopped || member.why_it_never_votes().is_some());
        // A healthy member that is needed for quorum, as with a single guest, runs until it is removed. So quorum is counted in the
        // list without it.
        let list = roster.voter_count().saturating_sub(usize::from(member.healthy));
        (can_give || is_lost) && safety::check_disruption(roster, Disruption::Leave { member, list }).is_ok()
    };
    let order = |member: &&Member| {
        (member.healthy, Some(member.id) != observed.record.leaving, Some(member.id) == roster.leader)
    };
    roster.voters.iter().rev().filter(leaves).min_by_key(order)
}

/// A recorded member that has left the list although the operator has not decided that, and whose volume the user has not discarded.
pub(crate) fn removed_by_others<'a>(roster: &Roster<'a>) -> Option<&'a str> {
    let Inputs { desired, observed } = roster.inputs;
    let record = &observed.record;
    if record.guests.is_empty() {
        return None;
    }
    let is_removed = |(name, id): &(&String, &MemberId)| {
        let is_kept = observed.volumes.get(*name).is_some_and(|volume| !volume.deleting);
        let is_expected = desired.goal() == Some(Goal::Give)
            && (knows_of_removal(roster.inputs, name) || record.joining.contains(*name));
        !roster.lists(**id) && record.leaving != Some(**id) && is_kept && !is_expected
    };
    record.members.iter().find(is_removed).map(|(name, _)| name.as_str())
}

/// Whether a member has exited because etcd told it of its removal. Guests that have lost their data do not know the member at all.
pub(crate) fn knows_of_removal(inputs: Inputs, name: &str) -> bool {
    inputs.observed.pods.get(name).and_then(MemberPod::failure) == Some(Failure::MemberRemoved)
}
