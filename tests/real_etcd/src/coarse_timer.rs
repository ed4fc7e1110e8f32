//! The timer where the kernel has no timerfd. It rounds up to whole milliseconds, which is too coarse for benchmarks.

use std::io;
use std::time::Instant;

pub(crate) struct Timer;

impl Timer {
    #[expect(clippy::unnecessary_wraps, reason = "the same signature as on Linux")]
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self)
    }

    /// Waits until then; returns at once if that is over.
    pub(crate) async fn until(&mut self, due: Instant) -> io::Result<()> {
        tokio::time::sleep_until(due.into()).await;
        Ok(())
    }
}
