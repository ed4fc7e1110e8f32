//! Desired + Observed → Plan. The result depends only on these two, and there is always one.
//!
//! The rules, in their order. The first three end the plan if they apply; the others add to it:
//!
//! 1. The EtcdCluster is paused or being deleted: nothing is changed but EtcdMemberReplacements: their status, and old
//!    ones of the operator are deleted.
//! 2. [`restore`]: a sleeping cluster begins anew from a backup. [`records`]: what must be recorded before anything else happens (adopted volumes, the first start and its
//!    repetition, the IDs of the formed cluster). A pass that stores a record does nothing else.
//! 3. [`failed_bootstrap`]: Pods and empty volumes of a failed first start are deleted.
//! 4. [`shared_objects`]: certificates, Services, PodDisruptionBudget, ConfigMap and etcd's auth.
//! 5. [`hibernation`]: all members stop, and none of the rules below applies.
//! 6. [`replacement`]: the running replacement of a member, and [`replacement_status`]: the status of EtcdMemberReplacements.
//! 7. [`members`]: volumes and Pods. All missing Pods are created at once, also without quorum, because a Pod on an
//!    existing volume can only help. At most one Pod or volume is deleted in a pass, and none that serves.
//! 8. [`trial`]: the Pod in which an edited spec was tried is deleted.
//! 9. [`membership`]: the members that join and leave. Its states and invariants are in that file.
//! 10. [`downgrade`]: etcd stores the data in the format of a lower minor version.
//! 11. [`restart`]: members that are restarted for an edit of the spec, on request, to forget an old certificate authority,
//!     or to give free space back.
//! 12. [`health`]: everything else that users need to know.
//! 13. [`repair`]: the member that the operator replaces by itself, also because of its node ([`surge`]), or because it
//!     shares a node or zone with others ([`rebalance`]).
//! 14. [`retire`]: Pods and volumes of members that have left the cluster.
//!
//! A plan has at most one [`Step`]: that of the first rule that needs one.

mod budget;
mod downgrade;
mod failed_bootstrap;
mod health;
mod hibernation;
pub mod last_good;
mod members;
pub mod membership;
mod quota_growth;
pub mod rebalance;
mod records;
pub mod repair;
pub mod replacement;
pub mod replacement_status;
mod restart;
pub mod restart_cause;
pub mod restore;
mod retire;
pub mod roster;
pub mod safety;
pub mod scaling;
mod shared_objects;
mod surge;
pub mod trial;

use jiff::SignedDuration;
use quorate_api::duration::parse_duration;
use quorate_api::reason::Reason;
use quorate_api::replacement::EtcdMemberReplacementStatus;
use quorate_etcd::membership::Call;
use quorate_etcd::survey::ListedMember;
use quorate_etcd::{ClusterId, MemberId};
use roster::Roster;
use serde_json::Value;

use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;
use crate::observed::record::Record;
use crate::observed::{Inputs, Observed};
use crate::ownership::Holder;
use crate::tls::credentials::Leaf;
use crate::tls::rotation;

/// Desired + Observed → Plan.
pub type Planner = fn(&Desired, &Observed) -> Plan;

/// The operator's next actions, and its messages.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// A new record. It is stored before anything else, and then everything is observed again.
    pub record: Option<Record>,
    /// Objects to create or change, in this order. These actions can be repeated and delete nothing.
    pub ensure: Vec<Ensure>,
    /// The only action that may delete something or change the member list.
    pub step: Option<Step>,
    /// New status of EtcdMemberReplacements.
    pub replacements: Vec<StatusUpdate>,
    /// Finished repairs whose EtcdMemberReplacements are deleted.
    pub forgotten: Vec<String>,
    /// Messages for users, worst first.
    pub findings: Vec<Finding>,
}

/// The new status of an EtcdMemberReplacement. It is written only if the object still has this resourceVersion.
#[derive(Debug, PartialEq)]
pub struct StatusUpdate {
    /// Name of the EtcdMemberReplacement.
    pub name: String,
    /// resourceVersion from which the status was made.
    pub resource_version: String,
    pub status: EtcdMemberReplacementStatus,
    /// An event about the change.
    pub note: Option<(Reason, String)>,
}

/// An object or a setting that should exist.
#[derive(Debug, PartialEq)]
pub enum Ensure {
    /// The Secret with the certificate authorities. It is created, but never overwritten.
    Authority,
    /// A Secret with leaf certificates.
    Leaf(Leaf),
    /// The next stage in the replacement of the certificate authorities.
    ChangeAuthority(rotation::RotationStep),
    /// Sets an annotation of a Pod.
    Annotate { pod: String, uid: String, annotation: &'static str, value: String },
    /// Gives a running Pod the resources of the spec.
    Resize {
        pod: Precondition,
        /// The value of [`crate::names::RESIZE_AFTER`] to set first, unless it marks an earlier change.
        after: Option<i64>,
        /// Resources of its etcd container.
        resources: Value,
        /// Annotations of the Pod after that.
        annotations: Value,
    },
    /// Creates the Pod that tries the edited spec.
    Try { manifest: Value },
    /// Deletes this Pod.
    EndTrial {
        /// UID of the Pod.
        uid: String,
    },
    /// Turns etcd's auth on or off.
    Auth(bool),
    /// Server-side apply to an object of this cluster.
    Apply {
        kind: ObjectKind,
        /// The fields to set.
        manifest: Value,
    },
    /// Server-side apply of a volume's record that only requests more space, because a quota may refuse that.
    Grow {
        /// The record.
        manifest: Value,
    },
    /// Creates the EtcdMemberReplacement of a member that moves for an edit of the spec, as soon as it is this cluster's turn.
    Move { manifest: Value },
    /// Creates an object. An existing object of that name is not changed.
    Create { kind: ObjectKind, manifest: Value },
}

/// An action that deletes something or changes the member list, with the observation for which it is right.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    DeletePod(Precondition),
    /// Deletes the Pod of a healthy member, which is recreated on its volume.
    Restart(Precondition),
    /// Deletes the Pod of a cluster that falls asleep.
    Stop(Precondition),
    /// Deletes a volume that has never contained a member's data, or whose member is proven to have left.
    DeleteVolume(Precondition, Option<Unlisted>),
    /// Changes etcd's member list, or moves the leadership.
    Change(MemberChange),
}

/// The proof that a volume's member has left. It is checked again before the volume is deleted.
#[derive(Clone, Debug, PartialEq)]
pub struct Unlisted {
    /// The member that is asked for the member list.
    pub via: String,
    /// The peer URL that must not be in the list.
    pub peer_url: String,
    /// The member ID that must not be in the list.
    pub id: Option<MemberId>,
}

/// Calls to etcd, with the member list and the leader for which they are right. They are made directly after each
/// other, because between two promotions or two removals the number of voters is even.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberChange {
    /// The member that is asked: the leader, if it is known.
    pub via: String,
    pub calls: Vec<Call>,
    pub cluster_id: ClusterId,
    /// The observed member list.
    pub members: Vec<ListedMember>,
    /// The observed leader.
    pub leader: Option<MemberId>,
    /// The reason, for the event.
    pub why: String,
}

/// The object that a step deletes, as it was observed.
#[derive(Clone, Debug, PartialEq)]
pub struct Precondition {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    /// The reason, for the event.
    pub why: String,
}

/// A message for users.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The reason, which never changes its name.
    pub reason: Reason,
    /// Name of the member that the message is about, if any.
    pub member: Option<String>,
    /// What is wrong, what the operator does, and what the user can do.
    pub message: String,
    /// Whether the operator cannot continue until a user acts.
    pub stalled: bool,
}

impl Finding {
    /// The apiserver has refused a write to the object `object`.
    pub fn refused(desired: &Desired, object: &str, why: &str, cure: &str) -> Self {
        let message =
            format!("Kubernetes refuses a write: {why}. {cure} The operator tries again within 30 s.");
        let member = object.strip_suffix("-tls").unwrap_or(object);
        let member = names::serial(&desired.name, member).map(|_| member);
        Self::waiting(Reason::ReconcileError, member, message)
    }

    /// The cluster needs the name of an object that belongs to another owner.
    pub fn taken(desired: &Desired, kind: ObjectKind, object: &str, holder: &Holder) -> Self {
        let cluster = &desired.name;
        let member = names::serial(cluster, object).map(|_| object);
        let whose = match holder {
            Holder::Other(whose) => whose,
            Holder::Earlier | Holder::Cluster => {
                let message = format!(
                    "The {kind} {object} belongs to the deleted EtcdCluster {cluster}. Kubernetes is deleting it, and the operator creates a new one after that."
                );
                return Self::waiting(Reason::NameTaken, member, message);
            }
        };
        let message = format!(
            "The {kind} {object} belongs to {whose}, so the operator leaves the object as it is. Delete or rename it, or use another name for the EtcdCluster."
        );
        Self::stalled(Reason::NameTaken, member, message)
    }

    fn waiting(reason: Reason, member: Option<&str>, message: String) -> Self {
        Self { reason, member: member.map(str::to_owned), message, stalled: false }
    }

    fn stalled(reason: Reason, member: Option<&str>, message: String) -> Self {
        Self { reason, member: member.map(str::to_owned), message, stalled: true }
    }
}

pub fn plan(desired: &Desired, observed: &Observed) -> Plan {
    let inputs = Inputs { desired, observed };
    let roster = Roster::of(inputs);
    let roster = roster.as_ref();
    // Members are added, removed, replaced or restarted only while this is known. Otherwise `health` reports the reason.
    let in_order = roster.filter(|roster| roster.strangers.is_empty() && roster.has_quorum());
    let mut plan = Plan::default();
    if desired.deleting || desired.spec.paused {
        replacement_status::rule(inputs, roster, &mut plan);
        return Plan { findings: hibernation::asleep(inputs).into_iter().collect(), ..plan };
    }
    if let Some(plan) = restore::rule(inputs) {
        return plan;
    }
    if let Some(plan) = records::rule(inputs, roster) {
        return plan;
    }
    if let Some(mut plan) = failed_bootstrap::rule(inputs) {
        // Kubernetes may refuse the deletion for long, and the user has to solve both.
        plan.findings.extend(shared_objects::taken_names(inputs));
        return plan;
    }
    shared_objects::rule(inputs, roster, &mut plan);
    if hibernation::rule(inputs, roster, &mut plan) {
        replacement_status::rule(inputs, roster, &mut plan);
        return plan;
    }
    if let Some(roster) = in_order {
        replacement::rule(roster, &mut plan);
    }
    replacement_status::rule(inputs, roster, &mut plan);
    members::rule(inputs, roster, &mut plan);
    trial::rule(inputs, &mut plan);
    if let Some(roster) = in_order {
        membership::rule(roster, &mut plan);
        downgrade::rule(roster, &mut plan);
        restart::rule(roster, &mut plan);
    }
    health::rule(inputs, roster, &mut plan);
    surge::rule(observed, &mut plan);
    if let Some(roster) = in_order {
        repair::rule(roster, &mut plan);
        // This rule is last, so that all other steps continue if Kubernetes refuses to delete what is left over.
        retire::rule(roster, &mut plan);
    }
    plan.findings.sort_by_key(|finding| !finding.stalled);
    plan
}

impl MemberPod {
    /// This Pod in its observed version.
    fn premise(&self, name: &str, why: String) -> Precondition {
        let (uid, resource_version) = (self.uid.clone(), self.resource_version.clone());
        Precondition { name: name.to_owned(), uid, resource_version, why }
    }
}

impl Volume {
    /// This volume in its observed version.
    fn premise(&self, name: &str, why: String) -> Precondition {
        let (uid, resource_version) = (self.uid.clone(), self.resource_version.clone());
        Precondition { name: name.to_owned(), uid, resource_version, why }
    }
}

/// Whether a Pod belongs to this EtcdCluster. A Pod with a member's name may belong to another owner.
fn owns(desired: &Desired, pod: &MemberPod) -> bool {
    pod.owner_uid.as_deref() == Some(desired.uid.as_str())
}

/// Whether a volume can run a member, now and later.
fn is_usable(desired: &Desired, volume: &Volume) -> bool {
    is_ours(desired, volume) && !volume.deleting
}

/// A duration from the spec; `otherwise` if it is invalid, which the schema does not allow.
fn duration_or(text: &str, otherwise: SignedDuration) -> SignedDuration {
    let given = parse_duration(text).ok().and_then(|given| SignedDuration::try_from(given).ok());
    given.unwrap_or(otherwise)
}

/// Whether a volume belongs to this EtcdCluster, or was adopted by it.
pub(crate) fn is_ours(desired: &Desired, volume: &Volume) -> bool {
    let owner = volume.cluster_uid.as_deref();
    owner == Some(desired.uid.as_str()) || (owner.is_some() && owner == desired.adopt.as_deref())
}
