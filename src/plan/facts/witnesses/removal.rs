//! The states of `status.removalCheck` (W-3). When the operator sees a new check that waits, it forgets earlier comparisons.
//!
//! A replacement that adds its member first is checked while the new member is a learner: the wait then costs no redundancy, and the
//! number of voters stays odd.

use jiff::{SignedDuration, Timestamp};
use quorate_api::consistency::{RemovalCheck, RemovalCheckState as State};

use crate::facts::roster::Roster;
use crate::observed::member_volume::VolumeState;

/// If the last comparison has failed after this time, the voter leaves anyway, so that no drain waits for ever.
pub(crate) const DEADLINE: SignedDuration = SignedDuration::from_mins(5);
/// A removal that something else has delayed for this long is checked again.
const VALID_FOR: SignedDuration = SignedDuration::from_mins(10);

/// How near the removal of a voter is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    /// The removal waits for something else, or a voter is down.
    Planned,
    /// The removal is the next step.
    Next,
    /// The removal follows the promotion of the learner.
    AfterPromotion,
}

/// The value of `status.removalCheck` after this observation.
pub(crate) fn next_removal_check(roster: &Roster, removal: Option<Removal>) -> Option<RemovalCheck> {
    let observed = roster.inputs.observed;
    let check = observed.record.removal_check.as_ref();
    let removal = match removal {
        // `retire` must still learn that the volume is to be kept.
        None => {
            return check
                .filter(|check| check.state == State::NotCompared && has_volume_to_retire(roster))
                .cloned();
        }
        Some(Removal::Planned) => return check.cloned(),
        Some(removal) => removal,
    };
    let enter = |state| Some(RemovalCheck { since: observed.now.to_string(), state });
    let Some(check) = check else { return enter(State::Waiting) };
    let age = check
        .since
        .parse::<Timestamp>()
        .map_or(SignedDuration::MAX, |since| observed.now.duration_since(since).abs());
    let are_equal = roster.has_equal_voters()
        && (removal == Removal::Next || observed.are_equal(roster.members().map(|member| member.id)));
    match check.state {
        State::Waiting if are_equal => enter(State::Equal),
        State::Waiting if observed.comparison.error.is_some() && age >= DEADLINE => enter(State::NotCompared),
        State::Equal | State::NotCompared if age >= VALID_FOR => enter(State::Waiting),
        State::Waiting | State::Equal | State::NotCompared => Some(check.clone()),
    }
}

fn has_volume_to_retire(roster: &Roster) -> bool {
    roster.inputs.observed.volumes.values().any(|volume| {
        let has_left =
            volume.identity.is_some_and(|(cluster, id)| cluster == roster.cluster_id && !roster.lists(id));
        has_left && volume.state == VolumeState::Member && !volume.deleting
    })
}
