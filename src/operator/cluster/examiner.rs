//! Measures the members of one cluster between its reconciles, when the heartbeats give a reason.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use quorate_client::vitals::{heap_bytes, sample};
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::vitals::{Examination, Limits, NOTICEABLE, SAMPLES, slow};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::lock::lock;

/// Pause between two samples while a member is known to be slow.
const WHILE_SLOW: Duration = Duration::from_secs(3);
/// Reads that are slow for a cause that all members share lead to two samples in this time, unless they get twice as slow.
const IN_VAIN: Duration = Duration::from_secs(20);
/// Interval at which the memory is read while clients write, and while they do not.
const WEIGHING: (Duration, Duration) = (Duration::from_secs(15), Duration::from_mins(5));

/// What the reconcile of a cluster and its examiner share.
#[derive(Debug, Default)]
pub struct Findings {
    pub examination: Mutex<Examination>,
    /// Whether the status has a slow member that has not recovered.
    pub(crate) awaits_recovery: AtomicBool,
}

pub(super) struct Examiner<'a> {
    pub(super) addresses: &'a BTreeMap<String, Address>,
    pub(super) identity: Option<&'a ClientIdentity>,
    pub(super) limits: Limits,
    pub(super) findings: &'a Arc<Findings>,
}

impl Examiner<'_> {
    /// `reads` has the slowest linearizable read of each heartbeat, or `None` while no client writes. Calls `changed` when the verdict
    /// changes. Never returns.
    pub(super) async fn run(&self, mut reads: watch::Receiver<Option<Duration>>, changed: impl Fn()) {
        // A verdict about other Pods says nothing about these.
        *lock(&self.findings.examination) = Examination::default();
        let (mut samples, mut weighed) = (Vec::new(), Instant::now());
        let (mut in_vain, mut is_retry) = (None::<(Instant, Duration)>, false);
        while reads.changed().await.is_ok() {
            let read = *reads.borrow_and_update();
            let before = lock(&self.findings.examination).clone();
            let mut after = before.clone();
            let awaits_recovery =
                self.findings.awaits_recovery.load(Ordering::Relaxed) || before.slow.is_some();
            let usual =
                in_vain.filter(|(at, _)| at.elapsed() < IN_VAIN).map_or(Duration::ZERO, |(_, read)| read * 2);
            let is_suspect = read.is_some_and(|read| read >= NOTICEABLE.max(usual));
            if self.addresses.len() > 2 && (is_suspect || awaits_recovery) {
                // Those of an earlier suspicion are too old.
                if !awaits_recovery {
                    samples.clear();
                }
                for _ in 0..if before.slow.is_some() { 1 } else { SAMPLES } {
                    samples.push(Box::pin(sample(self.addresses, self.identity)).await);
                    samples.drain(..samples.len().saturating_sub(SAMPLES));
                    after.judge(&samples, self.limits);
                    if after.slow.is_some() {
                        break;
                    }
                    if samples.last().and_then(|last| slow(last, self.limits)).is_none() {
                        // The first may have straddled the beginning of a fault.
                        is_retry = !is_retry;
                        in_vain = read.filter(|_| !is_retry).map(|read| (Instant::now(), read));
                        break;
                    }
                }
            }
            if weighed.elapsed() >= if read.is_some() { WEIGHING.0 } else { WEIGHING.1 } {
                Box::pin(self.weigh(&mut after)).await;
                weighed = Instant::now();
            }
            let verdict = |one: &Examination| {
                let slow = one.slow.as_ref().map(|slow| slow.member.clone());
                (slow, awaits_recovery.then(|| one.fast.clone()), one.short_of_memory.clone())
            };
            let (is_new, is_slow) = (verdict(&before) != verdict(&after), after.slow.is_some());
            if is_new {
                tracing::info!(slow = ?after.slow, short_of_memory = ?after.short_of_memory, "the members were measured");
            }
            *lock(&self.findings.examination) = after;
            if is_new {
                changed();
            }
            if is_slow || awaits_recovery {
                tokio::time::sleep(WHILE_SLOW).await;
            }
        }
        std::future::pending::<()>().await;
    }

    async fn weigh(&self, examination: &mut Examination) {
        let Some(limit) = self.limits.memory_bytes else { return };
        let sizes = join_all(self.addresses.values().map(heap_bytes)).await;
        for (name, bytes) in self.addresses.keys().zip(sizes) {
            examination.weigh(name, bytes.unwrap_or_default(), limit);
        }
    }
}
