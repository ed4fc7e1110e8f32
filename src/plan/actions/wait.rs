//! Why a rule does not act yet. The status prints these values.

use quorate_etcd::quorum::Needed;

use crate::actions::reason::ClusterReason;
use crate::observed::next_pod::Obstacle;

/// Why a restart or a defragmentation waits. Each message follows the word "because".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Wait {
    #[error("{0}")]
    Members(#[from] DisruptionBlocker),
    #[error("the members have no quorum, or the member list has a member that Quorate did not add")]
    MemberList,
    #[error("the operator takes another step first")]
    OtherStep,
    #[error("the operator first {0}")]
    OtherWrite(&'static str),
    #[error("it could make the problem {0} worse. Solve that first")]
    Problem(ClusterReason),
    #[error("the next Pod of {member} would not run: {}", .obstacle.to_string().trim_end_matches('.'))]
    NextPod { member: String, obstacle: Obstacle },
    #[error("the spec has not run in the canary Pod yet")]
    Canary,
    #[error("spec.maintenance.window is closed")]
    Window,
    /// Holds the names of the clusters that have the slots, if the operator has asked for one.
    #[error("the cluster has no slot for a roll-out yet")]
    Slot(Vec<String>),
    #[error("the data are not in a format that this version of etcd can open yet")]
    DataFormat,
    #[error("the upgrade needs a backup first")]
    Backup,
    #[error("every member must write a snapshot before etcd 3.7 starts")]
    Snapshots,
    #[error("a member is being replaced, or must leave its node")]
    Replacement,
    #[error("other restarts are due first, as the condition UpToDate says")]
    RollOut,
}

impl Wait {
    /// Whether the wait ends by itself, as soon as the members are healthy and the operator has done its other work.
    pub(crate) fn is_routine(&self) -> bool {
        matches!(self, Self::Members(_) | Self::MemberList | Self::OtherStep)
    }
}

/// Why a member is not stopped or removed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DisruptionBlocker {
    #[error("its Pod is ready, although the operator does not reach it")]
    MayVote,
    #[error("{0}")]
    Needed(Needed),
    #[error("a voter that is to remain does not answer")]
    OtherSilent,
    #[error("members are joining or leaving, or a Pod is missing")]
    Unsettled,
    #[error("the voters do not agree on a leader")]
    NoLeader,
    #[error("not every member is healthy and serves clients")]
    NotServing,
    #[error("the members' data differ")]
    DataDiffer,
    #[error("the members' data are compared first")]
    NotCompared,
    #[error("the members' Pods could not be read again")]
    PodsUnknown,
    #[error("a member's Pod was deleted meanwhile")]
    PodDeleted,
    #[error("the members' answers have changed meanwhile")]
    AnswerChanged,
    #[error("the member that was down serves again")]
    ServesAgain,
    #[error("the EtcdCluster has changed meanwhile, or could not be read again")]
    RecordChanged,
}
