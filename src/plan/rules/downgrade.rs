//! Makes etcd store the data in the format of a lower minor version, before members restart with it. The states are in
//! [`crate::versions`].

use std::fmt;

use quorate_etcd::membership::Call;
use quorate_etcd::version::Version;

use super::membership::{ChangeCause, change};
use super::roster::Roster;
use super::safety::Disruption;
use super::{Plan, safety};
use crate::observed::Inputs;
use crate::versions::{can_go_down, going_down};

pub(super) fn rule(roster: &Roster, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    let release = &desired.release;
    let wanted = release.next.as_ref().map(|next| next.version.minor);
    let (call, why) = match (going_down(observed), wanted) {
        // The status names the version before etcd is asked.
        (Some(None), Some(minor)) if release.downgrade == wanted && can_go_down(observed) => {
            (Call::Downgrade(wanted), ChangeCause::Downgrade(minor))
        }
        // On the way down etcd goes on until all members run the version of the spec.
        (Some(Some(other)), _) if wanted != Some(other) && other < release.now.version.minor => {
            (Call::Downgrade(None), ChangeCause::DowngradeCancelled(other))
        }
        (_, _) => return,
    };
    if plan.step.is_none()
        && !super::maintenance::delays_roll_outs(roster.inputs)
        && !observed.reads_keys
        && safety::allows(roster, Disruption::Restart).is_ok()
    {
        change(roster, plan, vec![call], why);
    }
}

/// Set while the data are not ready for the version that the spec asks for.
pub(super) fn pending(inputs: Inputs) -> Option<Downgrade> {
    let Inputs { desired, observed } = inputs;
    let (present, next) = (desired.version, desired.release.next.as_ref()?.version);
    Some(if present.can_go_down() {
        Downgrade::Waits { present, next, converts: can_go_down(observed) }
    } else {
        Downgrade::Unsafe { present, next }
    })
}

pub(super) enum Downgrade {
    /// The present patch release may damage the data on the way down.
    Unsafe { present: Version, next: Version },
    /// etcd `converts` the data once all members run the present version.
    Waits { present: Version, next: Version, converts: bool },
}

impl fmt::Display for Downgrade {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Unsafe { present, next } => {
                let newest = present.minor.newest();
                write!(
                    formatter,
                    "The members cannot go down from {present} to {next}, because etcd {present} may prepare the data from an outdated snapshot. Set spec.version to {newest} first."
                )
            }
            Self::Waits { present, next, converts } => {
                let first = if *converts {
                    format!(
                        "etcd stores their data in the format of {}, for which all members must be healthy",
                        next.minor.text()
                    )
                } else {
                    format!("all of them take {present}")
                };
                write!(
                    formatter,
                    "The members go down from {present} to {next}. First {first}; after that they restart one at a time."
                )
            }
        }
    }
}
