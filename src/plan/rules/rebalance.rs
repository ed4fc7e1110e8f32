//! Members that share a node or zone whose failure would stop writes: one of them is replaced, if another place has
//! room.
//!
//! Such a replacement is one of the operator's repairs (`repair`): one at a time, the new member joins first, and only
//! while all voters are healthy. When its Pod is scheduled for the first time, it avoids the places that would be no
//! better ([`full`]). Later Pods of the member avoid none, so that a drain may move it anywhere.
//!
//! **Invariant:** these replacements come to an end. Each one leaves fewer members in the shared place, it starts only
//! if a node exists that can take the new member, and after a failure the next one comes a day later.

use std::collections::BTreeMap;
use std::fmt;

use jiff::SignedDuration;
use quorate_api::cluster::{RepairMode, Spread};
use quorate_api::replacement::Phase;

use super::replacement::Running;
use super::roster::{Member, Roster};
use super::surge::unfit;
use crate::desired::Desired;
use crate::observed::member_volume::Volume;
use crate::observed::replacement::{Replacement, ReplacementCause};
use crate::observed::topology::{Places, full, shared_by_all};
use crate::observed::{Inputs, NodeState};

/// Pause after a failure, because free room seldom appears sooner.
const PAUSE: SignedDuration = SignedDuration::from_hours(24);

/// Whether one of the members may be replaced now. Only then are nodes searched.
pub fn is_wanted(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let in_vain = |replacement: &Replacement| {
        let lately = observed.now.duration_since(replacement.created) < PAUSE;
        replacement.cause == ReplacementCause::SharesPlace
            && lately
            && matches!(replacement.phase(), Phase::Failed | Phase::Rejected)
    };
    let settled =
        observed.record.voters(&desired.name) == desired.replicas && observed.record.joining.is_empty();
    let busy = |replacement: &Replacement| in_vain(replacement) || !replacement.phase().is_over();
    let names = observed.record.member_names(&desired.name);
    desired.spec.repair.mode != RepairMode::Manual
        && names.iter().all(|name| observed.serves(name))
        && desired.spec.placement.spread != Spread::None
        && settled
        && !super::maintenance::is_closed(inputs)
        && !observed.replacements.iter().any(busy)
        && shared_by_all(inputs).is_some()
}

/// The healthy member to replace, if another place has room, and the reason.
pub(super) fn leaver<'a>(roster: &'a Roster<'a>) -> Option<(&'a Member<'a>, Crowded)> {
    let Inputs { desired, observed } = roster.inputs;
    if observed.room.is_empty() || !is_wanted(roster.inputs) {
        return None;
    }
    let shared = shared_by_all(roster.inputs)?;
    let mut members = shared.members.iter().rev().filter_map(|name| roster.member(name));
    let leaver = members.find(|member| Some(member.id) != roster.leader)?;
    // A user has chosen the size of the volume or the node, so the member stays.
    let own_place = |volume: &Volume| volume.own_size || !volume.node_selector.is_empty();
    let full = full(roster.inputs, &leaver.name);
    let takes =
        |(name, node): (&String, &NodeState)| !full.nodes.contains(name) && fits(desired, &full, name, node);
    if leaver.volume.is_none_or(own_place) || !observed.room.iter().any(takes) {
        return None;
    }
    let others = shared.members.iter().copied().filter(|name| *name != leaver.name);
    Some((leaver, Crowded { place: shared.words(), others: others.map(str::to_owned).collect() }))
}

fn fits(desired: &Desired, full: &Places, name: &str, node: &NodeState) -> bool {
    let placement = &desired.spec.placement;
    let is_full = node.zone().is_some_and(|zone| full.zones.contains(zone));
    let unfit = unfit(name, node, placement, BTreeMap::new(), &placement.tolerations);
    !is_full && !node.cordoned && !node.unreachable && unfit.is_none()
}

/// Whether the members still share a node or zone, and this one is among them.
pub(super) fn is_needed(inputs: Inputs, member: &Member) -> bool {
    shared_by_all(inputs).is_some_and(|shared| shared.members.contains(&member.name.as_str()))
}

/// Nodes and zones that the Pod must avoid, if its volume was created for such a replacement.
pub(super) fn avoided(inputs: Inputs, volume: &Volume) -> Places {
    let observed = inputs.observed;
    let replacement = Running::of(observed)
        .filter(|replacement| replacement.object.cause == ReplacementCause::SharesPlace && !volume.started);
    let leaver = replacement.filter(|replacement| volume.replaces == Some(replacement.id));
    leaver.map(|replacement| full(inputs, replacement.name)).unwrap_or_default()
}

/// A member shares a node or zone with these others.
pub(super) struct Crowded {
    place: String,
    others: Vec<String>,
}

impl fmt::Display for Crowded {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(
            formatter,
            "it runs {} with {}, and a failure there would stop writes",
            self.place,
            self.others.join(", ")
        )
    }
}
