//! Why a member must be restarted. The rule `restart` decides when.

use jiff::SignedDuration;
use quorate_api::cluster::RepairMode;
use quorate_api::replacement::Phase;

use super::access::restarts_for_withdrawal;
use super::defragmentation::must_restart;
use super::loaded_files::restarts_for_renewed_ca;
use super::replacement::RunningReplacement;
use super::unfit_node::must_move;
use crate::actions::{Plan, StatusUpdate};
use crate::observed::Inputs;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::tls::credentials::{RotationStage, SecretState};

/// Why a member must be restarted. The message is for the event about its Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RestartCause {
    #[error("a user has requested the restart of its member")]
    Requested,
    #[error("the spec was edited; the Pod is recreated on its volume")]
    Edited,
    /// Only `spec.resources` was edited. The member gets them without a restart, if Kubernetes permits that.
    #[error("{}", Self::Edited)]
    Resources,
    #[error(
        "etcd trusts the old certificate authorities until it is restarted; the Pod is recreated on its volume"
    )]
    Authorities,
    #[error(
        "the CA that etcd has loaded expires soon, and ca.crt has a later one; the Pod is recreated on its volume"
    )]
    RenewedCa,
    #[error("its clients move to other members before it is defragmented")]
    Defragmentation,
    #[error("its file system is enlarged only when a Pod starts")]
    Expansion,
    #[error("access was withdrawn, and only a restart ends the watches that were open then")]
    Withdrawal,
}

impl RestartCause {
    /// Whether a restart for this cause needs a slot: the cause often arises in many clusters at once, and can wait.
    pub(crate) fn needs_slot(self) -> bool {
        match self {
            Self::Edited | Self::Authorities | Self::RenewedCa => true,
            Self::Requested
            | Self::Resources
            | Self::Defragmentation
            | Self::Expansion
            | Self::Withdrawal => false,
        }
    }
}

/// Why the member with this name and Pod must be restarted, if it must.
pub(crate) fn find_restart_cause(inputs: Inputs, name: &str, pod: &MemberPod) -> Option<RestartCause> {
    let Inputs { desired, observed } = inputs;
    let drift = Drift::of(desired, pod);
    // During a downgrade the members wait until their data are ready for the lower version (the rule `downgrade`).
    let waits = desired.release.next.is_some() && !desired.release.needs_patch_for_downgrade(observed, name);
    match drift {
        Some(Drift::Requested) => return Some(RestartCause::Requested),
        Some(Drift::Edited) if !waits => return Some(RestartCause::Edited),
        Some(Drift::Edited | Drift::Resources | Drift::EditedBefore | Drift::AtNextRestart) | None => {}
    }
    if restarts_for_withdrawal(inputs, pod) {
        return Some(RestartCause::Withdrawal);
    }
    if restarts_for_renewed_ca(inputs, name, pod) {
        return Some(RestartCause::RenewedCa);
    }
    let defragmentation_cause = || must_restart(observed, name, pod).then_some(RestartCause::Defragmentation);
    let expansion = || awaits_expansion(inputs, name, pod).then_some(RestartCause::Expansion);
    let resources = || (drift == Some(Drift::Resources) && !waits).then_some(RestartCause::Resources);
    trusts_old_cas(inputs, name)
        .then_some(RestartCause::Authorities)
        .or_else(defragmentation_cause)
        .or_else(expansion)
        .or_else(resources)
}

/// Whether a member is not restarted, because it is being replaced or must leave its node. A new Pod might not return to that node,
/// and the replacement needs the member to serve until the data are compared and the new member votes.
pub(crate) fn is_replaced_instead(inputs: Inputs, name: &str) -> bool {
    let Inputs { desired, observed } = inputs;
    let is_replaced = RunningReplacement::of(observed)
        .is_some_and(|running| observed.record.members.get(name) == Some(&running.id));
    is_replaced || desired.spec.repair.mode == RepairMode::Auto && must_move(inputs, name).is_some()
}

/// Like [`is_replaced_instead`], but also true if this plan starts the replacement, which the observation does not show yet.
pub(crate) fn is_leaving(inputs: Inputs, plan: &Plan, name: &str) -> bool {
    let id = inputs.observed.record.members.get(name).map(ToString::to_string);
    let begins =
        |update: &StatusUpdate| update.status.phase == Some(Phase::Running) && update.status.member_id == id;
    is_replaced_instead(inputs, name) || plan.replacements.iter().any(begins)
}

/// A kubelet enlarges a mounted file system within this time, if the storage driver can do that.
const ONLINE_EXPANSION_TIME: SignedDuration = SignedDuration::from_mins(5);

/// Whether a member must restart so that its file system is enlarged. Pods of 0.1.0 (format 1), whose guard does not drain clients, are
/// left out, because an upgrade of Quorate restarts no member.
fn awaits_expansion(Inputs { observed, .. }: Inputs, name: &str, pod: &MemberPod) -> bool {
    let since = observed.volumes.get(name).and_then(|volume| volume.resize_pending);
    pod.drains
        && since.is_some_and(|since| {
            pod.created < Some(since) && observed.now.duration_since(since) >= ONLINE_EXPANSION_TIME
        })
}

/// Whether a member still trusts retired CAs, and a restart would end that. The member must already serve the certificate in its
/// Secret: then the kubelet has updated the trusted CAs, too, and the next start reads them.
fn trusts_old_cas(inputs: Inputs, name: &str) -> bool {
    let credentials = &inputs.observed.credentials;
    let retiring = matches!(&credentials.authority, SecretState::Usable(authority) if authority.stage == RotationStage::Retiring);
    let presented = credentials.presented.get(name);
    retiring && presented.is_some_and(|presented| presented.current && presented.accepts_old == Some(true))
}
