//! `status.rollOut`.

use quorate_api::cluster::RollOutStatus;

use super::summary::Summary;
use crate::desired::settings;
use crate::facts::upgrade_backup::awaited_backup;
use crate::facts::{canary, last_good, restart_cause, restore};
use crate::observed::Inputs;

/// The roll-out in progress, with the members that restart next. It also stays in the status while the canary Pod exists, so that
/// the operator keeps observing that Pod.
pub(crate) fn roll_out(summary: &Summary) -> Option<RollOutStatus> {
    let Inputs { desired, observed } = summary.inputs;
    let waits = |name: &&String| {
        let pod = observed.pods.get(*name);
        pod.is_some_and(|pod| restart_cause::find_restart_cause(summary.inputs, name, pod).is_some())
    };
    let waiting: Vec<String> = observed.record.members.keys().filter(waits).cloned().collect();
    let target = settings::hash(desired);
    let same_roll_out = observed.objects.roll_out.as_ref().filter(|before| before.target == target);
    let current_index = || observed.known_answers().map(|(_, answer)| answer.applied_index).max();
    let raft_index = same_roll_out
        .and_then(|roll_out| roll_out.raft_index)
        .or_else(|| i64::try_from(current_index()?).ok());
    // The roll-out ends one observation after the last restart, so that a single observation that misses the canary Pod does not leave
    // that Pod behind. It also lasts until the last member serves.
    let has_voter_down = summary.healthy.len() < summary.voters
        && summary.stopped.is_none()
        && observed.record.cluster_id.is_some();
    let just_ended =
        observed.objects.roll_out.as_ref().is_some_and(|before| !before.waiting.is_empty() || has_voter_down);
    let tests_backup = restore::wanted(desired, observed).is_some();
    // The awaited backup stays in the status: while the only member restarts, nothing else records that it was made.
    let backup = awaited_backup(summary.inputs);
    let continues = !waiting.is_empty()
        || backup.is_some()
        || observed.objects.canary_pod.as_ref().is_some_and(|pod| pod.starts_from.is_none() || !tests_backup)
        || just_ended;
    let failed = last_good::failed_template_hash(summary.inputs);
    continues.then_some(RollOutStatus {
        waiting,
        target,
        failed,
        passed: canary::verified_template_hash(summary.inputs),
        raft_index,
        backup,
    })
}
