//! Parts of the machine's state.

use std::collections::{BTreeMap, BTreeSet};

use super::pages::Bound;
use crate::engine::plan::Tally;
use crate::engine::transaction::TtlClass;
use crate::keyspace::Keyspace;
use crate::store::checkpoint::{LastChange, SourceIdentity};
use crate::store::ledger::{Approval, RevisionSet};

/// Ticks for which the class of a lease is remembered: a minute. A client may grant the same ID again with another TTL.
const REMEMBERED_TICKS: u64 = 600;

/// What was known about the source when a sample was requested. A lower sample means that the source was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Baseline {
    pub(super) head: i64,
    pub(super) identity: Option<SourceIdentity>,
}

/// A count that is running.
#[derive(Clone, Debug, Default)]
pub(super) struct Count {
    /// Whether only the keys count that do not belong to the mirror yet.
    pub(super) is_of_added_keys: bool,
    pub(super) tally: Tally,
    /// The newest change of the target's keys that count; 0 if there is none.
    pub(super) newest_change: i64,
    /// A revision of the target from before the first page.
    pub(super) target_revision: i64,
    /// The source before the first page.
    pub(super) source: Option<Baseline>,
    /// A key that shows that the source has lost history.
    pub(super) contradicting_key: Option<Vec<u8>>,
}

/// The result of a count after which a scan may begin.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clearance {
    /// Later changes of the target were not counted.
    pub(super) target_revision: i64,
    /// The source that was counted.
    pub(super) source: Option<Baseline>,
    /// The approval, if one was needed. It names no scan yet.
    pub(super) approval: Option<Approval>,
    /// Why the scan is made.
    pub(super) why: &'static str,
}

/// What a scan has found so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Review {
    /// A revision of the target from before the first page.
    pub(super) began_at: i64,
    /// Other clients' keys that stay.
    pub(super) disputed: Tally,
    pub(super) leftovers: Tally,
    /// Revisions of other clients' keys that stay.
    pub(super) foreign: RevisionSet,
    /// How far the tallies go. A page is read again if a condition fails.
    pub(super) tallied: Option<Bound>,
    /// The former configurations of the ledger, each with its last revision.
    pub(super) former: Vec<(Keyspace, i64)>,
    /// The newest put among the source's keys.
    pub(super) newest_put: LastChange,
}

impl Review {
    pub(super) fn has_tallied(&self, source_key: &[u8]) -> bool {
        match &self.tallied {
            None => false,
            Some(Bound::Key(bound)) => source_key < bound.as_slice(),
            Some(Bound::End) => true,
        }
    }
}

/// The check that a watch still has the history that was copied.
#[derive(Clone, Copy, Debug)]
pub(super) struct HistoryCheck {
    pub(super) last: LastChange,
    /// The first revision of the watch.
    pub(super) from: i64,
    /// The revision up to which the mirror knows all changes.
    pub(super) known: i64,
    /// Whether the watch includes the last change, and has not sent it yet.
    pub(super) awaits_last: bool,
}

/// A key that is written in a transaction of its own. They are written in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Record {
    Claims,
    Configs,
    Ledger,
}

/// The classes of the source's leases.
#[derive(Clone, Debug, Default)]
pub(super) struct Classes {
    /// By the ID of a source lease.
    pub(super) of_leases: BTreeMap<i64, TtlClass>,
    /// The tick at which `of_leases` was last cleared.
    cleared_at: u64,
    /// The classes whose holding leases this run has found or granted.
    pub(super) granted: BTreeSet<TtlClass>,
}

impl Classes {
    /// Takes the TTLs in seconds that source leases were granted with.
    pub(super) fn learn(&mut self, ttls: Vec<(i64, i64)>) {
        self.of_leases.extend(ttls.into_iter().map(|(id, seconds)| (id, TtlClass::of(seconds))));
    }

    pub(super) fn forget_if_old(&mut self, now: u64) {
        if now >= self.cleared_at + REMEMBERED_TICKS {
            self.of_leases.clear();
            self.cleared_at = now;
        }
    }
}
