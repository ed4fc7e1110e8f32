//! Reads which mirrored keys of a side were changed after a revision, up to now.
//!
//! A key of the mirror's own is written first, and the watch ends at that key: etcd sends the events of a watch in order, so
//! none is missing then. Progress answers would not prove that in every release (see `quirks.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryStreamExt;
use quorate_client::error::EtcdError;

use super::error::{ErrorKind, RequestError};
use crate::config::MirrorId;
use crate::engine::assembler::WatchEvent;
use crate::keyspace::{Fate, Keyspace, Side, Span, next_key};
use crate::switchover::site::Site;
use crate::text::{hidden_names, shown};

/// How long the changes may take to arrive.
const DEADLINE: Duration = Duration::from_secs(30);
/// Maximum total size of the changes that are collected.
const MAX_BYTES: usize = 64 << 20;
/// Limit of the keys that a message names.
const MAX_NAMED_KEYS: usize = 10;

/// Changes of mirrored keys, in order.
#[derive(Clone, Debug)]
pub struct Changes {
    pub events: Vec<WatchEvent>,
    /// The revision up to which `events` is complete.
    pub through: i64,
}

impl Changes {
    /// See [`log_and_hide_keys`].
    pub(crate) fn log_and_hide_keys(&self) -> String {
        let keys: BTreeSet<&[u8]> = self.events.iter().map(|event| event.change.key.as_slice()).collect();
        log_and_hide_keys(keys.into_iter())
    }
}

/// Writes the first keys to the log, and returns their parent prefixes for a message.
pub(crate) fn log_and_hide_keys<'a>(keys: impl Iterator<Item = &'a [u8]>) -> String {
    let names: Vec<String> = keys.take(MAX_NAMED_KEYS).map(shown).collect();
    let prefixes = hidden_names(&names).join(", ");
    tracing::warn!("{prefixes} stands for keys such as {}", names.join(", "));
    prefixes
}

/// Which changes are read.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    pub keyspace: &'a Keyspace,
    /// The side that is read. At the target, the mirror's own transactions are left out.
    pub side: Side,
    /// The last revision that is known already.
    pub since: i64,
    /// The revision of the key `owner`, if the changes end there. Otherwise they end now.
    pub before: Option<i64>,
}

/// The wanted changes. `None` if they are not known: the history is gone, they are too large or too slow to read,
/// or the user may not watch all keys between the mirror's own and the mapped ones.
pub async fn read_changes(site: &dyn Site, wanted: Wanted<'_>) -> Result<Option<Changes>, RequestError> {
    match tokio::time::timeout(DEADLINE, Box::pin(read_all_changes(site, wanted))).await {
        Err(_) => Ok(None),
        Ok(Err(error)) if error.is(EtcdError::PermissionDenied) || error.is(EtcdError::Compacted) => Ok(None),
        Ok(changes) => changes,
    }
}

async fn read_all_changes(site: &dyn Site, wanted: Wanted<'_>) -> Result<Option<Changes>, RequestError> {
    let id = site.id();
    let (end_key, end_revision) = match wanted.before {
        Some(revision) => (id.key("owner"), revision),
        None => (id.key("mark"), site.write(vec![site.put_op("mark", "")]).await?),
    };
    let mut collector = Collector::new(id, wanted);
    let mut span = extend_span(wanted.keyspace.hull(wanted.side), &end_key);
    if wanted.side == Side::Target {
        span = extend_span(span, &collector.checkpoint);
    }
    // Begins one revision early, like the watch of the source: see `machine/source.rs`.
    let mut answers = site.watch(vec![span], wanted.since.max(1)).await?;
    while let Some(response) = answers.try_next().await? {
        if let Some(canceled) = response.canceled {
            return if canceled.compacted > 0 {
                Ok(None)
            } else {
                Err(RequestError::of_message(canceled.reason))
            };
        }
        for event in response.events {
            if event.revision >= end_revision {
                return Ok(Some(Changes { events: collector.events, through: end_revision - 1 }));
            }
            collector.add(event);
        }
        if collector.bytes > MAX_BYTES {
            return Ok(None);
        }
    }
    Err(RequestError::new(ErrorKind::Other, "the watch has ended"))
}

/// Keeps the wanted events of a watch.
struct Collector<'a> {
    wanted: Wanted<'a>,
    /// Name of the checkpoint. A revision of the target that writes it is the mirror's own.
    checkpoint: Vec<u8>,
    own_revision: i64,
    events: Vec<WatchEvent>,
    bytes: usize,
}

impl<'a> Collector<'a> {
    fn new(id: &MirrorId, wanted: Wanted<'a>) -> Self {
        Self { wanted, checkpoint: id.key("checkpoint"), own_revision: 0, events: Vec::new(), bytes: 0 }
    }

    fn add(&mut self, event: WatchEvent) {
        let Wanted { keyspace, side, since, .. } = self.wanted;
        if side == Side::Target && event.change.key == self.checkpoint {
            self.own_revision = event.revision;
            while let Some(own) = self.events.pop_if(|earlier| earlier.revision == event.revision) {
                self.bytes -= own.change.bytes();
            }
        }
        let fate = match side {
            Side::Source => keyspace.of_source(&event.change.key),
            Side::Target => keyspace.of_target(&event.change.key),
        };
        if matches!(fate, Fate::Mirrored(_)) && event.revision > since && event.revision != self.own_revision
        {
            self.bytes += event.change.bytes();
            self.events.push(event);
        }
    }
}

/// The smallest span that has all of `span` and the key.
fn extend_span(span: Span, key: &[u8]) -> Span {
    let start = span.start.min(key.to_vec());
    let end = span.end.map(|end| end.max(next_key(key)));
    Span { start, end }
}
