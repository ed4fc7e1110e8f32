//! The objects that all members share: certificates, Services, PodDisruptionBudget and ConfigMap.

mod ca_owners;
pub(crate) mod certificates;
mod user_cas;

use self::certificates::{plan_certificates, secret_problem, unknown_ca};
use self::user_cas::{ca_problems, note_loaded_files};
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::budget;
use crate::manifests::network;
use crate::observed::Inputs;
use crate::steps::objects::{ensure_object, taken_names};
use crate::tls::pem;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let (inputs, roster) = (cluster.inputs, cluster.roster.as_ref());
    let Inputs { desired, observed } = inputs;
    plan.ensure.extend(note_loaded_files(inputs));
    let trust = if desired.secrets().is_some() {
        plan.report_all(ca_problems(inputs));
        plan.report_all(
            observed.credentials.problems.iter().map(|problem| secret_problem(observed, problem)),
        );
        plan.report_all(unknown_ca(inputs));
        observed.credentials.trust.clone().filter(|trust| pem::is_loadable(trust.as_bytes()))
    } else if desired.tls() {
        plan_certificates(cluster, plan)
    } else {
        None
    };
    plan.findings.extend(taken_names(inputs));
    for (kind, manifest) in network::all(inputs, &budget::wanted_budget(inputs, roster), trust.as_deref()) {
        let (planned, removal) = (plan.ensure.len(), network::without_former_keys(observed, kind, &manifest));
        ensure_object(observed, kind, manifest, plan);
        // The patch names the resourceVersion, which an apply would change.
        if plan.ensure.len() == planned {
            plan.ensure.extend(removal.map(|manifest| Ensure::Apply { kind, manifest }));
        }
    }
}
