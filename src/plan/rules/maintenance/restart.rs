//! Restarts members: because etcd reads the spec and the trusted CAs only when it starts; to end the connections of a member that is
//! defragmented; for a larger volume; to end withdrawn access (U-9); or because a user requests it.
//!
//! A member is restarted only while every member serves, nothing blocks it ([`crate::waits`]), and its next Pod can run (I-18). The
//! leader comes last, after the leadership has moved to a restarted member. A member that is being replaced, or must leave its node,
//! is not restarted. The status prints the [`Wait`] that this rule returns.

use quorate_etcd::flags::max_snapshot_count;
use quorate_etcd::membership::Call;
use quorate_etcd::version::Minor;
use serde_json::{Value, json};

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::wait::{DisruptionBlocker, Wait};
use crate::actions::{Draft, Ensure, Plan, Step};
use crate::cluster::Cluster;
use crate::desired::settings;
use crate::facts::access::restarts_for_withdrawal;
use crate::facts::canary::{has_fewer_resources, has_passed, runs_spec};
use crate::facts::defragmentation::must_restart;
use crate::facts::loaded_files::needs_renewed_ca_now;
use crate::facts::restart_cause::{RestartCause, find_restart_cause, is_leaving};
use crate::facts::roster::Roster;
use crate::facts::safety::Disruption;
use crate::facts::upgrade_backup::{awaited_backup, delays_upgrade};
use crate::facts::{canary, safety};
use crate::manifests::canary::{canary_manifest, with_resources_of_member};
use crate::observed::Inputs;
use crate::observed::drift::annotations_after_resize;
use crate::observed::member_pod::MemberPod;
use crate::steps::change::{ChangeCause, plan_membership_change};
use crate::versions::can_open;
use crate::waits::Interruption;
use crate::{names, waits};

/// Maximum number of empty entries that a reconcile writes, which takes about a second.
const MAX_EMPTY_ENTRIES: u32 = 2_000;

/// A member that must restart.
#[derive(Clone, Copy)]
struct Due<'a> {
    name: &'a str,
    pod: &'a MemberPod,
    cause: RestartCause,
}

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let due = list_due(cluster.inputs);
    if !due.is_empty() {
        report_obstacles(cluster.inputs, &due, plan);
        plan.restart_wait = restart_next(cluster, &due, plan).err();
    }
}

fn list_due(inputs: Inputs<'_>) -> Vec<Due<'_>> {
    let Inputs { desired, observed } = inputs;
    let due = observed.record.members.keys().filter_map(|name| {
        let pod = observed.pods.get(name).filter(|pod| !pod.deleting)?;
        Some(Due { name, pod, cause: find_restart_cause(inputs, name, pod)? })
    });
    let mut due: Vec<Due> = due.collect();
    due.sort_by_key(|member| names::serial(&desired.name, member.name));
    due
}

/// Plans the next restart, or what prepares it.
fn restart_next(cluster: &Cluster, due: &[Due], plan: &mut Draft) -> Result<(), Wait> {
    let inputs = cluster.inputs;
    let Inputs { desired, observed } = inputs;
    let next = choose_next(cluster, due, plan);
    let leaves = next.is_some_and(|next| is_leaving(inputs, plan, next.name));
    let next_pod = next.map_or(Ok(()), |next| waits::check_next_pod(observed, next.name));
    let delay = next.map_or(Ok(()), |next| check_delay(inputs, next));
    let is_verified = is_verified(cluster);
    let can_open = can_open(observed, desired.version.minor);

    // Resizing and the canary Pod stop no member, so they do not wait for the window.
    let roster = check_members(cluster, plan);
    if let Ok(roster) = roster {
        if next.is_none() || leaves || next_pod.is_err() {
            plan.ensure.extend(resize_in_place(roster, due));
        }
        let was_refused_slot = delay.is_err() && !observed.checks.slot_holders.is_empty();
        if next.is_some() && can_open && !is_verified && !was_refused_slot {
            plan.ensure.extend(create_canary(roster));
        }
    }

    // The longest-lasting wait is returned first, so that the status does not change with each passing obstacle.
    let is_stuck = |pod: &MemberPod| canary::failure(pod).or_else(|| pod.awaited()).is_some();
    if !is_verified && observed.objects.canary_pod.as_ref().is_some_and(is_stuck) {
        return Err(Wait::Canary);
    }
    let Some(next) = next else { return roster.map(drop) };
    if delay != Err(Wait::Slot(Vec::new())) {
        delay.clone()?;
    }
    next_pod?;
    let roster = roster?;
    if !can_open {
        return Err(Wait::DataFormat);
    }
    if !is_verified {
        return Err(Wait::Canary);
    }
    delay?;
    prepare_upgrade(roster, plan)?;
    // This is checked last, because the successor of a member that leaves needs the canary Pod and the other preparations, too.
    if leaves {
        return Err(Wait::Replacement);
    }
    match roster.next_leader(|member| member.name != next.name) {
        Some(successor) if is_leader(cluster, next.name) => {
            let why = ChangeCause::LeaderRestarts { successor: &successor.name, leader: next.name };
            plan_membership_change(roster, plan, vec![Call::MoveLeader(successor.id)], why);
        }
        Some(_) | None => plan.step = Some(Step::Restart(next.pod.precondition(next.name, next.cause))),
    }
    Ok(())
}

/// The member that restarts next. Members that cannot restart now come last, and those that only need a resize are left out.
fn choose_next<'a>(cluster: &Cluster, due: &[Due<'a>], plan: &Plan) -> Option<Due<'a>> {
    let inputs = cluster.inputs;
    let restarts = due.iter().copied().filter(|member| member.cause != RestartCause::Resources);
    restarts.min_by_key(|member| {
        (
            waits::check_next_pod(inputs.observed, member.name).is_err(),
            is_leaving(inputs, plan, member.name),
            check_delay(inputs, *member).is_err(),
            !safety::awaits_edit(inputs.desired, member.pod),
            is_leader(cluster, member.name),
        )
    })
}

fn is_leader(cluster: &Cluster, name: &str) -> bool {
    let leader = cluster.roster.as_ref().and_then(|roster| roster.leader);
    leader.is_some() && leader.as_ref() == cluster.inputs.observed.record.members.get(name)
}

fn check_members<'a>(cluster: &'a Cluster, plan: &Draft) -> Result<&'a Roster<'a>, Wait> {
    waits::check_problems(plan, Interruption::Restart)?;
    let roster = cluster.roster_if_changeable().ok_or(Wait::MemberList)?;
    safety::check_disruption(roster, Disruption::Restart)?;
    waits::check_other_work(cluster.inputs, plan, Interruption::Restart)?;
    Ok(roster)
}

/// An edit waits for the window and a slot, and a new CA for a temporary slot, unless the member needs the restart anyway.
fn check_delay(inputs: Inputs, Due { name, pod, cause }: Due) -> Result<(), Wait> {
    let Inputs { desired, observed } = inputs;
    if must_restart(observed, name, pod)
        || needs_renewed_ca_now(inputs, name, pod)
        || restarts_for_withdrawal(inputs, pod)
        || safety::awaits_edit(desired, pod)
    {
        Ok(())
    } else if cause == RestartCause::Edited {
        waits::check_edit(inputs)
    } else if cause.needs_slot() && !observed.checks.slot_holders.is_empty() {
        Err(Wait::Slot(observed.checks.slot_holders.clone()))
    } else {
        Ok(())
    }
}

/// What must happen before the first member starts with another minor version.
fn prepare_upgrade(roster: &Roster, plan: &mut Plan) -> Result<(), Wait> {
    let Inputs { desired, observed } = roster.inputs;
    let mut answers = roster.voters.iter().filter_map(|member| member.answer);
    let no_voter_runs_new_minor =
        answers.all(|answer| Minor::of(&answer.version) != Some(desired.version.minor));
    if no_voter_runs_new_minor && observed.comparison.reads_keys {
        return Err(DisruptionBlocker::NotCompared.into());
    }
    if delays_upgrade(roster.inputs) {
        plan.report_all(awaited_backup(roster.inputs).map(|backup| waits_for_backup(&backup.schedule)));
        return Err(Wait::Backup);
    }
    if let Some(lacking) = entries_before_3_7(roster) {
        plan_membership_change(roster, plan, vec![Call::Nudge(lacking.min(MAX_EMPTY_ENTRIES))], "");
        return Err(Wait::Snapshots);
    }
    Ok(())
}

/// Reports the first member whose next Pod would not run. The others usually have the same obstacle.
fn report_obstacles(Inputs { observed, .. }: Inputs, due: &[Due], plan: &mut Plan) {
    let obstacles = &observed.checks.next_pods.obstacles;
    if let Some((name, obstacle)) = due.iter().find_map(|member| obstacles.get_key_value(member.name)) {
        let message = format!(
            "{name} is not restarted, because its next Pod would not run: {obstacle} The restart then follows by itself. Do not delete the Pod before that: the member would stay down."
        );
        plan.report(Finding::waiting(ClusterReason::RollingOut, message));
    }
}

/// Gives a member the resources of the spec while it runs. With too little memory etcd would end, so members are resized one after
/// the other, the leader last. A member whose earlier resize is still pending gets the new resources instead.
fn resize_in_place(roster: &Roster, due: &[Due]) -> Option<Ensure> {
    let Inputs { desired, observed } = roster.inputs;
    let leads = |member: &Due| roster.leader.as_ref() == observed.record.members.get(member.name);
    let due = due.iter().filter(|member| member.cause == RestartCause::Resources);
    let Due { name, pod, .. } = *due.min_by_key(|member| (member.pod.resizing.is_none(), leads(member)))?;
    if observed.pods.iter().any(|(other, pod)| other != name && pod.resizing.is_some()) {
        return None;
    }
    let current_resources = pod.unrecorded.as_ref().or(pod.resources.as_ref());
    Some(Ensure::Resize {
        pod: pod.precondition(name, ""),
        after: pod.unrecorded.is_none().then_some(pod.generation),
        resources: diff_as_patch(&json!(current_resources), &json!(desired.spec.resources)),
        annotations: annotations_after_resize(desired, pod),
    })
}

/// A merge patch that turns `from` into `to`. Keys that `to` lacks are removed.
fn diff_as_patch(from: &Value, to: &Value) -> Value {
    let (Some(had), Some(wanted)) = (from.as_object(), to.as_object()) else { return to.clone() };
    let removed = had.keys().filter(|key| !wanted.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let kept = wanted.iter().map(|(key, value)| {
        let value = had.get(key).map_or_else(|| value.clone(), |before| diff_as_patch(before, value));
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
    let start_index =
        observed.objects.roll_out.as_ref().and_then(|roll_out| u64::try_from(roll_out.raft_index?).ok());
    let lowest_index = roster.voters.iter().filter_map(|member| Some(member.answer?.applied_index)).min()?;
    // Until the status has the index at which the roll-out began, there is nothing to count from.
    let Some(start_index) = start_index else { return Some(1) };
    let wanted_index = start_index + max_snapshot_count(&desired.spec.extra_args) + 1;
    wanted_index
        .checked_sub(lowest_index)
        .filter(|lacking| *lacking > 0)
        .and_then(|lacking| u32::try_from(lacking).ok())
}

/// Whether etcd is known to start with the current spec, from the canary Pod or from a healthy voter.
fn is_verified(cluster: &Cluster) -> bool {
    let inputs = cluster.inputs;
    let mut voters = cluster.roster.iter().flat_map(|roster| &roster.voters);
    let has_run = |pod: &MemberPod| pod.ready && pod.settings == Some(settings::hash(inputs.desired));
    has_passed(inputs)
        || voters.any(|member| member.healthy && runs_spec(inputs, &member.name))
        || inputs.observed.objects.canary_pod.as_ref().is_some_and(has_run)
}

/// Creates the canary Pod, once the status records that a roll-out has begun.
fn create_canary(roster: &Roster) -> Option<Ensure> {
    let Inputs { desired, observed } = roster.inputs;
    if observed.objects.canary_pod.is_some() || observed.objects.roll_out.is_none() {
        return None;
    }
    let minimal = canary_manifest(desired, &roster.voters.first()?.name, None);
    let manifest =
        if requests_more(roster.inputs) { with_resources_of_member(desired, &minimal) } else { minimal };
    Some(Ensure::CreateCanary { manifest })
}

/// Whether some member's Pod may have fewer resources than the spec requests.
fn requests_more(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let wanted = desired.requests();
    observed.pods.values().any(|pod| has_fewer_resources(pod, &wanted))
}

fn waits_for_backup(schedule: &str) -> Finding {
    let message = format!(
        "The upgrade waits until the EtcdBackupSchedule {schedule} has made a backup. To upgrade without one, pause the cluster's schedules."
    );
    Finding::waiting(ClusterReason::BackupRunning, message)
}
