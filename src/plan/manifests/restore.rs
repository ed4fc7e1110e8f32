//! The Pod of a new cluster's first member, if the cluster starts from a backup: an init container brings the backup to the
//! member's volume, and the guard fills the volume from it (`src/guard/restore.rs`). A survivor's volume is mounted instead, and the
//! guard copies it.

use k8s_openapi::api::core::v1::{Container, EnvVar, Volume, VolumeMount};
use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::quantity::parse_bytes;
use quorate_etcd::flags::VOLUME_DIR;
use quorate_report::backup::fetched::{AWAIT_REVISION_VARIABLE, REPORT_VARIABLE};
use serde_json::Value;

use super::backup_store::{StoreAccess, access, add_store_identity, mark, prefer_node_of_store};
use super::base::{
    PodManifest, SMALL_REQUESTS, claim_volume, literal, non_empty, read_only_mount, resource_requirements,
    restricted_container, variable, volume_mount,
};
use super::common::string_map;
use crate::desired::Desired;
use crate::names;

/// Name of the init container.
pub const CONTAINER: &str = "restore";
/// Path of the backup on the member's volume.
const BACKUP_PATH: &str = "/var/lib/etcd/restore.db";
/// Where the volume of a survivor is mounted.
pub const SURVIVOR: &str = "/survivor";

/// A member's volume for a Pod that only reads it, and its mount.
pub fn read_only(member: &str) -> (Volume, VolumeMount) {
    (claim_volume("survivor", member, Some(true)), read_only_mount("survivor", SURVIVOR))
}

/// Makes `backup fetch` write its report or its error as the termination message.
pub(crate) fn fetch_report() -> EnvVar {
    variable(REPORT_VARIABLE, "/dev/termination-log")
}

/// Makes `backup fetch` in this Pod wait until the store has a revision.
pub(crate) fn awaiting_revision(pod: &Value, revision: i64) -> Value {
    PodManifest::edited(pod, |pod| {
        for fetch in pod.spec.init_containers.iter_mut().flatten().filter(|init| init.name == CONTAINER) {
            fetch.env.get_or_insert_default().push(variable(AWAIT_REVISION_VARIABLE, revision.to_string()));
        }
    })
}

/// Adds the backup to the first member's Pod.
pub(super) fn add_backup_to_pod(pod: &mut PodManifest, desired: &Desired, from: &StartFrom) {
    if let Some(store) = &from.store {
        add_fetch_container(pod, desired, from, store);
        prefer_node_of_store(pod, store);
        add_store_identity(pod, store);
    } else {
        // Without any source Kubernetes refuses the Pod, so no member starts empty.
        let (volume, mount) = read_only(from.survivor.as_deref().unwrap_or_default());
        let gives_up = variable("QUORATE_GIVES_UP", from.gives_up.clone().unwrap_or_default());
        pod.add(vec![volume], vec![mount], vec![variable("QUORATE_SURVIVOR", SURVIVOR), gives_up]);
    }
    pod.annotate(string_map([(names::START_FROM, mark(from).as_str())]));
}

/// The flags of `backup fetch` that select the state to restore, and those that describe the restored cluster.
fn fetch_flags(desired: &Desired, from: &StartFrom, file: Option<&String>) -> Vec<String> {
    let text = |number: Option<i64>| number.map(|number| number.to_string());
    // Otherwise the backup of the only other cluster in the store would be taken.
    let cluster = from.cluster.clone().or_else(|| from.or_empty.then(|| desired.name.clone()));
    let is_auth_open = desired.spec.auth.enabled.is_none() && !desired.wants_auth && desired.tls();
    // Without auth, the user's own certificate for the operator may have any name.
    let has_root = desired.secrets().is_none();
    let valued = [
        ("for", Some(desired.version.minor.text().to_owned())),
        ("file", file.cloned()),
        ("revision", text(from.revision)),
        ("at", from.time.clone()),
        ("cluster", cluster),
        ("cluster-id", from.cluster_id.clone()),
        ("for-cluster", Some(desired.name.clone())),
        ("for-cluster-id", from.gives_up.clone()),
        ("for-namespace", Some(desired.namespace.clone())),
        ("quota", Some(desired.quota_bytes.to_string())),
        ("volume", parse_bytes(&desired.volume_size()).ok().map(|bytes| bytes.to_string())),
        ("auth-user", desired.wants_auth.then(|| names::client_certificate(&desired.name))),
        ("kept-auth-user", (is_auth_open && has_root).then(|| names::client_certificate(&desired.name))),
        (
            "fence-user",
            (desired.is_mirror_site && desired.tls()).then(|| names::client_certificate(&desired.name)),
        ),
        ("above", text(desired.last_revision)),
        ("raise-to", text(from.raise_revision_to)),
    ];
    let switches = [
        ("drop-leases", from.drop_leases),
        ("refuse-auth", is_auth_open && !has_root),
        ("member-file", from.member_file),
        ("or-empty", from.or_empty),
        ("new-cluster", desired.is_new),
    ];
    let valued = valued.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
    valued
        .chain(switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| format!("--{flag}")))
        .collect()
}

fn add_fetch_container(pod: &mut PodManifest, desired: &Desired, from: &StartFrom, store: &BackupStore) {
    // In a URL only the suffix distinguishes a file from a prefix.
    let is_in_path = |file: &&String| file.ends_with(".db");
    let in_path = from.file.as_ref().filter(is_in_path).map(String::as_str);
    let StoreAccess { arguments, volumes, mounts, mut variables } = access(store, in_path, false);
    let mut command = vec!["backup".to_owned(), "fetch".to_owned()];
    command.extend(arguments);
    command.push(BACKUP_PATH.to_owned());
    command.extend(fetch_flags(desired, from, from.file.as_ref().filter(|file| !is_in_path(file))));
    // The downloaded snapshot may be kept in TMPDIR while the new one is written, so that must be on the member's volume.
    variables.extend([variable("TMPDIR", VOLUME_DIR), fetch_report()]);
    let container = Container {
        args: Some(literal(&command)),
        env: Some(variables),
        resources: Some(
            non_empty(&desired.spec.resources).unwrap_or_else(|| resource_requirements(&SMALL_REQUESTS, &[])),
        ),
        volume_mounts: Some([volume_mount("data", VOLUME_DIR)].into_iter().chain(mounts).collect()),
        ..restricted_container(CONTAINER, &desired.installation.image)
    };
    pod.spec.init_containers.get_or_insert_default().push(container);
    pod.add(volumes, Vec::new(), vec![variable("QUORATE_RESTORE", BACKUP_PATH)]);
}
