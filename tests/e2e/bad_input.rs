//! Specs that the apiserver refuses, and specs that lead to a condition and are repaired by reverting the edit.

#[path = "../it/bad_input_files.rs"]
mod files;

use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::handover::old::shell;
use crate::support::{Story, eventually, identities, quorate, story};

#[tokio::test]
async fn the_apiserver_refuses_every_bad_input_with_the_fix() {
    story("bad", async |story| {
        for case in files::cases() {
            let kind = case.documents.last().and_then(|document| document["kind"].as_str()).unwrap();
            let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("quorate.dev", "v1alpha1", kind));
            let api: Api<DynamicObject> =
                Api::namespaced_with(story.client.clone(), &story.namespace, &resource);
            let refusal = refusal(&api, &case.documents).await;
            assert!(
                refusal.contains(&case.expect),
                "{}: expected {:?} in: {refusal}",
                case.file,
                case.expect
            );
        }
    })
    .await;
}

/// The apiserver's answer to the last document. A document before it is the existing object.
async fn refusal(api: &Api<DynamicObject>, documents: &[Value]) -> String {
    let (bad, before) = documents.split_last().expect("a case has a document");
    let parameters = PatchParams::apply("e2e").force();
    for document in before {
        // No member or agent is started for a case.
        let mut idle = document.clone();
        let (field, value): (&str, Value) = if document["kind"] == "EtcdMirror" {
            ("state", "Stopped".into())
        } else {
            ("paused", true.into())
        };
        idle["spec"][field] = value;
        api.patch(name(document), &parameters, &Patch::Apply(&idle))
            .await
            .expect("what exists before is valid");
    }
    let dry = PatchParams { dry_run: true, ..parameters };
    let refused = api.patch(name(bad), &dry, &Patch::Apply(bad)).await;
    for document in before {
        api.delete(name(document), &DeleteParams::default()).await.unwrap();
    }
    match refused {
        Ok(_) => "it was accepted".to_owned(),
        Err(kube::Error::Api(status)) => status.message.clone(),
        Err(error) => error.to_string(),
    }
}

fn name(document: &Value) -> &str {
    document.pointer("/metadata/name").and_then(Value::as_str).unwrap_or("main")
}

/// Creates a cluster with a spec that cannot be met, waits for the condition and reverts the edit.
async fn cured(story: &Story, bad: Value, reason: &str, good: Value) {
    story.create(bad).await;
    let said = story.condition("Ready", reason).await;
    // A node or an image may still come.
    let may_wait = ["Unschedulable", "ImagePullFailed"].contains(&reason);
    story.condition(if may_wait { "Reconciling" } else { "Stalled" }, reason).await;
    let pods = async || {
        let pods = story.api::<Pod>().list(&ListParams::default()).await.unwrap().items;
        pods.into_iter().filter_map(|pod| pod.uid()).collect::<Vec<_>>()
    };
    let first =
        eventually("all Pods are made", async || Some(pods().await).filter(|pods| pods.len() == 3)).await;
    for _ in 0..30 {
        assert_eq!(pods().await, first, "Pods are created again and again: {said}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    story.patch(good).await;
    story.healthy().await;
}

#[tokio::test]
async fn a_placement_without_a_matching_node_is_reported_and_can_be_reverted() {
    let bad = json!({"placement": {"nodeSelector": {"disk": "nowhere"}}});
    story("unschedulable", async |story| {
        cured(story, bad, "Unschedulable", json!({"placement": {"nodeSelector": null}})).await;
    })
    .await;
}

#[tokio::test]
async fn an_image_that_cannot_be_pulled_is_reported_and_can_be_reverted() {
    let bad = json!({"image": {"repository": "registry.invalid/etcd"}});
    story("image", async |story| cured(story, bad, "ImagePullFailed", json!({"image": null})).await).await;
}

#[tokio::test]
async fn a_missing_storage_class_is_reported_and_can_be_reverted() {
    let bad = json!({"storage": {"storageClassName": "missing"}});
    story("class", async |story| {
        cured(story, bad, "StorageClassMissing", json!({"storage": {"storageClassName": "standard"}})).await;
    })
    .await;
}

#[tokio::test]
async fn damaged_secrets_are_reported_and_leaf_certificates_issued_again() {
    story("secret", async |story| {
        story.create(json!({})).await;
        let before = identities(&story.healthy().await);
        let secrets: Api<Secret> = story.api();
        // If the Secret of the authorities is damaged, only a user can restore it.
        let whole = secrets.get("main-ca").await.unwrap();
        let mut damaged = whole.clone();
        damaged.data.get_or_insert_default().insert("client-ca.crt".to_owned(), ByteString(b"junk".to_vec()));
        secrets.replace("main-ca", &PostParams::default(), &damaged).await.unwrap();
        let said = story.condition("Stalled", "SecretDamaged").await;
        assert!(said.contains("main-ca") && said.contains("client-ca.crt"), "{said}");
        let (_, said, wrong) = quorate(&["restart", "main", "main-2", "-n", &story.namespace, "--wait=3s"]);
        assert_eq!(said.matches("main is Stalled (SecretDamaged)").count(), 1, "{said}{wrong}");
        assert!(!said.contains("has a new Pod") && wrong.contains("not done"), "{said}{wrong}");
        let mut restored = whole.clone();
        restored.metadata.resource_version = None;
        secrets.replace("main-ca", &PostParams::default(), &restored).await.unwrap();
        story.healthy().await;
        // The operator issues a damaged leaf certificate again.
        let patch = Patch::Merge(json!({"stringData": {"server.crt": "junk"}}));
        secrets.patch("main-1-tls", &PatchParams::default(), &patch).await.unwrap();
        let healed = async || {
            let secret = secrets.get("main-1-tls").await.ok()?;
            let certificate = secret.data?.remove("server.crt")?;
            certificate.0.starts_with(b"-----BEGIN CERTIFICATE").then_some(())
        };
        eventually("the leaf certificate was issued again", healed).await;
        assert_eq!(identities(&story.healthy().await), before);
    })
    .await;
}

#[tokio::test]
async fn the_advice_for_a_deleted_ca_keeps_the_data() {
    story("lost-ca", async |story| {
        story.create(json!({"auth": {"enabled": true}})).await;
        let before = identities(&story.healthy().await);
        shell(story, "quorate ctl main -- put before kept; kubectl delete secret main-ca").await;
        let advice = story.condition("Stalled", "SecretDamaged").await;
        story.patch(json!({"state": "Hibernated"})).await;
        story.condition("Ready", "Hibernated").await;
        shell(story, advice.split('`').nth(1).unwrap()).await;
        story.patch(json!({"state": "Running"})).await;
        assert_eq!(identities(&story.healthy().await), before);
        assert!(shell(story, "quorate ctl main -- get before").await.contains("kept"));
    })
    .await;
}

#[tokio::test]
async fn unknown_flags_are_reported_and_can_be_reverted() {
    story("flags", async |story| {
        story.create(json!({"extraArgs": {"no-such-flag": "1"}})).await;
        let down = async || {
            let status = story.status().await;
            status
                .members
                .iter()
                .any(|member| member.message.as_deref().unwrap_or_default().contains("no-such-flag"))
                .then_some(())
        };
        eventually("the status contains etcd's last line", down).await;
        story.patch(json!({"extraArgs": null})).await;
        story.healthy().await;
    })
    .await;
}
