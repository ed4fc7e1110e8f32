//! An EtcdMemberReplacement, and why it exists.

use kube::ResourceExt;
use quorate_api::repair::{Repair, RepairCause};
use quorate_api::replacement::{
    EtcdMemberReplacement, EtcdMemberReplacementSpec, EtcdMemberReplacementStatus, Phase, ReplacementStrategy,
};

use crate::names;

/// The step of a replacement that waits for its turn.
pub(crate) const WAITING: &str = "Waiting";

/// An EtcdMemberReplacement.
#[derive(Clone, Debug, PartialEq)]
pub struct Replacement {
    pub name: String,
    pub resource_version: String,
    pub generation: i64,
    pub created: jiff::Timestamp,
    pub deleting: bool,
    pub cause: ReplacementCause,
    /// The operator's explanation for users.
    pub why: Option<String>,
    /// Set if the operator has created it for a member that has failed.
    pub repair: Option<Repair>,
    pub spec: EtcdMemberReplacementSpec,
    pub status: EtcdMemberReplacementStatus,
}

/// Why a member is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplacementCause {
    /// A user requested it.
    Requested,
    /// The member's data are verified to be lost, damaged or rolled back, or its volume is gone.
    BadData,
    /// The member has been down for longer than the spec allows, or keeps crashing. This counts for `spec.repair.maxPerHour`.
    Down,
    /// The member is healthy, but its volume is being deleted, it must leave its node, or it stays slow.
    Moves,
    /// The member is healthy, but `spec.storage` asks for another kind of volume. This cause matters only until the
    /// EtcdMemberReplacement is created, which is then read as [`Self::Moves`].
    StorageEdited,
    /// The member is healthy, but the failure of the node or zone that it shares with others would stop writes.
    SharesPlace,
}

impl ReplacementCause {
    /// Whether the operator replaces the member by itself.
    pub(crate) fn is_repair(self) -> bool {
        self != Self::Requested
    }

    /// Whether the new member joins before the old one leaves. A healthy member leaves last.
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
        } else if is_true(names::WAS_ONLY_DOWN) {
            Self::Down
        } else if is_true(names::SHARES_PLACE) {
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
            created: object.creation_timestamp().map_or_default(|at| at.0),
            deleting: object.metadata.deletion_timestamp.is_some(),
            cause: ReplacementCause::of(object),
            why: object.annotations().get(names::WHY).cloned(),
            repair: read_repair(object),
            spec: object.spec.clone(),
            status: object.status.clone().unwrap_or_default(),
        }
    }

    pub fn phase(&self) -> Phase {
        self.status.phase.unwrap_or_default()
    }

    /// How the member has failed, if this is a repair for that.
    pub fn repair_cause(&self) -> Option<RepairCause> {
        RepairCause::parse(&self.repair.as_ref()?.cause)
    }

    /// Whether the replacement was accepted at some time, and so may have changed something. It may be pending again since.
    pub fn has_started(&self) -> bool {
        self.status.started_at.is_some()
    }

    /// Whether the replacement has failed in one of its steps, and not while it waited for another replacement.
    pub(crate) fn has_failed_by_itself(&self) -> bool {
        self.phase() == Phase::Failed && self.status.step.as_deref() != Some(WAITING)
    }

    /// The ID of the member to replace: the requested one, or that of the member which had the name or node at the first observation.
    pub(crate) fn member_id(&self) -> Option<&str> {
        self.spec.member_id.as_deref().or(self.status.member_id.as_deref())
    }
}

fn read_repair(object: &EtcdMemberReplacement) -> Option<Repair> {
    let annotation = |name: &str| object.annotations().get(name).cloned();
    Some(Repair {
        cause: annotation(names::CAUSE)?,
        time: object.creation_timestamp()?.0.to_string(),
        member: object.labels().get(names::MEMBER)?.clone(),
        member_id: object.spec.member_id.clone()?,
        node: annotation(names::NODE),
        message: annotation(names::WHY)?,
        replacement: object.name_any(),
    })
}
