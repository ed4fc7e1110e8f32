//! When the machine checks for foreign writes (`foreign.rs`).

use super::foreign::{
    CHECK_TICKS, GapCheck, MAX_CHECK_REVISIONS, MAX_NAMED_KEYS, REPAIR_TICKS, RunningCheck, UnrepairedWrites,
};
use super::{Command, Machine};
use crate::engine::plan::short_name;
use crate::store::checkpoint::Position;
use crate::store::ledger::ForeignWrite;

impl Machine {
    /// Requests a check of a gap, at most once a second.
    pub(super) fn check_gap(&mut self) {
        let foreign = &mut self.foreign;
        if foreign.checked_through >= foreign.newest
            || foreign.running_check.is_some()
            || self.ticks < foreign.check_at
        {
            return;
        }
        let from = foreign.checked_through + 1;
        let through = foreign.newest.min(foreign.checked_through + MAX_CHECK_REVISIONS);
        foreign.last_check_id += 1;
        foreign.check_at = self.ticks + CHECK_TICKS;
        foreign.running_check = Some(RunningCheck { id: foreign.last_check_id, through });
        self.commands.push(Command::CheckGap { number: foreign.last_check_id, from, through });
    }

    pub(super) fn on_gap_checked(&mut self, number: u64, gap: &GapCheck) {
        let foreign = &mut self.foreign;
        let Some(RunningCheck { through, .. }) = foreign.running_check.take_if(|check| check.id == number)
        else {
            return;
        };
        // The next check covers what is left of the history.
        let is_cut = gap.compacted > foreign.checked_through;
        let through = if is_cut { gap.compacted.min(foreign.newest) } else { through };
        // A scan that has ended meanwhile has dealt with earlier writes.
        let is_new = |(revision, _): &&(i64, Vec<u8>)| *revision > foreign.checked_through;
        let found: Vec<_> = gap.revisions.iter().filter(is_new).collect();
        let ranges = if gap.unknown {
            foreign.gaps(through)
        } else {
            found.iter().map(|(revision, _)| (*revision, *revision)).collect()
        };
        if !ranges.is_empty() {
            foreign.recorded_through.get_or_insert(foreign.checked_through);
            self.ledger.foreign.add(ranges);
        }
        if !found.is_empty() {
            self.ledger.write_count += gap.writes;
        }
        for (revision, key) in found {
            self.ledger.name_write(ForeignWrite { revision: *revision, key: short_name(key) });
        }
        self.stats.foreign += gap.writes;
        foreign.advance_to(through);
    }

    pub(super) fn unrepaired_writes(&self) -> UnrepairedWrites {
        let keys = self.ledger.writes.iter().take(MAX_NAMED_KEYS).map(|write| write.key.clone());
        UnrepairedWrites { writes: self.ledger.write_count, keys: keys.collect() }
    }

    pub(super) fn on_gap_check_lost(&mut self, number: u64) {
        self.foreign.running_check.take_if(|check| check.id == number);
    }

    /// Returns whether a scan is due that repairs other clients' writes. If so, the next one is postponed.
    pub(super) fn take_due_repair(&mut self) -> bool {
        let streams = matches!(self.position, Position::Stream { .. });
        let wanted = self.settings.repair
            && streams
            && (self.ledger.has_unscanned_writes() || self.ledger.disputed.is_some());
        let is_due = wanted && self.ticks >= self.foreign.repair_at;
        if is_due {
            self.foreign.repair_at = self.ticks + REPAIR_TICKS;
        }
        is_due
    }
}
