//! Members with damaged data are repaired under load; if the operator cannot know what is right, it refuses. Each fault
//! is a cell of the fault matrix.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate::api::cluster::MemberStatus;
use serde_json::json;

use crate::faults::Fault;
use crate::faults::cell::{cell, cell_in_member};
use crate::faults::harm::change_value_unnoticed;
use crate::operator::Operator;
use crate::support::{Story, case, eventually, kubectl, measured, quorate, story};

/// Runs the faults one after the other in one cluster of three members. Each strikes the next member, so that the report of
/// an earlier repair cannot pass for that of a later one.
async fn heals(version: &str, faults: &[Fault]) {
    story("heal", async |story| {
        let mut spec = json!({"version": version});
        if faults.contains(&Fault::ValueChanged) {
            // A member that lags by more gets the leader's database, which leaves nothing to find. On a busy machine its two
            // restarts can outlast etcd's default of 5,000 entries.
            spec["extraArgs"] = json!({"snapshot-catchup-entries": "100000"});
        }
        story.create(spec).await;
        let mut counts = BTreeMap::new();
        for (turn, &fault) in (1..).zip(faults) {
            let name = format!("{fault:?} on {version}");
            let heals = async {
                let before = story.healthy().await.members;
                let told = cell_in_member(story, fault, turn, false).await;
                // A member whose claim is deleted may still be healthy when its replacement begins.
                if !matches!(fault, Fault::ClaimDeleted | Fault::PodAndClaimDeleted) {
                    let cause = if fault == Fault::ValueChanged { "DataDiffer" } else { "DataUnusable" };
                    *counts.entry(cause).or_default() += 1;
                    repair_is_reported(story, &before, cause, &counts).await;
                }
                let (seconds, verdict) =
                    (told.took.as_secs_f64(), told.load.expect("it was under load").verdict);
                measured(&format!("{name}: three voters again after {seconds:.1} s; {}", verdict.summary()));
            };
            case(&name, Box::pin(heals)).await;
        }
    })
    .await;
}

/// The last repair is in the status, a Warning, the command line and the metrics. `counts` has all repairs so far, by cause.
async fn repair_is_reported(
    story: &Story,
    before: &[MemberStatus],
    cause: &str,
    counts: &BTreeMap<&str, u32>,
) {
    let repairs = story.status().await.repairs.unwrap();
    assert_eq!(json!(repairs.counts), json!(counts));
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
    let count = f64::from(counts[cause]);
    let counted =
        async || (Operator::find(&story.client).await.metrics().get(&series) == Some(&count)).then_some(());
    eventually("the metric has the repair", counted).await;
}

/// `cargo verify` has time for one fault only.
#[tokio::test]
async fn a_member_with_a_wiped_volume_is_replaced() {
    heals("3.6", &[Fault::VolumeWiped]).await;
}

/// The deleted claims come last, because whether they count as repairs is not fixed.
#[tokio::test]
async fn members_with_old_or_damaged_data_or_a_deleted_claim_are_replaced() {
    let faults = [
        Fault::RolledBack,
        Fault::WalDamaged,
        Fault::DatabaseBegun,
        Fault::ClaimDeleted,
        Fault::PodAndClaimDeleted,
    ];
    heals("3.6", &faults).await;
}

#[tokio::test]
async fn members_with_a_changed_value_or_without_their_log_are_replaced() {
    heals("3.7", &[Fault::ValueChanged, Fault::WalGone]).await;
}

#[tokio::test]
async fn a_member_without_its_database_is_replaced() {
    heals("3.5", &[Fault::DatabaseGone]).await;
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
