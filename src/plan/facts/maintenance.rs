//! What waits for `spec.maintenance.window`.
//!
//! **Invariant:** no repair waits for it, and nothing that keeps a database below its quota.

use quorate_etcd::survey::Alarm;

use crate::desired::quota::{in_force, largest_database};
use crate::desired::window::is_open;
use crate::observed::{Inputs, Observed};

/// Whether there is a window, and it is not open.
pub(crate) fn is_closed(Inputs { desired, observed }: Inputs) -> bool {
    desired.spec.maintenance.window.as_ref().is_some_and(|window| !is_open(window, observed.now))
}

/// Whether the restarts and new volumes for an edit wait. The edit may be a larger quota, and hibernation waits for a roll-out.
pub(crate) fn delays_roll_outs(inputs: Inputs) -> bool {
    let spec = &inputs.desired.spec;
    let is_asked = spec.maintenance.window.as_ref().is_some_and(|window| window.roll_outs);
    is_asked && !inputs.desired.stops_members() && is_closed(inputs) && !nears_quota(inputs)
}

pub(crate) fn nears_quota(inputs: Inputs) -> bool {
    is_full(inputs.observed)
        || largest_database(inputs.observed).is_some_and(|bytes| bytes >= in_force(inputs) / 10 * 8)
}

/// Whether etcd refuses writes because a database has reached its quota.
pub(crate) fn is_full(observed: &Observed) -> bool {
    observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::NoSpace)
}
