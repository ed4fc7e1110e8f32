//! Earlier releases of Quorate, from this repository's history, for the stories of upgrades and rollbacks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{cargo, finish};
use crate::programs::{self, cache, checkout};
use crate::workspace::Built;
use crate::{images, progress};

/// The commit of the last release.
const PREVIOUS: &str = "902568d0";
/// An etcd with a known defect, and a commit that builds it.
const FLAWED_ETCD: &str = "v3.6.16";
const WITH_FLAWED_ETCD: &str = "9dda8a8";
/// A release whose CRDs have fewer fields.
const WITH_FEWER_FIELDS: &str = "5312979";

/// Returns a directory with the sources of both releases, in `previous` and `older`, the programs of the first, and that etcd.
pub(crate) fn build() -> Result<PathBuf> {
    programs::once(cache()?.join(format!("programs/released-{PREVIOUS}-{WITH_FEWER_FIELDS}")), |directory| {
        let (source, target) = (directory.join("previous"), directory.join("target"));
        extract(PREVIOUS, &source)?;
        extract(WITH_FEWER_FIELDS, &directory.join("older"))?;
        extract(WITH_FLAWED_ETCD, &directory.join("flawed"))?;
        programs::build_etcd(&directory.join("flawed/tests/cluster/programs/etcd-3.6"), directory)?;
        for (program, flags) in [("quorate", None), ("quorate-guard", Some("-Ctarget-feature=+crt-static"))] {
            let mut build = cargo();
            build.current_dir(&source).env("CARGO_TARGET_DIR", &target);
            build.envs([("CARGO_PROFILE_DEV_OPT_LEVEL", "0"), ("CARGO_INCREMENTAL", "0")]);
            build.args(["rustc", "--locked", "--package", program, "--bin", program, "--"]).args(flags);
            progress::step(&format!("compiling {program} of {PREVIOUS}"), || finish(&mut build))?;
            fs::rename(target.join("debug").join(program), directory.join(program))?;
        }
        Ok(fs::remove_dir_all(target)?)
    })
}

/// Quorate's image with the tag `previous`, and the flawed etcd's.
pub(crate) fn images(directory: &Path) -> Result<[PathBuf; 2]> {
    let built = Built { quorate: directory.join("quorate"), guard: directory.join("quorate-guard") };
    // Without optimisation that release overflows the default stack.
    let quorate =
        images::quorate_named("ghcr.io/quorate/quorate:previous", &built, &["RUST_MIN_STACK=33554432"])?;
    Ok([quorate, images::etcd(directory, FLAWED_ETCD)?])
}

fn extract(commit: &str, directory: &Path) -> Result<()> {
    let file = directory.with_extension("tar");
    finish(Command::new("git").current_dir(checkout()?).args(["archive", commit, "--output"]).arg(&file))
        .with_context(|| format!("this clone lacks the commit {commit}: run `git fetch --unshallow`"))?;
    tar::Archive::new(fs::File::open(&file)?).unpack(directory)?;
    Ok(fs::remove_file(file)?)
}
