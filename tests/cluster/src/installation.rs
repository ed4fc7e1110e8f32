//! What the stories of installations and releases need. They run beside kind's Docker, which may have no network, so
//! everything that they would download has a stand-in.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::images::{self, Image};
use crate::integrations::INSTALLATION;
use crate::process::{self, finish, run};
use crate::programs::{self, checkout};
use crate::root::Root;
use crate::selection::Selection;
use crate::{kind, packages, progress, stories, workspace};

/// The stand-in for the image in which the Dockerfile compiles.
const RUST_IMAGE: &str = "quorate/rust:local";

/// How the Dockerfile compiles Quorate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Optimisation {
    Release,
    /// This takes a fraction of the time, and shows that the largest stack frames fit into the default stack.
    None,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Stories {
    program: PathBuf,
    arguments: Vec<String>,
    node_image: String,
    rust_image: PathBuf,
    /// Directories with programs, for the PATH.
    programs: Vec<PathBuf>,
    /// Where `tests/cluster/installs` has put its results.
    installs: PathBuf,
}

impl Stories {
    pub(crate) fn build(root: &Root, image: &kind::NodeImage, optimisation: Optimisation) -> Result<Self> {
        let programs = &image.programs;
        let (program, installs) = (workspace::stories()?, checkout()?.join("target/installs"));
        let mut script = Command::new(checkout()?.join("tests/cluster/installs"));
        progress::step("installing the command line", || finish(process::as_user(script.arg(&installs))))?;
        let toolchain = PathBuf::from(run(&["rustc", "--print", "sysroot"])?.trim());
        let cargo = std::env::var_os("CARGO_HOME").map(PathBuf::from);
        let cargo = cargo.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
        let crates = cargo.context("neither CARGO_HOME nor HOME is set")?.join("registry");
        Ok(Self {
            arguments: Selection::list(&program)?.only(&[INSTALLATION])?.arguments()?,
            program,
            node_image: image.name.clone(),
            rust_image: rust_image(root, &toolchain, &crates, optimisation)?,
            programs: vec![
                programs.to_owned(),
                programs.join("etcd-3.6"),
                programs::download(packages::FOR_RELEASES)?,
                programs::from_debian("docker-registry")?,
            ],
            installs,
        })
    }

    /// Runs them as root, in Docker's network.
    pub(crate) fn run(&self) -> Result<()> {
        let mut load = Command::new("docker");
        load.args(["load", "--input"]).arg(&self.rust_image);
        progress::step("loading Rust's image into Docker", || finish(&mut load))?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(self.programs.iter().cloned().chain(std::env::split_paths(&path)))?;
        let mut stories = stories::command(&self.program)?;
        stories.arg("--test-threads=1").args(&self.arguments).env("PATH", path);
        stories.env("QUORATE_KIND_IMAGE", &self.node_image).env("QUORATE_RUST_IMAGE", RUST_IMAGE);
        stories.env("QUORATE_INSTALLS", &self.installs);
        if !stories.status()?.success() {
            bail!("an installation has failed: what it printed is above");
        }
        Ok(())
    }
}

/// Debian with gcc, and with this machine's Rust and crates.
fn rust_image(root: &Root, toolchain: &Path, crates: &Path, optimisation: Optimisation) -> Result<PathBuf> {
    let mut files = BTreeMap::new();
    for (from, directory, to) in [
        (toolchain, "bin", "usr/local"),
        (toolchain, "lib", "usr/local"),
        (crates, "cache", "usr/local/cargo/registry"),
        (crates, "index", "usr/local/cargo/registry"),
    ] {
        kind::lay(&mut files, &from.join(directory), &format!("{to}/{directory}/"))?;
    }
    let mut environment = vec!["CARGO_HOME=/usr/local/cargo", "CARGO_NET_OFFLINE=true"];
    if optimisation == Optimisation::None {
        // A variable of the profile would leave out the packages that have their own level.
        environment.push("RUSTFLAGS=-Copt-level=0");
    }
    let archive = images::image(&Image {
        name: RUST_IMAGE,
        environment: &environment,
        base: Some(&kind::debian(root, &["--include=gcc,libc6-dev"])?),
        files: files.iter().map(|(to, from)| (from.clone(), to.as_str())).collect(),
        ..Image::default()
    })?;
    images::replace_former("rust", archive)
}
