//! Paths of the real etcd programs, and waiting.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{env, thread};

pub use quorate_support::programs::program;
use quorate_support::size::minors;
use serde_json::Value;

/// Longer than anything takes on a busy machine with two cores.
pub const PATIENCE: Duration = Duration::from_mins(1);

/// The guard's program. cargo provides its path only to tests of its own package. Other tests get it from `cargo verify`, or build
/// it.
pub fn guard() -> &'static Path {
    static GUARD: OnceLock<PathBuf> = OnceLock::new();
    let named = || env::var_os("CARGO_BIN_EXE_quorate-guard").or_else(|| env::var_os("QUORATE_GUARD"));
    GUARD.get_or_init(|| named().map_or_else(build_guard, PathBuf::from))
}

fn build_guard() -> PathBuf {
    let built = Command::new(env!("CARGO"))
        .args(["build", "--quiet", "--locked", "--workspace", "--profile=test"])
        .args(["--bin=quorate-guard", "--message-format=json"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    assert!(built.status.success(), "the guard could not be built");
    let messages = String::from_utf8(built.stdout).unwrap();
    let program = messages.lines().find_map(|message| {
        let message: Value = serde_json::from_str(message).ok()?;
        message["executable"].as_str().map(PathBuf::from)
    });
    program.unwrap()
}

/// Runs a test on each of the [`minors`] at the same time.
pub fn on_every_minor(test: impl Fn(&'static str) + Sync) {
    thread::scope(|scope| {
        let test = &test;
        let runs: Vec<_> = minors().map(|minor| (minor, scope.spawn(move || test(minor)))).collect();
        for (minor, run) in runs {
            assert!(run.join().is_ok(), "failed on etcd {minor}; its panic is above");
        }
    });
}

/// Waits for a condition, with a deadline.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < end, "waited in vain: {what}");
        thread::sleep(Duration::from_millis(10));
    }
}
