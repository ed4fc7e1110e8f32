//! What finds damage before the interval is over: the hashes of compactions, and a user's request.

use std::time::Duration;

use etcd_client::{Client as Etcd, CompactionOptions};
use kube::ResourceExt as _;
use quorate::api::cluster::MemberStatus;
use quorate::api::condition::ALL_MEMBERS_HEALTHY;
use quorate_etcd::metrics::{COMPACTED, SENT};
use quorate_plan::names::COMPARE;
use serde_json::json;
use tokio::time::sleep;

use crate::faults::harm::{change_value_unnoticed, signal_etcd};
use crate::handover::old::{shell, try_shell};
use crate::manual::comparing_now;
use crate::support::{Story, eventually, measured, quorate, story};
use crate::witnesses::{create, verified};

/// Returns a client of the leader, and a follower.
async fn leader_and_follower(story: &Story) -> (Etcd, MemberStatus) {
    let status = verified(story, 3, &[]).await;
    let follower = status.members.into_iter().find(|member| member.role == "follower").unwrap();
    (story.etcd(&status.leader.unwrap()).await, follower)
}

/// Compacts as a kube-apiserver does: up to its last write of this key.
async fn compact(etcd: &mut Etcd) {
    let revision = etcd.get("compact_rev_key", None).await.unwrap().kvs()[0].mod_revision();
    etcd.put("compact_rev_key", revision.to_string(), None).await.unwrap();
    etcd.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    sleep(Duration::from_secs(3)).await;
}

#[tokio::test]
async fn compactions_replace_the_reading_of_keys_and_find_a_changed_value() {
    story("compactions", async |story| {
        create(story, 40).await;
        let (mut etcd, follower) = leader_and_follower(story).await;
        etcd.put("compact_rev_key", "0", None).await.unwrap();
        let mut compact_times = async |count| {
            for _ in 0..count {
                compact(&mut etcd).await;
            }
        };
        story.patch(json!({"repair": {"compareInterval": "1m"}})).await;
        compact_times(10).await;
        let before = story.metrics(&follower.name).await;
        compact_times(25).await;
        let cost = story.metrics(&follower.name).await.since(&before);
        let sent = cost.whole(SENT).unwrap();
        measured(&format!("a member with 40 MiB has sent {sent} bytes in more than one interval"));
        assert!(sent < 400_000, "{sent}");
        assert_eq!(cost.whole("etcd_mvcc_hash_rev_duration_seconds_count"), Some(0));
        assert!(cost.sum("grpc_server_started_total", "grpc_method=\"LeaseLeases\"") > 0.0);

        story.patch(json!({"repair": {"compareInterval": "24h"}})).await;
        change_value_unnoticed(story, &follower.name, "/balance0").await;
        compact_times(2).await;
        verified(story, 3, &[&follower]).await;
    })
    .await;
}

#[tokio::test]
async fn a_compaction_on_demand_replaces_the_reading_of_keys_and_finds_a_changed_value() {
    story("on-demand", async |story| {
        create(story, 40).await;
        let (mut etcd, follower) = leader_and_follower(story).await;
        etcd.put("compact_rev_key", "0", None).await.unwrap();
        story.write("/history", 40).await;
        compact(&mut etcd).await;
        let read = async |name| story.metrics(&follower.name).await.whole(name).unwrap();
        let compacted = read(COMPACTED).await;
        let before = story.metrics(&follower.name).await;
        story.patch(json!({"repair": {"compareInterval": "10s"}})).await;
        let has_compacted_twice = async || (read(COMPACTED).await >= compacted + 2).then_some(());
        eventually("the operator has compared twice", has_compacted_twice).await;
        let cost = story.metrics(&follower.name).await.since(&before);
        let sent = cost.whole(SENT).unwrap();
        assert!(sent < 400_000, "{sent}");
        assert_eq!(cost.whole("etcd_mvcc_hash_rev_duration_seconds_count"), Some(0));

        change_value_unnoticed(story, &follower.name, "/balance0").await;
        verified(story, 3, &[&follower]).await;

        story.patch(json!({"repair": {"compareInterval": "24h"}})).await;
        let status = verified(story, 3, &[]).await;
        let (leaving, staying) = status.members.split_first().unwrap();
        let sent_by = async |member: &MemberStatus| story.metrics(&member.name).await.whole(SENT).unwrap();
        let sent = async || futures::future::join_all(staying.iter().map(sent_by)).await.iter().sum::<u64>();
        let mut etcd = story.etcd(status.leader.as_ref().unwrap()).await;
        story.write("/history", 40).await;
        compact(&mut etcd).await;
        let before = sent().await;
        assert_eq!(quorate(&["replace", "main", &leaving.name, "-n", &story.namespace]).0, Some(0));
        let status = verified(story, 3, &[leaving]).await;
        let new =
            status.members.iter().find(|member| staying.iter().all(|old| old.name != member.name)).unwrap();
        let sent = sent().await - before + sent_by(new).await;
        assert!(sent < 2_000_000, "a replacement reads no member: {sent}");
    })
    .await;
}

#[tokio::test]
async fn diff_and_resolve_lead_to_a_comparison() {
    story("compare-now", async |story| {
        create(story, 1).await;
        let (_, follower) = leader_and_follower(story).await;
        let run = |words: &[&str]| quorate(&[words, &["-n", &story.namespace]].concat());
        let follow = async |advice: &str| shell(story, advice.lines().last().unwrap()).await;
        let is_answered = async || {
            let value = story.cluster().await.annotations()[COMPARE].clone();
            let is_quoted =
                async || story.status().await.compared_request.filter(|answered| *answered == value);
            eventually("the request is answered", is_quoted).await;
            // The value of a request is the time in seconds.
            sleep(Duration::from_secs(1)).await;
            value
        };
        shell(story, &comparing_now()).await;
        let first = is_answered().await;
        let (code, _, errors) = run(&["resolve", "main", "--keep=main-0"]);
        assert!(code != Some(0) && errors.contains("Manual first"), "{errors}");
        assert_eq!(is_answered().await, first, "resolve changes nothing by itself");
        follow(&errors).await;
        assert_ne!(is_answered().await, first);

        change_value_unnoticed(story, &follower.name, "/balance0").await;
        let (code, listed, errors) = run(&["diff", "main", "--members"]);
        assert!(code == Some(1) && listed.contains("has not found this yet"), "{listed}{errors}");
        let (are_equal, printed) = try_shell(story, listed.lines().last().unwrap()).await;
        assert!(!are_equal && printed.contains("have differed"), "{printed}");
        verified(story, 3, &[&follower]).await;
    })
    .await;
}

#[tokio::test]
async fn a_follower_that_keeps_copying_is_reported_and_the_advice_ends_it() {
    story("short-log", async |story| {
        let repair = json!({"disconnectAfter": "Never", "slowMembers": "Report"});
        story.create(json!({"resources": {"limits": {"memory": "256Mi"}}, "repair": repair})).await;
        let lag = async |follower: &str, etcd: &Etcd| {
            signal_etcd(story, follower, "-STOP").await;
            // The leader sends up to 512 messages without an answer.
            for _ in 0..1000 {
                etcd.kv_client().put("key", "", None).await.unwrap();
            }
            signal_etcd(story, follower, "-CONT").await;
            story.count(follower, "key").await;
        };
        let (etcd, follower) = leader_and_follower(story).await;
        for _ in 0..4 {
            lag(&follower.name, &etcd).await;
            // For 30 s after a copy the leader keeps its whole log.
            sleep(Duration::from_secs(31)).await;
        }
        let message = story.condition(ALL_MEMBERS_HEALTHY, "MemoryLow").await;
        assert!(message.contains(&format!("{} keeps copying", follower.name)), "{message}");
        measured(&message);

        story.patch(json!({"extraArgs": {"max-request-bytes": "65536"}})).await;
        story.healthy().await;
        let (etcd, follower) = leader_and_follower(story).await;
        let before = story.metrics(&follower.name).await.copies().unwrap();
        lag(&follower.name, &etcd).await;
        assert_eq!(story.metrics(&follower.name).await.copies(), Some(before));
    })
    .await;
}
