//! A minor upgrade waits for a backup, if the cluster has a schedule that is not paused. The roll-out's status requests the backup, and
//! the schedule's reconcile makes it.

use quorate_api::cluster::AwaitedBackup;
use quorate_etcd::version::Minor;

use super::access::restarts_for_withdrawal;
use super::loaded_files::needs_renewed_ca_now;
use super::maintenance;
use crate::desired::{Desired, settings};
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;
use crate::observed::record::Record;

/// Whether the spec has a higher minor version than every member.
pub fn is_pending(desired: &Desired, record: &Record) -> bool {
    let minors = record.versions.values().map(|version| version.minor);
    minors.max().is_some_and(|highest: Minor| highest < desired.version.minor)
}

/// The backup that the upgrade needs. It must contain every write from before the upgrade was requested.
pub(crate) fn awaited_backup(inputs: Inputs) -> Option<AwaitedBackup> {
    let Inputs { desired, observed } = inputs;
    // A backup made now could be days old when the window opens. But an urgent restart must not wait for the backup for ever.
    let is_urgent = |(name, pod): (&String, &MemberPod)| {
        pod.restart_requested
            || needs_renewed_ca_now(inputs, name, pod)
            || restarts_for_withdrawal(inputs, pod)
    };
    if maintenance::delays_roll_outs(inputs) && !observed.pods.iter().any(is_urgent) {
        return None;
    }
    let roll_out =
        observed.objects.roll_out.as_ref().filter(|before| before.target == settings::hash(desired));
    let requested_revision = roll_out.and_then(|roll_out| Some(roll_out.backup.as_ref()?.revision));
    let revision =
        requested_revision.or_else(|| observed.known_answers().map(|(_, answer)| answer.revision).max())?;
    let (schedule, last_revision) =
        observed.inquiries.schedules.as_ref()?.iter().max_by_key(|(_, last_revision)| **last_revision)?;
    Some(AwaitedBackup { schedule: schedule.clone(), revision, done: *last_revision >= Some(revision) })
}

/// Whether new Pods must keep the current version. Otherwise a Pod that is recreated after a drain, a repair or a hibernation would
/// begin the upgrade.
pub(crate) fn delays_upgrade(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let Some(schedules) = &observed.inquiries.schedules else {
        return is_pending(desired, &observed.record);
    };
    !schedules.is_empty() && !awaited_backup(inputs).is_some_and(|backup| backup.done)
}
