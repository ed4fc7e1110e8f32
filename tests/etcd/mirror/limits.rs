//! Limits: revisions larger than a transaction, answers larger than a message, and targets with lower limits than the
//! source, or without space.

use std::time::Duration;

use etcd_client::{Txn, TxnOp};
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Recorder, Settings, Side};

use super::{MEMORY, Mirror, alike, checkpoint, delete_below, differences, ended, held, level, pass};
use crate::judge::{Verdict, judge};

/// Recorders of both sides.
struct Recorded([Recorder; 2]);

impl Recorded {
    async fn start(pair: &Pair) -> Self {
        Self([pair.source.etcd.record().await, pair.target.etcd.record().await])
    }

    /// Checks a mirror of the whole keyspace.
    async fn judge(&self, pair: &Pair) -> Verdict {
        let [source, target] = &self.0;
        let (source, target) = (source.all(&pair.source.etcd).await, target.all(&pair.target.etcd).await);
        let verdict = judge(&source, &target, |key| Some(key.to_vec()), |_| true);
        println!("measured: {verdict:?}");
        verdict
    }
}

/// Number of revisions in one answer of etcd.
const REVISIONS: u32 = 1_000;

fn puts(prefix: &str, count: usize, value: &str) -> Vec<TxnOp> {
    (0..count).map(|number| TxnOp::put(format!("{prefix}{number:05}"), value, None)).collect()
}

/// Case 8.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revision_of_any_size_arrives_whole_or_says_how_far_it_is() {
    let settings = Settings::of("3.6").flag("max-txn-ops", 10_000);
    let pair = Pair::start(settings, Settings::of("3.6")).await;
    let recorded = Recorded::start(&pair).await;
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    let sizes = [1, 127, 128, 129, 1_025, 4_031, 4_032, 4_033, 9_000];
    for size in sizes {
        let transaction = Txn::new().and_then(puts(&format!("/{size}/"), size, "v"));
        pair.source.client().await.txn(transaction).await.unwrap();
        level(&pair.source, &pair.target).await;
    }
    recorded.judge(&pair).await;
    for size in sizes {
        let keys = held(&pair.target, &format!("/{size}/")).await;
        assert_eq!(keys.len(), size);
        let mut revisions: Vec<i64> = keys.values().map(|held| held.modified).collect();
        revisions.dedup();
        // 63 × 64 operations fit into one transaction of a target with etcd's default limits.
        assert_eq!(
            revisions.len() == 1,
            size <= 4_032,
            "{size} changes came in {} revisions",
            revisions.len()
        );
    }
    assert!(mirror.metric("split_revisions_total").await > 0.0);
}

/// Cases 7 and 13: the answer with such a revision is fragmented, and the connection is cut in the middle.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_deleted_in_one_revision_survives_cuts_in_the_middle_of_it() {
    let pair = Pair::of("3.6").await;
    let recorded = Recorded::start(&pair).await;
    // The names are so long that the deletes exceed 2 MiB, above which etcd fragments answers.
    let prefix = format!("/{}/", "n".repeat(1_000));
    pair.source.etcd.fill(&prefix, 4_000, 1).await;
    pair.source.etcd.put("/kept", "1").await;
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    let watches = mirror.metric("watches_total").await;
    pair.source.proxies[0].cut_after(3_000_000);
    delete_below(&pair.source, &prefix).await;
    level(&pair.source, &pair.target).await;
    assert!(mirror.metric("watches_total").await > watches, "nothing was cut");
    assert_eq!(held(&pair.target, "").await.len(), 1);
    recorded.judge(&pair).await;
}

/// Case 11, with crashes on the way.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_to_catch_up_with_is_taken_up_where_it_was_left() {
    let pair = Pair::of("3.6").await;
    let recorded = Recorded::start(&pair).await;
    pair.source.etcd.put("/first", "1").await;
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    let mut reached = level(&pair.source, &pair.target).await.position.revision();
    mirror.kill();
    let mut client = pair.source.client().await;
    for number in 0..2_500 {
        client.put(format!("/k{number}"), vec![b'v'; 4_000], None).await.unwrap();
    }
    // Slow enough that the agent can be killed in the middle.
    pair.target.change(|link| link.to_server.bytes_per_second = Some(2_000_000));
    let head = pair.source.etcd.head().await;
    for _ in 0..2 {
        let mirror = Mirror::start(&pair.source, &pair.target, &[]);
        let before = reached;
        until("it has moved", async || {
            reached = checkpoint(&pair.target).await.unwrap().position.revision();
            reached > before
        })
        .await;
        mirror.kill();
        println!("measured: killed at revision {reached} of {head}");
    }
    assert!(reached < head, "there was no middle");
    pair.target.distance(Duration::ZERO);
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
    alike(&pair.source, "", &pair.target, "").await;
    recorded.judge(&pair).await;
}

/// Case 12: etcd sends a thousand revisions in one answer, whatever their size.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_of_large_values_is_caught_up_with_in_bounded_memory() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.put("/first", "1").await;
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    mirror.kill();
    let mut client = pair.source.client().await;
    for number in 0..REVISIONS {
        client.put(format!("/k{}", number % 100), vec![b'v'; 200_000], None).await.unwrap();
    }
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    let peak = mirror.peak();
    println!("measured: 200 MB of history in one answer, {peak} MiB at most");
    alike(&pair.source, "", &pair.target, "").await;
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
    assert!(peak < MEMORY, "{peak} MiB");
}

/// Case 14.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_that_takes_less_than_the_source_gets_less_at_once() {
    let target = Settings::of("3.6").flag("max-txn-ops", 16).flag("max-request-bytes", 64 << 10);
    let pair = Pair::start(Settings::of("3.6"), target).await;
    let recorded = Recorded::start(&pair).await;
    pair.source.etcd.fill("/small/", 3_000, 100).await;
    pair.source.etcd.fill("/large/", 50, 30_000).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    let mut client = pair.source.client().await;
    client.txn(Txn::new().and_then(puts("/one/", 100, &"v".repeat(1_000)))).await.unwrap();
    level(&pair.source, &pair.target).await;
    recorded.judge(&pair).await;
    // A key that can never fit is reported, not skipped silently; after its deletion the mirror continues by itself.
    pair.source.etcd.put("/too-large", vec![b'v'; 200_000]).await;
    pair.source.etcd.put("/after", "1").await;
    mirror.says("/too-large").await;
    assert!(mirror.said().contains("ValueTooLarge"), "{}", mirror.said());
    assert!(held(&pair.target, "/after").await.is_empty(), "it went on without it");
    pair.source.etcd.delete("/too-large").await;
    alike(&pair.source, "", &pair.target, "").await;
}

/// Case 14, with a single revision that is too large for one transaction of that target.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_with_small_limits_gets_a_large_delete_in_parts() {
    let target = Settings::of("3.6").flag("max-txn-ops", 16).flag("max-request-bytes", 64 << 10);
    let Pair { source, target } = &Pair::start(Settings::of("3.6"), target).await;
    source.etcd.fill("/k", 2_000, 100).await;
    source.etcd.fill("/large", 30, 20_000).await;
    let mirror = Mirror::start(source, target, &[]);
    alike(source, "", target, "").await;
    delete_below(source, "/k").await;
    alike(source, "", target, "").await;
    level(source, target).await;
    mirror.kill();
    source.etcd.put("/huge", vec![b'x'; 100_000]).await;
    let refused = ended(source, target, &["--once"]).await;
    assert_eq!(refused.code, Some(17), "{}", refused.said);
    for words in ["/huge", "--max-request-bytes"] {
        assert!(refused.said.contains(words), "{}", refused.said);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_of_ten_thousand_keys_is_one_revision_and_arrives() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.fill("/k", 10_000, 20).await;
    source.etcd.put("/other", "1").await;
    let _mirror = Mirror::start(source, target, &[]);
    alike(source, "", target, "").await;
    delete_below(source, "/k").await;
    alike(source, "", target, "").await;
    assert_eq!(held(target, "").await.len(), 1);
}

/// Case 18: the source's history is compacted all the time during a long first sync.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_sync_ends_although_history_is_discarded_all_the_time() {
    let pair = Pair::of("3.6").await;
    let recorded = Recorded::start(&pair).await;
    pair.source.etcd.fill("/k", 20_000, 200).await;
    pair.target.change(|link| link.to_server.bytes_per_second = Some(800_000));
    let _mirror = Mirror::start(&pair.source, &pair.target, &[]);
    let mut compactions = 0;
    until("the first sync has ended", async || {
        pass(Duration::from_millis(300)).await;
        pair.source.etcd.put(format!("/k{:05}", compactions * 37 % 20_000), "changed").await;
        pair.source.etcd.delete(format!("/k{:05}", compactions * 91 % 20_000)).await;
        pair.source.etcd.compact().await;
        compactions += 1;
        checkpoint(&pair.target).await.is_some_and(|checkpoint| checkpoint.position.scan().is_none())
    })
    .await;
    println!("measured: {compactions} compactions during the first sync");
    assert!(compactions > 5, "it was not slow enough");
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    recorded.judge(&pair).await;
}

/// Case 26.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_without_space_is_waited_for() {
    let target = Settings::of("3.6").flag("quota-backend-bytes", 16 << 20);
    let mut pair = Pair::start(Settings::of("3.6"), target).await;
    let recorded = Recorded::start(&pair).await;
    pair.source.etcd.put("/first", "1").await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    pair.source.etcd.fill("/k", 300, 100_000).await;
    mirror.says("database space exceeded").await;
    let before = differences(&pair.source, "", &pair.target, "").await;
    assert!(before > 0 && mirror.is_running());
    recorded.judge(&pair).await;
    pair.target.etcd.restart_with("quota-backend-bytes", 1_u64 << 30).await;
    pair.target.etcd.ctl(&["alarm", "disarm"]).unwrap();
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
}

/// Case 26: a source that refuses puts can still be mirrored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_without_space_is_copied_all_the_same() {
    let source = Settings::of("3.6").flag("quota-backend-bytes", 16 << 20);
    let pair = Pair::start(source, Settings::of("3.6")).await;
    let recorded = Recorded::start(&pair).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    let mut client = pair.source.client().await;
    let mut puts = 0;
    let refused = loop {
        assert!(puts < 1_000, "its space has no end");
        match client.put(format!("/k{puts:05}"), vec![b'v'; 100_000], None).await {
            Ok(_) => puts += 1,
            Err(error) => break error.to_string(),
        }
    };
    assert!(refused.contains("database space exceeded"), "{refused}");
    level(&pair.source, &pair.target).await;
    client.delete("/k00001", None).await.unwrap();
    level(&pair.source, &pair.target).await;
    assert!(mirror.is_running(), "{}", mirror.said());
    mirror.kill();
    client.delete("/k00002", None).await.unwrap();
    pair.source.etcd.compact().await;
    // With an existing checkpoint, and with a first sync.
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    alike(&pair.source, "", &pair.target, "").await;
    recorded.judge(&pair).await;
    let other = Side::start(Settings::of("3.6")).await;
    assert_eq!(ended(&pair.source, &other, &["--once"]).await.code, Some(0));
    alike(&pair.source, "", &other, "").await;
}

/// Answers of etcd would be larger than 64 MiB.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_are_compared_in_smaller_pages() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/small/", 300, 10).await;
    pair.source.etcd.fill("/x", 80, 1_000_000).await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    let compared = ended(&pair.source, &pair.target, &["--verify"]).await;
    assert!(compared.code == Some(0) && compared.said.contains("380 keys equal"), "{}", compared.said);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_for_a_value_at_the_limit_of_both_sides_helps() {
    let limited = |kib: usize| Settings::of("3.6").flag("max-request-bytes", kib << 10);
    let (pair, raised) = tokio::join!(Pair::start(limited(64), limited(64)), Side::start(limited(128)));
    pair.source.etcd.put("/k", vec![b'v'; (64 << 10) - 100]).await;
    let refused = ended(&pair.source, &pair.target, &["--once"]).await;
    assert!(refused.code == Some(17) && refused.said.contains("64 KiB more"), "{}", refused.said);
    assert_eq!(ended(&pair.source, &raised, &["--once"]).await.code, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_comparison_at_a_compacted_revision_says_what_to_do() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.put("/k", "1").await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    pair.source.etcd.put("/k", "2").await;
    pair.source.etcd.compact().await;
    let failed = ended(&pair.source, &pair.target, &["--verify"]).await;
    assert!(failed.said.contains("--auto-compaction-retention"), "{}", failed.said);
}
