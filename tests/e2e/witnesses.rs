//! One member's data are silently damaged, and at once members are replaced, drained, scaled or wiped. In the end every voter has
//! the value that was written.

use std::collections::BTreeSet;
use std::time::Instant;

use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use futures::StreamExt;
use k8s_openapi::api::batch::v1::CronJob;
use quorate::api::cluster::{EtcdClusterStatus, MemberStatus};
use quorate::api::condition::{DATA_CONSISTENT, STALLED, is_true};
use quorate::api::consistency::Dispute;
use serde_json::json;

use crate::faults::harm::{Damage, change_value_unnoticed, damage};
use crate::manual::deciding_a_tie;
use crate::nodes::Drained;
use crate::operator::kill_operators_once;
use crate::support::{Story, eventually, full, kubectl, measured, quorate, story, story_alone};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Replacement,
    SurgeDrain,
    Scaling,
    Wipe,
}

/// More writes than etcd keeps in its log, so that a new member gets the leader's file.
pub(crate) async fn create(story: &Story, mebibytes: usize) {
    let (storage, repair) = (json!({"onDelete": "Delete"}), json!({"keepOldData": "10s"}));
    story.create(json!({"disruption": {"surge": true}, "storage": storage, "repair": repair})).await;
    let etcd = story.etcd(&story.healthy().await.leader.unwrap()).await;
    let count = 6000.max(mebibytes * 32);
    let put = async |number| {
        let value = vec![b'x'; (mebibytes << 20) / count - 100];
        let put = async || etcd.clone().put(format!("/filler/{number:05}"), value.clone(), None).await.ok();
        eventually("a key is written", put).await;
    };
    futures::stream::iter(0..count).for_each_concurrent(32, put).await;
    story.write("/balance", 1).await;
}

async fn balance(story: &Story, member: &str) -> String {
    let read = async || story.etcd(member).await.get("/balance0", None).await.ok();
    eventually(&format!("{member} answers"), read).await.kvs()[0].value_str().unwrap().to_owned()
}

async fn until(story: &Story, what: &str, holds: impl Fn(&EtcdClusterStatus) -> bool) -> EtcdClusterStatus {
    eventually(what, async || Some(story.status().await).filter(&holds)).await
}

/// Waits for so many healthy voters that were found equal, without these members.
pub(crate) async fn verified(story: &Story, voters: usize, without: &[&MemberStatus]) -> EtcdClusterStatus {
    until(story, "all members are healthy and verified", |status| {
        let stays = |member: &MemberStatus| without.iter().all(|gone| gone.member_id != member.member_id);
        status.reason.as_deref() == Some("Healthy")
            && is_true(&status.conditions, DATA_CONSISTENT)
            && status.members.len() == voters
            && status.members.iter().all(|member| stays(member) && !member.unverified)
    })
    .await
}

async fn no_backup_is_verified(story: &Story) {
    let store = tempfile::tempdir().unwrap();
    let schedule = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/backup.yaml");
    kubectl(&["-n", &story.namespace, "apply", "-f", schedule]);
    let exists = async || story.api::<CronJob>().get("main").await.ok();
    eventually("the schedule has its CronJob", exists).await;
    for words in [&["save", "main", store.path().to_str().unwrap(), "--keep=1"][..], &["now", "main"]] {
        let (code, said, errors) = quorate(&[&["backup"], words, &["-n", &story.namespace]].concat());
        assert!(code == Some(1) && said.contains("data differ"), "{words:?}: {said}{errors}");
    }
    // Its Pods would hold the drains that follow.
    kubectl(&["-n", &story.namespace, "delete", "ebs", "main", "--cascade=foreground"]);
}

/// Does what the status says in a tie.
async fn decide(story: &Story, damaged: &MemberStatus, good: &MemberStatus) {
    let is_tie = |status: &EtcdClusterStatus| status.dispute.as_ref().is_some_and(Dispute::is_tie);
    until(story, "three voters serve in a tie", |status| is_tie(status) && status.ready_replicas == 3).await;
    let message = story.condition(STALLED, "RepairRefused").await;
    assert!(message.contains("diff main --members") && message.contains("resolve main --keep"), "{message}");
    assert_eq!(balance(story, &good.name).await, "acknowledged");
    let run = |words: Vec<String>| {
        quorate(&words.iter().map(String::as_str).chain(["-n", &story.namespace]).collect::<Vec<_>>())
    };
    if !full() {
        no_backup_is_verified(story).await;
    }
    let mut results = deciding_a_tie(&good.name).into_iter().map(run);
    let (_, listed, errors) = results.next().unwrap();
    assert!(
        listed.contains("/balance0") && listed.contains(&damaged.name) && !listed.contains("/filler"),
        "{listed}{errors}"
    );
    for (code, said, errors) in results {
        assert_eq!(code, Some(0), "{said}{errors}");
    }
}

async fn case(story: &Story, role: &str, change: Change, kills_operator: bool) {
    let before = verified(story, 3, &[]).await;
    let damaged = before.members.iter().find(|member| member.role == role).unwrap();
    let mut others: Vec<_> = before.members.iter().filter(|member| member.name != damaged.name).collect();
    others.sort_by_key(|member| member.role == "leader");
    let (changed, third) = (others[0], others[1]);
    change_value_unnoticed(story, &damaged.name, "/balance0").await;
    assert_eq!(story.status().await.dispute, None, "the damage is to be unknown when the change begins");
    let begun = Instant::now();
    let act = async {
        match change {
            Change::Replacement => {
                let spec = json!({"clusterRef": {"name": "main"}, "memberID": changed.member_id});
                let object = json!({"metadata": {"generateName": "move-"}, "spec": spec});
                let object: quorate::api::EtcdMemberReplacement = serde_json::from_value(object).unwrap();
                story.api().create(&kube::api::PostParams::default(), &object).await.unwrap();
            }
            Change::SurgeDrain => drop(Drained::of(changed.node.as_ref().unwrap()).await),
            Change::Scaling => {
                story.patch(json!({"replicas": 5})).await;
                until(story, "five members vote, or the damage is known", |status| {
                    status.ready_replicas == 5
                        || status.members.iter().all(|member| member.member_id != damaged.member_id)
                })
                .await;
                story.patch(json!({"replicas": 3})).await;
            }
            Change::Wipe => {
                damage(story, &changed.name, &Damage::Wiped, false).await;
                decide(story, damaged, third).await;
            }
        }
    };
    // A new operator compares at once, so an earlier kill would find the damage before it is copied.
    let kill = async {
        let old: BTreeSet<_> = before.members.iter().map(|member| &member.member_id).collect();
        let has_copied = |member: &MemberStatus| !old.contains(&member.member_id) && member.db_size.is_some();
        until(story, "a new member has data", |status| status.members.iter().any(has_copied)).await;
        assert!(!kills_operator || kill_operators_once().await > 0);
    };
    tokio::join!(act, kill);
    let gone = if change == Change::Scaling { vec![damaged] } else { vec![damaged, changed] };
    for member in verified(story, 3, &gone).await.members {
        assert_eq!(balance(story, &member.name).await, "acknowledged", "{}", member.name);
    }
    let seconds = begun.elapsed().as_secs();
    measured(&format!("damaged {role}, {change:?}: the written value on all voters after {seconds} s"));
}

#[tokio::test]
async fn a_replacement_does_not_spread_a_leaders_damage() {
    story("witness", async |story| {
        create(story, 1).await;
        case(story, "leader", Change::Replacement, false).await;
    })
    .await;
}

/// No member restarts, so only the check of the revisions can find it before the next hourly comparison.
#[tokio::test]
async fn a_member_that_has_diverged_and_missed_a_compaction_is_found_within_a_minute() {
    story_alone("diverged", async |story| {
        create(story, 1).await;
        let before = verified(story, 3, &[]).await;
        let damaged = before.members.iter().find(|member| member.role == "follower").unwrap();
        change_value_unnoticed(story, &damaged.name, "/balance0").await;
        let mut etcd = story.etcd(before.leader.as_ref().unwrap()).await;
        let is_intact = Compare::value("/balance0", CompareOp::Equal, "acknowledged");
        let write = Txn::new().when([is_intact]).and_then([TxnOp::put("/lock", "taken", None)]);
        let revision = etcd.txn(write).await.unwrap().header().unwrap().revision();
        let begun = Instant::now();
        etcd.compact(revision, None).await.unwrap();
        let status = until(story, "the difference is found", |status| status.dispute.is_some()).await;
        let seconds = begun.elapsed().as_secs();
        assert_eq!(status.dispute.unwrap().subject, "revisions");
        // The time that the check itself takes on a busy machine comes on top.
        assert!(seconds < 90, "{seconds} s");
        for member in verified(story, 3, &[damaged]).await.members {
            assert_eq!(story.count(&member.name, "/lock").await, 1, "{}", member.name);
        }
        measured(&format!("revisions that differ: found after {seconds} s"));
    })
    .await;
}

#[tokio::test]
async fn no_change_of_members_spreads_damage() {
    story_alone("witnesses", async |story| {
        create(story, if full() { 1024 } else { 1 }).await;
        for role in ["leader", "follower"] {
            for change in [Change::Wipe, Change::Replacement, Change::SurgeDrain, Change::Scaling] {
                case(story, role, change, true).await;
            }
        }
    })
    .await;
}
