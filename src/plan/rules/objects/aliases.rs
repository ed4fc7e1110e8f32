//! Other Services that lead to the members, each by an EndpointSlice of this cluster. Kubernetes joins all slices of a Service, so
//! the Service itself stays as it is (I-11). With the goal Give, the cluster's own Service leads to the guests in the same way.
//!
//! **Invariant:** no slice is created for a Service that leads to another etcd, and no hostname is published that another Pod or a
//! guest has.

use quorate_api::access::Alias;
use quorate_api::handover::Goal;
use quorate_api::reason::Reason;
use quorate_etcd::address::Address;
use quorate_etcd::flags::CLIENT_PORT;
use serde_json::{Value, json};

use crate::actions::finding::Finding;
use crate::actions::{Draft, Ensure, Plan};
use crate::cluster::Cluster;
use crate::desired::Desired;
use crate::facts::owned::owns;
use crate::facts::roster::Guest;
use crate::kind::ObjectKind;
use crate::manifests::metadata;
use crate::names;
use crate::observed::Inputs;
use crate::observed::alias::AliasState;
use crate::observed::guests::PodName;
use crate::steps::objects::want;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let (inputs, roster) = (cluster.inputs, cluster.roster.as_ref());
    let Inputs { desired, observed } = inputs;
    for (service, state) in &observed.aliases {
        let state = match state {
            Ok(state) => state,
            Err(why) => {
                plan.report(AliasProblem::Unreadable { service, why });
                continue;
            }
        };
        let name = names::slice(&desired.name, service);
        let existing = observed.children.get(&(ObjectKind::EndpointSlice, name.clone()));
        if let Some(alias) = desired.aliases().iter().find(|alias| alias.service == *service) {
            lead_to_members(inputs, alias, state, existing, plan);
        } else if *service == desired.name && desired.goal() == Some(Goal::Give) {
            let ips = roster
                .iter()
                .flat_map(|roster| &roster.guests)
                .filter(|guest| guest.healthy)
                .filter_map(guest_ip);
            publish(inputs, service, state, existing, ips.map(|ip| (ip, None)).collect(), plan);
        } else if let Some(uid) = existing.and_then(|slice| slice.pointer("/metadata/uid")?.as_str()) {
            plan.ensure.push(Ensure::EndAlias { name, uid: uid.to_owned() });
        }
    }
}

fn guest_ip(guest: &Guest) -> Option<String> {
    let asked = guest.asked?;
    let address =
        Address::of_url(&asked.url).filter(|address| address.dial.ends_with(&format!(":{CLIENT_PORT}")))?;
    let is_ip = address.name.parse::<std::net::IpAddr>().is_ok();
    // A name in another domain may lead elsewhere than to that Pod.
    let is_local = PodName::of_url(&asked.url, "")
        .is_some_and(|name| matches!(name.domain.as_str(), "svc" | "svc.cluster.local"));
    if is_ip { Some(address.name) } else { asked.pod.as_ref()?.ip.clone().filter(|_| is_local) }
}

fn lead_to_members(
    inputs: Inputs,
    alias: &Alias,
    state: &AliasState,
    existing: Option<&Value>,
    plan: &mut Plan,
) {
    let Inputs { desired, observed } = inputs;
    let Alias { service, hostnames } = alias;
    match &state.ports {
        None => {
            return plan
                .ensure
                .push(Ensure::Create { kind: ObjectKind::Service, manifest: own_service(desired, alias) });
        }
        Some(ports) if ports.is_empty() => return plan.report(AliasProblem::NoPort(service)),
        Some(_) => {}
    }
    if observed.record.guests.is_empty() && state.others.iter().any(|other| other.ready) {
        plan.report(AliasProblem::Others(service));
        if existing.is_none() {
            return;
        }
    }
    let serving = observed
        .pods
        .values()
        .filter(|pod| owns(desired, pod) && pod.voter_label && pod.ready && !pod.deleting);
    let ips: Vec<String> = serving.filter_map(|pod| pod.ip.clone()).collect();
    let is_free = |hostname: &&String| {
        let has_it = |url: &String| {
            PodName::of_url(url, &desired.namespace)
                .is_some_and(|name| name.pod == **hostname && name.service == *service)
        };
        !observed.record.guests.values().flatten().any(has_it)
            && !state.others.iter().any(|other| other.hostname.as_ref() == Some(*hostname))
    };
    // Some guests count the addresses behind their headless Service, so it gets only those with a hostname.
    let endpoints = if hostnames.is_empty() {
        ips.into_iter().map(|ip| (ip, None)).collect()
    } else {
        let named = hostnames.iter().zip(ips.iter().cycle()).filter(|(hostname, _)| is_free(hostname));
        named.map(|(hostname, ip)| (ip.clone(), Some(hostname.as_str()))).collect()
    };
    publish(inputs, service, state, existing, endpoints, plan);
}

fn publish(
    Inputs { desired, observed }: Inputs,
    service: &str,
    state: &AliasState,
    existing: Option<&Value>,
    endpoints: Vec<(String, Option<&str>)>,
    plan: &mut Plan,
) {
    let name = names::slice(&desired.name, service);
    let family = match (endpoints.first(), existing) {
        (Some((ip, _)), _) => json!(if ip.contains(':') { "IPv6" } else { "IPv4" }),
        (None, Some(slice)) if slice.pointer("/endpoints/0").is_some() => json!(slice.get("addressType")),
        (None, _) => return,
    };
    let endpoint = |(ip, hostname): (String, Option<&str>)| match hostname {
        Some(hostname) => json!({"addresses": [ip], "conditions": {"ready": true}, "hostname": hostname}),
        None => json!({"addresses": [ip], "conditions": {"ready": true}}),
    };
    let port = |name: &String| json!({"name": name, "port": CLIENT_PORT, "protocol": "TCP"});
    let mut metadata = metadata(desired, &name);
    if let Some(labels) = metadata.get_mut("labels").and_then(Value::as_object_mut) {
        labels.insert(names::SERVICE_NAME.to_owned(), service.into());
        labels.insert("endpointslice.kubernetes.io/managed-by".to_owned(), quorate_api::GROUP.into());
    }
    let manifest = json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": metadata,
        "addressType": family,
        "ports": state.ports.iter().flatten().map(port).collect::<Value>(),
        "endpoints": endpoints.into_iter().map(endpoint).collect::<Value>(),
    });
    want(observed, ObjectKind::EndpointSlice, manifest, plan);
}

/// The Service of an alias that does not exist. It has no selector.
fn own_service(desired: &Desired, alias: &Alias) -> Value {
    let ports = json!([{"name": "client", "port": CLIENT_PORT, "protocol": "TCP"}]);
    let spec = if alias.hostnames.is_empty() {
        json!({"ports": ports})
    } else {
        json!({"ports": ports, "clusterIP": "None"})
    };
    json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata(desired, &alias.service), "spec": spec})
}

#[derive(Debug, thiserror::Error)]
enum AliasProblem<'a> {
    #[error("The alias {service} is not updated: {why}. Check the operator's permissions.")]
    Unreadable { service: &'a str, why: &'a str },
    #[error(
        "The Service {0} of spec.access.aliases has no port {CLIENT_PORT}. Add the port, or remove the alias."
    )]
    NoPort(&'a str),
    #[error(
        "The Service {0} of spec.access.aliases leads to Pods that are not of this cluster, and may be another etcd. Stop them, or remove the alias."
    )]
    Others(&'a str),
}

impl From<AliasProblem<'_>> for Finding {
    fn from(state: AliasProblem) -> Self {
        match state {
            AliasProblem::Unreadable { .. } => Self::waiting(Reason::ReconcileError, state),
            AliasProblem::NoPort(_) | AliasProblem::Others(_) => {
                Self::stalled(Reason::OthersBehindAlias, state)
            }
        }
    }
}
