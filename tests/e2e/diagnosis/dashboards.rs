//! Every query of the dashboards, against a real Prometheus. `cargo verify --full --part dashboards` provides it.

use std::process::{Command, Stdio};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_real_etcd::programs::{Running, own_addresses};
use serde_json::{Value, json};

use super::back_up;
use crate::support::{Story, eventually, measured, story};

/// A job with the labels that the chart's PodMonitors give, which need the Prometheus Operator.
async fn job(story: &Story, namespace: &str, component: &str, name: &str, port: u16) -> Value {
    let selector =
        kube::api::ListParams::default().labels(&format!("app.kubernetes.io/component={component}"));
    let pods = kube::Api::<Pod>::namespaced(story.client.clone(), namespace).list(&selector).await.unwrap();
    let target = |pod: &Pod| {
        let address = std::net::SocketAddr::new(pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?, port);
        let cluster = pod.labels().get("quorate.dev/cluster").map(|name| format!("{namespace}/{name}"));
        Some(
            json!({"targets": [address], "labels": {"namespace": namespace, "pod": pod.name_any(), "cluster": cluster.unwrap_or_default()}}),
        )
    };
    json!({"job_name": name, "honor_labels": component == "operator", "static_configs": pods.iter().filter_map(target).collect::<Value>()})
}

/// Titles and queries, with the values that Grafana would put in.
fn queries(name: &str, namespace: &str) -> Vec<(String, String)> {
    let text =
        std::fs::read_to_string(format!("{}/deploy/chart/dashboard-{name}.json", env!("CARGO_MANIFEST_DIR")))
            .unwrap();
    let text =
        text.replace("$namespace", namespace).replace("$name", "main").replace("$__rate_interval", "1m");
    let (dashboard, mut all): (Value, _) = (serde_json::from_str(&text).unwrap(), Vec::new());
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        let Some(query) = variable["definition"].as_str() else { continue };
        let (series, label) =
            query.strip_prefix("label_values(").unwrap().trim_end_matches(')').rsplit_once(", ").unwrap();
        all.push((format!("{name}: ${label}"), format!(r#"label_replace({series}, "found", "yes", "{label}", ".+") and on (found) label_replace(vector(1), "found", "yes", "", "")"#)));
    }
    for panel in dashboard["panels"].as_array().unwrap() {
        let targets = panel["targets"].as_array().unwrap().iter();
        all.extend(targets.map(|target| {
            (format!("{name}: {}", panel["title"]), target["expr"].as_str().unwrap().to_owned())
        }));
    }
    all
}

#[tokio::test]
async fn every_query_returns_data() {
    story("dashboards", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        back_up(story).await;
        // Its only member is a problem for the fleet's table.
        story.create_named("single", json!({"replicas": 1})).await;
        let jobs = [
            job(story, "quorate-system", "operator", "quorate-operator", 8080).await,
            job(story, &story.namespace, "member", "quorate-etcd", 2381).await,
        ];
        let (directory, [address, _]) = (tempfile::tempdir().unwrap(), own_addresses());
        std::fs::write(
            directory.path().join("config"),
            json!({"global": {"scrape_interval": "2s"}, "scrape_configs": jobs}).to_string(),
        )
        .unwrap();
        let program = std::env::var_os("QUORATE_PROMETHEUS")
            .expect("`cargo verify --full --part dashboards` sets QUORATE_PROMETHEUS");
        let flags =
            ["--config.file=config", "--storage.tsdb.path=data", &format!("--web.listen-address={address}")];
        let _prometheus =
            Running::start(Command::new(program).args(flags).current_dir(&directory).stderr(Stdio::null()));
        let all = [queries("cluster", &story.namespace), queries("fleet", &story.namespace)].concat();
        for (title, query) in &all {
            let path = format!(
                "/api/v1/query?query={}",
                query.bytes().map(|byte| format!("%{byte:02x}")).collect::<Vec<_>>().concat()
            );
            let has_data = async || {
                story.write("key-", 1).await;
                let answer: Value = serde_json::from_slice(
                    &quorate_client::http::read(&address.to_string(), &path).await.ok()?,
                )
                .ok()?;
                answer["data"]["result"][0]["value"][1]
                    .as_str()?
                    .parse::<f64>()
                    .ok()
                    .filter(|value| value.is_finite())
            };
            println!("{title}: {}", eventually(&format!("{title} has data: {query}"), has_data).await);
        }
        measured(&format!("all {} queries of the two dashboards return data", all.len()));
    })
    .await;
}
