//! A node, as far as it concerns the members.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, Taint};
use kube::ResourceExt;

/// Kubernetes' label for the zone of a node.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// Nodes by name, or the reason why they cannot be read.
pub type Nodes = Result<BTreeMap<String, NodeState>, String>;

/// The properties of a node that decide whether a member may stay on it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeState {
    /// Whether the node is cordoned (`kubectl cordon`), or an autoscaler is about to remove it.
    pub cordoned: bool,
    /// Whether the kubelet does not report, or reports that the node is not ready.
    pub unreachable: bool,
    pub taints: Vec<Taint>,
    pub labels: BTreeMap<String, String>,
}

/// Whether a taint is set instead of a cordon, before a node is drained and removed.
fn is_drain(taint: &Taint) -> bool {
    const KEYS: [&str; 4] = [
        "karpenter.sh/disrupted",
        "karpenter.sh/disruption",
        "ToBeDeletedByClusterAutoscaler",
        "cloud.google.com/impending-node-termination",
    ];
    KEYS.contains(&taint.key.as_str()) && taint.effect != "PreferNoSchedule"
}

impl NodeState {
    pub fn of(node: &Node) -> Self {
        let spec = node.spec.clone().unwrap_or_default();
        let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let mut ready = conditions.filter(|condition| condition.type_ == "Ready");
        Self {
            unreachable: ready.any(|condition| condition.status != "True"),
            cordoned: spec.unschedulable.unwrap_or_default() || spec.taints.iter().flatten().any(is_drain),
            taints: spec.taints.unwrap_or_default(),
            labels: node.labels().clone(),
        }
    }

    pub fn zone(&self) -> Option<&str> {
        self.labels.get(ZONE).map(String::as_str)
    }
}
