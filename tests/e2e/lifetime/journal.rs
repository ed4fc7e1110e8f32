//! What the only client of a cluster has written and seen, over all its cluster IDs.

use std::collections::BTreeMap;

use jiff::Timestamp;

/// Keys with their values, and whether they have a lease.
pub(super) type State = BTreeMap<String, (String, bool)>;

/// A revision.
pub(super) struct Entry {
    pub(super) cluster_id: String,
    pub(super) state: State,
    /// It was made between these times.
    pub(super) sent: Timestamp,
    pub(super) acknowledged: Timestamp,
}

/// Revisions are never used twice, so they alone name a state.
#[derive(Default)]
pub(super) struct Journal {
    pub(super) entries: BTreeMap<i64, Entry>,
}

impl Journal {
    pub(super) fn add(&mut self, (cluster_id, revision): (u64, i64), state: State, sent: Timestamp) {
        let highest = self.entries.keys().next_back().copied().unwrap_or(0);
        assert!(revision > highest, "revision {revision} comes after a client has seen {highest}");
        let entry =
            Entry { cluster_id: format!("{cluster_id:x}"), state, sent, acknowledged: Timestamp::now() };
        self.entries.insert(revision, entry);
    }

    pub(super) fn head(&self) -> i64 {
        *self.entries.keys().next_back().unwrap()
    }

    pub(super) fn last(&self) -> &Entry {
        &self.entries[&self.head()]
    }

    pub(super) fn state(&self, revision: i64) -> &State {
        &self.entries.get(&revision).unwrap_or_else(|| panic!("no client has seen revision {revision}")).state
    }

    /// The revisions that a follower may have had at a time. It sees a change a little later than its client.
    pub(super) fn revisions_at(&self, time: Timestamp) -> std::ops::RangeInclusive<i64> {
        let last = |is_before: &dyn Fn(&Entry) -> bool| {
            self.entries.iter().rfind(|(_, entry)| is_before(entry)).map_or(0, |(revision, _)| *revision)
        };
        last(&|entry| entry.acknowledged + jiff::SignedDuration::from_secs(3) <= time)..=last(&|entry| {
            entry.sent <= time
        })
    }
}
