//! Evictions by the rules of the eviction API (`pkg/registry/core/pod/storage/eviction.go`), and the
//! PodDisruptionBudget's status as the disruption controller computes it (`pkg/controller/disruption`).

use std::collections::BTreeMap;

use quorate_plan::names;
use serde_json::{Value, json};

use super::apiserver::{Key, Request, agrees, failure, identity, not_found, uid_of};
use super::{CLUSTER, NAMESPACE, World, invariants, kubelet};

/// The disruption controller's last count.
#[derive(Clone, Default)]
pub(crate) struct Counted {
    /// The apiserver's version at that time.
    looked: u64,
    /// The PodDisruptionBudget's resourceVersion at that time.
    budget: Value,
    /// The Pods that the budget covers, by UID, and whether each is healthy.
    pods: BTreeMap<String, bool>,
}

impl Counted {
    /// Whether the last count took a Pod for healthy.
    pub(crate) fn takes_for_healthy(&self, pod: &str) -> bool {
        self.pods.get(pod) == Some(&true)
    }
}

fn key() -> Key {
    ("PodDisruptionBudget", NAMESPACE.to_owned(), CLUSTER.to_owned())
}

/// An empty selector covers no Pod.
fn covers(budget: &Value, pod: &Value) -> bool {
    let labels = budget["spec"]["selector"]["matchLabels"].as_object();
    labels.is_some_and(|labels| {
        !labels.is_empty() && labels.iter().all(|(label, value)| pod["metadata"]["labels"][label] == *value)
    })
}

/// A Pod that is being deleted counts as gone.
fn is_healthy(pod: &Value) -> bool {
    kubelet::is_ready(pod) && pod["metadata"]["deletionTimestamp"].is_null()
}

/// Counts again when the budget changes, or a Pod that it covers, or a covered Pod is deleted. The controller does not
/// notice a Pod that loses its label: `updatePod` looks for budgets by the new labels.
pub(super) fn count(world: &mut World) {
    if world.counted.looked == world.api.version() {
        return;
    }
    world.counted.looked = world.api.version();
    let Some(budget) = world.api.get("PodDisruptionBudget", CLUSTER) else { return };
    let version = budget["metadata"]["resourceVersion"].clone();
    let covered = world.api.all("Pod").filter(|pod| covers(budget, pod));
    let pods: BTreeMap<String, bool> = covered.map(|pod| (identity(pod).1, is_healthy(pod))).collect();
    let exists = |uid: &String| world.api.all("Pod").any(|pod| pod["metadata"]["uid"] == **uid);
    let before = &world.counted;
    let unnoticed = version == before.budget
        && pods.iter().all(|(uid, healthy)| before.pods.get(uid) == Some(healthy))
        && before.pods.keys().all(|uid| pods.contains_key(uid) || exists(uid));
    if unnoticed {
        return;
    }
    let (expected, healthy) = (pods.len(), pods.values().filter(|healthy| **healthy).count());
    let number = |field: &str| {
        let number = budget["spec"][field].as_u64().and_then(|count| usize::try_from(count).ok());
        number.unwrap_or_default()
    };
    let wanted = if budget["spec"]["maxUnavailable"].is_null() {
        number("minAvailable")
    } else {
        expected.saturating_sub(number("maxUnavailable"))
    };
    let status = json!({
        "observedGeneration": budget["metadata"]["generation"], "expectedPods": expected,
        "currentHealthy": healthy, "desiredHealthy": wanted,
        "disruptionsAllowed": if expected == 0 { 0 } else { healthy.saturating_sub(wanted) },
    });
    world.api.set_status(&key(), status);
    let version = world.api.get("PodDisruptionBudget", CLUSTER);
    let version = version.map_or_default(|budget| budget["metadata"]["resourceVersion"].clone());
    world.counted = Counted { looked: world.api.version(), budget: version, pods };
}

/// Asks for a Pod's eviction. Returns whether it was granted.
pub(crate) fn evict(world: &mut World, name: &str) -> bool {
    let Some((pod, uid)) = world.pod(name) else { return false };
    // Evictions of other applications' Pods do not matter here.
    let is_strange = world.foreign_objects.values().any(|stranger| uid_of(stranger) == uid);
    if is_strange || !pod["metadata"]["deletionTimestamp"].is_null() {
        return false;
    }
    // A Pod that has not started yet, or has ended, may always be evicted.
    let counts = pod["status"]["phase"] == "Running";
    let budget = world.api.get("PodDisruptionBudget", CLUSTER).filter(|budget| counts && covers(budget, pod));
    let status = budget.map(|budget| {
        let number = |field: &str| budget["status"][field].as_u64().unwrap_or_default();
        let spare = number("currentHealthy") >= number("desiredHealthy") && number("desiredHealthy") > 0;
        let observed = budget["status"]["observedGeneration"] == budget["metadata"]["generation"];
        (!kubelet::is_ready(pod) && spare, observed && number("disruptionsAllowed") > 0)
    });
    match status {
        Some((false, false)) => return false,
        // The budget counts the Pod as gone at once.
        Some((false, true)) => {
            let budget = world.api.get("PodDisruptionBudget", CLUSTER);
            let mut status = budget.map_or_default(|budget| budget["status"].clone());
            let left = status["disruptionsAllowed"].as_u64().unwrap_or_default().saturating_sub(1);
            status["disruptionsAllowed"] = left.into();
            world.api.set_status(&key(), status);
        }
        Some((true, _)) | None => {}
    }
    invariants::evicted(world, name);
    let now = world.clock();
    world.api.mark_deleted(&("Pod", NAMESPACE.to_owned(), name.to_owned()), &now);
    true
}

/// Answers the operator's request for an eviction.
pub(crate) fn asked(world: &mut World, request: &Request) -> (u16, String) {
    // The real controller counts while the operator repeats its eviction. Only the search needs the worst case.
    if world.transcript.is_some() {
        count(world);
    }
    let (code, answer) = if let Some(refusal) = world.api.forbids(request) {
        refusal
    } else {
        match world.api.get("Pod", &request.object()).map(|pod| agrees(pod, &request.body["preconditions"])) {
            None => not_found(),
            Some(Err(conflict)) => conflict,
            Some(Ok(())) if evict(world, &request.object()) => {
                (201, json!({"kind": "Status", "apiVersion": "v1", "status": "Success", "code": 201}))
            }
            Some(Ok(())) => {
                let words = "Cannot evict pod as it would violate the pod's disruption budget.";
                failure(429, "TooManyRequests", words)
            }
        }
    };
    (code, answer.to_string())
}

/// `kubectl drain` repeats its evictions, so they can also come between any two requests of the operator.
pub(crate) fn drain(world: &mut World) {
    if world.drained.is_empty() {
        return;
    }
    let is_drained = |pod: &&Value| {
        let node = pod["spec"]["nodeName"].as_str().is_some_and(|node| world.drained.contains(node));
        node && !pod["metadata"]["labels"][names::CLUSTER].is_null()
    };
    let names: Vec<String> = world.api.all("Pod").filter(is_drained).map(|pod| identity(pod).0).collect();
    for name in names {
        if evict(world, &name) {
            world.note(&format!("{name} is evicted"));
            world.evicted.insert(name, world.now);
        }
    }
}
