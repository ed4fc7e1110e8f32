//! Finds out what a user must confirm for a switchover, because the agent cannot ensure it.

use std::time::Duration;

use quorate_report::mirror::config::AgentConfig;
use quorate_report::mirror::status::{Confirmation, Problem, ProblemReason};

use super::engine_settings::writers;
use super::run::{Agent, RunOutcome};
use crate::switchover::permissions::FenceError;
use crate::switchover::revisions::{MARGIN, why_not_raised};
use crate::switchover::site::BothSides;

/// How often a switchover that lacks a confirmation checks whether it still needs that.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A confirmation, and why it is needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Needed {
    pub(super) confirmation: Confirmation,
    why: String,
}

impl Agent {
    /// The term that a switchover from the active site of `old` ends.
    pub(super) fn term_of(&self, old: &AgentConfig) -> u64 {
        self.reading(&old.active).sight.records().map_or(0, super::duty::Records::term)
    }

    /// The confirmations that a switchover needs, whether the file has them or not. A request that fails needs none: the
    /// switchover repeats it, and fails.
    pub(super) async fn find_needed_confirmations(&self, old: &AgentConfig, pair: &BothSides) -> Vec<Needed> {
        let unfenced = async {
            let writers = writers(old, &old.active).ok()?.filter(|writers| writers.is_default)?;
            match pair.old.strongest().list_writable(&writers).await {
                Err(FenceError::Refused(why)) => {
                    Some(Needed { confirmation: Confirmation::WritersStopped, why })
                }
                Err(FenceError::Failed(_)) | Ok(_) => None,
            }
        };
        let (unfenced, unraised) = tokio::join!(unfenced, self.why_revision_cannot_rise(old, pair));
        let unraised =
            unraised.ok().flatten().map(|why| Needed { confirmation: Confirmation::ClientsRestart, why });
        unfenced.into_iter().chain(unraised).collect()
    }

    /// Why the follower cannot begin above the revision of the active site; `None` if it can.
    pub(super) async fn why_revision_cannot_rise(
        &self,
        old: &AgentConfig,
        pair: &BothSides,
    ) -> Result<Option<String>, Problem> {
        if !old.raises_revisions() {
            let why = "the sites have unrelated revisions; revisions: Rising avoids that, but compacts the history of all keys";
            return Ok(Some(why.to_owned()));
        }
        let to = old.other(&old.active);
        let goal = self.reading(&old.active).revision.saturating_add(MARGIN);
        Ok(why_not_raised(pair.new.strongest(), to, self.reading(to).revision, goal).await?)
    }

    /// The needed confirmations that the file lacks.
    pub(super) async fn find_missing_confirmations(&self, old: &AgentConfig) -> Vec<Needed> {
        let Ok(pair) = self.both_sites(old) else { return Vec::new() };
        unconfirmed(old, self.term_of(old), self.find_needed_confirmations(old, &pair).await)
    }

    /// Copies in the old direction until other confirmations are missing, or none.
    pub(super) async fn await_confirmations(&self, old: &AgentConfig, missing: &[Needed]) -> RunOutcome {
        let has_begun = self.state().records().iter().flatten().any(|keys| keys.begun);
        if has_begun || self.reading(&old.active).sight.records().is_some_and(|own| own.keys.fenced) {
            return self.take_back(old).await;
        }
        let from = &old.active;
        let mut problem = unconfirmed_problem(old, self.term_of(old), missing);
        problem.message = format!(
            "{from} is still active, although active was changed to {}: {}. To cancel, write active: {from}.",
            old.other(from),
            problem.message
        );
        self.note_direction(from, problem);
        let changed = async {
            loop {
                tokio::time::sleep(RECHECK_INTERVAL).await;
                let now = self.find_missing_confirmations(old).await;
                if !now
                    .iter()
                    .map(|needed| needed.confirmation)
                    .eq(missing.iter().map(|needed| needed.confirmation))
                {
                    return RunOutcome::Again;
                }
            }
        };
        tokio::select! {
            biased;
            outcome = changed => outcome,
            outcome = Box::pin(self.copy(old)) => outcome,
        }
    }

    fn note_direction(&self, active: &str, notice: Problem) {
        let known = &mut self.state().known;
        super::progress::close_finished_switchover(known, active);
        known.notice = Some(notice);
    }
}

/// Those of the needed confirmations that the file lacks for the switchover which ends this term.
pub(super) fn unconfirmed(old: &AgentConfig, term: u64, mut needed: Vec<Needed>) -> Vec<Needed> {
    needed.retain(|needed| match needed.confirmation {
        Confirmation::WritersStopped => !old.are_writers_stopped(term),
        Confirmation::ClientsRestart => !old.do_clients_restart(term + 1),
    });
    needed
}

/// What is missing for the switchover that ends this term, and how to give it.
pub(super) fn unconfirmed_problem(old: &AgentConfig, term: u64, missing: &[Needed]) -> Problem {
    let from = &old.active;
    let mut sentences = Vec::new();
    let mut flags = String::new();
    for Needed { confirmation, why } in missing {
        let (sentence, flag) = match confirmation {
            Confirmation::WritersStopped if old.is_in_kubernetes() => {
                (format!("nothing keeps writers out of {from} ({why}), so stop them"), " --writers-stopped")
            }
            Confirmation::WritersStopped => (
                format!(
                    "nothing keeps writers out of {from} ({why}), so set a fence of roles, or stop them and write fence: Manual"
                ),
                "",
            ),
            Confirmation::ClientsRestart => (
                format!(
                    "a resumed watch would silently miss changes ({why}), so restart all clients after the switchover, and confirm that with \
                     clientsRestart: {{term: {term}}}"
                ),
                " --clients-restart",
            ),
        };
        sentences.push(sentence);
        flags += flag;
    }
    let mut message = sentences.join("; and ");
    if old.is_in_kubernetes() {
        message += &format!(
            ". This command confirms it: kubectl quorate mirror switch {} --to {}{flags}",
            old.name,
            old.other(from)
        );
    }
    let lacks_fence = missing.iter().any(|needed| needed.confirmation == Confirmation::WritersStopped);
    Problem {
        reason: if lacks_fence { ProblemReason::FenceMissing } else { ProblemReason::RestartUnconfirmed },
        message,
    }
}
