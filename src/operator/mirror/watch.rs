//! What is watched for EtcdMirrors.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use quorate_api::EtcdMirror;

use super::others::{note_change, note_object};
use crate::change::Watches;
use crate::context::Context;
use crate::scope::Scope;
use crate::watch::{children, inspected_objects};

/// Watches EtcdMirrors, and what belongs to them. Agents and EtcdClusters are polled every few seconds anyway. The watches
/// are for changes that need an answer at once: an edit, and an agent that starts or ends.
pub(super) fn watch_mirrors(scope: &Scope, context: &Context) -> Watches<EtcdMirror> {
    let client = &context.client;
    let outlines = context.mirror_outlines.of(scope.namespace());
    let mirrors = inspected_objects(scope, client, {
        let outlines = outlines.clone();
        move |object, event_kind| note_object(&outlines, object, event_kind)
    });
    let mirrors = mirrors.inspect(move |change| note_change(&outlines, change));
    let mirrors = children::<_, Pod>(mirrors, scope, client);
    let mirrors = children::<_, Deployment>(mirrors, scope, client);
    children::<_, ConfigMap>(mirrors, scope, client).on_demand()
}
