//! In the Pod that verifies a backup: finds out whether etcd keeps running with the backup's data.
//!
//! etcd is ready before it has finished the compaction that a restore leaves to it, and it is ready on a database that takes no
//! write. So this Pod's readiness probe asks a port that opens only after a write, a compaction and another write.

use std::io::{self, Read as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::Sender;
use std::thread;
use std::time::{Duration, Instant};

use crate::config::{Check, Config};
use crate::log;
use crate::probe::is_ready;
use crate::supervise::Event;

/// How long etcd may take to read its database.
const START_TIMEOUT: Duration = Duration::from_hours(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often a request is tried.
const MAX_ATTEMPTS: usize = 3;

/// Runs the check beside etcd, if the Pod asks for it. The thread ends with the process.
pub(crate) fn start_check(config: &Config, sender: &Sender<Event>) {
    let Some(check) = config.check.clone() else { return };
    let etcdctl = config.programs.path("etcdctl");
    let sender = sender.clone();
    thread::spawn(move || {
        if let Err(why) =
            check.run(&etcdctl).and_then(|()| check.open_readiness_port().map_err(|error| error.to_string()))
        {
            drop(sender.send(Event::CheckFailed(why)));
        }
    });
}

impl Check {
    fn run(&self, etcdctl: &Path) -> Result<(), String> {
        let end = Instant::now() + START_TIMEOUT;
        while !is_ready((Ipv4Addr::LOCALHOST, self.metrics_port).into(), POLL_INTERVAL * 10) {
            if Instant::now() > end {
                return Err("etcd is not ready with the backup after an hour".to_owned());
            }
            thread::sleep(POLL_INTERVAL);
        }
        if !etcdctl.exists() {
            log::warn("the image has no etcdctl, so it is not tried whether etcd takes a write");
            return Ok(());
        }
        let write = || {
            self.run_etcdctl(
                etcdctl,
                &["put", "/__quorate/check", "", "--write-out=fields", "--command-timeout=1m"],
                "\"Revision\" : ",
            )
        };
        let revision = write().map_err(|why| format!("etcd takes no write with the backup: {why}"))?;
        // This compaction waits for the one that the restore has left to etcd.
        self.run_etcdctl(
            etcdctl,
            &["compaction", "--physical", &revision, "--command-timeout=30m"],
            "compacted revision",
        )
        .map_err(|why| format!("etcd cannot compact the backup: {why}"))?;
        write().map_err(|why| format!("etcd takes no write after a compaction: {why}"))?;
        log::info("etcd has taken a write, and has compacted the backup");
        Ok(())
    }

    /// Runs etcdctl, and returns the rest of the line that begins with `success`. The exit code is not available here, because the
    /// supervisor reaps all children.
    fn run_etcdctl(&self, etcdctl: &Path, arguments: &[&str], success: &str) -> Result<String, String> {
        let mut output = String::new();
        for _ in 0..MAX_ATTEMPTS {
            output = self.output(etcdctl, arguments).unwrap_or_else(|error| error.to_string());
            if let Some(rest) = output.lines().find_map(|line| line.strip_prefix(success)) {
                return Ok(rest.trim().to_owned());
            }
        }
        Err(output.lines().last().unwrap_or("it does not say why").trim_start_matches("Error: ").to_owned())
    }

    fn output(&self, etcdctl: &Path, arguments: &[&str]) -> io::Result<String> {
        let (mut reader, writer) = io::pipe()?;
        let mut command = Command::new(etcdctl);
        command.args(arguments).args(["--endpoints", &self.endpoint, "--dial-timeout=20s"]);
        if let Some(tls) = &self.tls {
            // The member's certificate need not name localhost, and nothing else listens in this Pod.
            command
                .arg("--cert")
                .arg(tls.join("tls.crt"))
                .arg("--key")
                .arg(tls.join("tls.key"))
                .arg("--insecure-skip-tls-verify");
        }
        let child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        // The command holds the pipe open.
        drop((command, child));
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Reports success by accepting the kubelet's connections, on IPv6 and IPv4 or on IPv4 alone.
    fn open_readiness_port(&self) -> io::Result<()> {
        let addresses: [SocketAddr; 2] =
            [(Ipv6Addr::UNSPECIFIED, self.port).into(), (Ipv4Addr::UNSPECIFIED, self.port).into()];
        TcpListener::bind(addresses.as_slice())?.incoming().for_each(drop);
        Ok(())
    }
}
