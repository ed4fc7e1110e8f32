//! The revocation list, and its way into the Pods.

use quorate_api::reason::Reason;

use crate::actions::finding::Finding;
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::access::{awaits_revocations, revocations};
use crate::facts::owned::owns;
use crate::names;
use crate::observed::Inputs;
use crate::tls::revocation::{ISSUED, Ledger, has_list, listed_version};

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let Some(stored) = revocations(cluster.inputs) else {
        plan.ensure
            .extend(awaits_revocations(cluster.inputs).then(|| Ensure::Revocations(Ledger::default())));
        return;
    };
    let Ok(mut ledger) = Ledger::of(stored) else {
        return plan.report(damaged(&names::revocations(&desired.name)));
    };
    ledger.end_mirrors(desired.mirror_consent.as_ref(), observed.now);
    let version = listed_version(stored);
    if version != ledger.version().as_deref() || !has_list(stored) {
        plan.ensure.push(Ensure::Revocations(ledger));
    } else if let Some(version) = version {
        // Kubelets otherwise need up to two minutes.
        let pods = observed.pods.iter().filter(|(_, pod)| {
            owns(desired, pod)
                && !pod.deleting
                && pod.checks_revocations
                && pod.revoked.as_deref() != Some(version)
        });
        plan.ensure.extend(pods.map(|(name, pod)| Ensure::Annotate {
            pod: name.clone(),
            uid: pod.uid.clone(),
            annotation: names::REVOKED,
            value: version.to_owned(),
        }));
    }
}

fn damaged(name: &str) -> Finding {
    Finding::waiting(
        Reason::SecretDamaged,
        format!(
            "{ISSUED} in the ConfigMap {name} cannot be read, so no further certificate is revoked. Undo the edit. Or delete the ConfigMap, which makes the revoked certificates valid again."
        ),
    )
}
