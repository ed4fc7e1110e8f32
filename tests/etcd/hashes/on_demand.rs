//! Real members are compared by the hash of a new compaction, and read in pages whose size a snapshot has shown.

use etcd_client::{CompactionOptions, DeleteOptions, GetOptions, WatchOptions};
use quorate_client::compare::kubernetes_hashes;
use quorate_client::connect::Dialer;
use quorate_client::members::Dialled;
use quorate_etcd::address::Login;
use quorate_etcd::hash::{Compactable, Depth, Participants, group_by_hash};
use quorate_etcd::membership::Members as _;
use quorate_etcd::metrics::{COMPACTED, SENT};
use quorate_etcd::progress::Progress;
use quorate_etcd::read_limits::{ReadLimits, Sizing};
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_support::size::minors;

use super::cost::{SCANS, compact, of_each};
use super::participants;
use crate::backup::urls;
use crate::program::quorate;

const DATA_BYTES: u64 = 2_000_000;
/// The revision of a retention that keeps nothing, and of one that may keep all.
const ALL_OUTLIVED: i64 = i64::MAX;
const NONE_OUTLIVED: i64 = 0;

/// Three members with [`DATA_BYTES`] before their last compaction, and a few revisions after it.
async fn compacted(minor: &'static str, key_of_compactions: &str) -> Etcd {
    let etcd = Etcd::start(Settings::of(minor).members(3).flag("strict-reconfig-check", false)).await;
    etcd.put("/old", "OLD-1000").await;
    etcd.fill("/data/", 2000, 1000).await;
    for _ in 0..20 {
        etcd.put("/filler", "").await;
    }
    etcd.put(key_of_compactions, "0").await;
    let mut client = etcd.client().await;
    let revision = etcd.head().await;
    for _ in 0..10 {
        etcd.put("/filler", "").await;
    }
    etcd.put("/new", "NEW-1000").await;
    client.put(key_of_compactions, revision.to_string(), None).await.unwrap();
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    etcd
}

/// The groups of equal members, and how many times the data were sent.
async fn compare(etcd: &Etcd, members: &Participants) -> (usize, u64) {
    let sent = async || of_each(etcd, SENT).await.iter().sum::<u64>();
    let before = sent().await;
    let client = Dialled::default().logged_in(etcd.login().map(|(user, password)| Login { user, password }));
    let compared = client.compare(members.clone(), None, Depth::Keys, Progress::default()).await;
    let hashes = compared.unwrap().hashes;
    assert_eq!(hashes.len(), members.len());
    (group_by_hash(&hashes).len(), (sent().await - before) / DATA_BYTES)
}

async fn compare_on_demand(etcd: &Etcd, outlived: i64) -> (usize, u64) {
    compare(etcd, &compactable(etcd, outlived).await).await
}

async fn compactable(etcd: &Etcd, outlived: i64) -> Participants {
    let mut members = participants(etcd).await;
    for member in members.values_mut() {
        member.compactable = Some(Compactable { outlived, used_bytes: 64 << 20 });
    }
    members
}

#[tokio::test]
async fn equal_voters_are_not_read_and_any_changed_value_is_found() {
    for minor in minors() {
        let mut etcd = compacted(minor, "/tick").await;
        let before = of_each(&etcd, COMPACTED).await[0];
        assert_eq!(compare_on_demand(&etcd, ALL_OUTLIVED).await, (1, 0), "etcd {minor}");
        assert_eq!(of_each(&etcd, COMPACTED).await, [before + 1; 3]);
        for (right, wrong) in [(b"OLD-1000", b"OLD-9000"), (b"NEW-1000", b"NEW-9000")] {
            etcd.damage(2, right, wrong).await;
            assert_eq!(compare_on_demand(&etcd, ALL_OUTLIVED).await.0, 2, "etcd {minor}");
            etcd.damage(2, wrong, right).await;
            assert_eq!(compare_on_demand(&etcd, ALL_OUTLIVED).await, (1, 0), "directly after a restart");
        }
        assert_eq!(of_each(&etcd, SCANS).await, [0; 3], "etcd {minor}");
    }
}

#[tokio::test]
async fn auth_and_a_restore_do_not_prevent_the_hash() {
    let mut etcd = compacted("3.6", "/tick").await;
    let compacted_at = of_each(&etcd, COMPACTED).await[0];
    etcd.snapshot("backup");
    etcd.restore("backup", &[]).await;
    assert_eq!(compare_on_demand(&etcd, ALL_OUTLIVED).await, (1, 0));
    etcd.enable_auth().await;
    assert_eq!(compare_on_demand(&etcd, ALL_OUTLIVED).await.0, 1);
    assert_eq!(of_each(&etcd, SCANS).await, [0; 3]);
    assert_eq!(of_each(&etcd, COMPACTED).await, [compacted_at + 2; 3]);

    let (code, text) = quorate(&["diff", "--members", "--endpoints", &urls(&etcd)]);
    assert!(code == Some(4) && text.contains("Log in"), "{text}");
}

#[tokio::test]
async fn a_learner_is_compared_by_its_log_or_else_read_beside_one_voter() {
    for minor in minors() {
        let mut etcd = compacted(minor, "/tick").await;
        etcd.put("/ole", "renamed").await;
        etcd.put("/ole", "newer").await;
        etcd.put("/deleted", "").await;
        etcd.client().await.delete("/deleted", None).await.unwrap();
        etcd.add_learner().await;
        let with_log = async |etcd: &Etcd| {
            let mut members = compactable(etcd, ALL_OUTLIVED).await;
            members.values_mut().find(|member| member.learner).unwrap().log = Some(etcd.live_log(3));
            compare(etcd, &members).await
        };
        assert_eq!(compare_on_demand(&etcd, ALL_OUTLIVED).await, (1, 2));
        assert_eq!(with_log(&etcd).await, (1, 0), "etcd {minor}");
        for (right, wrong) in [(b"OLD-1000", b"OLD-9000"), (b"NEW-1000", b"NEW-9000")] {
            etcd.damage(3, right, wrong).await;
            assert_eq!(with_log(&etcd).await.0, 2, "etcd {minor}");
            etcd.damage(3, wrong, right).await;
        }
        // The older record of one key becomes the current one of another.
        let record = etcd.client().await.get("/ole", None).await.unwrap().kvs()[0].create_revision();
        let older =
            etcd.client().await.get("/ole", Some(GetOptions::new().with_revision(record))).await.unwrap();
        let right = prost::Message::encode_to_vec(&older.kvs()[0].0);
        let wrong = prost::Message::encode_to_vec(&etcd_client::proto::PbKeyValue {
            key: b"/old".to_vec(),
            ..older.kvs()[0].0.clone()
        });
        etcd.damage(3, &right, &wrong).await;
        assert_eq!(with_log(&etcd).await.0, 2, "etcd {minor}");
    }
}

/// In a cluster that was quiet, the revision after the last compaction can be seconds old.
#[tokio::test]
async fn a_deletion_within_the_retention_can_still_be_undone() {
    let etcd = compacted("3.6", "/tick").await;
    let mut client = etcd.client().await;
    let last = etcd.head().await;
    client.compact(last, None).await.unwrap();
    client.delete("/old", Some(DeleteOptions::new())).await.unwrap();
    let read_deleted =
        async || etcd.client().await.get("/old", Some(GetOptions::new().with_revision(last))).await;

    assert_eq!(compare_on_demand(&etcd, last).await, (1, 3));
    assert_eq!(read_deleted().await.unwrap().count(), 1);

    assert_eq!(compare_on_demand(&etcd, last + 1).await, (1, 0));
    read_deleted().await.unwrap_err();
    let mut watch =
        client.watch("/old", Some(WatchOptions::new().with_start_revision(last + 1))).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());
    assert_eq!(
        watch.message().await.unwrap().unwrap().events().len(),
        1,
        "a watcher that was up to date goes on"
    );
}

#[tokio::test]
async fn the_compactions_of_a_kube_apiserver_go_on() {
    let etcd = compacted("3.6", "compact_rev_key").await;
    assert_eq!(compare_on_demand(&etcd, NONE_OUTLIVED).await, (1, 0));
    let hashes = kubernetes_hashes(&participants(&etcd).await, &Dialer::default()).await;
    assert_eq!(hashes.unwrap().len(), 3, "`health` still has hashes");
    compact(&etcd, "compact_rev_key").await;
    assert_eq!(
        compare_on_demand(&etcd, NONE_OUTLIVED).await,
        (1, 3),
        "its next compaction is to the next revision"
    );
    compact(&etcd, "compact_rev_key").await;
}

#[tokio::test]
async fn a_copy_of_the_key_of_a_kube_apiserver_permits_no_compaction() {
    let etcd = compacted("3.6", "/tick").await;
    etcd.put("compact_rev_key", "2").await;
    assert_eq!(compare_on_demand(&etcd, NONE_OUTLIVED).await, (1, 3));
}

#[tokio::test]
async fn a_history_of_several_windows_is_compared_whole() {
    let mut etcd = compacted("3.6", "/tick").await;
    for number in 0..9 {
        etcd.put(format!("/window/{number}"), format!("WIN-{number}")).await;
    }
    for damaged in [None, Some(4), Some(5)] {
        let change =
            damaged.map(|number| [format!("WIN-{number}"), format!("BAD-{number}")].map(String::into_bytes));
        if let Some([right, wrong]) = &change {
            etcd.damage(1, right, wrong).await;
        }
        let mut members = compactable(&etcd, ALL_OUTLIVED).await;
        for member in members.values_mut() {
            member.page_keys = 2;
        }
        let (groups, sent) = compare(&etcd, &members).await;
        assert_eq!((groups, sent > 0), if change.is_some() { (2, true) } else { (1, false) });
        if let Some([right, wrong]) = &change {
            etcd.damage(1, wrong, right).await;
        }
    }
}

#[tokio::test]
async fn a_long_history_is_not_compacted() {
    let etcd = compacted("3.6", "/tick").await;
    let before = of_each(&etcd, COMPACTED).await[0];
    for _ in 0..12 {
        etcd.put("/large", "x".repeat(500_000)).await;
    }
    etcd.put("/large", "").await;
    let (groups, sent) = compare_on_demand(&etcd, ALL_OUTLIVED).await;
    assert!(groups == 1 && (3..=6).contains(&sent), "only one member has sent its history: {sent}");
    assert_eq!(of_each(&etcd, COMPACTED).await, [before; 3]);
}

#[tokio::test]
async fn pages_are_as_large_as_the_values_permit() {
    const VALUE: usize = 1_400_000;
    let etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    etcd.fill("/entries/", 20_000, 100).await;
    let read = async || {
        let sizing =
            Sizing { limits: ReadLimits::default().with_member(Some(128 << 20), None), used_bytes: 64 << 20 };
        let mut members = participants(&etcd).await;
        for member in members.values_mut() {
            member.page_keys = sizing.limits.page_keys(sizing.used_bytes);
            member.sizing = Some(sizing);
        }
        let before = of_each(&etcd, "etcd_mvcc_range_total").await[0];
        assert_eq!(compare(&etcd, &members).await.0, 1);
        of_each(&etcd, "etcd_mvcc_range_total").await[0] - before
    };
    let requests = read().await;
    assert!(requests < 200, "{requests}");
    // These take more than a quarter of the memory.
    etcd.fill("/files/", 13, VALUE).await;
    let requests = read().await;
    assert!(requests > 20_000 / 12, "{requests}");
}
