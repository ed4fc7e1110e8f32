//! The step of a plan: the only write that deletes a member's Pod or volume, or changes the member list.

use std::collections::BTreeSet;

use quorate_etcd::MemberId;
use quorate_etcd::membership::Call;
use quorate_plan::actions::{Precondition, Step};
use quorate_plan::kind::ObjectKind;
use quorate_plan::observed::Inputs;

use super::applied::{Applied, Subject};
use super::membership::{request_resignation, send_membership_change};
use super::objects::delete_object;
use super::pods::{Stop, delete_pod, stop_healthy};
use super::recheck::{check_same_answers, check_same_record, check_still_expendable, check_still_unlisted};
use crate::cluster::defragmentation;
use crate::context::Context;
use crate::failure::ApplyError;

/// Whether a step concerns a member whose objects are missing or incomplete. For the removal of a member only its volume matters:
/// the ID that is recorded there keeps another member from starting on the volume.
pub(super) fn concerns_blocked_member(
    step: &Step,
    inputs: Inputs,
    incomplete_objects: &BTreeSet<(ObjectKind, String)>,
) -> bool {
    let Inputs { desired, observed } = inputs;
    let is_incomplete = |name: &str| incomplete_objects.iter().any(|(_, object)| object == name);
    let is_volume_incomplete =
        |name: &str| incomplete_objects.contains(&(ObjectKind::PersistentVolumeClaim, name.to_owned()));
    let name_of = |id: &MemberId| {
        let known = observed.record.members.iter().find(|(_, member)| *member == id);
        known.map_or_default(|(name, _)| name.as_str())
    };
    match step {
        Step::DeletePod(precondition) | Step::Restart(precondition) | Step::DeleteVolume(precondition, _) => {
            is_incomplete(&precondition.name)
        }
        Step::Drain { pod: Precondition { name, .. }, .. } | Step::Defragment(name) => is_incomplete(name),
        Step::Stop(_) | Step::Resign { .. } => false,
        Step::Change(change) => change.calls.iter().any(|call| match call {
            Call::AddLearner(url) => {
                desired.member_of(std::slice::from_ref(url)).is_some_and(|name| is_incomplete(&name))
            }
            Call::Promote(id) => is_incomplete(name_of(id)),
            Call::Remove(id) => is_volume_incomplete(name_of(id)),
            Call::Update(..)
            | Call::MoveLeader(_)
            | Call::Disarm(..)
            | Call::Nudge(_)
            | Call::Downgrade(_) => false,
        }),
    }
}

/// Does the step of a plan, unless what it depends on has changed since the observation.
pub(super) async fn take_step(
    context: &Context,
    inputs: Inputs<'_>,
    step: &Step,
    applied: &mut Applied,
) -> Result<(), ApplyError> {
    let Inputs { desired, observed } = inputs;
    let mut check_result = Ok(());
    if observed.record.cluster_id.is_none() || matches!(step, Step::Stop(_) | Step::Defragment(_)) {
        check_result = check_same_record(context, inputs).await;
    }
    if check_result.is_ok() {
        check_result = match step {
            Step::Restart(_) | Step::Drain { .. } | Step::Defragment(_) => {
                check_same_answers(context, inputs).await
            }
            Step::DeletePod(pod) => check_still_expendable(context, inputs, &pod.name).await,
            Step::DeleteVolume(_, Some(evidence)) => check_still_unlisted(context, observed, evidence).await,
            // A change of the member list makes its own checks, with the member that it asks.
            Step::Stop(_) | Step::DeleteVolume(_, None) | Step::Resign { .. } | Step::Change(_) => Ok(()),
        };
    }
    if let Err(finding) = check_result {
        applied.refused = Some(finding);
        return Ok(());
    }
    let of_pod = |pod: &Precondition, part| Subject::of(ObjectKind::Pod, &pod.name).part(part);
    match step {
        Step::DeletePod(pod) => {
            applied.delete(context, desired, of_pod(pod, "/deletion"), delete_pod(context, inputs, pod)).await
        }
        Step::Stop(pod) => {
            applied
                .delete(
                    context,
                    desired,
                    of_pod(pod, "/deletion"),
                    delete_object(context, desired, ObjectKind::Pod, pod),
                )
                .await
        }
        Step::Restart(pod) => {
            // The PodDisruptionBudget already counts a Pod that is not ready as missing.
            let needs_eviction =
                observed.pods.get(&pod.name).is_some_and(|pod| pod.ready) && !desired.forbids_evictions();
            let work =
                stop_healthy(context, desired, pod, if needs_eviction { Stop::Evict } else { Stop::Delete });
            applied.delete(context, desired, of_pod(pod, "/restart"), work).await
        }
        Step::Drain { pod, permits_evictions } => {
            let how = if *permits_evictions { Stop::EvictOrDelete } else { Stop::Delete };
            applied
                .delete(context, desired, of_pod(pod, "/restart"), stop_healthy(context, desired, pod, how))
                .await
        }
        Step::Defragment(member) => {
            context.may_write()?;
            defragmentation::start_request(context, inputs, member);
            applied.changed = true;
            Ok(())
        }
        Step::DeleteVolume(volume, _) => {
            let kind = ObjectKind::PersistentVolumeClaim;
            let subject = Subject::of(kind, &volume.name).part("/deletion");
            applied.delete(context, desired, subject, delete_object(context, desired, kind, volume)).await
        }
        Step::Resign { member, successor, why } => {
            request_resignation(context, inputs, member, *successor, why, applied).await
        }
        Step::Change(change) => send_membership_change(context, inputs, change, applied).await,
    }
}
