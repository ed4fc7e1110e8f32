//! Watches the objects of a kind, and what belongs to them.
//!
//! A watch only tells which object has changed, so only metadata is watched. Decisions use the data that are read in each
//! pass. So an object that cannot be read, because it was stored under another version of the CRD, does not hide others,
//! and no copies of objects are kept.

use std::time::Duration;

use k8s_openapi::NamespaceResourceScope;
use kube::runtime::controller::{Config as ControllerConfig, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::utils::Backoff;
use kube::runtime::watcher;
use kube::{Client, Resource, ResourceExt};

use crate::reconcile::Kind;
use crate::scope::{Scope, Seen};

/// Number of concurrent reconciles of a kind. Each spends most of its time waiting for the network.
const CONCURRENCY: u16 = 32;

/// Watches the objects of a kind. Its queue is limited by their number: kube keeps one entry for each object, and runs one
/// reconcile at a time for it.
pub fn objects<K: Kind>(scope: &Scope, client: &Client) -> Controller<Seen<K>> {
    Controller::new(scope.api::<Seen<K>>(client), watcher::Config::default())
        .with_config(ControllerConfig::default().concurrency(CONCURRENCY))
        .trigger_backoff(WatchPause)
}

/// Also watches the objects of `Child` that have the label of the kind.
pub fn children<K, Child>(
    controller: Controller<Seen<K>>,
    scope: &Scope,
    client: &Client,
) -> Controller<Seen<K>>
where
    K: Kind,
    Child: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + std::fmt::Debug
        + Send
        + Sync
        + 'static,
{
    let ours = watcher::Config::default().labels(K::LABEL);
    controller.watches(scope.api::<Seen<Child>>(client), ours, |child| owner(&child))
}

/// The custom resource that an object belongs to.
pub(crate) fn owner<K: Kind>(child: &impl ResourceExt) -> Option<ObjectRef<Seen<K>>> {
    let name = child.labels().get(K::LABEL)?;
    Some(ObjectRef::new(name).within(&child.namespace()?))
}

/// The pause after a watch has failed.
///
/// kube merges all watches into one stream, and an error of one watch pauses all of them. Its default pauses grow to
/// 30 s. A restart of the apiserver ends every watch two or three times: the connection is refused, the client is not
/// authorized yet, or the history is gone. So the operator once received no events for four minutes. Two replicas that
/// retry twice a second are no load for an apiserver.
struct WatchPause;

/// Longest pause.
const WATCH_PAUSE: Duration = Duration::from_millis(500);

impl Iterator for WatchPause {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(WATCH_PAUSE.mul_f64(0.5 + 0.5 * rand::random::<f64>()))
    }
}

impl Backoff for WatchPause {
    fn reset(&mut self) {}
}
