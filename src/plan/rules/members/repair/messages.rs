//! Why a member that should be replaced is not.

use jiff::SignedDuration;
use quorate_etcd::quorum::quorum;

use crate::actions::finding::{Finding, Rank};
use crate::actions::reason::ClusterReason;
use crate::facts::diagnosis::Diagnosis;
use crate::observed::guard_report::GuardReport;
use crate::observed::replacement::Replacement;

/// Pause before a failed repair is repeated.
pub(crate) const REPAIR_RETRY_INTERVAL: SignedDuration = SignedDuration::from_mins(10);

pub(super) fn common_cause(cluster: &str, diagnoses: &[Diagnosis]) -> Finding {
    let each: Vec<String> =
        diagnoses.iter().map(|diagnosis| format!("{}: {}", diagnosis.member.name, diagnosis.why)).collect();
    let message = format!(
        "Several members have bad data at once, so there is a common cause: {}. None of them is replaced automatically. Check their storage, then replace one after the other: kubectl quorate replace {cluster} MEMBER.",
        each.join("; ")
    );
    Finding::stalled(ClusterReason::RepairRefused, message).ranked(Rank::BlockedRepair)
}

/// Reports a learner that crashes like the member that it replaces.
pub(super) fn crashing_successor(name: &str, report: &GuardReport, repair: &Replacement) -> Finding {
    let message = format!(
        "{name} keeps crashing ({}), and so did the member that it replaces in the EtcdMemberReplacement {}. So the cause is not on their volumes, and no further member is added. Find the cause in its log: kubectl logs {name} --previous. Then try a new member: kubectl delete pvc {name} --wait=false.",
        report.short_sentence(),
        repair.name
    );
    Finding::stalled(ClusterReason::RepairRefused, message).ranked(Rank::BlockedRepair)
}

/// Reports a learner that crashes before it has ever answered.
pub(super) fn crashing_from_the_start(name: &str, report: &GuardReport) -> Finding {
    let message = format!(
        "{name} keeps crashing ({}), and has never answered. So the next member might crash too, and it is not replaced. Find the cause in its log: kubectl logs {name} --previous. Then try a new member: kubectl delete pvc {name} --wait=false.",
        report.short_sentence()
    );
    Finding::stalled(ClusterReason::RepairRefused, message)
}

/// Reports a member that crashes with a version or with settings that no healthy member has.
pub(super) fn crashing_after_edit(name: &str, report: &GuardReport, command: &str) -> Finding {
    let message = format!(
        "{name} keeps crashing ({}), and no healthy member has its version and settings. So the last edit may be the cause, and it is not replaced. Revert that edit: if {name} still crashes, it is replaced then. To replace it all the same: {command}.",
        report.short_sentence()
    );
    Finding::stalled(ClusterReason::RepairRefused, message)
}

/// What keeps a member from being replaced. Each message follows the member's name and symptom. `command` replaces the member manually.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle<'a> {
    #[error(", but spec.repair.mode is Manual. To replace it: {command}.")]
    Manual { command: String },
    #[error(". The operator waits until all {voters} voters are healthy.")]
    NotAllHealthy { voters: usize, is_edit: bool },
    #[error(", but without it only {healthy_others} of {voters} voters would be healthy, and quorum is {}. Bring the others back first.", quorum(*.voters))]
    NoQuorum { healthy_others: usize, voters: usize },
    #[error(", but the last replacement {} has failed: {} The operator retries after {} minutes.", .0.name, .0.status.message.as_deref().unwrap_or_default(), REPAIR_RETRY_INTERVAL.as_mins())]
    FailedLately(&'a Replacement),
    #[error(
        " and finds no node. A new member would find none either, because no node matches nodeSelector and affinity of spec.placement. Correct them, or label a node."
    )]
    NoMatchingNode,
    #[error(
        " and finds no node with capacity for spec.resources, which no healthy member has yet. A new member may find none either. Request less, add a node, or replace it yourself: {command}."
    )]
    RequestsTooMuch { command: String },
    #[error(
        ", but {doubt}. So it is not replaced: it may still vote. The connections to a dead node end within three minutes. Check its node and network. If the node is gone permanently: {command}."
    )]
    MayVote { doubt: Doubt<'a>, command: String },
    #[error(
        ", and so is another of the {voters} voters. A member that is only down is replaced while all others are healthy. Bring the others back first."
    )]
    AnotherDown { voters: usize },
    #[error(
        ", but {recent} members were replaced for that within an hour, and spec.repair.maxPerHour is {max_per_hour}. Look for a common cause. Then wait, raise the limit, or replace it yourself: {command}."
    )]
    RateLimit { recent: usize, max_per_hour: i32, command: String },
    #[error(
        ", but another member was replaced for that within a day, by the EtcdMemberReplacement {repair}. So the cause may not be on their volumes, and it is not replaced. Find the cause in its log. To replace it all the same: {command}."
    )]
    AnotherCrashed { repair: &'a str, command: String },
}

impl Obstacle<'_> {
    pub(super) fn into_finding(self, Diagnosis { member, why, .. }: &Diagnosis) -> Finding {
        let state = match self {
            Self::Manual { .. }
            | Self::NotAllHealthy { .. }
            | Self::NoQuorum { .. }
            | Self::FailedLately(_) => "should be replaced",
            Self::NoMatchingNode
            | Self::RequestsTooMuch { .. }
            | Self::AnotherDown { .. }
            | Self::AnotherCrashed { .. }
            | Self::RateLimit { .. } => "is down",
            Self::MayVote { .. } => "seems to be down",
        };
        let message = format!("{} {state} ({why}){self}", member.name);
        // With `spec.repair.mode: Manual` the user expects no repair, so the member's own problem comes first.
        let rank = if matches!(self, Self::Manual { .. }) { Rank::Ordinary } else { Rank::BlockedRepair };
        // No user has to act for an edit that is on its way.
        if matches!(self, Self::NotAllHealthy { is_edit: true, .. }) {
            Finding::waiting(ClusterReason::RollingOut, message).ranked(rank)
        } else {
            Finding::stalled(ClusterReason::RepairRefused, message).ranked(rank)
        }
    }
}

/// Why a member whose kubelet does not report may still vote.
#[derive(Debug, thiserror::Error)]
pub(super) enum Doubt<'a> {
    #[error("{0} is connected with it")]
    ConnectedWith(&'a str),
    /// Holds the error, if a member was asked.
    #[error("the metrics of the other members, which show whether they are connected with it, cannot be read ({why})", why = .0.unwrap_or("no member was asked"))]
    NoMetrics(Option<&'a str>),
}
