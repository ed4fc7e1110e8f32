//! Finds voters whose revisions have diverged. That takes a few requests at any size, so it is done between the full comparisons.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_etcd::hash::{Compared, Depth};
use quorate_etcd::membership::Members;
use quorate_etcd::progress::Progress;
use quorate_etcd::survey::NoAnswer;
use quorate_plan::observed::Observed;
use tokio::task::JoinSet;

/// Minimum time between two checks. While clients write, the revisions in a survey nearly always differ.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Revisions {
    request: JoinSet<Result<Compared, NoAnswer>>,
    begun: Option<Timestamp>,
}

impl Revisions {
    /// Starts a comparison in the background if the survey has different revisions. Returns a difference once one is verified.
    pub(super) async fn check_for_divergence(
        &mut self,
        etcd: &Arc<dyn Members>,
        observed: &Observed,
    ) -> Option<Compared> {
        let revisions: BTreeSet<i64> = observed.serving().map(|answer| answer.revision).collect();
        let indexes: BTreeSet<u64> = observed.serving().map(|answer| answer.applied_index).collect();
        let is_due =
            self.begun.is_none_or(|begun| observed.now.duration_since(begun).abs() >= CHECK_INTERVAL);
        let mut wait = Duration::from_millis(1);
        if revisions.len() > 1 && is_due && self.request.is_empty() && observed.record.dispute.is_none() {
            let etcd = Arc::clone(etcd);
            let identity = observed.credentials.operator.clone();
            let members = observed.participants(|answer| answer.quorum.is_some());
            self.request.spawn(async move {
                etcd.compare(members, identity, Depth::Revisions, Progress::default()).await
            });
            self.begun = Some(observed.now);
            // Different revisions at the same raft index are nearly a proof already, and the next observation may be minutes later.
            if indexes.len() == 1 {
                wait = Duration::from_secs(1);
            }
        }
        let answer = tokio::time::timeout(wait, self.request.join_next()).await.ok()??.ok()?;
        answer
            .inspect_err(|why| tracing::debug!("the members' revisions were not compared: {why}"))
            .ok()
            .filter(Compared::differs)
    }
}
