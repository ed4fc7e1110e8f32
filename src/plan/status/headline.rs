//! `status.reason` and `status.summary`, which `kubectl get` shows. They name what the user has asked for or suffers. The conditions
//! name the mechanism: a repair scales the cluster, and a restore hibernates it.

use jiff::SignedDuration;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::condition::{READY, RECONCILING, STALLED, Statement};
use quorate_api::reason::Reason;

use super::conditions::{lists_unhealthy_members, worst_condition};
use super::summary::Summary;
use crate::actions::reason::ClusterReason;
use crate::facts::replacement::RunningReplacement;
use crate::facts::restore;
use crate::facts::scaling::next_leaving_voters;
use crate::mode::Mode;

/// A member that does not serve after this time is down, not restarting.
const MAX_RESTART_DURATION: SignedDuration = SignedDuration::from_mins(5);

/// The most serious statement, reworded in terms of the operation that explains it.
pub(super) fn choose_headline(
    before: &EtcdClusterStatus,
    summary: &Summary,
    statements: &[Statement],
) -> Option<Statement> {
    let worst = worst_condition(statements)?;
    if worst.type_ == STALLED || summary.quorum_with_guests().is_some() {
        return Some(worst.clone());
    }
    let (reason, message) = restore_headline(summary, worst.reason)
        .or_else(|| replacement_headline(summary, worst))
        .or_else(|| start_headline(before, summary, worst.reason))
        .or_else(|| absence_headline(summary, worst.reason))
        .or_else(|| unhealthy_members_headline(summary, worst))
        .unwrap_or_else(|| (worst.reason, worst.message.clone()));
    Some(Statement { reason, message, ..worst.clone() })
}

/// A reason and a message that replace those of the worst condition; `None` if the operation does not explain it.
type Headline = Option<(Reason, String)>;

/// The voters that do not serve.
fn voters_not_serving<'a>(summary: &'a Summary) -> Vec<&'a str> {
    let joining = &summary.inputs.observed.record.joining;
    let serves = |name: &str| summary.healthy.iter().any(|(healthy, _)| *healthy == name);
    summary
        .member_names
        .iter()
        .filter(|name| !joining.contains(*name) && !serves(name))
        .map(String::as_str)
        .collect()
}

fn restore_headline(summary: &Summary, mechanism: Reason) -> Headline {
    let observed = summary.inputs.observed;
    let subject = match restore::ordered_by(summary.inputs.desired) {
        Some(name) => format!("The EtcdRestore {name}"),
        None if summary.cluster.mode == Mode::RestoreTest
            && restore::test_failure(summary.inputs).is_none() =>
        {
            "spec.startFrom".to_owned()
        }
        None => return None,
    };
    let stage = if mechanism == Reason::Bootstrapping {
        "the first member starts with the new data"
    } else if mechanism != Reason::Hibernated {
        return None;
    } else if observed.pods.is_empty() {
        "the members are stopped, and the new data are tested"
    } else {
        "the members are being stopped"
    };
    Some((Reason::RestoreRunning, format!("{subject} replaces the data: {stage}.")))
}

fn replacement_headline(summary: &Summary, worst: &Statement) -> Headline {
    let RunningReplacement { object, name, .. } = RunningReplacement::of(summary.inputs.observed)?;
    let mechanisms = [Reason::Replacing, Reason::Scaling, Reason::Recovering, Reason::MemberDown];
    if worst.type_ == READY
        || !mechanisms.contains(&worst.reason)
        || voters_not_serving(summary).iter().any(|absent| *absent != name)
    {
        return None;
    }
    let verb = if object.repair.is_some() { "repaired" } else { "replaced" };
    let operation = format!("{name} is being {verb} by the EtcdMemberReplacement {}", object.name);
    Some((Reason::Replacing, with_obstacle(summary, &operation)))
}

/// Ends the sentence about an operation, with what keeps a new member from joining.
fn with_obstacle(summary: &Summary, operation: &str) -> String {
    let record = &summary.inputs.observed.record;
    let routine = [ClusterReason::Scaling, ClusterReason::Recovering, ClusterReason::MemberDown];
    let of_joiner = record
        .joining
        .iter()
        .filter_map(|name| summary.main_finding_about(name))
        .find(|finding| !routine.contains(&finding.reason));
    match of_joiner.or_else(|| summary.first_of(&[ClusterReason::MembershipRefused])) {
        Some(obstacle) => format!("{operation}, but: {}", obstacle.message),
        None => format!("{operation}."),
    }
}

/// Keeps the headline of a bootstrap or a restore until all members serve, unless the spec is edited before.
fn start_headline(before: &EtcdClusterStatus, summary: &Summary, mechanism: Reason) -> Headline {
    let desired = summary.inputs.desired;
    let operation = Reason::parse(before.reason.as_deref()?)?;
    let grows = mechanism == Reason::Scaling && summary.voters < desired.replicas;
    let has_formed = summary.inputs.observed.record.cluster_id.is_some() && !summary.healthy.is_empty();
    let continues = [Reason::Bootstrapping, Reason::RestoreRunning].contains(&operation)
        && before.observed_generation == Some(desired.generation)
        && has_formed
        && (grows || (mechanism == Reason::Recovering && voters_not_serving(summary).is_empty()));
    let message = if grows {
        let voters = summary.voters;
        let wanted = desired.replicas;
        with_obstacle(
            summary,
            &format!("The cluster serves with {voters} of {wanted} voters, and the others join"),
        )
    } else {
        "etcd runs, and serves as soon as a Pod is ready for clients.".to_owned()
    };
    continues.then_some((operation, message))
}

/// The headline if the only voter that does not serve was stopped by the operator, to leave or to restart.
fn absence_headline(summary: &Summary, mechanism: Reason) -> Headline {
    let observed = summary.inputs.observed;
    let &[name] = voters_not_serving(summary).as_slice() else { return None };
    if ![Reason::Recovering, Reason::MemberDown].contains(&mechanism) {
        return None;
    }
    let leaves =
        summary.cluster.roster.iter().flat_map(next_leaving_voters).any(|member| member.name == name);
    if leaves && summary.voters > summary.inputs.desired.replicas {
        return Some((Reason::Scaling, format!("{name} leaves.")));
    }
    let restarts = observed.pods.get(name).is_none_or(|pod| {
        let is_new =
            pod.created.is_some_and(|created| observed.now.duration_since(created) < MAX_RESTART_DURATION);
        let still_awaits_restart = observed
            .objects
            .roll_out
            .iter()
            .flat_map(|roll_out| &roll_out.waiting)
            .any(|waiting| waiting == name);
        pod.deleting || (is_new && !still_awaits_restart && !pod.ended_recently)
    });
    let is_recent = observed
        .record
        .unhealthy_since
        .get(name)
        .is_none_or(|since| observed.now.duration_since(*since) < MAX_RESTART_DURATION);
    let rolls_out = observed.objects.roll_out.is_some()
        && summary.first_of(&[ClusterReason::RollOutPending, ClusterReason::RollOutStopped]).is_none();
    (rolls_out && restarts && is_recent).then(|| (Reason::RollingOut, format!("{name} restarts.")))
}

/// Names the unhealthy members and their problems, without the number of healthy ones, for which `kubectl get` has a column.
fn unhealthy_members_headline(summary: &Summary, worst: &Statement) -> Headline {
    // While the cluster is Ready and no write is refused, Reconciling repeats AllMembersHealthy.
    let repeats_members = worst.type_ == RECONCILING && summary.first_refusal().is_none();
    let message = summary.describe_unhealthy_members();
    (repeats_members && lists_unhealthy_members(summary) && !message.is_empty())
        .then_some((worst.reason, message))
}
