//! Saves a snapshot, verifies it against another member, and deletes outdated ones.

use std::cell::Cell;
use std::time::Duration;

use etcd_client::Client;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use quorate_client::error::chain;
use quorate_client::reached::Reached;
use quorate_etcd::ClusterId;
use quorate_report::backup::manifest::{Manifest, Parent, Restored, Window, beside};
use quorate_report::counted;
use serde_json::json;
use tempfile::NamedTempFile;

use super::error::{JobError, failure_of};
use super::location::Location;
use super::recoverable::{Obstacle, find_obstacle};
use super::source::{Source, choose_source, read_with_quorum};
use super::space::{Space, is_storage_full};
use super::verify::{Verification, verify_snapshot};
use crate::catalog::Catalog;
use crate::inspect::{Snapshot, Sum, examine};
use crate::retention::{Outdated, Retention};
use crate::save::{SaveError, save};
use crate::series::Series;
use crate::store::{MAX_CONCURRENT_FILES, StoreError};
use crate::timeline::Timeline;

/// The most windows in a report, and the most characters of an error in it. Kubernetes keeps 4 KiB of a report.
const MAX_REPORTED_WINDOWS: usize = 10;
const MAX_REPORTED_ERROR_CHARS: usize = 400;
/// Names have whole seconds. A command that finds its name taken by another one saves again, at most this many times in all.
const MAX_ATTEMPTS: usize = 3;

/// How the files of a cluster are named and written.
pub struct Settings {
    pub cluster: String,
    pub namespace: Option<String>,
    pub schedule: Option<String>,
    pub compress: bool,
    /// The last restore of the cluster, which manifests record as the parent of its timeline.
    pub restored: Option<Restored>,
    /// The members have different data, and it is not decided whose are right.
    pub tie: bool,
    pub report: fn(Event<'_>),
}

/// What has happened while a job runs.
pub enum Event<'a> {
    Saved {
        file: String,
        member: &'a str,
        manifest: &'a Manifest,
    },
    Deleted(String),
    NotDeleted(JobError),
    /// Old files that cannot be read.
    Unreadable(String),
    Following {
        member: &'a str,
        revision: i64,
        encrypts: bool,
    },
}

pub struct SaveJob<'a> {
    pub members: &'a Reached,
    pub place: &'a Location,
    pub settings: &'a Settings,
    pub retention: Option<Retention>,
    pub lasting: bool,
}

impl Settings {
    /// The files of a cluster ID.
    pub(super) fn series(&self, id: ClusterId) -> Series {
        Series::new(&self.cluster, id).of_schedule(self.schedule.as_deref()).compressed(self.compress)
    }

    fn parent(&self, id: ClusterId) -> Option<Parent> {
        let restored = self.restored.as_ref().filter(|restored| restored.cluster_id == id.to_string())?;
        Some(restored.parent.clone())
    }
}

impl SaveJob<'_> {
    /// Saves a snapshot, and deletes outdated ones if it is verified. Returns its series and its manifest.
    pub async fn run(&self) -> Result<(Series, Manifest), JobError> {
        let (series, mut manifest) = self.save().await?;
        if manifest.proven
            && let Some(retention) = self.retention()
        {
            let deleted = async {
                self.delete_outdated(
                    &mut self.place.catalog_of(&series).await?,
                    &series,
                    retention,
                    Some(&manifest.file),
                )
                .await
            };
            if let Err(error) = deleted.await {
                manifest.not_deleted = Some(shorten_message(&chain(&error)));
                (self.settings.report)(Event::NotDeleted(error));
            }
        }
        Ok((series, manifest))
    }

    /// Adds to a report what can be restored now, and for a schedule whether a new cluster could start from it.
    pub async fn assess(&self, series: &Series, manifest: &mut Manifest) {
        let store = &self.place.store;
        // Credentials may be for writing only.
        let mut catalog = self.place.catalog_of(series).await.unwrap_or_default();
        manifest.windows = self.windows(&mut catalog, series).await;
        manifest.unreadable = catalog.describe_unread().as_deref().map(shorten_message);
        let own = if manifest.proven && series.schedule().is_some() {
            catalog.timeline(series.begin())
        } else {
            None
        };
        let obstacle = match own {
            _ if store.has_wrong_key() => Some(Obstacle::WrongKey),
            Some(own) => find_obstacle(store, &catalog, own).await,
            None => None,
        };
        manifest.not_recoverable = obstacle.map(|obstacle| shorten_message(&obstacle.to_string()));
    }

    /// How many backups of the present size the store can keep, if it is a directory.
    pub async fn fitting_backups(&self, series: &Series) -> Option<u64> {
        Some(Space::read(&self.place.store, series).await?.fitting_backups())
    }

    /// The last ranges of revisions that can be restored from stored changes. Empty if the change files cannot be listed.
    async fn windows(&self, catalog: &mut Catalog, series: &Series) -> Vec<Window> {
        let unrecorded =
            |one: &Timeline| (one.begin() == series.begin()).then(|| (one.unrecorded_after(), i64::MAX));
        let is_listed = catalog.add_changes(&self.place.store, unrecorded).await.is_ok();
        if !is_listed {
            return Vec::new();
        }
        let mut windows = catalog.timeline(series.begin()).map_or_default(Timeline::windows);
        windows.split_off(windows.len().saturating_sub(MAX_REPORTED_WINDOWS))
    }

    /// The retention rules; `None` while the members' data differ, so that nothing is deleted then.
    fn retention(&self) -> Option<Retention> {
        if self.members.differ { None } else { self.retention }
    }

    async fn save(&self) -> Result<(Series, Manifest), JobError> {
        for _ in 0..MAX_ATTEMPTS {
            let mut source = choose_source(self.members).await?;
            let id = ClusterId(
                source.client.status().await?.header().map_or(0, etcd_client::ResponseHeader::cluster_id),
            );
            let series = self.settings.series(id);
            match self.save_from(source, id, &series).await {
                Ok(Some(manifest)) => return Ok((series, manifest)),
                Ok(None) => {}
                Err(error) if is_storage_full(&error) => return Err(self.with_remedy(error, &series).await),
                Err(error) => return Err(error),
            }
        }
        Err(JobError::Refused(
            "other commands keep saving snapshots of the same second: try again".to_owned(),
        ))
    }

    /// Adds to the error how many backups fit, if it is the store that is full, and not the temporary directory.
    async fn with_remedy(&self, error: JobError, series: &Series) -> JobError {
        let space = Space::read(&self.place.store, series).await.filter(|space| !space.fits_another());
        let what = match space.map(Space::fitting_backups) {
            None => return error,
            Some(0) => "the volume has no space for two backups: expand it".to_owned(),
            Some(fitting) => format!(
                "the volume can keep only {}: expand it, or set keep to {fitting}",
                counted(fitting, "backup")
            ),
        };
        failure_of(what)(error)
    }

    /// Saves one member's snapshot. `None` if another command has taken the name meanwhile.
    async fn save_from(
        &self,
        source: Source,
        id: ClusterId,
        series: &Series,
    ) -> Result<Option<Manifest>, JobError> {
        let Source { member, mut client, has_quorum } = source;
        let Self { members, place, settings, lasting, .. } = *self;
        let mut catalog = self.make_space(series).await?;
        let windows = self.windows(&mut catalog, series).await;
        let began = catalog.timeline(series.begin()).and_then(Timeline::began);
        // The time is taken before the read, so that the snapshot has all that was written until then.
        let now = Timestamp::now();
        if has_quorum {
            // The address may be a Service, so this member may lag behind the one that has reported its state.
            read_with_quorum(&mut client, &member).await?;
        }
        let (temp_file, sum, reached) = download_snapshot(&mut client, &member, place).await?;
        let snapshot = examine(temp_file.path(), sum)
            .map_err(failure_of(format!("what {member} has sent cannot be used")))?;
        let tie = settings.tie || members.is_tie;
        let verification = if tie {
            // A member with the same data may only be a copy of this one.
            Verification::Unknown("The members' data differ, so it may have the wrong ones.".to_owned())
        } else if has_quorum {
            verify_snapshot(members, &mut client, &member, &snapshot).await?
        } else {
            Verification::Unknown(
                "No member reads with quorum, so the last writes may be missing.".to_owned(),
            )
        };
        let (proven, explanation) = match verification {
            Verification::Good(explanation) => (true, explanation),
            Verification::Unknown(explanation) => (false, explanation),
            Verification::Bad(explanation) => {
                let what = format!(
                    "the snapshot of {member} was thrown away: {explanation}. `quorate health` compares all members, and \
                 `kubectl quorate status` says what is done about it"
                );
                return Err(JobError::Refused(what));
            }
        };
        let Snapshot { contents, bytes, .. } = &snapshot;
        let file = place.name.clone().unwrap_or_else(|| series.next(now, proven, lasting));
        if place.name.is_none() && place.store.has(&file).await {
            return Ok(None);
        }
        let manifest = Manifest {
            file,
            revision: contents.revision,
            keys: contents.keys(),
            bytes: *bytes,
            proof: explanation,
            proven,
            encrypted: Some(place.store.encrypts()),
            corrupt_alarm: Some(snapshot.metadata.corrupt_alarm),
            tie,
            reached,
            timeline_began: began,
            parent: settings.parent(id),
            namespace: settings.namespace.clone(),
            windows,
            ..Manifest::default()
        };
        // The snapshot holds the unencrypted file open.
        drop(snapshot);
        store_snapshot(place, temp_file, &manifest).await?;
        (settings.report)(Event::Saved {
            file: place.store.place(&manifest.file),
            member: &member,
            manifest: &manifest,
        });
        Ok(Some(manifest))
    }

    /// Deletes what is outdated already, so that a full volume has space. One snapshot more than usual stays, unless the new one
    /// would not fit then. This step also finds an unusable bucket before etcd sends its data. Returns the catalog from before.
    async fn make_space(&self, series: &Series) -> Result<Catalog, JobError> {
        if self.place.name.is_some() {
            return Ok(Catalog::default());
        }
        let mut catalog = match self.place.catalog_of(series).await {
            Ok(catalog) => catalog,
            // Credentials may be for writing only.
            Err(error) if matches!(error, StoreError::Denied { .. }) || self.retention().is_none() => {
                Catalog::default()
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(why) = catalog.describe_unread() {
            (self.settings.report)(Event::Unreadable(why));
        }
        if let Some(retention) = self.retention() {
            let is_full =
                Space::read(&self.place.store, series).await.is_some_and(|space| !space.fits_another());
            let retention = Retention { count: retention.count + usize::from(!is_full), ..retention };
            if let Err(error) = self.delete_outdated(&mut catalog, series, retention, None).await {
                (self.settings.report)(Event::NotDeleted(error));
            }
        }
        let timeline = catalog.timeline(series.begin());
        // Names have whole seconds, so a second snapshot within one second waits for the next.
        if timeline
            .and_then(|timeline| timeline.backups.last())
            .is_some_and(|last| last.made / 1000 == Timestamp::now().as_second())
        {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(catalog)
    }

    /// Deletes the outdated files. A file that cannot be deleted does not stop the others, and the first error is returned.
    async fn delete_outdated(
        &self,
        catalog: &mut Catalog,
        series: &Series,
        retention: Retention,
        new: Option<&str>,
    ) -> Result<(), JobError> {
        let store = &self.place.store;
        let mut result = Ok(());
        let until = retention.outdated(catalog, series, new).changes_until;
        catalog.add_changes(store, |timeline| Some((0, *until.get(&timeline.id)?))).await?;
        let Outdated { snapshots, others, .. } = retention.outdated(catalog, series, new);
        for name in snapshots {
            let deleted = async {
                store.delete(&name).await?;
                store.delete(&beside(&name)).await?;
                (self.settings.report)(Event::Deleted(store.place(&name)));
                Ok::<_, StoreError>(())
            };
            result = result.and(deleted.await);
        }
        // If a snapshot could not be deleted, no change file is: that snapshot may need them.
        result?;
        let deleted = stream::iter(others.iter().chain(&catalog.abandoned)).map(|name| store.delete(name));
        Ok(deleted.buffered(MAX_CONCURRENT_FILES).fold(Ok(()), async |first, next| first.and(next)).await?)
    }
}

fn shorten_message(message: &str) -> String {
    message.chars().take(MAX_REPORTED_ERROR_CHARS).collect()
}

/// Puts the snapshot and its manifest into the store. An unverified snapshot replaces no file, since that file may be better.
async fn store_snapshot(
    place: &Location,
    temp_file: NamedTempFile,
    manifest: &Manifest,
) -> Result<(), JobError> {
    match place.store.commit(temp_file, &manifest.file, manifest.proven, (place.progress)("written")).await {
        Err(StoreError::Exists(file)) => {
            let what = format!(
                "{file} exists, and is not replaced by a snapshot that is not verified. {}",
                manifest.proof
            );
            return Err(JobError::Refused(what));
        }
        done => done?,
    }
    if place.name.is_some() {
        return Ok(());
    }
    Ok(place.store.write(&beside(&manifest.file), json!(manifest).to_string().as_bytes()).await?)
}

/// Saves the snapshot in a temporary file, which is deleted if this command fails. Only this user can read the file, since it has
/// all keys. Also returns the checksum, and when the first bytes came.
async fn download_snapshot(
    client: &mut Client,
    member: &str,
    place: &Location,
) -> Result<(NamedTempFile, Sum, Option<i64>), JobError> {
    let mut temp_file = place.store.begin()?;
    let progress = (place.progress)("saved");
    let first_bytes_at = Cell::new(None);
    let on_progress = |written, missing| {
        first_bytes_at.set(first_bytes_at.get().or_else(|| Some(Timestamp::now().as_millisecond())));
        progress(written, written + missing);
    };
    match save(client, temp_file.as_file_mut(), on_progress).await {
        Ok(sum) => Ok((temp_file, sum, first_bytes_at.get())),
        Err(error @ SaveError::Silent) => Err(JobError::Late(format!("{member}: {error}"))),
        Err(SaveError::Write(error)) => {
            Err(failure_of(format!("could not write {}", temp_file.path().display()))(error))
        }
        Err(error @ SaveError::Stream(_)) => {
            Err(failure_of(format!("could not save a snapshot of {member}"))(error))
        }
    }
}
