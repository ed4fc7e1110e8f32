//! Reads all keys with a prefix from etcd, in pages.
//!
//! etcd counts the whole range of a request under its index's lock, whatever the limit (`Revisions` in
//! server/storage/mvcc/index.go). Asking for the rest of the prefix each time would take quadratic time. So a range covers only the keys
//! that begin like those of the last page, and grows again by one byte of that beginning when it is exhausted.

use etcd_client::{Client, Error, GetOptions, GetResponse, KeyValue};
use quorate_etcd::error::EtcdError;

/// Keys in one answer, unless that is too large for the client.
const PAGE: i64 = 500;

/// The same from a member that has other work. etcd builds a whole answer in memory, and a value may have 1.5 MiB.
const SMALL_PAGE: i64 = 64;
/// Such pages are halved above this size.
const SMALL_PAGE_BYTES: usize = 1 << 20;
/// The client refuses larger answers, so that it needs little memory.
const LARGEST_PAGE: usize = 4 << 20;
/// Only a single key may be larger.
pub(crate) const LARGEST_KEY: usize = 32 << 20;

#[derive(Clone)]
pub struct KeyPages {
    /// The revision at which one member's own data are read; `None` for the cluster's current ones.
    revision: Option<i64>,
    prefix: usize,
    /// The next key to read; `None` at the end.
    from: Option<Vec<u8>>,
    /// The next range has the keys that share so many bytes with `from`.
    shared: usize,
    page: i64,
}

impl KeyPages {
    pub fn of(prefix: &[u8]) -> Self {
        let from = if prefix.is_empty() { vec![0] } else { prefix.to_vec() };
        Self { revision: None, prefix: prefix.len(), from: Some(from), shared: prefix.len(), page: PAGE }
    }

    /// All keys that the connected member has at a revision.
    pub fn of_member(revision: i64) -> Self {
        Self { revision: Some(revision), page: 1, ..Self::of(&[]) }
    }

    /// Only those with a prefix.
    pub(crate) fn under(self, prefix: &[u8]) -> Self {
        Self { revision: self.revision, page: self.page, ..Self::of(prefix) }
    }

    /// The next keys, in order. A page may be empty.
    pub async fn next(&mut self, client: &mut Client) -> Result<Option<Vec<KeyValue>>, Error> {
        let Some((from, options, largest)) = self.request() else { return Ok(None) };
        match client.kv_client().max_decoding_message_size(largest).get(from, Some(options)).await {
            Err(Error::GRpcStatus(status))
                if EtcdError::of(status.message()) == Some(EtcdError::ResponseTooLarge) && self.shrink() =>
            {
                Ok(Some(Vec::new()))
            }
            answer => Ok(self.accept(vec![answer?]).pop()),
        }
    }

    /// The key and the options of the next request, and the most bytes of its answer.
    pub(crate) fn request(&self) -> Option<(Vec<u8>, GetOptions, usize)> {
        let from = self.from.clone()?;
        let options = GetOptions::new().with_range(self.end(&from)).with_limit(self.page);
        let options = match self.revision {
            Some(revision) => options.with_revision(revision).with_serializable(),
            None => options,
        };
        Some((from, options, if self.page == 1 { LARGEST_KEY } else { LARGEST_PAGE }))
    }

    fn end(&self, from: &[u8]) -> Vec<u8> {
        after(from.get(..self.shared).unwrap_or(from))
    }

    /// Halves the page, if it has more than one key.
    pub(crate) fn shrink(&mut self) -> bool {
        let can = self.page > 1;
        self.page = (self.page / 2).max(1);
        can
    }

    /// Takes the answers of one or more members to that request, and returns the keys of each in the range that all have covered.
    pub(crate) fn accept(&mut self, answers: Vec<GetResponse>) -> Vec<Vec<KeyValue>> {
        let from = self.from.take().unwrap_or_default();
        let bytes = |answer: &GetResponse| answer.kvs().iter().map(|key| key.value().len()).sum::<usize>();
        self.page = match self.revision {
            Some(_) if answers.iter().any(|answer| bytes(answer) > SMALL_PAGE_BYTES) => {
                (self.page / 2).max(1)
            }
            Some(_) => SMALL_PAGE.min(self.page * 2),
            None => PAGE.min(self.page * 2),
        };
        let cut = answers.iter().filter(|answer| answer.more());
        let ends = cut.filter_map(|answer| Some((answer.kvs().first()?.key(), answer.kvs().last()?.key())));
        self.advance(ends.min_by_key(|(_, last)| *last), self.end(&from));
        let covered = |mut answer: GetResponse| {
            let mut keys = answer.take_kvs();
            keys.truncate(
                keys.partition_point(|key| self.from.as_deref().is_none_or(|next| key.key() < next)),
            );
            keys
        };
        answers.into_iter().map(covered).collect()
    }

    /// `page` has the first and the last key, if the range up to `end` has more.
    fn advance(&mut self, page: Option<(&[u8], &[u8])>, end: Vec<u8>) {
        if let Some((first, last)) = page {
            self.shared = first.iter().zip(last).take_while(|(one, other)| one == other).count();
            self.from = Some([last, &[0]].concat());
        } else if self.shared > self.prefix && end.len() > self.prefix && end != [0] {
            self.shared = end.len() - 1;
            self.from = Some(end);
        }
    }
}

/// The end of the range of all keys with this prefix; `\0` means that there is none.
fn after(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    vec![0]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_of_a_prefix_ends_before_the_next_one() {
        assert_eq!([b"/a/".as_slice(), b"a\xff", b"\xff", b""].map(after), [&b"/a0"[..], b"b", &[0], &[0]]);
    }

    /// Returns the keys that are read of these sorted ones, and how many etcd would count.
    fn read(all: &[Vec<u8>], prefix: &[u8], page: usize) -> (Vec<Vec<u8>>, usize) {
        let (mut pages, mut found, mut counted) = (KeyPages::of(prefix), Vec::new(), 0);
        while let Some(from) = pages.from.take() {
            let end = after(&from[..pages.shared]);
            let range = &all
                [all.partition_point(|key| *key < from)..all.partition_point(|key| end == [0] || *key < end)];
            counted += range.len();
            found.extend(range.iter().take(page).cloned());
            pages.advance((range.len() > page).then(|| (&range[0][..], &range[page - 1][..])), end);
        }
        (found, counted)
    }

    #[test]
    fn every_key_of_the_prefix_is_read_once() {
        let bytes = [0, 1, 254, 255];
        let mut all: Vec<Vec<u8>> = (1..=4)
            .flat_map(|length| {
                (0..4_usize.pow(length))
                    .map(move |number| (0..length).map(|at| bytes[(number >> (2 * at)) & 3]).collect())
            })
            .collect();
        all.sort();
        for (prefix, page) in all
            .iter()
            .take(200)
            .chain([&vec![], &vec![255]])
            .flat_map(|prefix| [1, 2, 7].map(|page| (prefix, page)))
        {
            let wanted: Vec<_> = all.iter().filter(|key| key.starts_with(prefix)).cloned().collect();
            assert_eq!(read(&all, prefix, page).0, wanted, "{prefix:?} in pages of {page}");
        }
    }

    #[test]
    fn what_etcd_counts_grows_with_the_keys_and_not_with_their_square() {
        for count in [100_000, 800_000] {
            let all: Vec<_> = (0..count).map(|number| format!("/k/{number:07}").into_bytes()).collect();
            let (found, counted) = read(&all, b"", 500);
            assert!(found.len() == count && counted < 40 * count, "{counted} for {count} keys");
        }
    }
}
