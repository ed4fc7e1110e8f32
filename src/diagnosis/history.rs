//! The newest versions of one key, from etcd's answers, a database file, and the files of a continuous backup.

use std::collections::BTreeMap;

use quorate_backup::change_log::{Damaged, LogEntry, Piece, parse};
use quorate_etcd::bolt::Damage;

use crate::records::{DatabaseFile, Record};

/// A put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: i64,
    /// 1 for the put that has created the key; 0 for a deletion.
    pub version: i64,
    /// Length of the value, also if the value itself is not kept.
    pub bytes: usize,
    pub lease: i64,
    /// Empty unless values were asked for.
    pub value: Vec<u8>,
    /// When the change was seen. etcd stores no times, so only a continuous backup has this.
    pub seen: Option<Seen>,
}

/// When a backup saw a change, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    pub at: i64,
    /// Whether the backup was not watching when the change was made, so that the change may be much older than `at`.
    pub is_late: bool,
}

impl Change {
    /// Whether no change of the key lies between `earlier` and this one, as far as their versions show.
    pub fn follows(&self, earlier: &Self) -> bool {
        if self.version == 0 {
            earlier.version > 0
        } else {
            earlier.version.checked_add(1) == Some(self.version)
        }
    }
}

pub struct History {
    key: Vec<u8>,
    limit: usize,
    has_values: bool,
    /// The newest changes by revision. One more than the limit is kept, so that the oldest shown value can be compared with it.
    changes: BTreeMap<i64, Change>,
}

impl History {
    pub fn new(key: Vec<u8>, limit: usize, has_values: bool) -> Self {
        Self { key, limit, has_values, changes: BTreeMap::new() }
    }

    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The newest first, with up to one more than the limit.
    pub fn changes(&self) -> impl Iterator<Item = &Change> {
        self.changes.values().rev()
    }

    /// Whether more changes are known than the limit allows to show.
    pub fn is_full(&self) -> bool {
        self.changes.len() > self.limit
    }

    /// Whether no change up to this revision would be shown, because later changes fill the limit or include the key's creation.
    /// With `all`, changes before a creation are shown, too, so only the limit matters.
    pub fn ends_after(&self, revision: i64, all: bool) -> bool {
        let mut later = self.changes().take_while(|change| change.revision > revision);
        let includes_creation = !all && later.any(|change| change.version == 1);
        includes_creation || self.is_full() && self.changes.keys().all(|kept| *kept > revision)
    }

    fn add(&mut self, record: &Record, seen: Option<Seen>) {
        if record.key != self.key {
            return;
        }
        let Record { revision, version, lease, value, .. } = *record;
        let seen = seen.or_else(|| self.changes.get(&revision)?.seen);
        let kept = if self.has_values { value.to_vec() } else { Vec::new() };
        self.changes
            .insert(revision, Change { revision, version, bytes: value.len(), lease, value: kept, seen });
        if self.changes.len() > self.limit + 1 {
            self.changes.pop_first();
        }
    }

    pub fn add_answer(&mut self, pair: &etcd_client::KeyValue) {
        let revision = pair.mod_revision();
        let version = pair.version();
        let lease = pair.lease();
        self.add(&Record { revision, key: pair.key(), value: pair.value(), version, lease }, None);
    }

    pub fn add_database(&mut self, file: &DatabaseFile) -> Result<(), Damage> {
        file.read(|record| self.add(&record, None)).map(drop)
    }

    pub fn add_piece(&mut self, piece: &Piece, bytes: &[u8]) -> Result<(), Damaged> {
        let mut seen = None;
        for entry in parse(bytes)? {
            match entry {
                LogEntry::Time(at, since) => seen = Some(Seen { at, is_late: since != 0 }),
                LogEntry::Name(name) if name != piece.name => return Err(Damaged),
                // The first file of a watch repeats the revision before it, with a later time.
                LogEntry::Put(revision, record) | LogEntry::Delete(revision, record)
                    if piece.revisions.contains(&revision) =>
                {
                    self.add(&Record::parse(revision, &record).ok_or(Damaged)?, seen);
                }
                LogEntry::Put(..) | LogEntry::Delete(..) | LogEntry::Name(_) | LogEntry::Lease(..) => {}
            }
        }
        Ok(())
    }
}
