//! Streams a snapshot from a member into a file.

use std::fs::File;
use std::io::{self, Write as _};
use std::time::Duration;

use etcd_client::Client;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};

use super::inspect::Sum;

/// A member that sends nothing for this time has ended, or cannot be reached.
const SILENCE: Duration = Duration::from_mins(1);
/// The disk writes so many bytes while the next ones come. One sync of the whole file would take seconds afterwards, in which a
/// member on the same disk cannot sync its log.
const PORTION: u64 = 32 << 20;

/// The snapshot could not be taken.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// etcd has refused, or the connection has ended.
    #[error("the member did not send its whole database")]
    Stream(#[from] etcd_client::Error),
    /// No more data have come.
    #[error("the member has sent nothing for {}s", SILENCE.as_secs())]
    Silent,
    /// The file cannot be written.
    #[error("the file cannot be written")]
    Write(#[from] io::Error),
}

/// Writes the snapshot into an empty file, and returns its checksum. Tells how many bytes have come, and how many are missing.
pub async fn save(
    client: &mut Client,
    file: &mut File,
    mut progress: impl FnMut(u64, u64),
) -> Result<Sum, SaveError> {
    let mut end = Instant::now() + SILENCE;
    let late = |_| SaveError::Silent;
    let mut stream = timeout_at(end, client.snapshot()).await.map_err(late)??;
    let (mut written, mut sum) = (0, Sum::default());
    let (mut synced, mut sync) = (0, None);
    while let Some(part) = timeout_at(end, stream.message()).await.map_err(late)?? {
        file.write_all(part.blob())?;
        sum.add(part.blob());
        written += part.blob().len() as u64;
        progress(written, part.remaining_bytes());
        if written - synced >= PORTION && sync.as_ref().is_none_or(JoinHandle::is_finished) {
            ended(sync).await?;
            let file = file.try_clone()?;
            (synced, sync) = (written, Some(spawn_blocking(move || file.sync_data())));
        }
        // An etcd that cannot read its file sends empty parts without end.
        if !part.blob().is_empty() {
            end = Instant::now() + SILENCE;
        } else if Instant::now() >= end {
            return Err(SaveError::Silent);
        }
    }
    ended(sync).await?;
    file.sync_all()?;
    Ok(sum)
}

/// Linux reports a failed write to one sync only, so the result of each counts.
async fn ended(sync: Option<JoinHandle<io::Result<()>>>) -> io::Result<()> {
    match sync {
        Some(sync) => sync.await?,
        None => Ok(()),
    }
}
