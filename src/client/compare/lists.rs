//! Leases, users, roles, permissions, members and compactions that only some voters have. Their lists belong to no revision, so members are never read at the same point.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcd_client::{
    Client, LeaseLeasesResponse, LeaseStatus, MemberListResponse, RoleGetResponse, RoleListResponse,
    UserGetResponse, UserListResponse,
};
use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use quorate_etcd::MemberId;
use quorate_etcd::key::escaped;
use quorate_etcd::survey::ListedMember;
use quorate_etcd::users::REVOCATION;

use super::compactions::compaction_after;
use super::member::{Member, NotCompared, ask_each};
use crate::error::EtcdError;
use crate::pace::wait_for_turn;
use crate::survey::to_listed_members;

/// Three rounds rule out a false difference from an entry that is created and deleted once. The other rounds are for an entry that clients
/// create again and again: it is present at one member and absent at another in at most a quarter of the rounds, on average.
const MAX_ROUNDS: u32 = 20;
/// The pause grows by this with each round, so that the rounds cannot stay in step with a periodic client.
const PAUSE_INCREMENT: Duration = Duration::from_millis(2);
/// Maximum number of users and roles that a member is asked for at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 8;

/// The entries that not all voters have, each with those that have it.
pub type Partial<T> = BTreeMap<T, BTreeSet<MemberId>>;

/// Something that a member has besides its keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Item {
    /// A noun, such as `user`.
    pub kind: &'static str,
    /// The words that follow the noun. They are printable.
    pub name: String,
}

impl Item {
    pub(super) fn new(kind: &'static str, name: String) -> Self {
        Self { kind, name }
    }
}

pub(super) async fn compare_leases(voters: &[Member]) -> Result<Partial<i64>, NotCompared> {
    lasting_differences(voters, leases_of).await
}

/// Whether every voter's list of leases is too large to read. etcd has no pages for leases, and the client accepts 4 MiB.
pub(super) async fn all_have_too_many_leases(voters: &[Member]) -> bool {
    let lists = join_all(voters.iter().map(leases_of)).await;
    lists.into_iter().all(|list| list.is_err_and(|error| error.kind == Some(EtcdError::ResponseTooLarge)))
}

pub(super) async fn compare_accounts(voters: &[Member]) -> Result<Partial<Item>, NotCompared> {
    lasting_differences(voters, accounts_or_damage).await
}

async fn accounts_or_damage(member: &Member) -> Result<Vec<Item>, NotCompared> {
    match accounts_of(member).await {
        Err(error) if error.kind == Some(EtcdError::Undecodable) => {
            Ok(vec![Item::new("user or role", "with an invalid name".to_owned())])
        }
        accounts => accounts,
    }
}

pub(super) async fn compare_member_lists(voters: &[Member]) -> Result<Partial<Item>, NotCompared> {
    lasting_differences(voters, members_of).await
}

/// A member that has lost the record of its last compaction answers reads of earlier revisions with some of their keys.
pub(super) async fn compare_compactions(voters: &[Member]) -> Result<Partial<Item>, NotCompared> {
    lasting_differences(voters, last_compaction_of).await
}

async fn last_compaction_of(member: &Member) -> Result<Vec<Item>, NotCompared> {
    let revision = compaction_after(member, 1).await?;
    Ok(Vec::from_iter(revision.map(|revision| Item::new("compaction", format!("to revision {revision}")))))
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

pub(super) async fn leases_of(member: &Member) -> Result<Vec<i64>, NotCompared> {
    // A member lists its leases from memory, however far it lags.
    member.revision().await?;
    let request = |client: &Client| {
        let mut client = client.lease_client();
        async move { client.leases().await }
    };
    Ok(member.ask(request, LeaseLeasesResponse::header).await?.leases().iter().map(LeaseStatus::id).collect())
}

async fn members_of(member: &Member) -> Result<Vec<Item>, NotCompared> {
    member.revision().await?;
    let request = |client: &Client| {
        let mut client = client.cluster_client();
        async move { client.member_list().await }
    };
    let item = |ListedMember { id, name, peer_urls, client_urls, learner }| {
        let addresses = [vec![name], peer_urls, client_urls].concat().join(" ");
        Item::new(
            if learner { "learner" } else { "voter" },
            format!("{id} ({})", escaped(addresses.as_bytes())),
        )
    };
    Ok(to_listed_members(&member.ask(request, MemberListResponse::header).await?)
        .into_iter()
        .map(item)
        .collect())
}

pub(super) async fn users_of(member: &Member) -> Result<Vec<String>, NotCompared> {
    let request = |client: &Client| {
        let mut client = client.auth_client();
        async move { client.user_list().await }
    };
    Ok(member.ask(request, UserListResponse::header).await?.users().to_vec())
}

/// A member's users and roles, with what is granted to them. These requests go through the log, and the member answers from its own
/// data when it applies them.
async fn accounts_of(member: &Member) -> Result<Vec<Item>, NotCompared> {
    let roles = |client: &Client| {
        let mut client = client.auth_client();
        async move { client.role_list().await }
    };
    let (users, roles) = futures::try_join!(users_of(member), member.ask(roles, RoleListResponse::header))?;
    let users = users.into_iter().map(|user| user_with_roles(member, user).boxed());
    let roles = roles.roles().iter().map(|role| role_with_permissions(member, role.clone()).boxed());
    let requests: Vec<_> = users.chain(roles).collect();
    stream::iter(requests).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_concat().await
}

async fn user_with_roles(member: &Member, user: String) -> Result<Vec<Item>, NotCompared> {
    let request = |client: &Client| {
        let mut client = client.auth_client();
        let user = user.clone();
        async move { client.user_get(user).await }
    };
    let details = unless_missing(member.ask(request, UserGetResponse::header).await)?;
    let user = escaped(user.as_bytes());
    let roles = details.iter().flat_map(UserGetResponse::roles);
    let grants =
        roles.map(|role| Item::new("grant", format!("of the role {} to {user}", escaped(role.as_bytes()))));
    Ok(grants.chain([Item::new("user", user.clone())]).collect())
}

async fn role_with_permissions(member: &Member, role: String) -> Result<Vec<Item>, NotCompared> {
    // This role has all permissions. etcd 3.5 answers with those that were granted to it, and later versions with one for all keys.
    if role == "root" {
        return Ok(vec![Item::new("role", role)]);
    }
    // There may be thousands of these, and only their names matter.
    if role.starts_with(REVOCATION) {
        return Ok(vec![Item::new("role", escaped(role.as_bytes()))]);
    }
    let request = |client: &Client| {
        let mut client = client.auth_client();
        let role = role.clone();
        async move { client.role_get(role).await }
    };
    let details = unless_missing(member.ask(request, RoleGetResponse::header).await)?;
    let role = escaped(role.as_bytes());
    let permissions = details.iter().flat_map(RoleGetResponse::permissions).map(|permission| {
        let access = match permission.get_type() {
            0 => "read".to_owned(),
            1 => "write".to_owned(),
            2 => "read and write".to_owned(),
            unknown => format!("use in the way {unknown}"),
        };
        let range = [permission.key(), permission.range_end()].map(escaped).join(", ");
        Item::new("permission", format!("of the role {role} to {access} [{range})"))
    });
    Ok(permissions.chain([Item::new("role", role.clone())]).collect())
}

/// `None` for a user or a role that was deleted since it was listed, or whose name is damaged.
fn unless_missing<T>(answer: Result<T, NotCompared>) -> Result<Option<T>, NotCompared> {
    match answer {
        Err(error) if matches!(error.kind, Some(EtcdError::UserNotFound | EtcdError::RoleNotFound)) => {
            Ok(None)
        }
        answer => answer.map(Some),
    }
}
