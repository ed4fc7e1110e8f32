//! Reads a site that returned after the other one was promoted without it. The changes that only this site has are
//! listed, and the list is stored at the promoted site before anything is written to the returned one.

use std::cmp::Ordering;

use etcd_client::{Client, GetOptions};

use super::lost_writes::{Lost, Search};
use super::steps::{
    BothSides, SwitchError, connect_to_site, new_epoch, parse_site_record, read_own_keys, switch_error,
};
use crate::client::connect::Access;
use crate::client::target::with_deadline;
use crate::client::wire::range_options;
use crate::config::Config;
use crate::engine::machine::OwnKeys;
use crate::engine::resync::Counts;
use crate::keyspace::{OWN_KEYS, Side, Span};
use crate::store::checkpoint::{Checkpoint, Position, Scan};
use crate::verify::{AtRevision, PairReader};

/// What a list of changes starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Baseline {
    /// The checkpoint of the site that was promoted last.
    Checkpoint,
    /// Nothing: after a restore no revision in a record can be trusted, so every difference is listed.
    None,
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
) -> Result<(Lost, Counts), SwitchError> {
    let mut kv = connect_to_site(&pair.new).await?.kv_client();
    let key = pair.id.key("plan");
    let read = with_deadline(kv.get(key.clone(), None)).await.map_err(switch_error(&pair.new))?;
    let stored = read.kvs().first().and_then(|stored| stored.value_str().ok());
    let token = match stored {
        Some(token) if token.starts_with(&format!("{term} ")) => token.to_owned(),
        Some(_) | None => {
            let token = format!("{term} {}", new_epoch());
            with_deadline(kv.put(key, token.clone(), None)).await.map_err(switch_error(&pair.new))?;
            token
        }
    };
    let (lost, counts) = survey(pair, site, term, baseline, &token).await?;
    keep(pair, &lost).await?;
    Ok((lost, counts))
}

/// Lists the changes of `site`, the old site of `pair`, that the new site, promoted in `term`, never received, and
/// counts what a mirror in the other direction would write. Reads page by page, at one revision of each site.
async fn survey(
    pair: &BothSides,
    site: &str,
    term: u64,
    baseline: Baseline,
    token: &str,
) -> Result<(Lost, Counts), SwitchError> {
    let source = connect_to_site(&pair.old).await?;
    let target = connect_to_site(&pair.new).await?;
    let (old, new) = tokio::try_join!(
        read_own_keys(&source, &pair.old, &pair.id),
        read_own_keys(&target, &pair.new, &pair.id)
    )?;
    // The reverse mirror will copy the keys of the current configuration, whichever the checkpoint has.
    let config = pair.back.reversed();
    let keyspace = config.keyspace().map_err(|problem| SwitchError(problem.to_string()))?;
    let diverged = if baseline == Baseline::Checkpoint { divergence_point(&old, &new) } else { None };
    let Divergence { position, copied, promoted } = diverged.unwrap_or_else(|| nothing_copied(&config));
    let revision = read_revision(pair, &source, &pair.old).await?;
    let target_revision = read_revision(pair, &target, &pair.new).await?;
    let scope = serde_json::json!([token, old.cluster, new.cluster, copied, config]).to_string();
    let begun = Lost { term, site: site.to_owned(), revision, ..Lost::default() };
    let mut search =
        Search::new(&keyspace, &position, &copied, promoted, begun).for_plan(config.leases, &scope);
    let source = AtRevision { client: source, revision };
    let target = AtRevision { client: target, revision: target_revision };
    let reader = PairReader::new(source, target, config, keyspace.clone(), &pair.id);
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
    Ok(search.end())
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

/// Stores the list at the promoted site.
pub(crate) async fn keep(pair: &BothSides, lost: &Lost) -> Result<(), SwitchError> {
    let client = connect_to_site(&pair.new).await?;
    let put = with_deadline(client.kv_client().put(pair.id.key("lost"), lost.text(), None)).await;
    put.map(drop).map_err(switch_error(&pair.new))
}

/// Whether the returned site answers, and is still at this revision.
pub(crate) async fn is_at(pair: &BothSides, revision: i64) -> bool {
    let Ok(client) = connect_to_site(&pair.old).await else { return false };
    read_revision(pair, &client, &pair.old).await.is_ok_and(|head| head == revision)
}

/// Current revision of a site.
async fn read_revision(pair: &BothSides, client: &Client, access: &Access) -> Result<i64, SwitchError> {
    let count = GetOptions::new().with_count_only();
    let read = with_deadline(client.kv_client().get(pair.id.key("site"), Some(count)))
        .await
        .map_err(switch_error(access))?;
    Ok(read.header().map_or(0, etcd_client::ResponseHeader::revision))
}

/// Whether the new site has a key that the mirror would copy, or one that it ignores.
pub(crate) async fn has_keys(pair: &BothSides) -> Result<bool, SwitchError> {
    let keyspace = pair.keyspace()?;
    let mut kv = connect_to_site(&pair.new).await?.kv_client();
    let own = Span::of_prefix(OWN_KEYS);
    for span in keyspace.spans(Side::Source) {
        // The mirrors' own keys may be its first ones.
        let after_own = own.end.as_deref().filter(|end| span.contains(end)).map(|end| span.from(Some(end)));
        for part in [span].into_iter().chain(after_own) {
            let first =
                with_deadline(kv.get(part.start.clone(), Some(range_options(&part, 1).with_keys_only())))
                    .await;
            if first.map_err(switch_error(&pair.new))?.kvs().iter().any(|kv| !own.contains(kv.key())) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
