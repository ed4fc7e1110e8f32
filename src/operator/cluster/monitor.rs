//! Asks the members of one cluster for their status between its reconciles, over connections that stay open. While clients write,
//! it also asks for a linearizable read, since a status does not show a stalled disk. Nothing is decided on these heartbeats: a
//! change only wakes the reconcile, which asks the members again.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use quorate_client::heartbeat::{Heartbeat, Pulse};
use quorate_client::survey::no_answer;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::membership::Members as Etcd;
use quorate_etcd::survey::Survey;
use quorate_etcd::vitals::{Limits, SEVERE_LATENCY};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use super::examiner::{Examiner, Measurements};
use super::timeouts::{ShortTimeout, Timeouts};
use crate::lock::lock;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// For this time after a write the heartbeats include a read, and come twice as often, since clients wait during a fault.
const BUSY_PERIOD_AFTER_WRITE: Duration = Duration::from_mins(1);
/// How long an observation still waits for a member with a short timeout.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);
/// For this time after a member is found so slow that its clients fail, observations may use [`ShortTimeout::All`].
const SHORT_TIMEOUT_PERIOD: Duration = Duration::from_secs(5);

/// The heartbeats of one cluster, and what they have found out.
#[derive(Default)]
pub(crate) struct Monitor {
    members: watch::Sender<Members>,
    /// Members that have not answered since a heartbeat timed out, or that have had no leader twice, so that a linearizable read
    /// would time out.
    silent: watch::Sender<BTreeSet<String>>,
    /// When the samples last found a member so slow that its clients fail.
    severe_slowness_at: watch::Sender<Option<Instant>>,
    timeouts: Mutex<Timeouts>,
}

/// The monitored members. A new value restarts the heartbeats.
#[derive(Clone, Default)]
struct Members {
    addresses: BTreeMap<String, Address>,
    identity: Option<ClientIdentity>,
    /// The members' answers in the observation that started the monitoring. The first heartbeats are compared with them.
    first_pulses: Vec<Pulse>,
    limits: Limits,
    measurements: Arc<Measurements>,
}

impl Monitor {
    /// Calls `changed` whenever a member answers differently than before. Never returns.
    pub(crate) async fn run(&self, changed: impl Fn()) {
        let mut receiver = self.members.subscribe();
        loop {
            let members = receiver.borrow_and_update().clone();
            let Members { addresses, identity, limits, measurements, .. } = &members;
            let examiner = Examiner { addresses, identity: identity.as_ref(), limits: *limits, measurements };
            let reads = watch::Sender::new(None);
            let on_new_verdict = || {
                let is_severe = lock(&measurements.examination)
                    .slow
                    .as_ref()
                    .is_some_and(|slow| slow.own >= SEVERE_LATENCY);
                if is_severe && !measurements.awaits_recovery.load(Ordering::Relaxed) {
                    self.severe_slowness_at.send_replace(Some(Instant::now()));
                }
                changed();
            };
            tokio::select! {
                () = Box::pin(self.ask_members(&members, &reads, &changed)) => {}
                () = examiner.run(reads.subscribe(), on_new_verdict) => {}
                _ = receiver.changed() => {}
            }
            self.silent.send_replace(BTreeSet::new());
        }
    }

    /// Sends the heartbeats, and reports the time of the slowest read of each round to `reads`. Never returns.
    async fn ask_members(
        &self,
        members: &Members,
        reads: &watch::Sender<Option<Duration>>,
        changed: impl Fn(),
    ) {
        let Members { addresses, identity, .. } = members;
        let mut before = members.first_pulses.clone();
        if addresses.is_empty() {
            return std::future::pending().await;
        }
        let mut heartbeats = Heartbeat::of_each(addresses.values(), identity.as_ref());
        let mut ticks = tokio::time::interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut revision = None;
        let mut last_write = None::<Instant>;
        loop {
            ticks.tick().await;
            let is_busy = last_write.is_some_and(|at| at.elapsed() < BUSY_PERIOD_AFTER_WRITE);
            if is_busy {
                ticks.reset_after(HEARTBEAT_INTERVAL / 2);
            }
            let answers = {
                let mut answers =
                    pin!(join_all(heartbeats.iter_mut().map(|heartbeat| send_heartbeat(heartbeat, is_busy))));
                if let Ok(answers) = tokio::time::timeout(SEVERE_LATENCY, &mut answers).await {
                    answers
                } else {
                    // The examiner need not wait for the deadline.
                    reads.send_modify(|read| {
                        *read = if is_busy { (*read).max(Some(SEVERE_LATENCY)) } else { None }
                    });
                    answers.await
                }
            };
            let slowest_read = if is_busy { answers.iter().map(|(_, read)| *read).max() } else { None };
            reads.send_replace(slowest_read);
            let current: Vec<Pulse> = answers.into_iter().map(|(pulse, _)| pulse).collect();
            let newest = heartbeats.iter().map(Heartbeat::revision).max();
            if std::mem::replace(&mut revision, newest).is_some_and(|before| Some(before) != newest) {
                last_write = Some(Instant::now());
            }
            let mut silent = self.silent.borrow().clone();
            for (name, (before, current)) in addresses.keys().zip(before.iter().zip(&current)) {
                if *current == Pulse::Silent || (before.lacks_leader() && current.lacks_leader()) {
                    silent.insert(name.clone());
                } else if *current != Pulse::Refused {
                    silent.remove(name);
                }
            }
            self.silent.send_replace(silent);
            // Only answers are compared, because connections to a dead node are refused and time out in turn.
            let answer = |pulse: &Pulse| matches!(pulse, Pulse::Answered { .. }).then_some(*pulse);
            if !current.iter().map(answer).eq(before.iter().map(answer)) {
                changed();
            }
            before = current;
        }
    }

    pub(super) fn must_ask_again(&self, tolerated: ShortTimeout) -> bool {
        lock(&self.timeouts).must_ask_again(tolerated)
    }

    pub(crate) fn stop(&self) {
        self.members.send_replace(Members::default());
    }

    fn start_monitoring(
        &self,
        addresses: &BTreeMap<String, Address>,
        identity: Option<&ClientIdentity>,
        survey: &Survey,
        limits: Limits,
        measurements: &Arc<Measurements>,
    ) {
        self.members.send_if_modified(|members| {
            let is_new = members.addresses != *addresses
                || members.identity.as_ref() != identity
                || members.limits != limits
                || !Arc::ptr_eq(&members.measurements, measurements);
            if is_new {
                let first_pulses =
                    survey.values().map(|answer| answer.as_ref().map_or(Pulse::Refused, Pulse::of)).collect();
                *members = Members {
                    addresses: addresses.clone(),
                    identity: identity.cloned(),
                    first_pulses,
                    limits,
                    measurements: measurements.clone(),
                };
            }
            is_new
        });
    }
}

/// A member's status, and the time that the heartbeat took. A voter that does not complete a wanted read counts as silent.
async fn send_heartbeat(heartbeat: &mut Heartbeat, with_read: bool) -> (Pulse, Duration) {
    let begun = Instant::now();
    match heartbeat.ask().await {
        pulse @ Pulse::Answered { learner: false, .. } if with_read => {
            (if heartbeat.reads().await { pulse } else { Pulse::Silent }, begun.elapsed())
        }
        pulse @ (Pulse::Answered { .. } | Pulse::Refused | Pulse::Silent) => (pulse, begun.elapsed()),
    }
}

/// Asks all members for an observation, and has them monitored from then on.
pub(super) async fn survey_members(
    etcd: &dyn Etcd,
    monitor: Option<&Monitor>,
    addresses: &BTreeMap<String, Address>,
    identity: Option<&ClientIdentity>,
    limits: Limits,
    measurements: &Arc<Measurements>,
) -> Survey {
    let ask = |members: BTreeMap<String, Address>| etcd.survey(members, identity.cloned());

    let Some(monitor) = monitor.filter(|monitor| !monitor.members.is_closed()) else {
        return ask(addresses.clone()).await;
    };
    let allowed = lock(&monitor.timeouts).begin();
    let ask_one = async |(name, address): (&String, &Address)| {
        let is_monitored = monitor.members.borrow().addresses.get(name) == Some(address);
        // The heartbeat may also time out while the survey waits.
        let short_timeout = async {
            let mut silent = monitor.silent.subscribe();
            let mut severe_slowness_at = monitor.severe_slowness_at.subscribe();
            let severe_slowness = async {
                let is_recent =
                    |at: &Option<Instant>| at.is_some_and(|at| at.elapsed() < SHORT_TIMEOUT_PERIOD);
                drop(severe_slowness_at.wait_for(is_recent).await);
                tokio::time::sleep(SHORT_TIMEOUT).await;
            };
            let silence = async { drop(silent.wait_for(|silent| silent.contains(name)).await) };
            let used = tokio::select! {
                () = silence => ShortTimeout::Silent,
                () = severe_slowness, if allowed == ShortTimeout::All => ShortTimeout::All,
            };
            tokio::time::sleep(SHORT_TIMEOUT).await;
            used
        };
        tokio::select! {
            answer = ask([(name.clone(), address.clone())].into()) => answer,
            used = short_timeout, if allowed != ShortTimeout::None && is_monitored => {
                lock(&monitor.timeouts).note(used);
                [(name.clone(), Err(no_answer()))].into()
            }
        }
    };
    let survey: Survey = join_all(addresses.iter().map(ask_one)).await.into_iter().flatten().collect();
    monitor.start_monitoring(addresses, identity, &survey, limits, measurements);
    survey
}
