//! Ignore patterns get the same warnings and counts by every way in, and the status counts only mirrored keys.

use std::fs;

use quorate_mirror::agent::status::{AgentPhase, ProblemReason};
use quorate_real_etcd::Pair;
use serde_json::json;

use super::agent::{problem, until_it_says};
use super::{Mirror, ended, held, level};
use crate::fenced_pair::File;

const PATTERNS: [&str; 3] = ["/secrets/.*,/tmp/.*", "/locks/.*", r"/names/\w+"];
const MESSAGES: [&str; 5] = [
    "'/secrets/.*,/tmp/.*' looks like a list",
    "'/secrets/.*,/tmp/.*' matches no key",
    "'/locks/.*' matches 2 keys",
    "leaves out letters such as ü",
    "+' matches 1 key",
];

async fn pair() -> Pair {
    let pair = Pair::of("3.6").await;
    for key in ["/secrets/db", "/locks/1", "/locks/2", "/names/Miller", "/names/Müller"] {
        pair.source.etcd.put(key, "1").await;
    }
    pair
}

fn assert_messages(output: &str) {
    for message in MESSAGES {
        assert!(output.contains(message), "{message}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flags_and_a_file_give_the_same_warnings_and_counts() {
    let pair = pair().await;
    let flags: Vec<&str> = PATTERNS.iter().flat_map(|pattern| ["--ignore", *pattern]).collect();
    for (mode, code) in [("--dry-run", 1), ("--once", 0)] {
        let run = ended(&pair.source, &pair.target, &[flags.as_slice(), &[mode]].concat()).await;
        assert_eq!(run.code, Some(code), "{}", run.said);
        assert_messages(&run.said);
    }
    let mut file = File::of(&pair);
    file.change(|config| config.ignore = PATTERNS.map(str::to_owned).to_vec());
    for by_file in [false, true] {
        let mut mirror = if by_file {
            Mirror::by_file(&file.path())
        } else {
            Mirror::start(&pair.source, &pair.target, &flags)
        };
        for message in MESSAGES {
            mirror.says(message).await;
        }
    }
    let refused = ended(&pair.source, &pair.target, &["--ignore", "*.lock"]).await;
    assert!(refused.code == Some(3) && refused.said.contains(r"write .*\.lock"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_glob_is_refused_before_the_first_write() {
    let pair = pair().await;
    let heads = async || (pair.source.etcd.head().await, pair.target.etcd.head().await);
    let before = heads().await;
    for flags in [
        &["--ignore=/secrets/*"][..],
        &["--ignore=/secrets/", "--once"],
        &["--ignore=/secrets/*", "--dry-run"],
    ] {
        let refused = ended(&pair.source, &pair.target, flags).await;
        assert!(
            refused.code == Some(3) && refused.said.contains("PatternInvalid: "),
            "{flags:?}: {refused:?}"
        );
    }
    let mut file = File::of(&pair);
    file.change(|config| config.ignore = vec!["/secrets/*".to_owned()]);
    assert_eq!(Mirror::by_file_with(&file.path(), &["--dry-run"]).ended().await.code, Some(3));
    let agent = Mirror::by_file(&file.path());
    until_it_says(&agent, "that it refuses", |status| problem(status) == Some(ProblemReason::PatternInvalid))
        .await;
    assert_eq!(heads().await, before);

    file.change(|config| config.ignore = vec!["/secrets/.*".to_owned()]);
    level(&pair.source, &pair.target).await;
    assert!(held(&pair.target, "/secrets/").await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_glob_keeps_running_and_a_refused_edit_loses_nothing() {
    let pair = pair().await;
    let mut file = File::of(&pair);
    // The agent of an EtcdMirror accepts what the apiserver has stored.
    file.change(|config| {
        config.name = "dc".to_owned();
        config.ignore = vec!["/secrets/*".to_owned()];
    });
    let of_operator = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    of_operator.terminate().await;

    file.change(|config| {
        config.name.clear();
        config.ignore.push("/cache/.*".to_owned());
    });
    let agent = Mirror::by_file(&file.path());
    pair.source.etcd.put("/on-a-host", "1").await;
    level(&pair.source, &pair.target).await;
    let copied = held(&pair.target, "").await.len();

    file.change(|config| config.ignore.push("/locks/".to_owned()));
    until_it_says(&agent, "that it refuses", |status| problem(status) == Some(ProblemReason::PatternInvalid))
        .await;
    pair.source.etcd.put("/meanwhile", "1").await;
    file.change(|config| config.ignore.retain(|pattern| pattern != "/locks/"));
    level(&pair.source, &pair.target).await;
    assert_eq!(held(&pair.target, "").await.len(), copied + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pattern_that_matches_only_parts_of_keys_is_named_before_the_first_write() {
    let pair = pair().await;
    let flags = ["--ignore=/locks", "--ignore=secrets/.*", "--ignore=/names/Miller", "--ignore=/unused/.*"];
    for mode in ["--dry-run", "--once"] {
        let said = ended(&pair.source, &pair.target, &[flags.as_slice(), &[mode]].concat()).await.said;
        let before_sync = said.split("the initial sync begins").next().unwrap();
        for (pattern, keys) in [("/locks", 2), ("secrets/.*", 1)] {
            let warning = format!("'{pattern}' matches no whole key, but a part of {keys},");
            assert!(before_sync.contains(&warning), "{warning}: {said}");
        }
        assert_eq!(said.matches("no whole key").count(), 2, "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_checks_a_file_and_writes_to_neither_site() {
    let pair = pair().await;
    let file = File::of(&pair);
    let write = |active: &str, more: &str| {
        let (a, b, ignore) = (pair.source.endpoints(), pair.target.endpoints(), json!(PATTERNS));
        let text = format!(
            "sites: [{{name: a, external: {{endpoints: ['{a}']}}}}, {{name: b, endpoints: ['{b}']}}]\nactive: {active}\n\
             ignore: {ignore}\ninitialSync: Overwrite\nverify: {{interval: 1h}}\n{more}\n"
        );
        fs::write(file.path(), text).unwrap();
    };
    let dry_run = async |active: &str, more: &str| {
        write(active, more);
        let before = (pair.source.etcd.head().await, pair.target.etcd.head().await);
        let run = Mirror::by_file_with(&file.path(), &["--dry-run"]).ended().await;
        assert_eq!((pair.source.etcd.head().await, pair.target.etcd.head().await), before, "{}", run.said);
        run
    };
    let first = dry_run("a", "fence: {mode: Manual}").await;
    assert!(first.code == Some(1) && first.said.contains("put 2 keys"), "{first:?}");
    assert_messages(&first.said);
    for (more, named) in [
        ("prun: true", "line 6"),
        ("agent: {site: c}", "names no site"),
        ("mappings: [{prefixes: {a: /x/}}]", "lacks a prefix"),
        ("fence: {root: [{site: a, credentials: {userFile: u}}]}", "without a passwordFile"),
    ] {
        let refused = dry_run("a", more).await;
        assert!(refused.code == Some(3) && refused.said.contains(named), "{more}: {refused:?}");
    }

    write("a", "");
    let agent = Mirror::by_file(&file.path());
    until_it_says(&agent, "that it streams", |status| status.phase == AgentPhase::Streaming).await;
    agent.terminate().await;
    assert_eq!(held(&pair.target, "").await.len(), 2);
    assert_eq!(dry_run("a", "").await.code, Some(0));
    let other = dry_run("b", "").await;
    assert!(
        other.code == Some(0) && other.said.contains("a is active, although the file says b"),
        "{other:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_counts_the_keys_that_are_mirrored_now() {
    let pair = Pair::of("3.6").await;
    for key in ["/app/first", "/locks/1", "/locks/2"] {
        pair.source.etcd.put(key, "1").await;
    }
    pair.target.etcd.put("/locks/local", "1").await;
    let mut file = File::of(&pair);
    file.change(|config| {
        config.ignore = vec!["/locks/.*".to_owned()];
        config.requests.verify = Some("now".to_owned());
    });
    let agent = Mirror::by_file(&file.path());
    let first = until_it_says(&agent, "a count", |status| status.keys.is_some()).await;
    assert_eq!(first.keys, Some(1));
    until_it_says(&agent, "that it has compared", |status| status.verification.is_some()).await;
    pair.source.etcd.fill("/app/more", 10, 1).await;
    until_it_says(&agent, "11 keys", |status| status.keys == Some(11)).await;
    pair.source.etcd.delete("/app/first").await;
    pair.target.etcd.delete("/locks/local").await;
    until_it_says(&agent, "10 keys", |status| status.keys == Some(10)).await;
}

/// The bytes that 300 puts, each copied alone, add to the target's history.
async fn growth(patterns: &[String]) -> usize {
    let pair = Pair::of("3.6").await;
    let flags: Vec<&str> = patterns.iter().flat_map(|pattern| ["--ignore", pattern]).collect();
    let _mirror = Mirror::start(&pair.source, &pair.target, &flags);
    pair.source.etcd.put("/first", "1").await;
    level(&pair.source, &pair.target).await;
    let begun = pair.target.etcd.head().await;
    let recorder = pair.target.etcd.record().await;
    for number in 0..300 {
        pair.source.etcd.put(format!("/k/{number}"), vec![b'x'; 100]).await;
        level(&pair.source, &pair.target).await;
    }
    let changes = recorder.all(&pair.target.etcd).await.into_iter().filter(|change| change.revision > begun);
    changes.map(|change| change.key.len() + change.value.map_or(0, |value| value.len())).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_target_does_not_grow_faster_with_many_patterns() {
    let patterns: Vec<String> =
        (0..64).map(|number| format!("/{number:02}/{}/.*", "x".repeat(1017))).collect();
    let (with, without) = tokio::join!(growth(&patterns), growth(&[]));
    println!(
        "measured: the target grows by {with} bytes with 64 patterns of 1,024 characters, and by {without} with none"
    );
    assert!(with * 10 <= without * 12);
}
