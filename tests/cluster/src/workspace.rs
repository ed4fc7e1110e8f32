//! Compiles the programs and tests of this checkout.
//!
//! Every command but the guard's selects the whole workspace. With one package cargo would resolve other features, and
//! compile the dependencies once more.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{cargo, read};
use crate::programs::checkout;
use crate::selection::Selection;
use crate::target;

const MESSAGES: &str = "--message-format=json-render-diagnostics";

/// The programs of this checkout.
pub(crate) struct Built {
    pub(crate) quorate: PathBuf,
    pub(crate) guard: PathBuf,
}

pub(crate) const DEV: &str = "--profile=dev";

/// Builds the programs. cargo prints its own progress.
pub(crate) fn build() -> Result<Built> {
    build_with(DEV)
}

pub(crate) fn build_with(profile: &str) -> Result<Built> {
    let quorate = executable(&compile(&["build", "--bin=quorate", profile])?, "bin", "quorate")?;
    let target = quorate.ancestors().nth(2).context("cargo's target directory is unknown")?;
    Ok(Built { guard: static_guard(&target.join(target::STATIC), profile)?, quorate })
}

/// The guard runs in etcd's image, which has no libraries. cargo passes flags to the compiler only for a single package.
fn static_guard(target: &Path, profile: &str) -> Result<PathBuf> {
    let mut command = cargo();
    command.current_dir(checkout()?).args(["rustc", "--package=quorate-guard", "--bin=quorate-guard"]);
    command.args(["--locked", profile, MESSAGES, "--target-dir"]).arg(target);
    executable(&read(command.args(["--", "-C", "target-feature=+crt-static"]))?, "bin", "quorate-guard")
}

/// Builds the program with the stories. Root runs it directly, since cargo would leave files of root in the checkout.
pub(crate) fn stories() -> Result<PathBuf> {
    test_program("e2e")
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

/// Builds the program of a test target.
pub(crate) fn test_program(target: &str) -> Result<PathBuf> {
    executable(&compile(&["test", "--no-run", &format!("--test={target}")])?, "test", target)
}

fn compile(words: &[&str]) -> Result<String> {
    let mut command = cargo();
    command.current_dir(checkout()?).args(words);
    read(command.args(["--locked", "--workspace", MESSAGES]))
}

/// Finds a program in cargo's build messages.
fn executable(messages: &str, kind: &str, name: &str) -> Result<PathBuf> {
    let path = messages.lines().find_map(|line| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        let text = |path: &str| message.pointer(path).and_then(serde_json::Value::as_str);
        let test = message.pointer("/profile/test")?.as_bool()?;
        let is_it = text("/target/name") == Some(name)
            && text("/target/kind/0") == Some(kind)
            && test == (kind == "test");
        text("/executable").filter(|_| is_it).map(PathBuf::from)
    });
    path.with_context(|| format!("cargo built no program {name}"))
}
