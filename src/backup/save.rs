//! Streams a snapshot from a member into a file, and lets the disk write such a file while it grows.

use std::fs::File;
use std::io::{self, Write as _};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use etcd_client::Client;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};

use crate::inspect::Sum;

/// A member that sends nothing for this time has ended, or cannot be reached.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// The disk writes this many bytes while the next ones come, and the stream waits for the disk. The backlog stays small, because
/// the log sync of a member on the same disk has to wait for it.
const WRITE_CHUNK_BYTES: u64 = 4 << 20;
/// Time between two syncs of a file that grows.
const SYNC_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// etcd has refused, or the connection has ended.
    #[error("the member did not send its whole database")]
    Stream(#[from] etcd_client::Error),
    #[error("the member has sent nothing for {}s", IDLE_TIMEOUT.as_secs())]
    Silent,
    #[error("the file cannot be written")]
    Write(#[from] io::Error),
}

/// Writes the snapshot into an empty file, and returns its checksum. `progress` gets the bytes received and the bytes missing.
pub async fn save(
    client: &mut Client,
    file: &mut File,
    mut progress: impl FnMut(u64, u64),
) -> Result<Sum, SaveError> {
    let mut deadline = Instant::now() + IDLE_TIMEOUT;
    let timed_out = |_| SaveError::Silent;
    let mut stream = timeout_at(deadline, client.snapshot()).await.map_err(timed_out)??;
    let mut written = 0;
    let mut sum = Sum::default();
    let mut synced = 0;
    let mut sync = None;
    while let Some(chunk) = timeout_at(deadline, stream.message()).await.map_err(timed_out)?? {
        file.write_all(chunk.blob())?;
        sum.add(chunk.blob());
        written += chunk.blob().len() as u64;
        progress(written, chunk.remaining_bytes());
        if written - synced >= WRITE_CHUNK_BYTES {
            wait_for_sync(sync).await?;
            let file = file.try_clone()?;
            synced = written;
            sync = Some(spawn_blocking(move || file.sync_data()));
        }
        // An etcd that cannot read its file sends empty chunks without end.
        if !chunk.blob().is_empty() {
            deadline = Instant::now() + IDLE_TIMEOUT;
        } else if Instant::now() >= deadline {
            return Err(SaveError::Silent);
        }
    }
    wait_for_sync(sync).await?;
    file.sync_all()?;
    Ok(sum)
}

/// Syncs the file again and again while `work` fills and checks it, so that little is left for the caller's last sync.
pub(crate) async fn while_syncing<T>(file: File, work: impl Future<Output = T>) -> io::Result<T> {
    let (working, end) = channel::<()>();
    let syncs = spawn_blocking(move || -> io::Result<()> {
        while end.recv_timeout(SYNC_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            file.sync_data()?;
        }
        Ok(())
    });
    let result = work.await;
    drop(working);
    syncs.await??;
    Ok(result)
}

/// Waits for a running sync. Linux reports a failed write to one sync only, so no sync's result may be ignored.
async fn wait_for_sync(sync: Option<JoinHandle<io::Result<()>>>) -> io::Result<()> {
    match sync {
        Some(sync) => sync.await?,
        None => Ok(()),
    }
}
