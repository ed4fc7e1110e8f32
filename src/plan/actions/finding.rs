//! Messages for users, from which the conditions and events are made.

use std::fmt::Display;

use crate::actions::reason::ClusterReason;
use crate::desired::{Desired, InvalidSpec};
use crate::kind::ObjectKind;
use crate::names;
use crate::ownership::Holder;

/// A message for users.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The reason for conditions and events. Users rely on its name.
    pub reason: ClusterReason,
    /// Name of the member that the message is about, if any.
    pub member: Option<String>,
    /// What is wrong, what the operator does, and what the user can do.
    pub message: String,
    /// Whether the operator cannot continue until a user acts.
    pub stalled: bool,
    pub rank: Rank,
}

/// Decides which findings a plan lists first, among those that need a user and among those that do not. Conditions show the first
/// finding that applies to them. Findings of the same rank stay in the order in which they were reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Why the operator does not replace a member. The findings about that member only describe its symptom.
    BlockedRepair,
    /// The members' data differ.
    Dispute,
    /// Foreign members vote, so the remedies of other findings, such as stopping a Pod, may cost the quorum.
    ForeignMembers,
    /// Members or their data are gone, so the remedies for single members do not apply.
    LostMembers,
    Ordinary,
}

impl Finding {
    /// The apiserver has refused a write to the object `object`.
    pub fn refused(desired: &Desired, object: &str, why: &str, remedy: &str) -> Self {
        let why = why.trim_end_matches('.');
        let message =
            format!("Kubernetes refuses a write: {why}. {remedy} The operator tries again within 30 s.");
        let member = object.strip_suffix("-tls").unwrap_or(object);
        let member = names::serial(&desired.name, member).map(|_| member);
        Self::waiting(ClusterReason::ReconcileError, message).about(member)
    }

    /// A setting is invalid, and the operator works with a fallback. The finding is not stalled, because the condition `Stalled`
    /// would hide worse problems, and make Flux fail its health check.
    pub fn invalid(setting: &InvalidSpec) -> Self {
        Self::waiting(
            ClusterReason::InvalidSpec,
            format!("{setting}. Repairs, renewals and backups continue meanwhile."),
        )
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
                return Self::waiting(ClusterReason::NameTaken, message).about(member);
            }
        };
        let message = format!(
            "The {kind} {object} belongs to {whose}, so the operator leaves the object as it is. Delete or rename it, or use another name for the EtcdCluster."
        );
        Self::stalled(ClusterReason::NameTaken, message).about(member)
    }

    /// A finding that needs no user: the operator continues by itself.
    pub fn waiting(reason: ClusterReason, message: impl Display) -> Self {
        Self { reason, member: None, message: message.to_string(), stalled: false, rank: Rank::Ordinary }
    }

    /// A finding that needs a user: the operator cannot continue until one acts.
    pub fn stalled(reason: ClusterReason, message: impl Display) -> Self {
        Self { stalled: true, ..Self::waiting(reason, message) }
    }

    pub(crate) fn ranked(self, rank: Rank) -> Self {
        Self { rank, ..self }
    }

    pub(crate) fn about<'a>(self, member: impl Into<Option<&'a str>>) -> Self {
        Self { member: member.into().map(str::to_owned), ..self }
    }
}
