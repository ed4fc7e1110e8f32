//! Carries out a plan. Every write first checks that this replica may still write.

use kube::api::{Patch, PatchParams};
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::Observed;
use quorate_plan::mirror::plan::{MirrorWrite, Plan};
use quorate_plan::names;
use serde_json::json;

use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::write::{dynamic_api, server_side_apply, write};

/// Carries out the plan in its order. Returns whether anything has changed. A refused write does not stop the others;
/// its error is returned at the end.
pub async fn apply(
    context: &Context,
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
) -> Result<bool, ApplyError> {
    let mut changed = false;
    let mut refused = None;
    for ensure in &plan.ensure {
        match carry_out(context, desired, observed, ensure).await {
            Ok(has_changed) => changed |= has_changed,
            Err(error @ ApplyError::Refused { .. })
                if !error.is_conflict() && !error.is_namespace_terminating() =>
            {
                refused.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    refused.map_or(Ok(changed), Err)
}

async fn carry_out(
    context: &Context,
    desired: &Desired,
    observed: &Observed,
    ensure: &MirrorWrite,
) -> Result<bool, ApplyError> {
    match ensure {
        MirrorWrite::Apply { kind, manifest } => {
            // If another application's object has taken the name since, the resourceVersion in the manifest is not that
            // of the object, and the write is refused.
            let seen = observed.children.get(&(*kind, name_of(manifest)));
            let version = seen.and_then(|seen| seen.pointer("/metadata/resourceVersion")?.as_str());
            server_side_apply(
                context,
                &dynamic_api(context, &desired.namespace, *kind),
                &desired.uid,
                *kind,
                manifest,
                version,
            )
            .await
        }
        MirrorWrite::Touch { pod, uid, file } => {
            let patch = json!({"metadata": {"uid": uid, "annotations": {names::CONFIG: file}}});
            let parameters =
                PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
            let patch = Patch::Merge(&patch);
            let request = dynamic_api(context, &desired.namespace, ObjectKind::Pod);
            let request = request.patch(pod, &parameters, &patch);
            write(context, Verb::Change, format!("Pod {pod}"), request).await.map(|_| true)
        }
    }
}
