//! Which DNS names of former Pods should lead to the members, and whether they resolve yet.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use quorate_api::access::Alias;
use quorate_api::handover::Goal;
use serde_json::Value;

use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::names;
use crate::observed::Inputs;
use crate::observed::alias::AliasState;
use crate::observed::guests::PodName;

/// A name that is published while there are guests, only to test whether DNS resolves it.
pub(crate) const TEST_NAME: &str = "quorate-dns-test";
/// How long DNS servers may cache a name. The operator asks only one server, and before the last guest stops, the caches of the
/// others must have expired, too.
const DNS_CACHE_TIME: SignedDuration = SignedDuration::from_secs(30);
/// The number of voting members that have quorum without the last guest.
const MIN_VOTERS_WITHOUT_GUEST: usize = 3;

/// This cluster's EndpointSlice for a Service.
pub fn slice<'a>(Inputs { desired, observed }: Inputs<'a>, service: &str) -> Option<&'a Value> {
    observed.objects.children.get(&(ObjectKind::EndpointSlice, names::slice(&desired.name, service)))
}

/// The hostnames in a slice, with their addresses.
pub fn published_hostnames(slice: Option<&Value>) -> impl Iterator<Item = (&str, &str)> {
    let endpoints = slice.and_then(|slice| slice.get("endpoints")?.as_array()).into_iter().flatten();
    endpoints.filter_map(|endpoint| {
        Some((endpoint.get("hostname")?.as_str()?, endpoint.pointer("/addresses/0")?.as_str()?))
    })
}

/// Whether a URL has the name of a Pod behind one of the aliases.
pub fn has_pod_name(desired: &Desired, url: &str) -> bool {
    PodName::of_url(url, &desired.namespace).is_some_and(|name| {
        name.namespace == desired.namespace
            && desired.aliases().iter().any(|alias| alias.service == name.service)
    })
}

/// Whether the last guest's name also leads to the members, so that a client that knows no other name continues at once when the guest
/// stops. This waits until the members do not need the guest's vote, because its peers may then dial the wrong address first.
fn shares_last_name(Inputs { desired, observed }: Inputs) -> bool {
    desired.goal() == Some(Goal::Take)
        && observed.record.guests.len() == 1
        && observed.record.foreign.is_empty()
        && observed.record.voters(&desired.name) >= MIN_VOTERS_WITHOUT_GUEST
}

/// The hostnames that should lead to the members now.
pub(crate) fn wanted_hostnames<'a>(inputs: Inputs, alias: &'a Alias, state: &AliasState) -> Vec<&'a str> {
    let Inputs { desired, observed } = inputs;
    let has_guests = !observed.record.guests.is_empty();
    let is_free = |hostname: &&str| {
        let has_pod = state.others.iter().any(|other| other.hostname.as_deref() == Some(hostname));
        // Outside a handover such a Pod is not a member and may never serve, so clients that know only its name must reach the members.
        let may_join = has_pod && (has_guests || desired.goal() == Some(Goal::Give));
        shares_last_name(inputs) || !may_join && !is_listed(inputs, &alias.service, hostname, true)
    };
    let needs_test_name = has_guests && desired.goal() != Some(Goal::Give) && !alias.hostnames.is_empty();
    alias
        .hostnames
        .iter()
        .map(String::as_str)
        .filter(is_free)
        .chain(needs_test_name.then_some(TEST_NAME))
        .collect()
}

/// Whether a guest or a foreign member has this name. With `ignore_stopped` a stopped guest does not count, so that its clients need
/// not wait for its removal.
fn is_listed(
    Inputs { desired, observed }: Inputs,
    service: &str,
    hostname: &str,
    ignore_stopped: bool,
) -> bool {
    let has_stopped = |id| {
        ignore_stopped
            && desired.goal() == Some(Goal::Take)
            && observed.guests.asked.get(id).is_some_and(|asked| asked.answer.is_err() && asked.pod.is_none())
    };
    let guests = observed.record.guests.iter().filter(|(id, _)| !has_stopped(*id)).flat_map(|(_, url)| url);
    let foreign = observed.record.foreign.iter().map(|member| &member.peer_url);
    guests.chain(foreign).filter_map(|url| PodName::of_url(url, &desired.namespace)).any(|name| {
        (name.pod.as_str(), name.service.as_str(), &name.namespace) == (hostname, service, &desired.namespace)
    })
}

/// The first name or Service that should lead to the members, but is not yet known to do so.
pub(crate) fn first_unverified_name(inputs: Inputs) -> Option<String> {
    inputs.desired.aliases().iter().find_map(|alias| {
        let service = &alias.service;
        let state = inputs.observed.aliases.get(service).and_then(|state| state.as_ref().ok());
        let Some(state) = state else {
            return Some(service.clone());
        };
        if slice(inputs, service).is_none() {
            return Some(service.clone());
        }
        // A guest that advertises an IP address holds its name through its Pod. A guest that has removed itself may have a Pod that is
        // not ready.
        let is_in_use = |name: &str| {
            is_listed(inputs, service, name, false)
                || state.others.iter().any(|other| other.ready && other.hostname.as_deref() == Some(name))
        };
        let mut former_names = alias
            .hostnames
            .iter()
            .map(String::as_str)
            .filter(|name| shares_last_name(inputs) || !is_in_use(name));
        let slice_changed_recently = inputs.observed.record.guests.len() == 1
            && last_change(slice(inputs, service))
                .is_some_and(|at| inputs.observed.now < at + DNS_CACHE_TIME);
        let unverified_name =
            former_names.find(|name| slice_changed_recently || !state.resolved.contains(*name));
        let lacks_test_name = !alias.hostnames.is_empty() && !state.resolved.contains(TEST_NAME);
        unverified_name
            .or(lacks_test_name.then_some(TEST_NAME))
            .map(|hostname| format!("{hostname}.{service}"))
    })
}

/// When the slice was last written, by its `managedFields`.
fn last_change(slice: Option<&Value>) -> Option<Timestamp> {
    let writers = slice?.pointer("/metadata/managedFields")?.as_array()?;
    writers.iter().filter_map(|writer| writer.get("time")?.as_str()?.parse().ok()).max()
}

/// The names that the members have taken over, as `HOSTNAME.SERVICE`. An admission policy refuses Pods with them.
pub(crate) fn reserved_hostnames(inputs: Inputs) -> BTreeSet<String> {
    let Inputs { desired, observed } = inputs;
    // A guest that advertises an address may have any of the names, and must be able to start again.
    let has_name = |url: &Option<String>| url.as_ref().is_some_and(|url| has_pod_name(desired, url));
    if matches!(desired.goal(), Some(Goal::Try | Goal::Give))
        || !observed.record.guests.values().all(has_name)
    {
        return BTreeSet::new();
    }
    let reserved_of_alias = |Alias { service, hostnames }: &Alias| {
        let names = published_hostnames(slice(inputs, service)).map(|(hostname, _)| hostname);
        names
            .filter(|name| {
                hostnames.iter().any(|one| one == name) && !is_listed(inputs, service, name, false)
            })
            .map(|hostname| format!("{hostname}.{service}"))
            .collect::<Vec<_>>()
    };
    inputs.desired.aliases().iter().flat_map(reserved_of_alias).collect()
}
