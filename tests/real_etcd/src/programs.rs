//! Paths of the real etcd programs, directories, unused addresses, and waiting.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

pub use quorate_support::programs::program;
use rustix::fs::statvfs;
use tempfile::TempDir;

/// Longer than anything takes on a busy machine with two cores.
pub const PATIENCE: Duration = Duration::from_mins(3);
/// Interval of checks while waiting.
pub(crate) const LOOK: Duration = Duration::from_millis(10);
/// Space in the memory's file system that tests and benches may use.
const ROOM: u64 = 4 << 30;

/// A process that is killed with this value.
pub struct Running(pub Child);

impl Running {
    /// Starts it.
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Waits for a condition, with a deadline.
pub async fn until(what: &str, condition: impl AsyncFnMut() -> bool) {
    until_within(PATIENCE, what, condition).await;
}

/// Waits for a condition, with a given deadline.
pub async fn until_within(patience: Duration, what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    let mut tick = tokio::time::interval(LOOK);
    while !condition().await {
        assert!(begun.elapsed() < patience, "waited {} s in vain until {what}", patience.as_secs());
        tick.tick().await;
    }
}

/// A directory in memory if there is room: a member preallocates 64 MB of WAL, and tests sync all the time.
pub fn quick_folder() -> TempDir {
    let memory = Path::new("/dev/shm");
    let roomy = statvfs(memory).is_ok_and(|numbers| numbers.f_bavail * numbers.f_frsize > ROOM);
    if roomy { TempDir::new_in(memory).unwrap() } else { TempDir::new().unwrap() }
}

/// Client and peer address of a new member: a loopback address of this process, with ports from the kernel. No other
/// process uses them.
pub fn own_addresses() -> [SocketAddr; 2] {
    static USED: AtomicU32 = AtomicU32::new(0);
    let used = USED.fetch_add(1, Ordering::Relaxed);
    let octet = |number: u32| u8::try_from(number % 250 + 2).unwrap();
    let process = std::process::id();
    let third = octet(process / 250 + 13 * (used / 250));
    let address = Ipv4Addr::new(127, octet(process), third, octet(used));
    // Both ports are bound at the same time, so that they differ.
    let listeners = [(); 2].map(|()| TcpListener::bind((address, 0)).unwrap());
    listeners.each_ref().map(|listener| listener.local_addr().unwrap())
}
