//! The observed state of Kubernetes and of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ContainerState, Pod, Secret};
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_api::cluster::{Plain, TlsMode};
use quorate_api::mirror::{EtcdMirror, MirrorSite, MirrorState};
use quorate_report::mirror::config::FenceAuth;
use quorate_report::mirror::status::AgentStatus;
use serde_json::Value;

use crate::kind::ObjectKind;
use crate::names;
use crate::observed::member_pod;
use crate::tls::pem;

/// The mirrors that have this EtcdCluster as a site, as a list for users.
pub fn mirrors_using(mirrors: &[EtcdMirror], namespace: &str, cluster: &str) -> String {
    let found = mirrors.iter().filter(|mirror| site_of_cluster(mirror, namespace, cluster).is_some());
    let name =
        |mirror: &EtcdMirror| format!("{}/{}", mirror.namespace().unwrap_or_default(), mirror.name_any());
    found.map(name).collect::<Vec<_>>().join(", ")
}

/// The name of the mirror's site that is this EtcdCluster.
pub fn site_of_cluster<'a>(mirror: &'a EtcdMirror, namespace: &str, cluster: &str) -> Option<&'a str> {
    let own_namespace = mirror.metadata.namespace.as_deref()?;
    let is_cluster = |site: &&MirrorSite| {
        site.cluster_ref.as_ref().is_some_and(|one| {
            one.name == cluster && one.namespace.as_deref().unwrap_or(own_namespace) == namespace
        })
    };
    mirror.spec.sites.iter().find(is_cluster).map(|site| site.name.as_str())
}

/// Everything that the planner needs to know.
#[derive(Clone, Debug)]
pub struct Observed {
    /// EtcdClusters of sites, by the site's name.
    pub clusters: BTreeMap<String, ClusterSeen>,
    /// Secrets of this namespace that the spec names, if they exist.
    pub secrets: BTreeMap<String, Fields>,
    /// Objects with the names that this mirror needs, by kind and name. Some may belong to other applications.
    pub children: BTreeMap<(ObjectKind, String), Value>,
    /// Pods of the agent.
    pub pods: BTreeMap<String, AgentPod>,
    /// The answer of the agent, or the reason why there is none; `None` if no agent runs.
    pub answer: Option<Result<AgentStatus, String>>,
    /// The other EtcdMirrors in the watched namespaces.
    pub others: Vec<Arc<MirrorOutline>>,
    /// The time of the observation.
    pub now: Timestamp,
}

/// Fields of a Secret, whose values are never logged.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Fields(pub BTreeMap<String, Vec<u8>>);

impl std::fmt::Debug for Fields {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

impl Fields {
    /// The fields of `secret`. Its `ca.crt` is passed on to applications, so any private key in that file is removed.
    pub fn of(secret: Secret) -> Self {
        let mut data = secret.data.unwrap_or_default();
        if let Some(ByteString(file)) = data.get_mut("ca.crt") {
            *file = pem::trust_of_agent(file).into_bytes();
        }
        Self(data.into_iter().map(|(key, ByteString(value))| (key, value)).collect())
    }

    /// Whether the field exists and is not empty.
    pub fn has(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|value| !value.is_empty())
    }

    /// The value of a text field.
    pub fn text(&self, key: &str) -> Option<String> {
        self.0.get(key).and_then(|value| String::from_utf8(value.clone()).ok())
    }
}

/// The EtcdCluster of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterSeen {
    /// The EtcdCluster does not exist.
    Missing,
    /// The EtcdCluster is in another namespace, and has not consented.
    NoConsent,
    /// The operator may not read the EtcdCluster. The value is the apiserver's message.
    Forbidden(String),
    /// The EtcdCluster has no cluster ID yet.
    Forming,
    /// The EtcdCluster has been bootstrapped.
    Formed(Cluster),
}

/// An EtcdCluster that has formed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// Namespace of the EtcdCluster.
    pub namespace: String,
    /// Name of the EtcdCluster.
    pub name: String,
    /// Names of the voters.
    pub members: Vec<String>,
    /// Whether connections use TLS.
    pub tls: bool,
    /// Whether the operator issues the cluster's certificates.
    pub has_operators_ca: bool,
    /// What the cluster permits a fence to do with its auth.
    pub fence_auth: FenceAuth,
    /// Why the mirror's own certificate for this cluster could not be checked or issued.
    pub certificate_failure: Option<String>,
    /// Name of the applications' client Secret, and its fields if it exists; `None` if the EtcdCluster names no such
    /// Secret.
    pub client: Option<(String, Option<Fields>)>,
}

impl Cluster {
    /// Reads everything but the Secret from an EtcdCluster; `None` if it has not formed yet.
    pub fn of(object: &EtcdCluster) -> Option<Self> {
        let status = object.status.as_ref()?;
        status.cluster_id.as_ref()?;
        let name = object.name_any();
        let voters = status.members.iter().filter(|member| !member.joining);
        let secret = match object.served_tls() {
            TlsMode::OperatorManaged => Some(names::client_certificate(&name)),
            TlsMode::Secrets => object.spec.tls.secrets.as_ref().and_then(|secrets| secrets.client.clone()),
            TlsMode::Disabled => None,
        };
        let has_handover = object.spec.handover.is_some() || status.handover.is_some();
        let fence_auth =
            if object.served_tls() != TlsMode::OperatorManaged || object.wants_auth() || has_handover {
                FenceAuth::LeftAlone
            } else if object.spec.tls.plain.contains(&Plain::Clients) {
                // With auth, these clients could not even read.
                FenceAuth::OnlyOff
            } else {
                FenceAuth::OnAndOff
            };
        Some(Self {
            namespace: object.namespace().unwrap_or_default(),
            members: voters.map(|member| member.name.clone()).collect(),
            tls: object.served_tls() != TlsMode::Disabled,
            has_operators_ca: object.served_tls() == TlsMode::OperatorManaged,
            fence_auth,
            certificate_failure: None,
            client: secret.map(|secret| (secret, None)),
            name,
        })
    }
}

/// Whether an EtcdCluster allows mirrors of this namespace to use it.
pub fn consents(cluster: &EtcdCluster, namespace: &str) -> bool {
    if cluster.namespace().as_deref() == Some(namespace) {
        return true;
    }
    names::allows_mirrors(cluster.annotations().get(names::ALLOW_MIRRORS_FROM), namespace)
}

/// Whether a Pod with the agent's labels belongs to the agent's Deployment. Other Pods may have the same labels. A Pod
/// without a controller counts, because Kubernetes adopts it.
pub fn is_agent(pod: &Pod, deployment: &str) -> bool {
    let controller = pod.owner_references().iter().find(|owner| owner.controller == Some(true));
    controller.is_none_or(|owner| {
        let owning_deployment = owner.name.rsplit_once('-').map(|(deployment, _)| deployment);
        owner.kind == "ReplicaSet" && owning_deployment == Some(deployment)
    })
}

/// A Pod of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentPod {
    /// UID of the Pod.
    pub uid: String,
    /// IP address of the Pod.
    pub ip: Option<String>,
    /// Whether the container runs and the Pod is not being deleted.
    pub running: bool,
    /// Whether the Pod is being deleted.
    pub deleting: bool,
    /// Digest of the configuration file that the Pod's kubelet was last notified of.
    pub config: Option<String>,
    /// The scheduler's message, if it finds no node.
    pub unschedulable: Option<String>,
    /// When the Pod began to wait for a node or, once it has a node, for its image.
    pub waits_since: Option<Timestamp>,
    /// The kubelet's reason and message, if the container does not start.
    pub waiting: Option<(String, String)>,
    /// How the container has last ended, as text.
    pub last_exit: Option<String>,
}

impl AgentPod {
    /// Reads the state of `pod`.
    pub fn of(pod: &Pod) -> Self {
        let status = pod.status.clone().unwrap_or_default();
        let container = status.container_statuses.unwrap_or_default().into_iter().next();
        let state = container.as_ref().and_then(|container| container.state.clone()).unwrap_or_default();
        let last = container.and_then(|container| container.last_state).unwrap_or_default();
        let deleting = pod.metadata.deletion_timestamp.is_some();
        let unschedulable = status.conditions.unwrap_or_default().into_iter().find(|condition| {
            condition.type_ == "PodScheduled" && condition.reason.as_deref() == Some("Unschedulable")
        });
        let waiting = state
            .waiting
            .clone()
            .map(|waiting| (waiting.reason.unwrap_or_default(), waiting.message.unwrap_or_default()));
        Self {
            uid: pod.uid().unwrap_or_default(),
            ip: status.pod_ip,
            running: state.running.is_some() && !deleting,
            deleting,
            config: pod.annotations().get(names::CONFIG).cloned(),
            unschedulable: unschedulable.map(|condition| condition.message.unwrap_or_default()),
            waits_since: member_pod::waits_since(pod),
            waiting,
            last_exit: describe_termination(&state).or_else(|| describe_termination(&last)),
        }
    }
}

fn describe_termination(state: &ContainerState) -> Option<String> {
    let ended = state.terminated.as_ref()?;
    let log = ended.message.clone().unwrap_or_default();
    let log = log.trim().lines().last().unwrap_or_default().trim_end_matches('.');
    let why = ended.reason.as_deref().filter(|reason| *reason != "Error");
    let code = why.map_or_else(|| format!("with code {}", ended.exit_code), |reason| format!("({reason})"));
    Some(if log.is_empty() { format!("it ended {code}") } else { format!("it ended {code}: {log}") })
}

/// The part of an EtcdMirror that is needed to find conflicts between mirrors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorOutline {
    /// Namespace of the EtcdMirror.
    pub namespace: String,
    /// Name of the EtcdMirror.
    pub name: String,
    /// When the EtcdMirror was created.
    pub created: Option<Timestamp>,
    /// Name of the mirror inside etcd.
    pub id: String,
    /// Both sites.
    pub sites: Vec<SiteEtcd>,
    /// Name of the active site.
    pub active: String,
    /// `spec.agent.site`, if the EtcdMirror is one half of a pair.
    pub agent_site: Option<String>,
    /// Prefixes by the names of the sites; empty for the whole keyspace.
    pub mappings: Vec<BTreeMap<String, String>>,
}

/// A site and its etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteEtcd {
    /// Name of the site.
    pub site: String,
    /// Namespace and name of the site's EtcdCluster, if it has one.
    pub cluster: Option<(String, String)>,
    /// Endpoints of an external etcd.
    pub endpoints: BTreeSet<String>,
    /// etcd's cluster ID, once an agent has reported it.
    pub cluster_id: Option<String>,
}

impl MirrorOutline {
    /// Reads `object`.
    pub fn of(object: &EtcdMirror) -> Self {
        let namespace = object.namespace().unwrap_or_default();
        let seen = object.status.clone().unwrap_or_default().sites;
        let id_of = |site: &str| seen.iter().find(|seen| seen.name == site)?.cluster_id.clone();
        let site_etcd = |site: &MirrorSite| SiteEtcd {
            site: site.name.clone(),
            cluster: site.cluster_ref.as_ref().map(|cluster| {
                (cluster.namespace.clone().unwrap_or_else(|| namespace.clone()), cluster.name.clone())
            }),
            endpoints: site.external.iter().flat_map(|external| external.endpoints.clone()).collect(),
            cluster_id: id_of(&site.name),
        };
        Self {
            sites: object.spec.sites.iter().map(site_etcd).collect(),
            name: object.name_any(),
            created: object.creation_timestamp().map(|time| time.0),
            id: object.spec.id.clone(),
            active: object.spec.active.clone(),
            agent_site: object.spec.agent.site.clone(),
            mappings: object.spec.all_mappings().into_iter().map(|mapping| mapping.prefixes).collect(),
            namespace,
        }
    }

    /// Whether an EtcdMirror counts for conflicts with others: it is neither stopped nor being deleted.
    pub fn counts_for_conflicts(object: &EtcdMirror) -> bool {
        object.metadata.deletion_timestamp.is_none() && object.spec.state != MirrorState::Stopped
    }
}
