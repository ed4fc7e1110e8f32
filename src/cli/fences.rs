//! Finds the EtcdMirrors to which the fences and the holding leases of a cluster belong.

use quorate_api::EtcdMirror;
use quorate_client::error::error_message;
use quorate_client::reached::Reached;
use quorate_mirror::release::{AbandonedCopies, abandoned_copies};
use quorate_mirror::switchover::fenced_keys::fenced_by;
use quorate_plan::mirror::observed::mirrors_using;

use crate::connect::Host;
use crate::problem::Problem;

/// The EtcdMirrors of all namespaces if the user may list them, else those of the chosen one.
pub(crate) async fn list_mirrors(host: &Host) -> Result<Vec<EtcdMirror>, Problem> {
    match host.objects_in::<EtcdMirror>(None).labelled("").await {
        Err(Problem::Forbidden(_)) => host.objects().labelled("").await,
        all => all,
    }
}

/// The names of the EtcdMirrors that have this ID and the cluster as a site, for a message; empty if there is none.
pub(crate) async fn list_mirrors_with_id(host: &Host, cluster: &str, id: &str) -> Result<String, Problem> {
    let mut mirrors = list_mirrors(host).await?;
    mirrors.retain(|mirror| mirror.spec.id == id);
    Ok(mirrors_using(&mirrors, &host.namespace, cluster))
}

/// Reads the fences from a member, and returns the IDs of those for which no EtcdMirror is found.
pub(crate) async fn read_orphaned_fences(
    host: &Host,
    cluster: &str,
    members: &Reached,
) -> anyhow::Result<Vec<String>> {
    let Ok((_, address)) = members.best() else { return Ok(Vec::new()) };
    let client = members.dialer.connect(address).await?;
    Ok(find_orphaned_fences(host, cluster, &fenced_by(&client).await?).await?)
}

/// The copies of leased keys whose mirror has no running agent. For an EtcdCluster, only those that also have no EtcdMirror.
pub(crate) async fn read_abandoned_copies(
    cluster: Option<(&Host, &str)>,
    members: &Reached,
) -> anyhow::Result<Vec<AbandonedCopies>> {
    let Ok((_, address)) = members.best() else { return Ok(Vec::new()) };
    let client = members.dialer.connect(address).await?;
    let mut found =
        abandoned_copies(&client).await.map_err(|error| anyhow::anyhow!(error_message(&error)))?;
    if let Some((host, cluster)) = cluster {
        let ids: Vec<String> = found.iter().map(|copies| copies.id.clone()).collect();
        let orphans = find_orphaned_fences(host, cluster, &ids).await?;
        found.retain(|copies| orphans.contains(&copies.id));
    }
    Ok(found)
}

/// Returns those of the mirror IDs for which no EtcdMirror with the cluster as a site is found.
pub(crate) async fn find_orphaned_fences(
    host: &Host,
    cluster: &str,
    ids: &[String],
) -> Result<Vec<String>, Problem> {
    let mut orphans = Vec::new();
    for id in ids {
        if list_mirrors_with_id(host, cluster, id).await?.is_empty() {
            orphans.push(id.clone());
        }
    }
    Ok(orphans)
}
