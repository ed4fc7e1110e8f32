//! The CRDs accept every spec that those of 9dda8a8 accepted.
//!
//! The apiserver runs the rules of the spec at each write of the status, too, and older versions of Kubernetes make no exception
//! for values that have not changed. With a stricter rule the operator could record nothing, and so repair nothing.

use quorate::api::schema::all_crds;
use quorate_fakes::schema::schema_of;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Each field's path, and the hashes of its constraints.
const RELEASED: &str = include_str!("../fixtures/9dda8a8/constraints.txt");
const KEYWORDS: [&str; 20] = [
    "anyOf",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "nullable",
    "oneOf",
    "pattern",
    "required",
    "type",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
];
/// A rule with this beginning passes for every stored value. Without `optionalOldSelf` the apiserver would skip it for new objects.
const UNLESS_UNCHANGED: &str = "(oldSelf.hasValue() && self == oldSelf.value()) ||";

/// Beginnings of other rules that every stored spec passes: they check only a field or an item that it does not have.
const ONLY_ADDITIONS: [&str; 3] =
    ["oldSelf.hasValue() ||", "self.all(pattern, pattern in oldSelf ||", "!has(self.prefixes) ||"];

fn spares_stored_values(rule: &Value) -> bool {
    let text = rule["rule"].as_str().unwrap();
    (rule["optionalOldSelf"] == true && text.starts_with(UNLESS_UNCHANGED))
        || ONLY_ADDITIONS.iter().any(|beginning| text.starts_with(beginning))
}

fn new_constraints(path: &str, schema: &Value) -> Vec<String> {
    let Some(released) = RELEASED.lines().find_map(|line| line.strip_prefix(path)?.strip_prefix(' ')) else {
        // No stored spec has this field.
        return Vec::new();
    };
    let rules = schema["x-kubernetes-validations"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|rule| !spares_stored_values(rule))
        .map(|rule| ("rule", &rule["rule"]));
    let keywords = KEYWORDS.into_iter().filter_map(|keyword| Some((keyword, schema.get(keyword)?)));
    let mut found = Vec::new();
    for (keyword, value) in rules.chain(keywords) {
        let digest = Sha256::digest(format!("{keyword}{value}"));
        let hash = format!("{:08x}", u32::from_be_bytes(digest[..4].try_into().unwrap()));
        if !released.contains(&hash) {
            found.push(format!("{path} {hash}: {keyword} {value}"));
        }
    }
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        found.extend(new_constraints(&format!("{path}.{name}"), property));
    }
    for inner in ["items", "additionalProperties"].into_iter().filter_map(|inner| schema.get(inner)) {
        found.extend(new_constraints(&format!("{path}[]"), inner));
    }
    found
}

#[test]
fn no_released_field_has_a_new_constraint() {
    for kind in all_crds().into_iter().map(|definition| definition.spec.names.kind) {
        let found = new_constraints(&kind, &schema_of(&kind));
        assert!(
            found.is_empty(),
            "{found:#?}\nA stricter rule must set `optionalOldSelf`, and begin with `{UNLESS_UNCHANGED}`. For a looser one, add its hash to tests/fixtures/9dda8a8/constraints.txt."
        );
    }
}

#[test]
fn a_planted_constraint_is_found_in_each_kind() {
    for kind in all_crds().into_iter().map(|definition| definition.spec.names.kind) {
        let mut schema = schema_of(&kind);
        let sparing = format!("{UNLESS_UNCHANGED} false");
        schema["properties"]["spec"]["x-kubernetes-validations"] = json!([
            {"rule": "false"},
            {"rule": "self != oldSelf"},
            {"rule": sparing},
            {"rule": sparing, "optionalOldSelf": true},
        ]);
        assert_eq!(new_constraints(&kind, &schema).len(), 3, "{kind}");
    }
}
