//! When the machine checks for foreign writes (`foreign.rs`).

use super::foreign::{CHECK_REVISIONS, CHECK_TICKS, GapCheck, REPAIR_TICKS, Standing};
use super::{Command, Machine};
use crate::store::checkpoint::Position;

impl Machine {
    /// Requests a check of a gap, at most once a second.
    pub(super) fn check_gap(&mut self) {
        let foreign = &mut self.foreign;
        if foreign.looked == foreign.newest || foreign.checking.is_some() || self.ticks < foreign.check_at {
            return;
        }
        let from = foreign.looked + 1;
        let through = foreign.newest.min(foreign.looked + CHECK_REVISIONS);
        foreign.number += 1;
        foreign.check_at = self.ticks + CHECK_TICKS;
        foreign.checking = Some((foreign.number, through));
        self.commands.push(Command::CheckGap { number: foreign.number, from, through });
    }

    pub(super) fn on_gap_checked(&mut self, number: u64, gap: GapCheck) {
        let foreign = &mut self.foreign;
        let Some((_, through)) = foreign.checking.take_if(|(asked, _)| *asked == number) else { return };
        self.stats.foreign += gap.writes;
        let unknown = (gap.unknown && self.settings.repair).then_some(foreign.looked + 1);
        let first = gap.first.or(unknown);
        let found = Standing { writes: gap.writes, keys: gap.keys, first };
        let scans = self.position.scan().is_some();
        if scans { &mut foreign.during } else { &mut foreign.standing }.add(found);
        foreign.looked = through.max(gap.compacted.min(foreign.newest)).max(foreign.looked);
    }

    pub(super) fn on_gap_check_lost(&mut self, number: u64) {
        self.foreign.checking.take_if(|(asked, _)| *asked == number);
    }

    /// Whether to start a scan now that repairs other clients' writes.
    pub(super) fn repairs(&mut self) -> bool {
        let streams = matches!(self.position, Position::Stream { .. });
        let wanted = self.settings.repair && streams && self.foreign.standing.first.is_some();
        let repairs = wanted && self.ticks >= self.foreign.repair_at;
        if repairs {
            self.foreign.repair_at = self.ticks + REPAIR_TICKS;
        }
        repairs
    }
}
