//! Reads a streamed database without a file: [`Sieve`] keeps its small buckets, and [`Sizes`] finds its largest entries.
//!
//! A page may precede its parent, so each page is judged by itself. Free pages that look like pages in use count, too.

use std::collections::BTreeMap;
use std::io;

use crate::bolt::{self, Damage, Database, ReadAt};
use crate::read_limits::LargestEntries;

/// A database begins with two meta pages.
const META_PAGES: u64 = 2;
/// bbolt's smallest page, which has all of a meta page's content.
const MIN_PAGE_BYTES: usize = 4096;

/// Cuts a streamed database into its pages.
#[derive(Default)]
struct Splitter {
    page_bytes: usize,
    /// The beginning of the next page.
    pending: Vec<u8>,
    next_page: u64,
}

impl Splitter {
    /// Takes the next bytes of the database. `each` gets every complete page with its number.
    fn push(&mut self, bytes: &[u8], mut each: impl FnMut(u64, &[u8])) -> Result<(), Damage> {
        self.pending.extend_from_slice(bytes);
        if self.page_bytes == 0 {
            if self.pending.len() < MIN_PAGE_BYTES {
                return Ok(());
            }
            self.page_bytes = bolt::page_size(&self.pending).ok_or(Damage::NoDatabase)?;
        }
        for page in self.pending.chunks_exact(self.page_bytes) {
            each(self.next_page, page);
            self.next_page += 1;
        }
        self.pending.drain(..self.pending.len() - self.pending.len() % self.page_bytes);
        Ok(())
    }
}

/// Upper bounds for the largest entries. Each page with its overflow counts as one entry, so any `n` real entries take at most as
/// many bytes as the `n` largest of these.
#[derive(Default)]
pub struct Sizes {
    splitter: Splitter,
    pub largest: LargestEntries,
}

impl Sizes {
    /// Takes the next bytes of the database.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Damage> {
        self.splitter.push(bytes, |number, page| {
            if let Some((_, overflow)) = bolt::tree_page(page, number) {
                self.largest.add((u64::from(overflow) + 1) * page.len() as u64);
            }
        })
    }
}

/// Keeps the pages that hold no keys.
#[derive(Default)]
pub struct Sieve {
    splitter: Splitter,
    /// The pages below this number continue a page that was kept.
    overflow_end: u64,
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Sieve {
    /// Takes the next bytes of the database.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Damage> {
        self.splitter.push(bytes, |number, page| {
            if let Some((_, overflow)) = bolt::tree_page(page, number).filter(|(key, _)| !is_revision(key)) {
                self.overflow_end = self.overflow_end.max(number + 1 + u64::from(overflow));
            }
            if number < META_PAGES.max(self.overflow_end) {
                self.pages.insert(number, page.to_vec());
            }
        })
    }

    pub fn kept_bytes(&self) -> usize {
        self.pages.len() * self.splitter.page_bytes
    }

    /// The database, in which all buckets but that of the keys can be read.
    pub fn open(self) -> Result<Database<Self>, Damage> {
        let bytes = self.splitter.next_page * self.splitter.page_bytes as u64;
        Database::open(self, bytes)
    }
}

/// Whether a key of bbolt is a revision: eight bytes, `_`, eight bytes, and a mark if it is that of a deletion.
fn is_revision(key: &[u8]) -> bool {
    matches!(key, [0, _, _, _, _, _, _, _, b'_', 0, _, _, _, _, _, _, _, ..] if key.len() <= 18)
}

impl ReadAt for Sieve {
    /// Reads from the beginning of a page.
    fn read_bytes(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut number =
            offset.checked_div(self.splitter.page_bytes as u64).ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut bytes = Vec::new();
        while bytes.len() < length {
            bytes.extend_from_slice(self.pages.get(&number).ok_or(io::ErrorKind::InvalidData)?);
            number += 1;
        }
        bytes.truncate(length);
        Ok(bytes)
    }
}
