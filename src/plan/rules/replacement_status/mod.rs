//! Decides which EtcdMemberReplacement is carried out, and sets the status of each.
//!
//! Pending → Running → Complete or Failed. On the change to Running the resolved member, ID, order and volume are
//! recorded. Or Pending → Rejected, with the calculation of quorum, and nothing was changed. A running one may have to wait
//! again; then it is never Rejected, but Failed. A pending one stays with the member that it has meant first, and is Complete when
//! that member has left.
//!
//! At most one replacement runs. The operator's own repairs come before the users' replacements, and before changes of
//! the number of members. The steps of a running replacement are in `replacement`.

mod messages;

use std::fmt::Display;

use jiff::{SignedDuration, Timestamp};
use quorate_api::condition;
use quorate_api::condition::{READY, RECONCILING, STALLED, Statement};
use quorate_api::consistency::RemovalCheckState;
use quorate_api::quantity::parse_bytes;
use quorate_api::reason::Reason;
use quorate_api::replacement::{
    EtcdMemberReplacementStatus, Phase, ReplacementStrategy, ReplacementVolume, StepStatus,
};
use quorate_etcd::MemberId;
use quorate_etcd::quorum::may_be_replaced;

use self::messages::{Accepted, NoNode, Outcome, Progress, Rejection, Replacing, Timeout, Wait};
use super::repair::{counts, is_superseded, is_urgent};
use super::replacement::{How, Running, is_another_bad, is_one_of_several};
use super::roster::{Member, Roster};
use super::safety::{Disruption, Stays};
use super::{Plan, StatusUpdate, duration_or, is_usable, safety};
use crate::observed::replacement::{Replacement, ReplacementCause, WAITING};
use crate::observed::{Inputs, Observed};

/// Space that a volume needs in addition to twice the database: for the log, and for a snapshot that is being received.
const SPARE_BYTES: u64 = 512 * 1024 * 1024;
/// Number of finished repairs that are kept.
const KEPT: usize = 10;
/// A member that has not answered for this time is down, even if its Pod is ready.
const CLEAR: SignedDuration = SignedDuration::from_secs(30);
/// Used if `spec.timeLimit` is invalid.
const TIME_LIMIT: SignedDuration = SignedDuration::from_hours(1);

pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let mut busy = observed.replacements.iter().any(|replacement| replacement.phase() == Phase::Running);
    let mut replacements: Vec<&Replacement> =
        observed.replacements.iter().filter(|replacement| !replacement.deleting).collect();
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
            Phase::Running if roster.is_some_and(|roster| is_one_of_several(roster)) => {
                Assessment::pending(Wait::CommonCause)
            }
            Phase::Running => progress(inputs, roster, replacement),
            Phase::Pending => Assessment {
                member: roster
                    .and_then(|roster| named(roster, replacement).ok())
                    .map(|member| (member.name.clone(), member.id)),
                ..consider(inputs, roster, replacement, busy)
                    .unwrap_or_else(|why| Assessment::refused(replacement, &why))
            },
            Phase::Complete | Phase::Rejected | Phase::Failed => continue,
        };
        busy |= assessment.phase == Phase::Running;
        let status = new_status(replacement, &assessment, observed.now);
        if status != replacement.status {
            plan.replacements.push(StatusUpdate {
                name: replacement.name.clone(),
                resource_version: replacement.resource_version.clone(),
                status,
                note: assessment.note(replacement),
            });
        }
    }
    forget(observed, plan);
    if let Some(replacement) = Running::of(observed) {
        plan.report(Replacing(&replacement));
    }
}

/// Deletes finished repairs. The newest are kept for users, and all that count for `maxPerHour`.
fn forget(observed: &Observed, plan: &mut Plan) {
    let over = observed
        .replacements
        .iter()
        .filter(|replacement| replacement.cause.is_repair() && replacement.phase().is_over());
    let over: Vec<&Replacement> = over.filter(|replacement| !replacement.deleting).collect();
    let old = over.len().saturating_sub(KEPT);
    let old = over.into_iter().take(old).filter(|replacement| !counts(observed, replacement));
    plan.forgotten.extend(old.map(|replacement| replacement.name.clone()));
}

/// Whether a running replacement must wait again, because another member needs an urgent repair. Either only a learner
/// has joined so far; or the new member already votes, but an increase of `spec.replicas` has counted it as one of its
/// own, so that another member would have to join first. It does not wait for a repair whose work it does itself.
fn waits_again(inputs: Inputs, roster: Option<&Roster>, replacement: &Replacement) -> bool {
    let Inputs { desired, observed } = inputs;
    let (Some(roster), Some(running)) = (roster, Running::of(observed)) else { return false };
    let waits = |other: &Replacement| {
        let does_as_much = match running.how {
            How::NewVolume => true,
            How::SameVolume => other.spec.volume == ReplacementVolume::Keep,
            How::AddFirst => false,
        };
        let can_start = named(roster, other).is_ok_and(|member| {
            let is_covered = member.id == running.id && does_as_much;
            !is_covered && !is_left_to_a_user(roster, other, member)
        });
        is_urgent(roster, other) && other.phase() == Phase::Pending && !other.deleting && can_start
    };
    let new = new_member(roster, &running);
    let votes = votes(roster, &running, new.as_deref());
    let begun = running.member(roster).is_none() || (votes && roster.voters.len() > desired.replicas);
    !is_urgent(roster, replacement) && observed.replacements.iter().any(waits) && !begun
}

/// Whether a repair waits, because another member has bad data, too.
fn is_left_to_a_user(roster: &Roster, replacement: &Replacement, member: &Member) -> bool {
    let cause = replacement.cause;
    cause.is_repair() && cause != ReplacementCause::Down && !member.healthy && is_another_bad(roster, member)
}

/// The status of a replacement whose EtcdCluster does not exist; `None` if it stays as it is. Kubernetes
/// deletes repairs together with their EtcdCluster.
pub fn without_cluster(replacement: &Replacement, now: Timestamp) -> Option<EtcdMemberReplacementStatus> {
    let cluster = &replacement.spec.cluster_ref.name;
    let assessment = match replacement.phase() {
        // Git may create it before its cluster. A name could mean a member of any later cluster; an ID cannot.
        Phase::Pending if replacement.spec.member_id.is_some() && !replacement.has_started() => {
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

/// The result of checking a replacement, from which its status is made.
struct Assessment {
    phase: Phase,
    step: &'static str,
    message: String,
    /// The member to replace, as soon as it is known.
    member: Option<(String, MemberId)>,
    /// The resolved values, when the replacement is accepted.
    resolved: Option<Resolved>,
    new_member: Option<String>,
    progress: Option<String>,
    /// Another choice of the volume, such as after the time limit.
    volume: Option<ReplacementVolume>,
    /// Another order, if the old member has failed meanwhile.
    strategy: Option<ReplacementStrategy>,
}

struct Resolved {
    strategy: ReplacementStrategy,
    volume: ReplacementVolume,
}

impl Assessment {
    fn new(phase: Phase, step: &'static str, message: impl Display) -> Self {
        Self {
            phase,
            step,
            message: message.to_string(),
            member: None,
            resolved: None,
            new_member: None,
            progress: None,
            volume: None,
            strategy: None,
        }
    }

    fn pending(why: Wait) -> Self {
        Self::new(Phase::Pending, WAITING, why)
    }

    /// Rejected promises that nothing was changed.
    fn refused(replacement: &Replacement, why: &Rejection) -> Self {
        if replacement.has_started() {
            Self::new(Phase::Failed, WAITING, Outcome::Interrupted(why))
        } else {
            Self::new(Phase::Rejected, "Preflight", Outcome::Rejected(why))
        }
    }

    /// An event if the phase has changed.
    fn note(&self, replacement: &Replacement) -> Option<(Reason, String)> {
        (self.phase != replacement.phase() || replacement.status.phase.is_none())
            .then(|| (reason(self.phase), format!("{}: {}", replacement.name, self.message)))
            .filter(|(reason, _)| *reason != Reason::ReplacementPending)
    }
}

fn reason(phase: Phase) -> Reason {
    match phase {
        Phase::Pending => Reason::ReplacementPending,
        Phase::Running => Reason::Replacing,
        Phase::Complete => Reason::Replaced,
        Phase::Rejected => Reason::ReplacementRejected,
        Phase::Failed => Reason::ReplacementFailed,
    }
}

/// The new status.
fn new_status(
    replacement: &Replacement,
    assessment: &Assessment,
    now: Timestamp,
) -> EtcdMemberReplacementStatus {
    let mut status = replacement.status.clone();
    status.observed_generation = Some(replacement.generation);
    status.phase = Some(assessment.phase);
    if let Some((name, id)) = &assessment.member {
        (status.member, status.member_id) = (Some(name.clone()), Some(id.to_string()));
    }
    if let Some(resolved) = &assessment.resolved {
        status.strategy = Some(resolved.strategy);
        status.volume = Some(resolved.volume);
        status.started_at = Some(now.to_string());
    }
    if assessment.volume.is_some_and(|volume| Some(volume) != status.volume) {
        // The time limit starts again with another volume.
        (status.volume, status.started_at) = (assessment.volume, Some(now.to_string()));
    }
    status.strategy = assessment.strategy.or(status.strategy);
    if assessment.new_member.is_some() {
        status.new_member.clone_from(&assessment.new_member);
    }
    status.progress.clone_from(&assessment.progress);
    if status.step.as_deref() != Some(assessment.step) {
        if let Some(last) = status.steps.last_mut() {
            last.finished_at = Some(now.to_string());
        }
        // A step that is repeated with another volume replaces the earlier one of that name.
        status.steps.retain(|step| step.name != assessment.step);
        status.steps.push(StepStatus {
            name: assessment.step.to_owned(),
            started_at: now.to_string(),
            finished_at: None,
        });
        status.step = Some(assessment.step.to_owned());
    }
    status.message = Some(assessment.message.clone());
    if assessment.phase.is_over() && status.finished_at.is_none() {
        status.finished_at = Some(now.to_string());
        if let Some(last) = status.steps.last_mut() {
            last.finished_at = Some(now.to_string());
        }
    }
    status.conditions =
        condition::set(&replacement.status.conditions, &statements(assessment), replacement.generation, now);
    status
}

/// The conditions for kstatus: InProgress, then Current or Failed.
fn statements(assessment: &Assessment) -> Vec<Statement> {
    let statement = |type_, status| Statement {
        type_,
        status,
        reason: reason(assessment.phase),
        message: assessment.message.clone(),
    };
    match assessment.phase {
        Phase::Pending | Phase::Running => vec![statement(READY, false), statement(RECONCILING, true)],
        Phase::Complete => vec![statement(READY, true)],
        Phase::Rejected | Phase::Failed => vec![statement(READY, false), statement(STALLED, true)],
    }
}

/// Decides whether a pending replacement starts now.
fn consider(
    inputs: Inputs,
    roster: Option<&Roster>,
    replacement: &Replacement,
    busy: bool,
) -> Result<Assessment, Rejection> {
    let Inputs { desired, observed } = inputs;
    if desired.deleting {
        return Err(Rejection::ClusterDeleting(desired.name.clone()));
    }
    if desired.spec.paused {
        return Ok(Assessment::pending(Wait::Paused));
    }
    let Some(roster) = roster.filter(|roster| roster.has_quorum() && roster.unknown_ids.is_empty()) else {
        return Ok(Assessment::pending(Wait::NoQuorum { cluster: &desired.name }));
    };
    let member = match (named(roster, replacement), replacement.member_id()) {
        (Err(Rejection::NotAMember { .. }), Some(id)) => return Ok(already_gone(replacement, id, busy)),
        (found, _) => found?,
    };
    // The running replacement may wait for this member, and gives way only to an urgent repair of it.
    if busy && is_superseded(inputs, member, replacement) {
        return Err(no_longer_needed(member));
    }
    if busy {
        return Ok(Assessment::pending(Wait::AnotherReplacement));
    }
    let settled = roster.voters.len() == desired.replicas && roster.learners.is_empty();
    if !settled && !replacement.cause.is_repair() {
        let (voters, learners) = (roster.voters.len(), roster.learners.len());
        return Ok(Assessment::pending(Wait::Scaling { voters, wanted: desired.replicas, learners }));
    }
    if is_left_to_a_user(roster, replacement, member) {
        return Ok(Assessment::pending(Wait::CommonCause));
    }
    if replacement.cause.is_repair() && !super::repair::is_needed(inputs, member, replacement) {
        return Err(no_longer_needed(member));
    }
    // If the member is healthy after all, the new one must join first.
    if replacement.spec.strategy == ReplacementStrategy::Auto && is_late(observed, member) {
        return Ok(Assessment::pending(Wait::Late(&member.name)));
    }
    // A repair waits where a user's replacement would be rejected with advice. Every replacement waits while a voter
    // may only be late.
    let waits = replacement.cause.is_repair() || roster.voters.iter().any(|voter| is_late(observed, voter));
    let refused = |why: Rejection| {
        if waits { Ok(Assessment::pending(Wait::Preflight(&why))) } else { Err(why) }
    };
    preflight(roster, replacement, member).or_else(refused)
}

/// A user's replacement ends only after the running one, which may be adding the successor. A repair ends at once, because the
/// next repair would wait for it.
fn already_gone(replacement: &Replacement, id: &str, busy: bool) -> Assessment {
    if busy && !replacement.cause.is_repair() {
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

/// Whether a member has only just stopped answering, although its Pod is ready.
fn is_late(observed: &Observed, member: &Member) -> bool {
    let lately = member.unhealthy_since.is_none_or(|since| observed.now.duration_since(since) < CLEAR);
    !member.healthy && lately && member.pod.is_some_and(|pod| pod.ready && !pod.deleting)
}

/// Finds the member that the replacement names.
pub(super) fn named<'r>(
    roster: &'r Roster<'r>,
    replacement: &Replacement,
) -> Result<&'r Member<'r>, Rejection> {
    let spec = &replacement.spec;
    let found: Vec<&Member> = match (replacement.member_id(), &spec.member, &spec.node) {
        (Some(id), _, _) => roster.members().filter(|member| id.parse() == Ok(member.id)).collect(),
        (_, Some(name), _) => roster.members().filter(|member| member.name == *name).collect(),
        (_, _, Some(node)) => {
            let on_it = |member: &&Member| member.pod.and_then(|pod| pod.node.as_ref()) == Some(node);
            roster.members().filter(on_it).collect()
        }
        (None, None, None) => Vec::new(),
    };
    let what =
        [&spec.member, &spec.member_id, &spec.node].into_iter().flatten().next().cloned().unwrap_or_default();
    match found.as_slice() {
        [member] if roster.learners.iter().any(|learner| learner.id == member.id) => {
            Err(Rejection::Learner(member.name.clone()))
        }
        [member] => Ok(member),
        [] => Err(Rejection::NotAMember {
            what,
            members: roster.members().map(|member| member.name.clone()).collect(),
        }),
        several => Err(Rejection::Ambiguous {
            what,
            members: several.iter().map(|member| member.name.clone()).collect(),
        }),
    }
}

fn preflight(roster: &Roster, replacement: &Replacement, member: &Member) -> Result<Assessment, Rejection> {
    let observed = roster.inputs.observed;
    let name = &member.name;
    let (strategy, mut volume) = resolve(replacement, member);
    if replacement.cause.is_repair() && !has_usable_volume(roster.inputs, name) {
        volume = ReplacementVolume::New;
    }
    let voters = roster.voters.len();
    let joins_first = strategy == ReplacementStrategy::AddFirst;
    let beside = may_be_replaced(name, member.healthy, roster.healthy(), voters, joins_first)
        .map_err(Rejection::Quorum)?;
    if volume == ReplacementVolume::Keep && !has_usable_volume(roster.inputs, name) {
        return Err(Rejection::VolumeUnusable(name.clone()));
    }
    // An autoscaler may create a node when a Pod waits for one. Until then the old member must stay.
    let no_node = match missing_node(observed, replacement) {
        Some(no_node) if !joins_first => return Err(Rejection::NoNode(no_node)),
        no_node => no_node,
    };
    storage(roster, replacement)?;
    let why = replacement.why.as_deref();
    let accepted = Accepted { name, why, strategy, volume, beside, others: voters - 1, no_node };
    let mut assessment = Assessment::new(Phase::Running, "Preflight", accepted);
    assessment.resolved = Some(Resolved { strategy, volume });
    Ok(assessment)
}

/// The labels that the new member needs, if no node has them.
fn missing_node(observed: &Observed, replacement: &Replacement) -> Option<NoNode> {
    let placement =
        replacement.spec.placement.clone().filter(|_| observed.placeless.contains(&replacement.name))?;
    Some(NoNode(placement.node_selector))
}

/// Determines order and volume if the replacement does not set them.
fn resolve(replacement: &Replacement, member: &Member) -> (ReplacementStrategy, ReplacementVolume) {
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
fn storage(roster: &Roster, replacement: &Replacement) -> Result<(), Rejection> {
    let Inputs { desired, observed } = roster.inputs;
    let Some(storage) = &replacement.spec.storage else { return Ok(()) };
    if let Some(class) =
        storage.storage_class_name.as_ref().filter(|class| observed.missing_classes.contains(*class))
    {
        return Err(Rejection::ClassMissing(class.clone()));
    }
    let Some(size) = &storage.size else { return Ok(()) };
    let bytes = parse_bytes(size).map_err(Rejection::InvalidSize)?;
    // The same rule as for the EtcdCluster's own size. Otherwise the disk would be full before etcd refuses writes.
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

/// The progress of a running replacement.
fn progress(inputs: Inputs, roster: Option<&Roster>, replacement: &Replacement) -> Assessment {
    let observed = inputs.observed;
    let step = replacement.status.step.clone().unwrap_or_default();
    let (Some(roster), Some(running)) = (roster, Running::of(observed)) else {
        return Assessment::new(Phase::Running, known_step(&step), Progress::NoQuorum);
    };
    let new = new_member(roster, &running);
    let mut assessment = at(roster, &running, new.as_deref());
    assessment.new_member = new;
    if let Some(volume) = failed_meanwhile(roster, &running).filter(|_| assessment.phase == Phase::Running) {
        assessment.strategy = Some(ReplacementStrategy::RemoveFirst);
        assessment.volume = Some(volume);
        assessment.message = Progress::FailedMeanwhile(running.name).to_string();
        return assessment;
    }
    let held = observed.pods.get(running.name).is_some_and(|pod| pod.is_overdue(observed.now));
    if assessment.phase == Phase::Running
        && running.how == How::SameVolume
        && (held || !has_usable_volume(inputs, running.name))
    {
        assessment.volume = Some(ReplacementVolume::New);
        let why = if held { Progress::VolumeHeld(running.name) } else { Progress::VolumeGone(running.name) };
        assessment.message = why.to_string();
    } else if assessment.phase == Phase::Running && overdue(observed, replacement) {
        late(roster, &running, &mut assessment);
    }
    assessment
}

const STEPS: [&str; 6] = ["Preflight", "Stop", "RemoveOld", "AddLearner", "CatchUp", "Done"];

/// If the member was to leave last, but has lost its data or its volume, it leaves first. Returns which volume the new
/// member gets then.
fn failed_meanwhile(roster: &Roster, replacement: &Running) -> Option<ReplacementVolume> {
    let old = replacement
        .member(roster)
        .filter(|old| replacement.how == How::AddFirst && (old.is_down() || old.discarded))?;
    if old.discarded || !has_usable_volume(roster.inputs, replacement.name) {
        return Some(ReplacementVolume::New);
    }
    let asked = &replacement.object.spec;
    let keeps = asked.storage.is_none() && asked.placement.is_none();
    let bad = old.has_bad_data();
    bad.then_some(if keeps { ReplacementVolume::Keep } else { ReplacementVolume::New })
}

/// Whether the member's volume can be used again.
fn has_usable_volume(inputs: Inputs, name: &str) -> bool {
    let Inputs { desired, observed } = inputs;
    observed.volumes.get(name).is_some_and(|volume| is_usable(desired, volume))
}

fn known_step(name: &str) -> &'static str {
    STEPS.into_iter().find(|step| *step == name).unwrap_or("Preflight")
}

fn new_member(roster: &Roster, replacement: &Running) -> Option<String> {
    let observed = roster.inputs.observed;
    if replacement.how == How::SameVolume {
        return roster
            .members()
            .find(|member| member.name == replacement.name && member.id != replacement.id)
            .map(|member| member.name.clone());
    }
    let made_for_it =
        |volume: &crate::observed::member_volume::Volume| volume.replaces == Some(replacement.id);
    let mut names =
        observed.volumes.iter().filter(|(_, volume)| made_for_it(volume)).map(|(name, _)| name.clone());
    names.find(|name| roster.member(name).is_some()).or_else(|| replacement.object.status.new_member.clone())
}

/// Whether the new member already votes. If the volume is used again, it has the name of the old one.
fn votes(roster: &Roster, replacement: &Running, new: Option<&str>) -> bool {
    new.is_some_and(|new| {
        roster.voters.iter().any(|member| member.name == new && member.id != replacement.id)
    })
}

fn at(roster: &Roster, replacement: &Running, new: Option<&str>) -> Assessment {
    let Inputs { desired, observed } = roster.inputs;
    let old = replacement.member(roster);
    let votes = votes(roster, replacement, new);
    let voters = roster.voters.len();
    let whole = voters >= desired.replicas;
    let name = replacement.name;
    let running = |step, progress: Progress| Assessment::new(Phase::Running, step, progress);
    // The number of voters is restored by `membership`, which waits until all voters are healthy. So the replacement
    // ends here, because no other member can be replaced while it runs.
    if old.is_none() && !votes && !whole && !voters.is_multiple_of(2) {
        return Assessment::new(
            Phase::Complete,
            "Done",
            Outcome::OthersJoin { name, wanted: desired.replicas },
        );
    }
    if old.is_none() && (votes || whole) {
        let outcome = match new.filter(|_| votes) {
            None => Outcome::ScaledDown(name),
            Some(new) if new == name => Outcome::SameVolume(name),
            Some(new) => Outcome::Replaced { name, new },
        };
        return Assessment::new(Phase::Complete, "Done", outcome);
    }
    if let Some(old) = old.filter(|_| replacement.how != How::AddFirst || votes) {
        // A new member that votes already is one voter more than the list will have.
        let list = if replacement.how == How::AddFirst { voters - 1 } else { voters };
        if let Err(why) = safety::allows(roster, Disruption::Leave { member: old, list }) {
            return running("RemoveOld", Progress::Stays(name, why));
        }
        if replacement.how == How::SameVolume && observed.pods.contains_key(name) {
            return running("Stop", Progress::Stopping(name));
        }
        return running("RemoveOld", Progress::Removing(name));
    }
    // The next copy of equal voters would probably differ, too.
    if let Some(learner) = roster.learners.iter().find(|learner| learner.discarded)
        && old.is_some()
        && !roster.voters.iter().any(|voter| voter.discarded)
    {
        return Assessment::new(
            Phase::Failed,
            "Done",
            Progress::CopyDiffers { learner: &learner.name, name },
        );
    }
    if old.is_some() && observed.record.dispute.is_some() {
        return running("CatchUp", Progress::Stays(name, Stays::DataDiffer));
    }
    if old.is_some() && observed.record.removal_state() == Some(RemovalCheckState::Waiting) {
        return running("CatchUp", Progress::Stays(name, Stays::NotCompared));
    }
    let learner = new.and_then(|new| roster.learners.iter().find(|member| member.name == new));
    let Some(learner) = learner else {
        return running("AddLearner", Progress::Preparing(name));
    };
    if let Some(why) = learner.pod.and_then(|pod| pod.unschedulable.as_deref()) {
        return running("CatchUp", Progress::Unschedulable { learner: &learner.name, why });
    }
    let newest = roster
        .voters
        .iter()
        .filter_map(|member| Some(member.answer?.applied_index))
        .max()
        .unwrap_or_default();
    let has = learner.answer.map_or(0, |answer| answer.applied_index);
    let percent = has.saturating_mul(100).checked_div(newest).unwrap_or_default().min(100);
    // In steps of ten, because each change is a write.
    let rough = percent / 10 * 10;
    let mut assessment = running("CatchUp", Progress::Copying { learner: &learner.name, percent: rough });
    assessment.progress = Some(format!("{rough}%"));
    assessment
}

fn overdue(observed: &Observed, replacement: &Replacement) -> bool {
    let limit = duration_or(&replacement.spec.time_limit, TIME_LIMIT);
    let begun: Option<Timestamp> = replacement.status.started_at.as_ref().and_then(|at| at.parse().ok());
    // The time starts at the creation of the replacement at the earliest, even if the clock of an earlier operator was
    // wrong.
    begun.is_some_and(|begun| observed.now.duration_since(begun.max(replacement.created)) > limit)
}

/// After the time limit the replacement is undone while that is possible; otherwise it continues with another volume.
fn late(roster: &Roster, replacement: &Running, assessment: &mut Assessment) {
    let timeout = if replacement.member(roster).is_some() {
        assessment.phase = Phase::Failed;
        Timeout::Undone(replacement.name)
    } else if replacement.how == How::SameVolume {
        assessment.volume = Some(ReplacementVolume::New);
        Timeout::Retried
    } else {
        // No other member could be replaced while this replacement runs.
        assessment.phase = Phase::Failed;
        Timeout::Abandoned(replacement.name)
    };
    let limit = &replacement.object.spec.time_limit;
    assessment.message = Progress::TimedOut { limit, state: &assessment.message, timeout }.to_string();
}
