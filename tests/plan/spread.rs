//! What the scheduler is told about a new member, and what users are told about members that fail together.

use quorate_api::cluster::EtcdClusterStatus;
use quorate_etcd::MemberId;
use quorate_fixtures::{cluster, created, desired, healthy, volume};
use quorate_plan::kind::ObjectKind;
use quorate_plan::observed::Observed;
use quorate_plan::observed::member_volume::Volume;
use quorate_plan::observed::node::{NodeState, ZONE};
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::rules::plan;
use quorate_plan::status::status;
use serde_json::{Value, json};

const HOST: &str = "kubernetes.io/hostname";
const APART: [(&str, &str); 3] = [("n1", "a"), ("n2", "b"), ("n3", "c")];
const ONE_ZONE: [(&str, &str); 3] = [("n1", "a"), ("n2", "a"), ("n3", "a")];

fn placed(mut observed: Observed, places: [(&str, &str); 3]) -> Observed {
    for (pod, (node, zone)) in observed.pods.values_mut().zip(places) {
        pod.node = Some(node.to_owned());
        observed.zones.insert(node.to_owned(), zone.to_owned());
        let labels = [(ZONE.to_owned(), zone.to_owned())].into();
        observed
            .inquiries
            .candidate_nodes
            .get_or_insert_default()
            .insert(node.to_owned(), NodeState { labels, ..NodeState::default() });
    }
    observed
}

/// The spec of the Pod that replaces main-1; for the sake of the spread, unless the members are apart.
fn successor(placement: &Value, places: [(&str, &str); 3]) -> Value {
    let mut observed = placed(cluster(&[0, 1, 2], &[3]), places);
    observed.pods.remove("main-3");
    observed.survey.remove("main-3");
    let new = Volume { replaces: Some(MemberId(1)), bound: false, ..volume("main-3", None) };
    observed.volumes.insert("main-3".to_owned(), new);
    let replacement = json!({
        "metadata": {
            "name": "main-1-r1",
            "labels": {"quorate.dev/created-by": "repair"},
            "annotations": {"quorate.dev/apart": (places != APART).to_string()},
        },
        "spec": {"clusterRef": {"name": "main"}, "memberID": "1", "strategy": "AddFirst"},
        "status": {"phase": "Running", "member": "main-1", "memberID": "1", "strategy": "AddFirst", "volume": "New"},
    });
    observed.objects.replacements = vec![Replacement::of(&serde_json::from_value(replacement).unwrap())];
    let plan = plan(&desired(&json!({}), &json!({"placement": placement})), &observed);
    created(&plan, ObjectKind::Pod)[0]["spec"].clone()
}

fn staying() -> Value {
    json!({
        "matchLabels": {"quorate.dev/cluster": "main"},
        "matchExpressions": [{"key": "quorate.dev/member", "operator": "NotIn", "values": ["main-1"]}],
    })
}

#[test]
fn the_member_that_leaves_counts_only_for_the_required_node() {
    let pod = successor(&json!({"spread": "Required", "zones": "Required", "minZones": 3}), APART);
    let zones = json!({"topologyKey": ZONE, "maxSkew": 1, "minDomains": 3, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": staying()});
    assert_eq!(pod["topologySpreadConstraints"], json!([zones]));
    let rules = &pod["affinity"]["podAntiAffinity"];
    let preferred = &rules["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"];
    assert_eq!(preferred["labelSelector"], staying());
    let required = &rules["requiredDuringSchedulingIgnoredDuringExecution"][0];
    assert_eq!(required["labelSelector"], json!({"matchLabels": {"quorate.dev/cluster": "main"}}));
}

#[test]
fn a_successor_prefers_the_free_zone_unless_the_user_has_such_a_constraint() {
    let soft = |skew: u8, selector: Value| json!([{"topologyKey": ZONE, "maxSkew": skew, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": selector}]);
    let of = |placement: Value| successor(&placement, APART)["topologySpreadConstraints"].clone();
    assert_eq!(of(json!({})), soft(1, staying()));
    let own = soft(2, json!({"matchLabels": {"quorate.dev/cluster": "main"}}));
    assert_eq!(of(json!({"topologySpreadConstraints": own})), soft(2, staying()));
    assert_eq!(of(json!({"spread": "None"})), Value::Null);
}

#[test]
fn full_nodes_are_avoided_without_their_names() {
    let pod = successor(&json!({}), [("n1", "a"), ("n1", "a"), ("n2", "a")]);
    assert!(!pod["affinity"].to_string().contains("n1"), "{pod}");
    let limit = json!({"topologyKey": HOST, "maxSkew": 1, "minDomains": 3, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": staying()});
    assert_eq!(pod["topologySpreadConstraints"][1], limit);
}

#[test]
fn with_min_zones_a_member_moves_to_a_zone_that_has_no_node_yet() {
    let moves = |placement: Value, places| {
        let plan = plan(&desired(&json!({}), &json!({"placement": placement})), &placed(healthy(), places));
        !created(&plan, ObjectKind::EtcdMemberReplacement).is_empty()
    };
    let two_zones = [("n1", "a"), ("n2", "a"), ("n3", "b")];
    assert!(!moves(json!({"zones": "Required"}), ONE_ZONE));
    assert!(moves(json!({"zones": "Required", "minZones": 3}), ONE_ZONE));
    assert!(moves(json!({"zones": "Required", "minZones": 3}), two_zones));
    assert!(!moves(json!({"zones": "Required", "minZones": 2}), two_zones), "no zone would be better");
}

#[test]
fn a_single_zone_is_reported_if_zones_are_required_and_so_is_a_closed_window() {
    let window = json!({"start": "12:00", "duration": "1h"});
    let spec = json!({"placement": {"zones": "Required"}, "maintenance": {"window": window}});
    let observed = placed(healthy(), ONE_ZONE);
    let status =
        status(&EtcdClusterStatus::default(), &desired(&json!({}), &spec), &observed, &[], observed.now);
    assert_eq!(
        status.conditions.iter().find(|condition| condition.type_ == "QuorumSafe").unwrap().message,
        "main-0, main-1, main-2 run in the zone a: if it fails, writes stop. One of them is replaced when spec.maintenance.window \
         opens, if another zone has capacity. To do it now: kubectl quorate replace main main-2."
    );
}
