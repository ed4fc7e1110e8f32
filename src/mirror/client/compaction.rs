//! Finds the compacted revision of the source. etcd's status does not contain it, but a watch of compacted history ends
//! with it (`compact_revision` of etcd's WatchResponse).
//! Also finds out, without reading their keys, whether the sides have changed.

use std::time::Duration;

use etcd_client::{Client, Error, GetOptions, WatchOptions};
use quorate_client::error::{EtcdError, classify};

use super::connect::{Access, Connection, reach, request_error};
use super::target::{read_own, with_deadline};
use crate::config::MirrorId;
use crate::keyspace::{Keyspace, Side};
use crate::store::checkpoint::Owner;

/// How long all requests may take together.
const DEADLINE: Duration = Duration::from_secs(8);
/// The first revision that a client can create.
const FIRST_CLIENT_REVISION: i64 = 2;

/// The compacted revision could not be found out.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InspectError(String);

/// The compacted revision of the source; 0 if nothing was compacted. `attempt` selects the endpoint.
pub async fn compacted_revision(
    source: &Access,
    (connection, attempt): (&Connection, usize),
    keyspace: &Keyspace,
) -> Result<i64, InspectError> {
    let request = async {
        let client =
            connection.client(source, attempt).await.map_err(|error| InspectError(error.to_string()))?;
        // A single key that the mirror's role may read.
        let key = keyspace.hull(Side::Source).start;
        ask_for_revision(&client, key)
            .await
            .map_err(|error| InspectError(request_error(source, attempt, &error).to_string()))
    };
    let timeout_error = || InspectError(format!("no answer within {} s", DEADLINE.as_secs()));
    tokio::time::timeout(DEADLINE, request).await.map_err(|_| timeout_error())?
}

async fn ask_for_revision(client: &Client, key: Vec<u8>) -> Result<i64, Error> {
    let oldest_read = client
        .kv_client()
        .get(key.clone(), Some(GetOptions::new().with_revision(FIRST_CLIENT_REVISION)))
        .await;
    match oldest_read {
        Ok(_) => return Ok(0),
        Err(error) if classify(&error) == Some(EtcdError::FutureRevision) => return Ok(0),
        Err(error) if classify(&error) == Some(EtcdError::Compacted) => {}
        Err(error) => return Err(error),
    }
    let options = WatchOptions::new().with_start_revision(FIRST_CLIENT_REVISION);
    let mut watch = client.watch_client().watch(key, Some(options)).await?;
    while let Some(answer) = watch.message().await? {
        if answer.compact_revision() > 0 {
            return Ok(answer.compact_revision());
        }
    }
    Err(Error::WatchError("the watch ended without a word of the compaction".to_owned()))
}

/// Cluster ID and revision, in this order, of both sides.
#[derive(Clone, Copy)]
pub(crate) struct Heads {
    source: (u64, i64),
    target: (u64, i64),
    /// Whether this run made the newest revision of the target.
    wrote_last: bool,
}

impl Heads {
    /// Whether either side has changed. The mirror's own writes do not count: each run makes one when it takes the target over.
    pub(crate) fn changed_since(self, before: Self) -> bool {
        self.source != before.source || (self.target != before.target && !self.wrote_last)
    }
}

/// The heads of both sides, for the run with this epoch; `None` if a side does not answer.
pub(crate) async fn read_heads(
    source: &Access,
    target: &Access,
    keyspace: &Keyspace,
    id: &MirrorId,
    epoch: &str,
) -> Option<Heads> {
    let (source, target) = tokio::try_join!(reach(source), reach(target)).ok()?;
    let key = keyspace.hull(Side::Source).start;
    let options = GetOptions::new().with_keys_only();
    let read = with_deadline(source.kv_client().get(key, Some(options))).await.ok()?;
    let own = with_deadline(read_own(&target, id)).await.ok()?;
    let owner = own.owner.as_ref().and_then(|stored| Owner::parse(&stored.value).ok());
    let own_key_is_newest = own
        .owner
        .iter()
        .chain(&own.checkpoint)
        .chain(&own.ledger)
        .any(|stored| stored.modified == own.revision);
    let header = read.header()?;
    Some(Heads {
        source: (header.cluster_id(), header.revision()),
        target: (own.cluster, own.revision),
        wrote_last: own_key_is_newest && owner.is_some_and(|owner| owner.epoch == epoch),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_by_others_are_worth_another_full_read() {
        let before = Heads { source: (1, 10), target: (2, 20), wrote_last: false };
        let changed = |source, target, wrote_last| Heads { source, target, wrote_last }.changed_since(before);
        assert!(!changed((1, 10), (2, 20), false));
        assert!(!changed((1, 10), (2, 21), true));
        assert!(changed((1, 10), (2, 21), false));
        assert!(changed((1, 11), (2, 21), true));
        assert!(changed((3, 10), (2, 20), false));
    }
}
