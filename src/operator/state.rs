//! What the operator remembers about one custom resource between reconciles. [`Memory`](crate::memory::Memory) stores it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use jiff::Timestamp;
use quorate_api::cluster::DefragmentationStatus;
use quorate_etcd::survey::NoAnswer;
use quorate_etcd::{ClusterId, MemberId};
use quorate_plan::actions::finding::Finding;
use quorate_plan::backup::store::References;
use quorate_plan::kind::ObjectKind;
use quorate_plan::mirror::observed::Fields;
use quorate_plan::observed::Request;
use quorate_plan::observed::nat::Translated;
use quorate_plan::observed::next_pod::{Missing, NeededKind, Obstacle};
use quorate_plan::tls::credentials::Acceptance;
use tokio::task::JoinSet;

use crate::cluster::examiner::Measurements;
use crate::cluster::observe::guest_keys::GuestKeys;
use crate::cluster::observe::hashes::HashRounds;
use crate::refusals::Refusals;

/// The state of one custom resource. Dropping it ends the requests that run in the background for the resource.
#[derive(Default)]
pub(crate) struct ObjectState {
    // Of any kind.
    /// Applies that changed nothing, by the kind and name of their object.
    pub(crate) reverted_manifests: HashMap<(ObjectKind, String), RevertedManifest>,
    /// When each question was last asked.
    pub(crate) asked: HashMap<Question, Timestamp>,

    // Of an EtcdCluster.
    /// Names of volumes that existed when they were to be created.
    pub(crate) taken_claims: BTreeSet<String>,
    /// Former members that are known to have no Secret.
    pub(crate) members_without_secret: BTreeSet<String>,
    /// Writes that the apiserver has refused.
    pub(crate) refusals: Refusals<Finding>,
    /// The highest (term, index) seen of each member. The marks are kept here because the status is written only rarely.
    pub(crate) high_water_marks: HashMap<MemberId, (u64, u64)>,
    /// When a member's log was last read, and what it says about refused peers.
    pub(crate) translated_peer: Option<(Timestamp, Option<Translated>)>,
    /// By member: since when its client port has failed in every observation, while its metrics have answered.
    pub(crate) closed_since: BTreeMap<String, Timestamp>,
    pub(crate) measurements: Arc<Measurements>,
    /// By member: the last time that its guard stopped etcd, if an event has reported that.
    pub(crate) reported_guard_stops: BTreeMap<String, Timestamp>,
    /// When the last member began to restart or move for an edit.
    pub(crate) temporary_slot: Option<Timestamp>,
    /// The etcd cluster whose users were last synced with their EtcdUsers.
    pub(crate) users_synced: Option<ClusterId>,
    /// Why the last sync of the users has failed.
    pub(crate) users_failure: Option<String>,
    pub(crate) users_ca_answers: Option<UsersCaAnswers>,
    pub(crate) hash_rounds: HashRounds,
    pub(crate) guest_keys: GuestKeys,
    pub(crate) defragmentation: Option<Defragmentation>,
    pub(crate) obstacles: KnownObstacles,
    pub(crate) needs: Option<KnownNeeds>,
    pub(crate) hibernation_request: Option<HibernationRequest>,

    // Of an EtcdBackup or an EtcdBackupSchedule.
    pub(crate) store_references: Option<KnownReferences>,

    // Of an EtcdMirror.
    /// By site: the cluster's client Secret at the last check, and the fields of the mirror's own certificate.
    pub(crate) mirror_certificates: BTreeMap<String, (Fields, Fields)>,
}

/// A question that needs an answer only from time to time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Question {
    /// Whether etcd's auth is on.
    Auth,
    /// Which mirrors have fenced the cluster.
    Fences,
    /// Whether the certificates of a mirror are still valid.
    Certificates,
    /// Which nodes have capacity for a member that shares its node or zone with others.
    Capacity,
}

/// An apply that has left its object unchanged, because an admission policy reverts it.
pub(crate) struct RevertedManifest {
    pub(crate) at: Timestamp,
    /// The hash of what was applied.
    pub(crate) fingerprint: u64,
    /// The object's resourceVersion, which was the same before and after the apply.
    pub(crate) resource_version: String,
}

/// The last request that defragments a member. A new operator lacks it, and waits until the member answers again.
pub(crate) struct Defragmentation {
    /// The entry of the status for which the request was sent.
    pub(crate) record: DefragmentationStatus,
    pub(crate) request: Request,
    pub(crate) answer: JoinSet<Result<(), NoAnswer>>,
}

/// What the last checks have found against the members' next Pods, by the UID of the Pod that was not stopped.
#[derive(Default)]
pub(crate) struct KnownObstacles {
    pub(crate) pods: BTreeSet<String>,
    pub(crate) obstacles: Refusals<Obstacle>,
}

/// The result of the last read of the user's objects that the members' Pods refer to.
#[derive(Clone)]
pub(crate) struct KnownNeeds {
    pub(crate) at: Timestamp,
    pub(crate) generation: i64,
    pub(crate) missing: Vec<Missing>,
    /// The kinds for which the operator lacks the RBAC permission.
    pub(crate) unreadable: BTreeSet<NeededKind>,
}

/// The UID of a member's Pod, and when its etcd has started.
pub(crate) type Process = (String, Option<Timestamp>);

/// Whether the members accept the user's own CA for EtcdUsers.
#[derive(Clone, Default)]
pub(crate) struct UsersCaAnswers {
    /// The certificate and the chain of the CA that was tested.
    pub(crate) ca: String,
    /// One process always gives the same answer.
    pub(crate) by_member: BTreeMap<String, (Process, Acceptance)>,
    /// Whether every running member has been asked. The others will read `ca.crt`, which `ClientCa::own` has checked.
    pub(crate) is_complete: bool,
}

/// When the operator first saw the generation of a cluster that asks for hibernation.
#[derive(Clone, Copy)]
pub(crate) struct HibernationRequest {
    pub(crate) generation: i64,
    pub(crate) since: Timestamp,
}

/// The result of the last read of the objects that a backup store refers to.
#[derive(Clone)]
pub(crate) struct KnownReferences {
    pub(crate) at: Timestamp,
    pub(crate) generation: i64,
    pub(crate) references: References,
}
