//! Limits how fast a mirror writes, to leave capacity for other clients on a slow network or disk.

use std::time::{Duration, Instant};

use super::transaction::Transaction;

/// Limits per second; without them the mirror writes as fast as both sides can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    /// Keys put or deleted per second.
    pub keys: Option<u64>,
    /// Bytes of keys and values per second.
    pub bytes: Option<u64>,
}

/// Computes how long a transaction must wait after the earlier ones.
#[derive(Clone, Debug)]
pub(crate) struct Pacer {
    pace: Pace,
    free_at: Option<Instant>,
}

impl Pacer {
    pub(crate) fn new(pace: Pace) -> Self {
        Self { pace, free_at: None }
    }

    /// How long a transaction must wait that is ready at `now`.
    pub(crate) fn wait(&mut self, transaction: &Transaction, now: Instant) -> Duration {
        let (keys, bytes) = transaction.size();
        let share = |amount: u64, rate: Option<u64>| {
            let rate = rate.filter(|rate| *rate > 0);
            rate.map_or(Duration::ZERO, |rate| Duration::from_millis(amount.saturating_mul(1000) / rate))
        };
        let begin = self.free_at.map_or(now, |free| free.max(now));
        self.free_at = Some(begin + share(keys, self.pace.keys).max(share(bytes, self.pace.bytes)));
        begin.duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::transaction::{Lease, Node};

    fn puts(keys: usize) -> Transaction {
        let put = |number| Node::Put { key: vec![number], value: vec![0; 9], lease: Lease::None };
        let puts = (0..u8::try_from(keys).unwrap()).map(put).collect();
        let nested = Transaction { then: puts, ..Transaction::default() };
        Transaction { then: vec![Node::Nested(nested)], ..Transaction::default() }
    }

    #[test]
    fn earlier_transactions_delay_the_next_one() {
        let now = Instant::now();
        let mut pacer = Pacer::new(Pace { keys: Some(100), bytes: None });
        assert_eq!(pacer.wait(&puts(50), now), Duration::ZERO);
        assert_eq!(pacer.wait(&puts(10), now), Duration::from_millis(500));
        assert_eq!(pacer.wait(&puts(10), now + Duration::from_secs(9)), Duration::ZERO);
        let mut bytes = Pacer::new(Pace { keys: Some(1_000_000), bytes: Some(100) });
        assert_eq!(bytes.wait(&puts(20), now), Duration::ZERO);
        assert_eq!(bytes.wait(&puts(1), now), Duration::from_secs(2), "the tighter limit counts");
    }

    #[test]
    fn without_a_limit_nothing_waits() {
        let now = Instant::now();
        let mut pacer = Pacer::new(Pace::default());
        for _ in 0..3 {
            assert_eq!(pacer.wait(&puts(200), now), Duration::ZERO);
        }
    }
}
