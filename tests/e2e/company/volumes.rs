//! Volumes that grow, in the storage classes of `tests/cluster/src/expansion.rs`. Only root and the Pod's `fsGroup` may write to them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde_json::json;

use crate::support::{Story, eventually, identities, measured, story};

const MEMBERS: [&str; 3] = ["main-0", "main-1", "main-2"];

async fn free_bytes(story: &Story, member: &str) -> u64 {
    let system = rustix::fs::statvfs(&story.volume(member).await).unwrap();
    system.f_bavail * system.f_frsize
}

async fn has_size(story: &Story, member: &str, size: &str) {
    let has_it = async || {
        let claim = json!(story.api::<PersistentVolumeClaim>().get(member).await.ok()?);
        (claim["status"]["capacity"]["storage"] == size
            && claim["spec"]["resources"]["requests"]["storage"] == size)
            .then_some(())
    };
    eventually(&format!("{member} has {size}"), has_it).await;
}

async fn pods(story: &Story) -> BTreeSet<Option<String>> {
    let mut uids = BTreeSet::new();
    for member in MEMBERS {
        uids.insert(story.pod(member).await.unwrap().uid());
    }
    uids
}

/// Returns the number of members that were restarted.
async fn grow_under_load(story: &Story, class: &str) -> usize {
    story
        .create(json!({"quotaBackend": "64Mi", "storage": {"size": "512Mi", "storageClassName": class}}))
        .await;
    let (before, former_pods) = (identities(&story.healthy().await), pods(story).await);
    for member in MEMBERS {
        let volume = story.volume(member).await;
        assert_eq!(volume.metadata().unwrap().gid(), 65532, "the kubelet has applied fsGroup");
        // etcd allocates its next log file in advance, and needs room for that when it starts.
        let ballast = usize::try_from(free_bytes(story, member).await - (70 << 20)).unwrap();
        fs::write(volume.join("ballast"), vec![1; ballast]).unwrap();
    }
    let grow = async {
        story.patch(json!({"storage": {"size": "1Gi"}})).await;
        for member in MEMBERS {
            has_size(story, member, "1Gi").await;
            assert!(free_bytes(story, member).await > 450 << 20);
        }
        story.healthy().await
    };
    let (after, verdict) = story.under_load(grow).await;
    assert_eq!(identities(&after), before);
    let restarted = pods(story).await.difference(&former_pods).count();
    measured(&format!("three volumes of the class {class} grew, with {restarted} restarts: {verdict}"));
    restarted
}

#[tokio::test]
async fn nearly_full_volumes_grow_without_a_restart() {
    story("grow", async |story| assert_eq!(grow_under_load(story, "expandable").await, 0)).await;
}

#[tokio::test]
async fn members_restart_where_their_file_system_grows_only_then() {
    story("grow-offline", async |story| assert_eq!(grow_under_load(story, "expandable-offline").await, 3))
        .await;
}

#[tokio::test]
async fn a_mistyped_size_is_taken_back() {
    story("mistyped", async |story| {
        let storage = json!({"size": "512Mi", "storageClassName": "expandable"});
        story.create(json!({"replicas": 1, "quotaBackend": "64Mi", "storage": storage})).await;
        story.healthy().await;
        let pod = story.pod("main-0").await.unwrap().uid();
        for (corrected, result) in [("800Mi", "800Mi"), ("800Mi", "801Mi")] {
            story.patch(json!({"storage": {"size": "800Gi"}})).await;
            let said = story.condition("Stalled", "VolumeCannotGrow").await;
            assert!(said.contains("refuses to expand the volume main-0 to 800Gi"), "{said}");
            story.patch(json!({"storage": {"size": corrected}})).await;
            has_size(story, "main-0", result).await;
            story.healthy().await;
        }
        assert_eq!(story.pod("main-0").await.unwrap().uid(), pod);
    })
    .await;
}
