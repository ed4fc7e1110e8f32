//! Compares all keys of the members. After a failure, the next attempt continues at the same key.

use std::time::Instant;

use quorate_etcd::progress::Progress;

use super::groups::Groups;
use super::lockstep::{Lockstep, fresh_revision};
use super::member::{Connected, NotCompared};
use super::revisions::has_diverged;
use crate::key_ranges::KeyRanges;
use crate::pace::{LONG_DEADLINE, wait_for_turn};

/// Groups the voters and learners by their keys. The voters must have equal revisions.
pub(super) async fn compare_all_keys(
    members: &Connected,
    progress: &Progress,
) -> Result<Groups, NotCompared> {
    let mut groups = Groups::of(&members.all());
    let mut aligned = Connected { voters: members.voters.clone(), learners: Vec::new(), ..*members };
    for learner in &members.learners {
        if has_diverged(learner, &members.voters).await? {
            groups.split(|id| id == learner.id);
        } else {
            aligned.learners.push(learner.clone());
        }
    }
    let Groups(by_keys) = read_in_lockstep(&aligned, None, progress).await?;
    groups.split(|id| by_keys.get(&id));
    Ok(groups)
}

/// Groups the members by their keys, beginning at `revision`, or else at a current one.
pub(super) async fn read_in_lockstep(
    members: &Connected,
    revision: Option<i64>,
    progress: &Progress,
) -> Result<Groups, NotCompared> {
    let all = members.all();
    let (ranges, mut groups) = match progress.position(all.iter().map(|member| member.id), Instant::now()) {
        Some((key, groups)) => (KeyRanges::starting_at(key), Groups(groups)),
        None => (KeyRanges::of(&[]), Groups::of(&all)),
    };
    let _turn = wait_for_turn(all.len(), members.is_large).await;
    let read = async {
        let revision = if revision.is_some() { revision } else { Some(fresh_revision(members).await?) };
        let mut pages = Lockstep::new(members, ranges, revision);
        // The loop reads to the end: members that agree against a third one may still differ from each other.
        // Of a single member one page is read, which shows that the client may read all keys.
        while let Some(keys) = pages.next_differences().await?
            && all.len() > 1
        {
            for records in keys.values() {
                groups.split(|id| records.get(&id));
            }
            progress.note(pages.next_key(), &groups.0, Instant::now());
        }
        Ok(groups)
    };
    tokio::time::timeout(LONG_DEADLINE, read).await.unwrap_or_else(|_| {
        Err(NotCompared::because(&format!(
            "reading all keys takes more than {} minutes",
            LONG_DEADLINE.as_secs() / 60
        )))
    })
}
