//! The programs that copy, as processes beside the source.

use std::fs::File;
use std::process::{Command, Stdio};

use quorate_real_etcd::Pair;
use quorate_real_etcd::programs::{Running, program, until};
use rustix::process::{Pid, Signal, kill_process};

use crate::MINOR;
use crate::memory::peak;

/// What copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contender {
    /// `etcdctl make-mirror`.
    MakeMirror,
    /// The transactions alone, without a source: see `bare`.
    Bare,
    /// A watch of the history alone, without a target: see `bare`.
    Watch,
    /// `quorate mirror`.
    Quorate,
    /// `quorate mirror` of another build.
    Other,
}

/// The program of [`Contender::Other`].
pub(crate) fn other() -> Option<String> {
    std::env::args().skip_while(|argument| argument != "against").nth(1)
}

/// A running program that copies.
pub(crate) struct Agent(Running);

impl Agent {
    /// Starts to copy the source's keys. make-mirror can begin after a revision instead, because it has no checkpoint.
    pub(crate) fn start(contender: Contender, pair: &Pair, after: Option<i64>) -> Self {
        let source = pair.source.etcd.url(pair.source.etcd.address(0));
        let command = match contender {
            Contender::MakeMirror => {
                make_mirror(&source, &pair.target.proxies[0].address().to_string(), after)
            }
            Contender::Quorate => quorate(env!("CARGO_BIN_EXE_quorate"), &source, &pair.target.endpoints()),
            Contender::Other => quorate(&other().unwrap(), &source, &pair.target.endpoints()),
            Contender::Bare | Contender::Watch => unreachable!("it is no process"),
        };
        Self::spawn(contender, command)
    }

    /// Starts `quorate mirror` with these arguments.
    pub(crate) fn with(arguments: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.arg("mirror").args(arguments);
        Self::spawn(Contender::Quorate, command)
    }

    fn spawn(contender: Contender, mut command: Command) -> Self {
        let log = File::create(std::env::temp_dir().join(format!("bench-{contender:?}.log"))).unwrap();
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        Self(Running::start(&mut command))
    }

    /// Fails if the process has ended, because the measurement would mean nothing.
    pub(crate) fn check(&mut self) {
        let ended = self.0.0.try_wait().unwrap();
        assert!(
            ended.is_none(),
            "it has ended: {ended:?}; its log is bench-….log in the folder for temporary files"
        );
    }

    /// Ends the process, and returns its peak memory in MiB.
    pub(crate) async fn end(mut self) -> f64 {
        self.check();
        let child = &mut self.0.0;
        let peak = peak(child.id());
        kill_process(Pid::from_child(child), Signal::TERM).unwrap();
        until("the agent has ended", async || child.try_wait().unwrap().is_some()).await;
        peak
    }
}

fn make_mirror(source: &str, target: &str, after: Option<i64>) -> Command {
    let mut command = Command::new(program(MINOR, "etcdctl"));
    command.args(["--endpoints", source, "make-mirror"]);
    if let Some(revision) = after {
        command.arg(format!("--rev={}", revision + 1));
    }
    command.arg(target);
    command
}

fn quorate(program: &str, source: &str, target: &str) -> Command {
    let mut command = Command::new(program);
    command.args(["mirror", "--source", source, "--target", target]);
    command
}
