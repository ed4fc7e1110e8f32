//! Messages for users: why Pods do not run, etcd's alarms, and parts of the spec that are not applied yet.

mod messages;

use quorate_api::cluster::RepairMode;
use quorate_api::quantity::parse_bytes;
use quorate_api::reason::Reason;
use quorate_etcd::failure::{Failure, Remedy};
use quorate_etcd::hash::{Comparison, compare};
use quorate_etcd::quorum::quorum;
use quorate_etcd::survey::Alarm;

use self::messages::{AlarmState, ClusterProblem, Exit, ImageField, MemberProblem, RollOut, TrialRemedy};
use super::finding::IntoFinding;
use super::restart_cause::RestartCause;
use super::roster::Roster;
use super::{Plan, defragmentation, downgrade, maintenance, quota_growth, restart_cause, restore, trial};
use crate::desired::Desired;
use crate::desired::quota::{largest_database, smallest_volume};
use crate::desired::window::opens_next;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;
use crate::observed::{Inputs, Observed};

/// The member ID in an alarm that etcd raises for no particular member.
const NO_MEMBER: &str = "0";

/// Time within which the members of a first start find each other.
const FORMING: jiff::SignedDuration = jiff::SignedDuration::from_mins(1);

/// Time within which a provisioner creates a volume for the node that the scheduler has chosen.
const PROVISIONING: jiff::SignedDuration = jiff::SignedDuration::from_mins(1);

pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    // Before what other rules have found about single members, whose remedies need a quorum.
    plan.findings
        .splice(..0, lasting_loss(inputs).filter(|_| roster.is_none()).map(IntoFinding::into_finding));
    plan.report_all(storage_class(inputs));
    plan.report_all(restore::must_hibernate_first(inputs));
    for name in &observed.record.member_names(&desired.name) {
        let of_pod = observed.pods.get(name).and_then(|pod| pod_problem(observed, name, pod));
        plan.report_all(of_pod.map(|problem| problem.of(name)));
        plan.report_all(other_identity(observed, name).map(|problem| problem.of(name)));
    }
    plan.report_all(observed.translated.as_ref().map(|peer| MemberProblem::RefusesPeer(peer).of(&peer.by)));
    alarms(inputs, plan);
    plan.report_all(quota_that_waits(inputs).or_else(|| growing_volumes(inputs)));
    plan.report_all(roster.and_then(unknown_members));
    plan.report_all(roll_out(inputs));
    plan.report_all(quota_below_data(inputs));
}

/// The same while there are guests: no member restarts then, and the guests may have the data that members have lost.
pub(super) fn beside_guests(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) {
    let mut all = Plan::default();
    rule(inputs, roster, &mut all);
    let is_moot = |reason| matches!(reason, Reason::QuorumLost | Reason::RollingOut | Reason::RollOutPending);
    plan.findings.extend(all.findings.into_iter().filter(|finding| !is_moot(finding.reason)));
}

/// Reports that too few voters still have their data.
fn lasting_loss(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let record = &observed.record;
    let has_lost = |name: &&String| {
        let is_damaged = observed
            .pods
            .get(*name)
            .and_then(MemberPod::failure)
            .is_some_and(|failure| failure.remedy() == Remedy::Wipe);
        !record.joining.contains(*name) && (is_damaged || !observed.volumes.contains_key(*name))
    };
    let lost: Vec<&str> = record.members.keys().filter(has_lost).map(String::as_str).collect();
    let voters = record.voters(&desired.name);
    // A learner may have been promoted unseen, and without any volume there is nothing to recover.
    let has_volume = record.members.keys().any(|name| observed.volumes.contains_key(name));
    (has_volume && record.joining.is_empty() && voters.saturating_sub(lost.len()) < quorum(voters))
        .then_some(ClusterProblem::QuorumCannotReturn { desired, lost, voters })
}

fn pod_problem<'a>(observed: &'a Observed, name: &str, pod: &'a MemberPod) -> Option<MemberProblem<'a>> {
    if pod.ready || pod.deleting {
        return None;
    }
    if let Some(report) = pod.refusal().filter(|_| pod.failure() != Some(Failure::DiskFull)) {
        return Some(MemberProblem::GuardRefused(report));
    }
    // Also while the container runs again for a moment.
    if let Some(report) =
        pod.standing_exit().filter(|_| pod.ended_recently && pod.failure() == Some(Failure::DiskFull))
    {
        return Some(MemberProblem::Exited(report, Exit::DiskFull));
    }
    if let Some(why) = &pod.lacks_backup {
        return Some(MemberProblem::BackupMissing { why, has_former_data: observed.record.gives_data_up() });
    }
    if let Some(why) = &pod.unschedulable {
        let awaits_class = why.contains("unbound immediate PersistentVolumeClaims");
        return Some(unbound(observed, name, awaits_class).unwrap_or(MemberProblem::Unschedulable(why)));
    }
    // With WaitForFirstConsumer the scheduler waits ten minutes for the provisioner before it sets a condition.
    if pod.node.is_none()
        && pod.created.is_some_and(|created| observed.now.duration_since(created) >= PROVISIONING)
        && let Some(problem) = unbound(observed, name, true)
    {
        return Some(problem);
    }
    if let Some(waiting) = pod.waiting.as_deref().filter(|waiting| is_image_trouble(waiting)) {
        return Some(MemberProblem::ImagePull { waiting, field: image_field(pod, waiting) });
    }
    if let Some(why) = &pod.stuck {
        return Some(MemberProblem::Stuck(why));
    }
    // A member that is defragmented is restarted and silent on purpose.
    if defragmentation::may_be_working(observed, name, pod) && pod.last_exit.is_none() {
        return None;
    }
    let first_start = observed.record.cluster_id.is_none() || observed.record.joining.contains(name);
    // A member that joins or restores a backup needs as long as its data take.
    let is_late = observed.record.cluster_id.is_none()
        && observed.pods.len() > 1
        && pod.running_since.is_some_and(|since| observed.now.duration_since(since) >= FORMING);
    if first_start && pod.last_exit.is_none() && !is_late {
        return None; // It is starting for the first time, so nothing is wrong yet.
    }
    if let Some(report) = pod.standing_exit().filter(|_| pod.failure() == Some(Failure::BadFlags)) {
        return Some(MemberProblem::Exited(report, Exit::BadFlags));
    }
    silent(observed, name, pod)
}

/// Reports a member that does not answer.
fn silent<'a>(observed: &'a Observed, name: &str, pod: &'a MemberPod) -> Option<MemberProblem<'a>> {
    // A member whose container does not run is not asked. How it ended is known all the same.
    let error = match observed.survey.get(name) {
        Some(Err(error)) => Some(error.as_str()),
        None if pod.last_exit.is_some() => None,
        Some(Ok(_)) | None => return None,
    };
    Some(match pod.standing_exit() {
        // In a restart loop the container is running most of the time, and the message must not change each time.
        Some(report) if pod.ended_recently || !pod.running => {
            let exit = if pod.failure() == Some(Failure::DiskFull) {
                Exit::DiskFull
            } else if pod.out_of_memory {
                Exit::OutOfMemory
            } else {
                Exit::Other
            };
            MemberProblem::Exited(report, exit)
        }
        Some(_) | None if pod.has_fallen_silent() => {
            MemberProblem::NodeSilent { error, node: pod.node.as_deref().unwrap_or_default() }
        }
        Some(_) | None => MemberProblem::Silent { error },
    })
}

/// Reports a volume for which a Pod finds no node, with the scheduler's words in `why`. If there were a default class, Kubernetes
/// would have set it on the claim. The scheduler does not tell a missing class from a slow one, and the operator may lack the right to.
fn unbound<'a>(observed: &'a Observed, name: &str, awaits_class: bool) -> Option<MemberProblem<'a>> {
    let volume = observed.volumes.get(name).filter(|volume| !volume.bound)?;
    match volume.storage_class.as_deref() {
        None => Some(MemberProblem::NoDefaultClass),
        Some("") => Some(MemberProblem::EmptyClass),
        Some(class) => awaits_class.then_some(MemberProblem::Unbound { class }),
    }
}

/// Where users set the image that the kubelet cannot pull.
fn image_field(pod: &MemberPod, waiting: &str) -> ImageField {
    if pod.guard_image.as_deref().is_some_and(|guard| waiting.contains(guard)) {
        ImageField::Guard
    } else {
        ImageField::Etcd
    }
}

/// What users can do about a failed trial.
fn trial_remedy(pod: &MemberPod) -> TrialRemedy {
    match pod.waiting.as_deref() {
        _ if pod.finds_no_room() => TrialRemedy::Capacity,
        Some(waiting) if is_image_trouble(waiting) => TrialRemedy::Image(image_field(pod, waiting)),
        _ if pod.unschedulable.is_some() => TrialRemedy::Placement,
        _ if pod.stuck.is_some() => TrialRemedy::Events,
        _ if pod.out_of_memory => TrialRemedy::Memory,
        _ if pod.failure() == Some(Failure::BadFlags) => TrialRemedy::Flags,
        _ => TrialRemedy::Unknown,
    }
}

fn is_image_trouble(waiting: &str) -> bool {
    ["ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "ImageInspectError"]
        .iter()
        .any(|reason| waiting.starts_with(reason))
}

/// Reports a recorded member that answers with another cluster ID or member ID.
fn other_identity<'a>(observed: &'a Observed, name: &str) -> Option<MemberProblem<'a>> {
    let answer = observed.survey.get(name)?.as_ref().ok()?;
    let cluster = observed.record.cluster_id?;
    let member = *observed.record.members.get(name)?;
    ((answer.cluster_id, answer.member_id) != (cluster, member)).then_some(MemberProblem::OtherIdentity {
        answer,
        cluster,
        member,
    })
}

fn storage_class(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let of_spec = desired.spec.storage.storage_class_name.as_ref();
    let moves = || observed.volumes.values().any(|volume| volume.is_outdated(desired));
    let of_spec = of_spec.filter(|class| observed.missing_classes.contains(*class) && moves());
    let class = observed.missing_storage_class.as_ref().or(of_spec)?;
    Some(ClusterProblem::ClassMissing(class))
}

/// Reports that the members' volumes are too small for the quota of the spec.
fn quota_that_waits(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let own = parse_bytes(&desired.spec.quota_backend).ok()?;
    let (name, bytes) = smallest_volume(inputs).filter(|_| desired.quota_bytes < own)?;
    let volume = observed.volumes.get(name)?;
    let class = volume.storage_class.as_deref().unwrap_or_default();
    let size = &desired.spec.storage.size;
    let grows =
        volume.grows() || (volume.is_smaller_than(size) && observed.expandable_classes.contains(class));
    Some(ClusterProblem::VolumeBelowQuota { desired, name, bytes, grows })
}

/// Reports that the database is too large for the quota of the spec. The message has no size, which changes all the time.
fn quota_below_data(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    (desired.lower_quota.is_some() && largest_database(observed).is_some())
        .then_some(ClusterProblem::QuotaBelowData(desired))
}

/// Reports volumes that the storage driver has not enlarged yet.
fn growing_volumes(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let mut growing = observed.record.member_names(&desired.name);
    growing.retain(|name| observed.volumes.get(name).is_some_and(Volume::grows));
    (!growing.is_empty()).then_some(ClusterProblem::VolumesGrowing { cluster: &desired.name, growing })
}

/// Whether the members have a larger quota soon.
fn grows(inputs: Inputs) -> bool {
    let largest = largest_database(inputs.observed).unwrap_or_default();
    quota_growth::next(inputs).is_some() || largest < inputs.desired.quota_bytes / 10 * 9
}

fn alarms(inputs: Inputs, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let mut found: Vec<_> = observed.alarms();
    found.dedup();
    let may_grow = desired.spec.maintenance.grow_quota_to.is_some();
    for (member, alarm) in found {
        let state = match alarm {
            Alarm::NoSpace if may_grow && grows(inputs) => AlarmState::QuotaGrows,
            Alarm::NoSpace if may_grow => AlarmState::QuotaAtLimit,
            Alarm::NoSpace => AlarmState::QuotaReached,
            // etcd raises the alarm for no particular member if its own comparison finds no majority
            // (etcdserver/corrupt.go).
            Alarm::Corrupt if member == NO_MEMBER => AlarmState::CorruptUnnamed,
            Alarm::Corrupt if observed.hashes.as_ref().map(compare) == Some(Comparison::Equal) => {
                AlarmState::CorruptButEqual
            }
            Alarm::Corrupt => AlarmState::Corrupt,
        };
        plan.report(state.of(inputs, &member));
    }
}

/// Reports members in etcd's list that Quorate did not add.
fn unknown_members<'a>(roster: &'a Roster) -> Option<ClusterProblem<'a>> {
    let (cluster, ids) = (&roster.inputs.desired.name, &roster.unknown_ids);
    (!ids.is_empty()).then_some(ClusterProblem::UnknownMembers { cluster, ids })
}

/// Reports members that are restarted, and those that run an older spec until a user requests their restart.
fn roll_out(inputs: Inputs<'_>) -> Option<RollOut<'_>> {
    let Inputs { desired, observed } = inputs;
    let recorded = observed.record.members.keys();
    let pods = recorded.clone().filter_map(|name| Some((name.as_str(), observed.pods.get(name)?)));
    let (ending, pods): (Vec<_>, Vec<_>) = pods.partition(|(_, pod)| pod.deleting);
    // Until its kubelet acts, such a member answers and is ready.
    let last = ending
        .iter()
        .find(|(_, pod)| matches!(Drift::of(desired, pod), Some(Drift::Edited | Drift::Requested)));
    let due: Vec<(&str, RestartCause)> = pods
        .iter()
        .filter_map(|(name, pod)| Some((*name, restart_cause::cause(inputs, name, pod)?)))
        .collect();
    let cluster = desired.name.as_str();
    if let Some(pod) = observed.trial.as_ref().filter(|_| !due.is_empty())
        && let Some(why) = trial::failure(pod)
    {
        return Some(match trial::awaited_node(pod, observed.now) {
            Some(why) => RollOut::TrialAwaitsNode { cluster, why },
            None => RollOut::TrialFailed { cluster, why, remedy: trial_remedy(pod) },
        });
    }
    let is_requested = due.iter().any(|(_, cause)| *cause == RestartCause::Requested);
    let is_edited = due.iter().any(|(_, cause)| *cause == RestartCause::Edited)
        || desired.release.next.is_some()
        || other_volumes(inputs).is_some();
    if is_edited && !is_requested && maintenance::delays_roll_outs(inputs) {
        let opens =
            desired.spec.maintenance.window.as_ref().and_then(|window| opens_next(window, observed.now));
        return Some(RollOut::AwaitsWindow { cluster, opens });
    }
    if let Some(waits) = downgrade::pending(inputs) {
        return Some(RollOut::Downgrade(waits));
    }
    let restarts =
        due.iter().any(|(_, cause)| matches!(cause, RestartCause::Edited | RestartCause::Requested));
    let waits = pods.iter().find_map(|(name, pod)| Some((*name, pod.resizing.as_ref()?)));
    if let Some((name, why)) = waits.filter(|_| !restarts) {
        return Some(RollOut::ResizePending { cluster, name, why });
    }
    let edited = due
        .iter()
        .filter(|(_, cause)| matches!(cause, RestartCause::Edited | RestartCause::Resources))
        .count();
    let larger: Vec<&str> =
        due.iter().filter(|(_, cause)| *cause == RestartCause::Resources).map(|(name, _)| *name).collect();
    let asked: Vec<&str> = due
        .iter()
        .filter(|(_, cause)| matches!(cause, RestartCause::Edited | RestartCause::Requested))
        .map(|(name, _)| *name)
        .collect();
    let members = recorded.len();
    if !asked.is_empty() {
        Some(RollOut::Restarts { edited, members, names: asked })
    } else if !larger.is_empty() {
        Some(RollOut::Resizes { edited, members, names: larger })
    } else if let Some((name, _)) = last {
        Some(RollOut::LastRestart(name))
    } else if let Some(moving) = other_volumes(inputs) {
        Some(moving)
    } else if observed.trial.is_none() {
        edited_before(desired, &pods)
    } else if due.is_empty() {
        Some(RollOut::TrialEnds { cluster })
    } else {
        Some(RollOut::TrialRuns { cluster })
    }
}

/// Members whose volumes are replaced because of an edit. With `spec.repair.mode: Manual` the rule for repairs says so.
fn other_volumes(inputs: Inputs<'_>) -> Option<RollOut<'_>> {
    let Inputs { desired, observed } = inputs;
    let outdated = |name: &&String| {
        observed.volumes.get(*name).is_some_and(|volume| volume.is_outdated(desired) && !volume.deleting)
    };
    let outdated: Vec<&str> = observed.record.members.keys().filter(outdated).map(String::as_str).collect();
    (!outdated.is_empty() && desired.spec.repair.mode != RepairMode::Manual)
        .then_some(RollOut::NewVolumes(outdated))
}

fn edited_before<'a>(desired: &'a Desired, pods: &[(&'a str, &MemberPod)]) -> Option<RollOut<'a>> {
    let is_older = |pod: &MemberPod| Drift::of(desired, pod) == Some(Drift::EditedBefore);
    let older: Vec<&str> = pods.iter().filter(|(_, pod)| is_older(pod)).map(|(name, _)| *name).collect();
    (!older.is_empty()).then_some(RollOut::EditedBefore { cluster: &desired.name, older })
}
