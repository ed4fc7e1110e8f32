//! Leases, locks and elections across a switchover: the invariants L1 to L5, and what the readiness says beforehand.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use etcd_client::{Client, GetOptions, LeaseGrantOptions, PutOptions, SortOrder, SortTarget};
use futures::StreamExt as _;
use quorate_mirror::agent::config::{ClientsRestart, Fence, LeasePolicy};
use quorate_mirror::agent::status::{AgentStatus, Readiness};
use quorate_real_etcd::programs::{Running, until, until_within};
use quorate_real_etcd::{Pair, Settings, Side};
use quorate_support::programs::tool;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;

use super::agent::{status, until_it_says};
use super::sites::{NAMES, Sites};
use super::switch::{follows, own};
use super::{Mirror, full, held, level};
use crate::fenced_pair::{Application, File, WRITERS, guarded, guarded_with, may_write};

/// The TTL of the contenders' sessions. A shorter one would expire under the fence on a busy machine.
const TTL: Duration = Duration::from_secs(15);
/// With `Strip` a lock is free after a minute.
const LOCKS_ARE_FREE: Duration = Duration::from_mins(3);

/// Ten clients of etcd's Go package, and their record.
struct Contenders(Running, BufReader<ChildStdout>);

impl Contenders {
    fn start(pair: &Pair) -> Self {
        let endpoints = |Side { etcd, .. }: &Side| {
            (0..etcd.size()).map(|member| etcd.url(etcd.address(member))).collect::<Vec<_>>().join(",")
        };
        let mut command = Command::new(tool("contenders"));
        command.args([WRITERS, WRITERS, &TTL.as_secs().to_string()]);
        command
            .args([&pair.source, &pair.target].map(endpoints))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut running = Running::start(&mut command);
        let output = BufReader::new(running.0.stdout.take().unwrap());
        Self(running, output)
    }

    /// Returns the record, which must have no overlap.
    fn tell(&mut self, order: &str) -> Value {
        writeln!(self.0.0.stdin.as_mut().unwrap(), "{order}").unwrap();
        let mut line = String::new();
        self.1.read_line(&mut line).unwrap();
        let record: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(record["overlaps"], Value::Array(Vec::new()), "two clients hold one lock");
        record
    }

    /// Waits until all are at the active site, and both the lock and the election have changed hands there ten times.
    async fn take_turns(&mut self) {
        let before = self.tell("");
        until_within(LOCKS_ARE_FREE, "the clients take turns", async || {
            let now = self.tell("");
            let turns = |kind| {
                now["acquisitions"][kind].as_u64().unwrap() - before["acquisitions"][kind].as_u64().unwrap()
            };
            now["elsewhere"] == 0 && turns("lock") >= 10 && turns("election") >= 10
        })
        .await;
    }

    /// The holders keep what they have, and all others wait.
    async fn hold(&mut self) {
        self.tell("hold");
        until("both have a holder", async || self.tell("")["holders"] == 2).await;
    }
}

/// Switches so often between sites of three members, and kills an agent at a random time of each switch.
async fn contend(leases: LeasePolicy, switches: usize) {
    let (pair, mut file) = guarded_with(|| Settings::of("3.6").members(3)).await;
    file.change(|config| config.leases = leases);
    let mut contenders = Contenders::start(&pair);
    contenders.take_turns().await;
    // The first scan finds the holders and the waiters.
    contenders.hold().await;
    let (mut sites, mut random) = (Sites::of(pair, file, None), StdRng::seed_from_u64(1));
    sites.agreed(0).await;
    for (term, to) in (1..).zip((1..=switches).map(|round| round % 2)) {
        // As the operator does, so that an agent which is killed before it has begun still knows of the request.
        sites.files.iter_mut().for_each(|file| file.change(|config| config.agreed_term = Some(term)));
        sites.commit(to, None);
        let (begun, mut kill_after) =
            (Instant::now(), Some(Duration::from_millis(random.random_range(500..5000))));
        let mut is_published = false;
        until("the new site is published, and an agent was killed", async || {
            if kill_after.take_if(|after| begun.elapsed() > *after).is_some() {
                let victim = if random.random_bool(0.7) { to } else { 1 - to };
                sites.restart_agent(victim, Duration::from_millis(random.random_range(0..1000))).await;
            }
            let said = status(sites.agent(to)).await.filter(|said| said.term.is_some());
            if said.is_some_and(|said| said.active.as_deref() == Some(NAMES[to])) {
                contenders.tell(&format!("site {to}"));
                is_published = true;
            }
            is_published && kill_after.is_none()
        })
        .await;
        sites.agreed(to).await;
        contenders.take_turns().await;
        println!("to {}: the clients take turns again after {:.0?}", NAMES[to], begun.elapsed());
        contenders.hold().await;
    }
    let record = contenders.tell("");
    assert_eq!(record["movedLeases"] != 0, leases == LeasePolicy::Recreate);
    println!("measured: {switches} switchovers with {leases:?}: {record}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_never_has_two_holders_with_recreate() {
    contend(LeasePolicy::Recreate, if full() { 20 } else { 2 }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_never_has_two_holders_with_strip() {
    contend(LeasePolicy::Strip, if full() { 20 } else { 1 }).await;
}

/// Grants a lease, and puts these keys with it.
async fn lease_with(client: &mut Client, id: i64, ttl: i64, keys: &[&str]) {
    client.lease_grant(ttl, Some(LeaseGrantOptions::new().with_id(id))).await.unwrap();
    for key in keys {
        client.put(*key, "value", Some(PutOptions::new().with_lease(id))).await.unwrap();
    }
}

/// 0 if the lease does not exist.
async fn granted_ttl(side: &Side, lease: i64) -> i64 {
    side.client().await.lease_time_to_live(lease, None).await.unwrap().granted_ttl()
}

async fn readiness(agent: &Mirror, is_so: impl Fn(&Readiness) -> bool) -> Readiness {
    let is_so = |said: &AgentStatus| said.readiness.as_ref().is_some_and(&is_so);
    until_it_says(agent, "its readiness", is_so).await.readiness.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_leases_that_had_nothing_but_mirrored_keys_are_revoked_and_the_readiness_says_so() {
    let (pair, mut file) = guarded().await;
    file.change(|config| config.ignore = vec!["/k/local/.*".to_owned()]);
    let mut client = pair.source.client().await;
    lease_with(&mut client, 1, 604_800, &["/k/token"]).await;
    lease_with(&mut client, 2, 900, &["/k/lock/2", "/k/local/shared"]).await;
    lease_with(&mut client, 3, 600, &["/k/local/own"]).await;
    lease_with(&mut client, 4, 600, &[]).await;
    let agent = Mirror::by_file(&file.path());
    let Readiness { obstacle, warnings, .. } = readiness(&agent, |_| true).await;
    println!("{warnings:#?}");
    assert!(obstacle.is_none() && warnings[0].contains("/k/lock/ can have two holders"));
    let recorder = pair.source.etcd.record().await;
    file.change(|config| config.active = "b".to_owned());
    until_it_says(&agent, "that b is active", follows("b")).await;
    let copy = async || held(&pair.target, "/k/token").await[&b"/k/token".to_vec()].lease;
    until("the copy begins to expire", async || granted_ttl(&pair.target, copy().await).await < 800_000)
        .await;
    until("the old leases are revoked", async || own(&pair.source, "sessions").await.is_none()).await;
    for (lease, ttl) in [(1, 0), (2, 900), (3, 600), (4, 600)] {
        assert_eq!(granted_ttl(&pair.source, lease).await, ttl, "the lease {lease}");
    }
    let changes = recorder.all(&pair.source.etcd).await;
    assert!(!changes.iter().any(|change| change.key.starts_with(b"/k/") && change.value.is_none()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_readiness_warns_of_a_queue_that_is_too_long_to_keep_its_order() {
    let (pair, mut file) = guarded().await;
    file.change(|config| config.leases = LeasePolicy::Recreate);
    let mut client = pair.source.client().await;
    for lease in 1..=257 {
        lease_with(&mut client, lease, 3600, &[&format!("/k/lock/{lease:x}")]).await;
    }
    let Readiness { warnings, .. } = readiness(&Mirror::by_file(&file.path()), |_| true).await;
    assert!(warnings.iter().any(|warning| warning.contains("too many waiters")), "{warnings:?}");
}

/// The leases of the contenders for `/k/lock`, in their order. No two may be tied.
async fn queue(side: &Side) -> Vec<i64> {
    let options = GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend);
    let read = side.client().await.get("/k/lock/", Some(options)).await.unwrap();
    assert!(read.kvs().is_sorted_by(|one, next| one.create_revision() < next.create_revision()), "{read:?}");
    assert!(read.kvs().iter().all(|kv| kv.value() == b"value"));
    read.kvs().iter().map(etcd_client::KeyValue::lease).collect()
}

/// A pair with `Recreate` whose lock has had its contenders since before the mirror.
async fn with_queue() -> Sites {
    let (pair, mut file) = guarded().await;
    file.change(|config| config.leases = LeasePolicy::Recreate);
    let mut client = pair.source.client().await;
    for lease in [3, 1, 2] {
        lease_with(&mut client, lease, 600, &[&format!("/k/lock/{lease}")]).await;
    }
    let sites = Sites::of(pair, file, None);
    sites.settled(0).await;
    sites
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_keeps_the_order_of_the_waiters_and_leases_without_keys() {
    let mut sites = with_queue().await;
    lease_with(&mut sites.side(0).client().await, 9, 300, &[]).await;
    sites.commit(1, None);
    sites.settled(1).await;
    assert_eq!((queue(sites.side(1)).await, granted_ttl(sites.side(1), 9).await), (vec![3, 1, 2], 300));
    assert_eq!(queue(sites.side(0)).await, [3, 1, 2], "the old site's waiters have seen a delete");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_restores_the_recorded_order_and_a_waiter_that_a_crash_has_left_deleted() {
    let mut sites = with_queue().await;
    until("the order is recorded", async || own(sites.side(1), "queues").await.is_some()).await;
    sites.lose(0);
    // What an agent leaves if it ends between the two transactions of a move.
    lease_with(&mut sites.side(1).client().await, 7, 600, &["/__quorate/mirror/default/waiter//k/lock/7"])
        .await;
    sites.fail_over(1).await;
    assert_eq!(queue(sites.side(1)).await, [3, 1, 2, 7]);
    assert!(sites.side(1).etcd.held("/__quorate/mirror/default/waiter/").await.is_empty());
}

/// The time from the first denied write at the old site to the first write at the new one. The mirror's bench has the
/// limit for that time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_do_not_wait_for_the_leases() {
    let (count, rounds) = if full() { (10_000, 6) } else { (500, 2) };
    for policy in [LeasePolicy::Strip, LeasePolicy::Recreate] {
        let (pair, mut file) = guarded().await;
        file.change(|config| config.leases = policy);
        let client = pair.source.client().await;
        // Every other lease has a key, and the first ten contend for a lock.
        let grants = futures::stream::iter(1..=count).for_each_concurrent(64, async |lease| {
            let key = if lease <= 10 {
                format!("/k/lock/{lease:x}")
            } else {
                format!("/k/services/{lease}/address")
            };
            let keys = if lease <= 10 || lease % 2 == 0 { vec![key.as_str()] } else { Vec::new() };
            lease_with(&mut client.clone(), lease, 3600, &keys).await;
        });
        grants.await;
        let agent = Mirror::by_file(&file.path());
        pair.target.distance(Duration::from_millis(30));
        let (sides, mut pauses) = ([&pair.source, &pair.target], Vec::new());
        // With `Strip` the leases are gone after the first switchover.
        for to in (1..=if policy == LeasePolicy::Strip { 1 } else { rounds }).map(|round| round % 2) {
            level(sides[1 - to], sides[to]).await;
            until("the follower is fenced", async || own(sides[to], "fence").await.is_some()).await;
            let application = Application::writing(sides[1 - to], "leases").await;
            file.change(|config| NAMES[to].clone_into(&mut config.active));
            application.denied().await;
            let begun = Instant::now();
            until("writers are let in", async || may_write(sides[to], "/k/let in").await).await;
            pauses.push(begun.elapsed());
            until_it_says(&agent, "that it is switched", follows(NAMES[to])).await;
        }
        println!("measured: writers paused in switchovers with {count} leases, {policy:?}: {pauses:.2?}");
    }
}

/// Waits until the readiness has an obstacle with these words.
async fn has_obstacle(agent: &Mirror, file: &mut File, words: &str) {
    // An edit makes the agent check at once.
    file.change(|config| config.requests.verify = Some(words.to_owned()));
    let found =
        readiness(agent, |now| now.obstacle.as_ref().is_some_and(|one| one.message.contains(words))).await;
    println!("{}", found.obstacle.unwrap().message);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_readiness_names_a_missing_writer_and_a_full_site_and_its_advice_works() {
    let (pair, mut file) = guarded_with(|| Settings::of("3.6").flag("quota-backend-bytes", 8 << 20)).await;
    file.change(|config| config.ignore = vec!["/big".to_owned()]);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let mut root = pair.target.client().await;
    root.user_revoke_role(WRITERS, WRITERS).await.unwrap();
    has_obstacle(&agent, &mut file, "no user could write them at b").await;
    pair.target.client().await.user_grant_role(WRITERS, WRITERS).await.unwrap();
    readiness(&agent, |now| now.obstacle.is_none()).await;

    let mut root = pair.source.client().await;
    until("the database is full", async || root.put("/big", vec![0; 1 << 20], None).await.is_err()).await;
    has_obstacle(&agent, &mut file, "the alarm NOSPACE").await;
    file.change(|config| {
        (config.active, config.fence) = ("b".to_owned(), Some(Fence::Manual));
        // Without root the agent cannot compact.
        config.clients_restart = Some(ClientsRestart { term: 1 });
    });
    until_it_says(&agent, "that b is active", |said| said.active.as_deref() == Some("b")).await;
}
