//! The generated pages of the manual. The command line generates its own, in `src/cli/examples.rs`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use quorate::api::schema::all_crds;
use quorate_plan::mode::{Mode, Permit, Work};
use serde_json::{Value, json};

use crate::tidy::{code, sources};

/// Fields whose type is Kubernetes' own.
pub(crate) const NOT_EXPANDED: [&str; 11] = [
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
    expect_test::expect_file![Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference").join(file)]
        .assert_eq(&page);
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
    let (source, glossary) = source.split_once("\n## Glossary\n\n").unwrap();
    check("glossary.md", "Glossary", "src/cli/reasons.md", glossary);
    let marked = source.split('[').skip(1).filter_map(|rest| rest.split_once(']'));
    let words: BTreeSet<&str> =
        marked.filter(|(_, rest)| !rest.starts_with('(')).map(|(word, _)| word).collect();
    let links: Vec<String> =
        words.iter().map(|word| format!("[{word}]: #{}\n", word.to_lowercase())).collect();
    for word in words {
        assert!(source.contains(&format!("### {word}\n")), "[{word}] in src/cli/reasons.md names no heading");
    }
    let head = "Every reason, state, condition and alert of the chart, with what Quorate does and what is left for you. `kubectl quorate explain WORD` prints an entry.\n\
        The examples use the EtcdCluster `main`; add `-n NAMESPACE`. To start from a symptom, see [troubleshooting.md](guides/troubleshooting.md).";
    // Released alerts link to this address.
    check(
        "../operations.md",
        "Reasons and alerts",
        "src/cli/reasons.md",
        &format!("{head}\n\n{source}\n{}", links.concat()),
    );
}

/// The fields that most manifests have. They come first, in this order.
const COMMON_FIELDS: [&str; 19] = [
    "clusterRef",
    "replicas",
    "version",
    "member",
    "sites",
    "active",
    "prefixes",
    "ignore",
    "permissions",
    "store",
    "from",
    "schedule",
    "continuous",
    "keep",
    "storage",
    "quotaBackend",
    "resources",
    "placement",
    "access",
];

/// The type and the description of a field of `parent`.
fn describe(path: &str, name: &str, parent: &Value) -> String {
    let field = &parent["properties"][name];
    let (inner, list) = item_of(field);
    let kind = inner["type"].as_str().unwrap_or("quantity");
    let is_required = parent["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
    let required = if is_required && path.starts_with("spec") { ", required" } else { "" };
    let text = field["description"].as_str().unwrap_or_else(|| panic!("{path}.{name} has no description"));
    format!("`{path}.{name}` (*{kind}{list}{required}*): {}\n", cell(text))
}

/// The schema of a list's items and `[]`, or else that of the field itself.
fn item_of(field: &Value) -> (&Value, &'static str) {
    if field["type"] == "array" { (&field["items"], "[]") } else { (field, "") }
}

/// A nested list of all fields below the one at `path`.
fn list_fields(path: &str, field: &Value, depth: usize) -> String {
    if NOT_EXPANDED.iter().any(|name| path.rsplit('.').next() == Some(name)) {
        return String::new();
    }
    let (inner, list) = item_of(field);
    let path = format!("{path}{list}");
    let entry = |(name, field): (&String, &Value)| {
        let below = list_fields(&format!("{path}.{name}"), field, depth + 1);
        format!("{}- {}{below}", "  ".repeat(depth), describe(&path, name, inner))
    };
    inner["properties"].as_object().into_iter().flatten().map(entry).collect()
}

fn describe_kind(kind: &str, schema: &Value) -> String {
    let spec = &schema["properties"]["spec"];
    let mut names: Vec<&str> = spec["properties"].as_object().unwrap().keys().map(String::as_str).collect();
    names.sort_by_key(|name| COMMON_FIELDS.iter().position(|common| common == name).unwrap_or(usize::MAX));
    let link = |name: &&str| format!("[{name}](#{})", format!("{kind}-{name}").to_lowercase());
    let links: Vec<String> = names.iter().chain(&["status"]).map(link).collect();
    let mut text =
        format!("\n## {kind}\n\n{}\n\n{}\n", schema["description"].as_str().unwrap(), links.join(" · "));
    for name in names {
        let below = list_fields(&format!("spec.{name}"), &spec["properties"][name], 0);
        let section = format!("\n### {kind}: {name}\n\n{}\n{below}", describe("spec", name, spec));
        text += &format!("{}\n", section.trim_end());
    }
    format!("{text}\n### {kind}: status\n\n{}", list_fields("status", &schema["properties"]["status"], 0))
}

#[test]
fn the_api_reference_is_current() {
    let mut links = Vec::new();
    let mut kinds = String::new();
    for definition in all_crds() {
        let kind = &definition.spec.names.kind;
        links.push(format!("[{kind}](#{})", kind.to_lowercase()));
        kinds += &describe_kind(kind, &json!(definition)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]);
    }
    let head =
        "All kinds are in `quorate.dev/v1alpha1`, and namespaced. `kubectl explain` shows the same texts.";
    check("api.md", "API reference", "src/api", &format!("{head}\n\n{}\n{kinds}", links.join(" · ")));
}

/// The table of a chart's values, from the comments in its file.
fn table_of_values(file: &str) -> String {
    let values = read(file);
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
    format!("| value | default | description |\n|---|---|---|\n{}", rows.concat())
}

#[test]
fn the_chart_reference_is_current() {
    let [operator, cluster] =
        ["deploy/chart/values.yaml", "deploy/cluster-chart/values.yaml"].map(table_of_values);
    let body = format!("## The operator\n\n{operator}\n## One cluster\n\n{cluster}");
    check("chart.md", "Chart values", "the values.yaml of both charts", &body);
}

#[test]
fn the_table_of_permissions_is_current() {
    let objects = crate::manifests::documents(&read("deploy/install.yaml"));
    let list = |words: &Value| serde_json::from_value::<Vec<String>>(words.clone()).unwrap().join(", ");
    let mut body = "[The chart's template](../../deploy/chart/templates/rbac.yaml) gives the reasons. With `watchNamespaces`, the rules for namespaced\n\
        resources apply only in those namespaces, and the operator may also get Pods in its own.\n".to_owned();
    for (scope, role) in [
        ("In all namespaces", "ClusterRole quorate-operator"),
        ("In its own namespace", "Role quorate-system quorate-operator"),
    ] {
        body += &format!("\n## {scope}\n\n| resources | verbs |\n|---|---|\n");
        for rule in objects[role]["rules"].as_array().unwrap() {
            body += &format!("| {} | {} |\n", list(&rule["resources"]), list(&rule["verbs"]));
        }
    }
    check("permissions.md", "The operator's permissions", "deploy/install.yaml", &body);
}

/// The annotations that users set or remove.
const OF_USERS: [&str; 13] = [
    "adopt",
    "allow-mirrors-from",
    "clean-up",
    "compare",
    "defragment",
    "delete-after",
    "keep-data-of",
    "restart",
    "resync",
    "revoke",
    "rotate-authority",
    "verify",
    "writers-stopped",
];

#[test]
fn the_reference_of_labels_and_annotations_is_current() {
    // Name, value and doc comment of each constant that is a string.
    let mut constants = Vec::new();
    let mut mentioned = BTreeSet::new();
    for text in sources("src/").values() {
        let mut comment = String::new();
        for line in text.lines() {
            if let Some(words) = line.strip_prefix("///") {
                comment += words;
                continue;
            }
            let comment = std::mem::take(&mut comment);
            let declared = line.split_once("const ").and_then(|(_, rest)| rest.split_once(": &str = \""));
            constants.extend(
                declared.map(|(name, value)| {
                    (name.to_owned(), value.trim_end_matches("\";").to_owned(), comment)
                }),
            );
        }
        let keys = code(text)
            .split("\"quorate.dev/")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once('"')?.0.to_owned()))
            .collect::<Vec<_>>();
        mentioned.extend(keys.into_iter().filter(|key| {
            !key.is_empty() && key.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-')
        }));
    }
    let (mut of_users, mut others) = (String::new(), String::new());
    for key in &mentioned {
        let full = format!("quorate.dev/{key}");
        let (.., comment) = constants
            .iter()
            .find(|(_, value, _)| *value == full)
            .unwrap_or_else(|| panic!("{full} has no constant"));
        let mut text = cell(comment).replace("`\\*`", "`*`");
        for (name, value, _) in constants.iter().filter(|(.., comment)| !comment.is_empty()) {
            text = text.replace(&format!("[`{name}`]"), &format!("`{value}`"));
        }
        let (place, meaning) = text
            .split_once(": ")
            .unwrap_or_else(|| panic!("the comment of {full} does not begin with its place"));
        assert!(!meaning.contains("[`"), "the comment of {full} refers to code");
        *(if OF_USERS.contains(&key.as_str()) { &mut of_users } else { &mut others }) +=
            &format!("| `{full}` | {place} | {meaning} |\n");
    }
    assert_eq!(of_users.lines().count(), OF_USERS.len());
    let head = "| key | kind and place | value |\n|---|---|---|";
    let body = format!(
        "## Yours to set\n\n{head}\n{of_users}\n## Set by Quorate\n\nDo not edit or remove these.\n\n{head}\n{others}\n\
         The objects of an EtcdCluster have `quorate.dev/cluster`, and those of the other kinds the label of their kind instead. Objects also have\n\
         `app.kubernetes.io/name` and `app.kubernetes.io/managed-by`, and some Pods `app.kubernetes.io/component`. Pods opt out of service meshes by\n\
         `sidecar.istio.io/inject`, `kuma.io/sidecar-injection` and `linkerd.io/inject`.\n"
    );
    check("labels.md", "Labels and annotations", "the constants in src", &body);
}

#[test]
fn the_table_of_modes_is_current() {
    let when = |mode| match mode {
        Mode::Bootstrap => "the cluster has not formed yet",
        Mode::Serving => {
            "no other mode applies. With `state: Hibernated` it lasts until a running replacement, scaling or roll-out has ended, and a backup is made"
        }
        Mode::HandoverCheck => {
            "the running etcd of `spec.handover` is examined, before [its adoption](../guides/adoption.md)"
        }
        Mode::Handover => "etcd's member list has guests",
        Mode::Stopping => {
            "the members stop for [hibernation](../guides/maintenance.md#hibernate). A replacement that can still start delays that"
        }
        Mode::Hibernated => "they have stopped",
        Mode::RestoreStop => "the members stop for [a restore](../guides/restore.md)",
        Mode::RestoreTest => "they have stopped, and the backup is tested. `Bootstrap` follows",
        Mode::Paused => "`spec.paused` is true",
        Mode::Deleting => "the EtcdCluster is deleted, and does not wait for guests",
    };
    let what = |work| match work {
        Work::Objects => Some("renew certificates; update Services, aliases and the PodDisruptionBudget"),
        Work::CaRotation => Some("rotate the CAs"),
        Work::Auth => Some("turn auth on or off"),
        Work::Stop => Some("stop all members"),
        Work::Pods => Some("recreate Pods"),
        Work::Scaling => Some("scale"),
        Work::Replacement => Some("start an EtcdMemberReplacement"),
        Work::Repair => Some("repair members"),
        Work::IllMembers => Some("stop or avoid [ill members](../guides/ill-members.md)"),
        Work::RollOut => Some("roll out an edit, restart members"),
        Work::Defragmentation => Some("defragment"),
        Work::Alarms => Some("disarm alarms that are over"),
        Work::Cleanup => Some("delete unused Pods and volumes"),
        Work::Bootstrap | Work::Records | Work::Handover | Work::Restore | Work::Health | Work::Status => {
            None
        }
    };
    let modes = Mode::ALL.map(|mode| format!("| {mode:?} | {} |\n", when(mode))).concat();
    let head = Mode::ALL.map(|mode| format!(" {mode:?} |")).concat();
    let row = |work| {
        let cells = Mode::ALL.map(|mode| match mode.permits(work) {
            Permit::Runs => " yes |",
            Permit::Waits => " waits |",
            Permit::Unneeded => " |",
        });
        Some(format!("| {} |{}\n", what(work)?, cells.concat()))
    };
    let rows: String = Work::ALL.into_iter().filter_map(row).collect();
    let body = format!(
        "An EtcdCluster is in one mode at a time, which follows from its spec and its state.\n\n| mode | when |\n|---|---|\n{modes}\n\
         The mode decides what the operator does. If you have asked for work that waits, the condition `UpToDate` or the EtcdMemberReplacement says until\n\
         when. An empty cell means that there is no such work in that mode.\n\n| work |{head}\n|---|{}\n{rows}",
        "---|".repeat(Mode::ALL.len())
    );
    check("modes.md", "Modes", "src/plan/mode.rs", &body);
}
