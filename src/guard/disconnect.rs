//! Stops an etcd that does not serve, when the operator orders it. Clients stay with a member as long as it answers pings, and
//! etcd sends them away only when it stops.
//!
//! The operator knows that the other members have quorum without this one. Its order is an annotation of the Pod, which the kubelet
//! shows in a file.
//!
//! **Invariant (G-7):** etcd is stopped only by an order that was given after the guard's start and has not expired, and only if it
//! fails its readiness check for the time that the order names.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use rustix::process::Signal;
use serde::Deserialize;

use crate::config::Config;
use crate::log;
use crate::probe::is_ready;
use crate::stop::Stopper;

/// Interval at which the file is read, and etcd is asked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An etcd that still listens this long after SIGTERM does not run, and is killed. But a process that waits for its
/// disk would then keep its sockets open.
const SIGTERM_TIMEOUT: Duration = Duration::from_secs(1);
/// An etcd that reads or writes this many bytes during the check is busy with its database, and its disk works.
const MIN_PROGRESS_BYTES: u64 = 1 << 20;

/// The part of the annotation that concerns the guard (`src/plan/observed/silence.rs`). Times are seconds of the Unix epoch.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    since: u64,
    until: u64,
    check_seconds: u16,
}

impl Order {
    /// The order in this text, if it is valid at `now` for a guard that has run since `started`.
    pub fn valid(text: &[u8], started: u64, now: u64) -> Option<Self> {
        serde_json::from_slice(text).ok().filter(|order: &Self| order.since > started && now < order.until)
    }

    /// How long etcd must fail its readiness check.
    pub fn check_time(self) -> Duration {
        Duration::from_secs(self.check_seconds.into())
    }
}

struct Orders {
    file: PathBuf,
    started: u64,
    metrics: SocketAddr,
    clients: SocketAddr,
    /// Whether gRPC has its own server. That sends no client away while one connection has not ended its handshake, for up to two
    /// minutes (`stop` in grpc-go's server.go), so its closed port proves nothing.
    has_grpc_server: bool,
    stopper: Arc<Stopper>,
}

/// Waits for orders beside etcd, if the Pod has a file for them. The thread ends with the process.
pub fn start_waiting_for_orders(config: &Config, stopper: &Arc<Stopper>) {
    let (Some(file), Some(metrics), Some(clients)) = (
        config.order_file.clone(),
        config.listener("listen-metrics-urls"),
        config.listener("listen-client-urls"),
    ) else {
        return;
    };
    let has_grpc_server = !config.flags(&["listen-client-http-urls"]).is_empty();
    let orders = Orders {
        file,
        started: unix_time(),
        metrics,
        clients,
        has_grpc_server,
        stopper: Arc::clone(stopper),
    };
    thread::spawn(move || {
        while !orders.stopper.has_disconnected() {
            thread::sleep(POLL_INTERVAL);
            if orders.current().is_some_and(|order| orders.stays_ill(order)) {
                orders.obey();
            }
        }
    });
}

impl Orders {
    fn current(&self) -> Option<Order> {
        Order::valid(&fs::read(&self.file).ok()?, self.started, unix_time())
    }

    fn stays_ill(&self, order: Order) -> bool {
        let (end, before) = (Instant::now() + order.check_time(), self.disk_bytes());
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            if is_ready(self.metrics, left.max(POLL_INTERVAL)) {
                return false;
            }
            thread::sleep(POLL_INTERVAL.min(end.saturating_duration_since(Instant::now())));
        }
        self.disk_bytes().saturating_sub(before) < MIN_PROGRESS_BYTES && self.current().is_some()
    }

    /// The bytes that etcd has read from disks and written to them; 0 if the kernel does not count them.
    fn disk_bytes(&self) -> u64 {
        let text = self.stopper.etcd().and_then(|etcd| fs::read_to_string(format!("/proc/{etcd}/io")).ok());
        let count = |line: &str| {
            let number = line.strip_prefix("read_bytes: ").or_else(|| line.strip_prefix("write_bytes: "))?;
            number.parse::<u64>().ok()
        };
        text.unwrap_or_default().lines().filter_map(count).sum()
    }

    /// Whether a thread of etcd is in an uninterruptible wait.
    fn waits_for_disk(&self) -> bool {
        let threads = self.stopper.etcd().and_then(|etcd| fs::read_dir(format!("/proc/{etcd}/task")).ok());
        let waits = |thread: fs::DirEntry| {
            fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") D "))
        };
        threads.into_iter().flatten().flatten().any(waits)
    }

    fn obey(&self) {
        log::warn(
            "etcd does not serve, and the other members have quorum: it is stopped, so that its clients move to them",
        );
        self.stopper.stop_without_drain();
        thread::sleep(SIGTERM_TIMEOUT);
        let connected = TcpStream::connect_timeout(&self.clients, POLL_INTERVAL);
        let is_closed = connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
        if (!is_closed || self.has_grpc_server) && !self.waits_for_disk() {
            log::warn("etcd may still have clients a second after SIGTERM, and is killed");
            self.stopper.send(Signal::KILL);
        }
    }
}

fn unix_time() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
