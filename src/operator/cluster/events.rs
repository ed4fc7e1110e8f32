//! The events of an EtcdCluster that no condition shows.

use quorate_api::cluster::{EtcdClusterStatus, MemberStatus};
use quorate_api::condition::DATA_CONSISTENT;
use quorate_api::reason::Reason;
use quorate_plan::actions::Plan;
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::observed::record::Record;

use crate::context::Context;
use crate::write::Notes;

/// An older stop by a guard gets no event, because the operator that ran before this one has reported it.
const MAX_GUARD_STOP_AGE: jiff::SignedDuration = jiff::SignedDuration::from_mins(2);

/// The events that a change of the status causes.
pub(super) fn of_status_change(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Notes {
    let mut events = Notes::new();
    for find_event in [leader_change, data_warning, new_repair, new_restore, end_of_slowness] {
        events.extend(find_event(before, after));
    }
    events.extend(new_illnesses(before, after));
    events.extend(recoveries(before, after));
    events
}

fn leader_change(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let was = before.leader.as_ref()?;
    let is = after.leader.as_ref()?;
    let note = || format!("leader {was} -> {is} (term {})", after.raft_term.unwrap_or_default());
    (was != is).then(|| (Reason::LeaderChanged, note()))
}

fn data_warning(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let [was, is] =
        [before, after].map(|status| status.conditions.iter().find(|one| one.type_ == DATA_CONSISTENT));
    let is = is.filter(|is| was.is_none_or(|was| was.reason != is.reason))?;
    Some((Reason::parse(&is.reason).filter(|reason| !reason.is_good_news())?, is.message.clone()))
}

fn new_repair(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    if after.repairs == before.repairs {
        return None;
    }
    let repair = &after.repairs.as_ref()?.last;
    let note = format!("{repair} is repaired: {}. Check its disk and node.", repair.message);
    Some((Reason::RepairStarted, note))
}

/// The event about the data that a cluster has started from. An EtcdRestore is meant to discard later data, so that is no warning.
fn new_restore(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    if after.restored_from == before.restored_from {
        return None;
    }
    let from = after.restored_from.as_ref()?;
    let reason = match from.file {
        None => Reason::StartedEmpty,
        Some(_) if from.left_behind().is_some() && after.restore.is_none() => Reason::OlderStateRestored,
        Some(_) => Reason::RestoreDone,
    };
    Some((reason, from.to_string()))
}

fn end_of_slowness(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let was = before.slow_member.as_ref()?;
    let is = after.slow_member.as_ref()?;
    let member = after.members.iter().find(|member| member.member_id.as_ref() == Some(&is.member_id))?;
    let has_recovered = was.member_id == is.member_id && was.recovered.is_none() && is.recovered.is_some();
    has_recovered.then(|| (Reason::Healthy, format!("{} is no longer slow.", member.name)))
}

fn new_illnesses(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Notes {
    let is_new = |member: &&MemberStatus| {
        member.illness.is_some()
            && !before.members.iter().any(|was| (&was.name, &was.illness) == (&member.name, &member.illness))
    };
    after
        .members
        .iter()
        .filter(is_new)
        .filter_map(|member| Some((Reason::MemberIll, member.message.clone()?)))
        .collect()
}

/// The members that did not serve because of an illness, and have recovered from it.
fn recoveries(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Notes {
    let serves = |member: &MemberStatus| member.health == Reason::Healthy.to_string();
    let has_recovered = |member: &&MemberStatus| {
        let was = before.members.iter().find(|was| was.name == member.name);
        serves(member)
            && member.illness.is_none()
            && was.is_some_and(|was| !serves(was) && was.illness.is_some())
    };
    let recovered = after.members.iter().filter(has_recovered);
    recovered.map(|member| (Reason::Healthy, format!("{} serves again.", member.name))).collect()
}

/// The stops of etcd by a guard that have had no event yet. Only the Pods show them, not the status.
pub(super) fn new_guard_stops(context: &Context, desired: &Desired, observed: &Observed) -> Notes {
    let mut reported = context.memory.take(&desired.uid, |state| &mut state.reported_guard_stops);
    let mut notes = Notes::new();
    for (name, pod) in &observed.pods {
        if let Some(at) = pod.disconnected_at
            && observed.now.duration_since(at) < MAX_GUARD_STOP_AGE
            && reported.insert(name.clone(), at) != Some(at)
        {
            let note = format!(
                "The guard of {name} has stopped etcd, because it did not serve, so that its clients move to the other members. etcd starts again in the same Pod."
            );
            notes.push((Reason::MemberIll, note));
        }
    }
    context.memory.change(&desired.uid, |state| state.reported_guard_stops = reported);
    notes
}

/// The events that belong to a new record in the status.
pub(super) fn of_new_record(before: &EtcdClusterStatus, plan: &Plan, record: &Record) -> Notes {
    let mut events: Notes =
        plan.findings.iter().map(|finding| (finding.reason.into(), finding.message.clone())).collect();
    let (None, Some(id)) = (&before.cluster_id, record.cluster_id) else { return events };
    if record.guests.is_empty() {
        let members: Vec<&str> = record.members.keys().map(String::as_str).collect();
        let reason = if before.bootstrap.is_none() { Reason::VolumesAdopted } else { Reason::Bootstrapped };
        events
            .push((reason, format!("etcd cluster {id} with the members {} is recorded", members.join(", "))));
    } else {
        events.push((
            Reason::HandingOver,
            format!("etcd cluster {id} with {} guests is recorded", record.guests.len()),
        ));
    }
    events
}
