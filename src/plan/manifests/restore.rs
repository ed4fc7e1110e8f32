//! The Pod of a new cluster's first member, if the cluster starts from a backup: an init container brings the backup to the
//! member's volume, and the guard fills the volume from it (`src/guard/restore.rs`). A survivor's volume is mounted instead, and the
//! guard copies it.

use quorate_api::backup::{BackupStore, StartFrom};
use serde_json::{Value, json};

use super::backup_store::{StoreAccess, access, gather, mark};
use super::locked_down;
use crate::desired::Desired;
use crate::names;

/// Name of the init container.
pub const CONTAINER: &str = "restore";
/// Path of the backup on the member's volume.
const FILE: &str = "/var/lib/etcd/restore.db";
/// Where the volume of a survivor is mounted.
pub const SURVIVOR: &str = "/survivor";

/// A member's volume for a Pod that only reads it, and its mount.
pub fn read_only(member: &str) -> (Value, Value) {
    (
        json!({"name": "survivor", "persistentVolumeClaim": {"claimName": member, "readOnly": true}}),
        json!({"name": "survivor", "mountPath": SURVIVOR, "readOnly": true}),
    )
}

/// Adds the backup to the first member's Pod.
pub(super) fn add(pod: &mut Value, desired: &Desired, from: &StartFrom) {
    if let Some(store) = &from.store {
        fetch(pod, desired, from, store);
        gather(pod, store);
    } else {
        // Without any source Kubernetes refuses the Pod, so no member starts empty.
        let (volume, mount) = read_only(from.survivor.as_deref().unwrap_or_default());
        extend(pod, "/spec/volumes", vec![volume]);
        extend(pod, "/spec/containers/0/volumeMounts", vec![mount]);
        let variables = vec![
            json!({"name": "QUORATE_SURVIVOR", "value": SURVIVOR}),
            json!({"name": "QUORATE_GIVES_UP", "value": from.gives_up}),
        ];
        extend(pod, "/spec/containers/0/env", variables);
    }
    if let Some(annotations) = pod.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
        annotations.insert(names::START_FROM.to_owned(), mark(from).into());
    }
}

fn fetch(pod: &mut Value, desired: &Desired, from: &StartFrom, store: &BackupStore) {
    let StoreAccess { arguments, volumes, mounts } = access(store, from.file.as_deref(), false);
    let mut command = vec!["backup".to_owned(), "fetch".to_owned()];
    command.extend(arguments);
    command.extend([FILE.to_owned(), format!("--for={}", desired.version.minor.text())]);
    command.extend(from.revision.map(|revision| format!("--revision={revision}")));
    command.extend(from.time.as_ref().map(|time| format!("--at={time}")));
    let mut all_mounts = vec![json!({"name": "data", "mountPath": "/var/lib/etcd"})];
    all_mounts.extend(mounts);
    let resources = match pod.pointer("/spec/containers/0/resources") {
        Some(etcd) if *etcd != json!({}) => etcd.clone(),
        Some(_) | None => json!({"requests": {"cpu": "10m", "memory": "64Mi"}}),
    };
    let container = json!({
        "name": CONTAINER,
        "image": desired.installation.image,
        "imagePullPolicy": "IfNotPresent",
        "args": command,
        // Between two backups the state is made from several files, which go afterwards.
        "env": [{"name": "TMPDIR", "value": "/var/lib/etcd"}],
        "securityContext": locked_down(),
        "resources": resources,
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": all_mounts,
    });
    extend(pod, "/spec/initContainers", vec![container]);
    extend(pod, "/spec/volumes", volumes);
    extend(pod, "/spec/containers/0/env", vec![json!({"name": "QUORATE_RESTORE", "value": FILE})]);
}

fn extend(pod: &mut Value, list: &str, more: Vec<Value>) {
    if let Some(items) = pod.pointer_mut(list).and_then(Value::as_array_mut) {
        items.extend(more);
    }
}
