//! Submits a Pod to Kubernetes' admission in a dry run.

use k8s_openapi::api::core::v1::{Pod, PodSpec, ResourceQuota};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt};
use quorate_plan::desired::Desired;
use quorate_plan::facts::next_pod::quota::Exceeded;
use quorate_plan::facts::next_pod::{has_current_spec, quota};
use quorate_plan::json;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::guard;
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::observed::next_pod::{NeededKind, Obstacle};
use quorate_plan::observed::read_limits::memory_limit;
use serde_json::Value;

use super::unknown::{Unreadable, unless_forbidden};
use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read};
use crate::remedy::remedy;

/// The Pods that the operator would try to create for a manifest, in its order (`create_pod`).
fn list_variants(context: &Context, desired: &Desired, manifest: &Value) -> Vec<Pod> {
    let manifest = context.inheritance.added_to(ObjectKind::Pod, manifest);
    let mounted = context.memory.mounts_guard(&desired.namespace).then(|| guard::mounted(&manifest));
    mounted.into_iter().chain([manifest]).filter_map(|pod| json::parse(&pod).ok()).collect()
}

async fn dry_run(context: &Context, desired: &Desired, pod: &Pod) -> Result<Pod, ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let parameters = PostParams { dry_run: true, field_manager: Some(names::MANAGER.to_owned()) };
    read("the result of a dry run", api.create(&parameters, pod)).await
}

/// The memory limit that etcd would have in a Pod that does not exist yet. An error means that it is unknown.
pub(in crate::cluster) async fn admitted_memory_limit(
    context: &Context,
    desired: &Desired,
    manifest: &Value,
) -> Result<Option<u64>, ObserveError> {
    let mut limit = Ok(desired.limits().memory_bytes);
    for pod in list_variants(context, desired, manifest) {
        limit = dry_run(context, desired, &pod).await.map(|admitted| memory_limit(&admitted));
        // The creation of a member that is down must not wait for a second deadline.
        if matches!(limit, Ok(_) | Err(ObserveError::Deadline { .. })) {
            break;
        }
    }
    limit
}

/// Checks that Kubernetes admits the Pod once the current one is gone. Returns it as it would be admitted.
pub(super) async fn check_admission(
    context: &Context,
    inputs: Inputs<'_>,
    manifest: &Value,
    current: &PodSpec,
    unreadable: &mut Unreadable,
) -> Result<PodSpec, Obstacle> {
    let mut admitted = Err(Obstacle::Unchecked("its manifest is invalid".to_owned()));
    for pod in list_variants(context, inputs.desired, manifest) {
        admitted = admit_variant(context, inputs, pod, current, unreadable).await;
        if admitted.is_ok() {
            break;
        }
    }
    admitted
}

async fn admit_variant(
    context: &Context,
    inputs: Inputs<'_>,
    pod: Pod,
    current: &PodSpec,
    unreadable: &mut Unreadable,
) -> Result<PodSpec, Obstacle> {
    let desired = inputs.desired;
    let is_same_spec = has_current_spec(inputs, &pod.name_any());
    // Only a dry run under the Pod's own name gets the real verdict, but only one under a free name returns the admitted Pod.
    let mut renamed = pod.clone();
    renamed.metadata.name = Some(format!("{}-next", pod.name_any()));
    let (verdict, admitted) =
        tokio::join!(dry_run(context, desired, &pod), dry_run(context, desired, &renamed));
    let admitted = admitted.ok().and_then(|pod| pod.spec);
    let next = admitted
        .unwrap_or_else(|| quota::with_defaults_of(current, pod.spec.unwrap_or_default(), is_same_spec));
    let refusal = match verdict {
        Ok(_) => return Ok(next),
        Err(ObserveError::Read { source: kube::Error::Api(status), .. }) => status,
        Err(error) => return Err(error.into()),
    };
    // The apiserver checks the name last, so admission has accepted the Pod.
    if refusal.reason == "AlreadyExists" {
        return Ok(next);
    }
    let refused = Obstacle::Refused { why: refusal.message.clone(), remedy: remedy(&refusal) };
    let Some(exceeded) = Exceeded::parse(&refusal.message) else { return Err(refused) };
    // Quotas are the last part of admission, so all else has accepted the Pod.
    let api: Api<ResourceQuota> = Api::namespaced(context.client.clone(), &desired.namespace);
    let quotas = list("ResourceQuotas", &api, &ListParams::default()).await;
    if let Some(quotas) = unless_forbidden(quotas, NeededKind::ResourceQuota, unreadable)? {
        quota::check(&quotas, &exceeded, current, &next)?;
    }
    Ok(next)
}
