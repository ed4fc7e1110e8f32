//! How voters leave. The invariants are in the rule `membership`.

use quorate_etcd::membership::Call;

use super::change::{ChangeCause, Departure, plan_membership_change};
use crate::actions::deletion::PodDeletion;
use crate::actions::{Plan, Step};
use crate::desired::Desired;
use crate::facts::owned::owns_pod;
use crate::facts::replacement::{How, Running};
use crate::facts::roster::{Member, Roster};
use crate::facts::safety::Disruption;
use crate::facts::{budget, safety};
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Intent;

/// Removes voters from the list. Before that their labels are removed, and the leadership moves to another member. If
/// the volume is used again, its Pod is stopped before, too.
pub(crate) fn remove_voters(roster: &Roster, leaving: &[&Member], why: Departure, plan: &mut Plan) {
    // A leader that still answers can move the leadership, such as when only its kubelet has stopped reporting.
    let leader_is_lost =
        leaving.iter().any(|member| member.answer.is_none() && Some(member.id) == roster.leader);
    if leaving.iter().any(|member| still_runs(roster.inputs, member, plan))
        || roster.leader.is_none()
        || leader_is_lost
    {
        return;
    }
    if safety::check_disruption(roster, Disruption::Removal(leaving)).is_err() {
        return;
    }
    // The budget must protect enough of the remaining voters before the list gets shorter. If the leaving member is
    // down, the number of available voters does not change.
    let shrinks = leaving.iter().any(|member| member.healthy);
    if !labels_are_off(leaving) || (shrinks && !budget::is_in_force(roster)) {
        return;
    }
    if leaving.iter().any(|member| Some(member.id) == roster.leader) {
        let guests =
            roster.guests.iter().filter(|guest| guest.healthy).map(|guest| (guest.listed.id, &guest.name));
        let stay = roster.next_leader(|member| !leaving.iter().any(|left| left.id == member.id));
        if let Some((id, successor)) =
            stay.map(|member| (member.id, &member.name)).into_iter().chain(guests).next()
        {
            plan_membership_change(
                roster,
                plan,
                vec![Call::MoveLeader(id)],
                ChangeCause::LeaderLeaves { successor, why },
            );
        }
        return;
    }
    if leaving.iter().any(|member| still_uses_its_volume(roster, member, plan)) {
        return;
    }
    if leaving.iter().any(|member| still_has_clients(roster, member, plan)) {
        return;
    }
    let calls = leaving.iter().map(|member| Call::Remove(member.id)).collect();
    plan_membership_change(roster, plan, calls, why);
}

/// Whether the Pod of a member must end before the member is removed, because its volume is wiped for a new member. The
/// Pod is deleted while the member can still come back. It must be gone; or, if all other voters are healthy, it is
/// enough that its etcd has ended (docs/contributing/decisions/0026). Then the volume gets its next incarnation (`replacement`). The
/// planned change is recorded on the volume before that.
///
/// In a change from two voters to one the member runs until it is removed, because the other one alone has no quorum
/// before.
fn still_uses_its_volume(roster: &Roster, member: &Member, plan: &mut Plan) -> bool {
    let observed = roster.inputs.observed;
    let wiped = Running::of(observed).is_some_and(|it| it.id == member.id && it.how == How::SameVolume);
    if !wiped || safety::check_disruption(roster, Disruption::Absence(member)).is_err() {
        return false;
    }
    let marked = member.intent() == Some(Intent::Wipe(member.id));
    // Records are written before the step of the same plan.
    if let Some(pod) = own_pod(roster.inputs.desired, member) {
        plan.step.get_or_insert(Step::DeletePod(pod.precondition(&member.name, PodDeletion::VolumeReused)));
    }
    let others_are_well = safety::check_disruption(roster, Disruption::OnlyFailure(member)).is_ok();
    !marked || member.pod.is_some_and(|pod| !(others_are_well && pod.has_ended_for_good()))
}

/// Time in which the etcd of a deleted Pod sends its clients away, if its kubelet runs.
const DRAIN_TIMEOUT: jiff::SignedDuration = jiff::SignedDuration::from_secs(10);

/// Whether a leaving voter may still have clients. It is stopped for that, as for a restart; when it takes no new connection, it has
/// told them to reconnect.
fn still_has_clients(roster: &Roster, member: &Member, plan: &mut Plan) -> bool {
    let Some(pod) = member.pod else { return false };
    if member.answer.is_none() {
        return false;
    }
    // With its Pod it would lose its volume, and could not come back if another voter failed just then.
    let is_needed = safety::check_disruption(roster, Disruption::Absence(member)).is_err();
    if is_needed || !pod.deleting && member.volume.is_none_or(|volume| volume.deleting) {
        return false;
    }
    if let Some(deleted_at) = pod.deleted_at {
        return roster.inputs.observed.now.duration_since(deleted_at) < DRAIN_TIMEOUT;
    }
    if roster.all_healthy() && safety::have_settled(roster, Some(member)) {
        let pod = pod.precondition(&member.name, PodDeletion::Leaves);
        plan.step.get_or_insert(Step::Drain { pod, permits_evictions: budget::permits_evictions(roster) });
    }
    true
}

/// The member's Pod, unless it is being deleted. A Pod with its name may also belong to another owner.
fn own_pod<'a>(desired: &Desired, member: &Member<'a>) -> Option<&'a MemberPod> {
    let is_own = |pod: &&MemberPod| owns_pod(desired, pod) && !pod.deleting;
    member.pod.filter(is_own)
}

/// A member that does not answer may come back. So its Pod is deleted before the member is removed: otherwise a member
/// that fails again and again would be counted twice.
fn still_runs(inputs: Inputs, member: &Member, plan: &mut Plan) -> bool {
    if member.healthy {
        return false;
    }
    let Some(pod) = own_pod(inputs.desired, member) else { return false };
    plan.step.get_or_insert(Step::DeletePod(pod.precondition(&member.name, PodDeletion::MemberDown)));
    true
}

/// Whether clients no longer reach the leaving members.
fn labels_are_off(leaving: &[&Member]) -> bool {
    // A Pod that is being deleted gets no clients. On a lost node that may take for ever, so it does not count.
    !leaving.iter().any(|member| member.pod.is_some_and(|pod| pod.voter_label && !pod.deleting))
}
