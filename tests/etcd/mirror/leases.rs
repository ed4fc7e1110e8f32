//! Leases with the same IDs on both sides, and their failures.

use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::{LeaseGrantOptions, Permission, PutOptions, Txn, TxnOp};
use quorate_mirror::config::MirrorId;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Side};
use quorate_support::size::minors;
use tokio::task::JoinHandle;

use super::access::{flags, user};
use super::{Mirror, alike, held, level, pass};

const RECREATE: &[&str] = &["--leases=recreate"];
/// TTL in seconds, long enough for an owner on a busy machine to renew the lease.
const SHORT: i64 = 8;
/// After this time such a lease has expired unless it was renewed.
const LONGER: Duration = Duration::from_secs(17);

/// Keeps a lease of the source alive until it is dropped.
struct Owner {
    lease: i64,
    task: JoinHandle<()>,
}

impl Owner {
    async fn of(side: &Side, seconds: i64) -> Self {
        let mut client = side.client().await;
        let lease = client.lease_grant(seconds, None).await.unwrap().id();
        let task = tokio::spawn(async move {
            let mut clock = tokio::time::interval(Duration::from_millis(500));
            loop {
                clock.tick().await;
                if client.lease_keep_alive(lease).await.is_err() {
                    return;
                }
            }
        });
        Self { lease, task }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn put(side: &Side, key: &str, lease: i64) {
    side.client().await.put(key, "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
}

/// The lease of a key; `None` if the key does not exist.
async fn lease_of(side: &Side, key: &str) -> Option<i64> {
    held(side, key).await.get(key.as_bytes()).map(|held| held.lease)
}

/// TTL of a lease; 0 if it does not exist.
async fn life(side: &Side, lease: i64) -> i64 {
    side.client().await.lease_time_to_live(lease, None).await.unwrap().granted_ttl()
}

async fn has_lease(side: &Side, key: &str, lease: i64) {
    until(&format!("{key} has the lease {lease}"), async || lease_of(side, key).await == Some(lease)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_is_the_same_on_both_sides_and_takes_its_keys_along_on_both() {
    for minor in minors() {
        let pair = Pair::of(minor).await;
        let mut source = pair.source.client().await;
        let long = source.lease_grant(600, None).await.unwrap().id();
        put(&pair.source, "/before", long).await;
        put(&pair.source, "/changes", long).await;
        let mut mirror = Mirror::start(&pair.source, &pair.target, RECREATE);
        has_lease(&pair.target, "/before", long).await;
        assert_eq!(life(&pair.target, long).await, 600);
        let other = source.lease_grant(300, None).await.unwrap().id();
        put(&pair.source, "/after", other).await;
        put(&pair.source, "/changes", other).await;
        level(&pair.source, &pair.target).await;
        assert_eq!(lease_of(&pair.target, "/after").await, Some(other));
        assert_eq!(lease_of(&pair.target, "/changes").await, Some(other));
        pair.source.etcd.put("/changes", "1").await;
        source.lease_revoke(other).await.unwrap();
        level(&pair.source, &pair.target).await;
        assert_eq!(lease_of(&pair.target, "/changes").await, Some(0));
        assert_eq!(lease_of(&pair.target, "/after").await, None);
        source.lease_revoke(long).await.unwrap();
        level(&pair.source, &pair.target).await;
        alike(&pair.source, "", &pair.target, "").await;
        assert!(mirror.is_running(), "{}", mirror.said());
    }
}

/// Another lease policy is another configuration: parked keys get the lease that they have in the source.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_were_parked_get_their_leases_and_are_parked_again() {
    let pair = Pair::of("3.6").await;
    let lease = pair.source.client().await.lease_grant(600, None).await.unwrap().id();
    put(&pair.source, "/lock", lease).await;
    for flags in [&[], RECREATE, &[], &["--leases=skip"], RECREATE] {
        let mirror = Mirror::start(&pair.source, &pair.target, flags);
        let expected = match flags {
            ["--leases=skip"] => None,
            [_] => Some(true),
            _ => Some(false),
        };
        until(&format!("it is as {flags:?} says"), async || {
            lease_of(&pair.target, "/lock").await.map(|found| found == lease) == expected
        })
        .await;
        mirror.kill();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_that_a_client_revokes_in_the_target_returns_with_its_keys() {
    let pair = Pair::of("3.6").await;
    let owner = Owner::of(&pair.source, SHORT).await;
    for key in ["/a", "/b"] {
        put(&pair.source, key, owner.lease).await;
    }
    pair.source.etcd.fill("/k", 100, 10).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, RECREATE);
    level(&pair.source, &pair.target).await;
    let begun = Instant::now();
    pair.target.client().await.lease_revoke(owner.lease).await.unwrap();
    // The mirror restores it by itself, and at once if a key is written with it.
    has_lease(&pair.target, "/a", owner.lease).await;
    has_lease(&pair.target, "/b", owner.lease).await;
    println!("measured: back after {:?}", begun.elapsed());
    level(&pair.source, &pair.target).await;
    pair.target.client().await.lease_revoke(owner.lease).await.unwrap();
    put(&pair.source, "/a", owner.lease).await;
    has_lease(&pair.target, "/b", owner.lease).await;
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    assert!(mirror.is_running(), "{}", mirror.said());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_ended_while_no_mirror_ran_come_back() {
    let pair = Pair::of("3.6").await;
    let owner = Owner::of(&pair.source, SHORT).await;
    put(&pair.source, "/lock", owner.lease).await;
    pair.source.etcd.put("/none", "1").await;
    let mirror = Mirror::start(&pair.source, &pair.target, RECREATE);
    has_lease(&pair.target, "/lock", owner.lease).await;
    level(&pair.source, &pair.target).await;
    mirror.kill();
    until("it ends in the target", async || lease_of(&pair.target, "/lock").await.is_none()).await;
    assert_eq!(life(&pair.target, owner.lease).await, 0);
    let mut mirror = Mirror::start(&pair.source, &pair.target, RECREATE);
    has_lease(&pair.target, "/lock", owner.lease).await;
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    // The source's lease expires while no mirror runs, so its key must not return.
    mirror.pause();
    drop(owner);
    until("it ends in the source", async || lease_of(&pair.source, "/lock").await.is_none()).await;
    until("it ends in the target", async || lease_of(&pair.target, "/lock").await.is_none()).await;
    mirror.resume();
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    assert!(mirror.is_running(), "{}", mirror.said());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_of_the_target_outlive_a_cut_from_the_source() {
    let pair = Pair::of("3.6").await;
    let owner = Owner::of(&pair.source, SHORT).await;
    put(&pair.source, "/lock", owner.lease).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, RECREATE);
    has_lease(&pair.target, "/lock", owner.lease).await;
    level(&pair.source, &pair.target).await;
    let recorded = pair.target.etcd.record().await;
    pair.source.hold(true);
    pass(LONGER).await;
    pair.source.hold(false);
    pair.source.etcd.put("/after", "1").await;
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    let deletes: Vec<_> = recorded.all(&pair.target.etcd).await;
    let deletes: Vec<_> = deletes.iter().filter(|change| change.value.is_none()).collect();
    assert!(deletes.is_empty(), "{deletes:?}");
    assert!(mirror.is_running(), "{}", mirror.said());
}

/// Other clients have leases that the mirror's user may not inspect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_that_may_write_mirrored_keys_can_do_all_that_leases_need() {
    let mut pair = Pair::of("3.6").await;
    for side in [&pair.source, &pair.target] {
        let foreign = side.client().await.lease_grant(600, None).await.unwrap().id();
        put(side, "/others", foreign).await;
    }
    let read = |prefix: &str| Permission::read(prefix).with_prefix();
    let write = |prefix: &str| Permission::read_write(prefix).with_prefix();
    let source_password = user(&mut pair.source.etcd, vec![read("/a/"), read("/__quorate/mirror/")]).await;
    let target_password = user(&mut pair.target.etcd, vec![write("/a/"), write("/__quorate/mirror/")]).await;
    let owner = Owner::of(&pair.source, SHORT).await;
    let lease = owner.lease;
    put(&pair.source, "/a/lock", lease).await;
    let flags = flags(&source_password, &target_password);
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(RECREATE.iter().copied()).collect();
    let mut mirror = Mirror::start(&pair.source, &pair.target, &flags);
    has_lease(&pair.target, "/a/lock", lease).await;
    let recorded = pair.target.etcd.record().await;
    pass(LONGER).await;
    assert_eq!(lease_of(&pair.target, "/a/lock").await, Some(lease));
    let changes = recorded.all(&pair.target.etcd).await;
    assert!(changes.iter().all(|change| change.key != b"/a/lock"), "{changes:?}");
    assert!(mirror.is_running(), "{}", mirror.said());
    drop(owner);
    until("it ends on both sides", async || lease_of(&pair.target, "/a/lock").await.is_none()).await;
}

/// After a promotion leases are kept alive only by their owners, under the same IDs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_target_keeps_the_keys_whose_owners_come_over() {
    let pair = Pair::of("3.6").await;
    let (comes, stays) = (Owner::of(&pair.source, SHORT).await, Owner::of(&pair.source, SHORT).await);
    put(&pair.source, "/comes", comes.lease).await;
    put(&pair.source, "/stays", stays.lease).await;
    pair.source.etcd.put("/none", "1").await;
    let mirror = Mirror::start(&pair.source, &pair.target, RECREATE);
    has_lease(&pair.target, "/stays", stays.lease).await;
    level(&pair.source, &pair.target).await;
    let mut promote = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let done = promote
        .args(["mirror", "promote", "--clients-restart", "--target", &pair.target.endpoints()])
        .status()
        .unwrap();
    assert!(done.success());
    mirror.kill();
    let mut client = pair.target.client().await;
    until("who stays behind loses the key", async || {
        client.lease_keep_alive(comes.lease).await.unwrap();
        lease_of(&pair.target, "/stays").await.is_none()
    })
    .await;
    let left = held(&pair.target, "").await;
    assert_eq!(left.keys().collect::<Vec<_>>(), [b"/comes".as_slice(), b"/none"]);
}

/// v0.1.0 has attached all leased keys to one lease: more than etcd's client reads in one answer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_leased_keys_expire_after_a_promotion_however_many_there_are() {
    const KEYS: usize = 44_000;
    let pair = Pair::of("3.6").await;
    let mut source = pair.source.client().await;
    let lease = source.lease_grant(600, None).await.unwrap().id();
    for number in 0..300 {
        put(&pair.source, &format!("/new/{number}"), lease).await;
    }
    assert_eq!(super::ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    let mut target = pair.target.client().await;
    let holding_leases = MirrorId::new("default").unwrap().holding_leases();
    let former = holding_leases.of_classes([])[0];
    let options = LeaseGrantOptions::new().with_id(former);
    target.lease_grant(9_000_000_000, Some(options)).await.unwrap();
    for first in (0..KEYS).step_by(100) {
        let key = |number| format!("/old/{}/{number}", "n".repeat(100));
        let puts = (first..first + 100)
            .map(|number| TxnOp::put(key(number), "1", Some(PutOptions::new().with_lease(former))));
        target.txn(Txn::new().and_then(puts.collect::<Vec<_>>())).await.unwrap();
    }
    let mut promote = Command::new(env!("CARGO_BIN_EXE_quorate"));
    promote.args(["mirror", "promote", "--clients-restart", "--target", &pair.target.endpoints()]);
    let said = String::from_utf8(promote.output().unwrap().stdout).unwrap();
    assert!(said.contains("44300 keys that had a lease in the source expire after their TTL"), "{said}");
    let kept = held(&pair.target, "").await;
    assert_eq!(kept.len(), KEYS + 300);
    assert!(kept.values().all(|held| held.lease != 0 && !holding_leases.has(held.lease)));
}
