//! Members that run, but are slow or do not serve.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is done about a member whose disk, CPU or network is much slower than those of the others: Report; Avoid (it gives up
/// the leadership, leaves the Service and may restart once, so that its clients move); or Replace (the same, and it is replaced
/// after unhealthyAfter). Default: Avoid.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum SlowMembers {
    /// It is only reported.
    Report,
    /// It loses the leadership and its clients.
    #[default]
    Avoid,
    /// It is also replaced.
    Replace,
}

/// The member that is much slower than the others, or was so within the last ten minutes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SlowMemberStatus {
    /// etcd's ID of the member.
    #[serde(rename = "memberID")]
    pub member_id: String,
    /// Disk, CPU, CPULimit or Network.
    pub cause: String,
    /// How long it took to sync its log, to answer, or to be reached, when it was found.
    pub milliseconds: i64,
    /// The longest such time of the other members.
    pub others_milliseconds: i64,
    /// When it was found.
    pub since: String,
    /// Since when it has been fast again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<String>,
    /// UID of the member's Pod, if that is restarted to end its clients' connections.
    #[serde(default, rename = "restartPodUID", skip_serializing_if = "Option::is_none")]
    pub restart_pod_uid: Option<String>,
}

/// Why a running member is ill. The status has the cause as text, so that a client can read the causes of a newer operator.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Illness {
    /// The member's disk is slow, or does not answer.
    Disk,
    /// The node gives the member too little CPU.
    #[serde(rename = "CPU")]
    Cpu,
    /// The member uses all the CPU that its limit allows.
    #[serde(rename = "CPULimit")]
    CpuLimit,
    /// The member's link is slow, or it is cut off from the leader.
    Network,
    /// The member is close to its memory limit, or was killed for exceeding it.
    Memory,
    /// Neither the peers nor the operator get any answer from the member.
    Unresponsive,
}

impl Illness {
    /// All causes.
    pub const ALL: [Self; 6] =
        [Self::Disk, Self::Cpu, Self::CpuLimit, Self::Network, Self::Memory, Self::Unresponsive];

    /// Reads what [`fmt::Display`] has written.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.to_string() == text)
    }
}

impl fmt::Display for Illness {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        self.serialize(formatter)
    }
}
