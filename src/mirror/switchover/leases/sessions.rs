//! Ends the sessions of the clients that have stayed at the old site.
//!
//! Revoking their leases at once would delete their keys, and etcd's `Campaign` takes the delete of its predecessor for its
//! election. So the leases are only listed, in the transaction that makes the old site a follower. The reverse mirror then moves or
//! deletes their keys, as it does in any case, and each lease is revoked once it is empty.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client::{Client, Error};
use futures::{StreamExt, TryStreamExt};
use quorate_client::error::{EtcdError, classify};

use super::listing::{
    AttachedKeys, LeaseInfo, MAX_CONCURRENT_REQUESTS, describe_all, list_ids, read_lease_details,
};
use super::queues::queue_of;
use crate::client::target::{to_etcd_txn, with_deadline};
use crate::config::MirrorId;
use crate::engine::transaction::TtlClass;
use crate::engine::transaction::{Guard, Lease, Node, Transaction};
use crate::keyspace::{Fate, Keyspace, Side};

/// Name of the key with the list.
const LIST: &str = "sessions";
/// Limit of the leases in the list, which is stored in one key.
const MAX_LISTED: usize = 50_000;

/// What to do about a listed lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Revoke,
    /// The lease still has mirrored keys.
    Wait,
    /// The lease has keys outside the mirror, which must stay.
    Keep,
}

/// Decides what to do about a lease. `keyspace` is that of the reverse mirror, whose target has the lease.
pub fn ending_of(lease: &LeaseInfo, keyspace: &Keyspace) -> Ending {
    match &lease.keys {
        AttachedKeys::Listed(keys) if keys.is_empty() => Ending::Revoke,
        AttachedKeys::Listed(_) if lease.mirrored_keys(keyspace, Side::Target).next().is_some() => {
            Ending::Wait
        }
        AttachedKeys::TooMany => Ending::Wait,
        AttachedKeys::Listed(_) | AttachedKeys::Denied => Ending::Keep,
    }
}

/// The old site's leases that have mirrored keys, those of locks first. Another mirror's holding leases are no sessions.
pub(crate) async fn list_sessions(
    old: &Client,
    id: &MirrorId,
    keyspace: &Keyspace,
) -> Result<Vec<LeaseInfo>, Error> {
    let mut leases = describe_all(old, id).await?;
    leases.retain(|lease| {
        TtlClass::of_holding_lease(lease.granted_ttl).is_none() && ending_of(lease, keyspace) == Ending::Wait
    });
    leases
        .sort_by_cached_key(|lease| !lease.listed_keys().iter().any(|key| queue_of(key, lease.id).is_some()));
    Ok(leases)
}

/// The IDs of the sessions that fit into the list.
pub(crate) fn listed_ids(sessions: &[LeaseInfo]) -> Vec<i64> {
    sessions.iter().take(MAX_LISTED).map(|lease| lease.id).collect()
}

/// The time that is left to the keys of the old site's sessions, by their names at the new site (L2). Keys of the shortest class
/// and contenders are left out: they expire once the sessions have ended (L1). `keyspace` is that of the reverse mirror.
pub fn remaining_classes(sessions: &[LeaseInfo], keyspace: &Keyspace) -> BTreeMap<Vec<u8>, TtlClass> {
    let mut classes = BTreeMap::new();
    for lease in sessions.iter().filter(|lease| TtlClass::of(lease.granted_ttl) > TtlClass::SHORTEST) {
        // etcd rounds the remaining time down.
        let class = TtlClass::of((lease.remaining_ttl + 1).min(lease.granted_ttl));
        for key in lease.listed_keys().iter().filter(|key| queue_of(key, lease.id).is_none()) {
            if let Fate::Mirrored(name) = keyspace.of_target(key) {
                classes.insert(name, class);
            }
        }
    }
    classes
}

/// The operation that stores a list; an empty one is deleted.
pub(crate) fn store_op(id: &MirrorId, leases: &[i64]) -> Node {
    if leases.is_empty() {
        return Node::Delete(id.key(LIST));
    }
    // Numbers can always be written as JSON.
    Node::Put { key: id.key(LIST), value: serde_json::to_vec(leases).unwrap_or_default(), lease: Lease::None }
}

/// Revokes the listed leases of a follower that are empty, and returns whether the list is finished.
///
/// With `leases: Recreate`, `active` is the other site. A lease that exists there is left alone: the mirror uses it for the copies.
pub(crate) async fn revoke_empty(
    follower: &Client,
    active: Option<&Client>,
    id: &MirrorId,
    keyspace: &Keyspace,
) -> Result<bool, Error> {
    let read = with_deadline(follower.kv_client().get(id.key(LIST), None)).await?;
    let Some(stored) = read.kvs().first() else { return Ok(true) };
    let listed: Vec<i64> = serde_json::from_slice(stored.value()).unwrap_or_default();
    let in_use = match active {
        Some(active) => BTreeSet::from_iter(list_ids(active, id).await?),
        None => BTreeSet::new(),
    };
    let (mut waiting, others): (Vec<i64>, Vec<i64>) = listed.iter().partition(|lease| in_use.contains(lease));
    let endings = futures::stream::iter(others).map(|lease| end_session(follower, lease, keyspace));
    let unfinished: Vec<_> = endings.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
    waiting.extend(unfinished.into_iter().flatten());
    // A list of leases in use shrinks slowly, and each version of it would stay in etcd's history.
    if waiting.len() * 2 <= listed.len() {
        let shortened = Transaction {
            when: vec![Guard::Modified(id.key(LIST), stored.mod_revision())],
            then: vec![store_op(id, &waiting)],
            otherwise: Vec::new(),
        };
        with_deadline(follower.kv_client().txn(to_etcd_txn(shortened, id.holding_leases()))).await?;
    }
    Ok(waiting.is_empty())
}

/// Revokes a lease if it is empty, and returns it if it must be checked again. etcd cannot revoke on a condition, so the
/// revocation follows the check at once.
async fn end_session(follower: &Client, lease: i64, keyspace: &Keyspace) -> Result<Option<i64>, Error> {
    let Some(found) = read_lease_details(follower, vec![lease]).await?.pop() else { return Ok(None) };
    match ending_of(&found, keyspace) {
        Ending::Wait => Ok(Some(lease)),
        Ending::Keep => Ok(None),
        Ending::Revoke => match with_deadline(follower.lease_client().revoke(lease)).await {
            Err(error) if classify(&error) != Some(EtcdError::LeaseNotFound) => Err(error),
            Ok(_) | Err(_) => Ok(None),
        },
    }
}

/// Deletes the list.
pub(crate) async fn delete_list(follower: &Client, id: &MirrorId) -> Result<(), Error> {
    with_deadline(follower.kv_client().delete(id.key(LIST), None)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn only_long_lived_keys_that_are_no_contenders_get_their_remaining_time() {
        let lease = |id, granted_ttl, key: &str| LeaseInfo {
            id,
            granted_ttl,
            remaining_ttl: granted_ttl / 2,
            keys: AttachedKeys::Listed(vec![key.into()]),
        };
        let sessions = [lease(1, 1000, "/token"), lease(2, 1000, "/lock/2"), lease(3, 60, "/heartbeat")];
        let classes = remaining_classes(&sessions, &Config::whole().keyspace().unwrap());
        assert_eq!(classes, BTreeMap::from([(b"/token".to_vec(), TtlClass::of(501))]));
    }
}
