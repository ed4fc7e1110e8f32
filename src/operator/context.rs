//! What all reconciles share: the clients, the clock, the permit to write, the metrics, and the operator's memory.

use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use kube::runtime::events::{Recorder, Reporter};
use quorate_etcd::membership::Members;
use quorate_plan::installation::Installation;
use quorate_plan::invariants::checked_plan;
use quorate_plan::rules::Planner;

use crate::clock::Clock;
use crate::memory::Memory;
use crate::metrics::Metrics;
use crate::permit::WritePermit;

/// Deadline of one request to the apiserver: far longer than a normal answer takes, but shorter than a lease.
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(10);

/// Shared by all reconciles of this process.
pub struct Context {
    /// Client of the apiserver.
    pub client: Client,
    /// Client of etcd's members.
    pub etcd: Arc<dyn Members>,
    /// Publishes events.
    pub recorder: Recorder,
    /// Settings of the installation, which apply to all objects.
    pub installation: Installation,
    /// Counters and gauges.
    pub metrics: Arc<Metrics>,
    /// The function that plans: [`checked_plan`], or in tests one with a planted bug.
    pub planner: Planner,
    /// Checked before every write.
    pub authority: Arc<WritePermit>,
    pub memory: Memory,
    clock: Clock,
}

impl Context {
    /// Creates a context with an empty memory.
    pub fn new(
        client: Client,
        etcd: Arc<dyn Members>,
        clock: Clock,
        installation: Installation,
        metrics: Arc<Metrics>,
        authority: Arc<WritePermit>,
    ) -> Self {
        let reporter = Reporter { controller: "quorate".to_owned(), instance: None };
        let recorder = Recorder::new(client.clone(), reporter);
        Self {
            client,
            etcd,
            recorder,
            installation,
            metrics,
            planner: checked_plan,
            authority,
            memory: Memory::new(clock.clone()),
            clock,
        }
    }

    /// The current time. Decisions about objects use no other clock.
    pub fn now(&self) -> jiff::Timestamp {
        (self.clock)()
    }

    /// Deletes the memory and the metrics of a deleted object.
    pub fn forget(&self, kind: &str, namespace: &str, name: &str) {
        self.metrics.forget(kind, namespace, name);
        self.memory.forget(kind, namespace, name);
    }
}
