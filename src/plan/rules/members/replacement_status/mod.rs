//! Decides which EtcdMemberReplacement is carried out, and sets the status of each.
//!
//! A replacement goes Pending → Running → Complete or Failed. On the change to Running the resolved member, ID, strategy and volume are
//! recorded. Or it goes Pending → Rejected, with the calculation of quorum, and nothing was changed. A running replacement may have to
//! wait again; then it is never Rejected, but Failed. A pending one keeps the member that it has resolved first, and is Complete when
//! that member has left. One of all members goes back to Pending after each, until no older member is left.
//!
//! At most one replacement runs. The operator's own repairs come before the users' replacements, and before changes of
//! the number of members. The steps of a running replacement are in `replacement`.

mod assessment;
mod messages;
mod preflight;
mod progress;

use jiff::Timestamp;
use quorate_api::replacement::{EtcdMemberReplacementStatus, Phase, ReplacementVolume};

use self::assessment::{Assessment, new_status};
use self::messages::{Outcome, Rejection, Wait};
use self::preflight::{assess_pending, is_left_to_a_user};
use self::progress::{assess_running, new_member, new_member_votes};
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Plan, StatusUpdate};
use crate::cluster::Cluster;
use crate::facts::diagnosis::{counts_toward_hourly_limit, is_urgent};
use crate::facts::replacement::{
    How, RunningReplacement, find_named_member, must_wait_for_other_bad_data, next_older_voter,
};
use crate::facts::roster::Roster;
use crate::mode::Work;
use crate::observed::replacement::Replacement;
use crate::observed::{Inputs, Observed};

/// Number of finished repairs that are kept.
const MAX_KEPT_REPAIRS: usize = 10;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    // Beside guests a replacement neither starts nor advances.
    let roster = if cluster.permits(Work::Handover) { None } else { cluster.roster.as_ref() };
    let deferred = cluster.deferred_until(Work::Replacement);
    let Inputs { desired, observed } = inputs;
    let mut one_is_running =
        observed.objects.replacements.iter().any(|replacement| replacement.phase() == Phase::Running);
    let mut replacements: Vec<&Replacement> =
        observed.objects.replacements.iter().filter(|replacement| !replacement.deleting).collect();
    let urgent = |replacement: &Replacement| roster.is_some_and(|roster| is_urgent(roster, replacement));
    replacements.sort_by_key(|replacement| (!urgent(replacement), !replacement.cause.is_repair()));
    for replacement in replacements {
        let assessment = match replacement.phase() {
            Phase::Running if desired.deleting => {
                Assessment::new(Phase::Failed, "Done", Rejection::ClusterDeleting(desired.name.clone()))
            }
            Phase::Running if waits_again(inputs, roster, replacement) => {
                Assessment::pending(Wait::UrgentRepair)
            }
            Phase::Running if roster.is_some_and(|roster| must_wait_for_other_bad_data(roster)) => {
                Assessment::pending(Wait::CommonCause { cluster: &desired.name })
            }
            Phase::Running => assess_running(inputs, roster, replacement, deferred),
            Phase::Pending => Assessment {
                member: roster
                    .and_then(|roster| find_named_member(roster, replacement).ok())
                    .map(|member| (member.name.clone(), member.id)),
                ..assess_pending(inputs, roster, replacement, one_is_running, deferred)
                    .unwrap_or_else(|why| Assessment::refused(replacement, &why))
            },
            Phase::Complete | Phase::Rejected | Phase::Failed => continue,
        };
        one_is_running |= assessment.phase == Phase::Running;
        let goes_on = replacement.spec.all
            && assessment.phase == Phase::Complete
            && roster.is_some_and(|roster| next_older_voter(roster, replacement).is_some());
        let assessment =
            if goes_on { Assessment::pending(Wait::NextMember(&assessment.message)) } else { assessment };
        let mut status = new_status(replacement, &assessment, observed.now);
        if goes_on {
            (status.member, status.member_id, status.new_member) = (None, None, None);
            (status.strategy, status.volume, status.evidence) = (None, None, None);
        }
        if status != replacement.status {
            plan.replacements.push(StatusUpdate {
                name: replacement.name.clone(),
                resource_version: replacement.resource_version.clone(),
                status,
                note: assessment.note(replacement),
            });
        }
    }
    delete_old_repairs(observed, plan);
    if cluster.permits(Work::Health)
        && let Some(RunningReplacement { name, object, .. }) = RunningReplacement::of(observed)
    {
        let progress = object.status.message.as_deref().unwrap_or_default();
        let message = format!("EtcdMemberReplacement {} for {name}: {progress}", object.name);
        plan.report(Finding::waiting(ClusterReason::Replacing, message));
    }
}

/// Deletes finished repairs. The newest are kept for users, and all that count for `maxPerHour`.
fn delete_old_repairs(observed: &Observed, plan: &mut Plan) {
    let finished = observed
        .objects
        .replacements
        .iter()
        .filter(|replacement| replacement.cause.is_repair() && replacement.phase().is_over());
    let finished: Vec<&Replacement> = finished.filter(|replacement| !replacement.deleting).collect();
    let excess = finished.len().saturating_sub(MAX_KEPT_REPAIRS);
    let old = finished
        .into_iter()
        .take(excess)
        .filter(|replacement| !counts_toward_hourly_limit(observed, replacement));
    plan.old_repairs.extend(old.map(|replacement| replacement.name.clone()));
}

/// Whether a running replacement goes back to Pending, because an urgent repair is ready to start. That is possible while the old
/// member is listed, and the new one either does not vote yet, or was counted toward an increase of `spec.replicas`, so that another
/// member would have to join first. It does not yield to a repair whose work it does itself, nor if it is urgent itself.
fn waits_again(inputs: Inputs, roster: Option<&Roster>, replacement: &Replacement) -> bool {
    let Inputs { desired, observed } = inputs;
    let (Some(roster), Some(running)) = (roster, RunningReplacement::of(observed)) else { return false };
    let takes_precedence = |other: &Replacement| {
        let does_its_work = match running.how {
            How::NewVolume => true,
            How::SameVolume => other.spec.volume == ReplacementVolume::Keep,
            How::AddFirst => false,
        };
        let can_start = find_named_member(roster, other).is_ok_and(|member| {
            let is_covered = member.id == running.id && does_its_work;
            !is_covered && !is_left_to_a_user(roster, other, member)
        });
        is_urgent(roster, other) && other.phase() == Phase::Pending && !other.deleting && can_start
    };
    let new = new_member(roster, &running);
    let votes = new_member_votes(roster, &running, new.as_deref());
    let has_gone_too_far =
        running.member(roster).is_none() || (votes && roster.voters.len() > desired.replicas);
    !is_urgent(roster, replacement)
        && observed.objects.replacements.iter().any(takes_precedence)
        && !has_gone_too_far
}

/// The status of a replacement whose EtcdCluster does not exist; `None` if it stays as it is. Kubernetes
/// deletes repairs together with their EtcdCluster.
pub fn without_cluster(replacement: &Replacement, now: Timestamp) -> Option<EtcdMemberReplacementStatus> {
    let cluster = &replacement.spec.cluster_ref.name;
    let assessment = match replacement.phase() {
        // A GitOps tool may create the replacement before its cluster. A name could mean a member of any later cluster; an ID cannot,
        // and `all` means only volumes that are older than the object.
        Phase::Pending
            if (replacement.spec.member_id.is_some() || replacement.spec.all)
                && !replacement.has_started() =>
        {
            Assessment::pending(Wait::Preflight(&Rejection::NoCluster(cluster.clone())))
        }
        Phase::Pending => Assessment::refused(replacement, &Rejection::NoCluster(cluster.clone())),
        Phase::Running => Assessment::new(Phase::Failed, "Done", Outcome::ClusterDeleted(cluster)),
        Phase::Complete | Phase::Rejected | Phase::Failed => return None,
    };
    (!replacement.deleting && !replacement.cause.is_repair())
        .then(|| new_status(replacement, &assessment, now))
        .filter(|status| *status != replacement.status)
}
