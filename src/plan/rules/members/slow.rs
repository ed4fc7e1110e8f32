//! Takes the leadership and the clients from a member that is much slower than the others (`src/etcd/vitals.rs`). It keeps its vote.
//!
//! | `status.slowMember` | the member | next |
//! |---|---|---|
//! | absent | was slow in three samples, or very slow in two | it is recorded, and so leaves the Service |
//! | names it | leads, or no read shows who does | the leadership moves |
//! | names its Pod | follows, has clients, has been slow for as long as a start takes, and all other voters are healthy | it restarts, which ends its clients' connections |
//! | names it | was fast in three samples | that is recorded, and ten minutes later the record ends |
//!
//! **Invariant (I-17):** one member at a time is avoided, for at least ten minutes, so a wrong verdict cannot move the leadership or
//! restart members more often than that.

use std::time::Duration;

use jiff::Timestamp;
use quorate_api::illness::{Illness, SlowMemberStatus};
use quorate_etcd::MemberId;
use quorate_etcd::vitals::Slow;

use crate::actions::wait::Wait;
use crate::actions::{Draft, Step, plan_to_store};
use crate::cluster::Cluster;
use crate::facts::illness::{PROBATION_PERIOD, SlowMember, SlowRestart, avoided_member, measured_slow_voter};
use crate::facts::owned::owns_pod;
use crate::facts::restart_cause::is_leaving;
use crate::facts::roster::{Member, Roster};
use crate::facts::safety;
use crate::facts::safety::Disruption;
use crate::observed::record::Record;
use crate::observed::{Inputs, Observed};
use crate::steps::change::ChangeCause;
use crate::waits;
use crate::waits::Interruption;

pub(crate) fn record_slow_member(cluster: &Cluster, plan: &mut Draft) {
    let observed = cluster.inputs.observed;
    let slow = next_record(observed);
    plan.replace(
        (slow != observed.record.slow).then(|| plan_to_store(Record { slow, ..observed.record.clone() })),
    );
}

fn next_record(observed: &Observed) -> Option<SlowMemberStatus> {
    // A member can only be found slow in comparison with two others.
    if observed.record.members.len() < 3 {
        return None;
    }
    let measured = measured_slow_voter(observed)
        .and_then(|(slow, cause)| Some((&slow.member, new_record(observed, slow, cause)?)));
    let Some(SlowMember { name, record, .. }) = SlowMember::recorded(observed) else {
        return Some(measured?.1);
    };
    let is_probation_over = |time: &str| {
        time.parse().ok().is_none_or(|time: Timestamp| observed.now.duration_since(time) >= PROBATION_PERIOD)
    };
    let with_recovered = |recovered| Some(SlowMemberStatus { recovered, ..record.clone() });
    match (measured, &record.recovered) {
        (Some((member, _)), None) if member == name => with_recovered(None),
        (Some((member, again)), Some(_)) if member == name => {
            Some(SlowMemberStatus { restart_pod_uid: record.restart_pod_uid.clone(), ..again })
        }
        (Some((_, other)), _) if is_probation_over(&record.since) => Some(other),
        (_, Some(recovered)) if is_probation_over(recovered) => None,
        (_, None) if observed.members.vitals.fast.contains(name) => {
            with_recovered(Some(observed.now.to_string()))
        }
        (_, _) => Some(record.clone()),
    }
}

/// The record of a voter that was found slow.
fn new_record(observed: &Observed, slow: &Slow, cause: Illness) -> Option<SlowMemberStatus> {
    let id = observed.record.members.get(&slow.member)?;
    let milliseconds = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    // A Pod of an earlier release is not named for a restart, because an upgrade of Quorate restarts no member.
    let pod = observed.pods.get(&slow.member).filter(|pod| pod.takes_orders);
    Some(SlowMemberStatus {
        member_id: id.to_string(),
        cause: cause.to_string(),
        milliseconds: milliseconds(slow.own),
        others_milliseconds: milliseconds(slow.others),
        since: observed.now.to_string(),
        recovered: None,
        restart_pod_uid: pod.map(|pod| pod.uid.clone()),
    })
}

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let Some(slow) =
        SlowMember::current(observed).filter(|slow| slow.should_yield_leadership(cluster.inputs))
    else {
        return;
    };
    if let Some((name, id)) = next_leader(cluster, slow.name) {
        let why = ChangeCause::LeaderIsSlow { successor: name, leader: slow.name }.to_string();
        plan.step.get_or_insert(Step::Resign { member: slow.name.to_owned(), successor: id, why });
        return;
    }
    let Some(roster) = cluster.roster_if_changeable() else { return };
    let Some(member) = roster.member(slow.name).filter(|member| Some(member.id) != roster.leader) else {
        return;
    };
    let due = member.pod.filter(|pod| {
        slow.restart(observed, pod) == SlowRestart::Due
            && avoided_member(cluster.inputs) == Some(slow.name)
            && pod.running
            && !pod.deleting
            && owns_pod(desired, pod)
            && slow.loses_clients(roster.inputs)
    });
    let Some(pod) = due else { return };
    match check_restart(roster, member, plan) {
        Ok(()) => plan.step = Some(Step::Restart(pod.precondition(&member.name, ClientsMove))),
        Err(wait) => plan.slow_member_wait = Some(wait),
    }
}

/// Checks that the slow member may restart. Its clients are waiting, so other writes of the plan do not delay the restart.
fn check_restart(roster: &Roster, member: &Member, plan: &Draft) -> Result<(), Wait> {
    waits::check_problems(plan, Interruption::Restart)?;
    if is_leaving(roster.inputs, plan, &member.name) {
        return Err(Wait::Replacement);
    }
    waits::check_no_edit_waits(roster.inputs)?;
    waits::check_next_pod(roster.inputs.observed, &member.name)?;
    safety::check_disruption(roster, Disruption::RestartOfSlow(member))?;
    if plan.step.is_some() { Err(Wait::OtherStep) } else { Ok(()) }
}

/// The member that takes the leadership, if the slow one leads or may lead. While no read with quorum ends in time, the successor is
/// a member whose disk syncs show that it follows the log.
fn next_leader<'a>(cluster: &'a Cluster, slow: &str) -> Option<(&'a str, MemberId)> {
    let Observed { record, pods, .. } = cluster.inputs.observed;
    let vitals = &cluster.inputs.observed.members.vitals;
    if !record.guests.is_empty() {
        return None;
    }
    let id = *record.members.get(slow)?;
    if let Some(roster) = cluster.roster.as_ref() {
        if roster.leader != Some(id) {
            return None;
        }
        let other = roster.next_leader(|other| other.id != id)?;
        return roster.unknown_ids.is_empty().then_some((&other.name, other.id));
    }
    if !vitals.is_slow(slow) {
        return None;
    }
    let is_fit = |(name, id): &(&String, &MemberId)| {
        vitals.fast.contains(*name)
            && !record.joining.contains(*name)
            && !record.is_discarded(**id)
            && pods.get(*name).is_some_and(|pod| !pod.deleting)
    };
    record.members.iter().find(is_fit).map(|(name, id)| (name.as_str(), *id))
}

#[derive(Debug, thiserror::Error)]
#[error("its member is slow, and its clients move to the other members")]
struct ClientsMove;
