//! The Service of an alias, and its EndpointSlices.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use quorate_etcd::flags::CLIENT_PORT;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AliasState {
    /// Names of the Service's ports for clients; `None` if it does not exist.
    pub ports: Option<Vec<String>>,
    /// The endpoints in the slices of others.
    pub others: Vec<OtherEndpoint>,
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
                ready: endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false),
            });
        Self { ports, others: others.collect() }
    }
}
