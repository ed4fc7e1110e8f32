//! The warnings of the admission policy about ignore patterns.

use std::collections::BTreeSet;
use std::fs;

use kube_cel::Validator;
use quorate_fakes::schema::yaml;
use quorate_mirror::agent::config::likely_mistake;
use serde_json::json;

#[test]
fn the_admission_policy_warns_of_the_same_patterns_as_the_agent() {
    let template = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/chart/templates/pattern-warnings.yaml");
    let template = fs::read_to_string(template).unwrap();
    let lines = template.lines().filter(|line| !line.trim_start().starts_with("{{"));
    let policy = yaml(&lines.take_while(|line| *line != "---").collect::<Vec<_>>().join("\n"));
    let list = |name: &str| policy["spec"][name].as_array().unwrap().iter();
    // As rules of a schema, which have no variables, and call the object `self`.
    let inlined = |text: &serde_json::Value| {
        let text = list("variables").fold(text.as_str().unwrap().to_owned(), |text, variable| {
            let name = format!("variables.{}", variable["name"].as_str().unwrap());
            text.replace(&name, variable["expression"].as_str().unwrap())
        });
        text.replace("object.", "self.")
    };
    let rules: Vec<_> = list("validations")
        .map(|one| json!({"rule": inlined(&one["expression"]), "messageExpression": inlined(&one["messageExpression"])}))
        .collect();
    let schema = json!({"type": "object", "x-kubernetes-validations": rules});
    let mut kinds = BTreeSet::new();
    for pattern in [
        "/secrets/*",
        "*.lock",
        "/a/*/b",
        "/lock-*",
        "^/locks/",
        r"/\w+",
        r"/[\w-]+",
        "M[üu]ller",
        "M.ller",
        "/a.",
        "/locks/.*",
        "/locks(/.*)?",
        r".*\.lock",
        "/a/[^/]*",
        r"/\d*",
        "/[a*.]",
        "Müller",
        "/a.+",
        r"(?u:\w)+",
        r"\\w",
    ] {
        let result = Validator::new().validate(&schema, &json!({"spec": {"ignore": [pattern]}}), None);
        let warning =
            result.err().and_then(|errors| errors.into_vec().into_iter().next()).map(|error| error.message);
        let mistake = likely_mistake(pattern);
        assert_eq!(warning.is_some(), mistake.is_some(), "{pattern}: {warning:?}");
        let Some((warning, mistake)) = warning.zip(mistake) else { continue };
        let kind =
            ["a glob", "a whole key", "bytes"].into_iter().find(|kind| mistake.contains(kind)).unwrap();
        assert!(
            warning.contains(kind) && warning.contains(&format!(": {pattern}. ")),
            "{pattern}: {warning}"
        );
        kinds.insert(kind);
    }
    assert_eq!(kinds.len(), 3);
}
