//! Measures the members of one cluster between its reconciles, when the heartbeats give a reason.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use quorate_client::survey::metrics;
use quorate_client::vitals::sample;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::hash::Copies;
use quorate_etcd::vitals::{
    Examination, Limits, MIN_SLOW_LATENCY, MemberLimits, PodLimits, REQUIRED_SAMPLES, find_slow_member,
};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::lock::lock;

/// Pause between two samples while a member is known to be slow.
const SLOW_MEMBER_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// After two samples that found no single member as the cause of slow reads, no more are taken for this time, unless the reads get
/// twice as slow.
const RESAMPLE_COOLDOWN: Duration = Duration::from_secs(20);
/// Intervals at which the members' memory use is read: while clients write, and while they do not.
const BUSY_MEMORY_READ_INTERVAL: Duration = Duration::from_secs(15);
const IDLE_MEMORY_READ_INTERVAL: Duration = Duration::from_mins(5);
/// A member that receives the leader's database as a raft snapshot this often within [`COPIES_PERIOD`] is reported. One copy after a
/// start or a fault is normal.
const COPIES_BEFORE_REPORT: usize = 3;
const COPIES_PERIOD: Duration = Duration::from_hours(1);

/// What the reconcile of a cluster and its examiner share.
#[derive(Debug, Default)]
pub struct Measurements {
    pub examination: Mutex<Examination>,
    /// Whether the status has a slow member that has not recovered.
    pub(crate) awaits_recovery: AtomicBool,
    /// The limits of the members' Pods in the last observation.
    pub(crate) pod_limits: Mutex<BTreeMap<String, PodLimits>>,
}

/// Finds members that are slow, short of memory, or keep copying the database.
pub(super) struct Examiner<'a> {
    pub(super) addresses: &'a BTreeMap<String, Address>,
    pub(super) identity: Option<&'a ClientIdentity>,
    /// The resource limits of the spec.
    pub(super) limits: Limits,
    pub(super) measurements: &'a Arc<Measurements>,
}

impl Examiner<'_> {
    /// `reads` has the slowest linearizable read of each heartbeat, or `None` while no client writes. Calls `changed` when the verdict
    /// changes. Never returns.
    pub(super) async fn run(&self, mut reads: watch::Receiver<Option<Duration>>, changed: impl Fn()) {
        // An earlier verdict may be about other Pods.
        *lock(&self.measurements.examination) = Examination::default();
        let mut samples = Vec::new();
        let mut last_memory_read = Instant::now();
        let mut last_inconclusive = None::<(Instant, Duration)>;
        let mut may_retry = false;
        let mut copies = BTreeMap::new();
        while reads.changed().await.is_ok() {
            let read = *reads.borrow_and_update();
            let before = lock(&self.measurements.examination).clone();
            let mut after = before.clone();
            let awaits_recovery =
                self.measurements.awaits_recovery.load(Ordering::Relaxed) || before.slow.is_some();
            let threshold = last_inconclusive
                .filter(|(at, _)| at.elapsed() < RESAMPLE_COOLDOWN)
                .map_or(Duration::ZERO, |(_, read)| read * 2);
            let is_suspect = read.is_some_and(|read| read >= MIN_SLOW_LATENCY.max(threshold));
            if self.addresses.len() > 2 && (is_suspect || awaits_recovery) {
                // The samples of an earlier suspicion are too old.
                if !awaits_recovery {
                    samples.clear();
                }
                for _ in 0..if before.slow.is_some() { 1 } else { REQUIRED_SAMPLES } {
                    samples.push(Box::pin(sample(self.addresses, self.identity)).await);
                    samples.drain(..samples.len().saturating_sub(REQUIRED_SAMPLES));
                    let limits = self.member_limits();
                    after.judge(&samples, &limits);
                    if after.slow.is_some() {
                        break;
                    }
                    if samples.last().and_then(|last| find_slow_member(last, &limits)).is_none() {
                        // A sample without a slow member is repeated once, because it may have straddled the beginning of a fault.
                        may_retry = !may_retry;
                        last_inconclusive =
                            if may_retry { None } else { read.map(|read| (Instant::now(), read)) };
                        break;
                    }
                }
            }
            let interval = if read.is_some() { BUSY_MEMORY_READ_INTERVAL } else { IDLE_MEMORY_READ_INTERVAL };
            if last_memory_read.elapsed() >= interval {
                Box::pin(self.read_memory(&mut after, &mut copies)).await;
                last_memory_read = Instant::now();
            }
            let verdict = |examination: &Examination| {
                let slow = examination.slow.as_ref().map(|slow| slow.member.clone());
                let has_no_clients =
                    slow.as_ref().is_some_and(|name| examination.without_clients.contains(name));
                (
                    slow,
                    has_no_clients,
                    awaits_recovery.then(|| examination.fast.clone()),
                    examination.short_of_memory.clone(),
                    examination.keeps_copying.clone(),
                )
            };
            let has_new_verdict = verdict(&before) != verdict(&after);
            let is_slow = after.slow.is_some();
            if has_new_verdict {
                let slow = after.slow.as_ref().map_or("", |slow| slow.member.as_str());
                let [without_clients, short_of_memory] = [&after.without_clients, &after.short_of_memory]
                    .map(|names| names.iter().map(String::as_str).collect::<Vec<_>>().join(","));
                tracing::info!(slow, without_clients, short_of_memory, "the members were measured");
            }
            *lock(&self.measurements.examination) = after;
            if has_new_verdict {
                changed();
            }
            if is_slow || awaits_recovery {
                tokio::time::sleep(SLOW_MEMBER_POLL_INTERVAL).await;
            }
        }
        std::future::pending::<()>().await;
    }

    fn member_limits(&self) -> MemberLimits {
        MemberLimits { spec: self.limits, pods: lock(&self.measurements.pod_limits).clone() }
    }

    /// Updates which members are short of memory, and which keep copying the database. Only members with a memory limit are read.
    async fn read_memory(&self, examination: &mut Examination, copies: &mut BTreeMap<String, RecentCopies>) {
        let limits = self.member_limits();
        let mut limited = Vec::new();
        for (name, address) in self.addresses {
            if let Some(limit) = limits.of(name).memory_bytes {
                limited.push((name, address, limit));
            } else {
                examination.short_of_memory.remove(name);
            }
        }
        let addresses: Vec<&Address> = limited.iter().map(|(_, address, _)| *address).collect();
        let read =
            async |address| metrics(address).await.map_or_default(|all| (all.heap_bytes(), all.copies()));
        let found = join_all(addresses.into_iter().map(read)).await;
        examination.keeps_copying.clear();
        for ((name, _, limit), (bytes, counter)) in limited.into_iter().zip(found) {
            examination.update_memory_warning(name, bytes.unwrap_or_default(), limit);
            if copies.entry(name.clone()).or_default().note(counter, Instant::now()) >= COPIES_BEFORE_REPORT {
                examination.keeps_copying.insert(name.clone());
            }
        }
    }
}

/// When one etcd process was found to have copied the leader's database.
#[derive(Default)]
struct RecentCopies {
    counter: Option<Copies>,
    times: Vec<Instant>,
}

impl RecentCopies {
    /// Records a reading of the counter. Returns how many readings within [`COPIES_PERIOD`] have found a higher count than the one before.
    fn note(&mut self, counter: Option<Copies>, now: Instant) -> usize {
        if let Some((before, after)) = self.counter.zip(counter) {
            let has_restarted = after.count < before.count || after.started > before.started + 1.0;
            if has_restarted {
                self.times.clear();
            } else if after.count > before.count {
                self.times.push(now);
            }
        }
        self.counter = counter.or(self.counter);
        self.times.retain(|at| now.duration_since(*at) < COPIES_PERIOD);
        self.times.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_copies_of_the_running_process_count() {
        let mut recent = RecentCopies::default();
        let begun = Instant::now();
        let counts = [(0, 7), (1, 8), (2, 8), (3, 9), (62, 9), (62, 1)].map(|(minute, count)| {
            recent
                .note(Some(Copies { started: 0.0, count: count.into() }), begun + Duration::from_mins(minute))
        });
        assert_eq!(counts, [0, 1, 1, 2, 1, 0]);
    }
}
