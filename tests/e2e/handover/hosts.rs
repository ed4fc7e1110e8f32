//! An etcd on hosts, with a kube-apiserver on top.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;

use super::old::{goal, shell};
use crate::support::{eventually, measured, story};

#[tokio::test]
async fn the_etcd_of_a_kube_apiserver_is_adopted_from_hosts() {
    story("hosts", async |story| {
        let directory = tempfile::tempdir().unwrap();
        let here = async |script: &str| shell(story, &format!("cd {}\n{script}", directory.path().display())).await;
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap().trim().to_owned();
        here(include_str!("hosts.sh")).await;
        here("until quorate adopt main --endpoints $(cat endpoints) --cacert ca.crt --cert operator.crt --key operator.key > main.yaml; do sleep 2; done
              kubectl apply -f main.yaml
              openssl genrsa -out accounts.key 2048; echo secret,admin,admin,system:masters > tokens").await;
        let node_port = rand::random_range(31_000..32_000);
        story.patch(json!({"access": {"service": {"type": "NodePort", "nodePort": node_port}}})).await;

        // It knows the new address from its start, as the guide asks.
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let flags = format!(
            "--etcd-servers={},https://{}:{node_port} --etcd-cafile=ca.crt --etcd-certfile=operator.crt --etcd-keyfile=operator.key \
             --bind-address=127.0.0.1 --advertise-address=192.0.2.1 --secure-port={port} --cert-dir=. --token-auth-file=tokens \
             --service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key",
            read("endpoints"),
            read("node")
        );
        let mut command = tokio::process::Command::new("kube-apiserver");
        command.args(flags.split(' ')).current_dir(directory.path()).stderr(std::process::Stdio::null());
        let _apiserver = command.kill_on_drop(true).spawn().unwrap();
        let mut config = kube::Config::new(format!("https://127.0.0.1:{port}").parse().unwrap());
        (config.accept_invalid_certs, config.auth_info.token) = (true, Some("secret".into()));
        let maps = kube::Api::<k8s_openapi::api::core::v1::ConfigMap>::namespaced(config.try_into().unwrap(), "default");
        let create = async |name: String| {
            let object = serde_json::from_value(json!({"metadata": {"name": name, "labels": {"test": "hosts"}}})).unwrap();
            maps.create(&kube::api::PostParams::default(), &object).await.ok().map(|_| name)
        };
        let mut written = vec![eventually("the apiserver serves", async || create(format!("first-{}", rand::random::<u32>())).await).await];

        let stop = AtomicBool::new(false);
        let (mut failed, mut pause) = (0, Duration::ZERO);
        let writes = async {
            let mut last = Instant::now();
            while !stop.load(Ordering::Relaxed) {
                match create(format!("map-{}", written.len() + failed)).await {
                    Some(name) => {
                        written.push(name);
                        (pause, last) = (pause.max(last.elapsed()), Instant::now());
                    }
                    None => failed += 1,
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let handover = async {
            goal(story, "Take").await;
            for guests in [3, 2, 1] {
                let named = async || {
                    let message = story.condition("Handover", "WaitingForGuest").await;
                    let is_next = story.status().await.handover?.guests.len() == guests;
                    let name = message.strip_prefix("Stop ")?.split_once(',')?.0.to_owned();
                    story.pod(&name).await.filter(|_| is_next).map(|_| name)
                };
                shell(story, &format!("kubectl delete pod {}", eventually("a guest is named", named).await)).await;
            }
            story.condition("Handover", "HandedOver").await;
            stop.store(true, Ordering::Relaxed);
        };
        tokio::join!(writes, handover);
        let found = maps.list(&kube::api::ListParams::default().labels("test=hosts")).await.unwrap();
        let found: Vec<String> = found.into_iter().filter_map(|map| map.metadata.name).collect();
        assert!(written.len() > 100 && written.iter().all(|name| found.contains(name)), "{} of {}", found.len(), written.len());
        measured(&format!("adopted from hosts below a kube-apiserver: {} writes, none lost, {failed} failed; longest pause {pause:.2?}", written.len()));
    })
    .await;
}
