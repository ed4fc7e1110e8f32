//! Reads a database of bbolt, which etcd uses: a B+ tree of pages in one file (go.etcd.io/bbolt, internal/common).
//!
//! The file may be cut or damaged anywhere, so every number in it is checked before it is used, and each walk has a bound.

use std::io;

/// The file.
pub trait Pages {
    /// Reads `length` bytes at `offset`.
    fn part(&self, offset: u64, length: usize) -> io::Result<Vec<u8>>;
}

/// The file is no whole database.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    /// Neither of the two pages that describe a database is valid.
    #[error("it is no database of etcd")]
    NoDatabase,
    /// A page that the database needs.
    #[error("its page {0} is damaged")]
    Page(u64),
    /// An entry that etcd would not have written.
    #[error("a record of its keys is damaged")]
    Record,
    /// The file system has refused.
    #[error("it cannot be read")]
    Read(#[from] io::Error),
}

/// An open database.
pub struct Database<P> {
    pages: P,
    length: u64,
    page_size: u64,
    root: u64,
}

/// Called for each entry of a bucket, in the order of the keys.
type Each<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Damage> + 'a;

pub(crate) const MAGIC: u32 = 0xED0C_DAED;
pub(crate) const BRANCH: u16 = 1;
pub(crate) const LEAF: u16 = 2;
/// Length of a page's header, and of each row after it.
pub(crate) const HEADER: usize = 16;
pub(crate) const ROW: usize = 16;
/// Length of the description of a database, without its checksum.
const META: usize = 56;
/// bbolt uses the page size of the machine on which the file was made.
const PAGE_SIZES: [u64; 5] = [4096, 8192, 16384, 32768, 65536];
/// A tree that is deeper refers to itself.
const DEEPEST: usize = 32;

/// The description of a database. There are two, and the newer valid one counts.
struct Meta {
    page_size: u64,
    root: u64,
    transaction: u64,
}

impl Meta {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let meta = bytes.get(HEADER..)?;
        let sum = sum(meta.get(..META)?);
        let page_size = u64::from(u32_at(meta, 8)?);
        let valid =
            u32_at(meta, 0)? == MAGIC && u64_at(meta, META)? == sum && PAGE_SIZES.contains(&page_size);
        valid.then_some(Self { page_size, root: u64_at(meta, 16)?, transaction: u64_at(meta, 48)? })
    }
}

/// The checksum of a description: 64 bits of FNV-1a.
pub(crate) fn sum(bytes: &[u8]) -> u64 {
    let add = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, add)
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(bytes.get(at..at.checked_add(2)?)?.try_into().ok()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(at..at.checked_add(4)?)?.try_into().ok()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at.checked_add(8)?)?.try_into().ok()?))
}

fn usize_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32_at(bytes, at)?).ok()
}

impl<P: Pages> Database<P> {
    /// Opens the database in the first `length` bytes.
    pub fn open(pages: P, length: u64) -> Result<Self, Damage> {
        let meta = |offset: u64| Meta::parse(&pages.part(offset, HEADER + META + 8).ok()?);
        let first = meta(0);
        let second = match &first {
            Some(first) => meta(first.page_size),
            None => PAGE_SIZES.into_iter().find_map(meta),
        };
        let newest = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let Meta { page_size, root, .. } = newest.ok_or(Damage::NoDatabase)?;
        Ok(Self { pages, length, page_size, root })
    }

    fn root(&self) -> Result<Bucket<'_, P>, Damage> {
        Ok(Bucket { database: self, page: self.page(self.root)?, number: self.root })
    }

    /// Names of all buckets, in order.
    pub fn buckets(&self) -> Result<Vec<Vec<u8>>, Damage> {
        let mut names = Vec::new();
        self.root()?.for_each(&mut |name, _| {
            names.push(name.to_vec());
            Ok(())
        })?;
        Ok(names)
    }

    /// The bucket with this name, if it exists.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'_, P>>, Damage> {
        let Some(entry) = self.root()?.get(name)? else { return Ok(None) };
        let number = u64_at(&entry, 0).ok_or(Damage::Page(self.root))?;
        // A small bucket is one page within its entry.
        let page =
            if number == 0 { entry.get(HEADER..).unwrap_or_default().to_vec() } else { self.page(number)? };
        Ok(Some(Bucket { database: self, page, number }))
    }

    fn page(&self, number: u64) -> Result<Vec<u8>, Damage> {
        let damaged = || Damage::Page(number);
        let begin =
            number.checked_mul(self.page_size).filter(|begin| *begin < self.length).ok_or_else(damaged)?;
        let header = self.pages.part(begin, HEADER)?;
        let more = u32_at(&header, 12).ok_or_else(damaged)?;
        let length = (u64::from(more) + 1) * self.page_size;
        if u64_at(&header, 0) != Some(number) || length > self.length - begin {
            return Err(damaged());
        }
        Ok(self.pages.part(begin, usize::try_from(length).map_err(|_| damaged())?)?)
    }
}

/// A bucket of a database.
pub struct Bucket<'a, P> {
    database: &'a Database<P>,
    page: Vec<u8>,
    number: u64,
}

impl<P: Pages> Bucket<'_, P> {
    /// Calls `each` for every entry, in the order of the keys.
    pub fn for_each(&self, each: &mut Each) -> Result<(), Damage> {
        let mut left = self.database.length / self.database.page_size;
        self.walk(&self.page, self.number, 0, &mut left, each)
    }

    /// The value of a key.
    pub fn get(&self, wanted: &[u8]) -> Result<Option<Vec<u8>>, Damage> {
        let (mut page, mut number) = (self.page.clone(), self.number);
        for _ in 0..DEEPEST {
            let damaged = || Damage::Page(number);
            let (kind, rows) = rows(&page).ok_or_else(damaged)?;
            if kind == LEAF {
                for row in rows {
                    let (key, value) = entry(&page, row).ok_or_else(damaged)?;
                    if key == wanted {
                        return Ok(Some(value.to_vec()));
                    }
                }
                return Ok(None);
            }
            // The child that begins last before the key.
            let mut child = None;
            for row in rows {
                let begins = first_key(&page, row).ok_or_else(damaged)? <= wanted;
                if begins || child.is_none() {
                    child = u64_at(&page, row + 8);
                }
            }
            number = child.filter(|_| kind == BRANCH).ok_or_else(damaged)?;
            page = self.database.page(number)?;
        }
        Err(Damage::Page(number))
    }

    /// `left` is how many more pages there can be.
    fn walk(
        &self,
        page: &[u8],
        number: u64,
        depth: usize,
        left: &mut u64,
        each: &mut Each,
    ) -> Result<(), Damage> {
        let damaged = || Damage::Page(number);
        let (kind, rows) = rows(page).ok_or_else(damaged)?;
        for row in rows {
            if kind == LEAF {
                let (key, value) = entry(page, row).ok_or_else(damaged)?;
                each(key, value)?;
            } else if kind == BRANCH && depth < DEEPEST {
                *left = left.checked_sub(1).ok_or_else(damaged)?;
                let child = u64_at(page, row + 8).ok_or_else(damaged)?;
                self.walk(&self.database.page(child)?, child, depth + 1, left, each)?;
            } else {
                return Err(damaged());
            }
        }
        Ok(())
    }
}

/// The kind of a page, and the places of its rows.
fn rows(page: &[u8]) -> Option<(u16, impl Iterator<Item = usize> + use<>)> {
    let count = usize::from(u16_at(page, 10)?);
    Some((u16_at(page, 8)?, (0..count).map(|row| HEADER + row * ROW)))
}

/// The first key below a row of a branch.
fn first_key(page: &[u8], row: usize) -> Option<&[u8]> {
    let key = row.checked_add(usize_at(page, row)?)?;
    page.get(key..key.checked_add(usize_at(page, row + 4)?)?)
}

/// The key and the value of a row in a leaf. Their place is counted from the row.
fn entry(page: &[u8], row: usize) -> Option<(&[u8], &[u8])> {
    let key = row.checked_add(usize_at(page, row + 4)?)?;
    let value = key.checked_add(usize_at(page, row + 8)?)?;
    let end = value.checked_add(usize_at(page, row + 12)?)?;
    Some((page.get(key..value)?, page.get(value..end)?))
}
