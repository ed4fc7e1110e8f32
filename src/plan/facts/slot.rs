//! Members restart or move for an edit only in the few clusters that have a slot. With the chart's `rollOuts.atOnce`, a slot is stored in
//! the status, and a cluster keeps it until it has been healthy for a while, so an edit that harms members stops there. Without that
//! limit, and for canary Pods, the operator grants slots from its memory, and they expire ([`needs_temporary_slot`]).
//!
//! **Invariants:**
//! - The status has the slot before a member is restarted for the edit, or a recreated Pod takes the edit.
//! - No repair, requested restart or revert waits for a slot, nor does a database that nears its quota.
//! - A healthy cluster that cannot roll out holds no slot. The causes are its window, a pause, its canary Pod, a member that waits for
//!   the next attempt to move, and a member whose next Pod would not run.

use quorate_api::cluster::RollOutSlot;

use super::canary::{failure, has_passed, runs_spec};
use super::maintenance::{awaits_window, lacks_slot, nears_quota, outdated_volumes};
use super::replacement::RunningReplacement;
use super::restart_cause::{RestartCause, find_restart_cause, is_replaced_instead};
use super::restore;
use crate::actions::{Ensure, Plan, Step};
use crate::desired::settings;
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::{Volume, VolumeState};

/// The next value of `status.rollOutSlot`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotChange {
    /// Take a slot if fewer clusters than this number have one.
    Request(RollOutSlot, usize),
    /// Take a slot however many clusters have one.
    Take(RollOutSlot),
    /// Give the slot back.
    Release(RollOutSlot),
}

/// A member that has exited, and is not ready again after this time, is in a restart loop.
const RESTART_LOOP_THRESHOLD: jiff::SignedDuration = jiff::SignedDuration::from_mins(1);

/// The change of the cluster's stored slot that is due, if any.
pub fn change(inputs: Inputs) -> Option<SlotChange> {
    let Inputs { desired, observed } = inputs;
    let limit = desired.installation.roll_outs;
    if let Some(held) = desired.slot.as_ref().filter(|slot| slot.since.is_some()) {
        let is_needed = is_ready_to_roll_out(inputs) || cannot_wait(inputs);
        let is_done = limit.is_none_or(|limit| !is_needed && is_healthy_for(inputs, limit.soak));
        return (is_done || desired.stops_members())
            .then(|| SlotChange::Release(RollOutSlot { since: None, ..held.clone() }));
    }
    let limit = limit?;
    if !lacks_slot(inputs) {
        return None;
    }
    let former = outdated_pods(inputs).find_map(|(_, pod)| pod.settings.clone());
    let slot = RollOutSlot { since: Some(observed.now.to_string()), former };
    let is_revert = desired.slot.as_ref().is_some_and(|last| last.former == Some(settings::hash(desired)));
    if cannot_wait(inputs) || (is_ready_to_roll_out(inputs) && (is_revert || nears_quota(inputs))) {
        return Some(SlotChange::Take(slot));
    }
    let is_verified = !needs_restarts(inputs)
        || has_passed(inputs)
        || member_pods(inputs).any(|(name, _)| runs_spec(inputs, name));
    (is_ready_to_roll_out(inputs) && is_verified && is_healthy_for(inputs, jiff::SignedDuration::ZERO))
        .then_some(SlotChange::Request(slot, limit.at_once))
}

/// Whether this plan tests or rolls out an edit or a new CA that can wait, in a cluster without a stored slot.
pub fn needs_temporary_slot(inputs: Inputs, plan: &Plan) -> bool {
    let Inputs { desired, observed } = inputs;
    let has_slot = desired.slot.as_ref().is_some_and(|slot| slot.since.is_some());
    let restarts = matches!(plan.step, Some(Step::Restart(_)));
    let prepares =
        plan.ensure.iter().any(|ensure| matches!(ensure, Ensure::CreateCanary { .. } | Ensure::Move { .. }));
    // No member serves while a backup is tested.
    let is_urgent =
        || restore::wanted(desired, observed).is_some() || nears_quota(inputs) || cannot_wait(inputs);
    (restarts || prepares) && !has_slot && has_work_for_slot(inputs) && !is_urgent()
}

/// Whether the cluster needs its temporary slot no longer: the roll-out has ended or failed, or waits for a stored slot.
pub fn frees_temporary_slot(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let is_moving = |volume: &Volume| volume.state != VolumeState::Retired && volume.is_outdated(desired);
    let is_over = observed.objects.roll_out.is_none() && !observed.volumes.values().any(is_moving);
    let awaits_stored_slot = desired.installation.roll_outs.is_some()
        && observed.objects.canary_pod.is_none()
        && observed.objects.roll_out.as_ref().is_some_and(|roll_out| roll_out.passed.is_some());
    is_over || awaits_stored_slot || observed.objects.canary_pod.as_ref().and_then(failure).is_some()
}

/// Whether the roll-out cannot wait for a slot: a user restarts a member that lacks the edit, or the edit may be the remedy for a
/// failing member. A drain or a short outage is no reason.
fn cannot_wait(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let fails = |pod: &MemberPod| {
        let is_unready_for_long =
            pod.ready_changed.is_some_and(|at| observed.now.duration_since(at) >= RESTART_LOOP_THRESHOLD);
        let keeps_exiting =
            pod.ended_recently && pod.fatal_failure().is_none() && (is_unready_for_long || pod.out_of_memory);
        let cannot_start = !pod.may_wait && (pod.finds_no_room() || pod.lacks_image().is_some());
        !pod.ready && !pod.deleting && (keeps_exiting || cannot_start || pod.awaits_sidecar)
    };
    !desired.spec.paused
        && outdated_pods(inputs)
            .any(|(name, pod)| pod.restart_requested && !is_stuck(inputs, name) || fails(pod))
}

/// The Pods with other settings than those of the spec.
fn outdated_pods(inputs: Inputs<'_>) -> impl Iterator<Item = (&String, &MemberPod)> {
    let wanted = Some(settings::hash(inputs.desired));
    member_pods(inputs).filter(move |(_, pod)| pod.settings != wanted)
}

fn member_pods(inputs: Inputs<'_>) -> impl Iterator<Item = (&String, &MemberPod)> {
    let observed = inputs.observed;
    observed.record.members.keys().filter_map(|name| observed.pods.get_key_value(name))
}

/// Whether a member waits for the next attempt to move it, or its next Pod would not run. During an attempt the cluster needs its slot,
/// because the successor gets the edit.
fn is_stuck(inputs: Inputs, name: &str) -> bool {
    let is_held =
        is_replaced_instead(inputs, name) || inputs.observed.checks.next_pods.obstacles.contains_key(name);
    is_held && RunningReplacement::of(inputs.observed).is_none()
}

fn needs_restarts(inputs: Inputs) -> bool {
    member_pods(inputs).any(|(name, pod)| {
        find_restart_cause(inputs, name, pod) == Some(RestartCause::Edited) && !is_stuck(inputs, name)
    })
}

fn has_work_for_slot(inputs: Inputs) -> bool {
    member_pods(inputs)
        .any(|(name, pod)| find_restart_cause(inputs, name, pod).is_some_and(RestartCause::needs_slot))
        || !outdated_volumes(inputs).is_empty()
}

/// Whether members wait for an edit that nothing but a slot holds back.
fn is_ready_to_roll_out(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let is_due =
        needs_restarts(inputs) || desired.release.next.is_some() || !outdated_volumes(inputs).is_empty();
    let has_failed = observed.objects.canary_pod.as_ref().and_then(failure).is_some();
    is_due
        && !has_failed
        && !desired.spec.paused
        && !awaits_window(inputs)
        && observed.record.guests.is_empty()
}

fn is_healthy_for(inputs: Inputs, time: jiff::SignedDuration) -> bool {
    let observed = inputs.observed;
    let is_settled = |pod: &MemberPod| {
        pod.ready
            && !pod.deleting
            && (time.is_zero() || pod.ready_changed.is_none_or(|at| observed.now.duration_since(at) >= time))
    };
    let is_healthy = |name: &String| observed.serves(name) && observed.pods.get(name).is_some_and(is_settled);
    observed.record.members.keys().all(is_healthy)
}
