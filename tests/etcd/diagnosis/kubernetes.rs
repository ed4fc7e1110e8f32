//! The etcd of a real kube-apiserver, with many objects and one hot writer.

use std::time::Instant;

use futures::{StreamExt as _, stream};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use quorate_real_etcd::etcd::{Etcd, MESSAGE, Settings};
use quorate_real_etcd::programs::until;
use quorate_support::size::full;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, from_value, json};
use tempfile::TempDir;

use super::{changes, full_read, live, of, row};
use crate::restores::apiserver;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_resource_the_writer_and_the_changes_are_named() {
    let (objects, samples) = if full() { (200_000, 1000) } else { (5000, 100) };
    let (etcd, directory) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let (apiserver, client) = apiserver(
        &etcd.url(etcd.address(0)),
        directory.path(),
        &["--etcd-compaction-interval=0", "--watch-cache=false"],
    )
    .await;
    for name in ["shop", "batch"] {
        let namespace = from_value(json!({"metadata": {"name": name}})).unwrap();
        Api::<Namespace>::all(client.clone()).create(&PostParams::default(), &namespace).await.unwrap();
    }
    let create = async |number: usize| {
        let maps = Api::<ConfigMap>::namespaced(
            client.clone(),
            if number.is_multiple_of(4) { "shop" } else { "batch" },
        );
        let name = format!("report-{number}");
        maps.create(
            &PostParams::default(),
            &from_value(json!({"metadata": {"name": name}, "data": {"text": "x".repeat(300)}})).unwrap(),
        )
        .await
        .unwrap();
        if number.is_multiple_of(10) {
            maps.patch(&name, &PatchParams::default(), &Patch::Merge(json!({"data": {"more": "y"}})))
                .await
                .unwrap();
        }
        if number.is_multiple_of(100) {
            maps.delete(&name, &kube::api::DeleteParams::default()).await.unwrap();
        }
    };
    stream::iter(0..objects).for_each_concurrent(32, create).await;

    let leases = Api::<Lease>::namespaced(client.clone(), "shop");
    let hot = async {
        for number in 0..i32::MAX {
            let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "hot"}, "spec": {"leaseTransitions": number}});
            leases.patch("hot", &PatchParams::apply("test"), &Patch::Apply(lease)).await.unwrap();
        }
    };
    let begun = Instant::now();
    let frame = tokio::select! {
        frame = of(&etcd, &["top", "--count=1"]) => frame,
        () = hot => unreachable!(),
    };
    println!("measured: top names the writer after {:.1?}", begun.elapsed());
    assert_eq!(frame["hottestKeys"][0]["key"], "/registry/leases/shop/hot");
    assert!(
        row(&frame, "/registry/leases/shop/")["puts"].as_u64().unwrap() * 2
            > frame["all"]["puts"].as_u64().unwrap()
    );
    drop(apiserver);
    // Its leases would otherwise expire between two readings that must agree.
    let mut client = etcd.client().await;
    until("the apiserver's leases have ended", async || {
        let remaining = client.leases().await.unwrap();
        for lease in remaining.leases() {
            drop(client.lease_revoke(lease.id()).await);
        }
        remaining.leases().is_empty()
    })
    .await;

    let begun = Instant::now();
    let usage = of(&etcd, &["du"]).await;
    println!(
        "measured: du of {} keys in {} bytes takes {:.1?}",
        usage["all"]["keys"],
        usage["databaseBytes"],
        begun.elapsed()
    );
    assert_eq!(
        [&usage["prefixes"][1]["prefix"], &usage["prefixes"][2]["prefix"]],
        ["/registry/configmaps/", "/registry/configmaps/batch/"]
    );
    for prefix in ["/registry/", "/registry/configmaps/", "/registry/configmaps/shop/"] {
        assert_eq!(live(row(&usage, prefix)), full_read(&etcd, prefix).await, "{prefix}");
    }

    // etcd's own record of all changes is a watch from the first revision.
    let (mut known, head, mut seen) =
        (std::collections::BTreeMap::<String, Vec<(i64, i64)>>::new(), etcd.head().await, 0);
    let options = etcd_client::WatchOptions::new().with_from_key().with_start_revision(1);
    let mut watch = etcd
        .client()
        .await
        .watch_client()
        .max_decoding_message_size(MESSAGE)
        .watch([0], Some(options))
        .await
        .unwrap();
    while seen < head {
        for pair in watch.message().await.unwrap().unwrap().events().iter().map(|event| event.kv().unwrap()) {
            seen = pair.mod_revision();
            known.entry(pair.key_str().unwrap().to_owned()).or_default().insert(0, (seen, pair.version()));
        }
    }
    let (keys, mut deleted): (Vec<_>, _) = (known.iter().collect(), 0);
    for (key, expected) in keys.sample(&mut StdRng::seed_from_u64(1), samples) {
        let shown: Value = of(&etcd, &["history", key, "--limit=10000"]).await;
        assert_eq!(&changes(&shown), *expected, "{key}");
        deleted += usize::from(shown["exists"] == false);
    }
    println!(
        "measured: history agrees with a watch for {samples} random keys, of which {deleted} are deleted"
    );
}
