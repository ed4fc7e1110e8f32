//! The order of the contenders for a lock or an election. This module makes no requests.
//!
//! etcd's `concurrency` package and its lock and election services give each contender the key `PREFIX/<its lease in hex>`. The
//! key with the lowest `create_revision` holds the lock, and so does every key that has the same one. A mirror writes many keys in
//! one transaction and scans them by name, so the copies do not have that order by themselves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::engine::assembler::WatchEvent;
use crate::keyspace::{Fate, Keyspace};
use crate::text::{read, shown};

/// The longest queue that is put in order. Each waiter costs two transactions while writers wait, and a registry of services
/// may have thousands of keys of the same form.
pub(crate) const MAX_QUEUE_LENGTH: usize = 256;
/// Limit of a record, which is stored in one key.
const MAX_RECORD_BYTES: usize = 512 << 10;
/// The most bytes that a lease ID takes in a record.
const LEASE_BYTES: usize = 21;

/// The prefix of the queue, with its slash, if this is the key of a contender.
pub(crate) fn queue_of(key: &[u8], lease: i64) -> Option<&[u8]> {
    let prefix = key.strip_suffix(format!("{lease:x}").as_bytes())?;
    (lease != 0 && prefix.ends_with(b"/")).then_some(prefix)
}

/// The key of a holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    pub key: Vec<u8>,
    pub lease: i64,
    /// The key's `create_revision`.
    pub created: i64,
}

/// The contenders at one site.
#[derive(Clone, Debug, Default)]
pub struct Contenders(BTreeMap<Vec<u8>, Contender>);

impl FromIterator<Contender> for Contenders {
    fn from_iter<T: IntoIterator<Item = Contender>>(contenders: T) -> Self {
        Self(contenders.into_iter().map(|contender| (contender.key.clone(), contender)).collect())
    }
}

impl Contenders {
    /// Applies the next change. The changes may begin earlier than the contenders were read, if they go on to a later revision.
    pub fn apply(&mut self, event: &WatchEvent) {
        let key = &event.change.key;
        let lease = event.change.lease;
        if event.change.value.is_some() && queue_of(key, lease).is_some() {
            let created = event.revision;
            self.0.entry(key.clone()).or_insert_with(|| Contender { key: key.clone(), lease, created });
        } else {
            self.0.remove(key);
        }
    }

    /// The queues by their prefixes, each with its holder first.
    pub fn queues(&self) -> BTreeMap<&[u8], Vec<&Contender>> {
        let mut queues = BTreeMap::<&[u8], Vec<&Contender>>::new();
        for contender in self.0.values() {
            if let Some(prefix) = queue_of(&contender.key, contender.lease) {
                queues.entry(prefix).or_default().push(contender);
            }
        }
        for queue in queues.values_mut() {
            queue.sort_by_key(|contender| contender.created);
        }
        queues
    }
}

/// Value of the key `queues` at a follower: the order at the active site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedOrder {
    /// Whether the order was read under the fence, so that no contender has come or gone since.
    pub is_final: bool,
    /// The leases of each queue that has waiters, by its prefix at the follower.
    pub queues: BTreeMap<String, Vec<i64>>,
}

impl RecordedOrder {
    /// The order of the source's contenders, as far as it fits into a record.
    pub fn of(source: &Contenders, keyspace: &Keyspace, is_final: bool) -> Self {
        let mut queues = BTreeMap::new();
        let mut bytes = 0;
        for queue in source.queues().into_values() {
            let [holder, _, ..] = queue.as_slice() else { continue };
            let Fate::Mirrored(copy) = keyspace.of_source(&holder.key) else { continue };
            let Some(prefix) = queue_of(&copy, holder.lease).map(shown) else { continue };
            let size = prefix.len() + LEASE_BYTES * queue.len();
            if queue.len() <= MAX_QUEUE_LENGTH && bytes + size <= MAX_RECORD_BYTES {
                bytes += size;
                queues.insert(prefix, queue.iter().map(|contender| contender.lease).collect());
            }
        }
        Self { is_final, queues }
    }

    /// The keys of all recorded contenders.
    pub fn keys(&self) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for (prefix, leases) in &self.queues {
            let Some(prefix) = read(prefix) else { continue };
            keys.extend(leases.iter().map(|lease| [&prefix, format!("{lease:x}").as_bytes()].concat()));
        }
        keys
    }

    /// For each queue of a promoted site, the waiters that must be created again, in this order. The holder is never among them.
    /// Contenders that came after the record, which was written at the revision `recorded_at`, go last.
    pub fn misplaced<'a>(&self, recorded_at: i64, promoted: &'a Contenders) -> Vec<Vec<&'a Contender>> {
        let mut misplaced = Vec::new();
        for (prefix, mut queue) in promoted.queues() {
            if queue.len() > MAX_QUEUE_LENGTH {
                continue;
            }
            let recorded = self.queues.get(&shown(prefix)).map_or_default(Vec::as_slice);
            queue.sort_by_key(|contender| {
                let place = recorded.iter().position(|lease| *lease == contender.lease);
                match place {
                    Some(place) if self.is_final || contender.created <= recorded_at => place,
                    Some(_) | None => usize::MAX,
                }
            });
            let mut neighbours = queue.iter().zip(queue.iter().skip(1));
            if let Some(last_in_place) = neighbours.position(|(one, next)| next.created <= one.created) {
                misplaced.push(queue.split_off(last_in_place + 1));
            }
        }
        misplaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::engine::batch::KeyChange;

    fn contenders(created: &[(i64, i64)]) -> Contenders {
        let of = |&(lease, created)| Contender { key: format!("/lock/{lease:x}").into(), lease, created };
        created.iter().map(of).collect()
    }

    fn misplaced(source: &Contenders, is_final: bool, target: &[(i64, i64)]) -> Vec<i64> {
        let order = RecordedOrder::of(source, &Config::whole().keyspace().unwrap(), is_final);
        order.misplaced(50, &contenders(target)).concat().iter().map(|waiter| waiter.lease).collect()
    }

    #[test]
    fn a_contender_has_its_own_lease_as_the_last_part_of_its_key() {
        assert_eq!(queue_of(b"/app/lock/1f", 31), Some(&b"/app/lock/"[..]));
        for (key, lease) in [("/app/lock/1f", 15), ("/app/lock/1f", 32), ("/app/lock/0", 0), ("1f", 31)] {
            assert_eq!(queue_of(key.as_bytes(), lease), None, "{key}");
        }
    }

    #[test]
    fn waiters_that_are_tied_or_out_of_order_are_created_again() {
        let source = contenders(&[(30, 2), (10, 3), (20, 4)]);
        assert_eq!(misplaced(&source, true, &[(10, 7), (20, 7), (30, 7)]), [10, 20]);
        assert_eq!(misplaced(&source, true, &[(10, 8), (20, 7), (30, 6)]), [20]);
        assert_eq!(misplaced(&source, true, &[(10, 7), (20, 8), (30, 6)]), [0; 0]);
    }

    #[test]
    fn after_a_failover_those_who_came_after_the_record_go_last() {
        let source = contenders(&[(30, 2), (10, 3)]);
        // 30 has released the lock since the record, and waits for it again.
        assert_eq!(misplaced(&source, false, &[(10, 7), (30, 60), (40, 60)]), [40]);
    }

    #[test]
    fn changes_from_before_the_reading_can_be_applied_again() {
        let change = |revision, lease: i64, is_put: bool| {
            let key = format!("/lock/{lease:x}").into();
            let value = is_put.then(Vec::new);
            WatchEvent { revision, change: KeyChange { key, value, lease: if is_put { lease } else { 0 } } }
        };
        let mut read = contenders(&[(10, 6), (20, 2)]);
        for event in [change(4, 10, true), change(5, 10, false), change(6, 10, true), change(7, 20, true)] {
            read.apply(&event);
        }
        read.apply(&change(8, 30, true));
        assert_eq!(read.0, contenders(&[(20, 2), (10, 6), (30, 8)]).0);
    }
}
