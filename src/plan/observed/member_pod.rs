//! A Pod with the name of a member, as Kubernetes reports it.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Pod, ResourceRequirements, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use quorate_api::backup::RestoredFrom;
use quorate_etcd::MemberId;
use quorate_etcd::failure::{Exit, Failure, Remedy};
use quorate_etcd::flags::PeerPorts;
use quorate_etcd::vitals::PodLimits;

use super::guard_report::GuardReport;
use super::silence::SilenceNote;
use crate::names;
use crate::tls::loaded_files::LoadedFiles;

/// Time in which any Pod gets a node, and then its volumes and images. An autoscaler needs some minutes, and a volume that comes from a
/// dead node takes six.
pub const START_TIMEOUT: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);
/// Time in which a Pod without data becomes ready.
pub const READY_TIMEOUT: jiff::SignedDuration = jiff::SignedDuration::from_mins(5);
/// Time after the end of its grace period at which a deleted Pod should be gone.
const DELETION_OVERDUE_AFTER: jiff::SignedDuration = jiff::SignedDuration::from_secs(30);
/// The kubelet reports the end of a container within this time after the next one's start. Failing probes take longer.
const KUBELET_REPORT_DELAY: jiff::SignedDuration = jiff::SignedDuration::from_secs(3);

/// A Pod with the name of a member.
#[expect(clippy::struct_excessive_bools, reason = "properties that do not depend on each other")]
#[derive(Clone, Debug, PartialEq, Default)]
pub struct MemberPod {
    pub uid: String,
    pub resource_version: String,
    pub generation: i64,
    /// UID of its controller, normally the EtcdCluster.
    pub owner_uid: Option<String>,
    /// UID of the EtcdCluster for which it was created or adopted.
    pub cluster_uid: Option<String>,
    /// `Pending`, `Running`, `Succeeded`, `Failed` or `Unknown`.
    pub phase: String,
    pub ip: Option<String>,
    /// Name of its node.
    pub node: Option<String>,
    pub deleting: bool,
    /// The time at which its grace period ends, while the Pod is being deleted.
    pub grace_ends_at: Option<jiff::Timestamp>,
    /// When its deletion was requested.
    pub deleted_at: Option<jiff::Timestamp>,
    pub ready: bool,
    /// Since when it has been ready, or not ready.
    pub ready_changed: Option<jiff::Timestamp>,
    /// Whether the kubelet's last report says that the etcd container is ready. If the Pod is not ready all the same,
    /// the kubelet does not report any more: the control plane then changes the Pod's condition, but not the state of
    /// its containers.
    pub kubelet_said_ready: bool,
    /// Hash of the template that the Pod was created from.
    pub template: Option<String>,
    /// Hash of the settings with which its member was started ([`names::SETTINGS`]); `None` if 0.1.0 created
    /// the Pod (format 1).
    pub settings: Option<String>,
    /// The `spec.resources` that the Pod has ([`names::RESOURCES`]), if they can be changed without a restart.
    pub resources: Option<ResourceRequirements>,
    /// The resources of its etcd container, if they were changed and `resources` does not say so yet ([`names::RESIZE_AFTER`]).
    pub unrecorded: Option<ResourceRequirements>,
    /// What its etcd container requests of a node.
    pub requests: BTreeMap<String, Quantity>,
    /// What its init containers request. That cannot be changed, and the node reserves the larger of the two.
    pub init_requests: BTreeMap<String, Quantity>,
    /// Whether it has other containers beside etcd's.
    pub has_sidecars: bool,
    /// Whether etcd is ready, and only another container is not.
    pub awaits_sidecar: bool,
    /// Whether etcd has run for [`READY_TIMEOUT`], and the Pod has not become ready.
    pub is_late: bool,
    /// Whether its guard delays etcd's end until the Pod has left the Services. Pods that 0.1.0 created (formats 1 and 2) do not.
    pub drains: bool,
    /// Whether its guard stops etcd when the operator orders it. Pods from before 0.3.0 (formats 1 to 3) do not.
    pub takes_orders: bool,
    /// The annotation [`names::DISCONNECT`].
    pub silence: Option<SilenceNote>,
    /// When the etcd container last ended, if the guard stopped it by the operator's order.
    pub disconnected_at: Option<jiff::Timestamp>,
    /// How many log entries its etcd keeps for a member that lags, if it has a flag for that.
    pub catch_up_entries: Option<u64>,
    /// The member for which it was created, if that had an ID then.
    pub member_id: Option<MemberId>,
    /// Why the kubelet has not applied changed resources yet.
    pub resizing: Option<String>,
    /// Whether a user has requested a restart of the member ([`names::RESTART`]).
    pub restart_requested: bool,
    /// Whether its guard is told to keep the data that it has put aside ([`names::HOLD_OLD_DATA`]).
    pub holds_old_data: bool,
    /// The image of etcd.
    pub image: Option<String>,
    pub guard_image: Option<String>,
    pub created: Option<jiff::Timestamp>,
    /// Hash of the certificates of which its kubelet was last notified.
    pub certificates: Option<String>,
    /// Whether etcd refuses the certificates in the revocation list.
    pub checks_revocations: bool,
    /// Hash of the revocation list of which its kubelet was last notified.
    pub revoked: Option<String>,
    /// The annotation [`names::AFTER_WITHDRAWAL`].
    pub withdrawal_stamp: Option<jiff::Timestamp>,
    /// Whether etcd compares its data with the other members' when it starts.
    pub checked: bool,
    /// Whether etcd gives free space of its database back when it starts.
    pub defragments: bool,
    /// The quota of its database in bytes.
    pub quota: Option<u64>,
    /// The limits of its etcd container. The spec may differ: a LimitRange sets limits, and an edit takes time.
    pub limits: PodLimits,
    /// etcd's `--max-request-bytes`, if it has that flag.
    pub largest_request_bytes: Option<u64>,
    /// The CAs and the token key that etcd has loaded ([`names::LOADED_FILES`]), if that annotation can be read.
    pub loaded_files: Option<LoadedFiles>,
    pub peer_ports: PeerPorts,
    /// The peer URLs in etcd's `--initial-cluster`.
    pub initial: BTreeSet<String>,
    /// The etcd version, by the tag of the image.
    pub release: Option<String>,
    /// Whether it has the label by which the client Service selects Pods.
    pub voter_label: bool,
    /// Whether it has the label by which the PodDisruptionBudget selects Pods.
    pub in_budget: bool,
    /// Whether the etcd container is running.
    pub running: bool,
    /// Since when the etcd container has been running.
    pub running_since: Option<jiff::Timestamp>,
    /// Whether the etcd container has ever run.
    pub ran: bool,
    /// How often the kubelet has restarted the etcd container.
    pub restarts: i32,
    /// Tolerations of the Pod: those of the spec, and those that admission has added.
    pub tolerations: Vec<Toleration>,
    /// The scheduler's message, if it finds no node.
    pub unschedulable: Option<String>,
    /// Whether it is still within [`START_TIMEOUT`], so that the lack of a node, a volume or an image is no failure.
    pub may_wait: bool,
    /// Whether Kubernetes ends it for a drain, a shutdown or another Pod.
    pub disrupted: bool,
    /// The kubelet's message, if it has evicted the Pod.
    pub evicted: Option<String>,
    /// Why a container is waiting (`ImagePullBackOff: …`).
    pub waiting: Option<String>,
    /// A message if its node has started none of its containers in time. Only the Pod's events tell why.
    pub stuck: Option<String>,
    /// Whether the etcd container cannot start because its node cannot mount the guard's image.
    pub lacks_guard: bool,
    /// Whether the etcd container has ended within the last six minutes.
    pub ended_recently: bool,
    /// Whether the etcd container ran for less than ten minutes before its last end. `restarts` also counts ends of long ago.
    pub last_run_was_short: bool,
    /// Hash of the backup from which its member starts ([`names::START_FROM`]).
    pub starts_from: Option<String>,
    /// Why the backup to start from could not be brought to the volume.
    pub lacks_backup: Option<String>,
    /// The backup that was brought to the volume.
    pub restored_from: Option<RestoredFrom>,
    /// The guard's termination message, or else the kubelet's report about the container's end.
    pub last_exit: Option<GuardReport>,
    /// Whether the kubelet reports that the etcd container last ended because it ran out of memory.
    pub out_of_memory: bool,
}

impl MemberPod {
    /// Whether all containers have ended for good, so that the kubelet does not restart them.
    pub fn ended(&self) -> bool {
        self.phase == "Succeeded" || self.phase == "Failed"
    }

    /// The kubelet's message, if it cannot pull an image.
    pub(crate) fn lacks_image(&self) -> Option<&str> {
        self.waiting.as_deref().filter(|waiting| is_image_trouble(waiting))
    }

    /// What the Pod waits for, while a node may still come or a pull succeed.
    pub fn awaited(&self) -> Option<String> {
        if !self.may_wait {
            return None;
        }
        let node = self
            .unschedulable
            .as_ref()
            .map(|why| format!("finds no node yet: {}", why.trim_end_matches('.')));
        let image = self.lacks_image().filter(|why| may_be_pulled(why));
        node.or(image.map(|why| format!("waits for its image: {}", why.trim_end_matches('.'))))
    }

    /// Whether the Pod finds no node, and some node lacks the resources that it requests (the scheduler's `NodeResourcesFit`).
    pub(crate) fn finds_no_room(&self) -> bool {
        self.unschedulable.as_deref().is_some_and(|why| why.contains("Insufficient "))
    }

    /// Whether the Pod is being deleted and should be gone by now. A running kubelet ends a Pod within `DELETION_OVERDUE_AFTER`
    /// after the grace period.
    pub fn is_overdue(&self, now: jiff::Timestamp) -> bool {
        self.grace_ends_at.is_some_and(|at| now.duration_since(at) > DELETION_OVERDUE_AFTER)
    }

    /// Whether the running etcd has served. One that has, and is silent now, is busy or lacks its peers: it may still vote.
    pub(crate) fn has_served(&self) -> bool {
        let was_ready =
            |(changed, started): (jiff::Timestamp, _)| changed.duration_since(started) > KUBELET_REPORT_DELAY;
        self.ready || self.ready_changed.zip(self.running_since).is_some_and(was_ready)
    }

    /// Whether etcd has ended and will not be restarted, because the Pod is being deleted.
    pub(crate) fn has_ended_for_good(&self) -> bool {
        self.deleting && !self.running
    }

    /// Whether the kubelet seems to have stopped reporting: its last report says that etcd is ready, but the Pod is
    /// marked as not ready, or is being deleted.
    pub fn has_fallen_silent(&self) -> bool {
        self.kubelet_said_ready && (!self.ready || self.deleting)
    }

    /// How etcd or the guard last ended, if the kubelet has not reported the container ready since. A member that was
    /// healthy again before its kubelet stopped reporting is not down because of an earlier end.
    pub(crate) fn unresolved_exit(&self) -> Option<&GuardReport> {
        if self.ready || self.kubelet_said_ready {
            return None;
        }
        self.last_exit.as_ref()
    }

    /// Why etcd last ended, if it ended by itself and is not ready again.
    pub fn failure(&self) -> Option<Failure> {
        self.unresolved_exit().and_then(|_| self.last_failure())
    }

    /// Why etcd last ended by itself, even if it is ready again.
    pub(crate) fn last_failure(&self) -> Option<Failure> {
        let report = self.last_exit.as_ref()?;
        Failure::of(&Exit {
            exit: report.exit,
            signal: report.signal,
            cause: report.cause.as_deref(),
            sentence: report.message.as_deref(),
            lines: &report.lines,
            out_of_memory: self.out_of_memory,
        })
    }

    /// etcd's last failure, if it proves that the member can never start on its data again.
    pub(crate) fn fatal_failure(&self) -> Option<Failure> {
        self.failure().filter(|failure| matches!(failure.remedy(), Remedy::Wipe | Remedy::Replace))
    }

    /// Whether etcd has opened the member's data and then ended by itself. Before it opens them, it checks its flags,
    /// and refuses data of a newer minor version without changing them.
    pub(crate) fn has_opened_data(&self) -> bool {
        let ended = self.unresolved_exit().is_some_and(|report| report.cause.is_none());
        ended && !matches!(self.failure(), Some(Failure::BadFlags | Failure::VersionRefused))
    }

    /// The guard's refusal to start etcd on this volume, if it is the latest end.
    pub fn refusal(&self) -> Option<&GuardReport> {
        self.unresolved_exit().filter(|report| report.cause.is_some())
    }
}

/// Whether the reason of a waiting container is about its image.
pub(crate) fn is_image_trouble(waiting: &str) -> bool {
    may_be_pulled(waiting)
        || ["InvalidImageName", "ErrImageNeverPull"].iter().any(|reason| waiting.starts_with(reason))
}

/// Whether the kubelet's next attempt to pull the image may succeed.
pub(crate) fn may_be_pulled(waiting: &str) -> bool {
    ["ErrImagePull", "ImagePullBackOff", "ImageInspectError", "RegistryUnavailable"]
        .iter()
        .any(|reason| waiting.starts_with(reason))
}

/// When the wait for a node has begun, or with a node that for volumes and images.
pub(crate) fn waits_since(pod: &Pod) -> Option<jiff::Timestamp> {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let scheduled =
        conditions.find(|one| one.type_ == "PodScheduled").and_then(|one| one.last_transition_time.clone());
    scheduled.or_else(|| pod.creation_timestamp()).map(|at| at.0)
}

/// Whether a Pod that has waited since then is still within [`START_TIMEOUT`].
pub(crate) fn may_wait(since: Option<jiff::Timestamp>, now: jiff::Timestamp) -> bool {
    since.is_some_and(|since| now.duration_since(since) <= START_TIMEOUT)
}

/// Marks the Pods whose UIDs are listed in the restart annotation of any Pod.
pub fn spread_restart_requests(pods: &mut BTreeMap<String, MemberPod>, objects: &[Pod]) {
    let requests = objects.iter().filter_map(|pod| pod.annotations().get(names::RESTART));
    let uids: BTreeSet<&str> = requests.flat_map(|uids| uids.split(' ')).collect();
    for pod in pods.values_mut() {
        pod.restart_requested |= uids.contains(pod.uid.as_str());
    }
}
