//! `mirror unfence`: lifts a fence whose mirror is gone. It outlives the EtcdMirror, and comes back with a backup.

use std::io::Write as _;

use anyhow::Context as _;
use quorate_mirror::client::connect::Access;
use quorate_mirror::switchover::permissions::give_back;
use tempfile::NamedTempFile;

use super::arguments::{Unfence, mirror_id};
use crate::exit::Exit;
use crate::fences::mirrors;
use crate::problem::Problem;
use crate::{reach, terminal};

pub(super) async fn execute(Unfence { cluster, id, connection }: Unfence) -> anyhow::Result<Exit> {
    let (id, host) = (mirror_id(&id)?, connection.open().await?);
    let mirrors = mirrors(&host, &cluster, id.as_str()).await?;
    if !mirrors.is_empty() {
        return Err(Problem::Usage(format!(
            "the fence belongs to the EtcdMirror {mirrors}, which would overwrite what clients write here; switch to this \
             site, or give up the other one"
        ))
        .into());
    }
    let members = reach::forward(&connection.open().await?, &cluster).await?;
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
