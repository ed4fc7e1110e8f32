//! A real kube-apiserver moves between the sites of a pair, and a client-go informer stays connected to its address.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use quorate_mirror::agent::config::{ClientsRestart, Fence, Revisions};
use quorate_real_etcd::Pair;
use quorate_real_etcd::programs::{Running, own_addresses, until};
use quorate_support::programs::tool;
use serde_json::json;
use tempfile::TempDir;

use super::sites::Sites;
use super::{full, level, pass};
use crate::fenced_pair::File;
use crate::restores::apiserver_at;

fn cache(informer: &mut Running) -> String {
    writeln!(informer.0.stdin.as_mut().unwrap()).unwrap();
    let mut line = String::new();
    BufReader::new(informer.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    line.trim().to_owned()
}

async fn put(maps: &Api<ConfigMap>, name: &str, value: &str) {
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}});
    maps.patch(name, &PatchParams::apply("test"), &Patch::Apply(object)).await.unwrap();
}

async fn list(maps: &Api<ConfigMap>) -> String {
    let all = maps.list(&ListParams::default()).await.unwrap().items;
    let each = all.iter().map(|one| format!("{}={}", one.name_any(), one.data.as_ref().unwrap()["value"]));
    each.collect::<Vec<_>>().join(" ")
}

/// Moves the apiserver this often: the second time late, and the fourth time because its site is lost. Returns the informer's cache and a list.
async fn after_moves(revisions: Option<Revisions>, moves: usize) -> (String, String) {
    let pair = Pair::of("3.6").await;
    let mut client = pair.source.client().await;
    // The mirror copies only the last of them, so the other site's revision is far lower.
    for _ in 0..3000 {
        client.put("/often", "1", None).await.unwrap();
    }
    let mut file = File::of(&pair);
    file.change(|config| {
        (config.fence, config.clients_restart) =
            (Some(Fence::Manual), revisions.map(|_| ClientsRestart { term: 1 }));
    });
    let (mut sites, folder, [address, _]) =
        (Sites::of(pair, file, revisions), TempDir::new().unwrap(), own_addresses());
    let mut command = Command::new(tool("informer"));
    command
        .args([&format!("https://{address}"), "secret"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut informer = Running::start(&mut command);
    for round in 0..=moves {
        let active = round % 2;
        if round == 4 {
            sites.lose(1 - active);
            sites.give_up(active).await;
        } else {
            sites.commit(active, None);
            sites.agreed(active).await;
        }
        if round == 2 {
            pass(Duration::from_secs(if full() { 600 } else { 5 })).await;
        }
        let etcd = &sites.side(active).etcd;
        let (_apiserver, client) =
            apiserver_at(address, &etcd.url(etcd.address(0)), folder.path(), &[]).await;
        let maps = Api::<ConfigMap>::namespaced(client, "default");
        put(&maps, "changed", &round.to_string()).await;
        put(&maps, &format!("of-{round}"), "1").await;
        if let Some(earlier) = round.checked_sub(1) {
            maps.delete(&format!("of-{earlier}"), &DeleteParams::default()).await.unwrap();
        }
        let listed = list(&maps).await;
        if revisions.is_some() && round > 0 {
            pass(Duration::from_secs(20)).await;
        } else {
            until("the cache equals a list", async || cache(&mut informer) == listed).await;
        }
        if round == moves {
            return (cache(&mut informer), listed);
        }
        if round == 3 {
            // The informer sees an object that the other site never gets.
            level(sites.side(active), sites.side(1 - active)).await;
            sites.cut(true);
            put(&maps, "lost", "1").await;
            until("the cache has it", async || cache(&mut informer).contains("lost=1")).await;
        }
    }
    unreachable!("the last round returns")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_informer_is_right_after_three_switches_and_a_loss() {
    let (cache, listed) = after_moves(None, 4).await;
    assert_eq!((cache.as_str(), listed.as_str()), ("changed=4 of-4=1", "changed=4 of-4=1"));
}

/// Why such a switchover needs a confirmation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_independent_revisions_it_silently_misses_changes() {
    let (cache, listed) = after_moves(Some(Revisions::Independent), 1).await;
    assert_eq!((cache.as_str(), listed.as_str()), ("changed=0 of-0=1", "changed=1 of-1=1"));
}
