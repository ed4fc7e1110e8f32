//! Edits of the spec that all are taken back in the end, also while earlier ones are under way.

use quorate_plan::invariants::checked_plan;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::search::search;
use super::story::{Act, CLASSES, LEVELS, MEMORY, VERSIONS, acts, run_story};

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

/// Every move fails for lack of a volume, and a Pod that is deleted does not return to its cordoned node.
#[test]
fn with_surge_no_member_on_a_cordoned_node_is_restarted() {
    let cordon = "quota PersistentVolumeClaim; cordon n1; cordon n2; cordon n3";
    for cause in [
        format!("{cordon}; restart main-1"),
        format!("{cordon}; log-level Debug"),
        format!("{cordon}; log-level Debug; asleep"),
        format!("{cordon}; ill slow main-1"),
        format!("data 1400 500; {cordon}; hours 2"),
    ] {
        // An operator that cannot read volumes does not know that the Pod is bound to its node.
        let restarts = |surge: &str| {
            let story = format!(
                "create 3 3.6; settle; set repair {{}}; revoke get PersistentVolume; {surge}; {cause}; work 30; hours 1; work 60"
            );
            let acts = acts(&story);
            let report = run_story(&acts, checked_plan);
            assert_eq!(report.violation, None, "{story}");
            (0..3).any(|serial| report.journal.concat().contains(&format!("Pod main-{serial} was deleted")))
        };
        assert_eq!([restarts("no-surge"), restarts("surge")], [true, false], "{cause}");
    }
}

#[test]
fn the_successor_of_a_member_that_is_not_restarted_gets_no_spec_that_has_failed() {
    super::guests::run(
        "create 1 3.6; settle; put; surge; cordon n1; bad-flag; work 60; hours 1; work 60; hours 1; work 60; \
         expect conditions RollOutStopped; expect voters 1; uncordon n1; good-flags; settle",
    );
}

#[test]
fn hibernation_waits_for_the_move_of_a_member_that_lacks_an_edit() {
    for remedy in ["permit", "uncordon n1"] {
        super::guests::run(&format!(
            "create 3 3.6; settle; put; surge; quota PersistentVolumeClaim; cordon n1; log-level Debug; asleep; work 60; hours 1; \
             work 60; expect in-service main-0 main-1 main-2; {remedy}; hours 1; work 60; hours 1; work 120; \
             expect Paused Hibernated; expect pods ; awake; settle"
        ));
    }
}

#[test]
fn a_member_that_waits_for_another_node_holds_up_no_resize() {
    super::guests::run(
        r#"create 3 3.6; settle; surge; quota PersistentVolumeClaim; cordon n1; restart main-0; work 60; hours 1; work 30; set resources {"requests": {"memory": "1Gi"}}; work 30; expect events PATCH Pod main-1/resize; expect events PATCH Pod main-2/resize; expect stops 0"#,
    );
}
