//! Runs an agent: reads its file regularly, and restarts the engine when the content has changed.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::{LocalBoxFuture, join_all};
use jiff::Timestamp;
use quorate_etcd::credential_files;

use super::config::{AgentConfig, Requests, RunState};
use super::duty::{Duty, Sight};
use super::engine_settings::site_access;
use super::next_action::{NextAction, SiteKeys, agreed_term, next_action, unknown};
use super::report::AgentFacts;
use super::sites::{Reader, Reading, records};
use super::status::{AgentPhase, AgentStatus, Problem, ProblemReason, SwitchResult, Verification};
use super::withdraw::withdraw;
use super::{engine_settings, report};
use crate::client::connect::Access;
use crate::config::{Config, MirrorId};
use crate::run::{Ended, Report, RunRequest, SharedReport, run};
use crate::stop::Stop;
use crate::store::checkpoint::{FIRST_TERM, SiteRole};
use crate::switchover::steps::{Attempt, expire};
use crate::verify::{VerifyResult, verify};

/// How often the file is read.
const READ_AGAIN: Duration = Duration::from_secs(1);
/// How often each site's records are read.
const SITES_AGAIN: Duration = Duration::from_secs(1);
/// How often the duty is derived from the newest readings.
const DUTY_AGAIN: Duration = Duration::from_millis(200);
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
    /// The latest term, and when this agent first saw it.
    pub(super) term_seen: Option<(u64, Instant)>,
}

impl State {
    /// The sites' records as they were last read, in the order of the file.
    fn records(&self) -> [Option<SiteKeys>; 2] {
        self.known
            .readings
            .each_ref()
            .map(|reading| reading.sight.records().map(|records| records.keys.clone()))
    }

    /// The last term in which the file and the records named the same site, from the last readings or from memory.
    pub(super) fn agree(&mut self, config: &AgentConfig) -> Option<u64> {
        self.agreed = agreed_term(config, &self.records()).or(self.agreed);
        self.agreed.or(config.agreed_term)
    }

    /// Takes over a reading of a site.
    fn note(&mut self, config: &AgentConfig, site: &str, reading: Reading) {
        config.of_site(site, self.known.readings.each_mut()).update(reading);
        // The first site alone may name an active site that the second one is about to contradict.
        if self.known.readings.iter().all(|reading| reading.at.is_some()) {
            self.known.published = self.known.situation(config).published();
        }
        let term = self.known.published.as_ref().map(|active| active.term);
        if term != self.term_seen.map(|(term, _)| term) {
            self.term_seen = term.map(|term| (term, Instant::now()));
        }
    }
}

impl Agent {
    /// An agent that has not started yet.
    pub fn new(config: AgentConfig, shared_report: SharedReport) -> Self {
        let known = AgentFacts {
            started_at: Some(Timestamp::now()),
            done: config.done.clone(),
            published: config.last_active.clone(),
            ..AgentFacts::default()
        };
        let state = State {
            config,
            known,
            unread: false,
            agreed: None,
            attempt: None,
            open_switch: None,
            term_seen: None,
        };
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
        let kept_out = notice.filter(|notice| notice.reason.keeps_writers_out());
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
            let config = self.state().config.clone();
            tokio::select! {
                ended = self.follow(&config) => return ended,
                next = self.changed(file, &config) => {
                    tracing::info!(fingerprint = next.fingerprint, "the file has changed; the agent continues with the \
                        new one");
                    self.take(next);
                }
            }
        }
    }

    /// Waits until the file has new, valid content.
    async fn changed(&self, file: &Path, config: &AgentConfig) -> AgentConfig {
        let mut clock = tokio::time::interval(READ_AGAIN);
        loop {
            clock.tick().await;
            let next = read(file).map_err(|error| error.to_string());
            let before = std::mem::replace(&mut self.state().known.file_error, next.as_ref().err().cloned());
            match next {
                Ok(next) if self.says_more(config, &next) => return next,
                Err(error) if before.as_ref() != Some(&error) => {
                    tracing::warn!("{error}; the agent continues with the last valid content");
                }
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Whether the new file matters to this running agent. `agreedTerm` does not while the agent already copies as
    /// wished, and `done` and `lastActive` only matter to the next agent.
    fn says_more(&self, config: &AgentConfig, next: &AgentConfig) -> bool {
        let next = AgentConfig {
            done: config.done.clone(),
            last_active: config.last_active.clone(),
            ..next.clone()
        };
        let same_wish = AgentConfig { agreed_term: config.agreed_term, ..next.clone() };
        let differs = self.state().known.recorded.as_ref().is_some_and(|recorded| *recorded != config.active);
        same_wish != *config || (next != *config && differs)
    }

    /// What a user must decide before anything is copied. A switch that is under way, or is being finished, is none: it may
    /// keep writers out.
    pub fn decision(&self) -> Option<Stop> {
        // The agent of a pair is needed for a failover, whatever keeps it from copying.
        let stop = self.report().stopped.filter(|_| self.state().config.site.is_none())?;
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
        let is_reordered = state.config.sites[0].name != config.sites[0].name;
        let is_another = state.config.id != config.id;
        let known = &mut state.known;
        if is_reordered || is_another {
            known.readings = Default::default();
        }
        known.published.take_if(|_| is_another);
        known.readiness = None;
        (known.problem, known.notice, known.recorded, known.plan) = (None, None, None, None);
        // The records will say whether a switch that was under way has ended.
        known.switching = false;
        state.config = config;
    }

    /// Decides from etcd's records: a change of the file alone never swaps source and target.
    fn check_records(&self, config: &AgentConfig) -> NextAction {
        let mut state = self.state();
        let records = state.records();
        let next_action = next_action(config, &records, state.agree(config));
        state.unread = records.iter().any(Option::is_none);
        let unread = state.unread;
        if let NextAction::Switch { old, to }
        | NextAction::TakeBack { old, to }
        | NextAction::Reverse { old, to, .. } = &next_action
        {
            if old.fences_roles() && engine_settings::writers(old, &old.active).is_ok() {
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

    /// The last reading of a site.
    pub(super) fn reading(&self, site: &str) -> Reading {
        let state = self.state();
        state.known.reading(&state.config, site).clone()
    }

    async fn read_site(&self, config: &AgentConfig, site: &str, reader: &mut Reader<'_>) {
        let attempt = self.state().attempt.clone();
        let reading = reader.read(attempt.as_ref()).await;
        self.state().note(config, site, reading);
    }

    /// Reads both sites now, by new connections.
    async fn read_sites(&self, config: &AgentConfig, id: &MirrorId) {
        let reads = config.sites.iter().map(async |site| {
            let access = site_access(config, &site.name);
            self.read_site(config, &site.name, &mut Reader::new(&access, id)).await;
        });
        join_all(reads).await;
    }

    /// Reads each site again and again.
    async fn watch_sites(&self, config: &AgentConfig, id: &MirrorId) -> Infallible {
        let watch = async |site: &str| {
            let access = site_access(config, site);
            let mut reader = Reader::new(&access, id);
            loop {
                tokio::time::sleep(SITES_AGAIN).await;
                self.read_site(config, site, &mut reader).await;
            }
        };
        let [first, second] = &config.sites;
        tokio::select! {
            never = watch(&first.name) => never,
            never = watch(&second.name) => never,
        }
    }

    /// Resolves when the records ask for something else than copying: records that could not be read before, or that
    /// made the engine stop.
    async fn mismatched(&self, config: &AgentConfig) {
        loop {
            tokio::time::sleep(RECORDS_AGAIN).await;
            let stopped = matches!(self.shared_report.read().stopped, Some(Stop::Site(_) | Stop::Promoted));
            let mut state = self.state();
            if stopped || state.unread {
                let records = state.records();
                if next_action(config, &records, state.agree(config))
                    != NextAction::Follow(Box::new(config.clone()))
                {
                    return;
                }
                state.unread = records.iter().any(Option::is_none);
                state.known.problem = unknown(config, &records, state.known.switch.as_ref());
            }
        }
    }

    /// Resolves when the agent has another duty. A switch is not interrupted, because its own steps change the records. Nor is
    /// an engine when its own site is silent for a moment.
    async fn relieved(&self, config: &AgentConfig, duty: &Duty) {
        loop {
            tokio::time::sleep(DUTY_AGAIN).await;
            let state = self.state();
            let situation = state.known.situation(config);
            let is_silent = config.site.as_ref().is_some_and(|site| *situation.sight(site) == Sight::Silent);
            if !state.known.switching && !is_silent && situation.duty() != *duty {
                return;
            }
        }
    }

    /// Runs with one version of the file. Does not return while copying is impossible or paused.
    async fn follow(&self, config: &AgentConfig) -> Ended {
        let request = engine_settings::run_request(config, false);
        let id = match request
            .and_then(|request| engine_settings::check_pair(config).map(|()| request.settings.id))
        {
            Ok(id) => id,
            Err(problem) => {
                tracing::error!(reason = %problem.reason, "{}", problem.message);
                self.state().known.problem = Some(problem);
                // The other agent of a pair may still switch the sites, and applications here must learn of it.
                let watch = async {
                    match MirrorId::new(&config.id).ok().filter(|_| config.site.is_some()) {
                        Some(id) => self.watch_sites(config, &id).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    never = self.rest() => match never {},
                    never = watch => match never {},
                }
            }
        };
        // The agent of a pair has other duties than copying, which a pause does not end.
        if config.state == RunState::Paused && config.site.is_none() {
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
        let work = async {
            loop {
                if let RunOutcome::Ended(ended) = Box::pin(self.do_duty(config, &id)).await {
                    return ended;
                }
                // Called for its side effect: it stores which requests are done.
                drop(self.status());
                self.forget_report();
            }
        };
        tokio::select! {
            ended = work => ended,
            never = self.watch_sites(config, &id) => match never {},
            never = Box::pin(self.check_readiness(config)) => match never {},
            never = Box::pin(self.count_ignored(config)) => match never {},
        }
    }

    /// Reads both sites, and does what they ask of this agent until that is done or has changed.
    async fn do_duty(&self, config: &AgentConfig, id: &MirrorId) -> RunOutcome {
        let asked = Instant::now();
        self.read_sites(config, id).await;
        let duty = self.state().known.situation(config).duty();
        if self.state().known.observes.take().is_some() {
            self.state().known.notice = None;
        }
        if duty != Duty::Act {
            tracing::info!(?duty, "the agent does not copy");
            // The other agent may close a later fence, which this one must not lift.
            let mut state = self.state();
            (state.open_switch, state.known.switching) = (None, false);
        }
        let observed = async |step: LocalBoxFuture<'_, RunOutcome>| {
            tokio::select! {
                outcome = step => outcome,
                never = self.observe(config) => match never {},
            }
        };
        let stay = async || {
            self.state().known.problem = None;
            std::future::pending().await
        };
        let work = async {
            match &duty {
                Duty::Act if config.state == RunState::Paused => match self.rest().await {},
                Duty::Act => Box::pin(self.act(config)).await,
                Duty::TakeOver { site, term } => {
                    self.retry(self.take_over(config, (site, *term), asked).await).await
                }
                Duty::Refuse => self.retry(self.refuse(config, id).await).await,
                Duty::Open { site } => self.retry(self.open(config, site).await).await,
                Duty::Rejoin { site, term } => self.retry(self.rejoin(config, id, (site, *term)).await).await,
                Duty::Observe => observed(Box::pin(stay())).await,
                Duty::Withdraw { site, .. } => {
                    let step = async {
                        match withdraw(config, id, site).await {
                            Ok(()) => stay().await,
                            failed => self.retry(failed).await,
                        }
                    };
                    observed(Box::pin(step)).await
                }
                Duty::Lift { site, fenced_at } => {
                    observed(Box::pin(async { self.retry(self.lift(config, site, *fenced_at).await).await }))
                        .await
                }
            }
        };
        // After a failover no agent copies from this site, which would see to it.
        let expiry = async {
            let own = config.site.as_ref().map(|site| config.with_active(site));
            match own.and_then(|own| engine_settings::run_request(&own, false).ok()) {
                Some(own) => let_expire(&own.source, id, &own.settings.config).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            outcome = work => outcome,
            () = self.relieved(config, &duty) => RunOutcome::Again,
            never = expiry => match never {},
        }
    }

    async fn act(&self, config: &AgentConfig) -> RunOutcome {
        let next_action = self.check_records(config);
        let work = async {
            match next_action {
                NextAction::Follow(config) | NextAction::NoFence(config) | NextAction::NotAsked(config) => {
                    Box::pin(self.copy(&config)).await
                }
                NextAction::TakeBack { old, to } => self.take_back(&old, &to).await,
                NextAction::Switch { old, to } => self.switch(&old, &to).await,
                NextAction::Return { old, to, term } => self.bring_back(&old, &to, term).await,
                NextAction::Reverse { old, to, term } => self.end_switch(&old, &to, term).await,
            }
        };
        tokio::select! {
            outcome = work => outcome,
            () = self.mismatched(config) => RunOutcome::Again,
        }
    }

    /// Copies, and compares both sides regularly.
    pub(super) async fn copy(&self, config: &AgentConfig) -> RunOutcome {
        self.state().known.switching = false;
        // It was checked before.
        let Ok(request) = self.run_request(config) else {
            return std::future::pending().await;
        };
        let every = config.verify.map(|verify| Duration::from_secs(verify.every_seconds));
        let first =
            if self.is_new(config, |requests| &requests.verify) { Some(Duration::ZERO) } else { every };
        let (source, target) = (request.source.clone(), request.target.clone());
        let (id, keys) = (request.settings.id.clone(), request.settings.config.clone());
        let compare = self.compare(&source, &target, id.clone(), first, every);
        tokio::select! {
            ended = self.mirror(request) => RunOutcome::Ended(ended),
            never = compare => match never {},
            never = self.keep_ahead(config, &id, false) => match never {},
            never = let_expire(&source, &id, &keys) => match never {},
        }
    }

    /// The engine's settings, with a scan if a user has requested one.
    pub(super) fn run_request(&self, config: &AgentConfig) -> Result<RunRequest, Problem> {
        engine_settings::run_request(config, self.is_new(config, |requests| &requests.resync))
    }

    fn is_new(&self, config: &AgentConfig, of: fn(&Requests) -> &Option<String>) -> bool {
        of(&config.requests).is_some() && of(&self.state().known.done) != of(&config.requests)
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
        if let Some(SiteKeys { site, .. }) = records(source, id).await.map(|records| records.keys) {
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
