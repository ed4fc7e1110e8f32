//! Reads the changes of one cluster ID from a store, the newest first, each with its time.

use std::pin::pin;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};

use crate::change_log::{Damaged, LogEntry, Piece, parse};
use crate::contents::{Leased, decode_record};
use crate::replay::RebuildError;
use crate::store::Store;
use crate::timeline::{Stretch, Timeline};

/// A put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredChange {
    pub revision: i64,
    pub key: Vec<u8>,
    pub is_deletion: bool,
    /// In milliseconds since 1970; `None` if etcd was not watched then.
    pub time: Option<i64>,
}

pub struct StoredChanges<'a> {
    store: &'a Store,
    stretches: Vec<Stretch<'a>>,
    /// The file that [`Self::time_of`] has read last.
    cached_file: Option<(Piece, Vec<StoredChange>)>,
}

impl<'a> StoredChanges<'a> {
    pub fn new(store: &'a Store, timeline: &'a Timeline) -> Self {
        Self { store, stretches: timeline.stretches(), cached_file: None }
    }

    /// The stretch that includes this revision. Of several it is the newest, since the others were rolled back.
    pub fn stretch_with(&self, revision: i64) -> Option<&Stretch<'a>> {
        self.stretches.iter().filter(|stretch| stretch.has(revision)).max_by_key(|stretch| stretch.window.at)
    }

    pub fn last_revision(&self) -> Option<i64> {
        self.stretches.iter().max_by_key(|stretch| stretch.window.at).map(|stretch| stretch.window.last)
    }

    /// When a revision was made, if the store knows that.
    pub async fn time_of(&mut self, revision: i64) -> Result<Option<i64>, RebuildError> {
        if !self.cached_file.as_ref().is_some_and(|(piece, _)| piece.revisions.contains(&revision)) {
            let stretch = self.stretch_with(revision);
            let Some(piece) = stretch.and_then(|stretch| stretch.between(revision - 1, revision).pop())
            else {
                return Ok(None);
            };
            let changes = changes_in(&piece, &self.store.read(&piece.name).await?)?;
            self.cached_file = Some((piece, changes));
        }
        let changes = self.cached_file.as_ref().map_or(&[][..], |(_, changes)| changes);
        let found = changes.get(changes.partition_point(|change| change.revision < revision));
        Ok(found.filter(|change| change.revision == revision).and_then(|change| change.time))
    }

    /// Calls `each` for the changes above the revision `after` and up to `until`, as far as they have no gap, until it returns something.
    pub async fn find_backwards<T>(
        &self,
        (after, until): (i64, i64),
        mut each: impl FnMut(StoredChange) -> Option<T>,
    ) -> Result<Option<T>, RebuildError> {
        let Some(stretch) = self.stretch_with(until) else { return Ok(None) };
        let after = after.max(stretch.window.first);
        let mut pieces = stretch.between(after, until);
        pieces.reverse();
        let mut files = pin!(self.read(&pieces));
        let mut newest = until;
        while let Some(changes) = files.try_next().await? {
            // Two followers may have stored the same revisions.
            let wanted = after + 1..=newest;
            newest = changes.first().map_or(newest, |first| newest.min(first.revision - 1));
            let found = changes
                .into_iter()
                .rev()
                .filter(|change| wanted.contains(&change.revision))
                .find_map(&mut each);
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn read<'b>(
        &'b self,
        pieces: &'b [Piece],
    ) -> impl Stream<Item = Result<Vec<StoredChange>, RebuildError>> + 'b {
        self.store.pieces(pieces).zip(stream::iter(pieces)).map(|(file, piece)| changes_in(piece, &file?.1))
    }
}

/// The changes in a file, the oldest first.
fn changes_in(piece: &Piece, bytes: &[u8]) -> Result<Vec<StoredChange>, RebuildError> {
    let damaged = || RebuildError::Log(piece.name.clone(), Damaged, piece.revisions.start() - 1);
    let mut changes = Vec::new();
    let mut time = None;
    for entry in parse(bytes).map_err(|_| damaged())? {
        let (revision, is_deletion, record) = match entry {
            LogEntry::Name(name) if name != piece.name => {
                return Err(RebuildError::Renamed(piece.name.clone(), name));
            }
            LogEntry::Name(_) | LogEntry::Lease(..) => continue,
            LogEntry::Time(at, unwatched_since) => {
                time = (unwatched_since == 0).then_some(at);
                continue;
            }
            LogEntry::Put(revision, record) => (revision, false, record),
            LogEntry::Delete(revision, record) => (revision, true, record),
        };
        // The first file of a watch repeats the revision before it.
        if piece.revisions.contains(&revision) {
            let Leased { key, .. } = decode_record(&record).map_err(|_| damaged())?;
            changes.push(StoredChange { revision, key, is_deletion, time });
        }
    }
    Ok(changes)
}
