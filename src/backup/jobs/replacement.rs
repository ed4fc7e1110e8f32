//! Decides whether a snapshot may replace the file that a user has named.
//!
//! **Invariant:** only an empty file, or an earlier backup of the same cluster, is replaced.

use std::collections::BTreeSet;

use quorate_report::backup::manifest::Manifest;

use super::error::{JobError, failure_of};
use super::location::Location;
use crate::inspect::Snapshot;

const REMEDY: &str = "Name another file or a directory, or delete this one first";

/// The file that has the name already.
pub(super) struct Former {
    path: String,
    /// `None` for an empty file.
    origin: Option<Origin>,
}

/// What identifies the data of a snapshot.
struct Origin {
    members: BTreeSet<Vec<u8>>,
    revision: i64,
}

impl Former {
    /// Reads the named file, if it exists. One that cannot be read may be the only backup of another cluster.
    pub(super) async fn read(place: &Location) -> Result<Option<Self>, JobError> {
        let Some(name) = &place.name else { return Ok(None) };
        let path = place.store.place(name);
        let unknown = format!(
            "it is not known whether {path} exists, so it is not written. Name a directory, or permit reading the file"
        );
        let origin = match place.store.size_of(name).await.map_err(failure_of(unknown))? {
            None => return Ok(None),
            Some(0) => None,
            Some(_) => {
                let unknown =
                    format!("{path} exists, and is not known to be a backup of this cluster. {REMEDY}");
                let Snapshot { metadata, contents, .. } =
                    place.open(name).await.map_err(failure_of(unknown))?;
                Some(Origin { members: metadata.members, revision: contents.revision })
            }
        };
        Ok(Some(Self { path, origin }))
    }

    pub(super) fn check_replacement(&self, new: &Snapshot, manifest: &Manifest) -> Result<(), JobError> {
        let Some(Origin { members, revision }) = &self.origin else { return Ok(()) };
        let why = if members.is_disjoint(&new.metadata.members) {
            "is a backup of another cluster".to_owned()
        } else if *revision > manifest.revision {
            // etcd derives its IDs from its flags, so a cluster that was set up again has the same ones.
            format!("has revision {revision}, but the cluster is only at {}", manifest.revision)
        } else if !manifest.proven {
            format!(
                "is not replaced by a snapshot that is not verified. {}",
                manifest.proof.trim_end_matches('.')
            )
        } else {
            return Ok(());
        };
        Err(JobError::Refused(format!("{} exists, and {why}. {REMEDY}", self.path)))
    }
}
