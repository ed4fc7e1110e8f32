//! Limits the concurrent reads of all reconciles. More would only wait in the apiserver, in front of those for which a user waits.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::lock::lock;

const AT_ONCE: u32 = 12;
/// The same while an edited object is being read, and for [`YIELD`] after that.
const BESIDE_AN_EDIT: u32 = 2;
const YIELD: Duration = Duration::from_secs(1);

pub struct Requests {
    turns: Semaphore,
    /// When the last read for an edited object began.
    edited: Mutex<Option<Instant>>,
}

impl Default for Requests {
    fn default() -> Self {
        Self { turns: Semaphore::new(AT_ONCE as usize), edited: Mutex::default() }
    }
}

impl Requests {
    /// Waits until a read may be sent. One for an edited object never waits.
    pub(crate) async fn turn(&self, is_edited: bool) -> Option<SemaphorePermit<'_>> {
        if is_edited {
            *lock(&self.edited) = Some(Instant::now());
            return None;
        }
        let yields = lock(&self.edited).is_some_and(|at| at.elapsed() < YIELD);
        self.turns.acquire_many(if yields { AT_ONCE / BESIDE_AN_EDIT } else { 1 }).await.ok()
    }
}

/// Deadline of one request to the apiserver: far longer than a normal answer takes, but shorter than a lease.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn other_reads_make_room_for_an_edit_but_go_on() {
        let requests = Requests::default();
        let at_once = || (0..50).map_while(|_| requests.turn(false).now_or_never()).collect::<Vec<_>>().len();
        assert_eq!(at_once(), 12);
        requests.turn(true).await;
        assert_eq!(at_once(), 2);
        tokio::time::sleep(YIELD).await;
        assert_eq!(at_once(), 12);
    }
}
