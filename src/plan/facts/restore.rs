//! Which backup replaces the current data, and who has requested that.

use quorate_api::backup::StartFrom;

use super::canary::{failure, tests_current_spec};
use super::owned::owns_pod;
use crate::desired::Desired;
use crate::manifests::backup_store::mark;
use crate::observed::member_pod::MemberPod;
use crate::observed::{Inputs, Observed};

/// The backup for which the current data are discarded.
pub(crate) fn requested_backup<'a>(desired: &'a Desired, observed: &Observed) -> Option<&'a StartFrom> {
    let id = observed.record.cluster_id?.to_string();
    desired.spec.start_from.as_ref().filter(|from| from.gives_up.as_ref() == Some(&id))
}

/// The [`requested_backup`], once the cluster should run.
pub fn wanted<'a>(desired: &'a Desired, observed: &Observed) -> Option<&'a StartFrom> {
    if desired.stops_members() {
        return None;
    }
    requested_backup(desired, observed)
}

/// Name of the EtcdRestore that asks for the restore.
pub(crate) fn ordered_by(desired: &Desired) -> Option<&str> {
    desired.restore.as_ref().map(|restore| restore.name.as_str())
}

/// Whether members run although their data should be replaced. A running cluster does not stop by itself for a restore.
pub(crate) fn finds_members_running(Inputs { desired, observed }: Inputs) -> bool {
    wanted(desired, observed).is_some() && observed.pods.values().any(|pod| owns_pod(desired, pod))
}

/// Whether the canary Pod tests the wanted backup with the current spec.
pub(crate) fn is_tested_by(Inputs { desired, observed }: Inputs, pod: &MemberPod) -> bool {
    pod.starts_from == wanted(desired, observed).map(mark) && tests_current_spec(desired, pod)
}

/// Why the backup cannot be restored, if its test has shown that.
pub(crate) fn test_failure(inputs: Inputs) -> Option<String> {
    inputs
        .observed
        .objects
        .canary_pod
        .as_ref()
        .filter(|pod| !pod.deleting && !pod.ready && is_tested_by(inputs, pod))
        .and_then(failure)
}
