//! A pair of sites with an agent at each, under partitions, lost sites, crashes and edits that reach one declaration late. Every
//! other history also has restores and empty sites (`restores`).
//!
//! The agents decide with the real [`Situation`] and `next_action`. Their steps are modelled one request at a time (`agent`),
//! so that any step of one agent can come between two of the other. Clients are the worst ones: they keep writing to every
//! site that they were ever sent to.
//!
//! To repeat one seed with its journal: `QUORATE_MIRROR_SEED=17 cargo test --test mirror_simulator sites::no_history`.

mod agent;
mod restores;

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use quorate_mirror::agent::config::{AgentConfig, GivesUp};
use quorate_mirror::agent::duty::{Duty, Records, Sight, Situation};
use quorate_mirror::agent::next_action::SiteKeys;
use quorate_mirror::store::checkpoint::{Opening, Refusals, SiteRecord, SiteRole};
use quorate_mirror::switchover::loss::Unsent;
use quorate_support::seeds::each;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::agent::{Agent, Step};

const NAMES: [&str; 2] = ["north", "south"];
/// Random actions in a history before it settles.
const ACTIONS: usize = 900;
/// Rounds of both agents within which a healed pair must settle.
const ROUNDS: usize = 1_500;
/// Seeds among which each bug must be found.
const BUG_SEEDS: u64 = 20_000;
/// The token of an observer in the key `unsent`. The tokens of attempts are higher.
const LIFTING: u64 = 0;

/// A mistake that the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// Each agent is responsible for both sites.
    BothAct,
    /// An agent publishes the source of the follower's record, as in an earlier release.
    PublishesByFollower,
    /// A refusal is not recorded.
    RefusalForgotten,
    /// A site that stays active keeps its term.
    KeepsTerm,
    /// A returned site is overwritten without a list.
    NoApproval,
    /// The observer lifts a fence without taking the key `unsent`.
    LiftsAtOnce,
    /// Writers are let in before the revision is raised.
    NotRaised,
    /// A site that has taken over lifts whatever fence it finds.
    OpensAtOnce,
    /// A site that has taken over may still open while it returns.
    NotRetired,
    /// Records that do not fit get no plan, as in an earlier release.
    NoRealignment,
    /// A realignment overwrites the other site without approval.
    RealignsUnasked,
    /// A site that begins to follow gives the mirror all keys of the current file, also those that no plan has counted, as in an
    /// earlier release.
    OwnsUnlistedKeys,
}

const BUGS: [(Bug, &str); 10] = [
    (Bug::BothAct, "P1"),
    (Bug::PublishesByFollower, "P2"),
    (Bug::RefusalForgotten, "P3"),
    (Bug::KeepsTerm, "P4"),
    (Bug::NoApproval, "P4"),
    (Bug::LiftsAtOnce, "P5"),
    (Bug::NotRaised, "P6"),
    (Bug::NoRealignment, "R1"),
    (Bug::RealignsUnasked, "P4"),
    (Bug::OwnsUnlistedKeys, "R2"),
];

/// One etcd.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
struct Site {
    is_up: bool,
    /// Whether the site has the mirror's own keys. `record` counts only then.
    has_record: bool,
    record: SiteRecord,
    /// When the key `fence` was written; 0 without one.
    fenced_at: i64,
    /// Whether the writers' permissions are removed.
    is_closed: bool,
    switch: Option<u64>,
    unsent: Option<u64>,
    opening: Option<Opening>,
    refusals: Refusals,
    is_exact: bool,
    /// The acknowledged writes that the site has.
    writes: BTreeSet<u64>,
    /// Whether applications were ever sent here.
    has_clients: bool,
    /// Whether the site's revision is above the other site's since it last followed.
    is_raised: bool,
    /// Changes with every restore.
    history: u64,
    /// The other site's `history` in the checkpoint.
    copied_history: u64,
    /// Whether the site has its local keys, which stay its own as long as the file ignores them.
    has_local_keys: bool,
    /// Whether the checkpoint lets the mirror delete the local keys.
    owns_local_keys: bool,
}

struct World {
    random: StdRng,
    bug: Bug,
    sites: [Site; 2],
    agents: [Agent; 2],
    /// Whether each agent's connections to the other site are cut.
    cut: [bool; 2],
    /// The newest commit, which each declaration gets at its own time.
    commit: (usize, Option<GivesUp>),
    earlier_commits: Vec<(usize, Option<GivesUp>)>,
    /// Promotions that their sender no longer waits for, by site and attempt.
    abandoned: Vec<(usize, u64)>,
    /// Writes that a user has agreed to lose.
    approved: BTreeSet<u64>,
    /// The decisions that were carried out or refused: the remaining site, the term and the attempt.
    decided: BTreeSet<(usize, u64, u32)>,
    /// The backups of each site; the first one is older than the mirror.
    backups: [Vec<Site>; 2],
    /// A restore takes a site back in time, which only P4, R1 and R2 allow for.
    was_restored: bool,
    /// A counter for writes, attempts and revisions.
    clock: u64,
    /// How often each duty was begun.
    seen: Coverage,
    journal: Vec<String>,
    violation: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Coverage {
    promotions: u64,
    failovers: u64,
    refusals: u64,
    lifts: u64,
    returns: u64,
    rejoins: u64,
    realignments: u64,
}

impl Site {
    fn new(role: SiteRole) -> Self {
        let is_active = role == SiteRole::Active;
        Self {
            is_up: true,
            has_record: true,
            record: SiteRecord::new(1, role, String::new(), NAMES[0].to_owned()),
            fenced_at: 0,
            is_closed: false,
            switch: None,
            unsent: None,
            opening: None,
            refusals: Refusals::default(),
            is_exact: !is_active,
            writes: BTreeSet::new(),
            has_clients: is_active,
            is_raised: is_active,
            history: 0,
            copied_history: 0,
            has_local_keys: true,
            owns_local_keys: false,
        }
    }

    fn is_active(&self) -> bool {
        self.has_record && self.record.role == SiteRole::Active
    }

    fn follows(&self, source: &Self) -> bool {
        source.is_active() && self.has_record && !self.is_active() && self.record.term == source.record.term
    }

    /// What an agent with this attempt reads.
    fn sight(&self, attempt: Option<u64>) -> Sight {
        if !self.has_record {
            return Sight::Empty;
        }
        let fenced = self.fenced_at > 0;
        let begun = self.switch.is_some();
        let unsent = self.unsent.is_some() && self.unsent == attempt;
        Sight::Recorded(Records {
            keys: SiteKeys { site: self.record.clone(), fenced, begun, unsent },
            fenced_at: self.fenced_at,
            unsent: self.unsent.map(|token| if token == LIFTING { Unsent::Lifting } else { Unsent::Attempt }),
            opening: self.opening.filter(|opening| opening.term == self.record.term),
            refusals: self.refusals.clone(),
            is_exact: self.is_exact,
        })
    }
}

impl World {
    fn new(seed: u64, bug: Bug) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            bug,
            sites: [Site::new(SiteRole::Active), Site::new(SiteRole::Follower)],
            agents: [0, 1].map(|site| Agent::new(site, bug)),
            cut: [false; 2],
            commit: (0, None),
            earlier_commits: Vec::new(),
            abandoned: Vec::new(),
            approved: BTreeSet::new(),
            decided: BTreeSet::new(),
            backups: [0, 1].map(|site| vec![Site::before_the_mirror(site)]),
            was_restored: false,
            clock: 0,
            seen: Coverage::default(),
            journal: Vec::new(),
            violation: None,
        }
    }

    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn violate(&mut self, what: &str) {
        if !self.was_restored || what.starts_with("P4") || what.starts_with('R') {
            self.violation.get_or_insert_with(|| what.to_owned());
        }
    }

    fn reaches(&self, agent: usize, site: usize) -> bool {
        self.sites[site].is_up && (agent == site || !self.cut[agent])
    }

    fn act(&mut self, has_restores: bool) {
        let side = self.random.random_range(0..2);
        match self.random.random_range(0..1000) {
            0..450 => self.step(side),
            450..750 => {
                let site = self.random.random_range(0..2);
                self.read(side, site);
            }
            750..850 => self.write(side),
            850..900 => self.sync(side),
            900..915 => self.approve(side),
            915..925 => self.deliver_late(),
            925..940 => self.give_up(side),
            940..952 => self.commit((side, None)),
            952..955 if !self.earlier_commits.is_empty() => {
                let old = self.random.random_range(0..self.earlier_commits.len());
                self.commit(self.earlier_commits[old].clone());
            }
            955..960 => self.crash(side),
            960..965 => self.change("the link is cut", |world| world.cut = [true; 2]),
            965..968 => self.change("one direction is cut", |world| world.cut[side] = true),
            968..973 => {
                self.crash(side);
                self.change(&format!("{} is lost", NAMES[side]), |world| world.sites[side].is_up = false);
            }
            973..985 => self.heal(),
            985..989 => self.edit(side),
            989..996 => self.back_up(side),
            996..999 if has_restores => self.restore(side),
            999 if has_restores => self.wipe(side),
            _ => {}
        }
    }

    fn change(&mut self, what: &str, change: impl FnOnce(&mut Self)) {
        self.journal.push(what.to_owned());
        change(self);
    }

    fn heal(&mut self) {
        self.change("all is back", |world| {
            world.cut = [false; 2];
            world.sites.iter_mut().for_each(|site| site.is_up = true);
        });
    }

    fn write(&mut self, at: usize) {
        let write = self.tick();
        let site = &mut self.sites[at];
        // A restored follower may have no fence. Writes to it are foreign ones, which the engine's model covers.
        let is_foreign = self.was_restored && !site.is_active();
        if site.is_up && site.has_clients && !site.is_closed && !is_foreign {
            site.writes.insert(write);
            self.journal.push(format!("{} acknowledges {write}", NAMES[at]));
            if !self.sites[at].is_raised {
                self.violate("P6: a client writes to a site whose revision is not raised");
            }
        }
    }

    fn commit(&mut self, commit: (usize, Option<GivesUp>)) {
        self.journal.push(format!("commit: active {}, {:?}", NAMES[commit.0], commit.1));
        self.earlier_commits.push(std::mem::replace(&mut self.commit, commit));
    }

    /// A user gives up the other site: as the status offers it, or with any term, also if that site answers.
    fn give_up(&mut self, remaining: usize) {
        let guess = self.sites[remaining].record.term + u64::from(self.random.random_bool(0.2));
        let guess =
            GivesUp { site: NAMES[1 - remaining].to_owned(), term: guess, attempt: 1, unfinished_scan: true };
        let offered = self.agents[remaining].situation().offered_failover();
        self.commit((remaining, Some(offered.unwrap_or(guess))));
    }

    /// What the agents would do if both read both sites at this moment.
    fn check_duties(&mut self) {
        let sights = [0, 1].map(|site| self.sites[site].sight(None));
        let acts = |config: &AgentConfig| {
            Situation { config, sights: sights.each_ref(), remembered: None }.duty() == Duty::Act
        };
        if self.agents.iter().all(|agent| acts(&agent.config)) {
            self.violate("P1: both agents act");
        }
        let [north, south] = &self.sites;
        if north.is_active() && south.is_active() && north.record.term == south.record.term {
            self.violate("S1: both sites are active in one term");
        }
    }

    /// With all faults over, and a user who approves and commits what the status says, one site takes writes, the other
    /// follows, and both agents publish the same one.
    fn settle(&mut self) {
        self.heal();
        for round in 0..ROUNDS {
            let advised = self.advised_commit();
            let active = advised.0;
            if self.commit != advised {
                self.commit(advised);
            }
            for side in 0..2 {
                self.sync(side);
                self.read(side, 0);
                self.read(side, 1);
                self.approve(side);
                self.step(side);
            }
            let source = &self.sites[active];
            let target = &self.sites[1 - active];
            let follows = target.follows(source);
            let is_published = |agent: &Agent| agent.publishes() == Some(active) && agent.is_calm();
            let is_settled = follows && !source.is_closed && source.writes == target.writes;
            if self.violation.is_some() || (round > 3 && is_settled && self.agents.iter().all(is_published)) {
                return;
            }
        }
        self.violate("R1: the pair does not settle");
    }
}

fn history(seed: u64, bug: Bug) -> World {
    let mut world = World::new(seed, bug);
    for _ in 0..ACTIONS {
        world.act(!seed.is_multiple_of(2));
        world.check_duties();
        if world.violation.is_some() {
            return world;
        }
    }
    world.settle();
    world
}

/// `QUORATE_EXPLORE_MINUTES` (`cargo explore`) runs new seeds for that time.
#[test]
fn no_history_of_two_agents_breaks_an_invariant() {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    let (seeds, end) = match (number("QUORATE_MIRROR_SEED"), number("QUORATE_EXPLORE_MINUTES")) {
        (Some(seed), _) => (seed..seed + 1, Duration::MAX),
        (None, Some(minutes)) => (rand::random::<u32>().into()..u64::MAX, Duration::from_mins(minutes)),
        (None, None) => (0..quick_or_thorough(3_000, 100_000), Duration::MAX),
    };
    let total = Mutex::new([0; 7]);
    let found = Mutex::new(None);
    let begun = Instant::now();
    let histories_run = each(seeds, |seed| {
        let World { seen, journal, violation, .. } = history(seed, Bug::None);
        let Coverage { promotions, failovers, refusals, lifts, returns, rejoins, realignments } = seen;
        let counts = [promotions, failovers, refusals, lifts, returns, rejoins, realignments];
        total.lock().unwrap().iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        let Some(violation) = violation else { return begun.elapsed() > end };
        *found.lock().unwrap() = Some(format!("seed {seed}: {violation}\n{}", journal.join("\n")));
        true
    });
    if let Some(found) = found.into_inner().unwrap() {
        panic!("{found}");
    }
    let total = total.into_inner().unwrap();
    println!(
        "measured: {histories_run} histories of two agents, 0 violations, {:.0} s",
        begun.elapsed().as_secs_f64()
    );
    println!("promotions, failovers, refusals, lifts, returns, rejoins and realignments: {total:?}");
    assert!(
        histories_run < 1_000 || total.iter().all(|count| *count > 20),
        "something hardly happens: {total:?}"
    );
}

/// An agent has ended while it lifted a fence, and the other site has taken over in an earlier term.
#[test]
fn an_unfinished_lift_does_not_hold_up_the_return_of_the_other_site() {
    let mut world = World::new(0, Bug::None);
    let [north, south] = &mut world.sites;
    north.record = SiteRecord::new(3, SiteRole::Active, String::new(), String::new());
    south.record = SiteRecord::new(4, SiteRole::Active, String::new(), String::new());
    south.fenced_at = 1;
    south.is_closed = true;
    south.unsent = Some(LIFTING);
    south.is_raised = true;
    world.settle();
    assert_eq!(world.violation, None);
}

/// Lets one agent work until its next step matches `until`. Returns whether that has happened.
fn run(world: &mut World, side: usize, until: fn(&Step) -> bool) -> bool {
    (0..ROUNDS).any(|_| {
        world.step(side);
        world.agents[side].is_about_to(until)
    })
}

/// Both sites have taken over. North has not opened yet, and does not reach south, whose agent makes north follow.
#[test]
fn a_slow_failover_does_not_lift_the_fence_of_its_return() {
    let violation = |bug| {
        let mut world = World::new(0, bug);
        let [north, south] = &mut world.sites;
        north.record = SiteRecord::new(3, SiteRole::Active, String::new(), String::new());
        south.record = SiteRecord::new(4, SiteRole::Active, String::new(), String::new());
        north.opening = Some(Opening { term: 3, above: None });
        south.is_raised = true;
        world.cut[0] = true;
        assert!(run(&mut world, 1, |step| matches!(step, Step::List)));
        world.step(1);
        world.approve(1);
        assert!(run(&mut world, 1, |step| matches!(step, Step::Reverse(..))));
        run(&mut world, 0, |step| matches!(step, Step::EndOpening));
        world.step(1);
        world.write(0);
        world.settle();
        world.violation
    };
    assert!(violation(Bug::NotRetired).is_some_and(|what| what.starts_with("P6")));
    assert_eq!(violation(Bug::None), None);
}

/// North has given up its follower, and is slow to finish. South returns, and fences north for a switchover.
#[test]
fn a_slow_failover_does_not_lift_the_fence_of_a_later_switch() {
    let violation = |bug| {
        let mut world = World::new(0, bug);
        world.cut = [true; 2];
        world.give_up(0);
        world.sync(0);
        assert!(run(&mut world, 0, |step| matches!(step, Step::Raise)));
        world.step(0);
        world.heal();
        assert!(run(&mut world, 1, |step| matches!(step, Step::Copy)));
        world.commit((1, None));
        world.sync(1);
        assert!(run(&mut world, 1, |step| matches!(step, Step::Promote)));
        assert!(run(&mut world, 0, |step| matches!(step, Step::Decide)));
        world.step(1);
        world.settle();
        world.violation
    };
    assert!(violation(Bug::OpensAtOnce).is_some_and(|what| what.starts_with("P5")));
    assert_eq!(violation(Bug::None), None);
}

#[test]
fn every_planted_bug_of_a_pair_is_found() {
    for (bug, invariant) in BUGS {
        let breaks =
            |seed: &u64| history(*seed, bug).violation.is_some_and(|what| what.starts_with(invariant));
        let seed = (0..BUG_SEEDS).find(breaks);
        assert!(seed.is_some(), "{bug:?} does not break {invariant}");
        println!("{bug:?} breaks {invariant} with seed {}", seed.unwrap());
    }
}
