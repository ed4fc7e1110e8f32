//! The messages in the status of an EtcdMemberReplacement. A name without a field name is that of the old member.

use std::collections::BTreeMap;
use std::fmt;

use quorate_api::quantity::{InvalidQuantity, format_bytes};
use quorate_api::reason::Reason;
use quorate_api::replacement::{ReplacementStrategy, ReplacementVolume};

use crate::rules::finding::IntoFinding;
use crate::rules::replacement::Running;
use crate::rules::safety::Stays;

/// Why a replacement is pending.
#[derive(Clone, Copy)]
pub(super) enum Wait<'a> {
    Paused,
    NoQuorum {
        cluster: &'a str,
    },
    AnotherReplacement,
    UrgentRepair,
    CommonCause,
    Scaling {
        voters: usize,
        wanted: usize,
        learners: usize,
    },
    Late(&'a str),
    /// An objection that may pass.
    Preflight(&'a Rejection),
}

impl fmt::Display for Wait<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Paused => write!(formatter, "spec.paused of the EtcdCluster is true."),
            Self::NoQuorum { cluster } => write!(
                formatter,
                "{cluster} has no quorum, or has members that Quorate did not add. No member is replaced until that is solved."
            ),
            Self::AnotherReplacement => write!(
                formatter,
                "Another replacement is running in this cluster. This one waits for its end."
            ),
            Self::UrgentRepair => write!(formatter, "A member is not healthy, and is replaced first."),
            Self::CommonCause => write!(
                formatter,
                "Another member has bad data, too. Check their storage, then replace one after the other: kubectl quorate replace."
            ),
            Self::Scaling { voters, wanted, learners } => write!(
                formatter,
                "The cluster has {voters} of {wanted} voters, and {learners} joining members. The replacement starts after that change."
            ),
            Self::Late(name) => write!(
                formatter,
                "{name} does not answer at the moment, although its Pod is ready. If it answers again, the new member joins first; otherwise the old one leaves first."
            ),
            Self::Preflight(why) => why.fmt(formatter),
        }
    }
}

/// Why a replacement cannot start.
pub(crate) enum Rejection {
    NoCluster(String),
    ClusterDeleting(String),
    HealthyAgain(String),
    OtherCause(String),
    Learner(String),
    NotAMember {
        what: String,
        members: Vec<String>,
    },
    /// A node runs several members.
    Ambiguous {
        what: String,
        members: Vec<String>,
    },
    /// The calculation of quorum, which the command line shows, too.
    Quorum(String),
    VolumeUnusable(String),
    NoNode(NoNode),
    ClassMissing(String),
    InvalidSize(InvalidQuantity),
    BelowQuota {
        size: String,
        quota: String,
    },
    BelowData {
        size: String,
        needed: u64,
    },
}

impl fmt::Display for Rejection {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::NoCluster(cluster) => {
                write!(formatter, "There is no EtcdCluster {cluster} in this namespace.")
            }
            Self::ClusterDeleting(cluster) => {
                write!(formatter, "The EtcdCluster {cluster} is being deleted.")
            }
            Self::HealthyAgain(name) => write!(formatter, "{name} is healthy again."),
            Self::OtherCause(name) => write!(
                formatter,
                "{name} does not answer, but no longer for the reason of this replacement. The operator decides again."
            ),
            Self::Learner(name) => write!(formatter, "{name} is still joining and does not vote yet."),
            Self::NotAMember { what, members } => write!(
                formatter,
                "{what} is not a member of this cluster, nor a node that runs one. The members are {}.",
                members.join(", ")
            ),
            Self::Ambiguous { what, members } => write!(
                formatter,
                "{what} runs more than one member: {}. Name one of them.",
                members.join(", ")
            ),
            Self::Quorum(why) => formatter.write_str(why),
            Self::VolumeUnusable(name) => write!(
                formatter,
                "The volume {name} cannot be used again: it is gone, is being deleted, or belongs to another owner."
            ),
            Self::NoNode(no_node) => no_node.fmt(formatter),
            Self::ClassMissing(class) => write!(
                formatter,
                "The storage class {class} of spec.storage.storageClassName does not exist."
            ),
            Self::InvalidSize(error) => write!(formatter, "spec.storage.size: {error}."),
            Self::BelowQuota { size, quota } => write!(
                formatter,
                "spec.storage.size {size} must be larger than the EtcdCluster's quota {quota}: the log and snapshots need space too."
            ),
            Self::BelowData { size, needed } => write!(
                formatter,
                "spec.storage.size {size} is too small: twice the database and the log need {}.",
                format_bytes(*needed)
            ),
        }
    }
}

/// No node has these labels.
pub(crate) struct NoNode(pub(super) BTreeMap<String, String>);

impl fmt::Display for NoNode {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let labels = self.0.iter().map(|(key, value)| format!("{key}={value}"));
        let labels = labels.collect::<Vec<_>>().join(" and ");
        write!(
            formatter,
            "No node has the labels {labels} of spec.placement.nodeSelector together with those of the EtcdCluster."
        )
    }
}

/// A replacement starts.
pub(super) struct Accepted<'a> {
    pub(super) name: &'a str,
    pub(super) why: Option<&'a str>,
    pub(super) strategy: ReplacementStrategy,
    pub(super) volume: ReplacementVolume,
    /// How many of the other voters are healthy.
    pub(super) beside: usize,
    pub(super) others: usize,
    pub(super) no_node: Option<NoNode>,
}

impl fmt::Display for Accepted<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Self { name, why, strategy, volume, beside, others, no_node } = self;
        let how = match (strategy, volume) {
            (ReplacementStrategy::AddFirst, _) => "another member joins, then it leaves",
            (_, ReplacementVolume::Keep) => {
                "it leaves, its data are moved aside, and a new member uses its volume"
            }
            _ => "it leaves, then another joins with a new volume",
        };
        let why = why.map(|why| format!(" ({why})")).unwrap_or_default();
        let wait =
            no_node.as_ref().map(|why| format!(" {why} The new member waits for one until spec.timeLimit."));
        let wait = wait.unwrap_or_default();
        write!(
            formatter,
            "{name} is replaced{why}: {how}. {beside} of the {others} other voters are healthy.{wait}"
        )
    }
}

/// Where a running replacement stands.
pub(super) enum Progress<'a> {
    NoQuorum,
    FailedMeanwhile(&'a str),
    VolumeHeld(&'a str),
    VolumeGone(&'a str),
    Stays(&'a str, Stays),
    CopyDiffers {
        learner: &'a str,
        name: &'a str,
    },
    Stopping(&'a str),
    Removing(&'a str),
    Preparing(&'a str),
    /// With the scheduler's message.
    Unschedulable {
        learner: &'a str,
        why: &'a str,
    },
    Copying {
        learner: &'a str,
        percent: u64,
    },
    /// `state` is the message of the step that took too long.
    TimedOut {
        limit: &'a str,
        state: &'a str,
        timeout: Timeout<'a>,
    },
}

/// What happens after the time limit.
pub(super) enum Timeout<'a> {
    Undone(&'a str),
    Retried,
    Abandoned(&'a str),
}

impl fmt::Display for Progress<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::NoQuorum => write!(formatter, "The replacement continues when the cluster has quorum."),
            Self::FailedMeanwhile(name) => {
                write!(formatter, "{name} has failed meanwhile, so it leaves first.")
            }
            Self::VolumeHeld(name) => write!(
                formatter,
                "The volume {name} is used by a Pod that does not end, so a new one is created."
            ),
            Self::VolumeGone(name) => {
                write!(formatter, "The volume {name} is gone or being deleted, so a new one is created.")
            }
            Self::CopyDiffers { learner, name } => write!(
                formatter,
                "The data of the new member {learner} differ from those of the voters, so it is removed and {name} stays. Check the node and the storage of {learner}."
            ),
            Self::Stays(name, why) => write!(formatter, "{name} stays for now: {why}."),
            Self::Stopping(name) => {
                write!(formatter, "{name} is stopped before it is removed, because its volume is used again.")
            }
            Self::Removing(name) => write!(formatter, "{name} is being removed from the member list."),
            Self::Preparing(name) => write!(formatter, "The new member for {name} is being prepared."),
            Self::Unschedulable { learner, why } => {
                write!(formatter, "{learner} waits for a node: {}.", why.trim_end_matches('.'))
            }
            Self::Copying { learner, percent } => {
                write!(formatter, "{learner} copies the data ({percent}%).")
            }
            Self::TimedOut { limit, state, timeout: Timeout::Undone(name) } => write!(
                formatter,
                "Not done within {limit}: {state} The new member is removed again, and {name} stays."
            ),
            Self::TimedOut { limit, state, timeout: Timeout::Retried } => write!(
                formatter,
                "Not done within {limit}: {state} The operator retries with a new volume, and keeps the old one."
            ),
            Self::TimedOut { limit, state, timeout: Timeout::Abandoned(name) } => write!(
                formatter,
                "Not done within {limit}: {state} {name} has left. Another member joins as the EtcdCluster's spec says; the requested volume and node no longer apply, unless it already runs there."
            ),
        }
    }
}

/// How a replacement has ended.
pub(super) enum Outcome<'a> {
    Rejected(&'a Rejection),
    /// It has run, then waited, and cannot start again.
    Interrupted(&'a Rejection),
    /// `has_settings`: it asks for a volume or a node.
    Gone {
        id: &'a str,
        has_settings: bool,
    },
    /// With the name of the cluster.
    ClusterDeleted(&'a str),
    OthersJoin {
        name: &'a str,
        wanted: usize,
    },
    ScaledDown(&'a str),
    SameVolume(&'a str),
    Replaced {
        name: &'a str,
        new: &'a str,
    },
}

impl fmt::Display for Outcome<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Rejected(why) => write!(formatter, "{why} Nothing was touched."),
            Self::Interrupted(why) => write!(formatter, "It was interrupted, and does not continue. {why}"),
            Self::Gone { id, has_settings } => {
                let rest = if *has_settings {
                    " spec.storage and spec.placement apply to no other member."
                } else {
                    ""
                };
                write!(
                    formatter,
                    "The cluster has no member with the ID {id}, so nothing is left to replace.{rest}"
                )
            }
            Self::ClusterDeleted(cluster) => {
                write!(formatter, "{} It was deleted meanwhile.", Rejection::NoCluster((*cluster).to_owned()))
            }
            Self::OthersJoin { name, wanted } => write!(
                formatter,
                "{name} has left. The cluster needs {wanted} voters; the missing ones join next."
            ),
            Self::ScaledDown(name) => write!(
                formatter,
                "{name} has left, and no new member joins, because spec.replicas was lowered."
            ),
            Self::SameVolume(name) => {
                write!(formatter, "{name} was replaced on its volume, and the new member votes.")
            }
            Self::Replaced { name, new } => write!(formatter, "{name} has left, and {new} has replaced it."),
        }
    }
}

/// The running replacement, for the status of the EtcdCluster.
pub(super) struct Replacing<'a>(pub(super) &'a Running<'a>);

impl IntoFinding for Replacing<'_> {
    fn reason(&self) -> Reason {
        Reason::Replacing
    }

    fn is_stalled(&self) -> bool {
        false
    }
}

impl fmt::Display for Replacing<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Running { name, object, .. } = self.0;
        let message = object.status.message.as_deref().unwrap_or_default();
        write!(formatter, "EtcdMemberReplacement {} for {name}: {message}", object.name)
    }
}
