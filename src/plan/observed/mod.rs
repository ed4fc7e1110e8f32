//! The observed state of Kubernetes and of etcd, from which [`crate::rules`] decides.

pub mod alias;
pub mod comparison;
mod container;
pub mod drift;
pub mod fleet;
pub mod guard_report;
pub mod guests;
pub mod high_water;
pub mod inquiries;
pub mod member_pod;
pub mod member_volume;
pub mod nat;
pub mod next_pod;
pub mod node;
pub mod objects;
pub mod own_keys;
mod pod_reader;
pub mod read_limits;
pub mod record;
pub mod replacement;
pub mod silence;
pub mod topology;

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::MemberId;
use quorate_etcd::address::Address;
use quorate_etcd::hash::{Comparison, Hashes, Participant, Participants, Subject, compare};
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::{Answer, ListedMember, Survey};
use quorate_etcd::tls_failure::TlsFailure;
use quorate_etcd::vitals::Examination;

use self::alias::AliasState;
use self::guests::{Guests, Route};
use self::inquiries::{Inquiries, PlanChecks};
use self::member_pod::MemberPod;
use self::member_volume::Volume;
use self::objects::Objects;
use self::record::Record;
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::tls::credentials::Credentials;

/// A cluster as it should be, and as it was observed: all that a decision depends on.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// What the spec requests.
    pub desired: &'a Desired,
    /// What was found.
    pub observed: &'a Observed,
}

impl Inputs<'_> {
    /// The name of this cluster's member in an entry of etcd's list. The recorded ID counts also if the peer URL was changed by hand.
    pub(crate) fn member_of(self, entry: &ListedMember) -> Option<String> {
        let recorded = self.observed.record.members.iter().find(|(_, id)| **id == entry.id);
        recorded.map(|(name, _)| name.clone()).or_else(|| self.desired.member_of(&entry.peer_urls))
    }
}

/// Everything that one observation has found.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The time of the observation.
    pub now: jiff::Timestamp,
    /// The record in the status.
    pub record: Record,
    /// PersistentVolumeClaims with names of members, by name.
    pub volumes: BTreeMap<String, Volume>,
    /// Pods with names of members, by name.
    pub pods: BTreeMap<String, MemberPod>,
    /// Address of each running member.
    pub addresses: BTreeMap<String, Address>,
    /// Answer of each running member.
    pub survey: Survey,
    /// Certificates from Secrets, and what the members have answered about certificates and auth.
    pub credentials: Credentials,
    pub objects: Objects,
    /// Zone of each node that has one, if the operator may read nodes.
    pub zones: BTreeMap<String, String>,
    pub members: MemberStates,
    /// The other side of `spec.handover`.
    pub guests: Guests,
    /// The Services in `record.aliases`, or why one cannot be read. The cluster's own slices are in [`Objects::children`].
    pub aliases: BTreeMap<String, Result<AliasState, String>>,
    pub comparison: DataComparison,
    pub inquiries: Inquiries,
    pub checks: PlanChecks,
}

/// What is known of the running members besides their answers in the survey.
#[derive(Clone, Debug, Default)]
pub struct MemberStates {
    /// Members that do not answer because the TLS handshake fails.
    pub tls_failures: BTreeMap<String, TlsFailure>,
    /// Which members are slow or short of memory, as of the last measurement.
    pub vitals: Examination,
    /// The state of this operator's request for the recorded defragmentation; `None` if this operator has sent none.
    pub defragmentation: Option<Request>,
}

/// The state of the comparison of the members' data, which runs in the background. The default stands for no comparison so far.
#[derive(Clone, Debug, Default)]
pub struct DataComparison {
    /// Hashes of the current members' data, as of their last comparison.
    pub hashes: Option<Hashes>,
    /// What `hashes` were made of.
    pub subject: Subject,
    /// Whether the voters' keys are being read.
    pub reads_keys: bool,
    /// The member that is computing its hash, and so does not serve.
    pub hashing: Option<String>,
    /// Whether the last comparisons had no result.
    pub is_not_compared: bool,
    /// Why the last comparison has failed, if it has.
    pub error: Option<String>,
    /// While data differ: voters that have received the leader's database since they were found equal, although they seemed to serve.
    pub copied: BTreeSet<MemberId>,
    /// When the last round began that has found these members equal, as far as this operator knows.
    pub last_equal: BTreeMap<MemberId, jiff::Timestamp>,
    /// The value of the annotation [`crate::names::COMPARE`].
    pub request: Option<String>,
    /// Why the data are being compared ahead of the interval, if they are.
    pub early: Option<EarlyComparison>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyComparison {
    Requested,
    /// The hashes of the compaction to this revision differ.
    Suspicion(i64),
}

/// A request that takes longer than a reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Running,
    Done,
    Failed(String),
}

impl Observed {
    /// The limits for reading the members' keys. The strictest Pod counts.
    pub fn read_limits(&self) -> ReadLimits {
        self.pods.values().fold(ReadLimits::default(), |limits, pod| {
            limits.with_member(pod.limits.memory_bytes, pod.largest_request_bytes)
        })
    }

    /// Answers of the recorded members with the recorded IDs. All other answers are ignored.
    pub fn known_answers(&self) -> impl Iterator<Item = (&String, &Answer)> {
        self.survey.iter().filter_map(|(name, answer)| {
            let answer = answer.as_ref().ok()?;
            let is_recorded = self.record.members.get(name) == Some(&answer.member_id);
            (is_recorded && self.record.cluster_id == Some(answer.cluster_id)).then_some((name, answer))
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

    /// The member list by a linearizable read of a recorded member, or else of a guest. One member's list may be damaged, so that of a
    /// majority comes first.
    pub fn listed(&self) -> Option<&[ListedMember]> {
        let guests = self.guests.answers().filter(|answer| Some(answer.cluster_id) == self.record.cluster_id);
        let answers = self.known_answers().map(|(_, answer)| answer).chain(guests);
        let lists: Vec<_> =
            answers.filter_map(|answer| Some(answer.quorum.as_ref()?.members.as_slice())).collect();
        let has_majority =
            |list: &&[_]| lists.iter().filter(|other| *other == list).count() * 2 > lists.len();
        lists.iter().copied().find(has_majority).or(lists.first().copied())
    }

    /// The answer of a guest, if it is of this cluster. Guests that were bootstrapped again have the same IDs, but another member list.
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

    /// The recorded members whose answer satisfies `takes_part`.
    pub fn participants(&self, takes_part: impl Fn(&Answer) -> bool) -> Participants {
        let of = |(name, answer): (&String, &Answer)| {
            let address = self.addresses.get(name)?.clone();
            Some((answer.member_id, Participant::new(address, answer, self.read_limits())))
        };
        self.known_answers().filter(|(_, answer)| takes_part(answer)).filter_map(of).collect()
    }

    /// Whether the last comparison has found a difference.
    pub fn data_differ(&self) -> bool {
        matches!(
            self.comparison.hashes.as_ref().map(compare),
            Some(Comparison::Differ(_) | Comparison::NoMajority)
        )
    }

    /// Whether the last comparison has covered these members, and found no difference.
    pub fn are_equal(&self, mut members: impl Iterator<Item = MemberId>) -> bool {
        self.comparison.hashes.as_ref().is_some_and(|hashes| {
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
            | ObjectKind::Service => self
                .objects
                .children
                .get(&(kind, name.to_owned()))?
                .pointer("/metadata/resourceVersion")?
                .as_str(),
        }
    }

    /// Name of a recorded member; for any other member its ID.
    fn name_of(&self, id: MemberId) -> String {
        let known = self.record.members.iter().find(|(_, member)| **member == id);
        known.map_or_else(|| id.to_string(), |(name, _)| name.clone())
    }

    /// The hash of each voter's data at the last comparison, as text for users.
    pub(crate) fn describe_hashes(&self) -> String {
        let hashes = self.comparison.hashes.iter().flatten();
        let hashes_by_name: Vec<String> =
            hashes.map(|(id, held)| format!("{} {:08x}", self.name_of(*id), held.hash)).collect();
        if hashes_by_name.is_empty() { "not compared yet".to_owned() } else { hashes_by_name.join(", ") }
    }

    /// etcd's alarms, with the names of the members.
    pub fn alarms(&self) -> Vec<(String, quorate_etcd::survey::Alarm)> {
        let quorum = self.serving().find_map(|answer| answer.quorum.as_ref());
        quorum.map_or_default(|quorum| {
            quorum.alarms.iter().map(|(id, alarm)| (self.name_of(*id), *alarm)).collect()
        })
    }
}
