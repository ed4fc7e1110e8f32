//! `status.members`.

use quorate_api::cluster::{EtcdClusterStatus, MemberStatus};
use quorate_api::reason::Reason;

use super::summary::{SERVING_MEMBER_WARNINGS, Summary};
use crate::actions::reason::ClusterReason;
use crate::facts::illness;
use crate::observed::Observed;

pub(crate) fn member_statuses(recorded: &EtcdClusterStatus, summary: &Summary) -> Vec<MemberStatus> {
    let last_version =
        |name: &String| recorded.members.iter().find(|member| member.name == *name)?.version.clone();
    let of = |name: &String| member_status(summary, name, last_version(name));
    summary.member_names.iter().map(of).collect()
}

/// The etcd version that a member runs, or has run last. Its data have that version, so a change back to it is allowed
/// (`api/rules.rs`). A member that has never run, such as one whose image does not exist, has none.
fn member_version(observed: &Observed, name: &str, before: Option<String>) -> Option<String> {
    match (observed.survey.get(name), observed.pods.get(name)) {
        (Some(Ok(answer)), _) => Some(answer.version.clone()),
        (_, Some(pod)) if pod.has_opened_data() => pod.release.clone(),
        (_, _) => before,
    }
}

pub(crate) fn member_status(summary: &Summary, name: &str, last_version: Option<String>) -> MemberStatus {
    let observed = summary.inputs.observed;
    let answer = observed.survey.get(name).and_then(|answer| answer.as_ref().ok());
    let healthy = summary.healthy.iter().any(|(healthy, _)| *healthy == name);
    let finding = summary.main_finding_about(name);
    let role = match answer {
        None => "unknown",
        Some(answer) if answer.learner => "learner",
        Some(answer) if answer.leader == Some(answer.member_id) => "leader",
        Some(_) => "follower",
    };
    let illness = if summary.stopped.is_none() { illness::illness_of(observed, name) } else { None };
    let probation = if let Some(ill) = summary.first_of(&[ClusterReason::MemberIll])
        && illness::avoided_member(summary.inputs) == Some(name)
    {
        Some(ill)
    } else {
        None
    };
    let reported = if healthy && illness.is_none() { probation } else { finding.or(probation) };
    let high_water = observed.record.high_water.get(name);
    let since = observed.record.unhealthy_since.get(name).unwrap_or(&observed.now);
    let health = match finding {
        _ if healthy => Reason::Healthy,
        None if summary.stopped.is_some() => Reason::Hibernated,
        Some(finding) if !SERVING_MEMBER_WARNINGS.contains(&finding.reason) => finding.reason.into(),
        None if observed.record.cluster_id.is_none() => Reason::Bootstrapping,
        None if observed.record.joining.contains(name) && !observed.record.guests.is_empty() => {
            Reason::HandingOver
        }
        None if observed.record.joining.contains(name) => Reason::Scaling,
        Some(_) | None => Reason::MemberDown,
    };
    MemberStatus {
        name: name.to_owned(),
        member_id: observed.record.members.get(name).map(ToString::to_string),
        role: role.to_owned(),
        joining: observed.record.joining.contains(name),
        unverified: observed
            .record
            .members
            .get(name)
            .is_some_and(|id| observed.record.unverified.contains(id)),
        health: health.to_string(),
        // A member that was stopped on purpose has not been down.
        unhealthy_since: (!healthy && observed.record.cluster_id.is_some() && summary.stopped.is_none())
            .then(|| since.to_string()),
        illness: illness.map(|illness| illness.to_string()),
        message: reported.map(|finding| finding.message.clone()),
        node: observed.pods.get(name).and_then(|pod| pod.node.clone()),
        version: member_version(observed, name, last_version),
        db_size: answer.map(|answer| answer.db_size_bytes),
        last_defragmentation: observed.record.defragmented.get(name).map(ToString::to_string),
        raft_term: high_water.and_then(|(term, _)| i64::try_from(*term).ok()),
        raft_index: high_water.and_then(|(_, index)| i64::try_from(*index).ok()),
    }
}
