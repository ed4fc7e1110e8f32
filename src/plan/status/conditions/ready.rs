//! The condition Ready: whether clients can write.

use jiff::{SignedDuration, Timestamp};
use quorate_api::cluster::{EtcdClusterStatus, ExistingVolumes};
use quorate_api::condition::{READY, Statement};
use quorate_api::reason::Reason;
use quorate_etcd::quorum::quorum;
use quorate_report::counted;

use crate::actions::finding::Finding;
use crate::actions::reason::{ClusterReason, PENDING_POD};
use crate::facts::access::is_closed_until_auth;
use crate::facts::loaded_files::describe_tls_failures;
use crate::observed::Inputs;
use crate::status::summary::{HandoverQuorum, Summary, condition_from_finding, statement_of};

/// How long members that wake up or were adopted may take to start before the quorum counts as lost.
const STARTUP_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(2);

/// Reports members that start on their kept volumes, unless something is known to be wrong with them.
fn starting_condition(before: &EtcdClusterStatus, summary: &Summary, now: Timestamp) -> Option<Statement> {
    let desired = summary.inputs.desired;
    let message = "The members start on their kept volumes, as soon as their former Pods have ended.";
    let starts = match before.conditions.iter().find(|condition| condition.type_ == READY) {
        None => {
            desired.adopt.is_some()
                || before.reason == Some(Reason::Hibernated.to_string())
                // During a restore only the conditions have that reason.
                || before.conditions.iter().any(|one| one.reason == Reason::Hibernated.to_string())
        }
        // The user has answered the question about the volumes.
        Some(ready) if ready.reason == Reason::ForeignVolume.to_string() => {
            desired.adopt.is_some() || desired.spec.storage.existing_volumes == ExistingVolumes::Adopt
        }
        Some(ready) => {
            was_starting(before, &ready.reason)
                && now.duration_since(ready.last_transition_time.0) < STARTUP_GRACE_PERIOD
        }
    };
    let usual_while_starting = [
        ClusterReason::Recovering,
        ClusterReason::MemberDown,
        ClusterReason::Deleting,
        ClusterReason::NameTaken,
    ];
    let is_usual = |finding: &Finding| match finding.member {
        Some(_) => usual_while_starting.contains(&finding.reason),
        None => finding.reason != ClusterReason::ReconcileError,
    };
    let all_is_usual = summary.stalled().is_none() && summary.findings.iter().all(is_usual);
    (starts && all_is_usual).then(|| statement_of(READY, false, Reason::Recovering, message.to_owned()))
}

/// Whether [`starting_condition`] made the `Ready` condition of this status. [`ready_condition`] gives the reason Recovering, too, but only while a
/// member is healthy, or during the bootstrap, when no member counts as unhealthy yet.
fn was_starting(status: &EtcdClusterStatus, reason_of_ready: &str) -> bool {
    reason_of_ready == Reason::Recovering.to_string()
        && status.ready_replicas == 0
        && status.members.iter().any(|member| member.unhealthy_since.is_some())
}

pub(super) fn ready_condition(before: &EtcdClusterStatus, summary: &Summary, now: Timestamp) -> Statement {
    if let Some(outage) = outage_condition(before, summary, now) {
        return outage;
    }
    if let Some(alarm) = summary.first_of(&[ClusterReason::NoSpaceAlarm, ClusterReason::CorruptAlarm]) {
        return condition_from_finding(READY, false, alarm);
    }
    let healthy = summary.healthy.len();
    let voters = summary.voters;
    if let Some(pending) = summary.first_of(&[ClusterReason::AuthPending])
        && is_closed_until_auth(summary.inputs.observed)
    {
        return condition_from_finding(READY, false, pending);
    }
    if !summary.has_ready_endpoint {
        let message = format!(
            "{healthy} of {voters} members are healthy, but none of their Pods is ready for clients yet."
        );
        return statement_of(READY, false, Reason::Recovering, message);
    }
    let rest =
        if healthy == voters { String::new() } else { format!(" {}", summary.describe_unhealthy_members()) };
    let with_others =
        summary.quorum_with_foreign_voters().map(|foreign| format!("{}{rest}", foreign.message));
    let message = match with_others.or_else(|| Some(summary.quorum_with_guests()?.message)) {
        Some(message) => message,
        None if healthy < quorum(voters) => format!(
            "The cluster has quorum, but only {healthy} of {voters} members answer the operator.{rest}"
        ),
        None => format!("{healthy} of {voters} members are healthy; quorum is {}.{rest}", quorum(voters)),
    };
    statement_of(READY, true, Reason::Healthy, message)
}

/// Why no member serves, if none does.
fn outage_condition(before: &EtcdClusterStatus, summary: &Summary, now: Timestamp) -> Option<Statement> {
    let Inputs { desired, observed } = summary.inputs;
    if let Some(HandoverQuorum { stage, .. }) = summary.quorum_with_guests() {
        let serves =
            observed.pods.iter().any(|(name, pod)| pod.ready && pod.voter_label && observed.serves(name));
        let is_lost = summary.cluster.roster.is_none() && !observed.record.members.is_empty();
        let reason = if is_lost { Reason::QuorumLost } else { stage.reason.into() };
        return (!serves).then(|| statement_of(READY, false, reason, stage.message.clone()));
    }
    if let Some(stopped) = &summary.stopped {
        return Some(condition_from_finding(READY, false, stopped));
    }
    if desired.deleting {
        let message =
            "The EtcdCluster is being deleted. Its volumes stay unless spec.storage.onDelete is Delete.";
        return Some(statement_of(READY, false, Reason::Deleting, message.to_owned()));
    }
    if observed.record.cluster_id.is_none() {
        let holds_up =
            |finding: &&Finding| finding.member.is_some() || finding.reason == ClusterReason::SecretDamaged;
        let of_member = || summary.findings.iter().find(holds_up);
        let message = format!(
            "The bootstrap of {} is under way.",
            counted(summary.member_names.len().max(1), "member")
        );
        return Some(match summary.stalled().or_else(|| summary.first_refusal()).or_else(of_member) {
            Some(finding) => condition_from_finding(READY, false, finding),
            None => statement_of(READY, false, Reason::Bootstrapping, message),
        });
    }
    summary
        .healthy
        .is_empty()
        .then(|| starting_condition(before, summary, now).unwrap_or_else(|| no_service(summary)))
}

/// The condition while no member has answered a linearizable read, with the most likely cause.
fn no_service(summary: &Summary) -> Statement {
    let answering = summary.answering;
    let voters = summary.voters;
    let needed = quorum(voters);
    if let Some(stop) = summary.planned_stop() {
        return condition_from_finding(READY, false, summary.first_of(&PENDING_POD).unwrap_or(&stop));
    }
    let causes = [
        ClusterReason::AllMembersLost,
        ClusterReason::QuorumLost,
        ClusterReason::CertificateRefused,
        ClusterReason::VolumeFull,
    ];
    if let Some(cause) = causes.iter().find_map(|cause| summary.first_of(&[*cause])) {
        return condition_from_finding(READY, false, cause);
    }
    // A slow leader delays the reads of all members. The disk syncs of the others show that they still follow it.
    let vitals = &summary.inputs.observed.members.vitals;
    let has_quorum = vitals.slow.is_some() && vitals.fast.len() + 1 >= needed;
    if has_quorum && let Some(slow) = summary.first_of(&[ClusterReason::MemberSlow]) {
        return condition_from_finding(READY, false, slow);
    }
    if answering >= needed {
        return statement_of(
            READY,
            false,
            Reason::NoLeader,
            format!(
                "{answering} of {voters} members answer, but none of them sees a leader. The operator waits for the end of the election. If it takes long, check the members' disks and network."
            ),
        );
    }
    if summary.ready_pods >= needed {
        let advice = summary
            .first_of(&[ClusterReason::SecretDamaged, ClusterReason::CertificateExpired])
            .map(|finding| finding.message.clone())
            .or_else(|| describe_tls_failures(summary.inputs))
            .unwrap_or_else(|| "Check the NetworkPolicies between the operator and port 2379.".to_owned());
        return statement_of(
            READY,
            false,
            Reason::Unreachable,
            format!(
                "{} Pods are ready, but the operator reaches no member. It changes nothing. {advice}",
                summary.ready_pods
            ),
        );
    }
    statement_of(READY, false, Reason::QuorumLost, lost_quorum(summary))
}

/// The message about a lost quorum. A cause that a user can remove is in the first sentence, which becomes `status.summary`.
fn lost_quorum(summary: &Summary) -> String {
    let answering = summary.answering;
    let voters = summary.voters;
    let numbers = format!("{answering} of {voters} members answer; quorum is {}", quorum(voters));
    let of_member =
        |finding: &&Finding| finding.reason == ClusterReason::ReconcileError && finding.member.is_some();
    if let Some(refused) = summary.refusals().find(of_member) {
        let others = summary.describe_unhealthy_except(refused.member.as_ref());
        return format!("{numbers}, and {} {others}", refused.message).trim_end().to_owned();
    }
    let lacks_memory =
        summary.inputs.observed.pods.values().any(|pod| pod.out_of_memory && pod.ended_recently);
    let cause = if lacks_memory { ", and etcd needs more memory" } else { "" };
    // No data are lost if members only lack memory, or a write is refused.
    let recovery_advice = if lacks_memory || summary.first_refusal().is_some() {
        ""
    } else {
        " If too few members can return, rebuild the cluster from the remaining data: `kubectl quorate recover` shows the plan and changes nothing."
    };
    format!(
        "{numbers}{cause}. Missing Pods are recreated on their volumes; no member is added, removed or started empty. {}{recovery_advice}",
        summary.describe_unhealthy_members()
    )
}
