//! Runs the tests of many seeds on all cores.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Calls `tell` for these seeds until it returns true for one or all are done. Returns the number of calls.
pub fn each(seeds: std::ops::Range<u64>, tell: impl Fn(u64) -> bool + Sync) -> u64 {
    let next = AtomicU64::new(seeds.start);
    let (told, stopped) = (AtomicU64::new(0), AtomicBool::new(false));
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                // Low priority: tests of real processes run at the same time and have time limits; this one has none.
                rustix::process::nice(15).unwrap();
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || stopped.load(Ordering::Relaxed) {
                        return;
                    }
                    let stop = catch_unwind(AssertUnwindSafe(|| tell(seed))).ok();
                    told.fetch_add(1, Ordering::Relaxed);
                    if stop != Some(false) {
                        stopped.store(true, Ordering::Relaxed);
                    }
                    assert!(stop.is_some(), "seed {seed} has caused the panic above");
                }
            });
        }
    });
    told.into_inner()
}
