//! Deletes, evicts and resizes the Pods of members.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use kube::core::Status;
use quorate_client::error::chain;
use quorate_plan::actions::{Precondition, Step};
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::observed::member_pod::MemberPod;
use serde_json::{Value, json};

use super::objects::{WriteOutcome, delete_object, merge_patch};
use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::read::read;
use crate::write::{dynamic_api, write};

/// Number of attempts of an eviction while the PodDisruptionBudget does not permit it, and the pause between them.
const MAX_EVICTION_ATTEMPTS: u32 = 10;
const EVICTION_PAUSE: Duration = Duration::from_millis(200);

/// How the Pod of a member that serves is stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Evict,
    /// Deletes the Pod if Kubernetes cannot evict it at all, as when two budgets select it.
    EvictOrDelete,
    Delete,
}

/// Stops a member that serves.
pub(super) async fn stop_healthy(
    context: &Context,
    desired: &Desired,
    pod: &Precondition,
    how: Stop,
) -> Result<Precondition, ApplyError> {
    let is_final = |error: &ApplyError| {
        error.is_refusal() && !error.is_blocked_by_budget() && !error.is_conflict_or_gone()
    };
    if how != Stop::Delete {
        match evict_pod(context, desired, pod).await {
            Err(error) if how == Stop::EvictOrDelete && is_final(&error) => {}
            result => return result.map(|()| pod.clone()),
        }
    }
    delete_object(context, desired, ObjectKind::Pod, pod).await
}

/// Deletes a Pod. If its container ends and restarts all the time, the Pod has always changed since the observation.
/// Then the planner decides again with the same observation and the current state of this Pod.
pub(super) async fn delete_pod(
    context: &Context,
    inputs: Inputs<'_>,
    precondition: &Precondition,
) -> Result<Precondition, ApplyError> {
    let desired = inputs.desired;
    let conflict = match delete_object(context, desired, ObjectKind::Pod, precondition).await {
        Err(error) if error.is_conflict() => error,
        result => return result,
    };
    let Some(precondition) = refreshed_precondition(context, inputs, precondition).await else {
        return Err(conflict);
    };
    delete_object(context, desired, ObjectKind::Pod, &precondition).await
}

/// Evicts the Pod of a healthy member. An eviction, unlike a deletion, needs the permission of the PodDisruptionBudget. So it waits
/// while the drain of a node has taken the last member that the quorum can spare.
async fn evict_pod(
    context: &Context,
    desired: &Desired,
    precondition: &Precondition,
) -> Result<(), ApplyError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let eviction = Eviction {
        metadata: ObjectMeta { name: Some(precondition.name.clone()), ..ObjectMeta::default() },
        delete_options: Some(DeleteOptions {
            // With a resourceVersion that has changed, the apiserver would try for ten seconds.
            preconditions: Some(meta::Preconditions {
                uid: Some(precondition.uid.clone()),
                resource_version: None,
            }),
            ..DeleteOptions::default()
        }),
    };
    let mut tries = 0;
    let parameters = PostParams::default();
    loop {
        tries += 1;
        let request =
            api.create_subresource::<_, Status>("eviction", &precondition.name, &parameters, &eviction);
        match write(context, Verb::Evict, format!("Pod {}", precondition.name), request).await {
            // The budget's status lags behind the Pods for a moment.
            Err(error) if error.is_blocked_by_budget() && tries < MAX_EVICTION_ATTEMPTS => {
                tokio::time::sleep(EVICTION_PAUSE).await;
            }
            result => return result.map(drop),
        }
    }
}

/// The precondition for the current version of the same Pod, if the planner would still delete it. `None` also if the Pod has become
/// ready; then everything is observed again.
async fn refreshed_precondition(
    context: &Context,
    inputs: Inputs<'_>,
    precondition: &Precondition,
) -> Option<Precondition> {
    let Inputs { desired, observed } = inputs;
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let found = read(&format!("Pod {}", precondition.name), api.get_opt(&precondition.name)).await.ok()??;
    let pod = MemberPod::of(&found, context.now());
    if pod.uid != precondition.uid || pod.ready {
        return None;
    }
    let mut refreshed = observed.clone();
    refreshed.pods.insert(precondition.name.clone(), pod);
    match (context.planner)(desired, &refreshed).step {
        Some(Step::DeletePod(renewed)) if renewed.uid == precondition.uid => Some(renewed),
        Some(_) | None => None,
    }
}

/// Changes the resources of a running member. Where Kubernetes cannot do that, such as for another QoS class, the annotation
/// [`names::RESOURCES`] is removed from the Pod, which makes the member restart. A node or quota without capacity is no reason for a
/// restart, because the new Pod might not run either.
pub(super) async fn resize_pod(
    context: &Context,
    desired: &Desired,
    pod: &Precondition,
    after: Option<i64>,
    resources: &Value,
    annotations: &Value,
) -> Result<WriteOutcome, ApplyError> {
    let parameters = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let api = dynamic_api(context, &desired.namespace, ObjectKind::Pod);
    let what = format!("Pod {}", pod.name);
    let mut version = pod.resource_version.clone();
    if let Some(generation) = after {
        let annotation = json!({names::RESIZE_AFTER: generation.to_string()});
        let patch =
            Patch::Merge(json!({"metadata": {"resourceVersion": version, "annotations": annotation}}));
        let annotated =
            write(context, Verb::Change, what.clone(), api.patch(&pod.name, &parameters, &patch)).await?;
        version = annotated.metadata.resource_version.unwrap_or(version);
    }
    let patch = Patch::Strategic(json!({
        "metadata": {"resourceVersion": version},
        "spec": {"containers": [{"name": "etcd", "resources": resources}]},
    }));
    let request = api.patch_subresource("resize", &pod.name, &parameters, &patch);
    let annotations = match write(context, Verb::Resize, what, request).await {
        Ok(resized) => {
            version = resized.metadata.resource_version.unwrap_or(version);
            annotations.clone()
        }
        Err(error) if error.is_impossible() => {
            tracing::info!(error = %chain(&error), "the member restarts for its new resources");
            match after {
                Some(_) => json!({names::RESOURCES: null, names::RESIZE_AFTER: null}),
                // `RESIZE_AFTER` belongs to an earlier change, and still applies.
                None => json!({names::RESOURCES: null}),
            }
        }
        Err(error) => return Err(error),
    };
    // A delayed request must not record these resources after a later resize. After a conflict, `RESIZE_AFTER` makes the next
    // reconcile record them.
    let patch = json!({"metadata": {"uid": pod.uid, "resourceVersion": version, "annotations": annotations}});
    merge_patch(context, desired, ObjectKind::Pod, &pod.name, &patch).await
}
