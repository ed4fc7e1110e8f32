//! Reads history through several watches at once, and hands it on as if a single one had sent it.
//!
//! etcd sends a watcher that is behind a thousand revisions, and then waits 100 ms before the next thousand
//! (`watchBatchMaxRevs` and `syncWatchersLoop` in etcd's watchable_store.go). So a single watcher reads about 6,500
//! revisions a second, however fast the network and both stores are. But each of several watchers gets its thousand in
//! the same round, for one read of the store. So history that lies far behind is divided into windows:
//!
//! ```text
//! done │ window │ window │ window │ the last one has no end ─►
//!        handed on            kept until those before it are whole
//! ```
//!
//! Each window has its own stream. On a shared stream a large answer would delay the `created` of the next watcher, and
//! until then etcd does not fragment its answers. Also, a stream's progress then covers one window only.
//!
//! - **Invariant (I4):** revisions are handed on in order, once, and whole. A window is complete when its watcher has
//!   sent an event at or after its end, or a progress answer that covers it. How much etcd sends at once only affects
//!   the speed.
//! - A watch begins with the last revision of the previous window, whose events are dropped. The window's own first revision
//!   may have become the compacted one meanwhile, and older etcd releases lose the deletes of that revision. A watch that
//!   begins before it gets an error about the compaction instead.
//! - Progress is handed on only while a single watch is open, because it says nothing about revisions that other
//!   windows lack.
//! - Memory is limited: after the first few, further windows are opened only when the earlier ones have shown how large
//!   they are. Above [`Sizes::most_bytes`] all windows except the first are closed, and the first one then has no end.

use std::collections::VecDeque;

use super::assembler::Response;

/// Revisions that a watcher gets in one round, without the last one of the window before. By default no window is
/// shorter.
const REVISIONS_PER_ROUND: i64 = 999;
/// Several windows are used if the history that lies ahead is at least this many windows long.
const MIN_WINDOWS_AHEAD: i64 = 4;
/// How many times longer a window can be if few of its revisions change mirrored keys.
const MAX_WINDOW_GROWTH: i64 = 64;
/// End of the last window.
const ENDLESS: i64 = i64::MAX;

/// Sizes and numbers of windows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// Minimal length of a window in revisions.
    pub shortest: i64,
    /// Number of windows at the beginning, while their size is unknown.
    pub first: usize,
    /// Maximal number of open windows.
    pub most: usize,
    /// Intended total size of the open windows in bytes, estimated from the last batch.
    pub bytes: usize,
    /// Limit of the buffered bytes, which one answer may exceed.
    pub most_bytes: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Self { shortest: REVISIONS_PER_ROUND, first: 16, most: 32, bytes: 8 << 20, most_bytes: 8 << 20 }
    }
}

/// A watch for one part of the history.
#[derive(Debug)]
struct Window {
    number: u64,
    from: i64,
    /// Last revision of the window.
    end: i64,
    created: bool,
    /// Everything up to this revision has arrived.
    whole: i64,
    /// Events of this revision have arrived, perhaps not all of them.
    begun: i64,
    /// Whether the window has not yet shown how much history it has.
    fresh: bool,
    /// The revision before the current batch, and the batch's bytes so far.
    batch: (i64, usize),
    kept: Vec<Response>,
}

impl Window {
    fn new(number: u64, from: i64) -> Self {
        Self {
            number,
            from,
            end: ENDLESS,
            created: false,
            whole: from - 1,
            begun: from - 1,
            fresh: true,
            batch: (from - 1, 0),
            kept: Vec::new(),
        }
    }

    /// Records that the window has no more events up to this revision.
    fn record_progress(&mut self, head: i64) {
        self.whole = self.whole.max(head);
        self.begun = self.begun.max(head);
        self.fresh = false;
    }

    fn is_whole(&self) -> bool {
        self.whole >= self.end
    }

    /// Records the progress, and drops events outside of the window. Returns the number of revisions and bytes of etcd's
    /// batch, once its last fragment has arrived.
    fn trim(&mut self, response: &mut Response) -> Option<(i64, usize)> {
        response.events.retain(|event| event.revision >= self.from);
        let Some(last) = response.events.last().map(|event| event.revision) else {
            self.fresh &= response.fragment;
            return None;
        };
        if self.begun == self.whole {
            self.batch = (self.whole, 0);
        }
        self.batch.1 += size_in_bytes(response);
        self.begun = self.begun.max(last);
        self.whole = self.whole.max(if response.fragment { last - 1 } else { last });
        let is_last_fragment = !response.fragment;
        self.fresh &= !is_last_fragment && !self.is_whole();
        if last > self.end {
            response.events.retain(|event| event.revision <= self.end);
            response.fragment = false;
        }
        let (before, bytes) = self.batch;
        is_last_fragment.then_some((last - before, bytes))
    }
}

/// Result of an answer.
#[derive(Debug, Default)]
pub(crate) struct Taken {
    /// Answers for the machine, in this order.
    pub ready: Vec<Response>,
    /// Watches to open: numbers and first revisions.
    pub open: Vec<(u64, i64)>,
    /// Watches to close.
    pub close: Vec<u64>,
}

/// All open windows.
#[derive(Debug)]
pub(crate) struct Windows {
    sizes: Sizes,
    /// The windows in order.
    open: VecDeque<Window>,
    /// Number of windows opened so far.
    opened: u64,
    /// Length of the next window in revisions: as many as the last batch covered.
    length: i64,
    /// Number of windows to keep open, given the size of the last batch.
    most: usize,
    /// Newest known revision of the source.
    head: i64,
    /// Buffered bytes of all windows.
    kept_bytes: usize,
    /// Whether the machine knows that the watch is created.
    announced: bool,
}

impl Windows {
    /// Begins with a single watch, number 0, at this revision.
    pub(crate) fn new(from: i64, sizes: Sizes) -> Self {
        Self {
            sizes,
            open: VecDeque::from([Window::new(0, from)]),
            opened: 1,
            length: sizes.shortest,
            most: sizes.first,
            head: 0,
            kept_bytes: 0,
            announced: false,
        }
    }

    /// The watches whose progress may be requested. For a watch that is not created yet, the progress would overtake
    /// the events that etcd holds back.
    pub(crate) fn created(&self) -> impl Iterator<Item = u64> {
        let open = self.open.iter().filter(|window| window.created && !window.is_whole());
        open.map(|window| window.number)
    }

    /// Takes an answer of this watch.
    pub(crate) fn take(&mut self, number: u64, response: Response) -> Taken {
        self.head = self.head.max(response.head);
        let mut taken = Taken::default();
        // The watch may have sent this before it was closed.
        let Some(place) = self.open.iter().position(|window| window.number == number) else { return taken };
        self.receive(place, response, &mut taken);
        self.finish(&mut taken);
        if self.kept_bytes > self.sizes.most_bytes {
            self.close_later_windows(&mut taken);
        } else if self.needs_more_windows() {
            self.extend(&mut taken);
        }
        taken
    }

    fn receive(&mut self, place: usize, mut response: Response, taken: &mut Taken) {
        let several = self.open.len() > 1;
        let Some(window) = self.open.get_mut(place) else { return };
        // Later answers of a complete window belong to the next one.
        if window.is_whole() {
            return;
        }
        if response.canceled.is_some() {
            // If one watch fails, all fail, because its part of the history is missing.
            taken.ready.push(response);
            return;
        }
        if response.created {
            window.created = true;
            if !std::mem::replace(&mut self.announced, true) {
                taken.ready.push(response);
            }
            return;
        }
        if response.events.is_empty() {
            window.record_progress(response.head);
            if !several {
                taken.ready.push(response);
            }
            return;
        }
        if let Some((revisions, bytes)) = window.trim(&mut response) {
            // With one revision more, each window would take a second round.
            self.length = (revisions - 1).clamp(self.sizes.shortest, MAX_WINDOW_GROWTH * self.sizes.shortest);
            self.most = (self.sizes.bytes / bytes.max(1)).clamp(1, self.sizes.most);
        }
        if window.is_whole() {
            taken.close.push(window.number);
        }
        // Without events the answer would look like progress.
        if response.events.is_empty() {
            return;
        }
        if place == 0 {
            taken.ready.push(response);
        } else {
            self.kept_bytes += size_in_bytes(&response);
            window.kept.push(response);
        }
    }

    /// Removes complete windows, and hands on the buffered answers of the next one.
    fn finish(&mut self, taken: &mut Taken) {
        while self.open.front().is_some_and(Window::is_whole) {
            taken.close.extend(self.open.pop_front().map(|first| first.number));
            let kept = self.open.front_mut().map_or_default(|next| std::mem::take(&mut next.kept));
            self.kept_bytes -= kept.iter().map(size_in_bytes).sum::<usize>();
            taken.ready.extend(kept);
        }
    }

    /// Closes all windows except the first, which continues alone.
    fn close_later_windows(&mut self, taken: &mut Taken) {
        taken.close.extend(self.open.drain(1..).map(|window| window.number));
        if let Some(first) = self.open.front_mut() {
            first.end = ENDLESS;
        }
        self.kept_bytes = 0;
        self.most = 1;
    }

    /// Whether to open more windows: a single window must be far behind, and all open windows must have shown how much
    /// they contain. The very first window is an exception: its events arrive 0.1 s later, together with those of the
    /// others.
    fn needs_more_windows(&self) -> bool {
        let is_far_behind = |window: &Window| self.head - window.whole >= MIN_WINDOWS_AHEAD * self.length;
        let several = self.open.len() > 1;
        let is_first_window = self.opened == 1 && self.announced;
        (several || self.open.iter().all(is_far_behind))
            && (is_first_window || self.open.iter().all(|window| !window.fresh))
    }

    /// Gives the last window an end and opens another one after it, as long as that pays off.
    fn extend(&mut self, taken: &mut Taken) {
        while self.open.len() < self.most
            && let Some(last) = self.open.back_mut()
        {
            let end = (last.from + self.length - 1).max(last.begun);
            if self.head - end < self.length {
                return;
            }
            last.end = end;
            self.open.push_back(Window::new(self.opened, end + 1));
            taken.open.push((self.opened, end));
            self.opened += 1;
        }
    }
}

fn size_in_bytes(response: &Response) -> usize {
    response.events.iter().map(|event| event.change.bytes()).sum()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::engine::assembler::{Assembler, Canceled, STREAM, WatchEvent};
    use crate::engine::batch::{KeyChange, Revision};

    /// A stream of the simulated etcd, with one watcher.
    struct Stream {
        from: i64,
        /// The first revision that the stream has not sent; `None` until the watcher is created.
        next: Option<i64>,
        asked: bool,
        sent: VecDeque<Response>,
    }

    /// A simulated etcd with its history, and a machine that reads it through windows.
    struct World {
        random: StdRng,
        /// Number of mirrored changes in each revision.
        history: Vec<usize>,
        /// The compacted revision. The changes of this very revision are lost, too: all of them are deletes.
        compacted: i64,
        /// Whether a watch has reported the compaction.
        gone: bool,
        streams: BTreeMap<u64, Stream>,
        windows: Windows,
        assembler: Assembler,
        heard: i64,
        most_open: usize,
        given_up: bool,
    }

    const SIZES: Sizes = Sizes { shortest: 5, first: 3, most: 4, bytes: 6000, most_bytes: 3000 };

    fn change(revision: i64, number: usize, bytes: usize) -> KeyChange {
        KeyChange { key: format!("{revision}/{number}").into(), value: Some(vec![0; bytes]), lease: 0 }
    }

    impl World {
        fn new(seed: u64) -> Self {
            let mut world = Self {
                random: StdRng::seed_from_u64(seed),
                history: vec![0],
                compacted: 0,
                gone: false,
                streams: BTreeMap::new(),
                windows: Windows::new(1, SIZES),
                assembler: Assembler::new(0),
                heard: 0,
                most_open: 0,
                given_up: false,
            };
            let revisions = world.random.random_range(0..300);
            let ours = world.random.random_range(1..=100);
            world.write(revisions, ours);
            world.open(0, 1);
            world
        }

        fn head(&self) -> i64 {
            i64::try_from(self.history.len()).unwrap() - 1
        }

        fn open(&mut self, number: u64, from: i64) {
            self.streams.insert(number, Stream { from, next: None, asked: false, sent: VecDeque::new() });
        }

        /// Writes this many revisions, of which the given percentage has mirrored changes. Watchers that are up to date
        /// get them at once.
        fn write(&mut self, revisions: usize, ours: u32) {
            for _ in 0..revisions {
                let is_ours = self.random.random_ratio(ours, 100);
                self.history.push(if is_ours { self.random.random_range(1..4) } else { 0 });
                let head = self.head();
                let whole = |stream: &Stream| stream.next == Some(head);
                let numbers =
                    self.streams.iter().filter(|(_, stream)| whole(stream)).map(|(number, _)| *number);
                for number in numbers.collect::<Vec<_>>() {
                    self.send(number, 1);
                }
            }
        }

        /// Sends the next mirrored changes to a watcher, in pieces.
        fn send(&mut self, number: u64, most: usize) {
            let head = self.head();
            let stream = self.streams.get_mut(&number).unwrap();
            let Some(next) = &mut stream.next else { return };
            if *next < self.compacted {
                let canceled = Some(Canceled { compacted: self.compacted, reason: String::new() });
                stream.sent.push_back(Response { canceled, ..Response::default() });
                return;
            }
            let mut events = Vec::new();
            let mut revisions = 0;
            while *next <= head {
                // A running watcher gets events as they happen.
                let forgotten = *next == self.compacted && *next == stream.from;
                let changes = if forgotten { 0 } else { self.history[usize::try_from(*next).unwrap()] };
                revisions += usize::from(changes > 0);
                if revisions > most {
                    break;
                }
                let bytes = if *next % 97 < 5 { 600 } else { 1 };
                let changes = (0..changes).map(|number| change(*next, number, bytes));
                events.extend(changes.map(|change| WatchEvent { revision: *next, change }));
                *next += 1;
            }
            while !events.is_empty() {
                let all = events.len();
                let size = if self.random.random() { all } else { self.random.random_range(1..=all) };
                let later = events.split_off(size);
                let fragment = !later.is_empty();
                stream.sent.push_back(Response { head, fragment, events, ..Response::default() });
                events = later;
            }
        }

        /// One round for the watchers that are behind.
        fn sync(&mut self) {
            for number in self.streams.keys().copied().collect::<Vec<_>>() {
                self.send(number, 5);
            }
        }

        fn any(&mut self) -> Option<u64> {
            let numbers: Vec<u64> = self.streams.keys().copied().collect();
            numbers.get(self.random.random_range(0..numbers.len())).copied()
        }

        /// The simulated etcd handles one request of a random stream.
        fn serve(&mut self) {
            let head = self.head();
            let Some(number) = self.any() else { return };
            let stream = self.streams.get_mut(&number).unwrap();
            let empty = Response { head, ..Response::default() };
            if stream.next.is_none() {
                stream.next = Some(stream.from);
                stream.sent.push_back(Response { created: true, ..empty });
            } else if std::mem::take(&mut stream.asked) && stream.next == Some(head + 1) {
                stream.sent.push_back(Response { watcher: STREAM, ..empty });
            }
        }

        /// Requests progress. Watchers that are up to date also report it now and then by themselves.
        fn ask(&mut self) {
            for number in self.windows.created().collect::<Vec<_>>() {
                self.streams.get_mut(&number).unwrap().asked = true;
            }
        }

        fn hear(&mut self) {
            let Some(number) = self.any() else { return };
            let Some(response) = self.streams.get_mut(&number).unwrap().sent.pop_front() else { return };
            let before = self.windows.open.len();
            let taken = self.windows.take(number, response);
            assert!(self.windows.kept_bytes <= SIZES.most_bytes, "{}", self.windows.kept_bytes);
            self.given_up |= before > 1 && taken.close.len() == before - 1 && self.windows.most == 1;
            for number in taken.close {
                self.streams.remove(&number);
            }
            for (number, from) in taken.open {
                self.open(number, from);
            }
            self.most_open = self.most_open.max(self.windows.open.len());
            for response in taken.ready {
                if response.canceled.is_some() {
                    self.gone = true;
                    return;
                }
                for revision in self.assembler.take(response) {
                    self.check_revision(&revision);
                }
                self.check(self.assembler.known());
            }
            assert_eq!(self.assembler.stale, 0);
        }

        /// Checks that revisions arrive in order, with all their changes in order.
        fn check_revision(&mut self, seen: &Revision) {
            let Revision { revision, changes } = seen;
            assert!(*revision > self.heard);
            self.check(revision - 1);
            let keys = (0..self.history[usize::try_from(*revision).unwrap()])
                .map(|number| format!("{revision}/{number}"));
            let seen = changes.iter().map(|change| String::from_utf8(change.key.clone()).unwrap());
            assert!(keys.eq(seen), "{changes:?}");
            self.heard = *revision;
        }

        /// Checks that no mirrored change up to this revision is missing.
        fn check(&mut self, through: i64) {
            let between = usize::try_from(self.heard + 1).unwrap()..usize::try_from(through + 1).unwrap();
            if !between.is_empty() {
                assert!(self.history[between].iter().all(|changes| *changes == 0), "lost before {through}");
            }
            self.heard = self.heard.max(through);
        }

        /// Compacts at the first revision of some window, except the very first, whose revision is already known.
        fn compact(&mut self) {
            if self.windows.open.len() > 1 {
                let window = self.random.random_range(1..self.windows.open.len());
                self.compacted = self.windows.open[window].from.min(self.head());
            }
        }

        fn step(&mut self) {
            match self.random.random_range(0..16) {
                0 => self.sync(),
                1 => self.ask(),
                2..=6 => self.serve(),
                _ => self.hear(),
            }
        }
    }

    #[test]
    fn windows_hand_on_the_same_events_as_a_single_watcher() {
        let mut several = 0;
        let mut given_up = 0;
        for seed in 0..3000 {
            let mut world = World::new(seed);
            for _ in 0..400 {
                world.step();
                if world.random.random_ratio(1, 40) {
                    let revisions = world.random.random_range(0..40);
                    let ours = world.random.random_range(0..=100);
                    world.write(revisions, ours);
                }
            }
            let mut steps = 0;
            while world.assembler.known() < world.head() {
                world.step();
                steps += 1;
                let known = world.assembler.known();
                let head = world.head();
                assert!(steps < 100_000, "seed {seed}: stuck at {known} of {head}");
            }
            several += usize::from(world.most_open > 1);
            given_up += usize::from(world.given_up);
            assert!(!world.gone);
        }
        assert!(several > 1000 && given_up > 100, "{several} with windows, {given_up} with too large ones");
    }

    #[test]
    fn a_delete_at_the_revision_of_a_compaction_is_not_missed_where_a_window_begins() {
        let mut gone = 0;
        let mut whole = 0;
        for seed in 0..3000 {
            let mut world = World::new(seed);
            let at = world.random.random_range(0..200);
            for step in 0..2000 {
                if step == at {
                    world.compact();
                }
                world.step();
                if world.gone || world.assembler.known() == world.head() {
                    break;
                }
            }
            gone += usize::from(world.gone);
            whole += usize::from(world.assembler.known() == world.head());
        }
        assert!(gone > 100 && whole > 100, "{gone} were told that history is gone, {whole} have all of it");
    }

    #[test]
    fn one_round_of_etcd_completes_a_window() {
        let mut windows = Windows::new(1, Sizes::default());
        let head = 100_000;
        let created = windows.take(0, Response { created: true, head, ..Response::default() });
        let mut open: VecDeque<_> = [(0, 1)].into_iter().chain(created.open).collect();
        let mut last = 0;
        while let Some((number, from)) = open.pop_front() {
            let events =
                (from..from + 1000).map(|revision| WatchEvent { revision, change: change(revision, 0, 1) });
            let taken =
                windows.take(number, Response { events: events.collect(), head, ..Response::default() });
            last = taken
                .ready
                .iter()
                .flat_map(|one| &one.events)
                .map(|event| event.revision)
                .fold(last, i64::max);
            open.extend(taken.open);
        }
        assert!(last > head - 5000, "{last}");
    }

    #[test]
    fn history_that_is_gone_is_told_of_whichever_window_lacks_it() {
        let mut world = World::new(1);
        world.history = vec![1; 200];
        for _ in 0..1000 {
            if world.windows.open.len() < 3 {
                world.step();
            }
        }
        let canceled = Some(Canceled { compacted: 150, reason: String::new() });
        let gone = Response { canceled, ..Response::default() };
        let number = world.windows.open[2].number;
        assert_eq!(world.windows.take(number, gone.clone()).ready.len(), 1);
        assert!(world.windows.take(99, gone).ready.is_empty(), "that one was closed");
    }
}
