//! Edits of the spec reach running members: they restart one at a time, while clients write.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::ListParams;
use quorate_plan::names;
use serde_json::{Value, json};

use crate::nodes::Drained;
use crate::operator::kill_operators;
use crate::support::{Story, eventually, full, identities, measured, quorate, story, story_alone};

/// UIDs of the members' Pods.
async fn pods(story: &Story) -> BTreeMap<String, String> {
    let selected = ListParams::default().labels(names::MEMBER);
    let pods = story.api::<Pod>().list(&selected).await.unwrap();
    pods.into_iter().map(|pod| (pod.name_any(), pod.uid().unwrap())).collect()
}

/// etcd's IDs of the members.
async fn members(story: &Story) -> BTreeMap<String, Option<String>> {
    let status = story.status().await;
    status.members.into_iter().map(|member| (member.name, member.member_id)).collect()
}

/// Edits the spec under load. Every member is restarted, none is replaced, and no acknowledged write is lost.
pub(crate) async fn rolls_out(story: &Story, edit: Value) {
    let (before, had) = (pods(story).await, members(story).await);
    let begun = Instant::now();
    let (taken, verdict) = story
        .under_load(async {
            story.patch(edit.clone()).await;
            story.healthy().await;
            begun.elapsed()
        })
        .await;
    let after = pods(story).await;
    assert!(
        before.iter().all(|(name, uid)| after.get(name).is_some_and(|now| now != uid)),
        "not every member has restarted for {edit}: {before:?} {after:?}"
    );
    assert_eq!(members(story).await, had);
    measured(&format!(
        "{edit}: {:.1} s for {} members; {}",
        taken.as_secs_f64(),
        after.len(),
        verdict.summary()
    ));
}

#[tokio::test]
async fn an_edit_reaches_every_member_under_load() {
    story("edit", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        let labels = json!({"metadata": {"labels": {"team": "storage"}}});
        rolls_out(story, json!({"quotaBackend": "1Gi", "podTemplate": labels})).await;
        assert_eq!(story.pod("main-0").await.unwrap().labels()["team"], "storage");
    })
    .await;
}

/// In the long form a node is drained meanwhile, and the operators are killed every two seconds.
#[tokio::test]
async fn members_go_through_all_versions_under_load() {
    if !full() {
        let plain = async |story: &Story| {
            story.create(json!({"version": "3.5"})).await;
            through_all_versions(story).await;
        };
        return story("rollout", plain).await;
    }
    story_alone("rollout", async |story| {
        let (stop, two) = (AtomicBool::new(false), Duration::from_secs(2));
        let edits = async {
            through_all_versions(story).await;
            stop.store(true, Ordering::Relaxed);
        };
        let drain = async {
            story.condition("UpToDate", "RollingOut").await;
            let node = async || story.pod("main-1").await?.spec?.node_name;
            drop(Drained::of(&eventually("main-1 has a node", node).await).await);
        };
        story.create(json!({"version": "3.5"})).await;
        let ((), (), killed) = tokio::join!(edits, drain, kill_operators(two..=two, &stop));
        measured(&format!("a node drained, and operators killed {killed} times"));
    })
    .await;
}

async fn through_all_versions(story: &Story) {
    story.healthy().await;
    let labels = json!({"metadata": {"labels": {"team": "storage"}}});
    rolls_out(story, json!({"version": "3.6", "quotaBackend": "1Gi", "podTemplate": labels})).await;
    let status = story.status().await;
    assert_eq!(status.version.and_then(|version| version.running).as_deref(), Some("3.6.18"));
    // The log still has entries of 3.5, with which 3.7 would panic.
    rolls_out(story, json!({"version": "3.7", "image": {"pullPolicy": "Never"}})).await;
    // And back, for which etcd must first store the data in the older format.
    for version in ["3.6", "3.5"] {
        rolls_out(story, json!({"version": version})).await;
        let status = story.status().await.version.unwrap();
        assert!(status.running.is_some_and(|running| running.starts_with(version)));
    }
    let pod = story.pod("main-0").await.unwrap();
    assert_eq!(pod.labels()["team"], "storage");
    assert_eq!(pod.spec.unwrap().containers[0].image_pull_policy.as_deref(), Some("Never"));
}

/// The cluster runs through an edit of its resources, and through one that its nodes cannot meet.
#[tokio::test]
async fn members_get_other_resources_while_they_run() {
    story("resources", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        let before = pods(story).await;
        let memory = async || {
            let pods = story.api::<Pod>().list(&ListParams::default().labels(names::MEMBER)).await.unwrap();
            let of = |pod: Pod| {
                let status = pod.status?.container_statuses?.into_iter().next()?;
                Some((status.resources?.requests?.get("memory")?.0.clone(), status.restart_count))
            };
            pods.into_iter().map(|pod| of(pod).unwrap()).collect::<Vec<_>>()
        };
        let resize = async {
            let begun = Instant::now();
            story.patch(json!({"resources": {"requests": {"memory": "300Mi"}}})).await;
            let resized = async || memory().await.iter().all(|(memory, _)| memory == "300Mi").then_some(());
            eventually("all members have the new resources", resized).await;
            story.healthy().await;
            begun.elapsed().as_secs_f64()
        };
        let (seconds, verdict) = story.under_load(resize).await;
        measured(&format!(
            "three members got other resources in {seconds:.1} s, without a restart; {}",
            verdict.summary()
        ));
        assert_eq!(memory().await, vec![("300Mi".to_owned(), 0); 3]);
        story.patch(json!({"resources": {"requests": {"cpu": "500"}}})).await;
        // On Kubernetes 1.36 the apiserver refuses this resize; on 1.33 it accepts it, and the kubelet refuses.
        let remedy = async || {
            let conditions = story.status().await.conditions;
            let why = conditions.into_iter().find(|condition| condition.type_ == "UpToDate")?.message;
            (why.contains("cpu") && why.to_lowercase().contains("request less")).then_some(())
        };
        eventually("UpToDate names the resource that the node lacks, and the remedy", remedy).await;
        story.patch(json!({"resources": {"requests": {"cpu": "100m"}}})).await;
        story.healthy().await;
        assert_eq!(pods(story).await, before);
    })
    .await;
}

/// Compaction makes room in the files, restarts give it back, and the alarm is disarmed once every file has a tenth of the
/// quota left. A member that was below that is not restarted for the alarm.
#[tokio::test]
async fn a_database_that_is_full_of_old_revisions_takes_writes_again_by_itself() {
    story("space", async |story| {
        story.create(json!({"quotaBackend": "16Mi", "compaction": {"retention": "10s"}})).await;
        story.healthy().await;
        let recovery = async {
            story.fill().await;
            let begun = Instant::now();
            story.condition("Ready", "NoSpaceAlarm").await;
            (story.healthy().await.members, begun.elapsed().as_secs_f64())
        };
        let (members, seconds) = if full() {
            let (recovered, verdict) = story.under_load(recovery).await;
            measured(&verdict.summary());
            recovered
        } else {
            recovery.await
        };
        let mut sizes: Vec<i64> = members.into_iter().filter_map(|member| member.db_size).collect();
        sizes.sort_unstable();
        story.write("after", 1).await;
        assert!(sizes.len() == 3 && sizes[0] < 8 << 20 && sizes[2] < (16 << 20) / 10 * 9, "{sizes:?}");
        measured(&format!("a full database of 16 MiB: writes again after {seconds:.1} s"));
        // Data that stay need a larger quota.
        story.patch(json!({"maintenance": {"growQuotaTo": "64Mi"}})).await;
        for number in 0..20 {
            let taken = async || {
                let mut etcd = story.etcd("main-0").await;
                etcd.put(format!("live-{number}"), vec![0; 1 << 20], None).await.ok()
            };
            eventually("the database takes another megabyte", taken).await;
        }
        let db = story.healthy().await.db.unwrap_or_default();
        assert!(db.ends_with("/24Mi") || db.ends_with("/36Mi"), "{db}");
    })
    .await;
}

#[tokio::test]
async fn a_cluster_sleeps_without_pods_and_wakes_with_its_data() {
    story("asleep", async |story| {
        story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        story.write("key-", 50).await;
        let begun = Instant::now();
        story.patch(json!({"state": "Hibernated"})).await;
        let stopped = async || pods(story).await.is_empty().then_some(());
        eventually("no member runs", stopped).await;
        let slept = begun.elapsed().as_secs_f64();
        let message = story.condition("Paused", "Hibernated").await;
        assert!(message.contains("set spec.state to Running"), "{message}");
        let resting = async || {
            let conditions = story.status().await.conditions;
            (!conditions.iter().any(|condition| condition.type_ == "Reconciling")).then_some(())
        };
        eventually("the operator is at rest", resting).await;
        let (code, said, wrong) = quorate(&["status", "main", "-n", &story.namespace]);
        println!("{code:?} {said}{wrong}");
        let begun = Instant::now();
        story.patch(json!({"state": "Running"})).await;
        assert_eq!(identities(&story.healthy().await), before);
        assert_eq!(story.count("main-0", "key-").await, 50);
        measured(&format!(
            "a cluster fell asleep in {slept:.1} s and woke in {:.1} s",
            begun.elapsed().as_secs_f64()
        ));
    })
    .await;
}

#[tokio::test]
async fn a_user_restarts_a_member_with_one_command() {
    story("restart", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        let before = pods(story).await;
        let restart = |rest: &[&str]| {
            let (code, said, wrong) = quorate(&[&["restart", "main", "-n", &story.namespace], rest].concat());
            println!("{said}{wrong}");
            (code, said + &wrong)
        };
        let (code, said) = restart(&["main-1", "--wait"]);
        assert_eq!(code, Some(0), "{said}");
        let after = pods(story).await;
        let changed: Vec<&String> =
            after.keys().filter(|name| after.get(*name) != before.get(*name)).collect();
        assert_eq!(changed, ["main-1"]);
        let (code, said) = restart(&["main-7"]);
        assert_eq!(code, Some(2));
        assert!(said.contains("main-7 is not a running member of main: main-0, main-1, main-2"), "{said}");
    })
    .await;
}

/// An edit with which etcd does not start is found in the canary Pod, and every member keeps running.
#[tokio::test]
async fn an_edit_that_etcd_refuses_stops_no_member() {
    story("trial", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        let before = pods(story).await;
        let good = json!({"extraArgs": null, "image": null});
        for (bad, words) in [
            (json!({"extraArgs": {"no-such-flag": "1"}}), "no-such-flag"),
            (json!({"extraArgs": {"heartbeat-interval": "5000"}}), "election"),
        ] {
            story.patch(good.clone()).await;
            story.healthy().await;
            let begun = Instant::now();
            story.patch(bad).await;
            let why = story.condition("Stalled", "RollOutStopped").await;
            println!("after {:.1} s: {why}", begun.elapsed().as_secs_f64());
            assert!(why.contains(words), "{why}");
            assert_eq!(pods(story).await, before);
        }
        // A registry may be away for some minutes, so an image that cannot be pulled is a wait at first.
        story.patch(json!({"extraArgs": null, "image": {"repository": "registry.example/etcd"}})).await;
        let waits = async || story.status().await.summary.filter(|said| said.contains("waits for its image"));
        let why = eventually("the status says that the trial Pod waits for its image", waits).await;
        assert!(why.contains("registry.example/etcd"), "{why}");
        assert_eq!(pods(story).await, before);
        story.patch(good).await;
        story.healthy().await;
        assert_eq!(pods(story).await, before);
        assert!(story.pod("main-trial").await.is_none());
    })
    .await;
}
