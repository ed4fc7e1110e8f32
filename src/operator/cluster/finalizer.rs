//! Keeps a deleted EtcdCluster until its members have left the guests' member list.

use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::names;

use crate::context::Context;
use crate::failure::ApplyError;
use crate::write::set_finalizer;

pub(super) fn is_set(object: &EtcdCluster) -> bool {
    object.finalizers().iter().any(|finalizer| finalizer == names::HANDOVER)
}

/// Whether the object should have the finalizer. One that was deleted during a handover keeps it as long as it has members, even if the
/// guests leave meanwhile: its members then have the only data.
pub(super) fn is_needed(object: &EtcdCluster) -> bool {
    if object.spec.handover.is_none() {
        return false;
    }
    let Some(status) = object.status.as_ref() else {
        return false;
    };
    match object.metadata.deletion_timestamp {
        None => status.handover.is_some(),
        Some(_) => is_set(object) && !status.members.is_empty(),
    }
}

pub(super) async fn set_or_remove(
    context: &Context,
    object: &EtcdCluster,
    on: bool,
) -> Result<(), ApplyError> {
    set_finalizer(context, &mut object.clone(), names::HANDOVER, on).await
}
