//! Counts the mirrored keys, and the keys that each `ignore` pattern matches, so that a user sees a pattern that matches nothing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use etcd_client::{Client, Error};

use super::config::{AgentConfig, likely_mistake};
use super::engine_settings::{run_request, site_access};
use super::run::Agent;
use super::status::AgentPhase;
use crate::client::connect::{describe_error, reach};
use crate::client::target::count_keys;
use crate::config::MirrorId;
use crate::keyspace::{Fate, Keyspace, OWN_KEYS, Side, Span};
use crate::patterns::{count_matching_keys, describe_mistake, visit_names};
use crate::release::renew_holding_lease;
use crate::run::RunRequest;

/// How often the agent checks whether a count is due.
const DUE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the counts by pattern, each of which reads the names of all keys.
const PATTERN_COUNT_INTERVAL: Duration = Duration::from_hours(24);
/// Pause after a count that has failed.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// The shortest pause between two counts of the mirrored keys.
const MIN_PAUSE: Duration = Duration::from_secs(5);
/// etcd counts by walking its index, so the pause between counts grows by a second for each this many keys.
const KEYS_PER_SECOND: u64 = 20_000;
/// The pause before the target's key names are read again, as a multiple of the time that the last read took.
const NAMES_PAUSE_FACTOR: u32 = 1000;

/// A message for each pattern that probably does not mean what its author thinks.
pub fn pattern_warnings(patterns: &[String]) -> Vec<String> {
    let warning = |pattern: &String| Some(describe_mistake(pattern, &likely_mistake(pattern)?));
    patterns.iter().filter_map(warning).collect()
}

/// A message for each result of [`count_matching_keys`].
pub fn describe_counts(counts: &BTreeMap<String, u64>) -> Vec<String> {
    let line = |(pattern, keys): (&String, &u64)| match keys {
        0 => format!("the ignore pattern '{pattern}' matches no key"),
        1 => format!("the ignore pattern '{pattern}' matches 1 key"),
        _ => format!("the ignore pattern '{pattern}' matches {keys} keys"),
    };
    counts.iter().map(line).collect()
}

/// Counts and logs as soon as `streaming` returns the settings of a mirror that streams, and then once a day.
pub async fn count_daily(
    streaming: impl Fn() -> Option<RunRequest>,
    store_counts: impl Fn(BTreeMap<String, u64>),
) -> ! {
    loop {
        tokio::time::sleep(DUE_CHECK_INTERVAL).await;
        let Some(request) = streaming() else { continue };
        let pause = match count_matching_keys(&request.source, &request.settings.config).await {
            Ok(counts) => {
                for line in describe_counts(&counts) {
                    tracing::info!("{line}");
                }
                store_counts(counts);
                PATTERN_COUNT_INTERVAL
            }
            Err(why) => {
                tracing::info!("ignored keys were not counted: {why}");
                RETRY_INTERVAL
            }
        };
        tokio::time::sleep(pause).await;
    }
}

impl Agent {
    /// Keeps the counts in the status current for one version of the file, and shows `doctor` that an agent runs.
    pub(super) async fn keep_counts_current(&self, config: &AgentConfig) -> ! {
        self.state().known.ignored.retain(|pattern, _| config.ignore.contains(pattern));
        for warning in pattern_warnings(&config.ignore) {
            tracing::warn!("{warning}");
        }
        // `follow` has validated the ID already.
        let Ok(id) = MirrorId::new(&config.id) else { std::future::pending().await };
        let streaming = || run_request(&self.streaming(config)?, false).ok();
        let follower =
            || site_access(config, config.other(&self.state().known.config_in_effect(config).active));
        tokio::select! {
            never = count_daily(streaming, |counts| self.state().known.ignored = counts) => never,
            never = self.count_mirrored(config) => never,
            never = renew_holding_lease(&id, follower) => never,
        }
    }

    /// The configuration in effect, while the mirror streams.
    fn streaming(&self, config: &AgentConfig) -> Option<AgentConfig> {
        (self.status().phase == AgentPhase::Streaming).then(|| self.state().known.config_in_effect(config))
    }

    /// Counts the mirrored keys whenever the follower has changed. No application waits for the follower, and it lacks the
    /// keys that `leases: Skip` leaves out.
    async fn count_mirrored(&self, config: &AgentConfig) -> ! {
        let mut last: Option<(String, FollowerCounter)> = None;
        loop {
            tokio::time::sleep(DUE_CHECK_INTERVAL).await;
            let Some(current) = self.streaming(config) else { continue };
            let follower = current.other(&current.active);
            let revision = self.reading(follower).revision;
            last.take_if(|(site, _)| site != follower);
            if last
                .as_ref()
                .is_some_and(|(_, counter)| counter.revision == revision && !counter.is_name_scan_due())
            {
                continue;
            }
            let Ok(request) = run_request(&current, false) else { continue };
            let previous = last.take().map(|(_, counter)| counter);
            // A connection that has worked may only need a new token.
            let retry_pause = if previous.is_some() { MIN_PAUSE } else { RETRY_INTERVAL };
            let pause = match FollowerCounter::count(previous, &request, revision).await {
                Ok((counter, keys)) => {
                    for (site, reading) in config.sites.iter().zip(&mut self.state().known.readings) {
                        reading.mirrored_keys = (site.name == follower).then_some(keys);
                    }
                    let pause = Duration::from_secs((keys + counter.ignored_keys()) / KEYS_PER_SECOND);
                    last = Some((follower.to_owned(), counter));
                    pause.max(MIN_PAUSE)
                }
                Err(why) => {
                    tracing::info!("the mirrored keys were not counted: {why}");
                    retry_pause
                }
            };
            tokio::time::sleep(pause).await;
        }
    }
}

/// What is kept from one count of the follower's keys to the next.
struct FollowerCounter {
    client: Client,
    keyspace: Keyspace,
    /// The follower's revision before the last count.
    revision: i64,
    /// `None` without patterns.
    ignored: Option<IgnoredAtFollower>,
}

/// The keys at the follower that an `ignore` pattern matches. etcd cannot count by pattern, so all names are read, which
/// costs far more.
struct IgnoredAtFollower {
    keys: u64,
    /// The follower's revision before the names were read.
    revision: i64,
    read_again_at: Instant,
}

impl FollowerCounter {
    /// Counts the mirrored keys. Returns the counter for the next time, and the number.
    async fn count(
        previous: Option<Self>,
        request: &RunRequest,
        revision: i64,
    ) -> Result<(Self, u64), String> {
        let config = &request.settings.config;
        let failed = |error| describe_error(&request.target, &error);
        let mut counter = match previous {
            Some(previous) => Self { revision, ..previous },
            None => Self {
                client: reach(&request.target).await.map_err(|error| error.to_string())?,
                keyspace: config.keyspace().map_err(|error| error.to_string())?,
                revision,
                ignored: None,
            },
        };
        if !config.ignore.is_empty() && (counter.ignored.is_none() || counter.is_name_scan_due()) {
            counter.ignored = Some(counter.count_ignored().await.map_err(failed)?);
        }
        let keys = counter.count_ranges().await.map_err(failed)?.saturating_sub(counter.ignored_keys());
        Ok((counter, keys))
    }

    fn ignored_keys(&self) -> u64 {
        self.ignored.as_ref().map_or(0, |ignored| ignored.keys)
    }

    fn is_name_scan_due(&self) -> bool {
        let is_due =
            |last: &IgnoredAtFollower| last.revision != self.revision && Instant::now() >= last.read_again_at;
        self.ignored.as_ref().is_some_and(is_due)
    }

    async fn count_ignored(&self) -> Result<IgnoredAtFollower, Error> {
        let begun = Instant::now();
        let mut keys = 0;
        let visit = |key: &[u8]| keys += u64::from(self.keyspace.of_target(key) == Fate::Ignored);
        visit_names(&self.client, self.keyspace.spans(Side::Target), visit).await?;
        let pause = (begun.elapsed() * NAMES_PAUSE_FACTOR).min(PATTERN_COUNT_INTERVAL);
        Ok(IgnoredAtFollower { keys, revision: self.revision, read_again_at: Instant::now() + pause })
    }

    /// The keys in the mapped ranges, without the mirrors' own.
    async fn count_ranges(&self) -> Result<u64, Error> {
        let own = Span::of_prefix(OWN_KEYS);
        let mut keys = 0;
        for span in self.keyspace.spans(Side::Target) {
            // A mapping contains either all of the mirrors' own keys or none.
            let own = if span.contains(OWN_KEYS) { count_keys(&self.client, own.clone()).await? } else { 0 };
            keys += count_keys(&self.client, span).await?.saturating_sub(own);
        }
        Ok(keys)
    }
}
