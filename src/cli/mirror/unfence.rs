//! `mirror unfence`: lifts a fence whose mirror is gone, and lets its copies of leased keys expire. Both outlive the
//! EtcdMirror, and come back with a backup.

use quorate_mirror::switchover::permissions::give_back;

use super::arguments::{Unfence, mirror_id};
use super::cluster_access::ClusterAccess;
use super::target::expire_copies;
use crate::clusters::read_cluster;
use crate::exit::Exit;
use crate::fences::list_mirrors_with_id;
use crate::problem::Problem;
use crate::terminal;

pub(super) async fn execute(Unfence { cluster, id, connection }: Unfence) -> anyhow::Result<Exit> {
    let id = mirror_id(&id)?;
    let host = connection.open().await?;
    let mirrors = list_mirrors_with_id(&host, &cluster, id.as_str()).await?;
    if !mirrors.is_empty() {
        return Err(Problem::Usage(format!(
            "the fence belongs to the EtcdMirror {mirrors}, which would overwrite what clients write here; switch to this \
             site, or give up the other one"
        ))
        .into());
    }
    // The operator may not have seen the fence's auth yet, and would then take it for a user's.
    let turns_auth_off = !read_cluster(&host, &cluster).await?.wants_auth();
    let cluster_access = ClusterAccess::open(&connection, &cluster).await?;
    let root = &cluster_access.root;
    terminal::print(&if give_back(root, &id, turns_auth_off).await? {
        format!("the writers of {cluster} have their permissions again\n")
    } else {
        format!("{cluster} has no fence of the mirror {:?}\n", id.as_str())
    })?;
    expire_copies(root, &id).await
}
