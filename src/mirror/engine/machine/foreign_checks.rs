//! When the machine checks for foreign writes (`foreign.rs`).

use super::foreign::{
    CHECK_TICKS, GapCheck, MAX_CHECK_REVISIONS, REPAIR_TICKS, RunningCheck, UnrepairedWrites,
};
use super::{Command, Machine};
use crate::store::checkpoint::Position;

impl Machine {
    /// Requests a check of a gap, at most once a second.
    pub(super) fn check_gap(&mut self) {
        let foreign = &mut self.foreign;
        if foreign.checked_through == foreign.newest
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

    pub(super) fn on_gap_checked(&mut self, number: u64, gap: GapCheck) {
        let foreign = &mut self.foreign;
        let Some(RunningCheck { through, .. }) = foreign.running_check.take_if(|check| check.id == number)
        else {
            return;
        };
        self.stats.foreign += gap.writes;
        let first_unchecked = (gap.unknown && self.settings.repair).then_some(foreign.checked_through + 1);
        let first = gap.first.or(first_unchecked);
        let found = UnrepairedWrites { writes: gap.writes, keys: gap.keys, first };
        if self.position.scan().is_some() {
            foreign.during_scan.add(found);
        } else {
            foreign.unrepaired.add(found);
        }
        foreign.checked_through = through.max(gap.compacted.min(foreign.newest)).max(foreign.checked_through);
    }

    pub(super) fn on_gap_check_lost(&mut self, number: u64) {
        self.foreign.running_check.take_if(|check| check.id == number);
    }

    /// Returns whether a scan is due that repairs other clients' writes. If so, the next one is postponed.
    pub(super) fn take_due_repair(&mut self) -> bool {
        let streams = matches!(self.position, Position::Stream { .. });
        let wanted = self.settings.repair && streams && self.foreign.unrepaired.first.is_some();
        let is_due = wanted && self.ticks >= self.foreign.repair_at;
        if is_due {
            self.foreign.repair_at = self.ticks + REPAIR_TICKS;
        }
        is_due
    }
}
