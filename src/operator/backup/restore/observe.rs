//! Reads Kubernetes for an EtcdRestore. Nothing is written, and nothing comes from a cache.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use quorate_api::restore::RestorePhase;
use quorate_api::{EtcdCluster, EtcdRestore};
use quorate_plan::backup::observed::RestoreTestPod;
use quorate_plan::backup::task::Task;
use quorate_plan::desired::restore_order::RestoreOrder;
use quorate_plan::kind::ObjectKind;
use quorate_plan::mirror::observed::mirrors_using;
use quorate_plan::names;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::restore::plan::{Observed, PodCount, is_checked, store_of, test_pod_name};

use crate::backup::references;
use crate::cluster::restore_order::has_orphaned_order;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::mirror::observe::mirrors;
use crate::read::{read, read_child};
use crate::reconcile::Kind;

/// Reads what the phase needs.
pub(super) async fn observe_restore(
    context: &Context,
    restore: &EtcdRestore,
    task: &Task,
    scope: Option<&str>,
) -> Result<Observed, ObserveError> {
    let status = restore.status.clone().unwrap_or_default();
    let check = read_child::<Pod>(context, &task.namespace, ObjectKind::Pod, test_pod_name(task)).await?;
    let check = check.and_then(|(.., found)| RestoreTestPod::of(found, context.now()));
    let mut observed = Observed { check, ..Observed::default() };
    if status.phase.is_some_and(RestorePhase::is_over) {
        return Ok(observed);
    }
    observed.cluster = read_by_name::<EtcdCluster>(context, task, &task.cluster).await?;
    if let Some(cluster) = &observed.cluster
        && !has_orphaned_order(context, cluster).await?
    {
        observed.order = RestoreOrder::on(cluster);
    }
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &task.namespace);
    let selector = ListParams::default().labels(&format!("{}={}", names::CLUSTER, task.cluster));
    if is_checked(restore) {
        let found = read("Pods", pods.list(&selector)).await?.items;
        let found = found.iter().map(ResourceExt::name_any);
        observed.members = found.filter(|name| names::serial(&task.cluster, name).is_some()).collect();
        if observed
            .cluster
            .as_ref()
            .and_then(EtcdCluster::cluster_id)
            .is_some_and(|id| id != restore.spec.gives_up)
        {
            // The mirrors are only reported, so a failed list does not hold up the end.
            let all = mirrors(context, scope).await.unwrap_or_default();
            observed.mirrors = mirrors_using(&all, &task.namespace, &task.cluster);
        }
        return Ok(observed);
    }
    if restore.spec.from.survivor.is_some() {
        observed.pods =
            Some(count_pods(&task.cluster, &read("Pods", pods.list(&selector)).await?.items, context.now()));
    }
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &task.namespace);
    let claims = read("volumes", claims.list(&selector)).await?.items;
    let deleted = claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_some());
    observed.deleted_volumes = deleted.map(ResourceExt::name_any).collect();
    let uid = observed.cluster.as_ref().and_then(ResourceExt::uid);
    let own = claims.iter().filter(|claim| claim.labels().get(names::CLUSTER_UID) == uid.as_ref());
    observed.volumes = own.map(ResourceExt::name_any).collect();
    if let Some(source) = &restore.spec.from.backup_ref {
        observed.backup = read_by_name(context, task, &source.name).await?;
    }
    if let Some(source) = &restore.spec.from.schedule_ref {
        observed.schedule = read_by_name(context, task, &source.name).await?;
    }
    if observed.check.as_ref().is_some_and(|check| check.pod.phase == "Pending")
        && let Some(store) = store_of(restore, &observed)
    {
        observed.missing = references::read_references(context, &task.namespace, &store).await?.missing;
    }
    Ok(observed)
}

fn count_pods(cluster: &str, pods: &[Pod], now: jiff::Timestamp) -> PodCount {
    let members = pods.iter().filter(|pod| names::serial(cluster, &pod.name_any()).is_some());
    let members: Vec<MemberPod> = members.map(|pod| MemberPod::of(pod, now)).collect();
    PodCount {
        running: members.iter().filter(|pod| pod.running).count(),
        ready: members.iter().filter(|pod| pod.ready && !pod.deleting).count(),
    }
}

async fn read_by_name<K: Kind>(
    context: &Context,
    task: &Task,
    name: &str,
) -> Result<Option<K>, ObserveError> {
    let api: Api<K> = Api::namespaced(context.client.clone(), &task.namespace);
    read(&format!("{} {name}", K::kind(&())), api.get_opt(name)).await
}
