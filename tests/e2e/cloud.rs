//! A Kubernetes that is slow like a cloud: each Pod waits for a node, and its first pull fails. The test cluster's volumes belong to
//! a zone anyway.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use crate::faults::harm::{Damage, damage};
use crate::support::{Story, eventually, full, kubectl, measured, quorate, story_alone};

const TAINT: &str = "example.com/not-started";
/// Nothing listens there.
const UNPULLABLE: &str = "127.0.0.1:1/late";

/// No node takes a new Pod until this is dropped.
struct Full;

impl Drop for Full {
    fn drop(&mut self) {
        kubectl(&["taint", "nodes", "--all", &format!("{TAINT}-")]);
    }
}

/// Admits each Pod to the nodes after `delay`, with an image that is corrected once its pull has failed.
async fn autoscale(story: &Story, delay: Duration) {
    let (pods, mut seen, mut images) = (story.api::<Pod>(), BTreeMap::new(), BTreeMap::new());
    loop {
        for pod in pods.list(&ListParams::default()).await.unwrap() {
            let (uid, found) = (pod.uid().unwrap(), json!(pod));
            let list =
                if found["spec"]["initContainers"].is_array() { "initContainers" } else { "containers" };
            let first = &found["spec"][list][0];
            let with_image = |image: &Value| json!({list: [{"name": first["name"], "image": image}]});
            let is_due = seen.entry(uid.clone()).or_insert_with(Instant::now).elapsed() >= delay;
            let mut spec = if is_due && found["spec"]["nodeName"].is_null() && !images.contains_key(&uid) {
                images.insert(uid.clone(), first["image"].clone());
                with_image(&json!(UNPULLABLE))
            } else if first["image"] == UNPULLABLE && found["status"].to_string().contains("ImagePull") {
                with_image(&images[&uid])
            } else {
                continue;
            };
            let mut tolerations = found["spec"]["tolerations"].as_array().cloned().unwrap_or_default();
            if !tolerations.iter().any(|one| one["key"] == TAINT) {
                tolerations.push(json!({"key": TAINT, "operator": "Exists"}));
            }
            spec["tolerations"] = tolerations.into();
            let patch = Patch::Strategic(json!({"metadata": {"uid": uid}, "spec": spec}));
            // The Pod may be gone.
            drop(pods.patch(&pod.name_any(), &PatchParams::default(), &patch).await);
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

/// Only the damage that the story does to `main` may need a user.
async fn nothing_stalls(story: &Story) {
    loop {
        let all: Value = serde_json::from_str(&kubectl(&[
            "get",
            "-n",
            &story.namespace,
            "ec,ebs,er,em,emr",
            "-o",
            "json",
        ]))
        .unwrap();
        for object in all["items"].as_array().unwrap() {
            let is_damage = |one: &Value| {
                object["metadata"]["name"] == "main"
                    && ["DataLost", "QuorumLost"].iter().any(|reason| one["reason"] == *reason)
            };
            let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
            let stalled = conditions.find(|one| one["type"] == "Stalled" && !is_damage(one));
            assert_eq!(stalled, None, "{} {}", object["kind"], object["metadata"]["name"]);
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

fn apply(story: &Story, kind: &str, name: &str, spec: &Value) {
    let version = if kind.starts_with("Etcd") { "quorate.dev/v1alpha1" } else { "v1" };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string(),
    )
    .unwrap();
    kubectl(&["apply", "-n", &story.namespace, "-f", file.path().to_str().unwrap()]);
}

async fn wait(story: &Story, object: &str, condition: &str) {
    let is_true = async || {
        let found: Value =
            serde_json::from_str(&kubectl(&["get", "-n", &story.namespace, object, "-o", "json"])).unwrap();
        let is_it = |one: &Value| {
            one["type"] == condition
                && one["status"] == "True"
                && one["observedGeneration"] == found["metadata"]["generation"]
        };
        let is_true = found["status"]["conditions"].as_array().is_some_and(|all| all.iter().any(is_it));
        tokio::time::sleep(Duration::from_secs(2)).await;
        is_true.then_some(())
    };
    eventually(&format!("{object} is {condition}"), is_true).await;
}

async fn run(story: &Story, line: String) {
    let line = format!("{line} -n {}", story.namespace);
    let run = tokio::task::spawn_blocking(move || quorate(&line.split(' ').collect::<Vec<_>>()));
    let (code, printed, errors) = run.await.unwrap();
    assert_eq!(code, Some(0), "{printed}{errors}");
}

async fn repair_and_recover(story: &Story) {
    story.create(json!({})).await;
    let before = story.healthy().await;
    story.write("key-", 10).await;
    damage(story, "main-2", &Damage::Wiped, false).await;
    let is_replaced = async || {
        Some(story.healthy().await).filter(|now| now.members[2].member_id != before.members[2].member_id)
    };
    let members = eventually("main-2 is replaced", is_replaced).await.members;
    story.patch(json!({"paused": true})).await;
    for member in &members[1..] {
        damage(story, &member.name, &Damage::Wiped, false).await;
    }
    story.patch(json!({"paused": false})).await;
    story.condition("Stalled", "QuorumLost").await;
    run(
        story,
        format!(
            "recover main --lost={},{} --gives-up={}",
            members[1].name,
            members[2].name,
            before.cluster_id.unwrap()
        ),
    )
    .await;
    let first = story.healthy().await.members.remove(0).name;
    assert_eq!(story.count(&first, "key-").await, 10);
}

async fn back_up_and_restore(story: &Story) {
    apply(story, "EtcdCluster", "saved", &json!({"replicas": 1}));
    apply(
        story,
        "PersistentVolumeClaim",
        "backups",
        &json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}),
    );
    apply(
        story,
        "EtcdBackupSchedule",
        "saved",
        &json!({"clusterRef": {"name": "saved"}, "store": {"claimName": "backups"}, "continuous": true}),
    );
    wait(story, "ebs/saved", "ChangesKept").await;
    let id = story.cluster_named("saved").await.status.unwrap().cluster_id.unwrap();
    run(story, format!("restore saved --at=latest --gives-up={id}")).await;
}

async fn roll_out_and_mirror(story: &Story) {
    for name in ["north", "south"] {
        apply(story, "EtcdCluster", name, &json!({"replicas": 1}));
    }
    wait(story, "ec/north", "Ready").await;
    apply(story, "EtcdCluster", "north", &json!({"replicas": 1, "logLevel": "Warn"}));
    // The canary Pod gets a node. The member is not restarted while its own node would refuse its next Pod.
    let names_taint =
        async || story.cluster_named("north").await.status?.summary.filter(|text| text.contains(TAINT));
    eventually("the roll-out waits for the taint", names_taint).await;
    let placement = json!({"tolerations": [{"key": TAINT, "operator": "Exists"}]});
    apply(story, "EtcdCluster", "north", &json!({"replicas": 1, "logLevel": "Warn", "placement": placement}));
    let sites = ["north", "south"].map(|name| json!({"name": name, "clusterRef": {"name": name}}));
    apply(story, "EtcdMirror", "dc", &json!({"sites": sites, "active": "north"}));
    for (object, condition) in [("ec/north", "UpToDate"), ("ec/north", "Ready"), ("em/dc", "Ready")] {
        wait(story, object, condition).await;
    }
}

// The story's steps run commands that block.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_stalled_while_pods_wait_for_nodes_and_images() {
    story_alone("cloud", async |story| {
        let (delay, begun) = (Duration::from_secs(if full() { 120 } else { 12 }), Instant::now());
        kubectl(&["taint", "nodes", "--all", &format!("{TAINT}:NoSchedule")]);
        let _full = Full;
        let work = async { tokio::join!(Box::pin(repair_and_recover(story)), back_up_and_restore(story), roll_out_and_mirror(story)) };
        tokio::select! {
            _ = work => {}
            () = autoscale(story, delay) => {}
            () = nothing_stalls(story) => {}
        }
        measured(&format!(
            "nodes come after {} s, and each first pull fails: bootstrap, repair, roll-out, restore, recover and a mirror in {} s, none Stalled",
            delay.as_secs(),
            begun.elapsed().as_secs()
        ));
    })
    .await;
}
