//! The CRD of one kind: kube's derived schema, and helpers for the parts that the derive cannot express. Each kind's `definition`
//! applies the helpers that it needs.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, ExternalDocumentation, JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
    JSONSchemaPropsOrBool,
};
use kube::CustomResourceExt;
use serde_json::json;

/// Maximum length of a value in a map of strings: etcd's longest flags are lists of ciphers and of origins.
const MAX_VALUE_LENGTH: i64 = 4096;
/// Maximum number of entries of a map that declares no limit of its own. The apiserver estimates the cost of a
/// validation rule by it.
pub(crate) const MAX_ENTRIES: i64 = 64;

/// Maximum number of resources of a container: CPU, memory, ephemeral storage, huge pages.
const MAX_RESOURCES: i64 = 16;
/// Maximum length of a resource amount, which is more than users need.
const MAX_AMOUNT_LENGTH: i64 = 32;

/// The CRD of a kind. `complete` changes the derived schema.
pub(crate) fn definition<K: CustomResourceExt>(
    complete: impl Fn(&mut JSONSchemaProps),
) -> CustomResourceDefinition {
    let mut definition = K::crd();
    let versions = definition.spec.versions.iter_mut();
    for root in versions.filter_map(|version| version.schema.as_mut()?.open_api_v3_schema.as_mut()) {
        // Argo CD, Flux and `kubectl wait` must not consider an object ready before an operator has seen it.
        if let Some(status) = find_property(root, &["status"]) {
            status.default = Some(JSON(json!({"observedGeneration": -1})));
        }
        // The admission policy crd-downgrade reads this. An annotation would survive an older CRD from another field manager.
        root.external_docs = Some(ExternalDocumentation {
            description: Some(
                concat!("Quorate ", env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"))
                    .to_owned(),
            ),
            url: Some("https://github.com/quorate/quorate/blob/main/docs/reference/api.md".to_owned()),
        });
        complete(root);
        unwrap_paragraphs(root);
    }
    definition
}

/// Changes the property with this path, if the schema has it.
pub(crate) fn change_property(
    root: &mut JSONSchemaProps,
    path: &[&str],
    change: impl FnOnce(&mut JSONSchemaProps),
) {
    if let Some(property) = find_property(root, path) {
        change(property);
    }
}

/// The schemas of properties, items and values.
fn child_schemas(schema: &mut JSONSchemaProps) -> impl Iterator<Item = &mut JSONSchemaProps> {
    let item = match &mut schema.items {
        Some(JSONSchemaPropsOrArray::Schema(item)) => Some(&mut **item),
        _ => None,
    };
    let value = match &mut schema.additional_properties {
        Some(JSONSchemaPropsOrBool::Schema(value)) => Some(&mut **value),
        _ => None,
    };
    schema.properties.iter_mut().flat_map(|properties| properties.values_mut()).chain(item).chain(value)
}

/// Removes the descriptions within a Kubernetes type. `kubectl explain pod` has them, and they would be a third of the CRD.
pub(crate) fn drop_descriptions(schema: &mut JSONSchemaProps) {
    for child in child_schemas(schema) {
        child.description = None;
        drop_descriptions(child);
    }
}

/// Joins the lines of each paragraph: `kubectl explain` wraps paragraphs itself, and the source's line ends would make
/// them ragged.
fn unwrap_paragraphs(schema: &mut JSONSchemaProps) {
    if let Some(description) = &mut schema.description {
        let paragraphs: Vec<String> = description.split("\n\n").map(|text| text.replace('\n', " ")).collect();
        *description = paragraphs.join("\n\n");
    }
    child_schemas(schema).for_each(unwrap_paragraphs);
}

fn find_property<'a>(schema: &'a mut JSONSchemaProps, path: &[&str]) -> Option<&'a mut JSONSchemaProps> {
    path.iter().try_fold(schema, |schema, name| schema.properties.as_mut()?.get_mut(*name))
}

/// Allows a number of bytes as a size, as in a Pod.
pub(crate) fn allow_number_of_bytes(size: &mut JSONSchemaProps) {
    size.type_ = None;
    size.x_kubernetes_int_or_string = Some(true);
}

pub(crate) fn bound_resources(resources: &mut JSONSchemaProps) {
    // `claims` refers to a part of the Pod that the spec does not offer.
    resources.properties.get_or_insert_default().remove("claims");
    for map in ["requests", "limits"] {
        if let Some(map) = find_property(resources, &[map]) {
            bound_amounts(map);
        }
    }
}

/// Sets limits, because the apiserver estimates the cost of a validation rule by the largest possible value.
fn bound_amounts(map: &mut JSONSchemaProps) {
    map.max_properties = Some(MAX_RESOURCES);
    if let Some(JSONSchemaPropsOrBool::Schema(value)) = &mut map.additional_properties {
        value.max_length = Some(MAX_AMOUNT_LENGTH);
        value.description = Some(
            "An amount, such as 500m, 2 or 1Gi. One with a decimal point needs quotation marks.".to_owned(),
        );
    }
}

pub(crate) fn bound_values(map: &mut JSONSchemaProps) {
    if let Some(JSONSchemaPropsOrBool::Schema(value)) = &mut map.additional_properties {
        value.max_length = Some(MAX_VALUE_LENGTH);
    }
}

/// Limits the `name` of a list's items, for the cost of the rules about it.
pub(crate) fn bound_names(list: &mut JSONSchemaProps) {
    for item in child_schemas(list) {
        change_property(item, &["name"], |name| name.max_length = Some(253));
    }
}
