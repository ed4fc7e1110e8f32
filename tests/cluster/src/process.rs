//! Runs programs to their end, or starts them in the background with a mark by which they can be found again.
//!
//! Every process of a cluster has the cluster's name in its environment. `down` finds processes by that mark, so no
//! list of process IDs can be lost in a crash, and no process with a reused ID is ever killed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// The environment variable with the mark.
const MARK: &str = "QUORATE_TEST_CLUSTER_MARK";

static STOP: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

pub(crate) fn command<S: AsRef<OsStr>>(words: &[S]) -> Command {
    let mut words = words.iter();
    let mut command = Command::new(words.next().map_or(OsStr::new("true"), AsRef::as_ref));
    command.args(words);
    command
}

/// Runs a command to its end. The error of a failed command contains its output.
pub(crate) fn run<S: AsRef<OsStr>>(words: &[S]) -> Result<String> {
    finish(&mut command(words))
}

/// Runs a command to its end. The error of a failed command contains its output.
pub(crate) fn finish(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        bail!("{command:?} failed ({}): {said}{}", output.status, String::from_utf8_lossy(&output.stderr));
    }
    Ok(said)
}

/// cargo, as if a user had called it. This tool runs under `cargo run`, which sets variables about this package. Build
/// scripts that read these variables would run again because of that, and half of the build with them (ring and
/// everything that uses it).
pub(crate) fn cargo() -> Command {
    let mut command = Command::new("cargo");
    as_user(&mut command);
    command
}

/// The same for a script that calls cargo.
pub(crate) fn as_user(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|ours| name.to_string_lossy().starts_with(ours)) {
            command.env_remove(name);
        }
    }
    command
}

/// From now on Ctrl-C and SIGTERM set the returned flag in place of ending this program, so that a run can clean up.
pub(crate) fn stop_flag() -> Result<Arc<AtomicBool>> {
    let stop = Arc::clone(&STOP);
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register(signal, stop.clone())?;
    }
    Ok(stop)
}

/// Fails once the user has stopped the run.
pub(crate) fn check_not_stopped() -> Result<()> {
    if STOP.load(Ordering::Relaxed) {
        bail!("the run was stopped");
    }
    Ok(())
}

/// Starts a program that outlives this one: with its own process group, a log file and the mark.
pub(crate) fn start(cluster: &str, log: &Path, command: &mut Command) -> Result<()> {
    let file = File::options()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("cannot write {}", log.display()))?;
    let child = command
        .env(MARK, cluster)
        // Makes Go collect garbage less often, since memory is less scarce than time.
        .env("GOGC", "400")
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start {command:?}"))?;
    drop(child);
    Ok(())
}

/// The IDs of a cluster's processes with this program name; with "", of all of them.
pub(crate) fn find(cluster: &str, program: &str) -> Vec<u32> {
    pids(|process| {
        let command = fs::read_to_string(process.join("cmdline")).unwrap_or_default();
        let name = command.split('\0').next().unwrap_or_default();
        mark(process).as_deref() == Some(cluster)
            && (program.is_empty() || name.rsplit('/').next() == Some(program))
    })
}

/// The IDs of the processes whose command line contains this text. Unlike the mark, every user can read that.
pub(crate) fn with_argument(text: &str) -> Vec<u32> {
    pids(|process| fs::read_to_string(process.join("cmdline")).unwrap_or_default().contains(text))
}

/// The IDs of all clusters' processes.
pub(crate) fn marked() -> Vec<u32> {
    pids(|process| mark(process).is_some())
}

/// The cluster that a process belongs to.
fn mark(process: &Path) -> Option<String> {
    let environment = fs::read(process.join("environ")).ok()?;
    let mut variables = environment.split(|byte| *byte == 0);
    let value = variables.find_map(|variable| variable.strip_prefix(format!("{MARK}=").as_bytes()))?;
    Some(String::from_utf8_lossy(value).into_owned())
}

/// The IDs of the processes in a control group whose path contains `part`.
pub(crate) fn in_control_group(part: &str) -> Vec<u32> {
    pids(|process| fs::read_to_string(process.join("cgroup")).unwrap_or_default().contains(part))
}

fn pids(is_wanted: impl Fn(&Path) -> bool) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
        .filter(|(pid, path)| *pid != std::process::id() && is_wanted(path))
        .map(|(pid, _)| pid)
        .collect()
}

/// Kills processes with kill -9 and waits until they and their sockets are gone, because a new process may need the
/// same port.
pub(crate) fn kill(find: impl Fn() -> Vec<u32>) -> Result<()> {
    let mut ending = BTreeSet::new();
    wait("processes end", Duration::from_secs(20), || {
        let found = find();
        for pid in &found {
            // The process may have ended meanwhile, which is no error.
            drop(run(&["kill", "-9", &pid.to_string()]));
        }
        ending.extend(found);
        ending.retain(|pid| !has_ended(*pid));
        Ok(ending.is_empty().then_some(()))
    })
}

/// Whether the last thread of a process has ended. The kernel frees its memory, and the mark with it, before its
/// sockets.
fn has_ended(pid: u32) -> bool {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let Ok(status) = fs::read_to_string(process.join("status")) else { return true };
    let threads = fs::read_dir(process.join("task")).into_iter().flatten().count();
    status.contains("State:\tZ") && threads <= 1
}

/// Calls `ask` until it returns a value or the time limit is over.
pub(crate) fn wait<T>(
    what: &str,
    deadline: Duration,
    mut ask: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask()? {
            return Ok(answer);
        }
        if begun.elapsed() > deadline {
            bail!("waited {}s in vain until {what}", deadline.as_secs());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The last lines of a log, for an error message.
pub(crate) fn tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = lines.get(lines.len().saturating_sub(8)..).unwrap_or_default().join("\n");
    format!("{}:\n{last}", log.display())
}
