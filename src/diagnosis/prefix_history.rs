//! The newest changes below a prefix. Puts that follow each other make one row, and so do deletions.

use quorate_etcd::bolt::Damage;

use crate::records::DatabaseFile;

/// Changes that are more revisions apart than this get separate rows.
const MAX_REVISION_GAP: i64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub first_revision: i64,
    pub last_revision: i64,
    pub is_deletion: bool,
    pub changes: u64,
    /// The key of the first change.
    pub key: Vec<u8>,
}

pub struct PrefixHistory {
    prefix: Vec<u8>,
    limit: usize,
    /// The newest first.
    pub rows: Vec<Row>,
    /// Whether there are earlier changes than those of the rows.
    pub is_full: bool,
}

impl PrefixHistory {
    pub fn new(prefix: Vec<u8>, limit: usize) -> Self {
        Self { prefix, limit, rows: Vec::new(), is_full: false }
    }

    /// Adds a change, which must not be newer than any that was added before.
    pub fn add(&mut self, revision: i64, key: &[u8], is_deletion: bool) {
        if self.is_full || !key.starts_with(&self.prefix) {
            return;
        }
        let continues = |row: &&mut Row| {
            row.is_deletion == is_deletion && row.first_revision - revision <= MAX_REVISION_GAP
        };
        if let Some(row) = self.rows.last_mut().filter(continues) {
            row.first_revision = revision;
            row.changes += 1;
            key.clone_into(&mut row.key);
        } else if self.rows.len() < self.limit {
            let key = key.to_vec();
            self.rows.push(Row {
                first_revision: revision,
                last_revision: revision,
                is_deletion,
                changes: 1,
                key,
            });
        } else {
            self.is_full = true;
        }
    }

    /// Adds the history in a database. Returns the revision up to which the database was compacted.
    pub fn add_database(&mut self, file: &DatabaseFile) -> Result<i64, Damage> {
        let compacted = file.least_revision;
        file.read(|record| {
            if record.revision > compacted {
                self.add(record.revision, record.key, record.version == 0);
            }
        })?;
        Ok(compacted)
    }
}
