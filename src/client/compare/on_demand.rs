//! Shows that voters are equal without reading their keys (decision 42). One more revision is compacted, and each voter hashes all
//! records up to it. The later records are read by a watch. The number of keys stands for the index in memory.
//!
//! **Invariants:**
//! - Only "equal" is a result. After anything else the keys are read.
//! - No revision is compacted that the retention keeps, unless a kube-apiserver decides how long the history is.
//! - At most one voter, a follower if there is one, is made to scan its database or to load a long history.

use std::ops::RangeInclusive;
use std::time::Duration;

use etcd_client::{Client, CompactionOptions, Event, GetOptions, HashKvResponse, WatchOptions};
use quorate_etcd::hash::Compactable;
use tokio::time::timeout;

use super::compactions::{KUBERNETES_KEY, compaction_after, parse_revision};
use super::member::{Connected, Member, NotCompared, ask_each};
use super::revisions::read_common_revision;
use crate::error::EtcdError;
use crate::key_hash::add_to_hash;
use crate::key_pages::MAX_KEY_BYTES;

/// For each window of the history, etcd loads all later revisions while writes wait. So the history may have at most these bytes,
/// this fraction of the database, and this many windows.
const MAX_HISTORY_BYTES: u64 = 64 << 20;
const HISTORY_DIVISOR: u64 = 16;
const MAX_WINDOWS: i64 = 64;
/// etcd sends a watcher that is behind this many revisions at a time, ten times a second.
const MAX_WINDOW_REVISIONS: i64 = 1000;
const WINDOW_DEADLINE: Duration = Duration::from_secs(10);
/// The most compactions on demand after one of a kube-apiserver. A copy of its key in another cluster names an unrelated revision.
const MAX_AFTER_KUBERNETES: i64 = 16;
/// etcd rests 10 ms after each 1,000 records, so ten million take 100 s.
const COMPACTION_DEADLINE: Duration = Duration::from_mins(3);

/// `Ok` if the voters have the same records, and otherwise why that is not known.
pub(super) async fn prove_equal(members: &Connected, compactable: Compactable) -> Result<(), NotCompared> {
    let mut voters = members.voters.clone();
    voters.sort_by_key(|voter| voter.is_leader);
    let [first, _, ..] = voters.as_slice() else { return Err(NotCompared::because("there is one voter")) };
    let last =
        compaction_after(first, 1).await?.ok_or_else(|| NotCompared::because("nothing was compacted yet"))?;
    let next = last + 1;
    let head = read_common_revision(&voters).await?;
    if next > head || next > compactable.outlived && !is_compacted_by_kubernetes(first, last).await? {
        return Err(NotCompared::because("no revision is known to have outlived the retention"));
    }

    // A watch holds each value once, and a page twice. So a window of the largest values takes as much memory as a page.
    let window = members.page_keys.cast_signed().saturating_mul(2).clamp(1, MAX_WINDOW_REVISIONS);
    let limits =
        HistoryLimits { bytes: MAX_HISTORY_BYTES.min(compactable.used_bytes / HISTORY_DIVISOR), window };
    let mut newer = Vec::new();
    for voter in &voters {
        newer.push((hash_history(voter, next, head, limits).await?, count_keys(voter, head).await?));
    }
    require_equal(&newer, "their newer revisions differ")?;

    // etcd stores no hash if the compaction before is still running.
    ask_each(&voters, |voter| wait_for_compaction(voter, last)).await?;
    compact(first, next, CompactionOptions::new()).await?;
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
    Ok(parse_revision(&record)
        .is_some_and(|its_last| its_last > 0 && (last - MAX_AFTER_KUBERNETES..=last).contains(&its_last))
        && last + 1 < record.modified)
}

async fn count_keys(voter: &Member, revision: i64) -> Result<i64, NotCompared> {
    let all = GetOptions::new().with_all_keys().with_count_only().with_revision(revision);
    Ok(voter.range(&[0], all, MAX_KEY_BYTES).await?.count())
}

/// Hashes the changes after the revision `after`, up to `head`. The newest come first, so that etcd never loads more than the permitted
/// bytes and one window.
async fn hash_history(
    voter: &Member,
    after: i64,
    head: i64,
    limits: HistoryLimits,
) -> Result<u32, NotCompared> {
    let too_long = || NotCompared::because("the history is too long");
    if head - after > limits.window * MAX_WINDOWS {
        return Err(too_long());
    }
    let mut history = History::default();
    let mut last = head;
    while last > after {
        let first = (after + 1).max(last - limits.window + 1);
        let read = timeout(WINDOW_DEADLINE, history.add_window(voter, first..=last, limits.bytes)).await;
        read.map_err(|_| NotCompared::at(voter.id, "does not send its history in time"))??;
        if history.bytes > limits.bytes {
            return Err(too_long());
        }
        last = first - 1;
    }
    Ok(history.hash)
}

#[derive(Clone, Copy)]
struct HistoryLimits {
    bytes: u64,
    /// The revisions in one window.
    window: i64,
}

#[derive(Default)]
struct History {
    hash: u32,
    bytes: u64,
}

impl History {
    /// Adds the changes of these revisions, or stops beyond `max_bytes`.
    async fn add_window(
        &mut self,
        voter: &Member,
        revisions: RangeInclusive<i64>,
        max_bytes: u64,
    ) -> Result<(), NotCompared> {
        let failed = |error| NotCompared::of(voter.id, &error);
        let options =
            WatchOptions::new().with_all_keys().with_fragment().with_start_revision(*revisions.start());
        let mut client = voter.client().watch_client().max_decoding_message_size(MAX_KEY_BYTES);
        let mut stream = client.watch("", Some(options)).await.map_err(failed)?;
        let mut complete = 0;
        while complete < *revisions.end() && self.bytes <= max_bytes {
            let answer = stream.message().await.map_err(failed)?;
            let answer = answer.filter(|answer| voter.has_sent(answer.header()) && !answer.canceled());
            let answer = answer.ok_or_else(|| NotCompared::at(voter.id, "has ended a watch of all keys"))?;
            for pair in answer.events().iter().filter_map(Event::kv) {
                // A revision may continue in the next fragment.
                complete = pair.mod_revision() - i64::from(answer.0.fragment);
                if revisions.contains(&pair.mod_revision()) {
                    let numbers = [pair.create_revision(), pair.mod_revision(), pair.version(), pair.lease()];
                    self.hash = add_to_hash(self.hash, pair.key(), pair.value(), numbers);
                    self.bytes += (pair.key().len() + pair.value().len()) as u64;
                }
            }
        }
        Ok(())
    }
}

/// The client reconnects by itself, perhaps to another etcd. So the member is identified first, and the request is not repeated.
async fn compact(voter: &Member, revision: i64, options: CompactionOptions) -> Result<(), NotCompared> {
    voter.status().await?;
    let answer =
        timeout(COMPACTION_DEADLINE, voter.client().kv_client().compact(revision, Some(options))).await;
    let answer = answer.map_err(|_| NotCompared::at(voter.id, "does not end its compaction in time"))?;
    answer.map(drop).map_err(|error| NotCompared::of(voter.id, &error))
}

/// etcd refuses the repetition of a physical compaction only when the member's compactions have ended (`compactBarrier`).
async fn wait_for_compaction(voter: &Member, revision: i64) -> Result<(), NotCompared> {
    match compact(voter, revision, CompactionOptions::new().with_physical()).await {
        Err(error) if error.kind == Some(EtcdError::Compacted) => Ok(()),
        Err(error) => Err(error),
        Ok(()) => Err(NotCompared::at(voter.id, "has lacked the last compaction")),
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
