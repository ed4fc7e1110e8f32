//! An agent's [`Environment`]: simulated sites, and the real [`Machine`] between them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::stream::{FuturesUnordered, LocalBoxStream};
use futures::{FutureExt, StreamExt};
use quorate_mirror::agent::environment::Environment;
use quorate_mirror::client::connect::Access;
use quorate_mirror::config::MirrorId;
use quorate_mirror::engine::machine::{
    Command, Event, GapCheck, Machine, Mode, RunSettings, SeenSite, SourceSample,
};
use quorate_mirror::engine::transaction::{Guard, Lease, Node, Transaction};
use quorate_mirror::keyspace::{InvalidKeyspace, Keyspace, Side};
use quorate_mirror::run::{Ended, RunRequest, SharedReport};
use quorate_mirror::stop::Stop;
use quorate_mirror::store::checkpoint::Claims;
use quorate_mirror::switchover::site::{Reply, Site};

use super::site::{Request, SimulatedSite};
use super::world::{NAMES, Shared, index, own_key};
use crate::etcd::Etcd;

/// The machine gets this many of its ticks of 0.1 s at once, which saves most of a history's time.
const TICKS_AT_ONCE: u32 = 5;
/// Pause before a stopped engine checks again.
const RETRY_AFTER_STOP: Duration = Duration::from_secs(10);

/// What one agent reaches.
pub(super) struct Simulated {
    pub(super) world: Shared,
    pub(super) agent: usize,
}

impl Simulated {
    fn simulated_site(&self, access: &Access, id: MirrorId) -> SimulatedSite {
        SimulatedSite { world: self.world.clone(), agent: self.agent, site: index(&access.endpoints[0]), id }
    }
}

impl Environment for Simulated {
    fn site(&self, access: Access, id: MirrorId) -> Rc<dyn Site> {
        Rc::new(self.simulated_site(&access, id))
    }

    fn run_engine(
        &self,
        request: RunRequest,
        report: SharedReport,
    ) -> LocalBoxFuture<'_, Result<Ended, InvalidKeyspace>> {
        Box::pin(async move {
            let RunRequest { mut settings, source, target, .. } = request;
            loop {
                settings.epoch = format!("run-{}", self.world.get().next_number());
                let mut run = Run {
                    source: self.simulated_site(&source, settings.id.clone()),
                    target: self.simulated_site(&target, settings.id.clone()),
                    keyspace: settings.config.keyspace()?,
                    source_requests: FuturesUnordered::new(),
                    target_requests: FuturesUnordered::new(),
                    watch: futures::stream::pending().boxed_local(),
                    wants_progress: Rc::default(),
                };
                let (stop, saw_checkpoint) = run.run_to_stop(settings.clone(), &report).await;
                self.world.get().note(format!(
                    "the engine at {} stops: {}",
                    NAMES[self.agent],
                    stop.reason()
                ));
                report.read().stopped = (stop != Stop::Done).then(|| stop.clone());
                if stop.is_final() || settings.mode != Mode::Follow {
                    return Ok(Ended::Stopped(stop));
                }
                tokio::time::sleep(RETRY_AFTER_STOP).await;
                settings.resync = false;
                settings.ran |= saw_checkpoint;
            }
        })
    }
}

/// One run of a machine.
struct Run {
    source: SimulatedSite,
    target: SimulatedSite,
    keyspace: Keyspace,
    source_requests: FuturesUnordered<LocalBoxFuture<'static, Event>>,
    target_requests: FuturesUnordered<LocalBoxFuture<'static, Event>>,
    watch: LocalBoxStream<'static, Event>,
    wants_progress: Rc<Cell<bool>>,
}

impl Run {
    /// Also returns whether the machine has seen a checkpoint.
    async fn run_to_stop(&mut self, settings: RunSettings, report: &SharedReport) -> (Stop, bool) {
        let (mut machine, mut commands) = Machine::start(settings, self.keyspace.clone());
        let mut clock = tokio::time::interval(Duration::from_millis(100) * TICKS_AT_ONCE);
        loop {
            for command in commands {
                if let Command::Stop(stop) = command {
                    return (*stop, machine.has_checkpoint());
                }
                self.execute(command, &machine);
            }
            commands = tokio::select! {
                biased;
                _ = clock.tick() => (0..TICKS_AT_ONCE).flat_map(|_| machine.handle(Event::Tick)).collect(),
                Some(event) = self.target_requests.next() => machine.handle(event),
                Some(event) = self.source_requests.next() => machine.handle(event),
                Some(event) = self.watch.next(), if machine.wants_events() => machine.handle(event),
            };
            let view = machine.view();
            let mut report = report.read();
            if view.exact || view.stats.transactions > 0 {
                report.stopped = None;
            }
            report.view = Some(view);
        }
    }

    fn ask_source(&mut self, answer: Reply<'static, Event>) {
        self.source_requests
            .push(answer.map(|answer| answer.unwrap_or(Event::SourceDisconnected)).boxed_local());
    }

    fn ask_target(&mut self, answer: Reply<'static, Event>, if_unanswered: Event) {
        self.target_requests.push(answer.map(|answer| answer.unwrap_or(if_unanswered)).boxed_local());
    }

    fn execute(&mut self, command: Command, machine: &Machine) {
        match command {
            Command::ReadOwnKeys => {
                self.ask_target(
                    self.target.look(Request::Poll, |etcd| Event::OwnKeys(etcd.own_keys())),
                    Event::TargetNoAnswer,
                );
            }
            Command::Commit(transaction) => {
                let answer = self.target.commit(Request::Copy, transaction);
                self.ask_target(
                    Box::pin(async { answer.await.map(Event::Committed) }),
                    Event::TargetNoAnswer,
                );
            }
            Command::ReadTarget(number, span, keys) => {
                let owner = machine.page_owner();
                let page = self.target.look(Request::Poll, move |etcd| {
                    if owner.is_some_and(|owner| !etcd.holds(&Guard::Value(own_key("owner"), owner))) {
                        return Event::TargetPageLost(number);
                    }
                    Event::TargetPage(number, etcd.range(&span, keys))
                });
                self.ask_target(page, Event::TargetPageLost(number));
            }
            Command::CountTarget => {
                let count =
                    self.target.look(Request::Poll, |etcd| Event::TargetCount(etcd.keys.len() as u64));
                self.ask_target(count, Event::TargetNoAnswer);
            }
            Command::CheckGap { number, from, through } => {
                let keyspace = self.keyspace.clone();
                let is_blind = self.target.world.get().bug.hides_foreign_writes();
                let gap = self.target.look(Request::Poll, move |etcd| {
                    let gap =
                        if is_blind { GapCheck::default() } else { etcd.check_gap(&keyspace, from, through) };
                    Event::GapChecked(number, gap)
                });
                self.ask_target(gap, Event::GapCheckLost(number));
            }
            Command::SampleSource { elsewhere } => {
                if elsewhere {
                    self.source_requests.clear();
                    self.watch = futures::stream::pending().boxed_local();
                }
                self.ask_source(self.source.look(Request::Poll, |etcd| Event::Sample(sample(etcd))));
            }
            Command::ReadSource(number, span, keys) => {
                self.ask_source(
                    self.source
                        .look(Request::Poll, move |etcd| Event::SourcePage(number, etcd.range(&span, keys))),
                );
            }
            Command::Watch { number, from, .. } => {
                let answers = self.source.watch_answers(
                    vec![self.keyspace.hull(Side::Source)],
                    from,
                    self.wants_progress.clone(),
                );
                let events = answers.scan(false, move |has_ended, answer| {
                    let had_ended = std::mem::replace(has_ended, answer.is_err());
                    let event =
                        answer.map_or(Event::WatchEnded(number), |answer| Event::WatchAnswer(number, answer));
                    std::future::ready((!had_ended).then_some(event))
                });
                self.watch = events.chain(futures::stream::pending()).boxed_local();
            }
            Command::RequestProgress => {
                self.wants_progress.set(true);
                self.source.world.get().changed.notify_waiters();
            }
            Command::WriteSiteKey(value) => {
                let when = vec![Guard::Created(own_key("site"), 0)];
                let then = vec![Node::Put { key: own_key("site"), value, lease: Lease::None }];
                let answer = self
                    .source
                    .commit(Request::OtherWrite, Transaction { when, then, otherwise: Vec::new() });
                self.ask_source(Box::pin(async { answer.await.map(|_| Event::SiteKeyWritten) }));
            }
            Command::GrantHoldingLease(_) | Command::Lease(_) | Command::Stop(_) => {
                unreachable!("no key has a lease")
            }
        }
    }
}

fn sample(etcd: &Etcd) -> SourceSample {
    SourceSample {
        identity: etcd.identity,
        head: etcd.revision,
        site: etcd.stored(&own_key("site")).map_or(SeenSite::Absent, |stored| SeenSite::Value(stored.value)),
        claims: Some(Claims::new()),
        version: "3.6.16".to_owned(),
    }
}
