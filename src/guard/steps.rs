//! Converts a decision to steps on the disk, and carries them out.
//!
//! The list is computed by a pure function, and each step is atomic or safe to repeat, so that tests can crash after
//! every step. **Invariant:** a stamp is published only after a sync of everything that was moved or deleted before.

use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use crate::config::{Config, DATA};
use crate::decide::Decision;
use crate::durable::{self, Found};
use crate::mark::MARK;
use crate::refusal::{Cause, Refusal};
use crate::stamp::{STAMP, Stamp};
use crate::volume::{DISCARDED, NOTE, Note, SET_ASIDE_PREFIX, Volume};

/// Old data are kept only if this many times the size of the leader's database stays free: the member will receive a
/// database as a snapshot beside its current one, and it grows.
const MIN_FREE_DATABASES: u64 = 3;

/// Additional free space for WAL segments (64 MB each, two of them preallocated).
const MIN_FREE_WAL_BYTES: u64 = 256 * 1024 * 1024;

/// One change on a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Record in the emptyDir that this Pod wipes.
    Note(Note),
    /// Remove the emptyDir's mark, which belongs to the wiped member.
    RemoveMark,
    /// Set the data directory's modification time, which records when the data were put aside.
    TouchData,
    /// Rename data.
    Move { from: String, to: String },
    /// Delete the data that were moved to `discarded/`.
    DeleteDiscarded,
    /// Make file names in the volume's root durable.
    SyncVolume,
    /// Write the stamp's temporary file.
    DraftStamp(Stamp),
    /// Rename the stamp's temporary file to its final name.
    PublishStamp,
}

/// All steps before etcd may start; none for a refusal.
pub fn steps(decision: &Decision, config: &Config, volume: &Volume) -> Vec<Step> {
    let mut steps = Vec::new();
    let stamp = match decision {
        Decision::Refuse(_) => return steps,
        Decision::Start(stamp) | Decision::StartAfterCleaning(stamp) | Decision::Wipe(stamp) => stamp,
    };
    if volume.discarded {
        steps.extend(finish_discarding());
    }
    match decision {
        Decision::StartAfterCleaning(_) if volume.data => steps.extend(steps_to_discard_data(DATA)),
        Decision::Wipe(stamp) => {
            steps.extend([Step::Note(Note { incarnation: stamp.incarnation }), Step::RemoveMark]);
            if volume.data && keeps_old_data(config, volume) {
                let to = format!("{SET_ASIDE_PREFIX}{}", volume.last_backup.saturating_add(1));
                steps.extend([Step::TouchData, Step::Move { from: DATA.to_owned(), to }, Step::SyncVolume]);
            } else if volume.data {
                steps.extend(steps_to_discard_data(DATA));
            }
        }
        Decision::Start(_) | Decision::StartAfterCleaning(_) | Decision::Refuse(_) => (),
    }
    if volume.stamp != Found::Value(stamp.clone()) {
        steps.extend(steps_to_write_stamp(stamp));
    }
    steps
}

/// The steps that write a stamp.
pub fn steps_to_write_stamp(stamp: &Stamp) -> [Step; 3] {
    [Step::DraftStamp(stamp.clone()), Step::PublishStamp, Step::SyncVolume]
}

/// The steps that delete data. The data are moved first, so that partly deleted data never have their old name.
pub(crate) fn steps_to_discard_data(name: &str) -> [Step; 4] {
    let moved = Step::Move { from: name.to_owned(), to: DISCARDED.to_owned() };
    let [delete, sync] = finish_discarding();
    [moved, Step::SyncVolume, delete, sync]
}

/// The second half of [`steps_to_discard_data`], which also completes an interrupted deletion.
pub(crate) fn finish_discarding() -> [Step; 2] {
    [Step::DeleteDiscarded, Step::SyncVolume]
}

/// Whether there is space to keep old data. If the size of the leader's database is unknown, the member's own is used.
fn keeps_old_data(config: &Config, volume: &Volume) -> bool {
    let database = config.leader_db_bytes.unwrap_or(volume.database_bytes);
    volume.free_bytes >= database.saturating_mul(MIN_FREE_DATABASES).saturating_add(MIN_FREE_WAL_BYTES)
}

pub fn perform_step(step: &Step, config: &Config) -> Result<(), Refusal> {
    let volume = config.volume.as_path();
    let state = config.state.as_path();
    let result = match step {
        Step::Note(note) => durable::replace_atomically(state, NOTE, note),
        Step::RemoveMark => remove_mark(state),
        Step::TouchData => fs::File::open(volume.join(DATA)).and_then(|data| {
            data.set_modified(SystemTime::now())?;
            data.sync_all()
        }),
        Step::Move { from, to } => fs::rename(volume.join(from), volume.join(to)),
        Step::DeleteDiscarded => fs::remove_dir_all(volume.join(DISCARDED)),
        Step::SyncVolume => durable::sync_directory(volume),
        Step::DraftStamp(stamp) => durable::write_temporary(&volume.join(STAMP), stamp),
        Step::PublishStamp => durable::rename_temporary(&volume.join(STAMP)),
    };
    result.map_err(|error| {
        Refusal::new(Cause::VolumeUnwritable, format!("{}: {error}", step.failure_message(config)))
    })
}

impl Step {
    fn failure_message(&self, config: &Config) -> String {
        let volume = config.volume.display();
        match self {
            Self::Note(_) | Self::RemoveMark => format!("could not write to {}", config.state.display()),
            Self::TouchData => format!("could not note the time on {volume}/{DATA}"),
            Self::Move { from, to } => format!("could not move {volume}/{from} to {to}"),
            Self::DeleteDiscarded => format!("could not delete {volume}/{DISCARDED}"),
            Self::SyncVolume => format!("could not sync {volume}"),
            Self::DraftStamp(_) | Self::PublishStamp => format!("could not write {volume}/{STAMP}"),
        }
    }
}

fn remove_mark(state: &Path) -> io::Result<()> {
    match fs::remove_file(state.join(MARK)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => durable::sync_directory(state),
    }
}
