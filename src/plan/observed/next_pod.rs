//! What is known about the Pods that members would get next.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The results of the checks in [`crate::facts::next_pod`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NextPods {
    /// Why the next Pod of a member would not run, by member. Only members that are about to restart are checked.
    pub obstacles: BTreeMap<String, Obstacle>,
    /// The user's objects that the Pods of all members need, and that are missing.
    pub missing: Vec<Missing>,
    /// The kinds of such objects that the operator may not read.
    pub unreadable: BTreeSet<NeededKind>,
    /// The memory limit in bytes that admission gives to etcd, by member. It is asked for directly before a Pod is created.
    pub memory_limits: BTreeMap<String, Option<u64>>,
}

/// The kinds of objects on which the start of a Pod depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NeededKind {
    Secret,
    ConfigMap,
    PersistentVolumeClaim,
    PersistentVolume,
    ServiceAccount,
    PriorityClass,
    ResourceQuota,
    Node,
}

impl fmt::Display for NeededKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}

/// Something that a Pod refers to, and that is not there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    #[error("the {kind} {name} does not exist")]
    Object { kind: NeededKind, name: String },
    #[error("the {kind} {name} has no key {key}")]
    Key { kind: NeededKind, name: String, key: String },
    #[error("the PersistentVolumeClaim {0} is being deleted")]
    DeletedClaim(String),
}

/// Why a Pod would not run. Each message ends with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("{0}. Restore it, or remove it from the spec.")]
    Missing(Missing),
    #[error("Kubernetes refuses it: {}. {remedy}", .why.trim_end_matches('.'))]
    Refused { why: String, remedy: String },
    #[error(
        "it exceeds {resource} of the ResourceQuota {quota}, even without the present Pod. Raise that quota, or request less in spec.resources."
    )]
    Quota { quota: String, resource: String },
    #[error(
        "its node {node} {why}, and no other node fits both the Pod and its volume. Undo that, or move the member: {command}."
    )]
    NoNode { node: String, why: Unfit, command: Box<str> },
    #[error("the operator could not check it: {0}. It tries again within 30 s.")]
    Unchecked(String),
}

/// Why the scheduler would not choose a node for a Pod.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error("does not exist")]
    Gone,
    #[error("is not ready")]
    NotReady,
    #[error("is cordoned or being removed")]
    Cordoned,
    #[error("does not match spec.placement.affinity")]
    Affinity,
    #[error("does not have the label {key}={value}")]
    Label { key: String, value: String },
    #[error("has the taint {key}:{effect}, which is not tolerated")]
    Taint { key: String, effect: String },
}
