//! How a container reaches the place where backups are kept.

use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::pod::PodMetadata;
use serde_json::{Value, json};

use super::common::digest;
use crate::names;

/// Folders in the container.
const CREDENTIALS: &str = "/credentials";
const VOLUME: &str = "/backups";

/// What the container needs.
pub struct StoreAccess {
    /// The place, and the options for it, as `quorate backup` takes them.
    pub arguments: Vec<String>,
    /// Volumes of the Pod.
    pub volumes: Vec<Value>,
    /// Mounts of the container.
    pub mounts: Vec<Value>,
    /// Its environment variables.
    pub variables: Vec<Value>,
}

/// Access to a store, or to one `file` in it.
pub fn access(store: &BackupStore, file: Option<&str>, writes: bool) -> StoreAccess {
    let place = |folder: &str| match file {
        Some(file) => format!("{}/{file}", folder.trim_end_matches('/')),
        None => folder.to_owned(),
    };
    let mount =
        |name: &str, path: &str, reads: bool| json!({"name": name, "mountPath": path, "readOnly": reads});
    let mut access = StoreAccess {
        arguments: vec![place(store.url.as_deref().unwrap_or(VOLUME))],
        volumes: Vec::new(),
        mounts: Vec::new(),
        variables: store
            .workload_identity
            .then(|| variable("QUORATE_WORKLOAD_IDENTITY", "true"))
            .into_iter()
            .collect(),
    };
    if let Some(secret) = &store.secret_ref {
        access.arguments.push(format!("--credentials={CREDENTIALS}"));
        let secret = json!({"secretName": secret.name, "defaultMode": 0o440});
        access.volumes.push(json!({"name": "credentials", "secret": secret}));
        access.mounts.push(mount("credentials", CREDENTIALS, true));
    }
    if let Some(claim) = &store.claim_name {
        let claim = json!({"claimName": claim});
        access.volumes.push(json!({"name": "backups", "persistentVolumeClaim": claim}));
        access.mounts.push(mount("backups", VOLUME, !writes));
    }
    access
}

/// An environment variable of a container.
pub fn variable(name: &str, value: impl Into<String>) -> Value {
    json!({"name": name, "value": value.into()})
}

/// Arguments that Kubernetes passes on as they are. It would put variables in the place of `$(NAME)`.
pub fn literal(arguments: &[String]) -> Value {
    arguments.iter().map(|word| word.replace('$', "$$")).collect()
}

/// Gives a Pod the service account, labels and annotations of the store, by which a cloud knows it.
pub fn identify(pod: &mut Value, store: &BackupStore) {
    let Some(template) = &store.pod_template else { return };
    let PodMetadata { labels, annotations } = template.metadata.clone().unwrap_or_default();
    let account = template.service_account_name.clone().map(|name| ("serviceAccountName".to_owned(), name));
    for (at, fields) in [
        ("/metadata/labels", labels),
        ("/metadata/annotations", annotations),
        ("/spec", account.into_iter().collect()),
    ] {
        if let Some(object) = pod.pointer_mut(at).and_then(Value::as_object_mut) {
            object.extend(fields.into_iter().map(|(name, value)| (name, value.into())));
        }
    }
}

/// Shows from which backup a Pod starts.
pub fn mark(from: &StartFrom) -> String {
    digest(&json!(from).to_string())
}

/// Many volumes can be used on one node only, and the scheduler does not know that. The Pod that keeps changes holds the store's
/// volume as long as it runs, and so does a member that has started from it. So all Pods with that volume prefer the same node.
pub fn gather(pod: &mut Value, store: &BackupStore) {
    let Some(claim) = store.claim_name.as_deref().map(digest) else { return };
    let rule = json!({"weight": 100, "podAffinityTerm": {
        "labelSelector": {"matchLabels": {names::STORE: claim}},
        "topologyKey": "kubernetes.io/hostname",
    }});
    if let Some(labels) = pod.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        labels.insert(names::STORE.to_owned(), claim.into());
    }
    let path = ["spec", "affinity", "podAffinity", "preferredDuringSchedulingIgnoredDuringExecution"];
    let rules = path
        .into_iter()
        .try_fold(pod, |value, field| Some(value.as_object_mut()?.entry(field).or_insert_with(|| json!({}))));
    if let Some(rules) = rules {
        let others = rules.as_array().into_iter().flatten().filter(|other| **other != rule);
        *rules = others.chain([&rule]).cloned().collect();
    }
}

/// The message of a container that has run `quorate backup`, in one line.
pub fn words(message: &str) -> String {
    let words = message.split_whitespace().collect::<Vec<_>>().join(" ").replace(". because: ", ": ");
    words.strip_prefix("Error: ").unwrap_or(&words).trim_end_matches('.').to_owned()
}
