//! Limits the load that reading all keys puts on the members and on the reader.

use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit};

/// Deadline of a defragmentation, and of reading all keys: enough for 8 GiB at 5 MB/s.
pub(crate) const LONG_DEADLINE: Duration = Duration::from_mins(30);
/// The reader pauses whenever its waits for a member add up to this time.
const BURST_DURATION: Duration = Duration::from_millis(20);
/// Maximum number of large members that are read at the same time, of all clusters. Small ones have a separate limit of the same
/// size. Each reader needs up to 8 MiB.
const MAX_CONCURRENT_READERS: u32 = 9;

/// Waits until this number of members may be read. A large one takes minutes, so small ones have a queue of their own.
pub(crate) async fn wait_for_turn(members: usize, is_large: bool) -> Option<SemaphorePermit<'static>> {
    static LARGE: Semaphore = Semaphore::const_new(MAX_CONCURRENT_READERS as usize);
    static SMALL: Semaphore = Semaphore::const_new(MAX_CONCURRENT_READERS as usize);
    let queue = if is_large { &LARGE } else { &SMALL };
    queue
        .acquire_many(u32::try_from(members).unwrap_or(MAX_CONCURRENT_READERS).min(MAX_CONCURRENT_READERS))
        .await
        .ok()
}

/// Keeps a member busy for at most half of the time. So a reader takes at most half of one processor from it.
pub(crate) struct Pace {
    /// When the last pause ended.
    since: Instant,
    busy: Duration,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self { since: Instant::now(), busy: Duration::ZERO }
    }

    /// Pauses if that is due. `busy` is the longest time that one member took for the last page.
    pub(crate) async fn pause_if_due(&mut self, busy: Duration) {
        self.busy += busy;
        if self.busy >= BURST_DURATION {
            tokio::time::sleep_until((self.since + self.busy * 2).into()).await;
            *self = Self::new();
        }
    }
}
