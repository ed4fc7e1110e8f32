//! Keeps a deleted EtcdCluster until its members have left the guests' member list.

use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use quorate_api::EtcdCluster;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use serde_json::json;

use crate::context::Context;
use crate::write::{ApplyError, api, write};

pub(super) fn is_set(object: &EtcdCluster) -> bool {
    object.finalizers().iter().any(|finalizer| finalizer == names::HANDOVER)
}

/// Whether the object should have the finalizer. One that was deleted beside guests keeps it as long as it has members, even if the
/// guests leave meanwhile: its members then have the only data.
pub(super) fn is_needed(object: &EtcdCluster) -> bool {
    let Some(status) = object.status.as_ref().filter(|_| object.spec.handover.is_some()) else {
        return false;
    };
    match object.metadata.deletion_timestamp {
        None => status.handover.is_some(),
        Some(_) => is_set(object) && !status.members.is_empty(),
    }
}

pub(super) async fn set(context: &Context, object: &EtcdCluster, on: bool) -> Result<(), ApplyError> {
    let others =
        object.finalizers().iter().map(String::as_str).filter(|finalizer| *finalizer != names::HANDOVER);
    let finalizers: Vec<&str> = others.chain(on.then_some(names::HANDOVER)).collect();
    let patch = Patch::Merge(
        json!({"metadata": {"resourceVersion": object.resource_version(), "finalizers": finalizers}}),
    );
    let (name, api) =
        (object.name_any(), api(context, &object.namespace().unwrap_or_default(), ObjectKind::EtcdCluster));
    let parameters = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    write(
        context,
        "change the finalizers of",
        format!("EtcdCluster {name}"),
        api.patch(&name, &parameters, &patch),
    )
    .await
    .map(drop)
}
