//! The Pod in which an edited spec is tried before any member is restarted for it: a member's Pod with an empty volume,
//! whose etcd is a cluster of its own and listens only to itself.

use quorate_api::backup::StartFrom;
use quorate_etcd::flags::{CLIENT_PORT, METRICS_PORT, alone, url};
use serde_json::{Value, json};

use super::backup_store::{gather, variable};
use super::guard;
use super::pod::{DRAIN, PodIdentity, pod};
use super::restore::extend;
use crate::desired::Desired;
use crate::names;

/// What a container needs that starts etcd without data. So full nodes have room for it.
const REQUESTS: [(&str, &str); 2] = [("cpu", "10m"), ("memory", "64Mi")];
/// The Pod ends after this time, even if no operator runs.
const LONGEST_SECONDS: u32 = 600;

/// The guard opens this port when a backup has passed its check, for which it has the operator's certificate in this directory.
const CHECK_PORT: u16 = 2382;
const ROOT_TLS: &str = "/root-tls";

/// The same time if it restores a backup.
const LONGEST_RESTORE_SECONDS: u32 = 3 * 3600;

/// The Pod. It uses the certificates of `member`, and differs from that member's Pod in nothing that can be wrong. With `from` it
/// tries a backup.
pub fn trial(desired: &Desired, member: &str, from: Option<&StartFrom>) -> Value {
    let mut trial = pod(desired, &PodIdentity { starts_from: from, ..PodIdentity::any(member) });
    let name = names::trial(&desired.name);
    if let Some(labels) = trial.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        // By these labels members keep apart from each other, serve clients and are counted.
        for label in [names::CLUSTER, names::MEMBER, names::IN_BUDGET] {
            labels.remove(label);
        }
        labels.insert("app.kubernetes.io/component".to_owned(), "trial".into());
    }
    if let Some(metadata) = trial.pointer_mut("/metadata").and_then(Value::as_object_mut) {
        metadata.insert("name".to_owned(), name.into());
    }
    if let Some(spec) = trial.pointer_mut("/spec").and_then(Value::as_object_mut) {
        for field in ["hostname", "subdomain", "affinity", "topologySpreadConstraints"] {
            spec.remove(field);
        }
        // Rules about other Pods could keep it off the nodes of all members; those about nodes can be wrong.
        let own = desired.spec.placement.affinity.as_ref();
        if let Some(nodes) = own.and_then(|own| own.node_affinity.as_ref()) {
            spec.insert("affinity".to_owned(), json!({"nodeAffinity": nodes}));
        }
        spec.insert("restartPolicy".to_owned(), "Never".into());
        spec.insert(
            "activeDeadlineSeconds".to_owned(),
            from.map_or(LONGEST_SECONDS, |_| LONGEST_RESTORE_SECONDS).into(),
        );
    }
    if let Some(spec) = trial.get_mut("spec") {
        *spec = desired.installation.fit(spec.take());
    }
    if let Some(store) = from.and_then(|from| from.store.as_ref()) {
        gather(&mut trial, store);
    }
    let volumes = trial.pointer_mut("/spec/volumes").and_then(Value::as_array_mut);
    if let Some(data) = volumes.into_iter().flatten().find(|volume| is_named(volume, "data")) {
        *data = json!({"name": "data", "emptyDir": {}});
    }
    if let Some(etcd) = trial.pointer_mut("/spec/containers/0") {
        alter(desired, member, etcd);
    }
    if from.is_some_and(|from| from.store.is_some()) {
        add_check(&mut trial, desired);
    }
    for containers in ["/spec/containers", "/spec/initContainers"] {
        let containers = trial.pointer_mut(containers).and_then(Value::as_array_mut);
        containers.into_iter().flatten().for_each(lower_requests);
    }
    trial
}

/// Makes the Pod ready only when etcd has taken a write and has compacted the backup (`src/guard/check.rs`).
fn add_check(trial: &mut Value, desired: &Desired) {
    let mut variables = vec![
        variable("QUORATE_CHECK_PORT", CHECK_PORT.to_string()),
        variable("QUORATE_CHECK_ENDPOINT", url(desired.tls(), "localhost", CLIENT_PORT)),
        variable("QUORATE_CHECK_METRICS_PORT", METRICS_PORT.to_string()),
    ];
    if desired.tls() {
        let secret = desired
            .secrets()
            .map_or_else(|| names::operator_certificate(&desired.name), |own| own.operator.clone());
        extend(
            trial,
            "/spec/volumes",
            vec![json!({"name": "root-tls", "secret": {"secretName": secret, "defaultMode": 0o440}})],
        );
        let mount = json!({"name": "root-tls", "mountPath": ROOT_TLS, "readOnly": true});
        extend(trial, "/spec/containers/0/volumeMounts", vec![mount]);
        variables.push(variable("QUORATE_CHECK_TLS", ROOT_TLS));
    }
    extend(trial, "/spec/containers/0/env", variables);
    if let Some(probe) = trial.pointer_mut("/spec/containers/0/readinessProbe") {
        *probe = json!({"tcpSocket": {"port": CHECK_PORT}, "periodSeconds": 1});
    }
}

/// The same Pod with the resources of a member: for an edit that needs more of them than members have, and where Kubernetes
/// refuses less.
pub fn with_resources_of_member(desired: &Desired, trial: &Value) -> Value {
    let mut trial = trial.clone();
    if let Some(etcd) = trial.pointer_mut("/spec/containers/0/resources") {
        *etcd = json!(desired.spec.resources);
    }
    if let Some(spec) = trial.get_mut("spec") {
        *spec = guard::with_resources_of_etcd(spec.take());
    }
    trial
}

fn is_named(object: &Value, name: &str) -> bool {
    object.get("name").is_some_and(|found| found == name)
}

fn alter(desired: &Desired, member: &str, etcd: &mut Value) {
    if let Some(command) = etcd.get_mut("command").and_then(Value::as_array_mut) {
        // Of a flag that is given twice, etcd takes the last value.
        command.extend(alone(desired.tls(), member).into_iter().map(Value::from));
    }
    if let Some(environment) = etcd.get_mut("env").and_then(Value::as_array_mut) {
        // The guard would wait until DNS knows the Pod.
        environment.retain(|variable| {
            !is_named(variable, "QUORATE_ADDRESS") && !is_named(variable, "QUORATE_POD_IP")
        });
        // It has no clients, and the guard gives etcdctl other credentials.
        environment.retain(|variable| {
            let name = variable.get("name").and_then(Value::as_str).unwrap_or_default();
            name != DRAIN && !name.starts_with("ETCDCTL_")
        });
        // etcd of another minor version would start on the empty volume, too.
        environment.push(json!({"name": "QUORATE_EXPECT_VERSION", "value": desired.version.minor.text()}));
    }
}

/// Without requests, Kubernetes would take the limits for them.
fn lower_requests(container: &mut Value) {
    let resources = container.get_mut("resources").and_then(Value::as_object_mut);
    let Some(resources) = resources.filter(|resources| !resources.is_empty()) else { return };
    if let Some(requests) = resources.entry("requests").or_insert_with(|| json!({})).as_object_mut() {
        requests.extend(REQUESTS.map(|(name, amount)| (name.to_owned(), amount.into())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::tests::desired;

    #[test]
    fn no_service_budget_or_rule_for_members_concerns_a_trial() {
        let spec = json!({"placement": {"spread": "Required", "zones": "Required"}});
        let desired = desired(&spec, "quorate:v0.1.0");
        let trial = trial(&desired, "main-0", None);
        assert_eq!(trial["metadata"]["name"], "main-trial");
        let labels = trial["metadata"]["labels"].as_object().unwrap();
        assert!(
            [names::CLUSTER, names::MEMBER, names::IN_BUDGET, names::ROLE]
                .iter()
                .all(|one| !labels.contains_key(*one))
        );
        let spec = trial["spec"].as_object().unwrap();
        assert!(
            spec["affinity"].as_object().unwrap().keys().eq(["nodeAffinity"])
                && !spec.contains_key("topologySpreadConstraints")
        );
        assert!(!trial.to_string().contains("persistentVolumeClaim"), "{trial}");
        let command = trial["spec"]["containers"][0]["command"].to_string();
        assert!(command.ends_with(r#""--listen-peer-urls=https://localhost:2380"]"#), "{command}");
    }

    /// Kubernetes reserves the largest request of an init container for the whole Pod.
    #[test]
    fn nor_does_the_one_that_brings_a_backup() {
        let desired = desired(&json!({"resources": {"requests": {"memory": "8Gi"}}}), "quorate:v0.1.0");
        let from = serde_json::from_value(json!({"store": {"claimName": "backups"}, "file": "main.db"}));
        let little = trial(&desired, "main-0", Some(&from.unwrap()));
        let larger = with_resources_of_member(&desired, &little);
        assert_eq!(larger["spec"]["initContainers"][1]["resources"]["requests"], json!({"memory": "8Gi"}));
        let spec = little["spec"].to_string();
        assert!(spec.contains("/backups/main.db") && !spec.contains("8Gi"), "{spec}");
    }

    #[test]
    fn no_container_of_a_trial_requests_the_resources_of_a_member() {
        let much = json!({"cpu": "4", "memory": "8Gi"});
        for resources in [json!({"requests": much, "limits": much}), json!({"limits": much})] {
            let desired = desired(&json!({"resources": resources}), "quorate:v0.1.0");
            let little = trial(&desired, "main-0", None);
            let own = with_resources_of_member(&desired, &little);
            for container in ["/spec/containers/0/resources", "/spec/initContainers/0/resources"] {
                let requests = little.pointer(container).unwrap()["requests"].clone();
                assert_eq!(requests, json!({"cpu": "10m", "memory": "64Mi"}), "{container}");
                assert_eq!(own.pointer(container), Some(&resources), "{container}");
            }
        }
    }

    #[test]
    fn a_trial_has_the_node_affinity_of_the_spec() {
        let terms =
            json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "pool", "operator": "Exists"}]}]});
        let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
        let desired = desired(&json!({"placement": {"affinity": affinity}}), "quorate:v0.1.0");
        let wanted = desired.installation.fit(json!({"affinity": affinity}));
        assert_eq!(trial(&desired, "main-0", None)["spec"]["affinity"], wanted["affinity"]);
    }

    /// A member's Pod is told no version, so that it stays as it is.
    #[test]
    fn only_a_trial_demands_a_version_of_the_image() {
        let desired = desired(&json!({"version": "3.7"}), "quorate:v0.1.0");
        let trial = trial(&desired, "main-0", None).to_string();
        assert!(trial.contains(r#"{"name":"QUORATE_EXPECT_VERSION","value":"3.7"}"#), "{trial}");
        assert!(!pod(&desired, &PodIdentity::any("main-0")).to_string().contains("EXPECT_VERSION"));
    }
}
