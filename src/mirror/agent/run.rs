//! Runs an agent: reads its file regularly, and restarts the engine when the content has changed.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::LocalBoxFuture;
use jiff::Timestamp;

use super::config::{AgentConfig, Fence, Requests, RunState};
use super::next_action::{NextAction, SiteKeys, agreed_term, next_action, unknown};
use super::report::AgentFacts;
use super::status::{AgentPhase, AgentStatus, Problem, ProblemReason, SwitchResult, Verification};
use super::{engine_settings, report};
use crate::client::connect::{Access, reach};
use crate::client::credential_files;
use crate::client::keys::read_keys;
use crate::config::{Config, MirrorId};
use crate::run::{Ended, Report, RunRequest, SharedReport, run};
use crate::stop::Stop;
use crate::store::checkpoint::{FIRST_TERM, SiteRecord, SiteRole};
use crate::switchover::steps::{Attempt, expire};
use crate::verify::{VerifyResult, verify};

/// How often the file is read.
const READ_AGAIN: Duration = Duration::from_secs(1);
/// Deadline for reading both sites' records.
const RECORDS_DEADLINE: Duration = Duration::from_secs(8);
/// Pause before the records are read again after they contradicted the file's direction.
pub(super) const RECORDS_AGAIN: Duration = Duration::from_secs(5);
/// Pause after a comparison that was not possible, for example before the first sync has ended.
pub(super) const COMPARE_AGAIN: Duration = Duration::from_secs(5);

/// Pause before keys with leases are let expire again.
const EXPIRE_AGAIN: Duration = Duration::from_secs(30);

/// The file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", file.display())]
pub struct InvalidFile {
    /// Path of the file.
    pub file: PathBuf,
    /// What is wrong with it.
    pub problem: String,
}

/// Reads the file, and computes its fingerprint if it has none.
pub fn read(file: &Path) -> Result<AgentConfig, InvalidFile> {
    let invalid = |problem: String| InvalidFile { file: file.to_owned(), problem };
    let bytes = std::fs::read(file).map_err(|error| invalid(error.to_string()))?;
    let text = credential_files::text(&bytes).map_err(|error| invalid(error.to_string()))?;
    let config: AgentConfig = serde_saphyr::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    Ok(if config.fingerprint.is_empty() { config.fingerprinted() } else { config })
}

/// A handle to a running agent.
#[derive(Clone)]
pub struct Agent {
    pub(super) shared_report: SharedReport,
    state: Arc<Mutex<State>>,
}

/// An agent's memory.
pub(super) struct State {
    config: AgentConfig,
    /// What the agent knows in addition to the engine's report.
    pub(super) known: AgentFacts,
    /// Whether the records of a site were missing or unreadable when they were last read.
    unread: bool,
    /// The last term in which this agent saw the file and the records name the same site.
    agreed: Option<u64>,
    /// This agent's last attempt to switch.
    pub(super) attempt: Option<Attempt>,
    /// A switch that may keep writers out: the configuration of its old direction, and its new site.
    pub(super) open_switch: Option<(Box<AgentConfig>, String)>,
}

impl Agent {
    /// An agent that has not started yet.
    pub fn new(config: AgentConfig, shared_report: SharedReport) -> Self {
        let known = AgentFacts {
            started_at: Some(Timestamp::now()),
            done: config.done.clone(),
            ..AgentFacts::default()
        };
        let state = State { config, known, unread: false, agreed: None, attempt: None, open_switch: None };
        Self { shared_report, state: Arc::new(Mutex::new(state)) }
    }

    /// The content of `/status`.
    pub fn status(&self) -> AgentStatus {
        // The file first, then the requests that were done with it: `take` replaces both.
        let mut state = self.state();
        let report = self.shared_report.read().clone();
        state.known.resynced(report.view.as_ref().and_then(|view| view.resynced), Timestamp::now());
        state.known.synced |= report.view.as_ref().is_some_and(|view| view.synced);
        // The scan that was requested has ended by then.
        if report.view.as_ref().is_some_and(|view| view.exact) {
            let State { config, known, .. } = &mut *state;
            known.done.resync.clone_from(&config.requests.resync);
        }
        report::status(&state.config, &report, &state.known, Instant::now())
    }

    /// What monitoring is told: the engine's report, what keeps this agent from running an engine, and writers that are
    /// kept out although it copies.
    pub fn report(&self) -> Report {
        let notice = self.state().known.notice.clone();
        let kept_out = notice.filter(|notice| notice.reason == ProblemReason::WritersKeptOut);
        let problem = kept_out.or_else(|| self.state().known.problem.clone());
        let report = self.shared_report.read().clone();
        let stopped = problem.map(Stop::Agent).or_else(|| report.stopped.clone());
        Report { stopped, ..report }
    }

    /// Why nothing is copied although nothing has gone wrong.
    pub fn idle(&self) -> &'static str {
        match self.status().phase {
            AgentPhase::Paused => "it is paused, and copies nothing",
            AgentPhase::Switching => "the sites are being switched",
            AgentPhase::Starting
            | AgentPhase::InitialSync
            | AgentPhase::Streaming
            | AgentPhase::Resyncing
            | AgentPhase::Stopped => "it has just started",
        }
    }

    /// Mirrors as the file says, until `shutdown` resolves or another agent takes over.
    pub async fn run(&self, file: &Path, shutdown: impl Future<Output = ()>) -> Ended {
        tokio::select! {
            ended = self.boxed(file) => ended,
            () = shutdown => Ended::Told,
        }
    }

    /// Boxed, because an `async fn` is compiled again in each crate that polls it.
    fn boxed<'a>(&'a self, file: &'a Path) -> LocalBoxFuture<'a, Ended> {
        Box::pin(self.follow_file(file))
    }

    async fn follow_file(&self, file: &Path) -> Ended {
        loop {
            let config = {
                let mut state = self.state();
                // The old value belonged to the previous file, or to records that have been read since.
                state.unread = false;
                state.config.clone()
            };
            tokio::select! {
                outcome = self.follow(&config) => match outcome {
                    RunOutcome::Ended(ended) => return ended,
                    RunOutcome::Again => {
                        // Called for its side effect: it stores which requests are done.
                        drop(self.status());
                        self.forget_report();
                    }
                },
                next = self.changed(file, &config) => {
                    tracing::info!(fingerprint = next.fingerprint, "the file has changed; the agent continues with the \
                        new one");
                    self.take(next);
                }
                () = self.mismatched(&config) => self.forget_report(),
            }
        }
    }

    /// Waits until the file has new, valid content.
    async fn changed(&self, file: &Path, config: &AgentConfig) -> AgentConfig {
        let mut clock = tokio::time::interval(READ_AGAIN);
        let mut last_error = None;
        loop {
            clock.tick().await;
            match read(file) {
                Ok(next) if self.says_more(config, &next) => return next,
                Ok(_) => last_error = None,
                Err(error) => {
                    let error = error.to_string();
                    if last_error.as_ref() != Some(&error) {
                        tracing::warn!("{error}; the agent continues with the last valid content");
                        last_error = Some(error);
                    }
                }
            }
        }
    }

    /// Whether the new file matters to this running agent. `agreedTerm` does not while the agent already copies as
    /// wished, and `done` only matters to the next agent.
    fn says_more(&self, config: &AgentConfig, next: &AgentConfig) -> bool {
        let next = AgentConfig { done: config.done.clone(), ..next.clone() };
        let same_wish = AgentConfig { agreed_term: config.agreed_term, ..next.clone() };
        same_wish != *config || (next != *config && self.state().known.recorded.is_some())
    }

    /// What a user must decide before anything is copied. A switch that is under way, or is being finished, is none: it may
    /// keep writers out.
    pub fn decision(&self) -> Option<Stop> {
        let stop = self.report().stopped?;
        let goes_on = if let Stop::Agent(problem) = &stop {
            problem.reason.is_of_switch()
        } else {
            self.state().known.switching
        };
        (!goes_on).then_some(stop)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets what the engine has reported. The target does not become newer by that.
    fn forget_report(&self) {
        let mut report = self.shared_report.read();
        *report = Report { lag_seconds: report.lag_seconds, ..Report::default() };
    }

    /// Copies nothing, until this is dropped. The target grows older meanwhile.
    pub(super) async fn stand_still(&self) -> Infallible {
        self.shared_report.grow_older().await
    }

    /// Stands still for a pause or an invalid file. Writers do not wait for the end of either.
    async fn rest(&self) -> Infallible {
        let left = async {
            while !self.leave_switch().await {
                tokio::time::sleep(RECORDS_AGAIN).await;
            }
        };
        tokio::select! {
            () = left => {}
            never = self.stand_still() => match never {},
        }
        self.stand_still().await
    }

    fn take(&self, config: AgentConfig) {
        let current = self.status();
        let mut state = self.state();
        self.forget_report();
        state.agreed = current.agreed_term(&state.config.active).or(state.agreed);
        let known = &mut state.known;
        (known.problem, known.notice, known.recorded, known.plan) = (None, None, None, None);
        // The records will say whether a switch that was under way has ended.
        known.switching = false;
        state.config = config;
    }

    /// Reads etcd's records, which decide the direction: a change of the file alone never swaps source and target.
    async fn check_records(&self, config: &AgentConfig) -> NextAction {
        let records = records(config, self.attempt().as_ref()).await;
        let next_action = next_action(config, &records, self.agreed(config, &records));
        let mut state = self.state();
        state.unread = records.iter().any(Option::is_none);
        let unread = state.unread;
        if let NextAction::Switch { old, to }
        | NextAction::TakeBack { old, to }
        | NextAction::Reverse { old, to, .. } = &next_action
        {
            if matches!(old.fence, Some(Fence::Roles { .. }))
                && engine_settings::writers(old, &old.active).is_ok()
            {
                state.open_switch = Some((old.clone(), to.clone()));
            }
        } else if !unread {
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
                (known.problem, known.plan) = (unknown(config, &records, known.switch.as_ref()), None);
            }
        }
        match &next_action {
            NextAction::Follow(config) => {
                (known.recorded, known.notice) = (None, None);
                if !unread {
                    settle(known, &config.active);
                }
            }
            NextAction::NoFence(old) | NextAction::NotAsked(old) => {
                known.recorded = Some(old.active.clone());
                let asked = matches!(next_action, NextAction::NoFence(_));
                known.notice = Some(if asked { no_fence(config, old) } else { not_asked(config, old) });
                if !unread {
                    settle(known, &old.active);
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

    fn attempt(&self) -> Option<Attempt> {
        self.state().attempt.clone()
    }

    /// The last term in which the file and the records named the same site, from these records or from memory.
    fn agreed(&self, config: &AgentConfig, records: &[Option<SiteKeys>; 2]) -> Option<u64> {
        let mut state = self.state();
        state.agreed = agreed_term(config, records).or(state.agreed);
        state.agreed.or(config.agreed_term)
    }

    /// Resolves when the records ask for something else than copying: records that could not be read before, or that
    /// made the engine stop.
    async fn mismatched(&self, config: &AgentConfig) {
        let mut clock = tokio::time::interval(RECORDS_AGAIN);
        loop {
            clock.tick().await;
            let stopped = matches!(self.shared_report.read().stopped, Some(Stop::Site(_) | Stop::Promoted));
            if stopped || self.state().unread {
                let records = records(config, self.attempt().as_ref()).await;
                if next_action(config, &records, self.agreed(config, &records))
                    != NextAction::Follow(Box::new(config.clone()))
                {
                    return;
                }
                let mut state = self.state();
                state.unread = records.iter().any(Option::is_none);
                state.known.problem = unknown(config, &records, state.known.switch.as_ref());
            }
        }
    }

    /// Runs with one version of the file. Does not return while copying is impossible or paused.
    async fn follow(&self, config: &AgentConfig) -> RunOutcome {
        if let Err(problem) = engine_settings::run_request(config, false) {
            tracing::error!(reason = %problem.reason, "{}", problem.message);
            self.state().known.problem = Some(problem);
            match self.rest().await {}
        }
        if config.state == RunState::Paused {
            tracing::info!("paused: nothing is copied");
            match self.rest().await {}
        }
        if config.fence.is_none()
            || config.sites.iter().any(|site| engine_settings::writers(config, &site.name).is_err())
        {
            // Only the former file has root's credentials. If this fails, the records say so.
            self.leave_switch().await;
        }
        for endpoint in engine_settings::unencrypted(config) {
            tracing::warn!(
                "{endpoint} is not encrypted, so the certificates of its site are not used; write https://"
            );
        }
        match self.check_records(config).await {
            NextAction::Follow(config) | NextAction::NoFence(config) | NextAction::NotAsked(config) => {
                self.copy(&config).await
            }
            NextAction::TakeBack { old, to } => self.take_back(&old, &to).await,
            NextAction::Switch { old, to } => self.switch(&old, &to).await,
            NextAction::Return { old, to, term } => self.bring_back(&old, &to, term).await,
            NextAction::Reverse { old, to, term } => self.end_switch(&old, &to, term).await,
        }
    }

    /// Copies, and compares both sides regularly.
    pub(super) async fn copy(&self, config: &AgentConfig) -> RunOutcome {
        let done = self.state().known.done.clone();
        let is_new = |of: fn(&Requests) -> &Option<String>| {
            of(&config.requests).is_some() && of(&done) != of(&config.requests)
        };
        // It was checked before.
        let Ok(request) = engine_settings::run_request(config, is_new(|requests| &requests.resync)) else {
            return std::future::pending().await;
        };
        let every = config.verify.map(|verify| Duration::from_secs(verify.every_seconds));
        let first = if is_new(|requests| &requests.verify) { Some(Duration::ZERO) } else { every };
        let (source, target) = (request.source.clone(), request.target.clone());
        let (id, keys) = (request.settings.id.clone(), request.settings.config.clone());
        let compare = self.compare(&source, &target, id.clone(), first, every);
        tokio::select! {
            ended = self.mirror(request) => RunOutcome::Ended(ended),
            never = compare => match never {},
            never = let_expire(&source, &id, &keys) => match never {},
        }
    }

    pub(super) fn note(&self, verdict: &VerifyResult) {
        let counts = verdict.counts;
        tracing::info!(?counts, revision = verdict.revision, "both sides were compared");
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

    pub(super) async fn mirror(&self, request: RunRequest) -> Ended {
        match run(request, self.shared_report.clone(), std::future::pending()).await {
            Ok(ended) => ended,
            // It was checked when the request was built.
            Err(error) => {
                tracing::error!("{error}");
                std::future::pending().await
            }
        }
    }

    /// Compares both sides regularly. Copying stops when this function returns, so it never returns if no comparison is
    /// wanted.
    async fn compare(
        &self,
        source: &Access,
        target: &Access,
        id: MirrorId,
        first: Option<Duration>,
        every: Option<Duration>,
    ) -> Infallible {
        let mut next = first;
        while let Some(wait) = next {
            tokio::time::sleep(wait).await;
            next = match verify(source, target, &id).await {
                Ok(verdict) => {
                    self.note(&verdict);
                    every
                }
                Err(error) => {
                    tracing::info!("both sides were not compared: {error}");
                    Some(COMPARE_AGAIN)
                }
            };
        }
        std::future::pending().await
    }
}

/// Lets keys of the source expire that had a lease at the other site before the source became active. The switch does so
/// first, but it may have failed in that, or its agent has ended. No other keys there have leases of this mirror.
async fn let_expire(source: &Access, id: &MirrorId, keys: &Config) -> Infallible {
    loop {
        if let Some(SiteKeys { site, .. }) = record(source, id, None).await {
            // A follower's keys have such leases as long as it follows.
            let has_followed = site.role == SiteRole::Active && site.term > FIRST_TERM;
            let expired = if has_followed { expire(source, id, keys).await } else { Ok(()) };
            match expired {
                Ok(()) => return std::future::pending().await,
                Err(why) => tracing::warn!(
                    "keys that had a lease at the other site do not expire yet, retrying: {why}"
                ),
            }
        }
        tokio::time::sleep(EXPIRE_AGAIN).await;
    }
}

/// The file requests a switch, but has no fence for it.
fn no_fence(config: &AgentConfig, old: &AgentConfig) -> Problem {
    let (from, to, name) = (&old.active, &config.active, &config.name);
    let remedy = if config.is_in_kubernetes() {
        format!(
            "Stop them, and confirm it for this switch: kubectl quorate mirror switch {name} --to {to} \
             --writers-stopped; or set a fence of roles"
        )
    } else {
        "Stop them, and write fence: Manual; or set a fence of roles".to_owned()
    };
    let message = format!(
        "{from} is still active, although active was changed to {to}: nothing keeps writers out of {from} during a switch. \
         {remedy}; or write active: {from}."
    );
    Problem { reason: ProblemReason::FenceMissing, message }
}

/// The file names a site that is not active, but no switch was requested since the other one became active.
fn not_asked(config: &AgentConfig, old: &AgentConfig) -> Problem {
    let message = format!(
        "{} is still active, although the file says {}: that entry is older than the last switch, and only a change of \
         active requests a switch. Write active: {}; to switch, write active: {} after that.",
        old.active, config.active, old.active, config.active
    );
    Problem { reason: ProblemReason::ActiveMismatch, message }
}

/// Closes a switch in the status that is over: another agent may have finished it, or it was cancelled.
pub(super) fn settle(known: &mut AgentFacts, active: &str) {
    known.switching = false;
    if let Some(switch) = known.switch.as_mut().filter(|switch| switch.result.is_none()) {
        let done = switch.to == active;
        let result = if done { SwitchResult::Done } else { SwitchResult::Aborted };
        switch.end(Timestamp::now(), result);
    }
}

/// Why a run with one version of the file ended.
pub(super) enum RunOutcome {
    /// The agent has ended.
    Ended(Ended),
    /// The sites' records have changed, or may have changed.
    Again,
}

/// The mirror's own keys at both sites, in the order of the file; `None` if a site has none or cannot be read.
async fn records(config: &AgentConfig, attempt: Option<&Attempt>) -> [Option<SiteKeys>; 2] {
    let Ok(request) = engine_settings::run_request(config, false) else { return [None, None] };
    let id = &request.settings.id;
    let (source, target) =
        tokio::join!(record(&request.source, id, attempt), record(&request.target, id, attempt));
    let [first, _] = &config.sites;
    if config.active == first.name { [source, target] } else { [target, source] }
}

/// Reads the mirror's own keys at one site, within a deadline. `attempt` is this agent's last one to switch.
pub(super) async fn record(access: &Access, id: &MirrorId, attempt: Option<&Attempt>) -> Option<SiteKeys> {
    let read = async {
        let client = reach(access).await.ok()?;
        let keys = ["site", "fence", "switch", "unsent"].map(|name| id.key(name));
        let values = read_keys(&client.kv_client(), &keys).await.ok()?.values.into_iter();
        let values: Vec<Option<Vec<u8>>> = values.map(|stored| Some(stored?.value)).collect();
        let [site, fence, switch, unsent] = values.try_into().ok()?;
        let unsent = unsent.zip(attempt).is_some_and(|(token, attempt)| attempt.is(&token));
        let (fenced, begun) = (fence.is_some(), switch.is_some());
        Some(SiteKeys { site: SiteRecord::parse(&site?).ok()?, fenced, begun, unsent })
    };
    tokio::time::timeout(RECORDS_DEADLINE, read).await.ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_utf_16_is_read() {
        let text = "\u{feff}id: default\r\nactive: a\r\nsites: [{name: a, endpoints: []}, {name: b, endpoints: []}]\r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>())
            .unwrap();
        assert_eq!(read(file.path()).unwrap().active, "a");
    }
}
