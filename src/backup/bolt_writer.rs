//! Writes a database of bbolt (see [`bolt`](crate::bolt)) from entries that come in their order.

use std::fs::File;
use std::io::{self, BufWriter, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::FileExt as _;

use quorate_etcd::bolt::{BRANCH, ELEMENT_BYTES, FREELIST, LEAF, MAGIC, PAGE_HEADER_BYTES, meta_checksum};

/// The usual size of a page.
const PAGE: usize = 4096;
const PAGE_BYTES: u32 = 4096;
/// A page counts as full at this size, so that etcd has space in it for later changes.
const PAGE_FILL_BYTES: usize = PAGE / 10 * 9;
/// The data begin after the two meta pages, and one page with the list of free pages, which is empty.
const FIRST_DATA_PAGE: u64 = 3;
const META_PAGE_FLAG: u16 = 4;

/// Marks an entry that is a bucket.
const BUCKET_FLAG: u32 = 1;
/// The version of the format.
const VERSION: u32 = 2;

/// A database that is being written.
pub struct Writer {
    file: BufWriter<File>,
    /// Number of the next page.
    next_page: u64,
    /// The buckets so far: name, and root page.
    buckets: Vec<(Vec<u8>, u64)>,
}

/// The first key of a page, and its number.
type Child = (Vec<u8>, u64);

/// A bucket that is being written.
pub struct BucketWriter<'a> {
    writer: &'a mut Writer,
    name: Vec<u8>,
    elements: Elements,
    /// The leaves that are written already.
    leaves: Vec<Child>,
    last_key: Vec<u8>,
}

/// The elements of a page that is not full yet.
#[derive(Default)]
struct Elements {
    /// Flags, key and value of each element; in a branch the value is the number of a page.
    all: Vec<(u32, Vec<u8>, Vec<u8>)>,
    bytes: usize,
}

impl Elements {
    fn push(&mut self, kind: u32, key: &[u8], value: &[u8]) {
        self.bytes += ELEMENT_BYTES + key.len() + value.len();
        self.all.push((kind, key.to_vec(), value.to_vec()));
    }

    /// The page with these elements, including its overflow pages.
    fn page(&self, number: u64, kind: u16) -> io::Result<Vec<u8>> {
        let length = (PAGE_HEADER_BYTES + self.bytes).next_multiple_of(PAGE);
        let mut page =
            page_header(number, kind, narrow_number(self.all.len())?, narrow_number(length / PAGE - 1)?);
        page.reserve_exact(length - PAGE_HEADER_BYTES);
        // Where the data of an element begin, counted from the element.
        let mut data = self.all.len() * ELEMENT_BYTES;
        for (flags, key, value) in &self.all {
            let begin = narrow_number::<u32>(data)?;
            let key_length = narrow_number::<u32>(key.len())?;
            if kind == LEAF {
                let value_length = narrow_number::<u32>(value.len())?;
                for number in [*flags, begin, key_length, value_length] {
                    page.extend(number.to_le_bytes());
                }
                data += value.len();
            } else {
                page.extend(begin.to_le_bytes());
                page.extend(key_length.to_le_bytes());
                page.extend(value);
            }
            data = data + key.len() - ELEMENT_BYTES;
        }
        for (_, key, value) in &self.all {
            page.extend(key);
            if kind == LEAF {
                page.extend(value);
            }
        }
        page.resize(length, 0);
        Ok(page)
    }
}

fn narrow_number<T: TryFrom<usize>>(number: usize) -> io::Result<T> {
    T::try_from(number).map_err(|_| io::Error::other("an entry is too large for a database"))
}

fn page_header(number: u64, kind: u16, elements: u16, overflow_pages: u32) -> Vec<u8> {
    let mut page = number.to_le_bytes().to_vec();
    page.extend(kind.to_le_bytes());
    page.extend(elements.to_le_bytes());
    page.extend(overflow_pages.to_le_bytes());
    page
}

impl Writer {
    /// Begins in an empty file.
    pub fn new(mut file: File) -> io::Result<Self> {
        file.seek(SeekFrom::Start(FIRST_DATA_PAGE * PAGE as u64))?;
        Ok(Self {
            file: BufWriter::with_capacity(1 << 20, file),
            next_page: FIRST_DATA_PAGE,
            buckets: Vec::new(),
        })
    }

    pub fn bucket(&mut self, name: &[u8]) -> BucketWriter<'_> {
        let name = name.to_vec();
        let elements = Elements::default();
        BucketWriter { writer: self, name, elements, leaves: Vec::new(), last_key: Vec::new() }
    }

    fn add(&mut self, elements: &Elements, kind: u16) -> io::Result<u64> {
        let number = self.next_page;
        let page = elements.page(number, kind)?;
        self.file.write_all(&page)?;
        self.next_page += (page.len() / PAGE) as u64;
        Ok(number)
    }

    /// Writes the root bucket and the meta pages, and returns the file.
    pub fn finish(mut self) -> io::Result<File> {
        let mut elements = Elements::default();
        self.buckets.sort_unstable();
        for (name, root) in std::mem::take(&mut self.buckets) {
            // The bucket's root page, and its sequence number.
            elements.push(BUCKET_FLAG, &name, &[root.to_le_bytes(), [0; 8]].concat());
        }
        let root = self.add(&elements, LEAF)?;
        let next_page = self.next_page;
        let file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        for number in 0..FIRST_DATA_PAGE {
            let freelist_page = FIRST_DATA_PAGE - 1;
            let mut page =
                page_header(number, if number == freelist_page { FREELIST } else { META_PAGE_FLAG }, 0, 0);
            if number != freelist_page {
                for number in [MAGIC, VERSION, PAGE_BYTES, 0] {
                    page.extend(number.to_le_bytes());
                }
                // Root page, sequence, freelist page, page count and transaction. The higher transaction marks the newer meta page.
                for number in [root, 0, freelist_page, next_page, number] {
                    page.extend(number.to_le_bytes());
                }
                let sum = meta_checksum(page.get(PAGE_HEADER_BYTES..).unwrap_or_default());
                page.extend(sum.to_le_bytes());
            }
            page.resize(PAGE, 0);
            file.write_all_at(&page, number * PAGE as u64)?;
        }
        Ok(file)
    }
}

impl BucketWriter<'_> {
    /// Adds an entry, whose key must come after the last one.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if !self.last_key.is_empty() && key <= self.last_key.as_slice() {
            return Err(io::Error::other("the entries are not in order"));
        }
        if !self.elements.all.is_empty()
            && self.elements.bytes + ELEMENT_BYTES + key.len() + value.len() > PAGE_FILL_BYTES
        {
            self.write_leaf()?;
        }
        self.elements.push(0, key, value);
        key.clone_into(&mut self.last_key);
        Ok(())
    }

    /// Writes the current leaf, and begins the next one.
    fn write_leaf(&mut self) -> io::Result<()> {
        let elements = std::mem::take(&mut self.elements);
        let number = self.writer.add(&elements, LEAF)?;
        let first = elements.all.into_iter().next().map_or_default(|(_, key, _)| key);
        self.leaves.push((first, number));
        Ok(())
    }

    /// Writes the rest of the bucket, and the pages that lead to its entries.
    pub fn finish(mut self) -> io::Result<()> {
        if !self.elements.all.is_empty() || self.leaves.is_empty() {
            self.write_leaf()?;
        }
        let mut level = self.leaves;
        while level.len() > 1 {
            let mut above = Vec::new();
            for children in split_into_branches(level) {
                let mut elements = Elements::default();
                for (key, number) in &children {
                    elements.push(0, key, &number.to_le_bytes());
                }
                let number = self.writer.add(&elements, BRANCH)?;
                above.extend(children.into_iter().next().map(|(key, _)| (key, number)));
            }
            level = above;
        }
        self.writer.buckets.extend(level.into_iter().map(|(_, number)| (self.name.clone(), number)));
        Ok(())
    }
}

/// Divides at least two pages among the branch pages above them. Each gets at least two: bbolt panics when it rebalances
/// the only child of a branch (`rebalance` in node.go).
fn split_into_branches(pages: Vec<Child>) -> Vec<Vec<Child>> {
    let mut branches = Vec::new();
    let mut children = Vec::new();
    let mut bytes = 0;
    let mut pages_left = pages.len();
    for child in pages {
        let size = ELEMENT_BYTES + child.0.len() + size_of::<u64>();
        if children.len() >= 2 && pages_left >= 2 && bytes + size > PAGE_FILL_BYTES {
            branches.push(std::mem::take(&mut children));
            bytes = 0;
        }
        children.push(child);
        bytes += size;
        pages_left -= 1;
    }
    branches.push(children);
    branches
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_etcd::bolt::Database;

    #[test]
    fn no_branch_has_a_single_child() {
        for (key, pages) in
            [17, 1500, 5000].into_iter().flat_map(|key| (2..400).map(move |pages| (key, pages)))
        {
            let all = split_into_branches((0..pages).map(|number| (vec![0; key], number)).collect());
            assert!(all.iter().all(|children| children.len() >= 2), "{pages} pages with keys of {key} bytes");
            assert!(all.concat().into_iter().map(|(_, number)| number).eq(0..pages));
        }
    }

    #[test]
    fn what_was_written_is_read_back() {
        let mut writer = Writer::new(tempfile::tempfile().unwrap()).unwrap();
        let value = |number: u32| vec![b'v'; usize::try_from(number * 7919 % 9000).unwrap()];
        let mut many = writer.bucket(b"many");
        for number in 0..20_000_u32 {
            many.put(&number.to_be_bytes(), &value(number)).unwrap();
        }
        assert!(many.put(&5_u32.to_be_bytes(), b"").is_err(), "out of order");
        many.finish().unwrap();
        writer.bucket(b"none").finish().unwrap();
        let file = writer.finish().unwrap();
        let length = file.metadata().unwrap().len();
        assert_eq!(length % PAGE as u64, 0);
        let database = Database::open(crate::inspect::OnDisk(file), length).unwrap();
        assert_eq!(database.buckets().unwrap(), [b"many".to_vec(), b"none".to_vec()]);
        let many = database.bucket(b"many").unwrap().unwrap();
        let mut next = 0_u32;
        many.for_each(&mut |key, found| {
            assert_eq!((key, found), (&next.to_be_bytes()[..], value(next).as_slice()));
            next += 1;
            Ok(())
        })
        .unwrap();
        assert_eq!(next, 20_000);
        assert_eq!(many.get(&777_u32.to_be_bytes()).unwrap(), Some(value(777)));
        assert_eq!(database.bucket(b"none").unwrap().unwrap().get(b"x").unwrap(), None);
    }
}
