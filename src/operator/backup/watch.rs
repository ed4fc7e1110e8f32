//! What is watched for backups: the objects, their Jobs, and the Pods, whose end has the result.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::controller::Controller;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Client, ResourceExt as _};
use quorate_api::EtcdCluster;

use crate::reconcile::Kind;
use crate::scope::{Scope, Seen};
use crate::watch::{children, objects};

/// Watches the objects of a kind, and what belongs to them.
pub(super) fn watch<K: Kind>(scope: &Scope, client: &Client) -> Controller<Seen<K>> {
    let backups = children::<_, Pod>(objects(scope, client), scope, client);
    let backups = children::<_, Job>(backups, scope, client);
    let backups = children::<_, Deployment>(backups, scope, client);
    // A schedule usually has its cluster's name. Others see a hibernation or a restore at their next regular reconcile.
    let known = backups.store();
    let namesake = move |cluster: Seen<EtcdCluster>| {
        Some(ObjectRef::new(&cluster.name_any()).within(&cluster.namespace()?))
            .filter(|name| known.get(name).is_some())
    };
    let backups =
        backups.watches(scope.api::<Seen<EtcdCluster>>(client), watcher::Config::default(), namesake);
    children::<_, CronJob>(backups, scope, client)
}
