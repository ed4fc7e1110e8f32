//! Compares both sides without writing, wherever a scan could destroy the only copy of a value, or bring deleted keys back.
//!
//! A count ends with a stop and its plan, or with a [`Clearance`], with which the run begins anew.
//!
//! - **Invariant (N4), compare first:** keys that do not belong to the mirror yet are compared before its first write. Unless the
//!   target has none of them, every difference needs an approval.
//! - **Invariant (N5), a stop lasts:** a source that has lost history, and a scan that would delete too much, are recorded in the
//!   ledger. Only an approval ends these stops.
//! - An approval applies to one state of the target: a plan's hash depends on the revision of each of its keys there.

use quorate_report::mirror::status::WaitingPlan;

use super::pages::Bound;
use super::source::{EMPTY_REVISION, baseline_of, source_mismatch};
use super::state::{Baseline, Clearance, Count};
use super::{CountReason, Machine, Mode, SourceSample, Stage, Stop};
use crate::engine::plan::{is_hash, saves_values};
use crate::engine::resync::{Counts, Difference, Differing, PageEntry};
use crate::keyspace::Fate;
use crate::store::checkpoint::{Position, Scan};
use crate::store::json::to_json;
use crate::store::ledger::{Approval, Covers, Halt, Ledger};
use crate::text::{hidden, shown};

impl Machine {
    /// Why both sides must be compared before anything is written.
    pub(super) fn reason_to_count(&self, sample: &SourceSample) -> Option<CountReason> {
        if let Some(clearance) = self.clearance
            && clearance.approval.is_some_and(|approval| approval.covers == Covers::All)
        {
            return source_mismatch(clearance.source?, sample);
        }
        let stored = self.stored.as_ref().map(|(stored, _)| stored);
        let mismatch = stored.and_then(|stored| source_mismatch(baseline_of(stored), sample));
        if let Some(changed @ CountReason::SourceChanged(..)) = mismatch {
            return Some(changed);
        }
        let is_ended = self.running_approval().is_some_and(|approval| approval.covers == Covers::All);
        let halt = if is_ended { None } else { self.ledger.halt.clone().map(CountReason::Halted) };
        if let Some(reason) = halt.or(mismatch) {
            return Some(reason);
        }
        if self.clearance.is_some() {
            return None;
        }
        if self.adds_keys() {
            return Some(CountReason::FindAddedKeys);
        }
        let has_other_hash =
            self.settings.approved.as_deref().is_some_and(is_hash) && self.approved_plan().is_none();
        (self.settings.resync && has_other_hash && self.running_approval().is_none())
            .then_some(CountReason::Requested)
    }

    /// Clears a first sync into an etcd that nobody has ever written to, which needs no count.
    pub(super) fn clear_unused_target(&mut self) {
        if self.own.revision == EMPTY_REVISION {
            self.clearance = Some(Clearance {
                target_revision: EMPTY_REVISION,
                source: None,
                approval: None,
                why: EDITED,
            });
        }
    }

    /// Whether the configuration may mirror keys that do not belong to the mirror yet.
    pub(super) fn adds_keys(&self) -> bool {
        !self.owned.whole_configs().any(|owned| owned.includes(&self.settings.config))
    }

    /// The approval in the ledger, if it is for the stored scan, and the configuration is still the same.
    pub(super) fn running_approval(&self) -> Option<Approval> {
        let (stored, _) = self.stored.as_ref()?;
        let began = stored.position.scan()?.began;
        self.ledger
            .approval
            .filter(|approval| approval.scan == began && stored.config.is(&self.settings.config))
    }

    pub(super) fn start_counting(&mut self, why: CountReason) {
        if let (CountReason::Halted(halt), true) = (&why, self.is_owner) {
            self.set_ledger(Ledger { halt: Some(halt.clone()), approval: None, ..self.ledger.clone() });
        }
        let sample = self.sample.as_ref();
        self.count = Count {
            is_of_added_keys: matches!(why, CountReason::FindAddedKeys | CountReason::AddedKeys),
            target_revision: self.own.revision.max(self.foreign.newest),
            source: sample.map(|sample| Baseline { head: sample.head, identity: Some(sample.identity) }),
            ..Count::default()
        };
        self.clearance = None;
        self.counts = Counts::default();
        self.scan.forget();
        self.position = Position::Resync(Scan::new(0));
        let is_dry_run = self.settings.mode == Mode::DryRun;
        self.stage = Stage::Counting(if is_dry_run { CountReason::Requested } else { why });
    }

    /// Whether the count reads only the target, to find out whether it has any of the added keys.
    pub(super) fn reads_only_target(&self) -> bool {
        self.stage == Stage::Counting(CountReason::FindAddedKeys)
    }

    /// Whether this difference cannot be explained by changes that the mirror has missed, unless another client has made it.
    pub(super) fn was_copied_before(&self, key: &Differing) -> bool {
        let copied = self.stored.as_ref().map_or(0, |(stored, _)| stored.position.whole());
        let (Difference::Missing(entry) | Difference::Differing(entry)) = &key.difference else {
            return false;
        };
        self.stage == Stage::Counting(CountReason::Compacted) && entry.lease == 0 && entry.modified <= copied
    }

    /// Adds a page to the count, and continues after `bound` or ends the count.
    pub(super) fn count_page(&mut self, target: &[PageEntry], differing: &[Differing], bound: Bound) {
        let is_of_added_keys = self.count.is_of_added_keys;
        let counts = |key: &[u8], modified| !is_of_added_keys || !self.owned.has(key, modified);
        for entry in target {
            if matches!(self.keyspace.of_target(&entry.key), Fate::Mirrored(_))
                && counts(&entry.key, entry.modified)
            {
                self.count.tally.pin(&entry.key, entry.modified);
                self.count.newest_change = self.count.newest_change.max(entry.modified);
            }
        }
        for key in differing {
            if counts(&key.target, key.modified) || self.settings.mode == Mode::DryRun {
                self.count.tally.add(key);
            }
            let is_explained = if key.discards() {
                self.ledger.foreign.contains(key.modified)
            } else {
                self.ledger.has_unscanned_writes()
            };
            if self.was_copied_before(key) && !is_explained {
                self.count.contradicting_key.get_or_insert_with(|| key.key.clone());
            }
        }
        if self.reads_only_target() && self.count.newest_change > 0 {
            return self.start_counting(CountReason::AddedKeys);
        }
        if let Some(key) = &self.count.contradicting_key {
            let what =
                format!("its key {} is not as it was copied, and was not changed since", shown(&hidden(key)));
            return self.start_counting(CountReason::Halted(Halt::SourceRewound(what)));
        }
        match (bound, &mut self.position) {
            (Bound::Key(key), Position::First(scan) | Position::Resync(scan)) => scan.cursor = Some(key),
            (Bound::Key(_), Position::Stream { .. }) => {}
            (Bound::End, _) => self.end_count(),
        }
    }

    fn end_count(&mut self) {
        let Stage::Counting(why) = self.stage.clone() else { return };
        let plan = self.counted_plan();
        if self.settings.mode == Mode::DryRun {
            return self.stop(Stop::Counted(plan));
        }
        if self.settings.approved.as_ref() == Some(&plan.hash) && !self.reads_only_target() {
            let covers = if self.count.is_of_added_keys { Covers::Added } else { Covers::All };
            let through = self.count.newest_change;
            let approval = Approval { scan: 0, through, covers, saves: saves_values(&plan.hash) };
            return self.clear(Some(approval), "a plan was approved");
        }
        let deleted = self.stored.as_ref().and_then(|(stored, _)| stored.position.scan());
        let deleted = deleted.map_or(0, |scan| scan.deleted);
        match why {
            CountReason::Requested => self.clear(None, "it was asked for"),
            CountReason::Compacted => self.clear(None, "history of the source was gone"),
            CountReason::AddedKeys if !self.policy_allows(&plan) => {
                let former = self.owned.whole_configs().last().cloned();
                self.stop(Stop::TargetDiffers { plan, former });
            }
            // `prune` does not cover an empty source: the sites are probably swapped.
            CountReason::AddedKeys if plan.deletes > 0 && !self.has_counted_source_keys(&plan) => {
                self.stop(Stop::PruneGuard { deleted, plan });
            }
            CountReason::FindAddedKeys | CountReason::AddedKeys => self.clear(None, EDITED),
            CountReason::SourceChanged(stored, seen) => self.stop(Stop::SourceChanged { stored, seen, plan }),
            CountReason::Halted(Halt::SourceRewound(what)) => self.stop(Stop::SourceRewound { what, plan }),
            CountReason::Halted(Halt::TooManyDeletes) => self.stop(Stop::PruneGuard { deleted, plan }),
        }
    }

    /// The plan is about one source and configuration. Unless only added keys count, it is also about one checkpoint.
    fn counted_plan(&self) -> WaitingPlan {
        let source = self.sample.as_ref().map_or(0, |sample| sample.identity.cluster.0);
        let counter = if self.count.is_of_added_keys { 0 } else { self.counter() };
        self.count.tally.plan(&format!("{source} {counter} {}", to_json(&self.config)))
    }

    /// Whether the count has found a mirrored key in the source.
    fn has_counted_source_keys(&self, plan: &WaitingPlan) -> bool {
        self.counts.equal + plan.adds + plan.overwrites > 0
    }

    /// Whether the standing approvals cover a plan for added keys.
    fn policy_allows(&self, plan: &WaitingPlan) -> bool {
        let policy = self.policy;
        (plan.overwrites == 0 || policy.overwrite)
            && (plan.deletes == 0 || policy.prune)
            && (plan.adds == 0 || policy.overwrite || policy.prune)
    }

    /// Ends the count, and begins the run anew.
    fn clear(&mut self, approval: Option<Approval>, why: &'static str) {
        if self.settings.mode == Mode::Recheck {
            return self.stop(Stop::Done);
        }
        let Count { target_revision, source, .. } = self.count;
        self.clearance = Some(Clearance { target_revision, source, approval, why });
        self.scan.forget();
        self.read_own_keys_again();
    }
}

/// Why a scan follows an edit.
pub(super) const EDITED: &str = "mappings, patterns or leases were changed";
