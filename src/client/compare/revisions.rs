//! Whether the same log has led to the same revision on all members.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{Client, GetOptions, WatchOptions};
use quorate_etcd::MemberId;
use tokio::time::{Instant, sleep, timeout};

use super::groups::Groups;
use super::member::{Member, NotCompared, Record, ask_each};
use crate::error::EtcdError;
use crate::key_pages::MAX_KEY_BYTES;

/// A round has no result if the writes pause during it, or if its revisions are compacted meanwhile.
const MAX_ROUNDS: usize = 30;
/// How long a round waits for a write. If none comes, the next round will probably find the members idle.
const NEXT_WRITE_DEADLINE: Duration = Duration::from_millis(250);
/// How long a learner may take to apply what the voters have.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(15);

pub(super) async fn compare_revisions(voters: &[Member]) -> Result<Groups, NotCompared> {
    let mut last = Groups::of(voters);
    for _ in 0..MAX_ROUNDS {
        match run_round(voters).await {
            Ok(Some(groups)) if groups == last => return Ok(groups),
            Ok(Some(groups)) => last = groups,
            Err(error) if error.kind != Some(EtcdError::Compacted) => return Err(error),
            Ok(None) | Err(_) => {}
        }
    }
    Err(NotCompared::because("writes and compactions have disturbed every reading of the revisions"))
}

async fn run_round(voters: &[Member]) -> Result<Option<Groups>, NotCompared> {
    let before = ask_each(voters, Member::revision).await?;
    let after = ask_each(voters, Member::revision).await?;
    if before != after {
        return by_writes(voters, &after).await;
    }
    // Each member had its revision at the instant between the two readings.
    let mut groups = Groups::of(voters);
    groups.split(|id| after.get(&id));
    Ok(Some(groups))
}

/// Groups the members while clients write. Moving revisions cannot be read at one instant, but members are equal only if they store
/// the same write under the same revision. The members that lack the write there may still differ from each other, so they are
/// compared by another write.
async fn by_writes(
    voters: &[Member],
    revisions: &BTreeMap<MemberId, i64>,
) -> Result<Option<Groups>, NotCompared> {
    let mut groups = Groups::of(voters);
    let mut ungrouped = voters.to_vec();
    // The others may have compacted the revisions of a member that is far behind.
    ungrouped.sort_by_key(|member| revisions.get(&member.id));
    while let [_, .., highest] = ungrouped.as_slice() {
        let Some((key, revision)) = next_write(highest).await? else { return Ok(None) };
        let changes = ask_each(&ungrouped, |member| read_last_change(member, &key, revision)).await?;
        let expected @ Some(Some(_)) = changes.get(&highest.id) else { return Ok(None) };
        groups.split(|id| changes.get(&id) == expected);
        ungrouped.retain(|member| changes.get(&member.id) != expected);
    }
    Ok(Some(groups))
}

/// The key and the revision of the next write.
async fn next_write(member: &Member) -> Result<Option<(Vec<u8>, i64)>, NotCompared> {
    let watch = |client: &Client| {
        let mut client = client.watch_client().max_decoding_message_size(MAX_KEY_BYTES);
        async move {
            let mut stream =
                client.watch("", Some(WatchOptions::new().with_all_keys().with_fragment())).await?;
            let created = stream.message().await?;
            timeout(NEXT_WRITE_DEADLINE, stream.message()).await.unwrap_or(Ok(created))
        }
    };
    let answer = member.ask(watch, |answer| answer.as_ref()?.header()).await?;
    if answer.as_ref().is_some_and(etcd_client::WatchResponse::canceled) {
        return Err(NotCompared::at(member.id, "refuses a watch of all keys"));
    }
    let pair = answer.as_ref().and_then(|answer| answer.events().first()?.kv());
    Ok(pair.map(|pair| (pair.key().to_vec(), pair.mod_revision())))
}

/// When the key last changed before a revision, and what it is at that revision.
/// `None` if the member has applied the write and still lacks the revision.
async fn read_last_change(
    member: &Member,
    key: &[u8],
    revision: i64,
) -> Result<Option<(Option<i64>, Option<Record>)>, NotCompared> {
    let at = |revision| member.record(key, GetOptions::new().with_revision(revision));
    match futures::try_join!(at(revision.saturating_sub(1)), at(revision)) {
        Ok((before, after)) => Ok(Some((before.map(|record| record.modified), after))),
        Err(error) if error.kind == Some(EtcdError::FutureRevision) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A current revision that all voters have.
pub(super) async fn read_common_revision(voters: &[Member]) -> Result<i64, NotCompared> {
    Ok(ask_each(voters, Member::revision).await?.into_values().min().unwrap_or_default())
}

/// Waits until a learner has reached `revision`, or else has applied all that the voters have committed by now. Returns its revision.
pub(super) async fn catch_up(learner: &Member, voters: &[Member], revision: i64) -> Result<i64, NotCompared> {
    let committed =
        ask_each(voters, Member::status).await?.values().map(etcd_client::StatusResponse::raft_index).max();
    let begun = Instant::now();
    while begun.elapsed() < CATCH_UP_DEADLINE {
        // The revision in a status is older than its index, so it is read afterwards.
        let applied = learner.status().await?.raft_applied_index();
        let reached = learner.local_revision().await?;
        if reached >= revision || Some(applied) >= committed {
            return Ok(reached);
        }
        sleep(begun.elapsed() / 4).await;
    }
    Err(NotCompared::at(learner.id, "has not caught up with the voters"))
}

/// Whether a learner's revision lies outside those that the voters have before and after it. Writes can hide a small gap, which then
/// shows in the revisions of their keys.
pub(super) async fn has_diverged(learner: &Member, voters: &[Member]) -> Result<bool, NotCompared> {
    for _ in 0..2 {
        let before = read_common_revision(voters).await?;
        let reached = catch_up(learner, voters, before).await?;
        if (before..=read_common_revision(voters).await?).contains(&reached) {
            return Ok(false);
        }
    }
    Ok(true)
}
