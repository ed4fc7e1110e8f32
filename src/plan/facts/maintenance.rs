//! What waits for `spec.maintenance.window`, or for a slot of the fleet.
//!
//! **Invariant:** neither a repair nor work that keeps a database below its quota waits for the window or a slot.

use quorate_api::cluster::RepairMode;
use quorate_etcd::survey::Alarm;

use crate::desired::quota::{effective_quota, largest_database};
use crate::desired::window::is_open;
use crate::observed::{Inputs, Observed};

/// Whether there is a window, and it is not open.
pub(crate) fn is_window_closed(Inputs { desired, observed }: Inputs) -> bool {
    desired.spec.maintenance.window.as_ref().is_some_and(|window| !is_open(window, observed.now))
}

/// Whether the restarts and new volumes for an edit wait.
pub(crate) fn delays_roll_outs(inputs: Inputs) -> bool {
    awaits_window(inputs) || lacks_slot(inputs)
}

/// Whether roll-outs need a slot, and the cluster has none ([`super::slot`]).
pub(crate) fn lacks_slot(Inputs { desired, .. }: Inputs) -> bool {
    let has_slot = desired.slot.as_ref().is_some_and(|slot| slot.since.is_some());
    desired.installation.roll_outs.is_some() && !has_slot && !desired.stops_members()
}

/// Members whose volumes are replaced because of an edit. Empty with `spec.repair.mode: Manual`, where the repair rule reports them.
pub(crate) fn outdated_volumes(inputs: Inputs<'_>) -> Vec<&str> {
    let Inputs { desired, observed } = inputs;
    let outdated = |name: &&String| {
        desired.spec.repair.mode != RepairMode::Manual
            && observed
                .volumes
                .get(*name)
                .is_some_and(|volume| volume.is_outdated(desired) && !volume.deleting)
    };
    observed.record.members.keys().filter(outdated).map(String::as_str).collect()
}

/// Whether roll-outs wait for the window. They do not near the quota, because the edit may raise it, nor before a hibernation, which
/// waits for the roll-out.
pub(crate) fn awaits_window(inputs: Inputs) -> bool {
    let spec = &inputs.desired.spec;
    let covers_roll_outs = spec.maintenance.window.as_ref().is_some_and(|window| window.roll_outs);
    covers_roll_outs && !inputs.desired.stops_members() && is_window_closed(inputs) && !nears_quota(inputs)
}

/// Whether a database has reached four fifths of its quota, or is full.
pub(crate) fn nears_quota(inputs: Inputs) -> bool {
    is_full(inputs.observed)
        || largest_database(inputs.observed).is_some_and(|bytes| bytes >= effective_quota(inputs) / 10 * 8)
}

/// Whether etcd refuses writes because a database has reached its quota.
pub(crate) fn is_full(observed: &Observed) -> bool {
    observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::NoSpace)
}
