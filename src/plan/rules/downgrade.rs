//! Makes etcd store the data in the format of a lower minor version, before members restart with it. The states are in
//! [`crate::versions`].

use quorate_api::reason::Reason;
use quorate_etcd::membership::Call;

use super::membership::change;
use super::roster::Roster;
use super::safety::Disruption;
use super::{Finding, Plan, safety};
use crate::observed::Inputs;
use crate::versions::{can_go_down, going_down};

pub(super) fn rule(roster: &Roster, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    let release = &desired.release;
    let wanted = release.next.as_ref().map(|next| next.version.minor);
    let (call, why) = match (going_down(observed), wanted) {
        // The status names the version before etcd is asked.
        (Some(None), Some(minor)) if release.downgrade == wanted && can_go_down(observed) => {
            (Call::Downgrade(wanted), format!("etcd stores the data in the format of {}", minor.text()))
        }
        // On the way down etcd goes on until all members run the version of the spec.
        (Some(Some(other)), _) if wanted != Some(other) && other < release.now.version.minor => {
            (Call::Downgrade(None), format!("the spec does not ask for etcd {}", other.text()))
        }
        (_, _) => return,
    };
    if plan.step.is_none() && safety::allows(roster, Disruption::Restart).is_ok() {
        change(roster, plan, vec![call], why);
    }
}

/// What users read while the data are not ready for the version that the spec asks for.
pub(super) fn finding(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let (present, next) = (desired.version, desired.release.next.as_ref()?.version);
    if !present.can_go_down() {
        let newest = present.minor.newest();
        let message = format!(
            "The members cannot go down from {present} to {next}, because etcd {present} may prepare the data from an outdated snapshot. Set spec.version to {newest} first."
        );
        return Some(Finding::stalled(Reason::RollOutStopped, None, message));
    }
    let first = if can_go_down(observed) {
        format!(
            "etcd stores their data in the format of {}, for which all members must be healthy",
            next.minor.text()
        )
    } else {
        format!("all of them take {present}")
    };
    let message = format!(
        "The members go down from {present} to {next}. First {first}; after that they restart one at a time."
    );
    Some(Finding::waiting(Reason::RollingOut, None, message))
}
