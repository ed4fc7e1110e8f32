//! The Pods of an EtcdCluster's members: image, placement and template.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, LocalObjectReference, Toleration, TopologySpreadConstraint, Volume,
    VolumeMount,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::pod::PodMetadata;
use crate::rules;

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
    /// Text before the version number in the image's tag, such as "" if the tag is 3.6.18. For a tag with a suffix, write
    /// the whole tag with {version} in it, such as "{version}-0". Default: the text that is set for the installation, else v.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::tag_prefix_is_valid())]
    #[schemars(length(max = 64))]
    pub tag_prefix: Option<String>,
    /// Digest (sha256:…) that is pulled instead of a tag. The image must have the etcd version of spec.version, because
    /// the operator chooses etcd's flags by the version. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = rules::digest_is_sha256())]
    pub digest: Option<String>,
    /// When the kubelet pulls the image. (`kubectl explain` shows the comment on the type instead.)
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_policy: Option<PullPolicy>,
    /// Secrets in this namespace with credentials for the image registry. Default: the pull secrets that are set
    /// for the installation.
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
    /// that an autoscaler adds nodes. From 2 to 7. Default: only zones with nodes are considered.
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
    /// SELinux level of the members and of all Pods that use their volumes or their backups, such as s0:c100,c200. Set it where
    /// each Pod gets categories of its own, as on Bottlerocket. Default: the container runtime or admission chooses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = "^s[0-9]+(:c[0-9]+([,.]c[0-9]+)*)?$"))]
    pub se_linux_level: Option<String>,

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
