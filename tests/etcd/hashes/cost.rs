//! What a comparison costs real members, and that compactions, distance and failures do not keep it from ending.

use std::time::{Duration, Instant};

use etcd_client::{CompactionOptions, DeleteOptions, Txn, TxnOp};
use futures::StreamExt as _;
use quorate_client::members::Dialled;
use quorate_client::users::Admin;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::hash::{CompactionHashes, Comparison, Depth, Participants, WithCredentials, group_by_hash};
use quorate_etcd::membership::Members as _;
use quorate_etcd::metrics::{Metrics, SENT};
use quorate_etcd::progress::Progress;
use quorate_etcd::read_limits::ReadLimits;
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::proxy::Proxy;
use quorate_support::size::{full, minors};
use sha2::{Digest as _, Sha256};

use super::{compared, participants};
use crate::backup::{save, urls};
use crate::program::quorate;

pub(super) const SCANS: &str = "etcd_mvcc_hash_rev_duration_seconds_count";

async fn metrics(etcd: &Etcd, member: usize) -> Metrics {
    let page = quorate_client::http::read(&etcd.address(member).to_string(), "/metrics").await.unwrap();
    Metrics::parse(&String::from_utf8_lossy(&page))
}

pub(super) async fn of_each(etcd: &Etcd, name: &str) -> Vec<u64> {
    let read = async |member| metrics(etcd, member).await.whole(name).unwrap();
    futures::future::join_all((0..etcd.size()).map(read)).await
}

async fn with_pages_of(etcd: &Etcd, keys: u64) -> Participants {
    let mut members = participants(etcd).await;
    for member in members.values_mut() {
        member.page_keys = keys;
    }
    members
}

/// Puts a proxy before the member m2.
fn behind_proxy(etcd: &Etcd, members: &mut Participants) -> Proxy {
    let proxy = Proxy::to(etcd.address(2)).unwrap();
    let member = members.values_mut().find(|member| member.address.name == "m2").unwrap();
    member.address.dial = proxy.address().to_string();
    proxy
}

async fn fill(etcd: &Etcd, count: u32, key: fn(u32) -> Vec<u8>) {
    let client = etcd.client().await;
    let write = async |batch: u32| {
        let puts = (0..125).map(|number| TxnOp::put(key(batch * 125 + number), "value", None));
        client.kv_client().txn(Txn::new().and_then(puts.collect::<Vec<_>>())).await.unwrap();
    };
    futures::stream::iter(0..count / 125).for_each_concurrent(8, write).await;
}

fn id(number: u32) -> u128 {
    u128::from_be_bytes(*Sha256::digest(number.to_be_bytes()).first_chunk().unwrap())
}

fn tenant_key(number: u32) -> Vec<u8> {
    format!("/tenants/{:032x}/objects/{:032x}", id(number / 150), id(number)).into_bytes()
}

/// Compacts up to the last write of `key`, as a kube-apiserver does, and waits until all members are done. Returns that revision.
pub(super) async fn compact(etcd: &Etcd, key: &str) -> i64 {
    let mut client = etcd.client().await;
    let revision = client.get(key, None).await.unwrap().kvs()[0].mod_revision();
    client.put(key, revision.to_string(), None).await.unwrap();
    client.compact(revision, None).await.unwrap();
    for member in 0..etcd.size() {
        // etcd refuses the repetition only when the compaction has ended.
        let physical = Some(CompactionOptions::new().with_physical());
        etcd.client_of(member).await.compact(revision, physical).await.unwrap_err();
    }
    revision
}

async fn stored(etcd: &Etcd, seen: Option<i64>) -> Option<CompactionHashes> {
    Dialled::default().compaction_hashes(participants(etcd).await, None, seen).await.unwrap()
}

#[tokio::test]
async fn the_hashes_of_compactions_show_a_changed_value_without_a_scan() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).members(3)).await;
        etcd.put("/balance", "EUR-1000").await;
        etcd.put("/tick", "").await;
        assert_eq!(stored(&etcd, None).await, None);
        let first = compact(&etcd, "/tick").await;
        for seen in [None, Some(-1), Some(0)] {
            let found = stored(&etcd, seen).await.unwrap();
            assert_eq!((found.last, found.hashes.len()), (first, 0));
        }
        assert_eq!(stored(&etcd, Some(first)).await, None);
        let second = compact(&etcd, "/tick").await;
        let found = stored(&etcd, Some(first)).await.unwrap();
        assert_eq!(
            (found.last, found.revision, found.hashes.len(), found.differ()),
            (second, first, 3, false)
        );

        etcd.damage(2, b"EUR-1000", b"EUR-9000").await;
        let third = compact(&etcd, "/tick").await;
        let found = stored(&etcd, Some(second)).await.unwrap();
        assert_eq!((found.hashes.len(), found.differ()), (2, false), "the restarted member has no hash");
        compact(&etcd, "/tick").await;
        assert!(stored(&etcd, Some(third)).await.unwrap().differ(), "etcd {minor}");
        assert_eq!(of_each(&etcd, SCANS).await, [0; 3], "etcd {minor}");
    }
}

#[tokio::test]
async fn doctor_names_a_compaction_of_kubernetes_that_has_met_damage() {
    let mut etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    etcd.put("/balance", "EUR-1000").await;
    etcd.damage(2, b"EUR-1000", b"EUR-9000").await;
    etcd.put("/balance", "overwritten").await;
    etcd.put("compact_rev_key", "0").await;
    let damaged = compact(&etcd, "compact_rev_key").await;
    for is_named in [true, false] {
        compact(&etcd, "compact_rev_key").await;
        let (_, text) = quorate(&["doctor", "--interval=1s", "--output=json", "--endpoints", &urls(&etcd)]);
        assert_eq!(text.contains("different hashes"), is_named, "{text}");
        assert_eq!(text.contains(&format!("compaction to revision {damaged}")), is_named, "{text}");
        assert!(!text.contains("DataDiffer"), "{text}");
    }
}

#[tokio::test]
async fn members_without_keys_are_equal_during_a_compaction() {
    for minor in minors() {
        let flag =
            if minor == "3.5" { "experimental-compaction-batch-limit" } else { "compaction-batch-limit" };
        let etcd = Etcd::start(Settings::of(minor).members(3).flag(flag, 2)).await;
        fill(&etcd, 2000, tenant_key).await;
        let mut client = etcd.client().await;
        client.delete("/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
        client.compact(etcd.head().await, None).await.unwrap();
        for _ in 0..20 {
            assert_eq!(compared(&etcd).await.1, Comparison::Equal, "etcd {minor}");
        }
    }
}

#[tokio::test]
async fn only_one_follower_builds_a_page_that_is_too_large() {
    const VALUE: u64 = 1_400_000;
    let etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    // The small values end with a page.
    etcd.fill("/entries/", 108, 10).await;
    for number in 0..33 {
        etcd.put(format!("/files/{:032x}", id(number)), "x".repeat(VALUE.try_into().unwrap())).await;
    }
    let limits = ReadLimits::default().with_member(Some(128 << 20), None);
    let members = with_pages_of(&etcd, limits.page_keys(33 * VALUE)).await;
    assert!(
        !Dialled::default()
            .compare(members.clone(), None, Depth::Keys, Progress::default())
            .await
            .unwrap()
            .differs()
    );
    let mut values: Vec<u64> = of_each(&etcd, SENT).await.iter().map(|bytes| bytes / VALUE).collect();
    let leader = members.values().find(|member| member.is_leader).unwrap();
    assert_eq!(values[leader.address.name[1..].parse::<usize>().unwrap()], 33);
    values.sort_unstable();
    assert_eq!(values, [33, 33, 33 + 9]);
}

#[tokio::test]
async fn a_backup_is_checked_and_compared_in_pages_that_fit_its_values() {
    const VALUE: u64 = 1_400_000;
    let (etcd, directory) = (Etcd::start(Settings::of("3.6").members(2)).await, tempfile::tempdir().unwrap());
    let file = directory.path().join("backup.db");
    let total = async |name| of_each(&etcd, name).await.iter().sum::<u64>();
    etcd.fill("/small/", 4000, 10_000).await;
    let before = total("etcd_mvcc_range_total").await;
    let (_, text) = save(&etcd, &file);
    assert!(text.contains("has the same data (hash of all keys"), "{text}");
    let requests = total("etcd_mvcc_range_total").await - before;
    assert!(requests < 150, "{requests}");

    // These follow the pages that have grown, and the backup lacks them.
    etcd.fill("/app/entries/", 600, 10).await;
    etcd.fill("/app/files/", 33, VALUE.try_into().unwrap()).await;
    let (before, from) = (total(SENT).await, file.to_str().unwrap());
    let (code, text) =
        quorate(&["restore-keys", "--from", from, "--prefix=/app/", "--endpoints", &urls(&etcd)]);
    assert_eq!(code, Some(0), "{text}");
    let values = (total(SENT).await - before) / VALUE;
    assert!((33..=33 + 20).contains(&values), "{values}");
}

#[tokio::test]
async fn a_failed_reading_continues_and_keeps_what_it_has_found() {
    let mut etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    etcd.put("/balance", "EUR-1000").await;
    etcd.damage(1, b"EUR-1000", b"EUR-9000").await;
    etcd.fill("/data/", 2000, 1000).await;
    let (mut members, progress, client) =
        (with_pages_of(&etcd, 10).await, Progress::default(), Dialled::default());
    let proxy = behind_proxy(&etcd, &mut members);
    let compare = || client.compare(members.clone(), None, Depth::Keys, progress.clone());
    let interrupt = async {
        while proxy.traffic().to_client < 1_000_000 {
            tokio::task::yield_now().await;
        }
        proxy.hold(true);
    };
    assert_eq!(tokio::join!(compare(), interrupt).0.unwrap_err(), "m2 does not answer in time");
    proxy.hold(false);
    assert_eq!(group_by_hash(&compare().await.unwrap().hashes).len(), 2);
    assert!(proxy.traffic().to_client < 2_500_000, "{:?}", proxy.traffic());
    etcd.put("/balance", "EUR-2000").await;
    assert!(!compare().await.unwrap().differs(), "a complete comparison leaves nothing behind");
}

#[tokio::test]
async fn a_distant_member_is_compared_although_compactions_are_faster() {
    let etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    fill(&etcd, 5000, tenant_key).await;
    etcd.put("/tick", "").await;
    let (mut members, client) = (with_pages_of(&etcd, 20).await, Dialled::default());
    let proxy = behind_proxy(&etcd, &mut members);
    proxy.distance(Duration::from_millis(10));
    let guest = |(id, participant)| (id, WithCredentials { participant, identity: None, login: None });
    let (guests, revision) = (members.clone().into_iter().map(guest).collect(), etcd.head().await);
    let comparisons = async {
        let hashes = client.compare_keys(guests, revision, Progress::default()).await.unwrap();
        assert_eq!((hashes.len(), group_by_hash(&hashes).len()), (3, 1));
        assert!(!client.compare(members, None, Depth::Keys, Progress::default()).await.unwrap().differs());
    };
    let compactions = async {
        for _ in 0..1000 {
            compact(&etcd, "/tick").await;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    };
    tokio::select! {
        () = comparisons => {}
        () = compactions => panic!("the comparisons have not ended"),
    }
}

#[tokio::test]
async fn no_layout_of_keys_needs_twice_the_requests() {
    let sequential: fn(u32) -> Vec<u8> = |number| format!("/k/{number:07}").into_bytes();
    for count in if full() { vec![50_000, 500_000] } else { vec![10_000] } {
        let mut of_sequential = None;
        for (name, key) in [
            ("sequential", sequential),
            ("tenants", tenant_key),
            ("random", |number| id(number).to_be_bytes().to_vec()),
        ] {
            let etcd = Etcd::start(Settings::of("3.6").members(2)).await;
            fill(&etcd, count, key).await;
            let (members, before) = (with_pages_of(&etcd, 64).await, metrics(&etcd, 0).await);
            let begun = Instant::now();
            assert!(
                !Dialled::default()
                    .compare(members, None, Depth::Keys, Progress::default())
                    .await
                    .unwrap()
                    .differs()
            );
            let requests = metrics(&etcd, 0).await.since(&before).whole("etcd_mvcc_range_total").unwrap();
            println!("measured: {count} keys, {name}: {requests} requests, {:.1?}", begun.elapsed());
            assert!(requests <= 2 * *of_sequential.get_or_insert(requests));
        }
    }
}

#[tokio::test]
async fn the_keys_of_a_budget_are_counted_although_their_revision_is_compacted() {
    let etcd = Etcd::start(Settings::of("3.6").tls()).await;
    fill(&etcd, 1000, tenant_key).await;
    let [authority, certificate, key] =
        etcd.certificates().unwrap().client().map(|file| std::fs::read(file).unwrap());
    let address = Address { dial: etcd.address(0).to_string(), name: etcd.address(0).ip().to_string() };
    let admin = Admin::connect(&address, &ClientIdentity { authority, certificate, key }).await.unwrap();
    let (mut count, next_revision) = (0, etcd.head().await + 1);
    let visit = |_: &[u8], _, _| {
        count += 1;
        if count == 100 {
            etcd.ctl(&["put", "/tick", "1"]).unwrap();
            etcd.ctl(&["compact", &next_revision.to_string()]).unwrap();
        }
    };
    admin.scan(&[b"/tenants/".to_vec()], ReadLimits::default(), visit).await.unwrap();
    assert_eq!(count, 1000);
}
