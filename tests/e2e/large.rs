//! Databases above the size at which etcd's own hash and a defragmentation keep clients waiting.

use std::time::Duration;

use etcd_client::CompactionOptions;
use kube::ResourceExt;
use quorate::api::cluster::MemberStatus;
use serde_json::json;

use crate::support::{Story, eventually, kubectl, quorate, signal_in_pod, story};

/// Writes values of 1 MiB, and deletes and compacts the last `free` of them.
async fn fill(story: &Story, used: usize, free: usize) {
    let mut etcd = story.etcd("main-0").await;
    for number in 0..used + free {
        let key = format!("{}-{number}", if number < used { "used" } else { "free" });
        eventually("a value is written", async || {
            etcd.put(key.as_str(), vec![b'x'; 1 << 20], None).await.ok()
        })
        .await;
    }
    let deleted = etcd.delete("free-", Some(etcd_client::DeleteOptions::new().with_prefix())).await.unwrap();
    etcd.compact(deleted.header().unwrap().revision(), Some(CompactionOptions::new().with_physical()))
        .await
        .unwrap();
    // Pages count as free only after the next transaction.
    story.write("after-", 20).await;
}

fn request_defragmentation(story: &Story) {
    let request = format!("quorate.dev/defragment={}", jiff::Timestamp::now());
    kubectl(&["-n", &story.namespace, "annotate", "--overwrite", "ec", "main", &request]);
}

#[tokio::test]
async fn large_members_are_defragmented_while_clients_write() {
    story("defragment", async |story| {
        story.create(json!({"quotaBackend": "400Mi"})).await;
        story.healthy().await;
        fill(story, 40, 40).await;
        let defragmented = async {
            request_defragmentation(story);
            let is_small = |member: &MemberStatus| {
                member.last_defragmentation.is_some() && member.db_size.is_some_and(|bytes| bytes < 55 << 20)
            };
            eventually("all are defragmented", async || {
                story.healthy().await.members.iter().all(is_small).then_some(())
            })
            .await;
        };
        story.under_load(defragmented).await;

        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("main.db").display().to_string();
        let (code, said, error) = quorate(&["backup", "save", "main", &file, "-n", &story.namespace]);
        assert!(code == Some(0) && said.contains("has the same data (hash of all keys"), "{said}{error}");
    })
    .await;
}

#[tokio::test]
async fn a_changed_value_in_a_large_database_is_found_and_healed() {
    story("large-differs", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        story.etcd("main-0").await.put("marked", "the right value", None).await.unwrap();
        fill(story, 40, 0).await;
        let before = story.status().await.members[1].member_id.clone();
        story.patch(json!({"paused": true})).await;
        story.condition("Paused", "PausedByUser").await;
        story.delete_pod("main-1").await;
        let file = story.volume("main-1").await.join("data/member/snap/db");
        let mut bytes = std::fs::read(&file).unwrap();
        let places: Vec<usize> =
            (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"the right value")).collect();
        assert!(!places.is_empty());
        for at in places {
            bytes[at] = b'T';
        }
        std::fs::write(&file, bytes).unwrap();
        story.patch(json!({"paused": false})).await;

        let is_new = async || (story.healthy().await.members[1].member_id != before).then_some(());
        eventually("main-1 is replaced", is_new).await;
        let found = story.etcd("main-1").await.get("marked", None).await.unwrap();
        assert_eq!(found.kvs()[0].value(), b"the right value");
    })
    .await;
}

#[tokio::test]
async fn a_member_without_room_for_a_copy_starts_and_is_not_defragmented() {
    story("no-room", async |story| {
        story.create(json!({"replicas": 1, "quotaBackend": "500Mi", "storage": {"size": "1Gi"}})).await;
        story.healthy().await;
        fill(story, 300, 60).await;
        story.delete_pod("main-0").await;
        story.pod_ready("main-0").await;
        request_defragmentation(story);
        let is_told = async || {
            story
                .condition("AllMembersHealthy", "Healthy")
                .await
                .contains("lack the space for the copy")
                .then_some(())
        };
        eventually("the status names the lack of room", is_told).await;
        assert_eq!(story.count("main-0", "used-").await, 300);
    })
    .await;
}

#[tokio::test]
async fn a_voter_that_is_only_busy_keeps_its_pod() {
    story("busy", async |story| {
        // A stopped process stands for a busy one here, but the leader does not hear it.
        story.create(json!({"repair": {"disconnectAfter": "Never"}})).await;
        let status = story.healthy().await;
        let follower = &status.members.iter().find(|member| member.role == "follower").unwrap().name;
        let uid = story.pod(follower).await.unwrap().uid().unwrap();
        story.patch(json!({"placement": {"tolerations": [{"key": "new", "operator": "Exists"}]}})).await;
        // Only a process that is older than a minute was taken for one that cannot start.
        tokio::time::sleep(Duration::from_mins(1)).await;
        signal_in_pod(&uid, "/usr/local/bin/etcd", "-STOP");
        tokio::time::sleep(Duration::from_secs(40)).await;
        let pod = story.pod(follower).await.unwrap();
        assert_eq!((pod.uid().as_ref(), &pod.metadata.deletion_timestamp), (Some(&uid), &None));
        signal_in_pod(&uid, "/usr/local/bin/etcd", "-CONT");
        story.healthy().await;
    })
    .await;
}
