//! The objects that all members share: certificates, Services, PodDisruptionBudget and ConfigMap.

mod ca_owners;
pub(crate) mod certificates;
mod user_cas;

use self::certificates::{plan_certificates, secret_problem, unknown_ca};
use self::user_cas::{ca_problems, note_loaded_files};
use crate::actions::finding::Finding;
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::budget;
use crate::manifests::network;
use crate::observed::Inputs;
use crate::steps::objects::{ensure_object, taken_names};
use crate::tls::chains::rejects_server_certificate;
use crate::tls::pem;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let roster = cluster.roster.as_ref();
    let Inputs { desired, observed } = inputs;
    plan.ensure.extend(note_loaded_files(inputs));
    let trust = if desired.secrets().is_some() {
        plan.report_all(problems_by_urgency(inputs));
        plan.report_all(unknown_ca(inputs));
        let is_wrong = rejects_server_certificate(&observed.objects.files.chains);
        observed.credentials.trust.clone().filter(|trust| !is_wrong && pem::is_loadable(trust.as_bytes()))
    } else if desired.tls() {
        plan_certificates(cluster, plan)
    } else {
        None
    };
    plan.findings.extend(taken_names(inputs));
    for (kind, manifest) in network::all(inputs, &budget::wanted_budget(inputs, roster), trust.as_deref()) {
        let planned = plan.ensure.len();
        let removal = network::without_former_keys(observed, kind, &manifest);
        ensure_object(observed, kind, manifest, plan);
        // Former keys are removed only if nothing else is written: the patch names the resourceVersion, which an apply would change.
        if plan.ensure.len() == planned {
            plan.ensure.extend(removal.map(|patch| Ensure::Patch { kind, patch }));
        }
    }
}

/// Reports problems of the user's Secret for applications. No member mounts it, so this rule runs last, where it blocks no restart.
pub(crate) fn report_client_secret(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let problems =
        observed.credentials.problems.iter().filter(|problem| !problem.is_needed_by_members(desired));
    if desired.secrets().is_some() {
        plan.report_all(problems.map(|problem| secret_problem(observed, problem)));
    }
}

/// The problems of the user's CAs and certificates. The condition shows only one coming expiry, so the soonest comes first.
fn problems_by_urgency(inputs: Inputs) -> impl Iterator<Item = Finding> {
    let Inputs { desired, observed } = inputs;
    let of_cas = ca_problems(inputs).into_iter().map(|problem| (problem.coming_end(), problem.into()));
    let needed = observed.credentials.problems.iter().filter(|problem| problem.is_needed_by_members(desired));
    let of_secrets = needed.map(|problem| {
        let coming_end = problem.ends.filter(|end| *end > observed.credentials.read_at);
        (coming_end, secret_problem(observed, problem).into())
    });
    let mut problems: Vec<(_, Finding)> = of_cas.chain(of_secrets).collect();
    problems.sort_by_key(|(coming_end, _)| *coming_end);
    problems.into_iter().map(|(_, finding)| finding)
}
