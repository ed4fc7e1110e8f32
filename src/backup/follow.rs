//! Keeps every change of an etcd in a store, a few seconds after it has happened.
//!
//! Nothing waits here for the store: when it does not answer, the watch ends, and the next one begins with the last revision
//! that is kept. etcd has the history until it is compacted.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use etcd_client::{Client, Error, LeaseClient, WatchOptions, WatchResponse};
use jiff::Timestamp;
use prost::Message as _;
use tokio::time::{Instant, timeout, timeout_at};

use crate::change_log::{LogEntry, Piece, text};
use crate::contents::KeyValue;
use crate::series::Series;
use crate::store::{Store, StoreError};

/// Changes are kept so long after the first one.
const PAUSE: Duration = Duration::from_secs(8);
/// A file has no more bytes than this, apart from its last revision.
const MOST_BYTES: usize = 4 << 20;
/// How exactly a moment can be named, in milliseconds.
const EXACTLY: i64 = 10;
/// Largest answer of a watch: etcd sends up to a thousand revisions in one.
const ANSWER: usize = 1 << 30;
/// How long etcd may take to begin the watch, or to tell the time to live of a lease.
const PATIENCE: Duration = Duration::from_secs(5);
/// What a lease gets that has ended before it was asked for.
const ENDED_SECONDS: i64 = 60;
/// Leases that are remembered. Otherwise they are written anew.
const LEASES: usize = 100_000;

/// The changes are not kept any more.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// etcd has compacted what comes next. A new snapshot is needed.
    #[error("etcd has compacted its history up to revision {0}, before it was kept")]
    Compacted(i64),
    /// The watch has left a revision out, as after a restore that has raised the revision. A new snapshot is needed.
    #[error("etcd has not sent revision {0}")]
    Skipped(i64),
    /// The watch has ended.
    #[error("the watch has ended")]
    Etcd(#[from] Error),
    /// The store has refused.
    #[error("the changes could not be kept")]
    Store(#[from] StoreError),
}

/// Where it begins.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// The last revision that is kept.
    pub kept: i64,
    /// A time before its end, in milliseconds since 1970.
    pub since: i64,
    /// etcd's revision now. What lies between was made while nothing watched.
    pub head: i64,
}

/// Changes that are not kept yet.
#[derive(Default)]
struct Pending {
    entries: Vec<LogEntry>,
    bytes: usize,
    /// The revision before the first one, and the last one.
    kept: i64,
    last: i64,
    /// When the first one was seen, and the last time that is written, in milliseconds since 1970.
    begins: i64,
    timed: i64,
    /// When they must be kept; `None` while there are none.
    due: Option<Instant>,
}

/// Keeps all changes from there on, until that fails. `on_progress` hears how far it has come.
pub async fn follow(
    client: &Client,
    store: &Store,
    series: &Series,
    start: Start,
    on_progress: impl Fn(i64),
) -> Result<Infallible, FollowError> {
    // It begins with the last revision that is kept. Of that one nothing can be missed, while releases before 3.4.34 and
    // 3.5.16 lose deletes of the first revision if history is compacted up to it.
    let options = WatchOptions::new().with_from_key().with_start_revision(start.kept.max(1)).with_fragment();
    let mut watches = client.watch_client().max_decoding_message_size(ANSWER);
    let late = |_| Error::WatchError("etcd does not begin it".to_owned());
    let mut stream = timeout(PATIENCE, watches.watch(vec![0], Some(options))).await.map_err(late)??;
    let (mut pending, mut leases, mut whole) = (Pending::after(start.kept), BTreeSet::new(), true);
    let keep = async |pending: &mut Pending| {
        if pending.due.is_some() {
            flush(store, series, std::mem::replace(pending, Pending::after(pending.last))).await?;
            on_progress(pending.kept);
        }
        Ok::<(), StoreError>(())
    };
    loop {
        let message = match pending.due.filter(|_| whole) {
            Some(due) if due <= Instant::now() => {
                keep(&mut pending).await?;
                continue;
            }
            Some(due) => match timeout_at(due, stream.message()).await {
                Ok(message) => message,
                Err(_) => continue,
            },
            None => stream.message().await,
        };
        let answer = match changes(message) {
            Ok(answer) => answer.0,
            // If etcd is lost for good, its last changes are here and nowhere else.
            Err(end) if whole => return Err(keep(&mut pending).await.map_or_else(Into::into, |()| end)),
            Err(end) => return Err(end),
        };
        whole = !answer.fragment;
        let now = Timestamp::now().as_millisecond();
        for event in answer.events {
            let (Some(kv), deleted) = (event.kv, event.r#type == 1) else { continue };
            let revision = kv.mod_revision;
            // Every revision changes a key.
            if revision > pending.last + 1 {
                keep(&mut pending).await?;
                return Err(FollowError::Skipped(pending.last + 1));
            }
            if revision > pending.last {
                // After an outage, etcd sends up to a thousand revisions in one answer. Those before this one are whole.
                if pending.bytes > MOST_BYTES {
                    keep(&mut pending).await?;
                }
                pending.begin(revision, now, if revision <= start.head { start.since } else { 0 });
            }
            if leases.len() > LEASES {
                leases.clear();
            }
            if kv.lease != 0 && leases.insert(kv.lease) {
                let seconds = life(client.lease_client(), kv.lease).await?;
                pending.entries.push(LogEntry::Lease(kv.lease, seconds));
            }
            pending.bytes += kv.encoded_len();
            pending.entries.push(if deleted {
                LogEntry::Delete(revision, KeyValue { key: kv.key, ..KeyValue::default() }.encode_to_vec())
            } else {
                LogEntry::Put(revision, kv.encode_to_vec())
            });
        }
    }
}

/// The answer of a watch that goes on.
fn changes(message: Result<Option<WatchResponse>, Error>) -> Result<WatchResponse, FollowError> {
    match message? {
        None => Err(Error::WatchError("etcd has closed it".to_owned()).into()),
        Some(answer) if !answer.canceled() => Ok(answer),
        Some(answer) if answer.compact_revision() > 0 => {
            Err(FollowError::Compacted(answer.compact_revision()))
        }
        Some(answer) => Err(Error::WatchError(answer.0.cancel_reason).into()),
    }
}

impl Pending {
    fn after(kept: i64) -> Self {
        Self { kept, last: kept, ..Self::default() }
    }

    /// Begins the next revision, and notes its time if that differs from the one before.
    fn begin(&mut self, revision: i64, now: i64, since: i64) {
        self.last = revision;
        if self.due.is_none() {
            (self.begins, self.due) = (now, Some(Instant::now() + PAUSE));
        }
        if (now - self.timed).abs() >= EXACTLY {
            self.timed = now;
            self.entries.push(LogEntry::Time(now, since));
        }
    }
}

/// Keeps the changes in a file.
async fn flush(store: &Store, series: &Series, mut pending: Pending) -> Result<(), StoreError> {
    let Piece { name, .. } = Piece::new(series, pending.kept + 1..=pending.last, pending.begins);
    pending.entries.insert(0, LogEntry::Name(name.clone()));
    let mut file = store.begin()?;
    let written = std::io::Write::write_all(file.as_file_mut(), &text(&pending.entries));
    written.map_err(|source| StoreError::File { what: format!("could not write {name}"), source })?;
    store.keep(file, &name, true, |_, _| ()).await
}

/// The time to live with which a lease was granted.
async fn life(mut leases: LeaseClient, id: i64) -> Result<i64, Error> {
    let late = |_| Error::WatchError("etcd does not tell the time to live of a lease".to_owned());
    let granted = timeout(PATIENCE, leases.time_to_live(id, None)).await.map_err(late)??.granted_ttl();
    Ok(if granted > 0 { granted } else { ENDED_SECONDS })
}
