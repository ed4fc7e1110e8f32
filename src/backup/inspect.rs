//! Opens a snapshot file, and verifies that it is whole.

use std::borrow::Borrow;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use ring::digest::{Context, SHA256};
use tempfile::NamedTempFile;

use crate::contents::Contents;
use crate::metadata::Metadata;
use quorate_etcd::bolt::{Damage, Database, ReadAt};

/// etcd ends a snapshot with the SHA-256 of all bytes before it. The size of the database is a multiple of `BLOCK_BYTES`.
const CHECKSUM_BYTES: usize = 32;
const BLOCK_BYTES: u64 = 512;
/// Time between two reads at the end of a file that still grows.
const GROWTH_PAUSE: Duration = Duration::from_millis(5);

/// The checksum of a snapshot, from its bytes as they come.
pub struct Sum {
    /// The hash of all bytes so far except `tail`: the last 32, which in the end are the checksum itself.
    hasher: Context,
    tail: Vec<u8>,
    length: u64,
}

impl Default for Sum {
    fn default() -> Self {
        Self { hasher: Context::new(&SHA256), tail: Vec::new(), length: 0 }
    }
}

/// A thread that computes the checksum of a file, also while that is still appended to.
pub(crate) struct RunningSum {
    /// Is dropped when the file is complete.
    is_growing: Sender<()>,
    thread: JoinHandle<io::Result<Sum>>,
}

impl RunningSum {
    pub(crate) fn begin(path: &Path) -> io::Result<Self> {
        Self::of_file(File::open(path)?)
    }

    pub(crate) fn of_file(file: File) -> io::Result<Self> {
        let (is_growing, end) = channel();
        let thread = std::thread::Builder::new().spawn(move || {
            let mut sum = Sum::default();
            let mut buffer = vec![0; 1 << 20];
            let mut is_complete = false;
            loop {
                match file.read_at(&mut buffer, sum.length)? {
                    0 if is_complete => return Ok(sum),
                    0 => is_complete = end.recv_timeout(GROWTH_PAUSE) != Err(RecvTimeoutError::Timeout),
                    read => sum.add(buffer.get(..read).unwrap_or_default()),
                }
            }
        })?;
        Ok(Self { is_growing, thread })
    }

    /// Waits for the checksum. The file must be complete.
    fn finish(self) -> io::Result<Sum> {
        drop(self.is_growing);
        self.thread.join().unwrap_or_else(|_| Err(io::Error::other("its checksum was not computed")))
    }

    /// Checks that a complete file ends with its checksum.
    pub(crate) fn check(self) -> Result<(), InvalidSnapshot> {
        self.finish().map_err(Damage::Read)?.checked().map(drop)
    }

    /// Ends a complete database with its checksum, as etcd does.
    pub(crate) fn append_to(self, file: &File) -> io::Result<()> {
        let Sum { mut hasher, tail, length } = self.finish()?;
        hasher.update(&tail);
        file.write_all_at(hasher.finish().as_ref(), length)?;
        file.sync_all()
    }
}

impl Sum {
    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.length += bytes.len() as u64;
        let hashable_bytes = bytes.len().saturating_sub(CHECKSUM_BYTES);
        let (first, rest) = bytes.split_at(hashable_bytes);
        let released_bytes = (self.tail.len() + rest.len()).saturating_sub(CHECKSUM_BYTES);
        self.hasher.update(self.tail.drain(..released_bytes).as_slice());
        self.hasher.update(first);
        self.tail.extend(rest);
    }

    /// The size of the database, if the checksum is right.
    fn checked(self) -> Result<u64, InvalidSnapshot> {
        let bytes = database_bytes(self.length).ok_or(InvalidSnapshot::NoSum)?;
        (self.hasher.finish().as_ref() == self.tail).then_some(bytes).ok_or(InvalidSnapshot::WrongSum)
    }
}

/// A snapshot that is whole.
pub struct Snapshot {
    pub database: Database<OnDisk>,
    pub contents: Contents,
    /// Leases, users, roles and alarms.
    pub metadata: Metadata,
    /// Size of the database.
    pub bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidSnapshot {
    #[error("it does not end with a checksum: it was cut, or is no snapshot of etcd")]
    NoSum,
    /// The checksum is missing, but the database can be read.
    #[error(
        "it does not end with a checksum, like a copy of member/snap/db, which may lack the last writes or be torn. To restore it all the same, give --member-file to `restore` or `backup fetch`, or memberFile: true in a manifest"
    )]
    MemberFile,
    #[error("its checksum is wrong: it was damaged or cut")]
    WrongSum,
    #[error(transparent)]
    Damaged(#[from] Damage),
}

/// The file of a database.
pub struct OnDisk<F = File>(pub F);

impl<F: Borrow<File>> ReadAt for OnDisk<F> {
    fn read_bytes(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.0.borrow().read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

/// Opens a snapshot. The checksum and the buckets are checked concurrently.
pub fn inspect(path: &Path) -> Result<Snapshot, InvalidSnapshot> {
    inspect_with(path, RunningSum::begin(path).map_err(Damage::Read)?)
}

/// Like [`inspect`], for a file whose checksum is being computed already.
pub(crate) fn inspect_with(path: &Path, sum: RunningSum) -> Result<Snapshot, InvalidSnapshot> {
    let (snapshot, sum) = inspect_buckets(path, sum)?;
    sum.check()?;
    Ok(snapshot)
}

/// Checks every bucket without waiting for the checksum. Nothing that is made of the snapshot may be kept until that is checked, too.
pub(crate) fn inspect_buckets(
    path: &Path,
    sum: RunningSum,
) -> Result<(Snapshot, RunningSum), InvalidSnapshot> {
    let length = std::fs::metadata(path).map_err(Damage::Read)?.len();
    let Some(bytes) = database_bytes(length) else {
        // A file that was cut can still be read if it lost only free pages.
        let has_all_pages =
            inspect_member_file(path).is_ok_and(|snapshot| snapshot.database.size() <= length);
        return Err(if has_all_pages { InvalidSnapshot::MemberFile } else { InvalidSnapshot::NoSum });
    };
    match read_and_check_freelist(path, bytes) {
        Ok(snapshot) => Ok((snapshot, sum)),
        // If the checksum is wrong too, that is the more useful error.
        Err(damage) => sum.check().and(Err(damage)),
    }
}

/// The size of the database in a file of this length, if the length is that of a database with a checksum.
fn database_bytes(length: u64) -> Option<u64> {
    length.checked_sub(CHECKSUM_BYTES as u64).filter(|bytes| bytes % BLOCK_BYTES == 0)
}

/// Ends a database that was just written with its checksum, and meanwhile checks every bucket.
pub(crate) fn add_checksum(file: &NamedTempFile) -> Result<Snapshot, InvalidSnapshot> {
    let sum = RunningSum::begin(file.path()).map_err(Damage::Read)?;
    let snapshot =
        read_and_check_freelist(file.path(), file.as_file().metadata().map_err(Damage::Read)?.len());
    sum.append_to(file.as_file()).map_err(Damage::Read)?;
    snapshot
}

/// Opens a snapshot whose checksum was computed while it was written.
pub fn examine(path: &Path, sum: Sum) -> Result<Snapshot, InvalidSnapshot> {
    read_and_check_freelist(path, sum.checked()?)
}

/// Reads a database that has no checksum, such as a copy of `member/snap/db`.
pub fn inspect_member_file(path: &Path) -> Result<Snapshot, InvalidSnapshot> {
    read_snapshot(path, std::fs::metadata(path).map_err(Damage::Read)?.len())
}

/// Reads a database that etcd gets unchanged, so its freelist must be valid. A member's file needs no such check: it is rebuilt first.
fn read_and_check_freelist(path: &Path, bytes: u64) -> Result<Snapshot, InvalidSnapshot> {
    let snapshot = read_snapshot(path, bytes)?;
    snapshot.database.check_free_pages()?;
    Ok(snapshot)
}

fn read_snapshot(path: &Path, bytes: u64) -> Result<Snapshot, InvalidSnapshot> {
    let database = Database::open(OnDisk(File::open(path).map_err(Damage::Read)?), bytes)?;
    let contents = Contents::of(&database)?;
    let metadata = Metadata::of(&database)?;
    Ok(Snapshot { database, contents, metadata, bytes })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn the_checksum_does_not_depend_on_how_the_bytes_come() {
        let mut file = vec![7; 5 * 512];
        file.extend(Sha256::digest(&file).as_slice());
        for step in [1, 7, 31, 32, 33, 100, 2000, file.len()] {
            let sum = |file: &[u8]| {
                let mut sum = Sum::default();
                file.chunks(step).for_each(|bytes| sum.add(bytes));
                sum.checked().map_err(|why| why.to_string())
            };
            assert_eq!(sum(&file), Ok(5 * 512), "{step}");
            assert_eq!(sum(&file[..file.len() - 1]), Err(InvalidSnapshot::NoSum.to_string()), "{step}");
            assert_eq!(sum(&file[512..]), Err(InvalidSnapshot::WrongSum.to_string()), "{step}");
        }
    }

    #[test]
    fn the_checksum_of_a_growing_file_covers_all_that_was_written() {
        let mut bytes = vec![7; 4096 * 512];
        bytes.extend(Sha256::digest(&bytes).as_slice());
        let mut file = NamedTempFile::new().unwrap();
        let sum = RunningSum::begin(file.path()).unwrap();
        for chunk in bytes.chunks(300_000) {
            std::thread::sleep(GROWTH_PAUSE * 2);
            file.write_all(chunk).unwrap();
        }
        assert_eq!(sum.finish().unwrap().checked().unwrap(), 4096 * 512);
    }

    #[test]
    fn a_damaged_list_of_free_pages_is_found() {
        let file = NamedTempFile::new().unwrap();
        let mut writer = crate::bolt_writer::Writer::new(file.reopen().unwrap()).unwrap();
        for name in [b"key".as_slice(), b"meta"] {
            writer.bucket(name).finish().unwrap();
        }
        drop(writer.finish().unwrap());
        let whole = std::fs::read(file.path()).unwrap();
        for (kind, numbers, is_whole) in [
            (16_u16, &[][..], true),
            (2, &[], false),
            (16, &[3_u64, 3], false),
            (16, &[2], false),
            (16, &[900], false),
        ] {
            let mut bytes = whole.clone();
            let count = u16::try_from(numbers.len()).unwrap();
            let list = [kind.to_le_bytes(), count.to_le_bytes(), [0; 2], [0; 2]]
                .concat()
                .into_iter()
                .chain(numbers.iter().flat_map(|number| number.to_le_bytes()));
            bytes.iter_mut().skip(2 * 4096 + 8).zip(list).for_each(|(byte, new)| *byte = new);
            bytes.extend(Sha256::digest(&bytes).as_slice());
            std::fs::write(file.path(), &bytes).unwrap();
            assert_eq!(inspect(file.path()).is_ok(), is_whole, "{kind} {numbers:?}");
        }
    }

    #[test]
    fn a_database_that_lost_only_free_pages_was_cut() {
        use quorate_etcd::bolt::{self, PAGE_HEADER_BYTES};

        let file = NamedTempFile::new().unwrap();
        let mut writer = crate::bolt_writer::Writer::new(file.reopen().unwrap()).unwrap();
        for name in [b"key".as_slice(), b"meta"] {
            writer.bucket(name).finish().unwrap();
        }
        drop(writer.finish().unwrap());
        let mut bytes = std::fs::read(file.path()).unwrap();
        // Both meta pages count one more page, which no bucket uses.
        let pages = bytes.len() / 4096 + 1;
        for page in bytes.chunks_mut(4096).take(2) {
            let meta = &mut page[PAGE_HEADER_BYTES..];
            meta[40..48].copy_from_slice(&(pages as u64).to_le_bytes());
            let sum = bolt::meta_checksum(&meta[..56]);
            meta[56..64].copy_from_slice(&sum.to_le_bytes());
        }
        std::fs::write(file.path(), &bytes).unwrap();
        assert!(inspect_member_file(file.path()).is_ok());
        assert!(matches!(inspect(file.path()), Err(InvalidSnapshot::NoSum)));

        bytes.resize(pages * 4096, 0);
        std::fs::write(file.path(), &bytes).unwrap();
        assert!(matches!(inspect(file.path()), Err(InvalidSnapshot::MemberFile)));
    }
}
