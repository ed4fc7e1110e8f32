//! `cargo bench --bench throughput`: puts and reads a second of an EtcdCluster, and of a plain StatefulSet of the same etcd with the
//! same certificates (`floor-tls-statefulset.yaml`), run by run in turn.
//!
//! Measures on the cluster that KUBECONFIG names, or starts one of its own. Writes the table to docs/benchmarks.md.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a bench that cannot go on panics, and tells what it does"
)]

#[path = "shared/members.rs"]
mod members;
mod shared;

use std::time::{Duration, Instant};

use etcd_client::Client as Etcd;
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt};
use quorate::api::EtcdCluster;
use serde_json::json;

use self::members::{dial, is_ready};
use self::shared::{Bench, Spread, until};

const NAMESPACE: &str = "throughput";
const RUNS: usize = 5;
const BUDGET: f64 = 0.97;
const CLIENTS: usize = 96;
const LENGTH: Duration = Duration::from_secs(10);
const FIGURES: [&str; 4] = ["puts a second", "their p99, ms", "linearizable reads a second", "their p99, ms"];

type Figures = [f64; 4];

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let (load, (bench, own)) = (shared::load(), Bench::start().await);
    bench.kubectl(&["create", "namespace", NAMESPACE]);
    let mut runs = Vec::new();
    for _ in 0..RUNS {
        let (ours, floor) = bench.both().await;
        println!("Quorate {ours:.0?}, StatefulSet {floor:.0?}");
        runs.push((ours, floor));
    }
    bench.kubectl(&["delete", "namespace", NAMESPACE]);
    drop(own);
    let rows = FIGURES.iter().enumerate().map(|(at, figure)| {
        let side = |of: fn(&(Figures, Figures)) -> Figures| {
            Spread::of(runs.iter().map(|run| *of(run).get(at).unwrap()))
        };
        let (ours, floor) = (side(|run| run.0), side(|run| run.1));
        let ratio =
            if figure.ends_with("ms") { floor.median / ours.median } else { ours.median / floor.median };
        let show = |Spread { median, least, most }| format!("{median:.0} ({least:.0}–{most:.0})");
        format!(
            "| {figure} | {} | {} | {ratio:.2}{} |\n",
            show(ours),
            show(floor),
            if ratio < BUDGET { ", missed" } else { "" }
        )
    });
    let table = format!(
        "| | Quorate | StatefulSet | ratio |\n|---|---|---|---|\n{}\nBudget: a ratio of {BUDGET}; above 1 Quorate is better. Medians of {RUNS} runs \
         (least–most). {}",
        rows.collect::<Vec<_>>().concat(),
        shared::measured(&load)
    );
    println!("{table}");
    shared::write_section("throughput", &table);
}

impl Bench {
    /// The StatefulSet has the names of the EtcdCluster before it, so that its certificates fit.
    async fn both(&self) -> (Figures, Figures) {
        let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "main"}, "spec": {}});
        let clusters: Api<EtcdCluster> = Api::namespaced(self.client.clone(), NAMESPACE);
        clusters.create(&PostParams::default(), &serde_json::from_value(object).unwrap()).await.unwrap();
        let ours = self.figures().await;
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), NAMESPACE);
        let kept = secrets.list(&ListParams::default()).await.unwrap();
        self.clear("ec");
        for secret in kept {
            let copy = json!({"metadata": {"name": secret.name_any()}, "data": secret.data});
            secrets.create(&PostParams::default(), &serde_json::from_value(copy).unwrap()).await.unwrap();
        }
        self.kubectl(&["-n", NAMESPACE, "apply", "-f", "benches/floor-tls-statefulset.yaml"]);
        let floor = self.figures().await;
        self.clear("statefulsets");
        (ours, floor)
    }

    fn clear(&self, kind: &str) {
        for kinds in [kind, "pvc,secrets,services"] {
            self.kubectl(&["-n", NAMESPACE, "delete", kinds, "--all", "--cascade=foreground"]);
        }
    }

    async fn figures(&self) -> Figures {
        let (api, mut pods) = (Api::<Pod>::namespaced(self.client.clone(), NAMESPACE), Vec::new());
        until("three members are ready", async || {
            pods = api.list(&ListParams::default()).await.unwrap().items;
            pods.len() == 3 && pods.iter().all(is_ready)
        })
        .await;
        let members =
            join_all(pods.iter().map(async |pod| dial(&self.client, "main", pod).await.unwrap())).await;
        let [puts, slow_put] =
            rate(&members, async |etcd, key| drop(etcd.put(key, [b'x'; 256], None).await.unwrap())).await;
        let [reads, slow_read] =
            rate(&members, async |etcd, key| drop(etcd.get(key, None).await.unwrap())).await;
        [puts, slow_put, reads, slow_read]
    }
}

/// Requests a second, and their 99th percentile in milliseconds. Each client waits for its answer.
async fn rate(members: &[Etcd], request: impl AsyncFn(&mut Etcd, String)) -> [f64; 2] {
    let end = Instant::now() + LENGTH;
    let client = async |(number, mut etcd): (usize, Etcd)| {
        let mut times = Vec::new();
        while Instant::now() < end {
            let begun = Instant::now();
            request(&mut etcd, format!("/{number}/{}", times.len() % 100)).await;
            times.push(begun.elapsed());
        }
        times
    };
    let mut times =
        join_all(members.iter().cycle().take(CLIENTS).cloned().enumerate().map(client)).await.concat();
    times.sort_unstable();
    let count = f64::from(u32::try_from(times.len()).unwrap());
    [count / LENGTH.as_secs_f64(), times.get(times.len() / 100 * 99).unwrap().as_secs_f64() * 1000.0]
}
