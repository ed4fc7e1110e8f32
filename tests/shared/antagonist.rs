//! Clients that write outside of a quiet prefix and compact the history, and probes of the lag inside the prefix.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{Client, EventType, WatchOptions};
use quorate_real_etcd::Side;
use quorate_real_etcd::programs::{PATIENCE, until};
use tokio::task::{JoinHandle, JoinSet};

pub(crate) const PREFIX: &str = "/catalogs/";

pub(crate) const LOCKS: &str = "/inventory/locks/etcd";

pub(crate) const OTHERS: &str = "/test/";

pub(crate) const IGNORE: [&str; 2] = ["--ignore", "/inventory/locks/etcd(/.*)?"];

/// Round-trip time between the data centres.
pub(crate) const DISTANCE: Duration = Duration::from_millis(30);

/// Interval at which the whole history is compacted.
pub(crate) const COMPACTION: Duration = Duration::from_secs(1);
/// Interval of changes inside the prefix while the other clients write the most.
const PROBES: Duration = Duration::from_millis(50);
/// Most writes that wait for an answer. With this limit the rate falls on a busy machine, and no backlog grows.
const IN_FLIGHT: usize = 100;

/// Two tasks that write and compact until they are stopped.
pub(crate) struct Antagonist {
    state: Arc<State>,
    tasks: [JoinHandle<()>; 2],
}

#[derive(Default)]
struct State {
    stop: AtomicBool,
    /// Writes per second.
    rate: AtomicU32,
    writes: AtomicU32,
    compactions: AtomicU32,
}

impl Antagonist {
    pub(crate) fn start(client: &Client, rate: u32) -> Self {
        let state = Arc::new(State::default());
        state.rate.store(rate, Ordering::Relaxed);
        let writes = tokio::spawn(write(client.clone(), state.clone()));
        let compactions = tokio::spawn(compact(client.clone(), state.clone()));
        Self { state, tasks: [writes, compactions] }
    }

    /// The number of writes and of compactions so far.
    pub(crate) fn counts(&self) -> [u32; 2] {
        [&self.state.writes, &self.state.compactions].map(|count| count.load(Ordering::Relaxed))
    }

    /// Changes the writes per second.
    pub(crate) fn set_rate(&self, rate: u32) {
        self.state.rate.store(rate, Ordering::Relaxed);
    }

    /// Stops both tasks, and returns the final counts.
    pub(crate) async fn end(mut self) -> [u32; 2] {
        self.state.stop.store(true, Ordering::Relaxed);
        for task in &mut self.tasks {
            task.await.unwrap();
        }
        self.counts()
    }
}

/// Half of the writes take and release locks, the others change unrelated keys. The writes run concurrently.
async fn write(client: Client, state: Arc<State>) {
    let (mut writes, mut due) = (JoinSet::new(), Instant::now());
    while !state.stop.load(Ordering::Relaxed) {
        due += Duration::from_secs(1) / state.rate.load(Ordering::Relaxed);
        tokio::time::sleep_until(due.into()).await;
        let number = state.writes.fetch_add(1, Ordering::Relaxed);
        let (mut kv, lock) = (client.kv_client(), format!("{LOCKS}/{}", number % 7));
        let other = format!("{OTHERS}{}", number % 1000);
        writes.spawn(async move {
            match number % 4 {
                0 => drop(kv.put(lock, "held", None).await.unwrap()),
                2 => drop(kv.delete(lock, None).await.unwrap()),
                _ => drop(kv.put(other, due.elapsed().as_nanos().to_string(), None).await.unwrap()),
            }
        });
        while writes.try_join_next().is_some() {}
        if writes.len() >= IN_FLIGHT {
            drop(writes.join_next().await);
            due = Instant::now();
        }
    }
    drop(writes.join_all().await);
}

async fn compact(mut client: Client, state: Arc<State>) {
    let mut clock = tokio::time::interval(COMPACTION);
    while !state.stop.load(Ordering::Relaxed) {
        clock.tick().await;
        let head = client.put("/head", "", None).await.unwrap().header().unwrap().revision();
        client.compact(head, None).await.unwrap();
        state.compactions.fetch_add(1, Ordering::Relaxed);
    }
}

/// The time at which each value of a key was seen.
struct Seen {
    task: JoinHandle<()>,
    values: Arc<std::sync::Mutex<BTreeMap<String, Instant>>>,
}

impl Seen {
    async fn start(target: &Side, key: &str) -> Self {
        let mut stream = target.client().await.watch(key, Some(WatchOptions::new())).await.unwrap();
        let values = Arc::new(std::sync::Mutex::new(BTreeMap::new()));
        let task = tokio::spawn({
            let values = values.clone();
            async move {
                while let Ok(Some(answer)) = stream.message().await {
                    let now = Instant::now();
                    for event in answer.events().iter().filter(|event| event.event_type() == EventType::Put) {
                        let value = event.kv().unwrap().value_str().unwrap().to_owned();
                        values.lock().unwrap().insert(value, now);
                    }
                }
            }
        });
        Self { task, values }
    }
}

impl Drop for Seen {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Changes a key of the prefix until `is_enough` holds for the time since the start, and waits until the last change is at both
/// targets. Returns the 99th percentile of the lag at each target.
pub(crate) async fn probe(
    source: &Side,
    targets: [&Side; 2],
    is_enough: impl Fn(Duration) -> bool,
) -> [Duration; 2] {
    let key = format!("{PREFIX}probe");
    let seen = [Seen::start(targets[0], &key).await, Seen::start(targets[1], &key).await];
    let mut client = source.client().await;
    let (begun, mut sent, mut clock) = (Instant::now(), Vec::new(), tokio::time::interval(PROBES));
    while !is_enough(begun.elapsed()) {
        assert!(begun.elapsed() < PATIENCE, "the probes do not come to an end");
        clock.tick().await;
        let value = sent.len().to_string();
        sent.push((value.clone(), Instant::now()));
        client.put(key.clone(), value, None).await.unwrap();
    }
    let last = sent.last().unwrap().0.as_str();
    until("the last change is seen", async || {
        seen.iter().all(|seen| seen.values.lock().unwrap().contains_key(last))
    })
    .await;
    seen.map(|seen| {
        let values = seen.values.lock().unwrap();
        // A value that was replaced before it was sent counts with its successor.
        let came = |at: usize| sent[at..].iter().find_map(|(value, _)| values.get(value));
        let lags = sent.iter().enumerate().map(|(at, (_, sent))| *came(at).unwrap() - *sent);
        high(lags.collect())
    })
}

/// The 99th percentile.
fn high(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() * 99 / 100]
}
