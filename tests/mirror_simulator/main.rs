//! Runs the mirror's machine between two simulated etcds (`etcd`), with delayed, lost and repeated messages (`pair`),
//! and checks every transaction (`judge`). Histories are generated from seeds; each planted bug (`bugs`) must
//! be found.
//!
//! To repeat one seed with its journal: `QUORATE_MIRROR_SEED=17 cargo test --test mirror_simulator no_history`.

mod bugs;
mod etcd;
mod judge;
mod locks;
mod pair;
mod restores;
mod sites;
mod slow;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bugs::Bug;
use pair::Pair;
use quorate_etcd::ClusterId;
use quorate_mirror::config::{Config, InitialSyncPolicy, LeasePolicy, Limits, claims_key};
use quorate_mirror::engine::machine::Mode;
use quorate_mirror::keyspace::{Fate, Keyspace, Mapping, Side};
use quorate_mirror::stop::Stop;
use quorate_mirror::store::checkpoint::{Claim, Claims, parse_claims};
use quorate_mirror::store::origin::{Hop, Origin};
use quorate_support::seeds::each;
use quorate_support::size::quick_or_thorough;
use rand::RngExt;

/// The simulation creates and drops millions of small objects.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds among which each bug must be found.
const BUG_SEEDS: u64 = 2_000;
/// Number of random actions in a history before it settles.
const ACTIONS: usize = 260;
/// Rounds that suffice for a small first sync.
const WARM_UP: usize = 150;
/// Rounds within which a history must settle: several times the longest observed.
const ROUNDS: usize = 4_000;
/// Rounds that a user waits before the next request.
const PATIENCE_ROUNDS: usize = 200;
/// Further rounds in which leases of the target must be kept alive: ten times their TTL, and longer than the interval
/// at which the source is asked for them.
const LEASE_ROUNDS: usize = 2_000;
/// Number of configurations.
const CONFIGS: usize = 9;

/// The values that other clients write to the target.
const STRANGERS: [&[u8]; 2] = [b"own", b"meddled"];

/// Result of a history.
struct Report {
    violation: Option<String>,
    journal: Vec<String>,
    seen: Coverage,
}

/// Counts of what happened, to prove that the search covers everything.
#[derive(Default, Debug)]
struct Coverage {
    crashes: u64,
    late: u64,
    lost: u64,
    compactions: u64,
    rollbacks: u64,
    scans: u64,
    streams: u64,
    splits: u64,
    meddled: u64,
    leases: u64,
    taken: u64,
    refused: u64,
    touched: u64,
    stops: std::collections::BTreeMap<&'static str, u64>,
}

fn config(choice: usize) -> Config {
    let mapping =
        |source: &str, target: &str| Mapping { source: source.to_owned(), target: target.to_owned() };
    let ignoring = |patterns: &[&str]| patterns.iter().map(|pattern| (*pattern).to_owned()).collect();
    let locks = ignoring(&["(/b)?/a/locks(/.*)?"]);
    match choice {
        0 => Config::whole(),
        // This one is so long that checkpoints name it by its hash.
        1 => Config { ignore: [locks, vec!["x".repeat(100)]].concat(), ..Config::whole() },
        2 => Config { mappings: vec![mapping("/a/", "/a/")], ..Config::whole() },
        3 => Config { mappings: vec![mapping("/a/", "/b/a/")], ignore: locks, ..Config::whole() },
        4 => Config { mappings: vec![mapping("/a/", "/z/"), mapping("/c/", "/b/")], ..Config::whole() },
        5 => Config { leases: LeasePolicy::Skip, ..Config::whole() },
        6 => Config { leases: LeasePolicy::Recreate, ..Config::whole() },
        7 => Config {
            mappings: vec![mapping("/a/", "/b/a/")],
            leases: LeasePolicy::Recreate,
            ..Config::whole()
        },
        _ => Config {
            mappings: vec![mapping("/a/", "/a/")],
            ignore: ignoring(&["/a/k[0-3]"]),
            ignore_at: Side::Target,
            ..Config::whole()
        },
    }
}

fn history(seed: u64, bug: Bug) -> Report {
    history_of(Pair::new(seed, config(0), bug), seed)
}

fn history_of(mut pair: Pair, seed: u64) -> Report {
    let choice = pair.below(CONFIGS);
    pair.config = config(choice);
    if pair.chance(0.15) {
        // Then a revision can be larger than a transaction.
        pair.target.max_operations = 4;
        pair.limits = Limits { level: 4, ..pair.limits };
    }
    if pair.chance(0.1) {
        pair.target.max_operations = 8;
    }
    if seed.is_multiple_of(3) {
        // Then a transaction of a few keys is large enough to be withdrawn when it is late.
        pair.limits.bytes = 128;
    }
    pair.repair = pair.chance(0.15);
    pair.source.forgets_deletes = seed.is_multiple_of(2);
    create_initial_keys(&mut pair);
    if pair.chance(0.5) {
        // Faults of a stream need a stream first.
        pair.start(Mode::Follow, None);
        for round in 0..WARM_UP {
            calm_round(&mut pair, round);
        }
    }
    let mut seen = Coverage::default();
    for _ in 0..ACTIONS {
        act(&mut pair, &mut seen);
        if pair.violation.is_some() {
            break;
        }
    }
    if pair.violation.is_none() {
        write_as_other_client(&mut pair, &mut seen);
        pair.violation = settle(&mut pair, &mut seen).err();
    }
    seen.lost = pair.lost;
    seen.splits = pair.divided;
    seen.leases = pair.ended;
    seen.taken = pair.taken;
    seen.refused = pair.refused;
    seen.touched = pair.touched;
    Report { violation: pair.violation.take(), journal: pair.journal, seen }
}

/// Creates the keys that exist before the first agent runs.
fn create_initial_keys(pair: &mut Pair) {
    for _ in 0..pair.below(14) {
        write(pair);
    }
    // Keys that only the target has, in a place that none of these mirrors may touch.
    for key in ["/a/locks/own", "/b/a/locks/own"] {
        if !pair.config.ignore.is_empty() && pair.config.ignore_at == Side::Source {
            put_in_target(pair, key);
        }
    }
    if pair.chance(0.12) {
        foreign(pair);
        pair.was_occupied = !pair.foreign.is_empty();
        // As with swapped sites, the target has keys that the source has, too.
        let keyspace = keyspace(&pair.config);
        for (key, value) in pair.source.keys.clone() {
            if let (Fate::Mirrored(key), true) =
                (keyspace.of_source(&key), pair.was_occupied && pair.chance(0.5))
                && !pair.foreign.contains(&key)
            {
                pair.target.write(vec![etcd::Change { key, value: Some(value.bytes), lease: 0 }]);
            }
        }

        pair.policy = match pair.below(3) {
            0 => InitialSyncPolicy { overwrite: true, prune: true },
            _ => InitialSyncPolicy::default(),
        };
    }
}

fn put_in_target(pair: &mut Pair, key: &str) {
    let change = etcd::Change { key: key.into(), value: Some(b"own".to_vec()), lease: 0 };
    pair.target.write(vec![change]);
}

/// Another client puts a mirrored key in the target.
fn foreign(pair: &mut Pair) {
    let number = pair.below(10);
    let Some(first) = pair.config.mappings.first() else { return };
    let key =
        if first.target.is_empty() { format!("/a/k{number}") } else { format!("{}k{number}", first.target) };
    make_foreign(pair, &key);
}

/// Another client puts a key that a scan is about to put, after the scan has read it.
fn foreign_between(pair: &mut Pair) {
    let adding = pair.adding();
    if !adding.is_empty() {
        let at = pair.below(adding.len());
        make_foreign(pair, &adding[at]);
    }
}

fn make_foreign(pair: &mut Pair, key: &str) {
    if matches!(keyspace(&pair.config).of_target(key.as_bytes()), Fate::Mirrored(_)) {
        pair.foreign.insert(key.as_bytes().to_vec());
        pair.note(format!("foreign {key}"));
        put_in_target(pair, key);
    }
}

/// Another client changes, creates or deletes a mirrored key of the target.
fn write_as_other_client(pair: &mut Pair, seen: &mut Coverage) {
    let number = pair.below(10);
    let is_put = pair.chance(0.5);
    let Some(first) = pair.config.mappings.first() else { return };
    let prefix = if first.target.is_empty() { "/a/" } else { &first.target };
    let key = format!("{prefix}k{number}").into_bytes();
    let mirrored = matches!(keyspace(&pair.config).of_target(&key), Fate::Mirrored(_));
    if !mirrored || (pair.was_occupied && !judge::streams(pair)) {
        return;
    }
    pair.note(format!("meddled {}", key.escape_ascii()));
    pair.meddled.insert(key.clone());
    let value = is_put.then(|| b"meddled".to_vec());
    pair.target.write(vec![etcd::Change { key, value, lease: 0 }]);
    seen.meddled += 1;
}

/// Whether the source may change now.
fn may_change(pair: &Pair) -> bool {
    if pair.is_diverging {
        return true;
    }
    // Without a last change, only the applied index shows that a source was restored. So nothing is written until the mirror has
    // seen the lower index.
    let unseen = judge::applied(pair).is_some_and(|stored| {
        stored > pair.source.identity.applied && stored <= pair.source.identity.applied + 1
    });
    !pair.frozen && !unseen
}

fn recreates(pair: &Pair) -> bool {
    pair.config.leases == LeasePolicy::Recreate
}

/// A lease of the source expires, because its owner is gone.
fn end_lease(pair: &mut Pair) {
    if !pair.source.leases.is_empty() && may_change(pair) {
        let at = pair.below(pair.source.leases.len());
        let id = *pair.source.leases.keys().nth(at).unwrap();
        pair.source.revoke(id);
        let revision = pair.source.revision;
        pair.note(format!("{revision}: lease {id} ends"));
    }
}

/// A lease of the target ends: another client revokes it, or it was not kept alive.
fn lose_lease(pair: &mut Pair) {
    if !pair.target.leases.is_empty() {
        let at = pair.below(pair.target.leases.len());
        let id = *pair.target.leases.keys().nth(at).unwrap();
        pair.target.revoke(id);
        pair.ended += 1;
        pair.note(format!("lease {id} is revoked in the target"));
    }
}

fn write(pair: &mut Pair) {
    if !may_change(pair) {
        return;
    }
    let lease_chance = if recreates(pair) { 0.35 } else { 0.1 };
    let same_value_chance = if recreates(pair) { 0.15 } else { 0.0 };
    let prefix = ["/a/k", "/a/k", "/a/k", "/a/locks/", "/c/", "/d/"];
    let mut changes: Vec<(String, Option<String>, i64)> = Vec::new();
    for _ in 0..*[1, 1, 1, 2, 3, 7].get(pair.below(6)).unwrap() {
        let key = format!("{}{}", prefix[pair.below(prefix.len())], pair.below(10));
        if changes.iter().all(|(other, ..)| *other != key) {
            let mut value = pair.chance(0.7).then(|| pair.below(1000).to_string());
            if let Some(old) = pair.source.keys.get(key.as_bytes()).map(|value| value.bytes.clone())
                && pair.chance(same_value_chance)
            {
                // Only the lease changes.
                value = Some(String::from_utf8(old).unwrap());
            }
            let lease = if value.is_some() && pair.chance(lease_chance) { 1 + pair.below(4) } else { 0 };
            let lease = i64::try_from(lease).unwrap();
            if lease != 0 {
                let seconds = [2, 3, 4][pair.below(3)];
                pair.source.grant(lease, seconds);
            }
            changes.push((key, value, lease));
        }
    }
    let shown = changes
        .iter()
        .map(|(key, value, lease)| format!("{key}={}*{lease}", value.as_deref().unwrap_or("-")));
    let shown = shown.collect::<Vec<_>>().join(" ");
    pair.write(changes);
    let revision = pair.source.revision;
    pair.note(format!("{revision}: {shown}"));
}

fn act(pair: &mut Pair, seen: &mut Coverage) {
    let running = pair.agents.len();
    pair.frozen &= pair.agents.iter().any(|agent| agent.over.is_none());
    let agent = if running == 0 { 0 } else { pair.below(running) };
    let acts = if recreates(pair) { 104 } else { 100 };
    match pair.below(acts) {
        _ if running == 0 => drop(pair.start(Mode::Follow, None)),
        0..34 => {
            if pair.chance(0.05) {
                foreign_between(pair);
            }
            pair.advance(agent, true);
        }
        34..50 => pair.serve_watch(agent),
        50..64 => pair.hear(agent),
        64..84 => write(pair),
        84..88 => pair.tick(agent),
        88 => pair.cut(agent),
        89..91 if !pair.is_diverging => {
            let back = i64::try_from(pair.below(4)).unwrap();
            let revision = pair.source.revision - back;
            pair.source.compact(revision);
            pair.note(format!("compact {revision}"));
            seen.compactions += 1;
        }
        91..93 => {
            seen.late += 1;
            pair.deliver_late();
        }
        93 => {
            seen.crashes += 1;
            pair.crash(agent);
        }
        94 if running < 2 => drop(pair.start(Mode::Follow, None)),
        95 if pair.chance(0.3) => pair.deny(agent),
        95 if pair.chance(0.1) => {
            pair.note("target compacted");
            pair.target.compact(pair.target.revision);
        }
        96 if pair.chance(0.25) && !pair.is_diverging => roll_back_source(pair, seen),
        96 if pair.chance(0.5) => decide(pair, agent),
        97 if pair.chance(0.2) && !pair.is_diverging => reconfigure(pair),
        98 if pair.chance(0.1) && !pair.is_diverging => restore_target(pair),
        98 if pair.chance(0.3) => write_as_other_client(pair, seen),
        99 if pair.chance(0.15) => foreign(pair),
        99 if pair.chance(0.5) => write_as_other_client(pair, seen),
        100..102 => end_lease(pair),
        102 if pair.chance(0.3) => lose_lease(pair),
        _ => {
            if let Some(stop) = pair.agents[agent].over.clone() {
                *seen.stops.entry(stop.reason()).or_default() += 1;
                pair.crash(agent);
            }
        }
    }
}

/// The user approves the plan that an agent shows, or else requests a resync. Either restarts the agent.
fn decide(pair: &mut Pair, agent: usize) {
    let view = pair.agents[agent].machine.view();
    let stopped = pair.agents[agent].over.as_ref().and_then(Stop::plan).cloned();
    let plan = stopped.or(view.disputed).or(view.leftovers);
    if plan.is_none() && pair.is_diverging {
        return;
    }
    pair.note(format!("resync, with {plan:?}"));
    pair.approved.extend(plan.clone());
    pair.wants_resync = true;
    pair.crash(agent);
    pair.start(Mode::Follow, plan.map(|plan| plan.hash));
}

/// Restores the source: the same IDs and term, an older state, and a new log.
fn roll_back_source(pair: &mut Pair, seen: &mut Coverage) {
    if judge::applied(pair).is_none_or(|applied| applied <= 4) {
        return;
    }
    let is_streaming = |agent: &pair::Agent| agent.over.is_some() || agent.machine.view().exact;
    let is_plain =
        pair.before.is_empty() && pair.agents.iter().all(is_streaming) && !pair.repair && !recreates(pair);
    let goes_on = is_plain && judge::knows_last_change(pair) && pair.chance(0.8);
    let back = pair.below(6);
    let old = pair.source.clone();
    let revision = (old.revision - i64::try_from(back).unwrap()).max(1);
    let mut restored = etcd::Etcd::new(old.identity.cluster.0);
    restored.forgets_deletes = old.forgets_deletes;
    for happened in old.history.iter().take(usize::try_from(revision).unwrap() + 1).skip(2) {
        restored.write(happened.clone());
    }
    for value in restored.keys.clone().into_values().filter(|value| value.lease != 0) {
        restored.grant(value.lease, 3);
    }
    restored.identity.applied = 4;
    pair.note(format!("set back from {} to {}", old.revision, restored.revision));
    pair.before.push(old);
    pair.source = restored;
    // Earlier messages are lost, and so are all connections and answers of the old process.
    pair.drop_abandoned();
    pair.frozen = !goes_on;
    pair.is_diverging = goes_on;
    if goes_on && pair.chance(0.5) {
        // The source's counters pass their old values before any agent looks.
        let old = pair.before.last().unwrap().identity.applied;
        while pair.source.identity.applied <= old {
            write(pair);
        }
    }
    for agent in 0..pair.agents.len() {
        pair.cut_all(agent);
    }
    seen.rollbacks += 1;
}

fn reconfigure(pair: &mut Pair) {
    // Keys that one configuration ignores can be a conflict with another one.
    let own = pair.target.keys.values().any(|value| value.bytes == b"own");
    let others = !pair.foreign.is_empty() || !pair.meddled.is_empty();
    if own || others || !judge::streams(pair) || pair.bug == Bug::IgnoredKeys {
        return;
    }
    let choice = pair.below(CONFIGS);
    pair.note(format!("configuration {choice}"));
    pair.config = config(choice);
    pair.reconfigured += 1;
    while !pair.agents.is_empty() {
        pair.crash(0);
    }
}

/// Restores the target to its initial state: empty, or with only its own keys.
fn restore_target(pair: &mut Pair) {
    if let Some(backup) = pair.backup.take() {
        pair.note("target restored");
        let is_strangers =
            |(_, value): &(&Vec<u8>, &etcd::Value)| STRANGERS.contains(&value.bytes.as_slice());
        pair.meddled.extend(backup.keys.iter().filter(is_strangers).map(|(key, _)| key.clone()));
        pair.target = backup;
        pair.restored += 1;
    } else {
        pair.backup = Some(pair.target.clone());
        pair.note("target saved");
    }
}

/// Without further faults a single agent must make both sides equal.
fn settle(pair: &mut Pair, seen: &mut Coverage) -> Result<(), String> {
    pair.note("settle");
    pair.frozen = false;
    while !pair.agents.is_empty() {
        pair.crash(0);
    }
    pair.drop_abandoned();
    let mut starts = 0;
    let mut next_decision = PATIENCE_ROUNDS;
    pair.start(Mode::Follow, None);
    for round in 0..ROUNDS {
        calm_round(pair, round);
        if let Some(violation) = pair.violation.take() {
            return Err(violation);
        }
        let view = pair.agents[0].machine.view();
        if let Some(stop) = pair.agents[0].over.clone() {
            starts += 1;
            *seen.stops.entry(stop.reason()).or_default() += 1;
            check_stop(pair, &stop)?;
            if starts > 8 {
                return Err(format!("stuck: stops again and again, {}", stop.reason()));
            }
            decide(pair, 0);
        } else if view.exact && view.revision >= pair.source.revision - 1 && pair.idle(0) {
            if view.disputed.is_some()
                && !has_strangers(pair)
                && pair.target.compacted == 0
                && pair.restored == 0
            {
                return Err("made up: a plan for other clients' keys, although none has written".to_owned());
            }
            if judge::end(pair).is_err() || view.disputed.is_some() || view.foreign.writes > 0 {
                // The user waits for a while, and then does what the status says.
                let needs_user = view.disputed.is_some() || view.foreign.writes > 0 || has_strangers(pair);
                if needs_user && round >= next_decision {
                    pair.is_diverging = false;
                    next_decision = round + PATIENCE_ROUNDS;
                    decide(pair, 0);
                }
                continue;
            }
            seen.scans += view.stats.scans;
            seen.streams += u64::from(view.stats.scans == 0);
            if pair.repair {
                check_repair(pair, seen)?;
            }
            return if recreates(pair) && !awaits_approval(pair) { check_leases(pair) } else { Ok(()) };
        }
    }
    let view = pair.agents[0].machine.view();
    judge::end(pair)?;
    Err(format!("stuck: {} at {} of {}", view.phase, view.revision, pair.source.revision))
}

/// A repair that would delete from the copy of an empty source waits for a user.
fn awaits_approval(pair: &Pair) -> bool {
    matches!(pair.agents[0].over, Some(Stop::PruneGuard { .. }))
}

/// Checks that the mirror notices and repairs another client's write by itself, while nothing else happens.
fn check_repair(pair: &mut Pair, seen: &mut Coverage) -> Result<(), String> {
    write_as_other_client(pair, seen);
    for round in 0..ROUNDS {
        if awaits_approval(pair) || judge::end(pair).is_ok() {
            return Ok(());
        }
        calm_round(pair, round);
        if let Some(violation) = pair.violation.take() {
            return Err(violation);
        }
    }
    judge::end(pair)
}

/// Checks that the keys of a lost target lease return, that other leases' keys stay, and that leases end which the source
/// does not have.
fn check_leases(pair: &mut Pair) -> Result<(), String> {
    for round in 0..LEASE_ROUNDS {
        if round == LEASE_ROUNDS / 4 {
            lose_lease(pair);
        }
        calm_round(pair, round);
    }
    if let Some(violation) = pair.violation.take() {
        return Err(violation);
    }
    judge::end(pair)?;
    match pair.target.leases.keys().find(|id| !pair.source.leases.contains_key(id)) {
        Some(id) => {
            Err(format!("end: lease {id} is kept alive in the target, and the source does not have it"))
        }
        None => Ok(()),
    }
}

/// One round without faults.
fn calm_round(pair: &mut Pair, round: usize) {
    pair.advance(0, false);
    pair.serve_watch(0);
    pair.hear(0);
    pair.hear(0);
    if round.is_multiple_of(5) {
        pair.tick(0);
    }
}

fn has_strangers(pair: &Pair) -> bool {
    pair.was_occupied || !pair.foreign.is_empty() || !pair.meddled.is_empty()
}

/// Fails unless something has happened that explains this stop.
fn check_stop(pair: &Pair, stop: &Stop) -> Result<(), String> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "whatever else stops a mirror here is a defect")]
    match stop {
        Stop::SourceRewound { .. } if !pair.before.is_empty() => Ok(()),
        Stop::PruneGuard { .. } => Ok(()),
        // Keys that one configuration copied and the next one ignored count as foreign with the third.
        Stop::TargetDiffers { .. } if has_strangers(pair) || pair.reconfigured > 1 || pair.policy.prune => {
            Ok(())
        }
        other => Err(format!("stop {}: {other}", other.reason())),
    }
}

/// The keyspace of a configuration. Compiling its patterns takes longer than most steps of a history, so each thread
/// caches the newest one.
fn keyspace(config: &Config) -> Rc<Keyspace> {
    thread_local! {
        static NEWEST: RefCell<Vec<(Config, Rc<Keyspace>)>> = const { RefCell::new(Vec::new()) };
    }
    NEWEST.with_borrow_mut(|newest| {
        if let Some((_, known)) = newest.iter().find(|(known, _)| known == config) {
            return known.clone();
        }
        newest.truncate(CONFIGS - 1);
        let keyspace = Rc::new(config.keyspace().unwrap());
        newest.insert(0, (config.clone(), keyspace.clone()));
        keyspace
    })
}

/// Runs seeds on all cores until one has the wanted result or the time is up. Returns the number of seeds, and that
/// seed with its report.
fn search(
    seeds: std::ops::Range<u64>,
    bug: Bug,
    total: &Mutex<Coverage>,
    over: impl Fn() -> bool + Sync,
) -> (u64, Option<(u64, Report)>) {
    let found = Mutex::new(None::<(u64, Report)>);
    let histories_run = each(seeds, |seed| {
        let report = history(seed, bug);
        add(&mut total.lock().unwrap(), &report.seen);
        let breaks = report.violation.is_some();
        if breaks {
            found.lock().unwrap().get_or_insert((seed, report));
        }
        breaks || over()
    });
    (histories_run, found.into_inner().unwrap())
}

fn add(total: &mut Coverage, seen: &Coverage) {
    let Coverage {
        crashes,
        late,
        lost,
        compactions,
        rollbacks,
        scans,
        streams,
        splits,
        meddled,
        leases,
        taken,
        refused,
        touched,
        stops,
    } = seen;
    total.leases += leases;
    total.taken += taken;
    total.refused += refused;
    total.touched += touched;
    total.crashes += crashes;
    total.late += late;
    total.lost += lost;
    total.compactions += compactions;
    total.rollbacks += rollbacks;
    total.scans += scans;
    total.streams += streams;
    total.splits += splits;
    total.meddled += meddled;
    for (reason, count) in stops {
        *total.stops.entry(reason).or_default() += count;
    }
}

/// `QUORATE_MIRROR_SEED` runs a single seed, `QUORATE_MIRROR_HISTORIES` this many, and `QUORATE_EXPLORE_MINUTES`
/// (`cargo explore`) new ones for that time.
#[test]
fn no_history_breaks_an_invariant() {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    let histories = number("QUORATE_MIRROR_HISTORIES").unwrap_or(quick_or_thorough(300, 3_000));
    let (seeds, end) = match (number("QUORATE_MIRROR_SEED"), number("QUORATE_EXPLORE_MINUTES")) {
        (Some(seed), _) => (seed..seed + 1, Duration::MAX),
        (None, Some(minutes)) => (rand::random::<u32>().into()..u64::MAX, Duration::from_mins(minutes)),
        (None, None) => (0..histories, Duration::MAX),
    };
    let total = Mutex::new(Coverage::default());
    let begun = Instant::now();
    let (histories_run, found) = search(seeds, Bug::None, &total, || begun.elapsed() > end);
    if let Some((seed, report)) = found {
        panic!("seed {seed}: {}\n{}", report.violation.unwrap(), report.journal.join("\n"));
    }
    let total = total.into_inner().unwrap();
    println!(
        "measured: {histories_run} histories of mirrors, 0 violations, {:.0} s",
        begun.elapsed().as_secs_f64()
    );
    println!("{total:?}");
    // The rarest of them, a divided revision, happens in about one of sixty histories.
    if histories_run >= 1_000 {
        for count in [
            total.crashes,
            total.late,
            total.compactions,
            total.rollbacks,
            total.scans,
            total.streams,
            total.splits,
            total.meddled,
            total.leases,
            total.taken,
            total.refused,
            total.touched,
        ] {
            assert!(count > histories_run / 200, "something hardly happens: {total:?}");
        }
    }
}

#[test]
fn every_planted_bug_is_found() {
    let mut table = String::new();
    let mut missed = Vec::new();
    for (bug, last, what) in bugs::ALL {
        let among = |seeds| search(seeds, bug, &Mutex::new(Coverage::default()), || false).1;
        let found = among(last..last + 1).or_else(|| among(0..BUG_SEEDS));
        let Some((seed, report)) = found else {
            missed.push(bug);
            continue;
        };
        let violation = report.violation.unwrap();
        let rule = violation.split(':').next().unwrap_or_default();
        table.push_str(&format!("{bug:<17} seed {seed:<5} {rule:<16} {what}\n", bug = format!("{bug:?}")));
    }
    println!("{table}");
    assert_eq!(missed, [], "not found among {BUG_SEEDS} seeds");
}

/// Claims of this many mirrors into the source, each from an etcd of its own.
fn upstream(mirrors: usize) -> Claims {
    let claim = |number: usize| {
        let mirror = format!("up-{number}");
        let source = ClusterId(0xc0 + number as u64);
        let path = vec![Hop { mirror: mirror.clone(), source }];
        let origins = vec![Origin { path, from: "/a/".to_owned(), to: "/a/".to_owned() }];
        (mirror, Claim { prefixes: vec!["/a/".to_owned()], source, origins })
    };
    (0..mirrors).map(claim).collect()
}

#[test]
fn origins_are_passed_on_despite_lost_messages() {
    for seed in 0..100 {
        let mut pair = Pair::new(seed, config(2), Bug::None);
        pair.start(Mode::Follow, None);
        for round in 0..2_000 {
            let faults = round < 1_500;
            if faults && round % 60 == 0 {
                pair.upstream = upstream(round / 60 % 4);
                pair.deliver_late();
                write(&mut pair);
            }
            pair.advance(0, faults);
            calm_round(&mut pair, round);
        }
        let claims = parse_claims(&pair.target.stored(&claims_key()).unwrap().value).unwrap();
        let expected = pair.upstream.len() + 1;
        assert_eq!(claims["default"].origins.len(), expected, "{seed}: {}", pair.journal.join("\n"));
        assert_eq!(pair.violation, None, "{seed}");
    }
}

/// The agent has taken over but written nothing yet, so the restored target has the same checkpoint. Only the old owner
/// shows the difference.
#[test]
fn a_target_that_is_rolled_back_to_before_a_run_is_no_takeover() {
    let reason = |is_rolled_back: bool| {
        let mut pair = Pair::new(1, config(0), Bug::None);
        write(&mut pair);
        pair.start(Mode::Follow, None);
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
        pair.crash(0);
        let before = pair.target.clone();
        pair.start(Mode::Follow, None);
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
        if is_rolled_back {
            pair.target = before;
        } else {
            pair.start(Mode::Follow, None);
            (0..WARM_UP).for_each(|_| pair.advance(1, false));
        }
        write(&mut pair);
        (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
        pair.agents[0].over.as_ref().map(Stop::reason)
    };
    assert_eq!((reason(true), reason(false)), (Some("CheckpointChanged"), Some("Fenced")));
}

/// A mirror that has copied the key `/a`, and has nothing to do.
fn quiet_pair() -> Pair {
    let mut pair = Pair::new(1, config(0), Bug::None);
    pair.write(vec![("/a".to_owned(), Some("1".to_owned()), 0)]);
    pair.start(Mode::Follow, None);
    run_calmly(&mut pair, WARM_UP);
    pair
}

fn run_calmly(pair: &mut Pair, rounds: usize) {
    (0..rounds).for_each(|round| calm_round(pair, round));
}

/// Another client overwrites a key, which a restarted agent's scan must then leave alone.
fn check_that_a_foreign_value_stays(mut pair: Pair) {
    pair.meddled.insert(b"/a".to_vec());
    pair.target.write(vec![etcd::Change { key: b"/a".to_vec(), value: Some(b"meddled".to_vec()), lease: 0 }]);
    run_calmly(&mut pair, WARM_UP);
    decide(&mut pair, 0);
    run_calmly(&mut pair, 4 * WARM_UP);
    assert_eq!(pair.violation, None, "{}", pair.journal.join("\n"));
    assert_eq!(pair.target.stored(b"/a").unwrap().value, b"meddled");
}

#[test]
fn a_restore_that_undoes_only_the_ledger_hides_no_foreign_write() {
    let mut pair = quiet_pair();
    put_in_target(&mut pair, "/b");
    let backup = pair.target.clone();
    run_calmly(&mut pair, 10 * WARM_UP);
    let revision = pair.target.revision;
    (pair.target, pair.restored) = (backup, 1);
    while pair.target.revision < revision {
        put_in_target(&mut pair, "/__quorate/elsewhere");
    }
    pair.write(vec![("/c".to_owned(), Some("1".to_owned()), 0)]);
    run_calmly(&mut pair, WARM_UP);
    assert_eq!(pair.agents[0].over, Some(Stop::CheckpointChanged));
    decide(&mut pair, 0);
    run_calmly(&mut pair, 4 * WARM_UP);
    assert_eq!(pair.target.stored(b"/b").map(|stored| stored.value), Some(b"own".to_vec()));
}

#[test]
fn a_restore_that_undoes_only_unmirrored_writes_hides_no_foreign_write() {
    for source_changes in [false, true] {
        let mut pair = quiet_pair();
        let backup = pair.target.clone();
        (0..9).for_each(|_| put_in_target(&mut pair, "/__quorate/elsewhere"));
        run_calmly(&mut pair, 10 * WARM_UP);
        (pair.target, pair.restored) = (backup, 1);
        if source_changes {
            pair.write(vec![("/c".to_owned(), Some("1".to_owned()), 0)]);
        }
        run_calmly(&mut pair, 10 * WARM_UP);
        assert_eq!(pair.agents[0].over, Some(Stop::CheckpointChanged));
        check_that_a_foreign_value_stays(pair);
    }
}

/// In the first two a restore undoes the mirror's newest write. In the last a replaced agent loses an answer.
#[test]
fn histories_that_once_broke_an_invariant_break_none() {
    for seed in [268_147_890, 1_516_737_657, 1_617_506_711] {
        assert_eq!(history(seed, Bug::None).violation, None, "seed {seed}");
    }
}

/// The former agent copies on between the new agent's sample of the source and its takeover.
#[test]
fn a_takeover_from_a_running_agent_is_no_rewind_of_the_source() {
    let mut pair = Pair::new(1, config(0), Bug::None);
    write(&mut pair);
    pair.start(Mode::Follow, None);
    (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
    pair.start(Mode::Follow, None);
    // Request and answer, for the own keys and for the sample.
    (0..4).for_each(|_| pair.advance(1, false));
    (0..5).for_each(|_| write(&mut pair));
    (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
    (0..WARM_UP).for_each(|_| pair.advance(1, false));
    write(&mut pair);
    (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
    let reasons: Vec<_> = pair.agents.iter().map(|agent| agent.over.as_ref().map(Stop::reason)).collect();
    assert_eq!(reasons, [Some("Fenced"), None], "{}", pair.journal.join("\n"));
}

/// An earlier scan of the same run has deleted two keys. Then the source is empty.
#[test]
fn a_plan_counts_only_the_differences_of_its_own_scan() {
    let mut pair = Pair::new(1, config(0), Bug::None);
    pair.limits.page_keys = 16;
    let put = |pair: &mut Pair, key: &str, value: Option<&str>| {
        pair.write(vec![(key.to_owned(), value.map(str::to_owned), 0)]);
    };
    let miss_changes = |pair: &mut Pair| {
        put(pair, "/gone", Some("1"));
        put(pair, "/gone", None);
        pair.source.compact(pair.source.revision);
        pair.cut(0);
        (0..2 * WARM_UP).for_each(|round| calm_round(pair, round));
    };
    for key in ["/a", "/b", "/c"] {
        put(&mut pair, key, Some("1"));
    }
    pair.start(Mode::Follow, None);
    (0..WARM_UP).for_each(|round| calm_round(&mut pair, round));
    for key in ["/a", "/b"] {
        put(&mut pair, key, None);
    }
    miss_changes(&mut pair);
    put(&mut pair, "/c", None);
    miss_changes(&mut pair);
    let plan = pair.agents[0].over.as_ref().and_then(Stop::plan).unwrap();
    assert_eq!((plan.deletes, plan.keys.join(" "), &pair.violation), (1, "/c".to_owned(), &None));
}

/// Runs a written history with its planted bug, which must be found, and without.
fn check_written(bug: Bug, history: fn(&mut Pair)) {
    let violation = |bug| {
        let mut pair = Pair::new(1, config(0), bug);
        history(&mut pair);
        (0..4 * WARM_UP).for_each(|round| calm_round(&mut pair, round));
        pair.violation.take().or_else(|| judge::end(&mut pair).err())
    };
    assert_eq!(violation(Bug::None), None);
    assert!(violation(bug).is_some(), "{bug:?} is not found");
}

#[test]
fn a_scan_finds_a_key_that_has_only_changed_its_lease() {
    check_written(Bug::LeaseOrNone, |pair| {
        let put = |pair: &mut Pair, key: &str, lease| {
            pair.source.grant(lease, 1_000);
            pair.write(vec![(key.to_owned(), Some("1".to_owned()), lease)]);
        };
        pair.config = config(6);
        put(pair, "/a", 1);
        pair.start(Mode::Follow, None);
        (0..WARM_UP).for_each(|round| calm_round(pair, round));
        pair.crash(0);
        put(pair, "/a", 2);
        put(pair, "/b", 2);
        pair.source.compact(pair.source.revision);
        pair.start(Mode::Follow, None);
    });
}

/// The restore removes the later agent's keys, and makes the first agent the owner again.
#[test]
fn a_page_that_a_later_agent_has_written_is_not_taken_for_copied() {
    check_written(Bug::PageOfAnother, |pair| {
        pair.write(vec![("/a".to_owned(), Some("1".to_owned()), 0)]);
        pair.start(Mode::Follow, None);
        while pair.page_request(0).is_none() {
            pair.advance(0, false);
        }
        let backup = pair.target.clone();
        pair.start(Mode::Follow, None);
        for _ in 0..WARM_UP {
            pair.advance(1, false);
            pair.serve_watch(1);
            pair.hear(1);
        }
        pair.execute(0, pair.page_request(0).unwrap());
        pair.crash(1);
        pair.drop_abandoned();
        pair.target = backup;
    });
}

/// Only the history uses its random generator, so a seed must always give the same history.
#[test]
fn a_history_is_the_same_every_time() {
    let journal = |seed| history(seed, Bug::None).journal;
    let seed = rand::rng().random_range(0..1_000);
    assert_eq!(journal(seed), journal(seed), "seed {seed}");
}
