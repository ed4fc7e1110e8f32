//! Hashes the keys of one member by reading them, for databases so large that etcd's own hash would keep clients waiting.
//!
//! A range request keeps writes waiting only while it counts its keys in the index. The hash covers every key as it is at one revision, but no older values.

use std::time::{Duration, Instant};

use etcd_client::{Client, StatusResponse};
use quorate_etcd::MemberId;
use quorate_etcd::address::Address;
use quorate_etcd::hash::KeyHash;
use quorate_etcd::survey::Silence;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::connect::Dialer;
use crate::error::{chain, error_message};
use crate::key_pages::KeyPages;

/// The reader pauses for as long as it has waited for pages, whenever that adds up to this time. So it takes at most half of one
/// processor from a member, and less from one that is busy.
const BURST: Duration = Duration::from_millis(20);

/// Deadline of a defragmentation, and of reading all keys: enough for 8 GiB at 5 MB/s.
pub(crate) const LONG_DEADLINE: Duration = Duration::from_mins(30);

/// So many large members are read at the same time, of all clusters, and as many small ones. Each needs up to 8 MiB.
const READERS: u32 = 9;

/// Waits until so many members may be read. A large one takes minutes, so small ones have a queue of their own.
pub(crate) async fn turn(members: usize, is_large: bool) -> Option<SemaphorePermit<'static>> {
    static LARGE: Semaphore = Semaphore::const_new(READERS as usize);
    static SMALL: Semaphore = Semaphore::const_new(READERS as usize);
    let queue = if is_large { &LARGE } else { &SMALL };
    queue.acquire_many(u32::try_from(members).unwrap_or(READERS).min(READERS)).await.ok()
}

/// When the reader's last pause ended.
pub(crate) struct Pace(Instant);

impl Pace {
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }

    pub(crate) async fn rest(&mut self) {
        if self.0.elapsed() >= BURST {
            tokio::time::sleep(self.0.elapsed()).await;
            *self = Self::new();
        }
    }
}

/// Adds a key to a hash. The order of the keys does not matter, because a snapshot has them in another one.
pub fn add(sum: u32, key: &[u8], value: &[u8], [created, modified, version, lease]: [i64; 4]) -> u32 {
    let numbers = [created, modified, version, lease, i64::try_from(key.len()).unwrap_or_default()];
    let head = numbers.iter().fold(0, |hash, number| crc32c::crc32c_append(hash, &number.to_be_bytes()));
    sum.wrapping_add(crc32c::crc32c_append(crc32c::crc32c_append(head, key), value))
}

/// Hashes one member's keys at a revision. An address may be a Service, which leads to any of them: with `member` only this one's
/// answers count.
pub async fn hash_keys(
    address: &Address,
    dialer: &Dialer,
    revision: i64,
    member: Option<MemberId>,
    deadline: Duration,
) -> Result<KeyHash, Silence> {
    let hash = async {
        let mut client = dialer.connect(address).await.map_err(|error| chain(&error))?;
        check_member(&mut client, member).await?;
        let hash = read(&mut client, revision).await.map_err(|error| error_message(&error))?;
        // The client reconnects by itself.
        check_member(&mut client, member).await?;
        Ok(KeyHash::of_keys(hash))
    };
    tokio::time::timeout(deadline, hash)
        .await
        .unwrap_or_else(|_| Err(format!("no hash within {}s", deadline.as_secs())))
}

async fn check_member(client: &mut Client, member: Option<MemberId>) -> Result<(), Silence> {
    if member.is_none() { Ok(()) } else { status_of(client, member).await.map(drop) }
}

/// Fails if the status is from another member than the expected one.
pub(crate) async fn status_of(
    client: &mut Client,
    member: Option<MemberId>,
) -> Result<StatusResponse, Silence> {
    let status = client.status().await.map_err(|error| error_message(&error))?;
    if member.is_some_and(|member| status.header().is_none_or(|header| header.member_id() != member.0)) {
        return Err("its address leads to another member".to_owned());
    }
    Ok(status)
}

async fn read(client: &mut Client, revision: i64) -> Result<u32, etcd_client::Error> {
    let (mut pages, mut sum, mut pace) = (KeyPages::of_member(revision), 0, Pace::new());
    while let Some(keys) = pages.next(client).await? {
        for key in keys {
            sum = add(
                sum,
                key.key(),
                key.value(),
                [key.create_revision(), key.mod_revision(), key.version(), key.lease()],
            );
        }
        pace.rest().await;
    }
    Ok(sum)
}
