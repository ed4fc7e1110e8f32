//! What a container needs in order to reach a backup store.

use k8s_openapi::api::core::v1::{EnvVar, PodAffinityTerm, Volume, VolumeMount, WeightedPodAffinityTerm};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::pod::PodMetadata;
use serde_json::json;

use super::base::{PodManifest, claim_volume, read_only_mount, secret_volume, variable, volume_mount};
use super::common::{digest, string_map};
use crate::names;

/// Directories in the container.
const CREDENTIALS_DIR: &str = "/credentials";
const BACKUPS_DIR: &str = "/backups";

/// The parts that a Pod needs in order to reach a store.
pub struct StoreAccess {
    /// The store's location and options, as arguments of `quorate backup`.
    pub arguments: Vec<String>,
    /// Volumes of the Pod.
    pub volumes: Vec<Volume>,
    /// Mounts of the container.
    pub mounts: Vec<VolumeMount>,
    /// Environment variables of the container.
    pub variables: Vec<EnvVar>,
}

/// Access to a store, or to one `file` in it.
pub fn access(store: &BackupStore, file: Option<&str>, writes: bool) -> StoreAccess {
    let location = |directory: &str| match file {
        Some(file) => format!("{}/{file}", directory.trim_end_matches('/')),
        None => directory.to_owned(),
    };
    let mut access = StoreAccess {
        arguments: vec![location(store.url.as_deref().unwrap_or(BACKUPS_DIR))],
        volumes: Vec::new(),
        mounts: Vec::new(),
        variables: store
            .workload_identity
            .then(|| variable("QUORATE_WORKLOAD_IDENTITY", "true"))
            .into_iter()
            .collect(),
    };
    if let Some(secret) = &store.secret_ref {
        access.arguments.push(format!("--credentials={CREDENTIALS_DIR}"));
        access.volumes.push(secret_volume("credentials", &secret.name));
        access.mounts.push(read_only_mount("credentials", CREDENTIALS_DIR));
    }
    if let Some(claim) = &store.claim_name {
        access.volumes.push(claim_volume("backups", claim, None));
        access.mounts.push(VolumeMount { read_only: Some(!writes), ..volume_mount("backups", BACKUPS_DIR) });
    }
    access
}

/// Gives a Pod the store's service account, labels and annotations, by which a cloud identifies the Pod.
pub(crate) fn add_store_identity(pod: &mut PodManifest, store: &BackupStore) {
    let Some(template) = &store.pod_template else { return };
    let PodMetadata { labels, annotations } = template.metadata.clone().unwrap_or_default();
    pod.label(labels);
    pod.annotate(annotations);
    if let Some(account) = &template.service_account_name {
        pod.spec.service_account_name = Some(account.clone());
    }
}

/// A hash that identifies the backup from which a Pod starts; the value of [`names::START_FROM`].
pub fn mark(from: &StartFrom) -> String {
    digest(&json!(from).to_string())
}

/// Makes all Pods that mount the store's volume prefer the same node. Many volumes can be used on one node only, and the scheduler
/// does not know that. The Pod that stores continuous changes holds the volume as long as it runs, and so does a member that has
/// started from the store.
pub(crate) fn prefer_node_of_store(pod: &mut PodManifest, store: &BackupStore) {
    let Some(claim) = store.claim_name.as_deref().map(digest) else { return };
    let label = string_map([(names::STORE, claim.as_str())]);
    pod.label(label.clone());
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(LabelSelector { match_labels: Some(label), match_expressions: None }),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let rule = WeightedPodAffinityTerm { weight: 100, pod_affinity_term };
    let affinity = pod.spec.affinity.get_or_insert_default().pod_affinity.get_or_insert_default();
    let rules = affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
    rules.retain(|other| *other != rule);
    rules.push(rule);
}

/// The termination message of a container that has run `quorate backup`, as one line. If it is a log, only the last error is kept.
pub fn words(message: &str) -> String {
    let message = message.rsplit_once("\nError: ").map_or(message, |(_, last)| last);
    let words = message.split_whitespace().collect::<Vec<_>>().join(" ").replace(". because: ", ": ");
    words.strip_prefix("Error: ").unwrap_or(&words).trim_end_matches('.').to_owned()
}
