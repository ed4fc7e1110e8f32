//! Writes that the apiserver has refused. Each is repeated after a growing pause and does not delay other writes. Its
//! error is reported until it is accepted.

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};

/// The pause before a refused write is repeated doubles, from the first to the longest.
const FIRST_BACKOFF: SignedDuration = SignedDuration::from_secs(1);
const MAX_BACKOFF: SignedDuration = SignedDuration::from_secs(30);

/// The refused writes for one custom resource, by a description of what was to be written.
pub(crate) struct Refusals<T>(HashMap<String, Refusal<T>>);

struct Refusal<T> {
    error: T,
    count: u32,
    last_attempt: Timestamp,
    generation: i64,
}

impl<T> Default for Refusals<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<T: Clone + PartialEq> Refusals<T> {
    /// The error, while it is too early to repeat the write. An edit of the spec ends the pause, because it may solve
    /// the problem.
    pub(crate) fn standing(&self, what: &str, generation: i64, now: Timestamp) -> Option<T> {
        let refusal = self.0.get(what)?;
        let pause =
            FIRST_BACKOFF.checked_mul(1 << refusal.count.min(10)).unwrap_or(MAX_BACKOFF).min(MAX_BACKOFF);
        let since = now.duration_since(refusal.last_attempt);
        // A clock that was set back does not delay the next attempt.
        let is_early = since < pause && since >= SignedDuration::ZERO;
        (is_early && refusal.generation == generation).then(|| refusal.error.clone())
    }

    /// Records a refusal. Returns whether the error is new.
    pub(crate) fn note_refusal(&mut self, what: &str, generation: i64, now: Timestamp, error: T) -> bool {
        let before = self.0.get(what);
        let is_new = before.is_none_or(|before| before.error != error);
        let of_same_generation = before.filter(|before| before.generation == generation);
        let count = of_same_generation.map_or(0, |before| before.count.saturating_add(1));
        let refusal = Refusal { error, count, last_attempt: now, generation };
        self.0.insert(what.to_owned(), refusal);
        is_new
    }

    /// Records that the write was accepted.
    pub(crate) fn note_accepted(&mut self, what: &str) {
        self.0.remove(what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_write_waits_longer_each_time_and_an_edit_ends_the_pause() {
        let at = |seconds| Timestamp::from_second(seconds).unwrap();
        let mut refusals = Refusals::default();
        assert!(refusals.note_refusal("Pod main-0", 1, at(100), "quota"));
        assert_eq!(refusals.standing("Pod main-0", 1, at(100)), Some("quota"));
        assert_eq!(refusals.standing("Pod main-0", 1, at(101)), None);
        assert_eq!(refusals.standing("Pod main-0", 2, at(100)), None);
        assert_eq!(refusals.standing("Pod main-1", 1, at(100)), None);
        for second in 101..120 {
            assert!(!refusals.note_refusal("Pod main-0", 1, at(second), "quota"));
        }
        assert_eq!(refusals.standing("Pod main-0", 1, at(119 + 29)), Some("quota"));
        assert_eq!(refusals.standing("Pod main-0", 1, at(119 + 30)), None);
        refusals.note_accepted("Pod main-0");
        assert_eq!(refusals.standing("Pod main-0", 1, at(119)), None);
    }
}
