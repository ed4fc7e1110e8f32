//! Carries out everything beyond copying: a switch of the sites, its cancellation, and the return of a lost site.
//!
//! It is separate from [`run`](super::run) because each step changes state in etcd that the next agent must find: see
//! [`steps`](crate::switchover::steps) and [`fence`](crate::switchover::fence). Nothing depends on this process's memory: after a
//! failure the agent reads the sites' records again, and they say what comes next.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use jiff::Timestamp;

use super::config::{AgentConfig, Fence, Revisions};
use super::duty::Records;
use super::engine_settings;
use super::engine_settings::{strongest_access, writers};
use super::next_action::{kept_out, unfinished};
use super::report::approval;
use super::run::{Agent, COMPARE_AGAIN, RECORDS_AGAIN, RunOutcome, settle};
use super::sites::records;
use super::status::{Problem, ProblemReason, Switch, SwitchResult, SwitchStep, WaitingPlan};
use super::withdraw::withdraw;
use crate::client::changes;
use crate::client::changes::Changes;
use crate::config::LeasePolicy;
use crate::engine::assembler::WatchEvent;
use crate::engine::machine::Mode;
use crate::engine::resync::Counts;
use crate::run::{Ended, RunRequest};
use crate::stop::Stop;
use crate::store::checkpoint::Scan;
use crate::switchover::lost_writes::Lost;
use crate::switchover::permissions::{FenceError, Writers};
use crate::switchover::returned_site::{is_at, keep, survey};
use crate::switchover::steps::{
    BothSides, KEPT_OUT, SwitchError, attempt, expire, promote_above, put_since, reverse_from, take_back,
};
use crate::switchover::{loss, permissions, revisions, steps};
use crate::text::shown;
use crate::verify::{VerifyError, VerifyResult, stand, verify, verify_changed};

/// How long it may take until the target is so near that writers can be kept out, or until it has the rest if a user has
/// stopped them.
const DRAIN_LIMIT: Duration = Duration::from_mins(10);
/// The target is near if it gets the newest changes within this time.
const SOON: Duration = Duration::from_secs(5);
/// Keys that a message names at most.
const NAMED: usize = 10;
/// Pause after a failed switch.
const SWITCH_AGAIN: Duration = Duration::from_secs(30);
/// Pause after a failed switch that has kept writers out for longer than [`SHORT`]: they are let in for most of the time.
const SWITCH_LATER: Duration = Duration::from_mins(5);
/// For so long applications hardly notice that they are kept out.
const SHORT: Duration = Duration::from_secs(3);
/// How long the target may refuse writes during a switch: a token that has ended is replaced sooner.
const REFUSED: Duration = Duration::from_secs(1);
/// How long writers wait for the follower to say whether a user has promoted it.
pub(super) const ASK_FOLLOWER: Duration = Duration::from_secs(3);
/// How often a returned site is checked for new writes while its resync waits for approval.
const RECHECK_INTERVAL: Duration = Duration::from_mins(10);
/// How often the comparison of a switch is retried, and what has changed since is compared until little is left.
const COMPARISONS: u32 = 12;
/// Changes that can be compared while writers wait.
const FEW: usize = 1000;
/// How often it is looked whether the last write was copied.
const COPIED_AGAIN: Duration = Duration::from_millis(5);
/// How often it is looked whether the follower's revision is raised.
const GAP_AGAIN: Duration = Duration::from_millis(100);
/// How often a promotion is tried.
const PROMOTIONS: u32 = 3;
/// Revisions that may be left to add to the new site when the comparison begins.
const SMALL_GAP: i64 = 2_000;
/// The same when writers are to be fenced: they would wait for several seconds.
const LARGE_GAP: i64 = 10_000;
/// Steps kept in the status; older steps of a switch that is retried for long are dropped.
const STEPS: usize = 24;

impl Agent {
    /// Switches the sites. On failure it reports why, and copies in the old direction until the next attempt.
    pub(super) async fn switch(&self, old: &AgentConfig, to: &str) -> RunOutcome {
        let mut closed = None;
        let Err(mut problem) = Box::pin(self.steps(old, to, &mut closed)).await else {
            return RunOutcome::Again;
        };
        let long = |closed: Instant| closed.elapsed() > SHORT;
        let mut pause = SWITCH_AGAIN;
        match self.let_in_again(old, to).await {
            Ok(true) if closed.is_some_and(long) => pause = SWITCH_LATER,
            Ok(true) => {}
            Ok(false) => {
                // The promotion took effect after all, or another agent switched the sites.
                tracing::warn!("{to} is active, although a step of the switch failed: {}", problem.message);
                return RunOutcome::Again;
            }
            // Nothing was taken from them, so there is nothing to give back.
            Err(_) if !is_fenced(old).await => {}
            Err(more) => {
                let message = format!(
                    "{}; and writers of {} are still kept out: {}",
                    problem.message, old.active, more.message
                );
                problem = Problem { reason: ProblemReason::WritersKeptOut, message };
                pause = RECORDS_AGAIN;
            }
        }
        let (from, seconds) = (&old.active, pause.as_secs());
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
        self.copy_for_a_while(old, kept_out(&old.active, &problem.message), SWITCH_AGAIN).await
    }

    /// Copies in the old direction while the problem waits for a user.
    async fn copy_for_a_while(&self, old: &AgentConfig, problem: Problem, pause: Duration) -> RunOutcome {
        tracing::error!(reason = %problem.reason, "{}", problem.message);
        {
            let mut state = self.state();
            (state.known.switching, state.known.notice) = (false, Some(problem));
        }
        tokio::select! {
            outcome = Box::pin(self.copy(old)) => outcome,
            () = tokio::time::sleep(pause) => RunOutcome::Again,
        }
    }

    /// Returns `false` if the other site is active already, so that nothing can be taken back.
    async fn let_in_again(&self, old: &AgentConfig, to: &str) -> Result<bool, Problem> {
        let pair = pair(old, to)?;
        if self.state().known.switch.as_ref().is_some_and(|switch| switch.result.is_none()) {
            self.step("Abort");
        }
        // First of all: a promotion still under way would otherwise take effect after writers were let in. The other site
        // need not answer if the old one knows that none was sent.
        let own = self.state().attempt.clone();
        let unsent = match (writers(old, &old.active), own) {
            (Ok(Some(writers)), Some(own)) => {
                steps::is_unsent(&writers.root, &pair.id, &own).await.unwrap_or(false)
            }
            (Ok(_) | Err(_), _) => false,
        };
        let follows = if unsent {
            // It is asked all the same, because a user may have promoted it.
            tokio::time::timeout(ASK_FOLLOWER, take_back(&pair)).await.ok().and_then(Result::ok)
        } else {
            Some(take_back(&pair).await?)
        };
        if follows == Some(false) {
            return Ok(false);
        }
        let_in(old, &pair, &old.active).await?;
        // The attempt's word at a silent site is void then, but asks for this again as long as it is there.
        Ok(follows.is_some() || take_back(&pair).await.unwrap_or(true))
    }

    /// Lets writers into the active site when a new file cannot continue a switch. Uses the file with which the switch
    /// began. Returns `false` if writers are still kept out.
    pub(super) async fn leave_switch(&self) -> bool {
        let open = self.state().open_switch.clone();
        let Some((old, to)) = open else { return true };
        let problem = match (self.let_in_again(&old, &to).await, pair(&old, &to)) {
            (Ok(true), _) => {
                settle(&mut self.state().known, &old.active);
                None
            }
            (Ok(false), Ok(pair)) => match raise(&old, &pair, &to).await {
                Ok(()) => welcome(&old, &pair, &to).await,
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
        let (pair, writers) = (pair(old, to)?, writers(old, &old.active)?);
        self.begin_anew(&old.active, to);
        self.step("Verify");
        self.may_switch(old, to).await?;
        let attempt = attempt(&pair).await?;
        if let Some(writers) = &writers {
            steps::note_unsent(&writers.root, &pair, &attempt).await?;
            self.state().attempt = Some(attempt.clone());
            // An agent that has ended may have kept them out. They do not wait for the comparison of all keys.
            permissions::give_back(&writers.root, &pair.id).await?;
        }
        // A resync may be what the switch needs.
        let copying = self.run_request(old)?;
        // The mirror runs on during the fence: one that starts anew would keep writers waiting.
        let copied = tokio::select! {
            ended = self.mirror(copying) => return Err(refused(format!("the mirror ended: {ended:?}"))),
            never = self.keep_ahead(old, &pair.id, true) => match never {},
            copied = Box::pin(self.keep_out(old, &request, writers.as_ref(), closed)) => copied?,
        };
        let closed = *closed;
        if copied.is_none() {
            tokio::time::timeout(DRAIN_LIMIT, self.drain(&request)).await.map_err(|_| undrained())??;
        }
        self.step("Compare");
        let again = || self.compared(&request, writers.as_ref(), copied.as_ref());
        let compared = async {
            if let (None, Some(copied)) = (&writers, &copied) {
                // Their writes would also look like differences.
                stand_still(&pair, &request, copied.changes.through, &old.active).await?;
            }
            let compared = again().await?;
            match &writers {
                Some(writers) => {
                    let sends = steps::sends(&writers.root, &pair.id, &attempt);
                    let (holds, sends) = tokio::join!(permissions::holds(writers), sends);
                    holds?;
                    sends?;
                }
                None if copied.is_some() => {}
                None => stand_still(&pair, &request, compared.revision, &old.active).await?,
            }
            Ok::<VerifyResult, Problem>(compared)
        };
        let (mut tries, mut compared) = (1, self.in_time(closed, Box::pin(compared)).await?);
        self.step("Promote");
        let term = loop {
            let head = copied.as_ref().map_or(0, |copied| copied.changes.through);
            let head = head.max(compared.revision).max(self.reading(&old.active).revision);
            let above = (old.revisions == Revisions::Rising).then(|| head.saturating_add(revisions::MARGIN));
            match promote_above(&pair, &attempt, &compared, to, above).await {
                Ok(term) => break term,
                // The last transaction of the mirror may have come after the comparison.
                Err(error) if tries == PROMOTIONS || copied.is_none() => return Err(error.into()),
                Err(_) => compared = self.in_time(closed, Box::pin(again())).await?,
            }
            tries += 1;
        };
        if old.revisions == Revisions::Rising {
            raise(old, &pair, to).await?;
        }
        self.state().known.recorded = Some(to.to_owned());
        self.step(SwitchStep::REVERSE);
        // The result does not matter here: the records say what is left to do.
        drop(welcome(old, &pair, to).await);
        let_expire(&pair, to).await;
        let lost = lost(&pair, &request, writers.as_ref(), compared.revision, &old.active).await;
        if lost.is_some() && old.site.is_some() {
            // The records now ask for `end_switch`, which lists them.
            return Ok(());
        }
        reverse_from(&pair, term.checked_sub(1), term, to, Scan::new(0)).await?;
        self.finish(lost);
        Ok(())
    }

    /// Keeps writers out of the active side, and waits until the other one has all that they have written. `None` if it
    /// is not known what that is.
    async fn keep_out(
        &self,
        old: &AgentConfig,
        request: &RunRequest,
        writers: Option<&Writers>,
        closed: &mut Option<Instant>,
    ) -> Result<Option<Copied>, Problem> {
        let is_ahead =
            || old.revisions != Revisions::Rising || self.gap(old).is_some_and(|gap| gap < SMALL_GAP);
        let too_slow =
            || refused("the follower's revision is not raised as fast as clients write".to_owned());
        let raised = async {
            while !is_ahead() {
                tokio::time::sleep(GAP_AGAIN).await;
            }
        };
        tokio::time::timeout(DRAIN_LIMIT, raised).await.map_err(|_| too_slow())?;
        let equal = self.approach(request, writers).await?;
        if old.revisions == Revisions::Rising && self.gap(old).is_some_and(|gap| gap > LARGE_GAP) {
            return Err(too_slow());
        }
        self.step("Fence");
        let removed = match (&old.fence, writers) {
            (Some(Fence::Roles { .. }), Some(writers)) => {
                *closed = Some(Instant::now());
                Some(self.in_time(*closed, async { Ok(permissions::remove(writers).await?) }).await?)
            }
            // The user has confirmed that the writers are stopped.
            (Some(Fence::Manual | Fence::Stopped { .. }), None) => None,
            (_, _) => return Err(refused("there is no fence".to_owned())),
        };
        self.step("Drain");
        let confirmed = async {
            let Some((writers, removed)) = writers.zip(removed.as_ref()) else { return Ok(()) };
            permissions::confirm(writers, removed).await
        };
        let drained = async {
            // At the same time, because writers wait for every round trip.
            let (confirmed, changes) = tokio::join!(confirmed, changes(request, writers, equal));
            confirmed?;
            let Some(changes) = changes else { return Ok(None) };
            let last = last(&changes);
            self.copied(last).await?;
            Ok::<_, Problem>(Some(Copied { equal, last, changes }))
        };
        let drained = async { tokio::time::timeout(DRAIN_LIMIT, drained).await.map_err(|_| undrained())? };
        match self.in_time(*closed, Box::pin(drained)).await? {
            // To compare all keys takes too long for writers to wait.
            None if writers.is_some() => Err(refused("it is not known what was written last".to_owned())),
            copied => Ok(copied),
        }
    }

    /// Compares both sides while clients write on, and then what has changed meanwhile, until little is left and the target
    /// gets that soon. Returns the revision of the source up to which both sides were equal.
    async fn approach(&self, request: &RunRequest, writers: Option<&Writers>) -> Result<i64, Problem> {
        let mut equal = self.equal(request).await?.revision;
        let near = async {
            let mut rounds = 0;
            loop {
                let Some((verdict, changes)) = newly_equal(request, writers, equal).await? else {
                    if writers.is_none() {
                        // They are stopped already, however long the rest takes.
                        return Ok(equal);
                    }
                    tokio::time::sleep(COMPARE_AGAIN).await;
                    equal = self.equal(request).await?.revision;
                    continue;
                };
                (equal, rounds) = (verdict.revision, rounds + 1);
                // With the fence it will take no longer, because clients write nothing more then.
                let Ok(copied) = tokio::time::timeout(SOON, self.copied(last(&changes))).await else {
                    continue;
                };
                copied?;
                if changes.events.len() <= FEW || rounds >= COMPARISONS {
                    return Ok(equal);
                }
            }
        };
        tokio::time::timeout(DRAIN_LIMIT, near).await.map_err(|_| undrained())?
    }

    /// Waits until the target has everything up to this revision of the source. The caller sets the deadline.
    async fn copied(&self, last: i64) -> Result<(), Problem> {
        loop {
            {
                let report = self.shared_report.read();
                if report.view.as_ref().is_some_and(|view| view.exact && view.revision >= last) {
                    return Ok(());
                }
                // Writers do not wait for what only a user can change.
                let denied = report
                    .target_refusal
                    .as_ref()
                    .filter(|refusal| refusal.since.elapsed() >= REFUSED && refusal.denial.is_some());
                let stopped = report.stopped.as_ref().map(ToString::to_string);
                if let Some(why) = stopped.or_else(|| denied.map(|refusal| refusal.text.clone())) {
                    return Err(refused(why));
                }
            }
            tokio::time::sleep(COPIED_AGAIN).await;
        }
    }

    /// Does what is left to do before the promotion, and gives up when roles have been fenced for too long. A user who has
    /// stopped the writers decides how long they wait.
    async fn in_time<T>(
        &self,
        closed: Option<Instant>,
        step: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let Some(closed) = closed else { return step.await };
        if let Ok(done) = tokio::time::timeout_at((closed + KEPT_OUT).into(), step).await {
            return done;
        }
        let trouble = self.shared_report.read().trouble().map(|trouble| format!(" ({})", trouble.text));
        Err(refused(format!(
            "the last writes were not copied and compared within {} s{}, and writers wait no longer",
            KEPT_OUT.as_secs(),
            trouble.unwrap_or_default()
        )))
    }

    /// Compares both sides once more: only the keys that have changed, if they are known.
    async fn compared(
        &self,
        request: &RunRequest,
        writers: Option<&Writers>,
        copied: Option<&Copied>,
    ) -> Result<VerifyResult, Problem> {
        let Some(Copied { equal, last, changes }) = copied else { return self.equal(request).await };
        let (target, id) = (&request.target, &request.settings.id);
        let stand = stand(target, id).await?;
        let verdict = verify_changed(&stand, target, id, &changes.events).await?;
        let verdict = match no_difference(verdict) {
            Ok(verdict) => verdict,
            // A lease may have ended since the changes were read.
            Err(_) => match newly_equal(request, writers, *equal).await? {
                Some((verdict, _)) => verdict,
                None => return self.equal(request).await,
            },
        };
        if verdict.revision < *last {
            return Err(refused(format!(
                "the target has changes up to revision {} only, and the last write had revision {last}",
                verdict.revision
            )));
        }
        Ok(verdict)
    }

    /// Finishes a switch whose new site is active already.
    pub(super) async fn end_switch(&self, old: &AgentConfig, to: &str, term: u64) -> RunOutcome {
        match self.end_steps(old, to, term).await {
            Ok(Ending::Reversed) => self.finish(None),
            Ok(Ending::NeedsApproval) => return self.bring_back(old, to, term).await,
            Err(problem) => {
                tracing::error!(reason = %problem.reason, "{}", problem.message);
                self.state().known.problem = Some(problem);
                tokio::time::sleep(RECORDS_AGAIN).await;
            }
        }
        RunOutcome::Again
    }

    /// Writers that are still kept out of the new site are reported first, because they keep applications from working.
    async fn end_steps(&self, old: &AgentConfig, to: &str, term: u64) -> Result<Ending, Problem> {
        let waits = |problem: Problem| unfinished(to, &old.active, &problem.message);
        let pair = pair(old, to).map_err(waits)?;
        self.begin(&old.active, to);
        if !self.state().known.switch.as_ref().is_some_and(Switch::is_promoted) {
            self.step(SwitchStep::REVERSE);
        }
        raise(old, &pair, to).await?;
        let kept_out = welcome(old, &pair, to).await;
        let_expire(&pair, to).await;
        if old.site.is_some() {
            loss::retire(&pair.old, &pair.id, term).await.map_err(|error| waits(error.into()))?;
            withdraw(old, &pair.id, &old.active).await.map_err(waits)?;
            let (request, writers) = (engine_settings::run_request(old, false)?, writers(old, &old.active)?);
            let copied = self.reading(to).checkpoint.map_or(0, |stored| stored.position.whole());
            if lost(&pair, &request, writers.as_ref(), copied, &old.active).await.is_some() {
                return Ok(Ending::NeedsApproval);
            }
        }
        let Err(error) = reverse_from(&pair, term.checked_sub(1), term, to, Scan::new(0)).await else {
            return Ok(Ending::Reversed);
        };
        let unfinished = waits(error.into());
        Err(kept_out.map_or(unfinished.clone(), |Problem { reason, message }| Problem {
            reason,
            message: format!("{message} {}", unfinished.message),
        }))
    }

    /// Lists the changes that only a returned site has, after the other site was promoted without it, and lets it
    /// follow once a user has approved that. Nothing is merged.
    pub(super) async fn bring_back(&self, old: &AgentConfig, to: &str, term: u64) -> RunOutcome {
        let (problem, again, listed) = match self.come_back(old, to, term).await {
            Ok(None) => return RunOutcome::Again,
            Ok(Some((problem, revision))) => (problem, RECHECK_INTERVAL, Some(revision)),
            Err(problem) => (problem, SWITCH_AGAIN, None),
        };
        tracing::warn!(reason = %problem.reason, "{}", problem.message);
        {
            let mut state = self.state();
            (state.known.switching, state.known.problem) = (false, Some(problem));
        }
        loop {
            drop(tokio::time::timeout(again, self.stand_still()).await);
            // A new list reads all keys, and only a write to the returned site adds to the loss.
            let (Some(revision), Ok(pair)) = (listed, pair(old, to)) else { return RunOutcome::Again };
            if !is_at(&pair, revision).await {
                return RunOutcome::Again;
            }
        }
    }

    /// The problem that a user must approve first, with the revision of the returned site; `None` once the site follows.
    async fn come_back(
        &self,
        old: &AgentConfig,
        to: &str,
        term: u64,
    ) -> Result<Option<(Problem, i64)>, Problem> {
        let pair = pair(old, to)?;
        let request = engine_settings::run_request(old, false)?;
        let listed = self.reading(&old.active).sight.records().map(Records::term);
        self.begin_anew(&old.active, to);
        self.step("Fence");
        let writers = writers(old, &old.active)?;
        if writers.is_some() {
            loss::retire(&pair.old, &pair.id, term).await?;
            withdraw(old, &pair.id, &old.active).await?;
        }
        raise(old, &pair, to).await?;
        if let Some(problem) = welcome(old, &pair, to).await {
            return Err(problem);
        }
        self.step("List");
        let (found, counts) = survey(&pair, &old.active, term).await?;
        keep(&pair, &found).await?;
        if old.requests.resync.as_ref() != Some(&found.hash) {
            let Counts { missing, differing, extra, .. } = counts;
            let plan = WaitingPlan {
                hash: found.hash.clone(),
                adds: missing,
                overwrites: differing,
                deletes: extra,
            };
            self.state().known.plan = Some(plan);
            return Ok(Some((returned(old, &found, to), found.revision)));
        }
        self.step(SwitchStep::REVERSE);
        let late = lost(&pair, &request, writers.as_ref(), found.revision, &old.active).await;
        let begins = Scan { approved: true, ..Scan::new(0) };
        reverse_from(&pair, listed, term, to, begins).await?;
        let description = describe_lost(&found, to);
        self.finish(Some(late.map_or(description.clone(), |late| format!("{description}. {late}"))));
        Ok(None)
    }

    /// Copies until the target has everything that the source has now.
    async fn drain(&self, request: &RunRequest) -> Result<(), Problem> {
        let mut request = request.clone();
        request.settings.mode = Mode::Once;
        match self.mirror(request).await {
            Ended::Stopped(Stop::Done) => Ok(()),
            Ended::Stopped(stop) => Err(refused(stop.to_string())),
            Ended::Told => Err(refused("the mirror was asked to stop".to_owned())),
        }
    }

    /// Compares both sides; retries for a while if that is not possible yet.
    async fn equal(&self, request: &RunRequest) -> Result<VerifyResult, Problem> {
        let mut tries = 0;
        loop {
            match verify(&request.source, &request.target, &request.settings.id).await {
                Ok(verdict) => {
                    self.note(&verdict);
                    return no_difference(verdict);
                }
                Err(error) if tries == COMPARISONS => return Err(refused(error.to_string())),
                Err(_) => tokio::time::sleep(COMPARE_AGAIN).await,
            }
            tries += 1;
        }
    }

    /// Records the start of a switch, or its continuation.
    fn begin(&self, from: &str, to: &str) {
        let switch = self.state().known.switch.clone();
        match switch {
            Some(switch) if switch.to == to && switch.result.is_none() => self.state().known.switching = true,
            Some(_) | None => self.begin_anew(from, to),
        }
    }

    pub(super) fn begin_anew(&self, from: &str, to: &str) {
        let mut state = self.state();
        (state.known.switching, state.known.notice) = (true, None);
        let switch = Switch { from: from.to_owned(), to: to.to_owned(), ..Switch::default() };
        state.known.switch = Some(switch);
    }

    /// Ends the current step, and begins the next one.
    pub(super) fn step(&self, name: &str) {
        tracing::info!(step = name, "a step of the switch begins");
        let mut state = self.state();
        let Some(switch) = &mut state.known.switch else { return };
        let now = Timestamp::now();
        switch.end_step(now);
        switch.steps.push(SwitchStep { name: name.to_owned(), started_at: now, finished_at: None });
        let old = switch.steps.len().saturating_sub(STEPS);
        switch.steps.drain(..old);
    }

    pub(super) fn finish(&self, lost: Option<String>) {
        let mut state = self.state();
        state.known.switching = false;
        let Some(switch) = &mut state.known.switch else { return };
        switch.end(Timestamp::now(), SwitchResult::Done);
        switch.lost = lost;
    }
}

/// How the steps after a promotion have ended.
enum Ending {
    Reversed,
    /// The old site has taken writes after the last copy.
    NeedsApproval,
}

/// Raises the revision of the site that has become active, if its promotion asks for that.
pub(super) async fn raise(config: &AgentConfig, pair: &BothSides, site: &str) -> Result<(), Problem> {
    let rises = config.revisions == Revisions::Rising;
    let access = if rises { strongest_access(config, site) } else { pair.new.clone() };
    revisions::raise(&access, site, &pair.id, rises).await.map_err(|error| Problem {
        reason: ProblemReason::WritersKeptOut,
        message: format!(
            "{site} is promoted, but applications are not sent there until its revision is raised: {error}. The agent keeps \
             retrying."
        ),
    })
}

/// Gives the writers of a site the permissions back that a fence took from them.
async fn let_in(config: &AgentConfig, pair: &BothSides, site: &str) -> Result<(), Problem> {
    let access = if site == config.active { &pair.old } else { &pair.new };
    let fenced = records(access, &pair.id).await.map(|records| records.keys.fenced && records.is_active());
    // The other agent may have made it a follower meanwhile, whose fence stays.
    if fenced == Some(false) {
        return Ok(());
    }
    match writers(config, site)? {
        Some(writers) => {
            if permissions::give_back(&writers.root, &pair.id).await? {
                tracing::info!("writers of {site} have their permissions again");
            }
            Ok(())
        }
        // If a fence took permissions there, the records will say so once they can be read again.
        None if fenced.is_none() => Ok(()),
        None => {
            let message = format!(
                "a switch removed permissions of the writers of {site}, but the file no longer has root's credentials \
                 to restore them: add fence with its roles and root again"
            );
            Err(Problem { reason: ProblemReason::FenceRefused, message })
        }
    }
}

/// Lets keys of the new site expire that had a lease at the old one. If that fails, it is tried again as long as the new
/// site is copied from.
pub(super) async fn let_expire(pair: &BothSides, site: &str) {
    if let Err(error) = expire(&pair.new, &pair.id, &pair.back).await {
        tracing::warn!("keys of {site} that had a lease do not expire yet: {error}");
    }
}

/// Whether roles of the active site's writers may be fenced.
async fn is_fenced(old: &AgentConfig) -> bool {
    let (Some(Fence::Roles { .. }), Ok(request)) = (&old.fence, engine_settings::run_request(old, false))
    else {
        return false;
    };
    records(&request.source, &request.settings.id).await.is_none_or(|records| records.keys.fenced)
}

/// Lets writers into the site that has become active. Returns what prevents that; the records keep saying so until it
/// is done.
pub(super) async fn welcome(config: &AgentConfig, pair: &BothSides, site: &str) -> Option<Problem> {
    let Err(problem) = let_in(config, pair, site).await else {
        if let Err(error) = loss::end_opening(&pair.new, &pair.id).await {
            tracing::warn!("the key `opening` of {site} was not deleted: {error}");
        }
        return None;
    };
    let problem = kept_out(site, &problem.message);
    tracing::error!(reason = %problem.reason, "{}", problem.message);
    Some(problem)
}

fn no_difference(verdict: VerifyResult) -> Result<VerifyResult, Problem> {
    let Counts { missing, differing, extra, .. } = verdict.counts;
    if missing + differing + extra == 0 {
        return Ok(verdict);
    }
    Err(refused(format!(
        "the follower lacks {missing} keys, has {extra} additional ones, and {differing} differ"
    )))
}

fn undrained() -> Problem {
    refused(format!("the target did not catch up with the source within {} s", DRAIN_LIMIT.as_secs()))
}

/// What was copied before writers were kept out.
struct Copied {
    /// Up to this revision of the source both sides were found equal.
    equal: i64,
    /// Revision of the last write.
    last: i64,
    /// What has changed between.
    changes: Changes,
}

impl From<VerifyError> for Problem {
    fn from(error: VerifyError) -> Self {
        refused(error.to_string())
    }
}

/// Compares the keys that have changed since both sides were equal. `None` if they are not known.
async fn newly_equal(
    request: &RunRequest,
    writers: Option<&Writers>,
    since: i64,
) -> Result<Option<(VerifyResult, Changes)>, Problem> {
    let (target, id) = (&request.target, &request.settings.id);
    let stand = stand(target, id).await?;
    let Some(changes) = changes(request, writers, since).await else { return Ok(None) };
    let verdict = verify_changed(&stand, target, id, &changes.events).await?;
    Ok(Some((no_difference(verdict)?, changes)))
}

/// Revision of the last change.
fn last(changes: &Changes) -> i64 {
    changes.events.last().map_or(0, |event| event.revision)
}

/// The changes of the source after this revision, if they are known. The writers' root may watch all keys.
async fn changes(request: &RunRequest, writers: Option<&Writers>, since: i64) -> Option<Changes> {
    let (side, settings) = (writers.map_or(&request.source, |writers| &writers.root), &request.settings);
    let keyspace = settings.config.keyspace().ok()?;
    let changes = changes::changes(side, &settings.id, &keyspace, since).await;
    changes.inspect_err(|error| tracing::info!("the newest changes are not known: {error}")).ok()?
}

/// A user's word that writers are stopped is no fence: if one still writes, its next writes would be lost.
async fn stand_still(pair: &BothSides, request: &RunRequest, since: i64, old: &str) -> Result<(), Problem> {
    match put_since(pair, &request.settings.config, since).await? {
        None => Ok(()),
        Some(key) => Err(refused(format!(
            "clients still write to {old}, although its writers were reported as stopped, for example {}",
            shown(&key)
        ))),
    }
}

pub(super) fn refused(message: String) -> Problem {
    Problem { reason: ProblemReason::SwitchRefused, message }
}

impl From<SwitchError> for Problem {
    fn from(SwitchError(message): SwitchError) -> Self {
        refused(message)
    }
}

impl From<FenceError> for Problem {
    fn from(error: FenceError) -> Self {
        match error {
            FenceError::Refused(message) => Self { reason: ProblemReason::FenceRefused, message },
            FenceError::Failed(message) => refused(message),
        }
    }
}

/// What a user must know before a returned site may follow.
fn returned(config: &AgentConfig, lost: &Lost, to: &str) -> Problem {
    let site = &lost.site;
    let message = format!(
        "{site} has returned after {to} was promoted without it. {}. Nothing is copied. Save the data that you need \
         from {site}; then let {to} overwrite it: {}.",
        describe_lost(lost, to),
        approval(config)
    );
    Problem { reason: ProblemReason::SiteReturned, message }
}

/// Summary of the lost writes.
fn describe_lost(lost: &Lost, to: &str) -> String {
    let Lost { site, put_count, delete_count, puts, deletes, since, .. } = lost;
    let names = puts.iter().map(|put| put.key.as_str()).chain(deletes.iter().map(String::as_str));
    let names: Vec<&str> = names.take(NAMED).collect();
    let named = if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) };
    let scan = if *since == 0 { "; a scan had not ended, so all differences are listed" } else { "" };
    format!(
        "{put_count} keys were put at {site} that {to} never got, and {delete_count} were deleted there or exist only at {to}{named}; the values that \
         they replaced are unknown{scan}. quorate mirror lost shows the list that is stored at {to}"
    )
}

/// Summary of writes to the old site after the last copy.
async fn lost(
    pair: &BothSides,
    request: &RunRequest,
    writers: Option<&Writers>,
    since: i64,
    old: &str,
) -> Option<String> {
    let skips = request.settings.config.leases == LeasePolicy::Skip;
    let put = |event: WatchEvent| {
        let is_copied = event.change.value.is_some() && !(skips && event.change.lease != 0);
        is_copied.then_some(event.change.key)
    };
    let keys = match changes(request, writers, since).await {
        Some(changes) => Ok(changes.events.into_iter().filter_map(put).collect::<BTreeSet<_>>()),
        None => put_since(pair, &request.settings.config, since).await.map(|key| key.into_iter().collect()),
    };
    match keys {
        Ok(keys) if keys.is_empty() => None,
        Ok(keys) => {
            let named: Vec<String> = keys.iter().take(NAMED).map(|key| shown(key)).collect();
            Some(format!(
                "{} keys were written at {old} after the last copy, although its writers were reported as stopped; \
                 these writes are lost: {}",
                keys.len(),
                named.join(", ")
            ))
        }
        Err(SwitchError(error)) => {
            Some(format!("cannot find out which keys were written to {old} after the last copy: {error}"))
        }
    }
}

/// Access to both sides for a switch.
pub(super) fn pair(old: &AgentConfig, to: &str) -> Result<BothSides, Problem> {
    let renames = old
        .mappings
        .iter()
        .any(|prefixes| prefixes.values().any(|one| prefixes.values().any(|other| one != other)));
    if renames && !old.ignore.is_empty() && old.ignore_site.is_none() {
        return Err(refused(
            "the mappings rename keys, so ignoreSite must say which site's names the ignore patterns match"
                .to_owned(),
        ));
    }
    let there = engine_settings::run_request(old, false)?;
    let back = engine_settings::run_request(&old.with_active(to), false)?;
    Ok(BothSides { id: there.settings.id, old: there.source, new: there.target, back: back.settings.config })
}
