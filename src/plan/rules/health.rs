//! Messages for users: why Pods do not run, etcd's alarms, and parts of the spec that are not applied yet.

use quorate_api::cluster::RepairMode;
use quorate_api::quantity::{format_bytes, parse_bytes};
use quorate_api::reason::Reason;
use quorate_etcd::failure::Failure;
use quorate_etcd::hash::{Comparison, compare};
use quorate_etcd::survey::Alarm;

use super::restart_cause::RestartCause;
use super::roster::Roster;
use super::{Finding, Plan, downgrade, quota_growth, restart_cause, restore, trial};
use crate::desired::Desired;
use crate::desired::quota::{largest_database, smallest_volume};
use crate::names;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;
use crate::observed::nat::Translated;
use crate::observed::{Inputs, Observed};

/// The member ID in an alarm that etcd raises for no particular member.
const NO_MEMBER: &str = "0";

/// Time within which the members of a first start find each other.
const FORMING: jiff::SignedDuration = jiff::SignedDuration::from_mins(1);

pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    plan.findings.extend(storage_class(inputs));
    plan.findings.extend(restore::must_sleep_first(inputs));
    for name in observed.record.member_names(&desired.name) {
        if let Some(pod) = observed.pods.get(&name) {
            plan.findings.extend(pod_finding(observed, &name, pod));
        }
        plan.findings.extend(identity_finding(observed, &name));
    }
    plan.findings.extend(observed.translated.as_ref().map(refused_peer));
    plan.findings.extend(alarms(inputs));
    plan.findings.extend(quota_that_waits(inputs).or_else(|| growing_volumes(inputs)));
    plan.findings.extend(roster.and_then(unknown_members));
    plan.findings.extend(roll_out(inputs));
    plan.findings.extend(quota_below_data(inputs));
}

fn pod_finding(observed: &Observed, name: &str, pod: &MemberPod) -> Option<Finding> {
    if pod.ready || pod.deleting {
        return None;
    }
    if let Some(report) = pod.refusal() {
        return Some(refused(name, report));
    }
    if let Some(why) = &pod.lacks_backup {
        return Some(Finding::stalled(
            Reason::RestoreFailed,
            Some(name),
            format!(
                "{name} cannot fetch the backup of spec.startFrom: {why}. The kubelet keeps trying. Correct spec.startFrom or its Secret{}.",
                if observed.record.gives_data_up() {
                    ", or remove it to go on with the former data"
                } else {
                    ""
                }
            ),
        ));
    }
    if let Some(why) = &pod.unschedulable {
        if let Some(finding) = unbound(observed, name, why) {
            return Some(finding);
        }
        return Some(Finding::stalled(
            Reason::Unschedulable,
            Some(name),
            format!(
                "{name} finds no node: {why}. It waits for one. Free or add a node, or change spec.placement or spec.resources."
            ),
        ));
    }
    if let Some(waiting) = pod.waiting.as_deref().filter(|waiting| is_image_trouble(waiting)) {
        return Some(Finding::stalled(
            Reason::ImagePullFailed,
            Some(name),
            format!(
                "The image of {name} cannot be pulled ({waiting}). The kubelet keeps retrying. Correct {}, let the node reach the registry, or load the image into it.",
                image_field(pod, waiting)
            ),
        ));
    }
    if let Some(why) = &pod.stuck {
        return Some(Finding::waiting(
            Reason::MemberDown,
            Some(name),
            format!("{name} does not start: {why}."),
        ));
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
        return Some(Finding::stalled(
            Reason::EtcdFailed,
            Some(name),
            format!(
                "{name}: {}. Correct spec.extraArgs; then its Pod is made anew.",
                report.sentence().trim_end_matches('.')
            ),
        ));
    }
    silent(observed, name, pod)
}

/// Reports a member that does not answer.
fn silent(observed: &Observed, name: &str, pod: &MemberPod) -> Option<Finding> {
    // A member whose container does not run is not asked. How it ended is known all the same.
    let silence = match observed.survey.get(name) {
        Some(Err(silence)) => silence.as_str(),
        None if pod.last_exit.is_some() => "its container does not run",
        Some(Ok(_)) | None => return None,
    };
    let (reason, message) = match pod.standing_exit() {
        // In a restart loop the container is running most of the time, and the message must not change each time.
        Some(report) if pod.ended_recently || !pod.running => {
            let advice = if pod.failure() == Some(Failure::DiskFull) {
                "Its volume is full: raise spec.storage.size. The kubelet keeps restarting it until there is space"
            } else if pod.out_of_memory {
                "It has run out of memory: raise the memory in spec.resources. The kubelet keeps restarting it"
            } else {
                "The kubelet restarts it. See `kubectl quorate explain EtcdFailed`"
            };
            let message = format!("{name}: {}. {advice}.", report.sentence().trim_end_matches('.'));
            (Reason::EtcdFailed, message)
        }
        Some(_) | None if pod.has_fallen_silent() => (
            Reason::MemberDown,
            format!(
                "{name} does not answer: {silence}, and its node {} no longer reports its state. The member is replaced as spec.repair says, unless another member is connected with it. Check the node.",
                pod.node.as_deref().unwrap_or_default()
            ),
        ),
        Some(_) | None => (
            Reason::MemberDown,
            format!(
                "{name} does not answer: {silence}. After a start etcd answers only when a majority of the members runs. If the others run, check its log, its node, and that NetworkPolicies let the members reach each other on port 2380."
            ),
        ),
    };
    Some(Finding::waiting(reason, Some(name), message))
}

fn refused_peer(translated: &Translated) -> Finding {
    let Translated { by, peer, seen, is } = translated;
    Finding::stalled(
        Reason::AddressTranslated,
        Some(by),
        format!(
            "{by} refuses {peer}: its connection comes from the address {seen}, but its Pod has {is}. Something on the way translates addresses, such as a mesh's proxy or a masquerading rule. Exclude port 2380 of the members from it."
        ),
    )
}

/// Reports a volume for which a Pod finds no node, with the scheduler's words in `why`. If there were a default class, Kubernetes
/// would have set it on the claim. The scheduler does not tell a missing class from a slow one, and the operator may lack the right to.
fn unbound(observed: &Observed, name: &str, why: &str) -> Option<Finding> {
    let volume = observed.volumes.get(name).filter(|volume| !volume.bound)?;
    let (reason, message) = match volume.storage_class.as_deref() {
        None => (
            Reason::StorageClassMissing,
            format!(
                "The volume {name} has no storage class, and this Kubernetes has no default one. Set spec.storage.storageClassName to one of `kubectl get storageclasses`, or make one of them the default."
            ),
        ),
        Some("") => (
            Reason::VolumeUnbound,
            format!(
                "The volume {name} waits for a PersistentVolume without a storage class, because spec.storage.storageClassName is empty. Create one, or remove storageClassName for the default class."
            ),
        ),
        Some(class) if why.contains("unbound immediate PersistentVolumeClaims") => (
            Reason::VolumeUnbound,
            format!(
                "The volume {name} is not bound: its storage class {class} is missing or has made no volume yet. `kubectl describe pvc {name}` says which. Correct the class, or spec.storage.storageClassName."
            ),
        ),
        Some(_) => return None,
    };
    Some(Finding::stalled(reason, Some(name), message))
}

/// Reports that the guard has refused to start etcd. The guard's causes have the names of reasons; an unknown cause is
/// reported as BadConfiguration.
fn refused(name: &str, report: &crate::observed::member_pod::GuardReport) -> Finding {
    let cause = report.cause.as_deref().unwrap_or_default();
    let reason = match cause {
        "VolumeInUse" => Reason::VolumeInUse,
        "ForeignVolume" => Reason::ForeignVolume,
        "DataLost" => Reason::DataLost,
        "RolledBack" => Reason::RolledBack,
        "WalDamaged" => Reason::WalDamaged,
        "NameUnresolved" => Reason::NameUnresolved,
        "VolumeUnwritable" => Reason::VolumeUnwritable,
        "RestoreFailed" => Reason::RestoreFailed,
        _ => Reason::BadConfiguration,
    };
    // These two need no user: the other process ends, or DNS answers.
    let stalled = !matches!(reason, Reason::VolumeInUse | Reason::NameUnresolved);
    let message = format!(
        "The guard does not start etcd of {name}: {}. See `kubectl quorate explain {reason}`.",
        report.sentence().trim_end_matches('.')
    );
    Finding { reason, member: Some(name.to_owned()), message, stalled }
}

/// Where users set the image that the kubelet cannot pull.
fn image_field(pod: &MemberPod, waiting: &str) -> &'static str {
    if pod.guard_image.as_deref().is_some_and(|guard| waiting.contains(guard)) {
        "the value `image` of Quorate's chart, from which the guard comes"
    } else {
        "spec.version or spec.image"
    }
}

/// What users can do about a failed trial.
fn cure_of_trial(pod: &MemberPod) -> String {
    if pod.finds_no_room() {
        return "That Pod needs room beside the members. Make room on a node, request less in spec.resources, edit spec.resources alone first (members get them while they run)".to_owned();
    }
    let field = match pod.waiting.as_deref() {
        Some(waiting) if is_image_trouble(waiting) => image_field(pod, waiting),
        _ if pod.unschedulable.is_some() => "spec.placement",
        _ if pod.stuck.is_some() => "what its events name",
        _ if pod.out_of_memory => "the memory in spec.resources",
        _ if pod.failure() == Some(Failure::BadFlags) => "spec.extraArgs",
        _ => "spec.image, spec.extraArgs or spec.podTemplate",
    };
    format!("Correct {field}")
}

fn is_image_trouble(waiting: &str) -> bool {
    ["ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "ImageInspectError"]
        .iter()
        .any(|reason| waiting.starts_with(reason))
}

/// Reports a recorded member that answers with another cluster ID or member ID.
fn identity_finding(observed: &Observed, name: &str) -> Option<Finding> {
    let answer = observed.survey.get(name)?.as_ref().ok()?;
    let cluster = observed.record.cluster_id?;
    let member = *observed.record.members.get(name)?;
    ((answer.cluster_id, answer.member_id) != (cluster, member)).then(|| {
        Finding::stalled(
            Reason::ClusterIDMismatch,
            Some(name),
            format!("{name} answers as member {} of cluster {}, but its recorded ID is {member} of {cluster}. The operator keeps clients away from it and changes nothing else. Find out which of them has the right data.", answer.member_id, answer.cluster_id),
        )
    })
}

fn storage_class(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let of_spec = desired.spec.storage.storage_class_name.as_ref();
    let moves = || observed.volumes.values().any(|volume| volume.is_outdated(desired));
    let of_spec = of_spec.filter(|class| observed.missing_classes.contains(*class) && moves());
    let class = observed.missing_storage_class.as_ref().or(of_spec)?;
    Some(Finding::stalled(
        Reason::StorageClassMissing,
        None,
        format!(
            "The storage class {class} does not exist, and volumes wait for it. Create it, or change spec.storage.storageClassName."
        ),
    ))
}

/// Reports that the members' volumes are too small for the quota of the spec.
fn quota_that_waits(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let own = parse_bytes(&desired.spec.quota_backend).ok()?;
    let (name, bytes) = smallest_volume(inputs).filter(|_| desired.quota_bytes < own)?;
    let volume = observed.volumes.get(name)?;
    let class = volume.storage_class.as_deref().unwrap_or_default();
    let size = &desired.spec.storage.size;
    let grows =
        volume.grows() || (volume.is_smaller_than(size) && observed.expandable_classes.contains(class));
    let message = format!(
        "The members keep a quota of {}: the volume {name} has {}, which is too little for spec.quotaBackend ({}).",
        desired.quota(),
        format_bytes(bytes),
        desired.spec.quota_backend
    );
    Some(if grows {
        Finding::waiting(Reason::VolumeGrowing, None, format!("{message} They get that when it has grown."))
    } else {
        let cure = format!("kubectl quorate replace {} {name} --size {size}", desired.name);
        let message = format!("{message} Give the member a larger volume: {cure}.");
        Finding::stalled(Reason::VolumeCannotGrow, None, message)
    })
}

/// Reports that the database is too large for the quota of the spec. The message has no size, which changes all the time.
fn quota_below_data(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    (desired.lower_quota.is_some() && largest_database(observed).is_some()).then(|| {
        let message = format!(
            "The members keep a quota of {}: the database needs more than nine tenths of spec.quotaBackend ({}), and etcd refuses writes at the quota. Raise spec.quotaBackend, or free space: `kubectl quorate explain NoSpaceAlarm` has the commands.",
            desired.quota(),
            desired.spec.quota_backend
        );
        Finding::stalled(Reason::RollOutStopped, None, message)
    })
}

/// Reports volumes that the storage driver has not enlarged yet.
fn growing_volumes(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let members = observed.record.member_names(&desired.name);
    let grows = |name: &&String| observed.volumes.get(*name).is_some_and(Volume::grows);
    let growing: Vec<&str> = members.iter().filter(grows).map(String::as_str).collect();
    (!growing.is_empty()).then(|| {
        let message = format!(
            "The storage driver has not enlarged these volumes yet: {}. If that lasts, `kubectl describe pvc` says why; a member gets a new volume by kubectl quorate replace {} MEMBER.",
            growing.join(", "),
            desired.name
        );
        Finding::waiting(Reason::VolumeGrowing, None, message)
    })
}

/// Whether the members have a larger quota soon.
fn grows(inputs: Inputs) -> bool {
    let largest = largest_database(inputs.observed).unwrap_or_default();
    quota_growth::next(inputs).is_some() || largest < inputs.desired.quota_bytes / 10 * 9
}

fn alarms(inputs: Inputs) -> Vec<Finding> {
    let Inputs { desired, observed } = inputs;
    let mut found: Vec<_> = observed.alarms();
    found.dedup();
    found
        .into_iter()
        .map(|(member, alarm)| match alarm {
            Alarm::NoSpace if desired.spec.maintenance.grow_quota_to.is_some() && grows(inputs) => {
                Finding::waiting(
                    Reason::NoSpaceAlarm,
                    Some(&member),
                    format!("{member} has raised the alarm NOSPACE: the data need more space, and etcd refuses writes. All members get a larger quota, one at a time. Then the operator disarms the alarm."),
                )
            }
            Alarm::NoSpace if desired.spec.maintenance.grow_quota_to.is_some() => Finding::stalled(
                Reason::NoSpaceAlarm,
                Some(&member),
                format!("{member} has raised the alarm NOSPACE: the database has reached its quota of {}, the most that spec.maintenance.growQuotaTo allows, and etcd refuses writes. Raise that, or free space: `kubectl quorate explain NoSpaceAlarm` has the commands. The operator disarms the alarm when all databases have room.", format_bytes(desired.quota_bytes)),
            ),
            Alarm::NoSpace => Finding::stalled(
                Reason::NoSpaceAlarm,
                Some(&member),
                format!("{member} has raised the alarm NOSPACE: the database has reached spec.quotaBackend, and etcd refuses writes. Raise spec.quotaBackend, or free space: `kubectl quorate explain NoSpaceAlarm` has the commands. The operator disarms the alarm when all databases have room."),
            ),
            // etcd raises the alarm for no particular member if its own comparison finds no majority
            // (etcdserver/corrupt.go).
            Alarm::Corrupt if member == NO_MEMBER => Finding::stalled(
                Reason::CorruptAlarm,
                None,
                format!("etcd has raised the alarm CORRUPT without naming a member, and refuses writes. The operator changes nothing. Hashes of the members' data (HashKV at one revision): {}. Find out which data are right, replace the other members (kubectl quorate replace), and disarm the alarm: kubectl quorate ctl {} --root -- alarm disarm.", observed.holdings(), desired.name),
            ),
            Alarm::Corrupt if observed.hashes.as_ref().map(compare) == Some(Comparison::Equal) => Finding::stalled(
                Reason::CorruptAlarm,
                Some(&member),
                format!("{member} has raised the alarm CORRUPT, and etcd refuses writes, but all members have the same data now (HashKV at one revision). Disarm the alarm: kubectl quorate ctl {} --root -- alarm disarm.", desired.name),
            ),
            Alarm::Corrupt => Finding::stalled(
                Reason::CorruptAlarm,
                Some(&member),
                format!("{member} has raised the alarm CORRUPT: the members' data differ, and etcd refuses writes. Quorate compares the data of all voters (HashKV at one revision). If only one member differs from a strict majority, it is replaced, and the alarm is disarmed. Otherwise nothing is changed."),
            ),
        })
        .collect()
}

/// Reports members in etcd's list that Quorate did not add.
fn unknown_members(roster: &Roster) -> Option<Finding> {
    let strangers: Vec<String> = roster.strangers.iter().map(ToString::to_string).collect();
    (!strangers.is_empty()).then(|| {
        Finding::stalled(
            Reason::UnknownMember,
            None,
            format!("etcd's member list has members that Quorate did not add: {}. Quorate adds, promotes and removes no member while they are there. Remove them: kubectl quorate ctl {} --root -- member remove ID.", strangers.join(", "), roster.inputs.desired.name),
        )
    })
}

/// Reports members that are restarted, and those that run an older spec until a user requests their restart.
fn roll_out(inputs: Inputs) -> Option<Finding> {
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
    let trial = names::trial(&desired.name);
    if let Some(pod) = observed.trial.as_ref().filter(|_| !due.is_empty())
        && let Some(why) = trial::failure(pod)
    {
        let message = format!(
            "etcd does not start with this spec: {}. It was tried in the Pod {trial}, and no member was restarted for it. {}, or take the edit back.",
            why.trim_end_matches('.'),
            cure_of_trial(pod),
        );
        return Some(Finding::stalled(Reason::RollOutStopped, None, message));
    }
    if let Some(waits) = downgrade::finding(inputs) {
        return Some(waits);
    }
    let restarts =
        due.iter().any(|(_, cause)| matches!(cause, RestartCause::Edited | RestartCause::Requested));
    let waits = pods.iter().find_map(|(name, pod)| Some((name, pod.resizing.as_ref()?)));
    if let Some((name, why)) = waits.filter(|_| !restarts) {
        let why = if why.is_empty() { String::new() } else { format!(" ({})", why.trim_end_matches('.')) };
        let message = format!(
            "{name} does not have the resources of the spec yet{why}. If its node has no room for them, request less, or let the member look for another node: kubectl quorate restart {} {name}.",
            desired.name
        );
        return Some(Finding::waiting(Reason::RollingOut, None, message));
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
    let message = if !asked.is_empty() {
        let why = match edited {
            0 => "A user has requested a restart".to_owned(),
            _ => format!("{} of {} members run this spec", recorded.len() - edited, recorded.len()),
        };
        let asked = asked.join(", ");
        format!(
            "{why}. Still to restart, one at a time, the leader last, and only while all members are healthy: {asked}."
        )
    } else if !larger.is_empty() {
        format!(
            "{} of {} members have the resources of the spec. The others get them one at a time, without a restart: {}.",
            recorded.len() - edited,
            recorded.len(),
            larger.join(", ")
        )
    } else if let Some((name, _)) = last {
        format!("{name} is the last member that restarts.")
    } else if let Some(moving) = other_volumes(inputs) {
        moving
    } else if observed.trial.is_none() {
        return edited_before(desired, &pods);
    } else if due.is_empty() {
        format!("All members run this spec. The Pod {trial} is deleted.")
    } else {
        format!("The Pod {trial} tries this spec, because members that are restarted take it over.")
    };
    Some(Finding::waiting(Reason::RollingOut, None, message))
}

/// Members whose volumes are replaced because of an edit. With `spec.repair.mode: Manual` the rule for repairs says so.
fn other_volumes(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    let outdated = |name: &&String| {
        observed.volumes.get(*name).is_some_and(|volume| volume.is_outdated(desired) && !volume.deleting)
    };
    let outdated: Vec<&str> = observed.record.members.keys().filter(outdated).map(String::as_str).collect();
    (!outdated.is_empty() && desired.spec.repair.mode != RepairMode::Manual).then(|| {
        format!(
            "spec.storage asks for another storage class or access mode. Still to be replaced by members with new volumes, one at a time, and only while all members are healthy: {}.",
            outdated.join(", ")
        )
    })
}

fn edited_before(desired: &Desired, pods: &[(&str, &MemberPod)]) -> Option<Finding> {
    let is_older = |pod: &MemberPod| Drift::of(desired, pod) == Some(Drift::EditedBefore);
    let older: Vec<&str> = pods.iter().filter(|(_, pod)| is_older(pod)).map(|(name, _)| *name).collect();
    (!older.is_empty()).then(|| {
        let message = format!(
            "{} run an older spec: it was edited before Quorate was upgraded, and an upgrade restarts no member. Restart them: kubectl quorate restart {}.",
            older.join(", "),
            desired.name
        );
        Finding::waiting(Reason::RollOutPending, None, message)
    })
}
