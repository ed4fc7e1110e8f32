//! What exactly differs between members, for a user who must choose among them.

use std::collections::BTreeMap;

use etcd_client::GetOptions;
use quorate_etcd::MemberId;
use quorate_etcd::hash::Participants;

use super::lists::{self, Account, Partial};
use super::lockstep::{Lockstep, fresh_revision};
use super::member::{Connected, Member, NotCompared, Record, ask_each};
use super::revisions::{self, catch_up, has_diverged, read_common_revision};
use crate::connect::Dialer;
use crate::key_ranges::KeyRanges;

/// Maximum number of times that a key is read again while clients change it.
const MAX_READ_ATTEMPTS: usize = 10;

pub struct Differences<T> {
    /// The revision of each member. While clients write, these are not of the same instant.
    pub revisions: BTreeMap<MemberId, i64>,
    /// Whether members give the same write different revisions. The revisions of every later key would then differ, so only values
    /// and leases are compared.
    pub diverged: bool,
    /// The first keys that differ, with the members that have them.
    pub keys: BTreeMap<Vec<u8>, BTreeMap<MemberId, T>>,
    pub has_more_keys: bool,
    /// Number of keys that changed too fast to be compared without a common revision.
    pub unsettled: usize,
    /// The leases that only some voters have. Learners are not asked for leases or accounts.
    pub leases: Result<Partial<i64>, NotCompared>,
    pub accounts: Result<Partial<Account>, NotCompared>,
}

/// Finds the differences below `prefix`, up to `limit` keys. Values may be large, so `keep` chooses what is kept of a record.
pub async fn find_differences<T>(
    members: &Participants,
    dialer: &Dialer,
    prefix: &[u8],
    limit: usize,
    keep: impl Fn(Record) -> T,
) -> Result<Differences<T>, NotCompared> {
    let members = &Connected::to(members, dialer).await?;
    let mut diverged = revisions::compare_revisions(&members.voters).await?.differ();
    for learner in &members.learners {
        diverged = diverged || has_diverged(learner, &members.voters).await?;
    }
    apply_log(members).await?;
    let mut differences = Differences {
        revisions: ask_each(&members.all(), Member::local_revision).await?,
        diverged,
        keys: BTreeMap::new(),
        has_more_keys: false,
        unsettled: 0,
        leases: lists::compare_leases(&members.voters).await,
        accounts: lists::compare_accounts(&members.voters).await,
    };
    let revision = if diverged { None } else { Some(fresh_revision(members).await?) };
    let mut pages = Lockstep::new(members, KeyRanges::of(prefix), revision);
    while let Some(keys) = pages.next_differences().await? {
        for (key, records) in keys {
            match if diverged {
                recheck_key(members, &key, records).await?
            } else {
                KeyVerdict::Differs(records)
            } {
                KeyVerdict::Equal => {}
                KeyVerdict::Changing => differences.unsettled += 1,
                KeyVerdict::Differs(_) if differences.keys.len() == limit => {
                    return Ok(Differences { has_more_keys: true, ..differences });
                }
                KeyVerdict::Differs(records) => {
                    differences
                        .keys
                        .insert(key, records.into_iter().map(|(id, record)| (id, keep(record))).collect());
                }
            }
        }
    }
    Ok(differences)
}

enum KeyVerdict {
    Equal,
    Differs(BTreeMap<MemberId, Record>),
    Changing,
}

/// Distinguishes a difference from a write that had reached only some members: a difference remains when all have applied the log.
async fn recheck_key(
    members: &Connected,
    key: &[u8],
    mut records: BTreeMap<MemberId, Record>,
) -> Result<KeyVerdict, NotCompared> {
    for _ in 0..MAX_READ_ATTEMPTS {
        let all = members.voters.iter().chain(&members.learners);
        let contents = all.map(|member| records.get(&member.id).map(|record| (&record.value, record.lease)));
        if contents.clone().min() == contents.max() {
            return Ok(KeyVerdict::Equal);
        }
        apply_log(members).await?;
        let again =
            ask_each(&members.all(), |member| member.record(key, GetOptions::new().with_serializable()))
                .await?;
        let again = again.into_iter().filter_map(|(id, record)| Some((id, record?))).collect();
        if records == again {
            return Ok(KeyVerdict::Differs(records));
        }
        records = again;
    }
    Ok(KeyVerdict::Changing)
}

/// Waits until every member has applied what is committed now.
async fn apply_log(members: &Connected) -> Result<(), NotCompared> {
    read_common_revision(&members.voters).await?;
    ask_each(&members.learners, |learner| catch_up(learner, &members.voters, i64::MAX)).await.map(drop)
}
