//! Reads the keys of all members in lockstep. Only the answers for one page must be of the same revision, so a compaction costs a page,
//! and not the whole reading.

use std::collections::BTreeMap;

use etcd_client::KeyValue;
use quorate_etcd::MemberId;

use super::groups::Groups;
use super::member::{Connected, Member, NotCompared, Record, each};
use super::revisions::{catch_up, common, is_off};
use crate::error::EtcdError;
use crate::key_hash::{LONG_DEADLINE, Pace, turn};
use crate::key_pages::KeyPages;

/// How often one page is tried.
const ATTEMPTS: usize = 50;

/// Keys that differ, with the record of each member that has them.
pub(super) type Unequal = BTreeMap<Vec<u8>, BTreeMap<MemberId, Record>>;

/// The voters must have equal revisions.
pub(super) async fn compare(members: &Connected) -> Result<Groups, NotCompared> {
    let mut groups = Groups::of(&members.all());
    let mut aligned = Connected { voters: members.voters.clone(), learners: Vec::new(), ..*members };
    for learner in &members.learners {
        if is_off(learner, &members.voters).await? {
            groups.split(|id| id == learner.id);
        } else {
            aligned.learners.push(learner.clone());
        }
    }
    let readers = aligned.voters.len() + aligned.learners.len();
    if readers < 2 {
        return Ok(groups);
    }
    let _turn = turn(readers, members.is_large).await;
    let read = async {
        // It reads to the end: members that agree against a third one may still differ from each other.
        let mut pages = Lockstep::new(&aligned, &[], Some(fresh_revision(&aligned).await?));
        while let Some(keys) = pages.next().await? {
            for records in keys.values() {
                groups.split(|id| records.get(&id));
            }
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

/// A current revision that all members have.
pub(super) async fn fresh_revision(members: &Connected) -> Result<i64, NotCompared> {
    let revision = common(&members.voters).await?;
    each(&members.learners, |learner| catch_up(learner, &members.voters, revision)).await?;
    Ok(revision)
}

pub(super) struct Lockstep<'a> {
    members: &'a Connected,
    all: Vec<Member>,
    pages: KeyPages,
    /// With `None` each member answers at its own latest revision, so that a write can look like a difference.
    revision: Option<i64>,
    pace: Pace,
}

impl<'a> Lockstep<'a> {
    pub(super) fn new(members: &'a Connected, prefix: &[u8], revision: Option<i64>) -> Self {
        Self {
            members,
            all: members.all(),
            pages: KeyPages::of_member(0).under(prefix),
            revision,
            pace: Pace::new(),
        }
    }

    /// What differs in the next page; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Unequal>, NotCompared> {
        if self.members.is_large {
            self.pace.rest().await;
        }
        let (mut seen, mut failure) =
            (Unequal::new(), NotCompared::because("the same request for keys gets different answers"));
        for _ in 0..ATTEMPTS {
            let Some((from, options, largest)) = self.pages.request() else { return Ok(None) };
            let options = options.with_revision(self.revision.unwrap_or_default());
            match each(&self.all, |member| member.range(&from, options.clone(), largest)).await {
                Ok(answers) => {
                    let (ids, answers): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
                    let mut further = self.pages.clone();
                    let found = unequal(&ids, further.accept(answers));
                    if found == seen || self.revision.is_none() {
                        self.pages = further;
                        return Ok(Some(found));
                    }
                    seen = found;
                }
                Err(error) if error.kind == Some(EtcdError::ResponseTooLarge) && self.pages.shrink() => {}
                // A member that has restarted may lack the revision for a moment.
                Err(error)
                    if matches!(error.kind, Some(EtcdError::Compacted | EtcdError::FutureRevision)) =>
                {
                    (self.revision, failure) = (Some(fresh_revision(self.members).await?), error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(failure)
    }
}

fn unequal(ids: &[MemberId], pages: Vec<Vec<KeyValue>>) -> Unequal {
    let pages: Vec<Vec<_>> =
        pages.into_iter().map(|page| page.into_iter().map(Record::of).collect()).collect();
    let mut keys = Unequal::new();
    if pages.iter().skip(1).all(|page| Some(page) == pages.first()) {
        return keys;
    }
    for (id, page) in ids.iter().zip(pages) {
        for (key, record) in page {
            keys.entry(key).or_default().insert(*id, record);
        }
    }
    keys.retain(|_, records| records.len() < ids.len() || records.values().min() != records.values().max());
    keys
}
