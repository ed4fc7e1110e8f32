//! An etcd that Quorate does not run, its clients, and the user who hands it over.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ListParams, LogParams, PostParams};
use quorate_client::connect::{Dialer, Sessions, connect};
use quorate_etcd::address::{Address, Login};
use quorate_history::check::{Verdict, check};
use quorate_history::history::{Call, History, Outcome};
use quorate_history::record;
use serde_json::json;

use crate::support::{Story, eventually};

pub(super) const PASSWORD: &str = "open sesame";

pub(super) fn as_root() -> Dialer {
    let login = Login { user: "root".to_owned(), password: PASSWORD.to_owned() };
    Dialer { login: Some(login), sessions: Some(Sessions::default()), ..Dialer::default() }
}

/// Runs a script in the story's namespace, without holding up a load. Returns whether it has succeeded, and all that it printed.
pub(crate) async fn try_shell(story: &Story, script: &str) -> (bool, String) {
    let programs = format!(
        "exec 2>&1\n\
         kubectl() {{ if [ \"$1\" = quorate ]; then \"$@\"; else command kubectl -n {0} \"$@\"; fi; }}\n\
         helm() {{ command helm -n {0} \"$@\"; }}\n\
         quorate() {{ case \"$*\" in *' -n {0}'*) {1} \"$@\";; *) {1} -n {0} \"$@\";; esac; }}",
        story.namespace,
        env!("CARGO_BIN_EXE_quorate")
    );
    let mut command = Command::new("timeout");
    command.args(["500", "bash", "-eo", "pipefail", "-c", &format!("{programs}\n{script}")]);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    println!("$ {script}\n{printed}");
    (output.status.success(), printed)
}

pub(crate) async fn shell(story: &Story, script: &str) -> String {
    let (succeeded, printed) = try_shell(story, script).await;
    assert!(succeeded, "{script}\n{printed}");
    printed
}

/// The ready endpoints of the Service etcd: what its clients reach.
pub(super) async fn endpoints(story: &Story) -> BTreeMap<String, Address> {
    let slices = story
        .api::<EndpointSlice>()
        .list(&ListParams::default().labels("kubernetes.io/service-name=etcd"))
        .await;
    let all = slices.into_iter().flatten().flat_map(|slice| slice.endpoints.unwrap_or_default());
    let ready = all.filter(|endpoint| {
        endpoint.conditions.as_ref().is_some_and(|conditions| conditions.ready == Some(true))
    });
    ready.map(|endpoint| (endpoint.addresses[0].clone(), client_address(&endpoint.addresses[0]))).collect()
}

pub(super) fn client_address(ip: &str) -> Address {
    Address { dial: std::net::SocketAddr::new(ip.parse().unwrap(), 2379).to_string(), name: String::new() }
}

/// Installs the release etcd, and turns its auth on.
pub(crate) async fn install(story: &Story, values: &str) {
    install_chart(story, &format!("etcd tests/e2e/handover/chart {values}"), 3).await;
}

pub(super) async fn install_chart(story: &Story, arguments: &str, members: usize) {
    shell(story, &format!("helm install {arguments}")).await;
    let mut etcd = eventually("the old etcd serves", async || {
        let all = endpoints(story).await;
        let mut etcd = connect(all.values().nth(members - 1)?, None).await.ok()?;
        etcd.get("a", None).await.ok().map(|_| etcd)
    })
    .await;
    // Without options, etcd 3.4.3 stores no password.
    etcd.user_add("root", PASSWORD, Some(etcd_client::UserAddOptions::new())).await.unwrap();
    etcd.role_add("root").await.unwrap();
    etcd.user_grant_role("root", "root").await.unwrap();
    etcd.auth_enable().await.unwrap();
}

/// Runs `adopt` and the commands that it prints, and applies its manifest with this edit by sed.
pub(super) async fn adopt(story: &Story, edit: &str) {
    adopt_release(story, "etcd", edit).await;
}

/// Returns the report and the manifest.
pub(super) async fn adopt_release(story: &Story, release: &str, edit: &str) -> String {
    let steps = "> main.yaml 2> report || { cat report; false; }; cat report main.yaml; grep '^  kubectl' report | bash -e";
    shell(story, &format!("cd $(mktemp -d); quorate adopt main --release {release} {steps}; sed '{edit}' main.yaml | kubectl apply -f -; rm -r $PWD")).await
}

pub(super) async fn goal(story: &Story, goal: &str) {
    story.patch(json!({"handover": {"goal": goal}})).await;
}

/// Stops the last of so many guests, with the command that the status shows.
pub(super) async fn stop_guest(story: &Story, guests: usize) {
    let command = eventually("the status names a guest", async || {
        let message = story.condition("Handover", "WaitingForGuest").await;
        Some(
            message
                .strip_prefix(&format!("Stop etcd-{}, and no other: ", guests - 1))?
                .split(". ")
                .next()?
                .trim_end_matches('.')
                .to_owned(),
        )
    })
    .await;
    shell(story, &command).await;
    eventually("the guest is removed", async || {
        (story.status().await.handover.map_or(0, |handover| handover.guests.len()) < guests).then_some(())
    })
    .await;
}

/// Starts two of etcd's own clients, each with a lease of 10 s and a watch: one knows the Service, the other the old members' names.
pub(super) async fn start_clients(story: &Story) {
    let names = (0..3)
        .map(|ordinal| format!("http://etcd-{ordinal}.etcd-headless:2379"))
        .collect::<Vec<_>>()
        .join(",");
    for (name, endpoints) in [("by-service", "http://etcd:2379"), ("by-names", &names)] {
        let script = format!(
            "until lease=$(etcdctl lease grant 10 | cut -d' ' -f2) && etcdctl put --lease=$lease lease/{name} 1; do sleep 1; done
             etcdctl lease keep-alive $lease > /dev/null & etcdctl watch --prefix watched/ --rev=1"
        );
        let variables = json!([
            {"name": "ETCDCTL_ENDPOINTS", "value": endpoints},
            {"name": "ETCDCTL_USER", "value": "root"},
            {"name": "ETCDCTL_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "etcd", "key": "etcd-root-password"}}},
        ]);
        let pod = json!({"metadata": {"name": name}, "spec": {
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 0,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "client", "image": "local/guest:3.6", "command": ["sh", "-c", script],
                "env": variables,
                "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            }],
        }});
        story
            .api::<Pod>()
            .create(&PostParams::default(), &serde_json::from_value(pod).unwrap())
            .await
            .unwrap();
    }
    clients_live(story, "first").await;
}

/// Both watches see a new key, and both leases exist.
pub(super) async fn clients_live(story: &Story, key: &str) {
    let key = format!("watched/{key}");
    let mut etcd = eventually("a key is written", async || {
        let mut etcd = as_root().connect(endpoints(story).await.values().next()?).await.ok()?;
        etcd.put(key.as_str(), "", None).await.ok().map(|_| etcd)
    })
    .await;
    for name in ["by-service", "by-names"] {
        let has_seen = async || {
            story.api::<Pod>().logs(name, &LogParams::default()).await.ok()?.contains(&key).then_some(())
        };
        eventually(&format!("the watch of {name} sees {key}"), has_seen).await;
        story.pod_ready(name).await;
        assert_eq!(
            etcd.get(format!("lease/{name}"), None).await.unwrap().count(),
            1,
            "the lease of {name} lives"
        );
    }
}

/// Judges what the clients of the Service see while something happens.
pub(super) async fn under_load(story: &Story, happens: impl Future<Output = ()>) -> Verdict {
    let (stop, addresses) = (AtomicBool::new(false), async || endpoints(story).await);
    let happens = async {
        happens.await;
        stop.store(true, Ordering::Relaxed);
    };
    let (history, ()) =
        tokio::join!(record::run(addresses, as_root(), record::Settings::default(), &stop), happens);
    let history = record::finish(history, addresses, as_root(), Duration::from_mins(1)).await;
    println!("puts that were not acknowledged, by second and error: {:?}", errors(&history));
    let verdict = check(&history);
    assert!(verdict.violations.is_empty() && verdict.acknowledged > 100, "{verdict}");
    verdict
}

/// They tell whether a pause was the cluster's or the client's.
fn errors(history: &History) -> BTreeMap<(u64, &str), usize> {
    let mut errors = BTreeMap::new();
    for operation in &history.operations {
        if let Call::Put { outcome: Outcome::Failed(why) | Outcome::Unknown(why), .. } = &operation.call {
            *errors.entry((operation.returned.as_secs(), why.as_str())).or_default() += 1;
        }
    }
    errors
}
