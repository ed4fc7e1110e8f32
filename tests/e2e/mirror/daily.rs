//! A mirror in `status`, `health`, `mirror verify --wait` and server-side dry runs, and `mirror unfence` after its deletion.

use std::process::Command;

use serde_json::{Value, json};

use super::{agents, change, clusters, may_write, mirror, says, until};
use crate::support::{Story, eventually, kubectl, quorate, story};

/// Whether the apiserver accepts the command in a dry run, and its warnings or its refusal.
fn dry_run(story: &Story, arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new("kubectl");
    let output =
        command.args(["-n", &story.namespace]).args(arguments).arg("--dry-run=server").output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn edits_are_announced(story: &Story) {
    let edit =
        |patch: Value| dry_run(story, &["patch", "em", "pair", "--type=merge", "-p", &patch.to_string()]);
    let scan = "pair: both sites are scanned";
    for (patch, announced) in [
        (json!({"spec": {"active": "b"}}), "pair: this requests a switchover, a -> b"),
        (json!({"spec": {"active": "b", "givesUp": {"site": "a", "term": 1}}}), "b goes on without a"),
        (json!({"spec": {"prefixes": ["k/"]}}), scan),
        (json!({"spec": {"mappings": [{"prefixes": {"a": "k/", "b": "copy/"}}]}}), scan),
        (json!({"spec": {"ignore": null}}), scan),
        (json!({"spec": {"leases": "Skip"}}), scan),
        (json!({"metadata": {"annotations": {"quorate.dev/resync": "now"}}}), scan),
    ] {
        let (is_accepted, warnings) = edit(patch);
        assert!(is_accepted && warnings.contains(announced), "{announced}: {warnings}");
        assert_eq!(warnings.matches("Warning").count(), 1, "{warnings}");
    }
    assert_eq!(edit(json!({"spec": {"lagObjective": {"time": "5m"}}})), (true, String::new()));
    for (cluster, role) in [("main", "active site"), ("second", "target")] {
        let (is_accepted, warnings) = dry_run(story, &["delete", "ec", cluster]);
        let announced = format!("{cluster}: it is the {role} of the EtcdMirror pair");
        assert!(is_accepted && warnings.contains(&announced), "{warnings}");
    }
}

/// For the healthy mirror `pair` from `main` to `second`, which it leaves as it was.
pub(super) async fn appears_in_the_daily_commands(story: &Story) {
    let run = |arguments: &[&str]| quorate(&[arguments, &["-n", &story.namespace]].concat());
    let (code, said, wrong) = run(&["mirror", "verify", "pair", "--wait=3m"]);
    assert!(code == Some(0) && said.contains("equal at"), "{said}{wrong}");
    for (cluster, role) in
        [("main", "a leads b (EtcdMirror pair"), ("second", "b follows a (EtcdMirror pair")]
    {
        let (_, said, wrong) = run(&["status", cluster]);
        assert!(said.contains(role), "{said}{wrong}");
    }
    edits_are_announced(story);

    change(story, json!({"ignore": ["("]})).await;
    until(story, "is stalled", says("PatternInvalid")).await;
    let (code, said, wrong) = run(&["health", "second"]);
    assert!(code == Some(1) && said.contains("/pair  STALLED  EtcdMirror, PatternInvalid"), "{said}{wrong}");
    assert_eq!(run(&["mirror", "verify", "pair", "--wait=3m"]).0, Some(2));
    change(story, json!({"ignore": ["locks/.*"]})).await;
    until(story, "follows", says("Healthy")).await;
    assert!(!run(&["health"]).1.contains("EtcdMirror"));
}

#[tokio::test]
async fn unfence_turns_off_the_auth_of_a_deleted_mirror() {
    story("unfence", async |story| {
        let run = |arguments: &[&str]| quorate(&[arguments, &["-n", &story.namespace]].concat());
        let auth = || quorate(&["ctl", "second", "-n", &story.namespace, "--root", "--", "auth", "status"]).1;
        clusters(story).await;
        mirror(story, json!({})).await;
        let is_named = async || (story.cluster_named("second").await.status?.auth? == "Fence").then_some(());
        eventually("the status names the fence's auth", is_named).await;
        let (_, said, wrong) = run(&["users", "second"]);
        assert!(said.contains("Auth is on only while"), "{said}{wrong}");

        kubectl(&["delete", "em", "pair", "-n", &story.namespace]);
        eventually("the agent is gone", async || agents(story).await.is_empty().then_some(())).await;
        assert!(auth().contains("Status: true") && !may_write(story, "second").await);
        let (code, said, wrong) = run(&["mirror", "unfence", "second"]);
        assert_eq!(code, Some(0), "{said}{wrong}");
        assert!(auth().contains("Status: false") && may_write(story, "second").await);
    })
    .await;
}
