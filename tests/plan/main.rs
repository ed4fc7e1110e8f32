//! The planner's rules, on observations that the tests make up.

mod backups;
mod clouds;
mod etcd_restores;
mod handover;
mod harm;
mod loaded_files;
mod plan;
mod pods;
mod replacements;
mod rollout;
mod schedules;
mod slots;
mod spread;
mod status;
mod user_certificates;
mod users;
mod waits;

use k8s_openapi::serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The custom resource `main`, whose UID is its kind.
fn object<K: DeserializeOwned>(kind: &str, spec: &Value, status: &Value) -> K {
    let metadata = json!({"name": "main", "namespace": "default", "uid": kind});
    let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec, "status": status});
    serde_json::from_value(object).unwrap()
}
