//! Reads which mirrored keys of a side were changed after a revision, up to now.
//!
//! A key of the mirror's own is written first, and the watch ends at that key: etcd sends the events of a watch in order, so
//! none is missing then. Progress answers would not prove that in every release (see `quirks.rs`).

use std::time::Duration;

use etcd_client::{Client, Error, ResponseHeader, WatchOptions};
use quorate_client::error::{EtcdError, classify};

use super::connect::{Access, describe_error, reach};
use super::target::with_deadline;
use super::watch::response_of;
use super::wire::WATCH_BYTES;
use crate::config::MirrorId;
use crate::engine::assembler::WatchEvent;
use crate::keyspace::{Fate, Keyspace, Side, Span, next_key};

/// How long the changes may take to arrive.
const DEADLINE: Duration = Duration::from_secs(30);
/// Maximum total size of the changes that are collected.
const MAX_BYTES: usize = 64 << 20;

/// Changes of mirrored keys, in order.
#[derive(Clone, Debug)]
pub struct Changes {
    pub events: Vec<WatchEvent>,
    /// The revision up to which `events` is complete.
    pub through: i64,
}

/// The changes after `since`. `None` if they are not known: the history is gone, they are too large or too slow to read,
/// or the user may not watch all keys between the mirror's own and the mapped ones.
pub async fn changes(
    access: &Access,
    id: &MirrorId,
    keyspace: &Keyspace,
    since: i64,
) -> Result<Option<Changes>, String> {
    let client = reach(access).await.map_err(|error| error.to_string())?;
    match tokio::time::timeout(DEADLINE, read_all_changes(&client, id, keyspace, since)).await {
        Err(_) => Ok(None),
        Ok(Err(error)) if classify(&error) == Some(EtcdError::PermissionDenied) => Ok(None),
        Ok(changes) => changes.map_err(|error| describe_error(access, &error)),
    }
}

async fn read_all_changes(
    client: &Client,
    id: &MirrorId,
    keyspace: &Keyspace,
    since: i64,
) -> Result<Option<Changes>, Error> {
    let end_key = id.key("mark");
    let written = with_deadline(client.kv_client().put(end_key.clone(), "", None)).await?;
    let end_revision = written.header().map_or(0, ResponseHeader::revision);
    let span = extend_span(keyspace.hull(Side::Source), &end_key);
    // Begins one revision early, like the watch of the source: see `machine/source.rs`.
    let options =
        WatchOptions::new().with_range(span.range_end()).with_start_revision(since.max(1)).with_fragment();
    let mut watches = client.watch_client().max_decoding_message_size(WATCH_BYTES);
    let mut stream = watches.watch(span.start, Some(options)).await?;
    let mut events = Vec::new();
    let mut bytes = 0;
    while let Some(message) = stream.message().await? {
        let response = response_of(message);
        if let Some(canceled) = response.canceled {
            let denied =
                canceled.compacted == 0 && EtcdError::of(&canceled.reason) != Some(EtcdError::Compacted);
            return if denied { Err(Error::WatchError(canceled.reason)) } else { Ok(None) };
        }
        for event in response.events {
            if event.revision >= end_revision {
                return Ok(Some(Changes { events, through: end_revision - 1 }));
            }
            let is_mirrored = matches!(keyspace.of_source(&event.change.key), Fate::Mirrored(_));
            if event.revision > since && is_mirrored {
                bytes += event.change.bytes();
                events.push(event);
            }
        }
        if bytes > MAX_BYTES {
            return Ok(None);
        }
    }
    Err(Error::WatchError("the watch has ended".to_owned()))
}

/// The smallest span that has all of `span` and the key.
fn extend_span(span: Span, key: &[u8]) -> Span {
    let start = span.start.min(key.to_vec());
    let end = span.end.map(|end| end.max(next_key(key)));
    Span { start, end }
}
