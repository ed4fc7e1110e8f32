//! What all reconciles share: the clients, the clock, the permit to write, the metrics, and the operator's memory.

use std::sync::Arc;

use kube::Client;
use kube::api::ObjectMeta;
use kube::runtime::events::{Recorder, Reporter};
use quorate_etcd::address::Login;
use quorate_etcd::membership::Members;
use quorate_plan::inheritance::InheritanceRules;
use quorate_plan::installation::Installation;
use quorate_plan::invariants::checked_plan;
use quorate_plan::rules::Planner;

use crate::auth_store::{AuthStoreConnector, GrpcConnector};
use crate::cache::{Cache, Reads};
use crate::clock::Clock;
use crate::failure::ApplyError;
use crate::inheritance::Inheritance;
use crate::memory::Memory;
use crate::metrics::Metrics;
use crate::outlines::OutlinesByScope;
use crate::permit::WritePermit;
use crate::requests::Requests;
use crate::scope::Scope;
use crate::tracked::Tracked;

/// The part of the context that differs between reconciles. By default a reconcile reads anew, and caches nothing.
#[derive(Clone, Default)]
pub struct View {
    pub reads: Reads,
    /// The reconciled object, if its kind has a cache.
    pub object: Option<Arc<Tracked>>,
    /// Limits the reads of this and other reconciles.
    pub requests: Arc<Requests>,
    /// Whether a user has just edited the object, and waits.
    pub is_edited: bool,
    /// Whether the reconcile had to wait for its place in the queue.
    pub is_crowded: bool,
    /// Number of objects of the kind.
    pub objects: u32,
}

/// What a reconcile works with. Everything except `view` and `inheritance` is shared by all reconciles of this process.
#[derive(Clone)]
pub struct Context {
    pub client: Client,
    pub etcd: Arc<dyn Members>,
    pub recorder: Recorder,
    /// Settings of the installation, which apply to all objects.
    pub installation: Installation,
    pub metrics: Arc<Metrics>,
    /// The function that plans: [`checked_plan`], or in tests one with a planted bug.
    pub planner: Planner,
    /// Checked before every write.
    pub permit: Arc<WritePermit>,
    pub memory: Arc<Memory>,
    pub(crate) auth_store: Arc<dyn AuthStoreConnector>,
    /// The watched namespaces.
    pub(crate) scopes: Arc<[Scope]>,
    pub(crate) mirror_outlines: Arc<OutlinesByScope>,
    pub(crate) view: View,
    inheritance_rules: Arc<InheritanceRules>,
    pub(crate) inheritance: Arc<Inheritance>,
    pub(crate) clock: Clock,
}

impl Context {
    /// Creates a context with an empty memory.
    pub fn new(
        client: Client,
        etcd: Arc<dyn Members>,
        clock: Clock,
        installation: Installation,
        metrics: Arc<Metrics>,
        permit: Arc<WritePermit>,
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
            permit,
            memory: Arc::new(Memory::new(clock.clone())),
            auth_store: Arc::new(GrpcConnector),
            scopes: Arc::new([Scope::All]),
            mirror_outlines: Arc::default(),
            view: View::default(),
            inheritance_rules: Arc::default(),
            inheritance: Arc::default(),
            clock,
        }
    }

    /// The context of one reconcile.
    #[must_use]
    pub fn with(&self, view: View) -> Self {
        Self { view, ..self.clone() }
    }

    /// Sets which labels and annotations the objects of a custom resource inherit from it.
    pub fn set_inheritance_rules(&mut self, rules: InheritanceRules) {
        self.inheritance_rules = Arc::new(rules);
    }

    /// Replaces the client for etcd's auth, users and roles.
    pub fn set_auth_store(&mut self, connector: Arc<dyn AuthStoreConnector>) {
        self.auth_store = connector;
    }

    /// The context for one reconcile of this custom resource, with the metadata that its objects inherit.
    pub(crate) fn for_resource(&self, resource: &ObjectMeta) -> Self {
        Self { inheritance: Arc::new(Inheritance::of(&self.inheritance_rules, resource)), ..self.clone() }
    }

    /// Checks that this reconcile may change something. Every write but a status or an event does so first.
    pub(crate) fn may_write(&self) -> Result<(), ApplyError> {
        self.permit.check()?;
        if self.view.reads == Reads::Cached {
            return Err(ApplyError::Cached);
        }
        // The write's event may come late, or never: Secrets are not watched.
        self.cache().inspect(|cache| cache.forget_all());
        Ok(())
    }

    /// The client of etcd, which logs in as `login` if there is one. Guests of a handover may need that.
    pub(crate) fn etcd_as(&self, login: Option<Login>) -> Arc<dyn Members> {
        login.map_or_else(|| Arc::clone(&self.etcd), |login| self.etcd.with_login(login))
    }

    pub(crate) fn cache(&self) -> Option<&Cache> {
        self.view.object.as_ref().map(|object| &object.cache)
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
