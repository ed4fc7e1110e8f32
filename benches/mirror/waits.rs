//! How long changes wait when connections fail or other clients are busy. The tests check only that the changes arrive.

use std::time::{Duration, Instant};

use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Settings, Side};

use crate::antagonist::{Antagonist, DISTANCE, IGNORE, OTHERS, PREFIX, probe};
use crate::contender::Agent;
use crate::{MINOR, Plan, calibration, switchovers};

/// Budget for work that waits for no deadline.
const AT_ONCE: Duration = Duration::from_secs(2);
/// Budget for giving up a silent connection.
const NOTICED: Duration = Duration::from_secs(20);
/// Budget for the 99th percentile of the lag in a quiet prefix.
const LAG: Duration = Duration::from_millis(200);
/// How long no client writes.
const SILENCE: Duration = Duration::from_secs(30);

/// A measured time, and the time that it must stay below.
pub(crate) struct Wait {
    pub(crate) what: String,
    pub(crate) took: Duration,
    pub(crate) budget: Duration,
}

impl Wait {
    pub(crate) fn new(what: &str, took: Duration, budget: Duration) -> Self {
        println!("{what}: {took:.2?}");
        Self { what: what.to_owned(), took, budget }
    }
}

pub(crate) async fn measure(plan: &Plan) -> Vec<Wait> {
    let mut waits = Vec::new();
    calibration::measure(&mut waits).await;
    silent_connections(&mut waits).await;
    unreachable_members(&mut waits).await;
    quiet_prefix(&mut waits).await;
    switchovers::measure(plan, &mut waits).await;
    waits
}

/// Starts an agent that reaches both sides through their proxies, and waits until the agent copies.
async fn agent(source: &Side, target: &Side, flags: &[&str]) -> Agent {
    let sides = ["--source", &source.endpoints(), "--target", &target.endpoints()];
    let agent = Agent::with(&[&sides, flags].concat());
    arrival(source, target).await;
    agent
}

/// The time until a new value is at the target.
async fn arrival(source: &Side, target: &Side) -> Duration {
    let begun = Instant::now();
    let key = format!("{PREFIX}arrives");
    let value = format!("{begun:?}");
    source.etcd.put(key.as_str(), value.as_str()).await;
    until("a change comes through", async || {
        target.etcd.held(&key).await.values().any(|held| held.value == value.as_bytes())
    })
    .await;
    begun.elapsed()
}

async fn silent_connections(waits: &mut Vec<Wait>) {
    let Pair { source, target } = &Pair::of(MINOR).await;
    let agent = agent(source, target, &[]).await;
    tokio::time::sleep(SILENCE).await;
    waits.push(Wait::new("a change after 30 s without writes", arrival(source, target).await, AT_ONCE));
    for (side, name) in [(source, "source"), (target, "target")] {
        side.forget();
        let what = format!("a change when the connections to the {name} are half-open");
        waits.push(Wait::new(&what, arrival(source, target).await, NOTICED));
    }
    let begun = Instant::now();
    agent.end().await;
    waits.push(Wait::new("the end of the agent after SIGTERM", begun.elapsed(), AT_ONCE));
}

async fn unreachable_members(waits: &mut Vec<Wait>) {
    let three = || Settings::of(MINOR).members(3);
    let Pair { source, target } = &Pair::start(three(), three()).await;
    let _agent = agent(source, target, &[]).await;
    let mut longest = Duration::ZERO;
    for member in 0..3 {
        let hold = |is_held| {
            source.proxies[member].hold(is_held);
            target.proxies[member].hold(is_held);
        };
        hold(true);
        longest = longest.max(arrival(source, target).await);
        hold(false);
    }
    waits.push(Wait::new("a change when one of three members of each side is unreachable", longest, NOTICED));
}

async fn quiet_prefix(waits: &mut Vec<Wait>) {
    let start = || Side::start(Settings::of(MINOR));
    let (source, narrow, whole) = tokio::join!(start(), start(), start());
    source.etcd.fill(PREFIX, 500, 100).await;
    source.etcd.fill(OTHERS, 500, 100).await;
    narrow.distance(DISTANCE);
    whole.distance(DISTANCE);
    let _agents =
        [agent(&source, &narrow, &["--prefix", PREFIX]).await, agent(&source, &whole, &IGNORE).await];
    let antagonist = Antagonist::start(&source.client().await, 100);
    tokio::time::sleep(Duration::from_secs(3)).await;
    antagonist.set_rate(700);
    let lags = probe(&source, [&narrow, &whole], |time| time >= Duration::from_secs(12)).await;
    antagonist.end().await;
    for (lag, copied) in lags.into_iter().zip(["the prefix", "all keys"]) {
        let what = format!(
            "p99 in a quiet prefix at 30 ms, beside 700 other writes and a compaction a second, copying {copied}"
        );
        waits.push(Wait::new(&what, lag, LAG));
    }
}
