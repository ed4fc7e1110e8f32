//! etcd's auth.

use quorate_api::reason::Reason;

use crate::actions::finding::Finding;
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::observed::Inputs;
use crate::tls::credentials::Auth;

/// Turns etcd's auth on or off as the spec says, once the cluster serves. The operator cannot lock itself out, because
/// its certificate is that of `root`.
pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let wanted = desired.spec.auth.enabled;
    let serves = observed.record.cluster_id.is_some() && observed.listed().is_some();
    let is = match observed.credentials.auth {
        Some(Auth::Off) if wanted => "off",
        // A new user outdates the signed tokens of all clients, so after a handover the user chooses the time.
        Some(Auth::Unfinished) if wanted && desired.spec.handover.is_none() => {
            "on, but the cluster's clients have no user"
        }
        Some(Auth::Unfinished | Auth::On) if !wanted => "still on",
        Some(_) | None => return,
    };
    if !desired.tls() {
        return;
    }
    plan.report(pending(wanted, is));
    if serves && observed.credentials.problems.is_empty() {
        plan.ensure.push(Ensure::Auth(wanted));
    }
}

fn pending(wanted: bool, is: &str) -> Finding {
    let to = if wanted { "on" } else { "off" };
    Finding::waiting(
        Reason::AuthPending,
        format!(
            "spec.auth.enabled is {wanted}, but etcd's auth is {is}. It is turned {to} as soon as the cluster serves and no Secret of spec.tls.secrets is damaged."
        ),
    )
}
