//! What is watched for EtcdClusters.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::controller::Controller;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, ResourceExt};
use quorate_api::{EtcdCluster, EtcdMemberReplacement};
use quorate_plan::names;

use crate::context::Context;
use crate::scope::{Scope, Seen};
use crate::watch::{children, objects, owner};

/// Watches EtcdClusters, and what belongs to them.
pub(super) fn watch(scope: &Scope, context: &Arc<Context>) -> Controller<Seen<EtcdCluster>> {
    let (client, context) = (&context.client, context.clone());
    // Whole Pods, because the last event of one has the guard's last report.
    let members = watcher::Config::default().labels(names::CLUSTER);
    let clusters = objects(scope, client).watches(scope.api::<Pod>(client), members, move |pod| {
        context.memory.note_end(&pod);
        owner(&pod)
    });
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
