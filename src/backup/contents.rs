//! What a database of etcd holds, and the hash by which etcd compares members (HashKV).

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};

use quorate_client::compare::Record;
use quorate_etcd::read_limits::LargestEntries;

use quorate_etcd::bolt::{Damage, Database, ReadAt};

/// The bucket with a record for each change of a key.
pub const KEYS: &[u8] = b"key";
pub const META: &[u8] = b"meta";
/// The keys in [`META`] with the revisions of the last finished compaction, and of the last scheduled one.
pub const COMPACTED: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];

/// The prefix of Quorate's own keys, and the most of those keys that are remembered.
const OWN_KEYS: &[u8] = b"/__quorate/";
const MAX_OWN_KEYS: usize = 1000;
/// The prefix of the values that mirrors have saved for users. There may be many.
const SAVED_KEYS: &[u8] = b"/__quorate/mirror/~";

/// What a comparison with a member's keys needs to know about the keys of the last revision.
pub(crate) struct KeySummary {
    pub(crate) hash: u32,
    pub(crate) largest: LargestEntries,
}

/// The key in [`META`] with the version of the database's format, such as 3.6.0.
const VERSION: &[u8] = b"storageVersion";

/// A key as etcd stores it (`mvccpb.KeyValue`).
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    /// The key's lease; 0 if it has none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// Only the key and the lease of a [`KeyValue`]. Its value may be large.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Leased {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) key: Vec<u8>,
    #[prost(int64, tag = "6")]
    pub(crate) lease: i64,
}

/// A [`KeyValue`] with its revisions and its version.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Versioned {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) key: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub(crate) created: i64,
    #[prost(int64, tag = "3")]
    modified: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub(crate) value: Vec<u8>,
    #[prost(int64, tag = "6")]
    pub(crate) lease: i64,
}

/// The revision of a record: the revision of its transaction, and its position in that transaction.
pub type Revision = (i64, i64);

/// Stands for a key in memory. The hash has 128 bits, because a collision would drop a key from a rebuilt database.
pub(crate) type KeyHash = (u64, u64);

/// Where the current record of a living key is: of one that exists at the last revision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Living {
    revision: i64,
    sub_revision: u32,
    pub(crate) leased: bool,
}

impl Living {
    pub(crate) fn new((revision, sub_revision): Revision, lease: i64) -> Result<Self, Damage> {
        Ok(Self {
            revision,
            sub_revision: u32::try_from(sub_revision).map_err(|_| Damage::Record)?,
            leased: lease != 0,
        })
    }

    pub(crate) fn at(self) -> Revision {
        (self.revision, self.sub_revision.into())
    }
}

pub struct Contents {
    /// The last revision.
    pub revision: i64,
    /// The revision up to which the history was compacted, or was scheduled to be.
    pub compacted: i64,
    /// The minor version of etcd 3 that has written the database. etcd records it from 3.6 on.
    pub minor: Option<u32>,
    /// The revision of the last record, which `etcdutl` raises. A compaction may have removed later ones.
    pub last_record: i64,
    /// Quorate's own keys that exist, such as the fences of mirrors, without saved values.
    pub own_keys: BTreeSet<Vec<u8>>,
    /// Checksums of the records of the last revision; none if a compaction may have removed some.
    pub(crate) last_records: BTreeSet<u32>,
    pub(crate) living: HashMap<KeyHash, Living>,
    hasher: RandomState,
    /// The hash for `compacted`, if it is known without reading the database again.
    hash: Option<u32>,
}

/// The name of a record in [`KEYS`]; the inverse of [`revision`].
pub(crate) fn record_name((revision, sub_revision): Revision, deleted: bool) -> Vec<u8> {
    let end: &[u8] = if deleted { b"t" } else { b"" };
    [&revision.to_be_bytes(), &b"_"[..], &sub_revision.to_be_bytes(), end].concat()
}

/// Reads the name of a record: 8 bytes, `_`, 8 bytes, and `t` if the key was deleted.
pub fn revision(name: &[u8]) -> Option<(Revision, bool)> {
    let number = |from: usize| Some(i64::from_be_bytes(name.get(from..from + 8)?.try_into().ok()?));
    let deleted = match name.get(17..)? {
        b"" => false,
        b"t" => true,
        _ => return None,
    };
    (name.get(8) == Some(&b'_')).then_some(((number(0)?, number(9)?), deleted))
}

/// Calls `each` for every record: its name, its revision, whether its key was deleted, and its value.
pub(crate) fn for_each_record<P: ReadAt>(
    database: &Database<P>,
    mut each: impl FnMut(&[u8], Revision, bool, &[u8]) -> Result<(), Damage>,
) -> Result<(), Damage> {
    database.for_each(KEYS, &mut |name, value| {
        let (at, deleted) = revision(name).ok_or(Damage::Record)?;
        each(name, at, deleted, value)
    })
}

pub(crate) fn decode_record<T: prost::Message + Default>(value: &[u8]) -> Result<T, Damage> {
    T::decode(value).map_err(|_| Damage::Record)
}

/// Adds a record to the hash of a member.
pub(crate) fn add_to_hash(hash: u32, name: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(hash, name), value)
}

impl Contents {
    pub fn of<P: ReadAt>(database: &Database<P>) -> Result<Self, Damage> {
        let mut contents = Self {
            revision: 1,
            compacted: 0,
            minor: None,
            last_record: 0,
            own_keys: BTreeSet::new(),
            last_records: BTreeSet::new(),
            living: HashMap::new(),
            hasher: RandomState::new(),
            hash: None,
        };
        let meta = database.bucket(META)?;
        let version = meta.as_ref().map(|meta| meta.get(VERSION)).transpose()?.flatten();
        let version = version.and_then(|version| String::from_utf8(version).ok());
        contents.minor = version.and_then(|version| version.split('.').nth(1)?.parse().ok());
        for name in COMPACTED {
            let value = meta.as_ref().map(|meta| meta.get(name)).transpose()?.flatten();
            if let Some(((compacted, _), _)) = value.and_then(|value| revision(&value)) {
                contents.compacted = contents.compacted.max(compacted);
            }
        }
        contents.revision = contents.revision.max(contents.compacted);
        // The hash leaves out the records that were compacted, which are usually not there any more.
        let mut hash = crc32c::crc32c(KEYS);
        let mut compacted_records = 0;
        for_each_record(database, |name, at, deleted, value| {
            let Leased { key, lease } = decode_record(value)?;
            if key.starts_with(OWN_KEYS) && !key.starts_with(SAVED_KEYS) {
                contents.own_keys.remove(&key);
                if !deleted && contents.own_keys.len() < MAX_OWN_KEYS {
                    contents.own_keys.insert(key.clone());
                }
            }
            let key = contents.hash_of(&key);
            if std::mem::replace(&mut contents.last_record, at.0) != at.0 {
                contents.last_records.clear();
            }
            if at.0 > contents.compacted {
                contents.last_records.insert(crc32c::crc32c(value));
            }
            contents.revision = contents.revision.max(at.0);
            if at.0 != contents.compacted || !deleted {
                hash = add_to_hash(hash, name, value);
                compacted_records += usize::from(at.0 <= contents.compacted);
            }
            if deleted {
                contents.living.remove(&key);
            } else {
                contents.living.insert(key, Living::new(at, lease)?);
            }
            Ok(())
        })?;
        let living = contents.living.values().filter(|living| living.revision <= contents.compacted).count();
        contents.hash = (living == compacted_records).then_some(hash);
        Ok(contents)
    }

    /// Number of keys, without the keyless record that `etcdutl` leaves when it raises the revision.
    pub fn keys(&self) -> usize {
        self.living.len() - usize::from(self.living.contains_key(&self.hash_of(&[])))
    }

    /// Number of keys that have a lease.
    pub fn leased_keys(&self) -> usize {
        self.living.values().filter(|living| living.leased).count()
    }

    pub(crate) fn hash_of(&self, key: &[u8]) -> KeyHash {
        (self.hasher.hash_one((0_u8, key)), self.hasher.hash_one((1_u8, key)))
    }

    /// Whether this is the record that a key has now.
    pub(crate) fn is_living(&self, key: &[u8], at: Revision) -> bool {
        self.living.get(&self.hash_of(key)).is_some_and(|living| living.at() == at)
    }

    /// Summarizes the keys of the last revision. The hash is the one that reading all keys of a member with these data gives.
    pub(crate) fn summarize_keys<P: ReadAt>(&self, database: &Database<P>) -> Result<KeySummary, Damage> {
        let mut hash = 0;
        let mut largest = LargestEntries::default();
        self.for_each_key(database, |key, Record { value, lease, created, modified, version }| {
            hash = quorate_client::key_hash::add_to_hash(
                hash,
                &key,
                &value,
                [created, modified, version, lease],
            );
            largest.add((key.len() + value.len()) as u64);
        })?;
        Ok(KeySummary { hash, largest })
    }

    /// Calls `each` for every key of the last revision.
    pub fn for_each_key<P: ReadAt>(
        &self,
        database: &Database<P>,
        mut each: impl FnMut(Vec<u8>, Record),
    ) -> Result<(), Damage> {
        for_each_record(database, |_, at, _, value| {
            let Versioned { key, created, modified, version, value, lease } = decode_record(value)?;
            if !key.is_empty() && self.is_living(&key, at) {
                each(key, Record { value, lease, created, modified, version });
            }
            Ok(())
        })
    }

    /// The hash that a member with these data computes for the last revision, if its history is compacted up to
    /// `compacted` (`unsafeHashByRev` in server/storage/mvcc/hash.go).
    pub fn hash<P: ReadAt>(&self, database: &Database<P>, compacted: i64) -> Result<u32, Damage> {
        if compacted == self.compacted
            && let Some(hash) = self.hash
        {
            return Ok(hash);
        }
        let mut hash = crc32c::crc32c(KEYS);
        for_each_record(database, |name, at, deleted, value| {
            let is_outdated =
                || decode_record::<Leased>(value).map(|record| !self.is_living(&record.key, at));
            let left_out = (at.0 <= compacted && !self.living.is_empty() && is_outdated()?)
                || (at.0 == compacted && deleted);
            if !left_out {
                hash = add_to_hash(hash, name, value);
            }
            Ok(())
        })?;
        Ok(hash)
    }
}

/// The leases of living keys.
pub(crate) fn used_leases<P: ReadAt>(database: &Database<P>) -> Result<BTreeSet<i64>, Damage> {
    let mut leases = HashMap::new();
    for_each_record(database, |_, _, deleted, value| {
        let Leased { key, lease } = decode_record(value)?;
        if deleted || lease == 0 {
            leases.remove(&key);
        } else {
            leases.insert(key, lease);
        }
        Ok(())
    })?;
    Ok(leases.into_values().collect())
}

/// The value in a record.
pub fn value_of<P: ReadAt>(database: &Database<P>, record: &[u8]) -> Result<Vec<u8>, Damage> {
    let keys = database.bucket(KEYS)?.ok_or(Damage::Record)?;
    Ok(decode_record::<KeyValue>(&keys.get(record)?.ok_or(Damage::Record)?)?.value)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::bolt_writer::Writer;

    #[test]
    fn saved_values_do_not_hide_a_later_fence() {
        let fence = b"/__quorate/mirror/dc/fence".to_vec();
        let saved =
            (0..MAX_OWN_KEYS).map(|number| format!("/__quorate/mirror/~saved/dc/{number}").into_bytes());
        let mut writer = Writer::new(tempfile::tempfile().unwrap()).unwrap();
        let mut records = writer.bucket(KEYS);
        for (revision, key) in (2..).zip(saved.chain([fence.clone()])) {
            let record = KeyValue { key, value: Vec::new(), lease: 0 };
            records.put(&record_name((revision, 0), false), &record.encode_to_vec()).unwrap();
        }
        records.finish().unwrap();
        let file = writer.finish().unwrap();
        let bytes = file.metadata().unwrap().len();
        let contents = Contents::of(&Database::open(crate::inspect::OnDisk(file), bytes).unwrap()).unwrap();
        assert!(contents.own_keys == BTreeSet::from([fence]), "{} keys", contents.own_keys.len());
    }
}
