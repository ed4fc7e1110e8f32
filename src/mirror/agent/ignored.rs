//! Counts the keys that each `ignore` pattern matches, so that a pattern which matches nothing is seen.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use super::config::{AgentConfig, likely_mistake};
use super::engine_settings::run_request;
use super::run::{Agent, RECORDS_AGAIN};
use super::status::AgentPhase;
use crate::client::connect::{describe_error, reach};
use crate::client::target::within;
use crate::client::wire::{PAGE_BYTES, page_of, range};
use crate::keyspace::{Side, next_key};
use crate::run::RunRequest;

/// A count reads the names of all keys.
const COUNT_AGAIN: Duration = Duration::from_hours(24);
/// Pause after a count that has failed.
const RETRY: Duration = Duration::from_mins(1);
/// Names in one answer.
const PAGE_KEYS: usize = 10_000;

impl Agent {
    /// Counts when the mirror streams, after each edit and once a day.
    pub(super) async fn count_ignored(&self, config: &AgentConfig) -> Infallible {
        self.state().known.ignored.retain(|pattern, _| config.ignore.contains(pattern));
        for (pattern, mistake) in config.ignore.iter().filter_map(|one| Some((one, likely_mistake(one)?))) {
            tracing::warn!("the ignore pattern {pattern:?} {mistake}");
        }
        loop {
            tokio::time::sleep(RECORDS_AGAIN).await;
            if config.ignore.is_empty() || self.status().phase != AgentPhase::Streaming {
                continue;
            }
            let Ok(request) = run_request(&self.state().known.carried_out(config), false) else { continue };
            let counted = count(&request).await;
            let pause = if counted.is_ok() { COUNT_AGAIN } else { RETRY };
            match counted {
                Ok(counts) => self.state().known.ignored = counts,
                Err(why) => tracing::info!("ignored keys were not counted: {why}"),
            }
            tokio::time::sleep(pause).await;
        }
    }
}

async fn count(request: &RunRequest) -> Result<BTreeMap<String, u64>, String> {
    let config = &request.settings.config;
    let keyspace = config.keyspace().map_err(|error| error.to_string())?;
    let client = reach(&request.source).await.map_err(|error| error.to_string())?;
    let mut kv = client.kv_client().max_decoding_message_size(PAGE_BYTES);
    let mut counts = vec![0; config.ignore.len()];
    for span in keyspace.spans(Side::Source) {
        let mut rest = Some(span);
        while let Some(span) = rest.take() {
            let read =
                within(kv.get(span.start.clone(), Some(range(&span, PAGE_KEYS).with_keys_only()))).await;
            let page = page_of(read.map_err(|error| describe_error(&request.source, &error))?);
            rest =
                page.entries.last().filter(|_| page.more).map(|last| span.from(Some(&next_key(&last.key))));
            for index in page.entries.iter().flat_map(|entry| keyspace.patterns_of(&entry.key)) {
                counts.get_mut(index).into_iter().for_each(|count| *count += 1);
            }
        }
    }
    Ok(config.ignore.iter().cloned().zip(counts).collect())
}
