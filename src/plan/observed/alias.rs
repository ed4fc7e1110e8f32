//! The Service of an alias, and its EndpointSlices.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use quorate_etcd::flags::CLIENT_PORT;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AliasState {
    /// Names of the Service's ports for clients; `None` if the Service does not exist.
    pub ports: Option<Vec<String>>,
    pub is_headless: bool,
    /// The endpoints in EndpointSlices that this cluster does not own.
    pub others: Vec<OtherEndpoint>,
    /// The StatefulSets whose Pods the Service would select, whether or not they have any.
    pub stateful_sets: Vec<String>,
    /// The hostnames in this cluster's slice that DNS resolves to the slice's address. Only asked while there are guests.
    pub resolved: BTreeSet<String>,
}

/// Whether a Service selects the Pods of a StatefulSet.
pub fn selects_stateful_set(service: &Service, set: &StatefulSet) -> bool {
    let selector = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let labels = set.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref()?.labels.as_ref());
    selector.zip(labels).is_some_and(|(selector, labels): (&BTreeMap<_, _>, _)| {
        !selector.is_empty() && selector.iter().all(|(key, value)| labels.get(key) == Some(value))
    })
}

#[derive(Clone, Debug, PartialEq)]
pub struct OtherEndpoint {
    pub hostname: Option<String>,
    pub ready: bool,
}

impl AliasState {
    pub fn of(service: Option<&Service>, others: &[EndpointSlice]) -> Self {
        let number = i32::from(CLIENT_PORT);
        let targets = [IntOrString::Int(number), IntOrString::String("client".to_owned())];
        let ports = service.map(|service| {
            let all = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
            all.filter(|port| {
                port.port == number
                    || port.target_port.as_ref().is_some_and(|target| targets.contains(target))
            })
            .map(|port| port.name.clone().unwrap_or_default())
            .collect()
        });
        let others =
            others.iter().flat_map(|slice| slice.endpoints.iter().flatten()).map(|endpoint| OtherEndpoint {
                hostname: endpoint.hostname.clone(),
                // A Service that publishes unready Pods calls them ready until they are gone.
                ready: endpoint.conditions.as_ref().is_none_or(|conditions| {
                    conditions.ready != Some(false) && conditions.terminating != Some(true)
                }),
            });
        let is_headless =
            service.and_then(|service| service.spec.as_ref()?.cluster_ip.as_deref()) == Some("None");
        Self { ports, is_headless, others: others.collect(), ..Self::default() }
    }
}
