//! Counts the keys of a comparison.

use quorate_backup::restore::KeyState;

/// Numbers of keys by their state.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) same: usize,
    pub(crate) deleted: usize,
    pub(crate) changed: usize,
    pub(crate) new: usize,
    pub(crate) expired: usize,
}

impl Counts {
    pub(super) fn is_empty(&self) -> bool {
        self.same + self.deleted + self.changed + self.new + self.expired == 0
    }

    pub(super) fn add(&mut self, states: &[KeyState]) {
        for state in states {
            *match state {
                KeyState::Same => &mut self.same,
                KeyState::Deleted(_) => &mut self.deleted,
                KeyState::Changed(_) => &mut self.changed,
                KeyState::New(_) => &mut self.new,
                KeyState::Expired => &mut self.expired,
            } += 1;
        }
    }
}
