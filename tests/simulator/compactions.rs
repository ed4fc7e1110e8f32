//! The hashes that members keep of their compactions, and the checks of what the operator makes of them.

use std::collections::BTreeMap;

use quorate_etcd::hash::{CompactionHashes, KeyHash, Participants};
use quorate_etcd::survey::NoAnswer;
use quorate_plan::invariants::checked_plan;

use super::World;
use super::contents::digest;
use super::guests::run;
use super::operator::process;
use super::story::{acts, run_story};

/// By revision and process. As in etcd, a hash outlives the copy of another member's database.
#[derive(Clone, Default)]
pub(crate) struct Compactions(BTreeMap<i64, BTreeMap<String, u32>>);

/// Compacts to the newest revision. Only the processes that have it store a hash.
pub(crate) fn compact(world: &mut World) {
    let running = || world.containers.keys().filter_map(|process| Some((process, world.etcd.data(process)?)));
    let Some(puts) = running().map(|(_, data)| data.store.puts).max() else { return };
    let current = running().filter(|(_, data)| data.store.puts == puts);
    let hashes = current.map(|(process, data)| (process.clone(), digest(&data.store.keys))).collect();
    world.contents.compactions.0.entry(i64::try_from(puts + 1).unwrap()).or_insert(hashes);
}

/// What `Members::compaction_hashes` returns.
pub(crate) fn hashes(
    world: &World,
    voters: &Participants,
    seen: Option<i64>,
) -> Result<Option<CompactionHashes>, NoAnswer> {
    let stored = &world.contents.compactions.0;
    let Some(last) = stored.keys().copied().max().filter(|last| Some(*last) > seen) else { return Ok(None) };
    let mut found = CompactionHashes { last, revision: seen.unwrap_or_default(), hashes: [].into() };
    for (id, voter) in voters {
        let process = process(world, &voter.address)?;
        let hash = stored.get(&found.revision).and_then(|hashes| hashes.get(&process));
        found.hashes.extend(hash.map(|hash| (*id, KeyHash { hash: *hash, compact_revision: 0 })));
    }
    Ok(Some(found))
}

const LARGE: &str = "create 3 3.6; settle; work 5; data 40 0";
/// Five minutes of a kube-apiserver.
const PERIOD: &str = "put; contents compact now; work 1; contents minutes 5; work 1";

fn periods(count: usize) -> String {
    vec![PERIOD; count].join("; ")
}

/// How often the keys were read in a story.
fn readings(lines: &str) -> usize {
    let report = run_story(&acts(lines), checked_plan);
    assert_eq!(report.violation, None, "{lines}\n{}", report.journal.join("\n"));
    report.journal.iter().filter(|line| line.contains("all keys are read")).count()
}

#[test]
fn equal_hashes_postpone_the_reading_only_while_they_are_recent() {
    let (at_start, hours) = (readings(LARGE), periods(30));
    assert_eq!(readings(&format!("{LARGE}; {hours}")), at_start);
    assert_eq!(readings(&format!("{LARGE}; {}", hours.replace("contents compact now; ", ""))), at_start + 2);
    // The hash that is asked for after the damage was computed before it.
    run(&format!(
        "{LARGE}; {hours}; contents change follower; contents minutes 45; {PERIOD}; contents minutes 10; work 10; expect events RepairStarted"
    ));
}

#[test]
fn a_changed_value_is_found_after_two_compactions() {
    for size in [0, 40] {
        run(&format!(
            "create 3 3.6; settle; work 5; data {size} 0; contents change follower; {}; work 10; expect events RepairStarted",
            periods(2)
        ));
    }
}

#[test]
fn a_copy_ends_the_postponement() {
    let short = r#"create 3 3.6; settle; set resources {"limits": {"memory": "512Mi"}}; log-level Debug; settle; work 20; data 40 0"#;
    assert_eq!(readings(&format!("{short}; contents copy follower; {}", periods(30))), readings(short) + 1);
}

#[test]
fn one_different_hash_wipes_no_member() {
    let repairs = |samples: u32| {
        let lines = format!(
            "create 3 3.6; settle; work 20; contents misreport {samples}; hours 2; work 20; expect events RepairStarted"
        );
        run_story(&acts(&lines), checked_plan).violation.is_none()
    };
    assert_eq!([1, 2].map(repairs), [false, true]);
}
