//! `EtcdCluster`: one etcd cluster with its members' volumes, certificates and Services.
//!
//! The doc comments on fields become the descriptions that users read with `kubectl explain`.

#![expect(
    unreachable_pub,
    reason = "kube's KubeSchema derive repeats each struct, as pub, inside a function"
)]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, LocalObjectReference, ResourceRequirements, Toleration,
    TopologySpreadConstraint, Volume, VolumeMount,
};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::AccessSpec;
use crate::backup::{RestoredFrom, StartFrom};
use crate::consistency::{Dispute, RemovalCheck};
use crate::crd::{
    MOST_ENTRIES, bound_names, bound_resources, bound_values, change, drop_descriptions, take_bytes,
};
use crate::handover::{HandoverSpec, HandoverStatus};
use crate::pod::PodMetadata;
use crate::reference::SecretRef;
use crate::repair::RepairsStatus;
use crate::restore::RestoreRecord;
use crate::window::MaintenanceWindow;
use crate::{crd, rules};

/// Settings of the etcd cluster. Every field has a default: an empty spec gives three members with TLS, volumes of 8Gi
/// and a PodDisruptionBudget.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdCluster",
    plural = "etcdclusters",
    shortname = "ec",
    category = "etcd",
    namespaced,
    doc = "An etcd cluster: its members, their volumes, certificates and Services. An empty spec gives three members with TLS, volumes of 8Gi and a PodDisruptionBudget.",
    status = "EtcdClusterStatus",
    derive = "PartialEq",
    annotation("kustomize.toolkit.fluxcd.io/substitute", "disabled"),
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the cluster serves reads and writes with quorum"
    ),
    printcolumn(
        name = "Members",
        type_ = "string",
        json_path = ".status.ready",
        description = "Healthy members and the wanted number"
    ),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.leader",
        description = "Name of the leader"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version.running",
        description = "etcd version that the members run"
    ),
    printcolumn(
        name = "DB",
        type_ = "string",
        json_path = ".status.db",
        description = "Size of the largest database of a member, and the quota"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.reason",
        description = "Healthy, or the reason why not, which kubectl quorate explain describes"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since the EtcdCluster was created"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.summary",
        priority = 1,
        description = "State of the cluster in one sentence"
    ),
    printcolumn(
        name = "Revision",
        type_ = "integer",
        json_path = ".status.revision",
        priority = 1,
        description = "Revision of the database, as last written to the status"
    ),
    printcolumn(
        name = "Alarms",
        type_ = "string",
        json_path = ".status.alarms",
        priority = 1,
        description = "Alarms that etcd has raised"
    ),
    printcolumn(
        name = "Updated",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="UpToDate")].status"#,
        priority = 1,
        description = "Whether all members run the observed spec"
    ),
    printcolumn(
        name = "Paused",
        type_ = "boolean",
        json_path = ".spec.paused",
        priority = 1,
        description = "Whether spec.paused keeps the operator from changing the cluster"
    ),
    printcolumn(
        name = "Cluster ID",
        type_ = "string",
        json_path = ".status.clusterID",
        priority = 1,
        description = "etcd's cluster ID"
    ),
    validation = rules::name_leaves_room_for_children(),
    validation = rules::name_is_not_anothers_service(),
    validation = rules::version_skips_no_minor(),
    validation = rules::version_waits_for_members(),
    validation = rules::version_goes_down_by_one(),
    validation = rules::tls_waits_for_the_operator(),
    validation = rules::handover_stays_with_guests()
)]
#[x_kube(validation = rules::handover_needs_three())]
#[x_kube(validation = rules::handover_keeps_running())]
#[x_kube(validation = rules::auto_tls_needs_plain_peers())]
#[x_kube(validation = rules::tokens_are_set_once())]
#[x_kube(validation = rules::quota_fits_the_volume())]
#[x_kube(validation = rules::quota_grows_upwards())]
#[x_kube(validation = rules::auth_needs_certificates())]
#[x_kube(validation = rules::names_are_of_the_operator())]
#[x_kube(validation = rules::advertise_fits_the_certificates())]
#[x_kube(validation = rules::version_stays_while_hibernated())]
#[serde(rename_all = "camelCase")]
pub struct EtcdClusterSpec {
    /// The backup from which the cluster starts, with all keys, users and leases. Default: none, and the cluster starts empty. Without givesUp, only the bootstrap reads it. With givesUp, an edit replaces all data of a hibernated cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_from: Option<StartFrom>,
    /// Number of voting members: 1, 3, 5 or 7, of which 0, 1, 2 or 3 may fail without an outage. Default: 3. An edit
    /// takes effect at once. New members join as learners, copy the data and then vote, two at a time, so that the
    /// number of voters is never even for long. Members leave in pairs, those that are down first and the leader last.
    /// The operator makes no change that could cost quorum.
    #[serde(default = "default_replicas")]
    #[x_kube(validation = rules::replicas_are_not_none())]
    #[x_kube(validation = rules::replicas_are_odd())]
    pub replicas: i32,
    /// etcd version: a minor version such as "3.6", which means its newest patch that the operator knows, or a patch
    /// such as "3.6.16". Default: "3.6". The patch chosen for a minor version is kept in status.version.resolved; an
    /// upgrade of the operator never changes it. An edit may go up or down by one minor version. It restarts the members
    /// one at a time; before they go down, etcd stores their data in the older format.
    #[serde(default = "default_version")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::version_is_known())]
    #[x_kube(validation = rules::version_is_not_dangerous())]
    pub version: String,
    /// Image of etcd. Default: the image that is set for the installation. An edit restarts the members one
    /// at a time, but pullPolicy and pullSecrets apply to new Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageSpec>,
    /// The members' volumes. Each member has one volume, with the same name as the member.
    #[serde(default)]
    pub storage: StorageSpec,
    /// Maximum size of the database, as a whole number with Ki, Mi, Gi or Ti, or as a number of bytes. At this size
    /// etcd raises the alarm NOSPACE and refuses writes. It must be at least 16Mi and smaller than storage.size; a
    /// quarter of storage.size leaves enough room for etcd's log and a copy of the database. etcd recommends at most 8Gi.
    /// Default: 2Gi. An edit restarts the members one at a time; a lower quota waits until the database fits into it.
    #[serde(default = "default_quota", deserialize_with = "super::quantity::size")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::is_size("quotaBackend"))]
    #[x_kube(validation = rules::quota_is_enough())]
    pub quota_backend: String,
    /// Automatic compaction, which removes old revisions so that the database does not grow without end. An edit
    /// restarts the members one at a time.
    #[serde(default)]
    pub compaction: CompactionSpec,
    /// Log level of etcd: Debug, Info, Warn or Error. Default: Info. An edit restarts the members one at a time.
    #[serde(default)]
    pub log_level: LogLevel,
    /// CPU and memory of the etcd container, as in a Pod. etcd maps the whole database into memory, so give it more
    /// memory than quotaBackend. Default: requests of 100m CPU and 256Mi memory, no limits. An edit takes
    /// effect while the members run, where Kubernetes can do that; otherwise they restart one at a time.
    #[serde(default = "default_resources")]
    #[x_kube(validation = rules::resource_is_a_quantity("cpu"))]
    #[x_kube(validation = rules::request_fits_limit("cpu"))]
    #[x_kube(validation = rules::resource_is_a_quantity("memory"))]
    #[x_kube(validation = rules::request_fits_limit("memory"))]
    #[x_kube(validation = rules::resource_is_a_quantity("ephemeral-storage"))]
    #[x_kube(validation = rules::request_fits_limit("ephemeral-storage"))]
    pub resources: ResourceRequirements,
    /// Rules for the nodes on which members run. An edit applies to new Pods. With disruption.surge, members whose node no
    /// longer fits are replaced.
    #[serde(default)]
    pub placement: PlacementSpec,
    /// Additional settings of the members' Pods. An edit restarts the members one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplateSpec>,
    /// Time without progress after which the condition Stalled becomes True with the reason ProgressDeadlineExceeded,
    /// as a duration of at least 1m, such as 15m or 1h30m. Default: 15m. The operator keeps trying after that. An edit
    /// takes effect at once and restarts nothing.
    #[serde(default = "default_progress_deadline")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::deadline_is_a_duration())]
    pub progress_deadline: String,
    /// Additional command-line flags of etcd: names without the leading dashes, and their values, such as
    /// heartbeat-interval: "200". Flags that the operator sets itself are refused, with the field to use instead. etcd
    /// does not start with a flag that its version does not know. Default: none. An edit restarts the members one at a
    /// time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[x_kube(validation = rules::flags_are_names())]
    #[x_kube(validation = rules::flags_are_not_owned())]
    pub extra_args: BTreeMap<String, String>,
    /// Automatic replacement of members that are down or have bad data. Each repair is an EtcdMemberReplacement with
    /// the label quorate.dev/created-by: repair. It starts only if the other healthy voters have quorum and no other
    /// replacement runs. An edit takes effect at once.
    #[serde(default)]
    pub repair: RepairSpec,
    /// How members are taken out of service: by the operator, by kubectl drain or by an upgrade of the nodes.
    #[serde(default)]
    pub disruption: DisruptionSpec,
    /// Work on the database that the operator does by itself. An edit takes effect at once.
    #[serde(default)]
    pub maintenance: MaintenanceSpec,
    /// Encryption and authentication of connections.
    #[serde(default)]
    pub tls: TlsSpec,
    /// Access control by etcd's users and roles.
    #[serde(default)]
    pub auth: AuthSpec,
    /// How clients outside the Kubernetes cluster reach the members. An edit takes effect at once and restarts nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessSpec>,
    /// A running etcd that the members join, or to which they leave the data. Default: none. While it is set no member can be
    /// evicted, and while there are guests none is restarted or replaced. A deleted EtcdCluster acts as with goal Give first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handover: Option<HandoverSpec>,
    /// Whether the members run: Running, or Hibernated (all of them stop, the leader last; volumes, certificates and
    /// Services are kept). Default: Running. An edit takes effect at once; a cluster first finishes what its members are
    /// doing.
    #[serde(default)]
    pub state: ClusterState,
    /// Whether the operator leaves this cluster unchanged: while it is true, no Pod, volume or certificate is created,
    /// renewed or deleted. The members keep running, and the status is still updated. Default: false. An edit takes
    /// effect at once.
    #[serde(default)]
    pub paused: bool,

    /// Whether Kubernetes refuses to delete this EtcdCluster, by the ValidatingAdmissionPolicy that is installed with the CRDs. It
    /// does not protect the volumes from a deletion of the namespace. Default: false. An edit takes effect at once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,
}

/// Image of etcd.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct ImageSpec {
    /// Image repository without a tag. Default: the repository that is set for the installation, else
    /// gcr.io/etcd-development/etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    #[x_kube(validation = rules::repository_has_no_tag())]
    pub repository: Option<String>,
    /// Text before the version number in the image's tag, such as "" if the tag is 3.6.16. Default: the text that is
    /// set for the installation, else v.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::tag_can_begin_so())]
    #[schemars(length(max = 64))]
    pub tag_prefix: Option<String>,
    /// Digest (sha256:…) that is pulled instead of a tag. The image must have the etcd version of spec.version, because
    /// the operator chooses etcd's flags by that. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = rules::digest_is_sha256())]
    pub digest: Option<String>,
    /// When the kubelet pulls the image. (`kubectl explain` shows the comment on the type instead.)
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_policy: Option<PullPolicy>,
    /// Secrets in this namespace with credentials for the image registry. Default: those that are set for the
    /// installation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"], "maxItems" = 16))]
    pub pull_secrets: Vec<LocalObjectReference>,
}

/// When the kubelet pulls the image: IfNotPresent (if the node does not have it), Always (at every start) or Never.
/// Default: IfNotPresent.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullPolicy {
    /// If the node does not have it.
    IfNotPresent,
    /// At every start.
    Always,
    /// Never.
    Never,
}

/// The members' volumes.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StorageSpec {
    /// Size of each new volume, as a whole number with Ki, Mi, Gi or Ti, or as a number of bytes. It must be larger
    /// than quotaBackend, because etcd's log and snapshots need space too. Default: 8Gi. Existing volumes are expanded
    /// to a larger size if their storage class allows it; if not, the condition Stalled has the reason
    /// VolumeCannotGrow. Volumes never shrink: a smaller size applies to new volumes only.
    #[serde(default = "default_storage_size", deserialize_with = "super::quantity::size")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::is_size("storage.size"))]
    pub size: String,
    /// Storage class of the volumes. Default: the default class of the Kubernetes cluster. The empty string "" means no
    /// class, as in a PersistentVolumeClaim: members then use PersistentVolumes without a class, which you have to
    /// create. After an edit the members are replaced one at a time by ones with new volumes, while all are healthy. If
    /// the field is removed, the volumes stay as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// What happens to the volumes when the EtcdCluster is deleted, and to a member's volume when the member leaves
    /// because replicas was lowered: Retain keeps them with their data, Delete deletes them. Default: Retain. An edit
    /// takes effect at once, for all volumes.
    #[serde(default)]
    pub on_delete: OnDelete,
    /// Access mode of the volumes: ReadWriteOnce (one node at a time) or ReadWriteOncePod (one Pod at a time; needs a
    /// CSI driver). Default: ReadWriteOnce. After an edit the members are replaced, as after one of storageClassName.
    #[serde(default)]
    pub access_mode: AccessMode,

    /// What a new EtcdCluster does if volumes with the data of an earlier one of this name exist: Ask (no member starts until
    /// this field is set), Adopt (it continues with their data; without such volumes it starts as usual) or Ignore (they are kept
    /// unused, and it starts empty or from startFrom). Default: Ask. Only the bootstrap reads it.
    #[serde(default, skip_serializing_if = "ExistingVolumes::is_default")]
    pub existing_volumes: ExistingVolumes,

    /// Additional labels and annotations of the members' PersistentVolumeClaims. An edit takes effect at once; an entry that is
    /// removed stays on the claims that were created with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<VolumeMetadata>,
}

/// What a new EtcdCluster does with the volumes of an earlier one.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ExistingVolumes {
    /// No member starts until the user has chosen.
    #[default]
    Ask,
    /// It goes on with their data.
    Adopt,
    /// They are kept unused.
    Ignore,
}

impl ExistingVolumes {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Additional labels and annotations of PersistentVolumeClaims.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
pub struct VolumeMetadata {
    /// Additional labels of the claims. Names that begin with quorate.dev/ or app.kubernetes.io/ are refused. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = rules::volume_keys_are_free("labels"))]
    pub labels: BTreeMap<String, String>,

    /// Additional annotations of the claims. Names that begin with quorate.dev/ or app.kubernetes.io/ are refused. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = rules::volume_keys_are_free("annotations"))]
    pub annotations: BTreeMap<String, String>,
}

/// What happens to the volumes when the EtcdCluster is deleted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum OnDelete {
    /// Keep the volumes with their data.
    #[default]
    Retain,
    /// Delete the volumes.
    Delete,
}

/// Access mode of a member's volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum AccessMode {
    /// One node at a time.
    #[default]
    ReadWriteOnce,
    /// One Pod at a time; needs a CSI driver.
    ReadWriteOncePod,
}

/// Automatic compaction of old revisions.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[x_kube(validation = rules::retention_is_a_duration())]
#[x_kube(validation = rules::retention_is_a_number())]
#[serde(rename_all = "camelCase")]
pub struct CompactionSpec {
    /// Unit of retention: Periodic (time), Revision (number of revisions) or Disabled (no automatic compaction: compact
    /// the database yourself before it reaches its quota). Default: Periodic.
    #[serde(default)]
    pub mode: CompactionMode,
    /// History that is kept: a duration such as 1h in mode Periodic, a number of revisions such as 10000 in mode
    /// Revision. A watch that was interrupted for longer must start again with a new read. Default: 1h.
    #[serde(default = "default_retention")]
    #[schemars(length(max = 16))]
    pub retention: String,
}

/// Unit of `compaction.retention`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum CompactionMode {
    /// Time.
    #[default]
    Periodic,
    /// Revisions.
    Revision,
    /// No automatic compaction.
    Disabled,
}

/// etcd's log level.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum LogLevel {
    /// All messages.
    Debug,
    /// Informational messages, warnings and errors.
    #[default]
    Info,
    /// Warnings and errors.
    Warn,
    /// Errors only.
    Error,
}

/// Rules for the nodes on which members run.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[x_kube(validation = rules::min_zones_are_required())]
#[serde(rename_all = "camelCase")]
pub struct PlacementSpec {
    /// Whether members run on different nodes and in different zones: Preferred (if possible), Required (never two
    /// members on one node; a member waits for a free node) or None (the scheduler decides). Default: Preferred.
    #[serde(default)]
    pub spread: Spread,
    /// Whether a new member may run in a zone that already has more members than another zone: Preferred (only if the other zones have no capacity) or Required (never; the member waits). With Required and three zones no zone has a
    /// quorum. A member that already has a volume runs where the volume is. Default: Preferred.
    #[serde(default)]
    pub zones: Zones,
    /// With zones Required: while fewer zones than this have a node, no zone gets a second member. The others stay Pending, so
    /// that an autoscaler adds nodes. From 2 to 7. Default: only the zones that have nodes count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 7))]
    pub min_zones: Option<i32>,
    /// Labels that the members' nodes must have. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,
    /// Taints of nodes that members tolerate, as in a Pod. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 32))]
    pub tolerations: Vec<Toleration>,
    /// Your own affinity, as in a Pod (kubectl explain pod.spec.affinity). It applies together with spread and zones.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Your own rules for an even distribution, as in a Pod (kubectl explain pod.spec.topologySpreadConstraints). They
    /// apply together with spread and zones. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 16))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
}

/// Whether members run on different nodes and in different zones.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Spread {
    /// If possible.
    #[default]
    Preferred,
    /// Two members never share a node.
    Required,
    /// The scheduler decides.
    None,
}

/// Whether members are spread evenly over the zones.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Zones {
    /// If possible.
    #[default]
    Preferred,
    /// Always: the zones differ by one member at most.
    Required,
}

/// Additional settings of the members' Pods.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplateSpec {
    /// Additional labels and annotations of the members' Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<PodMetadata>,
    /// Priority class of the members' Pods. Default: the default class of the Kubernetes cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub priority_class_name: Option<String>,
    /// Seconds that a member has to hand over leadership, write its data to disk and stop, from 30 to 3600. Default:
    /// 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::grace_is_enough())]
    pub termination_grace_period_seconds: Option<i64>,
    /// User ID and group ID of the etcd process, and group of the volume's files. Default: the ID that is set for the
    /// installation, else 65532.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::user_is_not_root())]
    pub run_as_user: Option<i64>,

    /// Service account of the members' Pods. Its token is not mounted; a sidecar that needs one gets it from a projected volume.
    /// Default: the namespace's default one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Additional environment variables of the etcd container, as in a Pod (kubectl explain pod.spec.containers.env). Names that
    /// begin with QUORATE_ or ETCD_ are refused; etcd's flags belong into extraArgs. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 32))]
    #[x_kube(validation = rules::variables_are_free())]
    pub env: Vec<EnvVar>,

    /// Additional containers, as in a Pod (kubectl explain pod.spec.containers). A member serves clients only while all of them
    /// are ready. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 8))]
    #[x_kube(validation = rules::names_are_not_taken("sidecars", &["etcd", "guard", "restore"]))]
    pub sidecars: Vec<Container>,

    /// Additional volumes, as in a Pod (kubectl explain pod.spec.volumes). Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 16))]
    #[x_kube(validation = rules::names_are_not_taken("volumes", &["data", "tls", "root-tls", "guard", "guard-image"]))]
    pub volumes: Vec<Volume>,

    /// Where the etcd container mounts these volumes, as in a Pod (kubectl explain pod.spec.containers.volumeMounts). Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 16))]
    pub volume_mounts: Vec<VolumeMount>,
}

/// Encryption and authentication of connections.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[x_kube(validation = rules::secrets_are_named())]
#[x_kube(validation = rules::secrets_are_used())]
#[x_kube(validation = rules::tls_mode_stays())]
#[serde(rename_all = "camelCase")]
pub struct TlsSpec {
    /// Where the certificates come from: OperatorManaged (the operator creates them, with certificate authorities for
    /// this cluster only; clients use the Secret <name>-client), Secrets (you create them, in the Secrets named by
    /// tls.secrets, which the operator mounts and checks but never writes) or Disabled (no certificates and no
    /// encryption: every client that reaches the Pods can read and write everything). Default: OperatorManaged. Only
    /// Disabled can be changed, while plain has Clients and Peers.
    #[serde(default)]
    pub mode: TlsMode,
    /// Who may also connect without TLS: Clients (at the same port) and Peers (at port 2382). Such a peer can read and change all
    /// data, and so can such a client unless auth is on. Default: none. An edit restarts the members one at a time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 2))]
    pub plain: Vec<Plain>,
    /// Lifetimes of the operator's certificates in mode OperatorManaged, as durations such as 720h. Members use renewed
    /// certificates without a restart. An edit of renewBefore takes effect at once, one of a lifetime when the next
    /// certificate is created. A Kubernetes node may
    /// need two minutes to deliver a renewed certificate to its Pods, so lifetimes of a few minutes are for tests only.
    #[serde(default)]
    pub rotation: RotationSpec,
    /// Names of Secrets in this namespace with your certificates, for mode Secrets. Each has the keys tls.crt, tls.key
    /// and ca.crt, like those of cert-manager. Members use a changed certificate without a restart, but read ca.crt
    /// only when they start: before you change a CA, write the old and the new one into ca.crt and restart the
    /// members (kubectl quorate restart). An edit of the names server or peer restarts the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<TlsSecrets>,
}

/// Who may connect without TLS.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plain {
    /// Applications.
    Clients,
    /// Other members.
    Peers,
}

/// Where the certificates come from.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum TlsMode {
    /// The operator creates them, with certificate authorities for this cluster only.
    #[default]
    OperatorManaged,
    /// The user creates them, in the Secrets that the spec names.
    Secrets,
    /// No certificates and no encryption: every client that reaches the Pods can read and write everything.
    Disabled,
}

/// Lifetimes of the operator's certificates.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[x_kube(validation = rules::rotation_is_of_durations())]
#[x_kube(validation = rules::rotation_leaves_time())]
#[serde(rename_all = "camelCase")]
pub struct RotationSpec {
    /// How long before its end a certificate is renewed, at least 10s. Applications have the same time to load a
    /// renewed client certificate: the old one and its CA are accepted for at least as long. Default: 720h.
    #[serde(default = "default_renew_before")]
    #[schemars(length(max = 16))]
    pub renew_before: String,
    /// Lifetime of the certificates of members, of the operator and of applications: at least twice renewBefore.
    /// Default: 8760h.
    #[serde(default = "default_leaf_life")]
    #[schemars(length(max = 16))]
    pub leaf_life: String,
    /// Lifetime of the certificate authorities: at least four times renewBefore, and at least leafLife. The CAs
    /// are replaced when three times renewBefore is left, or when the annotation quorate.dev/rotate-authority gets a
    /// new value. All certificates are renewed first; renewBefore later the members are restarted one at a time, so
    /// that they stop trusting the old CAs. Default: 87600h.
    #[serde(default = "default_authority_life")]
    #[schemars(length(max = 16))]
    pub authority_life: String,
}

/// Names of the Secrets with the user's certificates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TlsSecrets {
    /// Secret with the certificate that members show to clients, for server and client authentication, with the names
    /// *.<name>-peers.<namespace>.svc, <name>.<namespace>.svc and localhost. Its ca.crt has the CAs of the
    /// clients' certificates.
    #[schemars(length(min = 1, max = 253))]
    pub server: String,
    /// Secret with the certificate for connections between members, for server and client authentication, with the
    /// names *.<name>-peers.<namespace>.svc and *.<name>-peers.<namespace>.svc.cluster.local (or your cluster's
    /// domain), because members look up the DNS name of a caller. Its ca.crt has the CAs of the members'
    /// certificates. Every client with a certificate of these CAs can become a member, so use them for nothing
    /// else.
    #[schemars(length(min = 1, max = 253))]
    pub peer: String,
    /// Secret with the operator's client certificate. Its ca.crt has the CAs of the members' server
    /// certificates. With auth.enabled the common name must be root.
    #[schemars(length(min = 1, max = 253))]
    pub operator: String,
    /// Secret with a client certificate for applications, which kubectl quorate ctl uses too. Members do not need it.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub client: Option<String>,
}

/// Access control by etcd's users and roles.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct AuthSpec {
    /// Whether etcd's users and roles decide which keys a client may read and write. A client's user is the common name
    /// of its certificate. When this is turned on, the operator creates the user root for itself. If they do not exist,
    /// it also creates the user and the role <name>-client, which may read and write every key, for the certificate in
    /// the Secret <name>-client; it never changes them afterwards. EtcdUsers add further users. When this is
    /// turned off, every client with a certificate can read and write everything again, and users and roles are kept.
    /// Default: false. An edit takes effect at once and restarts nothing.
    #[serde(default)]
    pub enabled: bool,
    /// Signed tokens for clients that log in with a password, so that a login survives the restart of a member. Default: etcd's
    /// simple tokens. An edit restarts the members one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtSpec>,
}

/// Signed tokens.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct JwtSpec {
    /// Secret in this namespace with the private key in PEM, under the key jwt-token.pem. Members read it only when they start.
    pub secret_ref: SecretRef,
    /// Signature algorithm, such as RS256, PS512, ES256 or EdDSA. Default: RS256.
    #[serde(default = "default_sign_method")]
    #[schemars(length(max = 8), regex(pattern = "^((RS|PS|ES|HS)(256|384|512)|EdDSA)$"))]
    pub sign_method: String,
    /// Lifetime of a token, as a duration such as 10m. Default: 10m.
    #[serde(default = "default_token_life")]
    #[schemars(length(max = 16), regex(pattern = "^([1-9][0-9]{0,5}(h|m|s))+$"))]
    pub ttl: String,
}

/// Automatic replacement of members that are down or have bad data.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RepairSpec {
    /// Auto (the operator replaces members) or Manual (it only reports which member it would replace). Default: Auto.
    #[serde(default)]
    pub mode: RepairMode,
    /// How long a member may be down before it is replaced, as a duration of at least 10s. This applies while nothing
    /// is known to be wrong with its data: a member whose data are proven to be lost, damaged or rolled back is
    /// repaired at once. Default: 10m.
    #[serde(default = "default_unhealthy_after")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::is_duration("repair.unhealthyAfter"))]
    pub unhealthy_after: String,
    /// How many members may be replaced within an hour only because they were down, from 0 (none) to 100. Default: 3.
    #[serde(default = "default_max_per_hour")]
    #[schemars(range(min = 0, max = 100))]
    pub max_per_hour: i32,
    /// How long the old data of a replaced member are kept, as a duration of at least 10s: its volume, or the directory
    /// bak-N on the volume if the new member uses the same one, which needs room for three more databases and 256Mi. The
    /// volume's annotation quorate.dev/delete-after has
    /// the time of deletion; remove it to keep the volume permanently. Volumes are deleted only while all members are
    /// healthy and have the same data. Default: 24h. An edit applies to the next replacement.
    #[serde(default = "default_keep_old_data")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::is_duration("repair.keepOldData"))]
    pub keep_old_data: String,
    /// How often all data of all members are compared, as a duration of at least 10s. Above 32Mi each member sends its data to
    /// the operator for that. Default: 1h for each started Gi of data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::is_duration("repair.compareInterval"))]
    pub compare_interval: Option<String>,
}

/// Whether the members run.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ClusterState {
    /// They run.
    #[default]
    Running,
    /// They are stopped, and their volumes are kept.
    Hibernated,
}

/// Work on the database that the operator does by itself.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceSpec {
    /// Whether members are defragmented, one at a time and outside the Service, when much of their database file is free space:
    /// Auto (at most once a day if it is nearly half of the file; sooner if the file nears quotaBackend or has reached it) or
    /// Disabled. Default: Auto.
    #[serde(default)]
    pub defragment: Defragment,
    /// How far the operator may raise the quota when the data need more than four fifths of it: by a half each time, which
    /// restarts the members one at a time, after the volumes have grown to three times the quota. A quota that has grown stays
    /// until quotaBackend is as large. Default: quotaBackend stays as it is.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "super::quantity::optional_size"
    )]
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::is_size("maintenance.growQuotaTo"))]
    pub grow_quota_to: Option<String>,

    /// When work may begin that can wait: defragmentation, moving members that share a node or zone, and with rollOuts the
    /// restarts for an edit. Repairs never wait, nor does a database that nears its quota. Default: at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<MaintenanceWindow>,
}

/// Whether members are defragmented.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Defragment {
    /// When it is worth it.
    #[default]
    Auto,
    /// Never.
    Disabled,
}

/// How members are taken out of service.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionSpec {
    /// false: the PodDisruptionBudget allows evictions while the other members have quorum, and that of the only member
    /// of a cluster of one. A member whose volume is bound to its node waits for that node. true: no
    /// member can be evicted. Instead, a member whose node is cordoned or no longer fits spec.placement is replaced by
    /// a member on another node, which votes before the old one leaves; kubectl drain waits for that. This needs capacity for one more member. Default: false. An edit takes effect at once.
    #[serde(default)]
    pub surge: bool,

    /// Seconds that every member must have been ready before the operator stops the next one, from 0 to 600. Set it to the time in
    /// which a load balancer admits a new target. Default: 0. An edit takes effect at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 600))]
    pub min_ready_seconds: Option<i32>,
}

/// Whether the operator replaces members by itself.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RepairMode {
    /// It replaces members.
    #[default]
    Auto,
    /// It only reports which member it would replace.
    Manual,
}

/// State of the cluster as last seen by the operator, which is the only writer.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct EtcdClusterStatus {
    /// The newest generation of the spec that the operator has seen; -1 before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Healthy members, and the number of voters or spec.replicas, whichever is higher, such as "3/3".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// The state of the cluster in one sentence: its most serious problem, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Healthy, or the reason of that problem, which kubectl quorate explain describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Number of members that exist.
    #[serde(default)]
    pub replicas: i32,
    /// Number of voting members that are healthy.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Label selector of the members' Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// etcd's cluster ID in hexadecimal digits, recorded at the end of the bootstrap. Only a restore or a recovery changes it.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Requested and actual etcd version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<VersionStatus>,
    /// Name of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Raft term of the leader. It rises with every election.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_term: Option<i64>,
    /// Revision of the database. It is written only together with another change, or when it has changed by a tenth;
    /// the current value is in etcd's metrics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Size of the largest member's database and the members' quota, such as "212Mi/2Gi".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub db: Option<String>,
    /// Quota in bytes to which the operator has raised quotaBackend.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grown_quota: Option<i64>,
    /// Quota in bytes that the members have, or had last. They keep it while quotaBackend is too large for their volumes or
    /// too small for their data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_quota: Option<i64>,
    /// Alarms that etcd has raised, such as "NOSPACE main-1".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub alarms: Vec<String>,
    /// Settings of the bootstrap, written before the first Pod exists. Each new attempt changes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapStatus>,
    /// The EtcdRestore that last replaced the cluster's data. Its status says how that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreRecord>,
    /// The backup from which the current cluster ID has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<RestoredFrom>,
    /// Number in the name of the next new member. It only rises. Only a member that is replaced on its own volume
    /// passes on its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_serial: Option<i32>,
    /// The members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"], "maxItems" = 64))]
    pub members: Vec<MemberStatus>,
    /// The repairs of failed members; absent before the first. Replacements of healthy members do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repairs: Option<RepairsStatus>,
    /// The other side of spec.handover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handover: Option<HandoverStatus>,
    /// Port of the members' peer URLs without TLS, while any has one: 2380 as in tls.mode Disabled, or 2382 beside TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "int32"))]
    pub plain_peer_port: Option<u16>,
    /// Services for which the operator may have created an EndpointSlice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub aliases: Vec<String>,
    /// The roll-out of an edited spec, or of a requested restart. Absent while no member waits for its restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roll_out: Option<RollOutStatus>,

    /// The member that is being defragmented.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defragmentation: Option<DefragmentationStatus>,
    /// Present while members have different data. Until it ends no old data and no backup expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dispute: Option<Dispute>,
    /// The comparison of the members' data before a healthy voter leaves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal_check: Option<RemovalCheck>,
    /// Version, image, extraArgs, resources and podTemplate of the last spec with which a member has served, as JSON. New Pods
    /// get them while the current spec has failed in the canary Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_settings: Option<String>,
    /// Whether etcd's access control was Enabled or Disabled when last checked, or Unfinished: on, but the client certificate has no user yet.
    /// Absent if spec.auth was never used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<String>,
    /// IDs of the mirrors whose fences keep applications from writing, as last checked. A follower has one after a switchover; kubectl quorate
    /// mirror unfence lifts one whose mirror is gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub fenced_by: Vec<String>,
    /// The certificate authorities, in tls.mode OperatorManaged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<AuthorityStatus>,
    /// Conditions of the cluster. Present unless the spec is invalid: Ready (it serves with quorum; absent while the cluster is hibernated),
    /// AllMembersHealthy, UpToDate (all members run the observed spec), QuorumSafe (one more member may fail) and, with TLS,
    /// CertificatesValid. Present
    /// only while true: Reconciling (work is in progress), Stalled (you have to act), Paused, Handover (its stage) and ForeignVolumes
    /// (volumes of an earlier EtcdCluster of this name exist).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// Requested and actual etcd version.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
pub struct VersionStatus {
    /// Value of spec.version when resolved was chosen.
    pub requested: String,
    /// etcd version of new Pods. An upgrade of the operator never changes it.
    pub resolved: String,
    /// Value of spec.image.digest for that version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Lower minor version in whose format etcd stores the data, so that the members can go down to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgrade: Option<String>,
    /// etcd version that the members run, or ran last; all of them while they differ, such as "3.6.16, 3.7.3".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,
}

/// A roll-out.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RollOutStatus {
    /// Members that have not been restarted yet.
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 64))]
    pub waiting: Vec<String>,
    /// Hash of the settings that they wait for.
    #[serde(default)]
    pub target: String,
    /// Hash of the Pod template, if it has failed in the canary Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,

    /// Hash of the Pod template, if it has worked in the canary Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<String>,
    /// Raft index at which the roll-out began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_index: Option<i64>,
    /// The backup for which a minor upgrade waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<AwaitedBackup>,
}

/// The defragmentation of one member.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
pub struct DefragmentationStatus {
    /// Name of the member.
    pub member: String,

    /// When it began.
    pub since: String,

    /// UID of the member's Pod, if that is restarted first to end its clients' connections.
    #[serde(default, rename = "restartPodUID", skip_serializing_if = "Option::is_none")]
    pub restart_pod_uid: Option<String>,
}

/// A backup that an EtcdBackupSchedule has to make before a minor upgrade.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
pub struct AwaitedBackup {
    /// Name of the EtcdBackupSchedule.
    pub schedule: String,
    /// The backup must have at least this revision.
    pub revision: i64,
    /// Whether it is made.
    pub done: bool,
}

/// The certificate authorities.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct AuthorityStatus {
    /// When the current CAs expire.
    pub ends: String,
    /// Stage of their replacement: Overlap (all certificates are from the new CAs, and the old ones are still
    /// trusted) or Retiring (members are restarted one at a time, to trust only the new ones). Absent while they are
    /// not being replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,
    /// The newest value of the annotation quorate.dev/rotate-authority that the operator has acted on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handled_request: Option<String>,
}

/// Settings of the bootstrap.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
pub struct BootstrapStatus {
    /// How often the bootstrap has failed and was repeated.
    pub incarnation: i32,
    /// Numbers of the first members: 0 stands for the member <name>-0.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub serials: Vec<i32>,
    /// Token that makes the IDs of this etcd cluster unique.
    pub token: String,
    /// Volumes with data of earlier EtcdClusters of this name, found when this one was created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub beside: Vec<String>,

    /// UID of the earlier EtcdCluster whose volumes this one has adopted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted: Option<String>,
}

/// State of a member.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the member, of its Pod and of its volume.
    pub name: String,
    /// etcd's member ID in hexadecimal digits.
    #[serde(default, rename = "memberID", skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// leader, follower, learner or unknown.
    #[serde(default)]
    pub role: String,
    /// Whether the member is still joining: as a learner it copies the data and does not vote yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joining: bool,
    /// Whether the member may have copied the leader's data, and has not been found equal to the others since. All other
    /// members are witnesses: only they decide whose data are right.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unverified: bool,
    /// Healthy, or the reason why it is not.
    #[serde(default)]
    pub health: String,
    /// Since when the member has not been healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unhealthy_since: Option<String>,
    /// What is wrong with the member, in one sentence, while it is not healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Node of the member's Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// etcd version that the member runs, or ran last if it does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Size of the member's database in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub db_size: Option<i64>,

    /// When the member's last defragmentation ended, with or without success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_defragmentation: Option<String>,
    /// Last known raft term of the member. Together with raftIndex it is a lower limit: a volume with older data counts
    /// as rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_term: Option<i64>,
    /// Last known raft index that the member had applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_index: Option<i64>,
}

/// The CRD.
pub(crate) fn definition() -> CustomResourceDefinition {
    crd::definition::<EtcdCluster>(|root| {
        change(root, &["spec", "resources"], bound_resources);
        change(root, &["spec", "quotaBackend"], take_bytes);
        change(root, &["spec", "maintenance", "growQuotaTo"], take_bytes);
        change(root, &["spec", "storage", "size"], take_bytes);
        change(root, &["spec", "extraArgs"], |arguments| {
            arguments.max_properties = Some(MOST_ENTRIES);
            bound_values(arguments);
        });
        change(root, &["spec", "podTemplate", "metadata", "labels"], bound_values);
        change(root, &["spec", "podTemplate", "metadata", "annotations"], bound_values);
        change(root, &["spec", "storage", "metadata", "labels"], bound_values);
        change(root, &["spec", "storage", "metadata", "annotations"], bound_values);
        for list in ["env", "sidecars", "volumes", "volumeMounts"] {
            change(root, &["spec", "podTemplate", list], drop_descriptions);
            change(root, &["spec", "podTemplate", list], bound_names);
        }
        change(root, &["spec", "placement", "affinity"], drop_descriptions);
        change(root, &["spec", "placement", "topologySpreadConstraints"], drop_descriptions);
    })
}

fn default_sign_method() -> String {
    "RS256".into()
}

fn default_token_life() -> String {
    "10m".into()
}

fn default_replicas() -> i32 {
    3
}
fn default_version() -> String {
    "3.6".into()
}
fn default_quota() -> String {
    "2Gi".into()
}
fn default_storage_size() -> String {
    "8Gi".into()
}
fn default_retention() -> String {
    "1h".into()
}
fn default_progress_deadline() -> String {
    "15m".into()
}
fn default_renew_before() -> String {
    "720h".into()
}
fn default_leaf_life() -> String {
    "8760h".into()
}
fn default_authority_life() -> String {
    "87600h".into()
}
fn default_unhealthy_after() -> String {
    "10m".into()
}
fn default_max_per_hour() -> i32 {
    3
}
fn default_keep_old_data() -> String {
    "24h".into()
}
fn default_resources() -> ResourceRequirements {
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
    let requests = BTreeMap::from([
        ("cpu".to_owned(), Quantity("100m".into())),
        ("memory".to_owned(), Quantity("256Mi".into())),
    ]);
    ResourceRequirements { requests: Some(requests), ..ResourceRequirements::default() }
}

impl EtcdCluster {
    /// The mode by which clients reach every member. After an edit it is Disabled until all members have certificates.
    pub fn served_tls(&self) -> TlsMode {
        let port = self.status.as_ref().and_then(|status| status.plain_peer_port);
        if port == Some(2380) { TlsMode::Disabled } else { self.spec.tls.mode }
    }

    /// etcd's ID of the cluster, once it is on record.
    pub fn cluster_id(&self) -> Option<&str> {
        self.status.as_ref()?.cluster_id.as_deref()
    }
}

impl Default for StorageSpec {
    fn default() -> Self {
        Self {
            size: default_storage_size(),
            storage_class_name: None,
            on_delete: OnDelete::default(),
            access_mode: AccessMode::default(),
            existing_volumes: ExistingVolumes::default(),
            metadata: None,
        }
    }
}

impl Default for RotationSpec {
    fn default() -> Self {
        Self {
            renew_before: default_renew_before(),
            leaf_life: default_leaf_life(),
            authority_life: default_authority_life(),
        }
    }
}

impl Default for RepairSpec {
    fn default() -> Self {
        Self {
            mode: RepairMode::default(),
            unhealthy_after: default_unhealthy_after(),
            max_per_hour: default_max_per_hour(),
            keep_old_data: default_keep_old_data(),
            compare_interval: None,
        }
    }
}

impl Default for CompactionSpec {
    fn default() -> Self {
        Self { mode: CompactionMode::default(), retention: default_retention() }
    }
}
