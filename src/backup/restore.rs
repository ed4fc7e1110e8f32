//! Brings keys of a snapshot back into a running etcd.
//!
//! **Invariants:** a key that another client has changed since it was compared is not written. Nothing is deleted.

use std::collections::{BTreeSet, VecDeque};

use etcd_client::{Client, Compare, CompareOp, Error, KeyValue, Txn, TxnOp};
use futures::future::try_join_all;
use quorate_client::error::{EtcdError, classify};
use quorate_client::key_pages::KeyPages;
use quorate_etcd::read_limits::Sizing;

use crate::inspect::Snapshot;
use crate::sorted_keys::{Entry, SortedKeys};
use quorate_etcd::bolt::Damage;

/// Keys that are compared at a time.
const KEYS_PER_BATCH: usize = MAX_TXN_KEYS * MAX_TXNS_IN_FLIGHT;
/// Most keys and bytes in one transaction: below etcd's defaults for `--max-txn-ops` and `--max-request-bytes`.
const MAX_TXN_KEYS: usize = 100;
const MAX_TXN_BYTES: usize = 1 << 20;
/// Transactions are sent side by side, and not nested in one: etcd checks neither its quota nor the alarm NOSPACE for nested puts.
const MAX_TXNS_IN_FLIGHT: usize = 40;
const MAX_BYTES_IN_FLIGHT: usize = 4 << 20;

/// A key to write.
#[derive(Debug)]
pub struct Wanted {
    pub key: Vec<u8>,
    /// The record in the snapshot that has the key's value.
    pub record: Vec<u8>,
    /// Revision of the key's last change in etcd; 0 if the key does not exist.
    pub seen: i64,
}

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// etcd has refused, or the connection has ended.
    #[error("etcd has refused a request")]
    Etcd(#[from] Error),
    /// The snapshot cannot be read any more.
    #[error("the snapshot cannot be read")]
    Snapshot(#[from] Damage),
}

/// How a key in etcd differs from that in a snapshot.
#[derive(Debug)]
pub enum KeyState {
    Same,
    Deleted(Wanted),
    Changed(Wanted),
    /// Only etcd has the key.
    New(Vec<u8>),
    /// The key had a lease, and is gone. Its owner is gone, too, so a restored key would stay for ever.
    Expired,
}

/// Compares the keys with a prefix in their order, with one page of them in memory.
pub struct Comparison {
    snapshot: SortedKeys,
    /// `None` after etcd's last key.
    etcd: Option<KeyPages>,
    page: VecDeque<KeyValue>,
}

impl Comparison {
    pub fn of(snapshot: &Snapshot, prefix: &[u8]) -> Result<Self, Damage> {
        Ok(Self {
            snapshot: SortedKeys::under(snapshot, prefix)?,
            etcd: Some(KeyPages::of(prefix)),
            page: VecDeque::new(),
        })
    }

    /// Limits the keys that one request asks etcd for.
    #[must_use]
    pub fn within(self, sizing: Sizing) -> Self {
        Self { etcd: self.etcd.map(|pages| pages.within(sizing)), ..self }
    }

    /// Compares with the keys that etcd had at a revision, so that a later comparison has the same result.
    #[must_use]
    pub fn at_revision(self, revision: i64) -> Self {
        Self { etcd: self.etcd.map(|pages| pages.at_revision(revision)), ..self }
    }

    /// The states of the next keys, which may be none; `None` at the end. They lie before the next page, so they can be restored at once.
    pub async fn next(&mut self, client: &mut Client) -> Result<Option<Vec<KeyState>>, RestoreError> {
        if self.page.is_empty()
            && let Some(etcd) = &mut self.etcd
        {
            let Some(page) = etcd.next(client).await? else {
                self.etcd = None;
                return Ok(Some(Vec::new()));
            };
            self.page = page.into();
        }
        let mut states = Vec::new();
        while states.len() < KEYS_PER_BATCH {
            let in_etcd = self.page.front();
            if in_etcd.is_none() && self.etcd.is_some() {
                break;
            }
            let in_snapshot = self.snapshot.next_up_to(in_etcd.map(KeyValue::key))?;
            let comes_next = |in_etcd: &mut KeyValue| {
                in_snapshot.as_ref().is_none_or(|in_snapshot| in_snapshot.key == in_etcd.key())
            };
            match (self.page.pop_front_if(comes_next), in_snapshot) {
                (None, None) => return Ok((!states.is_empty()).then_some(states)),
                (Some(in_etcd), None) => states.push(KeyState::New(in_etcd.key().to_vec())),
                (None, Some(in_snapshot)) if in_snapshot.leased => states.push(KeyState::Expired),
                (None, Some(Entry { key, record, .. })) => {
                    states.push(KeyState::Deleted(Wanted { key, record, seen: 0 }));
                }
                // A key that had a lease and still exists is not reported: its owner may have written it since.
                (Some(_), Some(in_snapshot)) if in_snapshot.leased => {}
                (Some(in_etcd), Some(in_snapshot))
                    if self.snapshot.has_value(&in_snapshot, in_etcd.value()) =>
                {
                    states.push(KeyState::Same);
                }
                (Some(in_etcd), Some(Entry { key, record, .. })) => {
                    states.push(KeyState::Changed(Wanted { key, record, seen: in_etcd.mod_revision() }));
                }
            }
        }
        Ok(Some(states))
    }
}

/// A key in a transaction.
struct Guarded<'a> {
    wanted: &'a Wanted,
    /// `None` if the key is only compared.
    value: Option<Vec<u8>>,
}

/// Writes the keys, whose values `value` reads from their records. Returns those that were left as they are, because they have
/// changed since the comparison.
pub async fn restore<'a>(
    client: &Client,
    keys: &[&'a Wanted],
    value: impl Fn(&[u8]) -> Result<Vec<u8>, Damage>,
) -> Result<BTreeSet<&'a [u8]>, RestoreError> {
    send_in_groups(client, keys, |record| value(record).map(Some)).await
}

/// The keys that [`restore`] would leave now. Nothing is written.
pub async fn changed_since_comparison<'a>(
    client: &Client,
    keys: &[&'a Wanted],
) -> Result<BTreeSet<&'a [u8]>, RestoreError> {
    send_in_groups(client, keys, |_| Ok(None)).await
}

/// Sends the keys in transactions of a size that etcd accepts. Returns the keys that have changed.
async fn send_in_groups<'a>(
    client: &Client,
    keys: &[&'a Wanted],
    value: impl Fn(&[u8]) -> Result<Option<Vec<u8>>, Damage>,
) -> Result<BTreeSet<&'a [u8]>, RestoreError> {
    let mut changed = BTreeSet::new();
    let mut groups: Vec<Vec<Guarded>> = Vec::new();
    let mut group_bytes = 0;
    let mut all_bytes = 0;
    for &wanted in keys {
        let value = value(&wanted.record)?;
        let size = wanted.key.len() + value.as_ref().map_or(0, Vec::len);
        match groups.last_mut() {
            Some(group) if group.len() < MAX_TXN_KEYS && group_bytes + size <= MAX_TXN_BYTES => {
                group.push(Guarded { wanted, value });
                group_bytes += size;
            }
            Some(_) | None => {
                if groups.len() >= MAX_TXNS_IN_FLIGHT || all_bytes + size > MAX_BYTES_IN_FLIGHT {
                    changed.extend(send_together(client, &std::mem::take(&mut groups)).await?);
                    all_bytes = 0;
                }
                groups.push(vec![Guarded { wanted, value }]);
                group_bytes = size;
            }
        }
        all_bytes += size;
    }
    changed.extend(send_together(client, &groups).await?);
    Ok(changed)
}

async fn send_together<'a>(client: &Client, groups: &[Vec<Guarded<'a>>]) -> Result<Vec<&'a [u8]>, Error> {
    Ok(try_join_all(groups.iter().map(|group| send_in_parts(client, group))).await?.concat())
}

/// Sends a group, and halves it whenever a key in it has changed or it is too large for this etcd. Returns the keys that have changed.
async fn send_in_parts<'a>(client: &Client, group: &[Guarded<'a>]) -> Result<Vec<&'a [u8]>, Error> {
    let mut parts = vec![group];
    let mut changed = Vec::new();
    while let Some(part) = parts.pop() {
        match (write_if_unchanged(client, part).await, part) {
            (Ok(true), _) => {}
            (Ok(false), [only]) => changed.push(only.wanted.key.as_slice()),
            (Err(error), _) if part.len() == 1 || classify(&error) != Some(EtcdError::RequestTooLarge) => {
                return Err(error);
            }
            (Ok(false) | Err(_), _) => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
        }
    }
    Ok(changed)
}

/// Writes the keys that have a value, if none of the group has changed. If an answer is lost, the next try finds them changed, which
/// does no harm.
async fn write_if_unchanged(client: &Client, group: &[Guarded<'_>]) -> Result<bool, Error> {
    let unchanged = group.iter().map(|Guarded { wanted, .. }| {
        Compare::mod_revision(wanted.key.clone(), CompareOp::Equal, wanted.seen)
    });
    let puts = group
        .iter()
        .filter_map(|Guarded { wanted, value }| Some(TxnOp::put(wanted.key.clone(), value.clone()?, None)));
    let transaction = Txn::new().when(unchanged.collect::<Vec<_>>()).and_then(puts.collect::<Vec<_>>());
    Ok(client.kv_client().txn(transaction).await?.succeeded())
}
