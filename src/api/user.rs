//! `EtcdUser`: an application's own access to a cluster.
//!
//! The doc comments on fields become the descriptions that users read with `kubectl explain`.

#![expect(
    unreachable_pub,
    reason = "kube's KubeSchema derive repeats each struct, as pub, inside a function"
)]

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::crd;
use crate::rules::name_fits_a_label;

/// What signed tokens mean for users with a password.
pub const SIGNED_TOKENS: &str = "With spec.auth.jwt, each change of any user ends all logins with a password. Clients that do not log in again, such as jetcd and npm's etcd3, then fail and lose their leases. Give gRPC clients a certificate instead.";

/// The cluster, and what the application may do there.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdUser",
    plural = "etcdusers",
    shortname = "eu",
    category = "etcd",
    namespaced,
    doc = "A user and a role NAMESPACE/NAME in an etcd cluster, and the Secret NAME-etcd with which an application connects as that user.",
    status = "UserStatus",
    derive = "PartialEq",
    annotation("kustomize.toolkit.fluxcd.io/substitute", "disabled"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name", description = "The EtcdCluster"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status", description = "Whether the user and its Secret are as the spec says"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secret", description = "The Secret for the application"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.reason", description = "Healthy, or the reason why not, which kubectl quorate explain describes"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp", description = "Time since the EtcdUser was created"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].message", priority = 1, description = "What was seen, and what to do"),
    validation = name_fits_a_label()
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdUserSpec {
    /// The EtcdCluster. Its spec.access must allow this namespace. After an edit the user is removed from the former cluster.
    pub cluster_ref: UserClusterRef,
    /// The keys that the application may use. Permissions add up, so one may lie within another only if it allows more.
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "minItems" = 1, "maxItems" = 32))]
    pub permissions: Vec<Permission>,
    /// Whether the application logs in with a password, as clients of etcd's HTTP gateway must. Its certificate then has no common
    /// name. Default: false, and the certificate identifies the user.
    #[serde(default)]
    pub password: bool,
}

/// An EtcdCluster in any namespace.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
pub struct UserClusterRef {
    /// Name of the EtcdCluster.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Its namespace. Default: the EtcdUser's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
}

/// A prefix or a single key, and what may be done with it.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[x_kube(validation = has_prefix_or_key())]
pub struct Permission {
    /// All keys that begin with this text. End it with a separator: /shop also covers /shopping. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub prefix: Option<String>,
    /// Exactly this key. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub key: Option<String>,
    /// Read (get and watch) or ReadWrite (also put and delete). Default: ReadWrite.
    #[serde(default)]
    pub access: Access,
}

/// What a permission allows.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Access {
    /// To get and watch.
    Read,
    /// Also to put and delete.
    #[default]
    ReadWrite,
}

/// State of the user. Only the operator writes it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct UserStatus {
    /// The generation that the operator has seen; -1 before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name of the user and of its role in etcd: NAMESPACE/NAME, and a number such as /2 if certificates of that name were revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// ID of the etcd cluster in which the user was last seen. Absent while it has no user there.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Name of the Secret, once it was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// When the certificate in the Secret expires. It is renewed before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<String>,
    /// Bytes in the keys and values that its spec lets it write, without older revisions. It is updated when it has changed by a tenth.
    /// Absent until such a key was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<i64>,
    /// The reason for the current state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The current state in one sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Conditions: Ready (the user and its Secret are as the spec says). Present only while true: Reconciling, and Stalled (the user has
    /// to act).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

impl EtcdUser {
    /// Name of the user and of its role in etcd. The slash keeps it apart from `root`, and from the users of other namespaces.
    pub fn user_name(&self) -> String {
        format!("{}/{}", self.namespace().unwrap_or_default(), self.name_any())
    }

    /// The user's current name in etcd: [`Self::user_name`], followed by a number if certificates of that name were revoked.
    pub fn etcd_name(&self) -> String {
        let own = self.user_name();
        let recorded = self.status.as_ref().and_then(|status| status.user.clone());
        recorded
            .filter(|name| name.strip_prefix(&own).is_some_and(|rest| rest.starts_with('/')))
            .unwrap_or(own)
    }

    /// Name of the Secret for the application.
    pub fn secret_name(&self) -> String {
        format!("{}-etcd", self.name_any())
    }

    /// Namespace and name of the EtcdCluster.
    pub fn cluster(&self) -> (String, String) {
        let UserClusterRef { name, namespace } = self.spec.cluster_ref.clone();
        (namespace.or_else(|| self.namespace()).unwrap_or_default(), name)
    }
}

impl Permission {
    /// The prefix or the key.
    pub fn start(&self) -> &str {
        self.prefix.as_deref().or(self.key.as_deref()).unwrap_or_default()
    }
}

/// The CRD.
pub(crate) fn definition() -> CustomResourceDefinition {
    crd::definition::<EtcdUser>(|_| ())
}

fn has_prefix_or_key() -> Rule {
    Rule::new("has(self.prefix) ? !has(self.key) && self.prefix != '' : has(self.key) && self.key != ''")
        .message("a permission needs either a prefix or a key that is not empty. Use one of them, such as prefix: /shop/.")
}
