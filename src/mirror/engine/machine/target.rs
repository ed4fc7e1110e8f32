//! The target: one request at a time, and what its answer, its refusal or a missing answer means.
//!
//! **Invariants:** (I2) data and their checkpoint are written in one transaction, which compares the previous
//! checkpoint. (I3) It also compares the owner. (I6) If an answer is missing, the mirror reads the checkpoint before it
//! writes anything else; then it repeats the same transaction, withdraws it (`late`), or sends none.

use super::{Asked, Attempt, Command, Effect, Flight, Machine, Own, Refusal, Resynced, Stage, Stop};
use crate::config::claims_key;
use crate::engine::transaction::{Guard, LEAST_LEVEL, Lease, Node, Op, OwnKey, Transaction, TxnAnswer, nest};
use crate::keyspace::next_key;
use crate::store::checkpoint::{Checkpoint, Owner, Position, Role};

impl Machine {
    pub(super) fn go_on_at_target(&mut self) {
        match self.stage {
            Stage::ReadingOwnKeys | Stage::Taking | Stage::Over => {}
            Stage::Counting(_) => self.go_on_with_pages(),
            Stage::Running => {
                if self.claim_again() {
                    return;
                }
                let leases = self.compare_if_due();
                let gone = std::mem::take(&mut self.compacted);
                let proves = self.needs_proof();
                if gone || proves || self.repairs() {
                    let why = match (leases, gone, proves) {
                        (true, ..) => "leases of the target were lost, or not known",
                        (false, true, _) => "history of the source was gone",
                        (false, false, true) => "the source is too old to confirm that nothing is missing",
                        (false, false, false) => "others wrote to the target",
                    };
                    let config = self.settings.config.clone();
                    let began = self.counter() + 1;
                    self.return_to_stored_cursor();
                    self.scan_anew(&config, began, why);
                }
                if self.position.scan().is_some() { self.go_on_with_pages() } else { self.go_on_streaming() }
            }
        }
    }

    /// A first sync that begins again owns only what a checkpoint records, as after a crash. Behind a cursor that has moved in memory
    /// only, another client may have created a key.
    fn return_to_stored_cursor(&mut self) {
        let (Position::First(scan), Some((stored, _))) = (&mut self.position, &self.stored) else { return };
        let recorded = if stored.config == self.settings.config { stored.position.scan() } else { None };
        scan.cursor = recorded.and_then(|recorded| recorded.cursor.clone());
        for revision in recorded.iter().flat_map(|recorded| &recorded.written).chain([&self.last_landed]) {
            if !scan.written.contains(revision) {
                scan.written.push(*revision);
            }
        }
    }

    fn counter(&self) -> u64 {
        self.stored.as_ref().map_or(0, |(checkpoint, _)| checkpoint.counter)
    }

    /// Writes changes together with the target's new position.
    pub(super) fn commit(&mut self, ops: Vec<Op>, position: Position, effect: Effect) {
        if !self.has_leases(&ops) {
            return;
        }
        let (Some((stored, previous)), Some(sample)) = (&self.stored, &self.sample) else { return };
        if !self.parked && ops.iter().any(|op| op.lease() == Lease::Parking) {
            return self.ask(Asked::GrantHoldingLease, Command::GrantHoldingLease);
        }
        let next = Checkpoint {
            counter: stored.counter + 1,
            position,
            source: sample.identity,
            config: self.settings.config.clone(),
            policy: self.policy,
            looked: self.foreign.clean(),
        };
        let value = next.text();
        let owner = self.settings.id.key("owner");
        let checkpoint = self.settings.id.key("checkpoint");
        let mut when = vec![
            Guard::Value(owner.clone(), self.owner.clone()),
            Guard::Value(checkpoint.clone(), previous.clone()),
        ];
        if let (Effect::Settled(_), Some(first), Some(last)) = (&effect, ops.first(), ops.last()) {
            when.push(Guard::Vacant(first.key().to_vec(), next_key(last.key())));
        }
        let largest = ops.iter().max_by_key(|op| op.bytes()).map(|op| (op.key().to_vec(), op.bytes()));
        let size = (ops.len(), ops.iter().map(Op::bytes).sum());
        let deletes = ops.iter().filter(|op| matches!(op, Op::Delete(_))).count();
        let mut then = nest(ops, self.limits.level);
        then.push(Node::Put { key: checkpoint.clone(), value: value.clone(), lease: Lease::None });
        let transaction =
            Transaction { when, then, otherwise: vec![Node::Get(owner), Node::Get(checkpoint)] };
        let largest = largest.unwrap_or_default();
        self.flight = Some(Flight {
            next,
            value,
            transaction: transaction.clone(),
            size,
            deletes,
            largest,
            effect,
            withdrawal: None,
            attempt: Attempt::First,
        });
        self.ask(Asked::Data, Command::Commit(transaction));
    }

    pub(super) fn on_committed(&mut self, answer: &TxnAnswer) {
        match self.asked.take() {
            Some(Asked::Take) => self.on_taken(answer),
            Some(Asked::Claim) => self.on_claimed(answer),
            Some(Asked::Data) if answer.succeeded && self.withdrawal().is_some() => {
                self.withdrawn(answer.revision);
            }
            Some(Asked::Data) if answer.succeeded => {
                self.grow();
                self.landed(Some(answer), answer.revision);
            }
            Some(Asked::Data) => {
                let mut read = answer.read().into_iter();
                let owner = read.next().flatten();
                let checkpoint = read.next().flatten();
                self.resolve(owner.as_ref(), checkpoint.as_ref(), true);
            }
            other => self.asked = other,
        }
    }

    /// Finds out what became of the running transaction, from the owner and the checkpoint in the target. They come
    /// from the transaction's answer, or were read after a missing one.
    fn resolve(&mut self, owner: Option<&OwnKey>, checkpoint: Option<&OwnKey>, answered: bool) {
        if let Some(stop) = self.lost(owner, checkpoint) {
            return self.stop(stop);
        }
        let Some(flight) = &self.flight else { return self.confirm(checkpoint) };
        let before = self.stored.as_ref().map(|(_, value)| value);
        match checkpoint {
            None => self.stop(Stop::CheckpointLost),
            Some(stored) if stored.value == flight.value => {
                self.halve();
                self.landed(None, stored.modified);
            }
            Some(stored) if Some(&stored.value) == self.withdrawal() => self.withdrawn(stored.modified),
            // It is safe to repeat: whichever of the two attempts comes first takes effect, and the other one finds a
            // new checkpoint.
            Some(stored) if Some(&stored.value) == before => {
                if self.stage != Stage::Running {
                    self.flight = None;
                    return;
                }
                // Owner and checkpoint were as expected, so the condition on the empty range has failed.
                let is_occupied = answered && matches!(flight.effect, Effect::Settled(_));
                if is_occupied && flight.attempt == Attempt::First {
                    self.flight = None;
                    return self.scan.not_vacant();
                }
                // A single change cannot get smaller.
                let can_shrink = flight.size.0 > 1;
                if is_occupied || flight.attempt == Attempt::Refused || (self.halve() && can_shrink) {
                    self.withdraw(stored.modified);
                }
                if let Some(flight) = &mut self.flight {
                    flight.attempt = Attempt::Repeated;
                    let again = flight.transaction.clone();
                    self.ask(Asked::Data, Command::Commit(again));
                }
            }
            Some(_) => self.stop(Stop::CheckpointChanged),
        }
    }

    /// Why this run no longer owns the target, if that is so. Another agent that takes over continues from the same
    /// checkpoint or a later one, under a new name. An earlier checkpoint, or the owner from before this run, means
    /// that the target was restored to an older state.
    fn lost(&self, owner: Option<&OwnKey>, checkpoint: Option<&OwnKey>) -> Option<Stop> {
        let Some(owner) = owner else { return Some(Stop::CheckpointLost) };
        if owner.value == self.owner {
            return None;
        }
        let counter = checkpoint.and_then(|stored| Checkpoint::parse(&stored.value).ok());
        let counter = counter.map(|checkpoint| checkpoint.counter);
        let role = Owner::parse(&owner.value).ok().map(|owner| owner.role);
        // Compared with its revision: an agent that was replaced before this run may have taken over again.
        let former = self.own.owner.as_ref() == Some(owner);
        Some(match (role, counter) {
            (Some(Role::Promoted), _) => Stop::Promoted,
            (_, None) if former => Stop::CheckpointLost,
            (_, Some(counter)) if former || counter < self.counter() => Stop::CheckpointChanged,
            (_, Some(_) | None) => Stop::Fenced,
        })
    }

    /// Checks the target while nothing is being written: it may have been restored meanwhile.
    fn confirm(&mut self, checkpoint: Option<&OwnKey>) {
        let Some((_, known)) = &self.stored else { return };
        match checkpoint {
            None => self.stop(Stop::CheckpointLost),
            Some(stored) if stored.value != *known => self.stop(Stop::CheckpointChanged),
            Some(_) => {}
        }
    }

    /// The running transaction took effect at this target revision. `answer` is `None` if its answer was lost.
    fn landed(&mut self, answer: Option<&TxnAnswer>, revision: i64) {
        let Some(flight) = self.flight.take() else { return };
        self.foreign.wrote(revision);
        self.last_landed = revision;
        self.stats.transactions += 1;
        self.stats.operations += flight.size.0 as u64;
        self.stats.bytes += flight.size.1 as u64;
        self.stats.deletes += flight.deletes as u64;
        self.checkpoint_when_quiet = false;
        // Changes that arrived during the transaction are not covered by its checkpoint, and must still move it.
        if self.waiting.is_empty() && self.assembler.known() <= flight.next.position.revision() {
            self.others = false;
        }
        let position = flight.next.position.clone();
        self.stored = Some((flight.next, flight.value));
        if self.stage != Stage::Running {
            return;
        }
        let before = std::mem::replace(&mut self.position, position);
        match flight.effect {
            Effect::Stream(done) => {
                for _ in 0..done {
                    self.done_with_first();
                }
                self.stats.split += u64::from(done == 0);
            }
            Effect::Behind(done, offset) => self.done_behind(done, offset),
            Effect::Page(done) | Effect::Settled(done) => self.done_with_page(done),
            Effect::Added(done) => {
                let all = answer.is_some_and(|answer| answer.refused_adds() == 0);
                self.done_adding(done, revision, all);
            }
            Effect::Moved => {}
        }
        if self.position.scan().is_none() {
            self.scan.forget();
            self.scan_ended(&before);
        }
    }

    /// The target is exact again; `before` is its previous position.
    fn scan_ended(&mut self, before: &Position) {
        if before.scan().is_some() {
            self.foreign.scan_ends();
        }
        if matches!(before, Position::Resync(_)) {
            self.resynced = Some(self.since_scan());
        }
    }

    fn since_scan(&self) -> Resynced {
        let (why, before) = self.scanning;
        Resynced {
            number: self.stats.scans,
            why,
            operations: self.stats.operations - before.operations,
            deletes: self.stats.deletes - before.deletes,
        }
    }

    pub(super) fn on_refused(&mut self, refusal: Refusal) {
        let asked = self.asked.take();
        // It is withdrawn first. Its changes are then sent anew, and refused again if the cause remains.
        if let Some(flight) = &mut self.flight
            && flight.attempt == Attempt::Repeated
            && flight.withdrawal.is_none()
        {
            flight.attempt = Attempt::Refused;
            return self.ask(Asked::Own, Command::ReadOwn);
        }
        let flight = self.flight.take();
        match (refusal, asked) {
            (Refusal::TooManyOperations, Some(Asked::Data)) if self.limits.level / 2 >= LEAST_LEVEL => {
                self.limits.level /= 2;
            }
            (Refusal::TooManyOperations, _) => self.stop(Stop::TooFewOperations),
            (Refusal::TooLarge, Some(Asked::Take | Asked::Claim)) => {
                // The claims that were refused are the next ones, or are taken for stored already.
                let refused = self.claims().ok().flatten();
                let stored = || self.own.claims.as_ref().map_or(0, |stored| stored.value.len());
                let bytes = refused.map_or_else(stored, |claims| claims.len());
                self.stop(Stop::ValueTooLarge { key: claims_key(), bytes });
            }
            (Refusal::TooLarge, _) => self.shrink(flight),
            (Refusal::NoLease, _) => self.on_no_lease(flight.as_ref()),
        }
    }

    fn shrink(&mut self, flight: Option<Flight>) {
        let Some(flight) = flight else { return };
        if flight.size.0 <= 1 {
            let (key, bytes) = flight.largest;
            return self.stop(Stop::ValueTooLarge { key, bytes });
        }
        self.limits.hard_bytes = (flight.size.1 / 2).max(1).min(self.most_bytes());
        self.limits.bytes = self.limits.bytes.min(self.limits.hard_bytes);
    }

    pub(super) fn on_target_silent(&mut self) {
        match self.asked.take() {
            // The keys tell whether the request took effect.
            Some(Asked::Own | Asked::Take | Asked::Data) => self.ask(Asked::Own, Command::ReadOwn),
            Some(Asked::Claim) => self.claim_due = true,
            // Requested again when needed.
            Some(Asked::Count | Asked::GrantHoldingLease) | None => {}
        }
    }

    pub(super) fn on_own(&mut self, own: Own) {
        if self.asked != Some(Asked::Own) {
            return;
        }
        self.asked = None;
        match self.stage {
            Stage::ReadingOwnKeys => self.on_own_keys(own),
            Stage::Taking => {
                let ours = own.owner.as_ref().is_some_and(|owner| owner.value == self.owner);
                let checkpoint = if ours { own.checkpoint.clone() } else { None };
                let parsed =
                    checkpoint.and_then(|stored| Some((Checkpoint::parse(&stored.value).ok()?, stored)));
                self.own.claims.clone_from(&own.claims);
                if let Some((checkpoint, stored)) = parsed {
                    return self.run_from(checkpoint, stored, own.revision);
                }
                self.read_own_keys_again();
                self.on_own_keys(own);
            }
            Stage::Running | Stage::Counting(_) => {
                self.foreign.saw(own.revision);
                self.resolve(own.owner.as_ref(), own.checkpoint.as_ref(), false);
            }
            Stage::Over => {}
        }
    }

    pub(super) fn on_parked(&mut self) {
        if self.asked == Some(Asked::GrantHoldingLease) {
            self.asked = None;
            self.parked = true;
        }
    }

    pub(super) fn on_target_count(&mut self, count: u64) {
        if self.asked == Some(Asked::Count) {
            self.asked = None;
            self.scan.target_keys = Some(count);
        }
    }
}
