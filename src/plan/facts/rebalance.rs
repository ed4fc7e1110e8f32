//! Members that share a node or zone whose failure would stop writes. One of them is replaced if another node or zone has capacity.
//!
//! The replacement is one of the operator's repairs (`repair`): one at a time, the new member joins first, and only while all voters
//! are healthy. The new member's first Pod avoids the places that would be no better ([`full`]). Its later Pods avoid none, so that a
//! drain may move the member anywhere.
//!
//! **Invariant:** these replacements come to an end. Each one leaves fewer members in the shared place, it starts only
//! if a node exists that can take the new member or `minZones` promises one, and after a failure the next one comes a day later.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use quorate_api::cluster::{RepairMode, Spread};
use quorate_api::replacement::Phase;

use super::maintenance;
use super::replacement::RunningReplacement;
use super::roster::{Member, Roster};
use super::unfit_node::why_node_is_unfit;
use crate::desired::Desired;
use crate::observed::member_volume::Volume;
use crate::observed::node::NodeState;
use crate::observed::replacement::{Replacement, ReplacementCause};
use crate::observed::topology::{Places, full, shared_if_all_healthy};
use crate::observed::{Inputs, Observed};

/// Pause after a failure, because free capacity seldom appears sooner.
const RETRY_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

/// Whether a member may be replaced now in order to spread the members. Only then does the operator search for nodes.
pub fn is_wanted(inputs: Inputs) -> bool {
    let Inputs { desired, observed } = inputs;
    let has_wanted_size =
        observed.record.voters(&desired.name) == desired.replicas && observed.record.joining.is_empty();
    let holds_back = |replacement: &Replacement| {
        has_failed_recently(observed, replacement) || !replacement.phase().is_over()
    };
    let names = observed.record.member_names(&desired.name);
    is_automatic(desired)
        && names.iter().all(|name| observed.serves(name))
        && has_wanted_size
        && !maintenance::is_window_closed(inputs)
        && !observed.objects.replacements.iter().any(holds_back)
        && shared_if_all_healthy(inputs).is_some()
}

fn is_automatic(desired: &Desired) -> bool {
    desired.spec.repair.mode != RepairMode::Manual && desired.spec.placement.spread != Spread::None
}

fn has_failed_recently(observed: &Observed, replacement: &Replacement) -> bool {
    replacement.cause == ReplacementCause::SharesPlace
        && observed.now.duration_since(replacement.created) < RETRY_INTERVAL
        && matches!(replacement.phase(), Phase::Failed | Phase::Rejected)
}

/// A sentence about what happens to members that share a place. `what` is "node" or "zone", and `member` is one of the members.
pub(crate) fn describe_outlook(inputs: Inputs, what: &str, member: &str) -> String {
    let Inputs { desired, observed } = inputs;
    let command = format!("kubectl quorate replace {} {member}", desired.name);
    if !is_automatic(desired) {
        return format!("When another {what} has capacity, replace one of them: {command}.");
    }
    let when = match observed.objects.replacements.iter().rfind(|one| has_failed_recently(observed, one)) {
        Some(last) => format!("a day after the unsuccessful EtcdMemberReplacement {}", last.name),
        None if maintenance::is_window_closed(inputs) => "when spec.maintenance.window opens".to_owned(),
        None => return format!("One of them is replaced when another {what} has capacity."),
    };
    format!("One of them is replaced {when}, if another {what} has capacity. To do it now: {command}.")
}

/// The healthy member to replace, if another place has capacity, and the reason.
pub(crate) fn member_to_move<'a>(roster: &'a Roster<'a>) -> Option<(&'a Member<'a>, Crowded)> {
    let Inputs { desired, observed } = roster.inputs;
    let candidates = observed.inquiries.candidate_nodes.as_ref()?;
    if candidates.is_empty() || !is_wanted(roster.inputs) {
        return None;
    }
    let shared = shared_if_all_healthy(roster.inputs)?;
    let mut members = shared.members.iter().rev().filter_map(|name| roster.member(name));
    let leaver = members.find(|member| Some(member.id) != roster.leader)?;
    // A user has chosen the size of the volume or the node, so the member stays.
    let is_pinned = |volume: &Volume| volume.own_size || !volume.node_selector.is_empty();
    let full = full(roster.inputs, &leaver.name);
    let can_take_member = |(name, node): (&String, &NodeState)| {
        !full.nodes.contains(name) && node_fits(desired, &full, name, node)
    };
    // An autoscaler adds a node to an empty zone only for a Pod that waits.
    let zones = desired.spec.placement.min_zones.and_then(|zones| usize::try_from(zones).ok());
    let has_free_zone = zones.is_some_and(|zones| (1..zones).contains(&full.zones.len()));
    if leaver.volume.is_none_or(is_pinned) || !(has_free_zone || candidates.iter().any(can_take_member)) {
        return None;
    }
    let others = shared.members.iter().copied().filter(|name| *name != leaver.name);
    Some((leaver, Crowded { place: shared.words(), others: others.map(str::to_owned).collect() }))
}

fn node_fits(desired: &Desired, full: &Places, name: &str, node: &NodeState) -> bool {
    let placement = &desired.spec.placement;
    let is_full = node.zone().is_some_and(|zone| full.zones.contains(zone));
    let unfit = why_node_is_unfit(name, node, placement, BTreeMap::new(), &placement.tolerations);
    !is_full && !node.cordoned && !node.unreachable && unfit.is_none()
}

/// Whether this member still shares a node or zone with others.
pub(crate) fn is_needed(inputs: Inputs, member: &Member) -> bool {
    shared_if_all_healthy(inputs).is_some_and(|shared| shared.members.contains(&member.name.as_str()))
}

/// Nodes and zones that a Pod must avoid, if its volume was created for a replacement that spreads the members.
pub(crate) fn places_to_avoid(inputs: Inputs, volume: &Volume) -> Places {
    let running = RunningReplacement::waiting_for(inputs.observed, volume)
        .filter(|replacement| replacement.object.cause == ReplacementCause::SharesPlace);
    running.map_or_default(|replacement| full(inputs, replacement.name))
}

/// The place that a member shares, and the other members there.
#[derive(Debug, thiserror::Error)]
#[error("it runs {place} with {}, and a failure there would stop writes", .others.join(", "))]
pub(crate) struct Crowded {
    place: String,
    others: Vec<String>,
}
