//! Members of etcd's list that are neither this cluster's nor guests. Quorate does not ask them, so none counts as healthy.

use quorate_api::cluster::ForeignMember;
use quorate_etcd::survey::ListedMember;

use super::roster::Roster;
use crate::observed::Inputs;
use crate::observed::record::Record;

/// The most foreign members that the status lists.
const MAX_RECORDED_MEMBERS: usize = 16;
const MAX_URL_LENGTH: usize = 300;

pub(crate) fn listed_foreign_members(roster: &Roster) -> Vec<ForeignMember> {
    for_status(roster.listed.iter().filter(|entry| roster.unknown_ids.contains(&entry.id)))
}

/// The foreign members while no member reads with quorum: those in the only member's own list, or else the recorded ones. Adding a
/// foreign member may have cost the quorum before it was recorded.
pub(crate) fn without_quorum(inputs: Inputs) -> Vec<ForeignMember> {
    let Inputs { desired, observed } = inputs;
    let is_foreign =
        |entry: &&ListedMember| inputs.member_of(entry).is_none() && !desired.is_guest(&entry.peer_urls);
    let listed_foreign = for_status(observed.guests.without_quorum.iter().filter(is_foreign));
    if listed_foreign.is_empty() { observed.record.foreign.clone() } else { listed_foreign }
}

fn for_status<'a>(foreign: impl Iterator<Item = &'a ListedMember>) -> Vec<ForeignMember> {
    foreign
        .take(MAX_RECORDED_MEMBERS)
        .map(|entry| ForeignMember {
            member_id: entry.id.to_string(),
            peer_url: entry
                .peer_urls
                .first()
                .map_or_default(|url| url.chars().take(MAX_URL_LENGTH).collect()),
            learner: entry.learner,
        })
        .collect()
}

pub(crate) fn foreign_voters(record: &Record) -> impl Iterator<Item = &ForeignMember> {
    record.foreign.iter().filter(|member| !member.learner)
}

/// Number of all recorded voters: members, guests and foreign ones. If `spec.handover` is removed too early, a guest is also recorded
/// as foreign, and counts once.
pub(crate) fn all_voters(record: &Record, cluster: &str) -> usize {
    let is_only_guest =
        |id: &&_| record.foreign.iter().all(|member| member.member_id.parse().as_ref() != Ok(*id));
    record.voters(cluster)
        + record.guests.keys().filter(is_only_guest).count()
        + foreign_voters(record).count()
}

/// The IDs and peer URLs of foreign members, for a message.
pub(crate) fn describe_foreign_members<'a>(members: impl IntoIterator<Item = &'a ForeignMember>) -> String {
    let name = |member: &ForeignMember| format!("{} ({})", member.member_id, member.peer_url);
    members.into_iter().map(name).collect::<Vec<_>>().join(", ")
}
