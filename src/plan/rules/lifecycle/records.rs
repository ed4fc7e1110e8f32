//! Brings the record in the status up to date, before anything is done about a change.

use std::collections::BTreeSet;

use quorate_api::handover::Goal;

use crate::actions::{Draft, plan_to_store};
use crate::cluster::Cluster;
use crate::facts::bootstrap::next_serial;
use crate::facts::foreign;
use crate::facts::roster::Roster;
use crate::facts::{access, handover, quota_growth, scaling, witnesses};
use crate::kind::ObjectKind;
use crate::names;
use crate::observed::Inputs;
use crate::observed::guests::client_url;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let roster = cluster.roster.as_ref();
    let observed = inputs.observed;
    let record = &observed.record;
    let mut new = record.clone();
    if let Some(roster) =
        roster.filter(|roster| roster.unknown_ids.is_empty() && handover::removed_by_others(roster).is_none())
    {
        new.guests = roster.guests.iter().map(|guest| (guest.listed.id, client_url(guest.listed))).collect();
        new.plain_peer_port = plain_peer_port(roster);
        new.members = roster.members().map(|member| (member.name.clone(), member.id)).collect();
        new.joining = roster.learners.iter().map(|member| member.name.clone()).collect();
        // A new member has no high-water mark yet, even if its name was used before.
        new.high_water.retain(|name, _| new.members.get(name) == record.members.get(name));
    }
    if let Some(roster) = roster {
        witnesses::update_record(roster, scaling::pending_removal(roster), &mut new);
    }
    new.next_serial = next_serial(inputs, &new.members);
    new.grown_quota = quota_growth::quota_to_record(inputs);
    new.aliases = aliases_to_record(inputs);
    if let Some(bootstrap) = &mut new.bootstrap {
        bootstrap.awaits_auth &= !access::may_open(inputs);
    }
    new.foreign = roster.map_or_else(|| foreign::without_quorum(inputs), foreign::listed_foreign_members);
    plan.replace((new != *record).then(|| plan_to_store(new)));
}

/// The port at which members of a cluster with TLS must still listen without it (I-15).
fn plain_peer_port(roster: &Roster) -> Option<u16> {
    let Inputs { desired, observed } = roster.inputs;
    if !desired.tls() {
        return observed.record.plain_peer_port;
    }
    let own = roster.listed.iter().filter(|entry| desired.member_of(&entry.peer_urls).is_some());
    let urls = own.flat_map(|entry| &entry.peer_urls).filter(|url| url.starts_with("http://"));
    urls.filter_map(|url| url.rsplit_once(':')?.1.parse().ok()).min().or(desired.wanted_plain_port())
}

/// The aliases to record in the status. An EndpointSlice is created only after its alias is recorded, and the alias stays recorded
/// until its objects are gone.
fn aliases_to_record(Inputs { desired, observed }: Inputs) -> BTreeSet<String> {
    let may_remain = |service: &&String| {
        observed.aliases.get(*service).is_none_or(Result::is_err)
            || observed.objects.children.iter().any(|((kind, name), object)| {
                let alias =
                    object.pointer("/metadata/labels").and_then(|labels| labels.get(names::ALIAS)?.as_str());
                alias == Some(service.as_str())
                    || *kind == ObjectKind::EndpointSlice && *name == names::slice(&desired.name, service)
            })
    };
    let client_service = (desired.goal() == Some(Goal::Give)).then(|| desired.name.clone());
    let wanted = desired.aliases().iter().map(|alias| alias.service.clone()).chain(client_service);
    wanted.chain(observed.record.aliases.iter().filter(may_remain).cloned()).collect()
}
