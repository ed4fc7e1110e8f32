//! Measures in the background how much the users of one cluster store, so that no revocation waits for it.

use std::time::Duration;

use quorate_api::EtcdUser;
use quorate_etcd::survey::NoAnswer;
use quorate_plan::users::status::UserChecks;
use quorate_plan::users::usage::{Meter, Ranges, Usage};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::etcd::Members;

/// Interval at which a running measurement is polled for its result.
const RESULT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the size of a database with budgets is read.
const BUDGET_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A failed measurement lengthens the next pause by this time.
const FAILURE_BACKOFF: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct Sizes {
    /// What the last sync wants to have measured.
    pub(super) wanted: Ranges,
    /// Whether a user deletes keys to get below its budget.
    pub(super) cleans_up: bool,
    /// The figures for statuses and permissions.
    pub(super) usage: Usage,
    /// Why the last measurement has failed.
    failure: Option<String>,
    last: Option<Measured>,
    /// When the last measurement ended, plus [`FAILURE_BACKOFF`] if it failed.
    ended: Option<Instant>,
    /// The running measurement, if any. Dropping the set cancels it.
    running: JoinSet<Result<Measured, NoAnswer>>,
}

struct Measured {
    usage: Usage,
    /// The revision, and the bytes in use in the database.
    position: (i64, u64),
}

impl Sizes {
    /// Takes the result of a measurement, or starts one that is due. Returns whether a sync should act on new figures.
    pub(super) async fn advance(&mut self, members: Option<&Members>) -> bool {
        match self.running.try_join_next() {
            Some(Ok(Ok(measured))) => {
                let is_news = measured.usage.is_news(&self.usage);
                // Other ranges have no figures yet, and a user that is reported over its budget waits for them.
                let has_new_ranges = measured.usage.ranges != self.usage.ranges;
                let has_recovered = self.failure.take().is_some();
                let must_sync = is_news || (has_new_ranges || has_recovered) && self.wanted.has_budget();
                if is_news || has_new_ranges {
                    self.usage = measured.usage.clone();
                }
                self.last = Some(measured);
                self.ended = Some(Instant::now());
                return must_sync;
            }
            Some(failed) => {
                let error =
                    failed.map_or_else(|error| error.to_string(), |failed| failed.err().unwrap_or_default());
                tracing::warn!(error, "the keys of EtcdUsers were not measured; that is retried");
                self.ended = Some(Instant::now() + FAILURE_BACKOFF);
                return self.failure.replace(error).is_none() && self.wanted.has_budget();
            }
            None if self.running.is_empty() => {
                if let Some(members) = members
                    && !self.wanted.prefixes().is_empty()
                {
                    self.start(members).await;
                }
            }
            None => {}
        }
        false
    }

    async fn start(&mut self, members: &Members) {
        let has_pause_passed = |pause| self.ended.is_none_or(|ended| ended.elapsed() >= pause);
        let usage = self.last.as_ref().map_or(&self.usage, |last| &last.usage);
        let is_outdated = usage.ranges != self.wanted;
        let is_urgent = self.wanted.has_other_budgets(&usage.ranges) || self.cleans_up;
        // etcd is not asked while even the largest growth of its database would not make a measurement due.
        if !has_pause_passed(usage.measurement_interval(u64::MAX, is_urgent)) {
            return;
        }
        let Ok((admin, _)) = members.connect().await else { return };
        let Ok(position) = admin.position().await else { return };
        let before = self.last.as_ref().map_or_default(|last| last.position);
        if (is_outdated || self.failure.is_some() || position.0 != before.0)
            && has_pause_passed(usage.measurement_interval(position.1.saturating_sub(before.1), is_urgent))
        {
            let prefixes = self.wanted.prefixes();
            let mut meter = Meter::new(self.wanted.clone());
            let limits = members.read_limits;
            self.running.spawn(async move {
                admin.scan(&prefixes, limits, &mut |key, bytes, lease| meter.add(key, bytes, lease)).await?;
                Ok(Measured { usage: meter.finish(), position })
            });
        }
    }

    pub(super) fn circumstances<'a>(&'a self, user: &EtcdUser, of_cluster: UserChecks<'a>) -> UserChecks<'a> {
        let unmeasured = if let Some(why) = self.failure.as_deref()
            && self.wanted.has_budget_for(user)
        {
            Some(why)
        } else {
            None
        };
        UserChecks { size: self.usage.of_user(&user.user_name()), unmeasured, ..of_cluster }
    }

    /// The time until [`Self::advance`] should be called again, at most `longest`.
    pub(super) fn time_until_advance(&self, longest: Duration) -> Duration {
        if !self.running.is_empty() {
            RESULT_POLL_INTERVAL
        } else if self.wanted.has_budget() {
            BUDGET_POLL_INTERVAL.min(longest)
        } else {
            longest
        }
    }
}
