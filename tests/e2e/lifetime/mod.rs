//! The lifetime test: one cluster, one store, and a seeded sequence of what users do over years, each through its public interface.
//! After every step the cluster and the store are held against the journal of a client (`checks`). A new capability adds its steps.
//!
//! `QUORATE_LIFETIME="3.6 restore-time:7 auth:1"` runs one sequence, as a failure prints it. `QUORATE_LIFETIME_SEQUENCES` runs so many
//! new ones, and shortens the first that fails.

mod checks;
mod journal;
mod steps;
mod store;

use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use quorate_support::size::MINORS;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use steps::{Life, STEPS};

use crate::support::{full, measured, runtime, story};

/// Steps in a random sequence.
const LENGTH: usize = 12;
/// Sequences that run at the same time, since they mostly wait.
const TOGETHER: usize = 3;

/// Sequences that have shown a fault.
const SECOND_RESTORE: &str =
    "3.6 auth:1 user:1 restore-revision:1 restore-revision:2 encrypt:1 restore-latest:1";
const KEPT: [&str; 7] = [
    "3.5 restore-latest:1 orphan:1 restore-latest:2 adopt:1 restore-latest:3",
    "3.6 auth:1 user:1 handover:1 user:2 restore-revision:1 handover:2",
    "3.6 auth:1 scale:1 orphan:1 defragment:1 restore-latest:1 damage:2 adopt:1 restart:1",
    "3.6 second-schedule:1 edit-schedule:1 restore-file:1 recreate:1 restore-time:1 hibernate:1 pause:1 restore-keys:1",
    "3.5 minor:1 restore-revision:1 compact:1 backup-now:1 auth:1 restore-upload:1 auth:2 restore-time:2",
    "3.7 scale:1 replace:1 damage:1 recover:1 restore-revision:3 restore-backup:1",
    "3.6 restore-backup:187 restore-keys:968",
];

/// Runs a minor version and steps, each with its own seed, so that one can be left out without changing the others.
async fn run(sequence: &str) {
    let (minor, steps) = sequence.split_once(' ').unwrap_or((sequence, ""));
    story("lifetime", async |story| {
        let mut life = Life::begin(story, minor).await;
        for step in steps.split_whitespace() {
            let (begun, (name, seed)) = (Instant::now(), step.split_once(':').unwrap());
            println!("{step} of {sequence}");
            let random = &mut StdRng::seed_from_u64(seed.parse().unwrap());
            life.write(random).await;
            let watched = life.journal.head();
            life.step(name, random).await;
            life.check(watched, random).await;
            println!("{step} took {:.0} s", begun.elapsed().as_secs_f64());
        }
    })
    .await;
}

/// Steps block while they run commands, so each sequence has its own thread. A panic prints the name of that.
fn fails(sequence: &str) -> bool {
    let thread = thread::Builder::new().name(sequence.to_owned());
    thread::scope(|scope| {
        thread.spawn_scoped(scope, || runtime().block_on(run(sequence))).unwrap().join().is_err()
    })
}

/// Runs them all, and returns those that fail.
fn failing(sequences: Vec<String>) -> Vec<String> {
    let (waiting, failed) = (Mutex::new(sequences.into_iter()), Mutex::new(Vec::new()));
    let next = || waiting.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..TOGETHER {
            scope.spawn(|| {
                for sequence in std::iter::from_fn(next).filter(|sequence| fails(sequence)) {
                    failed.lock().unwrap().push(sequence);
                }
            });
        }
    });
    failed.into_inner().unwrap()
}

/// Leaves out each step without which the sequence still fails.
fn shortened(sequence: &str) -> String {
    let mut words: Vec<&str> = sequence.split(' ').collect();
    for at in (1..words.len()).rev() {
        let mut shorter = words.clone();
        shorter.remove(at);
        if fails(&shorter.join(" ")) {
            words = shorter;
        }
    }
    words.join(" ")
}

#[tokio::test]
async fn a_second_restore_is_as_right_as_the_first() {
    run(SECOND_RESTORE).await;
}

#[tokio::test]
async fn a_ready_schedule_can_be_restored_whatever_happens_to_its_store() {
    run("3.6 undo:1 move-store:1 encrypt:1 lose-secret:1 hibernate:1 correct-schedule:1 restore-latest:1 undo:2").await;
}

#[test]
fn every_step_is_right_after_others() {
    let failed = failing(KEPT.map(str::to_owned).to_vec());
    assert!(failed.is_empty(), "these sequences fail: {failed:#?}");
}

#[test]
fn no_sequence_breaks_a_promise() {
    if let Ok(sequence) = std::env::var("QUORATE_LIFETIME") {
        return assert!(!fails(&sequence));
    }
    let count = std::env::var("QUORATE_LIFETIME_SEQUENCES").ok().map(|count| count.parse::<usize>().unwrap());
    let is_search = count.is_some() || full();
    let mut random = if is_search { rand::make_rng() } else { StdRng::seed_from_u64(39) };
    let count = count.unwrap_or(if full() { 30 } else { 1 });
    let sequence = |minor| {
        let step =
            |_| format!("{}:{}", STEPS[random.random_range(0..STEPS.len())], random.random_range(0..1000));
        format!("{minor} {}", (0..LENGTH).map(step).collect::<Vec<_>>().join(" "))
    };
    let failed = failing(MINORS.into_iter().cycle().take(count).map(sequence).collect());
    if let Some(first) = failed.first() {
        println!("these sequences fail: {failed:#?}");
        let sequence = if is_search { shortened(first) } else { first.clone() };
        panic!("QUORATE_LIFETIME=\"{sequence}\" fails");
    }
    measured(&format!("{count} sequences of {LENGTH} steps in the life of a cluster, 0 violations"));
}
