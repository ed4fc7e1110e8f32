//! Services, PodDisruptionBudget and the ConfigMap for applications.
//!
//! **Invariant:** every selector has the UID of the EtcdCluster, because Pods of an earlier one may still run. Only while such
//! Pods are adopted do the Services select both UIDs, so that they never lack endpoints.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use quorate_etcd::flags::{CLIENT_PORT, GATEWAY_PORT, METRICS_PORT, PEER_PORT, url};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::common::{digest, name_of};
use super::metadata;
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::names;
use crate::observed::own_keys::{Section, own_keys, removal_patch};
use crate::observed::{Inputs, Observed};
use crate::tls::pem::only_certificates;

const MEMBER_ENDPOINTS: &str = "memberEndpoints";

/// The manifests of both Services, the PodDisruptionBudget and the connection ConfigMap, with their kinds.
pub(crate) fn all(inputs: Inputs, budget: &Budget, authority: Option<&str>) -> Vec<(ObjectKind, Value)> {
    let Inputs { desired, observed } = inputs;
    let found = observed.objects.children.get(&(ObjectKind::Service, desired.name.clone()));
    vec![
        (
            ObjectKind::Service,
            client_service(desired, &pod_selector(inputs, Some((names::ROLE, names::VOTER))), found),
        ),
        (ObjectKind::Service, peer_service(inputs)),
        (ObjectKind::PodDisruptionBudget, disruption_budget(inputs, budget)),
        (ObjectKind::ConfigMap, connection_config_map(inputs, authority)),
    ]
}

/// The merge patch that removes annotations and data which the operator once set on an object, and which its manifest no longer has.
pub(crate) fn without_former_keys(observed: &Observed, kind: ObjectKind, manifest: &Value) -> Option<Value> {
    let name = name_of(manifest);
    let found = observed.objects.children.get(&(kind, name.clone()))?;
    let metadata = ObjectMeta::deserialize(found.get("metadata")?).ok()?;
    let has = |object: &Value, section: Section, key: &str| {
        object.pointer(section.pointer()).is_some_and(|map| map.get(key).is_some())
    };
    let mut former = own_keys(&metadata);
    // No label comes from the spec. `memberEndpoints` stays because the members are unknown during a restore, and Pods that refer to
    // that key must still start.
    former.retain(|(section, key)| {
        *section != Section::Labels
            && key != MEMBER_ENDPOINTS
            && has(found, *section, key)
            && !has(manifest, *section, key)
    });
    removal_patch(&name, found.pointer("/metadata/resourceVersion")?.as_str()?, &former)
}

/// The labels that select the members' Pods. The UID is left out during an adoption, when some Pods have the earlier one.
fn pod_selector(Inputs { desired, observed }: Inputs, label: Option<(&str, &str)>) -> Value {
    let is_adopted = |name: &String| {
        observed.pods.get(name).is_some_and(|pod| {
            pod.owner_uid.is_none()
                && !pod.deleting
                && pod.cluster_uid.is_some()
                && pod.cluster_uid == desired.adopt
        })
    };
    let uid = (!observed.record.members.keys().any(is_adopted)).then_some(desired.uid.as_str());
    let labels =
        [Some((names::CLUSTER, desired.name.as_str())), uid.map(|uid| (names::CLUSTER_UID, uid)), label];
    labels.into_iter().flatten().collect()
}

/// The UID by which a Service or a PodDisruptionBudget selects Pods.
pub(crate) fn selected_uid(object: &Value) -> Option<&str> {
    let selector = object.pointer("/spec/selector")?;
    selector.get("matchLabels").unwrap_or(selector).get(names::CLUSTER_UID)?.as_str()
}

/// Whether the Services and the PodDisruptionBudget select Pods with this EtcdCluster's UID.
pub(crate) fn selectors_match_own_uid(Inputs { desired, observed }: Inputs) -> bool {
    observed.objects.children.values().filter_map(selected_uid).all(|uid| uid == desired.uid)
}

/// The Service for clients. It selects only voters whose identity is recorded.
fn client_service(desired: &Desired, selector: &Value, found: Option<&Value>) -> Value {
    let access = desired.spec.access.clone().and_then(|access| access.service).unwrap_or_default();
    // Only this hash shows that an annotation was removed from the spec.
    let access_hash = digest(&json!(access).to_string());
    let mut annotations = access.annotations;
    annotations.insert(names::TEMPLATE.to_owned(), access_hash);
    // An apply does not remove a field that was set when the Service was created. Ranges that a user has set on it stay.
    let had_ranges = found.is_some_and(|found| {
        found.pointer("/metadata/annotations").is_some_and(|all| all.get(names::SOURCE_RANGES).is_some())
            && found.pointer("/spec/loadBalancerSourceRanges").is_some()
    });
    let has_ranges = !access.source_ranges.is_empty();
    if has_ranges {
        annotations.insert(names::SOURCE_RANGES.to_owned(), "true".to_owned());
    }
    let mut port =
        json!({"name": "client", "port": CLIENT_PORT, "targetPort": CLIENT_PORT, "protocol": "TCP"});
    if let Some(number) = access.node_port
        && let Some(port) = port.as_object_mut()
    {
        port.insert("nodePort".to_owned(), number.into());
    }
    // A named target port leads only to Pods that have it. The port is added after the Service is created, so that an apply can remove it.
    let gateway = desired.gateway().and(found).map(|_| {
        json!({"name": names::GATEWAY_PORT_NAME, "port": GATEWAY_PORT, "targetPort": names::GATEWAY_PORT_NAME, "protocol": "TCP"})
    });
    let mut metadata = metadata(desired, &desired.name);
    let mut spec = json!({
        "type": access.type_,
        "selector": selector,
        "ports": std::iter::once(port).chain(gateway).collect::<Value>(),
    });
    if let Some(metadata) = metadata.as_object_mut() {
        metadata.insert("annotations".to_owned(), json!(annotations));
    }
    if let Some(spec) = spec.as_object_mut() {
        if has_ranges || had_ranges {
            spec.insert("loadBalancerSourceRanges".to_owned(), json!(access.source_ranges));
        }
        // Also added after the Service is created, so that an apply can remove it.
        let distribution = found.and(access.traffic_distribution);
        spec.extend(distribution.map(|value| ("trafficDistribution".to_owned(), json!(value))));
        spec.extend(access.class.map(|class| ("loadBalancerClass".to_owned(), class.into())));
    }
    json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
}

/// Name of the Service at whose address a hostname of an alias leads to the members.
pub(crate) fn address_name(desired: &Desired, service: &str, hostname: &str) -> String {
    let hash: String = digest(&format!("{hostname}.{service}")).chars().take(10).collect();
    format!("{}-alias-{hash}", desired.name)
}

/// The Service that provides the address of an alias's hostname. No Pod has the target of its peer port, so a former peer is refused
/// at once.
pub(crate) fn alias_address_service(inputs: Inputs, service: &str, hostname: &str) -> Value {
    let port = |name: &str, port: u16, target: Value| json!({"name": name, "port": port, "targetPort": target, "protocol": "TCP"});
    let mut metadata = metadata(inputs.desired, &address_name(inputs.desired, service, hostname));
    if let Some(labels) = metadata.get_mut("labels").and_then(Value::as_object_mut) {
        labels.insert(names::ALIAS.to_owned(), service.into());
    }
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata,
        "spec": {
            "selector": pod_selector(inputs, Some((names::ROLE, names::VOTER))),
            "ports": [
                port("client", CLIENT_PORT, CLIENT_PORT.into()),
                port("peer", PEER_PORT, "closed".into()),
                port("metrics", METRICS_PORT, METRICS_PORT.into()),
                port(names::GATEWAY_PORT_NAME, GATEWAY_PORT, names::GATEWAY_PORT_NAME.into()),
            ],
        },
    })
}

/// Added to the ports for SRV records, because a Service cannot list a port twice. No client uses the resulting numbers, because a
/// headless Service resolves to the Pods.
const SRV_PORT_OFFSET: u16 = 10_000;

/// The headless Service for peers. It also has the addresses of Pods that are not ready, because members must find each
/// other before any of them can become ready. Two of its ports have the names by which etcd's clients look up SRV
/// records (etcd/client/pkg/srv/srv.go).
fn peer_service(inputs: Inputs) -> Value {
    let desired = inputs.desired;
    let mapped_port = |name: &str, port: u16, target: u16| json!({"name": name, "port": port, "targetPort": target, "protocol": "TCP"});
    let port = |name: &str, port: u16| mapped_port(name, port, port);
    let tls = if desired.tls() { "-ssl" } else { "" };
    let srv_port = |name: &str, port: u16| mapped_port(&format!("{name}{tls}"), port + SRV_PORT_OFFSET, port);
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(desired, &names::peers(&desired.name)),
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "selector": pod_selector(inputs, None),
            "ports": [
                port("client", CLIENT_PORT), port("peer", PEER_PORT), port("metrics", METRICS_PORT),
                srv_port("etcd-client", CLIENT_PORT), srv_port("etcd-server", PEER_PORT),
            ],
        },
    })
}

/// Settings of the PodDisruptionBudget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    /// How many of the selected Pods must stay available.
    pub min_available: usize,
    /// Whether the budget selects Pods by the label `quorate.dev/in-budget`. Pods of 0.1.0 (format 1) lack it, and get it one at a time.
    pub labelled: bool,
}

impl Budget {
    /// The label by which the budget selects Pods.
    pub(crate) fn selector(self) -> (&'static str, &'static str) {
        if self.labelled { (names::IN_BUDGET, "true") } else { (names::ROLE, names::VOTER) }
    }
}

fn disruption_budget(inputs: Inputs, budget: &Budget) -> Value {
    let desired = inputs.desired;
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata(desired, &desired.name),
        "spec": {
            "minAvailable": budget.min_available,
            "selector": {"matchLabels": pod_selector(inputs, Some(budget.selector()))},
            // A Pod that is not ready may be evicted if enough others are ready, because it contributes nothing to
            // quorum.
            "unhealthyPodEvictionPolicy": "IfHealthyBudget",
        },
    })
}

fn connection_config_map(Inputs { desired, observed }: Inputs, authority: Option<&str>) -> Value {
    let tls = desired.tls() && !desired.is_enabling_tls();
    let service = format!("{}.{}.svc", desired.name, desired.namespace);
    let endpoint = url(tls, &service, CLIENT_PORT);
    let mut data = serde_json::Map::new();
    // The key stays when the gateway returns to the client port, so that Pods which refer to it still start.
    let found = observed.objects.children.get(&(ObjectKind::ConfigMap, names::connection(&desired.name)));
    let fallback_port = found.and_then(|found| found.pointer("/data/gatewayEndpoints")).map(|_| CLIENT_PORT);
    if let Some(port) = desired.gateway().map(|_| GATEWAY_PORT).or(fallback_port) {
        data.insert("gatewayEndpoints".to_owned(), url(tls, &service, port).into());
    }
    data.insert("endpoints".to_owned(), endpoint.clone().into());
    data.insert("ETCDCTL_ENDPOINTS".to_owned(), endpoint.into());
    let mut voters = observed.record.member_names(&desired.name);
    voters.retain(|name| observed.record.cluster_id.is_some() && !observed.record.joining.contains(name));
    if !voters.is_empty() {
        let urls: Vec<String> =
            voters.iter().map(|name| url(tls, &desired.address(name), CLIENT_PORT)).collect();
        data.insert(MEMBER_ENDPOINTS.to_owned(), urls.join(",").into());
    }
    // Members keep serving while the Secret with their CA is missing or damaged, so the published CA stays.
    let published = || Some(only_certificates(found?.pointer("/data/ca.crt")?.as_str()?));
    if desired.tls()
        && let Some(authority) = authority.map(str::to_owned).or_else(published)
    {
        data.insert("ca.crt".to_owned(), authority.into());
        if let Some(secret) = desired.client_secret() {
            data.insert("clientSecret".to_owned(), secret.into());
        }
    }
    json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata(desired, &names::connection(&desired.name)),
        "data": data,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::tests::desired;

    fn service(access: &Value) -> Value {
        client_service(&desired(&json!({"access": access}), "quorate:test"), &json!({}), None)
    }

    #[test]
    fn clients_outside_reach_a_load_balancer_and_what_is_not_asked_for_any_more_is_a_difference() {
        let access_hash =
            json!({"service": {"type": "LoadBalancer", "class": "a/b", "annotations": {"zone": "a"}}});
        let plain = service(&json!({}));
        let outside = service(&access_hash);
        assert_eq!(plain["spec"]["type"], "ClusterIP");
        assert_eq!(
            [&outside["spec"]["type"], &outside["spec"]["loadBalancerClass"]],
            ["LoadBalancer", "a/b"]
        );
        assert_eq!(outside["metadata"]["annotations"]["zone"], "a");
        assert!(
            !crate::manifests::contains_all_values(&plain, &outside),
            "the annotation would stay for ever"
        );
    }
}
