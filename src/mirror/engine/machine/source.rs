//! The source: samples, the watch and its events.
//!
//! Before each watch the machine takes a sample of the source on the connection that the watch will use. Only a
//! linearizable read followed by the applied index distinguishes a restored source from a member that lags behind.

use quorate_etcd::error::EtcdError;

use super::state::{Baseline, Record};
use super::{
    Assembler, Canceled, Command, CountReason, Link, Machine, Response, Revision, SourceSample, Stage, Stop,
    TargetRequest, Watchers,
};
use crate::client::quirks::progress_is_exact;
use crate::engine::batch::KeyChange;
use crate::keyspace::{Fate, Side};
use crate::store::checkpoint::Checkpoint;
use crate::store::ledger::Halt;

/// Ticks between two samples: one second.
const SAMPLE_TICKS: u32 = 10;
/// Ticks between two reads of the mirror's own keys in the target while nothing is written there: ten seconds.
const CONFIRM_TICKS: u32 = 100;
/// The revision of an empty etcd. A watch from 0 would begin at the current revision.
pub(super) const EMPTY_REVISION: i64 = 1;
/// Ticks without an answer after which a watch that should have events is replaced: 15 seconds, three times the worst
/// leader election.
const WATCH_TIMEOUT_TICKS: u32 = 150;

impl Machine {
    pub(super) fn advance_source(&mut self) {
        if self.link == Link::Down && self.pending_sample.is_none() && self.has_read_own_keys() {
            let elsewhere = std::mem::take(&mut self.switches_endpoint);
            self.request_sample(elsewhere);
        }
        if self.link == Link::Up && self.stage == Stage::Running && !self.needs_scan && !self.is_compacted {
            self.open_watch();
        }
        let scans = matches!(self.stage, Stage::Counting(_)) || self.position.scan().is_some();
        if self.link != Link::Down && scans && matches!(self.stage, Stage::Running | Stage::Counting(_)) {
            self.ask_source_page();
        }
    }

    /// Whether the mirror's own keys in the target have been read.
    fn has_read_own_keys(&self) -> bool {
        self.stage != Stage::ReadingOwnKeys || self.own.cluster != 0
    }

    fn request_sample(&mut self, elsewhere: bool) {
        // The limit at the time of the request: the watch may deliver newer revisions before the sample arrives.
        self.highest_source_revision = self
            .highest_source_revision
            .max(self.assembler.known())
            .max(self.sample.as_ref().map_or(0, |sample| sample.head));
        let identity = self.sample.as_ref().map(|sample| sample.identity);
        self.pending_sample = Some(Baseline { head: self.highest_source_revision, identity });
        self.commands.push(Command::SampleSource { elsewhere });
    }

    pub(super) fn on_sample(&mut self, sample: SourceSample) {
        let Some(baseline) = self.pending_sample.take() else { return };
        if self.stage == Stage::ReadingOwnKeys {
            // The sample may have been requested before the target was read again.
            if self.has_read_own_keys() {
                self.begin(sample);
            }
            return;
        }
        if self.stage == Stage::Running {
            // Checked first, as at the start: a plan for a source that was restored across a switchover could not be carried out.
            if let Some(problem) = self.site_problem(&sample) {
                return self.stop(Stop::Site(problem));
            }
            if let Some(why) = source_mismatch(baseline, &sample) {
                self.sample = Some(sample);
                self.forget_watch();
                return self.start_counting(why);
            }
            let known_claims = self.sample.as_ref().and_then(|sample| sample.claims.as_ref());
            if known_claims != sample.claims.as_ref() {
                self.due_records.insert(Record::Claims);
                if let Some(stop) = self.replication_loop(&sample) {
                    return self.stop(stop);
                }
            }
        }
        self.sample = Some(sample);
        match self.link {
            Link::Down => self.link = Link::Up,
            Link::Up => {}
            Link::Watching => {
                if self.assembler.ready() && self.trusts_progress() {
                    self.commands.push(Command::RequestProgress);
                }
                self.checkpoint_when_quiet = self.has_unmirrored_changes || self.settings.observed;
            }
        }
    }

    pub(super) fn open_watch(&mut self) {
        let is_at_scan_start = self.position.scan().is_some_and(|scan| scan.cursor.is_none());
        let mut known = self.assembler.known();
        if is_at_scan_start && self.in_flight.is_some() {
            // Running requests belong to the pages in memory.
            return;
        }
        if is_at_scan_start {
            // A page that was read before this watch began would miss the changes in between.
            self.scan.forget();
            known = self.sample.as_ref().map_or(0, |sample| sample.head);
            self.drop_waiting();
        }
        let stale = self.assembler.stale;
        self.assembler = Assembler::new(known);
        self.assembler.stale = stale;
        self.watch_number += 1;
        self.silent_ticks = 0;
        self.link = Link::Watching;
        self.stats.watches += 1;
        let watchers = self.watchers();
        let from = self.begin_history_check(known);
        // The watch does not begin at the next revision, because history may be compacted up to that one, and some
        // releases (`quirks.rs`) lose the deletes of the compacted revision. All events of the last known revision have
        // arrived already, so they are dropped when they come again.
        self.commands.push(Command::Watch {
            number: self.watch_number,
            from: from.max(EMPTY_REVISION),
            watchers,
        });
    }

    /// How to divide the watch. Several windows need exact progress answers, because a window without changes of mirrored
    /// keys ends only by them. During a scan the watch is close to the current revision, and needs no windows.
    fn watchers(&self) -> Watchers {
        match (self.watches_each_range, self.position.scan().is_none() && self.trusts_progress()) {
            (true, _) => Watchers::Ranges,
            (false, true) => Watchers::Windows,
            (false, false) => Watchers::One,
        }
    }

    /// Whether the checkpoint may move because of the source's progress answers.
    pub(super) fn trusts_progress(&self) -> bool {
        self.position.scan().is_some()
            || self.sample.as_ref().is_some_and(|sample| progress_is_exact(&sample.version))
    }

    pub(super) fn drop_waiting(&mut self) {
        self.waiting.clear();
        self.waiting_bytes = 0;
    }

    /// Abandons the connection with its watch and its requests. The next sample uses another endpoint.
    pub(super) fn drop_source_connection(&mut self) {
        self.link = Link::Down;
        self.switches_endpoint = true;
        self.pending_sample = None;
        // Answers of the old watch no longer count, including an incomplete revision.
        self.watch_number += 1;
        self.scan.requested = None;
    }

    /// The user's role may not read the keys between the mapped ranges.
    pub(super) fn on_watch_denied(&mut self) {
        let has_several_mappings = self.keyspace.spans(Side::Source).len() > 1;
        let version = self.sample.as_ref().map_or_default(|sample| sample.version.as_str());
        if has_several_mappings && !progress_is_exact(version) {
            let release = if version.is_empty() { "which reports its status to root only" } else { version };
            return self.stop(Stop::RoleTooNarrow(format!("etcd {release}")));
        }
        if has_several_mappings && !self.watches_each_range {
            self.watches_each_range = true;
            self.watch_number += 1;
            self.link = Link::Up;
        } else {
            self.drop_source_connection();
        }
    }

    pub(super) fn on_watch_answer(&mut self, response: Response) {
        self.silent_ticks = 0;
        let sampled_cluster = self.sample.as_ref().map_or(0, |sample| sample.identity.cluster.0);
        if response.cluster != sampled_cluster {
            // `etcd grpc-proxy` gives no ID where it has joined watches of several clients.
            self.lacks_progress_answers |= response.cluster == 0;
            return self.drop_source_connection();
        }
        self.lacks_progress_answers &= response.created;
        if let Some(Canceled { compacted, reason }) = &response.canceled {
            let is_compacted = *compacted > 0 || EtcdError::of(reason) == Some(EtcdError::Compacted);
            let compacted = *compacted;
            self.drop_source_connection();
            if is_compacted {
                self.on_compacted(compacted);
            }
            return;
        }
        if let Some(what) = self.find_contradiction(&response) {
            if self.stage == Stage::TakingOver {
                // The stop can be recorded only after the takeover. The next watch finds the contradiction again.
                return self.forget_watch();
            }
            self.forget_watch();
            return self.start_counting(CountReason::Halted(Halt::SourceRewound(what)));
        }
        let was_ready = self.assembler.ready();
        for revision in self.assembler.take(response) {
            self.enqueue(revision);
        }
        if !was_ready && self.assembler.ready() && self.trusts_progress() {
            self.commands.push(Command::RequestProgress);
        }
    }

    /// The watch has ended because history is gone: up to this revision, or an unknown one if it is 0.
    fn on_compacted(&mut self, compacted: i64) {
        self.switches_endpoint = false;
        let known = self.assembler.known();
        let began_earlier = self.history_check.take().is_some_and(|check| check.from < known);
        if began_earlier && compacted <= known {
            // Only history that the check wanted to read again is gone.
            self.source_compacted = if compacted > 0 { compacted } else { known };
        } else {
            self.is_compacted = true;
        }
    }

    /// Queues the mirrored changes of a revision for the target.
    fn enqueue(&mut self, revision: Revision) {
        if revision.revision <= self.position.known() {
            return;
        }
        let mut changes = Vec::with_capacity(revision.changes.len());
        for change in revision.changes {
            match self.keyspace.of_source(&change.key) {
                Fate::Mirrored(_) => changes.push(change),
                Fate::Ignored => {
                    self.stats.ignored += 1;
                    self.has_unmirrored_changes = true;
                }
                Fate::Outside => self.has_unmirrored_changes = true,
                Fate::Nameless if change.value.is_some() => return self.stop(Stop::Nameless(change.key)),
                Fate::OwnKey | Fate::Nameless => {}
            }
        }
        if !changes.is_empty() {
            self.waiting_bytes += changes.iter().map(KeyChange::bytes).sum::<usize>();
            self.waiting.push_back(Revision { revision: revision.revision, changes });
        }
    }

    /// Removes the oldest waiting revision.
    pub(super) fn pop_waiting(&mut self) -> Option<Revision> {
        let first = self.waiting.pop_front()?;
        self.waiting_bytes -= first.changes.iter().map(KeyChange::bytes).sum::<usize>();
        Some(first)
    }

    pub(super) fn on_tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        self.keep_leases();
        let idle = self.stage == Stage::Running && self.target_request.is_none() && self.in_flight.is_none();
        if idle && self.ticks.is_multiple_of(CONFIRM_TICKS) {
            self.ask_target(TargetRequest::ReadOwnKeys, Command::ReadOwnKeys);
        }
        if self.link == Link::Down {
            return;
        }
        if self.link == Link::Watching {
            // A watch that is not read is not silent.
            self.silent_ticks += u32::from(!self.is_held_up());
            let behind = self.sample.as_ref().is_some_and(|sample| sample.head > self.assembler.known());
            if self.silent_ticks > WATCH_TIMEOUT_TICKS && behind {
                self.lacks_progress_answers = self.trusts_progress();
                return self.drop_source_connection();
            }
            // The request is repeated with every tick, because etcd ignores it while watchers catch up, which happens ten
            // times a second.
            let waits_for_goal = self.goal.is_some() && self.trusts_progress();
            if (self.scan.waits_for_progress || waits_for_goal) && self.assembler.ready() {
                self.commands.push(Command::RequestProgress);
            }
        }
        if self.ticks.is_multiple_of(SAMPLE_TICKS)
            && self.pending_sample.is_none()
            && self.stage == Stage::Running
        {
            self.request_sample(false);
        }
    }
}

/// The reason to stop and count, if the source is a different cluster than before, or its history is shorter.
pub(super) fn source_mismatch(baseline: Baseline, sample: &SourceSample) -> Option<CountReason> {
    let seen = sample.identity;
    let stored = baseline.identity?;
    if stored.cluster != seen.cluster {
        return Some(CountReason::SourceChanged(stored.cluster, seen.cluster));
    }
    // A source that does not report its applied index gives 0.
    let applied = (to_signed(seen.applied) > 0)
        .then(|| ("its applied index", to_signed(stored.applied), to_signed(seen.applied)));
    let counters = [
        Some(("its revision", baseline.head, sample.head)),
        applied,
        Some(("its term", to_signed(stored.term), to_signed(seen.term))),
    ];
    let decreased = counters.into_iter().flatten().find(|(_, before, now)| now < before);
    decreased.map(|(what, before, now)| {
        CountReason::Halted(Halt::SourceRewound(format!("{what} was {before} and is {now}")))
    })
}

/// What a checkpoint has recorded about the source.
pub(super) fn baseline_of(checkpoint: &Checkpoint) -> Baseline {
    Baseline { head: checkpoint.position.revision(), identity: Some(checkpoint.source) }
}

fn to_signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
