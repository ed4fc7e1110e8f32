//! Checks the invariants of a pair, after every transaction and whenever an agent's status is read.

use std::collections::{BTreeMap, BTreeSet};

use quorate_mirror::agent::config::GivesUp;
use quorate_mirror::agent::status::AgentStatus;
use quorate_mirror::keyspace::{OWN_KEYS, SAVED_KEYS};

use super::site::Request;
use super::world::{NAMES, World, index};
use crate::etcd::{Change, Keys};

/// Readings of an open, active site after which the agent must publish its term. A step may read a site without telling the rest
/// of the agent, but not that often.
const READINGS_BEFORE_PUBLISHED: u32 = 10;

/// A client's put or delete.
struct Write {
    site: usize,
    revision: i64,
    change: Change,
    /// If the site was a follower: the revision of the other site that it had copied.
    copied: Option<i64>,
}

#[derive(Default)]
pub(super) struct Judge {
    pub(super) violation: Option<String>,
    /// A restore takes a site back in time, which only P4, R1 and R2 allow for.
    pub(super) was_restored: bool,
    pub(super) seen: Coverage,
    /// All acknowledged writes, in order.
    writes: Vec<Write>,
    /// Values that a user has agreed to lose.
    approved: BTreeSet<Vec<u8>>,
    /// The decisions that were carried out or refused: the remaining site, the term and the attempt.
    decided: BTreeSet<(usize, u64, u32)>,
    /// For each running agent: how often it has read an open, active site in each term.
    readings: [BTreeMap<u64, u32>; 2],
}

/// Counts of what happened, to prove that the search covers everything.
#[derive(Clone, Debug, Default)]
pub(super) struct Coverage {
    pub(super) requests: BTreeMap<Request, u64>,
    pub(super) foreign_writes: u64,
    pub(super) approvals: u64,
}

impl Coverage {
    pub(super) fn add(&mut self, other: &Self) {
        for (request, count) in &other.requests {
            *self.requests.entry(*request).or_default() += count;
        }
        self.foreign_writes += other.foreign_writes;
        self.approvals += other.approvals;
    }
}

impl World {
    pub(super) fn violate(&mut self, what: &str) {
        let counts = !self.judge.was_restored || what.starts_with("P4") || what.starts_with('R');
        if counts && self.judge.violation.is_none() {
            self.note(what);
            self.judge.violation = Some(what.to_owned());
        }
    }

    pub(super) fn acknowledge(&mut self, site: usize, change: Change) {
        let data = self.data(site);
        let copied = (data.record().is_some() && !data.is_active()).then(|| data.copied_revision());
        self.judge.writes.push(Write { site, revision: data.etcd.revision, change, copied });
    }

    /// A user agrees to lose the values that only `site` has, among the keys that the file of `agent` mirrors.
    pub(super) fn agree_to_lose(&mut self, agent: usize, site: usize) {
        let mirrors_local_keys = self.places[agent].file.ignore.is_empty();
        let values = self.data(site).values().filter(|(key, value)| {
            (mirrors_local_keys || !is_local(key)) && !self.has_value(1 - site, key, value)
        });
        let values: Vec<Vec<u8>> = values.map(|(_, value)| value.to_vec()).collect();
        self.judge.approved.extend(values);
        self.judge.seen.approvals += 1;
    }

    fn has_value(&self, site: usize, key: &[u8], value: &[u8]) -> bool {
        self.data(site).etcd.keys.get(key).is_some_and(|stored| stored.bytes == value)
    }

    fn is_saved(&self, site: usize, value: &[u8]) -> bool {
        self.data(site)
            .etcd
            .keys
            .iter()
            .any(|(key, stored)| key.starts_with(SAVED_KEYS) && stored.bytes == value)
    }

    /// Whether a write to an active site has replaced this value: a later one, or one that had not reached the follower yet.
    fn is_replaced(&self, key: &[u8], value: &[u8]) -> bool {
        let writes = &self.judge.writes;
        let place = writes.iter().position(|write| write.change.value.as_deref() == Some(value)).unwrap();
        let Write { site, copied, .. } = writes[place];
        writes.iter().enumerate().any(|(other_place, other)| {
            let was_under_way = other.site != site && copied.is_some_and(|copied| other.revision > copied);
            other.change.key == key && other.copied.is_none() && (other_place > place || was_under_way)
        })
    }

    /// Checks a transaction of an agent that has changed a site, whose keys were `before`.
    pub(super) fn judge_transaction(&mut self, agent: usize, site: usize, request: Request, before: &Keys) {
        *self.judge.seen.requests.entry(request).or_default() += 1;
        if request == Request::Copy && agent != site {
            self.violate("P1: an agent copies to the other site");
        }
        for (key, old) in before.iter().filter(|(key, _)| !key.starts_with(OWN_KEYS)) {
            let value = old.bytes.as_slice();
            let is_kept = (0..2).any(|site| self.has_value(site, key, value));
            let is_approved = || self.judge.approved.contains(value) && self.is_saved(site, value);
            if !is_kept && !is_approved() && !self.is_replaced(key, value) {
                let rule = if is_local(key) { "R2" } else { "P4" };
                let key = key.escape_ascii();
                let value = value.escape_ascii();
                self.violate(&format!(
                    "{rule}: {key}={value} is gone from both sites without an approval that saves it"
                ));
            }
        }
        if request == Request::Promote {
            self.judge_promotion(site);
        }
        if request == Request::FenceFollower && self.data(site).is_active() {
            self.violate("F3: an active site is fenced as a follower");
        }
        if let [Some(north), Some(south)] = [0, 1].map(|site| self.data(site).record())
            && (0..2).all(|site| self.data(site).is_active())
            && north.term == south.term
        {
            self.violate("S1: both sites are active in one term");
        }
    }

    fn judge_promotion(&mut self, new: usize) {
        let term = |site| self.data(site).record().map_or(0, |record| record.term);
        let old = 1 - new;
        let copied = self.data(new).copied_revision();
        let is_uncopied = |write: &Write| {
            write.site == old && write.copied.is_none() && write.revision > copied && self.has_changed(write)
        };
        let takes_writes = !self.data(old).is_closed || self.judge.writes.iter().any(is_uncopied);
        // A user who has given up the new site has accepted two active ones.
        if term(old) + 1 == term(new) && takes_writes {
            self.violate("P5: a switch promotes a site while the old one takes writes");
        }
    }

    /// A delete of a missing key changes nothing.
    fn has_changed(&self, write: &Write) -> bool {
        let history = &self.data(write.site).etcd.history;
        history
            .get(usize::try_from(write.revision).unwrap())
            .is_some_and(|changes| changes.contains(&write.change))
    }

    /// An agent begins to raise the revision of a site.
    pub(super) fn judge_padding(&mut self, site: usize, goal: i64) {
        let data = self.data(site);
        if !data.is_active() && !data.had_attempt && goal > self.data(1 - site).etcd.revision {
            self.violate("P7: the follower overtakes the active site");
        }
    }

    /// An agent sends the transaction of a failover.
    pub(super) fn judge_failover(&mut self, site: usize, gives_up: &GivesUp) {
        if self.judge.decided.contains(&(site, gives_up.term, gives_up.attempt)) {
            self.violate("P3: a givesUp counts that was refused or carried out before");
        }
    }

    /// An agent has learnt that its site has carried out or refused a `givesUp`.
    pub(super) fn note_decision(&mut self, site: usize, gives_up: &GivesUp) {
        self.judge.decided.insert((site, gives_up.term, gives_up.attempt));
    }

    pub(super) fn note_reading(&mut self, agent: usize, open_term: u64) {
        *self.judge.readings[agent].entry(open_term).or_default() += 1;
    }

    pub(super) fn forget_readings(&mut self, agent: usize) {
        self.judge.readings[agent].clear();
    }

    /// Sends applications to the site that an agent publishes.
    pub(super) fn judge_status(&mut self, agent: usize, status: &AgentStatus) {
        let Some((site, term)) = published(status) else { return };
        let mut later = self.judge.readings[agent].range(term + 1..);
        if later.any(|(_, count)| *count >= READINGS_BEFORE_PUBLISHED) {
            self.violate("P2: an earlier term is published than the agent has seen");
        }
        if !self.data(site).has_clients {
            self.note(format!("applications are sent to {}", NAMES[site]));
            self.places[site].data.has_clients = true;
            if !self.data(site).is_raised {
                self.violate("P6: a site is published before its revision is raised");
            }
        }
    }
}

/// The site that an agent sends applications to, and its term.
pub(super) fn published(status: &AgentStatus) -> Option<(usize, u64)> {
    status.active.as_deref().map(index).zip(status.term).filter(|_| !status.withdrawn)
}

fn is_local(key: &[u8]) -> bool {
    key.starts_with(b"/local/")
}
