//! `cargo verify --full`: runs the [`PARTS`], which take hours.
//!
//! A part that has passed is recorded in the cache with a hash of the checkout's content and does not run again for the
//! same content, so an interrupted run continues where it stopped. The result of each part is appended to [`RESULTS`] at once.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::checkpoint::Checkpoint;
use crate::parts::{self, PARTS, Part};
use crate::process::{self, command, finish, stop_flag};
use crate::programs::{cache, checkout, hex, short};
use crate::tally::Tally;
use crate::{preflight, setup};

/// The file in the cache that has a line for each run of a part.
const RESULTS: &str = "long-tests.txt";

#[derive(Serialize, Deserialize)]
struct Outcome {
    passed: u64,
    failed: u64,
    seconds: u64,
    /// The failures of earlier runs on the same content.
    failed_before: Vec<String>,
}

/// Runs all parts that have not passed yet, or those of one name.
pub(crate) fn run(name: Option<&str>, keep: bool) -> Result<()> {
    let parts = name.map_or_else(|| Ok(PARTS.iter().collect()), parts::named)?;
    let tested_content = content()?;
    let memory = cache()?.join("full").join(&tested_content);
    fs::create_dir_all(&memory)?;
    println!("what passes is remembered in {}", memory.display());
    // A single part runs again, since the user has asked for just that.
    let before = |part: &Part| remembered(&memory.join(part.name)).filter(|_| parts.len() > 1);
    // A password is asked for now, and not hours later when the user has gone.
    if parts.iter().any(|part| part.needs_a_cluster() && before(part).is_none()) {
        preflight::check_resources(&preflight::VERIFY)?;
        setup::for_a_cluster()?;
    } else {
        setup::for_building()?;
    }
    let (stop, begun) = (stop_flag()?, Instant::now());
    let (mut whole, mut has_release_check_failed) = (Tally::new(), false);
    for part in &parts {
        let name = part.name;
        if let Some(outcome) = before(part) {
            println!("== {name}: passed before, on the same content");
            outcome.add_to(&mut whole, &format!("{name} (before)"));
            continue;
        }
        if has_release_check_failed && !part.is_thorough() {
            println!("the long parts wait until the release check passes");
            break;
        }
        println!("== {name}: {}", part.shows);
        let (mut tally, begun) = (Tally::new(), Instant::now());
        let file = memory.join(format!("{name}.checkpoint"));
        if parts.len() == 1 || !file.exists() {
            Checkpoint::default().save(&file)?;
        }
        let result = part.run(keep, &file, &stop, &mut tally);
        if content()? != tested_content {
            fs::remove_file(&file)?;
            bail!(
                "the checkout was edited during {name}, so its result does not count: run the command again"
            );
        }
        let mut checkpoint = Checkpoint::load(&file);
        let failed_before = checkpoint.failures.clone();
        checkpoint.failures.extend(tally.failures.iter().cloned());
        checkpoint.time += begun.elapsed();
        checkpoint.save(&file)?;
        if stop.load(Ordering::Relaxed) {
            bail!("{name} was stopped; what has passed is remembered");
        }
        tally.ended(result);
        let (passed, failed) = tally.sums();
        let outcome = Outcome { passed, failed, seconds: checkpoint.time.as_secs(), failed_before };
        whole.measured.extend(tally.measured);
        whole.failures.extend(tally.failures);
        record(name, &outcome)?;
        outcome.add_to(&mut whole, name);
        has_release_check_failed |= failed > 0 && part.is_thorough();
        if failed == 0 {
            write(&memory.join(name), &serde_json::to_string(&outcome)?)?;
        } else if memory.join(name).exists() {
            fs::remove_file(memory.join(name))?;
        }
    }
    let minutes = begun.elapsed().as_secs_f64() / 60.0;
    println!("\n{minutes:.0} minutes; the results are in {}", cache()?.join(RESULTS).display());
    whole.report()
}

impl Outcome {
    fn add_to(&self, tally: &mut Tally, name: &str) {
        tally.count(name, Duration::from_secs(self.seconds), (self.passed, self.failed));
        tally.measured.extend(
            self.failed_before.iter().map(|failure| format!("failed in an earlier attempt: {failure}")),
        );
    }
}

/// A hash of the current content of all files that git does not ignore.
pub(crate) fn content() -> Result<String> {
    let checkout = checkout()?;
    let mut list = command(&["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let list = finish(list.current_dir(&checkout)).context("the long form needs a git checkout")?;
    let mut files: Vec<&str> = list.split('\0').filter(|file| !file.is_empty()).collect();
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

fn remembered(memory: &Path) -> Option<Outcome> {
    serde_json::from_str(&fs::read_to_string(memory).ok()?).ok()
}

/// Appends a part's result to [`RESULTS`].
fn record(name: &str, Outcome { passed, failed, seconds, failed_before }: &Outcome) -> Result<()> {
    let (date, minutes) = (process::run(&["date", "--utc", "+%F"])?, seconds.div_ceil(60));
    let mut line = format!("{} {name}: {passed} passed, {failed} failed, {minutes} min", date.trim());
    if !failed_before.is_empty() {
        line += &format!(", after {} failed in earlier attempts", failed_before.len());
    }
    let path = cache()?.join(RESULTS);
    let file = File::options().create(true).append(true).open(&path);
    file.and_then(|mut file| writeln!(file, "{line}"))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn write(path: &Path, text: &str) -> Result<()> {
    let draft: PathBuf = path.with_extension("draft");
    fs::write(&draft, text).with_context(|| format!("cannot write {}", draft.display()))?;
    fs::rename(&draft, path)?;
    Ok(())
}
