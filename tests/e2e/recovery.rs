//! Pods are deleted, killed and re-created; members, their IDs and every acknowledged write stay.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;

use crate::support::{eventually, identities, kill_in_pod, kubectl, pod_is_ready, story};

#[tokio::test]
async fn pods_that_are_deleted_one_by_one_and_all_at_once_come_back_as_the_same_members() {
    story("pods", async |story| {
        story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        story.write("first-", 50).await;
        for member in ["main-0", "main-1", "main-2"] {
            story.delete_pod(member).await;
            let back =
                async || story.pod(member).await.filter(|pod| pod.labels().contains_key("quorate.dev/role"));
            eventually("the Pod is back and lets clients in", back).await;
            assert_eq!(identities(&story.healthy().await), before);
        }
        story.write("second-", 50).await;
        let selector = ListParams::default().labels("quorate.dev/cluster=main");
        let old = story.api::<Pod>().list(&selector).await.unwrap().items;
        let old: Vec<_> = old.iter().map(ResourceExt::uid).collect();
        story.api::<Pod>().delete_collection(&DeleteParams::default(), &selector).await.unwrap();
        let gone = async || {
            let pods = story.api::<Pod>().list(&selector).await.ok()?.items;
            (pods.len() == 3 && pods.iter().all(|pod| !old.contains(&pod.uid()) && pod_is_ready(pod)))
                .then_some(())
        };
        eventually("all Pods are new ones", gone).await;
        assert_eq!(identities(&story.healthy().await), before);
        assert_eq!((story.count("main-0", "first-").await, story.count("main-2", "second-").await), (50, 50));
    })
    .await;
}

#[tokio::test]
async fn a_killed_etcd_and_a_killed_guard_are_restarted_in_the_same_pod() {
    story("kill", async |story| {
        story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        story.write("key-", 50).await;
        for (member, what) in [("main-0", "/usr/local/bin/etcd"), ("main-1", "quorate-guard")] {
            let pod = story.pod(member).await.unwrap();
            assert!(kill_in_pod(&pod.uid().unwrap(), what) > 0);
            let restarted = async || {
                let pod = story.pod(member).await?;
                let container = pod.status?.container_statuses?.first()?.clone();
                (container.restart_count > 0 && container.ready).then_some(())
            };
            eventually("the container was restarted", restarted).await;
        }
        assert_eq!(identities(&story.healthy().await), before);
        assert_eq!(story.count("main-1", "key-").await, 50);
    })
    .await;
}

/// A node that is shut down in an orderly way leaves its Pods in this state.
#[tokio::test]
async fn a_pod_that_has_ended_is_recreated_as_the_same_member() {
    story("ended", async |story| {
        story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        story.write("key-", 50).await;
        let old = story.pod("main-1").await.unwrap().uid();
        let ended = Patch::Merge(json!({"metadata": {"uid": old}, "status": {"phase": "Succeeded"}}));
        let pods = story.api::<Pod>();
        let again = async || {
            // The kubelet is still running and soon corrects the status, perhaps before the operator has seen it.
            drop(pods.patch_status("main-1", &PatchParams::default(), &ended).await);
            story.pod("main-1").await.filter(|pod| pod.uid() != old)
        };
        eventually("the Pod is created again", again).await;
        assert_eq!(identities(&story.healthy().await), before);
        assert_eq!(story.count("main-1", "key-").await, 50);
    })
    .await;
}

#[tokio::test]
async fn a_paused_cluster_is_left_alone() {
    story("paused", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        story.patch(json!({"paused": true})).await;
        story.condition("Paused", "PausedByUser").await;
        story.delete_pod("main-2").await;
        story.member_health("main-2", "MemberDown").await;
        assert!(story.pod("main-2").await.is_none(), "a Pod was created although the cluster is paused");
        story.patch(json!({"paused": false})).await;
        story.healthy().await;
    })
    .await;
}

#[tokio::test]
async fn a_deleted_cluster_keeps_its_volumes_and_can_be_recreated_with_them() {
    story("again", async |story| {
        let first = story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        story.write("kept-", 100).await;
        delete(story).await;

        // Created again by a user who wants no old data: an empty cluster with new names beside them.
        story.create(json!({"storage": {"existingVolumes": "Ignore"}})).await;
        story.healthy().await;
        let said = story.condition("ForeignVolumes", "ForeignVolume").await;
        assert!(said.contains("main-0") && said.contains(&first.uid().unwrap()), "{said}");
        let beside = story.status().await;
        assert_eq!(
            beside.members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>(),
            ["main-3", "main-4", "main-5"]
        );
        assert_eq!(story.count("main-3", "kept-").await, 0);
        delete(story).await;

        // With the volumes of two clusters the UID has to be named: the same members with the same data.
        story.create(json!({"storage": {"existingVolumes": "Adopt"}})).await;
        let said = story.condition("Stalled", "ForeignVolume").await;
        assert!(said.contains("several") && said.contains(&first.uid().unwrap()), "{said}");
        let choice = format!("quorate.dev/adopt={}", first.uid().unwrap());
        kubectl(&["-n", &story.namespace, "annotate", "ec", "main", &choice]);
        assert_eq!(identities(&story.healthy().await), before);
        assert_eq!(story.count("main-1", "kept-").await, 100);
    })
    .await;
}

async fn delete(story: &crate::support::Story) {
    story.api::<quorate::api::EtcdCluster>().delete("main", &DeleteParams::default()).await.unwrap();
    let gone = async || {
        let pods =
            story.api::<Pod>().list(&ListParams::default().labels("quorate.dev/cluster=main")).await.unwrap();
        pods.items.is_empty().then_some(())
    };
    eventually("the cluster's Pods are gone", gone).await;
}
