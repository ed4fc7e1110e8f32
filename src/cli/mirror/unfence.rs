//! `mirror unfence`: lifts a fence whose mirror is gone, and lets its copies of leased keys expire. Both outlive the
//! EtcdMirror, and come back with a backup.

use std::io::Write as _;

use anyhow::Context as _;
use quorate_mirror::client::connect::Access;
use quorate_mirror::switchover::permissions::give_back;
use tempfile::NamedTempFile;

use super::arguments::{Unfence, mirror_id};
use super::target::expire_copies;
use crate::exit::Exit;
use crate::fences::list_mirrors_with_id;
use crate::problem::Problem;
use crate::{reach, terminal};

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
    let members = reach::forward_to_members(&connection.open().await?, &cluster).await?;
    let (_, address) = members.best().with_context(|| format!("{cluster} does not answer"))?;
    // Only this user can read the files, and they are deleted at the end.
    let file =
        |content: &[u8]| NamedTempFile::new().and_then(|mut file| file.write_all(content).map(|()| file));
    let files = match &members.dialer.identity {
        Some(identity) => {
            Some([file(&identity.authority)?, file(&identity.certificate)?, file(&identity.key)?])
        }
        None => None,
    };
    let paths = files.as_ref().map(|files| files.each_ref().map(|file| file.path().to_owned()));
    let root = match paths {
        Some([authority, certificate, key]) => Access {
            endpoints: vec![format!("https://{}", address.dial)],
            authority: Some(authority),
            certificate: Some((certificate, key)),
            server_name: Some(address.name.clone()),
            user: None,
        },
        None => Access {
            endpoints: vec![format!("http://{}", address.dial)],
            authority: None,
            certificate: None,
            server_name: None,
            user: None,
        },
    };
    terminal::print(&if give_back(&root, &id).await? {
        format!("the writers of {cluster} have their permissions again\n")
    } else {
        format!("{cluster} has no fence of the mirror {:?}\n", id.as_str())
    })?;
    expire_copies(&root, &id).await
}
