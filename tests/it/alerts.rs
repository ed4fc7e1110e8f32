//! Every alert links to its section in the manual, and names the cluster, mirror or volume that it is about.

use std::path::Path;

use quorate_fakes::schema::yaml;
use quorate_mirror::metrics::METRICS;
use serde_json::Value;

const MANUAL: &str = "https://github.com/quorate/quorate/blob/main/docs/operations.md#";

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

fn alerts() -> Vec<Value> {
    let groups = yaml(&read("deploy/chart/alerts.yaml"));
    let groups = groups["groups"].as_array().unwrap();
    groups.iter().flat_map(|group| group["rules"].as_array().unwrap().clone()).collect()
}

/// The fourth-level headings of the manual are the names of alerts.
fn headings() -> Vec<String> {
    let manual = read("docs/operations.md");
    manual.lines().filter_map(|line| line.strip_prefix("#### ")).map(str::to_owned).collect()
}

#[test]
fn every_alert_has_a_heading_in_the_manual_and_every_heading_an_alert() {
    let headings = headings();
    for alert in alerts() {
        let name = alert["alert"].as_str().unwrap();
        assert!(headings.iter().any(|heading| heading == name), "docs/operations.md has no `#### {name}`");
        let link = format!("{MANUAL}{}", name.to_lowercase());
        assert_eq!(alert["annotations"]["runbook_url"], link.as_str());
    }
    for heading in headings {
        assert!(
            alerts().iter().any(|alert| alert["alert"] == heading.as_str()),
            "there is no alert {heading}"
        );
    }
}

#[test]
fn every_alert_has_a_waiting_time_a_severity_and_a_description_with_existing_labels() {
    for alert in alerts() {
        let name = &alert["alert"];
        assert!(alert["for"].is_string(), "{name}");
        assert!(["warning", "critical"].iter().any(|word| alert["labels"]["severity"] == *word), "{name}");
        let sentence = alert["annotations"]["description"].as_str().unwrap();
        assert!(sentence.ends_with('.'), "{name}: {sentence}");
        let expression = alert["expr"].as_str().unwrap();
        // With `by (cluster, pod)` all other labels are lost: in the sentence they would be empty.
        for label in sentence.split("$labels.").skip(1).map(|rest| rest.split([' ', '}']).next().unwrap()) {
            let kept = expression
                .split("by (")
                .skip(1)
                .any(|rest| rest.split(')').next().unwrap().split(", ").any(|kept| kept == label));
            assert!(kept, "{name}: {label} is not kept by {expression}");
        }
    }
}

/// The names of Quorate's metrics in an expression.
fn metrics_in(expression: &str) -> Vec<String> {
    let mut names = Vec::new();
    for (place, _) in expression.match_indices("quorate_") {
        let rest = expression.split_at(place).1;
        let end = rest.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        names.push(rest.split_at(end.unwrap_or(rest.len())).0.to_owned());
    }
    names
}

/// An alert or a panel for a metric that does not exist would stay silent or empty forever.
#[test]
fn alerts_and_dashboards_use_metrics_that_exist() {
    let metrics = crate::metrics::all();
    let operators = metrics.text().unwrap();
    let known = |name: &str| {
        let agents = METRICS.iter().any(|(metric, ..)| name.strip_prefix("quorate_mirror_") == Some(metric));
        agents || operators.contains(&format!("# TYPE {} ", name.trim_end_matches("_total")))
    };
    let dashboards = ["cluster", "fleet", "mirrors"]
        .map(|name| yaml(&read(&format!("deploy/chart/dashboard-{name}.json"))));
    let panels = dashboards.iter().flat_map(|dashboard| dashboard["panels"].as_array().unwrap());
    let queries = panels.flat_map(|panel| panel["targets"].as_array().unwrap()).map(|target| &target["expr"]);
    let expressions: Vec<Value> =
        alerts().iter().map(|alert| alert["expr"].clone()).chain(queries.cloned()).collect();
    let asked: Vec<String> =
        expressions.iter().flat_map(|expression| metrics_in(expression.as_str().unwrap())).collect();
    assert!(asked.len() > expressions.len() / 2, "{asked:?}");
    for name in asked {
        assert!(known(&name), "no metric has the name {name}");
    }
}
