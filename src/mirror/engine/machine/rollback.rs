//! Notices that the target was restored to an older state while this run owns it. The run then stops, because what it
//! knows of the target's revisions is wrong, and the next run reads the target's keys anew.
//!
//! **Invariant (O3), no write after an undone one:** every transaction compares the mirror's newest write to the target.
//!
//! A restore that undoes only other clients' writes shows in a lower revision, until the target has caught up.
//!
//! The target is read every ten seconds. Until then, those clients' next writes can pass for the mirror's own; a restore with
//! `--bump-revision --mark-compacted` prevents that. Such a restore during a scan may also remove keys that the scan has skipped,
//! which only a resync brings back.

use super::state::{Count, Record};
use super::{Machine, OwnKeys};
use crate::engine::transaction::{Guard, OwnKey};

/// The revision of a key's last change; 0 if the key does not exist.
pub(super) fn last_change(stored: Option<&OwnKey>) -> i64 {
    stored.map_or(0, |stored| stored.modified)
}

impl Machine {
    /// The condition that no record is undone which was written after the checkpoint. A record may be newer than
    /// this run knows, after a write whose answer was lost.
    pub(super) fn newest_record_guard(&self) -> Option<Guard> {
        let records = [(Record::Configs, &self.own.configs), (Record::Ledger, &self.own.ledger)];
        let records = records.into_iter().map(|(record, stored)| (last_change(stored.as_ref()), record));
        let (revision, record) = records.max()?;
        (revision > self.checkpoint_revision).then(|| Guard::ModifiedSince(self.record_key(record), revision))
    }

    /// The condition that the mirror's newest write is not undone.
    pub(super) fn newest_write_guard(&self) -> Guard {
        let checkpoint =
            || Guard::ModifiedSince(self.settings.id.key("checkpoint"), self.checkpoint_revision);
        self.newest_record_guard().unwrap_or_else(checkpoint)
    }

    /// Has the count repeated if the target, which is at `revision`, has lost revisions that the count has seen. Other clients' next
    /// writes reuse those revisions, and would pass as counted.
    pub(super) fn drop_clearance_after_rollback(&mut self, revision: i64) {
        if self.clearance.is_some() && revision < self.count.target_revision.max(self.count.newest_change) {
            self.clearance = None;
            self.count = Count::default();
            // The next count begins at the higher of these two.
            self.own.revision = self.own.revision.min(revision);
            self.foreign.newest = self.foreign.newest.min(revision);
        }
    }

    /// Whether the target's revision or one of its records is older than this run has seen.
    pub(super) fn is_rolled_back(&self, own: &OwnKeys) -> bool {
        own.revision < self.revision_before_request
            || last_change(own.configs.as_ref()) < last_change(self.own.configs.as_ref())
            || last_change(own.ledger.as_ref()) < last_change(self.own.ledger.as_ref())
    }
}
