//! Every file in `deploy/examples/` is accepted and has no misspelt field.

use std::path::{Path, PathBuf};

use kube_cel::apply_defaults;
use quorate::api::{EtcdCluster, EtcdMemberReplacement, EtcdMirror};
use quorate_fakes::schema::{refusals, schema, schema_of, yaml};
use serde_json::{Value, json};

fn files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/examples");
    let all = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_cluster = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with("cluster");
    let files: Vec<PathBuf> = all.filter(is_cluster).collect();
    assert!(files.len() >= 5, "{files:?}");
    files
}

fn read(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/examples").join(name)).unwrap()
}

/// Paths in `written` that do not exist in `known`: misspelt fields.
fn unknown(path: &str, written: &Value, known: &Value, found: &mut Vec<String>) {
    match (written, known) {
        (Value::Object(written), Value::Object(known)) => {
            for (name, value) in written {
                match known.get(name) {
                    Some(known) => unknown(&format!("{path}.{name}"), value, known, found),
                    None => found.push(format!("{path}.{name}")),
                }
            }
        }
        (Value::Array(written), Value::Array(known)) => {
            for (value, known) in written.iter().zip(known) {
                unknown(&format!("{path}[]"), value, known, found);
            }
        }
        _ => {}
    }
}

fn misspelt(object: &Value) -> Vec<String> {
    let typed: EtcdCluster = serde_json::from_value(object.clone()).unwrap();
    let mut found = Vec::new();
    unknown("", object, &serde_json::to_value(&typed).unwrap(), &mut found);
    found
}

#[test]
fn the_example_of_a_replacement_has_no_misspelt_field() {
    let object = yaml(&read("replacement.yaml"));
    let typed: EtcdMemberReplacement = serde_json::from_value(object.clone()).unwrap();
    let mut found = Vec::new();
    unknown("", &object, &serde_json::to_value(&typed).unwrap(), &mut found);
    assert_eq!(found, Vec::<String>::new());
    assert_eq!(typed.spec.member_id.as_deref(), Some("91bc3c398fb3c146"));
}

#[test]
fn the_example_of_a_restore_is_accepted_but_no_edit_and_no_second_source() {
    let object = yaml(&read("restore.yaml"));
    assert_eq!(refusals(&object, None), Vec::<String>::new());
    for (from, old, words) in [
        (json!({}), None, "one source"),
        (json!({"backupRef": {"name": "a"}, "scheduleRef": {"name": "a"}}), None, "one source"),
        (json!({"backupRef": {"name": "a"}, "time": "latest", "revision": 7}), None, "one state"),
        (json!({"backupRef": {"name": "a"}, "store": {"claimName": "a"}}), None, "one source"),
        (json!({"scheduleRef": {"name": "a"}, "time": "14:03"}), None, "the day and the zone"),
        (json!({"backupRef": {"name": "a"}}), Some(&object), "cannot change"),
    ] {
        let mut wrong = object.clone();
        wrong["spec"]["from"] = from;
        assert!(refusals(&wrong, old).concat().contains(words), "{wrong}");
    }
    assert_eq!(refusals(&object, Some(&object)), Vec::<String>::new());
    let mut wrong = object.clone();
    wrong["spec"]["givesUp"] = "b2".into();
    assert!(refusals(&wrong, Some(&object)).concat().contains("cannot change"));
    for (length, refused) in [(63, false), (64, true)] {
        wrong["metadata"]["name"] = "a".repeat(length).into();
        assert_eq!(refusals(&wrong, None).concat().contains("at most 63"), refused);
    }
}

#[test]
fn the_mirrors_are_accepted_and_have_no_misspelt_field() {
    for file in ["mirror.yaml", "mirror-all-fields.yaml"] {
        let object = yaml(&read(file));
        assert_eq!(refusals(&object, None), Vec::<String>::new(), "{file}");
        let typed: EtcdMirror = serde_json::from_value(object.clone()).unwrap();
        let mut found = Vec::new();
        unknown("", &object, &serde_json::to_value(&typed).unwrap(), &mut found);
        assert_eq!(found, Vec::<String>::new(), "{file}");
    }
}

#[test]
fn the_mirror_with_all_fields_has_them_all() {
    let object = yaml(&read("mirror-all-fields.yaml"));
    let schema = schema_of("EtcdMirror");
    let mut missing = Vec::new();
    absent("spec", schema.pointer("/properties/spec").unwrap(), object.get("spec").unwrap(), &mut missing);
    assert_eq!(missing, ["spec.prefixes"], "only this one, which excludes mappings");
}

#[test]
fn every_example_is_accepted_and_has_no_misspelt_field() {
    for file in files() {
        let object = yaml(&std::fs::read_to_string(&file).unwrap());
        assert_eq!(refusals(&object, None), Vec::<String>::new(), "{}", file.display());
        assert_eq!(misspelt(&object), Vec::<String>::new(), "{}", file.display());
    }
    let wrong = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "a"}, "spec": {"replica": 3}});
    assert_eq!(misspelt(&wrong), [".spec.replica"], "the check itself");
}

#[test]
fn the_first_example_has_nine_lines() {
    assert_eq!(read("cluster.yaml").lines().count(), 9);
}

#[test]
fn the_example_with_all_fields_has_the_default_values() {
    let mut object = yaml(&read("cluster-all-fields.yaml"));
    // No field of `auth` has a stored default.
    object["spec"]["auth"] = json!({});
    let empty = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "a"}, "spec": {}});
    assert_eq!(object.get("spec"), apply_defaults(&schema(), &empty).get("spec"));
}

/// The same file with its optional fields uncommented. A comment that ends with a full stop is prose.
fn uncommented() -> String {
    let take = |line: &str| if line.ends_with('.') { line.to_owned() } else { line.replacen("# ", "", 1) };
    read("cluster-all-fields.yaml").lines().map(take).collect::<Vec<_>>().join("\n")
}

#[test]
fn the_example_with_all_fields_has_them_all_and_they_are_accepted() {
    let object = yaml(&uncommented());
    assert_eq!(refusals(&object, None), Vec::<String>::new());
    assert_eq!(misspelt(&object), Vec::<String>::new());
    let mut missing = Vec::new();
    absent("spec", schema().pointer("/properties/spec").unwrap(), object.get("spec").unwrap(), &mut missing);
    // Kubernetes documents the fields of its own types.
    missing.retain(|path| !path.contains("tolerations") && !path.contains(".affinity."));
    // The user's own Secrets and the operator's certificates exclude each other, so another example shows the Secrets.
    assert!(read("cluster-own-certificates.yaml").contains("    secrets:"));
    missing.retain(|path| path != "spec.tls.secrets");
    // This excludes the default of `zones`.
    assert!(read("production/live/cluster.yaml").contains(" minZones: "));
    missing.retain(|path| path != "spec.placement.minZones");
    // A bucket and a volume exclude each other, too.
    assert!(read("cluster-from-backup.yaml").contains("      claimName:"));
    missing.retain(|path| path != "spec.startFrom.store.claimName");
    // `kubectl quorate recover` of earlier releases sets this in place of a store.
    missing.retain(|path| path != "spec.startFrom.survivor");
    // `kubectl quorate adopt` writes this, and it excludes `startFrom.givesUp`.
    missing.retain(|path| path != "spec.handover");
    // These exclude each other, or a file.
    for (field, shown) in [("revision", " revision: "), ("time", " time: "), ("orEmpty", " orEmpty: ")] {
        assert!((read("cluster-from-backup.yaml") + &read("production/live/cluster.yaml")).contains(shown));
        missing.retain(|path| *path != format!("spec.startFrom.{field}"));
    }
    assert_eq!(missing, Vec::<String>::new());
}

/// Properties of `schema` that `value` lacks.
fn absent(path: &str, schema: &Value, value: &Value, missing: &mut Vec<String>) {
    for (name, property) in schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
        let path = format!("{path}.{name}");
        match value.get(name) {
            Some(value) => absent(&path, property, value, missing),
            None => missing.push(path),
        }
    }
}
