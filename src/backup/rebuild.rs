//! Writes the snapshot of a revision from an older snapshot and the changes since then.
//!
//! The new snapshot has only the living records, byte for byte as etcd had stored them, and is marked as compacted up to its
//! revision. So its size follows the data, not the writes. The changes are read twice, first to find those records, and are never on
//! a disk together. Users and roles are those of the older snapshot.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::pin::pin;

use futures::{Stream, TryStreamExt as _};
use prost::Message as _;

use crate::bolt_writer::{BucketWriter, Writer};
use crate::change_log::Damaged;
use crate::contents::{
    COMPACTED, KEYS, KeyHash, Leased, Living, META, Revision, add_to_hash, decode_record, for_each_record,
    record_name, used_leases,
};
use crate::inspect::{RunningSum, Snapshot};
use crate::metadata::{ALARMS, Auth, Entries, LEASES, Lease};
use crate::replay::{Change, Replay};
pub use crate::replay::{RebuildError, ReplayEnd};
pub use crate::store::PieceFile;
use quorate_etcd::bolt::Damage;

/// How the new snapshot differs from what etcd had.
#[derive(Clone, Debug, Default)]
pub struct Edits {
    /// Leases and their keys are left out.
    pub drop_leases: bool,
    /// Alarms are left out. They name members that a restored cluster does not have.
    pub drop_alarms: bool,
    pub auth: Option<Auth>,
}

impl Edits {
    /// Whether the edits change this snapshot.
    pub fn change(&self, snapshot: &Snapshot) -> bool {
        let Snapshot { contents, metadata, .. } = snapshot;
        (self.drop_leases && metadata.leases + contents.leased_keys() > 0)
            || (self.drop_alarms && metadata.alarms > 0)
            || self.auth.as_ref().is_some_and(|auth| !metadata.has(auth))
    }
}

/// A snapshot that is to be written.
pub struct Rebuild<'a> {
    base: &'a Snapshot,
    start: Replay,
    pub revision: i64,
    /// The living records, in order.
    living: Vec<Living>,
    /// The times to live of leases that changed keys use.
    leases: BTreeMap<i64, i64>,
}

impl<'a> Rebuild<'a> {
    /// Reads the changes up to the point in time, and finds the living records.
    pub async fn plan(
        base: &'a Snapshot,
        moment: ReplayEnd,
        pieces: impl Stream<Item = PieceFile>,
    ) -> Result<Self, RebuildError> {
        let contents = &base.contents;
        let start = Replay::new(contents.revision, contents.last_records.clone(), moment);
        let mut changed: HashMap<KeyHash, Option<(Living, i64)>> = HashMap::new();
        let mut replay = start.clone();
        let mut pieces = pin!(pieces);
        let mut granted = HashMap::new();
        while let Some((name, bytes)) = pieces.try_next().await? {
            replay.add(&name, &bytes, |change| {
                match change {
                    Change::Lease { id, seconds } => drop(granted.insert(id, seconds)),
                    Change::Record { at, deleted, record } => {
                        let damaged = |_| RebuildError::Log(name.clone(), Damaged, at.0 - 1);
                        let Leased { key, lease } = decode_record(record).map_err(damaged)?;
                        let living = (!deleted).then_some((Living::new(at, lease)?, lease));
                        changed.insert(contents.hash_of(&key), living);
                    }
                }
                Ok(())
            })?;
        }
        let unchanged = contents.living.iter().filter(|(key, _)| !changed.contains_key(key));
        let mut living: Vec<Living> = unchanged.map(|(_, living)| *living).collect();
        living.extend(changed.values().flatten().map(|(living, _)| *living));
        living.sort_unstable_by_key(|living| living.at());
        let used = changed.values().flatten().filter_map(|(_, lease)| Some((*lease, *granted.get(lease)?)));
        Ok(Self { base, start, revision: replay.revision, living, leases: used.collect() })
    }

    /// Reads the same changes again, and writes the snapshot into an empty file. Returns the hash (HashKV) of a member that has made
    /// all these changes and has compacted its history up to `compacted`.
    pub async fn write(
        &self,
        pieces: impl Stream<Item = PieceFile>,
        edits: &Edits,
        compacted: i64,
        into: &mut File,
    ) -> Result<u32, RebuildError> {
        let hash = self.write_database(pieces, edits, compacted, into).await?;
        RunningSum::of_file(into.try_clone()?)?.append_to(into)?;
        Ok(hash)
    }

    /// Like [`Self::write`], without the checksum at the end.
    pub(crate) async fn write_database(
        &self,
        pieces: impl Stream<Item = PieceFile>,
        edits: &Edits,
        compacted: i64,
        into: &File,
    ) -> Result<u32, RebuildError> {
        let mut writer = Writer::new(into.try_clone()?)?;
        let mut keys = KeyWriter {
            bucket: writer.bucket(KEYS),
            rebuild: self,
            drop_leases: edits.drop_leases,
            next_living: 0,
            hash: crc32c::crc32c(KEYS),
            compacted,
        };
        let mut written = Ok(());
        let read = for_each_record(&self.base.database, |_, at, deleted, record| {
            written = keys.add(at, deleted, record);
            written.as_ref().map_err(|_| Damage::Record).copied()
        });
        // A write error comes first, so that a full disk is not reported as damage of the older snapshot.
        written?;
        read?;
        let mut replay = self.start.clone();
        let mut pieces = pin!(pieces);
        while let Some((name, bytes)) = pieces.try_next().await? {
            replay.add(&name, &bytes, |change| match change {
                Change::Record { at, deleted, record } => Ok(keys.add(at, deleted, record)?),
                Change::Lease { .. } => Ok(()),
            })?;
        }
        let KeyWriter { bucket, next_living, hash, .. } = keys;
        if next_living != self.living.len() || replay.revision != self.revision {
            return Err(io::Error::other("a file with changes was replaced while it was read").into());
        }
        bucket.finish()?;
        self.write_metadata(&mut writer, edits)?;
        drop(writer.finish()?);
        Ok(hash)
    }

    /// Writes all buckets but that of the keys.
    fn write_metadata(&self, writer: &mut Writer, edits: &Edits) -> Result<(), RebuildError> {
        let Snapshot { database, metadata, .. } = self.base;
        let mut new: Entries = edits.auth.as_ref().map_or_default(|auth| metadata.entries_for(auth));
        let compacted = COMPACTED.map(|key| (key.to_vec(), record_name((self.revision, 0), false)));
        new.insert(META, compacted.into());
        let lease = |(&id, &seconds): (&i64, &i64)| {
            (id.to_be_bytes().to_vec(), Lease { id, seconds }.encode_to_vec())
        };
        new.insert(LEASES, self.leases.iter().map(lease).collect());
        let mut names: BTreeSet<Vec<u8>> = database.buckets()?.into_iter().collect();
        names.extend(new.keys().map(|name| name.to_vec()));
        for name in names.iter().filter(|name| *name != KEYS) {
            let mut entries = new.remove(name.as_slice()).unwrap_or_default();
            database.for_each(name, &mut |key, value| {
                entries.entry(key.to_vec()).or_insert_with(|| value.to_vec());
                Ok(())
            })?;
            if (edits.drop_leases && name == LEASES) || (edits.drop_alarms && name == ALARMS) {
                entries.clear();
            }
            let mut bucket = writer.bucket(name);
            entries.iter().try_for_each(|(key, value)| bucket.put(key, value))?;
            bucket.finish()?;
        }
        Ok(())
    }
}

/// Gets all records in their order, and writes those that stay.
struct KeyWriter<'a> {
    bucket: BucketWriter<'a>,
    rebuild: &'a Rebuild<'a>,
    drop_leases: bool,
    /// Index of the next living record.
    next_living: usize,
    hash: u32,
    compacted: i64,
}

impl KeyWriter<'_> {
    fn add(&mut self, at: Revision, deleted: bool, record: &[u8]) -> io::Result<()> {
        let living = self.rebuild.living.get(self.next_living).filter(|living| !deleted && living.at() == at);
        self.next_living += usize::from(living.is_some());
        let name = record_name(at, deleted);
        if living.is_some() || at.0 > self.compacted {
            self.hash = add_to_hash(self.hash, &name, record);
        }
        // Like etcd's own compaction, a rebuild keeps the deletes of the last revision, by which `etcdutl` finds that revision.
        let is_last_delete = deleted && at.0 == self.rebuild.revision;
        if is_last_delete || living.is_some_and(|living| !(living.leased && self.drop_leases)) {
            self.bucket.put(&name, record)?;
        }
        Ok(())
    }
}

/// Whether each lease of a living key exists. No hash covers leases.
pub fn has_all_leases(snapshot: &Snapshot) -> Result<bool, Damage> {
    let leases = snapshot.database.bucket(LEASES)?;
    for lease in used_leases(&snapshot.database)? {
        let found = leases.as_ref().map(|leases| leases.get(&lease.to_be_bytes())).transpose()?.flatten();
        if found.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}
