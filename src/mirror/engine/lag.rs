//! Lag of the target in seconds: the age of the newest source state that the target is known to have.
//!
//! Every status request to the source includes a linearizable read, and so returns the newest revision at that time.
//! The lag is therefore correct without writes, too, and if source or target cannot be reached: it then grows.
//! A lag that is computed when an event arrives would stay 0 during the very outage that it is meant to detect.

use std::collections::VecDeque;
use std::time::Duration;

/// Limit of the samples that are kept, at one per second. When the target is further behind, every other one is dropped.
const MAX_SAMPLES: usize = 4096;

/// Samples of the source's newest revision, with their times.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lag {
    /// The last sample that the target has reached, followed by those that it has not, oldest first.
    samples: VecDeque<(Duration, i64)>,
}

impl Lag {
    /// Records that the source's newest revision was `head` at `now`.
    pub(crate) fn add_sample(&mut self, now: Duration, head: i64) {
        if self.samples.len() == MAX_SAMPLES {
            let mut keep = false;
            self.samples.retain(|_| {
                keep = !keep;
                keep
            });
        }
        self.samples.push_back((now, head));
    }

    /// Records that the target has everything up to this revision.
    pub(crate) fn reached(&mut self, revision: i64) {
        while self.samples.get(1).is_some_and(|(_, head)| *head <= revision) {
            self.samples.pop_front();
        }
    }

    /// Age of the target's state; `None` until the target has reached the first sample.
    pub(crate) fn age(&self, now: Duration, revision: i64) -> Option<Duration> {
        let (at, head) = self.samples.front()?;
        (*head <= revision).then(|| now.saturating_sub(*at))
    }

    /// The lag in seconds, or the time since the first sample while the lag is unknown.
    pub(crate) fn seconds(&self, now: Duration, revision: i64) -> f64 {
        let first = self.samples.front().map_or(now, |(at, _)| now.saturating_sub(*at));
        self.age(now, revision).unwrap_or(first).as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn lag_is_that_of_the_newest_sample_that_the_target_has_reached() {
        let mut lag = Lag::default();
        assert_eq!(lag.age(at(9), 5), None);
        for (second, head) in [(10, 5), (11, 5), (12, 8), (13, 9)] {
            lag.add_sample(at(second), head);
        }
        lag.reached(5);
        assert_eq!(lag.age(at(14), 5), Some(at(3)), "it had everything at 11");
        lag.reached(9);
        assert_eq!(lag.age(at(14), 9), Some(at(1)));
        assert_eq!(lag.age(at(60), 9), Some(at(47)), "no newer sample: an outage is no zero");
    }

    #[test]
    fn before_the_first_copy_it_is_not_known() {
        let mut lag = Lag::default();
        lag.add_sample(at(10), 5);
        lag.reached(3);
        assert_eq!(lag.age(at(30), 3), None);
        assert!((lag.seconds(at(30), 3) - 20.0).abs() < 0.001);
    }

    #[test]
    fn the_number_of_samples_is_limited() {
        let mut lag = Lag::default();
        for second in 0..100_000 {
            lag.add_sample(at(second), i64::try_from(second).unwrap());
        }
        assert!(lag.samples.len() <= MAX_SAMPLES);
        lag.reached(0);
        assert_eq!(lag.age(at(100_000), 0), Some(at(100_000)));
    }
}
