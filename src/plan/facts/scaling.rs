//! Which members join and which leave next. The rule `membership` carries out the steps.

use quorate_etcd::MemberId;
use quorate_etcd::survey::Answer;
use quorate_etcd::version::Minor;

use super::crashes::crash_of_learner;
use super::owned::is_ours;
use super::replacement::{
    How, RunningReplacement, awaits_next_incarnation, find_named_member, is_for_running_replacement,
    is_left_over, replaced_voter_to_remove, wanted_voters,
};
use super::roster::{LearnerRemovalCause, Member, Roster};
use super::safety::Disruption;
use super::witnesses::removal::Removal;
use super::{handover, safety, witnesses};
use crate::names;
use crate::observed::member_volume::{Volume, VolumeState};
use crate::observed::topology::shared;
use crate::observed::{Inputs, Observed};

/// The next number of voters on the way from `voters` to `wanted`. It is odd, and differs by at most two. It is even
/// only if one more voter is needed so that another one can leave.
pub(crate) fn next_size(voters: usize, wanted: usize) -> usize {
    let odd = voters % 2 == 1;
    match voters.cmp(&wanted) {
        std::cmp::Ordering::Equal => voters,
        std::cmp::Ordering::Less => wanted.min(voters + if odd { 2 } else { 1 }),
        std::cmp::Ordering::Greater => voters - if odd { 2 } else { 1 },
    }
}

/// The members that join: learners in the list first, then volumes that wait for a member.
pub(crate) struct Joiners<'a> {
    /// The names of the joining members that exist already, by number.
    pub(crate) names: Vec<String>,
    /// How many more members must be created.
    pub(crate) lacking: usize,
    /// Learners that are not needed, with the reason.
    pub(crate) unwanted: Vec<(&'a Member<'a>, LearnerRemovalCause)>,
}

impl<'a> Joiners<'a> {
    pub(crate) fn of(roster: &'a Roster<'a>) -> Self {
        let Inputs { desired, observed } = roster.inputs;
        let voters = roster.voters.len();
        let wanted_joiners = if roster.guests.is_empty() {
            next_size(voters, wanted_voters(roster)).saturating_sub(voters)
        } else {
            usize::from(handover::wants_another_member(roster))
        };
        let replaced_for_good = replaced_for_good(observed);
        let is_replaced = |name: &str| replaced_for_good == Some(name);
        let mut names = Vec::new();
        let mut unwanted = Vec::new();
        for learner in &roster.learners {
            let crash = || Some(LearnerRemovalCause::Failed(crash_of_learner(roster, learner)?.sentence()));
            match learner.why_it_never_votes().or_else(crash) {
                Some(why) => unwanted.push((learner, why)),
                None if is_replaced(&learner.name) => {
                    unwanted.push((learner, LearnerRemovalCause::TooSlow));
                }
                None if learner.volume.is_some_and(|volume| is_left_over(observed, volume)) => {
                    unwanted.push((learner, LearnerRemovalCause::ReplacementOver));
                }
                None if names.len() < wanted_joiners => names.push(learner.name.clone()),
                // The member that this learner replaces has failed meanwhile, and leaves first.
                None if learner.volume.is_some_and(|volume| is_for_running_replacement(observed, volume)) => {
                }
                None => unwanted.push((learner, LearnerRemovalCause::NotNeeded)),
            }
        }
        let mut waiting: Vec<(i32, &String)> = observed
            .volumes
            .iter()
            .filter(|(name, volume)| {
                roster.member(name).is_none() && waits_for_a_member(roster, name, volume)
            })
            .filter(|(name, _)| !is_replaced(name))
            .filter_map(|(name, _)| Some((names::serial(&desired.name, name)?, name)))
            .collect();
        waiting.sort_unstable();
        names.extend(waiting.into_iter().take(wanted_joiners - names.len()).map(|(_, name)| name.clone()));
        Self { lacking: wanted_joiners - names.len(), names, unwanted }
    }
}

/// The member that leaves for good, so that no other member starts on its volume.
fn replaced_for_good(observed: &Observed) -> Option<&str> {
    let replacement =
        RunningReplacement::of(observed).filter(|replacement| replacement.how == How::NewVolume);
    replacement.map(|replacement| replacement.name)
}

fn waits_for_a_member(roster: &Roster, name: &str, volume: &Volume) -> bool {
    let Inputs { desired, observed } = roster.inputs;
    let is_unused = is_ours(desired, volume)
        && volume.state == VolumeState::Joining
        && volume.identity.is_none()
        && !volume.deleting
        && !is_left_over(observed, volume);
    // The volume can be used when the Pod of its old member is gone. On a lost node that may never happen.
    let has_stuck_pod = observed.pods.get(name).is_some_and(|pod| pod.is_overdue(observed.now));
    is_unused || (!has_stuck_pod && awaits_next_incarnation(roster, volume))
}

/// How many learners may join at the same time: two if all members run etcd 3.6 or later and there are no guests; otherwise one.
pub(crate) fn learners_at_once(roster: &Roster) -> usize {
    let desired = roster.inputs.desired;
    let has_old_etcd =
        roster.members().filter_map(|member| member.answer).any(|answer| answer.version.starts_with("3.5."));
    if has_old_etcd || !roster.guests.is_empty() || desired.release.lowest() == Minor::V3_5 { 1 } else { 2 }
}

/// Whether this learner waits until another one has received its snapshot. Two large snapshots at once share the leader's disk and
/// network, so each learner would have to keep twice as many writes in memory.
pub(crate) fn waits_for_its_turn(roster: &Roster, name: &str) -> bool {
    let is_large = roster.voters.iter().any(|voter| voter.answer.is_some_and(Answer::is_large));
    let Some(learner) = roster.learners.iter().find(|learner| learner.name == name) else { return false };
    is_large
        && learner.volume.is_some_and(|volume| !volume.started)
        && roster.learners.iter().any(|other| other.serial < learner.serial && !roster.has_caught_up(other))
}

/// Whether learners are promoted next, so that the PodDisruptionBudget must already count them.
pub(crate) fn is_promotion_next(roster: &Roster) -> bool {
    let joiners = Joiners::of(roster);
    !ready_to_vote(roster, &joiners).is_empty()
}

/// etcd adds the next member only when all voters have been connected for five seconds (`HealthInterval`). If a learner
/// has been connected for this time when it is promoted, the next member does not have to wait.
const MIN_CONNECTED_TIME: jiff::SignedDuration = jiff::SignedDuration::from_secs(6);

/// The learners that are promoted next: all joining members. If etcd allows one learner at a time, only the first is promoted, as soon
/// as the second one's Pod has a node and a bound volume, and etcd would add the second one at once.
pub(crate) fn ready_to_vote(roster: &Roster, joiners: &Joiners) -> Vec<MemberId> {
    let observed = roster.inputs.observed;
    if adds_first(roster) && !observed.record.is_removal_checked() {
        return Vec::new();
    }
    let promotable = |name: &String| {
        let learner = roster.learners.iter().find(|member| member.name == *name)?;
        roster.is_promotable(learner).then_some(learner.id)
    };
    let has_node_and_volume = |name: &String| {
        let on_a_node = observed.pods.get(name).is_some_and(|pod| pod.node.is_some() && !pod.deleting);
        let volume = observed.volumes.get(name);
        // A wiped volume is bound already, and its Pod needs the new member's ID, so it is created later.
        volume.is_some_and(|volume| volume.bound && (on_a_node || volume.incarnation > 0))
    };
    let connected = |name: &String| {
        let since = observed.pods.get(name).and_then(|pod| pod.running_since);
        since.is_some_and(|since| since + MIN_CONNECTED_TIME <= observed.now)
    };
    let one_at_a_time = learners_at_once(roster) == 1;
    let ready: Option<Vec<MemberId>> = match joiners.names.as_slice() {
        _ if joiners.lacking > 0 => None,
        [first, second] if one_at_a_time && has_node_and_volume(second) && connected(first) => {
            promotable(first).map(|id| vec![id])
        }
        [_, _] if one_at_a_time => None,
        names => names.iter().map(promotable).collect(),
    };
    ready.unwrap_or_default()
}

/// Whether a voter leaves as soon as the next learner votes.
pub(crate) fn adds_first(roster: &Roster) -> bool {
    roster.guests.is_empty() && wanted_voters(roster) > roster.inputs.desired.replicas
}

/// Whether a voter is to leave, and how soon.
pub(crate) fn pending_removal(roster: &Roster) -> Option<Removal> {
    let Inputs { desired, observed } = roster.inputs;
    let leaves_first = RunningReplacement::of(observed)
        .is_some_and(|running| running.how != How::AddFirst && running.member(roster).is_some());
    let (removal, is_next) = if leaves_first || roster.voters.len() > desired.replicas {
        (Removal::Next, true)
    } else {
        let learner = roster.learners.first()?;
        if !adds_first(roster) {
            return None;
        }
        (Removal::AfterPromotion, roster.has_caught_up(learner))
    };
    Some(if is_next && roster.all_healthy() { removal } else { Removal::Planned })
}

/// The voters that leave next. Voters that are down leave first, one at a time. Otherwise as many leave as are needed
/// for an odd number, the newest first, and the leader only if no other can.
pub(crate) fn next_leaving_voters<'a>(roster: &'a Roster<'a>) -> Vec<&'a Member<'a>> {
    let Inputs { desired, observed } = roster.inputs;
    if !roster.guests.is_empty() {
        return handover::next_leaving_voter(roster).into_iter().collect();
    }
    if let Some(member) =
        replaced_voter_to_remove(roster).or_else(|| witnesses::discarded_voter_to_remove(roster))
    {
        return vec![member];
    }
    let voters = roster.voters.len();
    let count = voters.saturating_sub(next_size(voters, desired.replicas));
    if voters <= desired.replicas {
        return Vec::new();
    }
    let newest_first = || roster.voters.iter().rev();
    if let Some(down) = newest_first().find(|member| member.is_down()) {
        return Vec::from_iter(safety::check_data_expendable(roster, down).is_ok().then_some(down));
    }
    if safety::check_disruption(roster, Disruption::AnyHealthyVoterLeaves).is_err()
        || !observed.record.is_removal_checked()
    {
        return Vec::new();
    }
    // Members that are being replaced, or that the operator is about to replace, leave first. Among those, and among the others, the
    // leader comes last.
    let replaced = RunningReplacement::of(observed).map(|replacement| replacement.id);
    let repaired = observed.objects.replacements.iter().filter(|replacement| {
        replacement.cause.is_repair() && !replacement.deleting && !replacement.phase().is_over()
    });
    let repaired: Vec<MemberId> =
        repaired.filter_map(|replacement| Some(find_named_member(roster, replacement).ok()?.id)).collect();
    let mut order: Vec<&Member> = newest_first().collect();
    order.sort_by_key(|member| {
        let stays = Some(member.id) != replaced && !repaired.contains(&member.id);
        (stays, Some(member.id) == roster.leader)
    });
    let is_choice_free = replaced.is_none() && repaired.is_empty();
    let spread = if is_choice_free { choose_keeping_spread(observed, &order, count) } else { None };
    spread.unwrap_or_else(|| order.into_iter().take(count).collect())
}

/// The first `count` voters in `order` (one or two) whose removal leaves no node or zone with a quorum. The last voter in `order` is
/// chosen only if there is no other way.
fn choose_keeping_spread<'a>(
    observed: &Observed,
    order: &[&'a Member<'a>],
    count: usize,
) -> Option<Vec<&'a Member<'a>>> {
    let mut choices = order.iter().enumerate().flat_map(|(index, last)| match count {
        1 => vec![vec![*last]],
        _ => order.iter().take(index).map(|first| vec![*first, *last]).collect(),
    });
    choices.find(|leaving| {
        let stay = order.iter().filter(|member| leaving.iter().all(|left| left.id != member.id));
        let stay: Vec<&str> = stay.map(|member| member.name.as_str()).collect();
        shared(observed, &stay, stay.len()).is_none()
    })
}
