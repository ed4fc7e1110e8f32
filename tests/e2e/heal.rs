//! Members with damaged data are repaired under load; if the operator cannot know what is right, it refuses. Each test
//! is a cell of the fault matrix.

use std::time::Instant;

use quorate::api::cluster::MemberStatus;
use serde_json::json;

use crate::faults::cell::cell;
use crate::faults::harm::change_value_unnoticed;
use crate::faults::{FAULTS, Fault};
use crate::operator::Operator;
use crate::support::{Story, eventually, kubectl, measured, quorate, story};

/// Runs the fault in one of three members.
async fn heals(version: &str, fault: Fault) {
    let number = FAULTS.iter().position(|known| *known == fault).unwrap();
    story(&format!("heal{number}"), async |story| {
        let mut spec = json!({"version": version});
        if fault == Fault::ValueChanged {
            // A member that lags by more gets the leader's database, which leaves nothing to find. On a busy machine its two
            // restarts can outlast etcd's default of 5,000 entries.
            spec["extraArgs"] = json!({"snapshot-catchup-entries": "100000"});
        }
        story.create(spec).await;
        let before = story.healthy().await.members;
        let told = cell(story, fault, false).await;
        // A member whose claim is deleted may still be healthy when its replacement begins.
        if !matches!(fault, Fault::ClaimDeleted | Fault::PodAndClaimDeleted) {
            let cause = if fault == Fault::ValueChanged { "DataDiffer" } else { "DataUnusable" };
            repair_is_reported(story, &before, cause).await;
        }
        let verdict = told.load.expect("it was under load").verdict;
        measured(&format!(
            "{fault:?} on {version}: three voters again after {:.1} s; {}",
            told.took.as_secs_f64(),
            verdict.summary()
        ));
    })
    .await;
}

/// The only repair is in the status, a Warning, the command line and the metrics.
async fn repair_is_reported(story: &Story, before: &[MemberStatus], cause: &str) {
    let repairs = story.status().await.repairs.unwrap();
    assert_eq!(json!(repairs.counts), json!({cause: 1}));
    let failed =
        before.iter().find(|member| member.member_id.as_ref() == Some(&repairs.last.member_id)).unwrap();
    let expected = format!("{} on the node {} ({cause})", failed.name, failed.node.as_ref().unwrap());
    let namespace = &story.namespace;
    let warnings =
        kubectl(&["get", "events", "-n", namespace, "--field-selector=type=Warning,reason=RepairStarted"]);
    assert!(warnings.contains(&expected), "{warnings}");
    let (_, printed, _) = quorate(&["status", "-n", namespace, "main"]);
    assert!(printed.contains(&expected), "{printed}");
    let series =
        format!(r#"quorate_cluster_repairs_total{{namespace="{namespace}",name="main",cause="{cause}"}}"#);
    let counted =
        async || (Operator::find(&story.client).await.metrics().get(&series) == Some(&1.0)).then_some(());
    eventually("the metric has the repair", counted).await;
}

#[tokio::test]
async fn a_member_with_a_wiped_volume_is_replaced() {
    heals("3.6", Fault::VolumeWiped).await;
}

#[tokio::test]
async fn a_member_without_its_log_is_replaced() {
    heals("3.7", Fault::WalGone).await;
}

#[tokio::test]
async fn a_member_without_its_database_is_replaced() {
    heals("3.5", Fault::DatabaseGone).await;
}

#[tokio::test]
async fn a_member_with_rolled_back_data_is_replaced() {
    heals("3.6", Fault::RolledBack).await;
}

#[tokio::test]
async fn a_member_with_a_damaged_log_is_replaced() {
    heals("3.6", Fault::WalDamaged).await;
}

#[tokio::test]
async fn a_member_with_a_damaged_database_is_replaced() {
    heals("3.6", Fault::DatabaseBegun).await;
}

#[tokio::test]
async fn a_member_with_a_deleted_claim_is_replaced_while_it_still_runs() {
    heals("3.6", Fault::ClaimDeleted).await;
}

#[tokio::test]
async fn a_member_without_pod_and_claim_is_replaced() {
    heals("3.6", Fault::PodAndClaimDeleted).await;
}

#[tokio::test]
async fn a_member_with_a_changed_value_is_found_and_replaced() {
    heals("3.7", Fault::ValueChanged).await;
}

/// No member is restarted: the leader compares the members' hashes after a compaction and raises CORRUPT, which blocks
/// all writes.
#[tokio::test]
async fn after_a_corrupt_alarm_the_differing_member_is_replaced_and_the_alarm_disarmed() {
    story("corrupt", async |story| {
        story.create(json!({"extraArgs": {"compact-hash-check-time": "5s"}})).await;
        let before = story.healthy().await;
        let leads = |member: &&MemberStatus| member.role == "leader";
        let follower = before.members.iter().find(|member| !leads(member)).unwrap().clone();
        story.write("key-", 200).await;
        change_value_unnoticed(story, &follower.name, "key-0").await;
        let mut etcd = story.etcd(&before.leader.clone().unwrap()).await;
        let revision = etcd.status().await.unwrap().header().unwrap().revision();
        etcd.compact(revision - 1, None).await.unwrap();
        let begun = Instant::now();
        let alarmed = async || (!story.status().await.alarms.is_empty()).then_some(());
        eventually("the status reports CORRUPT", alarmed).await;
        let told = begun.elapsed();
        let writes = async || etcd.put("after", "acknowledged", None).await.ok();
        eventually("writes go on", writes).await;
        let served = begun.elapsed();
        let replaced = async || {
            let status = story.status().await;
            let gone = status.members.iter().all(|member| member.member_id != follower.member_id);
            (gone && status.ready.as_deref() == Some("3/3") && status.alarms.is_empty()).then_some(status)
        };
        let after = eventually("the member that differed has joined again", replaced).await;
        for member in before.members.iter().filter(|member| member.name != follower.name) {
            assert!(after.members.iter().any(|other| other.member_id == member.member_id), "{after:?}");
        }
        assert_eq!(story.count(&follower.name, "key-").await, 200);
        measured(&format!(
            "CORRUPT: told {:.1} s after the compaction, writes again after {:.1} s, three voters after {:.1} s",
            told.as_secs_f64(),
            served.as_secs_f64(),
            begun.elapsed().as_secs_f64()
        ));
    })
    .await;
}

#[tokio::test]
async fn two_wiped_members_of_three_are_not_repaired() {
    story("two", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        let told = cell(story, Fault::MostWiped, false).await;
        measured(&format!(
            "two of three wiped: refused after {:.1} s, and all is there when they are put back",
            told.took.as_secs_f64()
        ));
    })
    .await;
}
