//! Access to an EtcdCluster from a workstation, in the form that the mirror's commands take.

use std::io::Write as _;

use anyhow::Context as _;
use quorate_mirror::client::connect::Access;
use tempfile::NamedTempFile;

use crate::{connect, reach};

/// Root's access through a forwarded port. It works until this value is dropped.
pub(super) struct ClusterAccess {
    pub(super) root: Access,
    _members: reach::Members,
    _files: Option<[NamedTempFile; 3]>,
}

impl ClusterAccess {
    pub(super) async fn open(connection: &connect::Options, cluster: &str) -> anyhow::Result<Self> {
        let members = reach::forward_to_members(&connection.open().await?, cluster).await?;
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
        Ok(Self { root, _members: members, _files: files })
    }
}
