//! Clusters that are each ill in one way. `doctor` must name it, and must not have named it before.

use std::time::Duration;

use serde_json::{Value, json};

use super::findings;
use crate::faults::disk::Device;
use crate::faults::harm::{Link, freeze, thaw};
use crate::handover::old::shell;
use crate::support::{Story, dial, eventually, measured, story};

/// Creates a cluster in which `finding` is not found.
async fn well(story: &Story, spec: Value, finding: &str) {
    story.create(spec).await;
    story.healthy().await;
    eventually("the cluster is well", async || {
        (!findings(story, 1).await.iter().any(|found| found == finding)).then_some(())
    })
    .await;
}

/// Measures for so many seconds, while `load` runs, until `finding` is found.
async fn is_found(story: &Story, finding: &str, seconds: u32, load: impl Future<Output = ()>) {
    let found = eventually(finding, async || {
        Some(findings(story, seconds).await).filter(|all| all.iter().any(|found| found == finding))
    });
    let load = async {
        load.await;
        std::future::pending().await
    };
    let all = tokio::select! { all = found => all, never = load => never };
    measured(&format!("{finding} is among the findings {}", all.join(", ")));
}

async fn put(story: &Story, count: usize, bytes: usize, pause: u64) {
    let mut etcd = story.etcd("main-0").await;
    for number in 0..count {
        // An ill cluster may refuse some.
        drop(etcd.put(format!("/k/{number}"), vec![b'v'; bytes], None).await);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

#[tokio::test]
async fn a_slow_disk() {
    story("slow-disk", async |story| {
        well(story, json!({"replicas": 1}), "SlowDisk").await;
        Device::of(story, "main-0").await.throttle(story, "main-0", Some(10)).await;
        is_found(story, "SlowDisk", 8, put(story, 10_000, 100, 0)).await;
    })
    .await;
}

#[tokio::test]
async fn a_slow_link() {
    story("slow-link", async |story| {
        well(story, json!({}), "SlowPeer").await;
        let members = story.status().await.members;
        let follower = members.iter().rfind(|member| member.role == "follower").unwrap();
        Link::of(story, &follower.name).await.slow();
        is_found(story, "SlowPeer", 35, put(story, 10_000, 15_000, 100)).await;
    })
    .await;
}

#[tokio::test]
async fn near_the_quota_and_then_full() {
    story("near-quota", async |story| {
        well(story, json!({"replicas": 1, "quotaBackend": "32Mi"}), "NearQuota").await;
        is_found(story, "NearQuota", 1, put(story, 270, 100_000, 0)).await;
        is_found(story, "NoSpaceAlarm", 1, put(story, 400, 100_000, 0)).await;
    })
    .await;
}

#[tokio::test]
async fn fast_growth() {
    story("growth", async |story| {
        well(story, json!({"replicas": 1}), "FastGrowth").await;
        is_found(story, "FastGrowth", 5, put(story, 1000, 500_000, 200)).await;
    })
    .await;
}

#[tokio::test]
async fn free_pages() {
    story("fragmented", async |story| {
        well(
            story,
            json!({"replicas": 1, "quotaBackend": "64Mi", "maintenance": {"defragment": "Disabled"}}),
            "FreePages",
        )
        .await;
        put(story, 100, 100_000, 0).await;
        let mut etcd = story.etcd("main-0").await;
        let deleted =
            etcd.delete("/k/", Some(etcd_client::DeleteOptions::new().with_prefix())).await.unwrap();
        etcd.compact(deleted.header().unwrap().revision(), None).await.unwrap();
        is_found(story, "FreePages", 1, put(story, 10, 1, 200)).await;
    })
    .await;
}

#[tokio::test]
async fn too_little_memory() {
    story("memory", async |story| {
        let resources = json!({"requests": {"memory": "96Mi"}, "limits": {"memory": "96Mi"}});
        well(story, json!({"replicas": 1, "resources": resources}), "LowMemory").await;
        is_found(story, "LowMemory", 1, put(story, 600, 200_000, 20)).await;
    })
    .await;
}

#[tokio::test]
async fn a_leader_that_keeps_changing() {
    story("elections", async |story| {
        well(story, json!({}), "LeaderChanges").await;
        let identity = story.identity().await;
        for _ in 0..6 {
            let mut moved = async || {
                for address in story.addresses().await.values() {
                    let mut etcd = dial(address, Some(&identity)).await;
                    let (own, listed) =
                        (etcd.status().await.ok()?.header()?.member_id(), etcd.member_list().await.ok()?);
                    let other = listed.members().iter().find(|member| member.id() != own)?.id();
                    if etcd.move_leader(other).await.is_ok() {
                        return Some(());
                    }
                }
                None
            };
            eventually("the leader is moved", &mut moved).await;
        }
        is_found(story, "LeaderChanges", 1, async {}).await;
    })
    .await;
}

#[tokio::test]
async fn a_member_that_hangs() {
    story("hangs", async |story| {
        well(story, json!({}), "SilentMember").await;
        freeze(story, "main-2").await;
        is_found(story, "SilentMember", 1, async {}).await;
        thaw(story, "main-2").await;
    })
    .await;
}

#[tokio::test]
async fn all_members_on_one_node() {
    story("one-node", async |story| {
        let node = shell(story, "kubectl get nodes -o jsonpath='{.items[0].metadata.name}'").await;
        story
            .create(
                json!({"placement": {"spread": "None", "nodeSelector": {"kubernetes.io/hostname": node}}}),
            )
            .await;
        story.condition("AllMembersHealthy", "Healthy").await;
        is_found(story, "OneFailureFromOutage", 1, async {}).await;
    })
    .await;
}

#[tokio::test]
async fn no_backup() {
    story("no-backup", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        is_found(story, "NoBackup", 1, async {}).await;
    })
    .await;
}
