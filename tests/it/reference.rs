//! The generated pages of the manual. The command line generates its own, in `src/cli/examples.rs`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use quorate::api::schema::all_crds;
use serde_json::{Value, json};

/// Fields whose type is Kubernetes' own.
const NOT_EXPANDED: [&str; 11] = [
    "affinity",
    "conditions",
    "env",
    "imagePullSecrets",
    "pullSecrets",
    "resources",
    "sidecars",
    "tolerations",
    "topologySpreadConstraints",
    "volumeMounts",
    "volumes",
];

pub(crate) fn check(file: &str, title: &str, source: &str, body: &str) {
    let page = format!(
        "# {title}\n\n<!-- Generated from {source} by `UPDATE_EXPECT=1 cargo test --test it reference`. -->\n\n{body}"
    );
    expect_test::expect_file![Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(file)].assert_eq(&page);
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// Plain text as the cell of a Markdown table.
fn cell(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace('|', "\\|")
        .replace('<', "&lt;")
        .replace('*', "\\*")
}

#[test]
fn the_runbook_has_what_explain_prints() {
    let source = read("src/cli/reasons.md");
    let marked = source.split('[').skip(1).filter_map(|rest| rest.split_once(']'));
    let words: BTreeSet<&str> =
        marked.filter(|(_, rest)| !rest.starts_with('(')).map(|(word, _)| word).collect();
    let links: Vec<String> =
        words.iter().map(|word| format!("[{word}]: #{}\n", word.to_lowercase())).collect();
    for word in words {
        assert!(source.contains(&format!("### {word}\n")), "[{word}] in src/cli/reasons.md names no heading");
    }
    let head = "Every reason, alert, state and condition, with what Quorate does and what is left for you. `kubectl quorate explain WORD` prints an entry.\n\
        The examples use the EtcdCluster `main`; add `-n NAMESPACE`. To start from a symptom, see [troubleshooting.md](troubleshooting.md).";
    check(
        "operations.md",
        "Reasons and alerts",
        "src/cli/reasons.md",
        &format!("{head}\n\n{source}\n{}", links.concat()),
    );
}

fn fields(path: &str, schema: &Value, rows: &mut Vec<String>) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let is_required = schema["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
        let (inner, list) = if field["type"] == "array" { (&field["items"], "[]") } else { (field, "") };
        let kind = inner["type"].as_str().unwrap_or("quantity");
        let text =
            field["description"].as_str().unwrap_or_else(|| panic!("{path}.{name} has no description"));
        let required = if is_required && path.starts_with("spec") { ", required" } else { "" };
        rows.push(format!("| `{path}.{name}` | {kind}{list}{required} | {} |\n", cell(text)));
        if !NOT_EXPANDED.contains(&name.as_str()) {
            fields(&format!("{path}.{name}{list}"), inner, rows);
        }
    }
}

#[test]
fn the_api_reference_is_current() {
    let mut parts = vec![
        "All kinds are in `quorate.dev/v1alpha1`, and namespaced. `kubectl explain` shows the same texts.\n"
            .to_owned(),
    ];
    for definition in all_crds() {
        let schema = &json!(definition)["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        parts.push(format!(
            "\n## {}\n\n{}\n",
            definition.spec.names.kind,
            schema["description"].as_str().unwrap()
        ));
        for part in ["spec", "status"] {
            let schema = &schema["properties"][part];
            let text = cell(schema["description"].as_str().unwrap());
            parts.push(format!(
                "\n| field | type | description |\n|---|---|---|\n| `{part}` | object | {text} |\n"
            ));
            fields(part, schema, &mut parts);
        }
    }
    check("api.md", "API reference", "src/api", &parts.concat());
}

#[test]
fn the_chart_reference_is_current() {
    let values = read("deploy/chart/values.yaml");
    let (mut rows, mut path, mut comment) = (Vec::new(), Vec::new(), String::new());
    for line in values.lines().filter(|line| !line.is_empty()) {
        if let Some(text) = line.trim_start().strip_prefix('#') {
            comment += text;
            continue;
        }
        let (key, default) = line.split_once(':').unwrap();
        path.truncate((key.len() - key.trim_start().len()) / 2);
        path.push(key.trim_start());
        let default = if default.is_empty() { String::new() } else { format!("`{}`", default.trim()) };
        if !default.is_empty() || !comment.is_empty() {
            rows.push(format!(
                "| `{}` | {default} | {} |\n",
                path.join("."),
                cell(&std::mem::take(&mut comment))
            ));
        }
    }
    check(
        "chart.md",
        "Chart values",
        "deploy/chart/values.yaml",
        &format!("| value | default | description |\n|---|---|---|\n{}", rows.concat()),
    );
}
