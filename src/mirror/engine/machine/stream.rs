//! Streams changes: batches of whole revisions, and a checkpoint that moves even if no mirrored key changes.
//!
//! Otherwise the mirror could lose its place: if no mirrored key changes while clients write other keys, the stored
//! revision is compacted in the source at some point.

use super::history::last_change_of;
use super::{Effect, Link, Machine, Mode, Stop};
use crate::config::QUIET_REVISIONS;
use crate::engine::batch::gather;
use crate::store::checkpoint::{LastChange, Position};

/// Ticks without an answer of the watch before a [confirming scan](Machine::needs_confirming_scan): one second.
const QUIET_TICKS: u32 = 10;

impl Machine {
    pub(super) fn advance_stream(&mut self) {
        let Position::Stream { revision, offset } = self.position else { return };
        let Some(first) = self.waiting.front() else { return self.advance_without_changes(revision, offset) };
        if offset > 0 && first.revision != revision {
            // The rest of a partly written revision will not come any more.
            self.needs_scan = true;
            self.link = Link::Down;
            return self.advance_target();
        }
        let leases = self.settings.config.leases;
        let batch = gather(&self.waiting, offset, &self.keyspace, leases, &self.limits);
        // If nothing else is waiting, everything up to the known revision is done.
        let takes_all_waiting = batch.done == self.waiting.len();
        let revision =
            if takes_all_waiting { batch.revision.max(self.assembler.known()) } else { batch.revision };
        let position = Position::Stream { revision, offset: batch.offset };
        let last_done = batch.done.checked_sub(1).and_then(|last| self.waiting.get(last));
        let last_change = last_done.and_then(last_change_of).or_else(|| self.stored_last_change());
        self.commit_stream(batch.ops, position, last_change, Effect::Stream(batch.done));
    }

    /// With [`Mode::Once`], whether only a scan can confirm that the target has everything: the progress answers of this
    /// source are unreliable, and the newest revisions change no mirrored key.
    pub(super) fn needs_confirming_scan(&self) -> bool {
        let Position::Stream { revision, offset: 0 } = self.position else { return false };
        let known = self.assembler.known().max(revision);
        let is_quiet = self.waiting.is_empty() && self.silent_ticks >= QUIET_TICKS;
        is_quiet
            && self.link == Link::Watching
            && !self.trusts_progress()
            && self.goal.is_some_and(|goal| known < goal)
    }

    /// Moves the position while no mirrored key changes.
    fn advance_without_changes(&mut self, revision: i64, offset: usize) {
        let known = self.assembler.known();
        if offset > 0 || self.link == Link::Down {
            return;
        }
        let has_reached_goal = self.goal.is_some_and(|goal| known.max(revision) >= goal);
        let stored = self.stored.as_ref().map_or(revision, |(stored, _)| stored.position.revision());
        let is_far_ahead = known - stored >= QUIET_REVISIONS;
        if known > stored && (is_far_ahead || self.checkpoint_when_quiet || has_reached_goal) {
            let position = Position::Stream { revision: known, offset: 0 };
            return self.commit_stream(Vec::new(), position, self.stored_last_change(), Effect::PositionOnly);
        }
        // The new position is not worth a write: after a crash the mirror learns it again.
        self.position = Position::Stream { revision: known.max(revision), offset: 0 };
        let is_checking = self.history_check.is_some() && self.trusts_progress();
        if has_reached_goal && self.settings.mode == Mode::Once && !is_checking {
            let disputed = self.ledger.disputed.clone();
            self.stop(
                disputed.map_or(Stop::Done, |pinned| Stop::TargetDiffers { plan: pinned.plan, former: None }),
            );
        }
    }

    pub(super) fn stored_last_change(&self) -> Option<LastChange> {
        self.stored.as_ref()?.0.last_change
    }
}
