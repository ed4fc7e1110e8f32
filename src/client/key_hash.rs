//! Hashes the keys of one member by reading them, for databases so large that etcd's own hash would keep clients waiting.
//!
//! A range request keeps writes waiting only while it counts its keys in the index. The hash covers every key as it is at one revision, but no older values.

use std::time::{Duration, Instant};

use etcd_client::{Client, StatusResponse};
use quorate_etcd::MemberId;
use quorate_etcd::address::Address;
use quorate_etcd::hash::KeyHash;
use quorate_etcd::read_limits::{LargestEntries, ReadLimits};
use quorate_etcd::survey::NoAnswer;

use crate::connect::Dialer;
use crate::error::{chain, error_message};
use crate::key_pages::KeyPages;
use crate::key_ranges::KeyRanges;
use crate::pace::Pace;

/// Adds a key to a hash. The order of the keys does not matter, because a snapshot has them in another one.
pub fn add_to_hash(sum: u32, key: &[u8], value: &[u8], [created, modified, version, lease]: [i64; 4]) -> u32 {
    let numbers = [created, modified, version, lease, i64::try_from(key.len()).unwrap_or_default()];
    let head = numbers.iter().fold(0, |hash, number| crc32c::crc32c_append(hash, &number.to_be_bytes()));
    sum.wrapping_add(crc32c::crc32c_append(crc32c::crc32c_append(head, key), value))
}

/// Hashes one member's keys at a revision. An address may be a Service, which leads to any member: with `member` only that member's
/// answers count. `largest` has the sizes at that revision, if they are known.
pub async fn hash_keys(
    address: &Address,
    dialer: &Dialer,
    revision: i64,
    member: Option<MemberId>,
    largest: Option<&LargestEntries>,
    deadline: Duration,
) -> Result<KeyHash, NoAnswer> {
    let hash = async {
        let mut client = dialer.connect(address).await.map_err(|error| chain(&error))?;
        let used_bytes = status_of(&mut client, member).await?.raft_used_db_size().unsigned_abs();
        let limits = ReadLimits::cautious(used_bytes);
        let page_keys = match largest {
            Some(largest) => limits.page_keys_for(used_bytes, largest),
            None => limits.page_keys(used_bytes),
        };
        let pages = KeyPages::of_member(KeyRanges::of(&[]), Some(revision), page_keys, None);
        let hash = hash_pages(&mut client, pages).await.map_err(|error| error_message(&error))?;
        // The client reconnects by itself, possibly to another member.
        status_of(&mut client, member).await?;
        Ok(KeyHash::of_keys(hash))
    };
    tokio::time::timeout(deadline, hash)
        .await
        .unwrap_or_else(|_| Err(format!("no hash within {}s", deadline.as_secs())))
}

/// Fails if the status is from another member than the expected one.
pub(crate) async fn status_of(
    client: &mut Client,
    member: Option<MemberId>,
) -> Result<StatusResponse, NoAnswer> {
    let status = client.status().await.map_err(|error| error_message(&error))?;
    if member.is_some_and(|member| status.header().is_none_or(|header| header.member_id() != member.0)) {
        return Err("its address leads to another member".to_owned());
    }
    Ok(status)
}

async fn hash_pages(client: &mut Client, mut pages: KeyPages) -> Result<u32, etcd_client::Error> {
    let mut sum = 0;
    let mut pace = Pace::new();
    let mut has_writers = false;
    while pages.next_key().is_some() {
        let begun = Instant::now();
        let head = pages.head();
        let keys = pages.next(client).await?.unwrap_or_default();
        for key in keys {
            sum = add_to_hash(
                sum,
                key.key(),
                key.value(),
                [key.create_revision(), key.mod_revision(), key.version(), key.lease()],
            );
        }
        has_writers |= head.is_some_and(|head| pages.head() != Some(head));
        if has_writers {
            pace.pause_if_due(begun.elapsed()).await;
        }
    }
    Ok(sum)
}
