//! Edits of the spec that all are taken back in the end, also while earlier ones are under way.

use quorate_plan::invariants::checked_plan;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::search::search;
use super::story::{Act, CLASSES, LEVELS, MEMORY, VERSIONS};

/// One sequence in so many uses certificates, since that takes four times as long.
const TLS: u64 = 10;
/// In one of so many sequences volumes and quota grow.
const QUOTA: u64 = 3;

/// Edits with pauses of up to half a minute, in which the operator works, and then the spec as it was.
fn sequence(seed: u64) -> Vec<Act> {
    let random = &mut StdRng::seed_from_u64(seed);
    let (replicas, version) = (*[1, 3, 3, 5].choose(random).unwrap(), *VERSIONS.choose(random).unwrap());
    let mut acts = vec![Act::Create(replicas, version, seed.is_multiple_of(TLS)), Act::Settle];
    for _ in 0..random.random_range(2..8) {
        acts.push(any_edit(random));
        acts.extend(pause(random, 30));
    }
    if seed.is_multiple_of(QUOTA) {
        // The CRD accepts this quota only with the larger volumes, and they cannot shrink again.
        let at = StdRng::seed_from_u64(!seed).random_range(2..acts.len());
        acts.splice(at..at, [Act::Size("16Gi"), Act::Quota("10Gi")]);
        acts.push(Act::Quota("2Gi"));
    }
    // While a cluster sleeps, the CRD refuses another version.
    acts.push(Act::Asleep(false));
    let mut back = [
        Act::Replicas(replicas),
        Act::Version(version),
        Act::LogLevel("Info"),
        Act::Memory("256Mi"),
        Act::NoImage(false),
        Act::BadFlag(false),
        Act::Pool("any"),
        Act::Surge(false),
        Act::Class("standard"),
    ];
    back.shuffle(random);
    for edit in back {
        acts.push(edit);
        acts.extend(pause(random, 5));
    }
    acts.push(Act::Settle);
    let levels = vec!["info"; replicas].join(" ");
    for (what, value) in [("summary", "Healthy"), ("voters", &replicas.to_string()), ("log-levels", &levels)]
    {
        acts.push(Act::Expect(what.to_owned(), value.to_owned()));
    }
    acts
}

fn any_edit(random: &mut StdRng) -> Act {
    match random.random_range(0..10) {
        0 | 1 => Act::Replicas(*[1, 3, 5].choose(random).unwrap()),
        2 => Act::Version(VERSIONS.choose(random).unwrap()),
        3 => Act::LogLevel(LEVELS.choose(random).unwrap()),
        4 => Act::Memory(MEMORY.choose(random).unwrap()),
        5 => Act::NoImage(true),
        6 => Act::BadFlag(true),
        7 => Act::Class(CLASSES.choose(random).unwrap()),
        8 => Act::Pool(["none", "old", "new"].choose(random).unwrap()),
        _ => Act::Asleep(random.random_bool(0.5)),
    }
}

/// The operator works for some seconds, or is killed first; clients write.
fn pause(random: &mut StdRng, longest: u64) -> Vec<Act> {
    let mut acts = vec![Act::Work(random.random_range(0..=longest)), Act::Put];
    if random.random_bool(0.2) {
        acts.insert(0, Act::KillOperator(0));
    }
    acts
}

#[test]
fn every_sequence_of_edits_that_is_taken_back_ends_as_it_began() {
    let sequences = quick_or_thorough(12, 200);
    let totals =
        search(0..sequences, sequence, checked_plan, || false).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(totals, sequences);
}
