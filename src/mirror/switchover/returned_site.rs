//! Reads a site that returned after the other one was promoted without it. The changes that only this site has are
//! listed, and the list is stored at the promoted site before anything is written to the returned one.

use std::cmp::Ordering;

use quorate_client::error::EtcdError;

use super::lost_writes::{Lost, Search};
use super::site::{BothSides, RequestError, Site};
use super::steps::{Basis, SwitchError, new_epoch, parse_site_record};
use crate::config::Config;
use crate::engine::machine::OwnKeys;
use crate::engine::resync::{Counts, PageEntry};
use crate::engine::transaction::{LEAST_LEVEL, Lease, Op};
use crate::keyspace::{OWN_KEYS, Side, Span};
use crate::store::checkpoint::{Checkpoint, Position, Scan};
use crate::store::saved;
use crate::verify::{AtRevision, PairReader};

/// Values that one transaction saves: etcd's default for `--max-txn-ops`.
const SAVED_AT_ONCE: usize = 128;
/// Bytes that one transaction saves, unless a single value is larger.
const SAVED_BYTES_AT_ONCE: usize = 256 << 10;

/// What a list of changes starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Baseline {
    /// The checkpoint of the site that was promoted last.
    Checkpoint,
    /// Nothing: after a restore no revision in a record can be trusted, so every difference is listed.
    None,
    /// Like `None`, for a new site that is not active yet. No write there may replace a value that the approval has not named.
    InactiveSite,
}

/// What happens to the old site if it follows the new one.
pub(crate) struct Plan {
    pub(crate) lost: Lost,
    /// What the reverse mirror would write.
    pub(crate) counts: Counts,
    /// The entries that it would discard; `None` if they are too large to be saved.
    pub(crate) discarded: Option<Vec<PageEntry>>,
}

impl Plan {
    /// Saves the values that this approved plan discards, and returns what the reverse mirror may do.
    ///
    /// That mirror cannot be left to save them, because the agent at the old site may be of an earlier release.
    pub(crate) async fn save_values(&self, old: &dyn Site) -> Result<Basis, SwitchError> {
        let puts = self.discarded.iter().flatten().map(|entry| Op::Put {
            key: saved::name(old.id(), &entry.key, entry.modified),
            value: entry.value.clone(),
            lease: Lease::None,
        });
        let mut puts = puts.peekable();
        while let Some(first) = puts.next() {
            let mut bytes = first.bytes();
            let mut batch = vec![first];
            while let Some(put) =
                puts.next_if(|put| batch.len() < SAVED_AT_ONCE && bytes + put.bytes() <= SAVED_BYTES_AT_ONCE)
            {
                bytes += put.bytes();
                batch.push(put);
            }
            save_batch(old, batch).await?;
        }
        Ok(Basis::Approved(self.lost.revision))
    }
}

/// Writes values in one transaction, or in smaller ones if the site's `--max-txn-ops` is low.
async fn save_batch(site: &dyn Site, batch: Vec<Op>) -> Result<(), RequestError> {
    let write = async |puts: &[Op]| site.write(puts.iter().cloned().map(Op::node).collect()).await.map(drop);
    match write(&batch).await {
        Err(error) if error.is(EtcdError::TooManyOperations) => {
            for puts in batch.chunks(LEAST_LEVEL) {
                write(puts).await?;
            }
            Ok(())
        }
        written => written,
    }
}

/// Makes a [`survey`] for a plan that a user is to approve. The list is stored at the new site.
///
/// The hash also depends on a random token that is stored there. A restore of that site removes the token, and so voids the
/// approval, which would otherwise delete keys that the plan has not counted.
pub(crate) async fn plan_for_approval(
    pair: &BothSides,
    site: &str,
    term: u64,
    baseline: Baseline,
) -> Result<Plan, SwitchError> {
    let new = pair.new.own();
    let stored = new.read_own_key("plan").await?.and_then(|stored| String::from_utf8(stored.value).ok());
    let token = match stored {
        Some(token) if token.starts_with(&format!("{term} ")) => token,
        Some(_) | None => {
            let token = format!("{term} {}", new_epoch());
            new.write(vec![new.put_op("plan", token.clone())]).await?;
            token
        }
    };
    let plan = survey(pair, site, term, baseline, &token).await?;
    new.write(vec![new.put_op("lost", plan.lost.text())]).await?;
    Ok(plan)
}

/// Lists the changes of `site`, the old site of `pair`, that the new site, promoted in `term`, never received, and
/// counts what a mirror in the other direction would write. Reads page by page, at one revision of each site.
async fn survey(
    pair: &BothSides,
    site: &str,
    term: u64,
    baseline: Baseline,
    token: &str,
) -> Result<Plan, SwitchError> {
    let (old, new) = tokio::try_join!(pair.old.own().read_own_keys(), pair.new.own().read_own_keys())?;
    // The reverse mirror will copy the keys of the current configuration, whichever the checkpoint has.
    let config = pair.back.reversed();
    let keyspace = config.keyspace()?;
    let diverged = if baseline == Baseline::Checkpoint { divergence_point(&old, &new) } else { None };
    let Divergence { position, copied, promoted } = diverged.unwrap_or_else(|| nothing_copied(&config));
    let scope = serde_json::json!([token, old.cluster, new.cluster, copied, config]).to_string();
    let begun = Lost { term, site: site.to_owned(), revision: old.revision, ..Lost::default() };
    let mut search = Search::new(&keyspace, &position, &copied, promoted, begun)
        .for_plan(config.leases, &scope)
        .hashing_discarded(baseline == Baseline::InactiveSite);
    let source = AtRevision { site: pair.old.own(), revision: old.revision };
    let target = AtRevision { site: pair.new.own(), revision: new.revision };
    let reader = PairReader::new(source, target, config, keyspace.clone());
    let mut cursor: Option<Vec<u8>> = None;
    // Each iteration reads one page.
    while let Some(place) = keyspace.next(cursor.as_deref()) {
        let part = reader.part(place, cursor.as_deref()).await;
        let part = part.map_err(|error| SwitchError(error.to_string()))?;
        search.page(&part.source, &part.target);
        match part.end {
            Some(end) => cursor = Some(end),
            None => break,
        }
    }
    let discarded = search.discarded.take();
    let (lost, counts) = search.end();
    Ok(Plan { lost, counts, discarded })
}

/// Where the sites diverged.
struct Divergence {
    /// What the new site has of the old one.
    position: Position,
    /// The keys that were copied, with the old site as the source.
    copied: Config,
    /// The new site's revision at that time.
    promoted: i64,
}

/// The divergence that the site which was promoted last has recorded. `None` if neither site has followed the other, or if the old
/// site was restored since.
fn divergence_point(old: &OwnKeys, new: &OwnKeys) -> Option<Divergence> {
    let record = |own: &OwnKeys| parse_site_record(own.site.as_ref()?).ok();
    let recorded = |own: &OwnKeys| {
        let checkpoint = Checkpoint::parse(&own.checkpoint.as_ref()?.value).ok()?;
        Some((own.config_of(&checkpoint).ok()?, checkpoint, own.owner.as_ref()?.modified))
    };
    match record(new)?.promoted_in().cmp(&record(old)?.promoted_in()) {
        Ordering::Greater => {
            let (copied, Checkpoint { position, source, .. }, promoted) = recorded(new)?;
            let is_same_history = source.cluster.0 == old.cluster && position.revision() <= old.revision;
            is_same_history.then_some(Divergence { position, copied, promoted })
        }
        Ordering::Less => {
            let (config, checkpoint, revision) = recorded(old)?;
            let position = Position::Stream { revision, offset: 0 };
            Some(Divergence { position, copied: config.reversed(), promoted: checkpoint.position.whole() })
        }
        Ordering::Equal => None,
    }
}

/// A divergence by which every difference is listed.
fn nothing_copied(config: &Config) -> Divergence {
    Divergence { position: Position::First(Scan::new(0)), copied: config.clone(), promoted: 0 }
}

/// Whether the new site has a key that the mirror would copy, or one that it ignores.
pub(crate) async fn has_keys(pair: &BothSides) -> Result<bool, SwitchError> {
    let keyspace = pair.keyspace()?;
    let own = Span::of_prefix(OWN_KEYS);
    for span in keyspace.spans(Side::Source) {
        // The mirrors' own keys may be its first ones.
        let after_own = own.end.as_deref().filter(|end| span.contains(end)).map(|end| span.from(Some(end)));
        for part in [span].into_iter().chain(after_own) {
            let first = pair.new.own().page(part, 1, 0).await?;
            if first.entries.iter().any(|entry| !own.contains(&entry.key)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
