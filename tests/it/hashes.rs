//! The hashes of real members can be compared, whatever happened to the members before.

use std::collections::BTreeMap;

use etcd_client::CompactionOptions;
use quorate_client::survey::{hashes, survey};
use quorate_etcd::address::Address;
use quorate_etcd::hash::{Comparison, Hashes, KeyHash, compare};
use quorate_pair::etcd::{Etcd, Settings};
use quorate_support::size::minors;

/// Asks all members for their hashes as the operator does; `None` while one of them does not answer in time.
async fn compared(etcd: &Etcd) -> Option<(Hashes, Comparison)> {
    let address = |member: usize| {
        let dial = etcd.address(member).to_string();
        (format!("m{member}"), Address { dial, name: String::new() })
    };
    let addresses: BTreeMap<String, Address> = (0..etcd.size()).map(address).collect();
    let answers = survey(addresses.clone(), None).await;
    let answers: Option<BTreeMap<_, _>> =
        answers.iter().map(|(name, answer)| Some((name, answer.as_ref().ok()?))).collect();
    let answers = answers?;
    let revision = answers.values().map(|answer| answer.revision).min()?;
    let found = hashes(addresses, None, revision).await;
    let of = |(name, hash): (&String, &Result<KeyHash, String>)| {
        Some((answers.get(name)?.member_id, *hash.as_ref().ok()?))
    };
    let found: Hashes = found.iter().map(of).collect::<Option<_>>()?;
    let comparison = compare(&found);
    Some((found, comparison))
}

/// Tries again for a while: a follower may not have done the latest compaction yet, and a busy machine answers late.
async fn compared_at_last(etcd: &Etcd) -> (Hashes, Comparison) {
    for _ in 0..100 {
        match compared(etcd).await {
            None | Some((_, Comparison::Incomparable)) => {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
            Some(found) => return found,
        }
    }
    panic!("the members cannot be compared: {:?}", compared(etcd).await);
}

/// A member that did the compaction remembers another hash for that revision than a member computes that was restarted
/// afterwards.
#[tokio::test]
#[ignore = "needs etcd"]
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
        let (found, comparison) = compared_at_last(&etcd).await;
        assert_eq!((found.len(), comparison), (3, Comparison::Equal), "etcd {minor}: {found:?}");
        client.put("key", "written again", None).await.unwrap();
        let (found, comparison) = compared_at_last(&etcd).await;
        assert_eq!(comparison, Comparison::Equal, "etcd {minor}: {found:?}");
    }
}
