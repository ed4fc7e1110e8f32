//! Asks Kubernetes whether the next Pod of a member can run (`quorate_plan::facts::next_pod`). Nothing is changed.
//!
//! **Invariant:** only an obstacle is remembered. That a Pod can run is found out anew in the reconcile that stops its member.

mod admission;
mod needs;
mod nodes;
mod unknown;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use quorate_client::error::chain;
use quorate_plan::desired::Desired;
use quorate_plan::facts::next_pod::awaits_restart;
use quorate_plan::facts::next_pod::needs::Needs;
use quorate_plan::json;
use quorate_plan::mode::Mode;
use quorate_plan::observed::next_pod::Obstacle;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::rules::members::pods::next_pod;

pub(super) use self::admission::admitted_memory_limit;
pub(super) use self::unknown::Unreadable;
use crate::context::Context;
use crate::needs::reading_interval;
use crate::read::read;
use crate::state::KnownNeeds;

/// Adds what is known about the next Pods to an observation, and checks again what is outdated.
pub(super) async fn add_to_observation(context: &Context, desired: &Desired, observed: &mut Observed) {
    if Mode::of(Inputs { desired, observed }) != Mode::Serving {
        return;
    }
    if let Some(known) = known_needs(context, desired).await {
        let next_pods = &mut observed.checks.next_pods;
        next_pods.missing = known.missing;
        next_pods.unreadable = known.unreadable;
    }
    let mut known = context.memory.take(&desired.uid, |state| &mut state.obstacles);
    let mut standing = BTreeMap::new();
    let mut outdated = Vec::new();
    for uid in std::mem::take(&mut known.pods) {
        let member = observed.pods.iter().find(|(_, pod)| pod.uid == uid).map(|(name, _)| name.clone());
        match (member, known.obstacles.standing(&uid, desired.generation, context.now())) {
            (Some(member), Some(obstacle)) => drop(standing.insert(member, obstacle)),
            (Some(member), None) if awaits_restart(Inputs { desired, observed }, &member) => {
                outdated.push(member);
            }
            // The plan asks again if it still wants to restart this member. The count of the refusals stays, so the pauses grow.
            (Some(_), None) => {}
            (None, _) => {
                known.obstacles.note_accepted(&uid);
                continue;
            }
        }
        known.pods.insert(uid);
    }
    context.memory.change(&desired.uid, |state| state.obstacles = known);
    observed.checks.next_pods.obstacles = standing;
    for member in outdated {
        check_next_pod(context, desired, observed, &member).await;
    }
}

/// Checks the next Pod of a member, and puts an obstacle into the observation.
pub(super) async fn check_next_pod(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
    member: &str,
) -> Unreadable {
    let mut unreadable = Unreadable::new();
    let Some(uid) = observed.pods.get(member).map(|pod| pod.uid.clone()) else { return unreadable };
    let check_result =
        Box::pin(check_can_run(context, Inputs { desired, observed }, member, &mut unreadable)).await;
    let mut known = context.memory.take(&desired.uid, |state| &mut state.obstacles);
    if let Err(obstacle) = check_result {
        if known.obstacles.note_refusal(&uid, desired.generation, context.now(), obstacle.clone()) {
            tracing::info!(member, %obstacle, "the member is not restarted, because its next Pod would not run");
        }
        known.pods.insert(uid);
        observed.checks.next_pods.obstacles.insert(member.to_owned(), obstacle);
    } else {
        known.obstacles.note_accepted(&uid);
        known.pods.remove(&uid);
    }
    context.memory.change(&desired.uid, |state| state.obstacles = known);
    unreadable
}

async fn check_can_run(
    context: &Context,
    inputs: Inputs<'_>,
    member: &str,
    unreadable: &mut Unreadable,
) -> Result<(), Obstacle> {
    let desired = inputs.desired;
    let manifest = next_pod(inputs, member)
        .ok_or_else(|| Obstacle::Unchecked("its volume or its certificates are not ready".to_owned()))?;
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let current = read(&format!("Pod {member}"), pods.get(member)).await?;
    let current = current.spec.unwrap_or_default();
    let next = admission::check_admission(context, inputs, &manifest, &current, unreadable).await?;
    let in_manifest = json::parse::<Pod>(&manifest).ok().and_then(|pod| pod.spec).unwrap_or_default();
    let needed = Needs::of_next(&next, &in_manifest, &current);
    let missing = needs::list_missing(context, desired, &needed, unreadable).await?;
    if let Some(missing) = missing.into_iter().next() {
        return Err(Obstacle::Missing(missing));
    }
    nodes::check_nodes(context, inputs, member, &next, unreadable).await
}

/// Which of the user's objects are missing. They are read again if the last result is too old; if that fails, its missing objects are kept.
async fn known_needs(context: &Context, desired: &Desired) -> Option<KnownNeeds> {
    let before = context
        .memory
        .read(&desired.uid, |state| state.needs.clone())
        .filter(|known| known.generation == desired.generation);
    let interval = |known: &KnownNeeds| reading_interval(context, !known.missing.is_empty());
    if before.as_ref().is_some_and(|known| context.now().duration_since(known.at).abs() < interval(known)) {
        return before;
    }
    let mut unreadable = Unreadable::new();
    let missing = match needs::list_missing(context, desired, &Needs::of_user(desired), &mut unreadable).await
    {
        Ok(missing) => missing,
        Err(error) => {
            tracing::warn!(error = %chain(&error), "cannot check the objects that the members' Pods need");
            before.map_or_default(|known| known.missing)
        }
    };
    let known = KnownNeeds { at: context.now(), generation: desired.generation, missing, unreadable };
    context.memory.change(&desired.uid, |state| state.needs = Some(known.clone()));
    Some(known)
}
