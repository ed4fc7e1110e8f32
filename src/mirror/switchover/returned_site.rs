//! Reads a site that returned after the other one was promoted without it. The changes that only this site has are
//! listed, and the list is stored at the promoted site before anything is written to the returned one.

use std::cmp::Ordering;

use etcd_client::{Client, GetOptions};
use quorate_etcd::ClusterId;

use super::lost_writes::{Lost, Search};
use super::steps::{BothSides, SwitchError, client, own, parsed, switch_error};
use crate::client::connect::Access;
use crate::client::target::within;
use crate::config::InitialSyncPolicy;
use crate::engine::machine::Own;
use crate::engine::resync::Counts;
use crate::store::checkpoint::{Checkpoint, Position, Scan, SourceIdentity};
use crate::verify::Both;

/// Lists the changes of `site`, the old side of `pair`, that the new side, promoted in `term`, never received, and
/// counts what a mirror in the other direction would write. Reads page by page, at one revision of each side.
pub async fn survey(pair: &BothSides, site: &str, term: u64) -> Result<(Lost, Counts), SwitchError> {
    let (source, target) = (client(&pair.old).await?, client(&pair.new).await?);
    let (old, new) = tokio::try_join!(own(&source, &pair.old, &pair.id), own(&target, &pair.new, &pair.id))?;
    let (checkpoint, promoted) = parting(pair, &old, &new)?;
    let keyspace = checkpoint.config.keyspace().map_err(|problem| SwitchError(problem.to_string()))?;
    let revision = head(pair, &source, &pair.old).await?;
    let target_revision = head(pair, &target, &pair.new).await?;
    let config = checkpoint.config.clone();
    let both = Both::new((source, revision), (target, target_revision), config, keyspace.clone(), &pair.id);
    let begun = Lost { term, site: site.to_owned(), revision, ..Lost::default() };
    let mut search = Search::new(&keyspace, &checkpoint, promoted, begun);
    let mut cursor: Option<Vec<u8>> = None;
    // Each iteration reads one page.
    while let Some(place) = keyspace.next(cursor.as_deref()) {
        let part = both.part(place, cursor.as_deref()).await;
        let part = part.map_err(|error| SwitchError(error.to_string()))?;
        search.page(&part.source, &part.target);
        match part.end {
            Some(end) => cursor = Some(end),
            None => break,
        }
    }
    Ok(search.end())
}

/// Where the sites parted: a checkpoint of what the new side has of the old one, and the new side's revision at that time. The
/// site that was promoted last has recorded that.
fn parting(pair: &BothSides, old: &Own, new: &Own) -> Result<(Checkpoint, i64), SwitchError> {
    let promoted_in =
        |own: &Own| own.site.as_ref().and_then(|site| parsed(site).ok()).map(|site| site.promoted_in());
    let recorded = |own: &Own| {
        let (Some(owner), Some(stored)) = (&own.owner, &own.checkpoint) else {
            return Err(SwitchError("the side that was promoted has lost the mirror's keys".to_owned()));
        };
        let checkpoint = Checkpoint::parse(&stored.value)
            .map_err(|problem| SwitchError(format!("the checkpoint of the promoted side: {problem}")))?;
        Ok((checkpoint, owner.modified))
    };
    let (position, promoted) = match promoted_in(new).cmp(&promoted_in(old)) {
        Ordering::Greater => return recorded(new),
        Ordering::Less => {
            let (checkpoint, revision) = recorded(old)?;
            (Position::Stream { revision, offset: 0 }, checkpoint.position.whole())
        }
        // Neither has ever followed the other, so every difference is listed.
        Ordering::Equal => (Position::First(Scan::new(0)), 0),
    };
    let source = SourceIdentity { cluster: ClusterId(old.cluster), term: 0, applied: 0 };
    let (config, policy) = (pair.back.reversed(), InitialSyncPolicy::default());
    Ok((Checkpoint { counter: 0, position, source, config, policy, looked: 0 }, promoted))
}

/// Stores the list at the promoted site.
pub async fn keep(pair: &BothSides, lost: &Lost) -> Result<(), SwitchError> {
    let client = client(&pair.new).await?;
    let put = within(client.kv_client().put(pair.id.key("lost"), lost.text(), None)).await;
    put.map(drop).map_err(switch_error(&pair.new))
}

/// Whether the returned site answers, and is still at this revision.
pub(crate) async fn is_at(pair: &BothSides, revision: i64) -> bool {
    let Ok(client) = client(&pair.old).await else { return false };
    head(pair, &client, &pair.old).await.is_ok_and(|head| head == revision)
}

/// Current revision of a side.
async fn head(pair: &BothSides, client: &Client, access: &Access) -> Result<i64, SwitchError> {
    let count = GetOptions::new().with_count_only();
    let read = within(client.kv_client().get(pair.id.key("site"), Some(count)))
        .await
        .map_err(switch_error(access))?;
    Ok(read.header().map_or(0, etcd_client::ResponseHeader::revision))
}
