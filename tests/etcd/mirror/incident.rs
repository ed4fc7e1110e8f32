//! An incident of an older mirror, and its consequences.
//!
//! That mirror of a quiet prefix lost its place in the source's history, because other clients wrote a thousand times
//! outside of the prefix. Its reload wiped the target, and a change of the prefix needed a freeze of all writes.

use std::time::Duration;

use quorate_mirror::store::checkpoint::Position;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Settings, Side};

use super::{Mirror, alike, checkpoint, held, level, pass};
use crate::antagonist::{Antagonist, COMPACTION, DISTANCE, IGNORE, LOCKS, OTHERS, PREFIX, probe};
use crate::judge::judge;

/// Writes per second outside of the prefix, and for how long: from the rate of the incident to the one that broke the
/// old mirror.
const ANTAGONISTS: [(u32, Duration); 3] =
    [(25, Duration::from_secs(3)), (100, Duration::from_secs(3)), (700, Duration::from_secs(12))];
/// Number of revisions that the old mirror's source kept.
const HISTORY: i64 = 1000;

/// The mirror must not have been affected by the other clients' writes.
async fn undisturbed(mirror: &mut Mirror) {
    assert!(mirror.is_running(), "it ended: {}", mirror.said());
    for counter in ["resyncs_total", "stopped"] {
        let value = mirror.metric(counter).await;
        assert!(value == 0.0, "{counter} is {value}");
    }
}

/// A lock that only the target has, and that no mirror may touch.
async fn own_locks(target: &Side) -> Vec<u8> {
    let key = format!("{LOCKS}/own").into_bytes();
    target.etcd.put(key.clone(), "ours").await;
    key
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_prefix_keeps_its_place_during_the_writes_of_others() {
    let start = || Side::start(Settings::of("3.6"));
    let (source, narrow, whole) = tokio::join!(start(), start(), start());
    let recorded = [source.etcd.record().await, narrow.etcd.record().await];
    source.etcd.fill(PREFIX, 500, 100).await;
    source.etcd.fill(OTHERS, 500, 100).await;
    let lock = own_locks(&whole).await;
    for target in [&narrow, &whole] {
        target.distance(DISTANCE);
    }
    let mut mirrors = [
        Mirror::start(&source, &narrow, &["--prefix", PREFIX]),
        Mirror::start(&source, &whole, &[IGNORE[0], IGNORE[1], "--initial-sync", "fail"]),
    ];
    alike(&source, PREFIX, &narrow, PREFIX).await;
    alike(&source, PREFIX, &whole, PREFIX).await;
    let before = held(&narrow, PREFIX).await;

    let antagonist = Antagonist::start(&source.client().await, 1);
    for (rate, length) in ANTAGONISTS {
        antagonist.set_rate(rate);
        if rate < 700 {
            pass(length).await;
            continue;
        }
        let is_enough = |time| {
            let [writes, compactions] = antagonist.counts();
            time >= length && writes > 5_000 && compactions > 10
        };
        let lags = probe(&source, [&narrow, &whole], is_enough).await;
        println!(
            "measured: 99 of 100 changes took less than {lags:?} at {rate} writes a second and {DISTANCE:?}"
        );
        for target in [&narrow, &whole] {
            level(&source, target).await;
        }
    }
    let [writes, compactions] = antagonist.end().await;
    println!("measured: {writes} writes outside of the prefix, history discarded {compactions} times");
    for mirror in &mut mirrors {
        undisturbed(mirror).await;
    }
    // The checkpoint moved on without any change in the prefix.
    let head = source.etcd.head().await;
    for target in [&narrow, &whole] {
        let reached = level_within(target, head - HISTORY).await;
        assert!(reached > head - HISTORY, "{reached} of {head}");
    }
    let after = held(&narrow, PREFIX).await;
    let rewritten = before.iter().filter(|(key, held)| after.get(*key) != Some(held)).count();
    assert_eq!(rewritten, 0, "unchanged keys were written");
    for (key, held) in whole.etcd.held(LOCKS).await {
        assert_eq!((key, held.value), (lock.clone(), b"ours".to_vec()), "an ignored key was copied");
    }
    let verdict = judge(
        &recorded[0].all(&source.etcd).await,
        &recorded[1].all(&narrow.etcd).await,
        |key| key.starts_with(PREFIX.as_bytes()).then(|| key.to_vec()),
        |key| key.starts_with(PREFIX.as_bytes()),
    );
    println!("measured: {verdict:?}");
    // A busy machine sends fewer probes. Each one that arrives has a checkpoint of its own.
    let probes = verdict.changes - before.len();
    assert!(probes > 0 && verdict.exact >= probes, "{verdict:?}");
}

/// The checkpoint's revision, once it is above the given one.
async fn level_within(target: &Side, revision: i64) -> i64 {
    let mut reached = 0;
    until("the checkpoint has moved on", async || {
        reached = checkpoint(target).await.unwrap().position.revision();
        reached > revision
    })
    .await;
    reached
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_that_was_down_for_the_whole_gap_writes_only_what_differs() {
    let start = || Side::start(Settings::of("3.6"));
    let (source, target) = tokio::join!(start(), start());
    source.etcd.fill(PREFIX, 2_000, 100).await;
    source.etcd.fill(OTHERS, 500, 100).await;
    source.etcd.put(format!("{LOCKS}/1"), "held").await;
    let lock = own_locks(&target).await;
    target.distance(DISTANCE);
    let mirror = Mirror::start(&source, &target, &IGNORE);
    level(&source, &target).await;
    mirror.kill();
    for number in 0..100 {
        source.etcd.delete(format!("{PREFIX}{number:05}")).await;
    }
    for number in 100..150 {
        source.etcd.put(format!("{PREFIX}{number:05}"), "changed").await;
    }
    source.etcd.fill("/catalogs/new", 30, 100).await;
    source.etcd.fill(&format!("{LOCKS}/"), 3_000, 10).await;
    source.etcd.compact().await;

    let recorded = target.etcd.record().await;
    let mirror = Mirror::start(&source, &target, &IGNORE);
    level(&source, &target).await;
    assert!(mirror.metric("resyncs_total").await >= 1.0, "nothing had to be compared: {}", mirror.said());
    let mut changes = recorded.all(&target.etcd).await;
    changes.retain(|change| !change.key.starts_with(b"/__quorate/"));
    let deletes = changes.iter().filter(|change| change.value.is_none()).count();
    assert_eq!((deletes, changes.len()), (100, 180), "deletes, and all changes, of the target");
    alike(&source, PREFIX, &target, PREFIX).await;
    alike(&source, OTHERS, &target, OTHERS).await;
    let locks = target.etcd.held(LOCKS).await;
    assert_eq!(locks.into_keys().collect::<Vec<_>>(), [lock], "ignored keys");
}

/// The prefix changes from `/catalogs` to `/` while all clients write: one edit, and then a scan that leaves equal keys
/// alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_prefix_is_changed_without_a_freeze_of_writes() {
    let start = || Side::start(Settings::of("3.6"));
    let (source, target) = tokio::join!(start(), start());
    source.etcd.fill(PREFIX, 2_000, 100).await;
    source.etcd.fill(OTHERS, 1_000, 100).await;
    target.distance(DISTANCE);
    let mirror = Mirror::start(&source, &target, &["--prefix", PREFIX, IGNORE[0], IGNORE[1]]);
    level(&source, &target).await;
    let antagonist = Antagonist::start(&source.client().await, 200);
    let before = held(&target, PREFIX).await;
    assert_eq!(mirror.terminate().await.code, Some(0));
    let recorded = target.etcd.record().await;

    let mut mirror = Mirror::start(&source, &target, &IGNORE);
    let streams = async || {
        let position = checkpoint(&target).await.unwrap().position;
        matches!(position, Position::Stream { .. }) && !held(&target, OTHERS).await.is_empty()
    };
    until("the whole keyspace is there", streams).await;
    pass(COMPACTION).await;
    until("the others have written and compacted", async || {
        let [writes, compactions] = antagonist.counts();
        writes > 200 && compactions > 1
    })
    .await;
    assert!(mirror.is_running(), "{}", mirror.said());
    let [writes, compactions] = antagonist.end().await;
    println!("measured: {writes} writes meanwhile, history discarded {compactions} times");
    source.etcd.put(format!("{OTHERS}last"), "1").await;
    level(&source, &target).await;
    alike(&source, PREFIX, &target, PREFIX).await;
    alike(&source, OTHERS, &target, OTHERS).await;
    let after = held(&target, PREFIX).await;
    assert_eq!(before, after, "what was there was written again");
    let deletes = recorded.all(&target.etcd).await.into_iter().filter(|change| change.value.is_none());
    assert_eq!(deletes.count(), 0, "something was wiped");
    assert!(target.etcd.held(LOCKS).await.is_empty(), "an ignored key was copied");
}

/// Its checkpoint must move although no key of the prefix changes, and survive a kill.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_prefix_beside_a_busy_one_keeps_its_place_in_the_history() {
    let start = || Side::start(Settings::of("3.6"));
    let (source, target) = tokio::join!(start(), start());
    source.etcd.put(format!("{PREFIX}a"), "1").await;
    let mirror = Mirror::start(&source, &target, &["--prefix", PREFIX]);
    alike(&source, PREFIX, &target, PREFIX).await;
    // Far more than the history that the old mirror's source kept, and all of it compacted.
    source.etcd.fill("/locks/", 3_000, 10).await;
    let mut client = source.client().await;
    for _ in 0..700 {
        client.put("/locks/one", "x", None).await.unwrap();
    }
    let head = source.etcd.compact().await;
    let before = level_within(&target, head - 600).await;
    mirror.kill();
    let _mirror = Mirror::start(&source, &target, &["--prefix", PREFIX]);
    source.etcd.put(format!("{PREFIX}b"), "2").await;
    alike(&source, PREFIX, &target, PREFIX).await;
    assert!(level(&source, &target).await.position.revision() > before);
}
