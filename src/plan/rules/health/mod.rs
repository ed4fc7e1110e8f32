//! Messages for users: why Pods do not run, etcd's alarms, and parts of the spec that are not applied yet.

pub(super) mod alarms;
pub(super) mod illness;
mod pods;
mod roll_out;

use quorate_api::quantity::{format_bytes, parse_bytes};
use quorate_etcd::failure::Remedy;
use quorate_etcd::quorum::quorum;

use self::pods::{MemberProblem, other_identity, pod_problem};
use self::roll_out::roll_out;
use crate::actions::Draft;
use crate::actions::finding::{Finding, Rank};
use crate::actions::reason::ClusterReason;
use crate::cluster::Cluster;
use crate::desired::Desired;
use crate::desired::quota::{largest_database, smallest_volume};
use crate::facts::foreign;
use crate::facts::restore::finds_members_running;
use crate::mode::Work;
use crate::observed::Inputs;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;

pub(crate) fn report_members(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let roster = cluster.roster.as_ref();
    let Inputs { desired, observed } = inputs;
    // A loss is not reported while repairs wait: during a handover, guests may have the data that members have lost.
    let repairs_deferred_until = cluster.deferred_until(Work::Repair);
    if roster.is_none()
        && repairs_deferred_until.is_none()
        && let Some(loss) = lasting_loss(inputs)
    {
        plan.report(loss);
    }
    plan.report_all(missing_class(inputs));
    if finds_members_running(inputs) && desired.restore.is_none() {
        plan.report(ClusterProblem::StillRunning);
    }
    for name in &observed.record.member_names(&desired.name) {
        let pod = observed.pods.get(name);
        let of_pod = pod.and_then(|pod| pod_problem(observed, name, pod, repairs_deferred_until));
        plan.report_all(
            of_pod.into_iter().chain(other_identity(observed, name)).map(|problem| problem.about(name, pod)),
        );
    }
    plan.report_all(
        observed
            .inquiries
            .translated
            .as_ref()
            .map(|peer| MemberProblem::RefusesPeer(peer).about(&peer.by, None)),
    );
}

pub(crate) fn report_cluster(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    plan.report_all(quota_limited_by_volume(inputs).or_else(|| growing_volumes(inputs)));
    plan.report_all(foreign_members(cluster));
    if cluster.deferred_until(Work::RollOut).is_none() {
        let wait = plan.restart_wait.take();
        plan.report_all(roll_out(inputs, wait));
    }
    plan.report_all(missing_objects(inputs));
    plan.report_all(quota_below_data(inputs));
    if cluster.permits(Work::Repair)
        && let Err(why) = &inputs.observed.objects.nodes
    {
        plan.report(ClusterProblem::NodesUnreadable { why });
    }
}

/// Reports objects without which no new Pod of a member can run.
fn missing_objects(Inputs { desired, observed }: Inputs) -> Option<Finding> {
    let missing = &observed.checks.next_pods.missing;
    if missing.is_empty() {
        return None;
    }
    let all = missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(", and ");
    let message = format!(
        "No new Pod of a member can run, because {all}. The operator restarts no member, but one that is evicted would stay down. Restore what is missing, or remove it from the spec."
    );
    // If an edit is rolling out, the object that it names may still be created, so no user is needed yet.
    let is_edited = observed.pods.values().any(|pod| {
        // A requested restart would hide the edit.
        Drift::of(desired, &MemberPod { restart_requested: false, ..pod.clone() }) == Some(Drift::Edited)
    });
    Some(if is_edited && observed.objects.roll_out.is_some() {
        Finding::waiting(ClusterReason::RollingOut, message)
    } else {
        Finding::stalled(ClusterReason::RollOutStopped, message)
    })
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
    // Nothing is reported while members join, because a learner may have been promoted without the operator's knowledge; nor
    // without any volume, because then there is nothing to recover.
    let has_volume = record.members.keys().any(|name| observed.volumes.contains_key(name));
    (has_volume && record.joining.is_empty() && voters.saturating_sub(lost.len()) < quorum(voters))
        .then_some(ClusterProblem::QuorumCannotReturn { desired, lost, voters })
}

fn missing_class(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let of_spec = desired.spec.storage.storage_class_name.as_ref();
    let has_outdated_volume = || observed.volumes.values().any(|volume| volume.is_outdated(desired));
    let of_spec =
        of_spec.filter(|class| observed.objects.missing_classes.contains(*class) && has_outdated_volume());
    let class = observed.objects.missing_storage_class.as_ref().or(of_spec)?;
    Some(ClusterProblem::ClassMissing(class))
}

/// Reports that the members' volumes are too small for the quota of the spec.
fn quota_limited_by_volume(inputs: Inputs<'_>) -> Option<ClusterProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let spec_quota_bytes = parse_bytes(&desired.spec.quota_backend).ok()?;
    if desired.quota_bytes >= spec_quota_bytes {
        return None;
    }
    let (name, bytes) = smallest_volume(inputs)?;
    let volume = observed.volumes.get(name)?;
    let class = volume.storage_class.as_deref().unwrap_or_default();
    let size = &desired.spec.storage.size;
    let grows = volume.grows()
        || (volume.is_smaller_than(size) && observed.objects.expandable_classes.contains(class));
    let cluster = &desired.name;
    let quota = &desired.spec.quota_backend;
    let limit = format!(
        "The members keep a quota of {}: the volume {name} has {}, which is too little for spec.quotaBackend ({quota}).",
        desired.quota(),
        format_bytes(bytes)
    );
    Some(if grows {
        ClusterProblem::QuotaAwaitsVolume { limit }
    } else {
        ClusterProblem::VolumeBelowQuota { limit, cluster, name, size }
    })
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

/// Reports members in etcd's list that Quorate did not add. Without quorum, reports the recorded foreign voters as its likely cause.
fn foreign_members<'a>(cluster: &Cluster<'a>) -> Option<ClusterProblem<'a>> {
    let Inputs { desired, observed } = cluster.inputs;
    let record = &observed.record;
    let voters = foreign::all_voters(&observed.record, &desired.name);
    if let Some(roster) = &cluster.roster {
        let members = foreign::describe_foreign_members(&foreign::listed_foreign_members(roster));
        return (!members.is_empty()).then_some(ClusterProblem::UnknownMembers { desired, members });
    }
    let members = foreign::describe_foreign_members(foreign::foreign_voters(record));
    (!members.is_empty() && cluster.why_stopped().is_none() && lasting_loss(cluster.inputs).is_none())
        .then_some(ClusterProblem::LostWithForeignVoters { desired, members, voters })
}

#[derive(Debug, thiserror::Error)]
enum ClusterProblem<'a> {
    #[error("The storage class {class} does not exist, and volumes wait for it. Create it, or change spec.storage.storageClassName.", class = .0)]
    ClassMissing(&'a str),
    #[error("Quorum cannot return: {} of {voters} members have lost their data ({}). Delete no volume. This shows how to rebuild it, and changes nothing: kubectl quorate recover {} -n {}.", .lost.len(), .lost.join(", "), .desired.name, .desired.namespace)]
    QuorumCannotReturn { desired: &'a Desired, lost: Vec<&'a str>, voters: usize },
    #[error(
        "spec.startFrom.givesUp names the data of this running cluster, which keeps them. For a backup in their place, set spec.state to Hibernated, wait until no member runs, and set it to Running again."
    )]
    StillRunning,
    #[error("{limit} They get that when it has grown.")]
    QuotaAwaitsVolume { limit: String },
    #[error(
        "{limit} Give the member a larger volume: kubectl quorate replace {cluster} {name} --size {size}."
    )]
    VolumeBelowQuota { limit: String, cluster: &'a str, name: &'a str, size: &'a str },
    #[error("The members keep a quota of {}: the database needs more than nine tenths of spec.quotaBackend ({}), and etcd refuses writes at the quota. Raise spec.quotaBackend, or free space: `kubectl quorate du` shows what fills it, and `kubectl quorate explain NoSpaceAlarm` has the commands.", .0.quota(), .0.spec.quota_backend)]
    QuotaBelowData(&'a Desired),
    #[error("The storage driver has not enlarged these volumes yet: {}. If that lasts, `kubectl describe pvc` says why; a member gets a new volume by kubectl quorate replace {cluster} MEMBER.", .growing.join(", "))]
    VolumesGrowing { cluster: &'a str, growing: Vec<String> },
    #[error("etcd's member list has members that Quorate did not add: {members}. Do not stop them while they are in the list, because voters count for quorum. Remove one at a time, and stop it then: kubectl quorate ctl {} -n {} --root -- member remove ID. Until then Quorate adds, promotes and removes no member.", .desired.name, .desired.namespace)]
    UnknownMembers { desired: &'a Desired, members: String },
    #[error("No member can read with quorum, which is {} of {voters} because of the foreign voters {members}. If they were stopped, start them again on their volumes; no write is lost. Then remove each from the member list before you stop it.{}", quorum(*.voters), if *.voters == 2 { format!(" If it cannot start, this shows how to go on without it: kubectl quorate recover {} -n {}.", .desired.name, .desired.namespace) } else { String::new() })]
    LostWithForeignVoters { desired: &'a Desired, members: String, voters: usize },
    #[error(
        "spec.disruption.surge is true, but the operator cannot read nodes ({why}). So it replaces no member on a cordoned node, and none can be evicted. Allow the operator to get nodes, or set spec.disruption.surge to false."
    )]
    NodesUnreadable { why: &'a str },
}

impl From<ClusterProblem<'_>> for Finding {
    fn from(problem: ClusterProblem) -> Self {
        match problem {
            ClusterProblem::ClassMissing(_) => Self::stalled(ClusterReason::StorageClassMissing, problem),
            ClusterProblem::QuorumCannotReturn { .. } => {
                Self::stalled(ClusterReason::QuorumLost, problem).ranked(Rank::LostMembers)
            }
            ClusterProblem::LostWithForeignVoters { .. } => {
                Self::stalled(ClusterReason::QuorumLost, problem).ranked(Rank::ForeignMembers)
            }
            ClusterProblem::StillRunning => Self::stalled(ClusterReason::RestoreFailed, problem),
            ClusterProblem::QuotaAwaitsVolume { .. } | ClusterProblem::VolumesGrowing { .. } => {
                Self::waiting(ClusterReason::VolumeGrowing, problem)
            }
            ClusterProblem::VolumeBelowQuota { .. } => {
                Self::stalled(ClusterReason::VolumeCannotGrow, problem)
            }
            ClusterProblem::QuotaBelowData(_) => Self::stalled(ClusterReason::RollOutStopped, problem),
            ClusterProblem::UnknownMembers { .. } => {
                Self::stalled(ClusterReason::UnknownMember, problem).ranked(Rank::ForeignMembers)
            }
            ClusterProblem::NodesUnreadable { .. } => Self::stalled(ClusterReason::RepairRefused, problem),
        }
    }
}
