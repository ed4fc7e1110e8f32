//! The state of a history: both etcds, the network, and what users have declared. [`judge`](super::judge) checks it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_mirror::agent::config::{AgentConfig, GivesUp};
use quorate_mirror::agent::run::Agent;
use quorate_mirror::config::MirrorId;
use quorate_mirror::keyspace::OWN_KEYS;
use quorate_mirror::store::checkpoint::{Checkpoint, SiteRecord, SiteRole};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::bugs::Bug;
use super::judge::Judge;
use super::site::Request;
use crate::etcd::{Change, Etcd};

pub(super) const NAMES: [&str; 2] = ["north", "south"];
/// The pattern for the keys that each site keeps to itself, until a user removes it.
pub(super) const LOCAL_PATTERN: &str = "/local/.*";
/// Number of keys that clients write.
const KEYS: usize = 6;
/// The applied index of a new etcd. Each restore begins far below the one before, as a real one does.
const FIRST_APPLIED_INDEX: u64 = 1 << 30;

pub(super) fn own_key(name: &str) -> Vec<u8> {
    MirrorId::new("default").unwrap().key(name)
}

pub(super) fn index(name: &str) -> usize {
    usize::from(name == NAMES[1])
}

/// What a backup of a site contains.
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
#[derive(Clone)]
pub(super) struct Data {
    pub(super) etcd: Etcd,
    /// Whether the writers' permissions are removed.
    pub(super) is_closed: bool,
    /// Whether applications were ever sent here.
    pub(super) has_clients: bool,
    /// Whether the revision is above the other site's since the site last followed.
    pub(super) is_raised: bool,
    /// Whether a switchover to this site was attempted since it began to follow.
    pub(super) had_attempt: bool,
}

impl Data {
    pub(super) fn empty(site: usize) -> Self {
        let mut etcd = Etcd::new(0xa + site as u64);
        etcd.identity.applied = FIRST_APPLIED_INDEX;
        Self { etcd, is_closed: false, has_clients: false, is_raised: false, had_attempt: false }
    }

    pub(super) fn record(&self) -> Option<SiteRecord> {
        self.etcd.stored(&own_key("site")).map(|stored| SiteRecord::parse(&stored.value).unwrap())
    }

    pub(super) fn is_active(&self) -> bool {
        self.record().is_some_and(|record| record.role == SiteRole::Active)
    }

    pub(super) fn follows(&self, source: &Self) -> bool {
        let term = |data: &Self| data.record().map(|record| record.term);
        source.is_active() && !self.is_active() && term(self) == term(source)
    }

    /// The revision of the other site that the checkpoint names.
    pub(super) fn copied_revision(&self) -> i64 {
        let stored = self.etcd.stored(&own_key("checkpoint"));
        stored.map_or(0, |stored| Checkpoint::parse(&stored.value).unwrap().position.revision())
    }

    /// The clients' keys and values.
    pub(super) fn values(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let keys = self.etcd.keys.iter().filter(|(key, _)| !key.starts_with(OWN_KEYS));
        keys.map(|(key, value)| (key.as_slice(), value.bytes.as_slice()))
    }
}

/// One site: its etcd, and the agent beside it.
pub(super) struct Place {
    pub(super) data: Data,
    pub(super) is_up: bool,
    /// Number of restores. Requests and watches do not outlast one.
    pub(super) restores: u64,
    /// The first one is older than the mirror.
    pub(super) backups: Vec<Data>,
    /// Whether the agent's connections to the other site are cut.
    pub(super) is_cut: bool,
    pub(super) file: AgentConfig,
    /// The `givesUp` of the file as the agent has last read it.
    pub(super) read_gives_up: Option<GivesUp>,
    pub(super) agent: Option<Agent>,
    /// Ends the agent's process.
    pub(super) kill: Arc<Notify>,
}

/// What both declarations get, each at its own time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) active: usize,
    pub(super) gives_up: Option<GivesUp>,
}

/// A request that a scenario keeps from arriving.
pub(super) struct Hold {
    pub(super) agent: usize,
    pub(super) request: Request,
    pub(super) is_reached: bool,
}

pub(super) struct World {
    pub(super) random: StdRng,
    pub(super) bug: Bug,
    pub(super) places: [Place; 2],
    pub(super) commit: Commit,
    pub(super) earlier_commits: Vec<Commit>,
    /// The terms at whose end a user restarts all clients.
    pub(super) confirmed_restarts: BTreeSet<u64>,
    /// Whether requests meet faults.
    pub(super) has_faults: bool,
    /// Whether clients write to the active site.
    pub(super) has_writers: bool,
    /// Whether a user puts and deletes keys at the follower.
    pub(super) has_careless_user: bool,
    pub(super) holds: Vec<Hold>,
    /// Wakes watches and held requests.
    pub(super) changed: Arc<Notify>,
    pub(super) judge: Judge,
    pub(super) journal: Vec<String>,
    counter: u64,
    begun: Instant,
}

/// The world of one history. An agent's environment must be `Sync`, although a history has only one thread.
#[derive(Clone)]
pub(super) struct Shared(Arc<Mutex<World>>);

impl Shared {
    pub(super) fn new(world: World) -> Self {
        Self(Arc::new(Mutex::new(world)))
    }

    pub(super) fn get(&self) -> MutexGuard<'_, World> {
        self.0.try_lock().unwrap()
    }
}

impl World {
    /// North has keys, and neither site knows of a mirror.
    pub(super) fn new(seed: u64, bug: Bug) -> Self {
        let text = r#"{"id": "default", "active": "north",  "ignore": ["/local/.*"],
            "fence": {"Roles": {"root": {"north": {}, "south": {}}}},
            "sites": [{"name": "north", "endpoints": ["north"]}, {"name": "south", "endpoints": ["south"]}]}"#;
        let place = |site: usize| Place {
            data: Data::empty(site),
            is_up: true,
            restores: 0,
            backups: Vec::new(),
            is_cut: false,
            file: AgentConfig {
                site: (bug != Bug::BothAct).then(|| NAMES[site].to_owned()),
                ..serde_json::from_str(text).unwrap()
            },
            read_gives_up: None,
            agent: None,
            kill: Arc::default(),
        };
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            bug,
            places: [0, 1].map(place),
            commit: Commit { active: 0, gives_up: None },
            earlier_commits: Vec::new(),
            confirmed_restarts: BTreeSet::new(),
            has_faults: false,
            has_writers: true,
            has_careless_user: false,
            holds: Vec::new(),
            changed: Arc::default(),
            judge: Judge::default(),
            journal: Vec::new(),
            counter: 0,
            begun: Instant::now(),
        };
        // South has had a key of its own once.
        world.put(1, "/k/early");
        world.places[0].data.has_clients = true;
        world.places[0].data.is_raised = true;
        for number in 0..KEYS {
            world.put(0, &format!("/k/{number}"));
        }
        for (site, name) in NAMES.iter().enumerate() {
            world.put(site, &format!("/local/{name}"));
            world.back_up(site);
        }
        world.delete(1, "/k/early");
        world
    }

    pub(super) fn data(&self, site: usize) -> &Data {
        &self.places[site].data
    }

    pub(super) fn note(&mut self, line: impl AsRef<str>) {
        self.journal.push(format!("{:8.3} {}", self.begun.elapsed().as_secs_f64(), line.as_ref()));
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub(super) fn chance(&mut self, of: f64) -> bool {
        self.random.random_bool(of)
    }

    pub(super) fn below(&mut self, count: usize) -> usize {
        self.random.random_range(0..count)
    }

    pub(super) fn up_to(&mut self, milliseconds: u64) -> Duration {
        Duration::from_millis(self.random.random_range(1..=milliseconds))
    }

    pub(super) fn reaches(&self, agent: usize, site: usize) -> bool {
        self.places[site].is_up && (agent == site || !self.places[agent].is_cut)
    }

    /// A client puts a value that no other put has.
    pub(super) fn put(&mut self, site: usize, key: &str) {
        let value = format!("v{}", self.next_number());
        self.change_key(site, key, Some(value));
    }

    pub(super) fn delete(&mut self, site: usize, key: &str) {
        self.change_key(site, key, None);
    }

    fn change_key(&mut self, site: usize, key: &str, value: Option<String>) {
        self.note(format!("{} acknowledges {key}={}", NAMES[site], value.as_deref().unwrap_or("-")));
        let change = Change { key: key.into(), value: value.map(String::into_bytes), lease: 0 };
        self.places[site].data.etcd.write(vec![change.clone()]);
        self.acknowledge(site, change);
        self.changed.notify_waiters();
    }

    fn change_any_key(&mut self, site: usize, put_chance: f64) {
        let key = format!("/k/{}", self.below(KEYS));
        if self.chance(put_chance) { self.put(site, &key) } else { self.delete(site, &key) }
    }

    /// Clients are the worst ones: they keep writing to every site that they were ever sent to.
    pub(super) fn write_as_client(&mut self, site: usize) {
        let Place { data, is_up, .. } = &self.places[site];
        if self.has_writers && *is_up && data.has_clients && !data.is_closed {
            if !data.is_raised {
                self.violate("P6: a client writes to a site whose revision is not raised");
            }
            self.change_any_key(site, 0.8);
        }
    }

    /// A user whom no fence keeps out puts or deletes a key at the follower.
    pub(super) fn write_to_follower(&mut self) {
        let is_follower =
            |place: &Place| place.is_up && place.data.record().is_some() && !place.data.is_active();
        if let Some(site) = self.places.iter().position(is_follower).filter(|_| self.has_careless_user) {
            self.judge.seen.foreign_writes += 1;
            self.change_any_key(site, 0.5);
        }
    }

    pub(super) fn commit(&mut self, active: usize, gives_up: Option<GivesUp>) {
        self.note(format!("commit: active {}, {gives_up:?}", NAMES[active]));
        self.confirmed_restarts.extend(
            gives_up.as_ref().filter(|gives_up| gives_up.clients_restart).map(|gives_up| gives_up.term),
        );
        self.earlier_commits.push(std::mem::replace(&mut self.commit, Commit { active, gives_up }));
    }

    /// A declaration gets the newest commit.
    pub(super) fn sync(&mut self, side: usize) {
        let Commit { active, gives_up } = self.commit.clone();
        let place = &mut self.places[side];
        let file = AgentConfig { active: NAMES[active].to_owned(), gives_up, ..place.file.clone() };
        if place.is_up && file != place.file {
            place.file = file;
            self.note(format!("{} gets the commit", NAMES[side]));
        }
    }

    /// The pattern for the local keys is removed from a declaration, or added again.
    pub(super) fn edit(&mut self, side: usize) {
        let ignore = &mut self.places[side].file.ignore;
        if ignore.pop().is_none() {
            ignore.push(LOCAL_PATTERN.to_owned());
        }
        let line = format!("{} ignores {ignore:?}", NAMES[side]);
        self.note(line);
    }

    pub(super) fn kill_agent(&mut self, side: usize) {
        self.places[side].kill.notify_waiters();
    }

    pub(super) fn cut(&mut self, sides: &[usize]) {
        for side in sides {
            self.note(format!("{} does not reach the other site", NAMES[*side]));
            self.places[*side].is_cut = true;
        }
        self.changed.notify_waiters();
    }

    pub(super) fn lose(&mut self, site: usize) {
        self.note(format!("{} is lost", NAMES[site]));
        self.places[site].is_up = false;
        self.kill_agent(site);
        self.changed.notify_waiters();
    }

    pub(super) fn heal(&mut self) {
        self.note("all is back");
        for place in &mut self.places {
            place.is_cut = false;
            place.is_up = true;
        }
    }

    pub(super) fn back_up(&mut self, site: usize) {
        let place = &mut self.places[site];
        place.backups.push(place.data.clone());
    }

    pub(super) fn restore(&mut self, site: usize, mut data: Data) {
        // Two sites without records are a new mirror.
        if data.record().is_none() && self.data(1 - site).record().is_none() {
            return;
        }
        self.note(format!(
            "{} is restored to revision {} with {:?}",
            NAMES[site],
            data.etcd.revision,
            data.record()
        ));
        let place = &mut self.places[site];
        place.restores += 1;
        data.etcd.identity.applied = FIRST_APPLIED_INDEX - (place.restores << 20);
        place.data = data;
        self.judge.was_restored = true;
        // A restore takes longer than the deadline of any step.
        self.kill_agent(0);
        self.kill_agent(1);
        self.changed.notify_waiters();
    }
}
