//! A minor upgrade waits for a backup, if the cluster has a schedule that is not paused. The roll-out's status asks for it, and the
//! schedule's reconcile makes it.

use std::fmt;

use quorate_api::cluster::AwaitedBackup;
use quorate_api::reason::Reason;
use quorate_etcd::version::Minor;

use super::finding::IntoFinding;
use crate::desired::{Desired, settings};
use crate::observed::Inputs;
use crate::observed::record::Record;

/// Whether the spec has a higher minor version than every member.
pub fn is_pending(desired: &Desired, record: &Record) -> bool {
    let minors = record.versions.values().map(|version| version.minor);
    minors.max().is_some_and(|highest: Minor| highest < desired.version.minor)
}

/// The backup that the upgrade needs. It has all that was written before the upgrade was asked for.
pub(crate) fn awaited_backup(inputs: Inputs) -> Option<AwaitedBackup> {
    let Inputs { desired, observed } = inputs;
    // It would be days old when the window opens.
    if super::maintenance::delays_roll_outs(inputs) {
        return None;
    }
    let begun = observed.roll_out.as_ref().filter(|before| before.target == settings::hash(desired));
    let asked = begun.and_then(|begun| Some(begun.backup.as_ref()?.revision));
    let revision = asked.or_else(|| observed.known_answers().map(|(_, answer)| answer.revision).max())?;
    let (schedule, last) = observed.schedules.iter().max_by_key(|(_, last)| **last)?;
    Some(AwaitedBackup { schedule: schedule.clone(), revision, done: *last >= Some(revision) })
}

/// Whether new Pods must keep the present version: after a drain, a repair or hibernation one would begin the upgrade.
pub(super) fn holds_back(inputs: Inputs) -> bool {
    !inputs.observed.schedules.is_empty() && !awaited_backup(inputs).is_some_and(|backup| backup.done)
}

/// With the name of the schedule.
pub(super) struct WaitsForBackup(pub(super) String);

impl IntoFinding for WaitsForBackup {
    fn reason(&self) -> Reason {
        Reason::BackupRunning
    }

    fn is_stalled(&self) -> bool {
        false
    }
}

impl fmt::Display for WaitsForBackup {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(
            formatter,
            "The upgrade waits until the EtcdBackupSchedule {} has made a backup. To upgrade without one, pause the cluster's schedules.",
            self.0
        )
    }
}
