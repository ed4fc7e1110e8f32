//! `cargo verify`: all checks, the cheapest first, and in the end the stories on two separate clusters.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Result;

use crate::images::{Beside, Built};
use crate::kubernetes::Kubernetes;
use crate::programs::Extent;
use crate::rights::Rights;
use crate::state::{Cluster, Kind};
use crate::tally::{Beginning, Tally};
use crate::{demo, full, images, kind, lifecycle, network, process, programs, setup, target};

/// Options of `cargo verify`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Keep the cluster, to look at it after a failure.
    #[arg(long)]
    keep: bool,
    /// Then run what takes hours, too. What has passed before with the same content does not run again.
    #[arg(long)]
    full: bool,
    /// With --full: run only the part with this name, even if it has passed before.
    #[arg(long, requires = "full")]
    pub(crate) part: Option<String>,
}

/// The time limit for one step.
const DEADLINE: Duration = Duration::from_hours(1);

/// How many stories may run at the same time. They see to it themselves that the processors are not too busy for that
/// (`Turn` in tests/e2e/support.rs).
const THREADS: u8 = 6;

/// Stories for a cluster that requires more rights, as OpenShift does: those that disturb the whole Kubernetes cluster,
/// and those about how Quorate is installed, starts and heals. That cluster has the older Kubernetes and only IPv6,
/// too. Many of them run alone and wait most of the time.
const STRICT: [&str; 11] = [
    "alone::",
    "alone_chart::",
    "backup::",
    "bootstrap::",
    "heal::",
    "install::",
    "lost_quorum::",
    "many::",
    "nodes::",
    "quiet::",
    "sizes::",
];

/// This test uses all processors for minutes, so it runs beside the others, which leave some of them idle.
const SEARCH: &str = "world::search::no_schedule_breaks_an_invariant";

pub(crate) struct Setting {
    /// Becomes true when the user stops the run.
    pub(crate) stop: Arc<AtomicBool>,
    /// The path of this program.
    tool: PathBuf,
}

/// Runs everything. After a failed step the later ones still run, unless they need it.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut tally = Tally::new();
    let setting = Setting::prepare(&mut tally)?;
    if options.full {
        return full::run(options, &setting);
    }
    short_form(options, &setting, &mut tally)?;
    tally.report()
}

/// All checks except for the long ones.
pub(crate) fn short_form(options: &Options, setting: &Setting, tally: &mut Tally) -> Result<()> {
    let stop = &setting.stop;
    // With empty caches both wait for downloads, and at times use one processor only.
    tally.at_once(|tally| compile(stop, tally), build_programs)?;
    // The output includes what the tests have measured. Most tests wait for real processes, so there can be more of
    // them than processors.
    let tests =
        ["test", "--locked", "--workspace", "--", "--show-output", "--test-threads", "8", "--skip", SEARCH];
    let mut search = Command::new("nice");
    search.args(["-n", "19"]).arg(images::tests()?).args(["--show-output", SEARCH]);
    let (built, mut tests) = (images::build(Beside::Stories)?, with_programs(&tests)?);
    let steps = [("tests", tests.env("QUORATE_GUARD", &built.guard)), ("search, beside them", &mut search)];
    tally.steps_at_once(DEADLINE, stop, steps)?;
    if tally.sums().1 > 0 { Ok(()) } else { on_two_clusters(options, setting, built, tally) }
}

fn compile(stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    let mut cargo =
        |name: &str, words: &[&str]| tally.step(name, DEADLINE, stop, process::cargo().args(words));
    cargo("format", &["fmt", "--all", "--check"])?;
    cargo("lints", &["clippy", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"])?;
    // `--all-targets` does not include the stories, because otherwise `cargo test` would run them without a cluster.
    let stories = ["clippy", "--locked", "--workspace", "--test", "e2e", "--", "-D", "warnings"];
    cargo("lints of the stories", &stories)?;
    let tests = ["test", "--locked", "--workspace", "--no-run", "--lib", "--bins", "--test", "*"];
    cargo("tests and stories, compiled", &tests)
}

fn build_programs(tally: &mut Tally) -> Result<()> {
    let begun = Beginning::now();
    programs::ensure(Extent::Tests)?;
    programs::sooner()?;
    tally.done("programs of the test clusters, beside them", &begun, (1, 0));
    Ok(())
}

/// A cargo command with the programs' folder in its environment.
pub(crate) fn with_programs(words: &[&str]) -> Result<Command> {
    let mut command = process::cargo();
    command.args(words).env("QUORATE_BIN", programs::ensure(Extent::Tests)?);
    Ok(command)
}

/// The stories, on two clusters at the same time: where one waits for something, the other uses the processors.
fn on_two_clusters(options: &Options, setting: &Setting, built: Built, tally: &mut Tally) -> Result<()> {
    let name = |kind: &str| format!("verify-{kind}{}", std::process::id());
    let names = [name("strict-"), name("")];
    on_clusters(&names.each_ref().map(String::as_str), options, tally, |tally| {
        let [strict, usual] = [up(&names[0], true, &built, tally)?, up(&names[1], false, &built, tally)?];
        let [mut some, mut others] = [&strict, &usual].map(|cluster| setting.stories(cluster, THREADS));
        some.args(STRICT);
        others.args(STRICT.into_iter().chain([full::BUCKETS]).flat_map(|name| ["--skip", name]));
        let steps =
            [("stories on the strict one", &mut some), ("all other stories, beside them", &mut others)];
        tally.steps_at_once(DEADLINE, &setting.stop, steps)?;
        let mut rights = Rights::default();
        rights.note(&strict)?;
        rights.note(&usual)?;
        all_rights_are_used(&rights, tally)?;
        let begun = Beginning::now();
        let shown = demo::show(&usual, built);
        let counts = if shown.is_ok() { (1, 0) } else { (0, 1) };
        if let Err(error) = shown {
            tally.failed(format!("demo: {error:#}"));
        }
        tally.done("demo, warm", &begun, counts);
        Ok(())
    })
}

impl Options {
    /// The options for commands other than `cargo verify`.
    pub(crate) fn keeping(keep: bool) -> Self {
        Self { keep, full: false, part: None }
    }
}

impl Setting {
    pub(crate) fn prepare(tally: &mut Tally) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
            signal_hook::flag::register(signal, stop.clone())?;
        }
        // Read now, because the build of the tests may replace this program's file.
        let tool = std::env::current_exe()?;
        let begun = Beginning::now();
        setup::ensure()?;
        tally.done("set-up", &begun, (1, 0));
        Ok(Self { stop, tool })
    }

    /// A command with this program, in an environment in which it finds kind.
    pub(crate) fn tool(&self) -> Result<Command> {
        let mut command = Command::new(&self.tool);
        command.env(target::CLAIMED, "1").env("PATH", kind::path(&programs::ensure(Extent::Kind)?));
        Ok(command)
    }

    /// The command that runs the stories on this cluster.
    pub(crate) fn stories(&self, cluster: &Cluster, threads: u8) -> Command {
        let mut command = process::cargo();
        let path = std::env::var("PATH").unwrap_or_default();
        let (programs, etcd) = (cluster.programs.display(), cluster.program("etcd-3.6"));
        command
            .args(["test", "--locked", "--workspace", "--test", "e2e", "--", "--show-output"])
            .args(["--test-threads", &threads.to_string()])
            .env("QUORATE_BIN", &cluster.programs)
            .env("KUBECONFIG", cluster.kubeconfig())
            .env("QUORATE_CLUSTER", &cluster.name)
            .env("QUORATE_CLUSTER_TOOL", &self.tool)
            .env("PATH", format!("{programs}:{}:{path}", etcd.display()));
        command
    }
}

/// One node more than most clusters have members: if a node dies, its member can move to another.
const NODES: u8 = 4;

/// Does some work on a separate cluster.
pub(crate) fn on_a_cluster(
    name: &str,
    options: &Options,
    tally: &mut Tally,
    work: impl FnOnce(&Cluster, &mut Tally) -> Result<()>,
) -> Result<()> {
    on_clusters(&[name], options, tally, |tally| {
        let cluster = up(name, false, &images::build(Beside::Stories)?, tally)?;
        work(&cluster, tally)
    })
}

/// Does some work that starts clusters with these names, removes the clusters, and checks that nothing is left of them.
pub(crate) fn on_clusters(
    names: &[&str],
    options: &Options,
    tally: &mut Tally,
    work: impl FnOnce(&mut Tally) -> Result<()>,
) -> Result<()> {
    let before = lifecycle::traces();
    let outcome = work(tally);
    if options.keep && (outcome.is_err() || tally.sums().1 > 0) {
        for name in names {
            println!("kept: the cluster {name}; `cargo cluster down --name {name}` takes it away");
        }
        return outcome;
    }
    let begun = Beginning::now();
    for name in names {
        lifecycle::down(name)?;
    }
    nothing_is_left(names, &begun, &before, tally);
    outcome
}

/// `other`: with an older Kubernetes, stricter rules and only IPv6, if this machine has it.
fn up(name: &str, other: bool, built: &Built, tally: &mut Tally) -> Result<Cluster> {
    let begun = Beginning::now();
    let kubernetes = if other { programs::sooner()? } else { Kubernetes::Built };
    let ipv6 = other && network::has_ipv6();
    let kind = Kind { nodes: NODES, strict_owners: other, ipv6, kubernetes, ..Kind::default() };
    let cluster = lifecycle::up(name, kind, Extent::Tests)?;
    lifecycle::load(&cluster, built)?;
    let rules = if other { "strict " } else { "" };
    let family = if ipv6 { " with IPv6 only" } else { "" };
    tally.done(&format!("a {rules}Kubernetes {kubernetes} of {NODES} nodes{family}"), &begun, (1, 0));
    Ok(cluster)
}

/// After all stories the operator must have used each of its rights.
fn all_rights_are_used(rights: &Rights, tally: &mut Tally) -> Result<()> {
    let begun = Beginning::now();
    let (given, unused) = rights.unused();
    for right in &unused {
        tally.failed(format!("the right {right} is never used"));
    }
    tally.measured.push(format!("{given} rights of the operator, {} of them never used", unused.len()));
    let used = u64::from(given > unused.len());
    tally.done("rights are used", &begun, (used, u64::try_from(unused.len())?));
    Ok(())
}

/// After `down` the machine must have nothing that it did not have before `up`.
fn nothing_is_left(names: &[&str], begun: &Beginning, before: &BTreeSet<String>, tally: &mut Tally) {
    // Sockets and processes do not carry a cluster's name, so this check is impossible while another cluster runs. The
    // remains of the clusters in `names` do not prevent it.
    let clusters = Cluster::all().unwrap_or_default();
    if let Some(other) = clusters.iter().find(|cluster| !names.contains(&cluster.name.as_str())) {
        println!("what is left behind is not looked for: the cluster {} is up, too", other.name);
        return;
    }
    let after = lifecycle::traces();
    let left: Vec<_> = after.difference(before).collect();
    for trace in &left {
        tally.failed(format!("{trace} is left behind"));
    }
    let counts = if left.is_empty() { (1, 0) } else { (0, 1) };
    tally.done("down, nothing left behind", begun, counts);
}
