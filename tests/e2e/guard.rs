//! What the guard refuses, on real volumes: a member that cannot prove that its data are its own and complete never
//! votes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use quorate::api::EtcdCluster;
use serde_json::json;

use crate::faults::harm::{empty, exchange};
use crate::support::{Story, case, copy, eventually, identities, kill_in_pod, shift, signal_in_pod, story};

/// Kills the container's processes, so that the kubelet restarts the container in the same Pod.
async fn restart_container(story: &Story, member: &str) {
    let pod = story.pod(member).await.unwrap();
    assert!(kill_in_pod(&pod.uid().unwrap(), "") > 0, "no process of {member} was found");
}

async fn pause(story: &Story, paused: bool) {
    let patch = Patch::Merge(json!({"spec": {"paused": paused}}));
    story.api::<EtcdCluster>().patch("main", &PatchParams::default(), &patch).await.unwrap();
    let observed = async || {
        let cluster = story.cluster().await;
        let status = cluster.status.unwrap_or_default();
        let now = status.conditions.iter().any(|condition| condition.type_ == "Paused");
        (status.observed_generation == cluster.metadata.generation && now == paused).then_some(())
    };
    eventually("the pause is observed", observed).await;
}

/// Copies the member's current data while no process has them open.
async fn copy_of_data(story: &Story, member: &str, to: &Path) {
    pause(story, true).await;
    story.delete_pod(member).await;
    copy(&story.volume(member).await.join("data/member"), to);
    pause(story, false).await;
    story.healthy().await;
}

fn replace(data: &Path, with: &Path) {
    fs::remove_dir_all(data).unwrap();
    copy(with, data);
}

#[tokio::test]
async fn a_member_with_a_wiped_volume_is_refused_and_never_votes() {
    story("wiped", async |story| {
        story.create(json!({"repair": {"mode": "Manual"}})).await;
        let before = identities(&story.healthy().await);
        story.write("key-", 50).await;
        let volume = story.volume("main-1").await;
        empty(&volume);
        restart_container(story, "main-1").await;
        let said = story.condition("Stalled", "DataLost").await;
        assert!(said.contains("main-1"), "{said}");
        story.member_health("main-1", "DataLost").await;
        // A new Pod on the same empty volume must be refused as well.
        story.delete_pod("main-1").await;
        let refused_again = async || {
            let pod = story.pod("main-1").await?;
            let container = pod.status?.container_statuses?.first()?.clone();
            let message = container.state?.terminated.or(container.last_state?.terminated)?.message?;
            message.contains("DataLost").then_some(())
        };
        eventually("the new Pod's guard refuses too", refused_again).await;
        assert!(!volume.join("data/member").exists(), "etcd was started on a wiped volume");
        assert_eq!(story.count("main-0", "key-").await, 50);
        story.write("after-", 20).await;
        let two = async || Some(story.status().await).filter(|status| status.ready.as_deref() == Some("2/3"));
        let status = eventually("the other two are healthy", two).await;
        assert_eq!(identities(&status), before);
    })
    .await;
}

#[tokio::test]
async fn a_second_process_on_a_volume_is_refused() {
    story("second", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        let volume = story.volume("main-0").await;
        let lock = fs::File::open(&volume).unwrap();
        assert!(lock.try_lock().is_err(), "the volume of a running member can be locked by another process");
        // The other direction: etcd is not started while another process holds the volume.
        pause(story, true).await;
        story.delete_pod("main-0").await;
        lock.lock().unwrap();
        pause(story, false).await;
        story.member_health("main-0", "VolumeInUse").await;
        lock.unlock().unwrap();
        story.healthy().await;
    })
    .await;
}

/// Swaps this directory of two members' volumes, and swaps it back.
async fn swapped(story: &Story, part: &str) {
    let before = identities(&story.healthy().await);
    let (first, second) = (story.volume("main-0").await.join(part), story.volume("main-1").await.join(part));
    pause(story, true).await;
    story.delete_pod("main-0").await;
    story.delete_pod("main-1").await;
    exchange(&first, &second);
    pause(story, false).await;
    story.member_health("main-0", "ForeignVolume").await;
    story.member_health("main-1", "ForeignVolume").await;
    story.condition("Ready", "QuorumLost").await;
    // With the right volumes again, the same members go on.
    pause(story, true).await;
    story.delete_pod("main-0").await;
    story.delete_pod("main-1").await;
    exchange(&first, &second);
    pause(story, false).await;
    assert_eq!(identities(&story.healthy().await), before);
    assert_eq!(story.count("main-0", "key-").await, 20);
}

#[tokio::test]
async fn swapped_volumes_and_swapped_data_of_two_members_are_refused() {
    story("swapped", async |story| {
        story.create(json!({"repair": {"mode": "Manual"}})).await;
        story.healthy().await;
        story.write("key-", 20).await;
        case("swapped volumes", swapped(story, "")).await;
        case("swapped data", swapped(story, "data/member")).await;
    })
    .await;
}

#[tokio::test]
async fn an_older_copy_of_the_data_is_refused_in_the_same_pod_and_in_a_new_one() {
    story("rolled", async |story| {
        story.create(json!({"repair": {"mode": "Manual"}})).await;
        story.healthy().await;
        let keep = tempfile::tempdir().unwrap();
        let (old, new) = (keep.path().join("old"), keep.path().join("new"));
        copy_of_data(story, "main-2", &old).await;
        story.write("later-", 300).await;
        let data = story.volume("main-2").await.join("data/member");

        // In the same Pod the guard knows the end of the log from its own mark in the emptyDir.
        let marked = async || fs::read_dir(&data).is_ok().then_some(());
        eventually("the member has data", marked).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        // On a busy machine the operator's samples write entries, which the copy must not lack.
        signal_in_pod(&story.pod("main-2").await.unwrap().uid().unwrap(), "/usr/local/bin/etcd", "-STOP");
        shift(&data, &new);
        copy(&old, &data);
        restart_container(story, "main-2").await;
        story.condition("Stalled", "RolledBack").await;
        // In a new Pod it knows the end of the log from the operator.
        story.delete_pod("main-2").await;
        let refused = async || {
            let pod = story.pod("main-2").await?;
            let container = pod.status?.container_statuses?.first()?.clone();
            container
                .state?
                .terminated
                .or(container.last_state?.terminated)?
                .message?
                .contains("RolledBack")
                .then_some(())
        };
        eventually("the new Pod's guard refuses too", refused).await;
        // The newest data are restored.
        replace(&data, &new);
        story.healthy().await;
        assert_eq!(story.count("main-2", "later-").await, 300);
    })
    .await;
}

/// The case for which the guard exists: one member lags and one is rolled back. Without the guard the two could elect a
/// leader that lacks 200 acknowledged writes.
#[tokio::test]
async fn a_lagging_and_a_rolled_back_member_never_lose_acknowledged_writes() {
    story("amnesia", async |story| {
        story.create(json!({"repair": {"mode": "Manual"}})).await;
        story.healthy().await;
        let keep = tempfile::tempdir().unwrap();
        let old = keep.path().join("old");
        copy_of_data(story, "main-0", &old).await;
        // main-1 lags: it is down while the other two acknowledge 200 writes.
        pause(story, true).await;
        story.delete_pod("main-1").await;
        story.write("acknowledged-", 200).await;
        story.member_health("main-0", "Healthy").await;
        story.delete_pod("main-0").await;
        story.delete_pod("main-2").await;
        replace(&story.volume("main-0").await.join("data/member"), &old);
        // main-2, which has all writes, cannot start: another process holds its volume.
        let lock = fs::File::open(story.volume("main-2").await).unwrap();
        lock.lock().unwrap();
        pause(story, false).await;
        story.member_health("main-0", "RolledBack").await;
        story.member_health("main-2", "VolumeInUse").await;
        // It is not certain whether main-1 answers at all: an etcd that was started without a majority does not.
        story.condition("Ready", "QuorumLost").await;
        // main-1 alone must not lead, so it may not answer a linearizable read.
        let read = async {
            let mut etcd = story.etcd("main-1").await;
            etcd.get("acknowledged-0", None).await
        };
        let answer = tokio::time::timeout(Duration::from_secs(8), read).await;
        assert!(!matches!(answer, Ok(Ok(_))), "a member that lags served a linearizable read");
        lock.unlock().unwrap();
        let two = async || (story.status().await.ready.as_deref() == Some("2/3")).then_some(());
        eventually("main-1 and main-2 serve", two).await;
        assert_eq!(story.count("main-1", "acknowledged-").await, 200);
    })
    .await;
}
