//! How far a comparison of keys has come, so that it can be resumed after a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::MemberId;

/// How long a position can be resumed. After a longer interruption the keys that were read may have been damaged since.
const VALID_FOR: Duration = Duration::from_mins(15);

/// Members that have been equal so far have the same number.
pub type GroupNumbers = BTreeMap<MemberId, u32>;

/// The position of a comparison, which clones share. The owner takes a new `Progress` when a member's database may have been replaced.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Option<Position>>>);

#[derive(Clone, Debug)]
struct Position {
    next_key: Vec<u8>,
    groups: GroupNumbers,
    reached: Instant,
}

impl Progress {
    /// The next key and the groups of an unfinished comparison of exactly these members.
    pub fn position(
        &self,
        members: impl Iterator<Item = MemberId>,
        now: Instant,
    ) -> Option<(Vec<u8>, GroupNumbers)> {
        let Position { next_key, groups, reached } = self.lock().clone()?;
        let is_valid =
            groups.keys().eq(&members.collect::<BTreeSet<_>>()) && now.duration_since(reached) < VALID_FOR;
        is_valid.then_some((next_key, groups))
    }

    /// Stores the position. Without a next key the comparison is complete.
    pub fn note(&self, next_key: Option<&[u8]>, groups: &GroupNumbers, now: Instant) {
        *self.lock() =
            next_key.map(|key| Position { next_key: key.to_vec(), groups: groups.clone(), reached: now });
    }

    /// Makes the next attempt begin at the first key.
    pub fn forget(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Position>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
