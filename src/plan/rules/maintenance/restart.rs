//! Restarts members because of what etcd reads only when it starts: an edited spec, and the trusted certificate
//! CAs; to end the connections of a member that is defragmented; for a larger volume; or because a user requests it.
//!
//! None of this is urgent. So a member is restarted only while every member serves, no Pod is ending, nothing else is
//! planned, and nothing waits for a user that a restart could make worse. The leader comes last, after the leadership
//! has moved to a restarted member. A member that is being replaced, or must leave its node, is not restarted.

use quorate_api::reason::Reason;
use quorate_api::replacement::Phase;
use quorate_etcd::flags::most_entries_of_a_snapshot;
use quorate_etcd::membership::Call;
use quorate_etcd::version::Minor;
use serde_json::{Value, json};

use crate::actions::finding::Finding;
use crate::actions::{Draft, Ensure, Plan, Step};
use crate::cluster::Cluster;
use crate::desired::settings;
use crate::facts::canary::{has_less, has_passed, runs_spec};
use crate::facts::defragmentation::must_restart;
use crate::facts::maintenance::delays_roll_outs;
use crate::facts::restart_cause::{RestartCause, cause, is_replaced_instead};
use crate::facts::roster::{Member, Roster};
use crate::facts::safety;
use crate::facts::safety::Disruption;
use crate::facts::upgrade_backup::{awaited_backup, holds_back};
use crate::manifests::trial::{trial, with_resources_of_member};
use crate::observed::Inputs;
use crate::observed::drift::marks_of_resources;
use crate::steps::change::{ChangeCause, change};
use crate::versions::can_open;

/// How many entries a reconcile writes. It takes about a second.
const MOST_ENTRIES: u32 = 2_000;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Some(roster) = cluster.settled() else { return };
    let due = |member: &Member| cause(roster.inputs, &member.name, member.pod?);
    let outdated: Vec<(&Member, RestartCause)> =
        roster.voters.iter().filter_map(|member| Some((member, due(member)?))).collect();
    if outdated.is_empty() || plan.is_busy() || safety::allows(roster, Disruption::Restart).is_err() {
        return;
    }
    let leads = |member: &Member| Some(member.id) == roster.leader;
    // A node without capacity for new resources does not hold up the restarts of others.
    let restarts = || outdated.iter().filter(|(_, why)| *why != RestartCause::Resources);
    let is_broken =
        |member: &Member| member.pod.is_some_and(|pod| safety::awaits_edit(roster.inputs.desired, pod));
    let is_delayed = |member: &Member, why: RestartCause| {
        let is_defragmented =
            member.pod.is_some_and(|pod| must_restart(roster.inputs.observed, &member.name, pod));
        why == RestartCause::Edited
            && !is_defragmented
            && !is_broken(member)
            && delays_roll_outs(roster.inputs)
    };
    let leaves =
        |member: &Member| is_replaced_instead(roster.inputs, &member.name) || begins_to_leave(plan, member);
    let next = restarts()
        .min_by_key(|(member, why)| {
            (leaves(member), is_delayed(member, *why), !is_broken(member), leads(member))
        })
        .copied();
    let restarts_none = next.is_none_or(|(member, _)| leaves(member));
    if restarts_none {
        plan.ensure.extend(resize(roster, &outdated));
    }
    let Some((next, why)) = next else { return };
    if !can_open(roster.inputs.observed, roster.inputs.desired.version.minor) || !is_verified(roster, plan) {
        return;
    }
    // The first change of the minor version waits for its comparison.
    let changes_minor = roster
        .voters
        .iter()
        .filter_map(|member| member.answer)
        .all(|answer| Minor::of(&answer.version) != Some(roster.inputs.desired.version.minor));
    if is_delayed(next, why) || changes_minor && roster.inputs.observed.reads_keys {
        return;
    }
    if holds_back(roster.inputs) {
        return plan
            .report_all(awaited_backup(roster.inputs).map(|backup| waits_for_backup(&backup.schedule)));
    }
    if let Some(lacking) = entries_before_3_7(roster) {
        change(roster, plan, vec![Call::Nudge(lacking.min(MOST_ENTRIES))], "");
        return;
    }
    // Only now, because the successor of a member that leaves needs the canary Pod and the other preparations, too.
    if restarts_none {
        return;
    }
    let successor = roster.successor(|member| member.id != next.id);
    match (successor, next.pod) {
        (Some(successor), _) if leads(next) => {
            let why = ChangeCause::LeaderRestarts { successor: &successor.name, leader: &next.name };
            change(roster, plan, vec![Call::MoveLeader(successor.id)], why);
        }
        (_, Some(pod)) => plan.step = Some(Step::Restart(pod.precondition(&next.name, why))),
        (_, None) => {}
    }
}

/// Whether this plan starts the replacement of a member, which the observation does not show yet.
fn begins_to_leave(plan: &Plan, member: &Member) -> bool {
    plan.replacements.iter().any(|update| {
        update.status.phase == Some(Phase::Running) && update.status.member_id == Some(member.id.to_string())
    })
}

/// Gives a member the resources of the spec while it runs. With less memory than etcd needs, it would end: so one member
/// after the other, the leader last. One that waits for other resources gets these instead.
fn resize(roster: &Roster, due: &[(&Member, RestartCause)]) -> Option<Ensure> {
    let Inputs { desired, observed } = roster.inputs;
    let waits = |name: &String| observed.pods.get(name).is_some_and(|pod| pod.resizing.is_some());
    let leads = |member: &Member| Some(member.id) == roster.leader;
    let due = due.iter().filter(|(_, why)| *why == RestartCause::Resources);
    let (member, _) = due.min_by_key(|(member, _)| (!waits(&member.name), leads(member)))?;
    if observed.pods.keys().any(|name| *name != member.name && waits(name)) {
        return None;
    }
    let pod = member.pod?;
    let has = pod.unrecorded.as_ref().or(pod.resources.as_ref());
    Some(Ensure::Resize {
        pod: pod.precondition(&member.name, ""),
        after: pod.unrecorded.is_none().then_some(pod.generation),
        resources: changed(&json!(has), &json!(desired.spec.resources)),
        annotations: marks_of_resources(desired, pod),
    })
}

/// A patch that turns `from` into `to`: what is missing there is removed.
fn changed(from: &Value, to: &Value) -> Value {
    let (Some(had), Some(wanted)) = (from.as_object(), to.as_object()) else { return to.clone() };
    let removed = had.keys().filter(|key| !wanted.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let kept = wanted.iter().map(|(key, value)| {
        let value = had.get(key).map_or_else(|| value.clone(), |before| changed(before, value));
        (key.clone(), value)
    });
    removed.chain(kept).collect()
}

/// How many entries must still be written before the first member may start with etcd 3.7.
///
/// Since its last snapshot, the log of a member may contain entries that etcd 3.5 has written. 3.6 reads them, 3.7.3 and older panic
/// ("unmarshal should never fail"). A quiet cluster makes a snapshot only after weeks. So entries that change nothing are
/// written until every member, all of which run 3.6 now, has made one. Later patches skip such entries, but
/// a user can still choose an older one afterwards.
fn entries_before_3_7(roster: &Roster) -> Option<u32> {
    let Inputs { desired, observed } = roster.inputs;
    let runs = |version: &str| {
        roster
            .voters
            .iter()
            .filter_map(|member| member.answer)
            .all(|answer| answer.version.starts_with(version))
    };
    if desired.version.minor != Minor::V3_7 || !runs("3.6.") {
        return None;
    }
    let begun = observed.roll_out.as_ref().and_then(|roll_out| u64::try_from(roll_out.raft_index?).ok());
    let lowest = roster.voters.iter().filter_map(|member| Some(member.answer?.applied_index)).min()?;
    // Until the status says where the roll-out began, there is nothing to count from.
    let Some(begun) = begun else { return Some(1) };
    let wanted = begun + most_entries_of_a_snapshot(&desired.spec.extra_args) + 1;
    wanted.checked_sub(lowest).filter(|lacking| *lacking > 0).and_then(|lacking| u32::try_from(lacking).ok())
}

/// Whether members may be restarted with the current spec. If that is not known yet, the canary Pod is created.
pub(crate) fn is_verified(roster: &Roster, plan: &mut Plan) -> bool {
    let Inputs { desired, observed } = roster.inputs;
    if has_passed(roster.inputs)
        || roster.voters.iter().any(|member| member.healthy && runs_spec(roster.inputs, &member.name))
    {
        return true;
    }
    match &observed.trial {
        Some(pod) => pod.settings == Some(settings::hash(desired)) && pod.ready,
        None if observed.roll_out.is_none() => false,
        None => {
            let Some(member) = roster.voters.first() else { return false };
            let little = trial(desired, &member.name, None);
            let manifest =
                if wants_more(roster.inputs) { with_resources_of_member(desired, &little) } else { little };
            plan.ensure.push(Ensure::Try { manifest });
            false
        }
    }
}

/// Whether the spec requests more of a node than a member has.
fn wants_more(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let wanted = desired.requests();
    observed.pods.values().any(|pod| has_less(pod, &wanted))
}

fn waits_for_backup(schedule: &str) -> Finding {
    let message = format!(
        "The upgrade waits until the EtcdBackupSchedule {schedule} has made a backup. To upgrade without one, pause the cluster's schedules."
    );
    Finding::waiting(Reason::BackupRunning, message)
}
