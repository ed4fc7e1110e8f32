//! Detects other clients' writes to the mirrored part of the target.
//!
//! Only the mirror may write there, but nothing in etcd prevents other clients from it. Every transaction of the mirror
//! is one revision of the target, so a revision made by another client leaves a gap. Without gaps nothing needs to be
//! read. A gap is checked by a watch from its first revision to its last. The watch also shows the mirror's own
//! transactions, which are the ones that write the checkpoint.
//!
//! State: all revisions up to `looked` are checked, and revisions up to `newest` exist. Writes that were found stay
//! recorded until a scan has ended that began after them.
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
pub(super) const CHECK_REVISIONS: i64 = 100_000;
/// Number of keys that are named.
pub const KEYS: usize = 3;

/// Result of checking a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GapCheck {
    /// Other clients' changes of mirrored keys.
    pub writes: u64,
    /// Revision of the first change.
    pub first: Option<i64>,
    /// Some of the changed keys, by their names in the target.
    pub keys: Vec<Vec<u8>>,
    /// Whether the target's history of the gap is gone, so that the result stays unknown.
    pub unknown: bool,
    /// The revision up to which it is gone, if etcd has named that. After a restore it is far beyond the gap.
    pub compacted: i64,
}

/// Other clients' writes that no scan has repaired yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Number of changes.
    pub writes: u64,
    /// Names of the first keys in the target. Later ones are not added, so that the message stays the same.
    pub keys: Vec<Vec<u8>>,
    /// Revision of the first change, or of the first one that could not be checked.
    pub(super) first: Option<i64>,
}

impl Standing {
    pub(super) fn add(&mut self, later: Self) {
        self.writes += later.writes;
        self.keys.extend(later.keys);
        self.keys.truncate(KEYS);
        self.first = self.first.into_iter().chain(later.first).min();
    }
}

/// Everything known about other clients' writes.
#[derive(Clone, Debug, Default)]
pub(super) struct Foreign {
    pub(super) looked: i64,
    pub(super) newest: i64,
    /// Number of the current check, and its last revision.
    pub(super) checking: Option<(u64, i64)>,
    pub(super) number: u64,
    /// The next check starts at this tick or later.
    pub(super) check_at: u32,
    pub(super) repair_at: u32,
    pub(super) standing: Standing,
    /// Found during a scan, which may have passed these keys already.
    pub(super) during: Standing,
}

impl Foreign {
    /// Starts after the revision in the checkpoint, or at the revision in which the mirror became the owner.
    pub(super) fn begin(&mut self, looked: i64, newest: i64) {
        *self = Self { looked, newest: newest.max(looked), number: self.number + 1, ..Self::default() };
    }

    /// The target has reached this revision.
    pub(super) fn saw(&mut self, revision: i64) {
        self.newest = self.newest.max(revision);
    }

    /// The mirror made this revision.
    pub(super) fn wrote(&mut self, revision: i64) {
        if revision == self.looked + 1 {
            self.looked = revision;
        }
        self.saw(revision);
    }

    /// The last revision before all recorded writes.
    pub(super) fn clean(&self) -> i64 {
        let first = self.standing.first.into_iter().chain(self.during.first).min();
        first.map_or(self.looked, |first| self.looked.min(first - 1))
    }

    pub(super) fn standing(&self) -> Standing {
        let mut all = self.standing.clone();
        all.add(self.during.clone());
        all
    }

    /// Everything found so far happened before the scan's reads, so the scan will repair it.
    pub(super) fn scan_begins(&mut self) {
        let during = std::mem::take(&mut self.during);
        self.standing.add(during);
    }

    pub(super) fn scan_ends(&mut self) {
        self.standing = std::mem::take(&mut self.during);
    }
}
