//! Judges objects like the apiserver, but without one: by the defaults and rules of the committed schema.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kube_cel::{CompiledSchema, Validator, compile_schema};
use quorate_api::schema::all_crds;
use serde_json::Value;

/// By kind. Compiling the rules takes far longer than checking an object.
static COMPILED: LazyLock<BTreeMap<String, CompiledSchema>> = LazyLock::new(|| {
    let kinds = all_crds().into_iter().map(|definition| definition.spec.names.kind);
    kinds.map(|kind| (kind.clone(), compile_schema(&with_nullable_old_self(&schema_of(&kind))))).collect()
});

/// With `optionalOldSelf` the apiserver gives a rule an optional value, but `kube_cel` the value itself or null.
fn with_nullable_old_self(schema: &Value) -> Value {
    let text = schema.to_string().replace("oldSelf.hasValue()", "(oldSelf != null)");
    serde_json::from_str(&text.replace("oldSelf.value()", "oldSelf")).unwrap()
}

pub fn schema() -> Value {
    schema_of("EtcdCluster")
}

/// The installed schema of a kind.
pub fn schema_of(kind: &str) -> Value {
    let definition = all_crds().into_iter().find(|definition| definition.spec.names.kind == kind);
    let definition =
        serde_json::to_value(definition.unwrap_or_else(|| panic!("there is no {kind}"))).unwrap();
    definition.pointer("/spec/versions/0/schema/openAPIV3Schema").unwrap().clone()
}

/// The messages that refuse `object`, or the change from `old` to it. It is accepted if there are none.
pub fn refusals(object: &Value, old: Option<&Value>) -> Vec<String> {
    match Validator::new().validate_compiled(
        COMPILED.get(object["kind"].as_str().unwrap()).unwrap(),
        object,
        old,
    ) {
        Ok(()) => Vec::new(),
        Err(errors) => errors.into_vec().into_iter().map(|error| error.message).collect(),
    }
}

/// Reads one YAML document.
pub fn yaml(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap_or_else(|error| panic!("not YAML: {error}\n{text}"))
}
