//! Keeps the revocation list up to date, in its ConfigMap and in the Pods.

use serde_json::Value;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::access::{awaits_revocations, revocations_config_map};
use crate::facts::owned::owns_pod;
use crate::names;
use crate::observed::Inputs;
use crate::tls::revocation::{ISSUED, Ledger, listed_version};

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let Some(stored) = revocations_config_map(cluster.inputs) else {
        plan.ensure
            .extend(awaits_revocations(cluster.inputs).then(|| Ensure::Revocations(Ledger::default())));
        return;
    };
    let Ok(mut ledger) = Ledger::of(stored) else {
        return plan.report(damaged_ledger_finding(&names::revocations_config_map(&desired.name)));
    };
    ledger.revoke_mirrors(desired.mirror_consent.as_ref(), observed.now);
    let version = listed_version(stored);
    if version != ledger.version().as_deref() {
        plan.ensure.push(Ensure::Revocations(ledger));
    } else if !ledger.matches_list(stored) {
        plan.ensure.push(Ensure::Revocations(ledger));
        // The repaired list has the version that the Pods have already, so they get another value.
        let damaged = stored.pointer("/metadata/resourceVersion").and_then(Value::as_str).unwrap_or_default();
        notify_kubelets(cluster.inputs, &format!("repaired-{damaged}"), plan);
    } else if let Some(version) = version {
        notify_kubelets(cluster.inputs, version, plan);
    }
}

/// Annotates the Pods, which makes their kubelets update the mounted list. They would otherwise need up to two minutes.
fn notify_kubelets(Inputs { desired, observed }: Inputs, value: &str, plan: &mut Draft) {
    let pods = observed.pods.iter().filter(|(_, pod)| {
        owns_pod(desired, pod)
            && !pod.deleting
            && pod.checks_revocations
            && pod.revoked.as_deref() != Some(value)
    });
    plan.ensure.extend(pods.map(|(name, pod)| Ensure::Annotate {
        pod: name.clone(),
        uid: pod.uid.clone(),
        annotation: names::REVOKED,
        value: value.to_owned(),
    }));
}

fn damaged_ledger_finding(name: &str) -> Finding {
    Finding::waiting(
        ClusterReason::SecretDamaged,
        format!(
            "{ISSUED} in the ConfigMap {name} cannot be read, so no further certificate is revoked. Undo the edit. Or delete the ConfigMap, which makes the revoked certificates valid again."
        ),
    )
}
