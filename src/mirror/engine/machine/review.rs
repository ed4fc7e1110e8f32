//! Decides what a scan may do about each difference.
//!
//! **Invariant (N3), only its own keys:** a scan deletes or overwrites a key only if its last change is the mirror's, or if an
//! approval covers that change. Each operation compares the revision that was read. All other keys stay, and are named in a plan.
//! An approved scan saves each value that its approval covers, in the transaction that discards it or in an earlier one.

use std::collections::VecDeque;

use super::pages::{Bound, PendingOp};
use super::state::Review;
use super::{CountReason, Machine};
use crate::config::allowed_deletes;
use crate::engine::plan::{Tally, saves_values};
use crate::engine::resync::{Difference, Differing, PageEntry};
use crate::engine::transaction::{Lease, Op};
use crate::keyspace::{Fate, Keyspace};
use crate::store::checkpoint::{LastChange, Position, Scan};
use crate::store::ledger::{Approval, Covers, Halt, Ledger, PinnedPlan};
use crate::store::saved;

/// One page of both sides after the comparison.
pub(super) struct ComparedPage<'a> {
    /// The first source key of the page's range.
    pub(super) start: &'a [u8],
    pub(super) bound: Bound,
    pub(super) source: &'a [PageEntry],
    pub(super) target: &'a [PageEntry],
    pub(super) differing: Vec<Differing>,
}

impl Machine {
    /// Begins the review of a scan that has all changes of the target up to this revision before it.
    pub(super) fn begin_review(&mut self, began_at: i64) {
        let former = self.ledger.former.iter().filter_map(|former| {
            Some((self.configs.get(&former.config).ok()?.keyspace().ok()?, former.through))
        });
        self.review = Review { began_at, former: former.collect(), ..Review::default() };
    }

    /// The approval of a plan in the ledger, if the user has given its hash and no scan of this run has used it. It names no scan
    /// yet.
    pub(super) fn approved_plan(&self) -> Option<Approval> {
        let plans = [(&self.ledger.disputed, Covers::Foreign), (&self.ledger.leftovers, Covers::Leftovers)];
        plans.into_iter().find_map(|(pinned, covers)| {
            let PinnedPlan { plan, through } = pinned.as_ref()?;
            let is_approved =
                self.settings.approved.as_ref() == Some(&plan.hash) && *through > self.approved_through;
            is_approved.then(|| Approval {
                scan: 0,
                through: *through,
                covers,
                saves: saves_values(&plan.hash),
            })
        })
    }

    /// The operations for a page, or the reason why the scan must stop.
    pub(super) fn review_page(
        &mut self,
        scan: &Scan,
        page: ComparedPage,
    ) -> Result<VecDeque<PendingOp>, CountReason> {
        self.note_newest_put(page.source);
        let mut pending = self.review_leftovers(&page);
        let is_source_empty =
            self.scan.source_keys_read == 0 && page.bound == Bound::End && scan.cursor.is_none();
        let allowed = allowed_deletes(self.scan.target_keys.unwrap_or(0));
        let mut deletes = scan.deleted;
        for key in page.differing {
            let approval = self.ledger.approval.filter(|approval| self.is_covered(*approval, &key));
            if approval.is_none() && self.needs_approval(&key) {
                self.dispute(&key);
                continue;
            }
            let is_unapproved_delete = key.difference == Difference::Extra && approval.is_none();
            let is_counted_delete = is_unapproved_delete && !self.is_pruned(&key);
            deletes += u64::from(is_counted_delete);
            if is_unapproved_delete && !scan.approved && (is_source_empty || deletes > allowed) {
                return Err(CountReason::Halted(Halt::TooManyDeletes));
            }
            self.push_remedy(&mut pending, key, approval, is_counted_delete);
        }
        self.review.tallied = self.review.tallied.take().max(Some(page.bound));
        Ok(pending)
    }

    fn note_newest_put(&mut self, source: &[PageEntry]) {
        let mut newest: Option<&PageEntry> = None;
        for entry in source.iter().rev() {
            let revision = newest.map_or(self.review.newest_put.revision, |newest| newest.modified);
            if entry.modified > revision && matches!(self.keyspace.of_source(&entry.key), Fate::Mirrored(_)) {
                newest = Some(entry);
            }
        }
        if let Some(entry) = newest {
            self.review.newest_put = LastChange::of(entry.modified, &entry.key, Some(&entry.value));
        }
    }

    fn is_covered(&self, approval: Approval, key: &Differing) -> bool {
        let is_meant = || match approval.covers {
            Covers::All => true,
            // After a restart the added keys are no longer known, so more values are saved.
            Covers::Added => !self.has_added_keys || !self.owned.has(&key.target, key.modified),
            Covers::Foreign => self.ledger.foreign.contains(key.modified),
            Covers::Leftovers => false,
        };
        key.discards() && key.modified <= approval.through && is_meant()
    }

    /// Whether another client may have written the target's value, and no standing approval covers it.
    fn needs_approval(&self, key: &Differing) -> bool {
        let is_allowed = match key.difference {
            Difference::Missing(_) => true,
            Difference::Differing(_) => self.settings.repair || self.policy.overwrite,
            Difference::Extra => self.settings.repair || self.policy.prune,
        };
        !is_allowed && self.ledger.foreign.contains(key.modified)
    }

    /// Whether `prune` deletes this key, which the mirror has never written. The limit of deletes does not apply to it.
    fn is_pruned(&self, key: &Differing) -> bool {
        let is_added = self.has_added_keys && !self.owned.has(&key.target, key.modified);
        self.policy.prune && (is_added || matches!(self.position, Position::First(_)))
    }

    fn dispute(&mut self, key: &Differing) {
        self.review.foreign.add([(key.modified, key.modified)]);
        if !self.review.has_tallied(&key.key) {
            self.review.disputed.add(key);
            self.review.disputed.pin(&key.target, key.modified);
        }
    }

    /// Adds the operation for a difference, after the one that saves the target's value.
    fn push_remedy(
        &self,
        pending: &mut VecDeque<PendingOp>,
        mut key: Differing,
        approval: Option<Approval>,
        is_counted_delete: bool,
    ) {
        let source_key = std::mem::take(&mut key.key);
        if approval.is_some_and(|approval| approval.saves) {
            let name = saved::name(&self.settings.id, &key.target, key.modified);
            let op = Op::Put { key: name, value: std::mem::take(&mut key.held), lease: Lease::None };
            pending.push_back(PendingOp { source_key: source_key.clone(), op, is_counted_delete: false });
        }
        let modified = key.modified;
        let op = key.remedy();
        let op = if self.scan.vacant { op } else { Op::IfUnchanged(modified, Box::new(op)) };
        pending.push_back(PendingOp { source_key, op, is_counted_delete });
    }

    /// Counts the copies that an `ignore` pattern has left behind, or deletes them if that is approved.
    fn review_leftovers(&mut self, page: &ComparedPage) -> VecDeque<PendingOp> {
        let mut pending = VecDeque::new();
        for entry in page.target {
            let was_copied = |(former, through): &(Keyspace, i64)| {
                entry.modified <= *through && matches!(former.of_target(&entry.key), Fate::Mirrored(_))
            };
            if !self.review.former.iter().any(was_copied)
                || self.keyspace.of_target(&entry.key) != Fate::Ignored
            {
                continue;
            }
            let key = Differing {
                // The cursor stays at the page's start until these operations are done.
                key: page.start.to_vec(),
                target: entry.key.clone(),
                difference: Difference::Extra,
                modified: entry.modified,
                held: entry.value.clone(),
            };
            let approval = self.ledger.approval.filter(|approval| approval.covers == Covers::Leftovers);
            if self.ledger.foreign.contains(entry.modified) {
                self.review.foreign.add([(entry.modified, entry.modified)]);
            } else if approval.is_some() {
                self.push_remedy(&mut pending, key, approval, false);
            } else if !self.review.has_tallied(page.start) {
                self.review.leftovers.add(&key);
                self.review.leftovers.pin(&entry.key, entry.modified);
            }
        }
        pending
    }

    /// Puts the scan's results into the ledger, once all of its operations are done. A repetition changes nothing.
    pub(super) fn end_review(&mut self) {
        let Review { began_at, disputed, leftovers, foreign, .. } = &self.review;
        let through = *began_at;
        let pinned = |tally: &Tally, scope: &str| {
            (!tally.is_empty()).then(|| PinnedPlan { plan: tally.plan(scope), through })
        };
        let mut ledger = Ledger {
            foreign: foreign.clone(),
            disputed: pinned(disputed, "disputed"),
            leftovers: pinned(leftovers, "leftovers"),
            halt: None,
            approval: None,
            ..self.ledger.clone()
        };
        ledger.foreign.add_above(&self.ledger.foreign, through);
        ledger.writes.retain(|write| write.revision > through);
        if ledger.writes.is_empty() {
            ledger.write_count = 0;
        }
        if ledger.leftovers.is_none() {
            ledger.former.clear();
        }
        // The usual ledger has nothing to say, and is never written.
        if ledger.foreign.last() > 0 {
            ledger.scanned_through = through;
        }
        self.foreign.advance_to(through);
        self.set_ledger(ledger);
    }
}
