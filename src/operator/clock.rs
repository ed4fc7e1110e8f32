//! The time by the clock of Kubernetes.
//!
//! How long a member has been down, or a Pod is overdue, is calculated from times that other machines have written: the
//! apiserver, the kubelets and other replicas of the operator. If the clock of this machine were wrong by an hour, the
//! operator would replace a member at once. So the apiserver's clock counts if the two differ; each of its answers has
//! a date.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use http::Response;
use http::header::DATE;
use jiff::SignedDuration;
use jiff::fmt::rfc2822::DateTimeParser;

/// A source of the current time: the machine's clock, or a simulated one.
pub type Clock = Arc<dyn Fn() -> jiff::Timestamp + Send + Sync>;

/// Synchronized clocks differ by less than this, including the transfer of an answer and the whole seconds of its date.
const CLOCK_SKEW_TOLERANCE: SignedDuration = SignedDuration::from_secs(5);

/// A clock that follows the dates in the apiserver's answers.
#[derive(Clone)]
pub struct ApiserverClock {
    own: Clock,
    /// Milliseconds by which the apiserver's clock is ahead of this machine's.
    ahead: Arc<AtomicI64>,
}

impl ApiserverClock {
    /// Until the first answer, the time is that of `own`, the machine's clock.
    pub fn new(own: Clock) -> Self {
        Self { own, ahead: Arc::default() }
    }

    /// Sets the clock by the date of an answer, and returns the answer.
    pub fn hear<B>(&self, answer: Response<B>) -> Response<B> {
        let date = answer.headers().get(DATE).and_then(|date| date.to_str().ok());
        if let Some(date) = date.and_then(|date| DateTimeParser::new().parse_timestamp(date).ok()) {
            let ahead = date.duration_since((self.own)());
            let is_skewed = ahead.abs() > CLOCK_SKEW_TOLERANCE;
            let ahead = if is_skewed { i64::try_from(ahead.as_millis()).unwrap_or_default() } else { 0 };
            self.ahead.store(ahead, Ordering::Relaxed);
        }
        answer
    }

    /// The clock as a function.
    pub fn clock(self) -> Clock {
        Arc::new(move || {
            let own = (self.own)();
            let ahead = SignedDuration::from_millis(self.ahead.load(Ordering::Relaxed));
            own.checked_add(ahead).unwrap_or(own)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::Response;
    use http::header::DATE;

    use super::ApiserverClock;

    #[test]
    fn the_apiservers_date_counts_where_the_two_differ() {
        let at = |text: &str| text.parse::<jiff::Timestamp>().unwrap();
        let own = at("2026-01-02T03:04:05.5Z");
        let clock = ApiserverClock::new(Arc::new(move || own));
        let updated = clock.clone();
        let now = clock.clock();
        assert_eq!(now(), own);
        let hear = |date: &str| {
            drop(updated.hear(Response::builder().header(DATE, date).body(()).unwrap()));
        };
        hear("Fri, 02 Jan 2026 02:04:05 GMT");
        assert_eq!(now(), at("2026-01-02T02:04:05Z"));
        hear("no date");
        assert_eq!(now(), at("2026-01-02T02:04:05Z"));
        hear("Fri, 02 Jan 2026 03:04:02 GMT");
        assert_eq!(now(), own);
    }
}
