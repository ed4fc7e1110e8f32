//! `spec.handover` and `status.handover`: a running etcd comes under Quorate, or leaves it.

#![expect(
    unreachable_pub,
    reason = "kube's KubeSchema derive repeats each struct, as pub, inside a function"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretRef;
use crate::rules;

/// A running etcd that this cluster's members join, or to which they leave the data. Its members are the guests: the operator never
/// changes or stops them. kubectl quorate adopt prints these fields.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = rules::handover_has_endpoints())]
pub struct HandoverSpec {
    /// Try (members join, but so few that the guests alone keep quorum), Take (all members join, and each guest is removed
    /// after you have stopped it) or Give (the members leave, once the guests are complete). An edit takes effect at once.
    pub goal: Goal,
    /// etcd's cluster ID in hexadecimal digits. No member joins another cluster.
    #[serde(rename = "clusterID")]
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(validation = rules::is_hexadecimal("handover.clusterID"))]
    pub cluster_id: String,
    /// Client URLs at which the operator finds the guests at first, such as http://etcd.db.svc:2379. Required unless goal is
    /// Give.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 9))]
    #[schemars(inner(length(max = 300)))]
    #[x_kube(validation = rules::are_urls("handover.endpoints"))]
    pub endpoints: Vec<String>,
    /// Peer URLs of the guests, in which * stands for one DNS label, such as http://*.etcd-headless.db.svc.cluster.local:2380.
    /// Any other foreign member is an UnknownMember.
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "minItems" = 1, "maxItems" = 16))]
    #[schemars(inner(length(max = 300)))]
    #[x_kube(validation = rules::are_urls("handover.peers"))]
    pub peers: Vec<String>,
    /// Number of guests when they are complete, from 1 to 9. With Give no member leaves before so many are healthy.
    #[schemars(range(min = 1, max = 9), extend("format" = "int32"))]
    pub voters: u8,
    /// Secret in this namespace with the username and password of the guests' root. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_secret_ref: Option<SecretRef>,
    /// Secret in this namespace with ca.crt, tls.crt and tls.key for the guests' client port. Default: the operator's own
    /// certificate.
    #[serde(default, rename = "tlsSecretRef", skip_serializing_if = "Option::is_none")]
    pub tls_secret_ref: Option<SecretRef>,
    /// Whether the guests run with --peer-auto-tls. Members then connect to them without verification. Default: false.
    #[serde(default, rename = "autoTLS", skip_serializing_if = "std::ops::Not::not")]
    pub auto_tls: bool,
}

/// Which side keeps the cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Members join, but the guests alone keep quorum.
    Try,
    /// The members keep it.
    Take,
    /// The guests keep it.
    Give,
}

/// The other side of a handover. Absent while etcd's member list has no guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct HandoverStatus {
    /// The guests in etcd's member list.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub guests: Vec<GuestStatus>,
    /// ID of the guest that you should stop now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop: Option<String>,
    /// ID of the member whose removal the operator has decided last. Any other that disappears was removed by another client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaving: Option<String>,
    /// The learner whose data differed after it replayed the guests' log. It is replaced when they have discarded that log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<ReplayStatus>,
}

/// State of a guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct GuestStatus {
    /// Its name in etcd, or the host of its peer URL.
    pub name: String,
    /// etcd's member ID in hexadecimal digits.
    #[serde(rename = "memberID")]
    pub member_id: String,
    /// URL at which the operator asks it. Absent until it has started.
    #[serde(default, rename = "clientURL", skip_serializing_if = "Option::is_none")]
    pub client_url: Option<String>,
    /// leader, follower, learner or unknown.
    #[serde(default)]
    pub role: String,
    /// Whether it has answered a linearizable read.
    #[serde(default)]
    pub healthy: bool,
    /// etcd version that it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// A learner whose data differ from the guests'.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct ReplayStatus {
    /// Its member ID.
    #[serde(rename = "memberID")]
    pub member_id: String,
    /// Raft index at which that was found.
    pub raft_index: i64,
}
