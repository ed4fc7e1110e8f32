//! The refusals of the CRD and the warnings of the admission policy about ignore patterns.

use std::collections::BTreeSet;
use std::fs;

use kube_cel::Validator;
use quorate_fakes::schema::{refusals, yaml};
use quorate_mirror::agent::config::{likely_mistake, refused_form};
use serde_json::{Value, json};

use crate::mirror_fixtures::object;

fn with_patterns(patterns: &[&str]) -> Value {
    let mut mirror = json!(object(&json!({})));
    mirror["spec"]["ignore"] = json!(patterns);
    mirror
}

#[test]
fn the_crd_refuses_the_same_new_patterns_as_the_agent() {
    let refused =
        ["/secrets/*", "/secrets/**", "*.lock", "/a/*/b", "/lock-*", "/locks/", "^/locks/", "/[ab]c*"];
    let accepted = [
        "/locks/.*",
        "/locks(/.*)?",
        "/a/[^/]*",
        r"/\d*",
        "/[a*.]",
        r"/[\]a*]",
        "/[a]*",
        "/directory[/]",
        "/ü*",
    ];
    let without_patterns = json!(object(&json!({})));
    let with_another = with_patterns(&["/other"]);
    for (patterns, is_refused) in [(refused.as_slice(), true), (accepted.as_slice(), false)] {
        for pattern in patterns.iter().copied() {
            assert_eq!(refused_form(pattern).is_some(), is_refused, "{pattern}");
            for stored in [None, Some(&without_patterns), Some(&with_another)] {
                let messages = refusals(&with_patterns(&["/other", pattern]), stored);
                assert_eq!(messages.len(), usize::from(is_refused), "{pattern}: {messages:?}");
                assert!(messages.iter().all(|message| message.contains("a glob")), "{pattern}: {messages:?}");
            }
        }
    }
}

#[test]
fn a_stored_glob_stays_valid_and_admits_no_other() {
    let stored = with_patterns(&["/secrets/*", "/locks/"]);
    let edit = |patterns: &[&str]| refusals(&with_patterns(patterns), Some(&stored));
    for patterns in [&["/secrets/*", "/locks/"][..], &["/cache/.*", "/locks/", "/secrets/*"], &["/locks/"]] {
        assert_eq!(edit(patterns), Vec::<String>::new(), "{patterns:?}");
    }
    assert_eq!(edit(&["/secrets/*", "/locks/", "/cache/*"]).len(), 1);
}

#[test]
fn the_admission_policy_warns_of_the_same_patterns_as_the_agent() {
    let template = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/chart/templates/pattern-warnings.yaml");
    let template = fs::read_to_string(template).unwrap();
    let lines = template.lines().filter(|line| !line.trim_start().starts_with("{{"));
    let policy = yaml(&lines.take_while(|line| *line != "---").collect::<Vec<_>>().join("\n"));
    let list = |name: &str| policy["spec"][name].as_array().unwrap().iter();
    // As rules of a schema, which have no variables, and call the object `self`.
    let inlined = |text: &Value| {
        let text = list("variables").fold(text.as_str().unwrap().to_owned(), |text, variable| {
            let name = format!("variables.{}", variable["name"].as_str().unwrap());
            text.replace(&name, variable["expression"].as_str().unwrap())
        });
        text.replace("object.", "self.")
    };
    let rule = |one: &Value| match one.get("messageExpression") {
        Some(message) => json!({"rule": inlined(&one["expression"]), "messageExpression": inlined(message)}),
        None => json!({"rule": inlined(&one["expression"]), "message": one["message"]}),
    };
    let rules: Vec<_> = list("validations").map(rule).collect();
    let schema = json!({"type": "object", "x-kubernetes-validations": rules});
    let mut kinds = BTreeSet::new();
    for pattern in [
        "/locks/.*,/sessions/.*",
        "/locks/.*, /sessions/.*",
        "/a{1,3}",
        "/locks/.*\n",
        " /locks/.*",
        "^/locks",
        "^/locks$",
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
        let known = ["a list", "white space", "a whole key", "bytes"];
        let kind = known.into_iter().find(|kind| mistake.contains(kind)).unwrap();
        let names_pattern = warning.contains(&format!(": {pattern}. "));
        assert!(warning.contains(kind) && (names_pattern || kind == "white space"), "{pattern}: {warning}");
        kinds.insert(kind);
    }
    assert_eq!(kinds.len(), 4);
}
