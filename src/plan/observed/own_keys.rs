//! The labels, annotations and data of an object that only the operator has set, by the object's `managedFields`.
//!
//! Server-side apply does not remove what an object was created with, because the apiserver counts a create as another manager
//! than an apply. So such keys are removed by a merge patch.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry, ObjectMeta};
use serde_json::{Map, Value, json};

use crate::inheritance::Inherited;
use crate::kind::ObjectKind;
use crate::names;

/// The kinds that are created with keys from the spec, and then applied.
pub const KINDS: [ObjectKind; 3] =
    [ObjectKind::Service, ObjectKind::ConfigMap, ObjectKind::PersistentVolumeClaim];

/// A part of an object that maps keys to strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    Labels,
    Annotations,
    Data,
}

impl Section {
    const ALL: [Self; 3] = [Self::Labels, Self::Annotations, Self::Data];

    /// The section's JSON pointer in the object.
    pub(crate) fn pointer(self) -> &'static str {
        match self {
            Self::Labels => "/metadata/labels",
            Self::Annotations => "/metadata/annotations",
            Self::Data => "/data",
        }
    }

    /// The section's fields in an entry of `managedFields`.
    fn fields(self, entry: &ManagedFieldsEntry) -> Option<&Map<String, Value>> {
        entry.fields_v1.as_ref()?.0.pointer(&self.pointer().replace('/', "/f:"))?.as_object()
    }
}

pub type OwnKeys = BTreeSet<(Section, String)>;

/// The keys that only the operator manages. Inherited keys are left out, because [`crate::inheritance`] removes those.
pub fn own_keys(object: &ObjectMeta) -> OwnKeys {
    let inherited = Inherited::recorded_on(object);
    let mut others: OwnKeys = inherited.labels.into_keys().map(|key| (Section::Labels, key)).collect();
    let annotations = inherited.annotations.into_keys().chain([names::INHERITED.to_owned()]);
    others.extend(annotations.map(|key| (Section::Annotations, key)));
    let mut own = OwnKeys::new();
    for entry in object.managed_fields.iter().flatten() {
        let keys = if entry.manager.as_deref() == Some(names::MANAGER) { &mut own } else { &mut others };
        for section in Section::ALL {
            let fields = section.fields(entry).into_iter().flat_map(Map::keys);
            keys.extend(fields.filter_map(|field| Some((section, field.strip_prefix("f:")?.to_owned()))));
        }
    }
    own.retain(|key| !others.contains(key));
    own
}

/// Drops all fields of an entry that [`own_keys`] does not read.
pub fn trim_managed_fields(entry: &mut ManagedFieldsEntry) {
    let [labels, annotations, data] = Section::ALL.map(|section| section.fields(entry));
    let fields = json!({"f:metadata": {"f:labels": labels, "f:annotations": annotations}, "f:data": data});
    entry.fields_v1 = Some(FieldsV1(fields));
}

/// A merge patch that removes these keys, if the object still has this resourceVersion. `None` if there are none.
pub(crate) fn removal_patch(name: &str, resource_version: &str, keys: &OwnKeys) -> Option<Value> {
    let nulls = |wanted: Section| {
        let keys = keys.iter().filter(|(section, _)| *section == wanted);
        let nulls: Map<String, Value> = keys.map(|(_, key)| (key.clone(), Value::Null)).collect();
        Some(nulls).filter(|nulls| !nulls.is_empty())
    };
    let mut metadata = Map::new();
    metadata.insert("name".to_owned(), name.into());
    metadata.insert("resourceVersion".to_owned(), resource_version.into());
    metadata.extend(nulls(Section::Labels).map(|labels| ("labels".to_owned(), labels.into())));
    metadata.extend(
        nulls(Section::Annotations).map(|annotations| ("annotations".to_owned(), annotations.into())),
    );
    let mut patch = Map::new();
    patch.insert("metadata".to_owned(), metadata.into());
    patch.extend(nulls(Section::Data).map(|data| ("data".to_owned(), data.into())));
    (!keys.is_empty()).then(|| patch.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_another_client_has_set_too_is_not_the_operators() {
        let entry = |manager: &str, operation: &str, annotations: Value| {
            let fields = json!({"f:metadata": {"f:annotations": annotations}, "f:spec": {"f:type": {}}});
            let mut entry = serde_json::from_value(
                json!({"manager": manager, "operation": operation, "fieldsV1": fields}),
            )
            .unwrap();
            trim_managed_fields(&mut entry);
            entry
        };
        let entries = vec![
            entry("quorate", "Update", json!({".": {}, "f:a/created": {}, "f:shared": {}})),
            entry("quorate", "Apply", json!({"f:applied": {}})),
            entry("kubectl", "Apply", json!({"f:shared": {}, "f:theirs": {}})),
        ];
        let keys = own_keys(&ObjectMeta { managed_fields: Some(entries), ..ObjectMeta::default() });
        let annotations = json!({"a/created": null, "applied": null});
        let patch = json!({"metadata": {"name": "main", "resourceVersion": "7", "annotations": annotations}});
        assert_eq!(removal_patch("main", "7", &keys), Some(patch));
        assert_eq!(removal_patch("main", "7", &OwnKeys::new()), None);
    }
}
