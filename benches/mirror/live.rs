//! Measures the lag of changes: keys are put at a fixed rate, and a watcher on the target records when they arrive.
//!
//! The lag of a put is the time from sending it to the source until the watcher sees it, so it includes the put itself.
//! Puts are sent at fixed times, whether earlier ones have finished or not.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use etcd_client::{Client, EventType, WatchOptions};
use quorate_mirror::agent::config::Revisions;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Settings};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use crate::antagonist::DISTANCE;
use crate::contender::{Agent, Contender};
use crate::fenced_pair::File;
use crate::waits::Wait;
use crate::{MINOR, Plan};

const KEYS: &str = "/live/";
const PROBE: &str = "/probe";
const END: &str = "end";
/// Number of different keys: more than fit into one batch, so that no put is replaced by a later one.
const DISTINCT: u32 = 10_000;
/// How long the watcher waits after the last put.
const TAIL: Duration = Duration::from_secs(3);
/// Interval at which puts are sent.
const STEP: Duration = Duration::from_millis(1);
/// Revisions a second, at which the cost of padding is measured.
const PADDED_RATE: u32 = 2_000;
/// Budget for the lag with padding, relative to the lag without.
const PADDED_LAG_FACTOR: f64 = 1.2;

/// One run.
pub(crate) struct Lived {
    pub(crate) contender: Contender,
    pub(crate) distance: Duration,
    /// Puts per second.
    pub(crate) rate: u32,
    /// Number of puts sent.
    pub(crate) sent: usize,
    /// Lags of the puts that arrived, in milliseconds, sorted.
    pub(crate) lags: Vec<f64>,
    /// Peak memory in MiB.
    pub(crate) memory: f64,
}

pub(crate) async fn measure(plan: &Plan, samples: &mut Vec<Lived>) {
    let settings = || Settings::of(MINOR).durable();
    let mut pair = Pair::start(settings(), settings()).await;
    for distance in &plan.distances {
        for (rate, length) in &plan.rates {
            for contender in [plan.peer, Contender::Quorate] {
                let lived = run(&mut pair, contender, *distance, (*rate, *length)).await;
                println!("{}", lived.line());
                samples.push(lived);
            }
        }
    }
}

async fn run(
    pair: &mut Pair,
    contender: Contender,
    distance: Duration,
    (rate, length): (u32, Duration),
) -> Lived {
    pair.target.distance(Duration::ZERO);
    pair.source.etcd.empty().await;
    pair.target.etcd.empty().await;
    pair.target.distance(distance);
    let agent = Agent::start(contender, pair, None);
    under_load(pair, agent, contender, distance, (rate, length)).await
}

/// Compares the mean lag at 2,000 revisions a second with and without the padding of the follower's revision.
pub(crate) async fn padding() -> Vec<Wait> {
    let mut waits = Vec::new();
    for distance in [Duration::ZERO, DISTANCE] {
        let mut plain = Vec::new();
        let mut padded = Vec::new();
        for _ in 0..5 {
            plain.push(mean_lag(Revisions::Independent, distance).await);
            padded.push(mean_lag(Revisions::Rising, distance).await);
        }
        let plain = median(plain);
        let what = format!(
            "mean lag at 2,000 revisions a second and {distance:?}, with padding ({plain:.2?} without)"
        );
        waits.push(Wait::new(&what, median(padded), plain.mul_f64(PADDED_LAG_FACTOR)));
    }
    waits
}

fn median(mut lags: Vec<Duration>) -> Duration {
    lags.sort();
    lags[lags.len() / 2]
}

async fn mean_lag(revisions: Revisions, distance: Duration) -> Duration {
    let settings = || Settings::of(MINOR).durable();
    let pair = Pair::start(settings(), settings()).await;
    // The padding stays a margin below the source, so a new source would cause none.
    put(&pair.source.client().await, PADDED_RATE, Duration::from_secs(3)).await;
    pair.target.distance(distance);
    let mut file = File::of(&pair);
    file.change(|config| config.revisions = Some(revisions));
    let agent = Agent::with(&["--config", file.path().to_str().unwrap()]);
    let load = (PADDED_RATE, Duration::from_secs(8));
    let lived = under_load(&pair, agent, Contender::Quorate, distance, load).await;
    let head = pair.target.client().await.get(PROBE, None).await.unwrap().header().unwrap().revision();
    println!("{revisions:?}, target at revision {head}: {}", lived.line());
    Duration::from_secs_f64(lived.mean() / 1000.0)
}

async fn under_load(
    pair: &Pair,
    mut agent: Agent,
    contender: Contender,
    distance: Duration,
    (rate, length): (u32, Duration),
) -> Lived {
    follows(pair, &mut agent).await;
    let seen = tokio::spawn(seen(pair.target.client().await));
    let sent = put(&pair.source.client().await, rate, length).await;
    tokio::time::sleep(TAIL).await;
    // This key ends the watcher.
    pair.target.client().await.put(format!("{KEYS}end"), END, None).await.unwrap();
    let seen = seen.await.unwrap();
    let mut lags: Vec<f64> = sent
        .iter()
        .filter_map(|(number, sent)| Some((*seen.get(number)? - *sent).as_secs_f64() * 1000.0))
        .collect();
    lags.sort_by(f64::total_cmp);
    Lived { contender, distance, rate, sent: sent.len(), lags, memory: agent.end().await }
}

/// Waits until one change has arrived. Further ones would disturb the measurement.
async fn follows(pair: &Pair, agent: &mut Agent) {
    pair.source.etcd.put(PROBE, "").await;
    let mut target = pair.target.client().await;
    until("a change comes through", async || {
        agent.check();
        !target.get(PROBE, None).await.unwrap().kvs().is_empty()
    })
    .await;
}

/// Puts numbers at a rate; when each was sent.
async fn put(source: &Client, rate: u32, length: Duration) -> Vec<(u32, Instant)> {
    let mut sent = Vec::new();
    let mut puts = JoinSet::new();
    let all = rate * u32::try_from(length.as_secs()).unwrap();
    let mut step = tokio::time::interval(STEP);
    step.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let begun = Instant::now();
    for number in 0..all {
        let due = begun + Duration::from_secs(1) * number / rate;
        while Instant::now() < due {
            step.tick().await;
        }
        let mut client = source.kv_client();
        let key = format!("{KEYS}{:05}", number % DISTINCT);
        sent.push((number, Instant::now()));
        puts.spawn(async move { client.put(key, number.to_string(), None).await.unwrap() });
    }
    drop(puts.join_all().await);
    sent
}

/// The time at which each number was first seen, until the last key arrives.
async fn seen(mut target: Client) -> HashMap<u32, Instant> {
    let mut stream = target.watch(KEYS, Some(WatchOptions::new().with_prefix())).await.unwrap();
    let mut seen = HashMap::new();
    while let Some(answer) = stream.message().await.unwrap() {
        let now = Instant::now();
        for event in answer.events().iter().filter(|event| event.event_type() == EventType::Put) {
            let value = event.kv().unwrap().value_str().unwrap();
            if value == END {
                return seen;
            }
            seen.entry(value.parse().unwrap()).or_insert(now);
        }
    }
    seen
}

impl Lived {
    pub(crate) fn mean(&self) -> f64 {
        self.lags.iter().sum::<f64>() / f64::from(u32::try_from(self.lags.len()).unwrap())
    }

    /// A percentile of the lags of the puts that arrived.
    pub(crate) fn percentile(&self, hundredths: usize) -> f64 {
        let place = (self.lags.len() * hundredths / 100).min(self.lags.len().saturating_sub(1));
        self.lags.get(place).copied().unwrap_or(f64::NAN)
    }

    fn line(&self) -> String {
        let Self { contender, distance, rate, sent, lags, memory } = self;
        format!(
            "{rate} put/s at {distance:?}: {contender:?} {} of {sent} arrived, mean {:.1} ms, p50 {:.1}, p99 {:.1}, \
             {memory:.0} MiB",
            lags.len(),
            self.mean(),
            self.percentile(50),
            self.percentile(99)
        )
    }
}
