//! Helpers for manifests, and the comparison of a manifest with the existing object.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use kube::Resource;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::names;

/// A resourceVersion that no object has: the control plane's etcd is at revision 1 before its first write.
const UNUSED_RESOURCE_VERSION: &str = "1";

/// Labels that prevent the sidecars of Istio and Kuma.
pub(crate) const NO_MESH: [(&str, &str); 2] =
    [("sidecar.istio.io/inject", "false"), ("kuma.io/sidecar-injection", "disabled")];
/// The annotation that prevents the sidecar of Linkerd.
pub(crate) const NO_LINKERD: [(&str, &str); 1] = [("linkerd.io/inject", "disabled")];

/// Default user ID and group ID of Pods: "nonroot" in the usual distroless images.
pub const USER: i64 = 65532;

/// Labels of all objects of a custom resource. `name` and `uid` are the kind's labels for its name and UID, as (key, value).
/// `app.kubernetes.io/instance` is left out, because Argo CD may track its objects by that label. A volume, for example, has no
/// owner, so an Argo CD application with the cluster's name would claim it and delete it.
pub fn labels(application: &str, name: (&str, &str), uid: (&str, &str)) -> BTreeMap<String, String> {
    string_map([(names::APPLICATION, application), (names::MANAGED_BY, names::MANAGER), name, uid])
}

/// Labels or annotations.
pub(crate) fn string_map<'a>(
    pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> BTreeMap<String, String> {
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The owner reference by which Kubernetes deletes an object together with its custom resource.
pub fn owner<K: Resource<DynamicType = ()>>(name: &str, uid: &str) -> Value {
    json!([{
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "name": name,
        "uid": uid,
        "controller": true,
        "blockOwnerDeletion": true,
    }])
}

/// The name in a manifest.
pub fn name_of(manifest: &Value) -> String {
    manifest.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// A hash of a manifest, which is valid only within this process.
pub fn fingerprint(manifest: &Value) -> u64 {
    let mut hash = DefaultHasher::new();
    manifest.to_string().hash(&mut hash);
    hash.finish()
}

/// A hash of settings, to be stored on the object that was made from them.
pub fn digest(settings: &str) -> String {
    let hash = Sha256::digest(settings);
    hash.iter().take(8).fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}

/// Sets a hash of the whole manifest as its only annotation, so that a comparison also finds fields that were removed from it.
pub(crate) fn sealed(mut manifest: Value) -> Value {
    let hash = digest(&manifest.to_string());
    if let Some(metadata) = manifest.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.insert("annotations".to_owned(), json!({names::TEMPLATE: hash}));
    }
    manifest
}

/// The controller in the owner references of an object.
pub fn controller(object: &Value) -> Option<&Value> {
    let owners = object.pointer("/metadata/ownerReferences").and_then(Value::as_array);
    owners?.iter().find(|owner| owner["controller"] == true)
}

/// Whether the object's controller has this UID. The name would not do: an earlier resource may have had the same one.
pub fn is_controlled_by(uid: &str, object: &Value) -> bool {
    controller(object).is_some_and(|owner| owner["uid"] == uid)
}

/// Adds a precondition to a manifest: the write is refused if the object has changed since it was `found`. If there was no object,
/// the manifest gets a resourceVersion that no object has, which the apiserver checks only if an object exists by then.
pub fn with_resource_version(mut manifest: Value, found: Option<&Value>) -> Value {
    let version = found.and_then(|found| found.pointer("/metadata/resourceVersion")).cloned();
    if let Some(metadata) = manifest.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata
            .insert("resourceVersion".to_owned(), version.unwrap_or_else(|| UNUSED_RESOURCE_VERSION.into()));
    }
    manifest
}

/// Whether `observed` has all values of `wanted`. Other fields, such as defaults and those of other tools, do not
/// count. Lists are compared item by item.
pub fn contains_all_values(wanted: &Value, observed: &Value) -> bool {
    match (wanted, observed) {
        (Value::Object(wanted), Value::Object(observed)) => wanted
            .iter()
            .all(|(key, value)| observed.get(key).is_some_and(|found| contains_all_values(value, found))),
        (Value::Array(wanted), Value::Array(observed)) => {
            wanted.len() == observed.len()
                && wanted.iter().zip(observed).all(|(left, right)| contains_all_values(left, right))
        }
        (wanted, observed) => wanted == observed,
    }
}

/// JSON pointers to the first container's resources in a Deployment or Job, and in a CronJob.
const RESOURCES_POINTERS: [&str; 2] = [
    "/spec/template/spec/containers/0/resources",
    "/spec/jobTemplate/spec/template/spec/containers/0/resources",
];

/// Whether `found` has all values of a [`sealed`] manifest. The apiserver changes the format of resource amounts, so those are
/// only compared by the hash.
pub fn is_as_sealed(wanted: &Value, found: &Value) -> bool {
    let mut wanted = wanted.clone();
    for pointer in RESOURCES_POINTERS {
        if let Some(resources) = wanted.pointer_mut(pointer) {
            *resources = json!({});
        }
    }
    contains_all_values(&wanted, found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_of_the_apiserver_are_no_difference_but_a_changed_value_is() {
        let wanted = json!({"spec": {"ports": [{"port": 1}]}});
        assert!(contains_all_values(
            &wanted,
            &json!({"spec": {"ports": [{"port": 1, "protocol": "TCP"}], "type": "ClusterIP"}})
        ));
        assert!(!contains_all_values(&wanted, &json!({"spec": {"ports": [{"port": 2}]}})));
        assert!(!contains_all_values(&wanted, &json!({"spec": {"ports": [{"port": 1}, {"port": 2}]}})));
        assert!(!contains_all_values(&wanted, &json!({})));
    }

    #[test]
    fn another_way_to_write_an_amount_is_no_difference_but_another_amount_is() {
        let job = |cpu: &str| {
            let container = json!({"name": "a", "resources": {"limits": {"cpu": cpu}}});
            json!({"metadata": {"name": "a"}, "spec": {"jobTemplate": {"spec": {"template": {"spec": {"containers": [container]}}}}}})
        };
        let mut found = sealed(job("1000m"));
        let pointer = "/spec/jobTemplate/spec/template/spec/containers/0/resources/limits/cpu";
        *found.pointer_mut(pointer).unwrap() = "1".into();
        assert!(is_as_sealed(&sealed(job("1000m")), &found));
        assert!(!is_as_sealed(&sealed(job("2")), &found));
    }
}
