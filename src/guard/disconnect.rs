//! Stops an etcd that does not serve, when the operator orders it. Clients stay with a member as long as it answers pings, and
//! etcd sends them away only when it stops.
//!
//! The operator knows that the other members have quorum without this one. The order is an annotation of the Pod, which the
//! kubelet shows in a file.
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
use crate::disk_activity::DiskActivity;
use crate::log;
use crate::probe::is_ready;
use crate::stop::Stopper;

/// Interval at which the file is read, and etcd's readiness is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An etcd that still listens this long after SIGTERM is stuck, and is killed. An etcd that waits for its disk is not
/// killed, because it would then keep its sockets open.
const SIGTERM_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// Whether gRPC has its own server. Such a server sends no client away while one connection has not ended its handshake, for up
    /// to two minutes (`stop` in grpc-go's server.go), so its closed port proves nothing.
    has_grpc_server: bool,
    stopper: Arc<Stopper>,
}

/// Waits for orders beside etcd, if the Pod has a file for them. The thread ends with the process.
pub(crate) fn start_waiting_for_orders(config: &Config, stopper: &Arc<Stopper>) {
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
            if orders.current().is_some_and(|order| orders.stays_unready(order)) {
                orders.stop_etcd();
            }
        }
    });
}

impl Orders {
    fn current(&self) -> Option<Order> {
        Order::valid(&fs::read(&self.file).ok()?, self.started, unix_time())
    }

    fn stays_unready(&self, order: Order) -> bool {
        let end = Instant::now() + order.check_time();
        let before = self.disk_activity();
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            if is_ready(self.metrics, left.max(POLL_INTERVAL)) {
                return false;
            }
            thread::sleep(POLL_INTERVAL.min(end.saturating_duration_since(Instant::now())));
        }
        !self.disk_activity().has_progressed_since(&before) && self.current().is_some()
    }

    fn disk_activity(&self) -> DiskActivity {
        self.stopper.etcd().map_or_default(DiskActivity::of_process)
    }

    fn stop_etcd(&self) {
        log::warn(
            "etcd does not serve, and the other members have quorum: it is stopped, so that its clients move to them",
        );
        self.stopper.stop_without_drain();
        thread::sleep(SIGTERM_TIMEOUT);
        let connected = TcpStream::connect_timeout(&self.clients, POLL_INTERVAL);
        let is_closed = connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
        if (!is_closed || self.has_grpc_server) && !self.disk_activity().is_waiting() {
            log::warn("etcd may still have clients a second after SIGTERM, and is killed");
            self.stopper.send(Signal::KILL);
        }
    }
}

fn unix_time() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
