//! The Pod of a new cluster's first member, if the cluster starts from a backup: an init container brings the backup to the
//! member's volume, and the guard fills the volume from it (`src/guard/restore.rs`). A survivor's volume is mounted instead, and the
//! guard copies it.

use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::quantity::parse_bytes;
use serde_json::{Value, json};

use super::backup_store::{StoreAccess, access, gather, identify, literal, mark, variable};
use super::locked_down;
use crate::desired::Desired;
use crate::names;

/// Name of the init container.
pub const CONTAINER: &str = "restore";
/// Makes `backup fetch` write its report or its error into a file.
const REPORT_VARIABLE: &str = "QUORATE_FETCH_REPORT";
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
        identify(pod, store);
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

/// The flags of `backup fetch` that name the state, and that describe the member.
fn flags(desired: &Desired, from: &StartFrom, file: Option<&String>) -> Vec<String> {
    let text = |number: Option<i64>| number.map(|number| number.to_string());
    // Otherwise the backup of the only other cluster in the store would be taken.
    let cluster = from.cluster.clone().or_else(|| from.or_empty.then(|| desired.name.clone()));
    let valued = [
        ("for", Some(desired.version.minor.text().to_owned())),
        ("file", file.cloned()),
        ("revision", text(from.revision)),
        ("at", from.time.clone()),
        ("cluster", cluster),
        ("cluster-id", from.cluster_id.clone()),
        ("for-cluster", Some(desired.name.clone())),
        ("for-cluster-id", from.gives_up.clone()),
        ("quota", Some(desired.quota_bytes.to_string())),
        ("volume", parse_bytes(&desired.volume_size()).ok().map(|bytes| bytes.to_string())),
        ("auth-user", desired.spec.auth.enabled.then(|| names::client_certificate(&desired.name))),
        ("above", text(desired.last_revision)),
        ("raise-to", text(from.raise_revision_to)),
    ];
    let switches =
        [("drop-leases", from.drop_leases), ("member-file", from.member_file), ("or-empty", from.or_empty)];
    let valued = valued.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
    valued
        .chain(switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| format!("--{flag}")))
        .collect()
}

fn fetch(pod: &mut Value, desired: &Desired, from: &StartFrom, store: &BackupStore) {
    // In a URL only its ending tells a file from a prefix.
    let is_in_path = |file: &&String| file.ends_with(".db");
    let in_path = from.file.as_ref().filter(is_in_path).map(String::as_str);
    let StoreAccess { arguments, volumes, mounts, mut variables } = access(store, in_path, false);
    let mut command = vec!["backup".to_owned(), "fetch".to_owned()];
    command.extend(arguments);
    command.push(FILE.to_owned());
    command.extend(flags(desired, from, from.file.as_ref().filter(|file| !is_in_path(file))));
    // The snapshot from the store may lie there while the new one is written.
    variables
        .extend([variable("TMPDIR", "/var/lib/etcd"), variable(REPORT_VARIABLE, "/dev/termination-log")]);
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
        "args": literal(&command),
        "env": variables,
        "securityContext": locked_down(),
        "resources": resources,
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": all_mounts,
    });
    extend(pod, "/spec/initContainers", vec![container]);
    extend(pod, "/spec/volumes", volumes);
    extend(pod, "/spec/containers/0/env", vec![json!({"name": "QUORATE_RESTORE", "value": FILE})]);
}

pub(super) fn extend(pod: &mut Value, list: &str, more: Vec<Value>) {
    if let Some(items) = pod.pointer_mut(list).and_then(Value::as_array_mut) {
        items.extend(more);
    }
}
