//! The objects that a Pod refers to. The kubelet starts no container while one of them is missing.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Container, KeyToPath, PodSpec, Volume};

use crate::desired::Desired;
use crate::manifests::pod::{PodIdentity, typed_pod};
use crate::names;
use crate::observed::next_pod::{Missing, NeededKind};

/// The keys that each object must have, by its kind and name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Needs(pub BTreeMap<(NeededKind, String), BTreeSet<String>>);

impl Needs {
    /// The objects that the kubelet needs for this Pod. Pull Secrets and references that are `optional` are not needed.
    fn of_kubelet(spec: &PodSpec) -> Self {
        let mut needs = Self::default();
        for volume in spec.volumes.iter().flatten() {
            needs.add_volume(volume);
        }
        for container in spec.init_containers.iter().flatten().chain(&spec.containers) {
            needs.add_environment(container);
        }
        needs
    }

    /// The objects that the admitted Pod needs. A webhook may create the objects that it injects only for a real Pod, so an injected
    /// reference counts only if the current Pod has it, too.
    pub fn of_next(admitted: &PodSpec, manifest: &PodSpec, current: &PodSpec) -> Self {
        let mut needs = Self::of_kubelet(admitted);
        let known = [manifest, current].map(Self::of_kubelet);
        needs.0.retain(|object, _| known.iter().any(|known| known.0.contains_key(object)));
        needs
    }

    /// The objects that the Pods of all members need, also for their admission, except those that other rules check.
    pub fn of_user(desired: &Desired) -> Self {
        // This runs for every cluster, and most have no reference of their own.
        if desired.spec.pod_template.is_none() && desired.spec.auth.jwt.is_none() {
            return Self::default();
        }
        let spec = typed_pod(desired, &PodIdentity::any("")).spec;
        let mut needs = Self::of_kubelet(&spec);
        needs.0.remove(&(NeededKind::PersistentVolumeClaim, String::new()));
        needs.0.remove(&(NeededKind::Secret, names::member_certificate("")));
        for name in desired.secrets().into_iter().flat_map(|secrets| [&secrets.server, &secrets.peer]) {
            needs.0.remove(&(NeededKind::Secret, name.clone()));
        }
        needs.add(NeededKind::ServiceAccount, spec.service_account_name.as_deref(), None, []);
        needs.add(NeededKind::PriorityClass, spec.priority_class_name.as_deref(), None, []);
        needs.0.retain(|(_, name), _| !name.is_empty());
        needs
    }

    fn add<'a>(
        &mut self,
        kind: NeededKind,
        name: Option<&str>,
        optional: Option<bool>,
        keys: impl IntoIterator<Item = &'a String>,
    ) {
        if let Some(name) = name
            && optional != Some(true)
        {
            self.0.entry((kind, name.to_owned())).or_default().extend(keys.into_iter().cloned());
        }
    }

    fn add_volume(&mut self, volume: &Volume) {
        if let Some(secret) = &volume.secret {
            let name = secret.secret_name.as_deref();
            self.add(NeededKind::Secret, name, secret.optional, projected_keys(secret.items.as_deref()));
        }
        if let Some(map) = &volume.config_map {
            self.add(
                NeededKind::ConfigMap,
                Some(&map.name),
                map.optional,
                projected_keys(map.items.as_deref()),
            );
        }
        if let Some(claim) = &volume.persistent_volume_claim {
            self.add(NeededKind::PersistentVolumeClaim, Some(&claim.claim_name), None, []);
        }
        if let Some(secret) = volume.csi.as_ref().and_then(|csi| csi.node_publish_secret_ref.as_ref()) {
            self.add(NeededKind::Secret, Some(&secret.name), None, []);
        }
        for source in volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten()) {
            if let Some(secret) = &source.secret {
                self.add(
                    NeededKind::Secret,
                    Some(&secret.name),
                    secret.optional,
                    projected_keys(secret.items.as_deref()),
                );
            }
            if let Some(map) = &source.config_map {
                self.add(
                    NeededKind::ConfigMap,
                    Some(&map.name),
                    map.optional,
                    projected_keys(map.items.as_deref()),
                );
            }
        }
    }

    fn add_environment(&mut self, container: &Container) {
        for source in container.env.iter().flatten().filter_map(|variable| variable.value_from.as_ref()) {
            if let Some(secret) = &source.secret_key_ref {
                self.add(NeededKind::Secret, Some(&secret.name), secret.optional, [&secret.key]);
            }
            if let Some(map) = &source.config_map_key_ref {
                self.add(NeededKind::ConfigMap, Some(&map.name), map.optional, [&map.key]);
            }
        }
        for source in container.env_from.iter().flatten() {
            if let Some(secret) = &source.secret_ref {
                self.add(NeededKind::Secret, Some(&secret.name), secret.optional, []);
            }
            if let Some(map) = &source.config_map_ref {
                self.add(NeededKind::ConfigMap, Some(&map.name), map.optional, []);
            }
        }
    }
}

fn projected_keys(items: Option<&[KeyToPath]>) -> impl Iterator<Item = &String> {
    items.into_iter().flatten().map(|item| &item.key)
}

/// Checks a needed object, given as JSON, and returns what is missing: the object itself or one of its keys.
pub fn find_missing(
    kind: NeededKind,
    name: &str,
    keys: &BTreeSet<String>,
    object: Option<&serde_json::Value>,
) -> Option<Missing> {
    let name = name.to_owned();
    let Some(object) = object else { return Some(Missing::Object { kind, name }) };
    // The scheduler places no Pod with such a claim.
    if kind == NeededKind::PersistentVolumeClaim && object.pointer("/metadata/deletionTimestamp").is_some() {
        return Some(Missing::DeletedClaim(name));
    }
    let has_key = |key: &String| {
        ["data", "binaryData"].iter().any(|field| object.get(field).and_then(|data| data.get(key)).is_some())
    };
    let key = keys.iter().find(|key| !has_key(key))?.clone();
    Some(Missing::Key { kind, name, key })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::desired::tests::desired;

    fn listed(template: &serde_json::Value) -> Vec<String> {
        let needs = Needs::of_user(&desired(&json!({"podTemplate": template}), "quorate:test"));
        needs.0.iter().map(|((kind, name), keys)| format!("{kind} {name} {keys:?}")).collect()
    }

    #[test]
    fn every_required_reference_of_the_pod_is_needed() {
        assert_eq!(listed(&json!({})), [""; 0]);
        let from_secret = json!({"secretKeyRef": {"name": "password", "key": "text"}});
        let template = json!({
            "serviceAccountName": "members",
            "priorityClassName": "high",
            "env": [{"name": "A", "valueFrom": from_secret}],
            "sidecars": [{"name": "agent", "image": "agent", "envFrom": [{"configMapRef": {"name": "agent"}}]}],
            "volumes": [
                {"name": "a", "secret": {"secretName": "spare", "optional": true}},
                {"name": "b", "persistentVolumeClaim": {"claimName": "logs"}},
                {"name": "c", "projected": {"sources": [{"configMap": {"name": "agent", "items": [{"key": "file", "path": "f"}]}}]}},
            ],
        });
        let expected = [
            r#"Secret password {"text"}"#,
            r#"ConfigMap agent {"file"}"#,
            "PersistentVolumeClaim logs {}",
            "ServiceAccount members {}",
            "PriorityClass high {}",
        ];
        assert_eq!(listed(&template), expected);
    }

    #[test]
    fn an_object_without_a_needed_key_does_not_suffice() {
        let keys = ["a".to_owned(), "b".to_owned()].into();
        let missing = |object| find_missing(NeededKind::ConfigMap, "files", &keys, Some(&object));
        assert_eq!(missing(json!({"data": {"a": ""}, "binaryData": {"b": ""}})), None);
        assert_eq!(
            missing(json!({"data": {"a": ""}})).unwrap().to_string(),
            "the ConfigMap files has no key b"
        );
    }
}
