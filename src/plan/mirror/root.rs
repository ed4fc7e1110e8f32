//! The Secrets of etcd's user root that a fence of roles uses: those in `fence.root`, or else those implied by `sites`.
//!
//! **Invariant:** root's Secret is never taken from another namespace. Consent to a mirror covers the keys, not the users and roles.

use quorate_api::mirror::{MirrorSite, RootAccess};
use quorate_api::reference::SecretRef;

use super::desired::Desired;
use super::observed::{ClusterSeen, Observed};
use crate::names;

/// The site's entry in `fence.root`.
pub(super) fn explicit_root_access<'a>(desired: &'a Desired, site: &MirrorSite) -> Option<&'a RootAccess> {
    desired.spec.fence.as_ref()?.root.iter().find(|root| root.site == site.name)
}

/// Root's Secrets at a site; `None` if the spec neither names nor implies any.
pub fn access(desired: &Desired, site: &MirrorSite) -> Option<RootAccess> {
    if let Some(root) = explicit_root_access(desired, site) {
        return Some(root.clone());
    }
    let (tls_secret_ref, auth_secret_ref) = match (&site.external, &site.cluster_ref) {
        (Some(external), _) => (external.tls_secret_ref.clone(), external.auth_secret_ref.clone()),
        (None, Some(cluster))
            if cluster.namespace.as_ref().is_none_or(|other| *other == desired.namespace) =>
        {
            (Some(SecretRef { name: names::operator_certificate(&cluster.name) }), None)
        }
        (None, _) => (None, None),
    };
    if tls_secret_ref.is_none() && auth_secret_ref.is_none() {
        return None;
    }
    Some(RootAccess { site: site.name.clone(), tls_secret_ref, auth_secret_ref })
}

/// The message for a site that needs an entry in `fence.root` and has none.
pub(super) fn missing_entry(desired: &Desired, observed: &Observed, site: &MirrorSite) -> Option<String> {
    if explicit_root_access(desired, site).is_some() {
        return None;
    }
    let (why, secret) = match (access(desired, site), observed.clusters.get(&site.name)) {
        (None, _) if site.cluster_ref.is_some() => (
            "its EtcdCluster is in another namespace, from which root's Secret is not copied",
            "a copy of root's Secret in this namespace",
        ),
        (None, _) => ("it names no Secret", "a Secret of etcd's user root"),
        (Some(_), Some(ClusterSeen::Formed(cluster))) if !cluster.tls => (
            "its EtcdCluster has no TLS, and so no certificate of root",
            "an authSecretRef of etcd's user root",
        ),
        (Some(_), Some(ClusterSeen::Formed(cluster))) if !cluster.has_operators_ca => {
            ("its EtcdCluster uses your own certificates", "the Secret in its spec.tls.secrets.operator")
        }
        (Some(_), _) => return None,
    };
    Some(format!(
        "The site {} needs an entry in spec.fence.root, because {why}. Add one that names {secret}.",
        site.name
    ))
}
