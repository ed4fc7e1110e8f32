//! Reads a database of bbolt, which etcd uses: a B+ tree of pages in one file (go.etcd.io/bbolt, internal/common).
//!
//! The file may be cut or damaged anywhere, so every number in it is checked before it is used, and each walk has a bound.

use std::io;

/// The bytes of a database, which are read at any offset.
pub trait ReadAt {
    /// Reads exactly `length` bytes.
    fn read_bytes(&self, offset: u64, length: usize) -> io::Result<Vec<u8>>;
}

#[derive(Debug, thiserror::Error)]
pub enum Damage {
    /// Neither of the two meta pages is valid.
    #[error("it is no database of etcd")]
    NoDatabase,
    /// A page that the database needs is invalid, or lies beyond the end of the file.
    #[error("its page {0} is damaged")]
    Page(u64),
    /// The file is shorter than its database.
    #[error("it was cut")]
    Cut,
    /// An entry that etcd would not have written.
    #[error("one of its records is damaged")]
    Record,
    #[error("it cannot be read")]
    Read(#[from] io::Error),
}

pub struct Database<P> {
    file: P,
    file_bytes: u64,
    page_size: u64,
    root: u64,
    freelist_page: u64,
    allocated_bytes: u64,
}

/// Called for each entry of a bucket, in the order of the keys.
type Each<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Damage> + 'a;

pub const MAGIC: u32 = 0xED0C_DAED;
pub const BRANCH: u16 = 1;
pub const LEAF: u16 = 2;
pub const FREELIST: u16 = 16;
/// Length of a page's header, and of each element after it.
pub const PAGE_HEADER_BYTES: usize = 16;
pub const ELEMENT_BYTES: usize = 16;
/// Offsets in a page's header: its kind, the number of its elements, and of its overflow pages.
const FLAGS_AT: usize = 8;
const COUNT_AT: usize = 10;
const OVERFLOW_AT: usize = 12;
/// Offset of the child's page number in an element of a branch.
const CHILD_AT: usize = 8;
/// Length of a bucket's header: its root page, and its sequence number.
const BUCKET_HEADER_BYTES: usize = 16;
/// Offsets in a meta page's content, which begins with [`MAGIC`].
const PAGE_SIZE_AT: usize = 8;
const ROOT_AT: usize = 16;
const FREELIST_AT: usize = 32;
const PAGE_COUNT_AT: usize = 40;
const TRANSACTION_AT: usize = 48;
/// Length of a meta page's content, without its checksum.
const META_BYTES: usize = 56;
/// bbolt uses the page size of the machine on which the file was made.
const PAGE_SIZES: [u64; 5] = [4096, 8192, 16384, 32768, 65536];
/// A deeper tree must contain a cycle.
const MAX_TREE_DEPTH: usize = 32;

/// A meta page, which describes the database. There are two, and the newer valid one is used.
struct Meta {
    page_size: u64,
    root: u64,
    /// The page with the list of free pages; `u64::MAX` if no list is stored, as is usual for etcd.
    freelist_page: u64,
    /// Number of pages, free ones included.
    page_count: u64,
    transaction: u64,
}

impl Meta {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let meta = bytes.get(PAGE_HEADER_BYTES..)?;
        let sum = meta_checksum(meta.get(..META_BYTES)?);
        let page_size = u64::from(u32_at(meta, PAGE_SIZE_AT)?);
        let valid =
            u32_at(meta, 0)? == MAGIC && u64_at(meta, META_BYTES)? == sum && PAGE_SIZES.contains(&page_size);
        valid.then_some(Self {
            page_size,
            root: u64_at(meta, ROOT_AT)?,
            freelist_page: u64_at(meta, FREELIST_AT)?,
            page_count: u64_at(meta, PAGE_COUNT_AT)?,
            transaction: u64_at(meta, TRANSACTION_AT)?,
        })
    }
}

/// The checksum of a meta page: 64 bits of FNV-1a.
pub fn meta_checksum(bytes: &[u8]) -> u64 {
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

impl<P: ReadAt> Database<P> {
    /// Opens the database in the first `file_bytes` bytes.
    pub fn open(file: P, file_bytes: u64) -> Result<Self, Damage> {
        let meta =
            |offset: u64| Meta::parse(&file.read_bytes(offset, PAGE_HEADER_BYTES + META_BYTES + 8).ok()?);
        let first = meta(0);
        let second = match &first {
            Some(first) => meta(first.page_size),
            None => PAGE_SIZES.into_iter().find_map(meta),
        };
        let newest = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let Meta { page_size, root, freelist_page, page_count, .. } = newest.ok_or(Damage::NoDatabase)?;
        Ok(Self {
            file,
            file_bytes,
            page_size,
            root,
            freelist_page,
            allocated_bytes: page_count.saturating_mul(page_size),
        })
    }

    /// The size of all pages of the database, in bytes. A member's file may be longer.
    pub fn size(&self) -> u64 {
        self.allocated_bytes
    }

    /// Checks the list of free pages, which no bucket refers to. With a damaged list, bbolt panics or overwrites pages in use.
    pub fn check_free_pages(&self) -> Result<(), Damage> {
        if self.freelist_page == u64::MAX {
            return Ok(());
        }
        let page = self.page(self.freelist_page)?;
        let list_pages = self.freelist_page..self.freelist_page + page.len() as u64 / self.page_size;
        let validate = || {
            if u16_at(&page, FLAGS_AT) != Some(FREELIST) {
                return None;
            }
            let count = u16_at(&page, COUNT_AT)?;
            // A list of 65,535 or more pages has its length in its first entry.
            let (skipped, count) = if count == u16::MAX {
                (1, usize::try_from(u64_at(&page, PAGE_HEADER_BYTES)?).ok()?)
            } else {
                (0, count.into())
            };
            let (all, _) = page.get(PAGE_HEADER_BYTES..)?.as_chunks::<8>();
            let mut numbers: Vec<u64> =
                all.get(skipped..)?.get(..count)?.iter().copied().map(u64::from_le_bytes).collect();
            numbers.sort_unstable();
            let may_be_free = |number: &u64| {
                (2..self.allocated_bytes / self.page_size).contains(number) && !list_pages.contains(number)
            };
            (numbers.is_sorted_by(|one, next| one < next) && numbers.iter().all(may_be_free)).then_some(())
        };
        validate().ok_or(Damage::Page(self.freelist_page))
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

    /// Calls `each` for every entry of a bucket, if that exists.
    pub fn for_each(&self, bucket: &[u8], each: &mut Each) -> Result<(), Damage> {
        self.bucket(bucket)?.map_or(Ok(()), |bucket| bucket.for_each(each))
    }

    /// The bucket with this name, if it exists.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'_, P>>, Damage> {
        let Some(entry) = self.root()?.get(name)? else { return Ok(None) };
        let number = u64_at(&entry, 0).ok_or(Damage::Page(self.root))?;
        // A small bucket is inline: its only page follows the bucket's header in the entry.
        let page = if number == 0 {
            entry.get(BUCKET_HEADER_BYTES..).unwrap_or_default().to_vec()
        } else {
            self.page(number)?
        };
        Ok(Some(Bucket { database: self, page, number }))
    }

    fn page(&self, number: u64) -> Result<Vec<u8>, Damage> {
        self.page_within(number, &mut (self.file_bytes / self.page_size))
    }

    /// Reads a page and its overflow pages, and subtracts their number from `pages_left`.
    fn page_within(&self, number: u64, pages_left: &mut u64) -> Result<Vec<u8>, Damage> {
        let damaged = || Damage::Page(number);
        let begin = number.checked_mul(self.page_size).ok_or_else(damaged)?;
        let read = |page_count: u64| -> Result<Vec<u8>, Damage> {
            let length = page_count * self.page_size;
            let fits = begin.checked_add(length).is_some_and(|end| end <= self.file_bytes);
            if !fits {
                return Err(damaged());
            }
            let length = usize::try_from(length).map_err(|_| damaged())?;
            Ok(self.file.read_bytes(begin, length)?)
        };
        let first = read(1)?;
        let page_count = u64::from(u32_at(&first, OVERFLOW_AT).ok_or_else(damaged)?) + 1;
        if u64_at(&first, 0) != Some(number) {
            return Err(damaged());
        }
        *pages_left = pages_left.checked_sub(page_count).ok_or_else(damaged)?;
        if page_count == 1 { Ok(first) } else { read(page_count) }
    }
}

pub struct Bucket<'a, P> {
    database: &'a Database<P>,
    page: Vec<u8>,
    number: u64,
}

/// The state of a walk through a bucket.
struct Walk {
    /// Pages that the walk may still read.
    pages_left: u64,
    /// The last key. bbolt panics at keys that are out of order.
    last_key: Option<Vec<u8>>,
    is_reversed: bool,
}

impl<P: ReadAt> Bucket<'_, P> {
    /// Calls `each` for every entry, in the order of the keys.
    pub fn for_each(&self, each: &mut Each) -> Result<(), Damage> {
        self.visit(false, each).map(drop)
    }

    /// Calls `each` for every entry, from the last key to the first. Returns the bytes of the bucket's own pages.
    pub fn for_each_reversed(&self, each: &mut Each) -> Result<u64, Damage> {
        self.visit(true, each)
    }

    fn visit(&self, is_reversed: bool, each: &mut Each) -> Result<u64, Damage> {
        let Database { file_bytes, page_size, .. } = *self.database;
        let mut walk = Walk { pages_left: file_bytes / page_size, last_key: None, is_reversed };
        self.walk(&self.page, self.number, 0, &mut walk, each)?;
        let root_bytes = if self.number == 0 { 0 } else { self.page.len() as u64 };
        Ok(root_bytes + (file_bytes / page_size - walk.pages_left) * page_size)
    }

    pub fn get(&self, wanted: &[u8]) -> Result<Option<Vec<u8>>, Damage> {
        let mut page = self.page.clone();
        let mut number = self.number;
        for _ in 0..MAX_TREE_DEPTH {
            let damaged = || Damage::Page(number);
            let (kind, elements) = page_elements(&page).ok_or_else(damaged)?;
            if kind == LEAF {
                for element in elements {
                    let (key, value) = leaf_entry(&page, element).ok_or_else(damaged)?;
                    if key == wanted {
                        return Ok(Some(value.to_vec()));
                    }
                }
                return Ok(None);
            }
            // The last child whose first key is at most `wanted`; else the first child.
            let mut child = None;
            for element in elements {
                let is_at_or_before = first_key(&page, element).ok_or_else(damaged)? <= wanted;
                if is_at_or_before || child.is_none() {
                    child = u64_at(&page, element + CHILD_AT);
                }
            }
            if kind != BRANCH {
                return Err(damaged());
            }
            number = child.ok_or_else(damaged)?;
            page = self.database.page(number)?;
        }
        Err(Damage::Page(number))
    }

    fn walk(
        &self,
        page: &[u8],
        number: u64,
        depth: usize,
        walk: &mut Walk,
        each: &mut Each,
    ) -> Result<(), Damage> {
        let damaged = || Damage::Page(number);
        let (kind, mut elements) = page_elements(page).ok_or_else(damaged)?;
        while let Some(element) = if walk.is_reversed { elements.next_back() } else { elements.next() } {
            if kind == LEAF {
                let (key, value) = leaf_entry(page, element).ok_or_else(damaged)?;
                if walk
                    .last_key
                    .as_deref()
                    .is_some_and(|last_key| if walk.is_reversed { last_key <= key } else { last_key >= key })
                {
                    return Err(damaged());
                }
                key.clone_into(walk.last_key.get_or_insert_default());
                each(key, value)?;
            } else if kind == BRANCH && depth < MAX_TREE_DEPTH {
                let child = u64_at(page, element + CHILD_AT).ok_or_else(damaged)?;
                let page = self.database.page_within(child, &mut walk.pages_left)?;
                self.walk(&page, child, depth + 1, walk, each)?;
            } else {
                return Err(damaged());
            }
        }
        Ok(())
    }
}

/// The kind of a page, and the offsets of its elements.
fn page_elements(page: &[u8]) -> Option<(u16, impl DoubleEndedIterator<Item = usize> + use<>)> {
    let count = usize::from(u16_at(page, COUNT_AT)?);
    let kind = u16_at(page, FLAGS_AT).filter(|kind| *kind == LEAF || (*kind == BRANCH && count > 0))?;
    Some((kind, (0..count).map(|element| PAGE_HEADER_BYTES + element * ELEMENT_BYTES)))
}

/// The first key below an element of a branch.
fn first_key(page: &[u8], element: usize) -> Option<&[u8]> {
    let key = element.checked_add(usize_at(page, element)?)?;
    page.get(key..key.checked_add(usize_at(page, element + 4)?)?)
}

/// The key and the value of an element in a leaf. Their offset is counted from the element.
fn leaf_entry(page: &[u8], element: usize) -> Option<(&[u8], &[u8])> {
    let key = element.checked_add(usize_at(page, element + 4)?)?;
    let value = key.checked_add(usize_at(page, element + 8)?)?;
    let end = value.checked_add(usize_at(page, element + 12)?)?;
    Some((page.get(key..value)?, page.get(value..end)?))
}

/// The size of the pages of the database that begins with these bytes.
pub(crate) fn page_size(start: &[u8]) -> Option<usize> {
    Meta::parse(start)?.page_size.try_into().ok()
}

/// For a branch or a leaf with this number: its first key, as far as `page` has it, and the number of its overflow pages.
pub(crate) fn tree_page(page: &[u8], number: u64) -> Option<(&[u8], u32)> {
    let (kind, mut elements) = page_elements(page)?;
    let key = elements
        .next()
        .and_then(|element| if kind == LEAF { leaf_key(page, element) } else { first_key(page, element) });
    (u64_at(page, 0)? == number).then_some((key.unwrap_or_default(), u32_at(page, OVERFLOW_AT)?))
}

/// The key of an element in a leaf.
fn leaf_key(page: &[u8], element: usize) -> Option<&[u8]> {
    let key = element.checked_add(usize_at(page, element + 4)?)?;
    page.get(key..key.checked_add(usize_at(page, element + 8)?)?)
}
