//! Whether a pending replacement starts, waits or is rejected.

use jiff::SignedDuration;
use quorate_api::quantity::parse_bytes;
use quorate_api::repair::RepairCause;
use quorate_api::replacement::{Phase, ReplacementStrategy, ReplacementVolume};
use quorate_etcd::quorum::may_be_replaced;

use super::assessment::{Assessment, Resolved, has_usable_volume};
use super::messages::{Accepted, NoNode, Outcome, Rejection, Wait};
use crate::facts::diagnosis;
use crate::facts::diagnosis::is_superseded;
use crate::facts::replacement::{MemberLookupError, find_named_member, has_other_voter_with_bad_data};
use crate::facts::roster::{Member, Roster};
use crate::observed::replacement::{Replacement, ReplacementCause};
use crate::observed::{Inputs, Observed};

/// Space that a volume needs in addition to twice the database: for the log, and for a snapshot that is being received.
const SPARE_BYTES: u64 = 512 * 1024 * 1024;
/// A member that has not answered for this time is down, even if its Pod is ready.
const DOWN_AFTER_SILENCE: SignedDuration = SignedDuration::from_secs(30);
/// How long a new repair waits for its member's failure to be reported again.
const CONFIRMATION_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// Whether a repair waits, because another member has bad data, too.
pub(crate) fn is_left_to_a_user(roster: &Roster, replacement: &Replacement, member: &Member) -> bool {
    let cause = replacement.cause;
    cause.is_repair()
        && cause != ReplacementCause::Down
        && !member.healthy
        && has_other_voter_with_bad_data(roster, member)
}

/// Decides whether a pending replacement starts now.
pub(crate) fn assess_pending(
    inputs: Inputs,
    roster: Option<&Roster>,
    replacement: &Replacement,
    one_is_running: bool,
    deferred: Option<&str>,
) -> Result<Assessment, Rejection> {
    let Inputs { desired, observed } = inputs;
    if desired.deleting {
        return Err(Rejection::ClusterDeleting(desired.name.clone()));
    }
    if let Some(until) = deferred {
        return Ok(Assessment::pending(Wait::Deferred(until)));
    }
    let Some(roster) = roster.filter(|roster| roster.has_quorum() && roster.unknown_ids.is_empty()) else {
        return Ok(Assessment::pending(Wait::NoQuorum { cluster: &desired.name }));
    };
    let settled = roster.voters.len() == desired.replicas && roster.learners.is_empty();
    let scaling = Wait::Scaling {
        voters: roster.voters.len(),
        wanted: desired.replicas,
        learners: roster.learners.len(),
    };
    let member = match (find_named_member(roster, replacement), replacement.member_id()) {
        (Err(MemberLookupError::NotAMember { .. }), Some(id)) => {
            return Ok(already_gone(replacement, id, one_is_running));
        }
        // An older volume may be about to join again.
        (Err(MemberLookupError::NoneLeft), _) if one_is_running => {
            return Ok(Assessment::pending(Wait::AnotherReplacement));
        }
        (Err(MemberLookupError::NoneLeft), _) if !settled => return Ok(Assessment::pending(scaling)),
        (Err(none_left @ MemberLookupError::NoneLeft), _) => {
            return Ok(Assessment::new(Phase::Complete, "Done", none_left));
        }
        (found, _) => found.map_err(Rejection::Member)?,
    };
    // A superseded repair is rejected at once: the running replacement may wait for this member, and yields only to an urgent repair of it.
    if one_is_running && is_superseded(inputs, member, replacement) {
        return Err(no_longer_needed(member));
    }
    if one_is_running {
        return Ok(Assessment::pending(Wait::AnotherReplacement));
    }
    if !settled && !replacement.cause.is_repair() {
        return Ok(Assessment::pending(scaling));
    }
    if is_left_to_a_user(roster, replacement, member) {
        return Ok(Assessment::pending(Wait::CommonCause { cluster: &inputs.desired.name }));
    }
    if replacement.cause.is_repair() && !diagnosis::is_needed(inputs, member, replacement) {
        if may_fail_again(observed, member, replacement) {
            return Ok(Assessment::pending(Wait::Restarting(&member.name)));
        }
        return Err(no_longer_needed(member));
    }
    // If the member is healthy after all, the new one must join first.
    if replacement.spec.strategy == ReplacementStrategy::Auto && is_late(observed, member) {
        return Ok(Assessment::pending(Wait::Late(&member.name)));
    }
    // A failed preflight rejects a user's replacement with advice, but lets a repair wait. Every replacement waits while a voter
    // may only be late, and one of all members waits between two of them until all are healthy.
    let may_pass_later = replacement.cause.is_repair()
        || (replacement.spec.all && replacement.has_started() && !roster.all_healthy())
        || roster.voters.iter().any(|voter| is_late(observed, voter));
    let wait_or_reject = |why: Rejection| {
        if may_pass_later { Ok(Assessment::pending(Wait::Preflight(&why))) } else { Err(why) }
    };
    run_preflight_checks(roster, replacement, member).or_else(wait_or_reject)
}

/// A replacement whose member has left already. A user's replacement ends only after the running one, which may be adding the
/// successor. A repair ends at once, because the next repair would wait for it.
fn already_gone(replacement: &Replacement, id: &str, one_is_running: bool) -> Assessment {
    if one_is_running && !replacement.cause.is_repair() {
        return Assessment::pending(Wait::AnotherReplacement);
    }
    let has_settings = replacement.spec.storage.is_some() || replacement.spec.placement.is_some();
    Assessment::new(Phase::Complete, "Done", Outcome::Gone { id, has_settings })
}

fn no_longer_needed(member: &Member) -> Rejection {
    // The member may be unhealthy for another reason than before, such as when its Pod has ended while its volume was being
    // deleted.
    let name = member.name.clone();
    if member.healthy { Rejection::HealthyAgain(name) } else { Rejection::OtherCause(name) }
}

/// Whether the failure for which a repair was just created may be reported again. The status of a Pod in a crash loop can lack it for
/// a moment.
fn may_fail_again(observed: &Observed, member: &Member, replacement: &Replacement) -> bool {
    (replacement.cause == ReplacementCause::BadData
        || replacement.repair_cause() == Some(RepairCause::MemberCrashed))
        && !member.healthy
        && member.pod.is_some_and(|pod| !pod.deleting)
        && observed.now.duration_since(replacement.created) < CONFIRMATION_TIMEOUT
}

/// Whether a member has only just stopped answering, although its Pod is ready.
fn is_late(observed: &Observed, member: &Member) -> bool {
    let lately =
        member.unhealthy_since.is_none_or(|since| observed.now.duration_since(since) < DOWN_AFTER_SILENCE);
    !member.healthy && lately && member.pod.is_some_and(|pod| pod.ready && !pod.deleting)
}

fn run_preflight_checks(
    roster: &Roster,
    replacement: &Replacement,
    member: &Member,
) -> Result<Assessment, Rejection> {
    let observed = roster.inputs.observed;
    let name = &member.name;
    let (strategy, mut volume) = resolve_defaults(replacement, member);
    if replacement.cause.is_repair() && !has_usable_volume(roster.inputs, name) {
        volume = ReplacementVolume::New;
    }
    let voters = roster.voters.len();
    let joins_first = strategy == ReplacementStrategy::AddFirst;
    let healthy_others =
        may_be_replaced(name, member.healthy, roster.healthy_voter_count(), voters, joins_first)
            .map_err(Rejection::Quorum)?;
    if volume == ReplacementVolume::Keep && !has_usable_volume(roster.inputs, name) {
        return Err(Rejection::VolumeUnusable(name.clone()));
    }
    // An autoscaler may create a node when a Pod waits for one. Until then the old member must stay.
    let no_node = match missing_node(observed, replacement) {
        Some(no_node) if !joins_first => return Err(Rejection::NoNode(no_node)),
        no_node => no_node,
    };
    check_storage(roster, replacement)?;
    let why = replacement.why.as_deref();
    let accepted =
        Accepted { name, why, strategy, volume, healthy_others, other_voters: voters - 1, no_node };
    let mut assessment = Assessment::new(Phase::Running, "Preflight", accepted);
    assessment.resolved = Some(Resolved { strategy, volume });
    Ok(assessment)
}

/// The labels that the new member needs, if no node has them.
fn missing_node(observed: &Observed, replacement: &Replacement) -> Option<NoNode> {
    if !observed.objects.replacements_without_node.contains(&replacement.name) {
        return None;
    }
    let placement = replacement.spec.placement.clone()?;
    Some(NoNode(placement.node_selector))
}

/// Chooses the strategy and the volume where the replacement leaves them at `Auto`.
fn resolve_defaults(replacement: &Replacement, member: &Member) -> (ReplacementStrategy, ReplacementVolume) {
    let spec = &replacement.spec;
    let strategy = spec.strategy.resolve(member.healthy, spec.volume);
    let can_be_kept = member.has_bad_data()
        && spec.storage.is_none()
        && spec.placement.is_none()
        && strategy == ReplacementStrategy::RemoveFirst;
    let volume = match spec.volume {
        ReplacementVolume::Auto if can_be_kept => ReplacementVolume::Keep,
        ReplacementVolume::Auto => ReplacementVolume::New,
        given @ (ReplacementVolume::Keep | ReplacementVolume::New) => given,
    };
    (strategy, volume)
}

/// Checks that the storage class of the new volume exists, and that the data fit into it.
fn check_storage(roster: &Roster, replacement: &Replacement) -> Result<(), Rejection> {
    let Inputs { desired, observed } = roster.inputs;
    let Some(storage) = &replacement.spec.storage else { return Ok(()) };
    if let Some(class) =
        storage.storage_class_name.as_ref().filter(|class| observed.objects.missing_classes.contains(*class))
    {
        return Err(Rejection::ClassMissing(class.clone()));
    }
    let Some(size) = &storage.size else { return Ok(()) };
    let bytes = parse_bytes(size).map_err(Rejection::InvalidSize)?;
    // The volume must be larger than the quota, as in the EtcdCluster's spec. Otherwise the disk would be full before etcd refuses writes.
    if bytes <= desired.quota_bytes {
        return Err(Rejection::BelowQuota { size: size.clone(), quota: desired.quota() });
    }
    let largest =
        roster.voters.iter().filter_map(|member| member.answer).map(|answer| answer.db_size_bytes).max();
    let needed = u64::try_from(largest.unwrap_or_default()).unwrap_or_default() * 2 + SPARE_BYTES;
    if bytes < needed {
        return Err(Rejection::BelowData { size: size.clone(), needed });
    }
    Ok(())
}
