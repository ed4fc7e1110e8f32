//! Checks target revisions that the mirror did not make for other clients' changes of mirrored keys.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{Client, Error, WatchOptions};
use quorate_etcd::error::EtcdError;
use tokio::time::MissedTickBehavior;

use super::connect::read_status;
use super::quirks::progress_is_exact;
use super::wire::WATCH_BYTES;
use crate::config::MirrorId;
use crate::engine::assembler::STREAM;
use crate::engine::machine::GapCheck;
use crate::keyspace::{Fate, Keyspace, Side, Span, next_key};

/// Interval of progress requests: etcd answers them only while all watchers are up to date.
const PROGRESS_REQUEST_INTERVAL: Duration = Duration::from_millis(100);

/// Changes of mirrored keys by revision: their number, and one key.
type Changes = BTreeMap<i64, (u64, Vec<u8>)>;

/// Checks the revisions `from..=through`. The caller sets the deadline.
pub(crate) async fn check_gap(
    client: &Client,
    id: &MirrorId,
    keyspace: &Keyspace,
    from: i64,
    through: i64,
) -> Result<GapCheck, Error> {
    let unknown = GapCheck { unknown: true, ..GapCheck::default() };
    if !read_status(client).await?.is_some_and(|status| progress_is_exact(status.version())) {
        return Ok(unknown);
    }
    let checkpoint = id.key("checkpoint");
    let checkpoint_span = Span { start: checkpoint.clone(), end: Some(next_key(&checkpoint)) };
    let spans: Vec<Span> = keyspace.spans(Side::Target).into_iter().chain([checkpoint_span]).collect();
    let mut watches = client.watch_client().max_decoding_message_size(WATCH_BYTES);
    // Begins one revision early, like the watch of the source: see `machine/source.rs`.
    let start_revision = (from - 1).max(1);
    let options = |span: &Span| {
        WatchOptions::new().with_range(span.range_end()).with_start_revision(start_revision).with_fragment()
    };
    let Some((first, others)) = spans.split_first() else { return Ok(GapCheck::default()) };
    let mut stream = watches.watch(first.start.clone(), Some(options(first))).await?;
    for span in others {
        stream.watch(span.start.clone(), Some(options(span))).await?;
    }
    let mut clock = tokio::time::interval(PROGRESS_REQUEST_INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut created_watchers = 0;
    let mut changes = Changes::new();
    let mut own_revisions = Vec::new();
    loop {
        let message = tokio::select! {
            message = stream.message() => message?,
            _ = clock.tick(), if created_watchers == spans.len() => {
                stream.request_progress().await?;
                continue;
            }
        };
        let Some(message) = message else {
            return Err(Error::Internal("the watch has ended".to_owned()));
        };
        if message.canceled() {
            let is_compacted = message.compact_revision() > 0
                || EtcdError::of(message.cancel_reason()) == Some(EtcdError::Compacted);
            let unknown = GapCheck { compacted: message.compact_revision(), ..unknown };
            return if is_compacted {
                Ok(unknown)
            } else {
                Err(Error::Internal(message.cancel_reason().to_owned()))
            };
        }
        created_watchers += usize::from(message.created());
        let head = message.header().map_or(0, etcd_client::ResponseHeader::revision);
        if message.watch_id() == STREAM && head >= through {
            return Ok(classify_changes(changes, &own_revisions));
        }
        for kv in message.events().iter().filter_map(etcd_client::Event::kv) {
            let revision = kv.mod_revision();
            if kv.key() == checkpoint {
                own_revisions.push(revision);
            } else if (from..=through).contains(&revision)
                && matches!(keyspace.of_target(kv.key()), Fate::Mirrored(_))
            {
                changes.entry(revision).or_insert_with(|| (0, kv.key().to_vec())).0 += 1;
            }
        }
    }
}

/// Summarises the changes, without those in revisions that the mirror has made.
fn classify_changes(mut changes: Changes, own_revisions: &[i64]) -> GapCheck {
    for revision in own_revisions {
        changes.remove(revision);
    }

    GapCheck {
        writes: changes.values().map(|(count, _)| count).sum(),
        revisions: changes.into_iter().map(|(revision, (_, key))| (revision, key)).collect(),
        ..GapCheck::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_with_a_checkpoint_are_the_mirrors_own() {
        let changes = [(4, (2, b"a".to_vec())), (5, (1, b"b".to_vec())), (7, (3, b"c".to_vec()))];
        let gap = classify_changes(changes.into_iter().collect(), &[4, 6]);
        assert_eq!(
            gap,
            GapCheck {
                writes: 4,
                revisions: vec![(5, b"b".to_vec()), (7, b"c".to_vec())],
                ..GapCheck::default()
            }
        );
        assert_eq!(classify_changes(Changes::new(), &[3]), GapCheck::default());
    }
}
