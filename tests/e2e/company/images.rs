//! Images that are not laid out like etcd's own.

use serde_json::json;

use crate::handover::old::{shell, try_shell};
use crate::support::story;

const DOCTOR: &str = "quorate doctor main --interval=1s";

async fn runs_and_restores(name: &str, tag: &str) {
    story(name, async |story| {
        story.create(json!({"replicas": 1, "image": {"repository": format!("local/{name}"), "tagPrefix": tag}})).await;
        let before = story.healthy().await.cluster_id.unwrap();
        story.write("kept-", 10).await;
        let (_, report) = try_shell(story, DOCTOR).await;
        assert!(report.contains("NoBackup") && !report.contains("etcdutl"), "{report}");
        shell(story, "kubectl apply -f deploy/examples/backup.yaml; kubectl wait ebs/main --for=condition=Ready --timeout=5m").await;
        story.write("undone-", 10).await;
        shell(story, &format!("quorate restore main --gives-up={before}")).await;
        let member = &story.healthy().await.members[0].name;
        assert_eq!((story.count(member, "kept-").await, story.count(member, "undone-").await), (10, 0));
    })
    .await;
}

#[tokio::test]
async fn etcd_in_usr_bin_runs_and_restores() {
    runs_and_restores("hardened", "").await;
}

#[tokio::test]
async fn etcd_in_opt_with_a_suffix_in_its_tag_runs_and_restores() {
    runs_and_restores("bitnami", "{version}-debian-12-r3").await;
}

#[tokio::test]
async fn a_missing_etcdutl_is_reported_before_a_restore() {
    story("minimal", async |story| {
        story.create(json!({"replicas": 1, "image": {"repository": "local/minimal", "tagPrefix": ""}})).await;
        story.healthy().await;
        let (_, report) = try_shell(story, DOCTOR).await;
        assert!(report.contains("The image local/minimal:3.6.18 has no etcdutl"), "{report}");
        assert!(shell(story, "kubectl logs main-0 -c etcd").await.contains("this image has no etcdutl"));
    })
    .await;
}
