//! Runs the machine: sends its commands to both sides, returns their answers as events, and provides the clock.

use std::mem::discriminant;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorate_report::mirror::status::WaitingPlan;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::MissedTickBehavior;

use crate::client::compaction::{Heads, compacted_revision, read_heads};
use crate::client::connect::{Access, Connection};
use crate::client::denial::Denial;
use crate::client::error::{ErrorKind, RequestError};
use crate::client::identity::prove_distinct;
use crate::client::leases::Lessor;
use crate::client::quirks::version_warnings;
use crate::client::source::Source;
use crate::client::strays::remove_stray_endpoints;
use crate::client::target::Target;
use crate::client::wire::Reply;
use crate::config::Config;
use crate::engine::lag::Lag;
use crate::engine::machine::{
    Command, Event, GapCheck, MAX_NAMED_KEYS, Machine, Mode, Phase, Refusal, RunSettings, View,
};
use crate::engine::pace::{Pace, Pacer};
use crate::engine::plan::describe;
use crate::keyspace::{InvalidKeyspace, Keyspace, Side};
use crate::patterns::{refuse_globs, warn_of_partial_matches};
use crate::stop::Stop;
use crate::text::shown;

/// Interval of the machine's ticks.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// The first pause after a failure.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The longest pause after failures.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Pause after a mirror has stopped because of a problem, before it checks whether the problem is solved.
const RETRY_AFTER_STOP: Duration = Duration::from_secs(10);
/// Limit of the pause after a stop whose check reads source and target in full. The pause doubles as long as the problem stays.
const MAX_RETRY_AFTER_STOP: Duration = Duration::from_mins(10);
/// After this time source and target are read even if they seem unchanged: the mirror's last write may hide one just before it.
const FULL_READ_INTERVAL: Duration = Duration::from_hours(1);
/// A run that is meant to end (any mode but `Follow`) stops when source or target has denied a request for this long,
/// which allows for a change of credentials.
const MAX_DENIAL_DURATION: Duration = Duration::from_secs(10);
/// Interval at which the compacted revision of the source is read.
const COMPACTION_POLL_INTERVAL: Duration = Duration::from_secs(30);
const SOURCE_LOG: LogMessages = LogMessages { side: "source", begins: "no answer", ends: "answers" };
const TARGET_LOG: LogMessages = LogMessages { side: "target", begins: "no answer", ends: "answers" };
const WRITES_LOG: LogMessages =
    LogMessages { side: "target", begins: "takes no writes", ends: "takes writes" };
/// The error if the source answers everything except progress requests.
const NO_PROGRESS_ANSWERS: &str = "the source does not report the progress of a watch; `etcd grpc-proxy` and balancers that \
                                   spread requests cannot be mirrored from: name the members themselves";
/// Limit of the answers that wait for the machine, which has at most six requests at a time.
const MAX_QUEUED_ANSWERS: usize = 16;

/// What is logged when a problem begins, and when it ends.
#[derive(Clone, Copy)]
struct LogMessages {
    side: &'static str,
    begins: &'static str,
    ends: &'static str,
}

/// Everything needed to run a mirror.
#[derive(Clone, Debug)]
pub struct RunRequest {
    /// Settings of the machine. The epoch is chosen here for each run.
    pub settings: RunSettings,
    pub source: Access,
    pub target: Access,
    /// Limits of the write rate.
    pub pace: Pace,
    /// Whether a glob or a bare prefix is refused, unless the checkpoint has it. In Kubernetes the apiserver has decided that.
    pub refuses_new_globs: bool,
}

/// State of a mirror, for status and metrics.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The machine's state.
    pub view: Option<View>,
    /// Age of the target's state.
    pub lag: Option<Duration>,
    /// The lag in seconds, or how long it has been unknown.
    pub lag_seconds: f64,
    /// When the source had the newest state that the target was ever seen to have. It outlasts the engine.
    pub copied_at: Option<Instant>,
    /// The plan for the keys that an edit adds, while the former keys are copied.
    pub refused_edit: Option<WaitingPlan>,
    /// Why the source does not answer.
    pub source_problem: Option<Trouble>,
    /// Why the target does not answer.
    pub target_problem: Option<Trouble>,
    /// Why the target refuses writes, whether it answers reads or not.
    pub target_refusal: Option<Trouble>,
    /// Number of mapped source keys when the scan began.
    pub source_keys: Option<u64>,
    /// Why the mirror has stopped, if it has.
    pub stopped: Option<Stop>,
    /// The compacted revision of the source; 0 if nothing was compacted, absent if unknown.
    pub compacted_revision: Option<i64>,
}

impl Report {
    /// A problem with one of the sides, the source first.
    pub fn trouble(&self) -> Option<&Trouble> {
        self.source_problem.as_ref().or(self.target_problem.as_ref()).or(self.target_refusal.as_ref())
    }

    /// The plan that waits while the mirror copies.
    pub fn waiting_plan(&self) -> Option<&WaitingPlan> {
        self.refused_edit.as_ref().or_else(|| self.view.as_ref()?.disputed.as_ref())
    }

    /// Fraction of the source's history that is left between the checkpoint and the compacted revision: 1 is all of it,
    /// at 0 a scan is needed. Absent if it is unknown, or during a scan.
    #[expect(clippy::cast_precision_loss, reason = "revisions are far below 2^53")]
    pub fn history_margin(&self) -> Option<f64> {
        let view = self.view.as_ref().filter(|view| view.phase == Phase::Stream)?;
        let compacted_revision = self.compacted_revision?;
        let before_checkpoint = (view.revision - compacted_revision).max(0);
        let history = view.head - compacted_revision;
        let has_caught_up = view.revision >= view.head;
        Some(if has_caught_up { 1.0 } else { (before_checkpoint as f64 / history.max(1) as f64).min(1.0) })
    }
}

/// A problem with the source or the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// The error text, with the endpoint.
    pub text: String,
    /// The error text without the endpoint.
    pub cause: String,
    /// What etcd denies, if retrying does not help.
    pub denial: Option<Denial>,
    /// When the problem began.
    pub since: Instant,
}

impl Trouble {
    pub(crate) fn new(error: RequestError, since: Instant) -> Self {
        Self { text: error.to_string(), denial: error.denial(), cause: error.message, since }
    }
}

/// The shared report of a running mirror.
#[derive(Clone, Default)]
pub struct SharedReport(Arc<Mutex<Report>>);

impl SharedReport {
    /// Locks the report, for reading or writing. A panic of another task leaves it consistent, because each change is a
    /// single step.
    pub fn read(&self) -> MutexGuard<'_, Report> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the reported lag grow while no machine runs, until the future is dropped.
    pub(crate) async fn grow_older(&self) -> ! {
        let before = self.read().lag_seconds;
        let begun = Instant::now();
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.read().lag_seconds = before + begun.elapsed().as_secs_f64();
        }
    }
}

/// Why a mirror has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The caller has asked for a shutdown.
    ShutDown,
    /// The mirror has stopped by itself.
    Stopped(Stop),
}

/// Mirrors until `shutdown` resolves, or until the mirror stops for good.
pub async fn run(
    request: RunRequest,
    shared_report: SharedReport,
    shutdown: impl Future<Output = ()>,
) -> Result<Ended, InvalidKeyspace> {
    tokio::select! {
        ended = run_mirror(request, shared_report) => ended,
        () = shutdown => Ok(Ended::ShutDown),
    }
}

/// Boxed, because an `async fn` is compiled again in each crate that polls it.
fn run_mirror(
    request: RunRequest,
    shared_report: SharedReport,
) -> BoxFuture<'static, Result<Ended, InvalidKeyspace>> {
    Box::pin(run_until_final(request, shared_report))
}

async fn run_until_final(request: RunRequest, shared_report: SharedReport) -> Result<Ended, InvalidKeyspace> {
    let keyspace = request.settings.config.keyspace()?;
    let mut settings = request.settings.clone();
    let begun = Instant::now();
    let mut wait = RETRY_AFTER_STOP;
    let mut previous_stop = None;
    let mut heads_before_run: Option<Heads> = None;
    let without_strays =
        async || remove_stray_endpoints(&request.source, &request.target, &request.settings.id).await;
    loop {
        let [source, target] = match without_strays().await {
            Ok(sides) => sides,
            Err(why) => {
                let stop = Stop::EndpointsDisagree(why);
                shared_report.read().stopped = Some(stop.clone());
                if settings.mode != Mode::Follow {
                    return Ok(Ended::Stopped(stop));
                }
                tracing::warn!("stopped, checks again in {} s: {stop}", RETRY_AFTER_STOP.as_secs());
                drop(tokio::time::timeout(RETRY_AFTER_STOP, shared_report.grow_older()).await);
                continue;
            }
        };
        let request = RunRequest { source, target, ..request.clone() };
        let (stop, saw_checkpoint) = tokio::select! {
            ended = run_session(&mut settings, &keyspace, &request, &shared_report, begun) => ended,
            never = poll_compaction(&request.source, &keyspace, &shared_report) => match never {},
        };
        // An endpoint may lead to another cluster by now. Its answers are no reason to stop.
        let is_as_before =
            |[source, target]: [Access; 2]| (&source, &target) == (&request.source, &request.target);
        if !matches!(stop, Stop::Done | Stop::Counted(_)) && !without_strays().await.is_ok_and(is_as_before) {
            settings.resync = false;
            settings.ran |= saw_checkpoint;
            tokio::time::sleep(FIRST_BACKOFF).await;
            continue;
        }
        if let (Stop::TargetDiffers { plan, former: Some(former) }, Mode::Follow) = (&stop, settings.mode) {
            tracing::warn!(
                reason = stop.reason(),
                "the edit waits, and the former keys are copied meanwhile: {stop}"
            );
            shared_report.read().refused_edit = Some(plan.clone());
            let request = RunRequest { settings: settings.clone(), ..request };
            tokio::select! {
                ended = run_mirror(with_config(&request, former), shared_report.clone()) => return ended,
                () = wait_until_edit_is_allowed(&request, &keyspace, &shared_report) => {}
            }
            shared_report.read().refused_edit = None;
            continue;
        }
        if matches!(stop, Stop::CheckpointChanged | Stop::CheckpointLost) {
            // The target may be older now.
            shared_report.read().copied_at = None;
        }
        // `Done` is not a problem, and an agent continues after it.
        shared_report.read().stopped = (stop != Stop::Done).then(|| stop.without_keys());
        if stop.is_final() || settings.mode != Mode::Follow {
            return Ok(Ended::Stopped(stop));
        }
        let is_repeated_full_read = stop.plan().is_some() && previous_stop == Some(discriminant(&stop));
        wait = if is_repeated_full_read { (wait * 2).min(MAX_RETRY_AFTER_STOP) } else { RETRY_AFTER_STOP };
        previous_stop = Some(discriminant(&stop));
        tracing::warn!(reason = stop.reason(), "stopped, checks again in {} s: {stop}", wait.as_secs());
        let waited = async {
            tokio::time::sleep(wait).await;
            if stop.plan().is_some() {
                wait_for_change(&request, &keyspace, &settings.epoch, heads_before_run).await
            } else {
                None
            }
        };
        heads_before_run = tokio::select! {
            heads = waited => heads,
            never = shared_report.grow_older() => match never {},
        };
        settings.resync = false;
        settings.ran |= saw_checkpoint;
    }
}

/// Runs a machine with a new epoch until it stops. Also returns whether the machine has seen a checkpoint.
async fn run_session(
    settings: &mut RunSettings,
    keyspace: &Keyspace,
    request: &RunRequest,
    shared_report: &SharedReport,
    begun: Instant,
) -> (Stop, bool) {
    settings.epoch = format!("{:032x}", rand::random::<u128>());
    let run = |shares_cluster_id| {
        let settings = RunSettings { shares_cluster_id, ..settings.clone() };
        Box::pin(Session::new(settings, keyspace, request, shared_report, begun).run_to_stop())
    };
    let ended = run(false).await;
    if matches!(ended.0, Stop::SameCluster(_)) && prove_distinct(&request.source, &request.target).await {
        return run(true).await;
    }
    ended
}

fn with_config(request: &RunRequest, config: &Config) -> RunRequest {
    RunRequest {
        settings: RunSettings { config: config.clone(), ..request.settings.clone() },
        ..request.clone()
    }
}

/// Compares the keys that an edit adds, at growing intervals, until they need no approval. Keeps their plan in the report current.
async fn wait_until_edit_is_allowed(request: &RunRequest, keyspace: &Keyspace, shared_report: &SharedReport) {
    let mut settings = RunSettings { mode: Mode::Recheck, ..request.settings.clone() };
    let mut wait = RETRY_AFTER_STOP;
    loop {
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(MAX_RETRY_AFTER_STOP);
        let (stop, _) =
            run_session(&mut settings, keyspace, request, &SharedReport::default(), Instant::now()).await;
        if stop == Stop::Done {
            return;
        }
        if let Some(plan) = stop.plan() {
            shared_report.read().refused_edit = Some(plan.clone());
        }
    }
}

/// Waits until source or target may have changed since `before`, when the run `epoch` began, because until then a full
/// read would find the same; but at most [`FULL_READ_INTERVAL`]. Returns their current revisions, if both answer.
async fn wait_for_change(
    request: &RunRequest,
    keyspace: &Keyspace,
    epoch: &str,
    before: Option<Heads>,
) -> Option<Heads> {
    let begun = Instant::now();
    loop {
        let now = read_heads(&request.source, &request.target, keyspace, &request.settings.id, epoch).await?;
        if begun.elapsed() >= FULL_READ_INTERVAL || before.is_none_or(|before| now.changed_since(before)) {
            return Some(now);
        }
        tokio::time::sleep(RETRY_AFTER_STOP).await;
    }
}

/// Reports the compacted revision regularly. Connection problems are reported by other requests.
async fn poll_compaction(source: &Access, keyspace: &Keyspace, shared_report: &SharedReport) -> ! {
    let mut clock = tokio::time::interval(COMPACTION_POLL_INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut connection = Connection::default();
    let mut attempt = 0;
    loop {
        clock.tick().await;
        match compacted_revision(source, (&connection, attempt), keyspace).await {
            Ok(revision) => shared_report.read().compacted_revision = Some(revision),
            Err(error) => {
                tracing::debug!("cannot find out how much history the source has: {error}");
                connection = Connection::default();
                attempt += 1;
            }
        }
    }
}

/// One run of a machine, until it stops.
struct Session<'a> {
    machine: Machine,
    first_commands: Vec<Command>,
    source: Source,
    target: Target,
    lessor: Lessor,
    replies: mpsc::Receiver<Reply>,
    watch_replies: mpsc::Receiver<Reply>,
    source_failures: u32,
    target_failures: u32,
    /// Number of failed writes in a row; successful reads in between do not reset it.
    write_failures: u32,
    /// Whether the last request to the target was a write.
    last_request_was_write: bool,
    lease_problem: Option<RequestError>,
    pacer: Pacer,
    warned_of_version: bool,
    /// Whether the machine was scanning at the last report.
    was_scanning: bool,
    /// The task that counts the source's keys.
    counting: Option<AbortHandle>,
    lag: Lag,
    begun: Instant,
    /// How long source or target may deny what the mirror needs; `None` for no limit.
    denial_limit: Option<Duration>,
    /// Since when source or target has denied what the mirror needs, at times or always.
    denied_since: Option<Instant>,
    /// The patterns that the checkpoint lacks, until they are tried on the source's keys before the first write.
    new_patterns: Vec<String>,
    request: &'a RunRequest,
    shared_report: &'a SharedReport,
}

impl<'a> Session<'a> {
    fn new(
        settings: RunSettings,
        keyspace: &Keyspace,
        request: &'a RunRequest,
        shared_report: &'a SharedReport,
        begun: Instant,
    ) -> Self {
        let (send, replies) = mpsc::channel(MAX_QUEUED_ANSWERS);
        let id = settings.id.clone();
        let (source, watch_replies) =
            Source::new(request.source.clone(), keyspace.clone(), &id, send.clone());
        let lessor = Lessor::new(request.source.clone(), request.target.clone(), keyspace, send.clone());
        let target = Target::new(request.target.clone(), keyspace.clone(), id, send);
        let denial_limit = (settings.mode != Mode::Follow).then_some(MAX_DENIAL_DURATION);
        let (machine, first_commands) = Machine::start(settings, keyspace.clone());
        Self {
            machine,
            first_commands,
            source,
            target,
            lessor,
            replies,
            watch_replies,
            source_failures: 0,
            target_failures: 0,
            write_failures: 0,
            last_request_was_write: false,
            lease_problem: None,
            pacer: Pacer::new(request.pace),
            warned_of_version: false,
            was_scanning: false,
            counting: None,
            lag: Lag::default(),
            begun,
            denial_limit,
            denied_since: None,
            new_patterns: Vec::new(),
            request,
            shared_report,
        }
    }

    /// Runs until the machine stops. Also returns whether the machine has seen a checkpoint.
    async fn run_to_stop(mut self) -> (Stop, bool) {
        let mut clock = tokio::time::interval(TICK_INTERVAL);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut commands = std::mem::take(&mut self.first_commands);
        loop {
            for command in commands.drain(..) {
                if !self.new_patterns.is_empty()
                    && matches!(command, Command::Commit(_) | Command::WriteSiteKey(_))
                {
                    let RunRequest { source, settings, .. } = self.request;
                    let patterns = std::mem::take(&mut self.new_patterns);
                    Box::pin(warn_of_partial_matches(source, &settings.config, &patterns)).await;
                }
                if let Some(stop) = self.execute(command) {
                    return (stop, self.machine.has_checkpoint());
                }
            }
            let (event, problem) = tokio::select! {
                biased;
                // The clock comes first, so that endless events cannot stop it.
                _ = clock.tick() => (Event::Tick, None),
                Some(reply) = self.replies.recv() => reply,
                Some(reply) = self.watch_replies.recv(), if self.machine.wants_events() => reply,
            };
            self.record_outcome(&event, problem);
            let has_read_checkpoint = matches!(event, Event::OwnKeys(_));
            commands = self.machine.handle(event);
            if has_read_checkpoint && let Some(stop) = self.check_new_patterns() {
                return (stop, self.machine.has_checkpoint());
            }
            self.source.set_held_up(self.machine.is_held_up());
            self.report();
            if let Some(stop) = self.check_denials() {
                return (stop, self.machine.has_checkpoint());
            }
        }
    }

    /// Notes the patterns that the checkpoint lacks. Returns the reason to stop, if one of them is refused.
    fn check_new_patterns(&mut self) -> Option<Stop> {
        self.new_patterns = self.machine.new_patterns();
        if self.request.refuses_new_globs { refuse_globs(&self.new_patterns).map(Stop::Agent) } else { None }
    }

    /// The reason to stop, if source or target has denied a request for too long.
    fn check_denials(&mut self) -> Option<Stop> {
        let denial_limit = self.denial_limit?;
        let report = self.shared_report.read();
        let source = ("source", "READ");
        let target = ("target", "READWRITE");
        let troubles = [
            (source, &report.source_problem),
            (target, &report.target_problem),
            (target, &report.target_refusal),
        ];
        let troubles = troubles.into_iter().filter_map(|(side, trouble)| Some((side, trouble.as_ref()?)));
        let mut troubles = troubles.peekable();
        if troubles.peek().is_none() {
            self.denied_since = None;
        }
        let ((side, permission), Trouble { text, denial, .. }) =
            troubles.find(|(_, trouble)| trouble.denial.is_some())?;
        let remedy = if *denial == Some(Denial::Permission) {
            format!(". Grant the mirror's user {permission} there, on the mapped prefixes and on /__quorate/")
        } else {
            String::new()
        };
        let denied = self.denied_since.get_or_insert_with(Instant::now);
        (denied.elapsed() >= denial_limit).then(|| Stop::Denied(format!("{side}: {text}{remedy}"), *denial))
    }

    fn execute(&mut self, command: Command) -> Option<Stop> {
        match command {
            Command::Stop(stop) => return Some(*stop),
            Command::SampleSource { elsewhere } => {
                self.source.probe(elsewhere, backoff_with_jitter(self.source_failures));
            }
            Command::ReadSource(number, span, keys) => self.source.read(number, span, keys),
            Command::Watch { number, from, watchers } => self.source.watch(number, from, watchers),
            Command::RequestProgress => self.source.ask_for_progress(),
            Command::WriteSiteKey(value) => self.source.write_site(value),
            Command::Lease(request) => self.lessor.ask(request),
            Command::Commit(transaction) => {
                self.last_request_was_write = true;
                let wait = backoff_with_jitter(self.write_failures)
                    .max(self.pacer.wait(&transaction, Instant::now()));
                self.target.ask(Command::Commit(transaction), wait);
            }
            Command::GrantHoldingLease(class) => {
                self.last_request_was_write = true;
                self.target.ask(Command::GrantHoldingLease(class), backoff_with_jitter(self.write_failures));
            }
            command @ (Command::ReadOwnKeys | Command::CountTarget) => {
                self.last_request_was_write = false;
                self.target.ask(command, backoff_with_jitter(self.target_failures));
            }
            // These requests run beside the other requests to the target.
            command @ (Command::ReadTarget(..) | Command::CheckGap { .. }) => {
                self.target.ask_as_owner(
                    self.machine.page_owner(),
                    command,
                    backoff_with_jitter(self.target_failures),
                );
            }
        }
        None
    }

    /// Counts failures, so that the next attempts wait longer, and reports and logs them. Also notes samples for the lag.
    fn record_outcome(&mut self, event: &Event, problem: Option<RequestError>) {
        match event {
            Event::SourceDisconnected | Event::WatchEnded(_) | Event::WatchDenied(_) => {
                self.source_failures += 1;
                self.set_source_problem(problem);
            }
            Event::TargetNoAnswer if self.last_request_was_write => {
                self.write_failures += 1;
                self.target.switch_endpoint();
                self.set_refusal(problem);
            }
            Event::TargetNoAnswer | Event::TargetPageLost(_) => {
                self.target_failures += 1;
                self.target.switch_endpoint();
                self.set_target_problem(problem);
            }
            Event::WatchAnswer(..) | Event::SourcePage(..) => {
                self.source_failures = 0;
                self.set_source_problem(None);
            }
            Event::Committed(_) | Event::HoldingLeaseGranted => {
                self.target_failures = 0;
                self.write_failures = 0;
                self.set_target_problem(None);
                self.set_refusal(None);
            }
            Event::OwnKeys(_) | Event::TargetPage(..) | Event::TargetCount(_) => {
                self.target_failures = 0;
                self.set_target_problem(None);
            }
            Event::Sample(sample) => {
                self.lag.add_sample(self.begun.elapsed(), sample.head);
                self.warn_of_version(&sample.version);
            }
            Event::GapChecked(_, gap) => {
                self.target_failures = 0;
                self.set_target_problem(None);
                log_gap_check(gap);
            }
            Event::GapCheckLost(_) => {
                let problem = problem.as_ref().map_or_default(ToString::to_string);
                tracing::warn!(
                    "cannot check yet whether other clients write to the target, retrying: {problem}"
                );
            }
            Event::Refused(refusal) => {
                let cause = match refusal {
                    Refusal::TooManyOperations => "it had more operations than --max-txn-ops",
                    Refusal::TooLarge => "it had more bytes than --max-request-bytes",
                    Refusal::NoLease => "one of its leases does not exist",
                };
                tracing::info!(cause, "the target refused a request; sending a different one");
            }
            Event::Lease(_, failed_side) => self.record_lease_outcome(*failed_side, problem),
            // The answer was too large, or this endpoint gives none.
            Event::TargetPageTooLarge(_)
                if problem.as_ref().is_some_and(|problem| problem.kind == ErrorKind::Timeout) =>
            {
                self.target_failures += 1;
                self.target.switch_endpoint();
                self.set_target_problem(problem);
            }
            Event::SourcePageTooLarge(_)
                if problem.as_ref().is_some_and(|problem| problem.kind == ErrorKind::Timeout) =>
            {
                self.set_source_problem(problem);
            }
            Event::SourcePageTooLarge(_)
            | Event::TargetPageTooLarge(_)
            | Event::SiteKeyWritten
            | Event::Tick => {}
        }
    }

    /// Warns once about limitations of the source's etcd version.
    fn warn_of_version(&mut self, version: &str) {
        if self.warned_of_version {
            return;
        }
        for warning in version_warnings(version) {
            self.warned_of_version = true;
            tracing::warn!("{warning}");
        }
    }

    fn set_source_problem(&mut self, problem: Option<RequestError>) {
        let unanswered = || RequestError::new(ErrorKind::Denied(Denial::Protocol), NO_PROGRESS_ANSWERS);
        let problem = problem.or_else(|| self.machine.lacks_progress_answers().then(unanswered));
        let mut report = self.shared_report.read();
        update_trouble(SOURCE_LOG, &mut report.source_problem, problem);
    }

    fn set_refusal(&mut self, problem: Option<RequestError>) {
        let mut report = self.shared_report.read();
        update_trouble(WRITES_LOG, &mut report.target_refusal, problem);
    }

    /// Handles failures of lease requests. An unreachable source is reported by the other requests to it.
    fn record_lease_outcome(&mut self, failed_side: Option<Side>, problem: Option<RequestError>) {
        if let (Some(side), Some(problem)) = (failed_side, &problem) {
            tracing::debug!(?side, "leases: {problem}");
            self.lessor.switch_endpoint(side);
        }
        let problem = if failed_side == Some(Side::Target) { problem } else { None };
        if problem != self.lease_problem {
            self.lease_problem = problem;
            self.set_target_problem(None);
        }
    }

    fn set_target_problem(&mut self, problem: Option<RequestError>) {
        let problem = problem.or_else(|| self.lease_problem.clone());
        let mut report = self.shared_report.read();
        update_trouble(TARGET_LOG, &mut report.target_problem, problem);
    }

    /// Counts the source's keys for the progress display; a scan does not need the number.
    fn count_source(&mut self) {
        let count = self.source.count();
        let shared_report = self.shared_report.clone();
        let task = tokio::spawn(async move {
            let counted = count.await;
            shared_report.read().source_keys = counted;
        });
        self.counting = Some(task.abort_handle());
    }

    fn report(&mut self) {
        let has_pending_write = self.machine.has_pending_write();
        let view = self.machine.view();
        let reached = if view.exact { view.revision } else { 0 };
        self.lag.reached(reached);
        let now = self.begun.elapsed();
        let is_scanning = matches!(view.phase, Phase::First | Phase::Resync | Phase::Counting);
        if is_scanning && !std::mem::replace(&mut self.was_scanning, is_scanning) {
            self.count_source();
        }
        self.was_scanning = is_scanning;
        let mut report = self.shared_report.read();
        if let Some(lag) = self.lag.age(now, reached) {
            report.copied_at = Instant::now().checked_sub(lag);
        }
        report.lag = report.copied_at.map(|at| at.elapsed());
        // The old reason stays until the mirror has made progress: a stopped mirror tries again every few seconds.
        if view.exact || view.stats.transactions > 0 {
            report.stopped = None;
        }
        // A retry does not make the target newer, so the lag must not drop.
        let min_lag_seconds = if report.stopped.is_some() { report.lag_seconds } else { 0.0 };
        let unknown_for = self.lag.seconds(now, reached).max(min_lag_seconds);
        report.lag_seconds = report.lag.map_or(unknown_for, |lag| lag.as_secs_f64());
        log_new_plans(report.view.as_ref(), &view);
        if report.view.as_ref().map(|before| before.phase) != Some(view.phase) {
            log_phase(&view);
        }
        report.view = Some(view);
        if !has_pending_write {
            // The write took effect, only its answer was lost.
            self.write_failures = 0;
            update_trouble(WRITES_LOG, &mut report.target_refusal, None);
        }
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.source.abort_requests();
        self.target.abort_requests();
        self.lessor.abort_requests();
        if let Some(task) = self.counting.take() {
            task.abort();
        }
    }
}

/// Logs a change of the state once. The same error from another endpoint is not logged again.
fn update_trouble(messages: LogMessages, known: &mut Option<Trouble>, problem: Option<RequestError>) {
    if known.as_ref().map(|trouble| &trouble.cause) == problem.as_ref().map(|error| &error.message) {
        return;
    }
    let LogMessages { side, begins, ends } = messages;
    if let Some(problem) = &problem {
        tracing::warn!(side, "{begins}: {problem}");
    } else {
        tracing::info!(side, "{ends}");
    }
    let since = known.as_ref().map_or_else(Instant::now, |trouble| trouble.since);
    *known = problem.map(|error| Trouble::new(error, since));
}

/// Logs the beginning of a scan or of streaming. The cause of a stop is logged where it is found.
fn log_phase(view: &View) {
    match view.phase {
        Phase::First => tracing::info!("the initial sync begins"),
        Phase::Resync => tracing::info!("a resync begins"),
        Phase::Stream => tracing::info!(revision = view.revision, "streaming the changes of the source"),
        Phase::Starting | Phase::Counting | Phase::Stopped => {}
    }
}

/// Logs the plans that wait while the mirror copies, when they appear or change.
fn log_new_plans(before: Option<&View>, view: &View) {
    if let Some(plan) = &view.disputed
        && before.is_none_or(|before| before.disputed != view.disputed)
    {
        tracing::warn!(
            reason = "TargetDiffers",
            "keys that other clients wrote to the target stay as they are. A resync with the hash {} would {}",
            plan.hash,
            describe(plan)
        );
    }
    if let Some(plan) = &view.leftovers
        && before.is_none_or(|before| before.leftovers != view.leftovers)
    {
        tracing::warn!(
            "the target keeps copies of keys that are now ignored. A resync with the hash {} would {}",
            plan.hash,
            describe(plan)
        );
    }
}

fn log_gap_check(gap: &GapCheck) {
    if gap.writes > 0 {
        let keys: Vec<String> =
            gap.revisions.iter().take(MAX_NAMED_KEYS).map(|(_, key)| shown(key)).collect();
        let writes = gap.writes;
        let keys = keys.join(", ");
        tracing::warn!(
            writes,
            "another client has written to mirrored keys of the target, among them {keys}"
        );
    } else if gap.unknown {
        tracing::info!(
            "cannot check whether other clients wrote to the target: its history is compacted, or its etcd is too old"
        );
    }
}

/// Exponential backoff with jitter.
fn backoff_with_jitter(failures: u32) -> Duration {
    let Some(doublings) = failures.checked_sub(1) else { return Duration::ZERO };
    let full = FIRST_BACKOFF.saturating_mul(1 << doublings.min(16)).min(MAX_BACKOFF);
    full.mul_f64(0.5 + 0.5 * rand::random::<f64>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_left_as_long_as_the_checkpoint_is_not_overtaken() {
        let margin = |phase, (compacted_revision, revision, head): (i64, i64, i64)| {
            let view = Some(View { phase, revision, head, ..View::default() });
            Report { view, compacted_revision: Some(compacted_revision), ..Report::default() }
                .history_margin()
        };
        for (revisions, expected) in [
            ((0, 100, 100), 1.0),
            ((100, 100, 100), 1.0),
            ((0, 75, 100), 0.75),
            ((90, 92, 100), 0.2),
            ((80, 70, 100), 0.0),
            // The head is slightly older than the checkpoint.
            ((120, 110, 115), 0.0),
        ] {
            assert_eq!(margin(Phase::Stream, revisions), Some(expected), "{revisions:?}");
        }
        assert_eq!(margin(Phase::Resync, (0, 75, 100)), None, "a scan needs no history");
        assert_eq!(Report::default().history_margin(), None, "unknown is not all");
    }
}
