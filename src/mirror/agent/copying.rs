//! Runs the engine for an agent, together with the comparisons and the other tasks that accompany copying.

use std::cell::Cell;
use std::time::Duration;

use jiff::Timestamp;

use super::config::{AgentConfig, Requests};
use super::engine_settings;
use super::run::{Agent, COMPARISON_RETRY_PAUSE, RunOutcome, State};
use super::status::{Problem, Verification};
use crate::engine::resync::Counts;
use crate::run::{Ended, RunRequest};
use crate::switchover::site::Site;
use crate::verify::{VerifyResult, verify_sites};

impl Agent {
    /// Copies, and compares both sides regularly.
    pub(super) async fn copy(&self, config: &AgentConfig) -> RunOutcome {
        self.state().known.switching = false;
        // `follow` has validated the file already.
        let Ok(request) = self.run_request(config) else {
            return std::future::pending().await;
        };
        let interval = config.verify.map(|verify| Duration::from_secs(verify.every_seconds));
        let first_wait = if self.is_new_request(config, |requests| &requests.verify) {
            Some(Duration::ZERO)
        } else {
            interval
        };
        let id = request.settings.id.clone();
        let source = self.site(config, &id, &config.active);
        let target = self.site(config, &id, config.other(&config.active));
        let adds_margin = Cell::new(false);
        tokio::select! {
            biased;
            never = self.compare(source.as_ref(), target.as_ref(), first_wait, interval) => match never {},
            never = self.pad_follower(config, &id, &adds_margin) => match never {},
            never = Box::pin(self.keep_follower_fenced(config, &id)) => match never {},
            never = Box::pin(self.record_queues(config)) => match never {},
            ended = self.mirror(request) => RunOutcome::Ended(ended),
        }
    }

    /// The engine's settings, with a scan if a user has requested one.
    pub(super) fn run_request(&self, config: &AgentConfig) -> Result<RunRequest, Problem> {
        engine_settings::run_request(config, self.is_new_request(config, |requests| &requests.resync))
    }

    /// Whether the file has a request in this field that is not done yet.
    fn is_new_request(&self, config: &AgentConfig, field: fn(&Requests) -> &Option<String>) -> bool {
        field(&config.requests).is_some() && field(&self.state().known.done) != field(&config.requests)
    }

    pub(super) fn record_comparison(&self, verdict: &VerifyResult) {
        let counts = verdict.counts;
        let Counts { equal, missing, differing, extra } = counts;
        tracing::info!(
            equal,
            missing,
            differing,
            extra,
            revision = verdict.revision,
            "both sides were compared"
        );
        let mut state = self.state();
        let State { config, known, .. } = &mut *state;
        known.done.verify.clone_from(&config.requests.verify);
        known.verification = Some(Verification {
            time: Timestamp::now(),
            revision: verdict.revision,
            keys: counts.equal + counts.missing + counts.differing,
            missing: counts.missing,
            extra: counts.extra,
            different: counts.differing,
        });
    }

    /// Runs the engine until it stops for good.
    pub(super) async fn mirror(&self, request: RunRequest) -> Ended {
        match self.environment.run_engine(request, self.shared_report.clone()).await {
            Ok(ended) => ended,
            // The settings were validated when the request was built.
            Err(error) => {
                tracing::error!("{error}");
                std::future::pending().await
            }
        }
    }

    /// Compares both sides after `first_wait`, and then at each `interval`. Never returns, even if no comparison is
    /// wanted, because copying would stop with it.
    async fn compare(
        &self,
        source: &dyn Site,
        target: &dyn Site,
        first_wait: Option<Duration>,
        interval: Option<Duration>,
    ) -> ! {
        let mut next_wait = first_wait;
        while let Some(wait) = next_wait {
            tokio::time::sleep(wait).await;
            next_wait = match verify_sites(source, target).await {
                Ok(verdict) => {
                    self.record_comparison(&verdict);
                    interval
                }
                Err(error) => {
                    tracing::info!("both sides were not compared: {error}");
                    Some(COMPARISON_RETRY_PAUSE)
                }
            };
            source.disconnect();
            target.disconnect();
        }
        std::future::pending().await
    }
}
