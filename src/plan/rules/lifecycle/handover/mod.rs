//! A cluster that has guests: members of the same etcd that Quorate does not run. The state is the member list; for three guests and
//! three members:
//!
//! | goal | guests + own voters | next |
//! |---|---|---|
//! | any | 3+0 | the cluster ID is recorded, if nothing is refused (`facts/refusal.rs`) |
//! | Try | up to 3+2 | members join one at a time. Beside a single guest one stays a learner |
//! | Take | up to 3+3 | the same |
//! | Take | 3+3 to 1+3 | the user stops the named guest, and it is removed |
//! | Give | too few healthy guests | the user brings them back |
//! | Give | enough | the members leave one at a time, the leader last |
//!
//! # Invariants
//!
//! - H-1: no member bootstraps a cluster, and none is added under another cluster ID.
//! - H-2: the operator stops no guest. One is removed only with Take, when it is the named one, is silent, has no Pod, and
//!   does not answer the leader.
//! - H-3: with Try, a member is promoted only if the guests alone keep quorum.
//! - H-4: one learner at a time. It is promoted only after it has the guests' keys, and each guest has dialled it.
//! - H-5: a guest is removed only after all that answer were found to have the same keys.
//! - H-6: nothing else stops a member. If another client removes one, nothing changes until the user has acted.
//! - H-7: a guest is named only while every alias has its slice, and DNS has the names that it should have.
//! - H-8: while a user is known to have an empty password, no member is added or promoted, and no guest is removed. etcd 3.4 stores
//!   an empty password if a newer member has taken the request, and a member that copies such a guest would keep it.

mod messages;

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;
use quorate_api::handover::Goal;
use quorate_etcd::MemberId;
use quorate_etcd::membership::Call;

use self::messages::{Stage, scale_down};
use crate::actions::finding::Finding;
use crate::actions::{Draft, Ensure, Plan, plan_to_store};
use crate::cluster::Cluster;
use crate::facts::bootstrap::{new_bootstrap_record, next_serial};
use crate::facts::handover::{
    guests_keep_quorum, knows_of_removal, next_leaving_voter, removed_by_others, wants_another_member,
};
use crate::facts::refusal::Refusal;
use crate::facts::roster::{Guest, LearnerRemovalCause, Member, Roster};
use crate::facts::scaling::Joiners;
use crate::facts::{aliases, budget, refusal};
use crate::mode::Mode;
use crate::observed::Inputs;
use crate::observed::guests::client_url;
use crate::observed::record::Record;
use crate::steps::change::{ChangeCause, Departure, plan_membership_change};
use crate::steps::{join, leave};

/// After this time every guest should have dialled a learner that runs.
const GUEST_DIAL_TIMEOUT: SignedDuration = SignedDuration::from_secs(20);
/// Maximum number of empty entries that a reconcile writes, so that the guests discard their old log.
const MAX_EMPTY_ENTRIES: u32 = 2_000;

/// Reports a handover that has no guests, and a deletion that waits for them.
pub(crate) fn report_without_guests(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let Some((handover, goal)) = desired.spec.handover.as_ref().zip(desired.goal()) else { return };
    let refusal = refusal::find_for_recorded_cluster(cluster.inputs);
    let is_waiting =
        cluster.roster.as_ref().is_none_or(|roster| roster.healthy_guests() < usize::from(handover.voters));
    if desired.is_held && (is_waiting || refusal.is_some()) {
        plan.report(Stage::DeletionWaits(desired));
    }
    match (refusal, goal) {
        _ if !observed.record.guests.is_empty() => {}
        (Some(refusal), _) => plan.report(refusal),
        (None, Goal::Give) => plan.report(Stage::AwaitsGuests { healthy: 0, voters: handover.voters }),
        (None, Goal::Try | Goal::Take) => {
            plan.report(Stage::Taken(desired));
        }
    }
}

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let Some(goal) = inputs.desired.goal() else { return };
    if cluster.mode == Mode::HandoverCheck {
        return begin_handover(inputs, plan);
    }
    if let Some(roster) = cluster.roster_if_changeable() {
        return match decision_to_record(roster) {
            Some(record) => plan.replace(Some(plan_to_store(record))),
            None => advance_handover(roster, goal, plan),
        };
    }
    match (refusal::find_for_recorded_cluster(inputs), cluster.roster.as_ref().and_then(removed_by_others)) {
        (Some(refusal), _) => plan.report(refusal),
        (None, Some(name)) => {
            let namespace = &inputs.desired.namespace;
            let stage = if knows_of_removal(inputs, name) {
                Stage::Removed { name, namespace }
            } else {
                Stage::Unlisted { name, namespace }
            };
            plan.report(stage);
        }
        (None, None) => plan.report(Stage::NoQuorum(refusal::error_of_first_silent_guest(inputs))),
    }
}

/// Records the guests' cluster, if nothing is refused or stalled and the guests' keys were compared. Otherwise reports why not.
fn begin_handover(inputs: Inputs, plan: &mut Draft) {
    let Inputs { desired, observed } = inputs;
    let refusals = refusal::before_first_member(desired, &observed.guests);
    let entry = observed.guests.entry.as_ref().and_then(|entry| entry.as_ref().ok());
    let is_blocked = !refusals.is_empty() || plan.stalled_findings().next().is_some();
    if !is_blocked
        && observed.guests.keys.is_some()
        && let Some(entry) = entry
    {
        let listed = entry.quorum.iter().flat_map(|quorum| &quorum.members);
        plan.replace(Some(plan_to_store(Record {
            bootstrap: Some(new_bootstrap_record(inputs, 0, 0)),
            cluster_id: Some(entry.cluster_id),
            guests: listed.map(|member| (member.id, client_url(member))).collect(),
            next_serial: next_serial(inputs, &BTreeMap::new()),
            ..Record::default()
        })));
    } else if desired.goal() == Some(Goal::Give) {
        plan.report(Stage::Given(desired));
    } else if refusals.is_empty() || plan.ensure.contains(&Ensure::Authority) {
        plan.report(comparison_stage(inputs));
    } else {
        plan.report_all(refusals);
    }
}

fn comparison_stage(inputs: Inputs<'_>) -> Stage<'_> {
    inputs.observed.guests.keys_error.as_deref().map_or(Stage::Comparing, Stage::NotCompared)
}

/// The new record, if the member that leaves next, or a learner with different data, must be recorded before the next step.
fn decision_to_record(roster: &Roster) -> Option<Record> {
    let record = &roster.inputs.observed.record;
    let next = unwanted_learner(roster).map(|(learner, _)| learner).or_else(|| next_leaving_voter(roster));
    let learner_with_other_data = roster.learners.iter().find(|learner| has_other_data(roster, learner));
    let replay = record.replay.or_else(|| Some((learner_with_other_data?.id, lowest_applied_index(roster))));
    // `leaving` is cleared once that member is back in the Service, so that it is not removed when it loses its Pod later.
    let serves = |member: &Member| member.healthy && member.pod.is_some_and(|pod| pod.voter_label);
    let earlier =
        record.leaving.filter(|id| !roster.voters.iter().any(|member| member.id == *id && serves(member)));
    let new = Record { leaving: next.map(|member| member.id).or(earlier), replay, ..record.clone() };
    (new != *record).then_some(new)
}

fn lowest_applied_index(roster: &Roster) -> u64 {
    roster.inputs.observed.serving().map(|answer| answer.applied_index).min().unwrap_or_default()
}

fn unwanted_learner<'a>(roster: &'a Roster<'a>) -> Option<(&'a Member<'a>, LearnerRemovalCause)> {
    let replayed = roster.learners.iter().find(|learner| entries_to_discard(roster, learner) == Some(0));
    Joiners::of(roster)
        .unwanted
        .into_iter()
        .next()
        .or_else(|| Some((replayed?, LearnerRemovalCause::OtherData)))
}

/// For a learner that has different data after replaying the log: how many entries must still be written until the leader has discarded
/// that part, so that the next learner gets a snapshot. The total is etcd's default `--snapshot-count`, and the 5,000 entries that it keeps.
fn entries_to_discard(roster: &Roster, learner: &Member) -> Option<u64> {
    let Inputs { desired, observed } = roster.inputs;
    let (_, found_at) = observed.record.replay.filter(|(id, _)| *id == learner.id)?;
    let entries = if desired.version.minor == quorate_etcd::version::Minor::V3_5 { 105_001 } else { 15_001 };
    Some((found_at + entries).saturating_sub(lowest_applied_index(roster)))
}

/// Whether the voters agree, and the learner has other keys.
fn has_other_data(roster: &Roster, learner: &Member) -> bool {
    let Some(keys) = &roster.inputs.observed.guests.keys else { return false };
    let of_voters: BTreeSet<_> =
        keys.iter().filter(|(id, _)| **id != learner.id).map(|(_, hash)| hash).collect();
    of_voters.len() == 1 && keys.get(&learner.id).is_some_and(|hash| !of_voters.contains(hash))
}

/// Checks that all guests and members that answer have the same keys, and that the comparison has included the member `including`.
fn check_equal_keys(roster: &Roster, including: Option<MemberId>) -> Result<(), Finding> {
    let keys = roster.inputs.observed.guests.keys.as_ref();
    let Some(keys) = keys.filter(|keys| including.is_none_or(|id| keys.contains_key(&id))) else {
        return Err(comparison_stage(roster.inputs).into());
    };
    refusal::refusal_for_differing_keys(keys).map_or(Ok(()), |refusal| Err(refusal.into()))
}

fn advance_handover(roster: &Roster, goal: Goal, plan: &mut Plan) {
    let desired = roster.inputs.desired;
    if let Some((learner, why)) = unwanted_learner(roster) {
        plan.report(Stage::Leaves(&learner.name));
        return plan_membership_change(
            roster,
            plan,
            vec![Call::Remove(learner.id)],
            ChangeCause::LearnerRemoved { name: &learner.name, why: &why },
        );
    }
    if let Some(member) = next_leaving_voter(roster) {
        plan.report(Stage::Leaves(&member.name));
        return leave::remove_voters(roster, &[member], Departure::HandedOver(&member.name), plan);
    }
    let voters = desired.spec.handover.as_ref().map_or(0, |handover| handover.voters);
    match goal {
        Goal::Give if roster.voters.is_empty() => plan.report(Stage::Given(desired)),
        Goal::Give if roster.healthy_guests() >= usize::from(voters) => plan.report(unhealthy_stage(roster)),
        Goal::Give => plan.report(Stage::AwaitsGuests { healthy: roster.healthy_guests(), voters }),
        Goal::Try | Goal::Take
            if let Some(refusal) = refusal::refusal_for_empty_passwords(&roster.inputs.observed.guests) =>
        {
            plan.report(refusal);
        }
        Goal::Try | Goal::Take if wants_another_member(roster) => add_member(roster, goal, plan),
        Goal::Try if roster.guests.len() <= roster.voters.len() => plan.report(Stage::Outvoted),
        Goal::Try if roster.all_healthy() => plan.report(Stage::Trying(desired)),
        Goal::Try => plan.report(unhealthy_stage(roster)),
        Goal::Take => remove_guests(roster, plan),
    }
}

fn unhealthy_stage<'a>(roster: &'a Roster) -> Stage<'a> {
    let guests = roster.guests.iter().filter(|guest| !guest.healthy).map(|guest| guest.name.as_str());
    let own = roster.voters.iter().filter(|member| !member.healthy).map(|member| member.name.as_str());
    let names: Vec<&str> = guests.chain(own).collect();
    let why = refusal::error_of_first_silent_guest(roster.inputs);
    if names.is_empty() { Stage::Election(why) } else { Stage::Unhealthy(names, why) }
}

fn add_member(roster: &Roster, goal: Goal, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    if !roster.all_healthy() || roster.healthy_guests() < roster.guests.len() {
        return plan.report(unhealthy_stage(roster));
    }
    let refusals = refusal::of_guests(roster.inputs, roster.listed);
    if !refusals.is_empty() {
        return plan.report_all(refusals);
    }
    if let Some(learner) = roster.learners.first() {
        return promote_learner(roster, learner, goal, plan);
    }
    let joiners = Joiners::of(roster);
    join::new_volumes(roster.inputs, &joiners, plan);
    plan.report(Stage::Joins {
        name: joiners.names.first().cloned(),
        own: roster.voters.len(),
        guests: roster.guests.len(),
    });
    if let Some(name) = joiners
        .names
        .first()
        .filter(|name| observed.volumes.get(*name).is_some_and(|volume| volume.identity.is_none()))
    {
        let why = ChangeCause::Join { voters: roster.voters.len(), wanted: desired.replicas, names: &[name] };
        plan_membership_change(roster, plan, vec![Call::AddLearner(desired.peer_url(name))], why);
    }
}

fn promote_learner(roster: &Roster, learner: &Member, goal: Goal, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    let name = learner.name.as_str();
    if let Some(entries) = entries_to_discard(roster, learner) {
        plan.report(Stage::DiscardsLog(name));
        return plan_membership_change(
            roster,
            plan,
            vec![Call::Nudge(
                u32::try_from(entries).unwrap_or(MAX_EMPTY_ENTRIES).clamp(2, MAX_EMPTY_ENTRIES),
            )],
            "",
        );
    }
    if has_other_data(roster, learner) {
        return plan.report(Refusal::DiffersAgain(name.to_owned()));
    }
    let has_dialled = |guest: &&Guest| {
        guest.asked.is_some_and(|asked| {
            asked.metrics.as_ref().is_ok_and(|metrics| metrics.dialled.contains(&learner.id))
        })
    };
    let undialled = roster.guests.iter().find(|guest| !has_dialled(guest));
    if join::is_silent(observed, learner) {
        plan_membership_change(roster, plan, vec![Call::Nudge(1)], ChangeCause::NudgeLearner(name));
    }
    let has_waited = learner
        .pod
        .and_then(|pod| pod.running_since)
        .is_some_and(|since| since + GUEST_DIAL_TIMEOUT <= observed.now);
    if has_waited && let Some(guest) = undialled {
        return plan.report(Refusal::Undialled { guest: guest.name.clone(), url: desired.peer_url(name) });
    }
    let joins = || Stage::Joins {
        name: Some(name.to_owned()),
        own: roster.voters.len(),
        guests: roster.guests.len(),
    };
    if undialled.is_some() || !roster.is_promotable(learner) {
        return plan.report(joins());
    }
    if let Err(finding) = check_equal_keys(roster, Some(learner.id)) {
        return plan.report(finding);
    }
    if goal == Goal::Try && !guests_keep_quorum(roster) {
        return plan.report(Stage::Trying(desired));
    }
    plan.report(joins());
    if join::is_counted(roster, &[learner.id]) && budget::is_budget_sufficient(roster) {
        plan_membership_change(roster, plan, vec![Call::Promote(learner.id)], ChangeCause::Promote(&[name]));
    }
}

/// Removes the guests one at a time, once all members vote.
fn remove_guests(roster: &Roster, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    if roster.voters.iter().any(|member| !member.healthy) || roster.leader.is_none() {
        return plan.report(unhealthy_stage(roster));
    }
    if let Err(finding) = check_equal_keys(roster, None) {
        return plan.report(finding);
    }
    let (Some(next), Some(successor)) = (roster.guests.last(), roster.voters.first()) else { return };
    // A leading guest hands over if the next guest is down, since only the leader knows whether that one is gone; if it is itself the
    // next; or if the members outnumber the guests. The leadership moves no sooner, because the guests may belong to an EtcdCluster
    // that wants it, too.
    let must_yield = |guest: &&Guest| {
        !next.healthy || guest.listed.id == next.listed.id || roster.voters.len() > roster.guests.len()
    };
    match roster.guests.iter().filter(must_yield).find(|guest| Some(guest.listed.id) == roster.leader) {
        Some(guest) => {
            plan.report(Stage::MovesLeader);
            plan_membership_change(
                roster,
                plan,
                vec![Call::MoveLeader(successor.id)],
                ChangeCause::GuestLeads { successor: &successor.name, guest: &guest.name },
            );
        }
        None if !next.healthy => {
            plan.report(Stage::NotStopped { guest: &next.name, is_last: roster.guests.len() == 1 });
            let is_silent = next.asked.is_some_and(|asked| asked.answer.is_err() && asked.pod.is_none());
            if is_silent
                && observed.guests.heard.as_ref().is_some_and(|heard| !heard.contains(&next.listed.id))
            {
                plan_membership_change(
                    roster,
                    plan,
                    vec![Call::Remove(next.listed.id)],
                    ChangeCause::GuestRemoved(&next.name),
                );
            }
        }
        // A guest that the user was not asked to stop may only be restarting.
        None if roster.healthy_guests() < roster.guests.len() => plan.report(unhealthy_stage(roster)),
        None => plan.report(aliases::first_unverified_name(roster.inputs).map_or_else(
            || Stage::Stop {
                guest: &next.name,
                command: scale_down(next, &desired.namespace),
                is_last: roster.guests.len() == 1,
            },
            Stage::AwaitsAlias,
        )),
    }
}
