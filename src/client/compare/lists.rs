//! Leases, users and roles that only some voters have. Their lists belong to no revision, so members are never read at the same point.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcd_client::{Client, LeaseLeasesResponse, LeaseStatus, RoleListResponse, UserListResponse};
use futures::future::join_all;
use quorate_etcd::MemberId;

use super::member::{Member, NotCompared, ask_each};
use crate::error::EtcdError;
use crate::pace::wait_for_turn;

/// Three rounds rule out a false difference from an entry that is created and deleted once. The other rounds are for an entry that clients
/// create again and again: it is present at one member and absent at another in at most a quarter of the rounds, on average.
const MAX_ROUNDS: u32 = 20;
/// The pause grows by this with each round, so that the rounds cannot stay in step with a periodic client.
const PAUSE_INCREMENT: Duration = Duration::from_millis(2);

/// The entries that not all voters have, each with those that have it.
pub type Partial<T> = BTreeMap<T, BTreeSet<MemberId>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Account {
    User(String),
    Role(String),
}

pub(super) async fn compare_leases(voters: &[Member]) -> Result<Partial<i64>, NotCompared> {
    lasting_differences(voters, leases_of).await
}

/// Whether every voter's list of leases is too large to read. etcd has no pages for leases, and the client accepts 4 MiB.
pub(super) async fn all_have_too_many_leases(voters: &[Member]) -> bool {
    let lists = join_all(voters.iter().map(leases_of)).await;
    lists.into_iter().all(|list| list.is_err_and(|error| error.kind == Some(EtcdError::ResponseTooLarge)))
}

pub(super) async fn compare_accounts(voters: &[Member]) -> Result<Partial<Account>, NotCompared> {
    lasting_differences(voters, accounts_of).await
}

/// The entries that differ in the same way in every round.
async fn lasting_differences<'a, T: Ord + Clone, F: Future<Output = Result<Vec<T>, NotCompared>>>(
    voters: &'a [Member],
    list: impl Fn(&'a Member) -> F + Copy,
) -> Result<Partial<T>, NotCompared> {
    let mut suspects = Partial::new();
    if voters.len() < 2 {
        return Ok(suspects);
    }
    let _turn = wait_for_turn(voters.len(), false).await;
    for round in 0..MAX_ROUNDS {
        let mut lists = ask_each(voters, list).await?;
        for list in lists.values_mut() {
            list.sort_unstable();
        }
        if round == 0 {
            suspects = partial_entries(&lists);
        }
        suspects.retain(|entry, before| members_with_entry(&lists, entry).eq(before.iter().copied()));
        if suspects.is_empty() {
            break;
        }
        tokio::time::sleep(PAUSE_INCREMENT * round).await;
    }
    Ok(suspects)
}

fn partial_entries<T: Ord + Clone>(lists: &BTreeMap<MemberId, Vec<T>>) -> Partial<T> {
    if lists.values().min() == lists.values().max() {
        return Partial::new();
    }
    let entries =
        lists.values().flatten().filter(|entry| members_with_entry(lists, entry).count() < lists.len());
    entries.map(|entry| (entry.clone(), members_with_entry(lists, entry).collect())).collect()
}

fn members_with_entry<T: Ord>(
    lists: &BTreeMap<MemberId, Vec<T>>,
    entry: &T,
) -> impl Iterator<Item = MemberId> {
    lists.iter().filter(move |(_, list)| list.binary_search(entry).is_ok()).map(|(id, _)| *id)
}

async fn leases_of(member: &Member) -> Result<Vec<i64>, NotCompared> {
    // A member lists its leases from memory, however far it lags.
    member.revision().await?;
    let request = |client: &Client| {
        let mut client = client.lease_client();
        async move { client.leases().await }
    };
    Ok(member.ask(request, LeaseLeasesResponse::header).await?.leases().iter().map(LeaseStatus::id).collect())
}

/// A member's users and roles. Both requests go through the log, and the member answers from its own data when it applies them.
async fn accounts_of(member: &Member) -> Result<Vec<Account>, NotCompared> {
    let users = |client: &Client| {
        let mut client = client.auth_client();
        async move { client.user_list().await }
    };
    let roles = |client: &Client| {
        let mut client = client.auth_client();
        async move { client.role_list().await }
    };
    let (users, roles) = futures::try_join!(
        member.ask(users, UserListResponse::header),
        member.ask(roles, RoleListResponse::header)
    )?;
    let users = users.users().iter().cloned().map(Account::User);
    Ok(users.chain(roles.roles().iter().cloned().map(Account::Role)).collect())
}
