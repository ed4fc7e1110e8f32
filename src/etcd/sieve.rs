//! Keeps those pages of a streamed database that do not hold keys. So its small buckets can be read without a file.
//!
//! A page may precede its parent, so each page is judged by itself. Free pages that look like those of a small bucket are kept, too.

use std::collections::BTreeMap;
use std::io;

use crate::bolt::{self, Damage, Database, ReadAt};

/// A database begins with two meta pages.
const META_PAGES: u64 = 2;
/// bbolt's smallest page, which has all of a meta page's content.
const MIN_PAGE_BYTES: usize = 4096;

#[derive(Default)]
pub struct Sieve {
    page_bytes: usize,
    /// The beginning of the next page.
    pending: Vec<u8>,
    next_page: u64,
    /// The pages below this number continue a page that was kept.
    overflow_end: u64,
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Sieve {
    /// Takes the next bytes of the database.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Damage> {
        self.pending.extend_from_slice(bytes);
        if self.page_bytes == 0 {
            if self.pending.len() < MIN_PAGE_BYTES {
                return Ok(());
            }
            self.page_bytes = bolt::page_size(&self.pending).ok_or(Damage::NoDatabase)?;
        }
        let pending = std::mem::take(&mut self.pending);
        let mut pages = pending.chunks_exact(self.page_bytes);
        for page in &mut pages {
            let number = self.next_page;
            self.next_page += 1;
            if let Some((_, overflow)) = bolt::tree_page(page, number).filter(|(key, _)| !is_revision(key)) {
                self.overflow_end = self.overflow_end.max(self.next_page + u64::from(overflow));
            }
            if number < META_PAGES.max(self.overflow_end) {
                self.pages.insert(number, page.to_vec());
            }
        }
        self.pending = pages.remainder().to_vec();
        Ok(())
    }

    pub fn kept_bytes(&self) -> usize {
        self.pages.len() * self.page_bytes
    }

    /// The database, in which all buckets but that of the keys can be read.
    pub fn open(self) -> Result<Database<Self>, Damage> {
        let bytes = self.next_page * self.page_bytes as u64;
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
        let mut number = offset.checked_div(self.page_bytes as u64).ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut bytes = Vec::new();
        while bytes.len() < length {
            bytes.extend_from_slice(self.pages.get(&number).ok_or(io::ErrorKind::InvalidData)?);
            number += 1;
        }
        bytes.truncate(length);
        Ok(bytes)
    }
}
