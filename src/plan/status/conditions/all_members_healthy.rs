//! The condition AllMembersHealthy.

use quorate_api::condition::{ALL_MEMBERS_HEALTHY, Statement};
use quorate_api::reason::Reason;
use quorate_api::repair::Repair;
use quorate_api::replacement::Phase;

use crate::actions::reason::ClusterReason;
use crate::facts::replacement::RunningReplacement;
use crate::observed::Observed;
use crate::observed::member_volume::Intent;
use crate::status::summary::{
    HandoverQuorum, SERVING_MEMBER_WARNINGS, Summary, condition_from_finding, statement_of,
};

pub(crate) fn all_members(summary: &Summary) -> Statement {
    if let Some(statement) = without_member_list(summary) {
        return statement;
    }
    let healthy = summary.healthy.len();
    let wanted = wanted_members(summary);
    // If all voters are healthy, only a learner that is no longer needed is left.
    let fallback =
        if healthy > 0 && healthy == summary.voters { Reason::Scaling } else { Reason::MemberDown };
    let reason = summary.worst_about_a_member().map_or(fallback, |finding| finding.reason.into());
    statement_of(
        ALL_MEMBERS_HEALTHY,
        false,
        reason,
        format!("{healthy} of {wanted} members are healthy. {}", summary.describe_unhealthy_members()),
    )
}

/// Whether the condition's message counts the healthy members, and then describes each of the others.
pub(crate) fn lists_unhealthy_members(summary: &Summary) -> bool {
    without_member_list(summary).is_none()
}

fn wanted_members(summary: &Summary) -> usize {
    summary.member_names.len().max(summary.inputs.desired.replicas)
}

/// The condition if all members are healthy, or if an operation on the cluster explains why they are not.
fn without_member_list(summary: &Summary) -> Option<Statement> {
    if let Some(HandoverQuorum { stage, healthy, voters, message }) = summary.quorum_with_guests() {
        let holds = healthy == voters && voters > 0;
        return Some(statement_of(
            ALL_MEMBERS_HEALTHY,
            holds,
            if holds { Reason::Healthy } else { stage.reason.into() },
            message,
        ));
    }
    if let Some(stopped) = &summary.stopped {
        return Some(condition_from_finding(ALL_MEMBERS_HEALTHY, false, stopped));
    }
    let desired = summary.inputs.desired;
    let healthy = summary.healthy.len();
    let wanted = wanted_members(summary);
    if healthy == wanted && summary.voters == desired.replicas {
        if let Some((reason, message)) = in_progress(summary.inputs.observed) {
            return Some(statement_of(ALL_MEMBERS_HEALTHY, false, reason, message));
        }
        let notes = [ClusterReason::DefragmentationFailed, ClusterReason::MemberIll]
            .map(|reason| summary.first_of(&[reason]));
        let mut sentences = vec![match wanted {
            1 => "The only member is healthy.".to_owned(),
            _ => format!("All {wanted} members are healthy."),
        }];
        sentences.extend(notes.into_iter().flatten().map(|finding| finding.message.clone()));
        return Some(statement_of(ALL_MEMBERS_HEALTHY, true, Reason::Healthy, sentences.join(" ")));
    }
    if healthy == summary.voters && summary.voters != desired.replicas && healthy > 0 {
        return Some(statement_of(ALL_MEMBERS_HEALTHY, false, Reason::Scaling, summary.describe_scaling()));
    }
    let finding_with = |reason: ClusterReason| summary.first_of(&[reason]);
    if let Some(replacing) = finding_with(ClusterReason::Replacing)
        && summary.stalled().is_none()
    {
        let rest = finding_with(ClusterReason::MembershipRefused)
            .map_or_default(|refused| format!(" {}", refused.message));
        return Some(statement_of(
            ALL_MEMBERS_HEALTHY,
            false,
            Reason::Replacing,
            format!("{}{rest}", replacing.message),
        ));
    }
    None
}

/// Makes the condition false while all members serve, but one is slow or short of memory. The operator has no work left that could
/// end that, so this is applied after the condition Reconciling was derived.
pub(super) fn with_warning(summary: &Summary, statement: Statement) -> Statement {
    let Some(warning) = summary.first_of(&SERVING_MEMBER_WARNINGS) else { return statement };
    if !statement.status {
        return statement;
    }
    let mut statement = condition_from_finding(ALL_MEMBERS_HEALTHY, false, warning);
    // The failed defragmentation is appended, because no other condition has its message.
    if let Some(defragmentation) = summary.first_of(&[ClusterReason::DefragmentationFailed]) {
        statement.message = format!("{} {}", statement.message, defragmentation.message);
    }
    statement
}

/// Why the members are not all healthy although all of them answer: a replacement runs or waits, or a member's data are in doubt.
/// A member with wrong data answers until it is removed.
pub(crate) fn in_progress(observed: &Observed) -> Option<(Reason, String)> {
    if let Some(RunningReplacement { object, name, .. }) = RunningReplacement::of(observed) {
        let message = format!("EtcdMemberReplacement {} for {name} is running.", object.name);
        return Some((Reason::Replacing, message));
    }
    let mut pending =
        observed.objects.replacements.iter().filter(|one| one.phase() == Phase::Pending && !one.deleting);
    if let Some(Repair { member, message, .. }) = pending.find_map(|one| one.repair.as_ref()) {
        return Some((Reason::Replacing, format!("{member} waits for its repair: {message}.")));
    }
    let is_suspect = |name: &&String| {
        observed.volumes.get(*name).is_some_and(|volume| matches!(volume.intent, Some(Intent::Compare(_))))
    };
    let name = observed.record.members.keys().find(is_suspect)?;
    let message = format!(
        "etcd has reported that the data of {name} differ from another member's. It serves no client until a comparison has shown whose are right."
    );
    Some((Reason::Recovering, message))
}
