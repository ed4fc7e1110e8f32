//! What exactly differs between members, for a user who must choose among them.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::GetOptions;
use quorate_etcd::MemberId;
use quorate_etcd::hash::{DifferingKeys, Participants};
use tokio::time::{Instant, timeout_at};

use super::lists::{self, Item, Partial};
use super::lockstep::{Lockstep, fresh_revision};
use super::member::{Connected, Member, NotCompared, Record, ask_each};
use super::revisions::{self, catch_up, has_diverged, read_common_revision};
use super::stored;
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
    /// What only some voters have besides keys, by subject. Learners are not asked for that.
    pub items: Vec<(&'static str, Result<Partial<Item>, NotCompared>)>,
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
    let mut differences = Differences::of_revisions(members).await?;
    let voters = &members.voters;
    let lease = |(id, holders)| (Item::new("lease", format!("{id:016x}")), holders);
    let (accounts, leases, member_lists, compactions, stored) = futures::join!(
        lists::compare_accounts(voters),
        lists::compare_leases(voters),
        lists::compare_member_lists(voters),
        lists::compare_compactions(voters),
        stored::compare_stored(voters),
    );
    differences.items = vec![
        ("users and roles", accounts),
        ("leases", leases.map(|leases| leases.into_iter().map(lease).collect())),
        ("member lists", member_lists),
        ("compactions", compactions),
        ("passwords and TTLs", stored.map(|stored| stored.items())),
    ];
    differences.add_keys(members, prefix, limit, keep).await?;
    Ok(differences)
}

/// The first `limit` keys that differ, or those that are found `within` this time.
pub(crate) async fn find_differing_keys(
    members: &Participants,
    dialer: &Dialer,
    limit: usize,
    within: Duration,
) -> Result<DifferingKeys, NotCompared> {
    let end = Instant::now() + within;
    let late = || NotCompared::because("the members were not read in time");
    let members = &timeout_at(end, Connected::to(members, dialer)).await.map_err(|_| late())??;
    let mut differences = timeout_at(end, Differences::of_revisions(members)).await.map_err(|_| late())??;
    let search = timeout_at(end, differences.add_keys(members, b"", limit, |record| record.modified)).await;
    if differences.keys.is_empty() {
        search.map_err(|_| late())??;
    }
    Ok(differences.keys)
}

impl<T> Differences<T> {
    async fn of_revisions(members: &Connected) -> Result<Self, NotCompared> {
        let mut diverged = revisions::compare_revisions(&members.voters).await?.differ();
        for learner in &members.learners {
            diverged = diverged || has_diverged(learner, &members.voters).await?;
        }
        apply_log(members).await?;
        Ok(Self {
            revisions: ask_each(&members.all(), Member::local_revision).await?,
            diverged,
            keys: BTreeMap::new(),
            has_more_keys: false,
            unsettled: 0,
            items: Vec::new(),
        })
    }

    async fn add_keys(
        &mut self,
        members: &Connected,
        prefix: &[u8],
        limit: usize,
        keep: impl Fn(Record) -> T,
    ) -> Result<(), NotCompared> {
        let revision = if self.diverged { None } else { Some(fresh_revision(members).await?) };
        let mut pages = Lockstep::new(members, KeyRanges::of(prefix), revision);
        while let Some(keys) = pages.next_differences().await? {
            for (key, records) in keys {
                let verdict = if self.diverged {
                    recheck_key(members, &key, records).await?
                } else {
                    KeyVerdict::Differs(records)
                };
                match verdict {
                    KeyVerdict::Equal => {}
                    KeyVerdict::Changing => self.unsettled += 1,
                    KeyVerdict::Differs(_) if self.keys.len() == limit => {
                        self.has_more_keys = true;
                        return Ok(());
                    }
                    KeyVerdict::Differs(records) => {
                        self.keys.insert(
                            key,
                            records.into_iter().map(|(id, record)| (id, keep(record))).collect(),
                        );
                    }
                }
            }
        }
        Ok(())
    }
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
