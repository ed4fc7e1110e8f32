//! What clients see of an ill member without this checkout's operator. Nothing is expected of these clusters.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::ResourceExt;
use kube::api::{ListParams, PostParams};
use serde_json::{Value, json};

use super::Fault;
use super::cell::BEFORE;
use super::clients::Clients;
use super::ill::{self, Role};
use crate::handover::old::shell;
use crate::support::{Story, eventually};

/// Replaces the story's EtcdCluster by the StatefulSet of the benchmarks, with the same certificates, a Service, and a liveness
/// probe that has Kubernetes' defaults.
pub(super) async fn become_statefulset(story: &Story) {
    let secrets = story.api::<Secret>().list(&ListParams::default()).await.unwrap();
    shell(
        story,
        &format!(
            "kubectl delete ec main --cascade=foreground; kubectl delete pvc,secrets,services --all
             kubectl label namespace {} pod-security.kubernetes.io/enforce-",
            story.namespace
        ),
    )
    .await;
    let create = PostParams::default();
    for secret in secrets {
        let copy = json!({"metadata": {"name": secret.name_any()}, "data": secret.data});
        story.api::<Secret>().create(&create, &serde_json::from_value(copy).unwrap()).await.unwrap();
    }
    let (peers, set) =
        include_str!("../../../benches/floor-tls-statefulset.yaml").split_once("\n---\n").unwrap();
    let [peers, mut set]: [Value; 2] = [peers, set].map(|text| serde_saphyr::from_str(text).unwrap());
    let clients =
        json!({"metadata": {"name": "main"}, "spec": {"selector": {"app": "e"}, "ports": [{"port": 2379}]}});
    for service in [peers, clients] {
        story.api::<Service>().create(&create, &serde_json::from_value(service).unwrap()).await.unwrap();
    }
    let template = &mut set["spec"]["template"];
    // The story finds members by this label.
    template["metadata"]["labels"]["quorate.dev/cluster"] = json!("main");
    template["spec"]["containers"][0]["livenessProbe"] = json!({"httpGet": {"path": "/livez", "port": 2381}});
    story.api::<StatefulSet>().create(&create, &serde_json::from_value(set).unwrap()).await.unwrap();
    for member in MEMBERS {
        story.pod_ready(member).await;
    }
}

const MEMBERS: [&str; 3] = ["main-0", "main-1", "main-2"];

/// Causes the fault, and returns the figures at its end.
pub(super) async fn measure(story: &Story, fault: Fault) -> String {
    let leader = async || {
        for member in MEMBERS {
            let status = story.etcd(member).await.status().await.ok()?;
            if status.header()?.member_id() == status.leader() {
                return Some(member);
            }
        }
        None
    };
    let leader = eventually("a member leads", leader).await;
    let follower = MEMBERS.into_iter().find(|member| *member != leader).unwrap();
    let clients =
        Clients::connect(story, &story.pod(leader).await.unwrap().spec.unwrap().node_name.unwrap()).await;
    tokio::time::sleep(BEFORE).await;
    let usual = clients.report().median;
    let median = if let Fault::Ill(illness, role) = fault {
        let members = if role == Role::Leader { (leader, follower) } else { (follower, leader) };
        illness.strike(story, members, Some(&clients)).await
    } else {
        ill::stall_all(story, &MEMBERS.map(str::to_owned)).await;
        None
    };
    clients.report().figures(usual.zip(median))
}
