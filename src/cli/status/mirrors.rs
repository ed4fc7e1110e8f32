//! What `status` and `health` report about the mirrors of clusters.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use quorate_api::condition::STALLED;
use quorate_api::{EtcdCluster, EtcdMirror};
use quorate_plan::mirror::observed::site_of_cluster;

use crate::connect::Host;
use crate::fences::list_mirrors;
use crate::problem::Problem;
use crate::style::strip_control_characters;

/// The EtcdMirrors that this user may list.
pub(crate) async fn read_mirrors(host: &Host) -> Result<Vec<EtcdMirror>, Problem> {
    match list_mirrors(host).await {
        Err(Problem::Forbidden(_) | Problem::NotInstalled) => Ok(Vec::new()),
        listed => listed,
    }
}

/// The name of the mirror's site that is this cluster.
pub(crate) fn site_name<'a>(mirror: &'a EtcdMirror, cluster: &EtcdCluster) -> Option<&'a str> {
    site_of_cluster(mirror, cluster.metadata.namespace.as_deref()?, &cluster.name_any())
}

/// The condition Stalled, if it is true.
pub(crate) fn stalled_condition(mirror: &EtcdMirror) -> Option<&Condition> {
    mirror.status.as_ref()?.conditions.iter().find(|one| one.type_ == STALLED && one.status == "True")
}

/// Whether the cluster leads or follows, if it is a site of the mirror. During a switchover `spec.active` is ahead of the status.
pub(super) fn describe_role(mirror: &EtcdMirror, cluster: &EtcdCluster) -> Option<String> {
    let site = site_name(mirror, cluster)?;
    let other = &mirror.spec.sites.iter().find(|other| other.name != site)?.name;
    let status = mirror.status.as_ref();
    let active = status.and_then(|status| status.source.as_ref()).unwrap_or(&mirror.spec.active);
    let phase = status.and_then(|status| status.phase.as_deref()).unwrap_or("Pending");
    let role = if active == site { "leads" } else { "follows" };
    Some(strip_control_characters(&format!("{site} {role} {other} ({}, {phase})", title(mirror, cluster))))
}

/// Why a mirror of the cluster is stalled.
pub(super) fn describe_problem(mirror: &EtcdMirror, cluster: &EtcdCluster) -> Option<String> {
    site_name(mirror, cluster)?;
    let message = &stalled_condition(mirror)?.message;
    Some(strip_control_characters(&format!("{}: {message}", title(mirror, cluster))))
}

fn title(mirror: &EtcdMirror, cluster: &EtcdCluster) -> String {
    let other_namespace =
        mirror.namespace().filter(|namespace| Some(namespace) != cluster.metadata.namespace.as_ref());
    let namespace = other_namespace.map_or_default(|namespace| namespace + "/");
    format!("EtcdMirror {namespace}{}", mirror.name_any())
}
