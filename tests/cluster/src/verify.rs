//! `cargo verify`: format, and the tests and stories that [`tiers`] selects. It repeats nothing of `cargo test`.

use std::fs;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::programs::{Extent, checkout};
use crate::root::Root;
use crate::selection::Selection;
use crate::session::{self, Job};
use crate::state::Kind;
use crate::stories::{Plan, Stage};
use crate::tally::{Beginning, Tally};
use crate::{full, packages, preflight, process, programs, setup, tiers, workspace};

/// Options of `cargo verify`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Keep the cluster, to look at it after a failure.
    #[arg(long)]
    keep: bool,
    /// Run everything, which takes hours. What has passed before with the same content does not run again.
    #[arg(long)]
    full: bool,
    /// With --full: run only the part with this name, even if it has passed before. `thorough` names the parts of
    /// `cargo release-check`, which run every test and story once, and goes on where it has stopped.
    #[arg(long, requires = "full")]
    part: Option<String>,
}

/// The time limit for one step.
const DEADLINE: Duration = Duration::from_hours(1);

/// For tests that mostly wait for real processes: there can be more of them than processors.
const WAITING: [&str; 2] = ["--test-threads", "8"];

pub(crate) fn run(options: &Options) -> Result<()> {
    if options.full {
        return full::run(options.part.as_deref(), options.keep);
    }
    if let Some(name) = ["QUORATE_THOROUGH", "QUORATE_FULL"]
        .into_iter()
        .find(|name| std::env::var(name).is_ok_and(|value| value == "1"))
    {
        bail!("{name} is set, but `cargo verify` has only etcd 3.6: unset it, or run `cargo verify --full`");
    }
    let (mut tally, begun) = (Tally::new(), Beginning::now());
    preflight::check_resources(&preflight::VERIFY)?;
    let root = setup::for_a_cluster()?;
    tally.done("set-up", &begun, (1, 0));
    let outcome = checks(&root, options.keep, &*process::stop_flag()?, &mut tally);
    tally.ended(outcome);
    tally.report()
}

/// After a failed step the later ones still run, unless they need it or a cluster.
fn checks(root: &Root, keep: bool, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    let cluster = || {
        Stage::cluster("verify", Kind { kubernetes: programs::sooner(), ..Kind::default() }, Extent::Verify)
    };
    let targets: Vec<&str> =
        tiers::TESTS.iter().map(|tests| tests.target).chain([workspace::STORIES]).collect();
    // With empty caches both wait for downloads, and at times use one processor only.
    let blueprint = tally.at_once(
        |tally| compile(&targets, stop, tally),
        |tally| {
            format(stop, tally)?;
            workflows(stop, tally)?;
            programs(tally, cluster)
        },
    )?;

    // All filters are checked before the first test, so that a wrong one costs no time.
    let plan = Plan::build(keep, DEADLINE)?;
    let stories = Selection::list(&plan.program)?.only(tiers::STORIES)?;
    let guard = workspace::build()?.guard;
    let mut steps = Vec::new();
    for tiers::Tests { target, only, except } in tiers::TESTS {
        let names = workspace::list(target)?.only(only)?.except(except)?.arguments()?;
        let mut command = workspace::test(Some(target))?;
        // The output includes what the tests have measured.
        command.arg("--show-output").args(WAITING).args(names);
        command.env("QUORATE_BIN", &blueprint.programs).env("QUORATE_GUARD", &guard);
        steps.push((format!("tests with real programs: {target}"), command));
    }

    for (name, mut command) in steps {
        tally.step(&name, DEADLINE, stop, &mut command)?;
    }
    if tally.has_failed() {
        println!("the stories wait until the steps before them pass");
        return Ok(());
    }
    let plan = Plan { stages: vec![Stage::new("stories", blueprint, stories)?], demo: true, ..plan };
    session::checks(root, &Job::Stories(plan), stop, tally)
}

pub(crate) fn format(stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    tally.step("format", DEADLINE, stop, process::cargo().args(["fmt", "--all", "--check"]))
}

/// Compiles the test targets with these names or patterns.
pub(crate) fn compile(targets: &[&str], stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    let (_, failed) = tally.sums();
    let mut command = process::cargo();
    command.args(["test", "--locked", "--workspace", "--no-run"]);
    command.args(targets.iter().map(|target| format!("--test={target}")));
    tally.step("tests and stories, compiled", DEADLINE, stop, &mut command)?;
    if tally.sums().1 > failed {
        bail!("the tests do not compile");
    }
    Ok(())
}

/// Builds and downloads programs, as a step.
pub(crate) fn programs<T>(tally: &mut Tally, build: impl FnOnce() -> Result<T>) -> Result<T> {
    let begun = Beginning::now();
    let built = build()?;
    tally.done("etcd and other programs, beside them", &begun, (1, 0));
    Ok(built)
}

/// Lints the workflows, on machines for which there is a package of actionlint.
pub(crate) fn workflows(stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    if let Err(error) = packages::check_machine() {
        println!("the workflows are not linted: {error:#}");
        return Ok(());
    }
    let mut actionlint = Command::new(programs::download(packages::ACTIONLINT)?.join("actionlint"));
    // It would use these two wherever they are installed, and so report other things on other machines.
    actionlint.args(["-shellcheck=", "-pyflakes="]);
    // By itself it finds the files only in a git repository, and `.ci/run` checks a copy.
    for file in fs::read_dir(checkout()?.join(".github/workflows"))? {
        actionlint.arg(file?.path());
    }
    tally.step("workflows", DEADLINE, stop, &mut actionlint)
}
