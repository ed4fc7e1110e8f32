//! The simulator's [`Site`]: an agent's requests to the model of etcd, each of which can meet a fault.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt;
use quorate_mirror::config::MirrorId;
use quorate_mirror::engine::assembler::{Canceled, Response, STREAM, WatchEvent};
use quorate_mirror::engine::batch::KeyChange;
use quorate_mirror::engine::resync::{Page, PageEntry};
use quorate_mirror::engine::transaction::{Guard, Lease, Node, Transaction, TxnAnswer};
use quorate_mirror::keyspace::{Keyspace, Span, next_key};
use quorate_mirror::switchover::fence::Closure;
use quorate_mirror::switchover::leases::listing::LeaseInfo;
use quorate_mirror::switchover::permissions::{FenceError, Purpose, Removed, Writers};
use quorate_mirror::switchover::promote::Expiry;
use quorate_mirror::switchover::site::{Head, Health, Keys, Reply, RequestError, Site, WatchAnswers};
use tokio::time::sleep;

use super::bugs::Bug;
use super::world::{NAMES, Shared, World, own_key};
use crate::etcd::{Change, Etcd};

/// How long a request to a site that cannot be reached takes to fail.
const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// The longest time that a request or an answer usually travels, in milliseconds.
const LATENCY: u64 = 20;

/// What a request is for. A transaction is recognised by the keys that it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Request {
    /// A regular reading, or a read of the engine.
    Poll,
    Read,
    /// A transaction of the engine.
    Copy,
    /// Begins an attempt at a follower.
    Attempt,
    Cancel,
    Promote,
    TakeOver,
    Realign,
    Reverse,
    Rejoin,
    Refuse,
    Retire,
    BeginOpening,
    BeginLifting,
    OtherWrite,
    /// Writes the record of a fence at a follower.
    FenceFollower,
    RemovePermissions,
    GrantPermissions,
    Pad,
    Compact,
}

impl Request {
    fn of(transaction: &Transaction) -> Self {
        let puts = |name| {
            touches(transaction, &|node| matches!(node, Node::Put { key, .. } if *key == own_key(name)))
        };
        let deletes = |name| touches(transaction, &|node| *node == Node::Delete(own_key(name)));
        let compares_fence =
            |guard: &Guard| matches!(guard, Guard::Modified(key, _) if *key == own_key("fence"));
        let is_nested = matches!(transaction.then.as_slice(), [Node::Nested(_)]);
        match () {
            () if puts("site") && puts("checkpoint") => Self::Reverse,
            () if puts("site") && deletes("checkpoint") => Self::Realign,
            () if puts("opening") && deletes("unsent") => Self::TakeOver,
            () if puts("opening") && puts("site") => Self::Promote,
            () if puts("site") && deletes("switch") => Self::Rejoin,
            () if puts("refused") => Self::Refuse,
            () if puts("switch") && is_nested => Self::Retire,
            () if puts("switch") => Self::Attempt,
            () if deletes("switch") => Self::Cancel,
            () if puts("unsent") && transaction.when.iter().any(compares_fence) => Self::BeginLifting,
            () if puts("unsent") && is_nested => Self::BeginOpening,
            () => Self::OtherWrite,
        }
    }

    /// Whether the request may take effect after its sender has given up. Permissions are changed by many requests, which end
    /// with their sender; that a single one of them comes late is not covered.
    fn may_come_late(self) -> bool {
        !matches!(self, Self::Poll | Self::Read | Self::RemovePermissions | Self::GrantPermissions)
    }

    /// The steps are few among all requests, and their faults matter most.
    fn fault_chance(self) -> f64 {
        match self {
            Self::Poll | Self::Pad => 0.005,
            Self::Read | Self::Copy | Self::OtherWrite => 0.02,
            Self::Attempt
            | Self::FenceFollower
            | Self::RemovePermissions
            | Self::GrantPermissions
            | Self::Compact => 0.06,
            Self::Cancel
            | Self::Promote
            | Self::TakeOver
            | Self::Realign
            | Self::Reverse
            | Self::Rejoin
            | Self::Refuse
            | Self::Retire
            | Self::BeginOpening
            | Self::BeginLifting => 0.25,
        }
    }
}

fn touches(transaction: &Transaction, is_meant: &dyn Fn(&Node) -> bool) -> bool {
    let mut nodes = transaction.then.iter().chain(&transaction.otherwise);
    nodes.any(|node| if let Node::Nested(nested) = node { touches(nested, is_meant) } else { is_meant(node) })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The request takes seconds.
    Stall,
    FailBeforeEffect,
    FailAfterEffect,
    /// The request fails, and takes effect up to 40 s later.
    Late,
    /// The agent ends while the request is under way.
    Crash,
    /// The agent loses its connections to the other site.
    Cut,
}

impl World {
    /// Chooses the fault of a request, and lets clients come just before it.
    fn choose_fault(&mut self, agent: usize, site: usize, request: Request) -> Option<Fault> {
        if !self.has_faults {
            return None;
        }
        let chance = request.fault_chance();
        if self.chance(chance) {
            self.write_as_client(1 - agent);
        }
        if self.chance(chance / 2.0) {
            self.write_to_follower();
        }
        let faults = [
            Fault::Stall,
            Fault::FailBeforeEffect,
            Fault::FailAfterEffect,
            Fault::Late,
            Fault::Crash,
            Fault::Cut,
        ];
        let choices = if request == Request::Poll { 2 } else { faults.len() };
        let fault = self.chance(chance).then(|| faults[self.below(choices)])?;
        self.note(format!("{} at {}: {request:?} meets {fault:?}", NAMES[agent], NAMES[site]));
        match fault {
            Fault::Crash => self.kill_agent(agent),
            Fault::Cut => self.cut(&[agent]),
            Fault::Stall | Fault::FailBeforeEffect | Fault::FailAfterEffect | Fault::Late => {}
        }
        Some(fault)
    }

    /// Whether a scenario holds this request back.
    fn holds(&mut self, agent: usize, request: Request) -> bool {
        let hold = self.holds.iter_mut().find(|hold| hold.agent == agent && hold.request == request);
        hold.map(|hold| hold.is_reached = true).is_some()
    }

    /// Applies a transaction of an agent, and checks its result.
    fn apply(&mut self, agent: usize, site: usize, request: Request, transaction: &Transaction) -> TxnAnswer {
        let data = &mut self.places[site].data;
        let before = data.etcd.keys.clone();
        let revision = data.etcd.revision;
        let answer = data.etcd.transact(transaction).unwrap();
        if answer.revision == revision {
            return answer;
        }
        let term = data.record().map_or(0, |record| record.term);
        let do_clients_restart = self.confirmed_restarts.range(term.saturating_sub(2)..term).next().is_some();
        data.is_raised = data.is_active() && (data.is_raised || do_clients_restart);
        data.had_attempt = request == Request::Attempt || (data.had_attempt && request != Request::Reverse);
        let changes =
            data.etcd.history.last().unwrap().iter().map(describe_change).collect::<Vec<_>>().join(" ");
        self.note(format!("{} at {}: {request:?} {}: {changes}", NAMES[agent], NAMES[site], answer.revision));
        self.judge_transaction(agent, site, request, &before);
        self.changed.notify_waiters();
        answer
    }
}

fn describe_change(Change { key, value, .. }: &Change) -> String {
    let name = key.strip_prefix(own_key("").as_slice()).unwrap_or(key).escape_ascii().to_string();
    let value = value.as_ref().map_or("-".into(), |value| String::from_utf8_lossy(value));
    match name.as_str() {
        // These have random tokens, which a repeated history does not repeat.
        "owner" | "switch" | "unsent" | "plan" | "lost" if value != "-" => name,
        _ => format!("{name}={}", value.split(",\"source\"").next().unwrap()),
    }
}

fn error(message: &str) -> RequestError {
    RequestError::of_message(message.to_owned())
}

fn no_answer() -> RequestError {
    error("no answer")
}

/// A site as one agent reaches it.
#[derive(Clone)]
pub(super) struct SimulatedSite {
    pub(super) world: Shared,
    pub(super) agent: usize,
    pub(super) site: usize,
    pub(super) id: MirrorId,
}

impl SimulatedSite {
    /// Sends a request, whose effect is computed when it arrives.
    pub(super) fn send<T: 'static>(
        &self,
        request: Request,
        effect: impl FnOnce(&mut World) -> Result<T, RequestError> + 'static,
    ) -> Reply<'static, T> {
        let Self { world, agent, site, .. } = self.clone();
        Box::pin(async move {
            let fault = world.get().choose_fault(agent, site, request);
            if fault == Some(Fault::FailBeforeEffect) || !world.get().reaches(agent, site) {
                sleep(CONNECT_DEADLINE).await;
                return Err(no_answer());
            }
            let delay = world.get().up_to(match fault {
                Some(Fault::Stall) => 7_000,
                Some(Fault::Late) => 40_000,
                Some(_) | None => LATENCY,
            });
            let arrival = arrive(world.clone(), agent, site, request, delay, effect);
            // A task of its own goes on when the sender has stopped waiting.
            let arrival: Reply<'static, T> = if request.may_come_late() {
                let task = tokio::task::spawn_local(arrival);
                Box::pin(async { task.await.unwrap() })
            } else {
                Box::pin(arrival)
            };
            if fault == Some(Fault::Late) {
                return Err(no_answer());
            }
            let answer = arrival.await;
            if fault == Some(Fault::FailAfterEffect) || !world.get().reaches(agent, site) {
                sleep(CONNECT_DEADLINE).await;
                return Err(no_answer());
            }
            answer
        })
    }

    /// Reads the model of the site.
    pub(super) fn look<T: 'static>(
        &self,
        request: Request,
        look: impl FnOnce(&Etcd) -> T + 'static,
    ) -> Reply<'static, T> {
        let site = self.site;
        self.send(request, move |world| Ok(look(&world.data(site).etcd)))
    }

    pub(super) fn commit(&self, request: Request, transaction: Transaction) -> Reply<'static, TxnAnswer> {
        let Self { agent, site, .. } = *self;
        self.send(request, move |world| {
            if let Some(answer) = world.bug.answer_without_effect(request, agent == site) {
                return Ok(answer);
            }
            let transaction = world.bug.change_transaction(request, transaction, world.data(site));
            Ok(world.apply(agent, site, request, &transaction))
        })
    }

    /// The answers of a watch. Each time `wants_progress` is set, it reports its progress once it has caught up.
    pub(super) fn watch_answers(
        &self,
        spans: Vec<Span>,
        from: i64,
        wants_progress: Rc<Cell<bool>>,
    ) -> WatchAnswers {
        let restores = self.world.get().places[self.site].restores;
        let watch = Watch { site: self.clone(), spans, next: from, created: 0, restores, wants_progress };
        let answers = futures::stream::unfold(watch, async |mut watch| {
            let changed = watch.site.world.get().changed.clone();
            let answer = loop {
                if let Some(answer) = watch.next_answer() {
                    break answer;
                }
                changed.notified().await;
            };
            let delay = watch.site.world.get().up_to(LATENCY);
            sleep(delay).await;
            Some((answer, watch))
        });
        answers.boxed_local()
    }

    /// Reads keys as they were at a revision; with 0, as they are.
    fn read_at<T: 'static>(
        &self,
        revision: i64,
        read: impl FnOnce(&BTreeMap<Vec<u8>, PageEntry>, i64) -> T + 'static,
    ) -> Reply<'static, T> {
        let site = self.site;
        self.send(Request::Read, move |world| {
            let data = world.data(site);
            let revision = if revision == 0 { data.etcd.revision } else { revision };
            if revision < data.etcd.compacted {
                return Err(error("required revision has been compacted"));
            }
            if revision > data.etcd.revision {
                return Err(error("required revision is a future revision"));
            }
            Ok(read(&entries_at(&data.etcd, world.bug.read_revision(revision, data)), data.etcd.revision))
        })
    }

    /// Changes the key `fence` on a condition, and returns whether it held.
    async fn change_fence(&self, condition: Guard, change: Node) -> Result<bool, FenceError> {
        let transaction = Transaction { when: vec![condition], then: vec![change], otherwise: Vec::new() };
        Ok(self.commit(Request::OtherWrite, transaction).await.map_err(fence_error)?.succeeded)
    }

    /// Revision of the key `fence`; 0 without one.
    async fn read_fence(&self) -> Result<i64, FenceError> {
        let read = self
            .look(Request::Read, |etcd| etcd.stored(&own_key("fence")).map_or(0, |stored| stored.modified));
        read.await.map_err(fence_error)
    }
}

async fn arrive<T>(
    world: Shared,
    agent: usize,
    site: usize,
    request: Request,
    delay: Duration,
    effect: impl FnOnce(&mut World) -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    let restores = world.get().places[site].restores;
    let changed = world.get().changed.clone();
    sleep(delay).await;
    while world.get().holds(agent, request) {
        changed.notified().await;
    }
    let mut world = world.get();
    let place = &world.places[site];
    if place.is_up && place.restores == restores { effect(&mut world) } else { Err(no_answer()) }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn fence_error(error: RequestError) -> FenceError {
    FenceError::Failed(error.to_string())
}

fn require_fence(holds: bool) -> Result<(), FenceError> {
    if holds { Ok(()) } else { Err(FenceError::Failed("the fence was changed meanwhile".to_owned())) }
}

fn put_fence(value: Vec<u8>) -> Node {
    Node::Put { key: own_key("fence"), value, lease: Lease::None }
}

fn entries_at(etcd: &Etcd, revision: i64) -> BTreeMap<Vec<u8>, PageEntry> {
    let mut entries = BTreeMap::new();
    for (modified, changes) in (0..=revision).zip(&etcd.history) {
        for Change { key, value, lease } in changes.iter().cloned() {
            match value {
                Some(value) => entries.insert(key.clone(), PageEntry { key, value, lease, modified }),
                None => entries.remove(&key),
            };
        }
    }
    entries
}

pub(super) fn read_keys(etcd: &Etcd, keys: &[Vec<u8>]) -> Keys {
    let values = keys.iter().map(|key| etcd.stored(key)).collect();
    Keys { cluster: etcd.identity.cluster.0, revision: etcd.revision, values }
}

struct Watch {
    site: SimulatedSite,
    spans: Vec<Span>,
    next: i64,
    /// Number of watchers that are created.
    created: usize,
    restores: u64,
    wants_progress: Rc<Cell<bool>>,
}

impl Watch {
    fn next_answer(&mut self) -> Option<Result<Response, RequestError>> {
        let world = self.site.world.get();
        let place = &world.places[self.site.site];
        if !world.reaches(self.site.agent, self.site.site) || place.restores != self.restores {
            return Some(Err(no_answer()));
        }
        let etcd = &place.data.etcd;
        let empty = Response { head: etcd.revision, cluster: etcd.identity.cluster.0, ..Response::default() };
        if self.created < self.spans.len() {
            self.created += 1;
            return Some(Ok(Response { created: true, ..empty }));
        }
        if self.next < etcd.compacted {
            let canceled = Canceled { compacted: etcd.compacted, reason: String::new() };
            self.next = i64::MAX;
            return Some(Ok(Response { canceled: Some(canceled), ..empty }));
        }
        let mut events = Vec::new();
        for revision in self.next..=etcd.revision {
            for Change { key, value, lease } in
                self.spans.iter().flat_map(|span| etcd.changes(revision, span))
            {
                events.push(WatchEvent { revision, change: KeyChange { key, value, lease } });
            }
        }
        self.next = self.next.max(etcd.revision + 1);
        if !events.is_empty() {
            return Some(Ok(Response { events, ..empty }));
        }
        let has_caught_up = self.next == etcd.revision + 1;
        (has_caught_up && self.wants_progress.take()).then_some(Ok(Response { watcher: STREAM, ..empty }))
    }
}

impl Site for SimulatedSite {
    fn id(&self) -> &MirrorId {
        &self.id
    }

    fn read(&self, keys: Vec<Vec<u8>>) -> Reply<'_, Keys> {
        let Self { agent, site, .. } = *self;
        self.send(Request::Read, move |world| {
            let mut read = read_keys(&world.data(site).etcd, &keys);
            world.bug.change_read(&keys, &mut read, world.data(site), &world.places[agent].file);
            Ok(read)
        })
    }

    fn poll(&self, keys: Vec<Vec<u8>>) -> Reply<'_, Keys> {
        let Self { agent, site, .. } = *self;
        Box::pin(async move {
            let polled = self.send(Request::Poll, move |world| {
                let data = world.data(site);
                let is_open = data.is_active() && data.etcd.stored(&own_key("opening")).is_none();
                Ok((read_keys(&data.etcd, &keys), data.record().filter(|_| is_open)))
            });
            let (keys, open) = polled.await?;
            let mut world = self.world.get();
            if let Some(record) = open {
                world.note_reading(agent, record.term);
                if world.bug.hides_lone_site() && !world.reaches(agent, 1 - site) {
                    return Err(no_answer());
                }
            }
            Ok(keys)
        })
    }

    fn disconnect(&self) {}

    fn transact(&self, transaction: Transaction) -> Reply<'_, TxnAnswer> {
        let request = Request::of(&transaction);
        let is_decision = matches!(request, Request::TakeOver | Request::Refuse) && self.agent == self.site;
        let gives_up = self.world.get().places[self.agent].read_gives_up.clone().filter(|_| is_decision);
        Box::pin(async move {
            if let (Request::TakeOver, Some(gives_up)) = (request, &gives_up) {
                self.world.get().judge_failover(self.site, gives_up);
            }
            let answer = self.commit(request, transaction).await?;
            if let (true, Some(gives_up)) = (answer.succeeded, &gives_up) {
                self.world.get().note_decision(self.site, gives_up);
            }
            Ok(answer)
        })
    }

    fn page(&self, span: Span, keys: usize, revision: i64) -> Reply<'_, Page> {
        self.read_at(revision, move |entries, revision| {
            let mut inside = entries.values().filter(|entry| span.contains(&entry.key));
            let entries = inside.by_ref().take(keys).cloned().collect();
            Page { entries, revision, more: inside.next().is_some() }
        })
    }

    fn entries(&self, keys: Vec<Vec<u8>>, revision: i64) -> Reply<'_, Vec<Option<PageEntry>>> {
        self.read_at(revision, move |entries, _| keys.iter().map(|key| entries.get(key).cloned()).collect())
    }

    fn watch(&self, mut spans: Vec<Span>, from: i64) -> Reply<'_, WatchAnswers> {
        Box::pin(async move {
            self.look(Request::Read, |_| ()).await?;
            let world = self.world.get();
            if self.agent == self.site && world.bug.hides_changes(world.data(self.site)) {
                let key_alone = |name| Span { start: own_key(name), end: Some(next_key(&own_key(name))) };
                spans = vec![Span { end: key_alone("owner").end, ..key_alone("mark") }];
            }
            drop(world);
            Ok(self.watch_answers(spans, from, Rc::default()))
        })
    }

    fn head(&self) -> Reply<'_, Head> {
        self.look(Request::Read, |etcd| Head { identity: etcd.identity, revision: etcd.revision })
    }

    fn health(&self) -> Reply<'_, Health> {
        self.look(Request::Read, |_| Health::default())
    }

    fn list_writable<'a>(&'a self, _: &'a Writers) -> Reply<'a, Vec<(String, Span)>, FenceError> {
        Box::pin(async { self.read_fence().await.map(|_| Vec::new()) })
    }

    /// The permissions are removed only while the record exists. The real agent restores them afterwards if it is gone, so a crash
    /// between the two, while the other agent lifts the same fence, is not covered.
    fn remove_permissions<'a>(
        &'a self,
        _: &'a Writers,
        purpose: Purpose<'a>,
    ) -> Reply<'a, Removed, FenceError> {
        let site = self.site;
        Box::pin(async move {
            let closure = Closure::default();
            let has_record = self.read_fence().await? != 0;
            let mut when = vec![Guard::Modified(own_key("fence"), 0)];
            if let Purpose::Follows(record) = purpose {
                let world = self.world.get();
                if world.bug == Bug::FollowerUnfenced || (has_record && world.data(site).is_closed) {
                    return Ok(Removed { closure, was_unchanged: true, has_enabled_auth: false });
                }
                when.push(Guard::Value(own_key("site"), record.to_vec()));
            }
            if !has_record {
                let request = if when.len() > 1 { Request::FenceFollower } else { Request::OtherWrite };
                let transaction =
                    Transaction { when, then: vec![put_fence(closure.record.text())], otherwise: Vec::new() };
                require_fence(self.commit(request, transaction).await.map_err(fence_error)?.succeeded)?;
            }
            let removed = self.send(Request::RemovePermissions, move |world| {
                let data = &mut world.places[site].data;
                data.is_closed |= data.etcd.stored(&own_key("fence")).is_some();
                if let Some(stored) = data.etcd.stored(&own_key("fence")) {
                    data.etcd.write(vec![Change {
                        key: own_key("fence"),
                        value: Some(stored.value),
                        lease: 0,
                    }]);
                    world.note(format!("{} is closed", NAMES[site]));
                }
                Ok(())
            });
            removed.await.map_err(fence_error)?;
            Ok(Removed { closure, was_unchanged: false, has_enabled_auth: false })
        })
    }

    fn confirm_fence<'a>(&'a self, _: &'a Writers, removed: &'a Removed) -> Reply<'a, (), FenceError> {
        Box::pin(async {
            let value = removed.closure.record.text();
            require_fence(
                self.change_fence(Guard::Value(own_key("fence"), value.clone()), put_fence(value)).await?,
            )
        })
    }

    fn check_fence<'a>(&'a self, _: &'a Writers) -> Reply<'a, (), FenceError> {
        let site = self.site;
        let holds = self.send(Request::Read, move |world| {
            let data = world.data(site);
            Ok(data.is_closed && data.etcd.stored(&own_key("fence")).is_some())
        });
        Box::pin(async { require_fence(holds.await.map_err(fence_error)?) })
    }

    fn restore_permissions(&self, _: bool) -> Reply<'_, bool, FenceError> {
        let site = self.site;
        Box::pin(async move {
            let fenced_at = self.read_fence().await?;
            if fenced_at == 0 {
                return Ok(false);
            }
            let granted = self.send(Request::GrantPermissions, move |world| {
                world.places[site].data.is_closed = false;
                world.note(format!("{} is open", NAMES[site]));
                Ok(())
            });
            granted.await.map_err(fence_error)?;
            let is_unchanged = Guard::Modified(own_key("fence"), fenced_at);
            require_fence(self.change_fence(is_unchanged, Node::Delete(own_key("fence"))).await?)?;
            Ok(true)
        })
    }

    /// The added revisions have no changes, so that they cost little.
    fn raise_revision(&self, _: i64, goal: i64) -> Reply<'_, i64> {
        let site = self.site;
        let goal = self.world.get().bug.change_padding(goal);
        self.world.get().judge_padding(site, goal);
        self.send(Request::Pad, move |world| {
            let etcd = &mut world.places[site].data.etcd;
            etcd.revision = etcd.revision.max(goal);
            etcd.history.resize(usize::try_from(etcd.revision).unwrap() + 1, Vec::new());
            Ok(etcd.revision)
        })
    }

    fn compact(&self, revision: i64) -> Reply<'_, ()> {
        let site = self.site;
        let request = if revision == i64::MAX { Request::Read } else { Request::Compact };
        self.send(request, move |world| {
            if revision > world.data(site).etcd.revision {
                return Err(error("required revision is a future revision"));
            }
            if !world.bug.skips_compaction() {
                let data = &mut world.places[site].data;
                data.etcd.compact(revision);
                data.is_raised = true;
            }
            Ok(())
        })
    }

    // No key has a lease here: see `locks`.
    fn list_sessions<'a>(&'a self, _: &'a Keyspace) -> Reply<'a, Vec<LeaseInfo>> {
        self.look(Request::Read, |_| Vec::new())
    }

    fn revoke_empty_sessions<'a>(&'a self, _: &'a Keyspace) -> Reply<'a, ()> {
        self.look(Request::Read, |_| ())
    }

    fn expire_copies<'a>(&'a self, _: &'a Keyspace, _: &'a Expiry) -> Reply<'a, ()> {
        self.look(Request::Read, |_| ())
    }

    fn order_queues<'a>(&'a self, _: &'a Keyspace) -> Reply<'a, ()> {
        self.look(Request::Read, |_| ())
    }
}
