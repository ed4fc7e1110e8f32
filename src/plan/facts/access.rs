//! Whether auth and certificate revocation keep unauthorized clients out of the cluster.

use serde_json::Value;

use super::owned::owns_pod;
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::names;
use crate::observed::{Inputs, Observed};
use crate::tls::credentials::Auth;
use crate::tls::revocation::listed_version;

/// Whether a cluster with new data must turn auth on before it serves clients. An adopted etcd has its clients already.
pub(crate) fn needs_auth_first(desired: &Desired) -> bool {
    desired.wants_auth && desired.tls() && desired.spec.handover.is_none()
}

/// Whether the bootstrap record keeps all members out of the client Service until auth is on (U-8).
pub(crate) fn is_closed_until_auth(observed: &Observed) -> bool {
    observed.record.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.awaits_auth)
}

/// Whether members that wait for auth may enter the client Service now.
pub(crate) fn may_open(Inputs { desired, observed }: Inputs) -> bool {
    let credentials = &observed.credentials;
    let is_protected = credentials.auth == Some(Auth::On) && !credentials.awaits_users;
    !needs_auth_first(desired) || is_protected && observed.record.cluster_id.is_some()
}

/// The ConfigMap with the revocation list.
pub fn revocations_config_map(Inputs { desired, observed }: Inputs<'_>) -> Option<&Value> {
    observed.objects.children.get(&(ObjectKind::ConfigMap, names::revocations_config_map(&desired.name)))
}

/// Whether the revocation ConfigMap is missing and should be created: there is a CA whose certificates the operator can revoke, or a
/// Pod that mounts the ConfigMap.
pub(crate) fn awaits_revocations(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let has_ca = match desired.secrets() {
        Some(_) => desired.spec.tls.ca_secret_ref.is_some(),
        None => observed.credentials.uids.contains_key(&names::authority(&desired.name)),
    };
    let is_taken = observed
        .objects
        .taken
        .contains_key(&(ObjectKind::ConfigMap, names::revocations_config_map(&desired.name)));
    let is_mounted = observed.pods.values().any(|pod| owns_pod(desired, pod) && pod.checks_revocations);
    (has_ca || is_mounted) && !is_taken && revocations_config_map(inputs).is_none()
}

/// A message about how certificates let clients bypass auth or a revocation, with the remedy.
pub fn describe_auth_bypass(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    observed.credentials.bypass.clone().or_else(|| {
        revocations_config_map(inputs).and_then(listed_version)?;
        let pods = observed.pods.iter().filter(|(_, pod)| owns_pod(desired, pod) && !pod.checks_revocations);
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
