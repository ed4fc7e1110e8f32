//! Makes a snapshot of a moment from an older one and the changes since then. Keys and leases are byte for byte what etcd
//! had stored; users and roles are those of the older snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use prost::Message;
use sha2::{Digest as _, Sha256};

use crate::bolt::Damage;
use crate::bolt_writer::Writer;
use crate::change_log::{Damaged, LogEntry, parse};
use crate::contents::{KEYS, record_name, revision, used_leases};
use crate::inspect::Snapshot;

/// The bucket with the leases.
const LEASES: &[u8] = b"lease";

/// The moment to rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The end of this revision.
    Revision(i64),
    /// This time, in milliseconds since 1970.
    Time(i64),
}

/// Adds a record.
type Put<'a> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'a;

/// A lease as etcd stores it (`leasepb.Lease`).
#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    seconds: i64,
}

/// The snapshot could not be made.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// The older snapshot cannot be read.
    #[error("the snapshot before it cannot be read")]
    Base(#[from] Damage),
    /// A file with changes is damaged.
    #[error("{0}: {1}. Revision {2} is the last one before it")]
    Log(String, Damaged, i64),
    /// A file with changes was written under another name.
    #[error("{0} was written as {1}, so it has other revisions or those of another cluster")]
    Renamed(String, String),
    /// A file with changes continues another history.
    #[error(
        "{0} has another revision {1} than the files before it, because etcd's data were set back. Name that revision, an earlier one, or a later backup"
    )]
    Forked(String, i64),
    /// It is not known when the changes after this revision were made.
    #[error(
        "etcd was not watched at that time, so it is not known when the changes after revision {0} were made. Name a revision"
    )]
    Unwatched(i64),
    /// A file cannot be read or written.
    #[error("a file cannot be read or written")]
    File(#[from] io::Error),
}

/// What has become of the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebuilt {
    /// The revision of the new snapshot.
    pub revision: i64,
    /// Whether there were later changes than the moment. Otherwise it may lie after the last change that is known.
    pub passed: bool,
}

/// The last revision that is written. The first file of a watch repeats it, which shows whether it continues the same history.
#[derive(Default)]
struct Last {
    revision: i64,
    /// Checksums of its records.
    records: BTreeSet<u32>,
}

impl Last {
    fn add(&mut self, revision: i64, record: &[u8]) {
        if self.revision != revision {
            *self = Self { revision, ..Self::default() };
        }
        self.records.insert(crc32c::crc32c(record));
    }

    fn contradicts(&self, revision: i64, record: &[u8]) -> bool {
        self.revision == revision && !self.records.contains(&crc32c::crc32c(record))
    }
}

/// Whether each lease of a living key exists. No hash covers them.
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

/// Writes the snapshot into an empty file. `pieces` are the files with the changes and their names, in order.
pub fn rebuild(
    base: &Snapshot,
    pieces: &[(&str, &Path)],
    moment: Moment,
    into: &mut File,
) -> Result<Rebuilt, RebuildError> {
    let mut writer = Writer::new(into.try_clone()?)?;
    let mut leases = BTreeMap::new();
    let mut rebuilt = Rebuilt { revision: base.contents.revision, passed: false };
    for name in base.database.buckets()? {
        let Some(old) = base.database.bucket(&name)? else { continue };
        let mut bucket = writer.bucket(&name);
        if name == LEASES {
            old.for_each(&mut |id, lease| {
                leases.insert(id.to_vec(), lease.to_vec());
                Ok(())
            })?;
            // The keys, which come first, have named the leases that are used.
            for (id, lease) in &leases {
                bucket.put(id, lease)?;
            }
        } else if name == KEYS {
            let mut last = Last::default();
            old.for_each(&mut |name, record| {
                // A compaction may have removed some of its records.
                let is_whole = |at: i64| at == rebuilt.revision && at > base.contents.compacted;
                if revision(name).is_some_and(|((at, _), _)| is_whole(at)) {
                    last.add(rebuilt.revision, record);
                }
                Ok(bucket.put(name, record)?)
            })?;
            let mut put = |name: &[u8], record: &[u8]| bucket.put(name, record);
            rebuilt = changes(rebuilt, last, pieces, moment, &mut leases, &mut put)?;
        } else {
            old.for_each(&mut |key, value| Ok(bucket.put(key, value)?))?;
        }
        bucket.finish()?;
    }
    drop(writer.finish()?);
    end(into)?;
    Ok(rebuilt)
}

/// Adds the changes up to the moment.
fn changes(
    mut rebuilt: Rebuilt,
    mut last: Last,
    pieces: &[(&str, &Path)],
    moment: Moment,
    leases: &mut BTreeMap<Vec<u8>, Vec<u8>>,
    put: &mut Put,
) -> Result<Rebuilt, RebuildError> {
    for (name, piece) in pieces {
        let entries = parse(&std::fs::read(piece)?);
        let entries =
            entries.map_err(|damaged| RebuildError::Log((*name).to_owned(), damaged, rebuilt.revision))?;
        // Another agent may have written the first ones, too.
        let known = rebuilt.revision;
        // Place of a change in its revision, in the order in which etcd has stored them.
        let mut place = 0;
        let (mut seen, mut is_forked) = ((0, 0), false);
        for entry in entries {
            let (revision, deleted, record) = match entry {
                LogEntry::Name(written) if written == *name => continue,
                LogEntry::Name(written) => return Err(RebuildError::Renamed((*name).to_owned(), written)),
                LogEntry::Time(at, since) => {
                    seen = (at, since);
                    continue;
                }
                LogEntry::Lease(id, seconds) => {
                    let lease = Lease { id, seconds }.encode_to_vec();
                    leases.entry(id.to_be_bytes().to_vec()).or_insert(lease);
                    continue;
                }
                LogEntry::Put(revision, record) => (revision, false, record),
                LogEntry::Delete(revision, record) => (revision, true, record),
            };
            let (at, since) = seen;
            let passed = match moment {
                Moment::Revision(moment) => revision > moment,
                Moment::Time(moment) => revision > known && at > moment,
            };
            if matches!(moment, Moment::Time(moment) if passed && since != 0 && since < moment) {
                return Err(RebuildError::Unwatched(rebuilt.revision));
            }
            if passed {
                return Ok(Rebuilt { passed, ..rebuilt });
            }
            if revision <= known {
                is_forked |= last.contradicts(revision, &record);
                continue;
            }
            if is_forked {
                return Err(RebuildError::Forked((*name).to_owned(), known));
            }
            place = if revision == rebuilt.revision { place + 1 } else { 0 };
            put(&record_name((revision, place), deleted), &record)?;
            last.add(revision, &record);
            rebuilt.revision = revision;
        }
    }
    Ok(rebuilt)
}

/// Ends the file with the checksum of all before, as etcd does.
fn end(file: &mut File) -> io::Result<()> {
    file.seek(SeekFrom::Start(0))?;
    let (mut sum, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            break;
        }
        sum.update(buffer.get(..read).unwrap_or_default());
    }
    file.write_all(&sum.finalize())?;
    file.sync_all()
}
