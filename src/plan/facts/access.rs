//! Whether auth and certificate revocation keep unauthorized clients out of the cluster.

use serde_json::Value;

use super::owned::owns_pod;
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::{Inputs, Observed};
use crate::tls::credentials::Auth;
use crate::tls::revocation::listed_version;
use crate::users::withdrawals::{Cause, Withdrawals};

/// Whether a cluster with new data must turn auth on before it serves clients. An adopted etcd has its clients already.
pub(crate) fn needs_auth_first(desired: &Desired) -> bool {
    desired.wants_auth && desired.tls() && desired.spec.handover.is_none()
}

/// Whether a cluster with new data serves clients only after a sync of its users: for auth (U-8), or for the revocations in a backup (U-11).
pub(crate) fn begins_closed(desired: &Desired) -> bool {
    needs_auth_first(desired) || desired.spec.start_from.is_some() && can_recover_revocations(desired)
}

fn can_recover_revocations(desired: &Desired) -> bool {
    keeps_ledger(desired) && desired.spec.handover.is_none()
}

/// Whether the bootstrap record keeps all members out of the client Service ([`begins_closed`]).
pub(crate) fn is_closed_until_auth(observed: &Observed) -> bool {
    observed.record.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.awaits_auth)
}

/// Whether members that wait for auth may enter the client Service now.
pub(crate) fn may_open(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let credentials = &observed.credentials;
    let is_protected = credentials.auth == Some(Auth::On) && !credentials.awaits_users;
    (!needs_auth_first(desired) || is_protected && observed.record.cluster_id.is_some())
        && !awaits_recovered_revocations(inputs)
}

/// Whether a cluster stays closed because the revocations in its data are not read yet, or not in effect (U-11).
pub(crate) fn awaits_recovered_revocations(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    is_closed_until_auth(observed)
        && can_recover_revocations(desired)
        && (observed.credentials.awaits_users || restarts_before_opening(inputs))
}

/// Whether the members stay out of the Service until they have restarted with the revocations of their data (U-11).
pub(crate) fn restarts_before_opening(inputs: Inputs) -> bool {
    is_closed_until_auth(inputs.observed)
        && withdrawals(inputs).causes().any(|cause| cause == Cause::Recovery)
}

/// Whether a cluster can withdraw access, and so needs the ConfigMap: it has a CA whose certificates the operator can revoke, or tenants.
pub fn keeps_ledger(desired: &Desired) -> bool {
    let spec = &desired.spec;
    desired.tls() && (desired.secrets().is_none() || spec.tls.ca_secret_ref.is_some() || spec.has_tenants())
}

/// The record of withdrawn access.
pub(crate) fn withdrawals(inputs: Inputs) -> Withdrawals {
    revocations_config_map(inputs).map_or_default(Withdrawals::of)
}

/// Whether the member restarts now, to end the watches of clients that have lost their access (U-9).
pub(crate) fn restarts_for_withdrawal(inputs: Inputs, pod: &MemberPod) -> bool {
    withdrawals(inputs).restarts(pod.withdrawal_stamp)
}

/// The Pods of this EtcdCluster, also those that are being deleted: their members may still have clients.
pub(crate) fn own_pods(
    Inputs { desired, observed }: Inputs<'_>,
) -> impl Iterator<Item = (&String, &MemberPod)> {
    observed.pods.iter().filter(move |(_, pod)| owns_pod(desired, pod))
}

/// The ConfigMap with the revocation list.
pub fn revocations_config_map(Inputs { desired, observed }: Inputs<'_>) -> Option<&Value> {
    observed.objects.children.get(&(ObjectKind::ConfigMap, names::revocations_config_map(&desired.name)))
}

/// Whether the revocation ConfigMap is missing and should be created: the cluster needs it, or a Pod mounts it.
pub(crate) fn awaits_revocations(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let is_needed = match desired.secrets() {
        Some(_) => keeps_ledger(desired),
        None => observed.credentials.uids.contains_key(&names::authority(&desired.name)),
    };
    let is_taken = observed
        .objects
        .taken
        .contains_key(&(ObjectKind::ConfigMap, names::revocations_config_map(&desired.name)));
    let is_mounted = own_pods(inputs).any(|(_, pod)| pod.checks_revocations);
    (is_needed || is_mounted) && !is_taken && revocations_config_map(inputs).is_none()
}

/// A message about how certificates let clients bypass auth or a revocation, with the remedy.
pub fn describe_auth_bypass(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    observed.credentials.bypass.clone().or_else(|| {
        revocations_config_map(inputs).and_then(listed_version)?;
        let pods = own_pods(inputs).filter(|(_, pod)| !pod.checks_revocations);
        let members: Vec<&str> = pods.map(|(name, _)| name.as_str()).collect();
        (!members.is_empty()).then(|| {
            format!(
                "Revoked certificates are still accepted by {}, whose Pods are older than the revocation list. Restart the members once: kubectl quorate restart {} -n {}.",
                members.join(", "),
                desired.name,
                desired.namespace
            )
        })
    })
}
