//! The nodes and zones of the members. A node or zone that runs so many members that the others have no quorum is a
//! single point of failure.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::cluster::{Spread, Zones};
use quorate_etcd::quorum::quorum;

use super::{Inputs, Observed};

/// A node or zone whose failure would leave fewer healthy voters than a quorum.
pub struct Shared<'a> {
    /// `node` or `zone`.
    pub what: &'static str,
    /// Name of the node or zone.
    pub place: &'a str,
    /// Healthy members that run there.
    pub members: Vec<&'a str>,
}

impl Shared<'_> {
    /// The place as text, such as "on the node n1".
    pub fn words(&self) -> String {
        let within = if self.what == "node" { "on" } else { "in" };
        format!("{within} the {} {}", self.what, self.place)
    }
}

/// Names of nodes and zones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    pub nodes: BTreeSet<String>,
    pub zones: BTreeSet<String>,
}

/// Finds the node or zone that runs the most healthy members, if its failure would stop writes. Zones count only if the
/// cluster's nodes are in more than one.
pub fn shared<'a>(observed: &'a Observed, healthy: &[&'a str], voters: usize) -> Option<Shared<'a>> {
    let several_zones =
        observed.zones.values().any(|zone| observed.zones.values().any(|other| other != zone));
    most_crowded(observed, healthy, voters, several_zones)
}

/// The node or zone whose failure would stop writes. Unlike in [`shared`], a single zone counts if the spec requires zones:
/// the node pools of the other zones may be empty.
pub(crate) fn single_point_of_failure<'a>(
    inputs: Inputs<'a>,
    healthy: &[&'a str],
    voters: usize,
) -> Option<Shared<'a>> {
    match inputs.desired.spec.placement.zones {
        Zones::Preferred => shared(inputs.observed, healthy, voters),
        Zones::Required => most_crowded(inputs.observed, healthy, voters, true),
    }
}

fn most_crowded<'a>(
    observed: &'a Observed,
    healthy: &[&'a str],
    voters: usize,
    zones_count: bool,
) -> Option<Shared<'a>> {
    let decisive = |what, by_place: Option<BTreeMap<&'a str, Vec<&'a str>>>| {
        let (place, members) = by_place?.into_iter().max_by_key(|(_, members)| members.len())?;
        let decisive = members.len() > 1 && healthy.len() - members.len() < quorum(voters);
        decisive.then_some(Shared { what, place, members })
    };
    let zones = || by_place(healthy, |name| zone_of(observed, name));
    decisive("node", by_place(healthy, |name| node_of(observed, name)))
        .or_else(|| zones_count.then(|| decisive("zone", zones()))?)
}

/// The node or zone whose failure would stop writes; `None` unless all voters are healthy.
pub(crate) fn shared_if_all_healthy(inputs: Inputs<'_>) -> Option<Shared<'_>> {
    let Inputs { desired, observed } = inputs;
    let voters = observed.record.voters(&desired.name);
    let serves = observed.known_answers().filter(|(_, answer)| answer.quorum.is_some() && !answer.learner);
    let healthy: Vec<&str> = serves.map(|(name, _)| name.as_str()).collect();
    (healthy.len() == voters).then(|| single_point_of_failure(inputs, &healthy, voters))?
}

/// Nodes and zones that cannot take the member that replaces `leaver`: with one more member there, their failure would
/// stop writes.
pub fn full(inputs: Inputs, leaver: &str) -> Places {
    let Inputs { desired, observed } = inputs;
    let voters = observed.record.voters(&desired.name);
    let names = observed.record.member_names(&desired.name);
    let stays = |name: &&str| *name != leaver && !observed.record.joining.contains(*name);
    let staying: Vec<&str> = names.iter().map(String::as_str).filter(stays).collect();
    let full = |by_place: Option<BTreeMap<&str, Vec<&str>>>| -> BTreeSet<String> {
        let by_place = by_place.into_iter().flatten();
        let full = by_place.filter(|(_, members)| voters - (members.len() + 1).min(voters) < quorum(voters));
        full.map(|(place, _)| place.to_owned()).collect()
    };
    let by_zone = shared_if_all_healthy(inputs).is_some_and(|shared| shared.what == "zone");
    let zones = by_zone.then(|| by_place(&staying, |name| zone_of(observed, name)));
    if desired.spec.placement.spread == Spread::Required {
        // With `spread: Required` a node takes only one member.
        let taken = names.iter().filter_map(|name| node_of(observed, name)).map(str::to_owned);
        return Places { nodes: taken.collect(), zones: full(zones.flatten()) };
    }
    Places { nodes: full(by_place(&staying, |name| node_of(observed, name))), zones: full(zones.flatten()) }
}

fn node_of<'a>(observed: &'a Observed, member: &str) -> Option<&'a str> {
    observed.pods.get(member)?.node.as_deref()
}

fn zone_of<'a>(observed: &'a Observed, member: &str) -> Option<&'a str> {
    observed.zones.get(node_of(observed, member)?).map(String::as_str)
}

/// Groups members by their node or zone; `None` if one of them is unknown.
fn by_place<'a>(
    members: &[&'a str],
    place: impl Fn(&str) -> Option<&'a str>,
) -> Option<BTreeMap<&'a str, Vec<&'a str>>> {
    let mut by_place: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for name in members {
        by_place.entry(place(name)?).or_default().push(name);
    }
    Some(by_place)
}
