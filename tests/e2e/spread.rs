//! Members stay spread over nodes and zones, with a real scheduler.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt};
use quorate::api::replacement::Phase;
use quorate_plan::observed::node::ZONE;
use serde_json::{Value, json};

use crate::replace::{ask, becomes};
use crate::support::{Story, eventually, measured, story};

fn within(zones: &[&str]) -> Value {
    let terms = json!([{"matchExpressions": [{"key": ZONE, "operator": "In", "values": zones}]}]);
    json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}})
}

/// The zones of the members, when all are healthy.
async fn zones(story: &Story) -> BTreeSet<String> {
    let mut zones = BTreeSet::new();
    for member in story.healthy().await.members {
        let node = Api::<Node>::all(story.client.clone()).get(&member.node.unwrap()).await.unwrap();
        zones.insert(node.labels()[ZONE].clone());
    }
    zones
}

/// Replaces the oldest member again and again. No repair can correct where the new one lands.
async fn stays_in_three_zones(story: &Story, mut placement: Value, replacements: usize) {
    placement["affinity"] = within(&["z1", "z2", "z3"]);
    story.create(json!({"placement": placement, "repair": {"mode": "Manual"}})).await;
    assert_eq!(zones(story).await.len(), 3);
    for number in 0..replacements {
        let member = format!("main-{number}");
        ask(story, &member, json!({"member": member})).await.unwrap();
        becomes(story, &member, Phase::Complete).await;
        let zones = zones(story).await;
        assert_eq!(zones.len(), 3, "after the replacement of {member}: {zones:?}");
    }
}

#[tokio::test]
async fn twenty_replacements_with_required_zones_leave_no_quorum_in_one_zone() {
    story("zones", async |story| {
        // Without anti-affinity, only the rule for zones keeps the members apart.
        stays_in_three_zones(story, json!({"zones": "Required", "spread": "None"}), 20).await;
        measured("20 replacements in three zones with zones: Required: none leaves a quorum in one zone");
    })
    .await;
}

#[tokio::test]
async fn replacements_keep_the_default_spread() {
    story("spread", async |story| stays_in_three_zones(story, json!({}), 4).await).await;
}

#[tokio::test]
async fn with_min_zones_a_member_waits_for_the_third_zone() {
    story("min-zones", async |story| {
        let placement = json!({"zones": "Required", "minZones": 3, "affinity": within(&["z1", "z2"])});
        story.create(json!({"placement": placement})).await;
        let message = story.condition("Ready", "Unschedulable").await;
        assert!(message.contains("topology spread constraints"), "{message}");
        story.patch(json!({"placement": {"affinity": null}})).await;
        assert_eq!(zones(story).await.len(), 3);
    })
    .await;
}

#[tokio::test]
async fn members_that_share_a_node_move_apart() {
    story("apart", async |story| {
        story
            .create(json!({"placement": {"affinity": within(&["z2", "z3"])}, "repair": {"mode": "Manual"}}))
            .await;
        assert_eq!(zones(story).await.len(), 2);
        story.patch(json!({"placement": {"affinity": null}, "repair": {"mode": null}})).await;
        eventually("a member has moved", async || (zones(story).await.len() == 3).then_some(())).await;
        assert_eq!(story.status().await.repairs, None, "no member has failed");
    })
    .await;
}
