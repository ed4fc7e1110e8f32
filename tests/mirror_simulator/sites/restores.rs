//! Backups, restores and empty sites, and what a user commits afterwards.

use std::collections::BTreeSet;

use quorate_mirror::agent::config::GivesUp;
use quorate_mirror::store::checkpoint::SiteRole;
use rand::RngExt;

use super::{Bug, NAMES, ROUNDS, Site, World};

/// The write that stands for all that a site had before the mirror existed.
const EARLY_WRITES: [u64; 2] = [u64::MAX - 2, u64::MAX - 3];

impl Site {
    fn empty() -> Self {
        Self { has_record: false, is_exact: false, has_local_keys: false, ..Self::new(SiteRole::Follower) }
    }

    pub(super) fn before_the_mirror(site: usize) -> Self {
        Self { writes: BTreeSet::from([EARLY_WRITES[site]]), ..Self::empty() }
    }
}

impl World {
    pub(super) fn back_up(&mut self, side: usize) {
        self.backups[side].push(self.sites[side].clone());
    }

    pub(super) fn restore(&mut self, side: usize) {
        let number = self.random.random_range(0..self.backups[side].len());
        self.replace(side, self.backups[side][number].clone());
    }

    pub(super) fn wipe(&mut self, side: usize) {
        self.replace(side, Site::empty());
    }

    fn replace(&mut self, side: usize, data: Site) {
        // Two sites without records are a new mirror.
        if !data.has_record && !self.sites[1 - side].has_record {
            return;
        }
        let record = data.has_record.then_some(&data.record);
        self.journal.push(format!("{} is restored to {record:?} with {:?}", NAMES[side], data.writes));
        // A restore takes longer than the deadline of any step.
        (0..2).for_each(|agent| self.abandon(agent));
        self.abandoned.clear();
        self.sites[side] = Site { is_up: self.sites[side].is_up, history: self.tick(), ..data };
        self.was_restored = true;
    }

    /// What the status asks for: the site that the records name, else the one in the file. An empty site is given up.
    pub(super) fn advised_commit(&self) -> (usize, Option<GivesUp>) {
        let [north, south] = &self.sites;
        if let Some(unrecorded) = self.sites.iter().position(|site| !site.has_record) {
            let other = 1 - unrecorded;
            if self.sites[other].is_active() {
                return (other, None);
            }
            if self.sites[unrecorded].writes.is_empty() {
                return (other, self.agents[other].situation().offered_failover());
            }
            return (unrecorded, None);
        }
        let has_return = north.is_active() && south.is_active() && north.record.term != south.record.term;
        if self.was_restored && !has_return && !north.follows(south) && !south.follows(north) {
            return (self.commit.0, None);
        }
        let latest = usize::from(south.record.term > north.record.term);
        (if self.sites[latest].is_active() { latest } else { 1 - latest }, None)
    }

    /// Switches to a site while nothing fails.
    fn switch_to(&mut self, site: usize) {
        self.settle();
        self.commit((site, None));
        for side in (0..ROUNDS).map(|round| round % 2) {
            self.sync(side);
            self.step(side);
        }
        assert!(self.sites[1 - site].follows(&self.sites[site]));
    }
}

#[test]
fn the_active_site_takes_writes_after_a_restore_from_before_a_switch_and_back() {
    let violation = |bug| {
        let mut world = World::new(0, bug);
        let backup = world.sites[0].clone();
        world.switch_to(1);
        world.switch_to(0);
        world.write(0);
        world.replace(0, backup);
        world.settle();
        world.violation
    };
    assert!(violation(Bug::NoRealignment).is_some_and(|what| what.starts_with("R1")));
    assert_eq!(violation(Bug::None), None);
}
