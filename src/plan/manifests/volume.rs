//! A member's PersistentVolumeClaim. Its labels and annotations are the record of the member.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::cluster::OnDelete;
use quorate_api::replacement::ReplacementStorage;
use quorate_etcd::{ClusterId, MemberId};
use serde_json::{Value, json};

use super::common::digest;
use super::{labels, owner};
use crate::desired::Desired;
use crate::names;
use crate::observed::Inputs;
use crate::observed::member_volume::{Intent, Volume, VolumeState, access_mode, wanted_class_and_mode};
use crate::observed::own_keys::{Section, removal_patch};

/// The properties that a replacement chooses for a new volume.
#[derive(Default)]
pub struct VolumeOverrides<'a> {
    /// ID of the member that the volume's member replaces.
    pub replaces: Option<MemberId>,
    /// Storage class and size, if they differ from the cluster's.
    pub storage: Option<&'a ReplacementStorage>,
    /// Additional labels that the member's node must have.
    pub node_selector: BTreeMap<String, String>,
}

/// The manifest of a new volume. The operator only creates it and never applies it, because an existing volume of that name may
/// contain data.
pub fn volume(desired: &Desired, member: &str, incarnation: i32, overrides: &VolumeOverrides) -> Value {
    let storage = &desired.spec.storage;
    let mut labels = labels(desired);
    labels.insert(names::MEMBER.to_owned(), member.into());
    let own_size = overrides.storage.and_then(|storage| storage.size.as_ref());
    let own_class = overrides.storage.and_then(|storage| storage.storage_class_name.as_ref());
    let mut annotations = BTreeMap::from([
        (names::STATE, VolumeState::Joining.word().to_owned()),
        (names::INCARNATION, incarnation.to_string()),
    ]);
    if let Some(id) = overrides.replaces {
        annotations.insert(names::REPLACES, id.to_string());
    }
    let other_class = own_class.filter(|class| storage.storage_class_name.as_ref() != Some(class));
    let asked = other_class.map_or_else(|| wanted_class_and_mode(storage), |_| names::OWN.to_owned());
    annotations.insert(names::STORAGE, asked);
    if let Some(size) = own_size {
        annotations.insert(names::SIZE, size.clone());
    }
    if own_size.or(other_class).is_some() {
        annotations.insert(names::INSTEAD_OF, format!("{} {}", storage.size, wanted_class_and_mode(storage)));
    }
    if !overrides.node_selector.is_empty() {
        annotations.insert(names::NODE_SELECTOR, json!(overrides.node_selector).to_string());
    }
    add_metadata(desired, &mut labels, &mut annotations);
    let metadata = json!({
        "name": member,
        "namespace": desired.namespace,
        "labels": labels,
        "annotations": annotations,
    });
    let mut spec = json!({
        "accessModes": [access_mode(storage)],
        "resources": {"requests": {"storage": own_size.cloned().unwrap_or_else(|| desired.volume_size())}},
    });
    if let Some(class) = own_class.or(storage.storage_class_name.as_ref())
        && let Some(spec) = spec.as_object_mut()
    {
        spec.insert("storageClassName".to_owned(), class.as_str().into());
    }
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
}

/// Hash of the user's labels and annotations for volumes.
pub(crate) fn metadata_hash(desired: &Desired) -> Option<String> {
    desired.spec.storage.metadata.as_ref().map(|metadata| digest(&json!(metadata).to_string()))
}

/// The merge patch that removes the labels and annotations that a volume has from an earlier `spec.storage.metadata`.
pub(crate) fn without_former_metadata(inputs: Inputs, member: &str, volume: &Volume) -> Option<Value> {
    let mut former = volume.keys_from_spec.clone();
    let mut labels = BTreeMap::new();
    let mut annotations = BTreeMap::new();
    add_metadata(inputs.desired, &mut labels, &mut annotations);
    former.retain(|(section, key)| match section {
        Section::Labels => !labels.contains_key(key),
        Section::Annotations => !annotations.contains_key(key.as_str()),
        Section::Data => false,
    });
    removal_patch(member, &volume.resource_version, &former)
}

/// The merge patch that records the number of the next member on a volume.
pub(crate) fn with_next_serial(member: &str, volume: &Volume, next_serial: i32) -> Value {
    let annotations = json!({names::NEXT_SERIAL: next_serial.to_string()});
    json!({"metadata": {"name": member, "resourceVersion": volume.resource_version, "annotations": annotations}})
}

fn add_metadata<'a>(
    desired: &'a Desired,
    labels: &mut BTreeMap<String, String>,
    annotations: &mut BTreeMap<&'a str, String>,
) {
    let Some(own) = &desired.spec.storage.metadata else { return };
    labels.extend(own.labels.clone());
    annotations.extend(own.annotations.iter().map(|(key, value)| (key.as_str(), value.clone())));
    annotations.extend(metadata_hash(desired).map(|hash| (names::METADATA, hash)));
}

/// The record on a volume.
pub struct VolumeRecord {
    /// Cluster ID and member ID.
    pub identity: Option<(ClusterId, MemberId)>,
    /// Whether etcd has run on the volume.
    pub started: bool,
    pub state: VolumeState,
    /// The requested size.
    pub size: String,
    /// Incarnation of the data.
    pub incarnation: u32,
    /// The planned change of the member, if any.
    pub intent: Option<Intent>,
    /// When the volume is deleted, if a time is set.
    pub delete_after: Option<Timestamp>,
}

impl VolumeRecord {
    /// The current record on a volume.
    pub fn of(volume: &Volume) -> Self {
        Self {
            identity: volume.identity,
            started: volume.started,
            state: volume.state,
            size: volume.requested.clone(),
            incarnation: volume.incarnation,
            intent: volume.intent,
            delete_after: volume.delete_after,
        }
    }
}

/// The manifest that updates the record on a volume. It has the observed UID and resourceVersion, so that an outdated
/// record never overwrites a newer one. It always contains all of the operator's fields, because server-side apply
/// removes those that are missing.
pub fn record(desired: &Desired, member: &str, volume: &Volume, wanted: &VolumeRecord) -> Value {
    let mut labels = labels(desired);
    labels.insert(names::MEMBER.to_owned(), member.into());
    // kubectl cannot select by an annotation.
    if wanted.state == VolumeState::Retired {
        labels.insert(names::STATE.to_owned(), wanted.state.word().into());
    }
    // Volumes of 0.1.0 (format 1) lack this annotation. They get the current spec, so that an edit of the storage class which 0.1.0
    // left to the user does not replace them now.
    let asked = volume.asked.clone().unwrap_or_else(|| wanted_class_and_mode(&desired.spec.storage));
    let mut annotations = BTreeMap::from([
        (names::STORAGE, asked),
        (names::STATE, wanted.state.word().to_owned()),
        (names::INCARNATION, wanted.incarnation.to_string()),
        (names::STARTED, wanted.started.to_string()),
    ]);
    if let Some((cluster, id)) = wanted.identity {
        annotations.insert(names::CLUSTER_ID, cluster.to_string());
        annotations.insert(names::MEMBER_ID, id.to_string());
    }
    if let Some(intent) = wanted.intent {
        annotations.insert(names::INTENT, intent.to_string());
    }
    if let Some(at) = wanted.delete_after {
        annotations.insert(names::DELETE_AFTER, at.to_string());
    }
    add_metadata(desired, &mut labels, &mut annotations);
    let mut metadata = json!({
        "name": member,
        "namespace": desired.namespace,
        "uid": volume.uid,
        "resourceVersion": volume.resource_version,
        "labels": labels,
        "annotations": annotations,
    });
    if is_owned(desired, volume)
        && let Some(metadata) = metadata.as_object_mut()
    {
        metadata.insert("ownerReferences".to_owned(), owner(desired));
    }
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": {"resources": {"requests": {"storage": wanted.size}}},
    })
}

/// Whether the volume gets an owner reference, so that Kubernetes deletes it together with its EtcdCluster. That needs
/// `onDelete: Delete`, and a volume that is known to contain only data of this cluster.
pub(crate) fn is_owned(desired: &Desired, volume: &Volume) -> bool {
    desired.spec.storage.on_delete == OnDelete::Delete && volume.is_known_to_be_ours()
}
