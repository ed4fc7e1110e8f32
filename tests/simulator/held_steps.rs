//! Seeded runs in which each step of a change is held while something else happens. The other searches hold a random request, which
//! is seldom a step.

use quorate_plan::invariants::checked_plan;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::search::{first_seed, search};
use super::story::{Act, acts};

/// A change, and what reverts it.
const CHANGES: [(&str, &str); 9] = [
    ("replicas 1", "replicas 3"),
    ("replicas 5", "replicas 3"),
    ("log-level Debug", "log-level Info"),
    ("surge; log-level Debug", "log-level Info"),
    ("version 3.5", "version 3.6"),
    ("asleep", "awake"),
    ("replace main-1 RemoveFirst Keep", "take-back"),
    ("replace main-0 AddFirst New", "take-back"),
    ("stop main-1; work 10", "continue main-1"),
];

pub(crate) fn story(seed: u64) -> Vec<Act> {
    let random = &mut StdRng::seed_from_u64(seed);
    let (change, revert) = CHANGES.choose(random).unwrap();
    let mut lines = format!("create {} 3.6; settle; put; {change}; ", [1, 3, 3, 5].choose(random).unwrap());
    for _ in 0..random.random_range(2..8) {
        lines += "hold-step A; ";
        for _ in 0..random.random_range(0..4) {
            let member = random.random_range(0..4);
            lines += &match random.random_range(0..10) {
                0 => format!("{revert}; "),
                1 | 2 => format!("kill main-{member}; "),
                3 => format!("evict main-{member}; "),
                4 => "put; ".to_owned(),
                5 | 6 => "pass B; ".to_owned(),
                _ => "wait 2000ms; ".to_owned(),
            };
        }
        lines += "go-on A; ";
    }
    acts(&(lines + "settle"))
}

#[test]
fn no_held_step_breaks_an_invariant() {
    let seeds = first_seed()..first_seed() + quick_or_thorough(40, 600);
    search(seeds, story, checked_plan, || false).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn a_member_that_may_still_vote_keeps_its_pod_if_another_one_has_failed_meanwhile() {
    // In the second case the member answers again, but fails its read during the election. The former leader is then repaired.
    for (meanwhile, stops) in [("wipe main-2", 0), ("wipe main-0; wait 200ms; see main-1", 1)] {
        super::guests::run(&format!(
            "create 3 3.6; settle; delete-pod main-2; sever main-1; replace main-1 RemoveFirst Auto; wait 1000ms; \
             pass A; wait 4000ms; pass A held before request 35; {meanwhile}; work 2; \
             expect events held before: survey; expect stops {stops}"
        ));
    }
}
