//! A kube-apiserver on a cluster with auth, whose members are busy and then ill.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use quorate_etcd::address::ClientIdentity;
use quorate_etcd::metrics::Metrics;
use serde_json::json;

use super::{apiserver, cluster, config_maps};
use crate::faults::disk::Device;
use crate::faults::harm::restarts;
use crate::support::{Story, dial, eventually, full, measured, story_alone};
use crate::users::secret;

const MEMBERS: [&str; 3] = ["main-0", "main-1", "main-2"];
const VALUE: usize = 32 << 10;
/// How long each fault lasts.
const LASTS: Duration = Duration::from_secs(40);
/// The number of threads that compete for each core.
const OVERLOAD: usize = 8;

/// The writes of the apiserver's client.
#[derive(Default)]
struct Writes {
    all: u32,
    failed: u32,
    longest_pause: Duration,
}

#[tokio::test]
async fn an_apiserver_leaves_a_member_whose_disk_stalls_and_a_busy_member_is_not_stopped() {
    story_alone("ill-apiserver", async |story| {
        cluster(story, story, json!({"quotaBackend": "2Gi", "resources": {"limits": {"memory": "2Gi"}}})).await;
        let mebibytes = if full() { 1024 } else { 100 };
        let etcd = story.etcd("main-0").await;
        let put = async |number: usize| {
            let put = async || etcd.kv_client().put(format!("large-{number}"), vec![b'x'; VALUE], None).await.ok();
            eventually("a value is written", put).await;
        };
        futures::stream::iter(0..(mebibytes << 20) / VALUE).for_each_concurrent(32, put).await;
        let process = apiserver(story, "tenant-a").await;
        let (maps, writes) = (config_maps(&process).await, RefCell::<Writes>::default());
        let report = |what: &str| {
            let Writes { all, failed, longest_pause } = writes.take();
            measured(&format!(
                "{what}, {mebibytes} MiB: {failed} of {all} writes through a kube-apiserver failed; longest pause {longest_pause:.1?}"
            ));
        };
        let faults = async {
            let containers = async || join_all(MEMBERS.map(|member| restarts(story, member))).await;
            let before = containers().await;
            let fields = secret(story, "main-operator").await.unwrap();
            let [authority, certificate, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| fields[name].clone().into_bytes());
            let root = ClientIdentity { authority, certificate, key };
            for address in story.addresses().await.values() {
                dial(address, Some(&root)).await.defragment().await.unwrap();
                story.healthy().await;
            }
            report("a user defragments each member");
            overload().await;
            report("all cores are overloaded");
            assert_eq!(story.healthy().await.slow_member, None);
            assert_eq!(containers().await, before, "a member was stopped");

            let stall = Device::of(story, busiest(story).await).await.stall();
            tokio::time::sleep(LASTS).await;
            let written = writes.borrow().all - writes.borrow().failed;
            tokio::time::sleep(Duration::from_secs(3)).await;
            assert!(writes.borrow().all - writes.borrow().failed > written, "the apiserver still waits");
            report("the disk of its member stalls");
            drop(stall);
        };
        tokio::select! { () = Box::pin(faults) => {}, () = write(&maps, &writes) => {} }
        story.healthy().await;
    })
    .await;
}

/// Writes ten times a second. Never returns.
async fn write(maps: &kube::Api<ConfigMap>, writes: &RefCell<Writes>) {
    let mut last = Instant::now();
    for number in 0..u64::MAX {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}, "data": {"number": number.to_string()}});
        let is_written = maps.patch("one", &PatchParams::apply("e2e"), &Patch::Apply(object)).await.is_ok();
        writes.replace_with(|writes| Writes {
            all: writes.all + 1,
            failed: writes.failed + u32::from(!is_written),
            longest_pause: writes.longest_pause.max(last.elapsed()),
        });
        if is_written {
            last = Instant::now();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn overload() {
    let spin = || {
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..OVERLOAD * std::thread::available_parallelism().unwrap().get() {
                scope.spawn(|| {
                    while !stop.load(Ordering::Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            std::thread::sleep(LASTS);
            stop.store(true, Ordering::Relaxed);
        });
    };
    tokio::task::spawn_blocking(spin).await.unwrap();
}

/// The member that gets the apiserver's writes, which are transactions.
async fn busiest(story: &Story) -> &'static str {
    let count = async |member| {
        let address = story.addresses().await[member].dial.replace(":2379", ":2381");
        let page = quorate_client::http::read(&address, "/metrics").await.unwrap();
        Metrics::parse(&String::from_utf8_lossy(&page))
            .sum("grpc_server_started_total", "grpc_method=\"Txn\"")
    };
    let before = join_all(MEMBERS.map(count)).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let grown = join_all(MEMBERS.map(count)).await.into_iter().zip(before).map(|(now, before)| now - before);
    grown.zip(MEMBERS).max_by(|one, other| one.0.total_cmp(&other.0)).unwrap().1
}
