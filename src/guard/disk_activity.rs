//! Distinguishes a process that is busy with its disk from one whose disk has stalled, by the kernel's counters in `/proc`.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use rustix::process::Pid;

/// An etcd that reads or writes this many bytes during a check is busy with its database.
const MIN_PROGRESS_BYTES: u64 = 1 << 20;

/// The counters of a process at one point in time. A counter that the kernel does not provide is zero.
#[derive(Debug, Default)]
pub(crate) struct DiskActivity {
    bytes_read: u64,
    /// The kernel counts a page when it is changed in the cache, so this does not advance during a sync.
    bytes_written: u64,
    waits: BTreeSet<Wait>,
}

/// An uninterruptible wait of a thread, as for a disk.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Wait {
    thread: PathBuf,
    /// How often the thread has gone to sleep. The thread's next wait has a higher number.
    sleep_count: u64,
}

impl DiskActivity {
    pub(crate) fn of_process(process: Pid) -> Self {
        let io = fs::read_to_string(format!("/proc/{process}/io")).unwrap_or_default();
        let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
        Self {
            bytes_read: counter(&io, "read_bytes"),
            bytes_written: counter(&io, "write_bytes"),
            waits: threads.filter_map(|thread| Wait::of_thread(thread.path())).collect(),
        }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waits.is_empty()
    }

    /// Whether the process has worked with its disk since `earlier`. A frozen file system or a full thin pool still completes reads, so
    /// reads count only if no thread has been blocked for the whole time.
    pub(crate) fn has_progressed_since(&self, earlier: &Self) -> bool {
        let mut bytes = self.bytes_written.saturating_sub(earlier.bytes_written);
        if self.waits.is_disjoint(&earlier.waits) {
            bytes = bytes.saturating_add(self.bytes_read.saturating_sub(earlier.bytes_read));
        }
        bytes >= MIN_PROGRESS_BYTES
    }
}

impl Wait {
    fn of_thread(thread: PathBuf) -> Option<Self> {
        let status = fs::read_to_string(thread.join("status")).ok()?;
        let is_uninterruptible = field(&status, "State")?.starts_with('D');
        is_uninterruptible.then(|| Self { thread, sleep_count: counter(&status, "voluntary_ctxt_switches") })
    }
}

/// The value in a line `name: value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

fn counter(text: &str, name: &str) -> u64 {
    field(text, name).and_then(|value| value.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{DiskActivity, Wait};

    /// The mebibytes read and written, and the number of the wait that one thread is in.
    fn activity(read: u64, written: u64, wait: Option<u64>) -> DiskActivity {
        let waits = wait.map(|sleep_count| Wait { thread: "7".into(), sleep_count }).into_iter().collect();
        DiskActivity { bytes_read: read << 20, bytes_written: written << 20, waits }
    }

    #[test]
    fn reads_count_as_progress_unless_a_thread_stays_blocked() {
        let earlier = activity(10, 10, Some(1));
        assert!(activity(20, 10, None).has_progressed_since(&earlier), "it hashes");
        assert!(activity(20, 10, Some(2)).has_progressed_since(&earlier), "it hashes, on a slow disk");
        assert!(activity(20, 20, Some(1)).has_progressed_since(&earlier), "a defragmentation copies keys");
        assert!(!activity(20, 10, Some(1)).has_progressed_since(&earlier), "only writes stall");
        assert!(!activity(10, 10, None).has_progressed_since(&earlier), "it does nothing");
    }
}
