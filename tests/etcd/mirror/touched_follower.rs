//! Other clients write to the follower before and during a switchover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcd_client::Client;
use quorate_mirror::agent::config::Fence;
use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason};
use quorate_mirror::config::MirrorId;
use quorate_mirror::switchover::steps::{Attempt, Compared};
use quorate_mirror::verify::verify_sites;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Side};
use quorate_support::size::full;

use super::agent::{problem, until_it_says};
use super::switch::{both_sites, follows, own, promote};
use super::{Mirror, alike, ended, held, level, pass};
use crate::fenced_pair::{File, guarded};

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

async fn values(side: &Side) -> Values {
    held(side, "/k/").await.into_iter().map(|(key, held)| (key, held.value)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_follower_of_a_quiet_source_is_neither_equal_nor_promoted() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 100, 10).await;
    let mut file = File::of(&pair);
    file.change(|config| config.fence = Some(Fence::Manual));
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    until_it_says(&agent, "that it follows", follows("a")).await;
    let before = values(&pair.source).await;
    let mut client = pair.target.client().await;
    for key in before.keys().take(50) {
        client.delete(key.clone(), None).await.unwrap();
    }
    client.put("/k/00070", "changed", None).await.unwrap();

    let verified = ended(&pair.source, &pair.target, &["--verify"]).await;
    println!("{}", verified.said);
    assert!(verified.said.contains("49 keys equal, 50 missing, 1 differing"), "{}", verified.said);
    assert_ne!(verified.code, Some(0));

    file.change(|config| config.active = "b".to_owned());
    let has_ended =
        |said: &AgentStatus| problem(said) == Some(ProblemReason::SwitchRefused) || follows("b")(said);
    let said = until_it_says(&agent, "how the switch has ended", has_ended).await;
    assert_eq!(values(&pair.source).await, before);
    let message = said.problem.unwrap().message;
    println!("{message}");
    assert!(message.contains("/k/...") && agent.said().contains("/k/00001"), "{message}");
    assert_eq!(said.active.as_deref(), Some("a"));
}

/// The comparison of all keys is over by then, and the source has not changed the key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_at_the_follower_behind_the_fence_refuses_the_switch() {
    let (pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let mut client = pair.target.etcd.client().await;
    pair.source.distance(Duration::from_millis(100));
    file.change(|config| config.active = "b".to_owned());
    until("writers are kept out", async || own(&pair.source, "fence").await.is_some()).await;
    client.delete("/k/00001", None).await.unwrap();
    let has_ended =
        |said: &AgentStatus| problem(said) == Some(ProblemReason::SwitchRefused) || follows("b")(said);
    let said = until_it_says(&agent, "how the switch has ended", has_ended).await;
    assert!(values(&pair.source).await.contains_key(b"/k/00001".as_slice()));
    let message = said.problem.unwrap().message;
    println!("{message}");
    assert!(message.contains("/k/...") && agent.said().contains("/k/00001"), "{message}");
}

/// No condition of a transaction can exclude a delete between the last check of the follower and its promotion.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_just_before_the_promotion_is_not_repeated_at_the_old_site() {
    let with = async |deleted: &str| {
        let pair = Pair::of("3.6").await;
        pair.source.etcd.fill("/k/", 20, 10).await;
        let mut file = File::of(&pair);
        let agent = Mirror::by_file(&file.path());
        level(&pair.source, &pair.target).await;
        agent.kill();
        let sites = both_sites(&pair);
        let compared = Compared::of_all_keys(verify_sites(sites.old.own(), sites.new.own()).await.unwrap());
        let attempt = Attempt::begin(sites.new.own()).await.unwrap();
        pair.target.client().await.delete(deleted, None).await.unwrap();
        promote(&sites, &attempt, &compared).await.unwrap();
        pair.target.client().await.delete("/k/00002", None).await.unwrap();
        file.change(|config| config.active = "b".to_owned());
        let agent = Mirror::by_file(&file.path());
        let has_ended = |said: &AgentStatus| said.plan.is_some() || follows("b")(said);
        let said = until_it_says(&agent, "how the reverse scan has ended", has_ended).await;
        println!("{:?}", said.problem);
        values(&pair.source).await.len()
    };
    assert_eq!(tokio::join!(Box::pin(with("/k/00001")), Box::pin(with("/k/absent"))), (20, 19));
}

/// A third client's put or delete, as etcd has acknowledged it.
struct Write {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    revision: i64,
}

/// Waits for the switchover and a random time below `longest`, and then puts or deletes one of the keys.
async fn write_at_random(client: &mut Client, keys: &Values, round: usize, longest: Duration) -> Write {
    let attempt = MirrorId::new("default").unwrap().key("switch");
    let mut watch = client.watch(attempt, None).await.unwrap();
    while watch.message().await.unwrap().unwrap().events().is_empty() {}
    pass(longest.mul_f64(rand::random())).await;
    let key = keys.keys().nth(rand::random_range(0..keys.len())).unwrap().clone();
    let value = rand::random::<bool>().then(|| format!("third client {round}").into_bytes());
    // The token is void if permissions have just changed.
    for _ in 0..10 {
        let header = match value.clone() {
            Some(value) => client.put(key.clone(), value, None).await.map(|mut put| put.take_header()),
            None => client.delete(key.clone(), None).await.map(|mut delete| delete.take_header()),
        };
        if let Ok(Some(header)) = header {
            return Write { key, value, revision: header.revision() };
        }
    }
    panic!("the third client cannot write");
}

async fn promoted_at(side: &Side) -> i64 {
    let owner = MirrorId::new("default").unwrap().key("owner");
    side.client().await.get(owner, None).await.unwrap().kvs()[0].mod_revision()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_switchover_loses_a_value_while_a_third_client_writes_to_the_follower() {
    let (pair, mut file) = guarded().await;
    pair.source.etcd.fill("/k/", 100, 10).await;
    let agent = Mirror::by_file(&file.path());
    let mut sites = [("a", &pair.source), ("b", &pair.target)];
    let mut outcomes = BTreeMap::<&str, usize>::new();
    // Follows the outcomes, so that the writes fall around the promotion on a machine of any speed.
    let mut longest = Duration::from_millis(500);
    for round in 0..if full() { 50 } else { 5 } {
        let [(from, old), (to, new)] = sites;
        until_it_says(&agent, "that it follows", follows(from)).await;
        alike(old, "/k/", new, "/k/").await;
        let before = values(old).await;
        let mut client = new.etcd.client().await;
        let (write, ()) = tokio::join!(write_at_random(&mut client, &before, round, longest), async {
            pass(Duration::from_millis(100)).await;
            file.change(|config| to.clone_into(&mut config.active));
        });
        let has_ended = |said: &AgentStatus| {
            let is_switched = said.active.as_deref() == Some(to) && said.phase != AgentPhase::Switching;
            problem(said) == Some(ProblemReason::SwitchRefused) || is_switched
        };
        let said = until_it_says(&agent, "how the switch has ended", has_ended).await;
        let is_switched = said.active.as_deref() == Some(to);
        if is_switched {
            sites.reverse();
        }
        if is_switched && write.revision > promoted_at(new).await {
            alike(new, "/k/", old, "/k/").await;
            let after = values(new).await;
            let changed: BTreeSet<_> =
                before.keys().filter(|key| after.get(*key) != before.get(*key)).collect();
            assert_eq!(changed, BTreeSet::from([&write.key]));
            *outcomes.entry("equal").or_default() += 1;
            longest /= 2;
            continue;
        }
        longest = longest * 3 / 2;
        // A write just before the promotion leaves a plan at the old site instead.
        let said = until_it_says(&agent, "what is wrong", |said| said.problem.is_some()).await;
        let message = said.problem.unwrap().message;
        let name = String::from_utf8(write.key.clone()).unwrap();
        until(&format!("the log names {name}: {message}"), async || agent.said().contains(&name)).await;
        assert_eq!(values(old).await, before, "{message}");
        assert_eq!(values(new).await.get(&write.key), write.value.as_ref(), "{message}");
        *outcomes.entry(if is_switched { "kept after the promotion" } else { "refused" }).or_default() += 1;

        new.etcd.put(name, before[&write.key].clone()).await;
        let request = Some(format!("round {round}"));
        file.change(|config| {
            sites[0].0.clone_into(&mut config.active);
            config.requests.resync.clone_from(&request);
        });
        until_it_says(&agent, "that it has scanned", |said| said.done.resync == request).await;
    }
    println!("measured: switchovers with a third client at the follower: {outcomes:?}");
}
