//! Learns the sizes of a member's values from a snapshot, which costs the member no memory. Nothing is stored.

use std::time::Duration;

use etcd_client::Client;
use quorate_etcd::read_limits::LargestEntries;
use quorate_etcd::sieve::Sizes;
use tokio::time::{Instant, timeout};

/// While a snapshot is read, etcd reuses no page. So a long one could drive the database to its quota.
pub(crate) const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(30);
/// After this time, the rate so far shows whether the snapshot will end in time.
const RATE_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// The largest entries of all revisions that the member has now. `None` if it refuses a snapshot, or sends it too slowly.
pub(crate) async fn largest_entries(client: &Client) -> Option<LargestEntries> {
    let read = async {
        let begun = Instant::now();
        let mut stream = client.maintenance_client().snapshot().await.ok()?;
        let mut sizes = Sizes::default();
        let mut received = 0_u128;
        while let Some(piece) = stream.message().await.ok()? {
            sizes.push(piece.blob()).ok()?;
            received += piece.blob().len() as u128;
            let total = received + u128::from(piece.remaining_bytes());
            let elapsed = begun.elapsed();
            if elapsed > RATE_KNOWN_AFTER
                && elapsed.as_millis() * total > SNAPSHOT_DEADLINE.as_millis() * received
            {
                return None;
            }
        }
        Some(sizes.largest)
    };
    timeout(SNAPSHOT_DEADLINE, read).await.ok()?
}
