//! Server-side apply, as far as field ownership matters (`sigs.k8s.io/structured-merge-diff`): some lists are merged by
//! key, some maps are replaced as a whole, and a field is removed when the last manager that owned it no longer sends
//! it.

use std::collections::BTreeMap;

use quorate_plan::names;
use serde_json::{Map, Value, json};

/// Maps that are replaced as a whole (`+mapType=atomic`, `+structType=atomic`).
const ATOMIC: [&str; 2] = ["selector", "nodeSelector"];

/// The fields that an apply sets, without those that only identify the object.
pub(super) fn applied_fields(body: &Value) -> Value {
    let mut applied_fields = body.clone();
    if let Some(object) = applied_fields.as_object_mut() {
        object.remove("apiVersion");
        object.remove("kind");
    }
    if let Some(metadata) = applied_fields.get_mut("metadata").and_then(Value::as_object_mut) {
        for field in ["name", "namespace", "uid", "resourceVersion"] {
            metadata.remove(field);
        }
    }
    applied_fields
}

/// The fields that identify an item of a list. `None`: the list is replaced as a whole.
fn keys(field: &str, items: &[Value]) -> Option<&'static [&'static str]> {
    let of_container = items.first().is_some_and(|item| item.get("containerPort").is_some());
    match field {
        "ownerReferences" => Some(&["uid"]),
        "ports" if of_container => Some(&["containerPort", "protocol"]),
        "ports" => Some(&["port", "protocol"]),
        "containers" | "initContainers" | "env" | "volumes" | "imagePullSecrets" => Some(&["name"]),
        "volumeMounts" => Some(&["mountPath"]),
        _ => None,
    }
}

fn find(items: &[Value], wanted: &Value, keys: &[&str]) -> Option<usize> {
    let key = |item: &Value, key: &str| match (item.get(key), key) {
        (None, "protocol") => Value::from("TCP"),
        (found, _) => found.cloned().unwrap_or_default(),
    };
    items.iter().position(|item| keys.iter().all(|name| key(item, name) == key(wanted, name)))
}

/// Merges what a manager sends into the object.
pub(super) fn merge(live: &mut Value, applied_fields: &Value, field: &str) {
    match (live, applied_fields) {
        (Value::Object(live), Value::Object(applied_fields)) if !ATOMIC.contains(&field) => {
            for (key, value) in applied_fields {
                merge(live.entry(key).or_insert(Value::Null), value, key);
            }
        }
        (Value::Array(live), Value::Array(applied_fields)) if keys(field, applied_fields).is_some() => {
            let keys = keys(field, applied_fields).unwrap_or_default();
            for item in applied_fields {
                match find(live, item, keys) {
                    Some(at) => merge(&mut live[at], item, ""),
                    None => live.push(item.clone()),
                }
            }
        }
        (live, applied_fields) => *live = applied_fields.clone(),
    }
}

/// Removes the fields that the manager sent before and no longer sends, unless another manager owns them too.
pub(super) fn take_back(live: &mut Value, before: &Value, after: &Value, others: &[&Value], field: &str) {
    match (live, before) {
        (Value::Object(live), Value::Object(before)) => {
            for (key, value) in before {
                let others: Vec<&Value> = others.iter().filter_map(|other| other.get(key)).collect();
                let parts = (value.is_object() && !ATOMIC.contains(&key.as_str()))
                    || value.as_array().is_some_and(|items| keys(key, items).is_some());
                match (after.get(key), live.get_mut(key)) {
                    (after, Some(live)) if parts => {
                        take_back(live, value, after.unwrap_or(&Value::Null), &others, key);
                    }
                    (None, Some(_)) if others.is_empty() => drop(live.remove(key)),
                    _ => {}
                }
            }
        }
        (Value::Array(live), Value::Array(before)) => {
            let keys = keys(field, before).unwrap_or_default();
            let item_of = |list: &Value, item: &Value| {
                let items = list.as_array()?;
                items.get(find(items, item, keys)?).cloned()
            };
            for item in before {
                let Some(at) = find(live, item, keys) else { continue };
                let others: Vec<Value> = others.iter().filter_map(|other| item_of(other, item)).collect();
                match item_of(after, item) {
                    None if others.is_empty() => drop(live.remove(at)),
                    after => {
                        let others: Vec<&Value> = others.iter().collect();
                        take_back(&mut live[at], item, &after.unwrap_or_default(), &others, "");
                    }
                }
            }
        }
        _ => {}
    }
}

/// Takes the ownership of all fields from a manager that another manager sets to a different value. Returns these
/// fields.
pub(super) fn yield_to(own: &mut Value, applied_fields: &Value, path: &str, field: &str) -> Vec<String> {
    let mut taken = Vec::new();
    match (own, applied_fields) {
        (Value::Object(own), Value::Object(applied_fields)) => {
            for (key, value) in applied_fields {
                let path = format!("{path}.{key}");
                let Some(inner) = own.get_mut(key) else { continue };
                let parts = (value.is_object() && inner.is_object() && !ATOMIC.contains(&key.as_str()))
                    || value.as_array().is_some_and(|items| keys(key, items).is_some());
                if parts {
                    taken.extend(yield_to(inner, value, &path, key));
                } else if inner != value {
                    own.remove(key);
                    taken.push(path);
                }
            }
        }
        (Value::Array(own), Value::Array(applied_fields)) => {
            let keys = keys(field, applied_fields).unwrap_or_default();
            for item in applied_fields {
                if let Some(at) = find(own, item, keys) {
                    taken.extend(yield_to(&mut own[at], item, &format!("{path}[{at}]"), ""));
                }
            }
        }
        _ => {}
    }
    taken
}

/// A merge patch (RFC 7386).
pub(super) fn patch(live: &mut Value, change: &Value) {
    let Value::Object(change) = change else {
        *live = change.clone();
        return;
    };
    let mut object = live.as_object().cloned().unwrap_or_default();
    for (key, value) in change {
        if value.is_null() {
            object.remove(key);
        } else {
            patch(object.entry(key).or_insert(Value::Null), value);
        }
    }
    *live = Value::Object(object);
}

/// The maps whose owners the operator reads.
const SECTIONS: [&str; 3] = ["/metadata/labels", "/metadata/annotations", "/data"];

/// No manager owns a key that was removed.
pub(super) fn release_removed(managers: &mut BTreeMap<String, Value>, live: &Value) {
    for section in SECTIONS {
        for keys in managers.values_mut().filter_map(|fields| fields.pointer_mut(section)?.as_object_mut()) {
            keys.retain(|key, _| live.pointer(section).is_some_and(|live| live.get(key).is_some()));
        }
    }
}

/// Writes the part of `managedFields` that the operator reads, for objects that it has created.
pub(super) fn publish(object: &mut Value, managers: &BTreeMap<String, Value>) {
    let is_read = matches!(object["kind"].as_str(), Some("Service" | "ConfigMap" | "PersistentVolumeClaim"));
    if !is_read || !managers.contains_key("update") {
        return;
    }
    let entry = |(manager, fields): (&String, &Value)| {
        let [labels, annotations, data] = SECTIONS.map(|section| {
            let keys = fields.pointer(section).and_then(Value::as_object).into_iter().flat_map(Map::keys);
            keys.map(|key| (format!("f:{key}"), json!({}))).collect::<Map<_, _>>()
        });
        json!({
            "manager": names::MANAGER,
            "operation": if manager == "apply" { "Apply" } else { "Update" },
            "fieldsV1": {"f:metadata": {"f:labels": labels, "f:annotations": annotations}, "f:data": data},
        })
    };
    object["metadata"]["managedFields"] = managers.iter().map(entry).collect();
}

/// A Service that becomes a ClusterIP loses the fields of its former type (`dropTypeDependentFields`).
pub(super) fn drop_with_type(object: &mut Value) {
    if object["kind"] != "Service" || object["spec"]["type"] != "ClusterIP" {
        return;
    }
    patch(object, &json!({"spec": {"loadBalancerClass": null}}));
    for port in object["spec"]["ports"].as_array_mut().into_iter().flatten() {
        patch(port, &json!({"nodePort": null}));
    }
}
