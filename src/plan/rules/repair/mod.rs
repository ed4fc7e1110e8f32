//! Decides which member the operator replaces by itself.
//!
//! **Rules:**
//! - A member whose data are proven to be lost, damaged or rolled back is replaced at once. Its volume works, so the
//!   new member uses it. If the volume is gone or belongs to another owner, the new member gets a new volume.
//! - A member that is only down is replaced after `spec.repair.unhealthyAfter`, with a new volume. Its Pod must be
//!   down, too, all other voters must be healthy, and `maxPerHour` must allow it. It is not replaced if it is slow,
//!   lacks memory or disk space, cannot run with the current spec, or if only the operator cannot reach it. If its
//!   kubelet does not report either, no other member may be connected with it.
//! - A healthy member is replaced if its volume is being deleted or the spec asks for another kind of volume, if it must
//!   leave its node ([`surge`]), or if it shares a node or zone whose failure would stop writes ([`rebalance`]). The new
//!   member joins first.
//! - If two members have bad data at once, none is replaced: they have a common cause, which only a user can find. A copy
//!   of wrong data does not count. None is replaced in a tie either ([`witnesses`]).
//! - The other healthy voters must have quorum. Only one member is replaced at a time, and every unfinished
//!   EtcdMemberReplacement counts.

mod messages;

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use quorate_api::cluster::RepairMode;
use quorate_api::replacement::{ReplacementStrategy, ReplacementVolume};
use quorate_etcd::MemberId;
use serde_json::json;

use self::messages::{Doubt, Obstacle, Refusal, Symptom};
use super::defragmentation::may_be_working;
use super::finding::IntoFinding;
use super::maintenance::delays_roll_outs;
use super::roster::{Member, Roster};
use super::safety::Disruption;
use super::trial::has_less;
use super::{Ensure, Plan, duration_or, is_ours, is_usable, rebalance, safety, surge, witnesses};
use crate::kind::ObjectKind;
use crate::manifests::{labels, owner};
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::replacement::{Replacement, ReplacementCause};
use crate::observed::{Inputs, Observed};

/// Used if `spec.repair.unhealthyAfter` is invalid.
const UNHEALTHY_AFTER: SignedDuration = SignedDuration::from_mins(10);
/// Pause before a failed repair is repeated.
const AGAIN: SignedDuration = SignedDuration::from_mins(10);
/// Time for which `maxPerHour` counts the repairs of members that were only down.
const COUNTED: SignedDuration = SignedDuration::from_hours(1);

/// A member to replace, how, and why.
struct Diagnosis<'a> {
    member: &'a Member<'a>,
    cause: ReplacementCause,
    volume: ReplacementVolume,
    why: Symptom<'a>,
}

pub(super) fn rule(roster: &Roster, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    if observed.record.is_tie() || witnesses::leaver(roster).is_some() {
        return;
    }
    let mut found: Vec<Diagnosis> =
        roster.voters.iter().filter_map(|member| diagnose(roster.inputs, member)).collect();
    if let Some((member, crowded)) = rebalance::leaver(roster)
        && !found.iter().any(|one| one.member.id == member.id)
    {
        let (volume, why) = (ReplacementVolume::New, Symptom::SharesPlace(crowded));
        found.push(Diagnosis { member, cause: ReplacementCause::SharesPlace, volume, why });
    }
    found.retain(|one| one.cause != ReplacementCause::StorageEdited || !delays_roll_outs(roster.inputs));
    let is_chosen = observed.record.dispute.as_ref().is_some_and(|dispute| dispute.chosen.is_some());
    let is_explained =
        |one: &Diagnosis| one.member.discarded && (is_chosen || !observed.record.is_witness(one.member.id));
    // Members with bad data come first, then those that are only down, and healthy ones last.
    found.sort_by_key(|one| (one.member.healthy, one.cause != ReplacementCause::BadData, is_explained(one)));
    if found.iter().filter(|one| one.cause == ReplacementCause::BadData && !is_explained(one)).count() > 1 {
        found.retain(|one| one.cause != ReplacementCause::Down);
        // This message comes before those about each member.
        plan.findings.insert(0, Refusal::CommonCause(&found).into_finding());
        return;
    }
    let Some(next) = found.first() else { return };
    let of_it = |replacement: &Replacement| replacement.spec.member_id == Some(next.member.id.to_string());
    let unfinished = observed
        .replacements
        .iter()
        .filter(|replacement| replacement.cause.is_repair() && !replacement.phase().is_over());
    // The replacement of a healthy member waits for those of unhealthy ones.
    if unfinished.clone().any(|replacement| of_it(replacement) || is_urgent(roster, replacement)) {
        if unfinished.clone().any(of_it) {
            unstall(plan, next.member);
        }
        return;
    }
    if let Some(obstacle) = obstacle(roster, next) {
        // With `spec.repair.mode: Manual` the message about the member itself comes first. Otherwise it is the reason
        // why the operator does not replace it.
        let place = if desired.spec.repair.mode == RepairMode::Manual { plan.findings.len() } else { 0 };
        let refusal = Refusal::Member { cluster: &desired.name, diagnosis: next, obstacle };
        plan.findings.insert(place, refusal.into_finding());
        return;
    }
    unstall(plan, next.member);
    let manifest = manifest(roster.inputs, next);
    // Many clusters may have the same edit.
    plan.ensure.push(if next.cause == ReplacementCause::StorageEdited {
        Ensure::Move { manifest }
    } else {
        Ensure::Create { kind: ObjectKind::EtcdMemberReplacement, manifest }
    });
}

/// Whether a repair replaces a member that is not healthy, or one whose data are discarded. That can leave only while all are healthy.
pub(super) fn is_urgent(roster: &Roster, replacement: &Replacement) -> bool {
    let id: Option<MemberId> = replacement.spec.member_id.as_ref().and_then(|id| id.parse().ok());
    let can_wait = |member: &Member| member.healthy && !(member.discarded && roster.all_healthy());
    let well = roster.voters.iter().any(|member| Some(member.id) == id && can_wait(member));
    matches!(replacement.cause, ReplacementCause::BadData | ReplacementCause::Down) && !well
}

/// Members that are being replaced need no user.
fn unstall(plan: &mut Plan, member: &Member) {
    for finding in
        plan.findings.iter_mut().filter(|finding| finding.member.as_deref() == Some(member.name.as_str()))
    {
        finding.stalled = false;
    }
}

/// The reason why the member is not replaced now.
fn obstacle<'a>(roster: &Roster<'a>, found: &Diagnosis) -> Option<Obstacle<'a>> {
    let Inputs { desired, observed } = roster.inputs;
    let (member, voters) = (found.member, roster.voters.len());
    if desired.spec.repair.mode == RepairMode::Manual {
        return Some(Obstacle::Manual);
    }
    let joins_first = found.cause.strategy() == ReplacementStrategy::AddFirst;
    if joins_first && safety::allows(roster, Disruption::Choice).is_err() {
        let is_edit = member.volume.is_some_and(|volume| volume.is_outdated(desired));
        return Some(Obstacle::NotAllHealthy { voters, is_edit });
    }
    if !joins_first && safety::allows(roster, Disruption::Absence(member)).is_err() {
        return Some(Obstacle::NoQuorum { beside: roster.healthy_beside(member), voters });
    }
    if let Some(failed) = failed_lately(observed, member) {
        return Some(Obstacle::FailedLately(failed));
    }
    if found.cause != ReplacementCause::Down {
        return None;
    }
    if observed.homeless && member.pod.is_some_and(|pod| pod.unschedulable.is_some()) {
        return Some(Obstacle::NoMatchingNode);
    }
    if member.pod.is_some_and(|pod| requests_too_much(roster, pod)) {
        return Some(Obstacle::RequestsTooMuch);
    }
    if let Some(doubt) = doubt(observed, member) {
        return Some(Obstacle::MayVote(doubt));
    }
    if safety::allows(roster, Disruption::OnlyFailure(member)).is_err() {
        return Some(Obstacle::AnotherDown { voters });
    }
    let recent = observed.replacements.iter().filter(|replacement| counts(observed, replacement));
    let (recent, most) = (recent.count(), desired.spec.repair.max_per_hour);
    (i32::try_from(recent).unwrap_or(i32::MAX) >= most).then_some(Obstacle::RateLimit { recent, most })
}

/// Whether a Pod finds no node because of raised resources. The scheduler's words alone do not tell: they name every full node,
/// also if the node of the member's volume is dead.
fn requests_too_much(roster: &Roster, pod: &MemberPod) -> bool {
    let mut healthy = roster.voters.iter().filter(|member| member.healthy).filter_map(|member| member.pod);
    pod.finds_no_room() && healthy.all(|other| has_less(other, &pod.requests))
}

/// Whether a repair counts for `maxPerHour`.
pub(super) fn counts(observed: &Observed, replacement: &Replacement) -> bool {
    replacement.cause == ReplacementCause::Down && observed.now.duration_since(replacement.created) < COUNTED
}

/// A repair of this member that has just failed. Its cause has probably not changed yet.
fn failed_lately<'a>(observed: &'a Observed, member: &Member) -> Option<&'a Replacement> {
    let id = member.id.to_string();
    observed.replacements.iter().rev().find(|replacement| {
        let of_it = replacement.cause.is_repair() && replacement.spec.member_id.as_ref() == Some(&id);
        let ended = replacement.status.finished_at.as_ref().and_then(|at| at.parse().ok());
        let since = observed.now.duration_since(ended.unwrap_or(replacement.created));
        replacement.has_failed_by_itself() && of_it && since < AGAIN
    })
}

/// The reason why a member may still run and vote, although its kubelet does not report. The other members know: they
/// have no connection with a member that has ended.
fn doubt<'a>(observed: &'a Observed, member: &Member) -> Option<Doubt<'a>> {
    observed.out_of_sight.contains(&member.name).then_some(())?;
    let others = || observed.peers.iter().filter(|(name, _)| **name != member.name);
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

/// Whether a member has been down for longer than the spec allows.
pub fn has_been_down_too_long(inputs: Inputs, name: &str) -> bool {
    let observed = inputs.observed;
    down_too_long_since(inputs, name, observed.pods.get(name)).is_some()
}

/// Whether a member still needs the requested repair. If the new member was to join first, the old one may have failed
/// meanwhile.
pub(super) fn is_needed(inputs: Inputs, member: &Member, replacement: &Replacement) -> bool {
    if replacement.cause == ReplacementCause::SharesPlace {
        return rebalance::is_needed(inputs, member);
    }
    diagnose(inputs, member).is_some_and(|found| found.cause.strategy() == replacement.spec.strategy)
}

/// Whether a repair was made for a healthy member that needs an urgent one by now.
pub(super) fn is_superseded(inputs: Inputs, member: &Member, replacement: &Replacement) -> bool {
    let leaves_first =
        |found: Diagnosis| matches!(found.cause, ReplacementCause::BadData | ReplacementCause::Down);
    matches!(
        replacement.cause,
        ReplacementCause::Moves | ReplacementCause::StorageEdited | ReplacementCause::SharesPlace
    ) && (!member.healthy || member.discarded)
        && diagnose(inputs, member).is_some_and(leaves_first)
}

fn diagnose<'a>(inputs: Inputs, member: &'a Member<'a>) -> Option<Diagnosis<'a>> {
    let Inputs { desired, observed } = inputs;
    let of = |cause, volume, why| Some(Diagnosis { member, cause, volume, why });
    let name = &member.name;
    let volume = observed.volumes.get(name);
    let usable = volume.is_some_and(|volume| is_usable(desired, volume));
    let kept = |wanted| if usable { wanted } else { ReplacementVolume::New };
    if let Some(why) = differs(observed, member) {
        return of(ReplacementCause::BadData, kept(ReplacementVolume::Keep), why);
    }
    if member.healthy {
        let goes = volume.is_some_and(|volume| volume.deleting);
        let why = goes.then_some(Symptom::VolumeDeleting(name));
        let node = || surge::must_move(inputs, member).map(Symptom::Node);
        if let Some(why) = why.or_else(node) {
            return of(ReplacementCause::Moves, ReplacementVolume::New, why);
        }
        let class = desired.spec.storage.storage_class_name.as_ref();
        let is_there = class.is_none_or(|class| !observed.missing_classes.contains(class));
        let outdated = is_there && volume.is_some_and(|volume| volume.is_outdated(desired));
        let why = Symptom::StorageEdited(name);
        return of(ReplacementCause::StorageEdited, ReplacementVolume::New, why).filter(|_| outdated);
    }
    // While its Pod is running, the member may answer again.
    let stopped = member.pod.is_none_or(|pod| !pod.running);
    match volume {
        None if stopped => {
            return of(ReplacementCause::BadData, ReplacementVolume::New, Symptom::VolumeGone(name));
        }
        Some(volume) if stopped && !is_ours(desired, volume) => {
            let why = Symptom::VolumeForeign(name);
            return of(ReplacementCause::BadData, ReplacementVolume::New, why);
        }
        // Both the volume and the Pod are being deleted for good, so there is no reason to wait for the end of the Pod.
        Some(volume) if volume.deleting && (stopped || member.pod.is_some_and(|pod| pod.deleting)) => {
            return of(ReplacementCause::BadData, ReplacementVolume::New, Symptom::VolumeDeleting(name));
        }
        None | Some(_) => {}
    }
    if let Some((volume, why)) = member.replaceable_failure() {
        return of(ReplacementCause::BadData, kept(volume), Symptom::Failed(why));
    }
    let since = down_too_long_since(inputs, name, member.pod)?;
    (member.is_down() && is_merely_down(observed, member)).then_some(())?;
    of(ReplacementCause::Down, ReplacementVolume::New, Symptom::DownSince(since))
}

/// Since when a member has been down, if that is longer than the spec allows.
fn down_too_long_since(inputs: Inputs, name: &str, pod: Option<&MemberPod>) -> Option<Timestamp> {
    let Inputs { desired, observed } = inputs;
    let since = *observed.record.unhealthy_since.get(name)?;
    // The time starts again with a recreated Pod, because it is not known yet whether that fails, too.
    let made = pod.filter(|pod| !pod.deleting).and_then(|pod| pod.created);
    let since = made.map_or(since, |made| since.max(made));
    let limit = duration_or(&desired.spec.repair.unhealthy_after, UNHEALTHY_AFTER);
    (observed.now.duration_since(since) >= limit).then_some(since)
}

/// The reason to replace a member whose data are discarded.
fn differs(observed: &Observed, member: &Member) -> Option<Symptom<'static>> {
    let dispute = observed.record.dispute.as_ref().filter(|_| member.discarded)?;
    let compared = || dispute.members.iter().filter(|member| member.group.is_some());
    Some(Symptom::DataDiffer {
        others: compared().filter(|member| !member.discarded).count(),
        all: compared().count(),
    })
}

/// Whether the member is down for no other known reason. Errors of etcd or the guard, an invalid spec, and temporary
/// problems are no reason to give up a volume; nor is a Pod that is being recreated.
fn is_merely_down(observed: &Observed, member: &Member) -> bool {
    let Some(pod) = member.pod else { return false };
    if pod.deleting {
        // The kubelet has not ended the Pod in time, so it does not run either.
        return pod.is_overdue(observed.now);
    }
    let has_reported_error = pod.failure().is_some() && pod.ended_recently;
    !has_reported_error
        && !may_be_working(observed, &member.name, pod)
        && pod.waiting.as_deref().is_none_or(|waiting| !waiting.contains("Image"))
}

fn manifest(inputs: Inputs, found: &Diagnosis) -> serde_json::Value {
    let Inputs { desired, observed } = inputs;
    let name = &found.member.name;
    let incarnation = found.member.volume.map_or(0, |volume| volume.incarnation);
    let taken = |number: &u32| {
        let wanted = format!("{name}-r{number}");
        observed.replacements.iter().any(|replacement| replacement.name == wanted)
    };
    let most = u32::try_from(observed.replacements.len()).unwrap_or_default();
    let number = (incarnation + 1..=incarnation + 1 + most).find(|number| !taken(number)).unwrap_or_default();
    let mut labels = labels(desired);
    labels.insert(names::CREATED_BY.to_owned(), names::REPAIR.into());
    labels.insert(names::MEMBER.to_owned(), name.as_str().into());
    let mut annotations = BTreeMap::from([
        (names::WHY, found.why.to_string()),
        (names::COUNTED, (found.cause == ReplacementCause::Down).to_string()),
        (names::APART, (found.cause == ReplacementCause::SharesPlace).to_string()),
    ]);
    if let Some(cause) = found.failure() {
        annotations.insert(names::CAUSE, cause.to_string());
        annotations.extend(found.member.pod.and_then(|pod| Some((names::NODE, pod.node.clone()?))));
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
            // The ID belongs to this member only; its name may be used again.
            "memberID": found.member.id.to_string(),
            "strategy": found.cause.strategy(),
            "volume": found.volume,
        },
    })
}
