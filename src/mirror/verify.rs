//! Compares source and target at fixed revisions while the mirror continues: the target as it is now, and the source at
//! the revision in the target's checkpoint.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{StreamExt, TryStreamExt};
use quorate_client::error::EtcdError;
use quorate_report::mirror::leases::HoldingLeases;

use crate::client::connect::Access;
use crate::config::{Config, MirrorId};
use crate::engine::assembler::WatchEvent;
use crate::engine::batch::KeyChange;
use crate::engine::resync::{Compared, Counts, Differing, Nameless, Page, PageEntry, compare};
use crate::keyspace::{Fate, Keyspace, Side, Span, next_key};
use crate::store::checkpoint::{Checkpoint, Position};
use crate::switchover::etcd_site::EtcdSite;
use crate::switchover::site::{RequestError, Site};
use crate::text::{hidden, shown};

/// Keys of the first page, while their size is unknown.
const FIRST_PAGE_KEYS: usize = 16;
/// Intended bytes of a page.
const INTENDED_PAGE_BYTES: usize = 4 << 20;
/// Keys of a batch, which are read one by one under a common deadline.
const KEYS_PER_BATCH: usize = 100;
/// Limit of batches that are read at the same time.
const MAX_CONCURRENT_BATCHES: usize = 8;
/// Limit of keys named in the result.
const MAX_NAMED_KEYS: usize = 10;

/// Result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyResult {
    /// Revision of the source.
    pub revision: i64,
    /// Revision of the target.
    pub target_revision: i64,
    /// Number of equal and different keys.
    pub counts: Counts,
    /// The first different keys.
    pub named: Vec<Differing>,
}

/// The comparison was not possible.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct VerifyError(pub(crate) String);

impl From<RequestError> for VerifyError {
    fn from(error: RequestError) -> Self {
        Self(error.to_string())
    }
}

/// An etcd, and the revision at which it is read.
pub(crate) struct AtRevision<'a> {
    pub(crate) site: &'a dyn Site,
    pub(crate) revision: i64,
}

/// Reads pages of source and target, each at a fixed revision.
pub(crate) struct PairReader<'a> {
    source: AtRevision<'a>,
    target: AtRevision<'a>,
    /// Checked mappings and patterns.
    keyspace: Keyspace,
    /// The configuration that `keyspace` was compiled from.
    config: Config,
    /// The mirror's holding leases.
    holding: HoldingLeases,
    /// Number of keys in the next page.
    keys: AtomicUsize,
}

/// The keys of both sides in one range.
pub(crate) struct Part {
    /// Keys of the source, in order.
    pub(crate) source: Vec<PageEntry>,
    /// Keys of the target, in order.
    pub(crate) target: Vec<PageEntry>,
    /// The source key at which the next part begins; `None` at the end.
    pub(crate) end: Option<Vec<u8>>,
}

/// Compares all mirrored keys.
pub async fn verify(source: &Access, target: &Access, id: &MirrorId) -> Result<VerifyResult, VerifyError> {
    let source = EtcdSite::new(source.clone(), id.clone());
    let target = EtcdSite::new(target.clone(), id.clone());
    Box::pin(verify_sites(&source, &target)).await
}

/// Compares all mirrored keys of two sites.
pub async fn verify_sites(source: &dyn Site, target: &dyn Site) -> Result<VerifyResult, VerifyError> {
    let TargetState { revision, target_revision, keyspace, config, .. } = TargetState::read(target).await?;
    let source = AtRevision { site: source, revision };
    let target = AtRevision { site: target, revision: target_revision };
    let reader = PairReader::new(source, target, config, keyspace);
    let mut result = VerifyResult {
        revision: reader.source.revision,
        target_revision: reader.target.revision,
        counts: Counts::default(),
        named: Vec::new(),
    };
    let mut cursor: Option<Vec<u8>> = None;
    // Each iteration reads one page.
    while let Some(place) = reader.keyspace.next(cursor.as_deref()) {
        let (compared, end) = reader.page(place, cursor.as_deref()).await?;
        result.add(compared);
        match end {
            Some(end) => cursor = Some(end),
            None => break,
        }
    }
    Ok(result)
}

/// Divides changes into batches of limited size.
fn split_into_batches<'a>(changes: &'a [&'a WatchEvent]) -> Vec<&'a [&'a WatchEvent]> {
    let mut batches = Vec::new();
    let mut from = 0;
    let mut bytes = 0;
    for (at, event) in changes.iter().enumerate() {
        bytes += event.change.bytes();
        if at + 1 - from == KEYS_PER_BATCH || bytes > INTENDED_PAGE_BYTES || at + 1 == changes.len() {
            batches.extend(changes.get(from..=at));
            from = at + 1;
            bytes = 0;
        }
    }
    batches
}

/// The target at one revision, with the checkpoint that it had then.
pub struct TargetState<'a> {
    site: &'a dyn Site,
    /// Revision of the source.
    revision: i64,
    target_revision: i64,
    keyspace: Keyspace,
    config: Config,
}

impl<'a> TargetState<'a> {
    /// Reads the target's checkpoint and its present revision. The revision of the checkpoint would hide all that other clients
    /// have written since.
    pub async fn read(site: &'a dyn Site) -> Result<Self, VerifyError> {
        let own = site.read_own_keys().await?;
        let Some(stored) = &own.checkpoint else {
            return Err(VerifyError(format!(
                "the target has no checkpoint of the mirror {:?}",
                site.id().as_str()
            )));
        };
        let checkpoint =
            Checkpoint::parse(&stored.value).map_err(|problem| VerifyError(problem.to_string()))?;
        let Position::Stream { revision, offset: 0 } = checkpoint.position else {
            return Err(VerifyError(format!(
                "the mirror is in the phase {}: nothing to compare yet",
                checkpoint.position.phase()
            )));
        };
        let config = own.config_of(&checkpoint).map_err(|problem| VerifyError(problem.to_string()))?;
        let keyspace = config.keyspace().map_err(|problem| VerifyError(problem.to_string()))?;
        Ok(Self { site, revision, target_revision: own.revision, keyspace, config })
    }

    /// Compares only the keys of these changes of the source, up to the revision of the checkpoint. All others were found equal
    /// before. The changes must have been read after this state: otherwise a later change could look like a difference.
    pub async fn verify_changed(&self, changes: &[WatchEvent]) -> Result<VerifyResult, VerifyError> {
        let Self { revision, target_revision, .. } = *self;
        let copied = changes.iter().filter(|event| event.revision <= revision);
        let newest: BTreeMap<&[u8], &WatchEvent> =
            copied.map(|event| (event.change.key.as_slice(), event)).collect();
        let newest = newest.into_values().collect::<Vec<_>>();
        let holding = self.site.id().holding_leases();
        let read = futures::stream::iter(split_into_batches(&newest)).map(|batch| self.entries(batch));
        let read: Vec<_> = read.buffered(MAX_CONCURRENT_BATCHES).try_collect().await?;
        let mut result =
            VerifyResult { revision, target_revision, counts: Counts::default(), named: Vec::new() };
        for (event, in_target) in newest.into_iter().zip(read.into_iter().flatten()) {
            let KeyChange { key, value, lease } = event.change.clone();
            let in_source = value.map(|value| PageEntry { key, value, lease, modified: event.revision });
            let compared = compare(
                &self.keyspace,
                self.config.leases,
                holding,
                in_source.as_slice(),
                in_target.as_slice(),
            );
            result.add(compared.map_err(nameless_key_error)?);
        }
        Ok(result)
    }

    /// The target's entries for these changes.
    async fn entries(&self, changes: &[&WatchEvent]) -> Result<Vec<Option<PageEntry>>, RequestError> {
        let name = |event: &&WatchEvent| match self.keyspace.of_source(&event.change.key) {
            Fate::Mirrored(name) => name,
            Fate::Ignored | Fate::OwnKey | Fate::Outside | Fate::Nameless => event.change.key.clone(),
        };
        self.site.entries(changes.iter().map(name).collect(), self.target_revision).await
    }
}

impl VerifyResult {
    fn add(&mut self, compared: Compared) {
        self.counts.equal += compared.equal;
        self.counts.add(&compared.differing);
        let free_places = MAX_NAMED_KEYS.saturating_sub(self.named.len());
        self.named.extend(compared.differing.into_iter().take(free_places));
    }
}

fn nameless_key_error(Nameless(key): Nameless) -> VerifyError {
    VerifyError(format!("the key {} has no target name", shown(&hidden(&key))))
}

impl<'a> PairReader<'a> {
    pub(crate) fn new(
        source: AtRevision<'a>,
        target: AtRevision<'a>,
        config: Config,
        keyspace: Keyspace,
    ) -> Self {
        let holding = target.site.id().holding_leases();
        let keys = AtomicUsize::new(FIRST_PAGE_KEYS);
        Self { source, target, keyspace, config, holding, keys }
    }

    /// Compares one page, and returns where the next one begins.
    async fn page(
        &self,
        place: usize,
        cursor: Option<&[u8]>,
    ) -> Result<(Compared, Option<Vec<u8>>), VerifyError> {
        let Part { source, target, end } = self.part(place, cursor).await?;
        let compared = compare(&self.keyspace, self.config.leases, self.holding, &source, &target);
        Ok((compared.map_err(nameless_key_error)?, end))
    }

    /// Reads one page of both sides, from `cursor` on in the mapping with index `place`.
    pub(crate) async fn part(&self, place: usize, cursor: Option<&[u8]>) -> Result<Part, VerifyError> {
        let spans = self.keyspace.spans(Side::Source);
        let everything = Span { start: vec![0], end: None };
        let span = spans.get(place).map_or(everything, |span| span.from(cursor));
        let source_page = self.read(&self.source, &span).await?;
        let mut end = page_bound(&source_page, &span);
        let part = Span { start: span.start.clone(), end: end.clone() };
        let target_span = self.keyspace.opposite(place, &part, Side::Source).unwrap_or(part);
        let target = self.read(&self.target, &target_span).await?;
        if target.more
            && let Some(last) = target.entries.last()
        {
            let part = Span { start: vec![0], end: Some(next_key(&last.key)) };
            end = self.keyspace.opposite(place, &part, Side::Target).and_then(|span| span.end);
        }
        let before = |entry: &PageEntry| end.as_ref().is_none_or(|end| entry.key < *end);
        let source = source_page.entries.into_iter().filter(before).collect();
        Ok(Part { source, target: target.entries, end })
    }

    /// Reads one page, with fewer keys if the answer is too large or takes too long.
    async fn read(&self, etcd: &AtRevision<'_>, span: &Span) -> Result<Page, VerifyError> {
        let revision = etcd.revision;
        loop {
            let keys = self.keys.load(Ordering::Relaxed);
            match etcd.site.page(span.clone(), keys, revision).await {
                Ok(page) => {
                    self.keys.store(
                        page.next_size(keys, INTENDED_PAGE_BYTES).min(Page::MOST_KEYS),
                        Ordering::Relaxed,
                    );
                    return Ok(page);
                }
                Err(error) if keys > 1 && error.needs_smaller_page() => {
                    self.keys.store((keys / 4).max(1), Ordering::Relaxed);
                }
                Err(error) if error.is(EtcdError::Compacted) => {
                    return Err(VerifyError(format!(
                        "revision {revision} was compacted before all keys were compared. Try again while the mirror runs; if it \
                         happens again, raise the retention of both sides (--auto-compaction-retention)"
                    )));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn page_bound(page: &Page, span: &Span) -> Option<Vec<u8>> {
    match page.entries.last() {
        Some(entry) if page.more => Some(next_key(&entry.key)),
        Some(_) | None => span.end.clone(),
    }
}
