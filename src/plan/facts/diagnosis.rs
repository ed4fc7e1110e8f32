//! Why a member should be replaced. The rule `repair` decides whether it is.

use jiff::{SignedDuration, Timestamp};
use quorate_api::illness::SlowMembers;
use quorate_api::repair::RepairCause;
use quorate_api::replacement::{Phase, ReplacementVolume};
use quorate_etcd::MemberId;

use super::crashes::{RELAPSE_PERIOD, has_healthy_twin, repeated_crash};
use super::defragmentation::may_be_defragmenting;
use super::illness::SlowMember;
use super::owned::{is_ours, is_usable};
use super::rebalance::Crowded;
use super::roster::{Member, Roster};
use super::unfit_node::UnfitNode;
use super::{rebalance, unfit_node};
use crate::desired::duration_or;
use crate::observed::member_pod::MemberPod;
use crate::observed::replacement::{Replacement, ReplacementCause};
use crate::observed::{Inputs, Observed};

/// Used if `spec.repair.unhealthyAfter` is invalid.
const FALLBACK_UNHEALTHY_AFTER: SignedDuration = SignedDuration::from_mins(10);
/// A member that keeps crashing is replaced when it has been down for this time, or for `spec.repair.unhealthyAfter` if that is shorter.
const CRASHING_AFTER: SignedDuration = SignedDuration::from_mins(1);
/// Time for which `maxPerHour` counts the repairs of members that were only down.
const REPAIR_COUNT_PERIOD: SignedDuration = SignedDuration::from_hours(1);

/// A member to replace, how, and why.
pub(crate) struct Diagnosis<'a> {
    pub(crate) member: &'a Member<'a>,
    pub(crate) cause: ReplacementCause,
    pub(crate) volume: ReplacementVolume,
    pub(crate) why: Symptom<'a>,
}

/// Whether a repair is for bad data or for a member that is down, and that member is not a healthy voter now. The repair of a healthy
/// voter whose data are discarded is urgent, too, but only while all voters are healthy, because it cannot leave before.
pub(crate) fn is_urgent(roster: &Roster, replacement: &Replacement) -> bool {
    let id: Option<MemberId> = replacement.spec.member_id.as_ref().and_then(|id| id.parse().ok());
    let can_wait = |member: &Member| member.healthy && !(member.discarded && roster.all_healthy());
    let member_can_wait = roster.voters.iter().any(|member| Some(member.id) == id && can_wait(member));
    matches!(replacement.cause, ReplacementCause::BadData | ReplacementCause::Down) && !member_can_wait
}

/// Whether a repair counts for `maxPerHour`.
pub(crate) fn counts_toward_hourly_limit(observed: &Observed, replacement: &Replacement) -> bool {
    let is_slow = replacement.repair_cause() == Some(RepairCause::MemberSlow);
    (replacement.cause == ReplacementCause::Down || is_slow)
        && observed.now.duration_since(replacement.created) < REPAIR_COUNT_PERIOD
}

/// Whether a member has been down for longer than the spec allows.
pub fn has_been_down_too_long(inputs: Inputs, name: &str) -> bool {
    let observed = inputs.observed;
    down_too_long_since(inputs, name, observed.pods.get(name)).is_some()
}

/// Whether a voter with a ready Pod alone has not served for too long, and nothing explains that: a certificate, its speed, or maintenance.
pub fn may_be_closed_to_clients(inputs: Inputs, name: &str) -> bool {
    let observed = inputs.observed;
    let is_ready = |pod: &MemberPod| pod.ready && !pod.deleting && !may_be_defragmenting(observed, name, pod);
    observed.pods.get(name).is_some_and(is_ready)
        && !observed.serves(name)
        && !observed.record.joining.contains(name)
        && !observed.members.tls_failures.contains_key(name)
        && !observed.members.vitals.is_slow(name)
        && observed.comparison.hashing.as_deref() != Some(name)
        && observed
            .record
            .members
            .keys()
            .all(|other| other == name || observed.serves(other) || observed.record.joining.contains(other))
        && has_been_down_too_long(inputs, name)
}

/// Whether a member still needs the requested repair. If the new member was to join first, the old one may have failed
/// meanwhile.
pub(crate) fn is_needed(inputs: Inputs, member: &Member, replacement: &Replacement) -> bool {
    if replacement.cause == ReplacementCause::SharesPlace {
        return rebalance::is_needed(inputs, member);
    }
    diagnose_member(inputs, member)
        .is_some_and(|diagnosis| diagnosis.cause.strategy() == replacement.spec.strategy)
}

/// Whether a repair was created for a healthy member that now needs an urgent repair instead.
pub(crate) fn is_superseded(inputs: Inputs, member: &Member, replacement: &Replacement) -> bool {
    let leaves_first =
        |diagnosis: Diagnosis| matches!(diagnosis.cause, ReplacementCause::BadData | ReplacementCause::Down);
    matches!(
        replacement.cause,
        ReplacementCause::Moves | ReplacementCause::StorageEdited | ReplacementCause::SharesPlace
    ) && (!member.healthy || member.discarded)
        && diagnose_member(inputs, member).is_some_and(leaves_first)
}

/// Why and how a member should be replaced, if it should.
pub(crate) fn diagnose_member<'a>(inputs: Inputs, member: &'a Member<'a>) -> Option<Diagnosis<'a>> {
    let Inputs { desired, observed } = inputs;
    let diagnosis = |cause, volume, why| Some(Diagnosis { member, cause, volume, why });
    let name = &member.name;
    let volume = observed.volumes.get(name);
    let is_reusable =
        volume.is_some_and(|volume| is_usable(desired, volume)) && !was_damaged_lately(observed, name);
    let if_reusable = |wanted| if is_reusable { wanted } else { ReplacementVolume::New };
    if let Some(why) = divergence_symptom(observed, member) {
        return diagnosis(ReplacementCause::BadData, if_reusable(ReplacementVolume::Keep), why);
    }
    if member.healthy {
        let is_volume_deleting = volume.is_some_and(|volume| volume.deleting);
        let why = is_volume_deleting.then_some(Symptom::VolumeDeleting(name));
        let node = || unfit_node::must_move(inputs, name).map(Symptom::Node);
        if let Some(why) = why.or_else(node).or_else(|| slow_for_too_long(inputs, name)) {
            return diagnosis(ReplacementCause::Moves, ReplacementVolume::New, why);
        }
        let class = desired.spec.storage.storage_class_name.as_ref();
        let class_exists = class.is_none_or(|class| !observed.objects.missing_classes.contains(class));
        let outdated = class_exists && volume.is_some_and(|volume| volume.is_outdated(desired));
        if !outdated {
            return None;
        }
        let why = Symptom::StorageEdited(name);
        return diagnosis(ReplacementCause::StorageEdited, ReplacementVolume::New, why);
    }
    // While its Pod is running, the member may answer again.
    let stopped = member.pod.is_none_or(|pod| !pod.running);
    match volume {
        None if stopped => {
            return diagnosis(ReplacementCause::BadData, ReplacementVolume::New, Symptom::VolumeGone(name));
        }
        Some(volume) if stopped && !is_ours(desired, volume) => {
            let why = Symptom::VolumeForeign(name);
            return diagnosis(ReplacementCause::BadData, ReplacementVolume::New, why);
        }
        // Both the volume and the Pod are being deleted for good, so there is no reason to wait until the Pod is gone.
        Some(volume) if volume.deleting && (stopped || member.pod.is_some_and(|pod| pod.deleting)) => {
            return diagnosis(
                ReplacementCause::BadData,
                ReplacementVolume::New,
                Symptom::VolumeDeleting(name),
            );
        }
        None | Some(_) => {}
    }
    if let Some((volume, why)) = member.replaceable_failure() {
        return diagnosis(ReplacementCause::BadData, if_reusable(volume), Symptom::Failed(why));
    }
    let since = down_too_long_since(inputs, name, member.pod)?;
    if let Some(pod) = member.pod
        && let Some(report) = repeated_crash(observed, pod)
        && has_healthy_twin(observed, pod)
    {
        return diagnosis(
            ReplacementCause::Down,
            ReplacementVolume::New,
            Symptom::Crashes(report.short_sentence()),
        );
    }
    if !member.is_down() || !is_merely_down(observed, member) {
        return None;
    }
    diagnosis(ReplacementCause::Down, ReplacementVolume::New, Symptom::DownSince(since))
}

/// Whether a member's volume was wiped for bad data within a day. Then its disk is not trusted again.
fn was_damaged_lately(observed: &Observed, name: &str) -> bool {
    observed.objects.replacements.iter().any(|replacement| {
        let status = &replacement.status;
        replacement.cause == ReplacementCause::BadData
            && replacement.phase() == Phase::Complete
            && status.volume == Some(ReplacementVolume::Keep)
            && status.member.as_deref() == Some(name)
            && observed.now.duration_since(replacement.created) < RELAPSE_PERIOD
    })
}

/// Since when a member has been down, if that is longer than the spec allows.
fn down_too_long_since(inputs: Inputs, name: &str, pod: Option<&MemberPod>) -> Option<Timestamp> {
    let Inputs { desired, observed } = inputs;
    let since = *observed.record.unhealthy_since.get(name)?;
    // The time starts again with a recreated Pod, because it is not known yet whether that fails, too.
    let pod_created = pod.filter(|pod| !pod.deleting).and_then(|pod| pod.created);
    let since = pod_created.map_or(since, |pod_created| since.max(pod_created));
    let limit = duration_or(&desired.spec.repair.unhealthy_after, FALLBACK_UNHEALTHY_AFTER);
    let limit = if pod.and_then(|pod| repeated_crash(observed, pod)).is_some() {
        limit.min(CRASHING_AFTER)
    } else {
        limit
    };
    (observed.now.duration_since(since) >= limit).then_some(since)
}

fn slow_for_too_long(inputs: Inputs, name: &str) -> Option<Symptom<'static>> {
    let Inputs { desired, observed } = inputs;
    let repair = &desired.spec.repair;
    let slow = SlowMember::current(observed)
        .filter(|slow| slow.name == name && slow.should_yield_leadership(inputs))?;
    let is_long = |since: &Timestamp| {
        observed.now.duration_since(*since) >= duration_or(&repair.unhealthy_after, FALLBACK_UNHEALTHY_AFTER)
    };
    if repair.slow_members != Some(SlowMembers::Replace) {
        return None;
    }
    // A repair was confirmed by samples when it was requested. One inconclusive sample must not cancel it.
    let is_requested = observed.objects.replacements.iter().any(|replacement| {
        !replacement.phase().is_over()
            && replacement.repair_cause() == Some(RepairCause::MemberSlow)
            && replacement.member_id() == Some(&slow.record.member_id)
    });
    if !slow.is_confirmed(observed) && !is_requested {
        return None;
    }
    slow.since().filter(is_long).map(Symptom::SlowSince)
}

/// The reason to replace a member whose data are discarded.
fn divergence_symptom(observed: &Observed, member: &Member) -> Option<Symptom<'static>> {
    if !member.discarded {
        return None;
    }
    let dispute = observed.record.dispute.as_ref()?;
    let compared = || dispute.members.iter().filter(|member| member.group.is_some());
    Some(Symptom::DataDiffer {
        others: compared().filter(|member| !member.discarded).count(),
        all: compared().count(),
    })
}

/// Whether the member is down for no known reason. An error of etcd or the guard, an invalid spec, a temporary problem, or a Pod that is
/// being recreated is no reason to discard a volume.
fn is_merely_down(observed: &Observed, member: &Member) -> bool {
    let Some(pod) = member.pod else { return false };
    if pod.deleting {
        // A kubelet that has not ended the Pod in time is down, too.
        return pod.is_overdue(observed.now);
    }
    let has_reported_error = pod.failure().is_some() && pod.ended_recently;
    !has_reported_error
        && !may_be_defragmenting(observed, &member.name, pod)
        && pod.lacks_image().is_none()
        && !pod.lacks_guard
}

/// Why a member should be replaced. A `&str` is the name of the member's volume.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Symptom<'a> {
    #[error("its data differ from those of {others} of {all} members, which are equal")]
    DataDiffer { others: usize, all: usize },
    /// What the guard or etcd has reported.
    #[error("{0}")]
    Failed(String),
    /// How the member last ended.
    #[error("it keeps crashing: {0}")]
    Crashes(String),
    #[error("its volume {0} is gone")]
    VolumeGone(&'a str),
    #[error("the volume {0} belongs to another owner")]
    VolumeForeign(&'a str),
    #[error("its volume {0} is being deleted")]
    VolumeDeleting(&'a str),
    #[error("spec.storage asks for another storage class or access mode than {0} has")]
    StorageEdited(&'a str),
    #[error("{0}")]
    Node(UnfitNode),
    #[error("{0}")]
    SharesPlace(Crowded),
    #[error("it has been down since {0}")]
    DownSince(Timestamp),
    #[error("it has been slow since {0}")]
    SlowSince(Timestamp),
}

impl Diagnosis<'_> {
    /// How the member has failed; `None` if it only moves.
    pub(crate) fn failure(&self) -> Option<RepairCause> {
        match self.why {
            Symptom::DataDiffer { .. } => Some(RepairCause::DataDiffer),
            Symptom::Failed(_) => Some(RepairCause::DataUnusable),
            Symptom::VolumeGone(_) | Symptom::VolumeForeign(_) | Symptom::VolumeDeleting(_) => {
                (!self.member.healthy).then_some(RepairCause::VolumeLost)
            }
            Symptom::Crashes(_) => Some(RepairCause::MemberCrashed),
            Symptom::DownSince(_) => Some(RepairCause::MemberDown),
            Symptom::SlowSince(_) => Some(RepairCause::MemberSlow),
            Symptom::StorageEdited(_) | Symptom::Node(_) | Symptom::SharesPlace(_) => None,
        }
    }
}
