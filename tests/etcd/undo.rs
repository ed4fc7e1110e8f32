//! `restore-keys --undo` and `history --prefix`, with real etcds.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use etcd_client::{CompactionOptions, DeleteOptions, GetOptions, Permission, PutOptions};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use quorate_real_etcd::etcd::{Etcd, MESSAGE, Settings};
use quorate_real_etcd::programs::until;
use quorate_report::grouped;
use quorate_support::size::{full, minors};
use serde_json::{Value, from_value, json};
use tempfile::TempDir;

use crate::backup::{save, urls};
use crate::moments::{follow, has_a_snapshot};
use crate::program::quorate;
use crate::restores::apiserver;

/// Runs a command on the etcd, and on the store if there is one.
pub(crate) fn run(command: &str, etcd: &Etcd, store: Option<&Path>) -> (Option<i32>, String) {
    let (endpoints, from) =
        (format!("--endpoints={}", urls(etcd)), store.map(|store| format!("--from={}", store.display())));
    quorate(&command.split(' ').chain([endpoints.as_str()]).chain(from.as_deref()).collect::<Vec<_>>())
}

pub(crate) fn succeeds(command: &str, etcd: &Etcd, store: Option<&Path>) -> String {
    let (code, output) = run(command, etcd, store);
    assert_eq!(code, Some(0), "{command}: {output}");
    output
}

async fn values(etcd: &Etcd, prefix: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut keys = etcd.client().await.kv_client().max_decoding_message_size(MESSAGE);
    let found = keys.get(prefix, Some(GetOptions::new().with_prefix())).await.unwrap();
    found.kvs().iter().map(|pair| (pair.key().to_vec(), pair.value().to_vec())).collect()
}

/// All keys below /app/, as `name=value`.
pub(crate) async fn listed(etcd: &Etcd) -> String {
    let pair =
        |(key, value): (Vec<u8>, Vec<u8>)| format!("{}={}", key[5..].escape_ascii(), value.escape_ascii());
    values(etcd, "/app/").await.into_iter().map(pair).collect::<Vec<_>>().join(" ")
}

/// Returns the revision of the deletion.
pub(crate) async fn delete(etcd: &Etcd, prefix: &str) -> i64 {
    let deleted = etcd.client().await.delete(prefix, Some(DeleteOptions::new().with_prefix())).await.unwrap();
    deleted.header().unwrap().revision()
}

pub(crate) async fn compact(etcd: &Etcd) {
    let physical = Some(CompactionOptions::new().with_physical());
    etcd.client().await.compact(etcd.head().await, physical).await.unwrap();
}

pub(crate) async fn has_stored(store: &Path, revision: i64) {
    let has_it = |file: std::fs::DirEntry| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.ends_with(".log")
            && name.split('-').nth(3).is_some_and(|last| last.parse::<i64>().unwrap() >= revision)
    };
    until("the store has the revision", async || std::fs::read_dir(store).unwrap().flatten().any(has_it))
        .await;
}

#[tokio::test]
async fn the_last_deletion_is_undone_without_a_backup_and_later_writes_stay() {
    for minor in minors() {
        let etcd = Etcd::start(Settings::of(minor).members(3)).await;
        let mut client = etcd.client().await;
        let lease = client.lease_grant(3600, None).await.unwrap().id();
        for key in ["/app/obsolete", "/app/order", "/app/price", "/app/stock"] {
            etcd.put(key, "old").await;
        }
        let intended = delete(&etcd, "/app/obsolete").await;
        etcd.put("/app/price", "new").await;
        client.put("/app/lock", "owner", Some(PutOptions::new().with_lease(lease))).await.unwrap();
        let accident = delete(&etcd, "/app/").await;
        etcd.put("/app/stock", "later").await;
        client.put("/app/session", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
        client.lease_revoke(lease).await.unwrap();

        let preview = succeeds("restore-keys --prefix=/app/ --undo", &etcd, None);
        let expected = format!(
            "The last deletion below /app/: 3 keys at revision {accident}.\n\
             Compared with revision {}: 0 unchanged.\n\
             2 deleted, to restore:\n  /app/order\n  /app/price\n\
             1 changed, left alone (--overwrite reverts them):\n  /app/stock\n\
             1 deleted with their leases, not restored.\n\
             The deletion before it: 1 key at revision {intended}. To undo both, add --undo --revision={}.\n\
             Nothing was written. To write these keys, run:\n  \
             quorate restore-keys --endpoints='{}' --prefix=/app/ --undo --revision={0} --until={} --yes\n",
            accident - 1,
            intended - 1,
            urls(&etcd),
            etcd.head().await
        );
        assert_eq!((preview, listed(&etcd).await), (expected, "stock=later".to_owned()));
        for _ in 0..2 {
            succeeds("restore-keys --prefix=/app/ --undo --yes", &etcd, None);
            assert_eq!(listed(&etcd).await, "order=old price=new stock=later");
        }
        succeeds(
            &format!("restore-keys --prefix=/app/ --undo --yes --revision={}", intended - 1),
            &etcd,
            None,
        );
        assert_eq!(listed(&etcd).await, "obsolete=old order=old price=new stock=later");
        succeeds("restore-keys --prefix=/app/ --undo --yes --overwrite", &etcd, None);
        assert_eq!(listed(&etcd).await, "obsolete=old order=old price=new stock=old");

        for state in ["", " --revision=3"] {
            let (code, output) = run(&format!("restore-keys --prefix=/ap/ --undo --yes{state}"), &etcd, None);
            assert!(code == Some(1) && output.contains("Check the prefix"), "{output}");
        }
        assert_eq!(run("restore-keys --prefix=/app/ --undo --revision=9999", &etcd, None).0, Some(3));
        compact(&etcd).await;
        let (code, output) = run("restore-keys --prefix=/app/ --undo --yes", &etcd, None);
        assert!(code == Some(1) && output.contains("earlier deletions are not known"), "{output}");
        let (code, output) = run("restore-keys --prefix=/app/ --undo --yes --revision=2", &etcd, None);
        assert!(code == Some(2) && output.contains("nothing was written"), "{output}");
    }
}

#[tokio::test]
async fn a_series_that_a_compaction_and_a_backup_have_cut_is_whole_with_the_store() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let store = store.path();
    for key in ["a", "b", "c", "d"] {
        etcd.put(format!("/app/{key}"), "old").await;
    }
    let _follower = follow(&etcd, store);
    has_a_snapshot(store).await;
    etcd.put("/app/a", "new").await;
    let first = delete(&etcd, "/app/a").await;
    assert_eq!(save(&etcd, store).0, Some(0));
    etcd.put("/app/d", "new").await;
    has_stored(store, delete(&etcd, "/app/b").await).await;
    compact(&etcd).await;
    delete(&etcd, "/app/c").await;
    let last = delete(&etcd, "/app/d").await;

    let alone = succeeds("restore-keys --prefix=/app/ --undo", &etcd, None);
    assert!(alone.contains(": 2 keys at") && alone.contains("may have begun earlier"), "{alone}");
    let history = succeeds("history /app/ --prefix -o json", &etcd, Some(store));
    let rows = serde_json::from_str::<Value>(&history).unwrap()["changes"].clone();
    let row = |row: &Value| json!([row["change"], row["count"], row["firstKey"], row["time"].is_string()]);
    let expected = json!([
        ["deleted", 3, "/app/b", true],
        ["written", 1, "/app/d", true],
        ["deleted", 1, "/app/a", true],
        ["written", 1, "/app/a", true]
    ]);
    assert_eq!(rows.as_array().unwrap().iter().map(row).collect::<Value>(), expected);
    let whole = succeeds("restore-keys --prefix=/app/ --undo --yes", &etcd, Some(store));
    assert!(whole.contains(&format!("4 keys at revisions {first} to {last}, 20")), "{whole}");
    assert!(!whole.contains("may have begun"), "{whole}");
    assert_eq!(listed(&etcd).await, "a=new b=old c=old d=new");
}

#[tokio::test]
async fn a_store_that_cannot_be_read_does_not_hinder_etcds_own_history() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let follower = follow(&etcd, store.path());
    has_a_snapshot(store.path()).await;
    etcd.put("/app/a", "1").await;
    has_stored(store.path(), delete(&etcd, "/app/").await).await;
    drop(follower);
    for file in std::fs::read_dir(store.path()).unwrap().map(|file| file.unwrap().path()) {
        if file.extension().is_some_and(|ending| ending == "log") {
            std::fs::write(file, "damaged").unwrap();
        }
    }
    let history = succeeds("history /app/ --prefix", &etcd, Some(store.path()));
    assert!(history.contains("deleted  /app/a") && history.contains("The backup is not used"), "{history}");
    let output = succeeds("restore-keys --prefix=/app/ --undo --yes", &etcd, Some(store.path()));
    assert!(output.starts_with("The backup is not used: "), "{output}");
    assert_eq!(listed(&etcd).await, "a=1");
}

#[tokio::test]
async fn the_listing_of_a_backup_tells_of_later_values_and_its_advice_gives_them() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let store = store.path();
    let saved = etcd.put("/app/price", "old").await;
    assert_eq!(save(&etcd, store).0, Some(0));
    let listing = format!("restore-keys --prefix=/app/ --revision={saved}");
    etcd.put("/app/price", "new").await;
    let newer = etcd.put("/app/order", "1").await;
    delete(&etcd, "/app/").await;
    let outdated = succeeds(&listing, &etcd, Some(store));
    assert!(outdated.contains("2 deleted keys were written after this revision"), "{outdated}");
    assert!(outdated.contains("use --undo: without a state"), "{outdated}");
    let (code, lacking) = run(&format!("restore-keys --prefix=/app/ --revision={newer}"), &etcd, Some(store));
    assert!(code == Some(2) && lacking.contains("add --undo"), "{lacking}");
    succeeds(&format!("{listing} --undo --yes"), &etcd, Some(store));
    assert_eq!(listed(&etcd).await, "price=new");
    succeeds("restore-keys --prefix=/app/ --undo --yes", &etcd, Some(store));
    assert_eq!(listed(&etcd).await, "order=1 price=new");

    let saved = etcd.head().await;
    let current = TempDir::new().unwrap();
    assert_eq!(save(&etcd, current.path()).0, Some(0));
    delete(&etcd, "/app/").await;
    let quiet =
        succeeds(&format!("restore-keys --prefix=/app/ --revision={saved}"), &etcd, Some(current.path()));
    assert!(!quiet.contains("written after"), "{quiet}");
    compact(&etcd).await;
    let unknown = succeeds(&listing, &etcd, Some(store));
    assert!(
        unknown.contains("may have been written after this revision") && !unknown.contains("--undo"),
        "{unknown}"
    );
}

#[tokio::test]
async fn latest_has_the_write_from_just_before_the_command() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let _follower = follow(&etcd, store.path());
    has_a_snapshot(store.path()).await;
    has_stored(store.path(), etcd.put("/app/price", "old").await).await;
    etcd.put("/app/price", "new").await;
    succeeds("restore-keys --prefix=/app/ --at=latest --overwrite --yes", &etcd, Some(store.path()));
    assert_eq!(listed(&etcd).await, "price=new");
}

#[tokio::test]
async fn undo_says_that_it_needs_root() {
    let (mut etcd, directory) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.enable_auth().await;
    etcd.user("app", "password", vec![Permission::read_write("").with_all_keys()]).await;
    let file = directory.path().join("password");
    std::fs::write(&file, "password").unwrap();
    let command = format!("restore-keys --prefix=/app/ --undo --user=app --password-file={}", file.display());
    let (code, output) = run(&command, &etcd, None);
    assert!(code == Some(4) && output.contains("root"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_a_kube_apiserver_get_their_last_values_back() {
    const PREFIX: &str = "/registry/configmaps/shop/";
    let objects: usize = if full() { 100_000 } else { 1000 };
    let (etcd, directory, store) =
        (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap(), TempDir::new().unwrap());
    let flags = ["--etcd-compaction-interval=0", "--watch-cache=false"];
    let (_apiserver, client) = apiserver(&etcd.url(etcd.address(0)), directory.path(), &flags).await;
    for name in ["shop", "batch"] {
        let namespace = from_value(json!({"metadata": {"name": name}})).unwrap();
        Api::<Namespace>::all(client.clone()).create(&PostParams::default(), &namespace).await.unwrap();
    }
    let write = async |namespace: &str, number: usize, text: String| {
        let (maps, name) = (Api::<ConfigMap>::namespaced(client.clone(), namespace), format!("map-{number}"));
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"text": text}});
        maps.patch(&name, &PatchParams::apply("test"), &Patch::Apply(map)).await.unwrap();
    };
    stream::iter(0..objects)
        .for_each_concurrent(32, |number| write("shop", number, "first".to_owned()))
        .await;
    let _follower = follow(&etcd, store.path());
    has_a_snapshot(store.path()).await;
    let other_writes = async {
        for number in 0..usize::MAX {
            write("batch", number % 50, number.to_string()).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let rounds = async {
        for (round, (is_key_by_key, is_compacted)) in
            [(false, false), (true, false), (false, true), (true, true)].into_iter().enumerate()
        {
            let text = format!("round {round}");
            stream::iter((0..objects).step_by(10))
                .for_each_concurrent(32, |number| write("shop", number, text.clone()))
                .await;
            let before = values(&etcd, PREFIX).await;
            assert_eq!(before.len(), objects);
            if is_key_by_key {
                let keys = etcd.client().await.kv_client();
                let delete_one =
                    async |key: &Vec<u8>| drop(keys.clone().delete(key.clone(), None).await.unwrap());
                stream::iter(before.keys()).for_each_concurrent(8, delete_one).await;
            } else {
                delete(&etcd, PREFIX).await;
            }
            if is_compacted {
                // The other writes go on, and compacting them before they are stored would leave a gap in the store.
                let stored = etcd.head().await;
                has_stored(store.path(), stored).await;
                // A physical compaction of this many keys can take longer than a request may.
                etcd.client().await.compact(stored, None).await.unwrap();
            }
            let (mut command, begun) =
                (tokio::process::Command::new(env!("CARGO_BIN_EXE_quorate")), Instant::now());
            command.args([
                "restore-keys",
                "--undo",
                "--yes",
                "--prefix",
                PREFIX,
                "--endpoints",
                &urls(&etcd),
            ]);
            if is_compacted {
                command.arg("--from").arg(store.path());
            }
            let done = command.output().await.unwrap();
            let output = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
            assert!(
                done.status.success() && output.contains(&format!(": {} keys at", grouped(objects))),
                "{output}"
            );
            let took = begun.elapsed();
            println!(
                "measured: {objects} keys, key by key {is_key_by_key}, from the store {is_compacted}: {took:.1?}"
            );
            assert!(values(&etcd, PREFIX).await == before, "round {round} has restored other values");
            let map = Api::<ConfigMap>::namespaced(client.clone(), "shop").get("map-10").await.unwrap();
            assert_eq!(map.data.unwrap()["text"], text);
        }
    };
    tokio::select! {
        () = rounds => {}
        () = other_writes => unreachable!(),
    }
}
