//! Reads the data of a cluster, and records all its changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use etcd_client::{Error, EventType, GetOptions, SortOrder, SortTarget, Txn, TxnOp, WatchOptions};
use tokio::task::JoinHandle;

use crate::etcd::{Etcd, MESSAGE};
use crate::programs::{LOOK, PATIENCE, until};

/// Keys per read.
const PAGE: i64 = 10_000;
/// Puts in one transaction, and their bytes: within etcd's default limits.
const PUTS: usize = 128;
const BYTES: usize = 1_000_000;

/// An entry of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// Its value.
    pub value: Vec<u8>,
    /// Revision of its last write.
    pub modified: i64,
    /// Its lease, or 0.
    pub lease: i64,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The revision that it is a part of.
    pub revision: i64,
    /// Its key.
    pub key: Vec<u8>,
    /// The new value; `None` if the key was deleted.
    pub value: Option<Vec<u8>>,
}

/// Records all changes of a cluster from its start, in order.
pub struct Recorder {
    /// The revision at the start.
    begun: i64,
    changes: Arc<Mutex<Vec<Change>>>,
    task: JoinHandle<()>,
}

impl Etcd {
    /// Writes one key, and returns the revision.
    pub async fn put(&self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> i64 {
        let (key, value, client) = (key.into(), value.into(), self.client().await);
        let put = async || client.kv_client().put(key.clone(), value.clone(), None).await;
        answered("a put is acknowledged", put).await.header().unwrap().revision()
    }

    /// Deletes one key.
    pub async fn delete(&self, key: impl Into<Vec<u8>>) {
        let (key, client) = (key.into(), self.client().await);
        let delete = async || client.kv_client().delete(key.clone(), None).await;
        answered("a delete is acknowledged", delete).await;
    }

    /// Writes `<prefix>00000…` with values of that size, many in a transaction.
    pub async fn fill(&self, prefix: &str, keys: usize, size: usize) {
        let client = self.client().await;
        let numbers: Vec<usize> = (0..keys).collect();
        for some in numbers.chunks(PUTS.min(BYTES / size.max(1)).max(1)) {
            let put = |number: &usize| {
                let mut value = format!("{number} ").into_bytes();
                value.resize(size.max(value.len()), b'v');
                TxnOp::put(format!("{prefix}{number:05}"), value, None)
            };
            let transaction = Txn::new().and_then(some.iter().map(put).collect::<Vec<_>>());
            let done = async || client.kv_client().txn(transaction.clone()).await;
            answered("a transaction is acknowledged", done).await;
        }
    }

    /// The current revision. Waits while a leader is elected.
    pub async fn head(&self) -> i64 {
        let read = async || self.client().await.get("x", Some(GetOptions::new().with_count_only())).await;
        answered("the newest revision is known", read).await.header().unwrap().revision()
    }

    /// Compacts the whole history, and returns the current revision.
    pub async fn compact(&self) -> i64 {
        let head = self.head().await;
        let client = self.client().await;
        let compact = async || match client.kv_client().compact(head, None).await {
            // An earlier request has succeeded, but its answer was lost.
            Err(Error::GRpcStatus(status)) if status.message().contains("has been compacted") => Ok(()),
            answer => answer.map(drop),
        };
        answered("history is discarded", compact).await;
        head
    }

    /// All keys below a prefix; all keys for an empty one.
    pub async fn held(&self, prefix: &str) -> BTreeMap<Vec<u8>, Held> {
        let kv = self.client().await.kv_client().max_decoding_message_size(MESSAGE);
        let mut held = BTreeMap::new();
        let whole = GetOptions::new().with_sort(SortTarget::Key, SortOrder::Ascend).with_limit(PAGE);
        let mut next = if prefix.is_empty() { vec![0] } else { prefix.as_bytes().to_vec() };
        let options =
            if prefix.is_empty() { whole.with_from_key() } else { whole.with_range(end_of(prefix)) };
        loop {
            let read = async || kv.clone().get(next.clone(), Some(options.clone())).await;
            let mut answer = answered("keys are read", read).await;
            let more = answer.more();
            for kv in answer.take_kvs() {
                let (modified, lease) = (kv.mod_revision(), kv.lease());
                let (key, value) = kv.into_key_value();
                held.insert(key, Held { value, modified, lease });
            }
            if !more {
                return held;
            }
            next = held.last_key_value().unwrap().0.clone();
            next.push(0);
        }
    }

    /// Records all changes from now on.
    pub async fn record(&self) -> Recorder {
        let head = self.head().await;
        let mut client = self.client().await.watch_client().max_decoding_message_size(MESSAGE);
        let options = WatchOptions::new().with_all_keys().with_start_revision(head + 1);
        let mut stream = client.watch("", Some(options)).await.unwrap();
        let changes = Arc::new(Mutex::new(Vec::new()));
        let task = tokio::spawn({
            let changes = changes.clone();
            async move {
                // The stream ends with the cluster.
                while let Ok(Some(answer)) = stream.message().await {
                    assert!(!answer.canceled(), "the recorder was cancelled: {}", answer.cancel_reason());
                    changes.lock().unwrap().extend(answer.events().iter().map(|event| {
                        let kv = event.kv().unwrap();
                        let put = event.event_type() == EventType::Put;
                        let value = put.then(|| kv.value().to_vec());
                        Change { revision: kv.mod_revision(), key: kv.key().to_vec(), value }
                    }));
                }
            }
        });
        Recorder { begun: head, changes, task }
    }
}

impl Recorder {
    /// All changes so far.
    pub async fn all(&self, etcd: &Etcd) -> Vec<Change> {
        let head = etcd.head().await;
        until("all changes are recorded", async || {
            assert!(!self.task.is_finished(), "the recorder has ended");
            let changes = self.changes.lock().unwrap();
            changes.last().map_or(self.begun, |change| change.revision) >= head
        })
        .await;
        self.changes.lock().unwrap().clone()
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Retries until there is an answer, because etcd has none while it elects a leader.
async fn answered<T>(what: &str, mut ask: impl AsyncFnMut() -> Result<T, Error>) -> T {
    let begun = Instant::now();
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(error) => assert!(begun.elapsed() < PATIENCE, "waited in vain until {what}: {error}"),
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// The first key after all those with this prefix.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().unwrap() += 1;
    end
}
