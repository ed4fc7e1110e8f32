//! What a database of etcd holds, and the hash by which etcd compares members (HashKV).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};

use crate::bolt::{Damage, Database, Pages};

/// The bucket with a record for each change of a key.
pub(crate) const KEYS: &[u8] = b"key";
const META: &[u8] = b"meta";
/// The revisions up to which history was compacted, and will be.
const COMPACTED: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];

/// The version of the database's format, such as 3.6.0.
const VERSION: &[u8] = b"storageVersion";

/// A key as etcd stores it (`mvccpb.KeyValue`).
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Its value.
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    /// Its lease; 0 if it has none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// The same without its value, which may be large.
#[derive(Clone, PartialEq, prost::Message)]
struct Leased {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(int64, tag = "6")]
    lease: i64,
}

/// The revision of a record: that of its transaction, and its place in it.
type Revision = (i64, i64);

/// Main parts of a database.
pub struct Contents {
    /// The last revision.
    pub revision: i64,
    /// The revision up to which its history was compacted, or was to be.
    pub compacted: i64,
    /// The minor version of etcd 3 that has written it, if that is told: from 3.6 on.
    pub minor: Option<u32>,
    /// The record of each living key, by a hash of the key.
    living: HashMap<u64, Revision>,
    hasher: RandomState,
    /// The hash for `compacted`, if it is known without another look at the database.
    hash: Option<u32>,
}

/// The name of a record, which [`revision`] reads.
pub(crate) fn record_name((revision, place): Revision, deleted: bool) -> Vec<u8> {
    let end: &[u8] = if deleted { b"t" } else { b"" };
    [&revision.to_be_bytes(), &b"_"[..], &place.to_be_bytes(), end].concat()
}

/// Reads the name of a record: 8 bytes, `_`, 8 bytes, and `t` if the key was deleted.
pub(crate) fn revision(name: &[u8]) -> Option<(Revision, bool)> {
    let number = |from: usize| Some(i64::from_be_bytes(name.get(from..from + 8)?.try_into().ok()?));
    let deleted = match name.get(17..)? {
        b"" => false,
        b"t" => true,
        _ => return None,
    };
    (name.get(8) == Some(&b'_')).then_some(((number(0)?, number(9)?), deleted))
}

/// Calls `each` for every record: its name, its revision, whether its key was deleted, and its value.
fn records<P: Pages>(
    database: &Database<P>,
    mut each: impl FnMut(&[u8], Revision, bool, &[u8]) -> Result<(), Damage>,
) -> Result<(), Damage> {
    let Some(keys) = database.bucket(KEYS)? else { return Ok(()) };
    keys.for_each(&mut |name, value| {
        let (at, deleted) = revision(name).ok_or(Damage::Record)?;
        each(name, at, deleted, value)
    })
}

fn decoded<T: prost::Message + Default>(value: &[u8]) -> Result<T, Damage> {
    T::decode(value).map_err(|_| Damage::Record)
}

/// Adds a record to the hash of a member.
fn add(hash: u32, name: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(hash, name), value)
}

impl Contents {
    /// Reads all records.
    pub fn of<P: Pages>(database: &Database<P>) -> Result<Self, Damage> {
        let mut contents = Self {
            revision: 1,
            compacted: 0,
            minor: None,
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
        // The hash leaves out those that were compacted, which are usually not there any more.
        let (mut hash, mut early) = (crc32c::crc32c(KEYS), 0);
        records(database, |name, at, deleted, value| {
            let key = contents.hasher.hash_one(decoded::<Leased>(value)?.key);
            contents.revision = contents.revision.max(at.0);
            if at.0 != contents.compacted || !deleted {
                hash = add(hash, name, value);
                early += usize::from(at.0 <= contents.compacted);
            }
            if deleted {
                contents.living.remove(&key);
            } else {
                contents.living.insert(key, at);
            }
            Ok(())
        })?;
        let living = contents.living.values().filter(|at| at.0 <= contents.compacted).count();
        contents.hash = (living == early).then_some(hash);
        Ok(contents)
    }

    /// Number of keys. `etcdutl` leaves a record without a key when it raises the revision.
    pub fn keys(&self) -> usize {
        self.living.len() - usize::from(self.living.contains_key(&self.hasher.hash_one(Vec::<u8>::new())))
    }

    /// The hash that a member with these data computes for the last revision, if its history is compacted up to
    /// `compacted` (`unsafeHashByRev` in server/storage/mvcc/hash.go).
    pub fn hash<P: Pages>(&self, database: &Database<P>, compacted: i64) -> Result<u32, Damage> {
        if let Some(hash) = self.hash.filter(|_| compacted == self.compacted) {
            return Ok(hash);
        }
        let mut hash = crc32c::crc32c(KEYS);
        records(database, |name, at, deleted, value| {
            let is_outdated = || -> Result<bool, Damage> {
                Ok(self.living.get(&self.hasher.hash_one(decoded::<Leased>(value)?.key)) != Some(&at))
            };
            let left_out = (at.0 <= compacted && !self.living.is_empty() && is_outdated()?)
                || (at.0 == compacted && deleted);
            if !left_out {
                hash = add(hash, name, value);
            }
            Ok(())
        })?;
        Ok(hash)
    }
}

/// The leases of living keys.
pub(crate) fn used_leases<P: Pages>(database: &Database<P>) -> Result<BTreeSet<i64>, Damage> {
    let mut leases = HashMap::new();
    records(database, |_, _, deleted, value| {
        let Leased { key, lease } = decoded(value)?;
        if deleted || lease == 0 {
            leases.remove(&key);
        } else {
            leases.insert(key, lease);
        }
        Ok(())
    })?;
    Ok(leases.into_values().collect())
}

/// The living keys with a prefix. Of their values there is only a hash, since together they may be larger than the memory.
pub struct Keys {
    found: BTreeMap<Vec<u8>, Living>,
    hasher: RandomState,
    /// Further keys, which had a lease. Their owners are gone, so they would stay for ever.
    leased: BTreeSet<Vec<u8>>,
}

struct Living {
    record: Vec<u8>,
    value: u64,
}

impl Keys {
    /// Those in the snapshot.
    pub fn under<P: Pages>(database: &Database<P>, prefix: &[u8]) -> Result<Self, Damage> {
        let mut keys = Self { found: BTreeMap::new(), hasher: RandomState::new(), leased: BTreeSet::new() };
        records(database, |name, _, deleted, value| {
            let KeyValue { key, value, lease } = decoded(value)?;
            // `etcdutl` leaves a record without a key when it raises the revision.
            if key.is_empty() || !key.starts_with(prefix) {
                return Ok(());
            }
            keys.found.remove(&key);
            keys.leased.remove(&key);
            if !deleted && lease == 0 {
                let value = keys.hasher.hash_one(&value);
                keys.found.insert(key, Living { record: name.to_vec(), value });
            } else if !deleted {
                keys.leased.insert(key);
            }
            Ok(())
        })?;
        Ok(keys)
    }

    /// Removes a key that had a lease. Returns whether there was one.
    pub fn take_leased(&mut self, key: &[u8]) -> bool {
        self.leased.remove(key)
    }

    /// Number of the keys that had a lease and are left.
    pub fn leased(&self) -> usize {
        self.leased.len()
    }

    /// Removes a key. Returns its record, and whether it has this value.
    pub fn take(&mut self, key: &[u8], value: &[u8]) -> Option<(Vec<u8>, bool)> {
        let Living { record, value: hash } = self.found.remove(key)?;
        Some((record, hash == self.hasher.hash_one(value)))
    }

    /// The keys that are left, and their records.
    pub fn rest(self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.found.into_iter().map(|(key, living)| (key, living.record))
    }
}

/// The value in a record.
pub fn value_of<P: Pages>(database: &Database<P>, record: &[u8]) -> Result<Vec<u8>, Damage> {
    let keys = database.bucket(KEYS)?.ok_or(Damage::Record)?;
    Ok(decoded::<KeyValue>(&keys.get(record)?.ok_or(Damage::Record)?)?.value)
}
