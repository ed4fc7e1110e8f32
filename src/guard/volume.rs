//! Inspects the volume and the Pod's emptyDir without changing them.
//!
//! **Invariant:** data count as missing only if the kernel says that the file does not exist. A failing disk or an
//! unreadable directory is an error, never an empty volume.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::config::{Config, DATA};
use crate::durable::{self, Found};
use crate::mark::{MARK, Mark};
use crate::stamp::{STAMP, Stamp};
use crate::tail::{Tail, TailError};
use crate::wal::Summary;

/// The data of a wiped member are kept under this name with a number.
pub const SET_ASIDE_PREFIX: &str = "bak-";

/// Data to be deleted are moved to this name first, so that partly deleted data are never used.
pub(crate) const DISCARDED: &str = "discarded";

/// The note in the state directory that this Pod was told to wipe.
pub(crate) const NOTE: &str = "wipe.json";

/// Far above the few entries in a volume's root.
const MAX_ENTRIES: usize = 10_000;

/// Content of the note: this Pod has wiped the volume, or was about to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The incarnation that the Pod wiped the volume for.
    pub incarnation: u32,
}

/// State of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogFound {
    /// `member/wal` does not exist: there never was a log, or it was deleted.
    Absent,
    /// The directory exists without segments. etcd never leaves it like that.
    Empty,
    /// The log is damaged, with a message that says where.
    Damaged(String),
    /// The log is complete.
    Whole(Summary),
}

/// Everything that a decision depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    pub stamp: Found<Stamp>,
    /// The mark of this Pod.
    pub mark: Found<Mark>,
    /// The note of this Pod.
    pub note: Found<Note>,
    pub log: LogFound,
    /// Whether etcd's database exists.
    pub database: bool,
    /// Size of the database.
    pub database_bytes: u64,
    /// Whether `data/` has any content.
    pub data: bool,
    /// Whether a deletion was interrupted.
    pub discarded: bool,
    /// The highest number of a `bak-<n>/`.
    pub last_backup: u32,
    pub free_bytes: u64,
}

/// The volume could not be inspected.
#[derive(Debug, thiserror::Error)]
#[error("could not inspect {path}")]
pub struct VolumeError {
    path: PathBuf,
    #[source]
    source: io::Error,
}

/// Path of etcd's log.
pub fn log_directory(config: &Config) -> PathBuf {
    config.data().join("member/wal")
}

/// Path of etcd's database.
pub fn database(config: &Config) -> PathBuf {
    config.data().join("member/snap/db")
}

/// Inspects everything. The returned tail is at the end of the log, and can follow it from there.
pub fn inspect(config: &Config) -> Result<(Volume, Tail), VolumeError> {
    let volume = config.volume.as_path();
    let database_bytes = file_size(&database(config))?;
    let entries = list_entries(volume)?;
    let mut tail = Tail::new(log_directory(config));
    let found = Volume {
        stamp: read_file(volume, STAMP)?,
        mark: read_file(&config.state, MARK)?,
        note: read_file(&config.state, NOTE)?,
        log: check_log(&mut tail)?,
        database: database_bytes.is_some(),
        database_bytes: database_bytes.unwrap_or_default(),
        data: entries.iter().any(|name| name == DATA) && has_entries(&config.data())?,
        discarded: entries.iter().any(|name| name == DISCARDED),
        last_backup: entries.iter().filter_map(|name| set_aside_number(name)).max().unwrap_or_default(),
        free_bytes: free_bytes(volume)?,
    };
    Ok((found, tail))
}

fn check_log(tail: &mut Tail) -> Result<LogFound, VolumeError> {
    match tail.read_all() {
        Ok(()) => Ok(tail.log().summary().map_or(LogFound::Empty, LogFound::Whole)),
        Err(TailError::Absent(_)) => Ok(LogFound::Absent),
        Err(TailError::Empty(_)) => Ok(LogFound::Empty),
        Err(TailError::List { path, source }) => Err(VolumeError { path, source }),
        Err(damage @ TailError::Damaged { .. }) => Ok(LogFound::Damaged(crate::log::chain(&damage))),
    }
}

fn read_file<T: serde::de::DeserializeOwned>(directory: &Path, name: &str) -> Result<Found<T>, VolumeError> {
    let path = directory.join(name);
    durable::read(&path).map_err(error_at(&path))
}

fn file_size(path: &Path) -> Result<Option<u64>, VolumeError> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error_at(path)(error)),
    }
}

fn list_entries(directory: &Path) -> Result<Vec<String>, VolumeError> {
    let listing = fs::read_dir(directory).map_err(error_at(directory))?;
    let name = |entry: io::Result<fs::DirEntry>| {
        entry
            .map(|entry| OsStr::to_string_lossy(&entry.file_name()).into_owned())
            .map_err(error_at(directory))
    };
    listing.take(MAX_ENTRIES).map(name).collect()
}

/// Names of old data that were put aside longer ago than `kept_for`.
pub(crate) fn expired_set_aside_data(
    volume: &Path,
    kept_for: Duration,
    now: SystemTime,
) -> Result<Vec<String>, VolumeError> {
    let mut old = Vec::new();
    for name in list_entries(volume)?.into_iter().filter(|name| set_aside_number(name).is_some()) {
        let path = volume.join(&name);
        let aside = fs::metadata(&path).and_then(|metadata| metadata.modified()).map_err(error_at(&path))?;
        if now.duration_since(aside).is_ok_and(|age| age >= kept_for) {
            old.push(name);
        }
    }
    Ok(old)
}

/// Name of the old data that were put aside last.
pub(crate) fn newest_set_aside_data(volume: &Path) -> Result<Option<String>, VolumeError> {
    let numbered =
        list_entries(volume)?.into_iter().filter_map(|name| Some((set_aside_number(&name)?, name)));
    Ok(numbered.max().map(|(_, name)| name))
}

/// Whether a deletion was interrupted.
pub(crate) fn is_discarding(volume: &Path) -> Result<bool, VolumeError> {
    let path = volume.join(DISCARDED);
    fs::exists(&path).map_err(error_at(&path))
}

fn has_entries(directory: &Path) -> Result<bool, VolumeError> {
    fs::read_dir(directory).map(|mut listing| listing.next().is_some()).map_err(error_at(directory))
}

fn set_aside_number(name: &str) -> Option<u32> {
    name.strip_prefix(SET_ASIDE_PREFIX)?.parse().ok()
}

fn free_bytes(volume: &Path) -> Result<u64, VolumeError> {
    let numbers = rustix::fs::statvfs(volume).map_err(|error| error_at(volume)(error.into()))?;
    Ok(numbers.f_bavail.saturating_mul(numbers.f_frsize))
}

fn error_at(path: &Path) -> impl Fn(io::Error) -> VolumeError {
    move |source| VolumeError { path: path.to_owned(), source }
}
