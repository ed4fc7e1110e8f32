//! The container's standard output and standard error. The container runtime writes them to the node's disk, which may hang.
//! Neither etcd nor the guard may wait for that, so each stream has a queue, and lines that do not fit are dropped.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// Enough for the stack traces of a crash, and for many seconds of etcd's debug log.
const BUFFER_BYTES: usize = 4 << 20;
/// How long the guard waits for each stream when it ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) static STDOUT: LazyLock<Arc<Queue>> = LazyLock::new(|| Queue::writing_to(io::stdout()));
pub(crate) static STDERR: LazyLock<Arc<Queue>> = LazyLock::new(|| Queue::writing_to(io::stderr()));

/// Bytes that wait for a stream.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    bytes: Vec<u8>,
    dropped: usize,
    is_writing: bool,
}

/// Waits briefly until everything is written.
pub(crate) fn flush() {
    STDERR.wait_until_empty();
    STDOUT.wait_until_empty();
}

impl Queue {
    /// Creates a queue, and starts the thread that writes it to `sink`. The thread ends with the process.
    fn writing_to(mut sink: impl Write + Send + 'static) -> Arc<Self> {
        let queue = Arc::new(Self::default());
        let own = Arc::clone(&queue);
        thread::spawn(move || {
            loop {
                // A stream that fails is no reason to stop a database.
                drop(sink.write_all(&own.next()).and_then(|()| sink.flush()));
            }
        });
        queue
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a line, or drops it if the queue is full. Never waits for the stream.
    pub(crate) fn push(&self, line: &[u8]) {
        let mut state = self.state();
        if state.bytes.len() + line.len() > BUFFER_BYTES {
            state.dropped += 1;
        } else {
            state.bytes.extend_from_slice(line);
            self.changed.notify_all();
        }
    }

    fn next(&self) -> Vec<u8> {
        let mut state = self.state();
        state.is_writing = false;
        self.changed.notify_all();
        let waited = self.changed.wait_while(state, |state| state.bytes.is_empty());
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let State { mut bytes, dropped, .. } =
            std::mem::replace(&mut *state, State { is_writing: true, ..State::default() });
        if dropped > 0 {
            let message = format!("{dropped} lines were dropped, because the container's log was not read");
            bytes.extend(line("warn", &message).bytes());
        }
        bytes
    }

    fn wait_until_empty(&self) {
        let is_busy = |state: &mut State| state.is_writing || !state.bytes.is_empty();
        drop(self.changed.wait_timeout_while(self.state(), FLUSH_TIMEOUT, is_busy));
    }
}

/// A line of the guard, in etcd's format.
pub(crate) fn line(level: &str, message: &str) -> String {
    format!("{}\n", serde_json::json!({"level": level, "caller": "quorate-guard", "msg": message}))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_stream_that_is_not_read_holds_nobody_up_and_the_loss_is_logged() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = Queue::writing_to(writer);
        let sent = 3 * BUFFER_BYTES / 1024;
        for _ in 0..sent {
            queue.push(format!("{}\n", "x".repeat(1023)).as_bytes());
        }
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        let mut passed = 0;
        let mut dropped = 0;
        while passed + dropped < sent {
            let line = lines.next().unwrap();
            match line.split_once("\"msg\":\"") {
                Some((_, message)) => {
                    dropped += message.split(' ').next().unwrap().parse::<usize>().unwrap();
                }
                None => passed += line.len() / 1023,
            }
        }
        assert!(
            passed >= BUFFER_BYTES / 1024 && dropped >= BUFFER_BYTES / 1024 - 128,
            "{passed} passed, {dropped} dropped"
        );
    }
}
