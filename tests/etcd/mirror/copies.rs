//! A mirror at its usual work: a first copy, restarts, edits of its flags, a second agent, a promotion, and what can be
//! seen of it.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::PutOptions;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Held, Pair, Settings, Side};

use super::{Ended, Mirror, alike, delete_below, ended, held, level};

/// Number of keys that were written again.
fn rewritten(before: &BTreeMap<Vec<u8>, Held>, after: &BTreeMap<Vec<u8>, Held>) -> usize {
    after
        .iter()
        .filter(|(key, held)| before.get(*key).is_some_and(|old| old.modified != held.modified))
        .count()
}

/// Runs a command that needs only the target.
pub(super) fn at_target(verb: &str, target: &Side) -> Ended {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["mirror", verb, "--target", &target.endpoints()]);
    let output = command.args((verb == "promote").then_some("--clients-restart")).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    Ended { code: output.status.code(), said }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_is_made_followed_and_taken_up_again_after_a_kill_and_a_compaction() {
    let Pair { source, target } = &Pair::of("3.6").await;
    let flags = ["--prefix", "/a/", "--target-prefix", "/b/"];
    source.etcd.fill("/a/k", 5_000, 100).await;
    source.etcd.fill("/elsewhere/", 100, 10).await;
    let mirror = Mirror::start(source, target, &flags);
    alike(source, "/a/", target, "/b/").await;
    source.etcd.put("/a/new", "1").await;
    delete_below(source, "/a/k000").await;
    alike(source, "/a/", target, "/b/").await;
    assert!(held(target, "/elsewhere/").await.is_empty());
    mirror.kill();
    let before = held(target, "/b/").await;
    // Without history, only a scan can find the deletes of a gap.
    delete_below(source, "/a/k001").await;
    source.etcd.put("/a/k00500", "changed").await;
    source.etcd.compact().await;
    let mirror = Mirror::start(source, target, &flags);
    alike(source, "/a/", target, "/b/").await;
    level(source, target).await;
    let after = held(target, "/b/").await;
    assert_eq!((rewritten(&before, &after), after.len()), (1, 5_001 - 200), "only what differed was written");
    source.etcd.put("/a/last", "1").await;
    alike(source, "/a/", target, "/b/").await;
    assert_eq!(mirror.terminate().await.code, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_only_the_target_has_are_not_changed_without_permission() {
    let Pair { source, target } = &Pair::of("3.6").await;
    for (side, key, value) in [
        (source, "/a", "1"),
        (source, "/b", "1"),
        (source, "/c", "1"),
        (target, "/b", "2"),
        (target, "/d", "1"),
    ] {
        side.etcd.put(key, value).await;
    }
    let before = held(target, "").await;
    let refused = ended(source, target, &["--once"]).await;
    assert_eq!(refused.code, Some(10), "{}", refused.said);
    assert!(refused.said.contains("keys with other values: 1, only in the target: 1"), "{}", refused.said);
    let after = held(target, "").await;
    assert!(before.iter().all(|(key, held)| after.get(key) == Some(held)), "{after:?}");
    let dry = ended(source, target, &["--dry-run"]).await;
    assert_eq!(dry.code, Some(1), "{}", dry.said);
    let overwritten = ended(source, target, &["--once", "--initial-sync", "overwrite"]).await;
    assert_eq!(overwritten.code, Some(10), "pruning was not permitted");
    let done = ended(source, target, &["--once", "--initial-sync", "overwrite", "--prune"]).await;
    assert_eq!(done.code, Some(0), "{}", done.said);
    alike(source, "", target, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_target_is_left_alone_and_says_how_far_it_had_come() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.fill("/k", 100, 10).await;
    let mut client = source.client().await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("/lock", "held", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    assert_eq!(ended(source, target, &["--once"]).await.code, Some(0));
    assert_ne!(held(target, "/lock").await[b"/lock".as_slice()].lease, 0, "parked");
    let promoted = at_target("promote", target);
    assert_eq!(promoted.code, Some(0), "{}", promoted.said);
    for words in ["promoted in term 1", "1 keys that had a lease"] {
        assert!(promoted.said.contains(words), "{}", promoted.said);
    }
    source.etcd.put("/k", "too late").await;
    let refused = ended(source, target, &["--once"]).await;
    assert_eq!(refused.code, Some(14), "{}", refused.said);
    assert!(!held(target, "").await.contains_key(b"/k".as_slice()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wider_prefix_is_one_edit() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.fill("/catalogs/k", 200, 10).await;
    source.etcd.fill("/inventory/locks/etcd/", 10, 10).await;
    source.etcd.fill("/other/k", 200, 10).await;
    assert_eq!(ended(source, target, &["--once", "--prefix", "/catalogs/"]).await.code, Some(0));
    let before = held(target, "/catalogs/").await;
    let done = ended(source, target, &["--once", "--ignore", "/inventory/locks/etcd(/.*)?"]).await;
    assert_eq!(done.code, Some(0), "{}", done.said);
    assert_eq!(held(target, "/catalogs/").await, before, "what was there is not written again");
    assert_eq!(held(target, "/other/").await.len(), 200);
    assert!(held(target, "/inventory/").await.is_empty());
    // Removing the ignore pattern copies these keys; other keys of the target prevent that.
    target.etcd.put("/inventory/locks/etcd/own", "1").await;
    let refused = ended(source, target, &["--once"]).await;
    assert_eq!(refused.code, Some(10), "{}", refused.said);
    assert!(held(target, "/inventory/").await.contains_key(b"/inventory/locks/etcd/own".as_slice()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ranges_that_overlap_and_sides_that_are_one_are_refused() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.put("/a/b", "1").await;
    assert_eq!(ended(source, target, &["--once", "--prefix", "/a/", "--id", "one"]).await.code, Some(0));
    let refused = ended(source, target, &["--once", "--id", "two"]).await;
    assert_eq!(refused.code, Some(15), "{}", refused.said);
    assert!(refused.said.contains("\"one\""), "{}", refused.said);
    let same = ended(source, source, &["--once"]).await;
    assert_eq!(same.code, Some(3), "{}", same.said);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newer_of_two_agents_goes_on_and_the_older_ends() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.put("/a", "1").await;
    let mut first = Mirror::start(source, target, &[]);
    alike(source, "", target, "").await;
    let mut second = Mirror::start(source, target, &[]);
    let begun = Instant::now();
    until("the first one ends", async || {
        source.etcd.put("/a", format!("{:?}", begun.elapsed())).await;
        !first.is_running()
    })
    .await;
    assert_eq!(first.ended().await.code, Some(13));
    alike(source, "", target, "").await;
    assert!(second.is_running());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distance_to_the_target_does_not_set_the_rate() {
    let Pair { source, target } = &Pair::of("3.6").await;
    target.distance(Duration::from_millis(30));
    source.etcd.fill("/k", 20_000, 100).await;
    let done = ended(source, target, &["--once"]).await;
    assert_eq!(done.code, Some(0), "{}", done.said);
    // Each transaction costs a round trip, and raises the target's revision by one.
    let round_trips = target.etcd.client().await.status().await.unwrap().header().unwrap().revision();
    println!("measured: 20000 keys in {round_trips} transactions");
    assert!(round_trips < 200, "{round_trips} transactions");
    alike(source, "", target, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_it_does_can_be_seen() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.fill("/k", 10, 10).await;
    let mirror = Mirror::start(source, target, &[]);
    level(source, target).await;
    until("the metrics say that it is exact", async || mirror.metric("exact").await > 0.0).await;
    let lag = mirror.ask("/lag").await.unwrap();
    assert!(lag.lines().last().unwrap().parse::<f64>().unwrap() < 30.0, "{lag}");
    for path in ["/livez", "/readyz"] {
        assert!(mirror.ask(path).await.unwrap().contains("200 OK"), "{path}");
    }
    let shown = at_target("checkpoint", target);
    assert!(shown.said.contains("\"phase\": \"stream\""), "{}", shown.said);
}

/// etcd derives the cluster ID from the advertised peer URLs, which are the same with default flags.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_etcds_with_one_cluster_id_are_mirrored() {
    let url = "http://127.0.0.1:1";
    let settings = Settings::of("3.6")
        .flag("initial-advertise-peer-urls", url)
        .flag("initial-cluster", format!("m0={url}"));
    let Pair { source, target } = &Pair::start(settings.clone(), settings).await;
    let id = async |side: &Side| side.client().await.status().await.unwrap().header().unwrap().cluster_id();
    assert_eq!(id(source).await, id(target).await);
    source.etcd.fill("/k", 100, 10).await;
    let done = ended(source, target, &["--once"]).await;
    assert_eq!(done.code, Some(0), "{}", done.said);
    alike(source, "", target, "").await;
    let revision = source.etcd.head().await;
    assert_eq!(ended(source, source, &["--once"]).await.code, Some(3));
    assert_eq!(source.etcd.head().await, revision);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_at_the_target_gets_a_backlog_in_the_order_of_the_source() {
    let Pair { source, target } = &Pair::of("3.6").await;
    assert_eq!(ended(source, target, &["--once"]).await.code, Some(0));
    let recorder = target.etcd.record().await;
    source.etcd.put("/c/z-new", "pooled").await;
    source.etcd.put("/c/a-old", "depooled").await;
    assert_eq!(ended(source, target, &["--once"]).await.code, Some(0));
    let keys = recorder.all(&target.etcd).await.into_iter().map(|change| change.key);
    assert_eq!(keys.filter(|key| key.starts_with(b"/c/")).collect::<Vec<_>>(), [b"/c/z-new", b"/c/a-old"]);
}
