//! Rules for the scheduler: those that follow from `spec.placement.spread` and `zones`, and the user's own ones.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm,
    WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use quorate_api::cluster::{Spread, Zones};
use serde_json::{Value, json};

use crate::desired::Desired;
use crate::names;
use crate::observed::ZONE;
use crate::observed::topology::Places;

/// The only field of a node that a selector may name.
const NAME: &str = "metadata.name";

/// The affinity of a member's Pod that must avoid these places.
pub(super) fn all(desired: &Desired, avoids: &Places) -> Value {
    let mut affinity = desired.spec.placement.affinity.clone().unwrap_or_default();
    let Spreading { required, preferred } = spread(desired);
    if !required.is_empty() {
        let rules = affinity.pod_anti_affinity.get_or_insert_default();
        rules.required_during_scheduling_ignored_during_execution.get_or_insert_default().extend(required);
    }
    if !preferred.is_empty() {
        let rules = affinity.pod_anti_affinity.get_or_insert_default();
        rules.preferred_during_scheduling_ignored_during_execution.get_or_insert_default().extend(preferred);
    }
    if *avoids != Places::default() {
        let rules = affinity.node_affinity.get_or_insert_default();
        let own = rules.required_during_scheduling_ignored_during_execution.take();
        rules.required_during_scheduling_ignored_during_execution =
            Some(NodeSelector { node_selector_terms: elsewhere(own, avoids) });
    }
    json!(affinity)
}

/// The node must match one of the terms, so each of them excludes the places.
fn elsewhere(own: Option<NodeSelector>, avoids: &Places) -> Vec<NodeSelectorTerm> {
    let rule = |key: &str, values: Vec<String>| NodeSelectorRequirement {
        key: key.to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(values),
    };
    let exclude = |mut term: NodeSelectorTerm| {
        // Kubernetes allows only one value in a requirement for a node's name.
        let nodes = avoids.nodes.iter().map(|node| rule(NAME, vec![node.clone()]));
        term.match_fields.get_or_insert_default().extend(nodes);
        let zones = avoids.zones.iter().cloned().collect::<Vec<_>>();
        let zones = (!zones.is_empty()).then(|| rule(ZONE, zones));
        term.match_expressions.get_or_insert_default().extend(zones);
        term
    };
    match own {
        None => vec![exclude(NodeSelectorTerm::default())],
        // A term without rules matches no node, and with one it would.
        Some(own) => {
            let terms = own.node_selector_terms.into_iter();
            terms.map(|term| if has_rules(&term) { exclude(term) } else { term }).collect()
        }
    }
}

fn has_rules(term: &NodeSelectorTerm) -> bool {
    [&term.match_fields, &term.match_expressions].into_iter().flatten().any(|rules| !rules.is_empty())
}

fn required(affinity: &Affinity) -> Option<&NodeSelector> {
    affinity.node_affinity.as_ref()?.required_during_scheduling_ignored_during_execution.as_ref()
}

/// Whether the user's own node affinity allows this node.
pub fn admits(affinity: Option<&Affinity>, node: &str, labels: &BTreeMap<String, String>) -> bool {
    let meets = |rule: &NodeSelectorRequirement, found: Option<&str>| {
        let values = rule.values.as_deref().unwrap_or_default();
        let is_in = || found.is_some_and(|found| values.iter().any(|value| value == found));
        let number = |text: Option<&str>| text.and_then(|text| text.parse::<i64>().ok());
        let numbers = || number(found).zip(number(values.first().map(String::as_str)));
        match rule.operator.as_str() {
            "In" => is_in(),
            "NotIn" => !is_in(),
            "Exists" => found.is_some(),
            "DoesNotExist" => found.is_none(),
            "Gt" => numbers().is_some_and(|(found, limit)| found > limit),
            "Lt" => numbers().is_some_and(|(found, limit)| found < limit),
            // The apiserver refuses a Pod with any other one.
            _ => false,
        }
    };
    let matches = |term: &NodeSelectorTerm| {
        let mut fields = term.match_fields.iter().flatten();
        let mut labelled = term.match_expressions.iter().flatten();
        has_rules(term)
            && fields.all(|rule| meets(rule, (rule.key == NAME).then_some(node)))
            && labelled.all(|rule| meets(rule, labels.get(&rule.key).map(String::as_str)))
    };
    affinity.and_then(required).is_none_or(|own| own.node_selector_terms.iter().any(matches))
}

/// Whether the spec has rules of its own that decide about nodes.
pub fn chooses_nodes(affinity: Option<&Affinity>) -> bool {
    affinity.and_then(required).is_some()
}

/// Rules that keep members apart.
#[derive(Default)]
struct Spreading {
    required: Vec<PodAffinityTerm>,
    preferred: Vec<WeightedPodAffinityTerm>,
}

/// Uses affinity, not `topologySpreadConstraints`. The scheduler ignores nodes without a zone label for *all* soft
/// spread constraints of a Pod (kubernetes/pkg/scheduler/framework/plugins/podtopologyspread/scoring.go,
/// `IgnoredNodes`), so members on bare metal would share nodes. And with a skew of 1 four members may share three
/// nodes.
fn spread(desired: &Desired) -> Spreading {
    let anti_affinity = |key: &str| PodAffinityTerm {
        topology_key: key.to_owned(),
        label_selector: Some(LabelSelector {
            match_labels: Some([(names::CLUSTER.to_owned(), desired.name.clone())].into()),
            ..LabelSelector::default()
        }),
        ..PodAffinityTerm::default()
    };
    let weighted =
        |key: &str, weight: i32| WeightedPodAffinityTerm { weight, pod_affinity_term: anti_affinity(key) };
    let (host, zone) = ("kubernetes.io/hostname", ZONE);
    match desired.spec.placement.spread {
        Spread::None => Spreading::default(),
        Spread::Preferred => {
            Spreading { required: vec![], preferred: vec![weighted(host, 100), weighted(zone, 50)] }
        }
        Spread::Required => {
            Spreading { required: vec![anti_affinity(host)], preferred: vec![weighted(zone, 50)] }
        }
    }
}

/// The user's constraints, and one that distributes members evenly over the zones. The latter only for a member that is
/// scheduled for the first time: if its volume is bound to a zone, the member must start there, whatever the
/// distribution is.
pub(super) fn spread_constraints(desired: &Desired, placed: bool) -> Vec<Value> {
    let placement = &desired.spec.placement;
    let even = json!({
        "topologyKey": ZONE,
        "maxSkew": 1,
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {names::CLUSTER: desired.name}},
    });
    let even = (placement.zones == Zones::Required && !placed).then_some(even);
    even.into_iter().chain(placement.topology_spread_constraints.iter().map(|own| json!(own))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::tests;

    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

    fn desired(placement: &Value) -> Desired {
        tests::desired(&json!({"placement": placement}), "quorate:v0.1.0")
    }

    #[test]
    fn own_rules_apply_together_with_those_of_quorate() {
        let own = desired(&json!({
            "zones": "Required",
            "affinity": {
                "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [
                    {"matchExpressions": [{"key": "disk", "operator": "In", "values": ["ssd"]}]},
                    {"matchExpressions": [{"key": "pool", "operator": "Exists"}]},
                    {},
                ]}},
                "podAntiAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": {"topologyKey": "rack"}}]},
            },
            "topologySpreadConstraints": [
                {"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"},
            ],
        }));
        let avoids =
            Places { nodes: ["n1".to_owned(), "n2".to_owned()].into(), zones: ["a".to_owned()].into() };
        let affinity = all(&own, &avoids);
        let keys = |rules: &Value| {
            let rules = rules.as_array().unwrap().iter();
            rules.map(|rule| rule["podAffinityTerm"]["topologyKey"].clone()).collect::<Vec<_>>()
        };
        assert_eq!(
            keys(&affinity["podAntiAffinity"][PREFERRED]),
            ["rack", "kubernetes.io/hostname", ZONE],
            "the user's rule and those of `spread`"
        );
        let terms = &affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"];
        for term in [0, 1] {
            assert_eq!(terms[term]["matchFields"].as_array().unwrap().len(), 2, "{terms}");
            assert_eq!(terms[term]["matchExpressions"][1]["values"], json!(["a"]), "{terms}");
        }
        assert_eq!(terms[2], json!({}), "it matches no node");
        let of =
            |placed| spread_constraints(&own, placed).into_iter().map(|rule| rule["topologyKey"].clone());
        assert_eq!(of(false).collect::<Vec<_>>(), [ZONE, "rack"]);
        assert_eq!(of(true).collect::<Vec<_>>(), ["rack"]);
    }

    #[test]
    fn nodes_are_judged_as_the_scheduler_does() {
        let labels = [("disk", "ssd"), ("cores", "8")];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let admits = |terms: Value| {
            let own =
                desired(&json!({"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}}));
            super::admits(own.spec.placement.affinity.as_ref(), "n1", &labels)
        };
        let labelled = |key: &str, operator: &str, values: &[&str]| {
            admits(json!([{"matchExpressions": [{"key": key, "operator": operator, "values": values}]}]))
        };
        assert!(super::admits(None, "n1", &labels));
        assert!(!admits(json!([{}])));
        assert!(labelled("disk", "In", &["hdd", "ssd"]) && !labelled("disk", "In", &["hdd"]));
        assert!(!labelled("disk", "NotIn", &["ssd"]) && labelled("rack", "NotIn", &["1"]));
        assert!(labelled("disk", "Exists", &[]) && !labelled("rack", "Exists", &[]));
        assert!(!labelled("disk", "DoesNotExist", &[]) && labelled("rack", "DoesNotExist", &[]));
        assert!(labelled("cores", "Gt", &["7"]) && !labelled("cores", "Gt", &["8"]));
        assert!(labelled("cores", "Lt", &["9"]) && !labelled("disk", "Lt", &["9"]));
        let name = |operator: &str| json!({"key": NAME, "operator": operator, "values": ["n1"]});
        assert!(admits(json!([{"matchFields": [name("In")]}])));
        assert!(!admits(json!([{"matchFields": [name("NotIn")]}])));
        assert!(admits(json!([{"matchFields": [name("NotIn")]}, {"matchFields": [name("In")]}])));
    }
}
