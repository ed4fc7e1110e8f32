//! Which members have got the leader's database since their data were found equal (W-1). With a short log, a member needs a copy
//! after a lag too brief for any observation to show; and a leader that has just started has only a part of a long log. So etcd's
//! counter of copies is read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use quorate_etcd::MemberId;
use quorate_etcd::hash::Copies;
use quorate_etcd::membership::Members;
use quorate_plan::observed::Observed;

/// The counter of each voter that answers, if the members keep a log of another length than etcd's default.
#[derive(Clone, Debug, Default)]
pub(super) struct Counters(BTreeMap<MemberId, Option<Copies>>);

impl Counters {
    pub(super) fn read(etcd: &Arc<dyn Members>, observed: &Observed) -> impl Future<Output = Self> + use<> {
        let is_set = observed.pods.values().any(|pod| pod.catch_up_entries.is_some());
        let etcd = Arc::clone(etcd);
        let voters = observed.participants(|answer| is_set && !answer.learner);
        async move {
            let counters = join_all(voters.values().map(|voter| etcd.copies(voter.address.clone()))).await;
            Self(voters.into_keys().zip(counters).collect())
        }
    }

    /// The voters that may have copied since `earlier`. An operator that has just started has no earlier counters, and counts
    /// every copy.
    pub(super) fn copied_since(&self, earlier: &Self) -> BTreeSet<MemberId> {
        let has_copied = |(id, now): &(&MemberId, &Option<Copies>)| {
            now.is_none_or(|copies| copies.count > 0.0 && earlier.0.get(id) != Some(now))
        };
        self.0.iter().filter(has_copied).map(|(id, _)| *id).collect()
    }
}
