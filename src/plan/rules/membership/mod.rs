//! Changes of etcd's member list: all steps by which members join, leave or are replaced.
//!
//! # States
//!
//! The state is the member list, by a linearizable read, and never the spec or the Pods. V is the number of voters, L
//! the number of learners, and W the number of voters that should exist:
//!
//! | list | should be | next step |
//! |---|---|---|
//! | V = W, L = 0 | | nothing |
//! | V odd | W > V | two members join: two volumes, two learners, two Pods; when both have caught up, they are promoted directly after each other |
//! | V even | W > V | a promotion was interrupted: the missing voter joins or is promoted |
//! | V odd | W < V | two members leave: their labels are removed, and the leadership moves; then one after the other is stopped and removed; their volumes follow later |
//! | V even | W < V | one member leaves: the replaced one (`replacement`), if there is one |
//! | | | a voter that is replaced (`replacement`) and leaves first does so before any member is added |
//! | | | so does a voter whose data are discarded (`witnesses`); in a tie, only an even number of voters is completed |
//! | | | a learner that is not needed, or can never catch up, is removed before everything else |
//!
//! Every step depends only on this state, so a crash between two steps, or an edit of the spec, only leads to another
//! row. A member that was added, but not started, is recognised by its peer URL; it is completed or removed, as the
//! latest spec says. The changes 1 → 5 and 7 → 3 pass through 3 and 5. etcd 3.5 allows only one learner. There the
//! second member's Pod waits, with a node and a bound volume, while the first one is promoted. With a large database, the second
//! learner's Pod is created when the first learner has caught up.
//!
//! # Invariants (numbers as in `docs/architecture.md`)
//!
//! - I-1: a healthy voter is removed only while all voters are healthy. A voter that is down is removed only after its
//!   Pod was deleted, and only while the healthy ones have quorum in the list that still includes it. Learners are
//!   promoted only while all voters are healthy, or to complete an even number of voters; in that case the healthy
//!   voters must have quorum after the promotion even if one more of them fails.
//! - I-2: a pass has at most one step. While a voter is down, the list is changed only to remove that voter, or to
//!   complete an even number of voters.
//! - I-4: a learner is promoted only after its ID is recorded on its volume and in the status.
//! - A removed etcd ends at once and fails the requests that it has. So a healthy voter is stopped first, unless it is one of two.
//! - A leader is removed only after the leadership has moved to another member.
//! - I-10: the name of a removed member is never used again, because numbers only rise. Only a member that is replaced on
//!   its own volume keeps its name.
//! - The PodDisruptionBudget (`budget`) counts every voter in the list. It protects enough of them for the current list
//!   and for the next one, before the list changes.

mod messages;

use std::fmt::Display;

use quorate_etcd::MemberId;
use quorate_etcd::flags::PeerPorts;
use quorate_etcd::membership::Call;
use quorate_etcd::quorum::quorum;
use quorate_etcd::survey::{Alarm, ListedMember};

pub(super) use self::messages::{ChangeCause, Departure};
use self::messages::{JoinerState, Scaling};
use super::defragmentation::may_be_working;
use super::deletion::PodDeletion;
use super::replacement::{How, Running, is_marked, replaced_now, wanted, wipe_of_discarded};
use super::roster::{Member, Roster};
use super::safety::{Disruption, Stays};
use super::scaling::{Joiners, adds_first, learners_at_once, leaving, ready_to_vote, waits_for_its_turn};
use super::{Ensure, MemberChange, Plan, Step, budget, owns, safety, witnesses};
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::manifests::volume as volumes;
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Intent;
use crate::observed::{Inputs, Observed};

pub(super) fn rule(roster: &Roster, plan: &mut Plan) {
    let joiners = Joiners::of(roster);
    if let Some((learner, why)) = joiners.unwanted.first() {
        let why = ChangeCause::LearnerRemoved { name: &learner.name, why };
        change(roster, plan, vec![Call::Remove(learner.id)], why);
        return;
    }
    if let Some((call, why)) = outlived_alarm(roster) {
        change(roster, plan, vec![call], why);
        return;
    }
    depose(roster, plan);
    if let Some(member) = replaced_now(roster) {
        let why = Departure::Replaced(&member.name);
        plan.report(Scaling::ReplacedLeaves(why));
        leave(roster, &[member], why, plan);
        return;
    }
    if let Some(member) = witnesses::leaver(roster) {
        if wipe_of_discarded(roster).is_none_or(|wipe| member.intent() == Some(wipe)) {
            leave(roster, &[member], Departure::Discarded(&member.name), plan);
        }
        return;
    }
    match roster.voters.len().cmp(&wanted(roster)) {
        std::cmp::Ordering::Less => grow(roster, &joiners, plan),
        std::cmp::Ordering::Greater => shrink(roster, plan),
        std::cmp::Ordering::Equal => {
            nudge(roster, plan);
            update_peer_url(roster, plan);
        }
    }
}

/// Takes the leadership from a member whose data are discarded, because a voter that lags would get them (W-4).
fn depose(roster: &Roster, plan: &mut Plan) {
    let healthy = || roster.voters.iter().filter(|voter| voter.healthy);
    let leader = healthy().find(|voter| voter.discarded && Some(voter.id) == roster.leader);
    if let Some((leader, next)) = leader.zip(healthy().find(|voter| !voter.discarded)) {
        let why =
            ChangeCause::LeaderLeaves { successor: &next.name, why: Departure::Discarded(&leader.name) };
        change(roster, plan, vec![Call::MoveLeader(next.id)], why);
    }
}

/// Moves one voter to the peer URL of the spec, once all listen there (I-15).
fn update_peer_url(roster: &Roster, plan: &mut Plan) {
    let desired = roster.inputs.desired;
    let moved = |entry: &ListedMember| {
        let name = desired.member_of(&entry.peer_urls)?;
        let url = desired.peer_url(&name);
        (!entry.peer_urls.contains(&url)).then_some((entry.id, name, url))
    };
    let Some((id, name, url)) = roster.listed.iter().find_map(moved) else { return };
    plan.report(Scaling::PeerUrls);
    let ports = desired.peer_ports();
    let listens = |member: &Member| member.pod.is_some_and(|pod| pod.peer_ports == ports);
    if ports != PeerPorts::Single
        && roster.voters.iter().all(listens)
        && safety::allows(roster, Disruption::Restart).is_ok()
    {
        change(
            roster,
            plan,
            vec![Call::Update(id, url.clone())],
            ChangeCause::PeerUrl { name: &name, url: &url },
        );
    }
}

/// A voter that was away may get the whole database when it returns. In a cluster without writes it then does not serve
/// until one more entry is written (seen on 3.6.16 and 3.7.3).
fn nudge(roster: &Roster, plan: &mut Plan) {
    let returns = |member: &&Member| {
        let since = member.pod.filter(|pod| !pod.deleting).and_then(|pod| pod.running_since);
        let runs = since.map(|since| roster.inputs.observed.now.duration_since(since));
        // After a while, once a minute is enough. Looks are up to 4 s apart while a member does not answer.
        let is_time = |runs: jiff::SignedDuration| runs < OFTEN || runs.as_secs() % 60 < 5;
        !member.healthy
            && !member
                .pod
                .is_some_and(|pod| pod.ready && may_be_working(roster.inputs.observed, &member.name, pod))
            && runs.is_some_and(|runs| runs >= RETURNED && is_time(runs))
    };
    if let Some(member) = roster.voters.iter().find(returns) {
        change(roster, plan, vec![Call::Nudge(1)], ChangeCause::NudgeVoter(&member.name));
    }
}

pub(super) fn change(roster: &Roster, plan: &mut Plan, calls: Vec<Call>, why: impl Display) {
    // Only the leader can move the leadership, even if its Pod is being deleted.
    let leads = |member: &&Member| Some(member.id) == roster.leader && member.answer.is_some();
    let leader = roster.voters.iter().find(leads);
    let hands_over = calls.iter().any(|call| matches!(call, Call::MoveLeader(_)));
    let guests = || roster.guests.iter().filter(|guest| guest.healthy).map(|guest| guest.listed.id);
    let own = leader.filter(|_| hands_over).or_else(|| roster.endpoint()).map(|member| member.name.clone());
    // A follower would pass a promotion on without the caller's credentials.
    let leading_guest = guests().find(|id| Some(*id) == roster.leader).map(|id| id.to_string());
    let Some(via) = leading_guest.or(own) else { return };
    let step = Step::Change(MemberChange {
        via,
        calls,
        cluster_id: roster.cluster_id,
        members: roster.listed.to_vec(),
        leader: roster.leader,
        why: why.to_string(),
    });
    plan.step.get_or_insert(step);
}

fn grow(roster: &Roster, joiners: &Joiners, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    let voters = roster.voters.len();
    let under_way = voters.is_multiple_of(2);
    // With an even number of voters one more is a repair. Otherwise growth waits until all voters are healthy.
    let safe = if under_way { roster.healthy() + 1 > quorum(voters + 1) } else { roster.all_healthy() };
    if !safe {
        plan.report(Scaling::CannotGrow { voters, wanted: desired.replicas, healthy: roster.healthy() });
        nudge(roster, plan);
        return;
    }
    if observed.record.dispute.is_some() && !(under_way && observed.record.is_tie()) {
        plan.report(Scaling::Held { voters, wanted: desired.replicas, why: Stays::DataDiffer });
        return nudge(roster, plan);
    }
    new_volumes(roster.inputs, joiners, plan);
    let limit = learners_at_once(roster);
    let new: Vec<&str> = joiners
        .names
        .iter()
        .filter(|name| roster.member(name).is_none())
        .filter(|name| observed.volumes.get(*name).is_some_and(|volume| volume.identity.is_none()))
        .map(String::as_str)
        .take(limit.saturating_sub(roster.learners.len()))
        .collect();
    // Two members are added together, so that the Pod of the first one knows the second one.
    let pair_is_known = joiners.lacking == 0 || limit == 1;
    if !new.is_empty() && pair_is_known {
        let calls = new.iter().map(|name| Call::AddLearner(desired.peer_url(name))).collect();
        change(roster, plan, calls, ChangeCause::Join { voters, wanted: desired.replicas, names: &new });
        return;
    }
    let ready = ready_to_vote(roster, joiners);
    if !ready.is_empty() && is_marked(roster) && is_counted(roster, &ready) && budget::is_in_force(roster) {
        let promoted = roster.learners.iter().filter(|learner| ready.contains(&learner.id));
        let mut names: Vec<&str> = promoted.map(|learner| learner.name.as_str()).collect();
        names.sort_unstable();
        let why = ChangeCause::Promote(&names);
        change(roster, plan, ready.into_iter().map(Call::Promote).collect(), why);
        return;
    }
    if let Some(silent) = roster.learners.iter().find(|member| is_silent(observed, member)) {
        change(roster, plan, vec![Call::Nudge(1)], ChangeCause::NudgeLearner(&silent.name));
    }
    let states = joiners.names.iter().map(|name| joiner_state(roster, name));
    let states = states.chain((joiners.lacking > 0).then_some(JoinerState::NoVolume)).collect();
    plan.report(Scaling::Growing { voters, wanted: desired.replicas, states });
}

/// Plans volumes for members that do not exist yet. A member starts with its volume.
pub(super) fn new_volumes(inputs: Inputs, joiners: &Joiners, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let first = observed.record.next_serial;
    let mut replacement = Running::of(observed).filter(|replacement| !replacement.has_volume(observed));
    for serial in (first..).take(joiners.lacking) {
        let name = names::member(&desired.name, serial);
        let special =
            replacement.take().map_or_else(volumes::Special::default, |replacement| special(&replacement));
        plan.ensure.push(Ensure::Create {
            kind: ObjectKind::PersistentVolumeClaim,
            manifest: volumes::volume(desired, &name, 0, &special),
        });
    }
}

fn special<'a>(replacement: &Running<'a>) -> volumes::Special<'a> {
    let spec = &replacement.object.spec;
    volumes::Special {
        replaces: Some(replacement.id),
        storage: spec.storage.as_ref(),
        node_selector: spec
            .placement
            .as_ref()
            .map(|placement| placement.node_selector.clone())
            .unwrap_or_default(),
    }
}

/// A voter that has run for this time, and does not serve, may wait for a log entry.
const RETURNED: jiff::SignedDuration = jiff::SignedDuration::from_secs(5);
/// After this time it probably does not serve for another reason.
const OFTEN: jiff::SignedDuration = jiff::SignedDuration::from_mins(3);
/// Time within which a running learner answers.
const SILENT: jiff::SignedDuration = jiff::SignedDuration::from_secs(2);

/// Whether a learner has been running for a while, but does not answer. It may need one more log entry
/// ([`Call::Nudge`]).
pub(super) fn is_silent(observed: &Observed, learner: &Member) -> bool {
    let since = learner.pod.filter(|pod| !pod.deleting).and_then(|pod| pod.running_since);
    learner.answer.is_none() && since.is_some_and(|since| since + SILENT <= observed.now)
}

/// Whether the PodDisruptionBudget selects the Pods of these learners, so that none is evicted after its first vote
/// without the budget's permission.
pub(super) fn is_counted(roster: &Roster, learners: &[MemberId]) -> bool {
    let of_them = roster.learners.iter().filter(|member| learners.contains(&member.id));
    of_them.into_iter().all(|member| member.pod.is_some_and(|pod| pod.in_budget))
}

fn joiner_state<'a>(roster: &Roster, name: &'a str) -> JoinerState<'a> {
    let Some(learner) = roster.learners.iter().find(|member| member.name == name) else {
        return JoinerState::Next(name);
    };
    match (roster.lag(learner), learner.pod) {
        _ if adds_first(roster) && roster.has_caught_up(learner) => JoinerState::Compared(name),
        (Some(lag), _) => JoinerState::Lags(name, lag),
        (None, Some(_)) => JoinerState::Starting(name),
        (None, None) if waits_for_its_turn(roster, name) => JoinerState::Next(name),
        (None, None) => JoinerState::NoPod(name),
    }
}

fn shrink(roster: &Roster, plan: &mut Plan) {
    let desired = roster.inputs.desired;
    let (voters, wanted) = (roster.voters.len(), desired.replicas);
    let leaving = leaving(roster);
    let names: Vec<&str> = leaving.iter().map(|member| member.name.as_str()).collect();
    if leaving.is_empty() {
        let is_held = roster.all_healthy() || roster.inputs.observed.record.is_tie();
        let why = roster.voters.iter().find_map(|voter| safety::spares_data(roster, voter).err());
        plan.report(match why.filter(|_| is_held) {
            Some(why) => Scaling::Held { voters, wanted, why },
            None => Scaling::CannotShrink { voters, wanted, healthy: roster.healthy() },
        });
        return;
    }
    plan.report(Scaling::Shrinking { voters, wanted, names: &names });
    leave(roster, &leaving, Departure::ScaledDown { names: &names, wanted }, plan);
}

/// Removes voters from the list. Before that their labels are removed, and the leadership moves to another member. If
/// the volume is used again, its Pod is stopped before, too.
pub(super) fn leave(roster: &Roster, leaving: &[&Member], why: Departure, plan: &mut Plan) {
    // A leader that still answers can move the leadership, such as when only its kubelet has stopped reporting.
    let leader_is_lost =
        leaving.iter().any(|member| member.answer.is_none() && Some(member.id) == roster.leader);
    if leaving.iter().any(|member| still_runs(roster.inputs, member, plan))
        || roster.leader.is_none()
        || leader_is_lost
    {
        return;
    }
    if safety::allows(roster, Disruption::Removal(leaving)).is_err() {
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
        let stay = roster.voters.iter().filter(|member| {
            member.healthy && !member.discarded && !leaving.iter().any(|left| left.id == member.id)
        });
        if let Some((id, successor)) = stay.map(|member| (member.id, &member.name)).chain(guests).next() {
            change(roster, plan, vec![Call::MoveLeader(id)], ChangeCause::LeaderLeaves { successor, why });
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
    change(roster, plan, calls, why);
}

/// Whether the Pod of a member must end before the member is removed, because its volume is wiped for a new member. The
/// Pod is deleted while the member can still come back. It must be gone; or, if all other voters are healthy, it is
/// enough that its etcd has ended (docs/decisions/0026). Then the volume gets its next incarnation (`replacement`). The
/// planned change is recorded on the volume before that.
///
/// In a change from two voters to one the member runs until it is removed, because the other one alone has no quorum
/// before.
fn still_uses_its_volume(roster: &Roster, member: &Member, plan: &mut Plan) -> bool {
    let observed = roster.inputs.observed;
    let wiped = Running::of(observed).is_some_and(|it| it.id == member.id && it.how == How::SameVolume);
    if !wiped || safety::allows(roster, Disruption::Absence(member)).is_err() {
        return false;
    }
    let marked = member.intent() == Some(Intent::Wipe(member.id));
    // Records are written before the step of the same plan.
    if let Some(pod) = own_pod(roster.inputs.desired, member) {
        plan.step.get_or_insert(Step::DeletePod(pod.precondition(&member.name, PodDeletion::VolumeReused)));
    }
    let others_are_well = safety::allows(roster, Disruption::OnlyFailure(member)).is_ok();
    !marked || member.pod.is_some_and(|pod| !(others_are_well && pod.has_ended_for_good()))
}

/// Time in which the etcd of a deleted Pod sends its clients away, if its kubelet runs.
const DRAINING: jiff::SignedDuration = jiff::SignedDuration::from_secs(10);

/// Whether a leaving voter may still have clients. It is stopped for that, as for a restart; when it takes no new connection, it has
/// told them to reconnect.
fn still_has_clients(roster: &Roster, member: &Member, plan: &mut Plan) -> bool {
    let Some(pod) = member.pod.filter(|_| member.answer.is_some()) else { return false };
    // With its Pod it would lose its volume, and could not come back if another voter failed just then.
    let is_needed = safety::allows(roster, Disruption::Absence(member)).is_err();
    if is_needed || !pod.deleting && member.volume.is_none_or(|volume| volume.deleting) {
        return false;
    }
    if let Some(deleted_at) = pod.deleted_at {
        return roster.inputs.observed.now.duration_since(deleted_at) < DRAINING;
    }
    if roster.all_healthy() && safety::have_settled(roster, Some(member)) {
        let pod = pod.precondition(&member.name, PodDeletion::Leaves);
        plan.step.get_or_insert(Step::Drain { pod, permits_evictions: budget::permits_evictions(roster) });
    }
    true
}

/// The member's Pod, unless it is being deleted. A Pod with its name may also belong to another owner.
fn own_pod<'a>(desired: &Desired, member: &Member<'a>) -> Option<&'a MemberPod> {
    let is_own = |pod: &&MemberPod| owns(desired, pod) && !pod.deleting;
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

/// Finds an alarm that is over, because etcd keeps each until it is disarmed. One of a removed member: NOSPACE at once,
/// CORRUPT when the data of all remaining voters are known to be equal; members that join do not matter, because etcd
/// refuses writes until then. And NOSPACE of a current member when all databases are below the quota again.
fn outlived_alarm<'a>(roster: &'a Roster) -> Option<(Call, ChangeCause<'a>)> {
    let observed = roster.inputs.observed;
    let quorum = observed.known_answers().find_map(|(_, answer)| answer.quorum.as_ref())?;
    let equal = roster.has_equal_voters();
    let is_over = |(id, alarm): &&(MemberId, Alarm)| match (roster.lists(*id), alarm) {
        (true, Alarm::NoSpace) => has_room(roster),
        (true, Alarm::Corrupt) => false,
        (false, Alarm::NoSpace) => id.0 != 0,
        (false, Alarm::Corrupt) => id.0 != 0 && equal,
    };
    let (id, alarm) = quorum.alarms.iter().find(is_over)?;
    let why = match roster.members().find(|member| member.id == *id) {
        Some(member) => ChangeCause::SpaceFreed(&member.name),
        None => ChangeCause::AlarmOfRemoved(*id),
    };
    Some((Call::Disarm(*id, *alarm), why))
}

/// Whether each member's database has at most nine tenths of the quota that the member has, and of the one that it gets next.
fn has_room(roster: &Roster) -> bool {
    let next = roster.inputs.desired.quota_bytes;
    roster.members().all(|member| {
        let quota = member.pod.and_then(|pod| pod.quota);
        let size = member.answer.and_then(|answer| u64::try_from(answer.db_size_bytes).ok());
        size.zip(quota).is_some_and(|(size, quota)| size < quota.min(next) / 10 * 9)
    })
}
