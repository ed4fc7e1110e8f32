//! A network on which large transactions are late.

use quorate_mirror::config::Config;
use quorate_mirror::engine::machine::Mode;

use super::{Bug, Pair, WARM_UP, calm_round, etcd, judge};

/// Bytes of the largest transaction that is in time.
const MAX_TIMELY_BYTES: u64 = 50_000;
const KEYS: usize = 16;

/// Late transactions arrive before their withdrawal, after it, or never. The checker sees each of them.
#[test]
fn late_transactions_are_halved_and_may_still_arrive() {
    for (seed, arrives) in (0..).zip([0.0, 0.2, 0.5, 1.0]) {
        let mut pair = Pair::new(seed, Config::whole(), Bug::None);
        pair.max_timely_bytes = Some(MAX_TIMELY_BYTES);
        let fill = |pair: &mut Pair, letter: &str| {
            for key in 0..KEYS {
                pair.write(vec![(format!("/k{key}"), Some(letter.repeat(20_000)), 0)]);
            }
        };
        // A scan, and then a stream.
        for letter in ["a", "b"] {
            fill(&mut pair, letter);
            if pair.agents.is_empty() {
                pair.start(Mode::Follow, None);
            }
            for _ in 0..WARM_UP {
                // The source is faster than the target, so that changes pile up.
                for _ in 0..KEYS {
                    pair.serve_watch(0);
                    pair.hear(0);
                }
                pair.advance(0, false);
                if pair.chance(arrives) {
                    pair.deliver_late();
                }
            }
            (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
            assert_eq!((&pair.violation, &pair.agents[0].over), (&None, &None), "seed {seed}");
            for key in 0..KEYS {
                let stored = pair.target.stored(format!("/k{key}").as_bytes());
                assert!(
                    stored.is_some_and(|stored| stored.value.starts_with(letter.as_bytes())),
                    "seed {seed}: {key}"
                );
            }
        }
        let late = pair.journal.iter().filter(|line| *line == "given up").count();
        assert!(late > 1, "seed {seed}: {late} were late");
    }
}

/// A repair ends at the position at which it began, so its checkpoint is nearly that of its withdrawal.
#[test]
fn a_withdrawal_whose_answer_is_lost_is_not_taken_for_the_repair() {
    for seed in 0..100 {
        let mut pair = Pair::new(seed, Config::whole(), Bug::None);
        pair.max_timely_bytes = Some(MAX_TIMELY_BYTES);
        pair.repair = true;
        let keys = ["/a", "/b", "/c"];
        for key in keys {
            pair.write(vec![(key.to_owned(), Some("x".repeat(20_000)), 0)]);
        }
        pair.start(Mode::Follow, None);
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
        // Large transactions are tried again.
        pair.crash(0);
        pair.drop_abandoned();
        pair.start(Mode::Follow, None);
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));

        pair.meddled.extend(keys.map(Vec::from));
        pair.target.write(keys.map(|key| etcd::Change { key: key.into(), value: None, lease: 0 }).into());
        pair.write(vec![("/d".to_owned(), Some("1".to_owned()), 0)]);
        for round in 0..3 * WARM_UP {
            pair.advance(0, true);
            pair.advance(0, true);
            calm_round(&mut pair, round);
        }
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
        assert_eq!((judge::end(&mut pair), pair.violation), (Ok(()), None), "seed {seed}");
    }
}
