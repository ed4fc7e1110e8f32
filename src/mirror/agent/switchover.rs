//! Carries out a switchover up to the promotion, and its cancellation.
//!
//! Each step changes state in etcd that the next agent must find: see [`steps`](crate::switchover::steps) and
//! [`fence`](crate::switchover::fence). Nothing depends on this process's memory: after a failure the agent reads the sites'
//! records again, and they say what comes next.

use std::time::{Duration, Instant};

use super::config::{AgentConfig, Fence, Revisions};
use super::drain::{Copied, DRAIN_LIMIT, Equal, last_revision, not_drained_problem, read_source_changes};
use super::engine_settings::{self, access_to_both_sites, strongest_access, writers};
use super::handover::{self, Handover};
use super::next_action::kept_out;
use super::opening::{admit_writers, let_in, raise_revision};
use super::problems::refusal_problem;
use super::progress::close_finished_switchover;
use super::reversal::{late_writes, make_old_site_follow};
use super::run::{Agent, RECORDS_RECHECK_PAUSE, RunOutcome, SWITCHOVER_RETRY_PAUSE};
use super::sites::read_records;
use super::status::{Problem, ProblemReason, SwitchStep};
use crate::run::RunRequest;
use crate::switchover::permissions::Writers;
use crate::switchover::steps::{BothSides, KEPT_OUT, attempt, promote, put_since, take_back};
use crate::switchover::{permissions, revisions, steps};
use crate::text::shown;
use crate::verify::VerifyResult;

/// Pause after a failed switchover that has kept writers out for longer than [`UNNOTICED_PAUSE`], so that they can write
/// most of the time.
const LONG_SWITCHOVER_RETRY_PAUSE: Duration = Duration::from_mins(5);
/// Applications hardly notice being kept out for this long.
const UNNOTICED_PAUSE: Duration = Duration::from_secs(3);
/// Deadline for asking the follower whether a user has promoted it. Writers wait meanwhile.
pub(super) const FOLLOWER_ANSWER_DEADLINE: Duration = Duration::from_secs(3);
/// How often the agent checks whether the follower's revision has been raised.
const GAP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a promotion is tried.
const MAX_PROMOTION_ATTEMPTS: u32 = 3;
/// Largest gap of revisions at which the comparison begins.
const MAX_GAP_FOR_COMPARISON: i64 = 2_000;
/// Largest gap of revisions at which writers are fenced. With a larger one they would wait for several seconds.
const MAX_GAP_FOR_FENCE: i64 = 10_000;

impl Agent {
    /// Switches the sites. On failure it reports why, and copies in the old direction until the next attempt.
    pub(super) async fn switch(&self, old: &AgentConfig, to: &str) -> RunOutcome {
        let mut closed = None;
        let Err(mut problem) = Box::pin(self.steps(old, to, &mut closed)).await else {
            return RunOutcome::Again;
        };
        let long = |closed: Instant| closed.elapsed() > UNNOTICED_PAUSE;
        let mut pause = SWITCHOVER_RETRY_PAUSE;
        match self.let_in_again(old, to).await {
            Ok(true) if closed.is_some_and(long) => pause = LONG_SWITCHOVER_RETRY_PAUSE,
            Ok(true) => {}
            Ok(false) => {
                // The promotion took effect after all, or another agent switched the sites.
                tracing::warn!("{to} is active, although a step of the switch failed: {}", problem.message);
                return RunOutcome::Again;
            }
            // The writers were never fenced, so there is nothing to give back.
            Err(_) if !is_fenced(old).await => {}
            Err(more) => {
                let message = format!(
                    "{}; and writers of {} are still kept out: {}",
                    problem.message, old.active, more.message
                );
                problem = Problem { reason: ProblemReason::WritersKeptOut, message };
                pause = RECORDS_RECHECK_PAUSE;
            }
        }
        let from = &old.active;
        let seconds = pause.as_secs();
        problem.message = format!(
            "The switch from {from} to {to} has failed: {}. The mirror still copies from {from}, and retries the \
             switch every {seconds} s: keep stopped writers stopped until then. Solve the problem, or set active: \
             {from}.",
            problem.message
        );
        self.copy_for_a_while(old, problem, pause).await
    }

    /// Cancels a switch that is no longer wanted, and gives the writers of the active site their permissions back.
    pub(super) async fn take_back(&self, old: &AgentConfig, to: &str) -> RunOutcome {
        let Err(problem) = self.let_in_again(old, to).await else { return RunOutcome::Again };
        self.copy_for_a_while(old, kept_out(&old.active, &problem.message), SWITCHOVER_RETRY_PAUSE).await
    }

    /// Copies in the old direction while the problem waits for a user.
    async fn copy_for_a_while(&self, old: &AgentConfig, problem: Problem, pause: Duration) -> RunOutcome {
        tracing::error!(reason = %problem.reason, "{}", problem.message);
        {
            let mut state = self.state();
            state.known.switching = false;
            state.known.notice = Some(problem);
        }
        tokio::select! {
            outcome = Box::pin(self.copy(old)) => outcome,
            () = tokio::time::sleep(pause) => RunOutcome::Again,
        }
    }

    /// Cancels the switchover, and lets the old site's writers in. Returns `false` if the other site is active already.
    async fn let_in_again(&self, old: &AgentConfig, to: &str) -> Result<bool, Problem> {
        let pair = access_to_both_sites(old, to)?;
        if self.state().known.switch.as_ref().is_some_and(|switch| switch.result.is_none()) {
            self.step("Abort");
        }
        // Cancel first: a promotion still under way would otherwise take effect after writers were let in. The other site need
        // not answer if the old one records that no promotion was sent.
        let own = self.state().attempt.clone();
        let unsent = match (writers(old, &old.active), own) {
            (Ok(Some(writers)), Some(own)) => {
                steps::is_unsent(&writers.root, &pair.id, &own).await.unwrap_or(false)
            }
            (Ok(_) | Err(_), _) => false,
        };
        let follows = if unsent {
            // The follower is asked anyway, because a user may have promoted it.
            tokio::time::timeout(FOLLOWER_ANSWER_DEADLINE, take_back(&pair)).await.ok().and_then(Result::ok)
        } else {
            Some(take_back(&pair).await?)
        };
        if follows == Some(false) {
            return Ok(false);
        }
        let_in(old, &pair, &old.active).await?;
        // A stale token on an unreachable site is harmless, but triggers another cancellation until it is deleted.
        Ok(follows.is_some() || take_back(&pair).await.unwrap_or(true))
    }

    /// Lets writers into the active site when a new file cannot continue a switch. Uses the file with which the switch
    /// began. Returns `false` if writers are still kept out.
    pub(super) async fn leave_switch(&self) -> bool {
        let open = self.state().open_switch.clone();
        let Some((old, to)) = open else { return true };
        let problem = match (self.let_in_again(&old, &to).await, access_to_both_sites(&old, &to)) {
            (Ok(true), _) => {
                close_finished_switchover(&mut self.state().known, &old.active);
                None
            }
            (Ok(false), Ok(pair)) => match raise_revision(&old, &pair, &to).await {
                Ok(()) => admit_writers(&old, &pair, &to).await,
                Err(problem) => Some(problem),
            },
            (Err(problem), _) | (Ok(false), Err(problem)) => {
                tracing::warn!("the switch to {to} was not cancelled: {}", problem.message);
                is_fenced(&old).await.then(|| kept_out(&old.active, &problem.message))
            }
        };
        let mut state = self.state();
        if problem.is_none() {
            state.open_switch = None;
        }
        state.known.notice = problem;
        state.open_switch.is_none()
    }

    /// Runs all steps, until the new site is active and the old one follows it. `closed` is set when the agent begins to
    /// keep writers out.
    async fn steps(&self, old: &AgentConfig, to: &str, closed: &mut Option<Instant>) -> Result<(), Problem> {
        let request = engine_settings::run_request(old, false)?;
        let pair = access_to_both_sites(old, to)?;
        let writers = writers(old, &old.active)?;
        self.begin_anew(&old.active, to);
        self.step("Verify");
        self.may_switch(old, to).await?;
        let attempt = attempt(&pair).await?;
        if let Some(writers) = &writers {
            steps::note_unsent(&writers.root, &pair, &attempt).await?;
            self.state().attempt = Some(attempt.clone());
            // An earlier agent may have left writers fenced. They must not wait for the comparison of all keys.
            permissions::give_back(&writers.root, &pair.id).await?;
        }
        // A resync may be what the switch needs.
        let copying = self.run_request(old)?;
        // The engine keeps running during the fence, because a restart would keep writers waiting.
        let (copied, handover) = tokio::select! {
            ended = self.mirror(copying) => return Err(refusal_problem(format!("the mirror ended: {ended:?}"))),
            never = self.keep_revision_ahead(old, &pair.id, true) => match never {},
            copied = Box::pin(self.keep_out(old, &pair, &request, writers.as_ref(), closed)) => copied?,
        };
        let closed = *closed;
        if copied.is_none() {
            tokio::time::timeout(DRAIN_LIMIT, self.drain(&request))
                .await
                .map_err(|_| not_drained_problem())??;
        }
        self.step("Compare");
        let follower = strongest_access(old, to);
        let again = || self.compare_again(&request, writers.as_ref(), &follower, copied.as_ref());
        let compared = async {
            if let (None, Some(copied)) = (&writers, &copied) {
                // Check first that the writers have stopped, because their writes would also look like differences.
                require_no_writes(&pair, &request, copied.changes.through, &old.active).await?;
            }
            let (compared, untouched) = again().await?;
            match &writers {
                Some(writers) => {
                    let sends = steps::sends(&writers.root, &pair.id, &attempt);
                    let (holds, sends) = tokio::join!(permissions::holds(writers), sends);
                    holds?;
                    sends?;
                }
                None if copied.is_some() => {}
                None => require_no_writes(&pair, &request, compared.revision, &old.active).await?,
            }
            Ok::<(VerifyResult, i64), Problem>((compared, untouched))
        };
        let mut tries = 1;
        let (mut compared, mut untouched) = self.within_fence_deadline(closed, Box::pin(compared)).await?;
        self.step("Promote");
        let has_queues = handover.as_ref().is_some_and(Handover::has_queues);
        let (term, above) = loop {
            let head = copied.as_ref().map_or(0, |copied| copied.changes.through);
            let head = head.max(compared.revision).max(self.reading(&old.active).revision);
            let above = match old.revisions {
                Revisions::Rising => Some(head.saturating_add(revisions::MARGIN)),
                // No agent publishes a site while its opening has a revision, and its queues must be put in order first.
                Revisions::Independent => has_queues.then_some(0),
            };
            match promote(&pair, &attempt, &compared, untouched, to, above).await {
                Ok(term) => break (term, above),
                // The last transaction of the mirror may have come after the comparison.
                Err(error) if tries == MAX_PROMOTION_ATTEMPTS || copied.is_none() => return Err(error.into()),
                Err(_) => {
                    (compared, untouched) = self.within_fence_deadline(closed, Box::pin(again())).await?
                }
            }
            tries += 1;
        };
        if above.is_some() {
            raise_revision(old, &pair, to).await?;
        }
        self.state().known.recorded = Some(to.to_owned());
        self.step(SwitchStep::REVERSE);
        // The result does not matter here: the records say what is left to do.
        drop(admit_writers(old, &pair, to).await);
        let (lost, (), ()) = tokio::join!(
            late_writes(&pair, &request, writers.as_ref(), compared.revision, &old.active),
            handover::outlive_sessions(handover.as_ref()),
            // Applications learn of the new site from a reading.
            self.read_sites(old, &pair.id),
        );
        if lost.is_some() && old.site.is_some() {
            // The records now call for `end_switch`, which lists the late writes.
            return Ok(());
        }
        make_old_site_follow(old, &pair, term.checked_sub(1), term, None).await?;
        self.finish(lost);
        Ok(())
    }

    /// Keeps writers out of the active site, and waits until the follower has all of their writes. The first result is `None` if the
    /// last writes are not known.
    async fn keep_out(
        &self,
        old: &AgentConfig,
        pair: &BothSides,
        request: &RunRequest,
        writers: Option<&Writers>,
        closed: &mut Option<Instant>,
    ) -> Result<(Option<Copied>, Option<Handover>), Problem> {
        let is_ahead = || {
            old.revisions != Revisions::Rising
                || self.gap(old).is_some_and(|gap| gap < MAX_GAP_FOR_COMPARISON)
        };
        let too_slow =
            || refusal_problem("the follower's revision is not raised as fast as clients write".to_owned());
        let raised = async {
            while !is_ahead() {
                tokio::time::sleep(GAP_POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(DRAIN_LIMIT, raised).await.map_err(|_| too_slow())?;
        if self.run_request(old)?.settings.resync {
            tokio::time::timeout(DRAIN_LIMIT, self.wait_until_copied(0))
                .await
                .map_err(|_| not_drained_problem())??;
        }
        let equal = Equal::of(&self.require_equal_sites(request).await?);
        let mut handover = Box::pin(handover::prepare_handover(old, pair)).await?;
        let equal =
            self.catch_up(request, writers, &strongest_access(old, old.other(&old.active)), equal).await?;
        if old.revisions == Revisions::Rising && self.gap(old).is_some_and(|gap| gap > MAX_GAP_FOR_FENCE) {
            return Err(too_slow());
        }
        self.step("Fence");
        let removed = match (&old.fence, writers) {
            (Some(Fence::Roles { .. }), Some(writers)) => {
                *closed = Some(Instant::now());
                Some(
                    self.within_fence_deadline(*closed, async {
                        Ok(permissions::remove_permissions(writers).await?)
                    })
                    .await?,
                )
            }
            // The user has confirmed that the writers are stopped.
            (Some(Fence::Manual | Fence::Stopped { .. }), None) => None,
            (_, _) => return Err(refusal_problem("there is no fence".to_owned())),
        };
        self.step("Drain");
        let confirmed = async {
            let Some((writers, removed)) = writers.zip(removed.as_ref()) else { return Ok(()) };
            permissions::confirm_record(writers, removed).await
        };
        let handed_over = async {
            let Some(handover) = &mut handover else { return Ok(()) };
            handover.complete(request, writers).await
        };
        let drained = async {
            // Concurrently, because writers wait for every round trip.
            let (confirmed, handed_over, changes) = tokio::join!(
                confirmed,
                Box::pin(handed_over),
                read_source_changes(request, writers, equal.source)
            );
            confirmed?;
            handed_over?;
            let Some(changes) = changes else { return Ok(None) };
            let last = last_revision(&changes);
            self.wait_until_copied(last).await?;
            Ok::<_, Problem>(Some(Copied { equal, last, changes }))
        };
        let drained = async {
            tokio::time::timeout(DRAIN_LIMIT, Box::pin(drained)).await.map_err(|_| not_drained_problem())?
        };
        match self.within_fence_deadline(*closed, Box::pin(drained)).await? {
            // To compare all keys takes too long for writers to wait.
            None if writers.is_some() => {
                Err(refusal_problem("it is not known what was written last".to_owned()))
            }
            copied => Ok((copied, handover)),
        }
    }

    /// Runs a step before the promotion, and fails once roles have been fenced for too long. Without a fence of roles there is no
    /// deadline: a user who has stopped the writers decides how long they wait.
    async fn within_fence_deadline<T>(
        &self,
        closed: Option<Instant>,
        step: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let Some(closed) = closed else { return step.await };
        if let Ok(done) = tokio::time::timeout_at((closed + KEPT_OUT).into(), step).await {
            return done;
        }
        let trouble = self.shared_report.read().trouble().map(|trouble| format!(" ({})", trouble.text));
        Err(refusal_problem(format!(
            "the last writes were not copied and compared within {} s{}, and writers wait no longer",
            KEPT_OUT.as_secs(),
            trouble.unwrap_or_default()
        )))
    }
}

/// Whether roles of the active site's writers may be fenced.
async fn is_fenced(old: &AgentConfig) -> bool {
    let (Some(Fence::Roles { .. }), Ok(request)) = (&old.fence, engine_settings::run_request(old, false))
    else {
        return false;
    };
    read_records(&request.source, &request.settings.id).await.is_none_or(|records| records.keys.fenced)
}

/// Fails if a key was put at the old site after `since`. A user's confirmation is no fence: a remaining writer would lose writes.
async fn require_no_writes(
    pair: &BothSides,
    request: &RunRequest,
    since: i64,
    old: &str,
) -> Result<(), Problem> {
    match put_since(pair, &request.settings.config, since).await? {
        None => Ok(()),
        Some(key) => Err(refusal_problem(format!(
            "clients still write to {old}, although its writers were reported as stopped, for example {}",
            shown(&key)
        ))),
    }
}
