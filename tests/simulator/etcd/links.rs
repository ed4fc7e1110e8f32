//! Which members are connected, and since when.

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::MemberId;
use quorate_etcd::version::Minor;

use super::{Etcd, Link, Millis, Process, REMOVED_LINE, SILENCE, SILENCE_OF_OLDER_PATCHES};

impl Etcd {
    /// Whether a message from one process reaches another.
    pub(super) fn passes(&self, from: usize, to: usize) -> bool {
        let (from, to) = (&self.processes[from], &self.processes[to]);
        let awake = |process: &Process| !process.paused && !self.is_over(process);
        awake(from) && awake(to) && (self.cuts.is_empty() || !self.is_cut(&from.id, &to.id))
    }

    /// Whether messages pass both ways, as a connection needs.
    pub(super) fn connects(&self, one: usize, other: usize) -> bool {
        self.passes(one, other) && self.passes(other, one)
    }

    pub(super) fn is_cut(&self, from: &str, to: &str) -> bool {
        self.cuts.contains(&(from.to_owned(), to.to_owned()))
    }

    fn is_over(&self, process: &Process) -> bool {
        process.ending.as_ref().is_some_and(|(when, _)| *when <= self.now)
    }

    /// The process that another one reaches as this member: one of the two must know the other's URL, both must be of
    /// the same cluster, and a removed member is refused.
    pub(super) fn peer(&self, from: usize, member: MemberId) -> Option<usize> {
        let own = &self.processes[from];
        let dials = |one: &Process, id: MemberId, other: &Process| {
            one.list().get(&id).is_some_and(|row| row.peer_url == other.start.peer_url)
        };
        let is_peer = |other: &Process| {
            other.member() == member
                && other.order != own.order
                && other.data.cluster == own.data.cluster
                && !other.data.store.removed.contains(&own.member())
                && (dials(own, member, other) || dials(other, own.member(), own))
        };
        self.processes.iter().rposition(is_peer)
    }

    /// After a change that affects connections.
    pub(super) fn relink(&mut self) {
        self.unlinked = true;
        self.link();
    }

    /// Updates all connections, if any may have changed.
    pub(super) fn link(&mut self) {
        if !std::mem::take(&mut self.unlinked) {
            return;
        }
        self.busy = true;
        for index in 0..self.processes.len() {
            if !self.processes[index].paused {
                let links = self.links_of(index);
                self.processes[index].links = links;
                if self.is_turned_away(index) {
                    let now = self.now;
                    self.processes[index].end(now, REMOVED_LINE);
                }
            }
        }
    }

    fn links_of(&self, index: usize) -> BTreeMap<MemberId, Link> {
        let own = &self.processes[index];
        // The simulator has no patches, so 3.5 stands for the older ones of each minor version.
        let silence = if own.start.minor == Minor::V3_5 { SILENCE_OF_OLDER_PATCHES } else { SILENCE };
        let mut links = BTreeMap::new();
        for id in own.list().keys().filter(|id| **id != own.member()) {
            let peer = self.peer(index, *id).filter(|peer| self.connects(index, *peer));
            let order = peer.map(|peer| self.processes[peer].order);
            if let Some(link) = self.linked(own.links.get(id), order, silence) {
                links.insert(*id, link);
            }
        }
        links
    }

    /// The new state of a connection, from the state before and the process that is reachable now.
    fn linked(&self, before: Option<&Link>, order: Option<u64>, silence: Millis) -> Option<Link> {
        let now = self.now;
        match (before, order) {
            (None, None) => None,
            (Some(link), Some(order)) if link.order == order && !link.is_broken(now) => {
                Some(Link { broken: None, ..*link })
            }
            (_, Some(order)) => Some(Link { since: now, broken: None, silence, order, is_inactive: false }),
            (Some(link), None) => {
                let peer = self.processes.iter().find(|process| process.order == link.order);
                // The kernel resets the connections of a process that has ended, but keeps those of a paused one.
                let peer = peer?;
                let has_read_timeout = silence == SILENCE;
                let seems_alive = peer.paused && (peer.stalled || !has_read_timeout);
                Some(Link { broken: link.broken.or((!seems_alive).then_some(now)), ..*link })
            }
        }
    }

    /// Whether a peer tells a process that it was removed (410 Gone).
    fn is_turned_away(&self, index: usize) -> bool {
        let own = &self.processes[index];
        let is_dialled = |other: &Process| {
            let dialled = own.list().values().any(|row| row.peer_url == other.start.peer_url);
            dialled && other.order != own.order
        };
        self.processes.iter().enumerate().any(|(place, other)| {
            other.data.cluster == own.data.cluster
                && other.data.store.removed.contains(&own.member())
                && is_dialled(other)
                && self.connects(index, place)
        })
    }

    /// The time since which a process is connected to a member.
    pub(super) fn active_since(&self, index: usize, member: MemberId) -> Option<Millis> {
        let link = self.processes[index].links.get(&member)?;
        (!link.is_broken(self.now) && !link.is_inactive).then_some(link.since)
    }

    /// Requests to the former addresses of its peers fail after the new connections were made. A process then counts these
    /// peers as inactive until it connects to them again.
    pub(crate) fn mark_peers_inactive(&mut self, process: &str) {
        let Some(index) = self.index(process) else { return };
        for link in self.processes[index].links.values_mut() {
            link.is_inactive = true;
        }
    }

    /// Whether a process believes itself connected to a member (the metric `etcd_network_active_peers`).
    pub(crate) fn is_connected(&self, process: &str, member: MemberId) -> bool {
        self.index(process).is_some_and(|index| self.active_since(index, member).is_some())
    }

    /// The members whose answers to its heartbeats a leader gets now.
    pub(crate) fn heard(&self, leader: &str) -> BTreeSet<MemberId> {
        let Some(index) = self.index(leader) else { return BTreeSet::new() };
        let answers = |id: &MemberId| self.peer(index, *id).is_some_and(|peer| self.connects(index, peer));
        self.processes[index].list().keys().copied().filter(answers).collect()
    }

    /// Whether messages between a process and the leader that it follows are lost, in either direction.
    pub(crate) fn is_cut_from_leader(&self, process: &str) -> bool {
        let Some(index) = self.index(process) else { return false };
        let leader = self.processes[index].lead.and_then(|leader| self.peer(index, leader));
        leader.is_some_and(|leader| !self.connects(index, leader))
    }

    /// The number of voters to which a process has been connected since before this time, itself included.
    pub(super) fn connected_voters(&self, index: usize, since: Millis) -> usize {
        let own = &self.processes[index];
        let voters = own.list().values().filter(|member| !member.learner);
        let connected = |id: MemberId| {
            id == own.member() || self.active_since(index, id).is_some_and(|start| start < since)
        };
        voters.filter(|member| connected(member.id)).count()
    }
}

impl Link {
    fn is_broken(self, now: Millis) -> bool {
        self.broken.is_some_and(|broken| now - broken >= self.silence)
    }
}
