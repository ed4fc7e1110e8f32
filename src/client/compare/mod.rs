//! Compares the data of members while they serve.
//!
//! **Invariant:** members that have applied the same log in the same way are never found to differ, whatever clients do meanwhile.
//! A member that differs is wiped, so every difference is seen twice, and a doubt is an error.

mod compactions;
mod differences;
mod empty_passwords;
mod groups;
mod history;
mod keys;
mod learner;
mod lists;
mod lockstep;
mod member;
mod on_demand;
mod revisions;
mod stored;

use std::time::Instant;

use quorate_etcd::hash::{Compactable, Compared, Depth, Hashes, Participants, Subject};
use quorate_etcd::progress::Progress;

pub use self::compactions::{compaction_hashes, kubernetes_hashes};
pub(crate) use self::differences::find_differing_keys;
pub use self::differences::{Differences, find_differences};
use self::groups::Groups;
pub use self::lists::{Item, Partial};
pub(crate) use self::lockstep::Lockstep;
pub(crate) use self::member::Connected;
use self::member::ask_each;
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
    let compactable = members.values().map(|member| member.compactable).reduce(Option::and).flatten();
    let members = Connected::to(&members, dialer).await?;
    let revisions = revisions::compare_revisions(&members.voters).await?.into_compared(Subject::Revisions);
    if revisions.differs() || depth == Depth::Revisions {
        return Ok(revisions);
    }
    let lists = compare_lists(&members, depth).await;
    if lists.as_ref().is_ok_and(Compared::differs) || depth == Depth::Lists {
        return lists;
    }
    // Lists that are forbidden to this user must not hide keys that differ.
    let keys = if are_equal_by_hash(&members, compactable, progress).await {
        Groups::of(&members.all())
    } else {
        compare_decodable_keys(&members, progress).await?
    };
    let keys = keys.into_compared(Subject::Keys);
    if keys.differs() { Ok(keys) } else { lists.and(Ok(keys)) }
}

/// Whether the hash of a new compaction shows that the members are equal. Learners for which it does not are read beside one voter.
async fn are_equal_by_hash(
    members: &Connected,
    compactable: Option<Compactable>,
    progress: &Progress,
) -> bool {
    let is_resumed =
        progress.position(members.all().iter().map(|member| member.id), Instant::now()).is_some();
    let Some(compactable) = compactable.filter(|_| !is_resumed) else { return false };
    let proof = match on_demand::prove_equal(members, compactable).await {
        Ok(proof) => proof,
        Err(why) => {
            tracing::info!("all keys are read, because {}", why.message(|_| None));
            return false;
        }
    };
    let learners =
        ask_each(&members.learners, |learner| learner::prove_equal(learner, &members.voters, &proof));
    let Err(why) = learners.await else {
        tracing::info!("the members have equal hashes for a new compaction");
        return true;
    };
    tracing::info!("the keys of learners are read, because {}", why.message(|_| None));
    let follower = members.voters.iter().min_by_key(|voter| voter.is_leader).cloned();
    let with_learners =
        Connected { voters: follower.into_iter().collect(), learners: members.learners.clone(), ..*members };
    keys::compare_all_keys(&with_learners, &Progress::default()).await.is_ok_and(|groups| !groups.differ())
}

/// etcd 3.7 passes a damaged record on as it is. A member whose keys twice cannot be decoded differs from those whose keys can.
async fn compare_decodable_keys(members: &Connected, progress: &Progress) -> Result<Groups, NotCompared> {
    let error = match keys::compare_all_keys(members, progress).await {
        Err(error) => error,
        groups => return groups,
    };
    let Some((damaged, others)) = error.undecodable_member().and_then(|id| Some((id, members.without(id)?)))
    else {
        return Err(error);
    };
    let again = keys::compare_all_keys(members, progress).await;
    if again.as_ref().err() != Some(&error) {
        return again;
    }
    let Groups(of_others) = keys::compare_all_keys(&others, &Progress::default()).await?;
    let mut groups = Groups::of(&members.all());
    groups.split(|id| (id == damaged, of_others.get(&id)));
    Ok(groups)
}

/// Compares only the keys, which needs no permission but to read them. All members must have `revision`.
pub(crate) async fn compare_keys(
    members: &Connected,
    revision: i64,
    progress: &Progress,
) -> Result<Hashes, NotCompared> {
    Ok(keys::read_in_lockstep(members, Some(revision), progress).await?.into_compared(Subject::Keys).hashes)
}

/// The users whose password is empty in the first voter's database.
pub(crate) async fn find_empty_passwords(members: &Connected) -> Result<Vec<Vec<u8>>, NotCompared> {
    let Some(voter) = members.voters.first() else { return Ok(Vec::new()) };
    empty_passwords::find_empty_passwords(voter, members.is_large).await
}

async fn compare_lists(members: &Connected, depth: Depth) -> Result<Compared, NotCompared> {
    let mut groups = Groups::of(&members.voters);
    let (leases, accounts, member_lists, compactions) = futures::join!(
        lists::compare_leases(&members.voters),
        lists::compare_accounts(&members.voters),
        lists::compare_member_lists(&members.voters),
        lists::compare_compactions(&members.voters),
    );
    let leases = match leases {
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
    for holders in accounts?.values() {
        groups.split(|id| holders.contains(&id));
    }
    if groups.differ() {
        return Ok(groups.into_compared(Subject::Users));
    }
    for holders in member_lists?.values() {
        groups.split(|id| holders.contains(&id));
    }
    if groups.differ() {
        return Ok(groups.into_compared(Subject::Members));
    }
    for holders in compactions?.values() {
        groups.split(|id| holders.contains(&id));
    }
    if groups.differ() {
        return Ok(groups.into_compared(Subject::Revisions));
    }
    // A large database is transferred only in a round that compares all its keys.
    let stored = if depth == Depth::Keys || !members.is_large {
        stored::compare_stored(&members.voters).await?
    } else {
        stored::Differing::default()
    };
    for values in stored.0.values() {
        groups.split(|id| values.get(&id));
    }
    let is_of_leases = matches!(stored.0.keys().next(), Some(stored::Key::Lease(_)));
    Ok(groups.into_compared(if is_of_leases { Subject::Leases } else { Subject::Users }))
}
