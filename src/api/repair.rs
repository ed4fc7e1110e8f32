//! The repairs in the status of an EtcdCluster.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The repairs of failed members.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq, Default)]
pub struct RepairsStatus {
    /// Number of repairs for each cause.
    pub counts: BTreeMap<String, i64>,
    /// The newest repair.
    pub last: Repair,
}

/// The repair of a failed member.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq, Default)]
pub struct Repair {
    /// When the operator decided on the repair.
    pub time: String,
    /// Name of the failed member.
    pub member: String,
    /// etcd's ID of the failed member.
    #[serde(rename = "memberID")]
    pub member_id: String,
    /// Node of the failed member; absent if it had no Pod on a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// DataDiffer, DataUnusable, VolumeLost, MemberCrashed, MemberDown or MemberSlow.
    pub cause: String,
    /// What the operator has found.
    pub message: String,
    /// Name of the EtcdMemberReplacement; empty if there is none, as after kubectl quorate resolve.
    pub replacement: String,
}

/// How a member has failed. The status has it as text, so that a client can read the causes of a newer operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairCause {
    /// The member's data differ from those of the others.
    DataDiffer,
    /// etcd cannot run on the member's data: they are lost, damaged, rolled back or unreadable.
    DataUnusable,
    /// The member's volume is gone, or belongs to another owner.
    VolumeLost,
    /// The member was down for longer than `spec.repair.unhealthyAfter`.
    MemberDown,
    /// The member was slow for longer than `spec.repair.unhealthyAfter`, and `spec.repair.slowMembers` is `Replace`.
    MemberSlow,
    /// The member kept crashing, while the others ran with the same version and settings.
    MemberCrashed,
}

impl RepairCause {
    /// All causes.
    pub const ALL: [Self; 6] = [
        Self::DataDiffer,
        Self::DataUnusable,
        Self::VolumeLost,
        Self::MemberDown,
        Self::MemberSlow,
        Self::MemberCrashed,
    ];

    /// Parses [`Repair::cause`]; `None` for a cause that this version does not know.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.to_string() == text)
    }
}

impl fmt::Display for RepairCause {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let node = self.node.as_ref().map_or_default(|node| format!(" on the node {node}"));
        write!(formatter, "{}{node} ({})", self.member, self.cause)
    }
}
