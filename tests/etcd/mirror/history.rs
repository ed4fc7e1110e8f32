//! Old history is read through several watches at once, which must not be visible in the target.

use std::time::Duration;

use etcd_client::{Client, DeleteOptions, Txn, TxnOp};
use quorate_real_etcd::programs::{until, until_within};
use quorate_real_etcd::{Pair, Side};
use quorate_support::size::minors;
use tokio::task::JoinSet;

use super::{MEMORY, Mirror, alike, checkpoint, level, patience};
use crate::judge::judge;

/// Number of concurrent writers.
const WRITERS: usize = 50;
/// Round-trip time to the target, so that the agent does not finish too early.
const DISTANCE: Duration = Duration::from_millis(100);
/// Number of parts of a history; an agent is killed after each.
const PARTS: i64 = 8;
/// The agent's log message when it opens windows.
const WINDOWS: &str = "is read through further windows";

/// Writes this many revisions with one change each.
async fn write(side: &Side, prefix: &'static str, revisions: usize, size: usize) {
    let client = side.etcd.client().await;
    let shares = (0..WRITERS).map(|writer| {
        let mut client = client.clone();
        async move {
            for number in (writer..revisions).step_by(WRITERS) {
                let (key, value) = (format!("{prefix}{:05}", number % 3000), format!("{number:size$}"));
                drop(client.put(key, value, None).await.unwrap());
            }
        }
    });
    drop(shares.collect::<JoinSet<()>>().join_all().await);
}

/// Writes revisions with many changes, and deletes.
async fn mix(mut client: Client, rounds: usize) {
    for round in 0..rounds {
        let put =
            |number: usize| TxnOp::put(format!("/k/{:05}", round * 7 + number), format!("{round}"), None);
        client.txn(Txn::new().and_then((0..60).map(put).collect::<Vec<_>>())).await.unwrap();
        let (from, to) = (format!("/k/{:05}", round * 5), format!("/k/{:05}", round * 5 + 3));
        client.delete(from, Some(DeleteOptions::new().with_range(to))).await.unwrap();
    }
}

/// Runs a mirror until it is up to date, and kills its agent. Returns the revision.
async fn leave(Pair { source, target }: &Pair, flags: &[&str]) -> i64 {
    source.etcd.fill("/k/", 100, 20).await;
    let mirror = Mirror::start(source, target, flags);
    let reached = level(source, target).await.position.revision();
    mirror.kill();
    reached
}

/// How often the agents have opened windows.
fn windows(said: &str) -> usize {
    said.matches(WINDOWS).count()
}

/// Agents that are killed on the way catch up with a mixed history: all changes arrive in order, whole, and once.
async fn is_caught_up_with(minor: &'static str) {
    let pair = Pair::of(minor).await;
    let Pair { source, target } = &pair;
    let recorded = [source.etcd.record().await, target.etcd.record().await];
    let flags = ["--prefix", "/k/", "--ignore", "/k/ignored.*"];
    let begun = leave(&pair, &flags).await;

    tokio::join!(
        write(source, "/k/", 4_000, 30),
        write(source, "/k/more/", 4_000, 30),
        write(source, "/k/most/", 4_000, 30),
        write(source, "/others/", 4_000, 30),
        write(source, "/k/ignored", 2_000, 30),
        mix(source.etcd.client().await, 150),
    );
    let written = source.etcd.head().await - begun;
    let mut said = String::new();
    // The delay makes agents die in the middle of it.
    pair.target.distance(DISTANCE);
    for part in 1..PARTS {
        let mirror = Mirror::start(source, target, &flags);
        until("the agent has come so far", async || {
            let checkpoint = checkpoint(target).await.unwrap();
            assert!(checkpoint.position.scan().is_none(), "{}", mirror.said());
            checkpoint.position.revision() - begun >= written * part / PARTS
        })
        .await;
        said += &mirror.said();
        mirror.kill();
    }
    let mirror = Mirror::start(source, target, &flags);
    write(source, "/k/", 3_000, 30).await;
    level(source, target).await;
    said += &mirror.said();
    assert!(windows(&said) > 0, "{said}");

    let [source, target] = [recorded[0].all(&source.etcd).await, recorded[1].all(&target.etcd).await];
    let mine = |key: &[u8]| key.starts_with(b"/k/") && !key.starts_with(b"/k/ignored");
    let verdict = judge(&source, &target, |key| mine(key).then(|| key.to_vec()), mine);
    println!("measured: {minor}: {written} revisions, windows {} times, {verdict:?}", windows(&said));
    assert!(verdict.exact > 4 && verdict.changes > 10_000, "{verdict:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_history_arrives_in_order_and_complete_from_every_release() {
    for minor in minors() {
        Box::pin(is_caught_up_with(minor)).await;
    }
}

/// A window ends by later events, but here there are none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_whose_end_is_others_is_caught_up_with() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    leave(&pair, &["--prefix", "/k/"]).await;
    write(source, "/k/", 2_500, 30).await;
    write(source, "/others/", 9_000, 30).await;
    let mirror = Mirror::start(source, target, &["--prefix", "/k/"]);
    level(source, target).await;
    assert!(windows(&mirror.said()) > 0, "{}", mirror.said());
    assert!(!mirror.said().contains("resync"), "{}", mirror.said());
    alike(source, "/k/", target, "/k/").await;
}

/// If history is compacted while it is read, the mirror needs a scan, as always.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_that_goes_away_while_it_is_read_costs_a_scan() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    let begun = leave(&pair, &[]).await;
    write(source, "/k/", 20_000, 30).await;
    // The delay keeps the agent busy with it for long enough.
    target.distance(DISTANCE);
    let mirror = Mirror::start(source, target, &[]);
    until("it has begun", async || checkpoint(target).await.unwrap().position.revision() > begun).await;
    source.etcd.compact().await;
    level(source, target).await;
    assert!(windows(&mirror.said()) > 0, "{}", mirror.said());
    alike(source, "", target, "").await;
}

/// With growing values, the memory for waiting changes must still be limited.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_changes_are_limited_by_bytes_too() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    leave(&pair, &[]).await;
    write(source, "/k/", 3_000, 30).await;
    write(source, "/k/", 5_000, 50_000).await;
    let mirror = Mirror::start(source, target, &[]);
    let head = source.etcd.head().await;
    until_within(patience() * 4, "the target has it all", async || {
        checkpoint(target).await.is_some_and(|checkpoint| checkpoint.position.revision() >= head)
    })
    .await;
    println!("measured: {} MiB at most, windows {} times", mirror.peak(), windows(&mirror.said()));
    assert!(windows(&mirror.said()) > 0, "{}", mirror.said());
    assert!(mirror.peak() < MEMORY, "{} MiB", mirror.peak());
    alike(source, "", target, "").await;
}

/// Releases before 3.4.34 and 3.5.16 lose the deletes of a compaction's own revision, although a watch may begin there.
/// The etcds of this test do send them, so the test checks that the mirror does not rely on such a watch alone: it must
/// compare both sides.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_in_the_revision_of_a_compaction_is_not_left_to_a_watch() {
    let pair = Pair::of("3.6").await;
    let reached = leave(&pair, &[]).await;
    pair.source.etcd.delete("/k/00007").await;
    assert_eq!(pair.source.etcd.compact().await, reached + 1);
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    assert!(mirror.metric("resyncs_total").await > 0.0, "what an old source has forgotten would be missing");
}
