//! The hashes of real members can be compared, whatever happened to the members before.

mod cost;
mod on_demand;

use std::time::{Duration, Instant};

use etcd_client::{
    AlarmAction, AlarmOptions, AlarmType, CompactionOptions, LeaseGrantOptions, PutOptions, Txn, TxnOp,
};
use futures::StreamExt as _;
use quorate_client::connect::Dialer;
use quorate_client::members::Dialled;
use quorate_client::survey::hashes;
use quorate_etcd::MemberId;
use quorate_etcd::address::{Address, Login};
use quorate_etcd::hash::{
    Comparison, Depth, Hashes, Participant, Participants, Subject, WithCredentials, compare, group_by_hash,
};
use quorate_etcd::membership::Members as _;
use quorate_etcd::progress::Progress;
use quorate_etcd::read_limits::ReadLimits;
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::until;
use quorate_support::size::{minors, quick_or_thorough};
use tokio::task::JoinSet;

/// Waits until every member has applied all entries that any member has at this moment.
async fn all_applied(etcd: &Etcd) {
    let status = async |member| etcd.client_of(member).await.status().await.unwrap();
    let mut last = 0;
    for member in 0..etcd.size() {
        last = last.max(status(member).await.raft_index());
    }
    for member in 0..etcd.size() {
        until("the member has applied every entry", async || {
            status(member).await.raft_applied_index() >= last
        })
        .await;
    }
}

/// Asks all members for their hashes as the operator does, once they have applied the latest write and compaction.
async fn compared(etcd: &Etcd) -> (Hashes, Comparison) {
    all_applied(etcd).await;
    let members = participants(etcd).await;
    let addresses = members.values().map(|member| (member.address.name.clone(), member.address.clone()));
    let answers = hashes(addresses.collect(), &Dialer::default(), etcd.head().await).await;
    let found: Hashes =
        members.iter().map(|(id, member)| (*id, answers[&member.address.name].clone().unwrap())).collect();
    let comparison = compare(&found);
    (found, comparison)
}

/// A member that did the compaction remembers another hash for that revision than a member computes that was restarted
/// afterwards.
#[tokio::test]
async fn idle_members_can_be_compared_after_a_compaction_and_a_restart() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).members(3)).await;
        let mut client = etcd.client().await;
        for number in 0..5 {
            client.put("key", format!("{number}"), None).await.unwrap();
        }
        let revision = client.status().await.unwrap().header().unwrap().revision();
        let physical = CompactionOptions::new().with_physical();
        client.compact(revision, Some(physical)).await.unwrap();
        etcd.kill(2);
        etcd.spawn(2);
        etcd.serves().await;
        let (found, comparison) = compared(&etcd).await;
        assert_eq!((found.len(), comparison), (3, Comparison::Equal), "etcd {minor}: {found:?}");
        client.put("key", "written again", None).await.unwrap();
        let (found, comparison) = compared(&etcd).await;
        assert_eq!(comparison, Comparison::Equal, "etcd {minor}: {found:?}");
    }
}

async fn participants(etcd: &Etcd) -> Participants {
    let mut all = Participants::new();
    for member in 0..etcd.size() {
        let status = etcd.client_of(member).await.status().await.unwrap();
        let address = Address { dial: etcd.address(member).to_string(), name: format!("m{member}") };
        let participant = Participant {
            address,
            learner: status.is_learner(),
            is_large: status.db_size() > 32 << 20,
            is_leader: status.leader() == status.header().unwrap().member_id(),
            page_keys: ReadLimits::default()
                .with_member(None, None)
                .page_keys(status.db_size().unsigned_abs()),
            sizing: None,
            compactable: None,
            log: None,
        };
        all.insert(MemberId(status.header().unwrap().member_id()), participant);
    }
    all
}

/// `expected` has the groups, such as `m0 m2 | m1`.
async fn finds(etcd: &Etcd, depth: Depth, subject: Subject, expected: &str) {
    assert_eq!(found(etcd, depth).await, Ok((subject, expected.to_owned())));
}

/// What was compared last, and the groups of members that agree in it.
async fn found(etcd: &Etcd, depth: Depth) -> Result<(Subject, String), String> {
    let members = participants(etcd).await;
    let client = Dialled::default().logged_in(etcd.login().map(|(user, password)| Login { user, password }));
    let compared = client.compare(members.clone(), None, depth, Progress::default()).await?;
    let sorted = |mut parts: Vec<String>, separator: &str| {
        parts.sort();
        parts.join(separator)
    };
    let groups = group_by_hash(&compared.hashes).into_iter();
    let groups =
        groups.map(|group| sorted(group.iter().map(|id| members[id].address.name.clone()).collect(), " "));
    Ok((compared.subject, sorted(groups.collect(), " | ")))
}

/// Writes, compactions, and leases and roles that come and go under the same names.
pub(crate) struct Load(JoinSet<()>);

impl Load {
    pub(crate) async fn on(etcd: &Etcd) -> Self {
        let mut tasks = JoinSet::new();
        for task in 0..7 {
            let mut client = etcd.client().await;
            tasks.spawn(async move {
                for round in 0..u64::MAX {
                    let key = format!("/load/{task}");
                    let put = client.put(key.clone(), round.to_string(), None).await.unwrap();
                    match task {
                        0 => {
                            client.compact(put.header().unwrap().revision(), None).await.unwrap();
                            // On a busy machine a member lags by more than the short pause, and then has no revision in common with the others.
                            let pause = if round % 20 == 19 { 1500 } else { 100 };
                            tokio::time::sleep(Duration::from_millis(pause)).await;
                        }
                        1 | 2 => {
                            client
                                .lease_grant(600, Some(LeaseGrantOptions::new().with_id(task)))
                                .await
                                .unwrap();
                            client
                                .put(key, "leased", Some(PutOptions::new().with_lease(task)))
                                .await
                                .unwrap();
                            client.lease_revoke(task).await.unwrap();
                        }
                        3 => {
                            client.role_add("passing").await.unwrap();
                            client.role_delete("passing").await.unwrap();
                        }
                        _ => {}
                    }
                }
            });
        }
        Self(tasks)
    }

    pub(crate) fn end(mut self) {
        assert!(self.0.try_join_next().is_none(), "the load has failed");
    }
}

#[tokio::test]
async fn equal_members_never_differ_under_load() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).members(3).flag("strict-reconfig-check", false)).await;
        etcd.fill("/data/", 1000, 1024).await;
        // Together they are too large for one answer.
        for number in 0..5 {
            etcd.put(format!("/data/00550/{number}"), "x".repeat(1 << 20)).await;
        }
        etcd.add_learner().await;
        if minor == "3.5" {
            etcd.upgrade(1, "3.6").await;
        }
        let load = Load::on(&etcd).await;
        for _ in 0..quick_or_thorough(5, 20) {
            finds(&etcd, Depth::Keys, Subject::Keys, "m0 m1 m2 m3").await;
            for _ in 0..5 {
                finds(&etcd, Depth::Lists, Subject::Users, "m0 m1 m2").await;
            }
        }
        load.end();
    }
}

/// etcd 3.5 shows other permissions of the role root than later versions.
#[tokio::test]
async fn members_of_two_minors_have_the_same_accounts_and_leases() {
    let mut etcd = Etcd::start(Settings::of("3.5").members(3)).await;
    etcd.user("alice", "secret", vec![etcd_client::Permission::read("/a")]).await;
    let mut client = etcd.client().await;
    client.role_add("root").await.unwrap();
    client.lease_grant(3600, None).await.unwrap();
    etcd.upgrade(1, "3.6").await;
    etcd.user("bob", "secret", Vec::new()).await;
    finds(&etcd, Depth::Lists, Subject::Users, "m0 m1 m2").await;
}

#[tokio::test]
async fn a_changed_permission_password_or_ttl_is_found() {
    let mut etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    etcd.user("alice", "secret", vec![etcd_client::Permission::read("/of-alice")]).await;
    etcd.client().await.lease_grant(90_000, None).await.unwrap();
    etcd.fill("/data/", 300, 1024).await;
    // Each damage is undone by the opposite one. The TTL is the second field of its record.
    let damages: [(&[u8], &[u8], Subject); 3] = [
        (b"/of-alice", b"/of-alicd", Subject::Users),
        (b"$2a$04$", b"$2a$05$", Subject::Users),
        (b"\x10\x90\xbf\x05", b"\x10\x90\xbf\x04", Subject::Leases),
    ];
    for (right, wrong, subject) in damages {
        etcd.damage(2, right, wrong).await;
        finds(&etcd, Depth::Lists, subject, "m0 m1 | m2").await;
        etcd.damage(2, wrong, right).await;
        finds(&etcd, Depth::Lists, Subject::Users, "m0 m1 m2").await;
    }
}

#[tokio::test]
async fn a_changed_value_key_or_user_is_found() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).members(3)).await;
        etcd.fill("/data/", 300, 1024).await;
        etcd.put("/balance", "EUR-1000").await;
        etcd.user("alice", "secret", Vec::new()).await;
        etcd.damage(2, b"EUR-1000", b"EUR-9000").await;
        finds(&etcd, Depth::Lists, Subject::Users, "m0 m1 m2").await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 m1 | m2").await;
        let load = Load::on(&etcd).await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 m1 | m2").await;
        load.end();
        etcd.damage(1, b"/data/00150", b"/data/0025x").await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 | m1 | m2").await;
        etcd.damage(1, b"alice", b"alicf").await;
        finds(&etcd, Depth::Keys, Subject::Users, "m0 m2 | m1").await;
    }
}

#[tokio::test]
async fn a_lost_lease_is_found_and_then_the_gap_of_one_revision() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).members(3)).await;
        let lease = etcd.lose_lease(1, "/lock").await;
        finds(&etcd, Depth::Revisions, Subject::Revisions, "m0 m1 m2").await;
        let load = Load::on(&etcd).await;
        finds(&etcd, Depth::Keys, Subject::Leases, "m0 m2 | m1").await;
        let mut client = etcd.client().await;
        client.lease_revoke(lease).await.unwrap();
        for _ in 0..20 {
            finds(&etcd, Depth::Revisions, Subject::Revisions, "m0 m2 | m1").await;
        }
        load.end();
        let revision = client.put("/last", "", None).await.unwrap().header().unwrap().revision();
        client.compact(revision, None).await.unwrap();
        finds(&etcd, Depth::Keys, Subject::Revisions, "m0 m2 | m1").await;
    }
}

/// Both lack the newest revision of the third, which must not make them a majority against it.
#[tokio::test]
async fn members_that_are_behind_by_different_gaps_are_not_equal() {
    let mut etcd = Etcd::start(Settings::of("3.6").members(3)).await;
    for (member, key, gap) in [(1, "/one", 100), (2, "/two", 200)] {
        etcd.diverge(member, key).await;
        let is_free = etcd_client::Compare::version(key, etcd_client::CompareOp::Equal, 0);
        let write = Txn::new().when([is_free]).and_then([TxnOp::put("/guarded", "", None)]);
        let mut client = etcd.client().await;
        for _ in 0..gap {
            client.txn(write.clone()).await.unwrap();
        }
    }
    let load = Load::on(&etcd).await;
    for _ in 0..5 {
        finds(&etcd, Depth::Revisions, Subject::Revisions, "m0 | m1 | m2").await;
    }
    load.end();
}

#[tokio::test]
async fn a_learner_is_compared_with_the_only_voter() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor)).await;
        etcd.put("/balance", "EUR-1000").await;
        etcd.add_learner().await;
        finds(&etcd, Depth::Lists, Subject::Users, "m0").await;
        etcd.damage(1, b"EUR-1000", b"EUR-9000").await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 | m1").await;
        etcd.put("/balance", "EUR-2000").await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 m1").await;
        etcd.diverge(1, "/lock").await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 | m1").await;
        let load = Load::on(&etcd).await;
        finds(&etcd, Depth::Keys, Subject::Keys, "m0 | m1").await;
        load.end();
    }
}

#[tokio::test]
async fn alarms_and_auth_prevent_no_comparison_and_a_failure_names_the_member() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).members(3)).await;
        etcd.put("/key", "value").await;
        let members = participants(&etcd).await;
        etcd.enable_auth().await;
        etcd.serves().await;
        let refused = Dialled::default()
            .compare(members.clone(), None, Depth::Keys, Progress::default())
            .await
            .unwrap_err();
        assert!(refused.ends_with("answers \"etcdserver: user name is empty\""), "{refused}");
        let root = Login { user: "root".to_owned(), password: "secret".to_owned() };
        let root = Dialled::default().logged_in(Some(root));
        for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
            let mut options = AlarmOptions::new();
            options.with_member(members.keys().next().unwrap().0);
            etcd.client().await.alarm(AlarmAction::Activate, alarm, Some(options)).await.unwrap();
            finds(&etcd, Depth::Keys, Subject::Keys, "m0 m1 m2").await;
        }
        let mut crossed = members.clone();
        let second = crossed.values_mut().find(|member| member.address.name == "m1").unwrap();
        second.address.dial = etcd.address(0).to_string();
        let failure = root.compare(crossed, None, Depth::Keys, Progress::default()).await.unwrap_err();
        assert_eq!(failure, "m1 has an address that leads to another member");
        etcd.kill(2);
        etcd.serves().await;
        assert_eq!(
            root.compare(members, None, Depth::Keys, Progress::default()).await.unwrap_err(),
            "m2 cannot be reached"
        );
    }
}

#[tokio::test]
async fn an_empty_password_is_found_whether_auth_is_on_or_off() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor)).await;
        etcd.user("alice", "", Vec::new()).await;
        etcd.user("bob", "secret", Vec::new()).await;
        let no_password = etcd_client::UserAddOptions::new().with_no_pwd();
        etcd.client().await.user_add("carol", "", Some(no_password)).await.unwrap();
        let (id, participant) = participants(&etcd).await.pop_first().unwrap();
        let find = async |login| {
            let voter = WithCredentials { participant: participant.clone(), identity: None, login };
            Dialled::default().empty_passwords(id, voter).await.unwrap()
        };
        assert_eq!(find(None).await, [b"alice"], "{minor}");
        etcd.enable_auth().await;
        let root = Login { user: "root".to_owned(), password: "secret".to_owned() };
        assert_eq!(find(Some(root)).await, [b"alice"], "{minor}");
    }
}

#[tokio::test]
async fn many_keys_and_leases_are_compared() {
    let mut etcd = Etcd::start(Settings::of("3.6").members(3).flag("strict-reconfig-check", false)).await;
    etcd.add_learner().await;
    let timed = async |what: &str, depth, subject, expected: &str| {
        all_applied(&etcd).await;
        let begun = Instant::now();
        finds(&etcd, depth, subject, expected).await;
        println!("{what}: {:?}", begun.elapsed());
    };
    timed("empty", Depth::Keys, Subject::Keys, "m0 m1 m2 m3").await;
    etcd.fill("/data/", 100_000, 1024).await;
    timed("100,000 keys of 1 KiB", Depth::Keys, Subject::Keys, "m0 m1 m2 m3").await;
    let client = etcd.client().await;
    let grant = async |_| drop(client.lease_client().grant(3600, None).await.unwrap());
    futures::stream::iter(0..100_000).for_each_concurrent(200, grant).await;
    let load = Load::on(&etcd).await;
    timed("100,000 leases under load", Depth::Lists, Subject::Users, "m0 m1 m2").await;
    load.end();
}
