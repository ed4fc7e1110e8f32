//! Reads Kubernetes, and asks the agent for its status. Nothing is written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, ResourceExt};
use quorate_api::EtcdCluster;
use quorate_api::mirror::{EtcdMirror, MirrorSite};
use quorate_api::reference::SecretRef;
use quorate_plan::json;
use quorate_plan::kind::ObjectKind;
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::{
    AgentPod, Cluster, ClusterSeen, Fields, MirrorOutline, Observed, consents, is_agent,
};
use quorate_plan::mirror::root;
use quorate_plan::names;
use quorate_report::mirror::status::AgentStatus;
use serde_json::Value;

use super::probe::probe;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{Child, read, read_child};

/// Reads everything once, except for the other mirrors.
pub async fn observe(
    context: &Context,
    desired: &Desired,
    others: Vec<Arc<MirrorOutline>>,
) -> Result<Observed, ObserveError> {
    let (clusters, secrets, children, pods) = tokio::try_join!(
        read_clusters(context, desired),
        read_secrets(context, desired),
        read_children(context, desired),
        read_pods(context, desired),
    )?;
    let answer = ask_agent(&pods).await;
    Ok(Observed { clusters, secrets, children, pods, answer, others, now: context.now() })
}

/// Asks the running Pod for its status. Any second Pod is terminating.
async fn ask_agent(pods: &BTreeMap<String, AgentPod>) -> Option<Result<AgentStatus, String>> {
    let pod = pods.values().find(|pod| pod.running)?;
    Some(probe(pod.ip.as_ref()?).await)
}

async fn read_clusters(
    context: &Context,
    desired: &Desired,
) -> Result<BTreeMap<String, ClusterSeen>, ObserveError> {
    let mut seen = BTreeMap::new();
    for site in &desired.sites {
        if site.cluster_ref.is_some() {
            seen.insert(site.name.clone(), read_cluster(context, desired, site).await?);
        }
    }
    Ok(seen)
}

async fn read_cluster(
    context: &Context,
    desired: &Desired,
    site: &MirrorSite,
) -> Result<ClusterSeen, ObserveError> {
    let reference = site.cluster_ref.clone().unwrap_or_default();
    let namespace = reference.namespace.unwrap_or_else(|| desired.namespace.clone());
    let api: Api<EtcdCluster> = Api::namespaced(context.client.clone(), &namespace);
    let found =
        read(&format!("EtcdCluster {namespace}/{}", reference.name), api.get_opt(&reference.name)).await;
    let found = match found {
        Ok(found) => found,
        Err(ObserveError::Read { source: kube::Error::Api(status), .. }) if status.code == 403 => {
            return Ok(ClusterSeen::Forbidden(status.message.clone()));
        }
        Err(error) => return Err(error),
    };
    let Some(object) = found.filter(|object| object.metadata.deletion_timestamp.is_none()) else {
        return Ok(ClusterSeen::Missing);
    };
    if !consents(&object, &desired.namespace) {
        return Ok(ClusterSeen::NoConsent);
    }
    let Some(mut cluster) = Cluster::of(&object) else { return Ok(ClusterSeen::Forming) };
    if let Some((name, fields)) = &mut cluster.client {
        *fields = read_secret(context, &namespace, name).await?;
    }
    Ok(ClusterSeen::Formed(cluster))
}

async fn read_secret(context: &Context, namespace: &str, name: &str) -> Result<Option<Fields>, ObserveError> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let found = read(&format!("Secret {namespace}/{name}"), api.get_opt(name)).await?;
    Ok(found.map(Fields::of))
}

/// Reads the Secrets that the spec names or implies.
async fn read_secrets(
    context: &Context,
    desired: &Desired,
) -> Result<BTreeMap<String, Fields>, ObserveError> {
    let roots: Vec<_> = desired.sites.iter().filter_map(|site| root::access(desired, site)).collect();
    let external = desired.sites.iter().filter_map(|site| site.external.as_ref());
    let of_sites = external.flat_map(|site| [site.tls_secret_ref.as_ref(), site.auth_secret_ref.as_ref()]);
    let of_roots =
        roots.iter().flat_map(|root| [root.tls_secret_ref.as_ref(), root.auth_secret_ref.as_ref()]);
    let of_clients = desired.sites.iter().filter_map(|site| site.external.as_ref()?.client_secret.as_ref());
    let names: BTreeSet<&String> =
        of_sites.chain(of_roots).flatten().map(|SecretRef { name }| name).chain(of_clients).collect();
    let mut found = BTreeMap::new();
    for name in names {
        let fields = read_secret(context, &desired.namespace, name).await?;
        found.extend(fields.map(|fields| (name.clone(), fields)));
    }
    Ok(found)
}

type Children = BTreeMap<(ObjectKind, String), Value>;

async fn read_children(context: &Context, desired: &Desired) -> Result<Children, ObserveError> {
    let agent = names::agent(&desired.name);
    let active = names::active(&desired.name);
    let namespace = &desired.namespace;
    let found = tokio::try_join!(
        read_child::<Deployment>(context, namespace, ObjectKind::Deployment, agent.clone()),
        read_child::<ConfigMap>(context, namespace, ObjectKind::ConfigMap, agent),
        read_child::<ConfigMap>(context, namespace, ObjectKind::ConfigMap, active.clone()),
        read_child::<Secret>(context, namespace, ObjectKind::Secret, active),
    )?;
    let mut found: Vec<Child> = [found.0, found.1, found.2, found.3].into_iter().flatten().collect();
    for site in desired.sites.iter().filter(|site| is_elsewhere(desired, site)) {
        let copy = names::site_secret(&desired.name, &site.name);
        found.extend(read_child::<Secret>(context, namespace, ObjectKind::Secret, copy).await?);
    }
    Ok(found.into_iter().map(|(key, _, object)| (key, object)).collect())
}

/// Whether the site's Secret is in another namespace, and is copied to this one.
fn is_elsewhere(desired: &Desired, site: &MirrorSite) -> bool {
    let namespace = site.cluster_ref.as_ref().and_then(|cluster| cluster.namespace.as_ref());
    namespace.is_some_and(|namespace| *namespace != desired.namespace)
}

async fn read_pods(context: &Context, desired: &Desired) -> Result<BTreeMap<String, AgentPod>, ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let selector = ListParams::default().labels(&format!("{}={}", names::MIRROR_UID, desired.uid));
    let list = read("Pods", api.list(&selector)).await?;
    let agents = list.items.iter().filter(|pod| is_agent(pod, &names::agent(&desired.name)));
    Ok(agents.map(|pod| (pod.name_any(), AgentPod::of(pod))).collect())
}

/// Reads the EtcdMirrors of the namespace `scope`, or of all.
pub async fn mirrors(context: &Context, scope: Option<&str>) -> Result<Vec<EtcdMirror>, ObserveError> {
    let resource = ApiResource::erase::<EtcdMirror>(&());
    let api: Api<DynamicObject> = match scope {
        None => Api::all_with(context.client.clone(), &resource),
        Some(namespace) => Api::namespaced_with(context.client.clone(), namespace, &resource),
    };
    let list = read("EtcdMirrors", api.list(&ListParams::default())).await?;
    // An object that was stored under another version of the CRD is skipped, and does not hide the others.
    Ok(list.items.iter().filter_map(|object| json::parse(object).ok()).collect())
}
