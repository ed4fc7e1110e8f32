//! What is watched for EtcdClusters.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{ConfigMap, Node, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::watcher;
use quorate_api::{EtcdCluster, EtcdMemberReplacement};
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::member_pod::MemberPod;

use crate::change::{Change, Key, Watches};
use crate::context::Context;
use crate::scope::Scope;
use crate::watch::{EventKind, change_for_owner, children, objects};

/// Watches EtcdClusters, and what belongs to them.
pub(super) fn watch_clusters(scope: &Scope, context: &Arc<Context>) -> Watches<EtcdCluster> {
    let client = &context.client;
    let context = context.clone();
    // Whole Pods, because the last event of one has the guard's last report.
    let members = watcher::Config::default().labels(names::CLUSTER);
    let watches =
        objects(scope, client).and("Pod", scope.api::<Pod>(client), members, move |pod, event_kind| {
            context.memory.note_end(pod);
            let change = change_for_owner::<EtcdCluster>("Pod", pod)?;
            if event_kind == EventKind::Listed && MemberPod::of(pod, context.now()).ready {
                return None;
            }
            Some(change)
        });
    let watches = children::<_, PersistentVolumeClaim>(watches, scope, client);
    let watches = children::<_, Service>(watches, scope, client);
    let watches = children::<_, ConfigMap>(watches, scope, client);
    let watches = children::<_, PodDisruptionBudget>(watches, scope, client);
    let replacements = scope.untyped(client, &ApiResource::erase::<EtcdMemberReplacement>(&()));
    watches
        .and(
            ObjectKind::EtcdMemberReplacement.name(),
            replacements,
            watcher::Config::default(),
            change_for_replacement,
        )
        .and_shared::<Node>(&Scope::All, client)
}

/// The change for the cluster that a replacement names. The spec is not parsed, so an invalid replacement does not hide others.
fn change_for_replacement(replacement: &DynamicObject, event_kind: EventKind) -> Option<Change> {
    if event_kind == EventKind::Listed && replacement.data.pointer("/status/finishedAt").is_some() {
        return None;
    }
    let name = replacement.data.pointer("/spec/clusterRef/name")?.as_str()?.to_owned();
    let owner = Key { namespace: replacement.namespace()?, name };
    Some(Change::Child { kind: ObjectKind::EtcdMemberReplacement.to_string(), owner })
}
