//! Keeps revisions rising across a switch, for `revisions: Rising`.
//!
//! Two etcds count their revisions independently. A client that resumes a watch at the new site, with a revision of the old
//! one, would get no error and miss changes.
//!
//! - **Invariant (P6), revisions rise:** before writers are let into a site and before it is published, its revision is above
//!   every revision of the old site, and its history is compacted up to there. So such a watch ends with an error, and its
//!   client lists again.
//!
//! The follower's revision is raised by empty puts of the key `pad`, most of them while the mirror copies.

use etcd_client::{Client, Compare, CompareOp, Error, ResponseHeader, Txn, TxnOp};
use futures::future::try_join_all;
use quorate_client::error::{EtcdError, classify};

use super::steps::{SwitchError, client, switch_error, transact};
use crate::client::connect::Access;
use crate::client::target::within;
use crate::config::MirrorId;
use crate::store::checkpoint::Opening;

/// How far the new site is raised above the last known revision of the old one. That covers writes of a lost site that were
/// not copied, and the revisions that the old site adds while its last readers leave.
pub const MARGIN: i64 = 5_000;
/// The largest gap that is closed by puts. At a few thousand a second it takes minutes.
pub const LARGEST_GAP: i64 = 1_000_000;
/// Revisions in a message are rounded down to a multiple of this, so that the message does not change with every write.
const ROUNDED: i64 = 50_000;
/// Puts at the same time, which etcd writes to its disk together.
const TOGETHER: i64 = 128;

/// Raises the revision of a site from `head` to at least `goal`, and returns the new revision.
pub async fn pad(client: &Client, id: &MirrorId, mut head: i64, goal: i64) -> Result<i64, Error> {
    while head < goal {
        let puts = (0..(goal - head).min(TOGETHER)).map(async |_| {
            let answer = within(client.kv_client().put(id.key("pad"), "", None)).await?;
            Ok::<_, Error>(answer.header().map_or(0, ResponseHeader::revision))
        });
        head = try_join_all(puts).await?.into_iter().fold(head + 1, i64::max);
    }
    Ok(head)
}

/// Why a site cannot be raised from `head` to `goal` by puts, with the remedy.
pub fn too_large(site: &str, head: i64, goal: i64) -> Option<String> {
    (goal.saturating_sub(head) > LARGEST_GAP).then(|| {
        let [goal, bump] = [goal, goal.saturating_sub(head)].map(|number| number - number % ROUNDED);
        format!(
            "{site} is more than {LARGEST_GAP} revisions behind the other site, which is too many to add by writes. Restore \
             it from a new backup of itself. For the EtcdCluster NAME, run kubectl quorate backup save NAME own.db, and then \
             kubectl quorate restore NAME --from=own.db --raise-revision-to={goal}, which prints the last step. For another \
             etcd, give etcdutl the flags --mark-compacted --bump-revision={bump}. Or set revisions: Independent, and restart all \
             clients and their caches after the switch"
        )
    })
}

/// Fails if this user may not compact the site. etcd checks the permission first, and then refuses the revision.
pub async fn may_compact(site: &Access) -> Result<(), SwitchError> {
    match within(client(site).await?.kv_client().compact(i64::MAX, None)).await {
        Err(error) if classify(&error) != Some(EtcdError::FutureRevision) => Err(switch_error(site)(error)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Does what the key `opening` of a promoted site asks for, and notes that it is done. Without `rises` it only notes that.
pub async fn raise(site: &Access, name: &str, id: &MirrorId, rises: bool) -> Result<(), SwitchError> {
    let (client, failed) = (client(site).await?, switch_error(site));
    let read = within(client.kv_client().get(id.key("opening"), None)).await.map_err(&failed)?;
    let opening = read.kvs().first().and_then(|stored| Opening::parse(stored.value()).ok());
    let Some(opening @ Opening { above: Some(above), .. }) = opening else { return Ok(()) };
    if rises {
        let head = read.header().map_or(0, ResponseHeader::revision);
        if let Some(why) = too_large(name, head, above) {
            return Err(SwitchError(why));
        }
        let head = pad(&client, id, head, above).await.map_err(&failed)?;
        match within(client.kv_client().compact(head, None)).await {
            Err(error) if classify(&error) != Some(EtcdError::Compacted) => return Err(failed(error)),
            Ok(_) | Err(_) => {}
        }
    }
    let unchanged = Compare::value(id.key("opening"), CompareOp::Equal, opening.text());
    let done = TxnOp::put(id.key("opening"), Opening { above: None, ..opening }.text(), None);
    transact(site, Txn::new().when([unchanged]).and_then([done])).await.map(drop)
}
