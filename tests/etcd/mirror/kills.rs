//! Case 4: an agent is killed at every point at which it waits for an answer or has just received one.
//!
//! Seen from outside, an agent only sends and receives. So all its traffic is stopped after the first chunk, after the
//! second one and so on, and then it is killed. Its last request is lost, or was executed and the answer is lost, or
//! the answer has arrived. Another agent then finishes the work. Each round has its own prefix and mirror in the same
//! pair of etcds, and all rounds are checked against the history of both sides.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_real_etcd::programs::{PATIENCE, until};
use quorate_real_etcd::{Pair, Trap};
use tokio::task::JoinSet;

use super::{Mirror, alike, checkpoint_of, differences, ended, full, level_of, pass};
use crate::judge::{judge, needless, only};

/// Keys per round.
const KEYS: usize = 40;
/// Number of unrelated revisions after which a mirror without changes moves its checkpoint.
const OTHERS: u32 = 520;
/// More chunks than are ever sent.
const NEVER: u64 = u64::MAX;

/// The work of an agent until it is killed.
#[derive(Clone, Copy, Debug)]
enum Life {
    /// A first sync, then it follows changes.
    First,
    /// Only unrelated keys change.
    Progress,
    /// The history since its checkpoint is compacted.
    Resync,
}

/// One prefix, copied by one mirror.
struct Round<'a> {
    pair: &'a Pair,
    id: String,
    prefix: String,
    /// Source of unique values, so that repeated writes can be detected.
    values: &'a AtomicU32,
}

/// Results of all rounds of one kind.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    /// Number of chunks without a kill.
    points: u64,
    /// Number of agents killed before they had finished; the others were killed a little later. The number of chunks
    /// per second depends on the machine.
    early: u32,
    /// Checkpoints at which both sides were compared.
    exact: usize,
    changes: usize,
}

impl Life {
    /// Creates the initial state.
    async fn prepare(self, round: &Round<'_>) {
        let source = &round.pair.source;
        source.etcd.fill(&round.prefix, KEYS, 20).await;
        if matches!(self, Self::First) {
            return;
        }
        let mirror = round.start();
        level_of(&round.id, source, &round.pair.target).await;
        mirror.kill();
        match self {
            Self::Progress => others(round.pair).await,
            Self::First | Self::Resync => {
                round.change().await;
                source.etcd.compact().await;
            }
        }
    }

    /// Runs until the target is up to date; repeated for every killed agent.
    async fn live(self, round: &Round<'_>) {
        let Pair { source, target } = round.pair;
        match self {
            Self::First => {
                for _ in 0..3 {
                    round.change().await;
                    level_of(&round.id, source, target).await;
                }
            }
            Self::Progress => {
                let head = source.etcd.head().await;
                until("progress is written down", async || {
                    let checkpoint = checkpoint_of(&round.id, target).await;
                    checkpoint.is_some_and(|checkpoint| checkpoint.position.revision() >= head)
                })
                .await;
            }
            Self::Resync => {
                level_of(&round.id, source, target).await;
                round.change().await;
                level_of(&round.id, source, target).await;
            }
        }
    }
}

impl Round<'_> {
    fn start(&self) -> Mirror {
        let flags = ["--id", &self.id, "--prefix", &self.prefix];
        Mirror::start(&self.pair.source, &self.pair.target, &flags)
    }

    /// Changes two keys, and deletes one that may not exist.
    async fn change(&self) {
        let etcd = &self.pair.source.etcd;
        for _ in 0..2 {
            let value = self.values.fetch_add(1, Ordering::Relaxed);
            etcd.put(format!("{}{:05}", self.prefix, value % 7), value.to_string()).await;
        }
        let value = self.values.fetch_add(1, Ordering::Relaxed);
        etcd.delete(format!("{}{:05}", self.prefix, 7 + value % 20)).await;
    }
}

/// Other clients write unrelated keys, one revision each.
async fn others(pair: &Pair) {
    let client = pair.source.client().await;
    let writes = (0..OTHERS).map(|number| {
        let mut client = client.clone();
        async move { drop(client.put("/others", number.to_string(), None).await.unwrap()) }
    });
    drop(writes.collect::<JoinSet<()>>().join_all().await);
}

/// Runs an agent and kills it after this many chunks; returns whether that was before it had finished.
async fn killed_after(life: Life, round: &Round<'_>, trap: &Trap, chunks: u64) -> bool {
    life.prepare(round).await;
    trap.set(chunks);
    let mirror = round.start();
    let sprung = tokio::select! {
        () = life.live(round) => false,
        () = trap.sprung() => true,
    };
    // Its regular samples continue, so the trap will certainly close.
    tokio::time::timeout(PATIENCE, trap.sprung()).await.unwrap();
    mirror.kill();
    // The held data are lost at both ends.
    round.pair.source.cut();
    round.pair.target.cut();
    trap.open();
    let mirror = round.start();
    tokio::time::timeout(PATIENCE * 2, life.live(round)).await.unwrap();
    mirror.kill();
    let Pair { source, target } = round.pair;
    let differing = differences(source, &round.prefix, target, &round.prefix).await;
    assert_eq!(differing, 0, "{life:?}, killed after {chunks} chunks");
    sprung
}

/// Runs this many rounds, each with a kill at another point.
async fn rounds(life: Life, count: u64) -> Sum {
    let pair = Pair::of("3.6").await;
    let recorded = [pair.source.etcd.record().await, pair.target.etcd.record().await];
    let (trap, values, mut sum) = (pair.trap(), AtomicU32::new(0), Sum::default());
    let round = |number: u64| Round {
        pair: &pair,
        id: format!("m{number}"),
        prefix: format!("/{number}/"),
        values: &values,
    };
    // The first run is not killed, to count the points.
    life.prepare(&round(0)).await;
    trap.set(NEVER);
    let mirror = round(0).start();
    life.live(&round(0)).await;
    sum.points = trap.passed();
    mirror.kill();
    for number in 1..=count {
        let chunks = (number - 1) * sum.points / count.min(sum.points) % sum.points;
        let early = killed_after(life, &round(number), &trap, chunks).await;
        sum.early += u32::from(early);
        if !early && chunks > 20 {
            // A busy machine made the first run longer, with more regular samples.
            sum.points = chunks;
        }
    }
    let histories = [recorded[0].all(&pair.source.etcd).await, recorded[1].all(&pair.target.etcd).await];
    for number in 0..=count {
        let Round { id, prefix, .. } = round(number);
        let [source, target] = histories.each_ref().map(|history| only(history, &id, &prefix));
        let mine = |key: &[u8]| key.starts_with(prefix.as_bytes());
        let verdict = judge(&source, &target, |key| mine(key).then(|| key.to_vec()), mine);
        assert_eq!(needless(&target), 0, "{life:?}, round {number}: something was written again");
        sum.exact += verdict.exact;
        sum.changes += verdict.changes;
    }
    sum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_is_killed_at_any_point_loses_and_repeats_nothing() {
    let times = if full() { 10 } else { 1 };
    // All at the same time, because they mostly wait.
    let (first, progress, resync) = tokio::join!(
        rounds(Life::First, 40 * times),
        rounds(Life::Progress, 20 * times),
        rounds(Life::Resync, 40 * times),
    );
    for (life, sum, count) in [
        (Life::First, first, 40 * times),
        (Life::Progress, progress, 20 * times),
        (Life::Resync, resync, 40 * times),
    ] {
        let Sum { points, early, exact, changes } = sum;
        println!(
            "measured: {life:?}: {count} agents killed at {points} points, {early} before they had done everything; \
             compared at {exact} checkpoints, {changes} changes, none of them needless"
        );
        assert!(
            u64::from(early) * 4 >= count * 3,
            "{early} of {count} were killed before they had done everything"
        );
        assert!(sum.exact > 0 && points > 20, "{sum:?}");
    }
}

/// While a client writes all the time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kills_at_any_moment_lose_and_repeat_nothing() {
    let Pair { source, target } = &Pair::of("3.6").await;
    let mut client = source.client().await;
    let writer = tokio::spawn(async move {
        for number in 0..6_000_u32 {
            let key = format!("/k{}", number % 97);
            if number % 7 == 0 {
                client.delete(key, None).await.unwrap();
            } else {
                client.put(key, number.to_string(), None).await.unwrap();
            }
        }
    });
    let mut kills = 0;
    while !writer.is_finished() || kills < 20 {
        let mirror = Mirror::start(source, target, &[]);
        pass(Duration::from_millis(rand::random_range(20..140))).await;
        mirror.kill();
        kills += 1;
        assert!(kills < 2_000, "the writer does not end");
    }
    writer.await.unwrap();
    let _mirror = Mirror::start(source, target, &[]);
    alike(source, "", target, "").await;
    let verdict = ended(source, target, &["--verify"]).await;
    assert_eq!(verdict.code, Some(0), "{}", verdict.said);
    println!("measured: {kills} kills");
}
