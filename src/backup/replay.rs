//! Reads the files with changes in their order, and checks that they continue one history.

use std::collections::BTreeSet;
use std::io;

use crate::change_log::{Damaged, LogEntry, parse};
use crate::contents::Revision;
use crate::store::StoreError;
use quorate_etcd::bolt::Damage;

#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    #[error("the snapshot before it cannot be read")]
    Base(#[from] Damage),
    #[error("{0}: {1}. Revision {2} is the last one before it")]
    Log(String, Damaged, i64),
    /// A file with changes was written under another name.
    #[error("{0} was written as {1}, so it has other revisions or those of another cluster")]
    Renamed(String, String),
    /// A file with changes continues another history.
    #[error(
        "{0} has another revision {1} than the files before it, because etcd's data were rolled back. Name that revision, an earlier one, or a later backup"
    )]
    Forked(String, i64),
    /// A file with changes lacks the next revision.
    #[error("{0} lacks the changes after revision {1}")]
    Skipped(String, i64),
    /// The store does not return a file.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The changes after this revision have no known time.
    #[error(
        "etcd was not watched at that time, so it is not known when the changes after revision {0} were made. Name a revision"
    )]
    Unwatched(i64),
    /// A file cannot be read or written.
    #[error("a file cannot be read or written")]
    File(#[from] io::Error),
}

/// What has happened in etcd.
pub(crate) enum Change<'a> {
    /// etcd's record of a put or a delete.
    Record {
        at: Revision,
        deleted: bool,
        record: &'a [u8],
    },
    Lease {
        id: i64,
        seconds: i64,
    },
}

/// Where a replay ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayEnd {
    /// The end of this revision.
    Revision(i64),
    /// This time, in milliseconds since 1970.
    Time(i64),
}

#[derive(Clone)]
pub(crate) struct Replay {
    moment: ReplayEnd,
    /// The last revision that was replayed.
    pub(crate) revision: i64,
    /// Checksums of that revision's records, if all are known. The first file of a watch repeats the revision before it, which shows
    /// whether the file continues the same history.
    last_checksums: BTreeSet<u32>,
    /// The [`LogEntry::Time`] of that revision.
    pub(crate) seen: (i64, i64),
    /// Whether a change after the end of the replay was seen.
    pub(crate) passed: bool,
}

impl Replay {
    pub(crate) fn new(after: i64, last_checksums: BTreeSet<u32>, moment: ReplayEnd) -> Self {
        Self { moment, revision: after, last_checksums, seen: (0, 0), passed: false }
    }

    /// Calls `each` for the new changes of the next file, up to the end of the replay.
    pub(crate) fn add(
        &mut self,
        name: &str,
        bytes: &[u8],
        mut each: impl FnMut(Change) -> Result<(), RebuildError>,
    ) -> Result<(), RebuildError> {
        if self.passed {
            return Ok(());
        }
        let entries =
            parse(bytes).map_err(|damaged| RebuildError::Log(name.to_owned(), damaged, self.revision))?;
        // Another follower may have written the file's first revisions, too. Those are skipped.
        let already_replayed = self.revision;
        let mut sub_revision = 0;
        let mut seen = (0, 0);
        let mut is_forked = false;
        for entry in entries {
            let (revision, deleted, record) = match entry {
                LogEntry::Name(written) if written == name => continue,
                LogEntry::Name(written) => return Err(RebuildError::Renamed(name.to_owned(), written)),
                LogEntry::Time(at, since) => {
                    seen = (at, since);
                    continue;
                }
                LogEntry::Lease(id, seconds) => {
                    each(Change::Lease { id, seconds })?;
                    continue;
                }
                LogEntry::Put(revision, record) => (revision, false, record),
                LogEntry::Delete(revision, record) => (revision, true, record),
            };
            let sum = crc32c::crc32c(&record);
            if revision <= already_replayed {
                is_forked |= revision == already_replayed
                    && !self.last_checksums.is_empty()
                    && !self.last_checksums.contains(&sum);
                continue;
            }
            if revision != self.revision && self.is_after(revision, seen)? {
                self.passed = true;
                return Ok(());
            }
            if is_forked {
                return Err(RebuildError::Forked(name.to_owned(), already_replayed));
            }
            if revision == self.revision {
                sub_revision += 1;
            } else if Some(revision) == self.revision.checked_add(1) {
                sub_revision = 0;
                self.revision = revision;
                self.seen = seen;
                self.last_checksums.clear();
            } else {
                return Err(RebuildError::Skipped(name.to_owned(), self.revision));
            }
            self.last_checksums.insert(sum);
            each(Change::Record { at: (revision, sub_revision), deleted, record: &record })?;
        }
        Ok(())
    }

    /// Whether a revision is after the end of the replay. It was seen `at` a time; if `since` is not 0, it was made at any time since.
    fn is_after(&self, revision: i64, (at, since): (i64, i64)) -> Result<bool, RebuildError> {
        match self.moment {
            ReplayEnd::Revision(last) => Ok(revision > last),
            ReplayEnd::Time(time) if at > time && since != 0 && since < time => {
                Err(RebuildError::Unwatched(self.revision))
            }
            ReplayEnd::Time(time) => Ok(at > time),
        }
    }
}
