//! Reads EtcdClusters, with messages for those that do not exist or cannot be read.

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;
use kube::api::{DynamicObject, ListParams};
use kube::core::ApiResource;
use quorate_api::EtcdCluster;
use quorate_plan::inheritance::Inherited;
use quorate_plan::json;

use crate::connect::{Host, Objects};
use crate::problem::Problem;

/// Plural name and group, in the terms of RBAC.
pub(crate) const RESOURCE: &str = "etcdclusters.quorate.dev";

/// Objects per page. The EtcdClusters of nearly every Kubernetes cluster fit into one.
const OBJECTS_PER_PAGE: u32 = 500;
/// Maximum number of requests, so that a server with an endless list cannot block the command.
const MAX_PAGES: usize = 200;
/// Maximum number of other clusters that are listed if the named one does not exist.
const MAX_SUGGESTIONS: usize = 10;

/// Namespace and name.
pub(crate) type Key = (String, String);

pub(crate) fn key_of(object: &impl ResourceExt) -> Key {
    (object.namespace().unwrap_or_default(), object.name_any())
}

/// Reads EtcdClusters as untyped objects, so that `-o json` also shows the fields of a newer version.
pub(crate) fn untyped_clusters<'a>(host: &'a Host, namespace: Option<&'a str>) -> Objects<'a, DynamicObject> {
    let mut objects = host.untyped(&ApiResource::erase::<EtcdCluster>(&()), namespace);
    RESOURCE.clone_into(&mut objects.resource);
    objects
}

/// Reads one cluster of the chosen namespace.
pub(crate) async fn read_cluster(host: &Host, name: &str) -> anyhow::Result<EtcdCluster> {
    parse_cluster(&read_untyped(host, name).await?)
}

/// Reads one cluster of the chosen namespace as an untyped object.
pub(crate) async fn read_untyped(host: &Host, name: &str) -> anyhow::Result<DynamicObject> {
    match untyped_clusters(host, Some(&host.namespace)).find(name).await? {
        Some(object) => Ok(object),
        None => Err(missing_cluster_problem(host, name).await.into()),
    }
}

/// The metadata that a cluster's objects inherit, as its client Service shows. Empty if the Service cannot be read.
pub(crate) async fn read_inherited(host: &Host, cluster: &EtcdCluster) -> Inherited {
    let service = host.objects::<Service>().find(&cluster.name_any()).await.unwrap_or_default();
    service.map_or_default(|service| Inherited::shared_by(&cluster.metadata, &service.metadata))
}

/// Reads all clusters of a namespace, or of all namespaces.
pub(crate) async fn list_clusters(
    host: &Host,
    namespace: Option<&str>,
) -> Result<Vec<DynamicObject>, Problem> {
    let clusters = untyped_clusters(host, namespace);
    let mut parameters = ListParams::default().limit(OBJECTS_PER_PAGE);
    let mut objects = Vec::new();
    for _ in 0..MAX_PAGES {
        let page = clusters.send("list", None, clusters.api.list(&parameters)).await?;
        objects.extend(page.items);
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(objects),
        }
    }
    Err(Problem::Other(format!(
        "the list of EtcdClusters has not ended after {} objects; choose one namespace with -n",
        objects.len()
    )))
}

pub(crate) fn parse_cluster(object: &DynamicObject) -> anyhow::Result<EtcdCluster> {
    json::parse(object).with_context(|| {
        format!(
            "the EtcdCluster {}/{} cannot be read by this version of kubectl quorate; use the version of the operator",
            object.namespace().unwrap_or_default(),
            object.name_any()
        )
    })
}

/// The error for a cluster that does not exist, with the names of other clusters.
pub(crate) async fn missing_cluster_problem(host: &Host, name: &str) -> Problem {
    // A user who may not list all namespaces gets the clusters of the chosen one. If Quorate is not installed, that is
    // the better error.
    let existing = match list_clusters(host, None).await {
        Ok(objects) => objects,
        Err(problem @ Problem::NotInstalled) => return problem,
        Err(_) => list_clusters(host, Some(&host.namespace)).await.unwrap_or_default(),
    };
    let here = existing.iter().filter(|object| object.namespace().as_ref() == Some(&host.namespace));
    let similar =
        here.map(DynamicObject::name_any).find(|other| strsim::damerau_levenshtein(other, name) <= 2);
    let hint =
        similar.map_or_else(|| suggest_clusters(&existing), |other| format!("; did you mean {other}?"));
    Problem::Other(format!("there is no EtcdCluster {name} in namespace {}{hint}", host.namespace))
}

/// The message for an empty list.
pub(crate) async fn empty_list_message(host: &Host, all_namespaces: bool) -> String {
    if all_namespaces {
        return "There is no EtcdCluster in any namespace.".to_owned();
    }
    let elsewhere = list_clusters(host, None).await.unwrap_or_default();
    format!("There is no EtcdCluster in namespace {}{}.", host.namespace, suggest_clusters(&elsewhere))
}

fn suggest_clusters(objects: &[DynamicObject]) -> String {
    let names: Vec<String> = objects
        .iter()
        .take(MAX_SUGGESTIONS)
        .map(|object| format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any()))
        .collect();
    match objects.len().saturating_sub(MAX_SUGGESTIONS) {
        _ if names.is_empty() => String::new(),
        0 => format!("; other ones: {} (choose with -n NAMESPACE)", names.join(", ")),
        more => format!("; other ones: {} and {more} more (choose with -n NAMESPACE)", names.join(", ")),
    }
}
