//! Joins the watches of several ranges of keys to one, for a user who may not read the keys between them.
//!
//! Each range has a stream of its own, since etcd reports the progress of a stream only when all its watches have caught up:
//! until then nothing of a long history could be handed on, and all of it would have to be kept.
//!
//! - **Invariant (I4):** a revision is handed on when every range has passed it, with the changes of all of them.
//! - A range that is ahead is not read while [`MAX_BYTES`] are kept. So memory does not grow with the history.

use std::collections::BTreeMap;

use super::assembler::{Response, WatchEvent};

/// Bytes of kept changes from which the ranges that are ahead have to wait.
const MAX_BYTES: usize = 8 << 20;

/// All ranges of a watch.
#[derive(Debug)]
pub struct Ranges {
    open: Vec<Range>,
    /// Changes of revisions that some range has not passed.
    kept: BTreeMap<i64, Vec<WatchEvent>>,
    kept_bytes: usize,
    /// The revision up to which everything was handed on.
    through: i64,
    /// Whether the machine knows that the watch is created.
    announced: bool,
}

#[derive(Clone, Debug)]
struct Range {
    created: bool,
    /// Everything up to this revision has arrived.
    whole: i64,
}

impl Ranges {
    /// Ranges that are watched from this revision on.
    pub fn new(count: usize, from: i64) -> Self {
        let range = Range { created: false, whole: from - 1 };
        Self {
            open: vec![range; count],
            kept: BTreeMap::new(),
            kept_bytes: 0,
            through: from - 1,
            announced: false,
        }
    }

    /// Whether to read the answers of a range now.
    pub fn wants(&self, range: usize) -> bool {
        let slowest = self.open.iter().map(|range| range.whole).min();
        self.kept_bytes < MAX_BYTES || self.open.get(range).map(|range| range.whole) == slowest
    }

    /// Takes an answer of a range; returns answers as a single watch gives them.
    pub fn take(&mut self, range: usize, response: Response) -> Vec<Response> {
        if response.canceled.is_some() {
            return vec![response];
        }
        let Some(range) = self.open.get_mut(range) else { return Vec::new() };
        let empty = Response { events: Vec::new(), created: false, fragment: false, ..response.clone() };
        if response.created {
            range.created = true;
            let all_created = self.open.iter().all(|range| range.created);
            let announces = all_created && !std::mem::replace(&mut self.announced, all_created);
            return if announces { vec![Response { created: true, ..empty }] } else { Vec::new() };
        }
        match response.events.last().map(|event| event.revision) {
            None => range.whole = range.whole.max(response.head),
            Some(last) => range.whole = range.whole.max(if response.fragment { last - 1 } else { last }),
        }
        for event in response.events {
            self.kept_bytes += event.change.bytes();
            self.kept.entry(event.revision).or_default().push(event);
        }
        self.hand_on(&empty)
    }

    fn hand_on(&mut self, empty: &Response) -> Vec<Response> {
        let through = self.open.iter().map(|range| range.whole).min().unwrap_or_default();
        if !self.announced || through <= self.through {
            return Vec::new();
        }
        self.through = through;
        let later = self.kept.split_off(&(through + 1));
        let events: Vec<WatchEvent> =
            std::mem::replace(&mut self.kept, later).into_values().flatten().collect();
        self.kept_bytes -= events.iter().map(|event| event.change.bytes()).sum::<usize>();
        let progress = Response { head: through, ..empty.clone() };
        let changes = (!events.is_empty()).then(|| Response { events, ..progress.clone() });
        changes.into_iter().chain([progress]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::batch::KeyChange;

    fn answer(head: i64, revisions: &[i64]) -> Response {
        let change = KeyChange { key: b"k".to_vec(), value: Some(vec![0; 1 << 20]), lease: 0 };
        let events =
            revisions.iter().map(|revision| WatchEvent { revision: *revision, change: change.clone() });
        Response { head, events: events.collect(), ..Response::default() }
    }

    fn revisions(answers: &[Response]) -> Vec<Vec<i64>> {
        let of = |answer: &Response| answer.events.iter().map(|event| event.revision).collect();
        answers.iter().map(of).collect()
    }

    #[test]
    fn a_revision_is_handed_on_when_every_range_has_passed_it() {
        let mut ranges = Ranges::new(2, 4);
        let created = || Response { created: true, head: 50, ..Response::default() };
        assert!(ranges.take(0, created()).is_empty());
        assert!(ranges.take(0, answer(50, &[4, 6])).is_empty());
        assert_eq!(ranges.take(1, created()).iter().filter(|answer| answer.created).count(), 1);
        assert_eq!(revisions(&ranges.take(1, answer(50, &[4, 5]))), [vec![4, 4, 5], vec![]]);
        let fragment = Response { fragment: true, ..answer(50, &[7]) };
        assert_eq!(revisions(&ranges.take(1, fragment)), [vec![6], vec![]], "the rest of 7 may be missing");
        let whole = ranges.take(0, answer(50, &[]));
        assert!(whole.is_empty());
        let whole = ranges.take(1, answer(50, &[]));
        assert_eq!((revisions(&whole), whole[1].head), (vec![vec![7], vec![]], 50));
    }

    #[test]
    fn a_range_that_is_ahead_waits_for_the_others() {
        let mut ranges = Ranges::new(2, 1);
        for range in [0, 1] {
            ranges.take(range, Response { created: true, ..Response::default() });
        }
        let mut next = 1;
        while ranges.wants(0) {
            ranges.take(0, answer(99, &[next]));
            next += 1;
        }
        assert!(next < 12 && ranges.wants(1), "{next}");
        ranges.take(1, answer(99, &[]));
        assert!(ranges.wants(0) && ranges.kept.is_empty());
    }
}
