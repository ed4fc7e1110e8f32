//! The conditions Paused, Stalled and Reconciling. At most one of them exists, and only while it is true (kstatus).

use jiff::Timestamp;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::condition::{PAUSED, RECONCILING, STALLED, Statement};
use quorate_api::reason::Reason;

use super::foreign_volumes::undecided_volumes_condition;
use crate::actions::reason::ClusterReason;
use crate::observed::Inputs;
use crate::status::summary::{HandoverQuorum, Summary, condition_from_finding, statement_of};

/// The condition Paused for `spec.paused`, or else Stalled for what needs a user's action.
pub(crate) fn stalled_condition(before: &EtcdClusterStatus, summary: &Summary) -> Option<Statement> {
    let desired = summary.inputs.desired;
    if desired.spec.paused {
        return Some(statement_of(
            PAUSED,
            true,
            Reason::PausedByUser,
            "spec.paused is true: the operator changes nothing. Set it to false to continue.".to_owned(),
        ));
    }
    if let Some(finding) = summary.stalled() {
        return Some(condition_from_finding(STALLED, true, finding));
    }
    undecided_volumes_condition(summary.inputs, before.restored_from.as_ref())
}

/// Reports what the operator is doing, and whether it has taken too long; or that the members are stopped.
pub(super) fn progress_condition(
    before: &EtcdClusterStatus,
    summary: &Summary,
    ready: &Statement,
    members: &Statement,
    now: Timestamp,
) -> Option<Statement> {
    let Inputs { desired, observed } = summary.inputs;
    if summary.stopped.is_some() && observed.pods.is_empty() && summary.first_refusal().is_none() {
        return summary.why_fully_stopped().map(|stopped| condition_from_finding(PAUSED, true, stopped));
    }
    let (work, restarts_members) = current_work(summary, ready, members)?;
    let of = |type_: &str| before.conditions.iter().find(|condition| condition.type_ == type_);
    let was_overdue =
        of(STALLED).is_some_and(|stalled| stalled.reason == Reason::ProgressDeadlineExceeded.to_string());
    // While Pods are recreated on purpose, each new one restarts the deadline.
    let newest_pod_created =
        if restarts_members { observed.pods.values().filter_map(|pod| pod.created).max() } else { None };
    let since = of(RECONCILING)
        .map(|condition| condition.last_transition_time.0)
        .map(|since| newest_pod_created.map_or(since, |at| since.max(at)));
    if was_overdue
        || since.is_some_and(|since| now.duration_since(since).unsigned_abs() > desired.progress_deadline)
    {
        let message =
            format!("No progress for more than {}. {}", desired.spec.progress_deadline, work.message);
        return Some(statement_of(STALLED, true, Reason::ProgressDeadlineExceeded, message));
    }
    Some(Statement { type_: RECONCILING, status: true, ..work })
}

/// What the operator works on, and whether Pods are created for that on purpose.
fn current_work(summary: &Summary, ready: &Statement, members: &Statement) -> Option<(Statement, bool)> {
    let reconciling_for = |finding| condition_from_finding(RECONCILING, true, finding);
    if let Some(HandoverQuorum { stage, .. }) = summary.quorum_with_guests() {
        let trouble = summary.findings.iter().find(|finding| {
            finding.member.is_some() && finding.reason != ClusterReason::Recovering
                || matches!(finding.reason, ClusterReason::ReconcileError | ClusterReason::MembershipRefused)
        });
        return trouble
            .or(Some(stage).filter(|stage| stage.reason == ClusterReason::HandingOver))
            .map(|cause| (reconciling_for(cause), true));
    }
    let operations: [&[ClusterReason]; 4] = [
        &[ClusterReason::DataDiffer, ClusterReason::ComparingData],
        &[ClusterReason::BackupRunning],
        &[ClusterReason::RollingOut, ClusterReason::Hibernating],
        &[ClusterReason::VolumeGrowing, ClusterReason::Defragmenting],
    ];
    let operation = operations.into_iter().find_map(|reasons| summary.first_of(reasons));
    let problem = || [ready, members].into_iter().find(|condition| !condition.status).cloned();
    let work = summary
        .first_refusal()
        .map(reconciling_for)
        .or_else(problem)
        .or_else(|| operation.map(reconciling_for))?;
    Some((work, operation.is_some()))
}
