//! What is watched for EtcdClusters.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::controller::Controller;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt};
use quorate_api::{EtcdCluster, EtcdMemberReplacement};

use crate::scope::{Scope, Seen};
use crate::watch::{children, objects};

/// Watches EtcdClusters, and what belongs to them.
pub(super) fn watch(scope: &Scope, client: &Client) -> Controller<Seen<EtcdCluster>> {
    let clusters = objects(scope, client);
    let clusters = children::<_, Pod>(clusters, scope, client);
    let clusters = children::<_, PersistentVolumeClaim>(clusters, scope, client);
    let clusters = children::<_, Service>(clusters, scope, client);
    let clusters = children::<_, ConfigMap>(clusters, scope, client);
    let resource = ApiResource::erase::<EtcdMemberReplacement>(&());
    let replacements: Api<DynamicObject> = match scope {
        Scope::All => Api::all_with(client.clone(), &resource),
        Scope::One(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
    };
    clusters.watches_with(replacements, resource, watcher::Config::default(), |replacement| {
        replaced(&replacement)
    })
}

/// The cluster that a replacement belongs to. The spec is not parsed, so an invalid replacement does not hide others.
fn replaced(replacement: &DynamicObject) -> Option<ObjectRef<Seen<EtcdCluster>>> {
    let cluster = replacement.data.pointer("/spec/clusterRef/name")?.as_str()?;
    Some(ObjectRef::new(cluster).within(&replacement.namespace()?))
}
