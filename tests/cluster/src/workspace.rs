//! Compiles the programs and tests of this checkout.
//!
//! Every command selects the whole workspace. With one package cargo would resolve other features, and
//! compile the dependencies once more.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use serde_json::Value;

use crate::process::{cargo, finish};
use crate::programs::checkout;
use crate::progress;
use crate::selection::Selection;

const MESSAGES: &str = "--message-format=json-render-diagnostics";

/// The programs of this checkout.
pub(crate) struct Built {
    pub(crate) quorate: PathBuf,
    pub(crate) guard: PathBuf,
}

/// The test target with the stories.
pub(crate) const STORIES: &str = "e2e";

/// The demo's profile.
pub(crate) const DEV: &str = "dev";
pub(crate) const TEST: &str = "test";
pub(crate) const RELEASE: &str = "release";

/// Builds the programs for tests, from the libraries that `cargo test` compiles.
pub(crate) fn build() -> Result<Built> {
    build_with(TEST)
}

pub(crate) fn build_with(profile: &str) -> Result<Built> {
    let mut command = cargo();
    command.args(["build", "--bin=quorate", "--bin=quorate-guard", "--profile", profile]);
    if profile == DEV {
        // The demo is built once, so the state for later builds would only cost time.
        command.env("CARGO_INCREMENTAL", "0");
    }
    let messages = compile(&mut command)?;
    Ok(Built {
        quorate: executable(&messages, "bin", "quorate")?,
        guard: link_static_guard(&messages, profile)?,
    })
}

/// The guard runs in etcd's image, which has no libraries. cargo passes the flag for that only if a single package is
/// selected, so this calls the compiler itself, for `main.rs` and with the libraries that cargo has built.
fn link_static_guard(messages: &str, profile: &str) -> Result<PathBuf> {
    let dynamic = executable(messages, "bin", "quorate-guard")?;
    // The profiles dev and test write the same dynamic program, so its age says nothing about the other profile's guard.
    let directory = dynamic.with_file_name("static").join(profile);
    let linked = directory.join("quorate-guard");
    let modified = |path: &Path| path.metadata().and_then(|data| data.modified()).ok();
    if modified(&linked) > modified(&dynamic) {
        return Ok(linked);
    }
    let library = artifact(messages, "lib", "quorate_guard")?;
    let unfinished = linked.with_extension("unfinished");
    fs::create_dir_all(directory)?;
    let mut rustc = Command::new("rustc");
    rustc.current_dir(checkout()?).args([
        "src/guard/main.rs",
        "--edition=2024",
        "-Ctarget-feature=+crt-static",
    ]);
    rustc.args(files(&library).map(|file| format!("--extern=quorate_guard={file}")));
    // Each dependency has a directory of its own.
    for message in parse(messages) {
        let directory = files(&message).filter_map(|file| Path::new(file).parent()).last();
        rustc.args(directory.map(|directory| format!("-Ldependency={}", directory.display())));
    }
    finish(rustc.args(["-Cstrip=debuginfo", "-o"]).arg(&unfinished))?;
    fs::rename(unfinished, &linked)?;
    Ok(linked)
}

/// Builds the program with the stories. Root runs it directly, since cargo would leave files of root in the checkout.
pub(crate) fn stories() -> Result<PathBuf> {
    test_program(STORIES)
}

/// `cargo test` for one test target or for all. Further arguments go to the test harness.
pub(crate) fn test(target: Option<&str>) -> Result<Command> {
    let mut command = cargo();
    command.current_dir(checkout()?).args(["test", "--locked", "--workspace", "--no-fail-fast"]);
    command.args(target.map(|target| format!("--test={target}"))).arg("--");
    Ok(command)
}

/// All tests of a test target, which is compiled if necessary.
pub(crate) fn list(target: &str) -> Result<Selection> {
    Selection::list(&test_program(target)?)
}

/// The test targets that need a program but no cluster: those with `test = false`, except for the stories.
pub(crate) fn targets_with_programs() -> Result<Vec<String>> {
    let words = ["metadata", "--locked", "--no-deps", "--format-version=1"];
    let metadata: Metadata = serde_json::from_str(&finish(cargo().current_dir(checkout()?).args(words))?)?;
    let targets = metadata.packages.into_iter().flat_map(|package| package.targets);
    let needs_programs = |target: &Target| target.kind == ["test"] && !target.test && target.name != STORIES;
    Ok(targets.filter(needs_programs).map(|target| target.name).collect())
}

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
    /// Whether `cargo test` runs it.
    test: bool,
}

/// Builds the program of a test target.
fn test_program(target: &str) -> Result<PathBuf> {
    executable(&compile(cargo().args(["test", "--no-run", "--test", target]))?, "test", target)
}

/// Runs a command of cargo, and returns its build messages.
fn compile(command: &mut Command) -> Result<String> {
    let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy().into_owned()).collect();
    command.current_dir(checkout()?);
    command.args(["--locked", "--workspace", "--quiet", MESSAGES]).stderr(Stdio::inherit());
    let output = progress::step("compiling Quorate", || command.output()).context("cannot run cargo")?;
    if !output.status.success() {
        bail!("`cargo {}` has failed ({})", words.join(" "), output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Finds a program in cargo's build messages.
fn executable(messages: &str, kind: &str, name: &str) -> Result<PathBuf> {
    let path = artifact(messages, kind, name)?.get("executable").and_then(Value::as_str).map(PathBuf::from);
    path.with_context(|| format!("cargo built no program {name}"))
}

/// Finds the message about a target.
fn artifact(messages: &str, kind: &str, name: &str) -> Result<Value> {
    let is_wanted = |message: &Value| {
        let text = |path: &str| message.pointer(path).and_then(Value::as_str);
        text("/target/name") == Some(name)
            && text("/target/kind/0") == Some(kind)
            && message.pointer("/profile/test").and_then(Value::as_bool) == Some(kind == "test")
    };
    parse(messages).find(is_wanted).with_context(|| format!("cargo built no {kind} {name}"))
}

fn parse(messages: &str) -> impl Iterator<Item = Value> {
    messages.lines().filter_map(|line| serde_json::from_str(line).ok())
}

/// The files that a message reports as built.
fn files(message: &Value) -> impl Iterator<Item = &str> {
    message.get("filenames").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use super::targets_with_programs;
    use crate::tiers::TESTS;

    /// The release check runs all these targets, and `cargo test` runs all others.
    #[test]
    fn verify_runs_only_targets_that_cargo_test_leaves_out() {
        let targets = targets_with_programs().unwrap();
        for tests in TESTS {
            assert!(targets.iter().any(|target| target == tests.target), "{}: {targets:?}", tests.target);
        }
    }
}
