//! The observed state of Kubernetes and of etcd, from which [`crate::rules`] decides.

pub mod alias;
pub mod comparison;
pub mod drift;
pub mod fleet;
pub mod guard_report;
pub mod guests;
pub mod high_water;
pub mod internal;
pub mod member_pod;
pub mod member_volume;
pub mod nat;
pub mod next_pod;
pub mod own_keys;
mod pod_reader;
pub mod read_limits;
pub mod record;
pub mod replacement;
pub mod silence;
pub mod topology;

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Node, Taint};
use kube::ResourceExt;
use quorate_api::cluster::RollOutStatus;
use quorate_api::illness::Illness;
use quorate_etcd::MemberId;
use quorate_etcd::address::Address;
use quorate_etcd::hash::{Comparison, Hashes, Participant, Participants, Subject, compare};
use quorate_etcd::survey::{Answer, ListedMember, Peers, Survey};
use serde_json::Value;

use self::alias::AliasState;
use self::guests::{Guests, Route};
use self::internal::InternalObservations;
use self::member_pod::MemberPod;
use self::member_volume::Volume;
use self::nat::Translated;
use self::record::Record;
use self::replacement::Replacement;
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::ownership::Holder;
use crate::tls::credentials::Credentials;

/// Kubernetes' label for the zone of a node.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// A cluster as it should be, and as it was observed: all that a decision depends on.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// What the spec requests.
    pub desired: &'a Desired,
    /// What was found.
    pub observed: &'a Observed,
}

/// Everything that one observation has found.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The record in the status.
    pub record: Record,
    /// PersistentVolumeClaims with names of members, by name.
    pub volumes: BTreeMap<String, Volume>,
    /// Pods with names of members, by name.
    pub pods: BTreeMap<String, MemberPod>,
    /// The roll-out as of the last status.
    pub roll_out: Option<RollOutStatus>,
    /// The clusters that have the slots for roll-outs, if this one was just refused one.
    pub slot_holders: Vec<String>,
    /// Before a minor upgrade: the cluster's schedules that are not paused, each with the revision of its last backup of this cluster ID.
    pub schedules: BTreeMap<String, Option<i64>>,
    /// The canary Pod, which tries an edited spec. It exists only while there is a roll-out.
    pub canary_pod: Option<MemberPod>,
    /// Certificates from Secrets.
    pub credentials: Credentials,
    /// Services, PodDisruptionBudget and ConfigMap of the cluster, by kind and name.
    pub children: BTreeMap<(ObjectKind, String), Value>,
    /// Objects of other owners that have a name which the cluster needs, by kind and name.
    pub taken: BTreeMap<(ObjectKind, String), Holder>,
    /// Hashes of manifests that were applied without effect to the objects in their current version, because an
    /// admission policy reverts them.
    pub reverted_manifests: BTreeMap<(ObjectKind, String), u64>,
    /// The storage class of a volume, if that class does not exist.
    pub missing_storage_class: Option<String>,
    /// Storage classes that EtcdMemberReplacements request and that do not exist.
    pub missing_classes: BTreeSet<String>,
    /// Names of EtcdMemberReplacements that request node labels which no node has.
    pub replacements_without_node: BTreeSet<String>,
    /// Storage classes that allow expansion, among those of volumes that should grow.
    pub expandable_classes: BTreeSet<String>,
    /// Address of each running member.
    pub addresses: BTreeMap<String, Address>,
    /// Answer of each running member.
    pub survey: Survey,
    /// The other side of `spec.handover`.
    pub guests: Guests,
    /// The Services in `record.aliases`, or why one cannot be read. The cluster's own slices are in `children`.
    pub aliases: BTreeMap<String, Result<AliasState, String>>,
    /// Members that would be replaced, but whose kubelet does not report any more. Kubernetes does not know whether
    /// they run.
    pub out_of_sight: BTreeSet<String>,
    /// Whether no node matches `spec.placement`. Only checked if a member would be replaced because it finds
    /// no node.
    pub matches_no_node: bool,
    /// A member that refuses its peers because their addresses are translated on the way.
    pub translated: Option<Translated>,
    /// The members that each serving voter is connected with. Only asked if a member in `out_of_sight` would be
    /// replaced.
    pub peers: Peers,
    /// Hashes of the current members' data, as of their last comparison.
    pub hashes: Option<Hashes>,
    /// What those hashes were made of.
    pub compared_by: Subject,
    /// Whether the voters' keys are being read for a comparison.
    pub reads_keys: bool,
    /// Whether the last comparisons had no result.
    pub is_not_compared: bool,
    /// Why the last one has failed, if it has.
    pub comparison_error: Option<String>,
    /// While data differ: voters that have got the leader's database since they were found equal, although they seemed to serve.
    pub copied: BTreeSet<MemberId>,
    /// What this operator knows of its request for the recorded defragmentation; `None` if it has sent none.
    pub defragmentation: Option<Request>,
    /// Members that do not serve, and that the leader does not hear.
    pub unheard: BTreeSet<String>,
    /// The causes, for those of them that still run.
    pub silences: BTreeMap<String, Illness>,
    /// New observations go here. Read them by [`Self::internal`]; this name is the released one.
    pub examination: InternalObservations,
    /// EtcdMemberReplacements of this cluster, oldest first.
    pub replacements: Vec<Replacement>,
    /// Nodes of the Pods; only read with `spec.disruption.surge`.
    pub nodes: Nodes,
    /// Nodes that may have room for one of the members that share a node or zone. Only read while members do, and then
    /// every few minutes.
    pub room: BTreeMap<String, NodeState>,
    /// Zone of each node that has one, if the operator may read nodes.
    pub zones: BTreeMap<String, String>,
    /// The questions that this observation has left out. Their fields are empty, and prove nothing.
    pub not_asked: BTreeSet<Inquiry>,
    /// The time of the observation.
    pub now: jiff::Timestamp,
}

/// A question that costs requests, and is asked only while a decision depends on it. A rule that needs the answer waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Inquiry {
    /// [`Observed::schedules`].
    Schedules,
    /// [`Observed::out_of_sight`] and [`Observed::peers`].
    SilentNodes,
    /// [`Observed::matches_no_node`].
    MatchingNode,
    /// [`Observed::room`].
    Capacity,
}

/// A request that takes longer than a reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Running,
    Done,
    Failed(String),
}

/// Nodes by name, or the reason why they cannot be read.
pub type Nodes = Result<BTreeMap<String, NodeState>, String>;

/// The properties of a node that decide whether a member may stay on it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeState {
    /// Whether the node is cordoned (`kubectl cordon`), or an autoscaler is about to remove it.
    pub cordoned: bool,
    /// Whether the kubelet does not report, or reports that the node is not ready.
    pub unreachable: bool,
    pub taints: Vec<Taint>,
    pub labels: BTreeMap<String, String>,
}

/// Whether a taint is set instead of a cordon, before a node is drained and removed.
fn is_drain(taint: &Taint) -> bool {
    const KEYS: [&str; 4] = [
        "karpenter.sh/disrupted",
        "karpenter.sh/disruption",
        "ToBeDeletedByClusterAutoscaler",
        "cloud.google.com/impending-node-termination",
    ];
    KEYS.contains(&taint.key.as_str()) && taint.effect != "PreferNoSchedule"
}

impl NodeState {
    pub fn of(node: &Node) -> Self {
        let spec = node.spec.clone().unwrap_or_default();
        let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let mut ready = conditions.filter(|condition| condition.type_ == "Ready");
        Self {
            unreachable: ready.any(|condition| condition.status != "True"),
            cordoned: spec.unschedulable.unwrap_or_default() || spec.taints.iter().flatten().any(is_drain),
            taints: spec.taints.unwrap_or_default(),
            labels: node.labels().clone(),
        }
    }

    pub fn zone(&self) -> Option<&str> {
        self.labels.get(ZONE).map(String::as_str)
    }
}

impl Observed {
    pub fn internal(&self) -> &InternalObservations {
        &self.examination
    }

    /// Notes whether a question was asked, and returns the value for its field.
    pub fn note<T: Default>(&mut self, inquiry: Inquiry, answer: Option<T>) -> T {
        self.not_asked.extend(answer.is_none().then_some(inquiry));
        answer.unwrap_or_default()
    }

    pub fn has_asked(&self, inquiry: Inquiry) -> bool {
        !self.not_asked.contains(&inquiry)
    }

    /// Answers of the recorded members with the recorded IDs. All other answers are ignored.
    pub fn known_answers(&self) -> impl Iterator<Item = (&String, &Answer)> {
        self.survey.iter().filter_map(|(name, answer)| {
            let answer = answer.as_ref().ok()?;
            let known = self.record.members.get(name) == Some(&answer.member_id);
            (known && self.record.cluster_id == Some(answer.cluster_id)).then_some((name, answer))
        })
    }

    /// Whether the Pod of a member that has joined is gone or being deleted. A joining member may never get one.
    pub fn has_lost_a_pod(&self) -> bool {
        let mut joined = self.record.members.keys().filter(|name| !self.record.joining.contains(*name));
        joined.any(|name| self.pods.get(name).is_none_or(|pod| pod.deleting))
    }

    /// Whether a recorded member has answered a linearizable read in this observation.
    pub fn serves(&self, name: &str) -> bool {
        self.known_answers().any(|(known, answer)| known == name && answer.quorum.is_some())
    }

    /// The member list by a linearizable read of a recorded member, or else of a guest.
    pub fn listed(&self) -> Option<&[ListedMember]> {
        let guests = self.guests.answers().filter(|answer| Some(answer.cluster_id) == self.record.cluster_id);
        self.known_answers()
            .map(|(_, answer)| answer)
            .chain(guests)
            .find_map(|answer| Some(answer.quorum.as_ref()?.members.as_slice()))
    }

    /// The answer of a guest, if it is of this cluster. Guests that were founded again have the same IDs, but another member list.
    pub fn guest_answer(&self, id: MemberId) -> Option<&Answer> {
        let answer = self.guests.asked.get(&id)?.answer.as_ref().ok()?;
        let ids = |members: &[ListedMember]| members.iter().map(|member| member.id).collect::<BTreeSet<_>>();
        let agrees =
            answer.quorum.as_ref().is_none_or(|quorum| self.listed().map(ids) == Some(ids(&quorum.members)));
        (agrees && (Some(answer.cluster_id), answer.member_id) == (self.record.cluster_id, id))
            .then_some(answer)
    }

    /// The answers of members and guests that have read with quorum.
    pub fn serving(&self) -> impl Iterator<Item = &Answer> {
        let guests = self.guests.asked.keys().filter_map(|id| self.guest_answer(*id));
        self.known_answers().map(|(_, answer)| answer).chain(guests).filter(|answer| answer.quorum.is_some())
    }

    /// The recorded members that have given such an answer.
    pub fn participants(&self, takes_part: impl Fn(&Answer) -> bool) -> Participants {
        let of = |(name, answer): (&String, &Answer)| {
            let address = self.addresses.get(name)?.clone();
            Some((answer.member_id, Participant::new(address, answer, self.internal().read_limits)))
        };
        self.known_answers().filter(|(_, answer)| takes_part(answer)).filter_map(of).collect()
    }

    /// Whether the last comparison has found a difference.
    pub fn data_differ(&self) -> bool {
        matches!(self.hashes.as_ref().map(compare), Some(Comparison::Differ(_) | Comparison::NoMajority))
    }

    /// Whether the last comparison has covered these members, and found no difference.
    pub fn are_equal(&self, mut members: impl Iterator<Item = MemberId>) -> bool {
        self.hashes.as_ref().is_some_and(|hashes| {
            compare(hashes) == Comparison::Equal && members.all(|id| hashes.contains_key(&id))
        })
    }

    /// How to reach a member by its name, or a guest by its ID.
    pub fn route(&self, via: &str) -> Option<Route> {
        if let Some(address) = self.addresses.get(via) {
            return Some(Route {
                address: address.clone(),
                identity: self.credentials.operator.clone(),
                login: None,
            });
        }
        self.guests.access.route(&self.guests.asked.get(&via.parse().ok()?)?.url)
    }

    /// The resourceVersion of an observed object.
    pub fn version_of(&self, kind: ObjectKind, name: &str) -> Option<&str> {
        match kind {
            ObjectKind::Pod => self.pods.get(name).map(|pod| pod.resource_version.as_str()),
            ObjectKind::PersistentVolumeClaim => {
                self.volumes.get(name).map(|volume| volume.resource_version.as_str())
            }
            ObjectKind::Secret => self
                .credentials
                .owners
                .as_ref()
                .filter(|owners| owners.secret == name)
                .map(|owners| owners.resource_version.as_str()),
            ObjectKind::ConfigMap
            | ObjectKind::CronJob
            | ObjectKind::Deployment
            | ObjectKind::EndpointSlice
            | ObjectKind::EtcdCluster
            | ObjectKind::EtcdMemberReplacement
            | ObjectKind::EtcdRestore
            | ObjectKind::Job
            | ObjectKind::PodDisruptionBudget
            | ObjectKind::Service => {
                self.children.get(&(kind, name.to_owned()))?.pointer("/metadata/resourceVersion")?.as_str()
            }
        }
    }

    /// Name of a recorded member; for any other member its ID.
    fn name_of(&self, id: MemberId) -> String {
        let known = self.record.members.iter().find(|(_, member)| **member == id);
        known.map_or_else(|| id.to_string(), |(name, _)| name.clone())
    }

    /// The hash of each voter's data at the last comparison, as text for users.
    pub fn holdings(&self) -> String {
        let hashes = self.hashes.iter().flatten();
        let hashes_by_name: Vec<String> =
            hashes.map(|(id, held)| format!("{} {:08x}", self.name_of(*id), held.hash)).collect();
        if hashes_by_name.is_empty() { "not compared yet".to_owned() } else { hashes_by_name.join(", ") }
    }

    /// etcd's alarms, with the names of the members.
    pub fn alarms(&self) -> Vec<(String, quorate_etcd::survey::Alarm)> {
        let quorum = self.serving().find_map(|answer| answer.quorum.as_ref());
        quorum
            .map(|quorum| quorum.alarms.iter().map(|(id, alarm)| (self.name_of(*id), *alarm)).collect())
            .unwrap_or_default()
    }
}
