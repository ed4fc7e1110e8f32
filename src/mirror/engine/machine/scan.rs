//! A scan, page by page (`pages.rs`).

use std::collections::VecDeque;

use super::pages::{
    Bound, FIRST_PAGE_KEYS, MANY_EQUAL, MAX_CHANGES_BEFORE_CURSOR, MAX_REMEMBERED_WRITES, PageInMemory,
    PageRequest, PendingOp, TargetPart,
};
use super::{Command, CountReason, Effect, Link, Machine, Stage, Stop, TargetRequest};
use crate::config::allowed_deletes;
use crate::engine::batch::{Revision, fitting, gather};
use crate::engine::resync::{
    Difference, Differing, Nameless, Owned, Page, PageEntry, behind, compare, remedy,
};
use crate::engine::transaction::Op;
use crate::keyspace::{Side, Span, next_key};
use crate::store::checkpoint::{Position, Scan};

impl Machine {
    /// Requests the next source page, or the one after it.
    pub(super) fn ask_source_page(&mut self) {
        let (Some(scan), None, None) = (self.position.scan(), &self.scan.requested, &self.scan.next) else {
            return;
        };
        let cursor = match &self.scan.page {
            None => scan.cursor.clone(),
            Some(page) if page.last => return,
            Some(page) => page.span.end.clone(),
        };
        let Some(place) = self.keyspace.next(cursor.as_deref()) else { return };
        let Some(span) = self.keyspace.spans(Side::Source).into_iter().nth(place) else { return };
        let span = span.from(cursor.as_deref());
        if self.scan.keys == 0 {
            self.scan.keys = FIRST_PAGE_KEYS.min(self.limits.page_keys);
        }
        self.scan.number += 1;
        self.scan.requested = Some(PageRequest { number: self.scan.number, place, span: span.clone() });
        self.commands.push(Command::ReadSource(self.scan.number, span, self.scan.keys));
    }

    pub(super) fn on_source_page(&mut self, number: u64, page: Page) {
        let Some(PageRequest { number, place, span }) =
            self.scan.requested.take_if(|request| request.number == number)
        else {
            return;
        };
        let max_keys = if self.counts.equal < MANY_EQUAL { self.limits.page_keys } else { Page::MOST_KEYS };
        self.scan.adapt(&page, max_keys);
        self.scan.source_keys_read += page.entries.len() as u64;
        let end = match page.entries.last() {
            Some(entry) if page.more => Some(next_key(&entry.key)),
            Some(_) | None => span.end.clone(),
        };
        let last = !page.more && self.keyspace.next(end.as_deref()).is_none_or(|_| end.is_none());
        let span = Span { start: span.start, end };
        let in_memory = PageInMemory {
            number,
            place,
            span,
            entries: page.entries.into(),
            revision: page.revision,
            last,
            target: TargetPart::Unknown,
            grants: 0,
        };
        if self.scan.page.is_none() {
            self.scan.page = Some(in_memory);
        } else {
            self.scan.next = Some(in_memory);
        }
    }

    pub(super) fn on_source_page_too_large(&mut self, number: u64) {
        if self.scan.requested.take_if(|request| request.number == number).is_some() {
            self.scan.keys = (self.scan.keys / 4).max(1);
        }
    }

    pub(super) fn advance_scan(&mut self) {
        let Some(scan) = self.position.scan().cloned() else { return };
        if self.scan.bound.is_some() {
            return self.write_page(&scan);
        }
        if self.scan.page.is_none() {
            self.scan.page = self.scan.next.take();
            if self.link != Link::Down {
                self.ask_source_page();
            }
        }
        let Some(page) = &self.scan.page else {
            // The cursor is after the last mapping, so the scan only has to be finished.
            if self.keyspace.next(scan.cursor.as_deref()).is_none() && self.stage == Stage::Running {
                self.finish_scan(Vec::new(), scan.revision, Effect::PositionOnly);
            }
            return;
        };
        let revision = page.revision;
        if self.stage == Stage::Running {
            // Pages are read with quorum, so the source was restored. The next sample shows that, and stops the mirror.
            if scan.cursor.is_some() && revision < scan.revision {
                self.scan.forget();
                return self.drop_source_connection();
            }
            if self.scan.target_keys.is_none() {
                return self.ask_target(TargetRequest::CountKeys, Command::CountTarget);
            }
            if !self.catch_up(&scan, revision) {
                return;
            }
        }
        self.compare_page();
    }

    /// Requests the target's keys in the ranges of the pages in memory.
    pub(super) fn ask_target_pages(&mut self) {
        if !matches!(self.stage, Stage::Running | Stage::Counting(_)) {
            return;
        }
        let keys = self.scan.keys.max(1);
        for page in [&mut self.scan.page, &mut self.scan.next].into_iter().flatten() {
            if matches!(page.target, TargetPart::Unknown)
                && let Some(target) = self.keyspace.opposite(page.place, &page.span, Side::Source)
            {
                page.target = TargetPart::Requested;
                page.grants = self.leases.grants;
                self.commands.push(Command::ReadTarget(page.number, target, keys));
            }
        }
    }

    /// The value that the owner key must have when a page of the target is read; any, if this run only counts.
    ///
    /// A page could otherwise have keys that a later agent has written. A restore of the target removes those keys, and
    /// makes this run the owner again, which would skip them as equal.
    pub fn page_owner(&self) -> Option<Vec<u8>> {
        (self.stage == Stage::Running).then(|| self.owner.clone())
    }

    /// The page that waits for this answer of the target.
    fn page_awaiting(&mut self, number: u64) -> Option<&mut PageInMemory> {
        let pages = [&mut self.scan.page, &mut self.scan.next];
        pages
            .into_iter()
            .flatten()
            .find(|page| page.number == number && matches!(page.target, TargetPart::Requested))
    }

    pub(super) fn on_target_page(&mut self, number: u64, page: Page) {
        if let Some(awaiting) = self.page_awaiting(number) {
            awaiting.target = TargetPart::Known(page);
        }
    }

    pub(super) fn on_target_page_lost(&mut self, number: u64) {
        if let Some(awaiting) = self.page_awaiting(number) {
            awaiting.target = TargetPart::Unknown;
        }
    }

    /// Requests the range again in smaller parts.
    pub(super) fn on_target_page_too_large(&mut self, number: u64) {
        if let Some(awaiting) = self.page_awaiting(number) {
            awaiting.target = TargetPart::Unknown;
            self.scan.keys = (self.scan.keys / 4).max(1);
        }
    }

    /// Writes the changes of keys before the cursor, up to the page's revision. Returns `false` while some are left.
    fn catch_up(&mut self, scan: &Scan, revision: i64) -> bool {
        while let Some(first) = self.waiting.front().filter(|first| first.revision <= revision) {
            let collected_changes: usize =
                self.scan.behind.iter().map(|revision| revision.changes.len()).sum();
            if collected_changes >= MAX_CHANGES_BEFORE_CURSOR {
                break;
            }
            let changes = behind(&first.changes, scan.cursor.as_deref());
            let number = first.revision;
            self.pop_waiting();
            if !changes.is_empty() {
                self.scan.behind.push_back(Revision { revision: number, changes });
            }
        }
        if !self.scan.behind.is_empty() {
            self.commit_before_cursor(scan);
            return false;
        }
        if scan.cursor.is_some() && self.assembler.known() < revision {
            // Requests progress now, and then with every tick.
            let waited = std::mem::replace(&mut self.scan.waits_for_progress, true);
            if !waited && self.link == Link::Watching && self.assembler.ready() {
                self.commands.push(Command::RequestProgress);
            }
            return false;
        }
        self.scan.waits_for_progress = false;
        if let Position::First(scan) | Position::Resync(scan) = &mut self.position {
            scan.revision = revision;
        }
        true
    }

    fn commit_before_cursor(&mut self, scan: &Scan) {
        let leases = self.settings.config.leases;
        let offset = self.scan.behind_offset;
        let batch = gather(&self.scan.behind, offset, &self.keyspace, leases, &self.limits);
        // Within a revision the checkpoint keeps the previous one: after a crash the whole revision is written again,
        // which does no harm.
        let revision = if batch.done > 0 { batch.revision } else { scan.revision };
        let position = self.position_with(Scan { revision, ..scan.clone() });
        self.commit(batch.ops, position, Effect::BeforeCursor(batch.done, batch.offset));
    }

    pub(super) fn done_before_cursor(&mut self, done: usize, offset: usize) {
        self.scan.behind.drain(..done.min(self.scan.behind.len()));
        self.scan.behind_offset = offset;
    }

    /// A position in the same phase, with this scan.
    fn position_with(&self, scan: Scan) -> Position {
        match self.position {
            Position::First(_) => Position::First(scan),
            Position::Resync(_) | Position::Stream { .. } => Position::Resync(scan),
        }
    }

    /// Compares the page with the target's keys, once those have arrived.
    fn compare_page(&mut self) {
        let Some(scan) = self.position.scan().cloned() else { return };
        let Some(mut page) = self.scan.page.take_if(|page| matches!(page.target, TargetPart::Known(_)))
        else {
            return;
        };
        let TargetPart::Known(target) = std::mem::replace(&mut page.target, TargetPart::Compared) else {
            return;
        };
        if page.grants != self.leases.grants && target.entries.iter().any(|entry| entry.lease != 0) {
            // Invariant E4: these keys may be gone.
            self.scan.page = Some(PageInMemory { target: TargetPart::Unknown, ..page });
            return;
        }
        let bound = if target.more
            && let Some(last) = target.entries.last()
        {
            let part = Span { start: vec![0], end: Some(next_key(&last.key)) };
            self.keyspace.opposite(page.place, &part, Side::Target).and_then(|span| span.end)
        } else {
            page.span.end.clone()
        };
        let before = |entry: &PageEntry| bound.as_ref().is_none_or(|bound| entry.key < *bound);
        let count_before_bound = page.entries.iter().take_while(|entry| before(entry)).count();
        let source: Vec<PageEntry> = page.entries.drain(..count_before_bound).collect();
        let leases = self.settings.config.leases;
        let holding = self.settings.id.holding_leases();
        self.scan.vacant = target.entries.is_empty() && !self.scan.was_occupied;
        let compared = match compare(&self.keyspace, leases, holding, &source, &target.entries) {
            Ok(compared) => compared,
            Err(Nameless(key)) => return self.stop(Stop::Nameless(key)),
        };
        self.counts.equal += compared.equal;
        self.learn_leases(compared.leases);
        self.counts.add(&compared.differing);
        let is_last_page = page.last && !target.more;
        let bound_after =
            if is_last_page { Bound::End } else { Bound::Key(bound.clone().unwrap_or_default()) };
        if target.more {
            page.target = TargetPart::Unknown;
            page.span.start = bound.unwrap_or_default();
        }
        self.scan.page = Some(page);
        if self.stage == Stage::Running {
            match self.remedies(&scan, compared.differing, is_last_page) {
                Ok(pending) => {
                    self.scan.pending = pending;
                    self.scan.bound = Some(bound_after);
                    return self.write_page(&scan);
                }
                Err(why) => self.start_counting(why),
            }
        }
        self.counted_through(bound_after);
    }

    /// The operations for all differences, or the reason why none is allowed: one difference without permission refuses
    /// them all.
    fn remedies(
        &self,
        scan: &Scan,
        differing: Vec<Differing>,
        is_last_page: bool,
    ) -> Result<VecDeque<PendingOp>, CountReason> {
        // The patterns were valid when the checkpoint was written.
        let owned = Owned::new(scan).map_err(|_| CountReason::TargetDiffers)?;
        let mut pending = VecDeque::with_capacity(differing.len());
        let mut deletes = scan.deleted;
        let leases = self.settings.config.leases;
        for key in differing {
            let op = remedy(&key, &owned, self.policy, leases).ok_or(CountReason::TargetDiffers)?;
            let is_counted_delete =
                key.difference == Difference::Extra && owned.has(&key.target, key.modified);
            deletes += u64::from(is_counted_delete);
            let is_source_empty = self.scan.source_keys_read == 0 && is_last_page && scan.cursor.is_none();
            let too_many = deletes > allowed_deletes(self.scan.target_keys.unwrap_or(0));
            let deleting = key.difference == Difference::Extra;
            if deleting && !scan.approved && (is_source_empty || too_many) {
                return Err(CountReason::PruneGuard);
            }
            let op = if self.scan.vacant { op.unconditional() } else { op };
            pending.push_back(PendingOp { source_key: key.key, op, is_counted_delete });
        }
        Ok(pending)
    }

    /// Writes as many of the page's differences as fit into a transaction.
    fn write_page(&mut self, scan: &Scan) {
        let Some(bound) = self.scan.bound.clone() else { return };
        if self.scan.pending.is_empty() {
            return self.move_cursor(&bound, scan);
        }
        let count = fitting(self.scan.pending.iter().map(|pending| &pending.op), &self.limits);
        let ops: Vec<Op> = self.scan.pending.iter().take(count).map(|pending| pending.op.clone()).collect();
        let deleted =
            self.scan.pending.iter().take(count).filter(|pending| pending.is_counted_delete).count() as u64;
        let scan = Scan { deleted: scan.deleted + deleted, ..scan.clone() };
        if ops.iter().any(|op| matches!(op, Op::Add { .. })) {
            let position = self.position_with(scan);
            return self.commit(ops, position, Effect::Added(count));
        }
        let effect = if self.scan.vacant { Effect::FilledEmptyRange(count) } else { Effect::Page(count) };
        match (self.scan.pending.get(count), bound) {
            (None, Bound::End) => self.finish_scan(ops, scan.revision, effect),
            (None, Bound::Key(key)) => {
                let position = self.position_with(Scan { cursor: Some(key), ..scan });
                self.commit(ops, position, effect);
            }
            (Some(PendingOp { source_key: key, .. }), _) => {
                let position = self.position_with(Scan { cursor: Some(key.clone()), ..scan });
                self.commit(ops, position, effect);
            }
        }
    }

    pub(super) fn done_with_page(&mut self, done: usize) {
        self.scan.pending.drain(..done.min(self.scan.pending.len()));
    }

    /// Handles added keys. If one of them existed already, or if that is unknown, the page is read again.
    pub(super) fn done_adding(&mut self, done: usize, revision: i64, all_were_added: bool) {
        let (Position::First(scan) | Position::Resync(scan)) = &mut self.position else { return };
        scan.written.push(revision);
        let surplus = scan.written.len().saturating_sub(MAX_REMEMBERED_WRITES);
        scan.written.drain(..surplus);
        if !all_were_added {
            return self.scan.forget();
        }
        self.scan.pending.drain(..done.min(self.scan.pending.len()));
        if let Some(PendingOp { source_key: next, .. }) = self.scan.pending.front() {
            scan.cursor = Some(next.clone());
            scan.written.pop();
        } else {
            self.scan.added = Some(revision);
        }
    }

    /// Moves the cursor to `bound`, or ends the scan, once all differences before `bound` are written.
    fn move_cursor(&mut self, bound: &Bound, scan: &Scan) {
        match bound {
            Bound::End => self.finish_scan(Vec::new(), scan.revision, Effect::PositionOnly),
            Bound::Key(key) => {
                self.scan.bound = None;
                self.drop_compared();
                if let Position::First(scan) | Position::Resync(scan) = &mut self.position {
                    scan.cursor = Some(key.clone());
                    // The cursor now covers these keys.
                    let added = self.scan.added.take();
                    scan.written.retain(|revision| Some(*revision) != added);
                }
                self.advance_scan();
            }
        }
    }

    fn drop_compared(&mut self) {
        self.scan.page.take_if(|page| matches!(page.target, TargetPart::Compared));
    }

    fn finish_scan(&mut self, ops: Vec<Op>, revision: i64, effect: Effect) {
        self.commit(ops, Position::Stream { revision, offset: 0 }, effect);
    }

    /// Continues to count, or stops with the result.
    fn counted_through(&mut self, bound: Bound) {
        self.drop_compared();
        match bound {
            Bound::Key(key) => {
                if let Position::First(scan) | Position::Resync(scan) = &mut self.position {
                    scan.cursor = Some(key);
                }
                self.advance_scan();
            }
            Bound::End => {
                let Stage::Counting(why) = self.stage.clone() else { return };
                let counts = self.counts;
                let plan = self.plan_hash();
                let deleted = self.stored.as_ref().and_then(|(stored, _)| stored.position.scan());
                let deleted = deleted.map_or(0, |scan| scan.deleted);
                self.stop(match why {
                    CountReason::DryRun => Stop::Counted { counts, plan },
                    CountReason::TargetDiffers => Stop::TargetDiffers(counts),
                    CountReason::PruneGuard => Stop::PruneGuard { counts, deleted, plan },
                    CountReason::SourceChanged(stored, seen) => {
                        Stop::SourceChanged { stored, seen, counts, plan }
                    }
                    CountReason::SourceRewound(what) => Stop::SourceRewound { what, counts, plan },
                });
            }
        }
    }
}
