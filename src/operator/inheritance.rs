//! Gives the objects of a custom resource the metadata that they inherit from it ([`quorate_plan::inheritance`]).
//!
//! New objects get the metadata when they are written. Existing ones are compared as the reconcile reads them, so this costs no
//! request unless something has changed.

use std::collections::BTreeMap;
use std::sync::Mutex;

use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use quorate_api::GROUP;
use quorate_plan::inheritance::{InheritanceRules, Inherited};
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::names;
use serde::Serialize;
use serde_json::{Value, json};

use crate::lock::lock;

/// The kinds that Quorate makes for a custom resource, and may change afterwards.
const CHILD_KINDS: [ObjectKind; 10] = [
    ObjectKind::ConfigMap,
    ObjectKind::CronJob,
    ObjectKind::Deployment,
    ObjectKind::EndpointSlice,
    ObjectKind::Job,
    ObjectKind::PersistentVolumeClaim,
    ObjectKind::Pod,
    ObjectKind::PodDisruptionBudget,
    ObjectKind::Secret,
    ObjectKind::Service,
];

/// What the objects of one custom resource inherit, and which of them need a patch. It lasts for one reconcile.
#[derive(Default)]
pub(crate) struct Inheritance {
    metadata: Inherited,
    /// UID of the custom resource; `None` outside of a reconcile.
    pub(crate) owner: Option<String>,
    /// Merge patches for the objects that were read with other metadata, by kind and name.
    patches: Mutex<BTreeMap<(ObjectKind, String), Value>>,
    /// For objects on which others have set some of the keys: the part of `metadata` that they inherit.
    exceptions: Mutex<BTreeMap<(ObjectKind, String), Inherited>>,
}

impl Inheritance {
    pub(crate) fn of(rules: &InheritanceRules, resource: &ObjectMeta) -> Self {
        Self { metadata: rules.select(resource), owner: resource.uid.clone(), ..Self::default() }
    }

    /// Remembers a patch for an object that was read, unless its metadata is what it should inherit.
    pub(crate) fn check_inherited_metadata<K: Resource + Serialize>(&self, kind: &str, object: &K) {
        let metadata = object.meta();
        let Some(kind) = CHILD_KINDS.into_iter().find(|child| child.name() == kind) else { return };
        if metadata.deletion_timestamp.is_some() || !self.owns(metadata) {
            return;
        }
        let applicable = self.metadata.applicable_to(metadata);
        if applicable != self.metadata {
            lock(&self.exceptions).insert((kind, object.name_any()), applicable);
        }
        if !self.metadata.is_on(metadata) {
            lock(&self.patches)
                .insert((kind, object.name_any()), self.metadata.patch_for(kind, &json!(object)));
        }
    }

    /// The manifest with what its object inherits.
    pub(crate) fn added_to(&self, kind: ObjectKind, manifest: &Value) -> Value {
        let exceptions = lock(&self.exceptions);
        exceptions.get(&(kind, name_of(manifest))).unwrap_or(&self.metadata).added_to(kind, manifest)
    }

    /// Whether the object belongs to the custom resource (I-11). It belongs to one at most, so that two never revert each other's
    /// metadata.
    fn owns(&self, object: &ObjectMeta) -> bool {
        let mut owners = object.owner_references.iter().flatten();
        let controller =
            owners.find(|owner| owner.controller == Some(true) && owner.api_version.starts_with(GROUP));
        // Volumes, and the Pods of Jobs and Deployments, have the UID only in a label.
        let labels = [names::BACKUP_UID, names::MIRROR_UID, names::USER_UID, names::CLUSTER_UID];
        let by_label = labels.into_iter().find_map(|label| object.labels.as_ref()?.get(label));
        self.owner.is_some() && self.owner.as_ref() == controller.map(|owner| &owner.uid).or(by_label)
    }

    /// Whether there is metadata to inherit, or an object was read that still has formerly inherited metadata.
    pub(crate) fn is_in_use(&self) -> bool {
        self.metadata != Inherited::default() || !lock(&self.patches).is_empty()
    }

    pub(crate) fn take_patch(&self, object: &(ObjectKind, String)) -> Option<Value> {
        lock(&self.patches).remove(object)
    }

    pub(crate) fn take_patches(&self) -> BTreeMap<(ObjectKind, String), Value> {
        std::mem::take(&mut lock(&self.patches))
    }
}
