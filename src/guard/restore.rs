//! Fills an empty volume from a backup, before etcd runs on it for the first time.
//!
//! `QUORATE_RESTORE` names a snapshot on the volume. etcd's own program `etcdutl` turns it into the data of a new cluster with one
//! member, which has the IDs that a bootstrap with the same flags would give it. With `QUORATE_SURVIVOR` the snapshot is first
//! made from the volume of a former member ([`salvage`]).
//!
//! **Invariants:**
//! - Only a volume whose member has never had a log is filled ([`decide`]). The data get their place by one rename, after the stamp
//!   says `starting`. So a crash leaves either nothing, and the next start repeats the restore, or all.
//! - Without the snapshot such a member does not start, because it would be empty, unless its [`Instructions`] say so.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use serde::Deserialize;

use crate::config::{Config, DATA, Source};
use crate::decide::{Decision, decide};
use crate::log;
use crate::refusal::{Cause, Refusal};
use crate::salvage::salvage_database;
use crate::stamp::{Phase, Stamp};
use crate::steps::{Step, perform_step, steps, steps_to_discard_data, steps_to_write_stamp};
use crate::volume::Volume;

/// Directory on the volume in which etcdutl builds the data.
const DRAFT: &str = "restoring";
/// Directory on the volume for the copy of a survivor's data.
const SCRATCH: &str = "salvaging";
/// etcd's flags that name the new member and cluster. `etcdutl` has the same ones.
const IDENTITY_FLAGS: [&str; 4] =
    ["name", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls"];
/// Without instructions the revision is raised by this number, so that clients discard their caches. It equals a week of 1,500
/// writes a second. All earlier revisions count as compacted, so that every watch begins anew.
const DEFAULT_REVISION_BUMP: u64 = 1_000_000_000;

/// What `quorate backup fetch` has written beside the snapshot.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Instructions {
    /// The increase that takes the revision above all that the cluster is known to have had.
    bump: Option<NonZeroU64>,
    /// The store has no backup, and the user wants an empty cluster then.
    empty: bool,
}

impl Instructions {
    fn path(snapshot: &Path) -> PathBuf {
        snapshot.with_added_extension("json")
    }

    fn of(source: &Source) -> Result<Self, Refusal> {
        let Source::Snapshot(snapshot) = source else { return Ok(Self::default()) };
        let path = Self::path(snapshot);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            bytes => bytes
                .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?))
                .map_err(|error| unusable_path(&path, &error)),
        }
    }
}

/// Restores `source` if the volume has never had a log. Returns whether it did.
pub fn restore(config: &Config, volume: &Volume, source: &Source) -> Result<bool, Refusal> {
    let decision = decide(config, volume);
    let stamp = match &decision {
        Decision::Start(stamp) | Decision::StartAfterCleaning(stamp) if stamp.phase != Phase::Started => {
            stamp
        }
        Decision::Start(_) => {
            remove_source_files(config, source)?;
            return Ok(false);
        }
        Decision::StartAfterCleaning(_) | Decision::Wipe(_) | Decision::Refuse(_) => return Ok(false),
    };
    let Instructions { bump, empty } = Instructions::of(source)?;
    if empty {
        return Ok(false);
    }
    let bump = format!("--bump-revision={}", bump.map_or(DEFAULT_REVISION_BUMP, NonZeroU64::get));
    for step in steps(&decision, config, volume) {
        perform_step(&step, config)?;
    }
    let draft = config.volume.join(DRAFT);
    if fs::exists(&draft).map_err(|error| unusable_path(&draft, &error))? {
        for step in steps_to_discard_data(DRAFT) {
            perform_step(&step, config)?;
        }
    }
    match source {
        Source::Snapshot(snapshot) => {
            if !fs::exists(snapshot).map_err(|error| unusable_path(snapshot, &error))? {
                return Err(restore_failure("the member starts from a backup, which is not on its volume"));
            }
            log::info("the volume is filled from a backup");
            run_etcdutl(config, snapshot, &draft, &[&bump])?;
        }
        Source::Survivor(survivor) => {
            remove_source_files(config, source)?;
            log::info("the volume is filled from that of a survivor");
            let database = salvage_database(config, survivor, &config.volume.join(SCRATCH))
                .map_err(|why| restore_failure(&why))?;
            // Only a snapshot that etcd has sent ends with a checksum.
            run_etcdutl(config, &database, &draft, &[&bump, "--skip-hash-check"])?;
        }
    }
    let starting = Stamp { phase: Phase::Starting, ..stamp.clone() };
    let moved = Step::Move { from: DRAFT.to_owned(), to: DATA.to_owned() };
    for step in steps_to_write_stamp(&starting).into_iter().chain([moved, Step::SyncVolume]) {
        perform_step(&step, config)?;
    }
    remove_source_files(config, source)?;
    Ok(true)
}

fn run_etcdutl(config: &Config, snapshot: &Path, into: &Path, flags: &[&str]) -> Result<(), Refusal> {
    let program = config.programs.path("etcdutl");
    let output = Command::new(&program)
        .args(["snapshot", "restore"])
        .arg(snapshot)
        .arg(format!("--data-dir={}", into.display()))
        .args(config.flags(&IDENTITY_FLAGS))
        .args(flags)
        .arg("--mark-compacted")
        .output()
        .map_err(|error| restore_failure(&format!("could not start {}: {error}", program.display())))?;
    if output.status.success() {
        // etcdutl syncs files, but not all of their names.
        let volume = fs::File::open(&config.volume).map_err(|error| unusable_path(&config.volume, &error))?;
        return sync_file_system(&volume).map_err(|error| unusable_path(&config.volume, &error));
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let last = stderr.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it does not say why");
    Err(restore_failure(&format!("the backup could not be restored: {last}")))
}

/// Deletes the snapshot and its instructions, or the copy of the survivor's data, from the member's own volume.
fn remove_source_files(config: &Config, source: &Source) -> Result<(), Refusal> {
    let scratch = config.volume.join(SCRATCH);
    let removed = |path: &Path, result: io::Result<()>| match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unusable_path(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    };
    match source {
        Source::Snapshot(snapshot) => [snapshot, &Instructions::path(snapshot)]
            .into_iter()
            .try_for_each(|file| removed(file, fs::remove_file(file))),
        Source::Survivor(_) => removed(&scratch, fs::remove_dir_all(&scratch)),
    }
}

fn restore_failure(sentence: &str) -> Refusal {
    Refusal::new(Cause::RestoreFailed, sentence)
}

fn unusable_path(path: &Path, error: &io::Error) -> Refusal {
    Refusal::new(Cause::VolumeUnwritable, format!("could not use {}: {error}", path.display()))
}

#[cfg(target_os = "linux")]
fn sync_file_system(volume: &fs::File) -> std::io::Result<()> {
    Ok(rustix::fs::syncfs(volume)?)
}

/// Members run on Linux only; elsewhere the guard is built for its tests.
#[cfg(not(target_os = "linux"))]
fn sync_file_system(volume: &fs::File) -> std::io::Result<()> {
    rustix::fs::sync();
    volume.sync_all()
}
