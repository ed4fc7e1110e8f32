//! Opens a snapshot file, and proves that it is whole.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use sha2::{Digest as _, Sha256};

use crate::bolt::{Damage, Database, Pages};
use crate::contents::Contents;
use crate::metadata::Metadata;

/// etcd ends a snapshot with the SHA-256 of all before it. The database is a number of blocks of this size.
const SUM: usize = 32;
const BLOCK: u64 = 512;

/// The checksum of a snapshot, from its bytes as they come.
#[derive(Default)]
pub struct Sum {
    /// All but the last bytes, which are the checksum itself.
    before: Sha256,
    last: Vec<u8>,
    length: u64,
}

impl Sum {
    fn of(mut file: File) -> io::Result<Self> {
        let (mut sum, mut buffer) = (Self::default(), vec![0; 1 << 20]);
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(sum),
                read => sum.add(buffer.get(..read).unwrap_or_default()),
            }
        }
    }

    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.length += bytes.len() as u64;
        let known = bytes.len().saturating_sub(SUM);
        let (first, rest) = bytes.split_at(known);
        let old = (self.last.len() + rest.len()).saturating_sub(SUM);
        self.before.update(self.last.drain(..old).as_slice());
        self.before.update(first);
        self.last.extend(rest);
    }

    /// The size of the database, if the checksum is right.
    fn checked(self) -> Result<u64, InvalidSnapshot> {
        let bytes = self.length.checked_sub(SUM as u64).filter(|bytes| bytes % BLOCK == 0);
        let bytes = bytes.ok_or(InvalidSnapshot::NoSum)?;
        (self.before.finalize().as_slice() == self.last).then_some(bytes).ok_or(InvalidSnapshot::WrongSum)
    }
}

/// A snapshot that is whole.
pub struct Snapshot {
    pub database: Database<File>,
    pub contents: Contents,
    /// All else that it holds.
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

impl Pages for File {
    fn part(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

/// Checks the checksum and every bucket, side by side.
pub fn inspect(path: &Path) -> Result<Snapshot, InvalidSnapshot> {
    let file = File::open(path).map_err(Damage::Read)?;
    let length = file.metadata().map_err(Damage::Read)?.len();
    // A file that was cut can still be read if it lost only free pages.
    let has_all_pages = |snapshot: Snapshot| snapshot.database.size() <= length;
    std::thread::scope(|scope| {
        let sum = scope.spawn(|| Sum::of(file));
        let snapshot = read_as_it_is(path, length.saturating_sub(SUM as u64));
        let sum = sum.join().unwrap_or_else(|_| Err(io::Error::other("its checksum was not computed")));
        match sum.map_err(Damage::Read)?.checked() {
            Err(InvalidSnapshot::NoSum) if inspect_member_file(path).is_ok_and(has_all_pages) => {
                Err(InvalidSnapshot::MemberFile)
            }
            Err(invalid) => Err(invalid),
            Ok(_) => snapshot,
        }
    })
}

/// Reads a file of which this is the checksum.
pub fn examine(path: &Path, sum: Sum) -> Result<Snapshot, InvalidSnapshot> {
    read_as_it_is(path, sum.checked()?)
}

/// Reads a database that has no checksum, such as a copy of `member/snap/db`.
pub fn inspect_member_file(path: &Path) -> Result<Snapshot, InvalidSnapshot> {
    read(path, std::fs::metadata(path).map_err(Damage::Read)?.len())
}

/// Reads a database that etcd gets unchanged. A member's file is written anew first, without its free pages.
fn read_as_it_is(path: &Path, bytes: u64) -> Result<Snapshot, InvalidSnapshot> {
    let snapshot = read(path, bytes)?;
    snapshot.database.check_free_pages()?;
    Ok(snapshot)
}

fn read(path: &Path, bytes: u64) -> Result<Snapshot, InvalidSnapshot> {
    let database = Database::open(File::open(path).map_err(Damage::Read)?, bytes)?;
    let (contents, metadata) = (Contents::of(&database)?, Metadata::of(&database)?);
    Ok(Snapshot { database, contents, metadata, bytes })
}

#[cfg(test)]
mod tests {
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
    fn a_damaged_list_of_free_pages_is_found() {
        let file = tempfile::NamedTempFile::new().unwrap();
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
            let (mut bytes, count) = (whole.clone(), u16::try_from(numbers.len()).unwrap());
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
        use crate::bolt::{self, HEADER};

        let file = tempfile::NamedTempFile::new().unwrap();
        let mut writer = crate::bolt_writer::Writer::new(file.reopen().unwrap()).unwrap();
        for name in [b"key".as_slice(), b"meta"] {
            writer.bucket(name).finish().unwrap();
        }
        drop(writer.finish().unwrap());
        let mut bytes = std::fs::read(file.path()).unwrap();
        // Both meta pages count one more page, which no bucket uses.
        let pages = bytes.len() / 4096 + 1;
        for page in bytes.chunks_mut(4096).take(2) {
            let meta = &mut page[HEADER..];
            meta[40..48].copy_from_slice(&(pages as u64).to_le_bytes());
            let sum = bolt::sum(&meta[..56]);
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
