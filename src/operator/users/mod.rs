//! The controller of EtcdUsers. `quorate_plan::users` has its decisions and invariants.
//!
//! The unit of work is a cluster with all its users. Each change of a user makes etcd refuse the requests that are under way, so
//! changes are collected and sent together. And a user that a restore has brought back has no object that could be reconciled.

mod etcd;
mod objects;
mod recorder;
mod sizes;
mod sync;
mod watch;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdUser};
use tokio::time::Instant;

pub use self::objects::UserSample;
use self::sync::{Outcome, State};
use crate::change::Key;
use crate::context::Context;
use crate::control::{Controller, Shared, reconcile_changes, wait_for_crd};
use crate::failure::ReconcileError;
use crate::lock::lock;
use crate::metrics::Sample as _;
use crate::reconcile::Action;
use crate::scope::{Scope, Seen};
use crate::tracked::Cause;

/// Changes are collected until none has come for this time.
const DEBOUNCE: Duration = Duration::from_secs(1);
/// The longest time for which changes are collected.
const MAX_DEBOUNCE: Duration = Duration::from_secs(10);
/// Interval at which one member is asked whether users or fences have changed. The cost does not depend on the number of users.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest pause between two syncs without a change.
const MIN_BACKOFF: Duration = Duration::from_secs(2);
/// The longest pause before a failed sync is tried again.
const MAX_BACKOFF: Duration = Duration::from_mins(5);

struct Users {
    scopes: Vec<Scope>,
    /// By cluster.
    states: Mutex<BTreeMap<Key, State>>,
}

/// Runs the controller. There is one for all scopes, because a cluster's users may be in any.
pub(crate) async fn run_controller(scopes: &[Scope], shared: &Arc<Shared>) {
    shared.context.metrics.introduce::<UserSample>();
    for scope in scopes {
        wait_for_crd::<EtcdUser>(scope, &shared.context).await;
    }
    shared.context.memory.has_users.store(true, Ordering::Relaxed);
    let users = Users { scopes: scopes.to_vec(), states: Mutex::default() };
    reconcile_changes(users, watch::watch_users(scopes, &shared.watching).changes(), shared).await;
}

/// The syncs of one cluster's users without the controller's watches and timers, so that the simulator can choose their times.
pub struct UserSync {
    cluster: Key,
    state: State,
}

impl UserSync {
    /// From now on a cluster that begins with auth waits for a sync, as it does for the controller.
    pub fn start(context: &Context, namespace: &str, cluster: &str) -> Self {
        context.memory.has_users.store(true, Ordering::Relaxed);
        Self {
            cluster: Key { namespace: namespace.to_owned(), name: cluster.to_owned() },
            state: State::default(),
        }
    }

    pub async fn run(&mut self, context: &Context) -> Result<(), ReconcileError> {
        sync::sync_users(context, &context.scopes, &self.cluster, &mut self.state).await.map(drop)
    }
}

impl Controller for Users {
    type Object = EtcdCluster;
    const IS_CACHED: bool = false;

    fn kind() -> String {
        UserSample::KIND.to_owned()
    }

    async fn reconcile(
        &self,
        cluster: Arc<Seen<EtcdCluster>>,
        cause: Cause,
        context: Arc<Context>,
    ) -> Result<Action, ReconcileError> {
        let key = Key { namespace: cluster.namespace().unwrap_or_default(), name: cluster.name_any() };
        let mut state = lock(&self.states).remove(&key).unwrap_or_default();
        let action = self.step(&context, &key, cause, &mut state).await;
        if !matches!(action, Ok(Action::Gone)) {
            lock(&self.states).insert(key, state);
        }
        action
    }
}

impl State {
    /// Checks what no watch reports, and returns whether all of it is unchanged: sizes, users and fences in etcd, the labels of namespaces,
    /// and the CAs that applications must trust.
    async fn still_holds(&mut self, context: &Context) -> bool {
        if self.sizes.advance(self.known.members.as_ref()).await {
            return false;
        }
        // This function is called more often for the sizes than the checks below are due.
        if self.checked.is_some_and(|checked| checked.elapsed() < CHECK_INTERVAL / 2) {
            return true;
        }
        self.checked = Some(Instant::now());
        if let Some(trust) = &self.trust
            && !objects::still_trusts(context, trust).await
        {
            return false;
        }
        let (access, consents) = &self.consents;
        objects::read_consents(context, access).await.is_ok_and(|now| now == *consents)
            && self.known.still_holds().await
    }
}

impl Users {
    async fn step(
        &self,
        context: &Context,
        key: &Key,
        cause: Cause,
        state: &mut State,
    ) -> Result<Action, ReconcileError> {
        if cause != Cause::Check {
            state.due = None;
            state.failing_since = None;
            if state.collecting_since.get_or_insert_with(Instant::now).elapsed() < MAX_DEBOUNCE {
                return Ok(Action::Wait(DEBOUNCE));
            }
        }
        let time_left = state.due.and_then(|due| due.checked_duration_since(Instant::now()));
        if let Some(time_left) = time_left
            && state.still_holds(context).await
        {
            return Ok(Action::Quiet(
                state.sizes.time_until_advance(time_left.clamp(DEBOUNCE, CHECK_INTERVAL)),
            ));
        }
        state.collecting_since = None;
        state.due = None;
        let pause = match sync::sync_users(context, &self.scopes, key, state).await? {
            Outcome::NoUsers => return Ok(Action::Gone),
            Outcome::Settled(pause) => {
                state.failing_since = None;
                pause.max(MIN_BACKOFF)
            }
            Outcome::Failed(longest) => (state.failing_since.get_or_insert_with(Instant::now).elapsed() / 4)
                .min(longest)
                .clamp(MIN_BACKOFF, MAX_BACKOFF),
        };
        state.due = Some(Instant::now() + pause);
        state.checked = Some(Instant::now());
        if state.sizes.advance(state.known.members.as_ref()).await {
            state.due = None;
            return Ok(Action::Quiet(DEBOUNCE));
        }
        Ok(Action::Quiet(state.sizes.time_until_advance(pause.min(CHECK_INTERVAL))))
    }
}
