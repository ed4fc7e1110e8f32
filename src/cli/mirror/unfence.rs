//! `mirror unfence`: lifts a fence whose mirror is gone. It outlives the EtcdMirror, and comes back with a backup.

use std::io::Write as _;

use anyhow::Context as _;
use kube::Api;
use kube::api::ListParams;
use quorate_api::EtcdMirror;
use quorate_mirror::client::connect::Access;
use quorate_mirror::switchover::fenced_keys::fenced_by;
use quorate_mirror::switchover::permissions::give_back;
use quorate_operator::mirror::observed::using;
use tempfile::NamedTempFile;

use super::arguments::mirror_id;
use crate::connect::Host;
use crate::problem::{Problem, Request};
use crate::reach::Members;
use crate::{Exit, connect, reach, terminal};

/// Arguments of `unfence`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "NAME")]
    cluster: String,
    /// Name of the mirror inside etcd.
    #[arg(long, value_name = "NAME", default_value = "default")]
    id: String,
    #[command(flatten)]
    connection: connect::Options,
}

pub(super) async fn execute(Arguments { cluster, id, connection }: Arguments) -> anyhow::Result<Exit> {
    let (id, host) = (mirror_id(&id)?, connection.open().await?);
    let mirrors = mirrors(&host, &cluster, id.as_str()).await?;
    if !mirrors.is_empty() {
        return Err(Problem::Usage(format!(
            "the fence belongs to the EtcdMirror {mirrors}, which would overwrite what clients write here; switch to this \
             site, or give up the other one"
        ))
        .into());
    }
    let members = reach::forward(&connection, &cluster).await?;
    let reached = members.best().ok().zip(members.dialer.identity.as_ref());
    let ((_, address), identity) =
        reached.with_context(|| format!("no member of {cluster} answers with quorum and TLS"))?;
    // Only this user can read the files, and they are deleted at the end.
    let file =
        |content: &[u8]| NamedTempFile::new().and_then(|mut file| file.write_all(content).map(|()| file));
    let (authority, certificate, key) =
        (file(&identity.authority)?, file(&identity.certificate)?, file(&identity.key)?);
    let root = Access {
        endpoints: vec![format!("https://{}", address.dial)],
        authority: Some(authority.path().to_owned()),
        certificate: Some((certificate.path().to_owned(), key.path().to_owned())),
        server_name: Some(address.name.clone()),
        user: None,
    };
    terminal::print(&if give_back(&root, &id).await? {
        format!("the writers of {cluster} have their permissions again\n")
    } else {
        format!("{cluster} has no fence of the mirror {:?}\n", id.as_str())
    })?;
    Ok(Exit::Done)
}

/// The EtcdMirrors with this ID that have the cluster as a site: of all namespaces if the user may list them, else of its own.
async fn mirrors(host: &Host, cluster: &str, id: &str) -> Result<String, Problem> {
    let list = async |api: Api<EtcdMirror>, namespace| {
        let request = Request { verb: "list", resource: "etcdmirrors.quorate.dev", name: None, namespace };
        host.call(request, api.list(&ListParams::default())).await
    };
    let mut mirrors = match list(Api::all(host.client.clone()), None).await {
        Err(Problem::Forbidden(_)) => {
            list(Api::namespaced(host.client.clone(), &host.namespace), Some(&host.namespace)).await?.items
        }
        all => all?.items,
    };
    mirrors.retain(|mirror| mirror.spec.id == id);
    Ok(using(&mirrors, &host.namespace, cluster))
}

/// The same as [`orphans`], of the fences that a member has now.
pub(crate) async fn read_orphans(
    host: &Host,
    cluster: &str,
    members: &Members,
) -> anyhow::Result<Vec<String>> {
    let Ok((_, address)) = members.best() else { return Ok(Vec::new()) };
    let client = members.dialer.connect(address).await?;
    Ok(orphans(host, cluster, &fenced_by(&client).await?).await?)
}

/// Of the IDs of mirrors that have fenced an EtcdCluster, those of which no EtcdMirror is found.
pub(crate) async fn orphans(host: &Host, cluster: &str, ids: &[String]) -> Result<Vec<String>, Problem> {
    let mut orphans = Vec::new();
    for id in ids {
        if mirrors(host, cluster, id).await?.is_empty() {
            orphans.push(id.clone());
        }
    }
    Ok(orphans)
}
