//! etcd's auth.

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::access::is_closed_until_auth;
use crate::observed::Inputs;
use crate::tls::credentials::{Auth, SecretProblem};

/// Turns etcd's auth on or off as wanted, once the cluster serves. The operator cannot lock itself out, because
/// its certificate is that of `root`.
pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let wanted = desired.wants_auth;
    let has_quorum = observed.record.cluster_id.is_some() && observed.listed().is_some();
    let state = match observed.credentials.auth {
        Some(Auth::Off) if wanted => "off",
        // A new user outdates the signed tokens of all clients, so after a handover the user chooses the time.
        Some(Auth::Unfinished) if wanted && desired.spec.handover.is_none() => {
            "on, but the cluster's clients have no user"
        }
        Some(Auth::Unfinished | Auth::On) if desired.spec.auth.enabled == Some(false) => "still on",
        Some(Auth::LeftByFence) if !wanted => "still on",
        Some(Auth::On) if is_closed_until_auth(observed) => return plan.report(awaits_users(cluster.inputs)),
        Some(_) | None => return,
    };
    if !desired.tls() {
        return;
    }
    plan.report(pending_finding(wanted, state, is_closed_until_auth(observed)));
    // Only a certificate that is not root's would lock the operator out. No other problem delays turning auth on.
    let is_of_operator_secret =
        |problem: &SecretProblem| desired.secrets().is_some_and(|own| own.operator == problem.secret);
    let may_lock_out = observed
        .credentials
        .problems
        .iter()
        .any(|problem| is_of_operator_secret(problem) && problem.ends.is_none());
    if has_quorum && !(wanted && may_lock_out) {
        plan.ensure.push(Ensure::Auth(wanted));
    }
}

fn pending_finding(wanted: bool, state: &str, is_closed_until_auth: bool) -> Finding {
    let when = if wanted {
        "on as soon as the cluster has quorum and the operator's certificate can be used"
    } else {
        "off as soon as the cluster has quorum"
    };
    let closed = if is_closed_until_auth { " Until then no member is in the Service." } else { "" };
    Finding::waiting(
        ClusterReason::AuthPending,
        format!("etcd's auth is {state}. It is turned {when}.{closed}"),
    )
}

fn awaits_users(Inputs { desired, observed }: Inputs) -> Finding {
    let failure = observed
        .credentials
        .users_failure
        .as_ref()
        .map(|why| format!("That has failed, and is retried: {why}. "));
    let next = format!(
        "{}If that lasts, see kubectl quorate users {} -n {}, and the operator's log.",
        failure.unwrap_or_default(),
        desired.name,
        desired.namespace
    );
    Finding::waiting(
        ClusterReason::AuthPending,
        format!("The members enter the Service as soon as the users in etcd match the EtcdUsers. {next}"),
    )
}
