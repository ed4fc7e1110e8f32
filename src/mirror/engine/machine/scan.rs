//! A scan, page by page (`pages.rs`).

use super::pages::{
    Bound, FIRST_PAGE_KEYS, MANY_EQUAL, MAX_CHANGES_BEFORE_CURSOR, PageInMemory, PageRequest, PendingOp,
    TargetPart,
};
use super::review::ComparedPage;
use super::{Command, Effect, Link, Machine, Stage, Stop, TargetRequest};
use crate::engine::batch::{Revision, fitting, gather};
use crate::engine::resync::{Differing, Nameless, Page, PageEntry, behind, compare};
use crate::engine::transaction::Op;
use crate::keyspace::{Side, Span, next_key};
use crate::store::checkpoint::{LastChange, Position, Scan};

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
        if self.reads_only_target() {
            return self.on_source_page(self.scan.number, Page::default());
        }
        self.commands.push(Command::ReadSource(self.scan.number, span, self.scan.keys));
    }

    pub(super) fn on_source_page(&mut self, number: u64, page: Page) {
        let Some(PageRequest { number, place, span }) =
            self.scan.requested.take_if(|request| request.number == number)
        else {
            return;
        };
        let max_keys = if self.counts.equal < MANY_EQUAL { self.limits.page_keys } else { Page::MOST_KEYS };
        if !self.reads_only_target() {
            self.scan.adapt(&page, max_keys);
        }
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
            awaited_check: 0,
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
        if self.reads_only_target() {
            self.scan.adapt(&page, Page::MOST_KEYS);
        }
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
        let checked_through = self.foreign.checked_through;
        let is_ready = |page: &mut PageInMemory| {
            matches!(page.target, TargetPart::Known(_)) && page.awaited_check <= checked_through
        };
        let Some(mut page) = self.scan.page.take_if(is_ready) else { return };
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
        let (source, _) = page.entries.make_contiguous().split_at(count_before_bound);
        let leases = self.settings.config.leases;
        let holding = self.settings.id.holding_leases();
        let mut compared = match compare(&self.keyspace, leases, holding, source, &target.entries) {
            Ok(compared) => compared,
            Err(Nameless(key)) => return self.stop(Stop::Nameless(key)),
        };
        if self.stage == Stage::Running {
            let Some(short_lived) = self.find_short_lived_copies(source, &target.entries) else {
                self.scan.page = Some(PageInMemory { target: TargetPart::Known(target), ..page });
                return;
            };
            compared.equal -= short_lived.len() as u64;
            compared.differing.extend(short_lived);
            compared.differing.sort_by(|one, other| one.key.cmp(&other.key));
        }
        page.awaited_check = self.revision_to_check(&compared.differing, target.revision);
        if page.awaited_check > checked_through {
            self.foreign.saw(page.awaited_check);
            self.foreign.check_at = 0;
            self.scan.page = Some(PageInMemory { target: TargetPart::Known(target), ..page });
            return;
        }
        let source: Vec<PageEntry> = page.entries.drain(..count_before_bound).collect();
        self.scan.vacant = target.entries.is_empty() && !self.scan.was_occupied;
        self.counts.equal += compared.equal;
        self.counts.add(&compared.differing);
        let is_last = page.last && !target.more;
        let bound_after = if is_last { Bound::End } else { Bound::Key(bound.clone().unwrap_or_default()) };
        let start = page.span.start.clone();
        if target.more {
            page.target = TargetPart::Unknown;
            page.span.start = bound.unwrap_or_default();
        }
        self.scan.page = Some(page);
        if self.stage != Stage::Running {
            self.drop_compared();
            self.count_page(&target.entries, &compared.differing, bound_after);
            return self.advance_target();
        }
        self.learn_leases(compared.leases);
        let page = ComparedPage {
            start: &start,
            bound: bound_after.clone(),
            source: &source,
            target: &target.entries,
            differing: compared.differing,
        };
        match self.review_page(&scan, page) {
            Ok(pending) => {
                self.scan.pending = pending;
                self.scan.bound = Some(bound_after);
                self.write_page(&scan);
            }
            Err(why) => {
                self.start_counting(why);
                self.advance_target();
            }
        }
    }

    /// The revision up to which other clients' writes must be known, to decide about these differences of a page that was read at
    /// `revision`.
    fn revision_to_check(&self, differing: &[Differing], revision: i64) -> i64 {
        if self.stage == Stage::Running {
            return differing.iter().map(|key| key.modified).max().unwrap_or(0);
        }
        if differing.iter().any(|key| self.was_copied_before(key)) { revision } else { 0 }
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
        if !self.scan.vacant {
            let position = self.position_with(scan);
            return self.commit(ops, position, Effect::Conditional(count));
        }
        let effect = Effect::FilledEmptyRange(count);
        let cursor = match (self.scan.pending.get(count), bound) {
            (None, Bound::End) => return self.finish_scan(ops, scan.revision, effect),
            (None, Bound::Key(key)) => key,
            (Some(PendingOp { source_key, .. }), _) => source_key.clone(),
        };
        let position = self.position_with(Scan { cursor: Some(cursor), ..scan });
        self.commit(ops, position, effect);
    }

    pub(super) fn done_with_page(&mut self, done: usize) {
        self.scan.pending.drain(..done.min(self.scan.pending.len()));
    }

    /// Moves the cursor past operations with conditions. If one of those has failed, or if that is unknown, the page is read again.
    pub(super) fn done_with_conditional(&mut self, done: usize, all_took_effect: bool) {
        if !all_took_effect {
            return self.scan.forget();
        }
        self.done_with_page(done);
        if let (Some(next), Position::First(scan) | Position::Resync(scan)) =
            (self.scan.pending.front(), &mut self.position)
        {
            scan.cursor = Some(next.source_key.clone());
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
                }
                self.advance_scan();
            }
        }
    }

    fn drop_compared(&mut self) {
        self.scan.page.take_if(|page| matches!(page.target, TargetPart::Compared));
    }

    /// Ends the scan, after the ledger has its results. `ops` only fill an empty range.
    fn finish_scan(&mut self, ops: Vec<Op>, revision: i64, effect: Effect) {
        self.end_review();
        if !self.write_due_record() {
            let last_change = LastChange { scanned: revision, ..self.review.newest_put };
            self.commit_stream(ops, Position::Stream { revision, offset: 0 }, Some(last_change), effect);
        }
    }
}
