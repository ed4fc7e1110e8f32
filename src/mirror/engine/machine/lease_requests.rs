//! The requests by which the machine keeps leases (`leases.rs`).

use std::collections::BTreeSet;

use super::leases::{
    LEASES_PER_REQUEST, LeaseAnswer, LeaseRequest, MAX_LEASES, keep_alive_interval, leases_of,
};
use super::{Command, Flight, Link, Machine, Stage, Stop};
use crate::config::LeasePolicy;
use crate::engine::transaction::{Lease, Op};
use crate::keyspace::Side;
use crate::store::checkpoint::Position;

impl Machine {
    fn recreates(&self) -> bool {
        self.settings.config.leases == LeasePolicy::Recreate
    }

    /// Starts a run. Leases may have expired before it, because no agent kept them alive. A scan at its beginning will
    /// find the lost keys anyway.
    pub(super) fn begin_with_leases(&mut self) {
        let fresh = self.position.scan().is_some_and(|scan| scan.cursor.is_none());
        if self.recreates() && !fresh {
            self.lost_keys();
        }
    }

    /// Starts the comparison after lost leases, if it is due.
    pub(super) fn compare_if_due(&mut self) -> bool {
        let Some(revision) = self.leases.compare_at else { return false };
        let due = match &self.position {
            // If the source's progress answers are unreliable, waiting for this revision could take until the next
            // change.
            Position::Stream { revision: reached, offset: 0 } => {
                *reached >= revision || !self.believes_progress()
            }
            Position::Stream { .. } => false,
            Position::First(_) | Position::Resync(_) => true,
        };
        if due || self.compacted {
            self.leases.compare_at = None;
            self.compacted = true;
            self.link = Link::Down;
        }
        due
    }

    /// Whether these changes can be sent now. Requests the leases that are still unknown.
    pub(super) fn has_leases(&mut self, ops: &[Op]) -> bool {
        let mut wanted = BTreeSet::new();
        for op in ops {
            if let Lease::Same(id) = op.lease()
                && !self.leases.uses(id)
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

    /// Takes over leases that keys of the target already have, like in the source. From now on they are kept alive.
    pub(super) fn learn_leases(&mut self, ids: impl IntoIterator<Item = i64>) {
        for id in ids {
            if !self.leases.uses(id) {
                self.leases.learn(id, 0, self.leases.ticks);
            }
        }
        if self.leases.known.len() > MAX_LEASES {
            self.stop(Stop::TooManyLeases(self.leases.known.len()));
        }
    }

    /// Requests the leases that changes are waiting for.
    pub(super) fn go_on_with_leases(&mut self) {
        let now = self.leases.ticks;
        if !self.leases.wanted.is_empty() && self.leases.asking.is_free(now) {
            self.leases.asking.begin(now);
            let ids = self.leases.wanted.iter().copied().take(LEASES_PER_REQUEST).collect();
            self.commands.push(Command::Lease(LeaseRequest::Grant(ids)));
        }
    }

    /// Runs at every tick and renews the leases that are due.
    pub(super) fn keep_leases(&mut self) {
        self.leases.ticks += 1;
        if self.stage == Stage::Running {
            self.leases.forget(self.position.whole());
        }
        let due = self.leases.due_to_keep();
        if !due.is_empty() {
            self.commands.push(Command::Lease(LeaseRequest::Keep(due)));
        }
        let ids = self.leases.due_for_check();
        if !ids.is_empty() {
            self.commands.push(Command::Lease(LeaseRequest::FindExpired(ids)));
        }
    }

    pub(super) fn on_leases(&mut self, answer: LeaseAnswer, silent: Option<Side>) {
        let now = self.leases.ticks;
        let whole = silent.is_none();
        match answer {
            LeaseAnswer::Kept(answered) => {
                self.leases.keeping.end(now, whole);
                if self.leases.kept(answered) {
                    self.lost_keys();
                }
            }
            LeaseAnswer::Granted(granted) => {
                let asked = self.leases.asking.asked;
                self.leases.asking.end(now, whole);
                self.leases.grants += 1;
                // Changes that still wait for leases request them again.
                self.leases.wanted.clear();
                for (id, seconds) in granted {
                    self.leases.learn(id, seconds, asked + keep_alive_interval(seconds));
                }
            }
            LeaseAnswer::Expired(gone, revision) => {
                self.leases.asking.end(now, whole);
                self.leases.on_checked(&gone, revision);
            }
        }
    }

    /// The target refused a transaction because a lease does not exist. etcd does not say which one.
    pub(super) fn on_no_lease(&mut self, flight: Option<&Flight>) {
        self.parked = false;
        let mut ids = BTreeSet::new();
        if let Some(flight) = flight {
            leases_of(&flight.transaction.then, &mut ids);
        }
        if !ids.is_empty() {
            self.leases.known.retain(|id, _| !ids.contains(id));
            self.lost_keys();
        }
    }

    /// An expired lease in the target may have deleted keys. As after a compaction, only a comparison of both sides
    /// finds them.
    fn lost_keys(&mut self) {
        if self.stage == Stage::Running {
            let head = self.sample.as_ref().map_or(0, |sample| sample.head);
            self.leases.compare_at = Some(head.max(self.assembler.known()));
        }
    }
}
