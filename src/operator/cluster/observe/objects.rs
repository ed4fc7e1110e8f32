//! The first stage of an observation: the cluster's objects in Kubernetes.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, ResourceExt};
use quorate_api::EtcdMemberReplacement;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_etcd::address::Address;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_plan::desired::Desired;
use quorate_plan::json;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::member_pod::{MemberPod, spread_restart_requests};
use quorate_plan::observed::member_volume::{Volume, volume_after_edits};
use quorate_plan::observed::objects::Objects;
use quorate_plan::observed::record::Record;
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::ownership::{Holder, holder};
use quorate_plan::tls::credentials::Credentials;
use serde_json::Value;

use super::certificates::read_certificates;
use super::nodes::{read_nodes_of_pods, replacements_without_node};
use super::storage_classes::{find_missing_classes, read_classes_of_volumes};
use crate::cache::Reads;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read, read_child, read_or_use_cache};

/// What Kubernetes has of one cluster. [`quorate_plan::observed::Observed`] describes the fields.
pub(super) struct InKubernetes {
    pub(super) record: Record,
    pub(super) pods: BTreeMap<String, MemberPod>,
    pub(super) addresses: BTreeMap<String, Address>,
    pub(super) volumes: BTreeMap<String, Volume>,
    pub(super) credentials: Credentials,
    pub(super) objects: Objects,
}

/// Reads in two rounds, because the second one depends on the Pods, volumes and replacements.
pub(super) async fn read_objects(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
) -> Result<InKubernetes, ObserveError> {
    let record = Record::of(status);
    let (pods, volumes, (children, mut taken), replacements) = tokio::try_join!(
        read_pods(context, desired),
        read_volumes(context, desired, &record),
        read_children(context, desired),
        read_replacements(context, &desired.namespace, &desired.name)
    )?;
    let replacements: Vec<Replacement> = replacements.iter().map(Replacement::of).collect();
    let canary_pod = if may_have_canary_pod(context, desired, status) {
        read_canary_pod(context, desired).await?
    } else {
        None
    };
    let ((mut credentials, files), volume_classes, missing_classes, replacements_without_node, nodes) = tokio::try_join!(
        read_certificates(context, desired, &record, &volumes),
        read_classes_of_volumes(context, desired, &volumes),
        find_missing_classes(context, desired, &volumes, &replacements),
        replacements_without_node(context, desired, &replacements),
        read_nodes_of_pods(context, desired, &pods)
    )?;

    // All members accept plain text until all have certificates.
    if desired.is_enabling_tls() {
        credentials.operator = None;
    }
    if pods.values().chain(&canary_pod).any(|pod| pod.lacks_guard) {
        context.memory.note_guard_must_be_copied(&desired.namespace);
    }
    for (name, holder) in std::mem::take(&mut credentials.taken) {
        taken.insert((ObjectKind::Secret, name), holder);
    }
    let objects = Objects {
        roll_out: status.and_then(|status| status.roll_out.clone()),
        canary_pod,
        reverted_manifests: find_reverted_manifests(context, desired, &children),
        children,
        taken,
        files,
        missing_storage_class: volume_classes.missing,
        expandable_classes: volume_classes.expandable,
        replacements,
        missing_classes,
        replacements_without_node,
        nodes,
    };
    Ok(InKubernetes {
        addresses: member_addresses(desired, &pods),
        record,
        pods,
        volumes,
        credentials,
        objects,
    })
}

/// Reads the Pods with names of members.
pub(crate) async fn read_pods(
    context: &Context,
    desired: &Desired,
) -> Result<BTreeMap<String, MemberPod>, ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let selector = ListParams::default().labels(&format!("{}={}", names::CLUSTER, desired.name));
    let all = read_or_use_cache(context, "Pod", "", list("Pods", &api, &selector)).await?;
    let now = context.now();
    let members = all.iter().filter(|pod| is_member_name(desired, *pod));
    let mut pods = members.map(|pod| (pod.name_any(), MemberPod::of(pod, now))).collect();
    spread_restart_requests(&mut pods, &all);
    Ok(pods)
}

fn may_have_canary_pod(context: &Context, desired: &Desired, status: Option<&EtcdClusterStatus>) -> bool {
    let is_rolling_out = status.is_some_and(|status| status.roll_out.is_some());
    // An edit may have ended the need for a canary Pod that still exists.
    let is_edited = status.is_some_and(|status| status.observed_generation != Some(desired.generation));
    let is_restoring = desired.spec.start_from.as_ref().is_some_and(|from| from.gives_up.is_some());
    // A delayed reconcile of another operator may have created a canary Pod after the roll-out's end.
    is_rolling_out || is_edited || is_restoring || context.view.reads == Reads::Anew
}

/// Reads the canary Pod, which tests an edited spec.
async fn read_canary_pod(context: &Context, desired: &Desired) -> Result<Option<MemberPod>, ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let name = names::canary_pod(&desired.name);
    // The canary Pod is not watched, so it is never cached.
    let pod = read(&format!("Pod {name}"), api.get_opt(&name)).await?;
    let pod = pod.map(|pod| MemberPod::of(&pod, context.now()));
    let Some(mut pod) = pod.filter(|pod| pod.owner_uid.as_ref() == Some(&desired.uid)) else {
        return Ok(None);
    };
    if pod.running
        && !pod.ready
        && !pod.has_sidecars
        && let Some(ip) = pod.ip.clone()
    {
        pod.ready = context.etcd.is_ready(Address { dial: client_endpoint(&ip), name }).await;
    }
    Ok(Some(pod))
}

/// Reads the volumes with names of members. That includes volumes without the cluster label, which are foreign, but not those of
/// all the other clusters.
async fn read_volumes(
    context: &Context,
    desired: &Desired,
    record: &Record,
) -> Result<BTreeMap<String, Volume>, ObserveError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &desired.namespace);
    let claims = async |what: &str, parameters: ListParams| {
        let request = async {
            let mut claims = list("PersistentVolumeClaims", &api, &parameters).await?;
            claims.retain(|claim| is_member_name(desired, claim));
            Ok::<_, ObserveError>(claims)
        };
        let claims =
            read_or_use_cache(context, ObjectKind::PersistentVolumeClaim.name(), what, request).await?;
        Ok::<BTreeMap<_, _>, ObserveError>(
            claims.into_iter().map(|claim| (claim.name_any(), claim)).collect(),
        )
    };
    let own = format!("{}={}", names::CLUSTER, desired.name);
    let foreign = format!("!{}", names::CLUSTER);
    let with_labels = |selector: &str| ListParams::default().labels(selector);
    let (own, mut found) =
        tokio::try_join!(claims(&own, with_labels(&own)), claims(&foreign, with_labels(&foreign)))?;
    found.extend(own);
    // A volume whose label was changed may be in neither list, and must count neither as gone nor as a free name.
    for name in
        record.member_names(&desired.name).into_iter().chain(context.memory.taken_claims(&desired.uid))
    {
        if !found.contains_key(&name) {
            found
                .extend(claims(&name, ListParams::default().fields(&format!("metadata.name={name}"))).await?);
        }
    }
    Ok(found.into_iter().map(|(name, claim)| (name, volume_after_edits(&claim, desired))).collect())
}

pub(crate) fn is_member_name<K: ResourceExt>(desired: &Desired, object: &K) -> bool {
    names::serial(&desired.name, &object.name_any()).is_some()
}

/// The cluster's objects, and the owners of other objects with the same names.
type Children = (BTreeMap<(ObjectKind, String), Value>, BTreeMap<(ObjectKind, String), Holder>);

async fn read_children(context: &Context, desired: &Desired) -> Result<Children, ObserveError> {
    let namespace = &desired.namespace;
    let found = tokio::try_join!(
        read_child::<Service>(context, namespace, ObjectKind::Service, desired.name.clone()),
        read_child::<Service>(context, namespace, ObjectKind::Service, names::peers(&desired.name)),
        read_child::<PodDisruptionBudget>(
            context,
            namespace,
            ObjectKind::PodDisruptionBudget,
            desired.name.clone()
        ),
        read_child::<ConfigMap>(context, namespace, ObjectKind::ConfigMap, names::connection(&desired.name)),
        async {
            let name = names::revocations_config_map(&desired.name);
            if desired.tls() {
                read_child::<ConfigMap>(context, namespace, ObjectKind::ConfigMap, name).await
            } else {
                Ok(None)
            }
        },
    )?;
    let (mut ours, mut taken) = Children::default();
    for (key, metadata, object) in [found.0, found.1, found.2, found.3, found.4].into_iter().flatten() {
        let holder = holder(&desired.name, &desired.uid, &metadata);
        if holder == Holder::Cluster {
            ours.insert(key, object);
        } else {
            taken.insert(key, holder);
        }
    }
    Ok((ours, taken))
}

/// Finds manifests that were applied without effect to the current version of an object.
fn find_reverted_manifests(
    context: &Context,
    desired: &Desired,
    children: &BTreeMap<(ObjectKind, String), Value>,
) -> BTreeMap<(ObjectKind, String), u64> {
    let known = |(key, object): (&(ObjectKind, String), &Value)| {
        let version = object.pointer("/metadata/resourceVersion")?.as_str()?;
        Some((key.clone(), context.memory.reverted_manifest_hash(&desired.uid, key, version)?))
    };
    children.iter().filter_map(known).collect()
}

/// Reads the EtcdMemberReplacements of a cluster, oldest first.
pub(crate) async fn read_replacements(
    context: &Context,
    namespace: &str,
    cluster: &str,
) -> Result<Vec<EtcdMemberReplacement>, ObserveError> {
    let resource = ApiResource::erase::<EtcdMemberReplacement>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), namespace, &resource);
    let request = async {
        let own = ListParams::default().fields(&format!("spec.clusterRef.name={cluster}"));
        let mut found = match list("EtcdMemberReplacements", &api, &own).await {
            // Kubernetes 1.30 refuses this selector, because its feature gate CustomResourceFieldSelectors is off by default.
            Err(ObserveError::Read { source: kube::Error::Api(status), .. }) if status.code == 400 => {
                list("EtcdMemberReplacements", &api, &ListParams::default()).await?
            }
            found => found?,
        };
        found.retain(|one| one.data.pointer("/spec/clusterRef/name").is_some_and(|name| name == cluster));
        Ok(found)
    };
    let found: Vec<DynamicObject> =
        read_or_use_cache(context, ObjectKind::EtcdMemberReplacement.name(), "", request).await?;
    // An object that was stored under another version of the CRD is skipped, and does not hide the others.
    let typed = |object: DynamicObject| {
        let name = object.name_any();
        let parsed = json::parse::<EtcdMemberReplacement>(&object);
        let warn = |error| tracing::warn!(name, %error, "cannot read an EtcdMemberReplacement; another version of Quorate may have written it");
        parsed.map_err(warn).ok()
    };
    let mut found: Vec<_> = found.into_iter().filter_map(typed).collect();
    found.sort_by_key(|replacement| (replacement.creation_timestamp(), replacement.name_any()));
    Ok(found)
}

fn member_addresses(desired: &Desired, pods: &BTreeMap<String, MemberPod>) -> BTreeMap<String, Address> {
    let address = |name: &String, pod: &MemberPod| {
        let ip = pod.ip.clone()?;
        Some((name.clone(), Address { dial: client_endpoint(&ip), name: desired.address(name) }))
    };
    pods.iter()
        .filter(|(_, pod)| pod.running && pod.owner_uid.as_deref() == Some(desired.uid.as_str()))
        .filter_map(|(name, pod)| address(name, pod))
        .collect()
}

fn client_endpoint(ip: &str) -> String {
    if ip.contains(':') { format!("[{ip}]:{CLIENT_PORT}") } else { format!("{ip}:{CLIENT_PORT}") }
}
