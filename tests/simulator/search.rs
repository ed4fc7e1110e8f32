//! Stories generated from a seed. One that breaks an invariant is cut down to the shortest story that still breaks it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_plan::invariants::checked_plan;
use quorate_plan::rules::Planner;
use quorate_support::seeds;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::apiserver::policy::Policy;
use super::delay::Excused;
use super::operator::{Fault, Moment, lock};
use super::story::{Act, LEVELS, MEMORY, OWNERS, Report, STRATEGIES, VERSIONS, VOLUMES, run_story};
use super::watches::BEHAVIOURS;

/// One story in so many uses certificates, since that takes four times as long.
const TLS: u64 = 25;
/// In two of so many stories images cannot be volumes: in one the apiserver refuses them, in the other the nodes fail.
const NO_IMAGE_VOLUMES: u64 = 13;
/// In one of so many stories etcd's version and the resources of the members are edited.
const EDITS: u64 = 9;
/// In one of so many stories the data of a sleeping cluster are given up for a backup.
const GIVEN_UP: u64 = 11;
/// In one of so many stories the database is large, and much of it is free.
const LARGE: u64 = 17;
/// In one of so many stories the Pods outlive their EtcdCluster.
const ORPHANS: u64 = 19;
/// In one of so many stories the nodes are full, and in one a member crashes for an unknown reason.
const FULL_OR_CRASHING: u64 = 7;
/// In one of so many stories the operators use their caches, and their watches lag and break.
const CACHES: u64 = 3;
/// The most acts of a story before it settles.
const LENGTH: usize = 30;

/// What a story is mostly about. Without themes, acts that are rare would hardly ever come together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Theme {
    Anything,
    Harm,
    Strangers,
}

impl Theme {
    fn of(seed: u64) -> Self {
        match seed % 4 {
            2 => Self::Harm,
            3 => Self::Strangers,
            _ => Self::Anything,
        }
    }
}

pub(crate) fn story(seed: u64) -> Vec<Act> {
    let random = &mut StdRng::seed_from_u64(seed);
    let version = if random.random_bool(0.25) { "3.5" } else { "3.6" };
    let replicas = *[1, 3, 3, 5].choose(random).unwrap();
    let mut acts = vec![Act::Create(replicas, version, seed.is_multiple_of(TLS))];
    // Some names are taken before the cluster has any object.
    if Theme::of(seed) == Theme::Strangers && random.random_bool(0.3) {
        acts.push(any_foreign_object(random));
    }
    // Most of what can go wrong needs a cluster that has formed.
    if random.random_bool(0.85) {
        acts.extend([Act::Settle, Act::Put]);
    }
    match seed % NO_IMAGE_VOLUMES {
        5 => acts.push(Act::ImageVolumes("refused")),
        9 => acts.push(Act::ImageVolumes("broken")),
        _ => {}
    }
    for _ in 0..random.random_range(5..LENGTH) {
        acts.push(match Theme::of(seed) {
            Theme::Harm if random.random_bool(0.2) => any_harm(random),
            Theme::Strangers if random.random_bool(0.2) => any_foreign_object(random),
            Theme::Anything | Theme::Harm | Theme::Strangers => any_act(random, version),
        });
    }
    if seed % EDITS == 4 {
        // With numbers of its own, so that the other acts stay what they were.
        let random = &mut StdRng::seed_from_u64(!seed);
        for _ in 0..random.random_range(1..5) {
            let edit = match random.random_range(0..4) {
                0 => Act::Memory(MEMORY.choose(random).unwrap()),
                _ => Act::Version(VERSIONS.choose(random).unwrap()),
            };
            acts.insert(random.random_range(1..=acts.len()), edit);
        }
    }
    if seed % GIVEN_UP == 6 {
        let random = &mut StdRng::seed_from_u64(!seed);
        let at = random.random_range(1..=acts.len());
        let mut given_up = vec![Act::Asleep(true), Act::Work(30), Act::BeginAgain];
        if random.random_bool(0.5) {
            // At any moment of the first start the backup may be lost, and taken back.
            let [soon, later] = [(); 2].map(|()| Act::Work(random.random_range(0..4)));
            given_up.extend([soon, Act::LoseBackup(true), later, Act::NoBackup]);
        }
        acts.splice(at..at, given_up);
    }
    if seed % LARGE == 3 && acts.get(1) == Some(&Act::Settle) {
        let random = &mut StdRng::seed_from_u64(!seed);
        for _ in 0..random.random_range(1..5) {
            let act = match random.random_range(0..4) {
                0 => Act::Occupy(format!("main-{}", random.random_range(0..3)), 90),
                1 => Act::Attaching(random.random_range(0..120)),
                _ => Act::Work(random.random_range(1..100)),
            };
            acts.insert(random.random_range(2..=acts.len()), act);
        }
        acts.splice(2..2, [Act::Data(*[20, 1400].choose(random).unwrap(), 500), Act::Hours(25)]);
    }
    if seed % ORPHANS == 7 {
        let random = &mut StdRng::seed_from_u64(!seed);
        let at = random.random_range(1..=acts.len());
        let orphans = if random.random_bool(0.5) {
            vec![Act::Settle, Act::Reapply]
        } else {
            vec![Act::Orphan, Act::Create(3, version, false)]
        };
        acts.splice(at..at, orphans);
    }
    add_full_nodes_or_crash(seed, &mut acts);
    if seed % CACHES == 1 {
        let random = &mut StdRng::seed_from_u64(!seed);
        let first = if acts.get(1) == Some(&Act::Settle) { 2 } else { 1 };
        for _ in 0..random.random_range(1..5) {
            let watches =
                Act::Watches(usize::from(random.random_bool(0.2)), BEHAVIOURS.choose(random).unwrap());
            acts.insert(random.random_range(first..=acts.len()), watches);
        }
        acts.splice(first..first, [Act::Watches(0, "work"), Act::Pass(0, None)]);
    }
    acts.push(Act::Settle);
    acts
}

fn add_full_nodes_or_crash(seed: u64, acts: &mut Vec<Act>) {
    let random = &mut StdRng::seed_from_u64(seed.rotate_left(32));
    let member = |random: &mut StdRng| format!("main-{}", random.random_range(0..4));
    let added = match seed % FULL_OR_CRASHING {
        3 => vec![
            Act::Capacity(random.random_range(1..3)),
            Act::Replicas(*[3, 5, 7].choose(random).unwrap()),
            Act::Work(random.random_range(1..20)),
            Act::DeletePod(member(random)),
        ],
        5 => vec![Act::Crash("garble".to_owned(), member(random)), Act::Work(random.random_range(1..20))],
        _ => Vec::new(),
    };
    let mut at = if acts.get(1) == Some(&Act::Settle) { 2 } else { 1 };
    for act in added {
        at = random.random_range(at..=acts.len());
        acts.insert(at, act);
        at += 1;
    }
}

fn any_act(random: &mut StdRng, version: &'static str) -> Act {
    let member = |random: &mut StdRng| format!("main-{}", random.random_range(0..7));
    let node = |random: &mut StdRng| format!("n{}", random.random_range(1..5));
    match random.random_range(0..110) {
        0..10 => Act::Replicas(*[1, 3, 3, 5, 5, 7].choose(random).unwrap()),
        10..42 => any_pass(random),
        42..48 => Act::GoOn(random.random_range(0..2)),
        48..50 => Act::KillOperator(random.random_range(0..2)),
        50..66 => Act::Wait(*[500, 500, 1000, 2000, 6000].choose(random).unwrap()),
        66..76 => Act::Put,
        76..79 => Act::Kill(member(random)),
        79 => Act::Stop(member(random)),
        80 => Act::Continue(member(random)),
        81..83 => Act::DeletePod(member(random)),
        83..85 => Act::Evict(member(random)),
        85 => Act::NodeDies(node(random)),
        86 => Act::NodeReturns(node(random)),
        87 => Act::Cut(member(random), member(random)),
        88 => Act::Heal(member(random), member(random)),
        89 => Act::Blind(member(random)),
        90 => Act::See(member(random)),
        91 => Act::Pool(if random.random_bool(0.5) { "none" } else { "any" }),
        92 => Act::NoImage(random.random_bool(0.5)),
        93 => Act::Size(["16Gi", "32Gi"].choose(random).unwrap()),
        94 => Act::Expandable(random.random_bool(0.5)),
        95 => Act::Delete,
        96..100 => any_harm(random),
        100..106 => any_foreign_object(random),
        106..109 => Act::LogLevel(LEVELS.choose(random).unwrap()),
        _ => Act::Create(*[1, 3, 5].choose(random).unwrap(), version, false),
    }
}

/// Something happens to a volume, a member or a node, or a replacement is requested.
fn any_harm(random: &mut StdRng) -> Act {
    let member = format!("main-{}", random.random_range(0..5));
    let node = format!("n{}", random.random_range(1..5));
    match random.random_range(0..33) {
        0 => Act::Wipe(member),
        1 => Act::LoseData(member),
        2 => Act::Damage(member),
        3..5 => Act::Copy(member),
        5..7 => Act::RollBack(member),
        7 => Act::DeleteVolume(member),
        8 => Act::TakeBack,
        9 => Act::Forge(member),
        10 => Act::Cordon(node, true),
        11 => Act::Cordon(node, random.random_bool(0.5)),
        13 => Act::Full(member, true),
        14 => Act::Full(member, random.random_bool(0.5)),
        15 => Act::Clock(random.random_range(0..2), random.random_range(-3_000_000..3_000_000)),
        12 => Act::Surge(random.random_bool(0.8)),
        16 => Act::BadFlag(random.random_bool(0.5)),
        17 => Act::Unanswered(*[0, 3000].choose(random).unwrap()),
        18 => Act::Starve(member, random.random_bool(0.7)),
        19 => Act::Mute(node),
        20 | 21 => Act::Sever(member),
        // The operator replaces a member only after a while.
        31 | 32 => Act::Work(*[5, 15, 30].choose(random).unwrap()),
        23 => Act::Asleep(random.random_bool(0.6)),
        22 => Act::Move(member, STRATEGIES.choose(random).unwrap(), node),
        _ => Act::Replace(member, STRATEGIES.choose(random).unwrap(), VOLUMES.choose(random).unwrap()),
    }
}

/// What others do in the same Kubernetes cluster: foreign objects, policies, drains and restored volumes.
fn any_foreign_object(random: &mut StdRng) -> Act {
    let member = format!("main-{}", random.random_range(0..6));
    let owned: [(&'static str, String); 10] = [
        ("Service", "main".to_owned()),
        ("Service", "main-peers".to_owned()),
        ("PodDisruptionBudget", "main".to_owned()),
        ("ConfigMap", "main-connection".to_owned()),
        ("Secret", "main-ca".to_owned()),
        ("Secret", "main-client".to_owned()),
        ("Secret", format!("{member}-tls")),
        ("Pod", member.clone()),
        ("Pod", member.clone()),
        ("PersistentVolumeClaim", member.clone()),
    ];
    let (kind, name) = owned.choose(random).unwrap().clone();
    let verb = *["create", "patch", "delete"].choose(random).unwrap();
    match random.random_range(0..14) {
        0..3 => Act::Stranger(kind, name),
        3 if kind != "PersistentVolumeClaim" => Act::Remove(kind, name),
        4 => Act::AddPort,
        5 => Act::Policy(Policy::Revoke(verb, kind)),
        6 => Act::Policy(Policy::Refuse(verb, kind)),
        7 => {
            Act::Policy(Policy::Quota(if random.random_bool(0.5) { "Pod" } else { "PersistentVolumeClaim" }))
        }
        8 => Act::Policy(Policy::Rewrite(kind)),
        9 => Act::Permit,
        10 => Act::Restored(member, OWNERS.choose(random).unwrap()),
        _ => Act::Drain(format!("n{}", random.random_range(1..5))),
    }
}

pub(crate) fn any_pass(random: &mut StdRng) -> Act {
    let at = random.random_range(1..14);
    let fault = match random.random_range(0..10) {
        0 | 1 => Some(Fault::Hold(Moment::Counted(random.random_range(1..40)))),
        2 | 3 => Some(Fault::Crash(Moment::Counted(at))),
        4 => Some(Fault::Lose(Moment::Counted(at))),
        5 => Some(Fault::Fail(random.random_range(1..30), *[404, 409, 429, 500].choose(random).unwrap())),
        _ => None,
    };
    Act::Pass(usize::from(random.random_bool(0.2)), fault)
}

/// Removes the acts that are not needed to break the same rule.
pub(crate) fn shortest(acts: &[Act], planner: Planner, rule: &str) -> Vec<Act> {
    let breaks =
        |acts: &[Act]| run_story(acts, planner).violation.is_some_and(|found| rule_of(&found) == rule);
    let mut short = acts.to_vec();
    let mut size = short.len() / 2;
    while size > 0 {
        let mut at = 0;
        while at < short.len() {
            let mut candidate = short.clone();
            candidate.drain(at..(at + size).min(short.len()));
            if breaks(&candidate) {
                short = candidate;
            } else {
                at += size;
            }
        }
        size /= 2;
    }
    short
}

/// "I-1 quorum" of "I-1 quorum: 2 of 3 …".
pub(crate) fn rule_of(violation: &str) -> &str {
    violation.split(':').next().unwrap_or_default()
}

/// A readable report of a violation.
fn failure(seed: u64, acts: &[Act], report: &Report, planner: Planner) -> String {
    let violation = report.violation.clone().unwrap_or_default();
    let short = shortest(acts, planner, rule_of(&violation));
    let lines: Vec<String> = short.iter().map(ToString::to_string).collect();
    let journal = run_story(&short, planner).journal;
    format!(
        "seed {seed}: {violation}\n\nthe shortest story:\n{}\n\nwhat happened in it:\n{}",
        lines.join("\n"),
        journal.join("\n")
    )
}

/// Returns the number of stories, or the report of the first violation.
pub(crate) fn search(
    seeds: std::ops::Range<u64>,
    story: fn(u64) -> Vec<Act>,
    planner: Planner,
    over: impl Fn() -> bool + Sync,
) -> Result<u64, String> {
    let found = Mutex::new(None::<String>);
    let excused = Mutex::new(Excused::new());
    let totals = seeds::each(seeds, |seed| {
        let acts = story(seed);
        let report = run_story(&acts, planner);
        for (excuse, count) in &report.excused {
            *lock(&excused).entry(*excuse).or_default() += count;
        }
        if report.violation.is_some() {
            lock(&found).get_or_insert_with(|| failure(seed, &acts, &report, planner));
        }
        report.violation.is_some() || over()
    });
    println!("excused in {totals} seeded runs: {:?}", lock(&excused));
    let found = lock(&found).take();
    found.map_or(Ok(totals), Err)
}

/// The first seed that is found whose story breaks this rule.
pub(crate) fn first(
    seeds: std::ops::Range<u64>,
    theme: Option<Theme>,
    planner: Planner,
    rule: &str,
) -> Option<u64> {
    let found = Mutex::new(None);
    seeds::each(seeds, |seed| {
        if theme.is_some_and(|theme| theme != Theme::of(seed)) {
            return false;
        }
        let report = run_story(&story(seed), planner);
        let breaks = report.violation.as_deref().is_some_and(|violation| rule_of(violation) == rule);
        if breaks {
            lock(&found).get_or_insert(seed);
        }
        breaks
    });
    found.into_inner().unwrap_or_default()
}

/// QUORATE_FIRST_SEED sets the first seed, to run some seeds again.
pub(crate) fn first_seed() -> u64 {
    std::env::var("QUORATE_FIRST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// With `QUORATE_EXPLORE_MINUTES` (`cargo explore --minutes N`) it runs new seeds for this long. With
/// `QUORATE_SCHEDULES` it runs this many, however long it takes.
pub(crate) fn run(what: &str, story: fn(u64) -> Vec<Act>, usual: u64) {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = first_seed();
    let (seeds, end, floor) = match (number("QUORATE_EXPLORE_MINUTES"), number("QUORATE_SCHEDULES")) {
        (Some(minutes), _) => (rand::random::<u32>().into()..u64::MAX, Duration::from_mins(minutes), 1),
        (None, schedules) => {
            let schedules = schedules.unwrap_or(usual);
            (first..first + schedules, Duration::MAX, schedules)
        }
    };
    let begun = std::time::Instant::now();
    let count = AtomicU64::new(0);
    let over = || count.fetch_add(1, Ordering::Relaxed) >= floor && begun.elapsed() > end;
    let totals = search(seeds, story, checked_plan, over).unwrap_or_else(|failure| panic!("{failure}"));
    println!("measured: {totals} {what}, 0 violations, {:.0} s", begun.elapsed().as_secs_f64());
    assert!(totals >= floor, "only {totals} schedules were told");
}

#[test]
fn no_schedule_breaks_an_invariant() {
    run("schedules", story, quick_or_thorough(120, 3_000));
}

#[test]
fn every_act_is_read_back_from_its_line() {
    for seed in 0..200 {
        for act in story(seed) {
            assert_eq!(Act::parse(&act.to_string()), Some(act));
        }
    }
}

pub(crate) fn scenario(path: &std::path::Path) -> Vec<Act> {
    let text = std::fs::read_to_string(path).unwrap();
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    lines
        .map(|line| Act::parse(line).unwrap_or_else(|| panic!("{}: {line:?} is no act", path.display())))
        .collect()
}

/// The hand-written stories.
#[test]
fn every_scenario_ends_as_it_says() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios");
    let (mut totals, mut failed) = (0, Vec::new());
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let acts = scenario(&path);
        let Report { violation, journal, .. } = run_story(&acts, checked_plan);
        if violation.is_some() {
            failed.push(format!("{}:\n{}", path.display(), journal.join("\n")));
        }
        totals += 1;
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
    assert!(totals >= 5, "only {totals} scenarios");
}
