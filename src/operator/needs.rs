//! Reads the user's objects that Pods refer to. They are not watched, so they are read again at an interval.

use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{
    ConfigMap, Node, PersistentVolume, PersistentVolumeClaim, ResourceQuota, Secret, ServiceAccount,
};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, ListParams};
use quorate_plan::observed::next_pod::NeededKind;
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read};

/// The interval grows by this time for each custom resource, so that the load does not grow with their number.
const INTERVAL_PER_OBJECT: SignedDuration = SignedDuration::from_secs(5);
const MIN_INTERVAL: SignedDuration = SignedDuration::from_secs(30);
const MAX_INTERVAL: SignedDuration = SignedDuration::from_mins(20);

/// The time after which the objects of one custom resource are read again. It is shorter while an object is missing, because a
/// user then waits for the status to change.
pub(crate) fn reading_interval(context: &Context, is_any_missing: bool) -> SignedDuration {
    let objects = i32::try_from(context.view.objects).unwrap_or(i32::MAX);
    let usual = INTERVAL_PER_OBJECT.saturating_mul(objects).clamp(MIN_INTERVAL, MAX_INTERVAL);
    if is_any_missing { usual / 6 } else { usual }
}

pub(crate) async fn read_object(
    context: &Context,
    namespace: &str,
    kind: NeededKind,
    name: &str,
) -> Result<Option<Value>, ObserveError> {
    // The name becomes part of a URL, and the spec may have any text there.
    if name.is_empty()
        || !name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-' || letter == '.')
    {
        return Ok(None);
    }
    let namespaced = |resource| Api::namespaced_with(context.client.clone(), namespace, &resource);
    let global = |resource| Api::all_with(context.client.clone(), &resource);
    let api: Api<DynamicObject> = match kind {
        NeededKind::Secret => namespaced(ApiResource::erase::<Secret>(&())),
        NeededKind::ConfigMap => namespaced(ApiResource::erase::<ConfigMap>(&())),
        NeededKind::PersistentVolumeClaim => namespaced(ApiResource::erase::<PersistentVolumeClaim>(&())),
        NeededKind::ServiceAccount => namespaced(ApiResource::erase::<ServiceAccount>(&())),
        NeededKind::ResourceQuota => namespaced(ApiResource::erase::<ResourceQuota>(&())),
        NeededKind::PersistentVolume => global(ApiResource::erase::<PersistentVolume>(&())),
        NeededKind::PriorityClass => global(ApiResource::erase::<PriorityClass>(&())),
        NeededKind::Node => global(ApiResource::erase::<Node>(&())),
    };
    let what = format!("{kind} {name}");
    // The operator may list claims, but not get them.
    let found = if kind == NeededKind::PersistentVolumeClaim {
        list(&what, &api, &ListParams::default().fields(&format!("metadata.name={name}"))).await?.pop()
    } else {
        read(&what, api.get_opt(name)).await?
    };
    Ok(found.map(|object| json!(object)))
}
