//! Objects for the tests of these commands.

use quorate_api::EtcdMirror;
use serde_json::{Value, json};

pub(super) fn mirror(spec: &Value, status: Value) -> EtcdMirror {
    let mut object = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror",
        "metadata": {"name": "dc", "namespace": "prod"},
        "spec": {"active": "south", "sites": [{"name": "south"}, {"name": "north"}]},
    });
    for (field, value) in spec.as_object().unwrap() {
        object["spec"][field] = value.clone();
    }
    object["status"] = status;
    serde_json::from_value(object).unwrap()
}

pub(super) fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({"type": type_, "status": status, "reason": reason, "message": message,
        "lastTransitionTime": "2026-01-02T03:04:05Z"})
}
