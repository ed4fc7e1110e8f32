//! A user who edits each field of an EtcdCluster.

use quorate_api::EtcdClusterSpec;
use quorate_api::schema::all_crds;
use serde_json::{Value, json};

/// The schema of the spec.
pub fn schema() -> Value {
    let definition = all_crds().into_iter().find(|definition| definition.spec.names.kind == "EtcdCluster");
    json!(definition).pointer("/spec/versions/0/schema/openAPIV3Schema/properties/spec").unwrap().clone()
}

/// A spec with its defaults. Some fields count only beside others.
pub fn spec() -> Value {
    let spec = json!({
        "version": "3.6", "placement": {"zones": "Required"},
        "tls": {"mode": "Secrets", "plain": ["Peers"], "secrets": {"server": "s", "peer": "p", "operator": "o"}},
        "handover": {"goal": "Try", "clusterID": "1", "peers": ["https://old:2380"], "voters": 3},
    });
    json!(serde_json::from_value::<EtcdClusterSpec>(spec).unwrap())
}

/// A valid value other than the present one.
pub fn another(path: &str, schema: &Value, present: &Value) -> Value {
    match (path, schema["type"].as_str().unwrap_or("string")) {
        ("version", _) => json!("3.7"),
        ("tls.mode", _) => json!("Disabled"),
        ("access.gateway", _) => json!("OwnPort"),
        ("resources", _) => json!({"requests": {"memory": "3Gi"}}),
        ("placement.affinity", _) => {
            json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "rack"}]}})
        }
        _ if let Some(values) = schema["enum"].as_array() => {
            values.iter().find(|value| *value != present).unwrap().clone()
        }
        (_, "boolean") => json!(*present != true),
        (_, "integer") => json!(present.as_i64().unwrap_or(1) + 2),
        (_, "array") if present.get(0).is_some() => json!([]),
        (_, "array") => json!([another("", &schema["items"], &Value::Null)]),
        (_, "object") if schema["properties"].is_object() => {
            let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
            required
                .map(|name| (name.to_owned(), another("", &schema["properties"][name], &Value::Null)))
                .collect()
        }
        (_, "object") => json!({"a": "1"}),
        _ => json!(format!("1{}", present.as_str().unwrap_or_default())),
    }
}
