//! The key `ledger`: what a mirror must remember beside its position, so that no restart lets it destroy a value.
//!
//! etcd does not record who wrote a key, but it records the revision. So the ledger lists the target's revisions that other clients
//! have made, or may have made, and a key belongs to whoever made its last change. The ledger changes rarely, and is written
//! before the first checkpoint that relies on it.

use quorate_report::mirror::status::WaitingPlan;
use serde::{Deserialize, Serialize};

use super::configs::StoredConfig;

/// Limit of the ranges of revisions. Above it neighbours are joined, so that more keys need an approval, never fewer.
const MAX_RANGES: usize = 64;
/// Limit of the foreign writes whose keys are remembered.
const MAX_NAMED_WRITES: usize = 6;

/// Value of the key `ledger`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Ledger {
    /// Revisions of the target whose changes are not known to be the mirror's.
    pub foreign: RevisionSet,
    /// The revision up to which `foreign` is complete. The checkpoint may have a later one.
    pub checked_through: i64,
    /// The target's revision at the beginning of the last completed scan, which has dealt with all writes up to there.
    pub scanned_through: i64,
    /// Number of other clients' changes since then.
    pub write_count: u64,
    /// The first of those changes, and the last one.
    pub writes: Vec<ForeignWrite>,
    /// Other clients' keys that the last scan has left as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disputed: Option<PinnedPlan>,
    /// Earlier configurations, whose copies an `ignore` pattern may have left behind.
    pub former: Vec<FormerConfig>,
    /// The plan that deletes those copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leftovers: Option<PinnedPlan>,
    /// A stop that only an approval ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub halt: Option<Halt>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
}

/// A change of a mirrored key by another client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignWrite {
    pub revision: i64,
    /// Name of the key, as text.
    pub key: String,
}

/// A plan for keys that were last changed at or before the revision `through` of the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedPlan {
    pub plan: WaitingPlan,
    pub through: i64,
}

/// A configuration under which the mirror wrote up to the revision `through` of the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerConfig {
    pub config: StoredConfig,
    pub through: i64,
}

/// Why the mirror waits for a decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Halt {
    /// The source has lost history. The text says how that was found.
    SourceRewound(String),
    /// A scan would delete too many keys.
    TooManyDeletes,
}

/// What a user has allowed one scan to discard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The scan, by its field `began`.
    pub scan: u64,
    /// Keys that were changed after this revision of the target are not covered.
    pub through: i64,
    pub covers: Covers,
    /// Whether the covered values are saved before they are discarded.
    pub saves: bool,
}

/// The keys that an approval is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Covers {
    /// All mirrored keys. This also ends a [`Halt`].
    All,
    /// The mirrored keys that an edit has added.
    Added,
    /// The mirrored keys that other clients have written.
    Foreign,
    /// Copies that an `ignore` pattern has left behind.
    Leftovers,
}

/// Revisions, as sorted and disjoint ranges with their first and last one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionSet(Vec<(i64, i64)>);

impl RevisionSet {
    pub fn contains(&self, revision: i64) -> bool {
        self.0.iter().any(|(first, last)| (*first..=*last).contains(&revision))
    }

    /// The highest revision; 0 if there is none.
    pub fn last(&self) -> i64 {
        self.0.last().map_or(0, |(_, last)| *last)
    }

    /// Adds ranges. A range whose last revision is before its first is empty.
    pub fn add(&mut self, ranges: impl IntoIterator<Item = (i64, i64)>) {
        self.0.extend(ranges.into_iter().filter(|(first, last)| first <= last));
        self.0.sort_unstable();
        self.0.dedup_by(|later, earlier| {
            let touches = later.0 <= earlier.1.saturating_add(1);
            if touches {
                earlier.1 = earlier.1.max(later.1);
            }
            touches
        });
        while self.0.len() > MAX_RANGES {
            let joined = self.0.chunks(2).filter_map(|pair| Some((pair.first()?.0, pair.last()?.1)));
            self.0 = joined.collect();
        }
    }

    /// Adds the revisions of `other` that are above `revision`.
    pub(crate) fn add_above(&mut self, other: &Self, revision: i64) {
        self.add(other.0.iter().map(|(first, last)| ((*first).max(revision + 1), *last)));
    }
}

impl Ledger {
    /// The ledger of a site that begins to follow, to be written with its checkpoint.
    ///
    /// The other site has this one's keys as of the revision `copied_through`. `listed_through` is the revision at which this site
    /// was compared or listed; the engine checks later ones itself. Keys that were changed in between are not the mirror's.
    /// Where a user has approved the list, `approval` names the checkpoint's scan, and has `listed_through`.
    pub fn for_reversal(copied_through: i64, listed_through: i64, approval: Option<Approval>) -> Self {
        let mut ledger = Self { checked_through: listed_through, approval, ..Self::default() };
        ledger.foreign.add([(copied_through + 1, listed_through)]);
        ledger
    }

    /// Whether other clients have, or may have, changed mirrored keys since the last scan began.
    pub(crate) fn has_unscanned_writes(&self) -> bool {
        self.foreign.last() > self.scanned_through
    }

    /// Remembers a change. Once the list is full only its last entry changes, so that messages stay the same.
    pub(crate) fn name_write(&mut self, write: ForeignWrite) {
        self.writes.truncate(MAX_NAMED_WRITES - 1);
        self.writes.push(write);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_set_of_revisions_loses_none() {
        let mut set = RevisionSet::default();
        set.add([(5, 6), (9, 8), (7, 7), (20, 20)]);
        assert_eq!(set.0, [(5, 7), (20, 20)]);
        set.add((100..1000).step_by(3).map(|revision| (revision, revision)));
        assert!(set.0.len() <= MAX_RANGES);
        assert!((100..1000).step_by(3).chain([5, 7, 20]).all(|revision| set.contains(revision)));
        assert!(!set.contains(4) && !set.contains(1000));
    }
}
