//! The deleted keys below a prefix, with their last values.
//!
//! The keys come from the history in a snapshot of the running etcd, and for earlier revisions from a backup and the changes after
//! it. The values are in a temporary file.
//!
//! **Invariant:** every deletion after [`Deletions::known_after`] is known.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, SeekFrom, Write as _};
use std::pin::pin;

use futures::{Stream, TryStreamExt as _};

use crate::contents::{Leased, Versioned, decode_record, for_each_record};
use crate::inspect::OnDisk;
use crate::inspect::Snapshot;
use crate::replay::{Change, RebuildError, Replay, ReplayEnd};
use crate::restore::{KeyState, Wanted};
use crate::store::PieceFile;
use quorate_etcd::bolt::{Damage, ReadAt as _};

/// A longer pause, in revisions or in milliseconds, ends a series of requests.
const MAX_PAUSE_REVISIONS: i64 = 1000;
const MAX_PAUSE_MILLISECONDS: i64 = 60_000;
/// The most keys below the prefix, present and deleted ones together. They take about 600 MiB.
const MAX_KEYS: usize = 3_000_000;

/// Where a value is in the temporary file.
#[derive(Clone, Copy, Debug)]
struct Span {
    offset: u64,
    length: u64,
}

/// The last put of a key.
#[derive(Clone, Copy, Debug)]
struct Put {
    created: i64,
    revision: i64,
    /// `None` for a key with a lease, which is not restored: its owner is gone, so the key would stay for ever.
    value: Option<Span>,
}

#[derive(Debug)]
struct DeletedKey {
    key: Vec<u8>,
    revision: i64,
    last_put: Put,
}

/// A request that has deleted keys without a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteRequest {
    pub revision: i64,
    keys: usize,
    /// The revision at which the newest of those keys was created.
    created: i64,
}

/// One request that has deleted keys, or a series of such requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub first_revision: i64,
    pub last_revision: i64,
    pub keys: usize,
    /// When the deletion began, in milliseconds since 1970.
    pub time: Option<i64>,
    is_key_by_key: bool,
    created: i64,
}

impl Deletion {
    pub fn of(request: DeleteRequest, time: Option<i64>) -> Self {
        let DeleteRequest { revision, keys, created } = request;
        Self {
            first_revision: revision,
            last_revision: revision,
            keys,
            time,
            is_key_by_key: keys == 1,
            created,
        }
    }

    /// The last revision that cannot belong to the deletion: it is too long before, or it created one of the deleted keys.
    pub(crate) fn begins_after(self) -> i64 {
        (self.first_revision - MAX_PAUSE_REVISIONS - 1).max(self.created)
    }

    /// Whether the deletion began at most a minute after this time. Also true if either time is unknown.
    pub(crate) fn is_soon_after(self, time: Option<i64>) -> bool {
        self.time.zip(time).is_none_or(|(began, earlier)| began - earlier <= MAX_PAUSE_MILLISECONDS)
    }

    /// The series extended by an earlier request, if that request belongs to it.
    pub(crate) fn with_earlier(self, request: DeleteRequest, time: Option<i64>) -> Option<Self> {
        let is_alike = self.is_key_by_key == (request.keys == 1);
        (is_alike && request.revision > self.begins_after() && self.is_soon_after(time)).then(|| Self {
            first_revision: request.revision,
            keys: self.keys + request.keys,
            time,
            created: self.created.max(request.created),
            ..self
        })
    }
}

/// The states of the keys that existed at a revision and were deleted afterwards.
pub struct Undo {
    /// In the order of the keys.
    pub states: Vec<KeyState>,
    /// How many further keys without a lease were created after that revision, and deleted again.
    pub created_later: usize,
}

/// Replays changes in their order.
struct Recorder<'a> {
    prefix: &'a [u8],
    /// Deletions up to this revision are not recorded.
    after: i64,
    values: BufWriter<&'a File>,
    length: u64,
    current_keys: HashMap<Vec<u8>, Put>,
    deleted: Vec<DeletedKey>,
}

impl<'a> Recorder<'a> {
    fn of(snapshot: &Snapshot, prefix: &'a [u8], after: i64, values: &'a File) -> Result<Self, Damage> {
        let length = values.metadata()?.len();
        let values = BufWriter::with_capacity(1 << 20, values);
        let mut recorder =
            Self { prefix, after, values, length, current_keys: HashMap::new(), deleted: Vec::new() };
        for_each_record(&snapshot.database, |_, (revision, _), deleted, record| {
            recorder.add(revision, deleted, record)
        })?;
        Ok(recorder)
    }

    fn add(&mut self, revision: i64, is_deletion: bool, record: &[u8]) -> Result<(), Damage> {
        let Leased { key, lease } = decode_record(record)?;
        // `etcdutl` leaves a record without a key when it raises the revision.
        if key.is_empty() || !key.starts_with(self.prefix) {
            return Ok(());
        }
        if self.current_keys.len() + self.deleted.len() > MAX_KEYS {
            return Err(
                io::Error::other("the prefix has more than three million keys: name a longer one").into()
            );
        }
        if is_deletion {
            if let Some(last_put) = self.current_keys.remove(&key)
                && revision > self.after
            {
                self.deleted.push(DeletedKey { key, revision, last_put });
            }
            return Ok(());
        }
        let Versioned { created, value, .. } = decode_record(record)?;
        let span = (lease == 0).then_some(Span { offset: self.length, length: value.len() as u64 });
        if span.is_some() {
            self.values.write_all(&value)?;
            self.length += value.len() as u64;
        }
        self.current_keys.insert(key, Put { created, revision, value: span });
        Ok(())
    }
}

pub struct Deletions {
    prefix: Vec<u8>,
    values: File,
    /// The keys that etcd has now.
    current_keys: HashMap<Vec<u8>, Put>,
    /// The newest first.
    deleted: Vec<DeletedKey>,
    known_after: i64,
    /// etcd's revision in the snapshot.
    revision: i64,
}

impl Deletions {
    /// The deletions that a snapshot of the running etcd has in its history.
    pub fn of(snapshot: &Snapshot, prefix: &[u8]) -> Result<Self, Damage> {
        let values = tempfile::tempfile()?;
        let known_after = snapshot.contents.compacted;
        let Recorder { current_keys, mut deleted, values: writer, .. } =
            Recorder::of(snapshot, prefix, known_after, &values)?;
        writer.into_inner().map_err(io::IntoInnerError::into_error)?;
        deleted.reverse();
        let revision = snapshot.contents.revision;
        Ok(Self { prefix: prefix.to_vec(), values, current_keys, deleted, known_after, revision })
    }

    /// The revision up to which the deletions are known.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    pub fn known_after(&self) -> i64 {
        self.known_after
    }

    /// Records that nothing below the prefix was deleted between this revision and the known ones.
    pub(crate) fn add_none_after(&mut self, revision: i64) {
        self.known_after = self.known_after.min(revision);
    }

    /// Adds the deletions after a backup. The changes must lead from it to [`Self::known_after`].
    pub(crate) async fn add_earlier(
        &mut self,
        base: &Snapshot,
        pieces: impl Stream<Item = PieceFile>,
    ) -> Result<(), RebuildError> {
        let after = base.contents.revision;
        let former_length = self.values.metadata()?.len();
        let mut recorder = Recorder::of(base, &self.prefix, after, &self.values)?;
        let mut replay =
            Replay::new(after, base.contents.last_records.clone(), ReplayEnd::Revision(self.known_after));
        let mut pieces = pin!(pieces);
        let mut last_name = String::new();
        while let Some((name, bytes)) = pieces.try_next().await? {
            replay.add(&name, &bytes, |change| match change {
                Change::Record { at: (revision, _), deleted, record } => {
                    Ok(recorder.add(revision, deleted, record)?)
                }
                Change::Lease { .. } => Ok(()),
            })?;
            last_name = name;
        }
        if replay.revision != self.known_after {
            return Err(RebuildError::Skipped(last_name, replay.revision));
        }
        recorder.values.flush()?;
        if recorder.deleted.iter().all(|key| key.last_put.value.is_none()) {
            self.values.set_len(former_length)?;
            (&self.values).seek(SeekFrom::End(0))?;
        }
        self.deleted.extend(recorder.deleted.into_iter().rev());
        self.known_after = after;
        Ok(())
    }

    /// The newest known request before a revision.
    pub fn request_before(&self, revision: i64) -> Option<DeleteRequest> {
        let earlier = self.deleted.get(self.deleted.partition_point(|key| key.revision >= revision)..)?;
        earlier.chunk_by(|one, next| one.revision == next.revision).find_map(|request| {
            let unleased = || request.iter().filter(|key| key.last_put.value.is_some());
            let created = unleased().map(|key| key.last_put.created).max()?;
            Some(DeleteRequest { revision: request.first()?.revision, keys: unleased().count(), created })
        })
    }

    /// How many keys without a lease were written after this revision, and deleted later.
    pub fn count_written_after(&self, revision: i64) -> usize {
        let is_later = |key: &&DeletedKey| key.last_put.value.is_some() && key.last_put.revision > revision;
        let keys: HashSet<_> = self.deleted.iter().filter(is_later).map(|key| &key.key).collect();
        keys.len()
    }

    /// What undoes the deletions above the revision `after` and up to `until`. The keys are judged as they were at `until`, so later
    /// changes add none that would be written.
    pub fn undo(&self, after: i64, until: i64) -> Result<Undo, Damage> {
        let deleted = self.deleted.iter().filter(|key| (after + 1..=until).contains(&key.revision));
        let (existed, later): (Vec<_>, Vec<_>) = deleted.partition(|key| key.last_put.created <= after);
        let existed: BTreeMap<&Vec<u8>, Put> =
            existed.into_iter().map(|key| (&key.key, key.last_put)).collect();
        let is_created_later =
            |key: &&&DeletedKey| key.last_put.value.is_some() && !existed.contains_key(&key.key);
        let created_later = later.iter().filter(is_created_later).count();
        let deleted_later: HashSet<&Vec<u8>> = self
            .deleted
            .iter()
            .filter(|key| key.revision > until && key.last_put.created <= until)
            .map(|key| &key.key)
            .collect();
        let states = existed
            .into_iter()
            .map(|(key, last_put)| self.state_of(key, last_put, until, deleted_later.contains(key)));
        Ok(Undo { states: states.collect::<Result<_, _>>()?, created_later })
    }

    /// The state of a deleted key at the revision `until`; but it is the same if it has its last value now.
    fn state_of(
        &self,
        key: &[u8],
        last_put: Put,
        until: i64,
        is_deleted_later: bool,
    ) -> Result<KeyState, Damage> {
        let Some(span) = last_put.value else { return Ok(KeyState::Expired) };
        let record = [span.offset.to_le_bytes(), span.length.to_le_bytes()].concat();
        let current = self.current_keys.get(key);
        if let Some(value) = current.and_then(|current| current.value)
            && self.read(value)? == self.read(span)?
        {
            return Ok(KeyState::Same);
        }
        let wanted = |seen| Wanted { key: key.to_vec(), record, seen };
        // A key that has changed after `until` is not written, since its last change is not at that revision.
        Ok(match current.filter(|current| current.created <= until) {
            Some(current) => KeyState::Changed(wanted(current.revision.min(until))),
            None if is_deleted_later => KeyState::Changed(wanted(until)),
            None => KeyState::Deleted(wanted(0)),
        })
    }

    /// The value for the `record` of a key in [`Self::undo`].
    pub fn value(&self, record: &[u8]) -> Result<Vec<u8>, Damage> {
        let ([offset, length], []) = record.as_chunks::<8>() else { return Err(Damage::Record) };
        self.read(Span { offset: u64::from_le_bytes(*offset), length: u64::from_le_bytes(*length) })
    }

    fn read(&self, Span { offset, length }: Span) -> Result<Vec<u8>, Damage> {
        Ok(OnDisk(&self.values).read_bytes(offset, usize::try_from(length).map_err(|_| Damage::Record)?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(revision: i64, keys: usize) -> DeleteRequest {
        DeleteRequest { revision, keys, created: 2 }
    }

    #[test]
    fn a_series_ends_at_a_pause_at_another_kind_of_request_and_before_its_keys_existed() {
        let single = Deletion::of(request(5000, 1), Some(100_000));
        let keys =
            |series: Deletion, earlier, time| series.with_earlier(earlier, time).map(|series| series.keys);
        assert_eq!(keys(single, request(4000, 1), Some(40_000)), Some(2));
        assert_eq!(keys(single, request(4000, 1), None), Some(2));
        assert_eq!(keys(single, request(3999, 1), Some(40_000)), None);
        assert_eq!(keys(single, request(4999, 1), Some(39_999)), None);
        assert_eq!(keys(single, request(4999, 2), None), None);
        let many = Deletion::of(request(5000, 100), None);
        assert_eq!(keys(many, request(4999, 100), None), Some(200));
        assert_eq!(keys(many, request(4999, 1), None), None);
        let of_a_new_key = Deletion::of(DeleteRequest { created: 4990, ..request(5000, 1) }, None);
        assert_eq!(keys(of_a_new_key, request(4991, 1), None), Some(2));
        assert_eq!(keys(of_a_new_key, request(4989, 1), None), None);
    }
}
