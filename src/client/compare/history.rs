//! Hashes a voter's newest revisions, as a watch sends them. For each window of revisions, etcd loads all later ones while writes wait.
//!
//! **Invariant:** etcd loads at most the permitted bytes and one window, because the newest window comes first.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use etcd_client::{Event, EventType, KeyValue, WatchOptions};
use tokio::time::timeout;

use super::member::{Member, NotCompared};
use crate::key_hash::add_to_hash;
use crate::key_pages::MAX_KEY_BYTES;

/// The history may have at most these bytes, this fraction of the database, and this many windows.
const MAX_BYTES: u64 = 64 << 20;
const DATABASE_DIVISOR: u64 = 16;
const MAX_WINDOWS: i64 = 64;
/// etcd sends a watcher that is behind this many revisions at a time, ten times a second.
const MAX_WINDOW_REVISIONS: i64 = 1000;
const WINDOW_DEADLINE: Duration = Duration::from_secs(10);
/// The keys of the changes are kept up to this size, each with this overhead.
const MAX_KEPT_BYTES: usize = 4 << 20;
const BYTES_PER_KEPT_KEY: usize = 64;

#[derive(Clone, Copy)]
pub(super) struct HistoryLimits {
    bytes: u64,
    /// The revisions in one window.
    window: i64,
}

impl HistoryLimits {
    /// A watch holds each value once, and a page twice. So a window of the largest values takes as much memory as a page.
    pub(super) fn of(used_bytes: u64, page_keys: u64) -> Self {
        let window = page_keys.cast_signed().saturating_mul(2).clamp(1, MAX_WINDOW_REVISIONS);
        Self { bytes: MAX_BYTES.min(used_bytes / DATABASE_DIVISOR), window }
    }
}

/// The hash of each record, by its revision and key; `None` for a deletion.
pub(super) type Changes = BTreeMap<(i64, Vec<u8>), Option<u32>>;

#[derive(Default)]
pub(super) struct History {
    pub(super) hash: u32,
    bytes: u64,
    changes: Changes,
    kept_bytes: usize,
}

pub(super) fn hash_of(pair: &KeyValue) -> u32 {
    let numbers = [pair.create_revision(), pair.mod_revision(), pair.version(), pair.lease()];
    add_to_hash(0, pair.key(), pair.value(), numbers)
}

impl History {
    /// Reads the changes after the revision `after`, up to `head`.
    pub(super) async fn read(
        voter: &Member,
        after: i64,
        head: i64,
        limits: HistoryLimits,
    ) -> Result<Self, NotCompared> {
        let too_long = || NotCompared::because("the history is too long");
        if head - after > limits.window * MAX_WINDOWS {
            return Err(too_long());
        }
        let mut history = Self::default();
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
        Ok(history)
    }

    /// `None` if there are too many.
    pub(super) fn into_changes(self) -> Option<Changes> {
        (self.kept_bytes <= MAX_KEPT_BYTES).then_some(self.changes)
    }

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
            for (event, pair) in answer.events().iter().filter_map(|event| Some((event, event.kv()?))) {
                // A revision may continue in the next fragment.
                complete = pair.mod_revision() - i64::from(answer.0.fragment);
                if revisions.contains(&pair.mod_revision()) {
                    self.add(event, pair);
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, event: &Event, pair: &KeyValue) {
        let hash = hash_of(pair);
        self.hash = self.hash.wrapping_add(hash);
        self.bytes += (pair.key().len() + pair.value().len()) as u64;
        self.kept_bytes += pair.key().len() + BYTES_PER_KEPT_KEY;
        if self.kept_bytes <= MAX_KEPT_BYTES {
            let record = (event.event_type() == EventType::Put).then_some(hash);
            self.changes.insert((pair.mod_revision(), pair.key().to_vec()), record);
        }
    }
}
