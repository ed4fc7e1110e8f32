//! When the machine checks for foreign writes (`foreign.rs`).

use super::foreign::{CHECK_TICKS, GapCheck, MAX_CHECK_REVISIONS, REPAIR_TICKS, UnrepairedWrites};
use super::{Command, Machine};
use crate::store::checkpoint::Position;

impl Machine {
    /// Requests a check of a gap, at most once a second.
    pub(super) fn check_gap(&mut self) {
        let foreign = &mut self.foreign;
        if foreign.checked_through == foreign.newest
            || foreign.checking.is_some()
            || self.ticks < foreign.check_at
        {
            return;
        }
        let from = foreign.checked_through + 1;
        let through = foreign.newest.min(foreign.checked_through + MAX_CHECK_REVISIONS);
        foreign.number += 1;
        foreign.check_at = self.ticks + CHECK_TICKS;
        foreign.checking = Some((foreign.number, through));
        self.commands.push(Command::CheckGap { number: foreign.number, from, through });
    }

    pub(super) fn on_gap_checked(&mut self, number: u64, gap: GapCheck) {
        let foreign = &mut self.foreign;
        let Some((_, through)) = foreign.checking.take_if(|(asked, _)| *asked == number) else { return };
        self.stats.foreign += gap.writes;
        let unknown = (gap.unknown && self.settings.repair).then_some(foreign.checked_through + 1);
        let first = gap.first.or(unknown);
        let found = UnrepairedWrites { writes: gap.writes, keys: gap.keys, first };
        if self.position.scan().is_some() {
            foreign.during_scan.add(found);
        } else {
            foreign.unrepaired.add(found);
        }
        foreign.checked_through = through.max(gap.compacted.min(foreign.newest)).max(foreign.checked_through);
    }

    pub(super) fn on_gap_check_lost(&mut self, number: u64) {
        self.foreign.checking.take_if(|(asked, _)| *asked == number);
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
