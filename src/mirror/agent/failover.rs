//! Carries out the [duties](super::duty) that concern one site: a failover, and what the agent beside the active site must do
//! when the other agent cannot.

use std::time::Duration;

use tokio::time::Instant;

use super::abort::try_to_cancel;
use super::config::AgentConfig;
use super::duty::Records;
use super::engine_settings::writers;
use super::next_action::kept_out;
use super::opening::{admit_writers, complete_promotion, let_expire};
use super::progress::Step;
use super::run::{Agent, RECORDS_RECHECK_PAUSE, RunOutcome};
use super::sites::{LOST_AFTER_SILENCE, read_records, read_site};
use super::status::Problem;
use crate::config::{LeasePolicy, MirrorId};
use crate::store::checkpoint::Opening;
use crate::switchover::loss::{self, Unsent};
use crate::switchover::revisions::MARGIN;
use crate::switchover::steps::{Cancellation, KEPT_OUT};

/// Pause between the attempts to read the lost site before a failover.
const LOST_SITE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long an observer leaves a fence to the agent that closed it, which gives up after [`KEPT_OUT`].
const FENCE_OVERDUE_AFTER: Duration = KEPT_OUT.saturating_add(Duration::from_secs(5));

impl Agent {
    /// Ends a step. If it has failed, reports the problem and waits before the step is tried again.
    pub(super) async fn pause_if_failed(&self, result: Result<(), Problem>) -> RunOutcome {
        if let Err(problem) = result {
            tracing::error!(reason = %problem.reason, "{}", problem.message);
            self.state().known.problem = Some(problem);
            tokio::time::sleep(RECORDS_RECHECK_PAUSE).await;
        }
        self.state().known.switching = false;
        RunOutcome::Again
    }

    /// Makes `site` active without the other site, which has been silent since `silent_since`.
    pub(super) async fn take_over(
        &self,
        config: &AgentConfig,
        site: &str,
        term: u64,
        silent_since: Instant,
    ) -> Result<(), Problem> {
        let lost = config.other(site);
        let pair = self.both_sites(&config.with_active(lost))?;
        let own = self.reading(site);
        let other = self.reading(lost);
        let Some(own_records) = own.sight.records() else { return Ok(()) };
        while other.sight.is_lost() && silent_since.elapsed() < LOST_AFTER_SILENCE {
            tokio::time::sleep(LOST_SITE_POLL_INTERVAL).await;
            let read =
                tokio::time::timeout_at(silent_since + LOST_AFTER_SILENCE, read_site(pair.old.own(), None))
                    .await;
            if read.is_ok_and(|reading| !reading.sight.is_lost()) {
                return Ok(());
            }
        }
        let copied_revision = own.checkpoint.map_or(0, |stored| stored.position.revision());
        let last_served_revision = match (own_records.is_active(), own_records.unsent) {
            (false, _) => Some(copied_revision.max(own_records.keys.site.peer_revision.unwrap_or(0))),
            // No client has seen a revision of a follower that was never promoted.
            (true, Some(_)) if term == own_records.term() + 2 && other.sight.records().is_none() => None,
            (true, _) => Some(own.revision.saturating_add(MARGIN)),
        };
        let above = if config.raises_revisions() {
            last_served_revision.map(|last| last.max(other.revision).saturating_add(MARGIN))
        } else {
            None
        };
        // The lock queues must be put in order before the site is published. No agent publishes it while `above` is set,
        // even to 0.
        let may_have_queues = config.leases == LeasePolicy::Recreate && !own_records.is_active();
        let above = above.or(may_have_queues.then_some(0));
        self.begin_anew(lost, site);
        self.step(Step::Promote);
        loss::take_over(pair.new.own(), &own_records.keys.site, Opening { term, above }).await?;
        let opened = self.open(config, site).await;
        let records = read_records(pair.new.own()).await;
        let follower_records = if own_records.is_active() { None } else { records };
        let missing = match follower_records {
            Some(Records { is_exact: true, .. }) => {
                format!("its writes after revision {copied_revision} are missing at {site}")
            }
            Some(_) => format!("a scan had not ended, so {site} has a mix of its old and new keys"),
            None => format!("writes that it took while it was active are missing at {site}"),
        };
        let missing = format!("{lost} was given up: {missing}. They are listed if it returns.");
        tracing::warn!("{site} is active in term {term}. {missing}");
        self.finish(Some(missing));
        opened
    }

    /// Completes the promotion of a site: raises its revision, lets its writers in, and starts the expiry of copied
    /// leased keys.
    pub(super) async fn open(&self, config: &AgentConfig, site: &str) -> Result<(), Problem> {
        let old = config.with_active(config.other(site));
        let pair = self.both_sites(&old)?;
        complete_promotion(&old, &pair).await?;
        // The other site may be back by now, and its agent may fence this one for a switch.
        let skips_admission =
            matches!(writers(config, site), Ok(Some(_))) && !loss::begin_opening(pair.new.own()).await?;
        let admitted = if skips_admission { Ok(()) } else { admit_writers(&old, &pair).await };
        let_expire(&old, &pair).await;
        self.state().known.problem = None;
        admitted
    }

    /// Records the refusal of `givesUp` at each site that answers: the agent there must not withdraw its site in a later outage.
    pub(super) async fn refuse(&self, config: &AgentConfig, id: &MirrorId) -> Result<(), Problem> {
        let Some(gives_up) = &config.gives_up else { return Ok(()) };
        let record_at = async |name: &str| {
            loss::record_refusal(self.site(config, id, name).as_ref(), gives_up.term, gives_up.attempt).await
        };
        if self.reading(&gives_up.site).sight.records().is_some()
            && let Err(error) = record_at(&gives_up.site).await
        {
            tracing::warn!("the refusal of givesUp was not recorded at {}: {error}", gives_up.site);
        }
        Ok(record_at(config.other(&gives_up.site)).await?)
    }

    /// Moves a follower to the term in which the active site has continued without it.
    pub(super) async fn rejoin(
        &self,
        config: &AgentConfig,
        id: &MirrorId,
        site: &str,
        term: u64,
    ) -> Result<(), Problem> {
        let reading = self.reading(site);
        let Some(records) = reading.sight.records().filter(|records| !records.is_active()) else {
            return Ok(());
        };
        Ok(loss::move_follower_to_term(self.site(config, id, site).as_ref(), &records.keys.site, term)
            .await?)
    }

    /// Waits for the agent that closed the fence, and then lets the writers in if no promotion can follow.
    pub(super) async fn lift(&self, config: &AgentConfig, site: &str, fenced_at: i64) -> Result<(), Problem> {
        if self.reading(site).sight.records().is_none_or(|own| own.unsent != Some(Unsent::Lifting)) {
            tokio::time::sleep(FENCE_OVERDUE_AFTER).await;
        }
        let pair = self.both_sites(&config.with_active(site))?;
        let no_root =
            || kept_out(site, "this file has no fence with root's credentials to restore their permissions");
        writers(config, site)?.ok_or_else(no_root)?;
        let root = pair.old.strongest();
        let cancellation = try_to_cancel(pair.new.own()).await;
        if cancellation == Some(Cancellation::TooLate)
            || !loss::begin_lifting(root, fenced_at, cancellation.is_some()).await?
        {
            return Ok(());
        }
        // From here on this agent's own writes change its duty, which must not interrupt it.
        self.state().known.switching = true;
        root.restore_permissions(config.fence_turns_auth_off(site))
            .await
            .map_err(|error| kept_out(site, &error.to_string()))?;
        tracing::warn!(
            "writers of {site} have their permissions again: the switch that fenced them did not go on"
        );
        Ok(loss::clear_unsent(root).await?)
    }
}
