//! The messages in the status of an EtcdMemberReplacement. An unnamed `&str` field is the old member's name, unless noted otherwise.

use std::collections::BTreeMap;
use std::fmt;

use quorate_api::quantity::{InvalidQuantity, format_bytes};
use quorate_api::replacement::{ReplacementStrategy, ReplacementVolume};

use crate::facts::replacement::MemberLookupError;
use crate::facts::safety::DisruptionBlocker;

/// Why a replacement is pending.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Wait<'a> {
    #[error("The replacement waits until {0}.")]
    Deferred(&'a str),
    #[error(
        "{cluster} has no quorum, or has members that Quorate did not add. No member is replaced until that is solved."
    )]
    NoQuorum { cluster: &'a str },
    #[error("Another replacement is running in this cluster. This one waits for its end.")]
    AnotherReplacement,
    #[error("A member is not healthy, and is replaced first.")]
    UrgentRepair,
    /// Holds the outcome for the last member.
    #[error("{0} The next member follows.")]
    NextMember(&'a str),
    #[error(
        "Another member has bad data, too. Check their storage, then replace one after the other: kubectl quorate replace {cluster} MEMBER."
    )]
    CommonCause { cluster: &'a str },
    #[error(
        "The cluster has {voters} of {wanted} voters, and {learners} joining members. The replacement starts after that change."
    )]
    Scaling { voters: usize, wanted: usize, learners: usize },
    #[error(
        "{0} does not answer at the moment, although its Pod is ready. If it answers again, the new member joins first; otherwise the old one leaves first."
    )]
    Late(&'a str),
    #[error(
        "The Pod of {0} does not report the failure at the moment. The replacement starts if it does so again."
    )]
    Restarting(&'a str),
    /// A preflight check has failed, but may pass later.
    #[error("{0}")]
    Preflight(&'a Rejection),
}

/// Why a replacement cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("There is no EtcdCluster {0} in this namespace.")]
    NoCluster(String),
    #[error("The EtcdCluster {0} is being deleted.")]
    ClusterDeleting(String),
    #[error("{0} is healthy again.")]
    HealthyAgain(String),
    #[error(
        "{0} does not answer, but no longer for the reason of this replacement. The operator decides again."
    )]
    OtherCause(String),
    #[error("{0}")]
    Member(MemberLookupError),
    /// The calculation of quorum, which the command line shows, too.
    #[error("{0}")]
    Quorum(String),
    #[error(
        "The volume {0} cannot be used again: it is gone, is being deleted, or belongs to another owner."
    )]
    VolumeUnusable(String),
    #[error("{0}")]
    NoNode(NoNode),
    #[error("The storage class {0} of spec.storage.storageClassName does not exist.")]
    ClassMissing(String),
    #[error("spec.storage.size: {0}.")]
    InvalidSize(InvalidQuantity),
    #[error(
        "spec.storage.size {size} must be larger than the EtcdCluster's quota {quota}: the log and snapshots need space too."
    )]
    BelowQuota { size: String, quota: String },
    #[error("spec.storage.size {size} is too small: twice the database and the log need {}.", format_bytes(*.needed))]
    BelowData { size: String, needed: u64 },
}

#[derive(Debug, thiserror::Error)]
#[error("No node has the labels {labels} of spec.placement.nodeSelector together with those of the EtcdCluster.", labels = .0.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" and "))]
pub(super) struct NoNode(pub(super) BTreeMap<String, String>);

/// The message of a replacement that starts.
pub(crate) struct Accepted<'a> {
    pub(crate) name: &'a str,
    pub(crate) why: Option<&'a str>,
    pub(crate) strategy: ReplacementStrategy,
    pub(crate) volume: ReplacementVolume,
    /// How many of the other voters are healthy.
    pub(crate) healthy_others: usize,
    pub(crate) other_voters: usize,
    pub(crate) no_node: Option<NoNode>,
}

impl fmt::Display for Accepted<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Self { name, why, strategy, volume, healthy_others, other_voters, no_node } = self;
        let how = match (strategy, volume) {
            (ReplacementStrategy::AddFirst, _) => "another member joins, then it leaves",
            (_, ReplacementVolume::Keep) => {
                "it leaves, its data are moved aside, and a new member uses its volume"
            }
            _ => "it leaves, then another joins with a new volume",
        };
        let why = why.map_or_default(|why| format!(" ({why})"));
        let wait =
            no_node.as_ref().map(|why| format!(" {why} The new member waits for one until spec.timeLimit."));
        let wait = wait.unwrap_or_default();
        write!(
            formatter,
            "{name} is replaced{why}: {how}. {healthy_others} of the {other_voters} other voters are healthy.{wait}"
        )
    }
}

/// Where a running replacement stands.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Progress<'a> {
    #[error("The replacement continues when {0}.")]
    Interrupted(&'a str),
    #[error("{0} has failed meanwhile, so it leaves first.")]
    FailedMeanwhile(&'a str),
    #[error("The volume {0} is used by a Pod that does not end, so a new one is created.")]
    VolumeHeld(&'a str),
    #[error("The volume {0} is gone or being deleted, so a new one is created.")]
    VolumeGone(&'a str),
    #[error("{0} stays for now: {1}.")]
    DisruptionBlocker(&'a str, DisruptionBlocker),
    #[error(
        "The data of the new member {learner} differ from those of the voters, so it is removed and {name} stays. Check the node and the storage of {learner}."
    )]
    CopyDiffers { learner: &'a str, name: &'a str },
    #[error("{0} is stopped before it is removed, because its volume is used again.")]
    Stopping(&'a str),
    #[error("{0} is being removed from the member list.")]
    Removing(&'a str),
    #[error("The new member for {0} is being prepared.")]
    Preparing(&'a str),
    /// `why` is the scheduler's message.
    #[error("{learner} waits for a node: {}.", .why.trim_end_matches('.'))]
    Unschedulable { learner: &'a str, why: &'a str },
    #[error("{learner} copies the data ({percent}%).")]
    Copying { learner: &'a str, percent: u64 },
    /// `state` is the message of the step that took too long.
    #[error("Not done within {limit}: {state} {timeout}")]
    TimedOut { limit: &'a str, state: &'a str, timeout: Timeout<'a> },
}

/// What happens after the time limit.
#[derive(Debug, thiserror::Error)]
pub(super) enum Timeout<'a> {
    #[error("The new member is removed again, and {0} stays.")]
    Undone(&'a str),
    #[error("The new member votes already, so {0} still leaves as soon as that is safe.")]
    TooLate(&'a str),
    #[error("The operator retries with a new volume, and keeps the old one.")]
    Retried,
    #[error(
        "{0} has left. Another member joins as the EtcdCluster's spec says; the requested volume and node no longer apply, unless it already runs there."
    )]
    Abandoned(&'a str),
}

/// How a replacement has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Outcome<'a> {
    #[error("{0} Nothing was touched.")]
    Rejected(&'a Rejection),
    /// The replacement has run, then waited, and cannot start again.
    #[error("It was interrupted, and does not continue. {0}")]
    Interrupted(&'a Rejection),
    /// `has_settings` is whether the replacement asks for a volume or a node.
    #[error("The cluster has no member with the ID {id}, so nothing is left to replace.{}", if *.has_settings { " spec.storage and spec.placement apply to no other member." } else { "" })]
    Gone { id: &'a str, has_settings: bool },
    /// Holds the name of the cluster.
    #[error("There is no EtcdCluster {0} in this namespace. It was deleted meanwhile.")]
    ClusterDeleted(&'a str),
    #[error("{name} has left. The cluster needs {wanted} voters; the missing ones join next.")]
    OthersJoin { name: &'a str, wanted: usize },
    #[error("{0} has left, and no new member joins, because spec.replicas was lowered.")]
    ScaledDown(&'a str),
    #[error("{0} was replaced on its volume, and the new member votes.")]
    SameVolume(&'a str),
    #[error("{name} has left, and {new} has replaced it.")]
    Replaced { name: &'a str, new: &'a str },
}
