//! Reads several keys at one revision.
//!
//! A transaction that only reads would do that in one request. But etcd 3.5.0 to 3.5.6 crashes if such a transaction is
//! cancelled, as by a deadline during a defragmentation (etcd issue 14110). So the mirror sends none.

use etcd_client::{Error, GetOptions, GetResponse, KvClient, ResponseHeader};
use futures::future::try_join_all;
use quorate_client::error::{EtcdError, classify};

use super::wire::to_own_key;
use crate::engine::transaction::OwnKey;

/// Limit of attempts to read keys whose revision is compacted meanwhile.
const MAX_ATTEMPTS: usize = 3;

/// Keys at one revision.
pub struct Keys {
    pub cluster: u64,
    pub revision: i64,
    /// The values, in the order of the requested keys.
    pub values: Vec<Option<OwnKey>>,
}

/// Reads keys linearizably, all at the same revision.
pub(crate) async fn read_keys(kv: &KvClient, keys: &[Vec<u8>]) -> Result<Keys, Error> {
    read_with(kv, &single_key_reads(keys)).await
}

fn single_key_reads(keys: &[Vec<u8>]) -> Vec<(Vec<u8>, GetOptions)> {
    keys.iter().map(|key| (key.clone(), GetOptions::new())).collect()
}

/// Reads keys like [`read_keys`], with options for each key.
pub(crate) async fn read_with(kv: &KvClient, keys: &[(Vec<u8>, GetOptions)]) -> Result<Keys, Error> {
    for _ in 1..MAX_ATTEMPTS {
        match read_once(kv, keys).await {
            Err(error) if classify(&error) == Some(EtcdError::Compacted) => {}
            read => return read,
        }
    }
    read_once(kv, keys).await
}

/// One round trip, unless a write comes between the reads.
async fn read_once(kv: &KvClient, keys: &[(Vec<u8>, GetOptions)]) -> Result<Keys, Error> {
    let revision_of = |read: &GetResponse| read.header().map_or(0, ResponseHeader::revision);
    let mut reads = read_each(kv, keys, 0).await?;
    let revision = reads.iter().map(revision_of).max().unwrap_or(0);
    if reads.iter().any(|read| revision_of(read) != revision) {
        reads = read_each(kv, keys, revision).await?;
    }
    let cluster = reads.first().and_then(GetResponse::header).map_or(0, ResponseHeader::cluster_id);
    let values = reads.iter().map(|read| read.kvs().first().map(to_own_key)).collect();
    Ok(Keys { cluster, revision, values })
}

/// Reads keys concurrently at a revision; with 0, each at the newest.
pub(crate) async fn read_at(
    kv: &KvClient,
    keys: &[Vec<u8>],
    revision: i64,
) -> Result<Vec<GetResponse>, Error> {
    read_each(kv, &single_key_reads(keys), revision).await
}

async fn read_each(
    kv: &KvClient,
    keys: &[(Vec<u8>, GetOptions)],
    revision: i64,
) -> Result<Vec<GetResponse>, Error> {
    let reads = keys.iter().map(|(key, options)| {
        let mut kv = kv.clone();
        let key = key.clone();
        let options = options.clone();
        async move { kv.get(key, Some(options.with_revision(revision))).await }
    });
    try_join_all(reads).await
}
