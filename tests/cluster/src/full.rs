//! `cargo verify --full`: the short form, then everything that takes hours.
//!
//! A part is one entry of [`PARTS`]. The long stories are the same functions as in the short form, but with
//! QUORATE_FULL=1 they use larger numbers. A part that has passed is recorded in the cache with a hash of the
//! checkout's content and does not run again for the same content, so an interrupted run continues where it stopped.
//! The result of each part is written to `docs/full.md` at once.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::kind;
use crate::process::{command, finish};
use crate::programs::{cache, checkout, hex, short};
use crate::tally::Tally;
use crate::verify::{Options, Setting, on_a_cluster, on_clusters, short_form, with_programs};

/// These stories have no short form.
pub(crate) const BUCKETS: &str = "buckets::";

/// The long parts, the shortest first.
const PARTS: &[Part] = &[
    Part {
        name: "kind",
        shows: "an image of kind's nodes is made without a registry; the demo and the main stories pass on kind",
        run: Run::Kind,
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "quiet clusters",
        shows: "10 clusters for 5 minutes: no write to the apiserver but the lease; the operator below 64 MiB",
        run: Run::Stories("quiet::"),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "many at once",
        shows: "20 clusters applied at once are Ready; one bad object never stops the others",
        run: Run::Stories("many::"),
        variables: &[],
        minutes: 45,
    },
    Part {
        name: "every revision",
        shows: "1,000 random revisions of each etcd come back from a backup and the changes, with etcd's own hash",
        run: Run::Cargo(&[
            "test",
            "--locked",
            "--test",
            "it",
            "--",
            "moments::every_revision",
            "--show-output",
        ]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "roll-outs",
        shows: "3.5→3.7→3.5 under load, with a drain and operators killed every 2 s; a full database under load",
        run: Run::Stories("rollout::"),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "lost quorum",
        shows: "3 of 5 members are lost for good under load, and the cluster goes on from the data of the others",
        run: Run::Stories("lost_quorum::"),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "buckets",
        shows: "backup, drill, new cluster, in place and one prefix, with the source's HashKV: s3:// on 3.5 and gs:// on 3.7 \
                against s3s-fs, az:// on 3.6 against Azurite",
        run: Run::Stories(BUCKETS),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "scaling",
        shows: "1→3→5→3→1 and 3→7→3 under a writer, operators killed after 1 to 5 s again and again: every acknowledged key is there",
        run: Run::Stories("scaling::"),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "certificates",
        shows: "certificates that live for minutes are renewed, and authorities replaced, under load",
        run: Run::Stories("certificates::"),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "schedules",
        shows: "200,000 seeded schedules of the simulated world break no invariant",
        run: Run::Cargo(&["test", "--locked", "--test", "it", "world::search"]),
        variables: &[("QUORATE_SCHEDULES", "200000")],
        minutes: 90,
    },
    Part {
        name: "arbitrary pictures",
        shows: "the planner breaks no invariant on any of them, and each planted bug is found",
        run: Run::Cargo(&["test", "--locked", "--test", "it", "plan::"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "mirror cases",
        shows: "a mirror between real etcds, killed 1,000 times, silent for an hour, behind a slow target for ten minutes, \
                with a million keys: nothing is lost, repeated or written without need",
        run: Run::Cargo(&[
            "test",
            "--locked",
            "--test",
            "it",
            "--",
            "mirror::kills::",
            "mirror::links::connections_on_which_nothing_is_said",
            "mirror::scans::",
            "--show-output",
        ]),
        variables: &[],
        minutes: 100,
    },
];

/// The name of the first part.
const SHORT_FORM: &str = "the short form";
const DOCUMENT: &str = "docs/full.md";
/// The page that `cargo faults` writes.
pub(crate) const MATRIX: &str = "docs/fault-matrix.md";

struct Part {
    name: &'static str,
    /// The text in the table.
    shows: &'static str,
    run: Run,
    /// Variables besides QUORATE_FULL=1.
    variables: &'static [(&'static str, &'static str)],
    /// The time limit.
    minutes: u64,
}

enum Run {
    /// Stories whose names contain this text, one at a time, on a separate cluster.
    Stories(&'static str),
    /// The same as `cargo cluster kind-image` and `kind-stories`.
    Kind,
    /// cargo with these arguments, without a cluster.
    Cargo(&'static [&'static str]),
}

#[derive(Serialize, Deserialize)]
struct Outcome {
    passed: u64,
    failed: u64,
    seconds: u64,
    numbers: Vec<String>,
    commit: String,
}

/// Runs all parts that have not passed yet.
pub(crate) fn run(options: &Options, setting: &Setting) -> Result<()> {
    let memory = cache()?.join("full").join(content()?);
    println!("what passes is remembered in {}", memory.display());
    let commit = commit(DOCUMENT)?;
    let mut whole = Tally::new();
    let begun = Instant::now();
    let mut ended = |name: &str, shows: &str, run: &mut dyn FnMut(&mut Tally) -> Result<()>| -> Result<u64> {
        let memory = memory.join(name.replace(' ', "-"));
        if let Some(outcome) = remembered(&memory).filter(|_| options.part.is_none()) {
            println!("== {name}: passed before, on the same content");
            whole.count(&format!("{name} (before)"), outcome.time(), outcome.counts());
            return Ok(0);
        }
        println!("== {name}");
        let mut tally = Tally::new();
        let begun = Instant::now();
        let result = run(&mut tally);
        if setting.stop.load(Ordering::Relaxed) {
            return result.and(Err(anyhow::anyhow!("{name} was stopped; what has passed is remembered")));
        }
        if let Err(error) = result {
            println!("{name}: {error:#}");
            tally.count("it could not be run", begun.elapsed(), (0, 1));
        }
        let (passed, failed) = tally.sums();
        let seconds = begun.elapsed().as_secs();
        let outcome = Outcome { passed, failed, seconds, numbers: tally.measured, commit: commit.clone() };
        whole.failures.extend(tally.failures);
        record(name, shows, &outcome)?;
        if failed == 0 {
            remember(&memory, &outcome)?;
        }
        whole.count(name, outcome.time(), outcome.counts());
        Ok(failed)
    };
    let shows = "everything that `cargo verify` runs";
    if let Some(name) = &options.part {
        let part = PARTS.iter().find(|part| part.name == *name);
        let names = || PARTS.iter().map(|part| part.name).collect::<Vec<_>>().join(", ");
        let part = part.with_context(|| format!("there is no part {name}; there are: {}", names()))?;
        let cluster = format!("full-{}", std::process::id());
        ended(part.name, part.shows, &mut |tally| part.run(&cluster, options, setting, tally))?;
    } else if ended(SHORT_FORM, shows, &mut |tally| short_form(options, setting, tally))? == 0 {
        for (number, part) in PARTS.iter().enumerate() {
            let name = format!("full-{}-{number}", std::process::id());
            ended(part.name, part.shows, &mut |tally| part.run(&name, options, setting, tally))?;
        }
    } else {
        println!("the long parts wait until the short form passes");
    }
    println!("\n{:.0} minutes; the results are in {DOCUMENT}", begun.elapsed().as_secs_f64() / 60.0);
    whole.report()
}

impl Outcome {
    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn counts(&self) -> (u64, u64) {
        (self.passed, self.failed)
    }
}

impl Part {
    fn run(&self, cluster: &str, options: &Options, setting: &Setting, tally: &mut Tally) -> Result<()> {
        match self.run {
            Run::Cargo(words) => self.step(setting, tally, &mut with_programs(words)?),
            Run::Kind => on_clusters(&[kind::NAME], options, tally, |tally| {
                self.step(setting, tally, setting.tool()?.arg("kind-image"))?;
                self.step(setting, tally, setting.tool()?.arg("kind-stories"))
            }),
            Run::Stories(filter) => on_a_cluster(cluster, options, tally, |cluster, tally| {
                self.step(setting, tally, setting.stories(cluster, 1).arg(filter))
            }),
        }
    }

    fn step(&self, setting: &Setting, tally: &mut Tally, command: &mut Command) -> Result<()> {
        command.env("QUORATE_FULL", "1").envs(self.variables.iter().copied());
        tally.step(self.name, Duration::from_mins(self.minutes), &setting.stop, command)
    }
}

/// A hash of the current content of all files that git does not ignore, except for the documents that long runs write.
fn content() -> Result<String> {
    let checkout = checkout()?;
    let mut list = command(&["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let list = finish(list.current_dir(&checkout)).context("the long form needs a git checkout")?;
    let mut files: Vec<&str> =
        list.split('\0').filter(|file| !["", DOCUMENT, MATRIX].contains(file)).collect();
    files.sort_unstable();
    files.dedup();
    let mut hash = Sha256::new();
    for file in files {
        // A deleted file counts as an empty one.
        let bytes = fs::read(checkout.join(file)).unwrap_or_default();
        hash.update(format!("{file}\0{}\n", hex(&Sha256::digest(bytes))));
    }
    Ok(short(hash))
}

/// The commit, with a `+` if the checkout differs from it in any file but this page.
pub(crate) fn commit(page: &str) -> Result<String> {
    let checkout = checkout()?;
    let git = |words: &[&str]| finish(command(&[&["git"], words].concat()).current_dir(&checkout));
    let commit = git(&["rev-parse", "--short=10", "HEAD"])?;
    let exception = format!(":(exclude){page}");
    let changes = git(&["status", "--porcelain", "--", ".", &exception])?;
    Ok(format!("{}{}", commit.trim(), if changes.trim().is_empty() { "" } else { "+" }))
}

fn remembered(memory: &Path) -> Option<Outcome> {
    serde_json::from_str(&fs::read_to_string(memory).ok()?).ok()
}

fn remember(memory: &Path, outcome: &Outcome) -> Result<()> {
    fs::create_dir_all(memory.parent().context("a memory has a folder")?)?;
    write(memory, &serde_json::to_string(outcome)?)
}

/// Writes a part's row into the document and keeps the other rows.
fn record(name: &str, shows: &str, outcome: &Outcome) -> Result<()> {
    let path = checkout()?.join(DOCUMENT);
    let before = fs::read_to_string(&path).unwrap_or_default();
    write(&path, &document(&before, name, &row(name, shows, outcome)))
}

fn document(before: &str, name: &str, row: &str) -> String {
    let mut text = HEAD.to_owned();
    for part in std::iter::once(SHORT_FORM).chain(PARTS.iter().map(|part| part.name)) {
        let old = before.lines().find(|line| line.starts_with(&format!("| {part} |")));
        let line = if part == name { Some(row) } else { old };
        if let Some(line) = line {
            text += line;
            text.push('\n');
        }
    }
    text
}

const HEAD: &str = "\
# The long form

Written by `cargo verify --full`, a row as soon as its part has ended; do not edit. A `+` behind a commit: the checkout differed
from it. All on 2 cores.

| part | what it showed | numbers | seconds | commit |
|---|---|---|---|---|
";

fn row(name: &str, shows: &str, outcome: &Outcome) -> String {
    let Outcome { passed, failed, seconds, numbers, commit } = outcome;
    let mut told = format!("{passed} passed, {failed} failed");
    for number in numbers {
        write!(told, "; {}", number.replace('|', "\\|")).unwrap_or_default();
    }
    let shows = if *failed == 0 { shows.to_owned() } else { format!("**failed**: {shows}") };
    format!("| {name} | {shows} | {told} | {seconds} | {commit} |")
}

fn write(path: &Path, text: &str) -> Result<()> {
    let draft: PathBuf = path.with_extension("draft");
    fs::write(&draft, text).with_context(|| format!("cannot write {}", draft.display()))?;
    fs::rename(&draft, path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_has_a_unique_name() {
        let names: std::collections::BTreeSet<_> =
            PARTS.iter().map(|part| part.name).chain([SHORT_FORM]).collect();
        assert_eq!(names.len(), PARTS.len() + 1);
    }

    #[test]
    fn a_new_row_replaces_the_old_one_and_keeps_the_others() {
        let outcome = |failed| Outcome {
            passed: 3,
            failed,
            seconds: 40,
            numbers: vec!["a | b".to_owned()],
            commit: "0123456789+".to_owned(),
        };
        let first = document("", "many at once", &row("many at once", "shown", &outcome(0)));
        assert!(
            first.ends_with("| many at once | shown | 3 passed, 0 failed; a \\| b | 40 | 0123456789+ |\n"),
            "{first}"
        );
        let second = document(&first, SHORT_FORM, &row(SHORT_FORM, "all", &outcome(1)));
        let rows: Vec<&str> = second.lines().skip_while(|line| !line.starts_with("|---")).skip(1).collect();
        assert_eq!(rows.len(), 2);
        assert!(rows[0].starts_with("| the short form | **failed**: all | 3 passed, 1 failed"), "{second}");
        assert!(rows[1].starts_with("| many at once | shown |"), "{second}");
        let third = document(&second, SHORT_FORM, &row(SHORT_FORM, "all", &outcome(0)));
        assert_eq!(third.lines().count(), second.lines().count());
    }
}
