//! What is watched for backups: the objects, their Jobs, and the Pods, whose termination messages have the results.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use quorate_api::EtcdCluster;

use crate::change::Watches;
use crate::reconcile::Kind;
use crate::scope::Scope;
use crate::watch::{children, objects};

/// Watches the objects of a kind, and what belongs to them.
pub(super) fn watch_tasks<K: Kind>(scope: &Scope, client: &Client) -> Watches<K> {
    let backups = children::<_, Pod>(objects(scope, client), scope, client);
    let backups = children::<_, Job>(backups, scope, client);
    let backups = children::<_, Deployment>(backups, scope, client);
    children::<_, CronJob>(backups, scope, client).and_shared::<EtcdCluster>(scope, client).on_demand()
}
