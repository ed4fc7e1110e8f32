//! Labels and annotations that the objects of a custom resource inherit from it.
//!
//! Each object records what it has inherited in the annotation [`names::INHERITED`]. A key is changed or removed only while it has
//! the recorded value, so values that the spec or another client has set are kept.

use std::collections::BTreeMap;
use std::str::FromStr;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::kind::ObjectKind;
use crate::names;

/// Limits on inherited metadata. With more, an object and its record could exceed Kubernetes' size limit and fail to be created.
const MAX_KEYS: usize = 32;
const MAX_VALUE_BYTES: usize = 1024;

/// Keys that are never inherited: Quorate's own, and those by which a deployment tool would claim a child object and prune it.
const RESERVED: [&str; 17] = [
    "quorate.dev/*",
    "app.kubernetes.io/name",
    "app.kubernetes.io/component",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/instance",
    "applyset.kubernetes.io/*",
    "argocd.argoproj.io/*",
    "config.k8s.io/owning-inventory",
    "helm.sh/hook*",
    "helm.toolkit.fluxcd.io/*",
    "kapp.k14s.io/*",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kustomize.toolkit.fluxcd.io/*",
    "meta.helm.sh/*",
    "objectset.rio.cattle.io/*",
    "resources.gardener.cloud/*",
    "configsync.gke.io/*",
];

/// A key, or a key prefix followed by `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPattern(String);

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum InvalidKeyPattern {
    #[error("must be a key such as team, or the beginning of keys followed by *, such as example.com/*")]
    Malformed,
    #[error(
        "cannot be inherited: Quorate sets this key, or a deployment tool would prune the objects that have it"
    )]
    Reserved,
}

impl FromStr for KeyPattern {
    type Err = InvalidKeyPattern;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-_./".contains(character);
        if !text.strip_suffix('*').unwrap_or(text).chars().all(is_allowed) {
            return Err(InvalidKeyPattern::Malformed);
        }
        if is_reserved(text) {
            return Err(InvalidKeyPattern::Reserved);
        }
        Ok(Self(text.to_owned()))
    }
}

fn matches_pattern(pattern: &str, key: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => key.starts_with(prefix),
        None => key == pattern,
    }
}

fn is_reserved(key: &str) -> bool {
    RESERVED.iter().any(|pattern| matches_pattern(pattern, key))
}

/// The operator's settings for which keys are inherited.
#[derive(Clone, Debug, Default)]
pub struct InheritanceRules {
    pub labels: Vec<KeyPattern>,
    pub annotations: Vec<KeyPattern>,
}

impl InheritanceRules {
    /// The labels and annotations that the objects of this custom resource inherit.
    pub fn select(&self, resource: &ObjectMeta) -> Inherited {
        let select = |patterns: &[KeyPattern], all: &Option<BTreeMap<String, String>>| {
            let is_listed =
                |key: &str| patterns.iter().any(|KeyPattern(pattern)| matches_pattern(pattern, key));
            all.iter()
                .flatten()
                .filter(|(key, value)| is_listed(key) && !is_reserved(key) && value.len() <= MAX_VALUE_BYTES)
                .take(MAX_KEYS)
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect()
        };
        Inherited {
            labels: select(&self.labels, &resource.labels),
            annotations: select(&self.annotations, &resource.annotations),
        }
    }
}

/// Labels and annotations that are inherited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inherited {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// New values of labels or annotations; `None` removes the key.
type Changes = BTreeMap<String, Option<String>>;

impl Inherited {
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty()
    }

    /// The metadata that an object has inherited according to its record. Reserved keys are dropped, so that an edited record cannot
    /// make the operator remove its own keys.
    pub(crate) fn recorded_on(object: &ObjectMeta) -> Self {
        let record = object.annotations.as_ref().and_then(|annotations| annotations.get(names::INHERITED));
        let mut recorded: Self = record.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        recorded.labels.retain(|key, _| !is_reserved(key));
        recorded.annotations.retain(|key, _| !is_reserved(key));
        recorded
    }

    /// The labels and annotations that a child has in common with its custom resource. CLI commands use them to find what is
    /// inherited, because they do not know the operator's settings.
    pub fn shared_by(resource: &ObjectMeta, child: &ObjectMeta) -> Self {
        let shared = |own: &Option<BTreeMap<String, String>>, other: &Option<BTreeMap<String, String>>| {
            let mut shared = own.clone().unwrap_or_default();
            shared.retain(|key, value| {
                !is_reserved(key) && other.as_ref().and_then(|other| other.get(key)) == Some(value)
            });
            shared
        };
        Self {
            labels: shared(&resource.labels, &child.labels),
            annotations: shared(&resource.annotations, &child.annotations),
        }
    }

    /// This metadata, without the keys that the spec or another client has set on the object.
    #[must_use]
    pub fn applicable_to(&self, object: &ObjectMeta) -> Self {
        let recorded = Self::recorded_on(object);
        Self {
            labels: compare_with_record(&self.labels, &recorded.labels, object.labels.as_ref()).0,
            annotations: compare_with_record(
                &self.annotations,
                &recorded.annotations,
                object.annotations.as_ref(),
            )
            .0,
        }
    }

    /// Adds the metadata, without a record, to an object that the operator does not manage. The object's own values take precedence.
    pub fn add_untracked_metadata(&self, object: &mut ObjectMeta) {
        for (inherited, own) in
            [(&self.labels, &mut object.labels), (&self.annotations, &mut object.annotations)]
        {
            for (key, value) in inherited {
                own.get_or_insert_default().entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    /// The manifest with this metadata added, also to its templates. The manifest's own values take precedence.
    pub fn added_to(&self, kind: ObjectKind, manifest: &Value) -> Value {
        let mut manifest = manifest.clone();
        if self.is_empty() {
            return manifest;
        }
        for path in paths_with_metadata(kind) {
            let Some(Value::Object(part)) = manifest.pointer_mut(path) else { continue };
            let metadata = part.entry("metadata").or_insert_with(|| json!({}));
            if let Some(changes) = self.changes(&ObjectMeta::deserialize(&*metadata).unwrap_or_default()) {
                merge_json(metadata, changes);
            }
        }
        manifest
    }

    /// Whether an existing object has this metadata, and no leftovers of what it inherited earlier.
    pub fn is_on(&self, object: &ObjectMeta) -> bool {
        self.changes(object).is_none()
    }

    /// The merge patch that gives an existing object this metadata. The patch fails if the resourceVersion has changed.
    pub fn patch_for(&self, kind: ObjectKind, object: &Value) -> Value {
        let mut patch = json!({"metadata": {"resourceVersion": object.pointer("/metadata/resourceVersion")}});
        // The template of a Job cannot be changed.
        let paths = if kind == ObjectKind::Job { &[""] } else { paths_with_metadata(kind) };
        for path in paths {
            let metadata = object.pointer(&format!("{path}/metadata"));
            let metadata = metadata.and_then(|metadata| ObjectMeta::deserialize(metadata).ok());
            if let Some(changes) = self.changes(&metadata.unwrap_or_default()) {
                let fields = path.split('/').filter(|field| !field.is_empty());
                merge_json(
                    &mut patch,
                    fields.rfold(json!({"metadata": changes}), |inner, field| json!({field: inner})),
                );
            }
        }
        patch
    }

    /// The labels and annotations of a merge patch, with the new record. `None` if nothing changes.
    fn changes(&self, object: &ObjectMeta) -> Option<Value> {
        let recorded = Self::recorded_on(object);
        let (labels, label_changes) =
            compare_with_record(&self.labels, &recorded.labels, object.labels.as_ref());
        let (annotations, mut annotation_changes) =
            compare_with_record(&self.annotations, &recorded.annotations, object.annotations.as_ref());
        let record = Self { labels, annotations };
        if record != recorded {
            let text = if record.is_empty() { None } else { Some(json!(record).to_string()) };
            annotation_changes.insert(names::INHERITED.to_owned(), text);
        }
        let changes: Map<String, Value> = [("labels", label_changes), ("annotations", annotation_changes)]
            .into_iter()
            .filter(|(_, changes)| !changes.is_empty())
            .map(|(field, changes)| (field.to_owned(), json!(changes)))
            .collect();
        if changes.is_empty() { None } else { Some(changes.into()) }
    }
}

/// Returns the new record of an object's labels or annotations, and the changes that lead to it.
fn compare_with_record(
    wanted: &BTreeMap<String, String>,
    recorded: &BTreeMap<String, String>,
    present: Option<&BTreeMap<String, String>>,
) -> (BTreeMap<String, String>, Changes) {
    let mut record = BTreeMap::new();
    let mut changes = Changes::new();
    for key in wanted.keys().chain(recorded.keys()) {
        let value = present.and_then(|present| present.get(key));
        let is_set_by_another = value.is_some() && value != recorded.get(key);
        if is_set_by_another {
            continue;
        }
        if let Some(wanted) = wanted.get(key) {
            record.insert(key.clone(), wanted.clone());
        }
        if value != wanted.get(key) {
            changes.insert(key.clone(), wanted.get(key).cloned());
        }
    }
    (record, changes)
}

/// The JSON pointers of an object and of the templates in it.
fn paths_with_metadata(kind: ObjectKind) -> &'static [&'static str] {
    if kind == ObjectKind::CronJob {
        &["", "/spec/jobTemplate", "/spec/jobTemplate/spec/template"]
    } else if kind == ObjectKind::Deployment || kind == ObjectKind::Job {
        &["", "/spec/template"]
    } else {
        &[""]
    }
}

fn merge_json(target: &mut Value, addition: Value) {
    match (target, addition) {
        (Value::Object(fields), Value::Object(added)) => {
            for (name, value) in added {
                merge_json(fields.entry(name).or_insert(Value::Null), value);
            }
        }
        (target, addition) => *target = addition,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inherited(labels: &Value) -> Inherited {
        serde_json::from_value(json!({"labels": labels})).unwrap()
    }

    fn metadata(object: &Value) -> ObjectMeta {
        ObjectMeta::deserialize(&object["metadata"]).unwrap()
    }

    #[test]
    fn a_wildcard_leaves_out_the_keys_of_quorate_and_of_deployment_tools() {
        let all = vec!["*".parse().unwrap()];
        let rules = InheritanceRules { labels: all.clone(), annotations: all };
        let resource = json!({"metadata": {
            "labels": {"app.kubernetes.io/part-of": "shop", "app.kubernetes.io/instance": "shop", "quorate.dev/role": "voter"},
            "annotations": {"argocd.argoproj.io/tracking-id": "shop", "note": "x".repeat(MAX_VALUE_BYTES + 1)},
        }});
        assert_eq!(
            rules.select(&metadata(&resource)),
            inherited(&json!({"app.kubernetes.io/part-of": "shop"}))
        );
        assert!(InheritanceRules::default().select(&metadata(&resource)).is_empty());
        assert_eq!("app.kubernetes.io/instance".parse::<KeyPattern>(), Err(InvalidKeyPattern::Reserved));
        assert_eq!("argocd.argoproj.io/*".parse::<KeyPattern>(), Err(InvalidKeyPattern::Reserved));
        assert_eq!("*/team".parse::<KeyPattern>(), Err(InvalidKeyPattern::Malformed));
    }

    #[test]
    fn values_of_the_spec_and_of_other_clients_stay() {
        let manifest = json!({"metadata": {"labels": {"team": "own"}}});
        let mut object = inherited(&json!({"team": "shop", "cost": "7", "tier": "1"}))
            .added_to(ObjectKind::Pod, &manifest);
        assert_eq!(object["metadata"]["labels"], json!({"team": "own", "cost": "7", "tier": "1"}));
        object["metadata"]["labels"]["tier"] = "edited".into();
        let patch = Inherited::default().patch_for(ObjectKind::Pod, &object);
        assert_eq!(patch["metadata"]["labels"], json!({"cost": null}));
        assert_eq!(patch["metadata"]["annotations"], json!({names::INHERITED: null}));
    }

    #[test]
    fn templates_inherit_too_but_that_of_a_job_is_never_patched() {
        let wanted = inherited(&json!({"team": "shop"}));
        let job = json!({"metadata": {}, "spec": {"template": {"spec": {}}}});
        let cron_job = json!({"metadata": {}, "spec": {"jobTemplate": {"spec": job["spec"]}}});
        for object in [
            wanted.added_to(ObjectKind::CronJob, &cron_job),
            wanted.patch_for(ObjectKind::CronJob, &cron_job),
        ] {
            let template = &object["spec"]["jobTemplate"];
            for part in [&object, template, &template["spec"]["template"]] {
                assert_eq!(part["metadata"]["labels"]["team"], "shop");
                assert!(wanted.is_on(&metadata(part)));
            }
        }
        assert_eq!(
            wanted.added_to(ObjectKind::Job, &job)["spec"]["template"]["metadata"]["labels"]["team"],
            "shop"
        );
        assert_eq!(wanted.patch_for(ObjectKind::Job, &job).get("spec"), None);
    }

    #[test]
    fn an_edited_record_removes_no_key_of_the_operator() {
        let record = json!({"labels": {names::ROLE: names::VOTER}}).to_string();
        let pod = json!({"metadata": {"labels": {names::ROLE: names::VOTER}, "annotations": {names::INHERITED: record}}});
        assert!(Inherited::default().is_on(&metadata(&pod)));
    }
}
