//! A Pod with the name of a member, as Kubernetes reports it.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{
    Container, ContainerStateTerminated, ContainerStatus, Pod, ResourceRequirements, Toleration,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use quorate_api::backup::RestoredFrom;
use quorate_etcd::MemberId;
use quorate_etcd::failure::{Exit, Failure, Remedy, telling};
use quorate_etcd::flags::{PeerPorts, is_checked, is_defragmented, quota};
use serde::Deserialize;

use crate::manifests::backup_store::words;
use crate::manifests::guard::{IMAGE_FOLDER, IMAGE_VOLUME};
use crate::manifests::pod::DRAIN;
use crate::manifests::restore::CONTAINER;
use crate::names;

/// A new Pod may be reported as unschedulable while its volume is being created. That is reported to the user only
/// after this time.
const SCHEDULING: jiff::SignedDuration = jiff::SignedDuration::from_secs(4);

/// Time in which a Pod gets its volumes and images, and its first container starts. A volume that comes from a dead node takes 6 min.
pub const STARTING: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);

/// Time in which a Pod without data becomes ready.
pub const READY: jiff::SignedDuration = jiff::SignedDuration::from_mins(5);
/// A container that has ended within this time may be in a restart loop: the kubelet waits at most 5 min between
/// restarts.
const RECENTLY: jiff::SignedDuration = jiff::SignedDuration::from_mins(6);

/// Time after the end of its grace period at which a deleted Pod should be gone.
const OVERDUE: jiff::SignedDuration = jiff::SignedDuration::from_secs(30);

/// The kubelet reports the end of a container within this time after the next one's start. Failing probes take longer.
const REPORTED: jiff::SignedDuration = jiff::SignedDuration::from_secs(3);
/// The kubelet's reason for a container that ran out of memory.
const OUT_OF_MEMORY: &str = "OOMKilled";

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
    pub ends_by: Option<jiff::Timestamp>,
    /// When its deletion was requested.
    pub deleted_at: Option<jiff::Timestamp>,
    pub ready: bool,
    /// Since when it has been ready, or not ready.
    pub ready_changed: Option<jiff::Timestamp>,
    /// Whether the kubelet's last report says that the etcd container is ready. If the Pod is not ready all the same,
    /// the kubelet does not report any more: the control plane then changes the Pod's condition, but not the state of
    /// its containers.
    pub last_called_ready: bool,
    /// Hash of the template that the Pod was created from.
    pub template: Option<String>,
    /// Hash of the settings with which its member was started ([`names::SETTINGS`]); `None` if a release of Quorate
    /// without planned restarts created it.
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
    /// Whether etcd has run for [`READY`], and the Pod has not become ready.
    pub is_late: bool,
    /// Whether its guard delays etcd's end until the Pod has left the Services. Those of earlier releases do not.
    pub drains: bool,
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
    /// Whether etcd compares its data with the other members' when it starts.
    pub checked: bool,
    /// Whether etcd gives free space of its database back when it starts.
    pub defragments: bool,
    /// The quota of its database in bytes.
    pub quota: Option<u64>,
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
    /// Tolerations of the Pod: those of the spec, and those that admission has added.
    pub tolerations: Vec<Toleration>,
    /// The scheduler's message, if it finds no node.
    pub unschedulable: Option<String>,
    /// Why a container is waiting (`ImagePullBackOff: …`).
    pub waiting: Option<String>,
    /// A message if its node has started none of its containers in time. Only the Pod's events tell why.
    pub stuck: Option<String>,
    /// Whether the etcd container cannot start because its node cannot mount the guard's image.
    pub lacks_guard: bool,
    /// Whether the etcd container has ended within [`RECENTLY`].
    pub ended_recently: bool,
    /// Hash of the backup from which its member starts ([`names::START_FROM`]).
    pub starts_from: Option<String>,
    /// Why that backup could not be brought to the volume.
    pub lacks_backup: Option<String>,
    /// What was brought there.
    pub restored_from: Option<RestoredFrom>,
    /// The guard's termination message, or else the kubelet's report about the container's end.
    pub last_exit: Option<GuardReport>,
    /// Whether the kubelet reports that the etcd container last ended because it ran out of memory.
    pub out_of_memory: bool,
}

/// The guard's termination message.
#[derive(Clone, Debug, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct GuardReport {
    /// etcd's exit code.
    pub exit: Option<i32>,
    /// The signal that ended etcd.
    pub signal: Option<i32>,
    /// The cause, if the guard has refused to start etcd. It has the name of a [`quorate_api::reason::Reason`].
    pub cause: Option<String>,
    /// The guard's message.
    pub message: Option<String>,
    /// etcd's last fatal or panic lines.
    pub lines: Vec<String>,
    /// Term of the last entry in the log.
    pub term: Option<u64>,
    /// Index of the last entry in the log.
    pub index: Option<u64>,
    /// The member whose log that is.
    #[serde(rename = "memberID")]
    pub member_id: Option<String>,
    /// The stamp on the volume, if the guard has refused it as that of another EtcdCluster.
    pub stamp: Option<Stamp>,
}

/// Whose data a volume has (`src/guard/stamp.rs`).
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Stamp {
    #[serde(rename = "clusterUID")]
    pub cluster_uid: String,
    pub member: String,
    pub incarnation: u32,
    #[serde(rename = "clusterID")]
    pub cluster_id: Option<String>,
    #[serde(rename = "memberID")]
    pub member_id: Option<String>,
}

impl MemberPod {
    pub fn of(pod: &Pod, now: jiff::Timestamp) -> Self {
        let status = pod.status.clone().unwrap_or_default();
        let containers = status.container_statuses.clone().unwrap_or_default();
        let etcd = containers.iter().find(|container| container.name == "etcd");
        let condition = |type_: &str| {
            status.conditions.iter().flatten().find(|condition| condition.type_ == type_).cloned()
        };
        let unschedulable = condition("PodScheduled")
            .filter(|condition| condition.status == "False")
            .filter(|condition| {
                condition.last_transition_time.as_ref().is_some_and(|since| since.0 + SCHEDULING < now)
            })
            .map(|condition| condition.message.unwrap_or_default());
        let scheduled = condition("PodScheduled").and_then(|condition| condition.last_transition_time);
        let mut all = status.init_container_statuses.iter().flatten().chain(&containers);
        let is_stuck = etcd.is_some()
            && scheduled.is_some_and(|since| now.duration_since(since.0) > STARTING)
            && all.all(|container| !is_running(container) && last_end(container).is_none());
        let running_since =
            etcd.and_then(|etcd| Some(etcd.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0));
        Self {
            uid: pod.uid().unwrap_or_default(),
            resource_version: pod.resource_version().unwrap_or_default(),
            generation: pod.metadata.generation.unwrap_or_default(),
            owner_uid: pod
                .owner_references()
                .iter()
                .find(|owner| owner.controller == Some(true))
                .map(|owner| owner.uid.clone()),
            cluster_uid: pod.labels().get(names::CLUSTER_UID).cloned(),
deleted_at: deleted_at(pod),
ready_changed: condition("Ready").and_then(|condition| Some(condition.last_transition_time?.0)),
init_requests: init_requests(pod),
has_sidecars: containers.len() > 1,
awaits_sidecar: etcd.is_some_and(|etcd| etcd.ready) && containers.iter().any(|container| !container.ready),
is_late: condition("Ready").is_some_and(|condition| condition.status != "True") && running_since.is_some_and(|since| now.duration_since(since) > READY),
drains: etcd_of(pod).is_some_and(|etcd| etcd.env.iter().flatten().any(|variable| variable.name == DRAIN)),
phase: status.phase.clone().unwrap_or_default(),
            ip: status.pod_ip.clone(),
            node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
            tolerations: pod.spec.as_ref().and_then(|spec| spec.tolerations.clone()).unwrap_or_default(),
            deleting: pod.metadata.deletion_timestamp.is_some(),
            ends_by: pod.metadata.deletion_timestamp.as_ref().map(|at| at.0),
            ready: condition("Ready").is_some_and(|condition| condition.status == "True"),
            last_called_ready: etcd.is_some_and(|container| container.ready),
            template: pod.annotations().get(names::TEMPLATE).cloned(),
            settings: pod.annotations().get(names::SETTINGS).cloned(),
            resources: pod
                .annotations()
                .get(names::RESOURCES)
                .and_then(|resources| serde_json::from_str(resources).ok()),
            unrecorded: unrecorded(pod),
            requests: etcd_of(pod)
                .and_then(|etcd| etcd.resources.as_ref()?.requests.clone())
                .unwrap_or_default(),
            resizing: ["PodResizePending", "PodResizeInProgress"]
                .into_iter()
                .find_map(condition)
                .map(|condition| condition.message.unwrap_or_default())
                // The kubelet has not seen the change yet.
                .or_else(|| is_behind_its_spec(pod, etcd)?.then(String::new)),
            member_id: member_id(pod),
            holds_old_data: pod.annotations().get(names::HOLD_OLD_DATA).is_some_and(|value| value == "true"),
            restart_requested: pod.annotations().contains_key(names::RESTART),
            image: etcd_of(pod).and_then(|etcd| etcd.image.clone()),
            guard_image: guard_image(pod),
            created: pod.creation_timestamp().map(|at| at.0),
            certificates: pod.annotations().get(names::CERTIFICATES).cloned(),
            checked: is_checked(&command(pod)),
            defragments: is_defragmented(&command(pod)),
            quota: quota(&command(pod)),
            initial: initial_cluster(pod),
peer_ports: PeerPorts::of(&command(pod)),
            release: release(pod),
            voter_label: pod.labels().get(names::ROLE).is_some_and(|role| role == names::VOTER),
            in_budget: pod.labels().contains_key(names::IN_BUDGET),
            running: etcd.is_some_and(is_running),
            running_since,
ran: etcd.is_some_and(|container| {
                is_running(container) || container.restart_count > 0 || last_message(container).is_some()
            }),
            unschedulable,
            waiting: waiting(&status.init_container_statuses.clone().unwrap_or_default())
                .or_else(|| waiting(&containers)),
            stuck: is_stuck.then(|| {
                format!(
                    "no container of the Pod {name} has started in {} minutes: it waits for a volume, a Secret or an image (kubectl describe pod {name})",
                    STARTING.as_mins(),
                    name = pod.name_any()
                )
            }),
            lacks_guard: has_lost_guard(pod) || etcd.is_some_and(|etcd| lacks_guard(pod, etcd)),
            ended_recently: etcd
                .and_then(last_end)
                .is_some_and(|end| end.finished_at.as_ref().is_some_and(|at| now < at.0 + RECENTLY)),
            starts_from: pod.annotations().get(names::START_FROM).cloned(),
            lacks_backup: status.init_container_statuses.iter().flatten().find_map(lacks_backup),
            restored_from: status.init_container_statuses.iter().flatten().find_map(restored_from),
            last_exit: etcd.and_then(last_end).map(GuardReport::of),
            out_of_memory: etcd
                .and_then(last_end)
                .is_some_and(|end| end.reason.as_deref() == Some(OUT_OF_MEMORY)),
        }
    }

    /// Whether all containers have ended for good, so that the kubelet does not restart them.
    pub fn ended(&self) -> bool {
        self.phase == "Succeeded" || self.phase == "Failed"
    }

    /// Whether the Pod finds no node, and some node lacks the resources that it requests (the scheduler's `NodeResourcesFit`).
    pub fn finds_no_room(&self) -> bool {
        self.unschedulable.as_deref().is_some_and(|why| why.contains("Insufficient "))
    }

    /// Whether the Pod is being deleted and should be gone by now. A running kubelet ends a Pod within `OVERDUE`
    /// after the grace period.
    pub fn is_overdue(&self, now: jiff::Timestamp) -> bool {
        self.ends_by.is_some_and(|at| now.duration_since(at) > OVERDUE)
    }

    /// Whether the running etcd has served. One that has, and is silent now, is busy or lacks its peers: it may still vote.
    pub fn has_served(&self) -> bool {
        let was_ready = |(changed, started): (jiff::Timestamp, _)| changed.duration_since(started) > REPORTED;
        self.ready || self.ready_changed.zip(self.running_since).is_some_and(was_ready)
    }

    /// Whether etcd has ended and will not be restarted, because the Pod is being deleted.
    pub fn has_ended_for_good(&self) -> bool {
        self.deleting && !self.running
    }

    /// Whether the kubelet seems to have stopped reporting: its last report says that etcd is ready, but the Pod is
    /// marked as not ready, or is being deleted.
    pub fn has_fallen_silent(&self) -> bool {
        self.last_called_ready && (!self.ready || self.deleting)
    }

    /// How etcd or the guard last ended, if the kubelet has not reported the container ready since. A member that was
    /// healthy again before its kubelet stopped reporting is not down because of an earlier end.
    pub fn standing_exit(&self) -> Option<&GuardReport> {
        self.last_exit.as_ref().filter(|_| !self.ready && !self.last_called_ready)
    }

    /// Why etcd last ended, if it ended by itself and is not ready again.
    pub fn failure(&self) -> Option<Failure> {
        let report = self.standing_exit()?;
        Failure::of(&Exit {
            exit: report.exit,
            signal: report.signal,
            cause: report.cause.as_deref(),
            sentence: report.message.as_deref(),
            lines: &report.lines,
            out_of_memory: self.out_of_memory,
        })
    }

    /// The same, if it proves that the member can never start on its data again.
    pub fn fatal_failure(&self) -> Option<Failure> {
        self.failure().filter(|failure| matches!(failure.remedy(), Remedy::Wipe | Remedy::Replace))
    }

    /// Whether etcd has opened the member's data and then ended by itself. Before it opens them, it checks its flags,
    /// and refuses data of a newer minor version without changing them.
    pub fn has_opened_data(&self) -> bool {
        let ended = self.standing_exit().is_some_and(|report| report.cause.is_none());
        ended && !matches!(self.failure(), Some(Failure::BadFlags | Failure::VersionRefused))
    }

    /// The guard's refusal to start etcd on this volume, if it is the latest end.
    pub fn refusal(&self) -> Option<&GuardReport> {
        self.standing_exit().filter(|report| report.cause.is_some())
    }
}

impl GuardReport {
    /// Reads how a container ended. There is no message if the guard was killed together with etcd, such as when memory
    /// ran out.
    fn of(end: &ContainerStateTerminated) -> Self {
        match end.message.as_deref().filter(|message| !message.is_empty()) {
            Some(message) => Self::parse(message),
            None => Self {
                exit: Some(end.exit_code),
                lines: end.reason.iter().filter(|reason| *reason == OUT_OF_MEMORY).cloned().collect(),
                ..Self::default()
            },
        }
    }

    /// Reads a termination message. If another program has written it, it is kept as lines of text.
    fn parse(message: &str) -> Self {
        let lines = || message.lines().map(str::to_owned).collect();
        serde_json::from_str(message).unwrap_or_else(|_| Self { lines: lines(), ..Self::default() })
    }

    /// How the container ended, as text for users.
    pub fn sentence(&self) -> String {
        if let (Some(_), Some(message)) = (&self.cause, &self.message) {
            return message.clone();
        }
        let how = match (self.signal, self.exit) {
            (Some(signal), _) => format!("etcd ended by signal {signal}"),
            (None, Some(code)) => format!("etcd ended with exit code {code}"),
            (None, None) => "etcd ended".to_owned(),
        };
        match telling(&self.lines) {
            Some(line) => format!("{how}: {line}"),
            None => how,
        }
    }
}

fn member_id(pod: &Pod) -> Option<MemberId> {
    let variable =
        etcd_of(pod)?.env.iter().flatten().find(|variable| variable.name == "QUORATE_MEMBER_ID")?;
    variable.value.as_ref()?.parse().ok()
}

fn etcd_of(pod: &Pod) -> Option<&Container> {
    pod.spec.as_ref()?.containers.iter().find(|container| container.name == "etcd")
}

/// The image that is mounted for the guard, or whose container copies it.
fn guard_image(pod: &Pod) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let copied = spec.init_containers.iter().flatten().find(|container| container.name == "guard");
    let mounted = || {
        spec.volumes
            .iter()
            .flatten()
            .find(|volume| volume.name == IMAGE_VOLUME)?
            .image
            .as_ref()?
            .reference
            .clone()
    };
    copied.and_then(|container| container.image.clone()).or_else(mounted)
}

/// Whether the Pod runs the guard from an image that it does not mount. An apiserver without the feature gate ImageVolume drops such
/// a volume silently (`dropImageVolumes` in pkg/api/pod/util.go).
fn has_lost_guard(pod: &Pod) -> bool {
    command(pod).first().is_some_and(|program| program.starts_with(IMAGE_FOLDER))
        && guard_image(pod).is_none()
}

fn deleted_at(pod: &Pod) -> Option<jiff::Timestamp> {
    let grace =
        jiff::SignedDuration::from_secs(pod.metadata.deletion_grace_period_seconds.unwrap_or_default());
    pod.metadata.deletion_timestamp.as_ref()?.0.checked_sub(grace).ok()
}

/// All of Quorate's init containers request the same.
fn init_requests(pod: &Pod) -> BTreeMap<String, Quantity> {
    let containers = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    let mut own = containers.filter(|container| ["guard", CONTAINER].contains(&container.name.as_str()));
    own.find_map(|container| container.resources.as_ref()?.requests.clone()).unwrap_or_default()
}

/// Marks the Pods whose restart is requested on another one.
pub fn spread_restart_requests(pods: &mut BTreeMap<String, MemberPod>, objects: &[Pod]) {
    let requests = objects.iter().filter_map(|pod| pod.annotations().get(names::RESTART));
    let uids: BTreeSet<&str> = requests.flat_map(|uids| uids.split(' ')).collect();
    for pod in pods.values_mut() {
        pod.restart_requested |= uids.contains(pod.uid.as_str());
    }
}

/// Command line of the etcd container.
fn command(pod: &Pod) -> Vec<String> {
    etcd_of(pod).and_then(|etcd| etcd.command.clone()).unwrap_or_default()
}

/// The etcd version in the image's tag: `3.6.16` for `registry.example/etcd:v3.6.16`; `None` if the image is given by
/// digest.
fn release(pod: &Pod) -> Option<String> {
    let image = etcd_of(pod)?.image.as_deref().filter(|image| !image.contains('@'))?;
    let (_, tag) = image.rsplit_once(':')?;
    // The version is the end of the tag, because the prefix of a tag may contain digits, too.
    let begins = tag
        .rmatch_indices("3.")
        .map(|(at, _)| at)
        .find(|at| tag.split_at(*at).1.matches('.').count() == 2)?;
    Some(tag.split_at(begins).1.to_owned())
}

/// The URLs in `--initial-cluster=a=https://…,b=https://…`.
fn initial_cluster(pod: &Pod) -> BTreeSet<String> {
    command(pod)
        .iter()
        .find_map(|argument| argument.strip_prefix("--initial-cluster="))
        .into_iter()
        .flat_map(|members| members.split(','))
        .filter_map(|member| Some(member.split_once('=')?.1.to_owned()))
        .collect()
}

fn lacks_backup(container: &ContainerStatus) -> Option<String> {
    let end = last_end(container).filter(|end| container.name == CONTAINER && end.exit_code != 0)?;
    Some(words(end.message.as_deref().unwrap_or_default()))
}

fn restored_from(container: &ContainerStatus) -> Option<RestoredFrom> {
    let end = last_end(container).filter(|end| container.name == CONTAINER && end.exit_code == 0)?;
    serde_json::from_str(end.message.as_deref()?).ok()
}

fn unrecorded(pod: &Pod) -> Option<ResourceRequirements> {
    let before: i64 = pod.annotations().get(names::RESIZE_AFTER)?.parse().ok()?;
    let etcd = etcd_of(pod).filter(|_| pod.metadata.generation > Some(before))?;
    Some(etcd.resources.clone().unwrap_or_default())
}

fn is_running(container: &ContainerStatus) -> bool {
    container.state.as_ref().is_some_and(|state| state.running.is_some())
}

fn waiting(containers: &[ContainerStatus]) -> Option<String> {
    containers.iter().find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.clone()?;
        Some(format!("{reason}: {}", waiting.message.clone().unwrap_or_default()))
    })
}

/// Error of a container runtime that cannot mount an image (`k8s.io/cri-api/pkg/errors`).
const NOT_MOUNTED: &str = "ImageVolumeMountFailed";

/// Whether the etcd container does not run because the guard's image cannot be mounted. The runtime may be unable to
/// mount images, or may not allow programs in them to run; or the image does not exist under this name, because a
/// policy rewrites the names of container images only.
fn lacks_guard(pod: &Pod, container: &ContainerStatus) -> bool {
    let volumes = pod
        .spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten())
        .filter(|volume| volume.name == IMAGE_VOLUME);
    let image =
        volumes.filter_map(|volume| Some((&volume.name, volume.image.as_ref()?.reference.as_deref()?)));
    let Some((volume, image)) = image.into_iter().next().filter(|_| !is_running(container)) else {
        return false;
    };
    let mounts = etcd_of(pod).into_iter().flat_map(|etcd| etcd.volume_mounts.iter().flatten());
    let folder =
        mounts.into_iter().find(|mount| mount.name == *volume).map(|mount| mount.mount_path.as_str());
    let is_about_it = |words: &str| {
        [Some(NOT_MOUNTED), Some(image), folder].into_iter().flatten().any(|word| words.contains(word))
    };
    // The message of a container that has run is the program's own, and not the runtime's.
    let never_ran = |end: &&ContainerStateTerminated| {
        end.reason.as_deref().is_some_and(|reason| reason == "StartError" || reason == "ContainerCannotRun")
    };
    let waits = container.state.as_ref().and_then(|state| state.waiting.as_ref()?.message.as_deref());
    let ended = last_end(container).filter(never_ran).and_then(|end| end.message.as_deref());
    waits.is_some_and(is_about_it) || ended.is_some_and(is_about_it)
}

/// The latest end of a container: that of the current state if the container has just ended, otherwise that of the
/// previous one.
fn last_end(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    [&container.state, &container.last_state]
        .into_iter()
        .flatten()
        .find_map(|state| state.terminated.as_ref())
}

fn last_message(container: &ContainerStatus) -> Option<String> {
    last_end(container)?.message.clone()
}

/// Whether the kubelet has not seen the Pod's latest spec. Kubernetes 1.33 resizes Pods, but reports no generation for them.
fn is_behind_its_spec(pod: &Pod, etcd: Option<&ContainerStatus>) -> Option<bool> {
    if let Some(observed) = pod.status.as_ref()?.observed_generation {
        return Some(observed < pod.metadata.generation?);
    }
    let (has, wanted) =
        (etcd?.resources.as_ref()?.requests.as_ref()?, etcd_of(pod)?.resources.as_ref()?.requests.as_ref()?);
    Some(["cpu", "memory"].iter().any(|name| has.get(*name) != wanted.get(*name)))
}
