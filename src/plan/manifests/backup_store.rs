//! How a container reaches the place where backups are kept.

use quorate_api::backup::{BackupStore, StartFrom};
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
