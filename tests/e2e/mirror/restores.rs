//! A mirror together with the rest of a cluster's life: restores of either site, hibernation, an upgrade, and its own deletion.

use etcd_client::WatchOptions;
use kube::api::DeleteParams;
use quorate::api::condition::{SWITCHOVER_READY, is_true};
use quorate::api::mirror::EtcdMirrorStatus;
use quorate::api::{EtcdCluster, EtcdMirror};
use serde_json::json;

use super::{READ_DEADLINE, alike, change, may_write, mirror, root, says, until};
use crate::support::{Story, eventually, quorate, story};

/// What the command has printed.
async fn run(story: &Story, line: &str) -> String {
    let line = format!("{line} -n {}", story.namespace);
    let ran = tokio::task::spawn_blocking(move || quorate(&line.split(' ').collect::<Vec<_>>()));
    let (code, printed, errors) = ran.await.unwrap();
    assert_eq!(code, Some(0), "{printed}{errors}");
    printed
}

/// The command that a plan prints, without its namespace.
fn printed_command(plan: &str) -> &str {
    plan.split_once("\n  kubectl quorate ").unwrap().1.split_once(" -n ").unwrap().0
}

/// Restores a cluster from a new backup of itself. Returns the plan.
async fn restore(story: &Story, cluster: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("own.db").display().to_string();
    run(story, &format!("backup save {cluster} {file}")).await;
    let plan = run(story, &format!("restore {cluster} --from={file}")).await;
    run(story, printed_command(&plan)).await;
    plan
}

async fn revision(story: &Story, cluster: &str) -> i64 {
    root(story, cluster).await.status().await.unwrap().header().unwrap().revision()
}

/// Switches over when the status says that it would succeed, while no client writes. A watch that is resumed at the new site has to list again.
async fn switch(story: &Story, (from, to): (&str, &str), site: &str) {
    let is_ready = |status: &EtcdMirrorStatus| is_true(&status.conditions, SWITCHOVER_READY);
    until(story, "is ready for a switchover", is_ready).await;
    let last = revision(story, from).await;
    change(story, json!({"active": site})).await;
    until(story, "has switched", |status| status.source.as_deref() == Some(site) && says("Healthy")(status))
        .await;
    assert!(may_write(story, to).await && !may_write(story, from).await);
    assert!(revision(story, to).await > last);
    let resumed = WatchOptions::new().with_prefix().with_start_revision(last + 1);
    let mut watch = root(story, to).await.watch("k/", Some(resumed)).await.unwrap();
    let ended = async { while watch.message().await.unwrap().unwrap().compact_revision() == 0 {} };
    tokio::time::timeout(READ_DEADLINE, ended).await.unwrap();
    alike(story, "k/").await;
}

/// The active site is restored, which leaves the follower a billion revisions behind. Then the status's advice is followed.
async fn close_a_large_gap(story: &Story, (active, follower): (&str, &str)) {
    const RAISE: &str = "mirror raise-revision pair";
    let plan = restore(story, active).await;
    assert!(!plan.contains("unfence"), "{plan}");
    let waits = until(story, "asks for approval", |status| status.plan.is_some()).await;
    run(story, &format!("mirror resync pair --approve={}", waits.plan.unwrap().hash)).await;
    let advises = |status: &EtcdMirrorStatus| {
        let mut conditions = status.conditions.iter();
        conditions.any(|one| one.type_ == SWITCHOVER_READY && one.message.contains("mirror raise-revision"))
    };
    until(story, "names the command", advises).await;
    let (goal, plan) = (revision(story, active).await, run(story, RAISE).await);
    assert!(plan.contains(&format!("Restores  {follower}, ")), "{plan}");
    assert!(revision(story, follower).await < goal - 1_000_000, "the plan has changed the cluster");
    run(story, printed_command(&plan)).await;
    let raised = revision(story, follower).await;
    assert!(goal >= 1_000_000_000 && (goal..goal + 100_000).contains(&raised), "{raised} for {goal}");
    let again = run(story, printed_command(&plan)).await;
    assert!(again.contains("was started already"), "{again}");
    let after = run(story, RAISE).await;
    assert!(after.contains("needs no restore"), "{after}");
}

#[tokio::test]
async fn revisions_rise_through_restores_hibernation_and_an_upgrade_and_a_fence_is_named_without_its_mirror()
{
    story("rising", async |story| {
        let spec = json!({"replicas": 1, "version": "3.5", "auth": {"enabled": true}});
        story.create(spec.clone()).await;
        story.create_named("second", spec).await;
        story.healthy().await;
        story.write("k/before-", 50).await;
        mirror(story, json!({})).await;
        close_a_large_gap(story, ("main", "second")).await;
        switch(story, ("main", "second"), "b").await;

        story.patch(json!({"state": "Hibernated"})).await;
        until(story, "misses the follower", |status| status.sites.iter().any(|site| !site.reachable)).await;
        assert!(may_write(story, "second").await);
        story.patch(json!({"state": "Running"})).await;
        story.healthy().await;
        story.patch(json!({"version": "3.6"})).await;
        eventually("main runs 3.6", async || {
            story.healthy().await.version?.running?.starts_with("3.6").then_some(())
        })
        .await;
        close_a_large_gap(story, ("second", "main")).await;
        assert!(!may_write(story, "main").await, "the restore has lifted the fence");
        switch(story, ("second", "main"), "a").await;

        story.api::<EtcdMirror>().delete("pair", &DeleteParams::foreground()).await.unwrap();
        let fences =
            async || story.api::<EtcdCluster>().get("second").await.unwrap().status.unwrap().fenced_by;
        eventually("status names the command", async || {
            run(story, "status second").await.contains("unfence").then_some(())
        })
        .await;
        assert_eq!(fences().await, ["default"]);
        let plan = restore(story, "second").await;
        assert!(plan.contains("mirror unfence second --id=default"), "{plan}");
        run(story, "mirror unfence second --id=default").await;
        assert!(may_write(story, "second").await);
        eventually("the status has no fence", async || fences().await.is_empty().then_some(())).await;
    })
    .await;
}
