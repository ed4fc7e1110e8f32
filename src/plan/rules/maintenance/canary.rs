//! Deletes the canary Pod, which the rules `restart` and `restore` create.

use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::desired::settings;
use crate::facts::canary::{failure, has_passed, runs_spec, tests_current_spec};
use crate::facts::precedence::WaitingVoter;
use crate::facts::restart_cause::find_restart_cause;
use crate::observed::Inputs;

/// Deletes the canary Pod when it is of no use any more: it has tested a backup; no member waits for it; the spec is verified; the spec
/// was edited again, even if only so that the Pod finds a node; the Pod has ended without a result; or a voter needs its room.
pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let Inputs { desired, observed } = inputs;
    let Some(pod) = observed.objects.canary_pod.as_ref().filter(|pod| !pod.deleting) else { return };
    let current_settings = Some(settings::hash(desired));
    let has_waiting_member = observed.pods.iter().any(|(name, pod)| {
        pod.settings != current_settings || find_restart_cause(inputs, name, pod).is_some()
    });
    let verified = has_passed(inputs) || observed.pods.keys().any(|name| runs_spec(inputs, name));
    let has_no_result = pod.ended() && failure(pod).is_none();
    let tests_backup = pod.starts_from.is_some();
    let is_useless =
        tests_backup || !has_waiting_member || verified || !tests_current_spec(desired, pod) || has_no_result;
    if is_useless
        || WaitingVoter::find(inputs, cluster.roster.as_ref()).is_some_and(|voter| voter.displaces(pod))
    {
        plan.ensure.push(Ensure::DeleteCanary { uid: pod.uid.clone() });
    }
}
