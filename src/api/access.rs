//! `spec.access`: how clients reach the members, and which namespaces may have users.

#![expect(
    unreachable_pub,
    reason = "kube's KubeSchema derive repeats each struct, as pub, inside a function"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules;

/// How clients reach the members, and which namespaces may have users. An edit takes effect at once and restarts nothing, except one of advertise or gateway.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct AccessSpec {
    /// Additional DNS names and IP addresses in the certificates that the operator creates for members, such as
    /// etcd.example.org, *.example.org or 192.0.2.7. The names of the Services are always included. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 32))]
    #[schemars(inner(length(max = 253)))]
    #[x_kube(validation = rules::names_are_names())]
    pub names: Vec<String>,
    /// A URL that every member advertises to clients beside its own, such as https://etcd.example.org:2379, for clients outside
    /// Kubernetes that read the member list. The certificates must cover its host. An edit restarts the members one at a time.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 280))]
    #[x_kube(validation = rules::advertise_is_a_url())]
    pub advertise: Option<String>,
    /// Where the HTTP gateway listens. (`kubectl explain` shows the comment on the type instead.)
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
    /// The Service for clients. Default: a Service that is reachable inside the Kubernetes cluster only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ClientServiceSpec>,
    /// Other Services in this namespace that lead to the members, such as those of an adopted etcd. The operator adds an
    /// EndpointSlice to each and changes nothing else; one that does not exist is created. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["service"], "maxItems" = 8))]
    pub aliases: Vec<Alias>,
    /// The namespaces whose EtcdUsers get access, and to which keys. The cluster's own namespace must be listed, too. What is removed here is revoked.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"], "maxItems" = 1000))]
    pub namespaces: Vec<NamespaceAccess>,
    /// Grants access by label selector to namespaces that are not listed in namespaces. The first matching selector applies. Anyone with
    /// permission to label a namespace can give it this access. A change of labels takes effect within a minute. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic", "maxItems" = 8))]
    pub namespace_selectors: Vec<SelectedAccess>,
}

/// Where etcd's HTTP gateway (/v3/, /health, /metrics) listens: SharedPort (on 2379, with gRPC); OwnPort (on 2383, which makes
/// gRPC with TLS much faster); or BothPorts, in which clients of the gateway move from one to the other. An edit restarts the
/// members one at a time. Default: SharedPort.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Gateway {
    /// On the port of gRPC.
    #[default]
    SharedPort,
    /// On that port and on its own.
    BothPorts,
    /// Only on its own port.
    OwnPort,
}

/// The keys that the EtcdUsers of one namespace may use.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct NamespaceAccess {
    /// Name of the namespace.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Prefixes below which its users may read and write. End each with a separator: /shop also covers /shopping. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 32), inner(length(min = 1, max = 256)))]
    pub prefixes: Vec<String>,
    /// Prefixes below which they may only read. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 32), inner(length(min = 1, max = 256)))]
    pub read_only_prefixes: Vec<String>,
    /// Maximum size of the keys and values below prefixes, such as 500Mi. While the namespace stores more, its users may only read. Older
    /// revisions are not counted. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8), regex(pattern = "^[1-9][0-9]{0,5}(Ki|Mi|Gi)$"))]
    pub budget: Option<String>,
    /// Maximum number of EtcdUsers in the namespace. Further users are refused, the newest first. Default: only the cluster's limit of 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub max_users: Option<i32>,
}

/// The keys that the EtcdUsers of each namespace with certain labels may use.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct SelectedAccess {
    /// Labels that the namespace must have.
    #[schemars(extend("minProperties" = 1, "maxProperties" = 8))]
    #[schemars(extend("additionalProperties" = {"type": "string", "maxLength": 63}))]
    #[x_kube(validation = rules::selector_has_labels())]
    pub match_labels: BTreeMap<String, String>,
    /// Prefixes below which its users may read and write. Each must contain {namespace}, the namespace's name, followed by a separator,
    /// such as /tenants/{namespace}/. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 8), inner(length(min = 1, max = 128)))]
    #[x_kube(validation = rules::prefixes_have_the_namespace())]
    pub prefixes: Vec<String>,
    /// Prefixes below which they may only read. These may have {namespace} and a separator, too. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 8), inner(length(min = 1, max = 128)))]
    #[x_kube(validation = rules::namespace_is_separated())]
    pub read_only_prefixes: Vec<String>,
    /// Maximum size of the keys and values below prefixes, such as 500Mi. While the namespace stores more, its users may only read. Older
    /// revisions are not counted. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8), regex(pattern = "^[1-9][0-9]{0,5}(Ki|Mi|Gi)$"))]
    pub budget: Option<String>,
    /// Maximum number of EtcdUsers in the namespace. Further users are refused, the newest first. Default: only the cluster's limit of 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub max_users: Option<i32>,
}

/// Another Service that leads to the members.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Default)]
pub struct Alias {
    /// Name of the Service.
    #[schemars(length(max = 63), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub service: String,
    /// For a headless Service: names of former Pods, such as etcd-0. Each leads to the members, by a Service of its
    /// own, while no guest uses the name.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 9))]
    #[schemars(inner(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")))]
    pub hostnames: Vec<String>,
}

/// The Service for clients.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = rules::class_is_of_a_load_balancer())]
#[x_kube(validation = rules::node_port_needs_nodes())]
#[x_kube(validation = rules::ranges_are_of_a_load_balancer())]
pub struct ClientServiceSpec {
    /// ClusterIP (reachable inside the Kubernetes cluster only), NodePort (also at a port of every node) or
    /// LoadBalancer (also at a load balancer). Default: ClusterIP.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// Class of the load balancer, as spec.loadBalancerClass of a Service. Default: the Kubernetes cluster's default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub class: Option<String>,

    /// Port on every node, for the types NodePort and LoadBalancer. Default: Kubernetes chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,

    /// Address ranges from which the load balancer accepts clients, such as 192.0.2.0/24. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 64))]
    #[schemars(inner(length(max = 64)))]
    #[x_kube(validation = rules::ranges_are_ranges())]
    pub source_ranges: Vec<String>,
    /// Which members Pods prefer. (`kubectl explain` shows the comment on the type instead.)
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic_distribution: Option<TrafficDistribution>,
    /// Annotations of the Service, such as settings for load balancers and external DNS. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = rules::service_annotations_are_free())]
    pub annotations: BTreeMap<String, String>,
}

/// Which members Pods prefer, as spec.trafficDistribution of a Service: PreferClose (those in their zone; from Kubernetes 1.31), or from
/// 1.34 PreferSameZone (the same) and PreferSameNode. Default: all members alike.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficDistribution {
    /// Those in their zone.
    PreferClose,
    /// The same.
    PreferSameZone,
    /// One on their node.
    PreferSameNode,
}

/// Where clients reach the Service.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ServiceType {
    /// Inside the Kubernetes cluster only.
    #[default]
    ClusterIP,
    /// Also at a port of every node.
    NodePort,
    /// Also at a load balancer.
    LoadBalancer,
}
