//! Clusters of real etcds, each member under its guard.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use quorate_guard::lock;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use tempfile::TempDir;

use super::http;
use super::programs::{PATIENCE, guard, program, wait_until};
use crate::programs::Running;

/// A cluster and its directory, which is removed with this value.
pub struct Cluster {
    pub minor: &'static str,
    pub members: Vec<Member>,
    folder: TempDir,
}

/// A member with its volume, its emptyDir and its Pod's environment.
#[derive(Clone)]
pub struct Member {
    pub name: String,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    pub volume: PathBuf,
    pub state: PathBuf,
    pub minor: &'static str,
    folder: PathBuf,
    /// A script that is started instead of etcd.
    script: Option<PathBuf>,
    variables: BTreeMap<&'static str, String>,
    flags: BTreeMap<&'static str, String>,
}

/// A running guard. Dropping it kills the guard and its etcd.
pub struct Guard {
    child: Child,
    ended: bool,
    volume: PathBuf,
    folder: PathBuf,
}

/// How a guard ended.
#[derive(Debug)]
pub struct Ended {
    pub code: Option<i32>,
    pub signal: Option<i32>,
    /// The termination message.
    pub report: Value,
    /// The log of this container only.
    pub log: String,
}

impl Cluster {
    /// Members that are not started yet, set up for a static bootstrap.
    pub fn new(minor: &'static str, size: usize) -> Self {
        let folder = TempDir::new().unwrap();
        let mut members: Vec<_> = (0..size).map(|number| Member::new(minor, folder.path(), number)).collect();
        let all: Vec<_> = members.iter().map(Member::initial).collect();
        for member in &mut members {
            member.flags.insert("initial-cluster", all.join(","));
        }
        Self { minor, members, folder }
    }

    /// An additional member, which is in no other member's flags.
    pub fn spare(&self, number: usize) -> Member {
        Member::new(self.minor, self.folder.path(), number)
    }

    /// Starts all members and waits until the cluster answers.
    pub fn start(&self) -> Vec<Guard> {
        let guards: Vec<_> = self.members.iter().map(Member::start).collect();
        for member in &self.members {
            member.wait_until_serving();
        }
        guards
    }

    /// Runs etcdctl against one member.
    pub fn ctl(&self, member: usize, arguments: &[&str]) -> Result<Value, String> {
        self.ctl_of(&self.members[member], arguments)
    }

    pub fn ctl_of(&self, member: &Member, arguments: &[&str]) -> Result<Value, String> {
        let Output { status, stdout, stderr } = Command::new(program(self.minor, "etcdctl"))
            .args(["--endpoints", &member.client.to_string(), "--command-timeout=10s", "-w", "json"])
            .args(arguments)
            .output()
            .unwrap();
        if status.success() {
            serde_json::from_slice(&stdout).map_err(|error| error.to_string())
        } else {
            Err(String::from_utf8_lossy(&stderr).into_owned())
        }
    }

    /// Retries a membership change, because etcd refuses it until enough members have been connected for five seconds.
    pub fn ctl_until_accepted(&self, member: usize, arguments: &[&str]) -> Value {
        let mut accepted = None;
        wait_until("etcd accepts the membership change", || {
            accepted = self.ctl(member, arguments).ok();
            accepted.is_some()
        });
        accepted.unwrap()
    }
}

impl Member {
    fn new(minor: &'static str, folder: &Path, number: usize) -> Self {
        let name = format!("main-{number}");
        let folder = folder.join(&name);
        let (volume, state) = (folder.join("volume"), folder.join("state"));
        fs::create_dir_all(&volume).unwrap();
        fs::create_dir_all(&state).unwrap();
        let bare = crate::etcd::Member::new(minor, &folder, &name);
        let (client, peer, mut flags) = (bare.client, bare.peer, bare.flags());
        flags.extend([
            ("election-timeout", "500".to_owned()),
            ("heartbeat-interval", "50".to_owned()),
            ("initial-cluster-state", "new".to_owned()),
            ("initial-cluster-token", "tests/main/uid".to_owned()),
        ]);
        let variables = BTreeMap::from([
            ("QUORATE_CLUSTER_UID", "uid".to_owned()),
            ("QUORATE_EXPECT_STAMP", "false".to_owned()),
            ("QUORATE_INCARNATION", "0".to_owned()),
            ("QUORATE_MEMBER", name.clone()),
        ]);
        Self { name, client, peer, volume, state, minor, folder, script: None, variables, flags }
    }

    /// The member's entry in `--initial-cluster`.
    pub fn initial(&self) -> String {
        format!("{}=http://{}", self.name, self.peer)
    }

    /// Sets another variable in the member's Pod.
    #[must_use]
    pub fn variable(mut self, name: &'static str, value: impl Display) -> Self {
        self.variables.insert(name, value.to_string());
        self
    }

    /// Sets another flag.
    #[must_use]
    pub fn flag(mut self, name: &'static str, value: impl Display) -> Self {
        self.flags.insert(name, value.to_string());
        self
    }

    /// Starts this script instead of etcd; the script finds etcd in `$ETCD`.
    #[must_use]
    pub fn through(mut self, script: &str) -> Self {
        let (path, etcd) = (self.folder.join("etcd"), program(self.minor, "etcd"));
        fs::write(&path, format!("#!/bin/bash\nETCD={}\n{script}\n", etcd.display())).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
        self.script = Some(path);
        self
    }

    /// The member in a new Pod, with an empty emptyDir.
    #[must_use]
    pub fn in_new_pod(self) -> Self {
        fs::remove_dir_all(&self.state).unwrap();
        fs::create_dir_all(&self.state).unwrap();
        self
    }

    /// The member with an additional, empty volume.
    #[must_use]
    pub fn on_another_volume(mut self) -> Self {
        self.volume = self.folder.join("another-volume");
        fs::create_dir_all(&self.volume).unwrap();
        self.in_new_pod()
    }

    /// etcd's own directory.
    pub fn data(&self) -> PathBuf {
        self.volume.join("data/member")
    }

    /// The stamp on the volume.
    pub fn stamp(&self) -> Value {
        read_json(&self.volume.join("quorate.json"))
    }

    /// The mark in the emptyDir.
    pub fn mark(&self) -> Value {
        read_json(&self.state.join("mark.json"))
    }

    /// Starts the guard, which starts etcd.
    pub fn start(&self) -> Guard {
        let (log, message) = (self.folder.join("log"), self.message());
        drop(fs::remove_file(&message));
        let log = File::create(log).unwrap();
        let etcd = self.etcd_command();
        let child = Command::new(guard())
            .arg("--")
            .arg(etcd.get_program())
            .args(etcd.get_args())
            .env_clear()
            .envs(&self.variables)
            .env("QUORATE_VOLUME", &self.volume)
            .env("QUORATE_STATE", &self.state)
            .env("QUORATE_TERMINATION_LOG", message)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Guard { child, ended: false, volume: self.volume.clone(), folder: self.folder.clone() }
    }

    /// Where the guard writes its termination message.
    pub fn message(&self) -> PathBuf {
        self.folder.join("message")
    }

    /// The command with which the guard starts etcd.
    pub fn etcd_command(&self) -> Command {
        let etcd = self.script.clone().unwrap_or_else(|| program(self.minor, "etcd"));
        let mut command = Command::new(etcd);
        command.arg(format!("--data-dir={}", self.volume.join("data").display()));
        command.args(self.flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        command
    }

    /// Starts the guard and waits for its end.
    pub fn run(&self) -> Ended {
        self.start().wait()
    }

    /// Checks that the guard refuses for this cause, and does not start etcd.
    pub fn assert_refused(&self, cause: &str) {
        let before = self.data_listing();
        let ended = self.run();
        assert_eq!(ended.report["cause"], cause, "{ended:#?}");
        assert_eq!((ended.code, ended.report["exit"].as_i64()), (Some(78), Some(78)), "{ended:#?}");
        assert!(!ended.log.contains("etcd-version"), "etcd was started: {}", ended.log);
        assert_eq!(self.data_listing(), before, "a refused volume was changed");
    }

    fn data_listing(&self) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(&self.volume)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
    }

    /// Whether etcd starts without a guard.
    pub fn etcd_starts_alone(&self) -> bool {
        let mut etcd = Running::start(self.etcd_command().stdout(Stdio::null()).stderr(Stdio::null()));
        let mut serves = false;
        wait_until("etcd starts or ends", || {
            let ended = etcd.0.try_wait().unwrap().is_some();
            serves = http::count(self.client, 'x').is_ok();
            ended || serves
        });
        serves
    }

    /// Waits until a linearizable read succeeds.
    pub fn wait_until_serving(&self) {
        wait_until(&format!("{} serves", self.name), || http::count(self.client, 'x').is_ok());
    }

    /// Starts and waits until it serves.
    pub fn serve(&self) -> Guard {
        let guard = self.start();
        wait_until(&format!("{} serves", self.name), || {
            assert!(guard.is_running(), "the guard ended: {}", guard.log());
            http::count(self.client, 'x').is_ok()
        });
        guard
    }

    /// Starts the member and waits until it answers serializable requests, as a learner does.
    pub fn serve_as_learner(&self) -> Guard {
        let guard = self.start();
        wait_until(&format!("{} answers", self.name), || http::status(self.client).is_ok());
        guard
    }

    /// Writes keys `<prefix>0…`, each acknowledged.
    pub fn put_many(&self, prefix: char, count: u32) {
        for number in 0..count {
            // Writes fail while a leader is elected.
            wait_until("a write is acknowledged", || {
                http::put(self.client, &format!("{prefix}{number}"), "value").is_ok()
            });
        }
    }
}

impl Guard {
    /// Sends a signal to the guard.
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// The guard's log so far.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.join("log")).unwrap()).into_owned()
    }

    /// Process ID of etcd; waits until it is started.
    pub fn etcd(&self) -> Pid {
        let id = self.child.id();
        let mut etcd = None;
        wait_until("the guard has started etcd", || {
            let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
            etcd = children
                .split_whitespace()
                .next()
                .and_then(|child| child.parse().ok())
                .and_then(Pid::from_raw);
            etcd.is_some()
        });
        etcd.unwrap()
    }

    /// Kills etcd only; the guard reports it.
    pub fn kill_etcd(self) -> Ended {
        kill_process(self.etcd(), Signal::KILL).unwrap();
        self.wait()
    }

    /// Stops etcd like the kubelet.
    pub fn stop(self) -> Ended {
        self.signal(Signal::TERM);
        self.wait()
    }

    /// Kills the guard and etcd at the same time, like a crash of the node. Nothing is reported.
    pub fn crash(self) {
        drop(self);
    }

    /// Kills the guard alone.
    pub fn kill_guard_only(&self) {
        self.signal(Signal::KILL);
        wait_until("the guard is gone", || !self.is_running());
    }

    /// Waits for the guard's end.
    pub fn wait(mut self) -> Ended {
        let mut status = None;
        let end = Instant::now() + PATIENCE;
        wait_until("the guard ends", || {
            status = self.child.try_wait().unwrap();
            let late = Instant::now() + Duration::from_secs(1) > end;
            assert!(
                status.is_some() || !late,
                "the guard in {} does not end: {}",
                self.folder.display(),
                self.log()
            );
            status.is_some()
        });
        self.ended = true;
        let status = status.unwrap();
        let report = read_json(&self.folder.join("message"));
        Ended { code: status.code(), signal: status.signal(), report, log: self.log() }
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn is_running(&self) -> bool {
        self.stat().is_some_and(|state| state != 'Z')
    }

    /// The state letter of the guard's process.
    fn stat(&self) -> Option<char> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id())).ok()?;
        stat.rsplit(") ").next()?.chars().next()
    }
}

impl Drop for Guard {
    /// Kills the guard's process group, including an etcd that is just starting or that outlived the guard. The guard
    /// itself is reaped only afterwards, so that no other process can get the group's number before.
    fn drop(&mut self) {
        if !self.ended {
            let killed = kill_process_group(self.pid(), Signal::KILL);
            assert!(killed.is_ok() || thread::panicking(), "{killed:?}");
            drop(self.child.wait());
            wait_until("etcd is gone", || lock::take_lock(&self.volume).is_ok());
        }
    }
}

/// Null if there is no such file.
fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap_or_default()).unwrap_or_default()
}

/// Copies a directory, without the zeros that etcd preallocates.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type().unwrap().is_dir() {
            copy(&source, &target);
        } else if source.extension().is_some_and(|extension| extension == "wal") {
            write_sparse(&target, &fs::read(&source).unwrap());
        } else if source.extension().is_none_or(|extension| extension != "tmp") {
            fs::copy(source, target).unwrap();
        }
    }
}

/// Writes a file whose trailing zeros take no space.
pub fn write_sparse(path: &Path, bytes: &[u8]) {
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    fs::write(path, &bytes[..end]).unwrap();
    File::options().write(true).open(path).unwrap().set_len(bytes.len() as u64).unwrap();
}

/// Replaces a directory by another.
pub fn replace(directory: &Path, by: &Path) {
    fs::remove_dir_all(directory).unwrap();
    copy(by, directory);
}

/// Swaps two directories.
pub fn swap(one: &Path, other: &Path) {
    let aside = one.with_extension("aside");
    fs::rename(one, &aside).unwrap();
    fs::rename(other, one).unwrap();
    fs::rename(&aside, other).unwrap();
}
