//! Reads the records of a database file, the newest first, without copying their values.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use prost::encoding::decode_varint;
use quorate_backup::contents::{COMPACTED, KEYS, META, revision};
use quorate_backup::inspect::OnDisk;
use quorate_backup::metadata::LEASES;
use quorate_etcd::bolt::{Damage, Database, ReadAt};

/// Bytes of one read while the walk moves backwards through the file.
const WINDOW_BYTES: u64 = 256 << 10;
/// The longest distance between two reads that counts as such a move.
const MAX_STEP_BYTES: u64 = 32 << 10;

/// One version of a key (`mvccpb.KeyValue`), or its deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(crate) revision: i64,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// 1 for the put that has created the key; 0 for a deletion.
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl<'a> Record<'a> {
    pub(crate) fn parse(revision: i64, mut bytes: &'a [u8]) -> Option<Self> {
        let mut record = Self { revision, ..Self::default() };
        while !bytes.is_empty() {
            let tag = decode_varint(&mut bytes).ok()?;
            let number = decode_varint(&mut bytes).ok()?;
            let mut field: &[u8] = &[];
            // Protobuf's wire types: 0 is an integer, and 2 is a length followed by so many bytes.
            match tag & 7 {
                0 => {}
                2 => (field, bytes) = bytes.split_at_checked(number.try_into().ok()?)?,
                _ => return None,
            }
            match tag >> 3 {
                1 => record.key = field,
                4 => record.version = number.cast_signed(),
                5 => record.value = field,
                6 => record.lease = number.cast_signed(),
                _ => {}
            }
        }
        Some(record)
    }
}

/// A file that is read from its end. The kernel reads ahead only forwards, and a system call for each page costs more than the copy.
struct Backwards {
    file: File,
    window: RefCell<Window>,
}

#[derive(Default)]
struct Window {
    start: u64,
    bytes: Vec<u8>,
    /// Offset of the last read outside of the window.
    last_miss: u64,
}

impl Window {
    fn get(&self, offset: u64, length: usize) -> Option<&[u8]> {
        self.bytes.get(usize::try_from(offset.checked_sub(self.start)?).ok()?..)?.get(..length)
    }
}

impl ReadAt for Backwards {
    fn read_bytes(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let window = &mut *self.window.borrow_mut();
        if window.get(offset, length).is_none() {
            let precedes = |place: u64| (offset + 1..=offset + MAX_STEP_BYTES).contains(&place);
            if precedes(window.start) || precedes(std::mem::replace(&mut window.last_miss, offset)) {
                let end = offset + length as u64;
                window.start = end.saturating_sub(WINDOW_BYTES);
                window.bytes.resize(usize::try_from(end - window.start).unwrap_or_default(), 0);
                self.file.read_exact_at(&mut window.bytes, window.start)?;
            }
        }
        window
            .get(offset, length)
            .map_or_else(|| OnDisk(&self.file).read_bytes(offset, length), |bytes| Ok(bytes.to_vec()))
    }
}

/// A snapshot, or a copy of a member's database. Its structure is checked as it is read; its checksum is not.
pub struct DatabaseFile {
    database: Database<Backwards>,
    /// Before this revision each key has at most one record.
    pub(crate) compacted: i64,
    /// The database's revision is at least this, also if no record has it: the revision of the last finished or scheduled compaction.
    pub(crate) least_revision: i64,
}

impl DatabaseFile {
    pub fn open(file: File) -> Result<Self, Damage> {
        let length = file.metadata()?.len();
        let database = Database::open(Backwards { file, window: RefCell::default() }, length)?;
        if database.size() > length {
            return Err(Damage::Cut);
        }
        let read = |name| -> Result<i64, Damage> {
            let stored = database.bucket(META)?.map(|meta| meta.get(name)).transpose()?.flatten();
            Ok(stored.and_then(|value| revision(&value)).map_or(0, |((revision, _), _)| revision))
        };
        let [finished, scheduled] = COMPACTED.map(read);
        let compacted = finished?;
        Ok(Self { database, compacted, least_revision: compacted.max(scheduled?).max(1) })
    }

    /// The size that counts for the quota.
    pub fn size(&self) -> u64 {
        self.database.size()
    }

    /// The number of leases, and the bytes of their pages.
    pub(crate) fn leases(&self) -> Result<(u64, u64), Damage> {
        let Some(bucket) = self.database.bucket(LEASES)? else { return Ok((0, 0)) };
        let mut count = 0;
        let bytes = bucket.for_each_reversed(&mut |_, _| {
            count += 1;
            Ok(())
        })?;
        Ok((count, bytes))
    }

    /// Calls `each` for every record, the newest first. Returns the bytes of all pages that hold records, leases, users and the like.
    pub(crate) fn read(&self, mut each: impl FnMut(Record)) -> Result<u64, Damage> {
        let mut used_bytes = 0;
        for name in self.database.buckets()? {
            let Some(bucket) = self.database.bucket(&name)? else { continue };
            let has_keys = name == KEYS;
            used_bytes += bucket.for_each_reversed(&mut |name, value| {
                if has_keys {
                    let ((at, _), deleted) = revision(name).ok_or(Damage::Record)?;
                    let record = Record::parse(at, value).ok_or(Damage::Record)?;
                    // `etcdutl` leaves a record without a key when it raises the revision.
                    if !record.key.is_empty() {
                        each(Record { version: if deleted { 0 } else { record.version }, ..record });
                    }
                }
                Ok(())
            })?;
        }
        Ok(used_bytes)
    }
}
