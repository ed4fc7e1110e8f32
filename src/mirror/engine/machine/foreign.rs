//! Detects foreign writes: other clients' writes to the mirrored part of the target.
//!
//! Only the mirror may write there, but nothing in etcd prevents other clients from it. Every transaction of the mirror
//! is one revision of the target, so a revision made by another client leaves a gap. Without gaps nothing needs to be
//! read. A gap is checked by a watch from its first revision to its last. The watch also shows the mirror's own
//! transactions, which are the ones that write the checkpoint.
//!
//! State: all revisions up to `checked_through` are checked, and revisions up to `newest` exist. Writes that were found
//! stay recorded until a scan has ended that began after them.
//!
//! - **Invariant (O1), nothing is forgotten:** the revision in the checkpoint is before the first of the other clients'
//!   writes that are still recorded, so the next agent finds them again.
//! - **Invariant (O2), no false reports:** a revision that writes the checkpoint is the mirror's own, whichever agent
//!   wrote it.
//! - If the target's history of a gap is compacted, and repair is on, the mirror assumes that there were writes.

/// Ticks between two checks: one second.
pub(super) const CHECK_TICKS: u32 = 10;
/// Ticks between two repairs: one minute. A client that writes again and again must not keep the mirror scanning.
pub(super) const REPAIR_TICKS: u32 = 600;
/// Revisions of one check, which limits its memory to some megabytes.
pub(super) const MAX_CHECK_REVISIONS: i64 = 100_000;
/// Limit of the changed keys that are named in a message.
pub(crate) const MAX_NAMED_KEYS: usize = 3;

/// Result of checking a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GapCheck {
    /// Number of other clients' changes of mirrored keys.
    pub writes: u64,
    /// Revision of the first change.
    pub first: Option<i64>,
    /// Some of the changed keys, by their names in the target.
    pub keys: Vec<Vec<u8>>,
    /// Whether the gap cannot be checked: the target's history of it is gone, or its etcd's progress answers are
    /// unreliable.
    pub unknown: bool,
    /// The compact revision, up to which the history is gone; 0 unless etcd has reported it. After a restore it is far
    /// beyond the gap.
    pub compacted: i64,
}

/// Other clients' writes that no scan has repaired yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnrepairedWrites {
    /// Number of changes.
    pub writes: u64,
    /// Names of the first keys in the target. Later ones are not added, so that the message stays the same.
    pub keys: Vec<Vec<u8>>,
    /// Revision of the first change, or the first revision of a gap that could not be checked.
    pub(super) first: Option<i64>,
}

impl UnrepairedWrites {
    pub(super) fn add(&mut self, later: Self) {
        self.writes += later.writes;
        self.keys.extend(later.keys);
        self.keys.truncate(MAX_NAMED_KEYS);
        self.first = self.first.into_iter().chain(later.first).min();
    }
}

/// A check of a gap that has been requested.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunningCheck {
    pub(super) id: u64,
    /// Last revision of the gap.
    pub(super) through: i64,
}

/// Everything known about foreign writes.
#[derive(Clone, Debug, Default)]
pub(super) struct ForeignWrites {
    pub(super) checked_through: i64,
    pub(super) newest: i64,
    pub(super) running_check: Option<RunningCheck>,
    pub(super) last_check_id: u64,
    /// The next check starts at this tick or later.
    pub(super) check_at: u32,
    /// The next repair starts at this tick or later.
    pub(super) repair_at: u32,
    pub(super) unrepaired: UnrepairedWrites,
    /// Writes that were found during a scan, which may have passed their keys already.
    pub(super) during_scan: UnrepairedWrites,
}

impl ForeignWrites {
    /// Starts after the revision in the checkpoint, or at the revision in which the mirror became the owner.
    pub(super) fn begin(&mut self, checked_through: i64, newest: i64) {
        *self = Self {
            checked_through,
            newest: newest.max(checked_through),
            last_check_id: self.last_check_id + 1,
            ..Self::default()
        };
    }

    /// Records that the target has reached this revision.
    pub(super) fn saw(&mut self, revision: i64) {
        self.newest = self.newest.max(revision);
    }

    /// Records that the mirror has made this revision.
    pub(super) fn wrote(&mut self, revision: i64) {
        if revision == self.checked_through + 1 {
            self.checked_through = revision;
        }
        self.saw(revision);
    }

    /// The last revision before all recorded writes.
    pub(super) fn last_clean_revision(&self) -> i64 {
        let first = self.unrepaired.first.into_iter().chain(self.during_scan.first).min();
        first.map_or(self.checked_through, |first| self.checked_through.min(first - 1))
    }

    /// All recorded writes, including those found during a scan.
    pub(super) fn unrepaired(&self) -> UnrepairedWrites {
        let mut all = self.unrepaired.clone();
        all.add(self.during_scan.clone());
        all
    }

    /// Everything found so far happened before the scan's reads, so the scan will repair it.
    pub(super) fn scan_begins(&mut self) {
        let during_scan = std::mem::take(&mut self.during_scan);
        self.unrepaired.add(during_scan);
    }

    pub(super) fn scan_ends(&mut self) {
        self.unrepaired = std::mem::take(&mut self.during_scan);
    }
}
