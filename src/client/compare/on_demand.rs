//! Shows that voters are equal without reading their keys (decision 42). One more revision is compacted, and each voter hashes all
//! records up to it. The later records are read by a watch. The number of keys stands for the index in memory.
//!
//! **Invariants:**
//! - Only "equal" is a result. After anything else the keys are read.
//! - No revision is compacted that the retention keeps, unless a kube-apiserver decides how long the history is.
//! - At most one voter, a follower if there is one, is made to scan its database or to load a long history.

use std::time::Duration;

use etcd_client::{Client, CompactionOptions, GetOptions, HashKvResponse, WatchOptions, WatchResponse};
use quorate_etcd::hash::Compactable;
use tokio::time::timeout;

use super::compactions::{KUBERNETES_KEY, compaction_after, parse_revision};
use super::member::{Member, NotCompared, ask_each};
use super::revisions::read_common_revision;
use crate::error::EtcdError;
use crate::key_hash::add_to_hash;
use crate::key_pages::MAX_KEY_BYTES;

/// etcd sends a watch 1,000 revisions at a time, and for each batch reads the whole rest of the history while writes wait.
/// So the history may have at most these bytes, and this fraction of the database.
const MAX_HISTORY_BYTES: u64 = 64 << 20;
const HISTORY_DIVISOR: u64 = 16;
/// What a revision counts for at least.
const MIN_REVISION_BYTES: u64 = 1 << 10;
/// etcd sends the longest permitted history in seven seconds.
const HISTORY_DEADLINE: Duration = Duration::from_secs(30);
/// etcd rests 10 ms after each 1,000 records, so ten million take 100 s.
const COMPACTION_DEADLINE: Duration = Duration::from_mins(3);

/// `Ok` if the voters have the same records, and otherwise why that is not known.
pub(super) async fn prove_equal(voters: &[Member], compactable: Compactable) -> Result<(), NotCompared> {
    let mut voters = voters.to_vec();
    voters.sort_by_key(|voter| voter.is_leader);
    let [first, _, ..] = voters.as_slice() else { return Err(NotCompared::because("there is one voter")) };
    let last =
        compaction_after(first, 1).await?.ok_or_else(|| NotCompared::because("nothing was compacted yet"))?;
    let next = last + 1;
    let head = read_common_revision(&voters).await?;
    if next > head || next > compactable.outlived && !is_compacted_by_kubernetes(first, last).await? {
        return Err(NotCompared::because("no revision is known to have outlived the retention"));
    }

    let max_bytes = MAX_HISTORY_BYTES.min(compactable.used_bytes / HISTORY_DIVISOR);
    let mut newer = Vec::new();
    for voter in &voters {
        newer.push((hash_history(voter, next, head, max_bytes).await?, count_keys(voter, head).await?));
    }
    require_equal(&newer, "their newer revisions differ")?;

    // etcd stores no hash if the compaction before is still running.
    ask_each(&voters, |voter| wait_for_compaction(voter, last)).await?;
    first.compact(next).await?;
    ask_each(&voters, |voter| wait_for_compaction(voter, next)).await?;
    let mut hashes = Vec::new();
    for voter in &voters {
        hashes.push(read_stored_hash(voter, last).await?);
    }
    require_equal(&hashes, "their hashes of the compaction differ")
}

fn require_equal<T: Ord>(values: &[T], otherwise: &str) -> Result<(), NotCompared> {
    if values.iter().min() == values.iter().max() { Ok(()) } else { Err(NotCompared::because(otherwise)) }
}

/// Whether a kube-apiserver has made the last compaction, and its next one goes beyond the next revision.
async fn is_compacted_by_kubernetes(voter: &Member, last: i64) -> Result<bool, NotCompared> {
    let Some(record) = voter.record(KUBERNETES_KEY, GetOptions::new()).await? else { return Ok(false) };
    Ok(parse_revision(&record).is_some_and(|its_last| (1..=last).contains(&its_last))
        && last + 1 < record.modified)
}

async fn count_keys(voter: &Member, revision: i64) -> Result<i64, NotCompared> {
    let all = GetOptions::new().with_all_keys().with_count_only().with_revision(revision);
    Ok(voter.range(&[0], all, MAX_KEY_BYTES).await?.count())
}

/// Hashes the changes after the revision `after`, up to `head`.
async fn hash_history(voter: &Member, after: i64, head: i64, max_bytes: u64) -> Result<u32, NotCompared> {
    let too_long = || NotCompared::because("the history is too long");
    let revisions = head.abs_diff(after);
    if revisions.saturating_mul(MIN_REVISION_BYTES) > max_bytes {
        return Err(too_long());
    }
    let failed = |error| NotCompared::of(voter.id, &error);
    let ended = || NotCompared::at(voter.id, "has ended a watch of all keys");
    let read = async {
        let options = WatchOptions::new().with_all_keys().with_fragment().with_start_revision(after + 1);
        let mut client = voter.client().watch_client().max_decoding_message_size(MAX_KEY_BYTES);
        let mut stream = client.watch("", Some(options)).await.map_err(failed)?;
        let mut history = History { hash: 0, bytes: 0, reached: after };
        while history.reached < head {
            let answer = stream.message().await.map_err(failed)?;
            let answer = answer.filter(|answer| voter.has_sent(answer.header()) && !answer.canceled());
            history.add(&answer.ok_or_else(ended)?, head);
            // The rest is assumed to be like the beginning.
            let per_revision = history.bytes / history.reached.abs_diff(after).max(1);
            if per_revision.saturating_mul(revisions) > max_bytes
                && history.bytes > max_bytes / HISTORY_DIVISOR
            {
                return Err(too_long());
            }
        }
        Ok(history.hash)
    };
    if revisions == 0 {
        return Ok(0);
    }
    timeout(HISTORY_DEADLINE, read).await.unwrap_or_else(|_| Err(too_long()))
}

struct History {
    hash: u32,
    bytes: u64,
    /// All changes up to this revision were added.
    reached: i64,
}

impl History {
    fn add(&mut self, answer: &WatchResponse, head: i64) {
        for pair in answer.events().iter().filter_map(etcd_client::Event::kv) {
            // A revision may continue in the next fragment.
            self.reached = pair.mod_revision() - i64::from(answer.0.fragment);
            if pair.mod_revision() <= head {
                let numbers = [pair.create_revision(), pair.mod_revision(), pair.version(), pair.lease()];
                self.hash = add_to_hash(self.hash, pair.key(), pair.value(), numbers);
                self.bytes += (pair.key().len() + pair.value().len()) as u64;
            }
        }
    }
}

/// etcd refuses the repetition of a physical compaction only when the member's compactions have ended (`compactBarrier`).
async fn wait_for_compaction(voter: &Member, revision: i64) -> Result<(), NotCompared> {
    let mut client = voter.client().kv_client();
    let repetition = client.compact(revision, Some(CompactionOptions::new().with_physical()));
    let answer = timeout(COMPACTION_DEADLINE, repetition).await;
    let answer = answer.map_err(|_| NotCompared::at(voter.id, "does not end its compaction in time"))?;
    match answer.map_err(|error| NotCompared::of(voter.id, &error)) {
        Err(error) if error.kind == Some(EtcdError::Compacted) => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(NotCompared::at(voter.id, "has lacked the last compaction")),
    }
}

/// The hash of the compaction that has followed the one to `previous`.
async fn read_stored_hash(voter: &Member, previous: i64) -> Result<u32, NotCompared> {
    let request = |client: &Client| {
        let mut client = client.maintenance_client();
        async move { client.hash_kv(previous + 1).await }
    };
    let answer = voter.ask(request, HashKvResponse::header).await?;
    // The hash of a scan names the last compaction.
    if answer.compact_version() == previous {
        Ok(answer.hash())
    } else {
        Err(NotCompared::at(voter.id, "has stored no hash of the compaction"))
    }
}
