//! What is watched for EtcdMirrors.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::Client;
use quorate_api::EtcdMirror;

use crate::change::Watches;
use crate::scope::Scope;
use crate::watch::{children, objects};

/// Watches EtcdMirrors, and what belongs to them. Agents and EtcdClusters are polled every few seconds anyway. The watches
/// are for changes that need an answer at once: an edit, and an agent that starts or ends.
pub(super) fn watch_mirrors(scope: &Scope, client: &Client) -> Watches<EtcdMirror> {
    let mirrors = children::<_, Pod>(objects(scope, client), scope, client);
    let mirrors = children::<_, Deployment>(mirrors, scope, client);
    children::<_, ConfigMap>(mirrors, scope, client).on_demand()
}
