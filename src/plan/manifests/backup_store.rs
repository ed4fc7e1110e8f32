//! How a container reaches the place where backups are kept.

use k8s_openapi::api::core::v1::{EnvVar, PodAffinityTerm, Volume, VolumeMount, WeightedPodAffinityTerm};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::pod::PodMetadata;
use serde_json::json;

use super::base::{PodManifest, claim_volume, read_only_mount, secret_volume, variable, volume_mount};
use super::common::{digest, string_map};
use crate::names;

/// Folders in the container.
const CREDENTIALS: &str = "/credentials";
const VOLUME: &str = "/backups";

/// What the container needs.
pub struct StoreAccess {
    /// The place, and the options for it, as `quorate backup` takes them.
    pub arguments: Vec<String>,
    /// Volumes of the Pod.
    pub volumes: Vec<Volume>,
    /// Mounts of the container.
    pub mounts: Vec<VolumeMount>,
    /// Its environment variables.
    pub variables: Vec<EnvVar>,
}

/// Access to a store, or to one `file` in it.
pub fn access(store: &BackupStore, file: Option<&str>, writes: bool) -> StoreAccess {
    let place = |folder: &str| match file {
        Some(file) => format!("{}/{file}", folder.trim_end_matches('/')),
        None => folder.to_owned(),
    };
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
        access.volumes.push(secret_volume("credentials", &secret.name));
        access.mounts.push(read_only_mount("credentials", CREDENTIALS));
    }
    if let Some(claim) = &store.claim_name {
        access.volumes.push(claim_volume("backups", claim, None));
        access.mounts.push(VolumeMount { read_only: Some(!writes), ..volume_mount("backups", VOLUME) });
    }
    access
}

/// Gives a Pod the service account, labels and annotations of the store, by which a cloud knows it.
pub fn identify(pod: &mut PodManifest, store: &BackupStore) {
    let Some(template) = &store.pod_template else { return };
    let PodMetadata { labels, annotations } = template.metadata.clone().unwrap_or_default();
    pod.label(labels);
    pod.annotate(annotations);
    if let Some(account) = &template.service_account_name {
        pod.spec.service_account_name = Some(account.clone());
    }
}

/// Shows from which backup a Pod starts.
pub fn mark(from: &StartFrom) -> String {
    digest(&json!(from).to_string())
}

/// Many volumes can be used on one node only, and the scheduler does not know that. The Pod that keeps changes holds the store's
/// volume as long as it runs, and so does a member that has started from it. So all Pods with that volume prefer the same node.
pub fn gather(pod: &mut PodManifest, store: &BackupStore) {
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

/// The message of a container that has run `quorate backup`, in one line. Of a log it takes the last error.
pub fn words(message: &str) -> String {
    let message = message.rsplit_once("\nError: ").map_or(message, |(_, last)| last);
    let words = message.split_whitespace().collect::<Vec<_>>().join(" ").replace(". because: ", ": ");
    words.strip_prefix("Error: ").unwrap_or(&words).trim_end_matches('.').to_owned()
}
