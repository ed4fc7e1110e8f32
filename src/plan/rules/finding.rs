//! Messages for users, from which the conditions and events are made.

use std::fmt::Display;

use quorate_api::reason::Reason;

use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::names;
use crate::ownership::Holder;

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
    pub fn refused(desired: &Desired, object: &str, why: &str, remedy: &str) -> Self {
        let message =
            format!("Kubernetes refuses a write: {why}. {remedy} The operator tries again within 30 s.");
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

/// A value that a rule reports as a [`Finding`]. Its `Display` is the message.
pub(super) trait IntoFinding: Display + Sized {
    fn reason(&self) -> Reason;

    /// Whether the operator cannot continue until a user acts.
    fn is_stalled(&self) -> bool;

    /// Name of the member that it is about, if any.
    fn member(&self) -> Option<&str> {
        None
    }

    fn into_finding(self) -> Finding {
        Finding {
            reason: self.reason(),
            member: self.member().map(str::to_owned),
            message: self.to_string(),
            stalled: self.is_stalled(),
        }
    }
}
