//! Creates or changes an object of the cluster, unless its name belongs to another owner (I-11).

use serde_json::Value;

use crate::actions::finding::Finding;
use crate::actions::{Ensure, Plan};
use crate::kind::ObjectKind;
use crate::manifests::common::fingerprint;
use crate::manifests::{contains_all_values, network};
use crate::observed::{Inputs, Observed};

/// A finding for each name that the cluster needs and that belongs to another owner.
pub(crate) fn taken_names(inputs: Inputs<'_>) -> impl Iterator<Item = Finding> {
    let taken = inputs.observed.objects.taken.iter();
    taken.map(move |((kind, name), holder)| Finding::taken(inputs.desired, *kind, name, holder))
}

/// Plans to create or change an object if necessary, unless its name belongs to another owner.
pub(crate) fn ensure_object(observed: &Observed, kind: ObjectKind, mut manifest: Value, plan: &mut Plan) {
    let name = manifest.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
    let key = (kind, name.to_owned());
    if observed.objects.taken.contains_key(&key) {
        return;
    }
    let Some(found) = observed.objects.children.get(&key) else {
        plan.ensure.push(Ensure::Create { kind, manifest });
        return;
    };
    if contains_all_values(&manifest, found)
        && network::selected_uid(&manifest) == network::selected_uid(found)
    {
        return;
    }
    // Only the observed object is changed. Another one may have taken its name since.
    if let (Some(uid), Some(metadata)) =
        (found.pointer("/metadata/uid"), manifest.get_mut("metadata").and_then(Value::as_object_mut))
    {
        metadata.insert("uid".to_owned(), uid.clone());
    }
    if observed.objects.reverted_manifests.get(&key) != Some(&fingerprint(&manifest)) {
        plan.ensure.push(Ensure::Apply { kind, manifest });
    }
}
