//! Reads and writes for the order of an EtcdRestore (`quorate_plan::desired::restore_order`).

use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use quorate_api::EtcdCluster;
use quorate_api::restore::RestorePhase;
use quorate_plan::desired::restore_order::RestoreOrder;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use serde::Deserialize;
use serde_json::json;

use crate::context::Context;
use crate::failure::{ApplyError, ObserveError, Verb};
use crate::read::read;
use crate::write::{dynamic_api, write};

/// Whether the cluster has an order whose EtcdRestore has ended or is gone. A missing CRD or RBAC permission counts as gone.
pub(crate) async fn has_orphaned_order(
    context: &Context,
    cluster: &EtcdCluster,
) -> Result<bool, ObserveError> {
    let Some(RestoreOrder { name, uid, .. }) = RestoreOrder::on(cluster) else { return Ok(false) };
    let restores = dynamic_api(context, &cluster.namespace().unwrap_or_default(), ObjectKind::EtcdRestore);
    let found = match read(&format!("EtcdRestore {name}"), restores.get(&name)).await {
        Err(error) if error.is_missing() || error.is_forbidden() => return Ok(true),
        // A name that no object can have must not stop the work on the cluster.
        Err(ObserveError::Read { source: kube::Error::BuildRequest(_), .. }) => return Ok(true),
        found => found?,
    };
    let phase = found.data.pointer("/status/phase").and_then(|phase| RestorePhase::deserialize(phase).ok());
    let is_gone = found.uid() != Some(uid) || found.metadata.deletion_timestamp.is_some();
    Ok(is_gone || phase.is_none_or(RestorePhase::is_over))
}

/// Writes or removes the order, unless the cluster has changed since it was read.
pub(crate) async fn put_order(
    context: &Context,
    cluster: &EtcdCluster,
    order: Option<&RestoreOrder>,
) -> Result<(), ApplyError> {
    let name = cluster.name_any();
    let order = order.map(|order| json!(order).to_string());
    let patch = Patch::Merge(json!({"metadata": {
        "resourceVersion": cluster.resource_version(),
        "annotations": {names::RESTORE_ORDER: order},
    }}));
    let parameters = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let clusters = dynamic_api(context, &cluster.namespace().unwrap_or_default(), ObjectKind::EtcdCluster);
    write(context, Verb::Annotate, format!("EtcdCluster {name}"), clusters.patch(&name, &parameters, &patch))
        .await
        .map(drop)
}
