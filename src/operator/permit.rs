//! The permission to write, which the holder of the lease has.

use std::sync::Mutex;
use std::time::Instant;

use crate::lock::lock;

/// The permit to write. It expires some time after the last renewal of the lease.
#[derive(Debug, Default)]
pub struct WritePermit {
    until: Mutex<Option<Instant>>,
}

/// This replica does not hold the lease, or no longer.
#[derive(Debug, thiserror::Error)]
#[error("this replica does not hold the lease: nothing is written")]
pub struct NotLeader;

impl WritePermit {
    /// Extends the permit until `until`.
    pub fn extend(&self, until: Instant) {
        *lock(&self.until) = Some(until);
    }

    /// Ends the permit at once.
    pub fn revoke(&self) {
        *lock(&self.until) = None;
    }

    /// Checks the permit. Every write does so first.
    pub fn check(&self) -> Result<(), NotLeader> {
        let until = *lock(&self.until);
        if until.is_some_and(|until| Instant::now() < until) { Ok(()) } else { Err(NotLeader) }
    }
}
