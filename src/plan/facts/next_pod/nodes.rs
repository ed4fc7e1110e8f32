//! Whether a node fits both a Pod and its volume.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint,
};
use kube::ResourceExt;
use quorate_api::cluster::Spread;
use serde_json::Value;

use crate::facts::unfit_node::tolerates_taint;
use crate::json;
use crate::manifests::affinity;
use crate::observed::Inputs;
use crate::observed::next_pod::Unfit;
use crate::observed::node::NodeState;

/// Checks that the scheduler may choose this node for the Pod now. Temporary conditions count here, although they do not move a member.
pub fn check(node: &Node, pod: &PodSpec) -> Result<(), Unfit> {
    let state = NodeState::of(node);
    if state.unreachable {
        return Err(Unfit::NotReady);
    }
    let is_tolerated =
        |taint: &Taint| pod.tolerations.iter().flatten().any(|one| tolerates_taint(one, taint));
    let cordon = Taint {
        key: "node.kubernetes.io/unschedulable".to_owned(),
        effect: "NoSchedule".to_owned(),
        ..Taint::default()
    };
    if node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true)) && !is_tolerated(&cordon) {
        return Err(Unfit::Cordoned);
    }
    if let Some(taint) =
        state.taints.iter().find(|taint| taint.effect != "PreferNoSchedule" && !is_tolerated(taint))
    {
        return Err(Unfit::Taint { key: taint.key.clone(), effect: taint.effect.clone() });
    }
    let mut wanted = pod.node_selector.iter().flatten();
    if let Some((key, value)) = wanted.find(|(key, value)| state.labels.get(*key) != Some(value)) {
        return Err(Unfit::Label { key: key.clone(), value: value.clone() });
    }
    if !affinity::admits(pod.affinity.as_ref(), &node.name_any(), &state.labels) {
        return Err(Unfit::Affinity);
    }
    Ok(())
}

/// The nodes that reach a PersistentVolume; `None` if all do. Older volumes have only labels, which the scheduler enforces, too.
pub fn reach_of(volume: &Value) -> Option<NodeSelector> {
    if let Some(required) = volume.pointer("/spec/nodeAffinity/required") {
        return json::parse(required).ok();
    }
    // On another node the Pod would start with an empty directory.
    if volume.pointer("/spec/hostPath").is_some() {
        return Some(NodeSelector::default());
    }
    let labels = volume.pointer("/metadata/labels")?.as_object()?;
    let rule = |(key, value): (&String, &Value)| {
        let place = key
            .strip_prefix("topology.kubernetes.io/")
            .or_else(|| key.strip_prefix("failure-domain.beta.kubernetes.io/"))?;
        let values = Some(value.as_str()?.split("__").map(str::to_owned).collect());
        let key = format!("topology.kubernetes.io/{place}");
        matches!(place, "zone" | "region").then(|| NodeSelectorRequirement {
            key,
            operator: "In".to_owned(),
            values,
        })
    };
    let rules: Vec<_> = labels.iter().filter_map(rule).collect();
    if rules.is_empty() {
        return None;
    }
    Some(NodeSelector {
        node_selector_terms: vec![NodeSelectorTerm { match_expressions: Some(rules), match_fields: None }],
    })
}

/// A label selector that all suitable nodes for this Pod and volume match, so that the operator reads few other nodes.
pub fn label_selector(pod: &PodSpec, volume: Option<&NodeSelector>) -> String {
    let mut rules: Vec<String> =
        pod.node_selector.iter().flatten().map(|(key, value)| format!("{key}={value}")).collect();
    if let Some([term]) = volume.map(|selector| selector.node_selector_terms.as_slice()) {
        for rule in term.match_expressions.iter().flatten().filter(|rule| rule.operator == "In") {
            rules.push(format!("{} in ({})", rule.key, rule.values.as_deref().unwrap_or_default().join(",")));
        }
    }
    rules.join(",")
}

/// Whether one of these nodes fits the next Pod of a member, and can reach its volume.
pub fn has_other_node(
    Inputs { desired, observed }: Inputs,
    member: &str,
    pod: &PodSpec,
    volume: Option<&NodeSelector>,
    nodes: &[Node],
) -> bool {
    let mut occupied = BTreeSet::new();
    if desired.spec.placement.spread == Spread::Required {
        let others = observed.pods.iter().filter(|(name, _)| *name != member);
        occupied.extend(others.filter_map(|(_, pod)| pod.node.clone()));
    }
    nodes.iter().any(|node| {
        check(node, pod).is_ok()
            && !occupied.contains(&node.name_any())
            && volume.is_none_or(|selector| affinity::selects_node(selector, &node.name_any(), node.labels()))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_without_node_affinity_may_still_be_bound_to_a_zone_or_node() {
        let reaches = |volume: Value, zone: &str| {
            let labels = [(crate::observed::node::ZONE.to_owned(), zone.to_owned())].into();
            reach_of(&volume).is_none_or(|reach| affinity::selects_node(&reach, "n2", &labels))
        };
        let zonal = || json!({"metadata": {"labels": {"failure-domain.beta.kubernetes.io/zone": "a__b"}}});
        assert_eq!([reaches(zonal(), "b"), reaches(zonal(), "c")], [true, false]);
        assert!(
            reaches(json!({"spec": {"nfs": {}}}), "c") && !reaches(json!({"spec": {"hostPath": {}}}), "c")
        );
    }

    #[test]
    fn a_cordon_and_a_pressure_taint_keep_a_pod_out_unless_it_tolerates_them() {
        let fits = |node: &Value, tolerations: Value| {
            let node = serde_json::from_value(json!({"metadata": {"name": "n1"}, "spec": node})).unwrap();
            check(
                &node,
                &serde_json::from_value(json!({"containers": [], "tolerations": tolerations})).unwrap(),
            )
            .is_ok()
        };
        let taint =
            |effect| json!({"taints": [{"key": "node.kubernetes.io/disk-pressure", "effect": effect}]});
        for node in [json!({"unschedulable": true}), taint("NoSchedule")] {
            assert_eq!(
                [fits(&node, json!([])), fits(&node, json!([{"operator": "Exists"}]))],
                [false, true],
                "{node}"
            );
        }
        assert!(fits(&taint("PreferNoSchedule"), json!([])));
    }
}
