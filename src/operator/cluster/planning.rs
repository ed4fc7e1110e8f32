//! Makes the plan of a reconcile. Some questions cost requests, or take a slot, so they are asked only when a plan depends on them.
//! The answers go into the observation, and the planner decides again.

use std::collections::BTreeSet;

use futures::future::join_all;
use quorate_api::reason::Reason;
use quorate_plan::actions::{Ensure, Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::facts::next_pod::member_to_check;
use quorate_plan::facts::slot::{frees_temporary_slot, needs_temporary_slot};
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::observed::{Inputs, Observed};

use super::next_pod;
use super::next_pod::Unreadable;
use crate::cache::Reads;
use crate::context::Context;
use crate::write::Notes;

/// Returns the plan, and the events that belong to its step.
pub(super) async fn plan_with_checks(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
) -> (Plan, Notes) {
    if frees_temporary_slot(Inputs { desired, observed }) {
        context.memory.free_temporary_slot(&desired.uid);
    }
    let mut plan = (context.planner)(desired, observed);
    let mut checked = BTreeSet::new();
    let mut notes = Notes::new();
    // Each round refuses the slot, or finds an obstacle for one more member.
    loop {
        if observed.checks.slot_holders.is_empty()
            && needs_temporary_slot(Inputs { desired, observed }, &plan)
            && let Err(holders) = context.memory.take_temporary_slot(&desired.uid)
        {
            observed.checks.slot_holders = holders;
            plan = (context.planner)(desired, observed);
        }
        let Some(member) = member_to_check(Inputs { desired, observed }, &plan).map(str::to_owned) else {
            break;
        };
        if !checked.insert(member.clone()) {
            break;
        }
        let unreadable = next_pod::check_next_pod(context, desired, observed, &member).await;
        if !observed.checks.next_pods.obstacles.contains_key(&member) {
            if matches!(plan.step, Some(Step::Restart(_))) && !unreadable.is_empty() {
                notes.push(incomplete_check(&member, &unreadable));
            }
            break;
        }
        plan = (context.planner)(desired, observed);
    }
    if note_memory_limits(context, desired, observed, &plan).await {
        // Only the flags of the new Pods differ, so the checks above still hold.
        plan = (context.planner)(desired, observed);
    }
    (plan, notes)
}

fn incomplete_check(member: &str, unreadable: &Unreadable) -> (Reason, String) {
    let kinds = unreadable.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let note = format!(
        "{member} restarts although its next Pod could not be checked in full, because the operator may not read: {kinds}. Apply the roles of its release."
    );
    (Reason::ReconcileError, note)
}

/// Asks admission for the memory limits of the Pods that a plan creates. Returns whether one differs from that of its manifest.
async fn note_memory_limits(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
    plan: &Plan,
) -> bool {
    // A reconcile from the cache creates nothing.
    if context.view.reads == Reads::Cached {
        return false;
    }
    let pods = plan.ensure.iter().filter_map(|ensure| {
        let Ensure::Create { kind: ObjectKind::Pod, manifest } = ensure else { return None };
        let name = name_of(manifest);
        let will_be_attempted = context.memory.standing_refusal(desired, &format!("Pod {name}")).is_none();
        will_be_attempted.then_some(async move {
            (name, next_pod::admitted_memory_limit(context, desired, manifest).await)
        })
    });
    let mut differs = false;
    for (name, admitted) in join_all(pods.collect::<Vec<_>>()).await {
        // Without an answer the limit of the spec counts, and the creation reports what is wrong.
        if let Ok(admitted) = admitted {
            differs |= admitted != desired.limits().memory_bytes;
            observed.checks.next_pods.memory_limits.insert(name, admitted);
        }
    }
    differs
}
