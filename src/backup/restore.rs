//! Brings keys of a snapshot back into a running etcd.
//!
//! **Invariants:** a key that another client has changed since it was compared is not written. Nothing is deleted.

use etcd_client::{Client, Compare, CompareOp, Error, GetOptions, Txn, TxnOp};
use quorate_etcd::error::EtcdError;

use crate::bolt::Damage;
use crate::contents::Keys;

/// Keys in one answer. With the largest values that etcd takes by default, it would be too large for the client.
const PAGE: i64 = 500;
/// Most keys and bytes in one transaction: below etcd's `--max-txn-ops` and `--max-request-bytes`.
const MOST_KEYS: usize = 100;
const MOST_BYTES: usize = 1 << 20;

/// A key to write.
#[derive(Debug)]
pub struct Wanted {
    /// The key.
    pub key: Vec<u8>,
    /// The record in the snapshot with its value.
    pub record: Vec<u8>,
    /// Revision of its last change in etcd; 0 if it does not exist.
    pub seen: i64,
}

/// How the keys of a snapshot differ from those in etcd.
#[derive(Debug, Default)]
pub struct KeyDifferences {
    /// Keys that only the snapshot has.
    pub gone: Vec<Wanted>,
    /// Keys with another value.
    pub changed: Vec<Wanted>,
    /// Number of equal keys.
    pub same: usize,
    /// Keys that only etcd has.
    pub only_now: Vec<Vec<u8>>,
    /// Number of keys that had a lease in the snapshot, and are gone.
    pub leased: usize,
}

/// Not all keys were written.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// etcd has refused, or the connection has ended.
    #[error("etcd did not take them")]
    Etcd(#[from] Error),
    /// The snapshot cannot be read any more.
    #[error("the snapshot cannot be read")]
    Snapshot(#[from] Damage),
}

/// Compares the keys with this prefix.
pub async fn compare(
    client: &mut Client,
    prefix: &[u8],
    mut snapshot: Keys,
) -> Result<KeyDifferences, Error> {
    let mut difference = KeyDifferences::default();
    let (mut from, end) = (if prefix.is_empty() { vec![0] } else { prefix.to_vec() }, after(prefix));
    let mut page = PAGE;
    loop {
        let options = GetOptions::new().with_range(end.clone()).with_limit(page);
        let answer = match client.get(from.clone(), Some(options)).await {
            Err(Error::GRpcStatus(status))
                if page > 1 && EtcdError::of(status.message()) == Some(EtcdError::ResponseTooLarge) =>
            {
                page /= 2;
                continue;
            }
            answer => answer?,
        };
        page = PAGE.min(page * 2);
        for now in answer.kvs() {
            match snapshot.take(now.key(), now.value()) {
                None if snapshot.take_leased(now.key()) => {}
                None => difference.only_now.push(now.key().to_vec()),
                Some((_, true)) => difference.same += 1,
                Some((record, false)) => {
                    let (key, seen) = (now.key().to_vec(), now.mod_revision());
                    difference.changed.push(Wanted { key, record, seen });
                }
            }
        }
        match answer.kvs().last().filter(|_| answer.more()) {
            Some(last) => from = [last.key(), &[0]].concat(),
            None => break,
        }
    }
    difference.leased = snapshot.leased();
    difference.gone = snapshot.rest().map(|(key, record)| Wanted { key, record, seen: 0 }).collect();
    Ok(difference)
}

/// The end of the range of all keys with this prefix; `\0` means that there is none.
fn after(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    vec![0]
}

/// Writes the keys, whose values `value` reads from their records. Returns how many were left as they are, because they have
/// changed since the comparison.
pub async fn restore(
    client: &mut Client,
    wanted: Vec<Wanted>,
    value: impl Fn(&[u8]) -> Result<Vec<u8>, Damage>,
    mut progress: impl FnMut(usize),
) -> Result<usize, RestoreError> {
    let (mut overtaken, mut done) = (0, 0);
    let (mut group, mut bytes) = (Vec::new(), 0);
    let mut wanted = wanted.into_iter();
    loop {
        let next = match wanted.next() {
            Some(Wanted { key, record, seen }) => Some((key, value(&record)?, seen)),
            None => None,
        };
        let size = next.as_ref().map_or(0, |(key, value, _)| key.len() + value.len());
        let is_full = next.is_none() || group.len() >= MOST_KEYS || bytes + size > MOST_BYTES;
        if is_full && !group.is_empty() {
            done += group.len();
            if !write(client, &group).await? {
                for one in &group {
                    overtaken += usize::from(!write(client, std::slice::from_ref(one)).await?);
                }
            }
            progress(done);
            (group, bytes) = (Vec::new(), 0);
        }
        let Some(next) = next else { return Ok(overtaken) };
        bytes += size;
        group.push(next);
    }
}

/// Writes these keys (key, value, last revision) if none has changed. If an answer is lost, the next try finds them changed, which
/// does no harm.
async fn write(client: &mut Client, group: &[(Vec<u8>, Vec<u8>, i64)]) -> Result<bool, Error> {
    let unchanged =
        group.iter().map(|(key, _, seen)| Compare::mod_revision(key.clone(), CompareOp::Equal, *seen));
    let puts = group.iter().map(|(key, value, _)| TxnOp::put(key.clone(), value.clone(), None));
    let transaction = Txn::new().when(unchanged.collect::<Vec<_>>()).and_then(puts.collect::<Vec<_>>());
    Ok(client.txn(transaction).await?.succeeded())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_of_a_prefix_ends_before_the_next_one() {
        assert_eq!(
            (after(b"/a/"), after(b"a\xff"), after(b"\xff")),
            (b"/a0".to_vec(), b"b".to_vec(), vec![0])
        );
        assert_eq!(after(b""), [0]);
    }
}
