//! Runs stories on clusters of their own. The user builds a [`Plan`], and root carries it out.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::checkpoint::Checkpoint;
use crate::demo::{self, Place};
use crate::kubernetes::Kubernetes;
use crate::lifecycle::{self, Blueprint};
use crate::programs::{Extent, checkout};
use crate::rights::Rights;
use crate::root::Root;
use crate::selection::Selection;
use crate::session::{self, Job};
use crate::state::{Cluster, Kind};
use crate::tally::{Beginning, Tally};
use crate::{control_plane, images, process, workspace};

/// One node more than most clusters have members: if a node dies, its member can move to another.
const NODES: u8 = 4;

/// How many stories run on a cluster at the same time. On busy processors every story takes longer, and so does the load
/// that it puts on its members: on two cores, eleven stories took 348 s four at a time, and 223 s two at a time.
pub(crate) const AT_ONCE: u8 = 2;
/// With `--cloud` stories mostly wait for volumes and DNS, so more of them run at the same time.
const AT_ONCE_IN_A_CLOUD: u8 = 7;

fn at_once(kind: Kind) -> u8 {
    if kind.cloud { AT_ONCE_IN_A_CLOUD } else { AT_ONCE }
}

/// Everything that root needs to run stories.
#[derive(Serialize, Deserialize)]
pub(crate) struct Plan {
    /// The program with the stories.
    pub(crate) program: PathBuf,
    /// Quorate's command line.
    pub(crate) quorate: PathBuf,
    /// Quorate's image, and those that only these stories need.
    pub(crate) images: Vec<PathBuf>,
    /// They run at the same time.
    pub(crate) stages: Vec<Stage>,
    /// These run after all stages, on the cluster of the last one.
    pub(crate) last_stories: Selection,
    /// A second cluster for the stories, as another site.
    pub(crate) other_site: Option<Blueprint>,
    /// Further arguments for the test harness.
    pub(crate) arguments: Vec<String>,
    pub(crate) variables: Vec<(String, String)>,
    /// The time limit for the stories.
    pub(crate) deadline: Duration,
    /// Whether the operator must have used each of its permissions in the end.
    pub(crate) permissions: bool,
    /// Whether the steps of the demo follow, on the last cluster.
    pub(crate) demo: bool,
    /// Whether the clusters stay after a failure.
    pub(crate) keep: bool,
    /// The file of a [`Checkpoint`], which the user has created.
    pub(crate) checkpoint: Option<PathBuf>,
}

/// A cluster and its stories.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stage {
    blueprint: Blueprint,
    /// The name of the step.
    step: String,
    stories: Selection,
    /// How many of them run at the same time.
    at_once: u8,
}

impl Stage {
    /// Builds what a cluster for stories needs. Its name is unique, so that several runs do not disturb each other.
    pub(crate) fn cluster(name: &str, kind: Kind, extent: Extent) -> Result<Blueprint> {
        Blueprint::build(&format!("{name}-{}", std::process::id()), Kind { nodes: NODES, ..kind }, extent)
    }

    pub(crate) fn new(step: &str, blueprint: Blueprint, stories: Selection) -> Result<Self> {
        ensure!(!stories.names().is_empty(), "the filters leave no test");
        Ok(Self { at_once: at_once(blueprint.kind), blueprint, step: step.to_owned(), stories })
    }

    pub(crate) fn one_at_a_time(self) -> Self {
        Self { at_once: 1, ..self }
    }
}

impl Plan {
    /// Builds the stories and Quorate's image, for a plan that has no stages yet.
    pub(crate) fn build(keep: bool, deadline: Duration) -> Result<Self> {
        let (program, built) = (workspace::stories()?, workspace::build()?);
        Ok(Self {
            program,
            images: vec![images::quorate(&built)?],
            quorate: built.quorate,
            stages: Vec::new(),
            last_stories: Selection::default(),
            other_site: None,
            arguments: Vec::new(),
            variables: Vec::new(),
            deadline,
            permissions: false,
            demo: false,
            keep,
            checkpoint: None,
        })
    }

    /// A plan for long stories, each of which needs the whole machine.
    pub(crate) fn one_at_a_time(
        name: &str,
        filters: &[&str],
        keep: bool,
        deadline: Duration,
    ) -> Result<Self> {
        let plan = Self::build(keep, deadline)?;
        let stories = Selection::list(&plan.program)?.only(filters)?;
        let kind = Kind { kubernetes: Kubernetes::Built, ..Kind::default() };
        let stage = Stage::new(&filters.join(" "), Stage::cluster(name, kind, Extent::Tests)?, stories)?;
        Ok(Self { stages: vec![stage.one_at_a_time()], ..plan })
    }

    /// Starts the clusters, runs the stories and removes the clusters, as root.
    pub(crate) fn run(&self, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
        let blueprints = self.stages.iter().map(|stage| &stage.blueprint).chain(&self.other_site);
        let names: Vec<&str> = blueprints.map(|blueprint| blueprint.name.as_str()).collect();
        cleaning_up(&names, self.keep, tally, |tally| {
            self.other_site.as_ref().map(|other| self.up(other, tally)).transpose()?;
            let clusters: Vec<Cluster> =
                self.stages.iter().map(|stage| self.up(&stage.blueprint, tally)).collect::<Result<_>>()?;
            let checkpoint = self.run_remaining_stories(&clusters, stop, tally)?;
            if self.permissions {
                all_permissions_are_used(&checkpoint.rights, tally)?;
            }
            if let Some(cluster) = clusters.last().filter(|_| self.demo) {
                tally.check("demo, warm", || demo::show(&Place::built_in(cluster, self.quorate.clone())));
            }
            Ok(())
        })
    }

    /// Runs the stories that the checkpoint lacks, and adds those that pass, also if the run is stopped.
    fn run_remaining_stories(
        &self,
        clusters: &[Cluster],
        stop: &AtomicBool,
        tally: &mut Tally,
    ) -> Result<Checkpoint> {
        let mut checkpoint = self.checkpoint.as_deref().map_or_default(Checkpoint::load);
        if !checkpoint.passed.is_empty() {
            let count = u64::try_from(checkpoint.passed.len())?;
            println!("{count} stories have passed before, on the same content");
            tally.count("stories (before)", checkpoint.time, (count, 0));
        }
        let mut steps = Vec::new();
        for (stage, cluster) in self.stages.iter().zip(clusters) {
            let remaining = stage.stories.without(&checkpoint.passed);
            if !remaining.names().is_empty() {
                steps.push((stage.step.as_str(), cluster, stage.at_once, remaining.arguments()?));
            }
        }
        let mut outcome = self.stories(&steps, stop, tally);
        let remaining = self.last_stories.without(&checkpoint.passed);
        if let Some(cluster) = clusters.last()
            && outcome.is_ok()
            && !remaining.names().is_empty()
        {
            let step = ("stories that need the whole machine", cluster, 1, remaining.arguments()?);
            outcome = self.stories(std::slice::from_ref(&step), stop, tally);
            steps.push(step);
        }
        checkpoint.passed.extend(tally.successes.iter().cloned());
        if self.permissions {
            for (_, cluster, ..) in steps {
                outcome = outcome.and(checkpoint.rights.note(cluster));
            }
        }
        if let Some(file) = &self.checkpoint {
            checkpoint.save(file)?;
        }
        outcome.map(|()| checkpoint)
    }

    /// Runs stories on a cluster that is up and stays, as root.
    pub(crate) fn run_on(&self, name: &str, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
        let cluster = Cluster::existing(name)?;
        lifecycle::load(&cluster, &self.images)?;
        // The image keeps its tag, so an operator from earlier stories would go on running the former build.
        control_plane::kubectl(&cluster, &["--namespace=quorate-system", "delete", "pods", "--all"])?;
        self.stories(&[("stories", &cluster, at_once(cluster.kind), Vec::new())], stop, tally)
    }

    fn up(&self, blueprint: &Blueprint, tally: &mut Tally) -> Result<Cluster> {
        let begun = Beginning::now();
        let cluster = lifecycle::up(blueprint)?;
        lifecycle::load(&cluster, &self.images)?;
        let Kind { nodes, strict_owners, kubernetes, ipv6, .. } = cluster.kind;
        let rules = if strict_owners { "strict " } else { "" };
        let family = if ipv6 { " with IPv6 only" } else { "" };
        tally.done(&format!("a {rules}Kubernetes {kubernetes} of {nodes} nodes{family}"), &begun, (1, 0));
        Ok(cluster)
    }

    /// Runs steps at the same time. Each has a name, a cluster, the number of stories at a time, and the arguments that
    /// select its stories.
    fn stories(
        &self,
        steps: &[(&str, &Cluster, u8, Vec<String>)],
        stop: &AtomicBool,
        tally: &mut Tally,
    ) -> Result<()> {
        process::check_not_stopped()?;
        let (tool, path) = (Root::obtain()?.tool, std::env::var("PATH").unwrap_or_default());
        let mut commands = Vec::new();
        for (step, cluster, at_once, stories) in steps {
            let (programs, etcd) = (cluster.programs.display(), cluster.program("etcd-3.6"));
            let mut command = command(&self.program)?;
            command
                .arg(format!("--test-threads={at_once}"))
                .args(&self.arguments)
                .args(stories)
                .envs(self.variables.iter().cloned())
                .env("QUORATE_BIN", &cluster.programs)
                .env("KUBECONFIG", cluster.kubeconfig())
                .env("QUORATE_CLUSTER", &cluster.name)
                .env("QUORATE_CLOUD", if cluster.kind.cloud { "1" } else { "0" })
                .env("QUORATE_CLUSTER_TOOL", &tool)
                .env("PATH", format!("{programs}:{}:{path}", etcd.display()));
            if let Some(other) = &self.other_site {
                let kubeconfig = Cluster::existing(&other.name)?.kubeconfig();
                command.env("QUORATE_OTHER_CLUSTER", &other.name).env("QUORATE_OTHER_KUBECONFIG", kubeconfig);
            }
            commands.push((*step, command));
        }
        tally.steps_at_once(self.deadline, stop, &mut commands)
    }
}

/// `cargo cluster stories`
pub(crate) fn on_running(name: &str, filters: &[String]) -> Result<()> {
    Cluster::existing(name)?;
    let (root, stop) = (Root::obtain()?, process::stop_flag()?);
    let mut plan = Plan::build(false, Duration::from_hours(3))?;
    plan.arguments = Selection::list(&plan.program)?.only(filters)?.arguments()?;
    let mut tally = Tally::new();
    let outcome = session::checks(&root, &Job::StoriesOn { name: name.to_owned(), plan }, &stop, &mut tally);
    tally.ended(outcome);
    tally.report()
}

/// The program with the stories, in the directory and with the variable that `cargo test` would give it.
pub(crate) fn command(program: &Path) -> Result<Command> {
    let mut command = Command::new(program);
    command.current_dir(checkout()?).env("CARGO_MANIFEST_DIR", checkout()?);
    command.arg("--show-output");
    Ok(command)
}

/// Does some work that starts clusters with these names, removes the clusters, and checks that nothing is left of them.
pub(crate) fn cleaning_up(
    names: &[&str],
    keep: bool,
    tally: &mut Tally,
    work: impl FnOnce(&mut Tally) -> Result<()>,
) -> Result<()> {
    let before = lifecycle::traces();
    let outcome = work(tally);
    if keep && (outcome.is_err() || tally.has_failed()) {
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

/// After all stories the operator must have used each of its permissions.
fn all_permissions_are_used(permissions: &Rights, tally: &mut Tally) -> Result<()> {
    let begun = Beginning::now();
    let (given, unused) = permissions.unused();
    if given == 0 || !unused.is_empty() {
        println!(
            "`cargo verify --full --part thorough-stories` repeats all stories, also those that have passed"
        );
    }
    ensure!(given > 0, "the operator's roles could not be read after the stories");
    for permission in &unused {
        tally.failed(format!("the permission {permission} is never used"));
    }
    tally.measured.push(format!("{given} permissions of the operator, {} of them never used", unused.len()));
    let used = u64::from(given > unused.len());
    tally.done("permissions are used", &begun, (used, u64::try_from(unused.len())?));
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
