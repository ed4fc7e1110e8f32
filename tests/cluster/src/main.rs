//! A real Kubernetes without Docker, on one Linux machine, for the demo and the tests.
//!
//! The control plane runs as processes on the host. Each node is a network namespace with its own containerd, kubelet
//! and kube-proxy. Everything is built from the Go modules that `programs/` pins, but for Kubernetes 1.34.
//!
//! The reasons for some decisions:
//! - The controller manager and the scheduler start after the apiserver is ready. Before that their rights do not
//!   exist, and they would end.
//! - For machines without `CAP_SYS_RESOURCE`: containerd has `restrict_oom_score_adj`, kubelet and kube-proxy have
//!   `oomScoreAdj: 0`.
//! - For control groups of version 1: the kubelet has `failCgroupV1: false`, `cgroupDriver: cgroupfs` and one
//!   `cgroupRoot` for each node.
//! - `ip netns exec` mounts /sys again and hides the control groups; `nsenter --net=` does not.
//! - The apiserver takes a minute to stop on SIGTERM, so it gets SIGKILL.
//! - A client may set an owner even if it may not delete that owner. That is kubeadm's default, but not OpenShift's.
//!   Only on a cluster without that check can tests see whether an operator takes over foreign objects.
//! - Addresses are from 198.18.0.0/15, the range that RFC 2544 reserves for benchmarks.
//! - Links are cut with iptables and slowed down with `tc tbf`, since not every kernel has netem.

#![expect(clippy::print_stderr, clippy::print_stdout, reason = "a command-line tool tells what it does")]

mod audit;
mod certificates;
mod control_plane;
mod demo;
mod disk;
mod faults;
mod faulty;
mod full;
mod images;
mod kind;
mod kubernetes;
mod lifecycle;
mod network;
mod node;
mod packages;
mod process;
mod programs;
mod rights;
mod setup;
mod state;
mod storage;
mod tally;
mod target;
mod verify;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use images::Beside;
use programs::Extent;
use state::{Cluster, Kind};

/// A real Kubernetes without Docker, for demo and tests.
#[derive(Parser)]
#[command(name = "cargo cluster")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Args)]
struct Name {
    /// Name of the cluster; several can run at the same time.
    #[arg(long, default_value = "quorate")]
    name: String,
}

#[derive(Args)]
struct Node {
    /// Number of the node.
    node: u8,
    #[command(flatten)]
    name: Name,
}

#[derive(Subcommand)]
enum Command {
    /// Start a cluster.
    Up {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        kind: Kind,
    },
    /// Stop a cluster and remove all that belongs to it.
    Down(Name),
    /// Show the running clusters.
    Status,
    /// Install what the machine lacks, or say what to install.
    Setup,
    /// Build all programs and print their folder.
    Programs,
    /// Build the image of this checkout and load it into every node.
    Load {
        #[command(flatten)]
        name: Name,
        /// Load all images into this kind cluster instead.
        #[arg(long)]
        kind: Option<String>,
        /// Build `cargo e2e` too, with whose features the programs are then compiled: not twice.
        #[arg(long)]
        stories: bool,
    },
    /// Cut a node's power.
    KillNode(Node),
    /// Start the node again.
    RestartNode(Node),
    /// Kill a node's kubelet and start it again.
    RestartKubelet(Node),
    /// Cut a node's network link.
    Cut(Node),
    /// Repair a node's network link.
    Heal(Node),
    /// Slow a node's network link down.
    Slow {
        #[command(flatten)]
        node: Node,
        /// Bits per second, as tc writes them.
        #[arg(long, default_value = "1mbit")]
        rate: String,
    },
    /// Drop some packets on a node's network link.
    Lossy {
        #[command(flatten)]
        node: Node,
        /// Percentage of dropped packets.
        #[arg(long, default_value_t = 20)]
        percent: u8,
    },
    /// Translate the addresses of the node's Pods when they connect to members on other nodes.
    Masquerade(Node),
    /// Create and remove the cluster's volumes; started by `up`.
    #[command(hide = true)]
    Provision {
        #[command(flatten)]
        name: Name,
        /// Do not limit the size of volumes.
        #[arg(long)]
        unlimited: bool,
    },
    /// Kill the apiserver.
    StopApiserver(Name),
    /// Start the apiserver.
    StartApiserver(Name),
    /// Kill the apiserver and start it again.
    RestartApiserver(Name),
    /// Show which user wrote what, from the apiserver's audit log.
    Audit {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        options: audit::Options,
    },
    /// Show the rights that the operator has never used.
    Rights(Name),
    /// Show Quorate on a separate cluster.
    Demo(demo::Options),
    /// Run every check.
    Verify(verify::Options),
    /// Search the simulated clusters and mirrors for broken invariants, with new seeds.
    Explore {
        /// How long to search.
        #[arg(long, default_value_t = 10)]
        minutes: u64,
    },
    /// Build an image for kind's nodes, if its own cannot be pulled, and load it into Docker.
    KindImage,
    /// Run the demo and the main stories on a kind cluster with that image.
    KindStories,
    /// Run every fault on every kind of cluster, and write the results to docs/fault-matrix.md.
    Faults(faulty::Matrix),
    /// Cause random faults in clusters under load.
    Chaos(faulty::Chaos),
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<()> {
    let builds = matches!(
        command,
        Command::Load { .. }
            | Command::Demo(_)
            | Command::Verify(_)
            | Command::Explore { .. }
            | Command::KindStories
            | Command::Faults(_)
            | Command::Chaos(_)
    );
    let _target = if builds { target::claim()? } else { None };
    match command {
        Command::Status => println!("{}", lifecycle::status()?),
        Command::Setup => setup::ensure()?,
        Command::Programs => {
            setup::ensure()?;
            println!("{}", programs::ensure(Extent::Tests)?.display());
        }
        Command::Up { name, kind } => {
            setup::ensure()?;
            let cluster = lifecycle::up(&name.name, kind, Extent::Tests)?;
            println!("export KUBECONFIG={}", cluster.kubeconfig().display());
        }
        Command::Down(name) => lifecycle::down(&name.name)?,
        Command::Load { name, kind, stories } => {
            let built = images::build(if stories { Beside::Stories } else { Beside::Nothing })?;
            match kind {
                Some(kind) => lifecycle::load_into_kind(&kind, &programs::ensure(Extent::Members)?, &built)?,
                None => lifecycle::load(&existing(&name)?, &built)?,
            }
        }
        Command::KillNode(node) => faults::kill_node(&existing(&node.name)?, node.node)?,
        Command::RestartNode(node) => faults::restart_node(&existing(&node.name)?, node.node)?,
        Command::RestartKubelet(node) => faults::restart_kubelet(&existing(&node.name)?, node.node)?,
        Command::Cut(node) => faults::cut(&existing(&node.name)?, node.node)?,
        Command::Heal(node) => faults::heal(&existing(&node.name)?, node.node)?,
        Command::Slow { node, rate } => faults::slow(&existing(&node.name)?, node.node, &rate)?,
        Command::Lossy { node, percent } => faults::lossy(&existing(&node.name)?, node.node, percent)?,
        Command::Masquerade(node) => faults::masquerade(&existing(&node.name)?, node.node)?,
        Command::Provision { name, unlimited } => storage::provision(&existing(&name)?, unlimited),
        Command::StopApiserver(name) => control_plane::stop_apiserver(&existing(&name)?)?,
        Command::StartApiserver(name) => control_plane::apiserver(&existing(&name)?)?,
        Command::RestartApiserver(name) => faults::restart_apiserver(&existing(&name)?)?,
        Command::Audit { name, options } => {
            for line in audit::lines(&existing(&name)?, &options)? {
                println!("{line}");
            }
        }
        Command::Rights(name) => {
            let mut rights = rights::Rights::default();
            rights.note(&existing(&name)?)?;
            let (given, unused) = rights.unused();
            println!("{given} rights, {} of them never used", unused.len());
            for right in unused {
                println!("{right}");
            }
        }
        Command::Demo(options) => demo::run(&options)?,
        Command::Verify(options) => verify::run(&options)?,
        Command::Explore { minutes } => explore(minutes)?,
        Command::KindImage => kind::image()?,
        Command::KindStories => kind::stories()?,
        Command::Faults(options) => faulty::matrix(&options)?,
        Command::Chaos(options) => faulty::chaos(&options)?,
    }
    Ok(())
}

/// Runs the searches of `cargo verify` at the same time. They read their time limit from the environment.
fn explore(minutes: u64) -> Result<()> {
    let searches = ["world::search::no_schedule", "mirror::model::no_history"];
    let words = [&["test", "--locked", "--test", "it", "--", "--nocapture"][..], &searches].concat();
    let status = process::cargo()
        .args(words)
        .env("QUORATE_EXPLORE_MINUTES", minutes.to_string())
        .current_dir(programs::checkout()?)
        .status()?;
    if !status.success() {
        anyhow::bail!("an invariant is broken: what led to it is printed above");
    }
    Ok(())
}

fn existing(name: &Name) -> Result<Cluster> {
    let name = &name.name;
    Cluster::load(name)?
        .with_context(|| format!("there is no cluster {name}; `cargo cluster up --name {name}` makes one"))
}
