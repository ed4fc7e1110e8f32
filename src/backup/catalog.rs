//! Reads what a store holds, with one listing and the small files.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream};
use quorate_report::backup::manifest;
use quorate_report::backup::manifest::beside;
use serde::de::DeserializeOwned;

use crate::change_log::Piece;
use crate::store::{AT_ONCE, Kept, Store, StoreError};
use crate::timeline::{Backup, Timeline};
use crate::watch_note::WatchNote;

/// A larger manifest or note is none of Quorate's.
const SMALL: u64 = 1 << 20;
/// How the names of other tools' snapshots usually end. Those of k3s and RKE2 have no ending.
const ENDINGS: [&str; 5] = [quorate_report::backup::name::END, ".gz", ".zip", ".zst", ".snapshot"];

/// The content of a store.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The one that was last seen comes last.
    pub timelines: Vec<Timeline>,
    /// Files that may be snapshots of other tools, the newest last.
    pub foreign: Vec<Kept>,
    /// Files that killed commands have left.
    pub abandoned: Vec<String>,
    /// Why a manifest or note could not be read. Without it retention keeps more, but a restore might get an older state.
    pub unread: Option<StoreError>,
}

/// Whether a file's name ends like that of a snapshot.
pub fn looks_like_snapshot(name: &str) -> bool {
    ENDINGS.iter().any(|end| name.ends_with(end))
}

impl Catalog {
    /// Lists the store, and reads the manifests and notes of the clusters whose names are `wanted`.
    pub async fn read(store: &Store, wanted: impl Fn(&str) -> bool) -> Result<Self, StoreError> {
        let files = store.list().await?;
        let mut catalog = Self::of(&files);
        let small: BTreeSet<&str> = files
            .iter()
            .filter(|file| file.name.ends_with(manifest::END) && file.bytes <= SMALL)
            .map(|file| file.name.as_str())
            .collect();
        for timeline in catalog.timelines.iter_mut().filter(|timeline| wanted(&timeline.cluster)) {
            let read = stream::iter(&mut timeline.backups).map(async |backup| {
                json(store, &small, &beside(&backup.file)).await.map(|found| backup.manifest = found)
            });
            let mut results: Vec<_> = read.buffer_unordered(AT_ONCE).collect().await;
            for (name, (_, note)) in &mut timeline.notes {
                results.push(json(store, &small, name).await.map(|found| *note = found.unwrap_or_default()));
            }
            catalog.unread = catalog.unread.or(results.into_iter().find_map(Result::err));
        }
        catalog.timelines.sort_by_cached_key(|timeline| (timeline.last_seen(), timeline.highest()));
        Ok(catalog)
    }

    /// Refuses a catalog that lacks a file which the store has.
    pub fn complete(mut self) -> Result<Self, StoreError> {
        self.unread.take().map_or(Ok(self), Err)
    }

    /// What the names say.
    pub fn of(files: &[Kept]) -> Self {
        let (mut timelines, mut others) = (BTreeMap::new(), Vec::new());
        for file in files {
            if add(&mut timelines, file).is_none() && !file.name.starts_with('.') {
                others.push(file);
            }
        }
        let has_endings = !timelines.is_empty() || others.iter().any(|file| looks_like_snapshot(&file.name));
        others.retain(|file| {
            if has_endings { looks_like_snapshot(&file.name) } else { !file.name.ends_with(manifest::END) }
        });
        others.sort_by_key(|file| file.changed);
        let mut timelines: Vec<Timeline> = timelines.into_values().collect();
        for timeline in &mut timelines {
            timeline.backups.sort_by(|one, other| (one.made, &one.file).cmp(&(other.made, &other.file)));
        }
        let abandoned = Store::abandoned(files).map(str::to_owned).collect();
        Self { timelines, foreign: others.into_iter().cloned().collect(), abandoned, unread: None }
    }

    /// The timeline whose files begin so.
    pub fn timeline(&self, begin: &str) -> Option<&Timeline> {
        let (cluster, id) = begin.rsplit_once('-')?;
        self.timelines.iter().find(|timeline| timeline.cluster == cluster && timeline.id == id)
    }
}

/// Adds a file to its timeline, if Quorate has named it.
fn add(timelines: &mut BTreeMap<String, Timeline>, file: &Kept) -> Option<()> {
    if let Some(name) = quorate_report::backup::name::parse(&file.name) {
        let backup = Backup {
            file: file.name.clone(),
            made: name.made()?,
            proven: name.proven,
            lasting: name.lasting,
            schedule: name.schedule.map(str::to_owned),
            bytes: file.bytes,
            manifest: None,
        };
        entry(timelines, name.cluster)?.backups.push(backup);
    } else if let Some((begin, schedule)) = WatchNote::parse_name(&file.name) {
        let note = (schedule.map(str::to_owned), WatchNote::default());
        entry(timelines, begin)?.notes.insert(file.name.clone(), note);
    } else {
        let begin = file.name.rsplitn(4, '-').nth(3)?;
        let piece = Piece::parse(&file.name, begin)?;
        entry(timelines, begin)?.pieces.push(piece);
    }
    Some(())
}

fn entry<'a>(timelines: &'a mut BTreeMap<String, Timeline>, begin: &str) -> Option<&'a mut Timeline> {
    let (cluster, id) = begin.rsplit_once('-')?;
    if !(1..=16).contains(&id.len()) || !id.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f')) {
        return None;
    }
    let new = || Timeline { cluster: cluster.to_owned(), id: id.to_owned(), ..Timeline::default() };
    Some(timelines.entry(begin.to_owned()).or_insert_with(new))
}

/// The content of one of the `small` files, unless it is gone or damaged.
async fn json<T: DeserializeOwned>(
    store: &Store,
    small: &BTreeSet<&str>,
    name: &str,
) -> Result<Option<T>, StoreError> {
    if !small.contains(name) {
        return Ok(None);
    }
    match store.read(name).await {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}
