//! One lock through one switchover, second by second, with an agent that may be down between any two steps.
//!
//! The order of the waiters, the ending of each lease and the warnings are the real decisions. etcd and its `Campaign` are
//! modelled: a client leads once no key is older than the one that it has created, until it fails to renew its lease.

use std::collections::{BTreeMap, VecDeque};

use quorate_mirror::config::{Config, LeasePolicy};
use quorate_mirror::engine::transaction::TtlClass;
use quorate_mirror::keyspace::Keyspace;
use quorate_mirror::switchover::leases::listing::{AttachedKeys, LeaseInfo};
use quorate_mirror::switchover::leases::queues::{Contender, Contenders, RecordedOrder};
use quorate_mirror::switchover::leases::sessions::{Ending, ending_of};
use quorate_mirror::switchover::leases::warnings::{Renewals, warnings_about_leases};
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

const OLD: usize = 0;
const NEW: usize = 1;
/// Leases of the mirror; those of clients are positive.
const HOLDING: i64 = -1;
const GRACE: i64 = -2;

/// The lease of a client that only comes to the new site.
const NEWCOMER: i64 = 99;
/// Long enough for all steps and for each lease to expire.
const SECONDS: i64 = 700;
/// Seeds among which each bug must be found.
const BUG_SEEDS: u64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// The old site's leases are never revoked, as in an earlier release.
    NeverRevokes,
    /// The old site's leases are revoked while they have keys.
    RevokesAtOnce,
    /// The copies begin to expire at the promotion, as in an earlier release.
    ExpiresFirst,
    /// The copies of the leases are not renewed for the switchover, as in an earlier release.
    CopiesNotRenewed,
    /// The lease of a holder that has moved expires at the old site, where a waiter has stayed.
    OriginalsNotRenewed,
    /// The readiness check warns of nothing, as in an earlier release.
    NeverWarns,
    /// The copies expire after a minute whatever their TTL, as in an earlier release.
    ExpiresAfterAMinute,
    /// The waiters stay as the mirror has written them, as in an earlier release.
    NotReordered,
    /// The copies wait until every lease of the old site is gone.
    WaitsForSharedLease,
    RevokesSharedLease,
}

const BUGS: [(Bug, &str); 10] = [
    (Bug::NeverRevokes, "L1"),
    (Bug::RevokesAtOnce, "L1"),
    (Bug::ExpiresFirst, "L1"),
    (Bug::CopiesNotRenewed, "L1"),
    (Bug::OriginalsNotRenewed, "L1"),
    (Bug::NeverWarns, "L1"),
    (Bug::ExpiresAfterAMinute, "L2"),
    (Bug::NotReordered, "L3"),
    (Bug::WaitsForSharedLease, "L4"),
    (Bug::RevokesSharedLease, "L5"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Fence,
    Promote,
    /// The reverse mirror's scan, after which it copies deletes and keeps leases alive.
    Reverse,
    Revoke,
    Expire,
}

#[derive(Default)]
struct Site {
    revision: i64,
    /// The lock's keys by the lease in their names.
    keys: BTreeMap<i64, Contender>,
    /// When each lease expires.
    leases: BTreeMap<i64, i64>,
    is_open: bool,
}

struct Client {
    lease: i64,
    site: usize,
    /// The `create_revision` that etcd has returned to the client.
    created: i64,
    renewed_at: i64,
    /// Whether the client follows the active site with its lease.
    moves: bool,
}

struct World {
    random: StdRng,
    bug: Bug,
    policy: LeasePolicy,
    keyspace: Keyspace,
    ttl: i64,
    now: i64,
    sites: [Site; 2],
    clients: Vec<Client>,
    /// A lease that also has an ignored key at the old site.
    shared: Option<i64>,
    steps: VecDeque<(i64, Step)>,
    order: RecordedOrder,
    /// The site into which the engine copies.
    follower: Option<usize>,
    warnings: String,
    violation: Option<&'static str>,
}

impl Site {
    fn put(&mut self, name: i64, lease: i64) {
        self.keys
            .insert(name, Contender { key: format!("/lock/{name:x}").into(), lease, created: self.revision });
    }

    fn append(&mut self, lease: i64) -> i64 {
        self.revision += 1;
        self.put(lease, lease);
        self.revision
    }

    fn end_lease(&mut self, lease: i64) {
        self.leases.remove(&lease);
        self.keys.retain(|_, key| key.lease != lease);
    }

    fn contenders(&self) -> Contenders {
        self.keys.values().cloned().collect()
    }
}

impl World {
    fn new(seed: u64, bug: Bug) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let policy = if random.random_bool(0.5) { LeasePolicy::Strip } else { LeasePolicy::Recreate };
        let ttl = [9, 30, 60, 120][random.random_range(0..4)];
        let mut leases: Vec<i64> = (1..=random.random_range(1..6)).collect();
        leases.shuffle(&mut random);
        let mut sites = [Site { is_open: true, ..Site::default() }, Site::default()];
        let mut clients = Vec::new();
        for &lease in &leases {
            let created = sites[OLD].append(lease);
            let renewed_at = -random.random_range(0..ttl / 3);
            sites[OLD].leases.insert(lease, renewed_at + ttl);
            clients.push(Client { lease, site: OLD, created, renewed_at, moves: random.random_bool(0.5) });
        }
        // A scan goes by name, and a transaction has any number of keys.
        for lease in sites[OLD].keys.keys().copied().collect::<Vec<_>>() {
            sites[NEW].revision += i64::from(random.random_bool(0.5));
            sites[NEW].put(lease, if policy == LeasePolicy::Strip { HOLDING } else { lease });
        }
        let mut at = ttl + random.random_range(0..ttl);
        let steps = [Step::Fence, Step::Promote, Step::Reverse, Step::Revoke, Step::Expire].map(|step| {
            // Before the promotion, an agent that was down would begin again.
            let is_down = step != Step::Promote && random.random_bool(0.3);
            at += if is_down { random.random_range(1..80) } else { 1 };
            (at, step)
        });
        let keyspace = Config { ignore: vec!["/local".to_owned()], ..Config::whole() }.keyspace().unwrap();
        let shared = random.random_bool(0.2).then_some(leases[0]);
        Self {
            random,
            bug,
            policy,
            keyspace,
            ttl,
            now: 0,
            sites,
            clients,
            shared,
            steps: steps.into(),
            order: RecordedOrder::default(),
            follower: Some(NEW),
            warnings: String::new(),
            violation: None,
        }
    }

    fn violate(&mut self, what: &'static str) {
        self.violation.get_or_insert(what);
    }

    fn old_leases(&self) -> Vec<LeaseInfo> {
        let describe = |&id: &i64| {
            let keys = self.sites[OLD].keys.values().filter(|key| key.lease == id).map(|key| key.key.clone());
            let keys = keys.chain((self.shared == Some(id)).then(|| b"/local".to_vec()));
            LeaseInfo {
                id,
                granted_ttl: self.ttl,
                remaining_ttl: self.sites[OLD].leases[&id] - self.now,
                keys: AttachedKeys::Listed(keys.collect()),
            }
        };
        self.sites[OLD].leases.keys().map(describe).collect()
    }

    /// Renews the leases of a site's keys, as the engine does with `Recreate`.
    fn renew_copies(&mut self, site: usize) {
        let Site { keys, leases, .. } = &mut self.sites[site];
        leases.extend(keys.values().filter(|key| key.lease > 0).map(|key| (key.lease, self.now + self.ttl)));
    }

    fn carry_out(&mut self, step: Step) {
        match step {
            Step::Fence => {
                if self.bug != Bug::NeverWarns {
                    self.warnings = warnings_about_leases(
                        self.policy,
                        Renewals::Denied,
                        &self.old_leases(),
                        &self.keyspace,
                    )
                    .concat();
                }
                self.sites[OLD].is_open = false;
                self.order = RecordedOrder::of(&self.sites[OLD].contenders(), &self.keyspace, true);
                if self.bug != Bug::CopiesNotRenewed {
                    self.renew_copies(NEW);
                }
                if self.bug != Bug::OriginalsNotRenewed && self.policy == LeasePolicy::Recreate {
                    self.renew_copies(OLD);
                }
            }
            Step::Promote => self.promote(),
            Step::Reverse => {
                self.follower = Some(OLD);
                if self.bug == Bug::RevokesAtOnce && self.policy == LeasePolicy::Strip {
                    // The first request arrives before the others.
                    self.sites[OLD].end_lease(self.clients.first().map_or(0, |holder| holder.lease));
                }
            }
            Step::Revoke if self.bug == Bug::NeverRevokes || self.policy == LeasePolicy::Recreate => {}
            Step::Revoke => {
                for lease in self.old_leases() {
                    if ending_of(&lease, &self.keyspace) == Ending::Revoke
                        || self.bug == Bug::RevokesSharedLease
                    {
                        self.sites[OLD].end_lease(lease.id);
                        if self.shared == Some(lease.id) {
                            self.violate("L5: a key outside the mirror is deleted");
                        }
                    }
                }
            }
            Step::Expire if self.bug == Bug::WaitsForSharedLease && !self.sites[OLD].leases.is_empty() => {}
            Step::Expire => self.expire_copies(),
        }
    }

    fn promote(&mut self) {
        let contenders = self.sites[NEW].contenders();
        if self.bug != Bug::NotReordered {
            for waiter in self.order.misplaced(0, &contenders).concat() {
                self.sites[NEW].append(waiter.lease);
            }
        }
        let [old, new] = &self.sites;
        let place = |site: &Site, name: &i64| {
            site.keys.values().filter(|key| key.created < site.keys[name].created).count()
        };
        if self.policy == LeasePolicy::Recreate
            && old.keys.keys().any(|name| place(old, name) != place(new, name))
        {
            self.violate("L3: the contenders have another order at the new site");
        }
        self.follower = None;
        self.sites[NEW].is_open = true;
        self.sites[NEW].leases.insert(NEWCOMER, self.now + self.ttl);
        let created = self.sites[NEW].append(NEWCOMER);
        self.clients.push(Client { lease: NEWCOMER, site: NEW, created, renewed_at: self.now, moves: false });
        if self.bug == Bug::ExpiresFirst {
            self.expire_copies();
        }
    }

    fn expire_copies(&mut self) {
        let class =
            if self.bug == Bug::ExpiresAfterAMinute { TtlClass::SHORTEST } else { TtlClass::of(self.ttl) };
        if self.policy == LeasePolicy::Strip && class.seconds() < self.ttl {
            self.violate("L2: a key expires early");
        }
        let Site { keys, leases, .. } = &mut self.sites[NEW];
        for key in keys.values_mut().filter(|key| key.lease == HOLDING) {
            key.lease = GRACE;
            leases.insert(GRACE, self.now + class.seconds());
        }
    }

    fn run_engine(&mut self) {
        let Some(follower) = self.follower else { return };
        if follower == OLD {
            let [old, new] = &mut self.sites;
            old.keys.retain(|name, _| new.keys.contains_key(name));
            if self.policy == LeasePolicy::Strip {
                old.keys.values_mut().for_each(|key| key.lease = HOLDING);
            }
        }
        if self.now % (self.ttl / 3) == 0 {
            self.renew_copies(follower);
        }
    }

    /// Returns whether the client's session goes on.
    fn run_client(&mut self, client: &mut Client) -> bool {
        let moves =
            client.moves && client.site == OLD && self.sites[NEW].is_open && self.random.random_bool(0.2);
        if self.now >= client.renewed_at + self.ttl
            || (moves && !self.sites[NEW].keys.contains_key(&client.lease))
        {
            return false;
        }
        if moves {
            client.site = NEW;
            client.created = self.sites[NEW].keys[&client.lease].created;
        }
        let site = &mut self.sites[client.site];
        let may_renew = site.is_open || site.keys.values().all(|key| key.lease != client.lease);
        if may_renew && (moves || self.now >= client.renewed_at + self.ttl / 3) {
            let Some(expiry) = site.leases.get_mut(&client.lease) else { return false };
            *expiry = self.now + self.ttl;
            client.renewed_at = self.now;
        }
        // Holders at the new site resign after a while.
        if client.site == NEW && self.leads(client) && self.random.random_bool(0.1) {
            self.sites[NEW].keys.remove(&client.lease);
            return false;
        }
        true
    }

    fn leads(&self, client: &Client) -> bool {
        self.sites[client.site].keys.values().all(|key| key.created >= client.created)
    }

    fn pass_second(&mut self) {
        self.run_engine();
        if let Some((_, step)) = self.steps.pop_front_if(|(at, _)| *at <= self.now) {
            self.carry_out(step);
        }
        let mut clients = std::mem::take(&mut self.clients);
        clients.retain_mut(|client| self.run_client(client));
        for site in &mut self.sites {
            let expired =
                site.leases.iter().filter(|(_, expiry)| **expiry <= self.now).map(|(lease, _)| *lease);
            expired.collect::<Vec<_>>().into_iter().for_each(|lease| site.end_lease(lease));
        }
        if clients.iter().filter(|client| self.leads(client)).count() > 1
            && !self.warnings.contains("two holders")
        {
            self.violate("L1: two clients believe that they hold the lock");
        }
        self.clients = clients;
        self.now += 1;
    }
}

fn violation(seed: u64, bug: Bug) -> Option<&'static str> {
    let mut world = World::new(seed, bug);
    (0..SECONDS).for_each(|_| world.pass_second());
    if world.sites[NEW].keys.values().any(|key| key.lease == HOLDING) {
        world.violate("L4: a copy never expires");
    }
    world.violation
}

#[test]
fn no_switchover_gives_a_lock_two_holders() {
    for seed in 0..quick_or_thorough(3_000, 100_000) {
        assert_eq!(violation(seed, Bug::None), None, "seed {seed}");
    }
}

#[test]
fn every_planted_bug_of_leases_is_found() {
    for (bug, invariant) in BUGS {
        let seed =
            (0..BUG_SEEDS).find(|seed| violation(*seed, bug).is_some_and(|what| what.starts_with(invariant)));
        assert!(seed.is_some(), "{bug:?} does not break {invariant}");
        println!("{bug:?} breaks {invariant} with seed {}", seed.unwrap());
    }
}
