//! The table of invariants against planted bugs in docs/contributing/simulator.md. Neither an invariant nor a check may lack its row.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::bugs::BUGS;
use super::scripted_bugs::SCRIPTED;
use super::users::bugs::USER_BUGS;

/// Invariants that the simulator does not check, and where they are tested.
const ELSEWHERE: [(&[&str], &str); 5] = [
    (&["A-2"], "tests/plan/handover.rs"),
    (&["G-1", "G-2", "G-3", "G-4", "G-5", "G-6", "G-7"], "src/guard/tests"),
    (&["H-5"], "tests/plan/plan.rs"),
    (&["H-7", "H-8"], "tests/plan/handover.rs"),
    (&["I-18"], "tests/simulator/next_pod.rs"),
];
/// The files that define invariants, as in `I-1: …`.
const DEFINED_IN: [&str; 6] = [
    "docs/contributing/architecture.md",
    "src/plan/rules/objects/aliases.rs",
    "src/plan/rules/lifecycle/handover/mod.rs",
    "src/plan/users/mod.rs",
    "src/plan/tls/revocation.rs",
    "src/plan/facts/witnesses/mod.rs",
];
const HEAD: &str = "| check | finds an operator that |\n|---|---|\n";

fn path(from_root: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(from_root)
}

/// The rule that each bug breaks, and what it does.
fn planted() -> impl Iterator<Item = (&'static str, &'static str)> {
    let of_clusters =
        BUGS.iter().map(|bug| (bug.rule, bug.what)).chain(SCRIPTED.iter().map(|bug| (bug.rule, bug.what)));
    of_clusters.chain(USER_BUGS.iter().map(|bug| (bug.rule, bug.what)))
}

/// `('I', 12)` of "I-12" or "I-12 truth".
fn number(rule: &str) -> Option<(char, u8)> {
    let (letter, number) = rule.split(' ').next()?.split_once('-')?;
    Some((letter.parse().ok().filter(char::is_ascii_uppercase)?, number.parse().ok()?))
}

#[test]
fn every_invariant_has_a_planted_bug_or_is_tested_elsewhere() {
    let text = DEFINED_IN.map(|file| fs::read_to_string(path(file)).unwrap()).concat();
    let defined: BTreeSet<_> =
        text.split([' ', '*', '\n']).filter_map(|word| number(word.strip_suffix(':')?)).collect();
    let elsewhere = ELSEWHERE.iter().flat_map(|(numbers, _)| numbers.iter().copied());
    let covered: BTreeSet<_> = planted().map(|(rule, _)| rule).chain(elsewhere).filter_map(number).collect();
    assert_eq!(defined, covered, "left: defined, right: in the table");
}

#[test]
fn every_numbered_check_has_a_planted_bug() {
    let files = fs::read_dir(path("tests/simulator")).unwrap().map(|entry| entry.unwrap().path());
    let files =
        files.filter(|file| file.is_file() && !file.file_name().unwrap().to_string_lossy().contains("bug"));
    let files = files.chain([path("tests/simulator/users/checks.rs")]);
    let code: String = files.map(|file| fs::read_to_string(file).unwrap()).collect();
    let is_rule = |text: &&str| number(text).is_some() && !text.contains(':');
    let checked: BTreeSet<&str> = code.split('"').filter(is_rule).collect();
    let found: BTreeSet<&str> = planted().map(|(rule, _)| rule).filter(is_rule).collect();
    assert_eq!(checked, found, "left: checked, right: with a planted bug");
}

#[test]
fn the_manual_has_the_table() {
    let file = path("docs/contributing/simulator.md");
    let mut page = fs::read_to_string(&file).unwrap().split_inclusive(HEAD).next().unwrap().to_owned();
    let mut rows: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (rule, what) in planted() {
        rows.entry((!rule.starts_with("I-"), number(rule).is_none(), number(rule), rule))
            .or_default()
            .push(what);
    }
    for ((.., rule), bugs) in rows {
        for (index, what) in bugs.into_iter().enumerate() {
            page += &format!("| {} | {what} |\n", if index == 0 { rule } else { "" });
        }
    }
    page += "\n| not checked by the simulator | tested in |\n|---|---|\n";
    for (numbers, place) in ELSEWHERE {
        page += &format!("| {} | [{place}](../../{place}) |\n", numbers.join(", "));
    }
    expect_test::expect_file![file].assert_eq(&page);
}
