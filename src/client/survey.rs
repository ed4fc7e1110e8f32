//! Asks every member for its status and its view of the cluster.
//!
//! **Invariant:** a survey never fails as a whole.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use etcd_client::{AlarmAction, AlarmType, Client, GetOptions};
use futures::future::join_all;
use quorate_etcd::address::Address;
use quorate_etcd::error::MemberError;
use quorate_etcd::flags::METRICS_PORT;
use quorate_etcd::hash::KeyHash;
use quorate_etcd::metrics::Metrics;
use quorate_etcd::survey::{Alarm, Answer, ListedMember, NoAnswer, Peers, QuorumAnswer, Survey};
use quorate_etcd::version::Minor;
use quorate_etcd::{ClusterId, MemberId};

use crate::connect::Dialer;
use crate::error::{chain, error_message};
use crate::http::{health_check_fails, read};
use crate::key_hash::{hash_keys, status_of};

/// How long one member may take for all requests: far above a healthy answer (milliseconds), and below the five seconds
/// between two surveys.
const DEADLINE: Duration = Duration::from_secs(3);

/// How long one member may take for its hash: enough to read a database of 8 GiB from a disk of 15 MB/s. Giving up
/// earlier would save etcd no work, because it computes the hash anyway, and the operator would not learn when the
/// member serves again.
pub const HASH_DEADLINE: Duration = Duration::from_mins(10);

/// How long one member may take for its hash while a user waits at a terminal.
pub const INTERACTIVE_HASH_DEADLINE: Duration = Duration::from_secs(30);

/// Asks all members at the same time.
pub async fn survey(members: BTreeMap<String, Address>, dialer: &Dialer) -> Survey {
    let questions =
        members.into_iter().map(async |(name, address)| (name, survey_one(&address, dialer).await));
    join_all(questions).await.into_iter().collect()
}

pub(crate) async fn survey_one(address: &Address, dialer: &Dialer) -> Result<Answer, MemberError> {
    tokio::time::timeout(DEADLINE, ask_member(address, dialer)).await.unwrap_or_else(|_| Err(no_answer()))
}

/// The error of a member that has let the deadline pass.
pub fn no_answer() -> MemberError {
    MemberError::other(format!("no answer within {}s", DEADLINE.as_secs()))
}

async fn ask_member(address: &Address, dialer: &Dialer) -> Result<Answer, MemberError> {
    let mut client = dialer.connect(address).await.map_err(|error| MemberError::classify(chain(&error)))?;
    let status = client.status().await.map_err(|error| MemberError::classify(error_message(&error)))?;
    let header = status.header().ok_or_else(|| MemberError::other("a status without a header"))?;
    Ok(Answer {
        cluster_id: ClusterId(header.cluster_id()),
        member_id: MemberId(header.member_id()),
        leader: Some(status.leader()).filter(|leader| *leader != 0).map(MemberId),
        learner: status.is_learner(),
        raft_term: status.raft_term(),
        applied_index: status.raft_applied_index(),
        revision: header.revision(),
        db_size_bytes: status.db_size(),
        db_used_bytes: status.raft_used_db_size(),
        version: status.version().to_owned(),
        format: Minor::of(status.storage_version()),
        downgrade: status
            .downgrade_info()
            .filter(|downgrade| downgrade.enabled())
            .and_then(|downgrade| Minor::of(downgrade.target_version())),
        errors: status.errors().to_vec(),
        quorum: if status.is_learner() { None } else { ask_quorum(&mut client).await.ok() },
    })
}

/// Asks the members for their hashes at a revision that all of them have: one after another, the leader last. After a
/// timeout no further member is asked, because the slow one is still computing and serves no client. Large databases are
/// read by their keys instead, all at the same time.
pub async fn hashes(
    members: BTreeMap<String, Address>,
    dialer: &Dialer,
    revision: i64,
) -> BTreeMap<String, Result<KeyHash, NoAnswer>> {
    let answers = survey(members.clone(), dialer).await;
    if answers.values().flatten().any(Answer::is_large) {
        let read = async |(name, address)| {
            (name, hash_keys(&address, dialer, revision, None, None, HASH_DEADLINE).await)
        };
        return join_all(members.into_iter().map(read)).await.into_iter().collect();
    }
    let leads = |answer: &Answer| answer.leader == Some(answer.member_id);
    let mut members: Vec<(String, Address)> = members.into_iter().collect();
    members.sort_by_key(|(name, _)| answers.get(name).is_some_and(|answer| answer.as_ref().is_ok_and(leads)));
    let mut by_member = BTreeMap::new();
    let mut has_timed_out = false;
    for (name, address) in members {
        let begun = Instant::now();
        let answer = if has_timed_out {
            Err("not asked, because another member is still computing its hash".to_owned())
        } else {
            comparable_hash(&address, dialer, revision, INTERACTIVE_HASH_DEADLINE).await
        };
        has_timed_out |= begun.elapsed() >= INTERACTIVE_HASH_DEADLINE;
        by_member.insert(name, answer);
    }
    by_member
}

/// One member's hash, for a comparison with those of others. If no key is alive, etcd also hashes the revisions that a running compaction
/// has yet to delete (`WriteKeyValue` in server/storage/mvcc/hash.go), so equal members would differ. All such members get the hash 0.
pub(crate) async fn comparable_hash(
    address: &Address,
    dialer: &Dialer,
    revision: i64,
    deadline: Duration,
) -> Result<KeyHash, NoAnswer> {
    let found = hash(address, dialer, revision, None, deadline).await?;
    if found.compact_revision <= 0 {
        return Ok(found);
    }
    let count = async {
        let mut client = dialer.connect(address).await.map_err(|error| chain(&error))?;
        let all =
            GetOptions::new().with_all_keys().with_count_only().with_serializable().with_revision(revision);
        client.get("", Some(all)).await.map(|answer| answer.count()).map_err(|error| error_message(&error))
    };
    let count = tokio::time::timeout(INTERACTIVE_HASH_DEADLINE, count)
        .await
        .map_err(|_| "its keys were not counted in time")??;
    Ok(if count == 0 { KeyHash { hash: 0, ..found } } else { found })
}

/// Asks one member for its hash at a revision. An address may be a Service, which leads to any member: with `member` only that
/// member is asked.
pub async fn hash(
    address: &Address,
    dialer: &Dialer,
    revision: i64,
    member: Option<MemberId>,
    deadline: Duration,
) -> Result<KeyHash, NoAnswer> {
    let answer = tokio::time::timeout(deadline, ask_hash(address, dialer, revision, member)).await;
    answer.unwrap_or_else(|_| Err(format!("no hash within {}s", deadline.as_secs())))
}

/// The current revision is requested as 0, because etcd always computes that hash. For the revision of its last
/// compaction etcd would instead return the hash stored by the compaction, unless the process was restarted since. That
/// hash covers another history than a computed one, and misses later damage (`HashByRev` in
/// server/storage/mvcc/hash.go). In a cluster without writes the two revisions are the same.
async fn ask_hash(
    address: &Address,
    dialer: &Dialer,
    revision: i64,
    member: Option<MemberId>,
) -> Result<KeyHash, NoAnswer> {
    let mut client = dialer.connect(address).await.map_err(|error| chain(&error))?;
    let status = status_of(&mut client, member).await?;
    let is_current = status.header().is_some_and(|header| header.revision() == revision);
    let asked = if is_current { 0 } else { revision };
    let answer = client.hash_kv(asked).await.map_err(|error| error_message(&error))?;
    if is_current && answer.header().is_none_or(|header| header.revision() != revision) {
        return Err("the revision changed just before the member computed its hash".to_owned());
    }
    Ok(KeyHash { hash: answer.hash(), compact_revision: answer.compact_version() })
}

/// Asks every member for its peer connections, which etcd reports only in its metrics.
pub(crate) async fn ask_for_peers(members: BTreeMap<String, Address>) -> Peers {
    let questions = members.into_iter().map(|(name, address)| async move {
        (name, metrics(&address).await.and_then(|metrics| active_peers(&metrics)))
    });
    join_all(questions).await.into_iter().collect()
}

/// The members from which this member receives a message within this time. Connections do not show that: one with a dead node stays
/// for minutes.
pub(crate) async fn listen_for_members(
    address: &Address,
    within: Duration,
) -> Result<BTreeSet<MemberId>, NoAnswer> {
    let received = async || {
        let metrics = metrics(address).await?;
        // The sync of the new file can hold up its log, like a stalled disk.
        if metrics.sum("etcd_disk_defrag_inflight", "") > 0.0 {
            return Err("it is being defragmented".to_owned());
        }
        let bytes = metrics.by_member("etcd_network_peer_received_bytes_total", "From");
        if bytes.is_empty() { Err("its metrics do not count what it receives".to_owned()) } else { Ok(bytes) }
    };
    let before = received().await?;
    tokio::time::sleep(within).await;
    let after = received().await?;
    Ok(after.into_iter().filter(|(id, bytes)| before.get(id) != Some(bytes)).map(|(id, _)| id).collect())
}

/// Reads the metrics of a member that Quorate runs.
pub async fn metrics(address: &Address) -> Result<Metrics, NoAnswer> {
    Ok(Metrics::parse(&String::from_utf8_lossy(&read(&metrics_address(address), "/metrics").await?)))
}

pub(crate) async fn is_ready(address: &Address) -> bool {
    read(&metrics_address(address), "/readyz").await.is_ok()
}

/// Whether a member is known not to reach the leader. A learner refuses linearizable reads of clients, but makes one for this check.
pub(crate) async fn is_cut_off(address: &Address) -> bool {
    health_check_fails(&metrics_address(address), "/readyz/linearizable_read").await
}

pub(crate) fn metrics_address(address: &Address) -> String {
    let host = address.dial.rsplit_once(':').map_or(address.dial.as_str(), |(host, _)| host);
    format!("{host}:{METRICS_PORT}")
}

/// See server/etcdserver/api/rafthttp/metrics.go.
fn active_peers(metrics: &Metrics) -> Result<BTreeSet<MemberId>, NoAnswer> {
    let peers = metrics.by_member("etcd_network_active_peers", "Remote");
    if peers.is_empty() {
        return Err("its metrics do not list its peer connections".to_owned());
    }
    Ok(peers.into_iter().filter(|(_, count)| *count != 0.0).map(|(id, _)| id).collect())
}

/// Begins with a linearizable read: etcd-client requests a serializable member list, which on the same connection is at
/// least as new as the read before it (the linearizable list of etcd 3.5+ takes the same two steps).
async fn ask_quorum(client: &mut Client) -> Result<QuorumAnswer, etcd_client::Error> {
    client.get("\0", Some(GetOptions::new().with_count_only())).await?;
    let (mut cluster, mut maintenance) = (client.cluster_client(), client.maintenance_client());
    let (list, status) = futures::try_join!(cluster.member_list(), maintenance.status())?;
    let members = to_listed_members(&list);
    // etcd puts every request for alarms through its raft log, so each survey would grow the log of a quiet cluster.
    // The status lists alarms too, and after the read above it is just as current.
    if !status.errors().iter().any(|error| error.contains("alarm:")) {
        return Ok(QuorumAnswer { members, alarms: Vec::new() });
    }
    let alarms = client.alarm(AlarmAction::Get, AlarmType::None, None).await?;
    let alarms = alarms
        .alarms()
        .iter()
        .filter_map(|alarm| match alarm.alarm() {
            AlarmType::None => None,
            AlarmType::Nospace => Some((MemberId(alarm.member_id()), Alarm::NoSpace)),
            AlarmType::Corrupt => Some((MemberId(alarm.member_id()), Alarm::Corrupt)),
        })
        .collect();
    Ok(QuorumAnswer { members, alarms })
}

pub fn to_listed_members(list: &etcd_client::MemberListResponse) -> Vec<ListedMember> {
    let row = |member: &etcd_client::Member| ListedMember {
        id: MemberId(member.id()),
        name: member.name().to_owned(),
        peer_urls: member.peer_urls().to_vec(),
        client_urls: member.client_urls().to_vec(),
        learner: member.is_learner(),
    };
    list.members().iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_connections_are_read_from_the_metrics() {
        let metrics = "# TYPE etcd_network_active_peers gauge\n\
            etcd_network_active_peers{Local=\"8211f1d0f64f3269\",Remote=\"91bc3c398fb3c146\"} 0\n\
            etcd_network_active_peers{Local=\"8211f1d0f64f3269\",Remote=\"fd422379fda50e48\"} 1\n\
            etcd_network_client_grpc_received_bytes_total 0\n";
        assert_eq!(
            active_peers(&Metrics::parse(metrics)),
            Ok(BTreeSet::from([MemberId(0xfd42_2379_fda5_0e48)]))
        );
        assert!(
            active_peers(&Metrics::parse("etcd_server_has_leader 1\n")).is_err(),
            "not to know is not to have none"
        );
    }
}
