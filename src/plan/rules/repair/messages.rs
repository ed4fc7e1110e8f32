//! Why a member should be replaced, and why it is not.

use std::fmt;

use jiff::Timestamp;
use quorate_api::reason::Reason;
use quorate_api::repair::RepairCause;
use quorate_etcd::quorum::quorum;

use super::{AGAIN, Diagnosis};
use crate::observed::replacement::Replacement;
use crate::rules::finding::IntoFinding;
use crate::rules::rebalance::Crowded;
use crate::rules::surge::UnfitNode;

/// Why a member should be replaced. Names are those of its volume.
pub(super) enum Symptom<'a> {
    DataDiffer {
        others: usize,
        all: usize,
    },
    /// What the guard or etcd has reported.
    Failed(String),
    VolumeGone(&'a str),
    VolumeForeign(&'a str),
    VolumeDeleting(&'a str),
    StorageEdited(&'a str),
    Node(UnfitNode),
    SharesPlace(Crowded),
    DownSince(Timestamp),
}

impl Diagnosis<'_> {
    /// How the member has failed; `None` if it only moves.
    pub(super) fn failure(&self) -> Option<RepairCause> {
        match self.why {
            Symptom::DataDiffer { .. } => Some(RepairCause::DataDiffer),
            Symptom::Failed(_) => Some(RepairCause::DataUnusable),
            Symptom::VolumeGone(_) | Symptom::VolumeForeign(_) | Symptom::VolumeDeleting(_) => {
                (!self.member.healthy).then_some(RepairCause::VolumeLost)
            }
            Symptom::DownSince(_) => Some(RepairCause::MemberDown),
            Symptom::StorageEdited(_) | Symptom::Node(_) | Symptom::SharesPlace(_) => None,
        }
    }
}

impl fmt::Display for Symptom<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::DataDiffer { others, all } => {
                write!(formatter, "its data differ from those of {others} of {all} members, which are equal")
            }
            Self::Failed(report) => formatter.write_str(report),
            Self::VolumeGone(name) => write!(formatter, "its volume {name} is gone"),
            Self::VolumeForeign(name) => write!(formatter, "the volume {name} belongs to another owner"),
            Self::VolumeDeleting(name) => write!(formatter, "its volume {name} is being deleted"),
            Self::StorageEdited(name) => write!(
                formatter,
                "spec.storage asks for another storage class or access mode than {name} has"
            ),
            Self::Node(node) => node.fmt(formatter),
            Self::SharesPlace(crowded) => crowded.fmt(formatter),
            Self::DownSince(since) => write!(formatter, "it has been down since {since}"),
        }
    }
}

/// Why no member is replaced now.
pub(super) enum Refusal<'a> {
    /// Several members have bad data.
    CommonCause(&'a [Diagnosis<'a>]),
    Member {
        cluster: &'a str,
        diagnosis: &'a Diagnosis<'a>,
        obstacle: Obstacle<'a>,
    },
}

/// What keeps one member from being replaced.
pub(super) enum Obstacle<'a> {
    Manual,
    NotAllHealthy { voters: usize, is_edit: bool },
    NoQuorum { beside: usize, voters: usize },
    FailedLately(&'a Replacement),
    NoMatchingNode,
    RequestsTooMuch,
    MayVote(Doubt<'a>),
    AnotherDown { voters: usize },
    RateLimit { recent: usize, most: i32 },
}

impl IntoFinding for Refusal<'_> {
    fn reason(&self) -> Reason {
        if self.is_stalled() { Reason::RepairRefused } else { Reason::RollingOut }
    }

    fn is_stalled(&self) -> bool {
        // No user has to act for an edit that is on its way.
        !matches!(self, Self::Member { obstacle: Obstacle::NotAllHealthy { is_edit: true, .. }, .. })
    }
}

impl fmt::Display for Refusal<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::CommonCause(found) => {
                let each: Vec<String> =
                    found.iter().map(|one| format!("{}: {}", one.member.name, one.why)).collect();
                write!(
                    formatter,
                    "Several members have bad data at once, so there is a common cause: {}. None of them is replaced automatically. Check their storage, then replace one after the other: kubectl quorate replace.",
                    each.join("; ")
                )
            }
            Self::Member { cluster, diagnosis, obstacle } => obstacle.write(formatter, cluster, diagnosis),
        }
    }
}

impl Obstacle<'_> {
    fn write(&self, formatter: &mut fmt::Formatter, cluster: &str, diagnosis: &Diagnosis) -> fmt::Result {
        let (name, why) = (&diagnosis.member.name, &diagnosis.why);
        match self {
            Self::Manual => write!(
                formatter,
                "{name} should be replaced ({why}), but spec.repair.mode is Manual. To replace it: kubectl quorate replace {cluster} {name}."
            ),
            Self::NotAllHealthy { voters, .. } => write!(
                formatter,
                "{name} should be replaced ({why}). The operator waits until all {voters} voters are healthy."
            ),
            Self::NoQuorum { beside, voters } => write!(
                formatter,
                "{name} should be replaced ({why}), but without it only {beside} of {voters} voters would be healthy, and quorum is {}. Bring the others back first.",
                quorum(*voters)
            ),
            Self::FailedLately(failed) => {
                let message = failed.status.message.as_deref().unwrap_or_default();
                write!(
                    formatter,
                    "{name} should be replaced ({why}), but the last replacement {} has failed: {message} The operator retries after {} minutes.",
                    failed.name,
                    AGAIN.as_mins()
                )
            }
            Self::NoMatchingNode => write!(
                formatter,
                "{name} is down ({why}) and finds no node. A new member would find none either, because no node matches nodeSelector and affinity of spec.placement. Correct them, or label a node."
            ),
            Self::RequestsTooMuch => write!(
                formatter,
                "{name} is down ({why}) and finds no node with capacity for spec.resources, which no healthy member has yet. A new member may find none either. Request less, add a node, or replace it yourself: kubectl quorate replace {cluster} {name}."
            ),
            Self::MayVote(doubt) => write!(
                formatter,
                "{name} seems to be down ({why}), but {doubt}. So it is not replaced: it may still vote. The connections to a dead node end within three minutes. Check its node and network. If the node is gone permanently: kubectl quorate replace {cluster} {name}."
            ),
            Self::AnotherDown { voters } => write!(
                formatter,
                "{name} is down ({why}), and so is another of the {voters} voters. A member that is only down is replaced while all others are healthy. Bring the others back first."
            ),
            Self::RateLimit { recent, most } => write!(
                formatter,
                "{name} is down ({why}), but {recent} members were replaced for that within an hour, and spec.repair.maxPerHour is {most}. Look for a common cause. Then wait, raise the limit, or replace it yourself: kubectl quorate replace {cluster} {name}."
            ),
        }
    }
}

/// Why a member whose kubelet does not report may still vote.
pub(super) enum Doubt<'a> {
    ConnectedWith(&'a str),
    /// With the error, if a member was asked.
    NoMetrics(Option<&'a str>),
}

impl fmt::Display for Doubt<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::ConnectedWith(other) => write!(formatter, "{other} is connected with it"),
            Self::NoMetrics(error) => {
                let why = error.unwrap_or("no member was asked");
                write!(
                    formatter,
                    "the metrics of the other members, which show whether they are connected with it, cannot be read ({why})"
                )
            }
        }
    }
}
