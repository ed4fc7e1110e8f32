//! Which members have received a raft snapshot, a copy of the leader's database, since their data were found equal (W-1).
//!
//! Watching the lag is not enough: with a short log, or a leader that has just started and has only a part of a long one, a lag too
//! brief for any observation already causes a snapshot. So etcd's counter of snapshots is read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use quorate_etcd::MemberId;
use quorate_etcd::hash::Copies;
use quorate_etcd::membership::Members;
use quorate_plan::observed::Observed;

/// The counter of each voter that answers; `None` if it could not be read. Empty unless some Pod has the flag for catch-up entries.
#[derive(Clone, Debug, Default)]
pub(super) struct SnapshotCounters(BTreeMap<MemberId, Option<Copies>>);

impl SnapshotCounters {
    pub(super) fn read(etcd: &Arc<dyn Members>, observed: &Observed) -> impl Future<Output = Self> + use<> {
        let has_catch_up_flag = observed.pods.values().any(|pod| pod.catch_up_entries.is_some());
        let etcd = Arc::clone(etcd);
        let voters = observed.participants(|answer| has_catch_up_flag && !answer.learner);
        async move {
            let counters = join_all(voters.values().map(|voter| etcd.copies(voter.address.clone()))).await;
            Self(voters.into_keys().zip(counters).collect())
        }
    }

    /// The voters that may have received a snapshot since `earlier`, including those whose counter could not be read. An operator that has
    /// just started has no earlier counters, and counts every snapshot.
    pub(super) fn copied_since(&self, earlier: &Self) -> BTreeSet<MemberId> {
        let may_have_copied = |(id, current): &(&MemberId, &Option<Copies>)| {
            current.is_none_or(|copies| copies.count > 0.0 && earlier.0.get(id) != Some(current))
        };
        self.0.iter().filter(may_have_copied).map(|(id, _)| *id).collect()
    }
}
