//! Carries out [`Duty::Act`](super::duty::Duty::Act): finds the next action, and reports refused requests of the file.

use super::config::AgentConfig;
use super::engine_settings;
use super::next_action::{NextAction, next_action, silent_site_problem};
use super::progress::close_finished_switchover;
use super::run::{Agent, RECORDS_RECHECK_PAUSE, RunOutcome};
use super::status::{Problem, ProblemReason};
use crate::stop::Stop;

impl Agent {
    /// Copies or switches, as the records and the file say.
    pub(super) async fn act(&self, config: &AgentConfig) -> RunOutcome {
        let next_action = self.check_records(config);
        let work = async {
            match next_action {
                NextAction::Follow(config) | NextAction::NoFence(config) | NextAction::NotAsked(config) => {
                    Box::pin(self.copy(&config)).await
                }
                NextAction::TakeBack { old, .. } => self.take_back(&old).await,
                NextAction::Switch { old, .. } => match self.find_missing_confirmations(&old).await {
                    missing if missing.is_empty() => self.switch(&old).await,
                    missing => Box::pin(self.await_confirmations(&old, &missing)).await,
                },
                NextAction::Return { old, term, .. } => self.bring_back(&old, term).await,
                NextAction::Reverse { old, term, .. } => self.end_switch(&old, term).await,
            }
        };
        tokio::select! {
            biased;
            () = self.wait_for_other_action(config) => RunOutcome::Again,
            outcome = work => outcome,
        }
    }

    /// Chooses the next action from etcd's records, and updates the facts for the status. A change of the file alone
    /// never swaps source and target.
    fn check_records(&self, config: &AgentConfig) -> NextAction {
        let mut state = self.state();
        let records = state.records();
        let next_action = next_action(config, &records, state.agree(config));
        state.lacks_records = records.iter().any(Option::is_none);
        let lacks_records = state.lacks_records;
        if let NextAction::Switch { old, .. }
        | NextAction::TakeBack { old, .. }
        | NextAction::Reverse { old, .. } = &next_action
        {
            if old.fences_roles() && engine_settings::writers(old, &old.active).is_ok() {
                state.open_switch = Some(old.clone());
            }
        } else if !lacks_records {
            state.open_switch = None;
        }
        let known = &mut state.known;
        // A problem that is being retried stays in the status until it is solved, or until there is something else to
        // do.
        match &next_action {
            NextAction::Return { .. } => {}
            NextAction::Reverse { .. } => known.plan = None,
            NextAction::Follow(_)
            | NextAction::NoFence(_)
            | NextAction::NotAsked(_)
            | NextAction::TakeBack { .. }
            | NextAction::Switch { .. } => {
                known.problem = silent_site_problem(config, &records, known.switch.as_ref());
                known.plan = None;
            }
        }
        match &next_action {
            NextAction::Follow(config) => {
                known.recorded = None;
                known.notice = None;
                if !lacks_records {
                    close_finished_switchover(known, &config.active);
                }
            }
            NextAction::NoFence(old) | NextAction::NotAsked(old) => {
                known.recorded = Some(old.active.clone());
                let is_requested = matches!(next_action, NextAction::NoFence(_));
                known.notice = Some(if is_requested {
                    void_confirmation_problem(config, old)
                } else {
                    not_asked_problem(config, old)
                });
                if !lacks_records {
                    close_finished_switchover(known, &old.active);
                }
            }
            NextAction::TakeBack { old, .. } | NextAction::Switch { old, .. } => {
                known.recorded = Some(old.active.clone());
            }
            NextAction::Reverse { to, .. } | NextAction::Return { to, .. } => {
                known.recorded = Some(to.clone());
            }
        }
        next_action
    }

    /// Resolves when the records call for an action other than copying in the file's direction. They are checked only if
    /// a site's records were missing before, or have made the engine stop.
    async fn wait_for_other_action(&self, config: &AgentConfig) {
        loop {
            tokio::time::sleep(RECORDS_RECHECK_PAUSE).await;
            let stopped = matches!(self.shared_report.read().stopped, Some(Stop::Site(_) | Stop::Promoted));
            let mut state = self.state();
            if stopped || state.lacks_records {
                let records = state.records();
                if next_action(config, &records, state.agree(config))
                    != NextAction::Follow(Box::new(config.clone()))
                {
                    return;
                }
                state.lacks_records = records.iter().any(Option::is_none);
                state.known.problem = silent_site_problem(config, &records, state.known.switch.as_ref());
            }
        }
    }
}

/// The file requests a switch with a manual fence, but was written for a failover.
fn void_confirmation_problem(config: &AgentConfig, old: &AgentConfig) -> Problem {
    let from = &old.active;
    let message = format!(
        "{from} is still active, although active was changed to {}: with givesUp, its writers do not count as stopped. Stop them, and remove givesUp; or write active: {from}.",
        config.active
    );
    Problem { reason: ProblemReason::FenceMissing, message }
}

/// The file names a site that is not active, but no switch was requested since the other one became active.
fn not_asked_problem(config: &AgentConfig, old: &AgentConfig) -> Problem {
    let message = format!(
        "{} is still active, although the file says {}: that entry is older than the last switch, and only a change of \
         active requests a switch. Write active: {}; to switch, write active: {} after that.",
        old.active, config.active, old.active, config.active
    );
    Problem { reason: ProblemReason::ActiveMismatch, message }
}
