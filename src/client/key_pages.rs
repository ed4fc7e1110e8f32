//! Reads all keys with a prefix from etcd, in pages. A page begins with one key, and grows only after full pages of small values.
//!
//! **Invariant:** a page fits into the member's memory whatever its values are. Only at a revision whose sizes a snapshot has shown
//! may it have more keys.

use etcd_client::{Client, Error, GetOptions, GetResponse, KeyValue, ResponseHeader};
use quorate_etcd::error::EtcdError;
use quorate_etcd::read_limits::{MOST_KEYS, Sizing};

use crate::error::classify;
use crate::key_ranges::{FullPage, KeyRanges};
use crate::sizes::largest_entries;

/// The size that a page should have, going by the values of the last one.
const PAGE_BYTES: u64 = 1 << 20;
/// A page has at most this many times the keys of the last one: at first, and once an answer was too large.
const FIRST_GROWTH: u64 = 8;
const CAUTIOUS_GROWTH: u64 = 2;
/// The client refuses larger answers, so that it needs little memory.
const MAX_PAGE_BYTES: usize = 4 << 20;
/// The limit for an answer with a single key, which may be larger than a page.
pub(crate) const MAX_KEY_BYTES: usize = 32 << 20;

#[derive(Clone)]
pub struct KeyPages {
    /// The revision that is read; `None` for the current one.
    revision: Option<i64>,
    /// Whether the member's own data are read, without asking for quorum.
    is_serializable: bool,
    ranges: KeyRanges,
    /// The limit of the next request, in keys, and the highest limit that the member can bear.
    limit: u64,
    most_keys: u64,
    growth: u64,
    /// The highest revision that a member had at its last answer.
    head: Option<i64>,
    /// Present until the first page has shown whether a snapshot is worth reading.
    sizing: Option<Sizing>,
    measured: Option<Measured>,
}

/// The most keys in a page at one revision.
#[derive(Clone, Copy)]
struct Measured {
    revision: i64,
    keys: u64,
}

/// The request for one page.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PageRequest {
    pub(crate) from: Vec<u8>,
    end: Vec<u8>,
    limit: u64,
    revision: i64,
    is_serializable: bool,
}

impl PageRequest {
    pub(crate) fn options(&self) -> GetOptions {
        let options = GetOptions::new().with_range(self.end.clone()).with_limit(self.limit.cast_signed());
        let options = options.with_revision(self.revision);
        if self.is_serializable { options.with_serializable() } else { options }
    }

    /// The maximum size of the answer.
    pub(crate) fn max_bytes(&self) -> usize {
        if self.limit == 1 { MAX_KEY_BYTES } else { MAX_PAGE_BYTES }
    }
}

impl KeyPages {
    pub fn of(prefix: &[u8]) -> Self {
        Self {
            revision: None,
            is_serializable: false,
            ranges: KeyRanges::of(prefix),
            limit: 1,
            most_keys: MOST_KEYS,
            growth: FIRST_GROWTH,
            head: None,
            sizing: None,
            measured: None,
        }
    }

    /// Limits all pages to what the member can bear.
    #[must_use]
    pub fn within(self, sizing: Sizing) -> Self {
        Self { most_keys: sizing.limits.page_keys(sizing.used_bytes), sizing: Some(sizing), ..self }
    }

    /// Reads the keys as the cluster had them at a revision.
    #[must_use]
    pub fn at_revision(self, revision: i64) -> Self {
        Self { revision: Some(revision), ..self }
    }

    /// The keys that the connected member has at a revision. With `None`, each page is of its latest one.
    pub(crate) fn of_member(
        ranges: KeyRanges,
        revision: Option<i64>,
        most_keys: u64,
        sizing: Option<Sizing>,
    ) -> Self {
        Self { revision, is_serializable: true, ranges, most_keys, sizing, ..Self::of(&[]) }
    }

    /// The next keys, in order. A page may be empty.
    pub async fn next(&mut self, client: &mut Client) -> Result<Option<Vec<KeyValue>>, Error> {
        let Some(request) = self.request() else { return Ok(None) };
        let mut keys = client.kv_client().max_decoding_message_size(request.max_bytes());
        let error = match keys.get(request.from.clone(), Some(request.options())).await {
            Ok(answer) => {
                self.measure_if_worthwhile(client, &[&answer]).await;
                return Ok(self.accept(vec![answer]).pop());
            }
            Err(error) => error,
        };
        let can_go_on = match classify(&error) {
            Some(EtcdError::ResponseTooLarge) => self.shrink(),
            Some(EtcdError::Compacted) => self.revision.is_none() && self.forget_sizes(),
            _ => false,
        };
        if can_go_on { Ok(Some(Vec::new())) } else { Err(error) }
    }

    /// Takes the first answers, which count all keys. If those are many, a snapshot of `client`'s member shows their sizes. They hold
    /// for the other members only if those have as many keys.
    pub(crate) async fn measure_if_worthwhile(&mut self, client: &Client, answers: &[&GetResponse]) {
        let (Some(sizing), Some(first)) = (self.sizing.take(), answers.first()) else { return };
        let keys = first.count().unsigned_abs().saturating_mul(answers.len() as u64);
        if answers.iter().all(|answer| answer.count() == first.count())
            && sizing.is_worth_a_snapshot(keys)
            && let Some(revision) = self.revision.or(first.header().map(ResponseHeader::revision))
            && let Some(largest) = largest_entries(client).await
        {
            let keys = sizing.limits.page_keys_for(sizing.used_bytes, &largest).max(self.most_keys);
            self.measured = Some(Measured { revision, keys });
        }
    }

    /// Returns to pages that fit any values. The result is whether sizes were known.
    fn forget_sizes(&mut self) -> bool {
        self.limit = self.limit.min(self.most_keys);
        self.measured.take().is_some()
    }

    /// Continues at this revision, in pages that fit any values.
    pub(crate) fn move_to(&mut self, revision: i64) {
        self.revision = Some(revision);
        self.sizing = None;
        self.forget_sizes();
    }

    pub(crate) fn revision(&self) -> Option<i64> {
        self.revision
    }

    pub(crate) fn next_key(&self) -> Option<&[u8]> {
        self.ranges.next_key()
    }

    pub(crate) fn head(&self) -> Option<i64> {
        self.head
    }

    pub(crate) fn request(&self) -> Option<PageRequest> {
        let (from, end) = self.ranges.current()?;
        let revision = self.revision.or(self.measured.map(|measured| measured.revision)).unwrap_or_default();
        Some(PageRequest { from, end, limit: self.limit, revision, is_serializable: self.is_serializable })
    }

    /// The request after the current one, if all members answer like these.
    pub(crate) fn request_after(&self, answers: &[&GetResponse]) -> Option<PageRequest> {
        let mut pages = self.clone();
        pages.advance(answers);
        pages.request()
    }

    /// Returns to pages of one key. The result is whether pages had more before. etcd has built the whole answer that was too large, so
    /// halving the page would make it build several more.
    pub(crate) fn shrink(&mut self) -> bool {
        self.growth = CAUTIOUS_GROWTH;
        std::mem::replace(&mut self.limit, 1) > 1
    }

    /// Takes the answers of one or more members to [`Self::request`], and returns the keys of each in the range that all have covered.
    pub(crate) fn accept(&mut self, answers: Vec<GetResponse>) -> Vec<Vec<KeyValue>> {
        self.advance(&answers.iter().collect::<Vec<_>>());
        let covered = |mut answer: GetResponse| {
            let mut keys = answer.take_kvs();
            keys.truncate(keys.partition_point(|key| self.next_key().is_none_or(|next| key.key() < next)));
            keys
        };
        answers.into_iter().map(covered).collect()
    }

    fn advance(&mut self, answers: &[&GetResponse]) {
        self.head = answers.iter().filter_map(|answer| Some(answer.header()?.revision())).max();
        let most_keys = self.measured.map_or(self.most_keys, |measured| measured.keys);
        let keys_per_page = answers.iter().copied().filter_map(fitting_keys).fold(most_keys, u64::min).max(1);
        if let Some(page) = answers.iter().copied().filter_map(full_page).min_by_key(|page| page.last) {
            self.limit = keys_per_page.min(self.limit * self.growth);
            self.ranges.continue_after(page, keys_per_page);
        } else {
            self.limit = keys_per_page.min(self.limit);
            self.ranges.finish_range();
        }
    }
}

/// How many keys like these make a page.
fn fitting_keys(answer: &GetResponse) -> Option<u64> {
    let bytes: usize = answer.kvs().iter().map(|pair| pair.key().len() + pair.value().len()).sum();
    (PAGE_BYTES * answer.kvs().len() as u64).checked_div(bytes as u64)
}

fn full_page(answer: &GetResponse) -> Option<FullPage<'_>> {
    let first = answer.kvs().first()?.key();
    let last = answer.kvs().last()?.key();
    answer.more().then_some(FullPage { first, last, counted: answer.count().unsigned_abs() })
}
