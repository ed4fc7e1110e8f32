//! Manifests of a mirror's Kubernetes objects. Each is a pure function of the desired state.

use k8s_openapi::ByteString;
use quorate_api::EtcdMirror;
use quorate_api::mirror::AgentPodTemplate;
use quorate_plan::manifests::common;
use quorate_plan::manifests::common::{controller, run_as, sealed, secrets};
use quorate_plan::names;
use serde_json::{Map, Value, json};

use super::desired::Desired;
use super::observed::Fields;
use crate::listen::PORT;

/// Port of an agent's `/status`, `/metrics`, `/livez` and `/readyz`.
pub const AGENT_PORT: u16 = PORT;
/// Folder of the agent's configuration file.
const CONFIG_DIR: &str = "/etc/quorate/mirror";
/// Name of the configuration file.
pub const CONFIG_FILE: &str = "config.yaml";
/// Time after which the kubelet kills the agent, which normally ends within two seconds.
const GRACE_SECONDS: i64 = 10;

/// A Secret that is mounted into the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Name of the volume.
    pub volume: String,
    /// Name of the Secret.
    pub secret: String,
    /// Folder in the agent's container.
    pub folder: String,
}

/// The Deployment of the agent.
///
/// It does not depend on the content of the configuration file. The agent applies changes of the file while it runs, so
/// that a switch of the sites continues in the process that has started it.
pub fn deployment(desired: &Desired, mounts: &[Mount], replicas: i32) -> Value {
    let template = desired.spec.agent.pod_template.clone().unwrap_or_default();
    let user = template.metadata.clone().unwrap_or_default();
    let text = |map: std::collections::BTreeMap<String, String>| -> Map<String, Value> {
        map.into_iter().map(|(key, value)| (key, value.into())).collect()
    };
    let mut pod_labels = text(user.labels);
    pod_labels.extend(labels(desired));
    pod_labels.insert("app.kubernetes.io/component".to_owned(), "mirror-agent".into());
    sealed(json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata(desired, &names::agent(&desired.name)),
        "spec": {
            "replicas": replicas,
            // Two agents never run at once: the new one starts after the old one has ended.
            "strategy": {"type": "Recreate"},
            "revisionHistoryLimit": 1,
            "selector": {"matchLabels": {names::MIRROR: desired.name, names::MIRROR_UID: desired.uid}},
            "template": {
                "metadata": pod_metadata(&pod_labels, &text(user.annotations)),
                "spec": desired.installation.fit(pod(desired, &template, mounts)),
            },
        },
    }))
}

/// Leaves out empty annotations: the apiserver does not store them, so they would be a difference at every comparison.
fn pod_metadata(labels: &Map<String, Value>, annotations: &Map<String, Value>) -> Value {
    if annotations.is_empty() {
        json!({"labels": labels})
    } else {
        json!({"labels": labels, "annotations": annotations})
    }
}

fn pod(desired: &Desired, template: &AgentPodTemplate, mounts: &[Mount]) -> Value {
    let file = json!({"name": "config", "configMap": {"name": names::agent(&desired.name)}});
    let secret = |mount: &Mount| json!({"name": mount.volume, "secret": {"secretName": mount.secret, "defaultMode": 0o440}});
    let volumes: Vec<Value> = std::iter::once(file).chain(mounts.iter().map(secret)).collect();
    let mut spec = json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": GRACE_SECONDS,
        "securityContext": run_as(desired.installation.user),
        "containers": [container(desired, mounts)],
        "volumes": volumes,
    });
    let pull_secrets = match template.image_pull_secrets.as_slice() {
        [] => secrets(&desired.installation.pull_secrets),
        own => json!(own),
    };
    let mut node_selector = template.node_selector.clone();
    // Windows nodes may have no taint.
    node_selector.entry("kubernetes.io/os".to_owned()).or_insert_with(|| "linux".to_owned());
    // Empty fields are left out, like empty annotations.
    let optional = [
        ("nodeSelector", json!(node_selector)),
        ("tolerations", json!(template.tolerations)),
        ("imagePullSecrets", pull_secrets),
        ("priorityClassName", json!(template.priority_class_name)),
    ];
    let is_set = |value: &Value| !value.is_null() && *value != json!({}) && *value != json!([]);
    let set = optional.into_iter().filter(|(_, value)| is_set(value));
    if let Some(spec) = spec.as_object_mut() {
        spec.extend(set.map(|(field, value)| (field.to_owned(), value)));
    }
    spec
}

fn container(desired: &Desired, mounts: &[Mount]) -> Value {
    let config = json!({"name": "config", "mountPath": CONFIG_DIR, "readOnly": true});
    let secret = |mount: &Mount| json!({"name": mount.volume, "mountPath": mount.folder, "readOnly": true});
    let probe = |path: &str, period: u8, failures: u8| {
        json!({
            "httpGet": {"path": path, "port": AGENT_PORT},
            "periodSeconds": period,
            "timeoutSeconds": 2,
            "failureThreshold": failures,
        })
    };
    let volume_mounts: Vec<Value> = std::iter::once(config).chain(mounts.iter().map(secret)).collect();
    json!({
        "name": "agent",
        "image": desired.installation.image,
        "imagePullPolicy": "IfNotPresent",
        "args": ["mirror", "--config", format!("{CONFIG_DIR}/{CONFIG_FILE}")],
        "ports": [{"name": "http", "containerPort": AGENT_PORT, "protocol": "TCP"}],
        "livenessProbe": probe("/livez", 10, 3),
        "readinessProbe": probe("/readyz", 2, 1),
        "resources": desired.spec.agent.resources,
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": volume_mounts,
    })
}

/// A ConfigMap of the mirror.
pub fn config_map(desired: &Desired, name: &str, data: &[(&str, String)]) -> Value {
    let data: Map<String, Value> =
        data.iter().map(|(key, value)| ((*key).to_owned(), value.as_str().into())).collect();
    sealed(json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata(desired, name),
        "data": data,
    }))
}

/// A copy of a client Secret that is in another namespace.
pub fn secret_copy(desired: &Desired, name: &str, fields: &Fields) -> Value {
    let data: Map<String, Value> =
        fields.0.iter().map(|(key, value)| (key.clone(), json!(ByteString(value.clone())))).collect();
    let mut secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata(desired, name),
        "type": "Opaque",
    });
    // The apiserver does not store an empty field.
    if let Some(secret) = secret.as_object_mut().filter(|_| !data.is_empty()) {
        secret.insert("data".to_owned(), data.into());
    }
    sealed(secret)
}

/// Labels of all objects.
fn labels(desired: &Desired) -> Map<String, Value> {
    common::labels("quorate", (names::MIRROR, &desired.name), (names::MIRROR_UID, &desired.uid))
}

fn metadata(desired: &Desired, name: &str) -> Value {
    json!({
        "name": name,
        "namespace": desired.namespace,
        "labels": labels(desired),
        "ownerReferences": common::owner::<EtcdMirror>(&desired.name, &desired.uid),
    })
}

/// Whether an object belongs to this EtcdMirror.
pub fn is_ours(desired: &Desired, object: &Value) -> bool {
    common::is_controlled_by(&desired.uid, object)
}

/// Whether an object belongs to a deleted EtcdMirror of the same name. Kubernetes deletes the object with it.
pub fn is_of_namesake(desired: &Desired, object: &Value) -> bool {
    controller(object).is_some_and(|owner| {
        let is_mirror =
            owner["apiVersion"].as_str().is_some_and(|version| version.starts_with("quorate.dev/"));
        is_mirror && owner["kind"] == "EtcdMirror" && owner["name"] == desired.name.as_str()
    })
}

/// The apiserver's reason why a Deployment has no Pod.
pub fn without_pod(deployment: &Value) -> Option<String> {
    let conditions = deployment.pointer("/status/conditions").and_then(Value::as_array)?;
    let failure = conditions
        .iter()
        .find(|condition| condition["type"] == "ReplicaFailure" && condition["status"] == "True")?;
    let explanation = failure["message"].as_str().or_else(|| failure["reason"].as_str())?;
    Some(explanation.trim_end_matches('.').to_owned())
}
