//! Keeps the revocation list up to date, in its ConfigMap and in the Pods, and begins and ends the roll-outs for withdrawn access.

use serde_json::Value;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::access::{
    awaits_revocations, is_closed_until_auth, needs_auth_first, own_pods, revocations_config_map,
};
use crate::names;
use crate::observed::Inputs;
use crate::tls::revocation::{ISSUED, Ledger, listed_version};

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    plan.report_all(unread_revocations_finding(cluster.inputs));
    let Some(stored) = revocations_config_map(cluster.inputs) else {
        plan.ensure.extend(awaits_revocations(cluster.inputs).then(|| Ensure::Revocations(Box::default())));
        return;
    };
    let Ok(mut ledger) = Ledger::of(stored) else {
        return plan.report(damaged_ledger_finding(&names::revocations_config_map(&desired.name)));
    };
    let stored_withdrawals = ledger.withdrawals.clone();
    ledger.revoke_mirrors(desired.mirror_consent.as_ref(), observed.now);
    let is_any_pod_older =
        |stamp| own_pods(cluster.inputs).any(|(_, pod)| pod.withdrawal_stamp < Some(stamp));
    ledger.withdrawals.advance(is_any_pod_older, desired.spec.maintenance.window.as_ref(), observed.now);
    let version = listed_version(stored);
    if version != ledger.version().as_deref() {
        plan.ensure.push(Ensure::Revocations(Box::new(ledger)));
    } else if !ledger.matches_list(stored) {
        plan.ensure.push(Ensure::Revocations(Box::new(ledger)));
        // The repaired list has the version that the Pods have already, so they get another value.
        let damaged = stored.pointer("/metadata/resourceVersion").and_then(Value::as_str).unwrap_or_default();
        notify_kubelets(cluster.inputs, &format!("repaired-{damaged}"), plan);
    } else if ledger.withdrawals != stored_withdrawals {
        plan.ensure.push(Ensure::Revocations(Box::new(ledger)));
    } else if let Some(version) = version {
        notify_kubelets(cluster.inputs, version, plan);
    }
}

/// Annotates the Pods, which makes their kubelets update the mounted list. They would otherwise need up to two minutes.
fn notify_kubelets(inputs: Inputs, value: &str, plan: &mut Draft) {
    let pods = own_pods(inputs)
        .filter(|(_, pod)| !pod.deleting && pod.checks_revocations && pod.revoked.as_deref() != Some(value));
    plan.ensure.extend(pods.map(|(name, pod)| Ensure::Annotate {
        pod: name.clone(),
        uid: pod.uid.clone(),
        annotation: names::REVOKED,
        value: value.to_owned(),
    }));
}

/// Why a restored cluster without auth stays closed (U-11). With auth, the rule `auth` reports that.
fn unread_revocations_finding(Inputs { desired, observed }: Inputs) -> Option<Finding> {
    let why = observed.credentials.users_failure.as_ref()?;
    (is_closed_until_auth(observed) && !needs_auth_first(desired)).then(|| {
        let message = format!(
            "The members enter the Service as soon as the users and revocations in the backup are checked. That has failed, and is retried: {why}."
        );
        Finding::waiting(ClusterReason::AuthPending, message)
    })
}

fn damaged_ledger_finding(name: &str) -> Finding {
    Finding::waiting(
        ClusterReason::SecretDamaged,
        format!(
            "{ISSUED} in the ConfigMap {name} cannot be read, so no further certificate is revoked. Undo the edit. Or delete the ConfigMap, which makes the revoked certificates valid until they are read from etcd again, and restarts the members then."
        ),
    )
}
