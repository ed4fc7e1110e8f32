//! Reads the files in `deploy`, and compares or writes the generated ones.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_fakes::schema::yaml;
use serde_json::Value;

pub(crate) const HEADER: &str = "# generated from crds/ and deploy/chart by `UPDATE_EXPECT=1 cargo test --test it --test helm chart`, do not edit\n";

/// The first line of what Helm renders.
pub(crate) const RENDERED: &str = "---\n# Source: ";

pub(crate) fn path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

pub(crate) fn read(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Compares a committed file with the generated text, or writes it.
pub(crate) fn generated(file: &str, wanted: &str) {
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        fs::create_dir_all(path(file).parent().unwrap()).unwrap();
        fs::write(path(file), wanted).unwrap();
    }
    assert!(read(file) == wanted, "{file} is out of date: {HEADER}");
}

pub(crate) fn documents(text: &str) -> BTreeMap<String, Value> {
    let is_object = |part: &&str| part.lines().any(|line| line.starts_with("kind: "));
    let parts = text.split("---\n").filter(is_object);
    let named = parts.map(|part| {
        let object = yaml(part);
        let word = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let name = format!("{} {} {}", word("/kind"), word("/metadata/namespace"), word("/metadata/name"));
        (name.replace("  ", " "), object)
    });
    named.collect()
}
