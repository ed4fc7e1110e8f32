//! The lock on the volume's root directory.
//!
//! The lock is on the directory itself, because deleting its content cannot remove it. The descriptor has no
//! close-on-exec flag, so etcd inherits it, and the lock lasts as long as the guard *or* etcd runs.

use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use rustix::io::Errno;

use crate::refusal::{Cause, Refusal};

/// Holds the volume for as long as this value, or a child process that inherited the descriptor, exists.
#[derive(Debug)]
pub struct Lock(#[expect(dead_code, reason = "held, never used")] OwnedFd);

/// Takes the lock, or refuses at once, because the other process may hold the lock for ever.
pub fn take_lock(volume: &Path) -> Result<Lock, Refusal> {
    let directory = open(volume, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())
        .map_err(|error| unusable_volume(volume, error))?;
    match flock(&directory, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Lock(directory)),
        Err(Errno::WOULDBLOCK) => Err(Refusal::new(
            Cause::VolumeInUse,
            format!(
                "another process has the volume at {} locked; two etcds on one volume would destroy it",
                volume.display()
            ),
        )),
        Err(error) => Err(unusable_volume(volume, error)),
    }
}

fn unusable_volume(volume: &Path, error: Errno) -> Refusal {
    Refusal::new(
        Cause::VolumeUnwritable,
        format!("could not lock the volume at {}: {error}", volume.display()),
    )
}
