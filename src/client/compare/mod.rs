//! Compares the data of members while they serve.
//!
//! **Invariant:** members that have applied the same log in the same way are never found to differ, whatever clients do meanwhile.
//! A member that differs is wiped, so every difference is seen twice, and a doubt is an error.

mod compactions;
mod differences;
mod groups;
mod keys;
mod lists;
mod lockstep;
mod member;
mod revisions;

use quorate_etcd::hash::{Compared, Depth, Hashes, Participants, Subject};
use quorate_etcd::progress::Progress;

pub use self::compactions::compaction_hashes;
pub use self::differences::{Differences, find_differences};
use self::groups::Groups;
pub use self::lists::{Account, Partial};
pub(crate) use self::lockstep::Lockstep;
pub(crate) use self::member::Connected;
pub use self::member::{NotCompared, Record};
use crate::connect::Dialer;
use crate::error::EtcdError;

/// Compares the members up to `depth`. The hashes only show which members equal each other in this comparison. They include learners
/// if the subject is the keys.
pub async fn compare(
    members: &Participants,
    dialer: &Dialer,
    depth: Depth,
    progress: &Progress,
) -> Result<Compared, NotCompared> {
    let mut members = members.clone();
    members.retain(|_, member| !member.learner || depth == Depth::Keys);
    let members = Connected::to(&members, dialer).await?;
    let revisions = revisions::compare_revisions(&members.voters).await?.into_compared(Subject::Revisions);
    if revisions.differs() || depth == Depth::Revisions {
        return Ok(revisions);
    }
    let lists = compare_lists(&members).await;
    if lists.as_ref().is_ok_and(Compared::differs) || depth == Depth::Lists {
        return lists;
    }
    // Lists that are forbidden to this user must not hide keys that differ.
    let keys = keys::compare_all_keys(&members, progress).await?.into_compared(Subject::Keys);
    if keys.differs() { Ok(keys) } else { lists.and(Ok(keys)) }
}

/// Compares only the keys, which needs no permission but to read them. All members must have `revision`.
pub(crate) async fn compare_keys(
    members: &Connected,
    revision: i64,
    progress: &Progress,
) -> Result<Hashes, NotCompared> {
    Ok(keys::read_in_lockstep(members, Some(revision), progress).await?.into_compared(Subject::Keys).hashes)
}

async fn compare_lists(members: &Connected) -> Result<Compared, NotCompared> {
    let mut groups = Groups::of(&members.voters);
    let leases = match lists::compare_leases(&members.voters).await {
        // Leases are skipped if no voter can list them. Otherwise every comparison would fail, and the cluster would never get a new
        // witness of its data.
        Err(error)
            if error.kind == Some(EtcdError::ResponseTooLarge)
                && lists::all_have_too_many_leases(&members.voters).await =>
        {
            Partial::new()
        }
        leases => leases?,
    };
    for holders in leases.values() {
        groups.split(|id| holders.contains(&id));
    }
    if groups.differ() {
        return Ok(groups.into_compared(Subject::Leases));
    }
    for holders in lists::compare_accounts(&members.voters).await?.values() {
        groups.split(|id| holders.contains(&id));
    }
    Ok(groups.into_compared(Subject::Users))
}
