//! `cargo explore`: searches the simulated clusters and mirrors for broken invariants, with new seeds.

use std::time::Duration;

use anyhow::Result;

use crate::tally::Tally;
use crate::{process, workspace};

/// The test target and the filter of each search.
const SEARCHES: [(&str, &str); 7] = [
    ("simulator", "search::no_schedule"),
    ("simulator", "contents::no_schedule"),
    ("simulator", "guests::no_handover"),
    ("simulator", "illness::no_schedule"),
    ("simulator", "users::runs::no_seeded_run"),
    ("mirror_simulator", "no_history"),
    ("mirror_simulator", "sites::no_history"),
];
/// The time that a search may need beyond its own limit, to shrink what it has found.
const BESIDES: Duration = Duration::from_mins(30);

/// Runs the searches at the same time. They read their time limit from the environment.
pub(crate) fn run(minutes: u64) -> Result<()> {
    let mut steps = Vec::new();
    for (target, filter) in SEARCHES {
        let mut command = workspace::test(Some(target))?;
        command.arg("--show-output");
        command.args(workspace::list(target)?.only(&[filter])?.arguments()?);
        command.env("QUORATE_EXPLORE_MINUTES", minutes.to_string()).env("QUORATE_THOROUGH", "1");
        steps.push((filter, command));
    }
    let deadline = Duration::from_secs(minutes.saturating_mul(60)).saturating_add(BESIDES);
    let mut tally = Tally::new();
    let outcome = tally.steps_at_once(deadline, &*process::stop_flag()?, &mut steps);
    tally.ended(outcome);
    // The report ends with the search and the seed of each failure. Seeds are random, so a lost one does not come back.
    tally.report()
}
