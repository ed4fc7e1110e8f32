//! What a plan consists of.

pub(crate) mod deletion;
pub mod finding;
pub mod reason;
pub(crate) mod retired;
pub(crate) mod wait;

use std::fmt::Display;
use std::ops::{Deref, DerefMut};

use quorate_api::reason::Reason;
use quorate_api::replacement::EtcdMemberReplacementStatus;
use quorate_etcd::membership::Call;
use quorate_etcd::survey::ListedMember;
use quorate_etcd::{ClusterId, MemberId};
use serde_json::Value;

use self::finding::Finding;
use self::wait::Wait;
use crate::kind::ObjectKind;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;
use crate::observed::own_keys;
use crate::observed::record::Record;
use crate::observed::silence::SilenceNote;
use crate::tls::credentials::Leaf;
use crate::tls::rotation;

/// The operator's next actions, and its messages.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// A new record for the status. It is stored before anything else is done, and then everything is observed again.
    pub record: Option<Record>,
    /// Objects to create or change, in this order. These actions can be repeated, and delete no member's Pod or volume.
    pub ensure: Vec<Ensure>,
    /// The only action that may delete a member's Pod or volume, or change the member list.
    pub step: Option<Step>,
    /// New status of EtcdMemberReplacements.
    pub replacements: Vec<StatusUpdate>,
    /// Names of the EtcdMemberReplacements of old repairs, which are deleted.
    pub old_repairs: Vec<String>,
    /// Messages for users, worst first.
    pub findings: Vec<Finding>,
}

impl Plan {
    pub(crate) fn report(&mut self, what: impl Into<Finding>) {
        self.findings.push(what.into());
    }

    pub(crate) fn report_all(&mut self, all: impl IntoIterator<Item = impl Into<Finding>>) {
        self.findings.extend(all.into_iter().map(Into::into));
    }
}

/// A plan while the rules make it. Rules only add findings; [`Draft::finish`] decides their order, and which of them need a user.
#[derive(Default)]
pub(crate) struct Draft {
    plan: Plan,
    is_final: bool,
    /// Why no member restarts in this plan, although one is due.
    pub(crate) restart_wait: Option<Wait>,
    /// Why the slow member does not restart, although that would help its clients.
    pub(crate) slow_member_wait: Option<Wait>,
    /// Name of the member that the operator replaces by itself. Its problems need no user.
    pub(crate) member_in_repair: Option<String>,
    /// A step without which the PodDisruptionBudget permits no eviction. It takes the place of a restart or a drain.
    pub(crate) step_before_eviction: Option<Step>,
}

impl Draft {
    /// Replaces everything that earlier rules have planned by `plan`, if there is one. No further rule runs then.
    pub(crate) fn replace(&mut self, plan: Option<Plan>) {
        if let Some(plan) = plan {
            *self = Self { plan, is_final: true, ..Self::default() };
        }
    }

    pub(crate) fn is_final(&self) -> bool {
        self.is_final
    }

    /// The findings so far that need a user.
    pub(crate) fn stalled_findings(&self) -> impl Iterator<Item = &Finding> {
        self.plan.findings.iter().filter(|finding| needs_user(finding, self.member_in_repair.as_ref()))
    }

    pub(crate) fn finish(self) -> Plan {
        let mut plan = self.plan;
        for finding in &mut plan.findings {
            finding.stalled = needs_user(finding, self.member_in_repair.as_ref());
        }
        plan.findings.sort_by_key(|finding| (!finding.stalled, finding.rank));
        if matches!(plan.step, Some(Step::Drain { .. } | Step::Restart(_))) {
            plan.step = self.step_before_eviction.or(plan.step);
        }
        plan
    }
}

fn needs_user(finding: &Finding, member_in_repair: Option<&String>) -> bool {
    finding.stalled && finding.member.as_ref().is_none_or(|member| Some(member) != member_in_repair)
}

impl Deref for Draft {
    type Target = Plan;

    fn deref(&self) -> &Plan {
        &self.plan
    }
}

impl DerefMut for Draft {
    fn deref_mut(&mut self) -> &mut Plan {
        &mut self.plan
    }
}

/// The new status of an EtcdMemberReplacement. It is written only if the object still has this resourceVersion.
#[derive(Clone, Debug, PartialEq)]
pub struct StatusUpdate {
    /// Name of the EtcdMemberReplacement.
    pub name: String,
    /// resourceVersion from which the status was made.
    pub resource_version: String,
    pub status: EtcdMemberReplacementStatus,
    /// The reason and the message of an event about the change.
    pub note: Option<(Reason, String)>,
}

/// A write that can be repeated: it creates or changes an object or a setting, or deletes an auxiliary object.
#[derive(Debug, PartialEq)]
pub enum Ensure {
    /// Creates the Secret with the CAs. An existing one is never overwritten.
    Authority,
    /// Writes a Secret with leaf certificates.
    Leaf(Leaf),
    /// Begins the next stage in the rotation of the CAs.
    ChangeAuthority(rotation::RotationStep),
    /// Sets an annotation of a Pod.
    Annotate { pod: String, uid: String, annotation: &'static str, value: String },
    /// Orders the guard of a member to stop etcd, after each of the `witnesses` has committed an entry. Idle members on stalled
    /// disks still read with quorum.
    Disconnect { member: String, uid: String, order: SilenceNote, witnesses: Vec<String> },
    /// Gives a running Pod the resources of the spec.
    Resize {
        pod: Precondition,
        /// The value to set in the annotation [`crate::names::RESIZE_AFTER`] first. `None` if that annotation marks an earlier change.
        after: Option<i64>,
        /// Resources of the Pod's etcd container.
        resources: Value,
        /// Annotations to set on the Pod after the resize.
        annotations: Value,
    },
    /// Creates the canary Pod, which tests the edited spec or a backup.
    CreateCanary { manifest: Value },
    /// Deletes the canary Pod.
    DeleteCanary {
        /// UID of the Pod.
        uid: String,
    },
    /// Deletes an object that is no longer needed: the EndpointSlice or Service of an alias, or the Secret of a former member.
    Delete { kind: ObjectKind, name: String, uid: String },
    /// Writes this ledger and its revocation list, and creates their ConfigMap if that is missing.
    Revocations(Box<crate::tls::revocation::Ledger>),
    /// Turns etcd's auth on or off.
    Auth(bool),
    /// Server-side apply to an object of this cluster.
    Apply {
        kind: ObjectKind,
        /// The fields to set.
        manifest: Value,
    },
    /// A merge patch for an object of this cluster. Unlike an apply, it can remove what was set when the object was created.
    Patch { kind: ObjectKind, patch: Value },
    /// Server-side apply of a volume's record that only requests more space. It is a write of its own, because a quota may refuse it.
    Grow {
        /// The volume with its record and the larger request.
        manifest: Value,
    },
    /// Creates the EtcdMemberReplacement of a member that moves for an edit of the spec. The move needs a slot ([`crate::facts::slot`]).
    Move { manifest: Value },
    /// Creates an object. An existing object of that name is not changed.
    Create { kind: ObjectKind, manifest: Value },
}

impl Ensure {
    /// Whether this write only tidies the labels, annotations or data keys of a Service, ConfigMap or volume. If it is refused, the
    /// object still has all that a member needs.
    pub fn is_metadata_patch(&self) -> bool {
        matches!(self, Self::Patch { kind, .. } if own_keys::KINDS.contains(kind))
    }
}

/// An action that deletes something or changes the member list, with the observed state on which it depends.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    DeletePod(Precondition),
    /// Deletes the Pod of a healthy member, which is recreated on its volume.
    Restart(Precondition),
    /// Stops a healthy voter that is removed next, so that its clients' connections end in order. With `permits_evictions` the Pod
    /// is evicted, so that the PodDisruptionBudget decides between this step and the drain of a node.
    Drain {
        pod: Precondition,
        permits_evictions: bool,
    },
    /// Asks the member with this name to defragment its database.
    Defragment(String),
    /// Deletes a member's Pod, for hibernation or a restore.
    Stop(Precondition),
    /// Deletes a volume that has never contained a member's data, or whose member is verified to have left.
    DeleteVolume(Precondition, Option<Unlisted>),
    /// Asks a slow member to hand the leadership over, if it leads. This needs no member list, since under a slow leader no read may
    /// end in time, and raft hands over only to a voter that has the whole log.
    Resign {
        member: String,
        successor: MemberId,
        /// The reason, for the event.
        why: String,
    },
    /// Changes etcd's member list, or moves the leadership.
    Change(MemberChange),
}

/// The evidence that a volume's member has left the member list. The operator checks it again before it deletes the volume.
#[derive(Clone, Debug, PartialEq)]
pub struct Unlisted {
    /// The member that is asked for the member list.
    pub via: String,
    /// The peer URL that must not be in the list.
    pub peer_url: String,
    /// The member ID that must not be in the list.
    pub id: Option<MemberId>,
}

/// Calls to etcd, with the member list and the leader on which they depend. The calls are made directly after each other,
/// because between two promotions or two removals the number of voters is even.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberChange {
    /// The name of the member or the ID of the guest that is asked: the leader, if it is known.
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

/// The object that a step deletes, or the Pod that is resized, as it was observed.
#[derive(Clone, Debug, PartialEq)]
pub struct Precondition {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    /// The reason, for the event.
    pub why: String,
}

impl MemberPod {
    /// The precondition for a step on this Pod, in its observed version.
    pub(crate) fn precondition(&self, name: &str, why: impl Display) -> Precondition {
        let uid = self.uid.clone();
        let resource_version = self.resource_version.clone();
        Precondition { name: name.to_owned(), uid, resource_version, why: why.to_string() }
    }
}

impl Volume {
    /// The precondition for a step on this volume, in its observed version.
    pub(crate) fn precondition(&self, name: &str, why: impl Display) -> Precondition {
        let uid = self.uid.clone();
        let resource_version = self.resource_version.clone();
        Precondition { name: name.to_owned(), uid, resource_version, why: why.to_string() }
    }
}

/// A plan that only stores this record in the status.
pub(crate) fn plan_to_store(record: Record) -> Plan {
    Plan { record: Some(record), ..Plan::default() }
}
