//! The changes of a cluster since a snapshot, in files that follow each other.
//!
//! A change file begins and ends with a whole revision; both are in its name, with the time of the first. It ends with a
//! checksum. Two followers may write the same revisions, and the first file of a watch repeats the revision before it, so a reader
//! skips the changes of a revision that it knows already.

use std::ops::RangeInclusive;

use quorate_report::backup::name::{moment, stamp};
use sha2::{Digest as _, Sha256};

use crate::series::Series;

/// Ends the name of a change file.
const END: &str = ".log";
/// The first bytes of a change file.
const MAGIC: &[u8] = b"quorate log 1\n";
/// Length of the checksum at the end.
const CHECKSUM_BYTES: usize = 32;
/// Digits of a revision in a name, so that names are in order.
const REVISION_DIGITS: usize = 19;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEntry {
    /// `(seen_at, unwatched_since)`, in milliseconds since 1970. The following changes were seen at the first time. The second is 0,
    /// unless etcd was not watched before: then the changes may have happened at any time since.
    Time(i64, i64),
    /// A lease that is used from here on: its ID, and its time to live in seconds.
    Lease(i64, i64),
    /// A key was put in this revision: etcd's record of it (`mvccpb.KeyValue`).
    Put(i64, Vec<u8>),
    /// A key was deleted in this revision: a record with only the key's name.
    Delete(i64, Vec<u8>),
    /// The name under which the file was written, and so its cluster and its revisions.
    Name(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it was damaged or cut")]
pub struct Damaged;

/// A change file, as far as its name describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub name: String,
    /// The revisions whose changes the file has.
    pub revisions: RangeInclusive<i64>,
    /// When the file's first change was seen, in milliseconds since 1970. In the name it is a whole second.
    pub begins: i64,
}

impl Piece {
    /// Names a file with these revisions.
    pub fn new(series: &Series, revisions: RangeInclusive<i64>, begins: i64) -> Self {
        let first = revisions.start();
        let last = revisions.end();
        let time = stamp(begins);
        let name =
            format!("{}-{first:0REVISION_DIGITS$}-{last:0REVISION_DIGITS$}-{time}{END}", series.begin());
        Self { name, revisions, begins }
    }

    /// Reads the name of a change file, which must begin with `prefix`: the cluster's name and ID.
    pub fn parse(name: &str, prefix: &str) -> Option<Self> {
        let rest = name.strip_suffix(END)?.strip_prefix(prefix)?.strip_prefix('-')?;
        let (first, rest) = rest.split_once('-')?;
        let (last, time) = rest.split_once('-')?;
        let revisions = first.parse().ok()?..=last.parse().ok()?;
        let begins = moment(time)?;
        let has_padded_revisions = first.len() == REVISION_DIGITS && last.len() == REVISION_DIGITS;
        has_padded_revisions.then(|| Self { name: name.to_owned(), revisions, begins })
    }

    /// Reads the name of a change file of any timeline, and also returns its prefix.
    pub(crate) fn with_timeline(name: &str) -> Option<(&str, Self)> {
        let prefix = name.rsplitn(4, '-').nth(3)?;
        Some((prefix, Self::parse(name, prefix)?))
    }

    /// A name directly before those of the files that begin with a revision.
    pub(crate) fn before(prefix: &str, revision: i64) -> String {
        format!("{prefix}-{revision:0REVISION_DIGITS$}")
    }

    /// A name after those of all changes below the revision 10^17, and before those of the snapshots.
    pub(crate) fn after_all(prefix: &str) -> String {
        format!("{prefix}-01")
    }
}

/// Encodes the content of a change file.
pub fn text(entries: &[LogEntry]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for entry in entries {
        let (kind, first, second, record): (u8, i64, i64, &[u8]) = match entry {
            LogEntry::Time(at, since) => (0, *at, *since, &[]),
            LogEntry::Lease(id, seconds) => (1, *id, *seconds, &[]),
            LogEntry::Put(revision, record) => (2, *revision, 0, record),
            LogEntry::Delete(revision, record) => (3, *revision, 0, record),
            LogEntry::Name(name) => (4, 0, 0, name.as_bytes()),
        };
        bytes.push(kind);
        bytes.extend(first.to_be_bytes());
        bytes.extend(second.to_be_bytes());
        // etcd takes no record of 4 GiB.
        bytes.extend(u32::try_from(record.len()).unwrap_or(u32::MAX).to_be_bytes());
        bytes.extend(record);
    }
    let sum = Sha256::digest(&bytes);
    bytes.extend(sum.as_slice());
    bytes
}

/// Decodes the content of a change file, and verifies its checksum.
pub fn parse(bytes: &[u8]) -> Result<Vec<LogEntry>, Damaged> {
    let (body, sum) = bytes.split_at_checked(bytes.len().saturating_sub(CHECKSUM_BYTES)).ok_or(Damaged)?;
    if Sha256::digest(body).as_slice() != sum {
        return Err(Damaged);
    }
    let mut rest = body.strip_prefix(MAGIC).ok_or(Damaged)?;
    let mut entries = Vec::new();
    while let Some((kind, after)) = rest.split_first() {
        let number = |from: usize| Some(i64::from_be_bytes(after.get(from..from + 8)?.try_into().ok()?));
        let length = || Some(u32::from_be_bytes(after.get(16..20)?.try_into().ok()?));
        let first = number(0).ok_or(Damaged)?;
        let second = number(8).ok_or(Damaged)?;
        let end = length().and_then(|length| usize::try_from(length).ok()?.checked_add(20)).ok_or(Damaged)?;
        let record = after.get(20..end).ok_or(Damaged)?.to_vec();
        entries.push(match kind {
            0 => LogEntry::Time(first, second),
            1 => LogEntry::Lease(first, second),
            2 => LogEntry::Put(first, record),
            3 => LogEntry::Delete(first, record),
            4 => LogEntry::Name(String::from_utf8(record).map_err(|_| Damaged)?),
            _ => return Err(Damaged),
        });
        rest = after.get(end..).unwrap_or_default();
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use quorate_etcd::ClusterId;

    use super::*;

    #[test]
    fn entries_come_back_and_damage_is_found_wherever_it_is() {
        let entries = vec![
            LogEntry::Name("main.log".to_owned()),
            LogEntry::Time(1_790_000_000_000, 1_780_000_000_000),
            LogEntry::Lease(-7, 60),
            LogEntry::Put(12, b"record".to_vec()),
            LogEntry::Delete(13, Vec::new()),
        ];
        let bytes = text(&entries);
        assert_eq!(parse(&bytes), Ok(entries));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(parse(&damaged), Err(Damaged), "{at}");
            assert_eq!(parse(&bytes[..at]), Err(Damaged), "{at}");
        }
    }

    #[test]
    fn a_name_says_what_is_in_the_file() {
        let piece = Piece::new(&Series::new("main", ClusterId(7)), 2..=9, 1_790_000_000_123);
        assert_eq!(piece.name, "main-7-0000000000000000002-0000000000000000009-20260921T141320Z.log");
        let found = Piece::parse(&piece.name, "main-7").unwrap();
        assert_eq!((found.revisions, found.begins), (2..=9, 1_790_000_000_000));
        assert_eq!(Piece::parse(&piece.name, "main-8"), None);
    }
}
