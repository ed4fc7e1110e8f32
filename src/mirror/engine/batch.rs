//! Combines as many whole source revisions as fit into one transaction to the target.
//!
//! A batch keeps only the last change of each key: etcd refuses a transaction that puts a key twice, and applies a put
//! and a delete of the same key in an order of its own. So each revision of the target equals one of the source.

use std::collections::{HashSet, VecDeque};

use super::transaction::{Lease, Op, capacity};
use crate::config::{LeasePolicy, Limits};
use crate::keyspace::{Fate, Keyspace};

/// A change of a mirrored source key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// Name in the source.
    pub key: Vec<u8>,
    /// New value; `None` if the key was deleted.
    pub value: Option<Vec<u8>>,
    /// The key's lease in the source; 0 if it has none.
    pub lease: i64,
}

/// One source revision with its changes of mirrored keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    pub revision: i64,
    /// The changes in their order.
    pub changes: Vec<KeyChange>,
}

/// The content of one transaction, and the position of the target after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Batch {
    /// At most one operation per key.
    pub ops: Vec<Op>,
    /// Number of waiting revisions that the batch completes.
    pub done: usize,
    /// The last revision that the batch contains, wholly or in part.
    pub revision: i64,
    /// Number of changes of `revision` that are done after the batch; 0 if all are.
    pub offset: usize,
}

/// Memory overhead of a change: a tag, lengths, three allocations.
const CHANGE_BYTES: usize = 96;

impl KeyChange {
    /// Approximate memory size.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len) + CHANGE_BYTES
    }

    /// The operation for the target; `None` if the key is not mirrored.
    pub fn op(&self, keyspace: &Keyspace, leases: LeasePolicy) -> Option<Op> {
        let Fate::Mirrored(key) = keyspace.of_source(&self.key) else { return None };
        let is_skipped = self.lease != 0 && leases == LeasePolicy::Skip;
        let kept = if is_skipped { None } else { self.value.as_ref() };
        Some(match kept {
            Some(value) => Op::Put { key, value: value.clone(), lease: Lease::of_source(self.lease) },
            None => Op::Delete(key),
        })
    }
}

impl Revision {
    fn ops(&self, keyspace: &Keyspace, leases: LeasePolicy) -> Vec<Op> {
        self.changes.iter().filter_map(|change| change.op(keyspace, leases)).collect()
    }
}

/// The last change of each key, in the order in which the source made these changes.
fn last_of_each(mut ops: Vec<Op>) -> Vec<Op> {
    let mut seen = HashSet::with_capacity(ops.len());
    let mut is_last: Vec<bool> = ops.iter().rev().map(|op| seen.insert(op.key())).collect();
    ops.retain(|_| is_last.pop().unwrap_or(true));
    ops
}

/// Builds the next batch. `offset` comes from the checkpoint: this many changes of the first revision are already done.
pub(crate) fn gather(
    waiting: &VecDeque<Revision>,
    offset: usize,
    keyspace: &Keyspace,
    leases: LeasePolicy,
    limits: &Limits,
) -> Batch {
    let Some(first) = waiting.front() else { return Batch::default() };
    let ops = last_of_each(first.ops(keyspace, leases));
    let max_in_transaction = capacity(limits.level, false);
    let mut size = size_in_bytes(&ops);
    if offset > 0 || ops.len() > max_in_transaction || size > limits.hard_bytes {
        return partial_batch(first.revision, ops, offset, limits);
    }
    // With more changes waiting than fit, the mirror is behind; then throughput matters more than latency.
    let is_behind = waiting.len() > limits.stream_operations;
    let max_operations =
        if is_behind { limits.scan_operations } else { limits.stream_operations }.min(max_in_transaction);
    let mut batch = Batch { ops, done: 1, revision: first.revision, offset: 0 };
    for revision in waiting.iter().skip(1) {
        let next = revision.ops(keyspace, leases);
        // A key that changes repeatedly is counted each time, so the size is rather over- than underestimated.
        size += size_in_bytes(&next);
        if size > limits.bytes || !make_space(&mut batch.ops, next.len(), max_operations) {
            break;
        }
        batch.ops.extend(next);
        batch.done += 1;
        batch.revision = revision.revision;
    }
    batch.ops = last_of_each(batch.ops);
    batch
}

/// Returns whether `more` changes fit in. If they do not fit at once, repeated changes of the same keys are merged. The
/// batch then grows only if it is at most half full, so that the costly merge is not repeated for each revision.
fn make_space(ops: &mut Vec<Op>, more: usize, max_operations: usize) -> bool {
    if ops.len() + more <= max_operations {
        return true;
    }
    *ops = last_of_each(std::mem::take(ops));
    ops.len() <= max_operations / 2 && ops.len() + more <= max_operations
}

/// A part of a revision that is too large for one transaction. Changes are sorted by key, so that a count identifies the
/// ones that are done.
fn partial_batch(revision: i64, mut ops: Vec<Op>, offset: usize, limits: &Limits) -> Batch {
    ops.sort_by(|one, other| one.key().cmp(other.key()));
    let max_operations = limits.stream_operations.min(capacity(limits.level, false));
    let mut size = 0;
    let mut rest = ops.into_iter().skip(offset).peekable();
    let mut ops = Vec::new();
    while let Some(op) = rest.peek() {
        size += op.bytes();
        if !ops.is_empty() && (ops.len() == max_operations || size > limits.bytes) {
            break;
        }
        ops.extend(rest.next());
    }
    let (done, offset) = if rest.peek().is_some() { (0, offset + ops.len()) } else { (1, 0) };
    Batch { ops, done, revision, offset }
}

/// How many of the first operations fit into one transaction of a scan; at least one, if there is any.
pub fn fitting<'a>(ops: impl Iterator<Item = &'a Op>, limits: &Limits) -> usize {
    let mut count = 0;
    let mut size = 0;
    let mut is_conditional = false;
    for op in ops {
        size += op.bytes();
        is_conditional |= op.is_conditional();
        let max_operations = limits.scan_operations.min(capacity(limits.level, is_conditional));
        if count > 0 && (count + 1 > max_operations || size > limits.bytes) {
            break;
        }
        count += 1;
    }
    count
}

fn size_in_bytes(ops: &[Op]) -> usize {
    ops.iter().map(Op::bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::engine::transaction::Lease;

    fn put(key: &str, value: &str) -> KeyChange {
        KeyChange { key: key.into(), value: Some(value.into()), lease: 0 }
    }

    fn delete(key: &str) -> KeyChange {
        KeyChange { key: key.into(), value: None, lease: 0 }
    }

    fn waiting(revisions: &[(i64, Vec<KeyChange>)]) -> VecDeque<Revision> {
        let revision = |(revision, changes): &(i64, Vec<KeyChange>)| Revision {
            revision: *revision,
            changes: changes.clone(),
        };
        revisions.iter().map(revision).collect()
    }

    fn gathered(
        waiting: &VecDeque<Revision>,
        offset: usize,
        limits: Limits,
    ) -> (Vec<String>, usize, i64, usize) {
        let keyspace = Config::whole().keyspace().unwrap();
        let batch = gather(waiting, offset, &keyspace, LeasePolicy::Strip, &limits);
        let shown = batch.ops.iter().map(|op| match op {
            Op::Put { key, value, .. } => {
                format!("{}={}", String::from_utf8_lossy(key), String::from_utf8_lossy(value))
            }
            Op::Delete(key) => format!("-{}", String::from_utf8_lossy(key)),
            Op::IfUnchanged(..) => unreachable!("only a scan has conditions"),
        });
        (shown.collect(), batch.done, batch.revision, batch.offset)
    }

    #[test]
    fn only_the_last_change_of_a_key_is_sent() {
        let waiting = waiting(&[
            (5, vec![put("a", "1"), put("b", "1"), delete("b")]),
            (7, vec![delete("a")]),
            (9, vec![put("a", "2")]),
        ]);
        let (ops, done, revision, offset) = gathered(&waiting, 0, Limits::default());
        assert_eq!((ops.join(" ").as_str(), done, revision, offset), ("-b a=2", 3, 9, 0));
    }

    #[test]
    fn a_key_that_is_changed_all_the_time_takes_the_room_of_one() {
        let limits = Limits { stream_operations: 4, scan_operations: 4, ..Limits::default() };
        let many: Vec<_> = (0..100).map(|number| (number, vec![put("a", &number.to_string())])).collect();
        let (ops, done, revision, _) = gathered(&waiting(&many), 0, limits);
        assert_eq!((ops.join(" ").as_str(), done, revision), ("a=99", 100, 99));
        let mut others = many[..7].to_vec();
        others.extend(["c", "b", "d", "e"].map(|key| (100, vec![put(key, "1")])));
        let (ops, done, ..) = gathered(&waiting(&others), 0, limits);
        assert_eq!((ops.join(" ").as_str(), done), ("a=6 c=1 b=1 d=1", 10));
    }

    #[test]
    fn a_batch_ends_with_a_revision() {
        let waiting = waiting(&[
            (5, vec![put("a", "1"), put("b", "1")]),
            (6, vec![put("c", "1"), put("d", "1")]),
            (7, vec![put("e", "1")]),
        ]);
        let limits = Limits { stream_operations: 3, ..Limits::default() };
        let (ops, done, revision, _) = gathered(&waiting, 0, limits);
        assert_eq!((ops.join(" ").as_str(), done, revision), ("a=1 b=1", 1, 5));
        let limits = Limits { stream_operations: 1, scan_operations: 1, ..Limits::default() };
        let whole = gathered(&waiting, 0, limits).0.len();
        assert_eq!(whole, 2, "a revision that fits one transaction is not divided");
    }

    #[test]
    fn a_mirror_that_is_behind_writes_batches_as_large_as_a_scan() {
        let waiting = waiting(&[
            (5, vec![put("a", "1")]),
            (6, vec![put("b", "1")]),
            (7, vec![put("c", "1")]),
            (8, vec![put("d", "1")]),
        ]);
        let done = |stream_operations| {
            let limits = Limits { stream_operations, scan_operations: 3, ..Limits::default() };
            gathered(&waiting, 0, limits).1
        };
        assert_eq!([2, 4].map(done), [3, 4], "four wait");
    }

    #[test]
    fn a_revision_that_no_transaction_holds_is_sent_in_counted_parts() {
        let changes: Vec<KeyChange> = (0..9).map(|number| put(&number.to_string(), "x")).collect();
        let waiting = waiting(&[(5, changes), (6, vec![put("z", "1")])]);
        let limits = Limits { level: 4, stream_operations: 1024, ..Limits::default() };
        let mut offset = 0;
        let mut sent = Vec::new();
        loop {
            let (ops, done, revision, next) = gathered(&waiting, offset, limits);
            assert_eq!(revision, 5);
            sent.extend(ops);
            if done == 1 {
                assert_eq!(next, 0);
                break;
            }
            assert!(next > offset);
            offset = next;
        }
        assert_eq!(sent, (0..9).map(|number| format!("{number}=x")).collect::<Vec<_>>());
    }

    #[test]
    fn a_leased_key_keeps_its_lease_or_is_left_out() {
        let change = KeyChange { lease: 7, ..put("a", "1") };
        let keyspace = Config::whole().keyspace().unwrap();
        let lease = |leases| change.op(&keyspace, leases).unwrap().lease();
        assert_eq!(
            (lease(LeasePolicy::Strip), lease(LeasePolicy::Recreate)),
            (Lease::Same(7), Lease::Same(7))
        );
        assert_eq!(put("a", "1").op(&keyspace, LeasePolicy::Recreate).unwrap().lease(), Lease::None);
        assert_eq!(change.op(&keyspace, LeasePolicy::Skip), Some(Op::Delete(b"a".to_vec())));
    }
}
