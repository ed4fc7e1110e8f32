//! Decides which member the operator replaces by itself.
//!
//! **Rules:**
//! - A member whose data are proven to be lost, damaged or rolled back is replaced at once. Its volume works, so the
//!   new member uses it. If the volume is gone, belongs to another owner, or was damaged before within a day, the new member gets a
//!   new volume.
//! - A member that keeps crashing for any other reason counts as down after a minute (`facts/crashes.rs`).
//! - A member that is only down is replaced after `spec.repair.unhealthyAfter`, with a new volume. Its Pod must be
//!   down, too, all other voters must be healthy, and `maxPerHour` must allow it. It is not replaced if it is slow,
//!   lacks memory or disk space, cannot run with the current spec, or if only the operator cannot reach it. If its
//!   kubelet is silent too, it is replaced only if no other member is connected to it. A ready Pod counts as down if the operator
//!   reaches its metrics, but gets no answer at its client port.
//! - A healthy member is replaced if its volume is being deleted or the spec asks for another kind of volume, if it must
//!   leave its node (`facts/unfit_node.rs`), or if it shares a node or zone whose failure would stop writes (`facts/rebalance.rs`). The new
//!   member joins first.
//! - With `spec.repair.slowMembers: Replace`, a member that stays slow is replaced in the same way, as far as `maxPerHour` allows.
//! - If two members have bad data at once, none is replaced: they have a common cause, which only a user can find. A member
//!   that has copied wrong data from another is not a second case.
//! - No member is replaced while the comparison of data is tied (`facts/witnesses`).
//! - The other healthy voters must have quorum.
//! - No repair is created while one of the same member, or an urgent one, is unfinished. The rule `replacement_status` runs
//!   one EtcdMemberReplacement at a time.

mod messages;

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::cluster::RepairMode;
use quorate_api::replacement::{ReplacementStrategy, ReplacementVolume};
use quorate_etcd::MemberId;
use quorate_etcd::failure::Failure;
use serde_json::json;

use self::messages::{
    Doubt, Obstacle, REPAIR_RETRY_INTERVAL, common_cause, crashing_after_edit, crashing_from_the_start,
    crashing_successor,
};
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::canary::has_fewer_resources;
use crate::facts::diagnosis::{Diagnosis, Symptom, counts_toward_hourly_limit, diagnose_member, is_urgent};
use crate::facts::roster::{Member, Roster};
use crate::facts::safety::Disruption;
use crate::facts::{crashes, rebalance, safety, witnesses};
use crate::kind::ObjectKind;
use crate::manifests::{labels, owner};
use crate::observed::member_pod::MemberPod;
use crate::observed::replacement::{Replacement, ReplacementCause};
use crate::observed::{Inputs, Observed};
use crate::{names, waits};

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Some(roster) = cluster.roster_if_changeable() else { return };
    let observed = roster.inputs.observed;
    report_crashes_without_repair(roster, plan);
    if observed.record.is_tie() || witnesses::discarded_voter_to_remove(roster).is_some() {
        return;
    }
    let mut diagnoses: Vec<Diagnosis> =
        roster.voters.iter().filter_map(|member| diagnose_member(roster.inputs, member)).collect();
    if let Some((member, crowded)) = rebalance::member_to_move(roster)
        && !diagnoses.iter().any(|diagnosis| diagnosis.member.id == member.id)
    {
        let volume = ReplacementVolume::New;
        let why = Symptom::SharesPlace(crowded);
        diagnoses.push(Diagnosis { member, cause: ReplacementCause::SharesPlace, volume, why });
    }
    diagnoses.retain(|diagnosis| {
        diagnosis.cause != ReplacementCause::StorageEdited || waits::check_edit(roster.inputs).is_ok()
    });
    let user_resolved_dispute =
        observed.record.dispute.as_ref().is_some_and(|dispute| dispute.chosen.is_some());
    // The member's data are discarded by the user's choice, or they were never verified and may be a copy of wrong data.
    let has_known_cause = |diagnosis: &Diagnosis| {
        diagnosis.member.discarded
            && (user_resolved_dispute || !observed.record.is_witness(diagnosis.member.id))
    };
    // Unhealthy members come before healthy ones. Within each group bad data come first, and among those the unexplained.
    diagnoses.sort_by_key(|diagnosis| {
        (diagnosis.member.healthy, diagnosis.cause != ReplacementCause::BadData, has_known_cause(diagnosis))
    });
    if diagnoses
        .iter()
        .filter(|diagnosis| diagnosis.cause == ReplacementCause::BadData && !has_known_cause(diagnosis))
        .count()
        > 1
    {
        diagnoses.retain(|diagnosis| diagnosis.cause != ReplacementCause::Down);
        plan.report(common_cause(&roster.inputs.desired.name, &diagnoses));
        return;
    }
    let Some(next) = diagnoses.first() else { return };
    let is_of_member =
        |replacement: &Replacement| replacement.spec.member_id == Some(next.member.id.to_string());
    let unfinished = observed
        .objects
        .replacements
        .iter()
        .filter(|replacement| replacement.cause.is_repair() && !replacement.phase().is_over());
    // Wait for an unfinished repair of this member, or any urgent one.
    if unfinished.clone().any(|replacement| is_of_member(replacement) || is_urgent(roster, replacement)) {
        if unfinished.clone().any(is_of_member) {
            plan.member_in_repair = Some(next.member.name.clone());
        }
        return;
    }
    let finds_no_node = next.member.pod.is_some_and(|pod| pod.unschedulable.is_some());
    let has_node_answers = observed.inquiries.silent_nodes.is_some()
        && (!finds_no_node || observed.inquiries.matches_no_node.is_some());
    if next.cause == ReplacementCause::Down && !has_node_answers {
        return;
    }
    if let Some(obstacle) = find_obstacle(roster, next) {
        plan.report(obstacle.into_finding(next));
        return;
    }
    plan.member_in_repair = Some(next.member.name.clone());
    let manifest = replacement_manifest(roster.inputs, next);
    // A storage edit may reach many clusters at once, so the move needs a slot.
    plan.ensure.push(if next.cause == ReplacementCause::StorageEdited {
        Ensure::Move { manifest }
    } else {
        Ensure::Create { kind: ObjectKind::EtcdMemberReplacement, manifest }
    });
}

/// Reports members that keep crashing, and are not replaced because the cause may not be theirs (I-20).
fn report_crashes_without_repair(roster: &Roster, plan: &mut Draft) {
    let Inputs { desired, observed } = roster.inputs;
    plan.report_all(roster.learners.iter().filter_map(|learner| {
        let pod = learner.pod?;
        let report = crashes::repeated_crash(observed, pod)?;
        if let Some(repair) = crashes::repair_of_predecessor(roster, learner) {
            return Some(crashing_successor(&learner.name, report, repair));
        }
        pod.failure()
            .filter(|failure| matches!(failure, Failure::Unknown { .. } | Failure::Killed { .. }))?;
        if !learner.volume?.started {
            return Some(crashing_from_the_start(&learner.name, report));
        }
        let command = format!("kubectl delete pvc {} --wait=false", learner.name);
        (!crashes::has_healthy_twin(observed, pod))
            .then(|| crashing_after_edit(&learner.name, report, &command))
    }));
    plan.report_all(roster.voters.iter().filter_map(|voter| {
        // These failures have a remedy or an advice of their own.
        let is_unexplained =
            |pod: &&MemberPod| pod.fatal_failure().is_none() && pod.failure() != Some(Failure::BadFlags);
        let pod = voter.pod.filter(is_unexplained).filter(|pod| !crashes::has_healthy_twin(observed, pod))?;
        let command = format!("kubectl quorate replace {} {}", desired.name, voter.name);
        Some(crashing_after_edit(&voter.name, crashes::repeated_crash(observed, pod)?, &command))
    }));
}

/// The reason why the member is not replaced now.
fn find_obstacle<'a>(roster: &Roster<'a>, diagnosis: &Diagnosis) -> Option<Obstacle<'a>> {
    let Inputs { desired, observed } = roster.inputs;
    let member = diagnosis.member;
    let voters = roster.voters.len();
    let command = format!("kubectl quorate replace {} {}", desired.name, member.name);
    if desired.spec.repair.mode == RepairMode::Manual {
        return Some(Obstacle::Manual { command });
    }
    let joins_first = diagnosis.cause.strategy() == ReplacementStrategy::AddFirst;
    if joins_first && safety::check_disruption(roster, Disruption::AnyHealthyVoterLeaves).is_err() {
        let is_edit = member.volume.is_some_and(|volume| volume.is_outdated(desired));
        return Some(Obstacle::NotAllHealthy { voters, is_edit });
    }
    if !joins_first && safety::check_disruption(roster, Disruption::Absence(member)).is_err() {
        return Some(Obstacle::NoQuorum { healthy_others: roster.healthy_voters_except(member), voters });
    }
    if let Some(failed) = failed_lately(observed, member) {
        return Some(Obstacle::FailedLately(failed));
    }
    if diagnosis.cause != ReplacementCause::Down {
        let is_slow = matches!(diagnosis.why, Symptom::SlowSince(_));
        return if is_slow { rate_limit(roster.inputs, command) } else { None };
    }
    if matches!(diagnosis.why, Symptom::Crashes(_))
        && let Some(repair) = crashes::recent_repair_of_another(observed, member)
    {
        return Some(Obstacle::AnotherCrashed { repair: &repair.name, command });
    }
    if observed.inquiries.matches_no_node == Some(true)
        && member.pod.is_some_and(|pod| pod.unschedulable.is_some())
    {
        return Some(Obstacle::NoMatchingNode);
    }
    if member.pod.is_some_and(|pod| requests_too_much(roster, pod)) {
        return Some(Obstacle::RequestsTooMuch { command });
    }
    if let Some(doubt) = why_it_may_still_run(observed, member) {
        return Some(Obstacle::MayVote { doubt, command });
    }
    if safety::check_disruption(roster, Disruption::OnlyFailure(member)).is_err() {
        return Some(Obstacle::AnotherDown { voters });
    }
    rate_limit(roster.inputs, command)
}

fn rate_limit(Inputs { desired, observed }: Inputs, command: String) -> Option<Obstacle<'static>> {
    let recent = observed
        .objects
        .replacements
        .iter()
        .filter(|replacement| counts_toward_hourly_limit(observed, replacement));
    let recent = recent.count();
    let max_per_hour = desired.spec.repair.max_per_hour;
    (i32::try_from(recent).unwrap_or(i32::MAX) >= max_per_hour).then_some(Obstacle::RateLimit {
        recent,
        max_per_hour,
        command,
    })
}

/// Whether a Pod is unschedulable because it requests more than any healthy member has. The scheduler's message alone does not show
/// that: it names every full node, also if the node of the member's volume is dead.
fn requests_too_much(roster: &Roster, pod: &MemberPod) -> bool {
    let mut healthy = roster.voters.iter().filter(|member| member.healthy).filter_map(|member| member.pod);
    pod.finds_no_room() && healthy.all(|other| has_fewer_resources(other, &pod.requests))
}

/// A repair of this member that has just failed. Its cause has probably not changed yet.
fn failed_lately<'a>(observed: &'a Observed, member: &Member) -> Option<&'a Replacement> {
    let id = member.id.to_string();
    observed.objects.replacements.iter().rev().find(|replacement| {
        let is_of_member = replacement.cause.is_repair() && replacement.spec.member_id.as_ref() == Some(&id);
        let ended = replacement.status.finished_at.as_ref().and_then(|at| at.parse().ok());
        let since = observed.now.duration_since(ended.unwrap_or(replacement.created));
        replacement.has_failed_by_itself() && is_of_member && since < REPAIR_RETRY_INTERVAL
    })
}

/// The reason why a member may still run and vote, although its kubelet does not report. The other members know: they
/// have no connection with a member that has ended.
fn why_it_may_still_run<'a>(observed: &'a Observed, member: &Member) -> Option<Doubt<'a>> {
    let silent_nodes = observed.inquiries.silent_nodes.as_ref()?;
    if !silent_nodes.members.contains(&member.name) {
        return None;
    }
    let others = || silent_nodes.peers.iter().filter(|(name, _)| **name != member.name);
    let reaches = |peers: &Result<BTreeSet<MemberId>, String>| {
        peers.as_ref().is_ok_and(|peers| peers.contains(&member.id))
    };
    if let Some((other, _)) = others().find(|(_, peers)| reaches(peers)) {
        return Some(Doubt::ConnectedWith(other));
    }
    if others().any(|(_, peers)| peers.is_ok()) {
        return None;
    }
    Some(Doubt::NoMetrics(others().find_map(|(_, peers)| peers.as_ref().err()).map(String::as_str)))
}

fn replacement_manifest(inputs: Inputs, diagnosis: &Diagnosis) -> serde_json::Value {
    let Inputs { desired, observed } = inputs;
    let name = &diagnosis.member.name;
    let incarnation = diagnosis.member.volume.map_or(0, |volume| volume.incarnation);
    let taken = |number: &u32| {
        let wanted = format!("{name}-r{number}");
        observed.objects.replacements.iter().any(|replacement| replacement.name == wanted)
    };
    let existing = u32::try_from(observed.objects.replacements.len()).unwrap_or_default();
    let number =
        (incarnation + 1..=incarnation + 1 + existing).find(|number| !taken(number)).unwrap_or_default();
    let mut labels = labels(desired);
    labels.insert(names::CREATED_BY.to_owned(), names::REPAIR.into());
    labels.insert(names::MEMBER.to_owned(), name.as_str().into());
    let mut annotations = BTreeMap::from([
        (names::WHY, diagnosis.why.to_string()),
        (names::WAS_ONLY_DOWN, (diagnosis.cause == ReplacementCause::Down).to_string()),
        (names::SHARES_PLACE, (diagnosis.cause == ReplacementCause::SharesPlace).to_string()),
    ]);
    if let Some(cause) = diagnosis.failure() {
        annotations.insert(names::CAUSE, cause.to_string());
        annotations.extend(diagnosis.member.pod.and_then(|pod| Some((names::NODE, pod.node.clone()?))));
    }
    json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "EtcdMemberReplacement",
        "metadata": {
            "name": format!("{name}-r{number}"),
            "namespace": desired.namespace,
            "labels": labels,
            "annotations": annotations,
            "ownerReferences": owner(desired),
        },
        "spec": {
            "clusterRef": {"name": desired.name},
            // A member that is replaced on its own volume keeps the name, so only the ID identifies it.
            "memberID": diagnosis.member.id.to_string(),
            "strategy": diagnosis.cause.strategy(),
            "volume": diagnosis.volume,
        },
    })
}
