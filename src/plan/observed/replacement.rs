//! An EtcdMemberReplacement, and why it exists.

use kube::ResourceExt;
use quorate_api::replacement::{
    EtcdMemberReplacement, EtcdMemberReplacementSpec, EtcdMemberReplacementStatus, Phase, ReplacementStrategy,
};

use crate::names;

/// An EtcdMemberReplacement.
#[derive(Clone, Debug, PartialEq)]
pub struct Replacement {
    pub name: String,
    pub resource_version: String,
    pub generation: i64,
    pub created: jiff::Timestamp,
    pub deleting: bool,
    pub cause: ReplacementCause,
    /// The operator's reason in words.
    pub why: Option<String>,
    pub spec: EtcdMemberReplacementSpec,
    pub status: EtcdMemberReplacementStatus,
}

/// Why a member is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplacementCause {
    /// A user requested it.
    Requested,
    /// Its data are proven to be lost, damaged or rolled back, or its volume is gone.
    BadData,
    /// It has been down for longer than the spec allows. Only this counts for `spec.repair.maxPerHour`.
    Down,
    /// It is healthy, but its volume is being deleted, or it must leave its node.
    Moves,
    /// It is healthy, but `spec.storage` asks for another kind of volume. That matters only until the
    /// EtcdMemberReplacement is created, which is then read as [`Self::Moves`].
    StorageEdited,
    /// It is healthy, but the failure of the node or zone that it shares with others would stop writes.
    SharesPlace,
}

impl ReplacementCause {
    /// Whether the operator replaces the member by itself.
    pub fn is_repair(self) -> bool {
        self != Self::Requested
    }

    /// The order that the operator asks for. A healthy member leaves last.
    pub fn strategy(self) -> ReplacementStrategy {
        match self {
            Self::Requested => ReplacementStrategy::Auto,
            Self::BadData | Self::Down => ReplacementStrategy::RemoveFirst,
            Self::Moves | Self::StorageEdited | Self::SharesPlace => ReplacementStrategy::AddFirst,
        }
    }

    /// Reads what the operator wrote on an EtcdMemberReplacement.
    fn of(object: &EtcdMemberReplacement) -> Self {
        let is_true = |name: &str| object.annotations().get(name).is_some_and(|text| text == "true");
        if object.labels().get(names::CREATED_BY).is_none_or(|by| by != names::REPAIR) {
            Self::Requested
        } else if is_true(names::COUNTED) {
            Self::Down
        } else if is_true(names::APART) {
            Self::SharesPlace
        } else if object.spec.strategy == ReplacementStrategy::AddFirst {
            Self::Moves
        } else {
            Self::BadData
        }
    }
}

impl Replacement {
    pub fn of(object: &EtcdMemberReplacement) -> Self {
        Self {
            name: object.name_any(),
            resource_version: object.resource_version().unwrap_or_default(),
            generation: object.metadata.generation.unwrap_or_default(),
            created: object.creation_timestamp().map(|at| at.0).unwrap_or_default(),
            deleting: object.metadata.deletion_timestamp.is_some(),
            cause: ReplacementCause::of(object),
            why: object.annotations().get(names::WHY).cloned(),
            spec: object.spec.clone(),
            status: object.status.clone().unwrap_or_default(),
        }
    }

    pub fn phase(&self) -> Phase {
        self.status.phase.unwrap_or_default()
    }
}
