//! Assembles the answers of a watch to whole revisions.
//!
//! etcd's watch has some easily missed properties. An answer that catches up holds up to a thousand revisions, and its
//! header has the current revision of the store, so a header reports progress only if there are no events. Large answers
//! are fragmented. And the answer to a progress request overtakes events that etcd holds back until the watcher is
//! `created`.
//!
//! **Invariant:** (I4) each revision is returned once, whole, and after all older ones.

use std::collections::BTreeMap;

use super::batch::{KeyChange, Revision};

/// Watcher ID in the answer to a progress request, which applies to the whole stream.
pub const STREAM: i64 = -1;

/// An answer of a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// ID of the watcher.
    pub watcher: i64,
    /// The store's revision when the answer was sent.
    pub head: i64,
    /// ID of the answering cluster.
    pub cluster: u64,
    /// Whether the watcher was just created.
    pub created: bool,
    /// Set if the watcher was cancelled.
    pub canceled: Option<Canceled>,
    /// Whether more fragments of this answer follow.
    pub fragment: bool,
    /// Events in order.
    pub events: Vec<WatchEvent>,
}

/// Why a watcher was cancelled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Canceled {
    /// If above 0: the compacted revision, where history now begins.
    pub compacted: i64,
    /// etcd's reason.
    pub reason: String,
}

/// An event of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// The revision of the change.
    pub revision: i64,
    /// The changed key.
    pub change: KeyChange,
}

/// Collects answers until revisions are complete.
#[derive(Clone, Debug)]
pub(crate) struct Assembler {
    created: bool,
    /// All revisions up to this one have been handed out.
    known: i64,
    /// Revisions that may still be incomplete.
    incomplete: BTreeMap<i64, Vec<KeyChange>>,
    /// Number of events of revisions that were handed out already.
    pub stale: u64,
}

impl Assembler {
    /// An assembler for a stream that begins after `known`.
    pub(crate) fn new(known: i64) -> Self {
        Self { created: false, known, incomplete: BTreeMap::new(), stale: 0 }
    }

    /// The revision up to which everything has arrived.
    pub(crate) fn known(&self) -> i64 {
        self.known
    }

    /// Whether the watch is created. Progress must not be requested before that.
    pub(crate) fn ready(&self) -> bool {
        self.created
    }

    /// Takes an answer and returns the revisions that it completes. The caller handles `canceled`.
    pub(crate) fn take(&mut self, response: Response) -> Vec<Revision> {
        if response.created {
            self.created = true;
            return Vec::new();
        }
        if response.events.is_empty() {
            return if response.canceled.is_none() { self.progress(&response) } else { Vec::new() };
        }
        for event in response.events {
            if event.revision <= self.known {
                self.stale += 1;
            } else {
                self.incomplete.entry(event.revision).or_default().push(event.change);
            }
        }
        let last = self.incomplete.keys().next_back().copied();
        // An answer has whole revisions, except the last one of a fragment. Older revisions are handed out at once,
        // because all fragments together are as large as a thousand revisions.
        last.map_or_else(Vec::new, |last| self.flush(if response.fragment { last - 1 } else { last }))
    }

    fn progress(&mut self, response: &Response) -> Vec<Revision> {
        if self.created && response.head > self.known { self.flush(response.head) } else { Vec::new() }
    }

    /// Hands out all revisions up to this one.
    fn flush(&mut self, through: i64) -> Vec<Revision> {
        self.known = through;
        let later = self.incomplete.split_off(&(through + 1));
        let complete = std::mem::replace(&mut self.incomplete, later);
        complete.into_iter().map(|(revision, changes)| Revision { revision, changes }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(revision: i64, key: &str) -> WatchEvent {
        WatchEvent { revision, change: KeyChange { key: key.into(), value: None, lease: 0 } }
    }

    fn events(watcher: i64, head: i64, events: &[(i64, &str)]) -> Response {
        let events = events.iter().map(|(revision, key)| event(*revision, key)).collect();
        Response { watcher, head, events, ..Response::default() }
    }

    fn created(watcher: i64) -> Response {
        Response { watcher, created: true, head: 50, ..Response::default() }
    }

    fn revisions(whole: &[Revision]) -> Vec<i64> {
        whole.iter().map(|revision| revision.revision).collect()
    }

    #[test]
    fn the_header_of_an_answer_with_events_is_no_progress() {
        let mut assembler = Assembler::new(3);
        assembler.take(created(0));
        assert_eq!(assembler.known(), 3, "nor is that of `created`");
        assert_eq!(revisions(&assembler.take(events(0, 50, &[(4, "a"), (4, "b"), (9, "a")]))), [4, 9]);
        assert_eq!(assembler.known(), 9);
        assert_eq!(revisions(&assembler.take(events(0, 50, &[]))), [0; 0]);
        assert_eq!(assembler.known(), 50);
    }

    #[test]
    fn fragments_become_one_revision() {
        let mut assembler = Assembler::new(3);
        assembler.take(created(0));
        let fragment = Response { fragment: true, ..events(0, 50, &[(4, "a"), (5, "b")]) };
        assert_eq!(revisions(&assembler.take(fragment)), [4], "what is whole does not wait for the rest");
        assert_eq!(assembler.known(), 4, "a watch that begins anew begins with the revision that was cut");
        let more = Response { fragment: true, ..events(0, 50, &[(5, "c")]) };
        assert!(assembler.take(more).is_empty());
        let whole = assembler.take(events(0, 50, &[(5, "d")]));
        assert_eq!(revisions(&whole), [5]);
        assert_eq!(whole[0].changes.len(), 3);
    }

    #[test]
    fn repeated_events_are_dropped() {
        let mut assembler = Assembler::new(3);
        assembler.take(created(0));
        assembler.take(events(0, 5, &[(5, "a")]));
        assert!(assembler.take(events(0, 6, &[(4, "x"), (5, "a")])).is_empty());
        assert_eq!(assembler.stale, 2);
    }
}
