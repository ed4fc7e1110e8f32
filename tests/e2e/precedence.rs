//! Voters get their nodes back from members that wait for one, with a real scheduler.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::ListParams;
use quorate::api::EtcdMemberReplacement;
use serde_json::json;

use crate::replace::ask;
use crate::support::{Story, check_target, eventually, identities, kubectl, measured, story, story_alone};

async fn learners_wait(story: &Story) {
    let is_unschedulable = |pod: &Pod| {
        let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.any(|one| one.reason.as_deref() == Some("Unschedulable"))
    };
    let waits = async || {
        story.api::<Pod>().list(&ListParams::default()).await.ok()?.iter().any(is_unschedulable).then_some(())
    };
    eventually("a learner waits for a node", waits).await;
}

/// Deletes a voter's Pod, and returns the time until the next one is ready on the same node.
async fn time_to_return(story: &Story, member: &str) -> Duration {
    let node = async || story.pod(member).await.unwrap().spec.unwrap().node_name;
    let before = node().await;
    let begun = Instant::now();
    story.delete_pod(member).await;
    story.pod_ready(member).await;
    let took = begun.elapsed();
    assert_eq!(node().await, before);
    story.member_health(member, "Healthy").await;
    took
}

#[tokio::test]
async fn each_voter_returns_to_its_node_while_members_wait_for_one() {
    story_alone("precedence", async |story| {
        let nodes = Api::<Node>::all(story.client.clone()).list(&ListParams::default()).await.unwrap().items;
        let processors: u32 = nodes[0].status.as_ref().unwrap().capacity.as_ref().unwrap()["cpu"].0.parse().unwrap();
        // Three nodes, each with room for one member.
        let hosts = json!([{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1", "n2", "n3"]}]}]);
        let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": hosts}}});
        let resources = json!({"requests": {"cpu": format!("{}m", processors * 550)}});
        story.create(json!({"placement": {"affinity": affinity}, "resources": resources})).await;
        let before = story.healthy().await;
        let voters = ["main-0", "main-1", "main-2"];
        let mut alone = Duration::ZERO;
        for voter in voters {
            alone = alone.max(time_to_return(story, voter).await);
        }
        let check = async |operation: &str, voters: &[&str]| {
            for voter in voters {
                learners_wait(story).await;
                let took = time_to_return(story, voter).await;
                let times = format!("beside {operation} {voter} is back after {took:.1?}, and alone after at most {alone:.1?}");
                measured(&times);
                check_target(took < alone.mul_f64(1.5), &times);
            }
        };
        story.patch(json!({"replicas": 5})).await;
        check("a scale-up", &voters).await;
        story.patch(json!({"replicas": 3})).await;
        story.healthy().await;

        ask(story, "move", json!({"member": "main-2"})).await.unwrap();
        check("a replacement", &voters).await;
        story.api::<EtcdMemberReplacement>().delete("move", &kube::api::DeleteParams::default()).await.unwrap();
        story.patch(json!({"disruption": {"surge": true}})).await;
        story.healthy().await;

        // No Pod returns to a cordoned node, so its member is left out.
        let _cordon = Cordon::of(before.members[2].node.as_deref().unwrap());
        check("a surge", &voters[..2]).await;
        let (cluster, members) = identities(&story.status().await);
        assert_eq!((cluster, members[..3].to_vec()), identities(&before));
    })
    .await;
}

struct Cordon(String);

impl Cordon {
    fn of(node: &str) -> Self {
        kubectl(&["cordon", node]);
        Self(node.to_owned())
    }
}

impl Drop for Cordon {
    fn drop(&mut self) {
        kubectl(&["uncordon", &self.0]);
    }
}

/// The Pod is deleted without a grace period, so that the scheduler is quicker than the operator.
#[tokio::test]
async fn the_only_voter_gets_its_node_back_without_quorum() {
    story("lone-precedence", async |story| {
        let placement = json!({"spread": "Required", "nodeSelector": {"kubernetes.io/hostname": "n1"}});
        story.create(json!({"replicas": 1, "placement": placement})).await;
        story.healthy().await;
        story.write("key-", 10).await;
        story.patch(json!({"replicas": 3})).await;
        learners_wait(story).await;
        let begun = Instant::now();
        kubectl(&["-n", &story.namespace, "delete", "pod/main-0", "--force", "--grace-period=0"]);
        story.pod_ready("main-0").await;
        assert_eq!(story.count("main-0", "key-").await, 10);
        measured(&format!("the only voter serves again after {:.1?}", begun.elapsed()));
        story.patch(json!({"replicas": 1})).await;
        story.healthy().await;
    })
    .await;
}
