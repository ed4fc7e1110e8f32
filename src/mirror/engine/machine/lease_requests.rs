//! The requests by which the machine keeps leases (`leases.rs`).

use std::collections::BTreeSet;

use super::leases::{
    LEASES_PER_REQUEST, LeaseAnswer, LeaseRequest, MAX_LEASES, collect_lease_ids, keep_alive_interval,
};
use super::{Command, InFlightWrite, Link, Machine, Stage, Stop};
use crate::config::LeasePolicy;
use crate::engine::transaction::{Lease, Op};
use crate::keyspace::Side;
use crate::store::checkpoint::Position;

impl Machine {
    fn recreates_leases(&self) -> bool {
        self.settings.config.leases == LeasePolicy::Recreate
    }

    /// Schedules a comparison at the start of a run: leases may have expired while no agent kept them alive. No comparison is
    /// needed if a scan is at its beginning, because that scan finds the lost keys anyway.
    pub(super) fn check_leases_at_start(&mut self) {
        let is_at_scan_start = self.position.scan().is_some_and(|scan| scan.cursor.is_none());
        if self.recreates_leases() && !is_at_scan_start {
            self.schedule_comparison();
        }
    }

    /// Starts the comparison after lost leases if it is due, and returns whether it was. A scan that is needed anyway
    /// replaces it.
    pub(super) fn start_comparison_if_due(&mut self) -> bool {
        let Some(revision) = self.leases.compare_at else { return false };
        let due = match &self.position {
            // If the source's progress answers are unreliable, waiting for this revision could take until the next
            // change.
            Position::Stream { revision: reached, offset: 0 } => {
                *reached >= revision || !self.trusts_progress()
            }
            Position::Stream { .. } => false,
            Position::First(_) | Position::Resync(_) => true,
        };
        if due || self.needs_scan {
            self.leases.compare_at = None;
            self.needs_scan = true;
            self.link = Link::Down;
        }
        due
    }

    /// Notes which leases of these changes are still unknown, so that they are requested. Returns whether the changes can
    /// be sent now.
    pub(super) fn ensure_leases(&mut self, ops: &mut [Op]) -> bool {
        if !self.recreates_leases() {
            return self.assign_holding_leases(ops);
        }
        let mut wanted = BTreeSet::new();
        for op in ops {
            if let Lease::Same(id) = op.lease()
                && !self.leases.mark_used(id)
            {
                wanted.insert(id);
            }
        }
        self.leases.wanted = wanted;
        let count = self.leases.known.len() + self.leases.wanted.len();
        if count > MAX_LEASES {
            self.leases.wanted.clear();
            self.stop(Stop::TooManyLeases(count));
            return false;
        }
        self.leases.wanted.is_empty()
    }

    /// Keeps leases alive from now on that keys of the target already have, as they do in the source.
    pub(super) fn learn_leases(&mut self, ids: impl IntoIterator<Item = i64>) {
        for id in ids {
            if !self.leases.mark_used(id) {
                self.leases.learn(id, 0, self.leases.ticks);
            }
        }
        if self.leases.known.len() > MAX_LEASES {
            self.stop(Stop::TooManyLeases(self.leases.known.len()));
        }
    }

    /// Requests the leases that changes are waiting for.
    pub(super) fn request_wanted_leases(&mut self) {
        let now = self.leases.ticks;
        if !self.leases.wanted.is_empty() && self.leases.source_lane.is_free(now) {
            self.leases.source_lane.begin(now);
            let ids = self.leases.wanted.iter().copied().take(LEASES_PER_REQUEST).collect();
            let request =
                if self.recreates_leases() { LeaseRequest::Grant(ids) } else { LeaseRequest::ReadTtls(ids) };
            self.commands.push(Command::Lease(request));
        }
    }

    /// Runs at every tick and renews the leases that are due.
    pub(super) fn keep_leases(&mut self) {
        self.leases.ticks += 1;
        if self.leases.wanted.is_empty() {
            self.classes.forget_if_old(self.leases.ticks);
        }
        if self.stage == Stage::Running {
            self.leases.forget_unused(self.position.whole());
        }
        let due = self.leases.take_due_keep_alives();
        if !due.is_empty() {
            self.commands.push(Command::Lease(LeaseRequest::Keep(due)));
        }
        let ids = self.leases.take_due_checks();
        if !ids.is_empty() {
            self.commands.push(Command::Lease(LeaseRequest::FindExpired(ids)));
        }
    }

    pub(super) fn on_lease_answer(&mut self, answer: LeaseAnswer, failed_side: Option<Side>) {
        let now = self.leases.ticks;
        let is_complete = failed_side.is_none();
        match answer {
            LeaseAnswer::Kept(answered) => {
                self.leases.keep_alive_lane.end(now, is_complete);
                if self.leases.on_kept(answered) {
                    self.schedule_comparison();
                }
            }
            LeaseAnswer::Granted(granted) => {
                let requested_at = self.leases.source_lane.requested_at;
                self.leases.source_lane.end(now, is_complete);
                self.leases.grants += 1;
                // Changes that still wait for leases request them again.
                self.leases.wanted.clear();
                for (id, seconds) in granted {
                    self.leases.learn(id, seconds, requested_at + keep_alive_interval(seconds));
                }
            }
            LeaseAnswer::Ttls(ttls) => {
                self.leases.source_lane.end(now, is_complete);
                self.leases.wanted.clear();
                self.classes.learn(ttls);
            }
            LeaseAnswer::Expired(gone, revision) => {
                self.leases.source_lane.end(now, is_complete);
                self.leases.on_checked(&gone, revision);
            }
        }
    }

    /// The target refused a transaction because a lease does not exist. etcd does not say which one.
    pub(super) fn on_no_lease(&mut self, flight: Option<&InFlightWrite>) {
        self.classes.granted.clear();
        let mut ids = BTreeSet::new();
        if let Some(flight) = flight {
            collect_lease_ids(&flight.transaction.then, &mut ids);
        }
        if !ids.is_empty() {
            self.leases.known.retain(|id, _| !ids.contains(id));
            self.schedule_comparison();
        }
    }

    /// Schedules a comparison of source and target, because an expired lease may have deleted keys in the target. As after a
    /// compaction, nothing else finds those keys.
    fn schedule_comparison(&mut self) {
        if self.stage == Stage::Running {
            let head = self.sample.as_ref().map_or(0, |sample| sample.head);
            self.leases.compare_at = Some(head.max(self.assembler.known()));
        }
    }
}
