//! Runs an agent: reads its file regularly, and restarts the engine when the content has changed.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use jiff::Timestamp;
use tokio::time::Instant;

use super::config::{AgentConfig, Fence, RunState};
use super::duty::{Duty, Sight};
use super::environment::{Environment, Etcds};
use super::file::read;
use super::next_action::{Agreement, SiteKeys};
use super::report::AgentFacts;
use super::sites::Reading;
use super::status::{AgentPhase, AgentStatus};
use super::withdraw::keep_writers_out;
use super::{engine_settings, report};
use crate::config::MirrorId;
use crate::run::{Ended, Report, SharedReport};
use crate::stop::Stop;
use crate::switchover::steps::Attempt;

/// How often the file is read.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the duty is derived from the newest readings.
const DUTY_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Pause before the records are read again, after they contradicted the file's direction or a step has failed.
pub(super) const RECORDS_RECHECK_PAUSE: Duration = Duration::from_secs(5);
/// Pause after a failed switch.
pub(super) const SWITCHOVER_RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Pause after a comparison that was not possible, for example before the first sync has ended.
pub(super) const COMPARISON_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A handle to a running agent.
#[derive(Clone)]
pub struct Agent {
    pub(super) shared_report: SharedReport,
    pub(super) environment: Arc<dyn Environment>,
    state: Arc<Mutex<State>>,
}

/// Returns the present content of an agent's file, or why it cannot be used.
pub type ReadFile<'a> = &'a dyn Fn() -> Result<AgentConfig, String>;

/// Which of an agent's tasks run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tasks {
    All,
    /// Only the duties and the readings of both sites.
    Duties,
}

/// An agent's memory.
pub(super) struct State {
    pub(super) config: AgentConfig,
    /// What the agent knows in addition to the engine's report.
    pub(super) known: AgentFacts,
    /// Whether the records of a site were missing or unreadable when they were last checked.
    pub(super) lacks_records: bool,
    /// When the file and the records last named the same site.
    agreement: Agreement,
    /// This agent's last attempt to switch.
    pub(super) attempt: Option<Attempt>,
    /// A switch that may keep writers out: the configuration of its old direction.
    pub(super) open_switch: Option<Box<AgentConfig>>,
    /// The last file that had root's credentials, if the present one is later.
    pub(super) last_with_root: Option<Box<AgentConfig>>,
    /// The term in which this agent has renewed the leases while it finished a switch.
    pub(super) renewed_in: Option<u64>,
}

impl State {
    /// The sites' records as they were last read, in the order of the file.
    pub(super) fn records(&self) -> [Option<SiteKeys>; 2] {
        self.known
            .readings
            .each_ref()
            .map(|reading| reading.sight.records().map(|records| records.keys.clone()))
    }

    /// Updates and returns the last term in which the file and the records named the same site: from the last readings,
    /// else from memory, else from the file.
    pub(super) fn agree(&mut self, config: &AgentConfig) -> Option<u64> {
        let records = self.records();
        self.agreement.update(config, &records)
    }

    /// Stores a reading of a site, and updates the published site.
    pub(super) fn record_reading(&mut self, config: &AgentConfig, site: &str, reading: Reading) {
        config.of_site(site, self.known.readings.each_mut()).update(reading);
        // The first site alone may name an active site that the second one is about to contradict.
        if self.known.readings.iter().all(|reading| reading.at.is_some()) {
            self.known.published = self.known.situation(config).published();
        }
    }
}

impl Agent {
    /// An agent that has not started yet.
    pub fn new(config: AgentConfig, shared_report: SharedReport) -> Self {
        Self::in_environment(config, shared_report, Arc::new(Etcds))
    }

    /// An agent that gets its sites and its engine from `environment`.
    pub fn in_environment(
        config: AgentConfig,
        shared_report: SharedReport,
        environment: Arc<dyn Environment>,
    ) -> Self {
        let known = AgentFacts {
            started_at: Some(Timestamp::now()),
            done: config.done.clone(),
            published: config.last_active.clone(),
            ..AgentFacts::default()
        };
        let state = State {
            config,
            known,
            lacks_records: false,
            agreement: Agreement::default(),
            attempt: None,
            open_switch: None,
            last_with_root: None,
            renewed_in: None,
        };
        Self { shared_report, environment, state: Arc::new(Mutex::new(state)) }
    }

    /// The content of `/status`.
    pub fn status(&self) -> AgentStatus {
        // The lock on the state is taken first, because `switch_to_file` replaces both the file and the report under it.
        let mut state = self.state();
        let report = self.shared_report.read().clone();
        state.known.resynced(report.view.as_ref().and_then(|view| view.resynced), Timestamp::now());
        state.known.synced |= report.view.as_ref().is_some_and(|view| view.synced);
        // Once the target is exact, a scan that was requested has ended.
        if report.view.as_ref().is_some_and(|view| view.exact) {
            let State { config, known, .. } = &mut *state;
            known.done.resync.clone_from(&config.requests.resync);
        }
        report::status(&state.config, &report, &state.known, Instant::now().into_std())
    }

    /// The report for monitoring: the engine's report, the problem that keeps this agent from running an engine, and writers that
    /// are kept out although it copies.
    pub fn report(&self) -> Report {
        let notice = self.state().known.notice.clone();
        let kept_out = notice.filter(|notice| notice.reason.keeps_writers_out());
        let problem = kept_out.or_else(|| self.state().known.problem.clone());
        let report = self.shared_report.read().clone();
        let stopped = problem.map(Stop::Agent).or_else(|| report.stopped.clone());
        Report { stopped, ..report }
    }

    /// Why no engine runs, for the case that nothing has gone wrong.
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
        let read_file = || read(file).map_err(|error| error.to_string());
        tokio::select! {
            ended = self.follow_file_boxed(&read_file, Tasks::All) => ended,
            () = shutdown => Ended::ShutDown,
        }
    }

    /// Carries out the agent's duties until another agent takes over. Unlike [`run`](Self::run), it checks no readiness, counts
    /// no keys and ends no former leases, which need clients of etcd.
    pub fn run_duties<'a>(&'a self, read_file: ReadFile<'a>) -> LocalBoxFuture<'a, Ended> {
        self.follow_file_boxed(read_file, Tasks::Duties)
    }

    /// Boxed, because an `async fn` is compiled again in each crate that polls it.
    fn follow_file_boxed<'a>(&'a self, read_file: ReadFile<'a>, tasks: Tasks) -> LocalBoxFuture<'a, Ended> {
        Box::pin(self.follow_file(read_file, tasks))
    }

    /// Here and below, `select!` is biased, so that a simulated history can be repeated. The branch that runs the engine comes
    /// last: under load it uses up the task's budget, and would starve the branches after it.
    async fn follow_file(&self, read_file: ReadFile<'_>, tasks: Tasks) -> Ended {
        loop {
            let config = self.state().config.clone();
            tokio::select! {
                biased;
                next = self.wait_for_changed_file(read_file, &config) => {
                    tracing::info!(fingerprint = next.fingerprint, "the file has changed; the agent continues with the \
                        new one");
                    self.switch_to_file(next);
                }
                ended = self.follow(&config, tasks) => return ended,
            }
        }
    }

    /// Waits until the file has new, valid content.
    async fn wait_for_changed_file(&self, read_file: ReadFile<'_>, config: &AgentConfig) -> AgentConfig {
        let mut clock = tokio::time::interval(FILE_POLL_INTERVAL);
        loop {
            clock.tick().await;
            let next = read_file();
            let previous_error =
                std::mem::replace(&mut self.state().known.file_error, next.as_ref().err().cloned());
            match next {
                Ok(next) if self.requires_restart(config, &next) => return next,
                Err(error) if previous_error.as_ref() != Some(&error) => {
                    tracing::warn!("{error}; the agent continues with the last valid content");
                }
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Whether the new file requires a restart of the engine. A change of `agreedTerm` alone does not while the agent
    /// already copies in the requested direction, and `done` and `lastActive` only matter to the next agent.
    fn requires_restart(&self, config: &AgentConfig, next: &AgentConfig) -> bool {
        let next = AgentConfig {
            done: config.done.clone(),
            last_active: config.last_active.clone(),
            ..next.clone()
        };
        let with_old_agreed_term = AgentConfig { agreed_term: config.agreed_term, ..next.clone() };
        let copies_other_direction =
            self.state().known.recorded.as_ref().is_some_and(|recorded| *recorded != config.active);
        with_old_agreed_term != *config || (next != *config && copies_other_direction)
    }

    /// The problem that a user must solve before anything is copied, and for which the process may end. `None` for the
    /// agent of a pair; and during a switchover, because an agent that ends then may leave writers kept out.
    pub fn decision(&self) -> Option<Stop> {
        let stop = self.report().stopped?;
        // The agent of a pair is needed for a failover, whatever keeps it from copying.
        if self.state().config.site.is_some() {
            return None;
        }
        let is_switching = if let Stop::Agent(problem) = &stop {
            problem.reason.is_of_switch()
        } else {
            self.state().known.switching
        };
        (!is_switching).then_some(stop)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Clears the engine's report except for the lag, since the target has not become any newer.
    fn forget_report(&self) {
        let mut report = self.shared_report.read();
        *report =
            Report { lag_seconds: report.lag_seconds, copied_at: report.copied_at, ..Report::default() };
    }

    /// Copies nothing until the future is dropped. The reported lag grows meanwhile.
    pub(super) async fn stand_still(&self) -> ! {
        self.shared_report.grow_older().await
    }

    /// Copies nothing during a pause or while the file is invalid. An open switchover is cancelled, so that writers need not wait.
    async fn stand_still_and_cancel_switchover(&self) -> ! {
        let cancelled = async {
            while !self.leave_switch().await {
                tokio::time::sleep(RECORDS_RECHECK_PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            () = cancelled => {}
            never = self.stand_still() => match never {},
        }
        self.stand_still().await
    }

    fn switch_to_file(&self, config: AgentConfig) {
        let current = self.status();
        let mut state = self.state();
        self.forget_report();
        let agreed = current.agreed_term(&state.config.active);
        state.agreement.note(agreed);
        let is_reordered = state.config.sites[0].name != config.sites[0].name;
        let has_other_id = state.config.id != config.id;
        let known = &mut state.known;
        if is_reordered || has_other_id {
            known.readings = Default::default();
        }
        if has_other_id {
            known.published = None;
        }
        known.readiness = None;
        known.problem = None;
        known.notice = None;
        known.recorded = None;
        known.plan = None;
        // The records will say whether a switch that was under way has ended.
        known.switching = false;
        let former = std::mem::replace(&mut state.config, config);
        if matches!(former.fence, Some(Fence::Roles { .. })) {
            state.last_with_root = Some(Box::new(former));
        }
    }

    /// Resolves when the agent's duty has changed. It does not resolve during a switchover, whose own steps change the records, nor
    /// while the agent's own site is silent.
    async fn wait_for_new_duty(&self, config: &AgentConfig, duty: &Duty) {
        loop {
            tokio::time::sleep(DUTY_CHECK_INTERVAL).await;
            let state = self.state();
            let situation = state.known.situation(config);
            let is_silent = config.site.as_ref().is_some_and(|site| *situation.sight(site) == Sight::Silent);
            if !state.known.switching && !is_silent && state.known.is_read() && situation.duty() != *duty {
                return;
            }
        }
    }

    /// Runs with one version of the file. Does not return while copying is impossible or paused.
    async fn follow(&self, config: &AgentConfig, tasks: Tasks) -> Ended {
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
                    if config.site.is_some()
                        && let Ok(id) = MirrorId::new(&config.id)
                    {
                        self.watch_sites(config, &id).await;
                    }
                    std::future::pending().await
                };
                tokio::select! {
                    biased;
                    never = self.stand_still_and_cancel_switchover() => match never {},
                    never = watch => match never {},
                }
            }
        };
        // The agent of a pair has other duties than copying, which a pause does not end.
        if config.state == RunState::Paused && config.site.is_none() {
            tracing::info!("paused: nothing is copied");
            tokio::select! {
                biased;
                never = self.stand_still_and_cancel_switchover() => match never {},
                never = Box::pin(self.end_former_leases(config)), if tasks == Tasks::All => match never {},
            }
        }
        let had_root = self.state().open_switch.as_ref().is_some_and(|old| !old.has_default_fence());
        if (had_root && config.has_default_fence())
            || config.sites.iter().any(|site| engine_settings::writers(config, &site.name).is_err())
        {
            // Only the former file has root's credentials. If this fails, the records still show the fence.
            self.leave_switch().await;
        }
        for endpoint in engine_settings::unencrypted_endpoints(config) {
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
            biased;
            never = self.watch_sites(config, &id) => match never {},
            never = Box::pin(self.check_readiness(config)), if tasks == Tasks::All => match never {},
            never = Box::pin(self.end_former_leases(config)), if tasks == Tasks::All => match never {},
            never = Box::pin(self.keep_counts_current(config)), if tasks == Tasks::All => match never {},
            ended = work => ended,
        }
    }

    /// Reads both sites, and carries out the duty that follows from them until it is done or has changed.
    async fn do_duty(&self, config: &AgentConfig, id: &MirrorId) -> RunOutcome {
        let read_started_at = Instant::now();
        self.read_sites(config, id).await;
        let duty = self.state().known.situation(config).duty();
        if self.state().known.observes.take().is_some() {
            self.state().known.notice = None;
        }
        if duty != Duty::Act {
            tracing::info!("the agent does not copy");
            tracing::debug!(?duty, "its duty");
            // The other agent may close a later fence, which this one must not lift.
            let mut state = self.state();
            state.open_switch = None;
            state.known.switching = false;
        }
        let while_observing = async |step: LocalBoxFuture<'_, RunOutcome>| {
            tokio::select! {
                biased;
                outcome = step => outcome,
                never = self.observe(config) => match never {},
            }
        };
        let idle_without_problem = async || {
            self.state().known.problem = None;
            std::future::pending().await
        };
        let work = async {
            match &duty {
                Duty::Act | Duty::Realign { .. } if config.state == RunState::Paused => {
                    match self.stand_still_and_cancel_switchover().await {}
                }
                Duty::Act => Box::pin(self.act(config)).await,
                Duty::Realign { term, .. } => Box::pin(self.realign(config, id, *term)).await,
                Duty::TakeOver { site, term } => {
                    self.pause_if_failed(self.take_over(config, site, *term, read_started_at).await).await
                }
                Duty::Refuse => self.pause_if_failed(self.refuse(config, id).await).await,
                Duty::Open { site } => self.pause_if_failed(self.open(config, site).await).await,
                Duty::Rejoin { site, term } => {
                    self.pause_if_failed(self.rejoin(config, id, site, *term).await).await
                }
                Duty::Observe => while_observing(Box::pin(idle_without_problem())).await,
                Duty::Withdraw { site, .. } => {
                    let step = async {
                        match keep_writers_out(config, &self.logins(config, id, site), site).await {
                            Ok(()) => idle_without_problem().await,
                            failed => self.pause_if_failed(failed).await,
                        }
                    };
                    while_observing(Box::pin(step)).await
                }
                Duty::Lift { site, fenced_at } => {
                    while_observing(Box::pin(async {
                        self.pause_if_failed(self.lift(config, site, *fenced_at).await).await
                    }))
                    .await
                }
            }
        };
        tokio::select! {
            biased;
            () = self.wait_for_new_duty(config, &duty) => RunOutcome::Again,
            outcome = work => outcome,
        }
    }
}

/// How a duty has ended.
pub(super) enum RunOutcome {
    /// The agent has ended.
    Ended(Ended),
    /// The sites' records have changed, or may have changed.
    Again,
}
