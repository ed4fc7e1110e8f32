//! `spec.access.gateway` is turned on and off as docs/guides/performance.md says, under clients of gRPC and of the HTTP gateway.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::{ConfigMap, Service};
use quorate_client::http::read_from;
use quorate_etcd::address::Address;
use quorate_etcd::flags::{CLIENT_PORT, GATEWAY_PORT};
use serde_json::json;

use crate::rollout::rolls_out;
use crate::support::{Story, eventually, quorate, story};

/// For each member, the ports at which it answers HTTP.
async fn http_ports(story: &Story) -> Vec<Vec<u16>> {
    let (identity, mut all) = (story.identity().await, Vec::new());
    for member in story.addresses().await.into_values() {
        let mut ports = Vec::new();
        for port in [CLIENT_PORT, GATEWAY_PORT] {
            let dial = SocketAddr::new(member.dial.parse::<SocketAddr>().unwrap().ip(), port).to_string();
            let answer = read_from(&Address { dial, ..member.clone() }, Some(&identity), "/version").await;
            ports.extend(answer.ok().map(|_| port));
        }
        all.push(ports);
    }
    all
}

async fn is_at(story: &Story, ports: &[u16]) {
    let listen = async || (http_ports(story).await == [ports; 3]).then_some(());
    eventually(&format!("all members answer HTTP at {ports:?} only"), listen).await;
    let last = *ports.last().unwrap();
    let service = story.api::<Service>().get("main").await.unwrap().spec.unwrap().ports.unwrap();
    assert_eq!(service.last().unwrap().port, i32::from(last));
    let connection = story.api::<ConfigMap>().get("main-connection").await.unwrap().data.unwrap();
    assert_eq!(connection["gatewayEndpoints"], format!("https://main.{}.svc:{last}", story.namespace));
    let (_, report, errors) = quorate(&["doctor", "main", "-n", &story.namespace, "--interval=1s"]);
    assert!(!report.contains("metrics cannot be read"), "{report}{errors}");
    assert_eq!(report.contains("Advice:"), ports.contains(&CLIENT_PORT), "{report}{errors}");
}

async fn moves(story: &Story, gateway: &str, ports: &[u16]) {
    rolls_out(story, json!({"access": {"gateway": gateway}})).await;
    is_at(story, ports).await;
}

#[tokio::test]
async fn the_gateway_leaves_the_port_of_grpc_and_returns() {
    story("gateway", async |story| {
        story.create(json!({"access": {"gateway": "OwnPort"}})).await;
        story.healthy().await;
        is_at(story, &[GATEWAY_PORT]).await;
        moves(story, "BothPorts", &[CLIENT_PORT, GATEWAY_PORT]).await;
        moves(story, "SharedPort", &[CLIENT_PORT]).await;
        moves(story, "OwnPort", &[GATEWAY_PORT]).await;
    })
    .await;
}

/// gRPC's own server would refuse the clients without TLS.
#[tokio::test]
async fn clients_without_tls_keep_their_port() {
    story("gateway-plain", async |story| {
        let spec = json!({"replicas": 1, "access": {"gateway": "OwnPort"}, "tls": {"plain": ["Clients"]}});
        story.create(spec).await;
        story.healthy().await;
        let member = story.addresses().await.remove("main-0").unwrap();
        crate::support::dial(&member, None).await.put("hello", "world", None).await.unwrap();
        assert_eq!(story.count("main-0", "hello").await, 1);
        assert_eq!(http_ports(story).await, [[CLIENT_PORT, GATEWAY_PORT]]);
    })
    .await;
}
