//! Chooses the member that gives a snapshot.

use std::net::SocketAddr;
use std::time::Duration;

use etcd_client::{Client, GetOptions};
use futures::future::join_all;
use quorate_client::reached::Reached;
use quorate_client::survey::survey;
use quorate_etcd::ClusterId;
use quorate_etcd::address::{Address, own_client_url};

use super::error::JobError;

/// How long a member may take to report its state.
pub(super) const STATUS_DEADLINE: Duration = Duration::from_secs(3);

/// The member that sends the snapshot.
pub(super) struct Source {
    pub(super) member: String,
    pub(super) client: Client,
    /// Whether the member reads with quorum.
    pub(super) has_quorum: bool,
}

pub(super) async fn choose_source(members: &Reached) -> Result<Source, JobError> {
    let (member, address, has_quorum) = match members.best() {
        Ok((member, address)) => (member.clone(), address.clone(), true),
        Err(problem) => {
            let (member, address) = find_best_survivor(members).await.ok_or(problem)?;
            (member, address, false)
        }
    };
    let mut client = members.dialer.connect(&address).await?;
    if !has_quorum && let Some(url) = find_member_with_quorum(members, &mut client).await {
        let what = format!(
            "{member} is cut off from a majority that still serves, so its data are old and were not saved. Save those of {url}"
        );
        return Err(JobError::Refused(what));
    }
    Ok(Source { member, client, has_quorum })
}

/// Reads with quorum, after which the member does not lag. Returns its cluster ID and its revision.
pub(super) async fn read_with_quorum(
    client: &mut Client,
    member: &str,
) -> Result<(ClusterId, i64), JobError> {
    let answer = client.get("x", Some(GetOptions::new().with_count_only()));
    let timed_out =
        |_| JobError::Late(format!("{member} does not answer a read in {} s", STATUS_DEADLINE.as_secs()));
    let answer = tokio::time::timeout(STATUS_DEADLINE, answer).await.map_err(timed_out)??;
    Ok(answer
        .header()
        .map_or((ClusterId(0), 0), |header| (ClusterId(header.cluster_id()), header.revision())))
}

/// The client URL that a member advertises, and its address.
pub(super) fn advertised_url(member: &etcd_client::Member) -> Option<(String, Address)> {
    let url = own_client_url(member.peer_urls(), member.client_urls())?;
    Some((url.clone(), Address::of_url(url)?))
}

/// The URL of another member that reads with quorum while the client's member does not. Then the client's member must not be saved:
/// its old data would count as the newest backup.
async fn find_member_with_quorum(members: &Reached, client: &mut Client) -> Option<String> {
    let list = tokio::time::timeout(STATUS_DEADLINE, client.member_list()).await.ok()?.ok()?;
    let own = list.header()?;
    let listed = list.members().iter().filter_map(advertised_url);
    let mut found = None;
    for (url, answer) in survey(listed.collect(), &members.dialer).await {
        let Ok(answer) = answer else { continue };
        // An advertised address may lead to another cluster from here.
        if answer.quorum.is_some() && answer.cluster_id.0 == own.cluster_id() {
            if answer.member_id.0 == own.member_id() {
                return None;
            }
            found = Some(url);
        }
    }
    found
}

/// The member that has applied the most entries. It sends its database also without quorum. An endpoint may name several members.
async fn find_best_survivor(members: &Reached) -> Option<(String, Address)> {
    let each = members.addresses.iter().filter(|(name, _)| !members.discarded.contains(*name)).map(
        async |(name, address)| {
            let found = tokio::time::timeout(STATUS_DEADLINE, tokio::net::lookup_host(&address.dial)).await;
            let found: Vec<_> = found.ok().and_then(Result::ok).into_iter().flatten().collect();
            let one = |found: SocketAddr| {
                (name.clone(), Address { dial: found.to_string(), name: address.name.clone() })
            };
            found.into_iter().map(one).collect::<Vec<_>>()
        },
    );
    let each = join_all(each).await.into_iter().flatten();
    let applied = each.map(async |(name, address)| {
        let ask = async {
            let mut client = members.dialer.connect(&address).await.ok()?;
            Some(client.status().await.ok()?.raft_applied_index())
        };
        let applied = tokio::time::timeout(STATUS_DEADLINE, ask).await.ok().flatten()?;
        Some((applied, name, address))
    });
    let answers = join_all(applied).await.into_iter().flatten();
    answers.max_by_key(|(applied, ..)| *applied).map(|(_, name, address)| (name, address))
}
