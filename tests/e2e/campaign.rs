//! The damage of `tests/etcd/campaign.rs` on Kubernetes, where the operator carries out the repairs; and the limits of those repairs.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Mutex;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate::api::EtcdMemberReplacement;
use quorate::api::condition::DATA_CONSISTENT;
use quorate::api::replacement::Evidence;
use quorate_backup::inspect::OnDisk;
use quorate_etcd::bolt::Database;
use quorate_plan::names::COMPARE;
use quorate_support::size::MINORS;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::damage::{Damage, fill, served, wrong_subject};
use crate::faults::harm::{change_value_unnoticed, freeze, kill, restarts, thaw};
use crate::support::{
    Story, case, dial, eventually, full, identities, kill_in_pod, kubectl, measured, quorate, story,
};
use crate::witnesses::verified;

const MEMBERS: [&str; 3] = ["main-0", "main-1", "main-2"];

async fn as_root(story: &Story, member: &str) -> etcd_client::Client {
    dial(&story.addresses().await[member], Some(&story.identity_in("main-operator").await)).await
}

/// Requests a comparison, and waits until one that began later has found three healthy members equal.
async fn are_found_equal(story: &Story, request: &str) {
    kubectl(&["-n", &story.namespace, "annotate", "--overwrite", "ec/main", &format!("{COMPARE}={request}")]);
    let is_answered = async || {
        story.condition(DATA_CONSISTENT, "Healthy").await.contains(&format!("\"{request}\"")).then_some(())
    };
    eventually("the members are found equal", is_answered).await;
    verified(story, 3, &[]).await;
}

/// Damages a member, and returns the cause of its repair, if it gets one.
async fn heal(story: &Story, member: &str, damage: Damage) -> String {
    let before = verified(story, 3, &[]).await;
    let other = before.members.iter().find(|other| other.name != member).unwrap();
    let mut witness = as_root(story, &other.name).await;
    let expected = served(&mut witness).await.unwrap();
    let volume = story.volume(member).await;
    let pod = restarts(story, member).await.unwrap();
    sleep(Duration::from_millis(300)).await;
    freeze(story, member).await;
    damage.apply(&volume);
    if damage.is_running {
        thaw(story, member).await;
        drop(timeout(Duration::from_secs(30), are_found_equal(story, &format!("{member} runs"))).await);
    }
    // Damage that a running etcd does not notice may still keep it from starting.
    if kill_in_pod(pod.0.as_deref().unwrap(), "/usr/local/bin/etcd") > 0 {
        let has_ended = async || (restarts(story, member).await.as_ref() != Some(&pod)).then_some(());
        eventually("the member has restarted", has_ended).await;
    }
    are_found_equal(story, &format!("{member} has restarted")).await;
    let after = story.status().await;
    for voter in &after.members {
        let mut etcd = as_root(story, &voter.name).await;
        let mut found = eventually("a voter is read", async || served(&mut etcd).await.ok()).await;
        found.insert("members", expected["members"].clone());
        assert_eq!(wrong_subject(&expected, &found), None, "{} serves other data", voter.name);
    }
    let stayed =
        before.members.iter().filter(|old| after.members.iter().any(|new| new.member_id == old.member_id));
    assert_eq!(stayed.filter(|stays| stays.name != member).count(), 2, "an undamaged member was replaced");
    // Otherwise the next member that crashes would be taken for a sign of a common cause.
    kubectl(&["-n", &story.namespace, "delete", "emr", "--all"]);
    let repair = after.repairs.map(|repairs| repairs.last).filter(|last| last.member == member);
    repair.map_or_else(|| "none".to_owned(), |repair| repair.cause)
}

/// Each of a cluster's first members is damaged once.
#[tokio::test]
async fn every_damage_is_repaired_or_harmless() {
    let causes = Mutex::new(BTreeMap::<String, u32>::new());
    let run_cluster = async |number: usize| {
        story("campaign", async |story| {
            let version = MINORS[number % MINORS.len()];
            let flags = json!({"snapshot-count": "50"});
            let repair = json!({"unhealthyAfter": "30s"});
            story.create(json!({"version": version, "auth": {"enabled": true}, "extraArgs": flags, "repair": repair})).await;
            story.healthy().await;
            fill(&mut as_root(story, "main-0").await).await;
            for (seed, member) in ((number * MEMBERS.len()) as u64..).zip(MEMBERS) {
                let damage = Damage::of(seed);
                let count = async {
                    let cause = heal(story, member, damage).await;
                    println!("etcd {version}, {damage}: {cause}");
                    *causes.lock().unwrap().entry(cause).or_default() += 1;
                };
                case(&format!("etcd {version}, {damage}"), count).await;
            }
        })
        .await;
    };
    futures::stream::iter(0..if full() { 10 } else { 2 }).for_each_concurrent(3, run_cluster).await;
    measured(&format!("the repairs after seeded damage, by cause: {:?}", causes.lock().unwrap()));
}

async fn evidence(story: &Story, repair: &str) -> Evidence {
    let replacement = story.api::<EtcdMemberReplacement>().get(repair).await.unwrap();
    replacement.status.unwrap().evidence.unwrap()
}

/// The keys and values in the old database of a member.
fn old_data(story: &Story, member: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("old.db");
    let (code, _, errors) =
        quorate(&["old-data", "main", member, path.to_str().unwrap(), "-n", &story.namespace]);
    assert_eq!(code, Some(0), "{errors}");
    let database =
        Database::open(OnDisk(File::open(&path).unwrap()), path.metadata().unwrap().len()).unwrap();
    let mut records = String::new();
    let mut add = |_: &[u8], record: &[u8]| {
        records.push_str(&String::from_utf8_lossy(record));
        Ok(())
    };
    database.for_each(b"key", &mut add).unwrap();
    records
}

#[tokio::test]
async fn a_repair_leaves_its_evidence_and_the_old_data_and_a_second_one_gets_a_new_volume() {
    story("evidence", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        story.write("/secret/name-", 3).await;
        let (code, _, errors) =
            quorate(&["old-data", "main", "main-1", "/tmp/no-old-data.db", "-n", &story.namespace]);
        assert!(code == Some(2) && errors.contains("has no old data"), "{errors}");
        for repair in ["main-1-r1", "main-1-r2"] {
            are_found_equal(story, &format!("before {repair}")).await;
            change_value_unnoticed(story, "main-1", "/secret/name-0").await;
            are_found_equal(story, repair).await;
            let evidence = evidence(story, repair).await;
            let text = format!("{evidence:#?}");
            assert!(
                evidence.keys.iter().all(|key| key.key_start == "/secret" && key.revision.is_some()),
                "{text}"
            );
            assert!(
                !evidence.keys.is_empty() && !evidence.log.is_empty() && evidence.last_equal_at.is_some(),
                "{text}"
            );
            assert!(!text.contains("name-") && !text.contains("acknowledge"), "{text}");
            assert!(old_data(story, "main-1").contains("acknowledgeD"));
        }
        let names: Vec<String> = story.status().await.members.into_iter().map(|member| member.name).collect();
        assert_eq!(names, ["main-0", "main-2", "main-3"]);
    })
    .await;
}

#[tokio::test]
async fn a_member_with_an_unreadable_cluster_version_is_replaced() {
    story("crashes", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        story.write("key-", 10).await;
        let database = story.volume("main-1").await.join("data/member/snap/db");
        sleep(Duration::from_millis(300)).await;
        freeze(story, "main-1").await;
        let mut bytes = std::fs::read(&database).unwrap();
        let record = b"clusterVersion3.";
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(record) {
                bytes[at + record.len() - 1] ^= 1;
            }
        }
        std::fs::write(&database, bytes).unwrap();
        kill(story, "main-1").await;
        let repair = eventually("a repair has begun", async || story.status().await.repairs).await.last;
        assert_eq!((repair.member.as_str(), repair.cause.as_str()), ("main-1", "MemberCrashed"));
        verified(story, 3, &[]).await;
        assert_eq!(story.count("main-3", "key-").await, 10);
        assert!(old_data(story, "main-1").contains("key-0"));
        measured(&format!(
            "{}; the log ends with {:?}",
            repair.message,
            evidence(story, "main-1-r1").await.log.last()
        ));
    })
    .await;
}

/// The edit reaches the members without the test in the canary Pod: first one, and then all.
#[tokio::test]
async fn an_edit_that_crashes_every_etcd_costs_no_volume() {
    story("fatal-edit", async |story| {
        story.create(json!({"repair": {"unhealthyAfter": "10s"}})).await;
        let before = identities(&story.healthy().await);
        story.write("key-", 10).await;
        let volumes = async || {
            let claims = story.api::<PersistentVolumeClaim>().list(&ListParams::default()).await.unwrap();
            claims.into_iter().map(|claim| claim.uid()).collect::<Vec<_>>()
        };
        let volumes_before = volumes().await;
        for members in [&MEMBERS[..1], &MEMBERS] {
            story.patch(json!({"paused": true, "extraArgs": {"cipher-suites": "NO_SUCH_SUITE"}})).await;
            for member in members {
                story.delete_pod(member).await;
            }
            story.patch(json!({"paused": false})).await;
            let keeps_crashing = async || (restarts(story, members[0]).await?.1 >= 12).then_some(());
            eventually("the member has crashed for longer than unhealthyAfter", keeps_crashing).await;
            measured(&format!("{} of 3 crash: {}", members.len(), story.status().await.summary.unwrap()));
            story.patch(json!({"extraArgs": null})).await;
            let after = story.healthy().await;
            assert_eq!((identities(&after), after.repairs), (before.clone(), None));
            assert_eq!(volumes().await, volumes_before);
        }
        assert_eq!(story.count("main-0", "key-").await, 10);
    })
    .await;
}

#[tokio::test]
async fn a_peer_url_that_was_changed_by_hand_is_set_back() {
    story("peer-url", async |story| {
        story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        let mut etcd = story.etcd("main-0").await;
        let member = etcd.member_list().await.unwrap().members()[0].clone();
        let elsewhere = format!("https://elsewhere.{}.svc:2380", story.namespace);
        etcd.member_update(member.id(), [elsewhere]).await.unwrap();
        let is_back = async || {
            (etcd.member_list().await.ok()?.members()[0].peer_urls() == member.peer_urls()).then_some(())
        };
        eventually("the peer URL is set back", is_back).await;
        assert_eq!(identities(&story.healthy().await), before);
    })
    .await;
}
