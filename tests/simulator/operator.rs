//! The operator's clients for Kubernetes and etcd, with a gate in front of every request.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use http::header::{CONTENT_TYPE, DATE};
use http::{Request as HttpRequest, Response};
use jiff::fmt::rfc2822::DateTimePrinter;
use k8s_openapi::api::core::v1::Pod;
use kube::client::Body;
use kube::core::{ObjectMeta, PartialObjectMeta};
use quorate_api::EtcdCluster;
use quorate_client::survey::HASH_DEADLINE;
use quorate_etcd::MemberId;
use quorate_etcd::address::{Address, ClientIdentity, Login};
use quorate_etcd::error::MemberError;
use quorate_etcd::hash::{
    CompactionHashes, Compared, Copies, Depth, DifferingKeys, Hashes, KeyHash, Participants, WithCredentials,
};
use quorate_etcd::membership::{Asked, Call, ChangeError, Members, Roll};
use quorate_etcd::progress::Progress;
use quorate_etcd::survey::{
    Answer, GuestMetrics, Inspection, ListedMember, NoAnswer, Peers, QuorumAnswer, Survey,
};
use quorate_etcd::tls_failure::TlsFailure;
use quorate_etcd::version::Minor;
use quorate_operator::clock::ApiserverClock;
use quorate_operator::context::Context;
use quorate_operator::failure::ReconcileError;
use quorate_operator::metrics::Metrics;
use quorate_operator::permit::WritePermit;
use quorate_operator::reconcile::{Action, Kind, reconcile};
use quorate_operator::users::UserSync;
use quorate_plan::facts::aliases::published_hostnames;
use quorate_plan::installation::Installation;
use quorate_plan::observed::high_water;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::rules::Planner;
use serde_json::Value;
use tokio::sync::{Notify, mpsc};
use tower::Layer;
use tower::util::MapResponseLayer;

use super::apiserver::{Request, failure, name_of, text, uid_of};
use super::delay::{self, Read, Reads};
use super::etcd::{self, Error, Millis};
use super::watches::Watches;
use super::{CLUSTER, NAMESPACE, World, disruption, invariants, kubelet, size, status, users};

/// What goes wrong in a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A request is held until the story lets it go on: what the pass has read before is outdated by then.
    Hold(Moment),
    /// The operator crashes right after a write was done.
    Crash(Moment),
    /// A write is done, but its answer is lost.
    Lose(Moment),
    /// The n-th request is answered with this HTTP status and changes nothing.
    Fail(usize, u16),
}

/// Where a pass meets its fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// For the search: the n-th request that can meet the fault, from 1.
    Counted(usize),
    /// For scenarios: the beginning of a request as it stands in the journal, or of several with ", then " between them.
    Named(&'static str),
    /// The first request that deletes something, evicts or creates a Pod, or changes etcd.
    Step,
}

impl Fault {
    fn moment(self) -> Moment {
        match self {
            Self::Hold(moment) | Self::Crash(moment) | Self::Lose(moment) => moment,
            Self::Fail(at, _) => Moment::Counted(at),
        }
    }
}

/// What the gate tells the code that drives the operator.
enum Signal {
    Held,
    Crashed,
}

#[derive(Default)]
struct Orders {
    fault: Option<Fault>,
    requests: usize,
    writes: usize,
    /// How many requests of the fault's moment have come.
    met: usize,
}

impl Orders {
    fn awaited(&self) -> Option<&'static str> {
        let Moment::Named(requests) = self.fault?.moment() else { return None };
        requests.split(", then ").nth(self.met)
    }

    /// Counts a request, and returns the fault if this is its moment.
    fn count(&mut self, is_write: bool, what: impl Fn() -> String) -> Option<Fault> {
        self.requests += 1;
        self.writes += usize::from(is_write);
        let is_awaited = self.awaited().is_some_and(|begins| what().starts_with(begins));
        self.met += usize::from(is_awaited);
        self.fault.filter(|fault| match (fault, fault.moment()) {
            (_, Moment::Step) => {
                let is_step = |what: String| {
                    what.starts_with("POST Pod ") || !what.starts_with("POST") && !what.starts_with("PATCH")
                };
                let is_first = self.met == 0 && is_write && is_step(what());
                self.met += usize::from(is_first);
                is_first
            }
            (_, Moment::Named(_)) => is_awaited && self.awaited().is_none(),
            (Fault::Crash(_) | Fault::Lose(_), Moment::Counted(at)) => is_write && at == self.writes,
            (Fault::Hold(_) | Fault::Fail(..), Moment::Counted(at)) => at == self.requests,
        })
    }
}

pub(crate) struct Gate {
    pub(crate) world: Shared,
    /// Requests that were begun beside the last write may still arrive.
    pub(crate) has_crashed: AtomicBool,
    orders: Mutex<Orders>,
    known: Mutex<invariants::Known>,
    signals: mpsc::UnboundedSender<Signal>,
    released: Notify,
    /// For a planted bug: the first answers to reads, which are given again.
    replayed: Mutex<Option<BTreeMap<String, (u16, String)>>>,
}

pub(crate) type Shared = Arc<Mutex<World>>;

pub(crate) fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A change of the member list has no effect when it arrives later than this: the client has cancelled the call.
const HANGS_UP: Millis = 8_000;

/// How a request is to be treated.
pub(crate) struct Ruling {
    /// How long the request was held.
    held: Millis,
    pub(crate) code: Option<u16>,
    crash: bool,
    pub(crate) lose: bool,
}

impl Gate {
    pub(crate) async fn enter(&self, is_write: bool, what: impl Fn() -> String) -> Ruling {
        let fault = lock(&self.orders).count(is_write, &what);
        let sent = lock(&self.world).now;
        let held = matches!(fault, Some(Fault::Hold(_)));
        if held {
            lock(&self.world).note(&format!("held before: {}", what()));
            self.signals.send(Signal::Held).unwrap();
            self.released.notified().await;
        }
        lock(&self.world).reads.is_request_held = held;
        disruption::drain(&mut lock(&self.world));
        Ruling {
            held: lock(&self.world).now - sent,
            code: if let Some(Fault::Fail(_, code)) = fault { Some(code) } else { None },
            crash: matches!(fault, Some(Fault::Crash(_))),
            lose: matches!(fault, Some(Fault::Lose(_))),
        }
    }

    /// After a write: the answer may be lost.
    pub(crate) async fn leave(&self, ruling: &Ruling) {
        if ruling.crash {
            self.has_crashed.store(true, Ordering::Relaxed);
            self.signals.send(Signal::Crashed).unwrap();
        }
        if ruling.crash || ruling.lose {
            std::future::pending::<()>().await;
        }
    }
}

type Reconcile = Pin<Box<dyn Future<Output = Result<Action, ReconcileError>>>>;

/// One operator process.
pub(crate) struct Operator {
    name: &'static str,
    world: Shared,
    planner: Planner,
    context: Arc<Context>,
    gate: Arc<Gate>,
    signals: mpsc::UnboundedReceiver<Signal>,
    pass: Option<Reconcile>,
    /// What a held pass has read. The other operator may run meanwhile.
    reads: Reads,
    /// How many of the last events of Pods its watch has delivered, or has missed.
    watched: usize,
    watches: Option<Arc<Mutex<Watches>>>,
    /// `None` unless the run has a controller of EtcdUsers.
    user_sync: Option<Arc<tokio::sync::Mutex<UserSync>>>,
}

impl Operator {
    pub(crate) fn new(name: &'static str, world: &Shared, planner: Planner) -> Self {
        let (sender, signals) = mpsc::unbounded_channel();
        let gate = Arc::new(Gate {
            world: world.clone(),
            has_crashed: AtomicBool::default(),
            orders: Mutex::default(),
            known: Mutex::default(),
            signals: sender,
            released: Notify::new(),
            replayed: Mutex::default(),
        });
        let context = context(name, world, &gate, planner);
        let watched = lock(world).last_events.len();
        let has_users = lock(world).users.has_controller;
        let user_sync = has_users.then(|| Arc::new(UserSync::start(&context, NAMESPACE, CLUSTER).into()));
        Self {
            user_sync,
            name,
            world: world.clone(),
            planner,
            context,
            gate,
            signals,
            pass: None,
            reads: Reads::default(),
            watched,
            watches: None,
        }
    }

    pub(crate) fn watches(&mut self, behaviour: &'static str) {
        lock(self.watches.get_or_insert_default()).behave(behaviour);
        if behaviour == "decide" {
            *lock(&self.gate.replayed) = Some(BTreeMap::new());
        }
    }

    pub(crate) fn repair_watches(&mut self) {
        if self.watches.is_some() {
            self.watches("work");
        }
    }

    /// Delivers the last events of Pods. An operator that has seen no member yet keeps nothing of them.
    fn watch(&mut self) {
        let events = lock(&self.world).last_events[self.watched..].to_vec();
        self.watched += events.len();
        let mut known = lock(&self.gate.known);
        for pod in events {
            let pod: Pod = serde_json::from_value(pod).unwrap();
            self.context.memory.note_end(&pod);
            let end = high_water::reported(&MemberPod::of(&pod, self.context.now()));
            if let Some((member, end)) = end.filter(|(member, _)| known.durable.contains_key(member)) {
                known.durable.entry(member).and_modify(|mark| *mark = end.max(*mark));
            }
        }
    }

    /// Runs a pass until it ends, is held or crashes. If a pass is held already, that one goes on.
    pub(crate) async fn passes(&mut self, fault: Option<Fault>) {
        self.passes_over::<EtcdCluster>(CLUSTER, fault).await;
    }

    /// The same for an object of any kind.
    pub(crate) async fn passes_over<K: Kind>(&mut self, name: &str, fault: Option<Fault>) {
        if self.pass.is_some() {
            return self.goes_on().await;
        }
        self.reads = Reads::default();
        self.watch();
        let uid = lock(&self.world).cluster().map(|cluster| uid_of(cluster).to_owned());
        if let Some(uid) = uid {
            *lock(&self.context.memory.measurements(&uid).examination) =
                super::illness::examination(&lock(&self.world));
        }
        // The metadata that a watch delivers.
        let metadata = ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(NAMESPACE.to_owned()),
            ..ObjectMeta::default()
        };
        let object: PartialObjectMeta<K> =
            PartialObjectMeta { types: None, metadata, _phantom: std::marker::PhantomData };
        *lock(&self.gate.orders) = Orders { fault, ..Orders::default() };
        let (object, context, world) = (Arc::new(object), self.context.clone(), self.world.clone());
        let watches = self.watches.clone().filter(|_| K::IS_CACHED);
        let pass = async move {
            let Some(watches) = watches else { return reconcile::<K>(object, context, None).await };
            let view = lock(&watches).check(&lock(&world));
            let action = reconcile::<K>(object.clone(), Arc::new(context.with(view)), None).await?;
            if action != Action::ReadAnew {
                return Ok(action);
            }
            let view = lock(&watches).anew(&lock(&world));
            reconcile::<K>(object, Arc::new(context.with(view)), None).await
        };
        let (world, is_checked) = (self.world.clone(), fault.is_none() && K::kind(&()) == "EtcdCluster");
        self.pass = Some(Box::pin(async move {
            let action = pass.await?;
            if is_checked {
                status::after_reconcile(&mut lock(&world));
            }
            Ok(action)
        }));
        self.drive().await;
    }

    /// Runs a sync of the EtcdUsers until it ends, is held or crashes.
    pub(crate) async fn sync_users(&mut self, fault: Option<Fault>) {
        *lock(&self.gate.orders) = Orders { fault, ..Orders::default() };
        let (sync, context) = (self.user_sync.clone().unwrap(), self.context.clone());
        self.reads = Reads::default();
        self.pass = Some(Box::pin(async move {
            sync.lock().await.run(&context).await?;
            Ok(Action::AwaitChange)
        }));
        self.drive().await;
    }

    /// How many requests the last pass sent.
    pub(crate) fn requests(&self) -> usize {
        lock(&self.gate.orders).requests
    }

    /// Whether the process has sent no request yet, as after a crash.
    pub(crate) fn is_new(&self) -> bool {
        lock(&self.gate.orders).requests == 0
    }

    /// The request of a named moment that the last pass has not sent.
    pub(crate) fn missed(&self) -> Option<&'static str> {
        lock(&self.gate.orders).awaited()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.pass.is_some()
    }

    /// A pass that was held goes on.
    pub(crate) async fn goes_on(&mut self) {
        if self.pass.is_some() {
            self.gate.released.notify_one();
            self.drive().await;
        }
    }

    /// kill -9: everything in the operator's memory is gone.
    pub(crate) fn dies(&mut self) {
        self.pass = None;
        *self = Self::new(self.name, &self.world, self.planner);
    }

    /// Members of as many other EtcdClusters as are allowed restart for an edit.
    pub(crate) fn is_busy_elsewhere(&self) {
        let mut others = 0;
        while self.context.memory.take_temporary_slot(&format!("another-{others}")).is_ok() {
            others += 1;
        }
    }

    /// How many writes the last pass made.
    pub(crate) fn writes(&self) -> usize {
        lock(&self.gate.orders).writes
    }

    async fn drive(&mut self) {
        let Some(pass) = &mut self.pass else { return };
        lock(&self.world).reads = std::mem::take(&mut self.reads);
        let signal = tokio::select! {
            biased;
            signal = self.signals.recv() => signal,
            result = pass => {
                if let Err(error) = result {
                    let text = quorate_client::error::chain(&error);
                    lock(&self.world).note(&format!("{}: {text}", self.name));
                }
                self.pass = None;
                None
            }
        };
        match signal {
            Some(Signal::Crashed) => {
                lock(&self.world).note(&format!("{} crashes", self.name));
                self.dies();
            }
            Some(Signal::Held) => delay::begins(&mut lock(&self.world)),
            None => {}
        }
        self.reads = std::mem::take(&mut lock(&self.world).reads);
    }
}

fn context(name: &'static str, world: &Shared, gate: &Arc<Gate>, planner: Planner) -> Arc<Context> {
    let clock = {
        let world = world.clone();
        ApiserverClock::new(Arc::new(move || lock(&world).timestamp_of(name)))
    };
    let hear = {
        let clock = clock.clone();
        MapResponseLayer::new(move |answer: Response<Body>| clock.hear(answer))
    };
    let service = {
        let gate = gate.clone();
        tower::service_fn(move |request: HttpRequest<Body>| {
            let gate = gate.clone();
            async move { Ok::<_, !>(serve(&gate, request).await) }
        })
    };
    let client = kube::Client::new(hear.layer(service), NAMESPACE);
    let authority = Arc::new(WritePermit::default());
    authority.extend(Instant::now() + Duration::from_hours(24));
    let (way, image, metrics) = (Way(gate.clone()), Installation::of("quorate:world"), Metrics::new());
    let mut context = Context::new(client, Arc::new(way), clock.clock(), image, Arc::new(metrics), authority);
    context.planner = planner;
    context.set_auth_store(Arc::new(super::auth_store::Connector(gate.clone())));
    context.set_inheritance_rules(lock(world).inheritance.clone());
    Arc::new(context)
}

async fn serve(gate: &Gate, request: HttpRequest<Body>) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let bytes = body.collect_bytes().await.unwrap();
    let body = if bytes.is_empty() { Value::Null } else { serde_json::from_slice(&bytes).unwrap() };
    let (path, query) = (parts.uri.path(), parts.uri.query().unwrap_or_default());
    let mut request = Request::parse(parts.method.as_str(), path, query, body)
        .unwrap_or_else(|| panic!("the world does not know {} {path}", parts.method));
    // A dry run changes nothing, so a fault of the request after it has the same effect. The numbers of the others stay.
    let ruling = if request.is_dry_run {
        Ruling { held: 0, code: None, crash: false, lose: false }
    } else {
        gate.enter(request.is_write(), || request.words()).await
    };
    plant_status_bug(&lock(&gate.world), &mut request);
    users::state::plant_bug_in_request(&lock(&gate.world).users, &mut request);
    let failed = |code, reason: &str, words: &str| {
        let (code, answer) = failure(code, reason, words);
        (code, answer.to_string())
    };
    let (code, text) = match ruling.code {
        Some(404) => failed(404, "NotFound", "not found"),
        Some(409) => failed(409, "Conflict", "the object has been modified"),
        Some(429) => failed(429, "TooManyRequests", "too many requests"),
        Some(code) => failed(code, "InternalError", "the apiserver is ill"),
        None => act(&mut lock(&gate.world), &request, &mut lock(&gate.known)),
    };
    let (code, text) = match lock(&gate.replayed).as_mut().filter(|_| !request.is_write()) {
        Some(first) => first.entry(parts.uri.to_string()).or_insert((code, text)).clone(),
        None => (code, text),
    };
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&lock(&gate.world).timestamp()).unwrap();
    gate.leave(&ruling).await;
    let answer = Response::builder().status(code).header(DATE, date).header(CONTENT_TYPE, "application/json");
    answer.body(Body::from(text.into_bytes())).unwrap()
}

fn plant_status_bug(world: &World, request: &mut Request) {
    if let Some((bug, cluster)) = world.status_bug.zip(world.cluster())
        && request.status
        && request.kind == "EtcdCluster"
    {
        bug(&cluster["status"], &mut request.body["status"]);
    }
}

/// Executes a request, and checks the invariants before and after it.
fn act(world: &mut World, request: &Request, known: &mut invariants::Known) -> (u16, String) {
    if request.is_dry_run {
        world.note(&format!("dry run for {}", request.object()));
        return world.api.dry_run(request, &world.clock());
    }
    if request.kind == "PersistentVolume" && world.api.forbids(request).is_none() {
        return (200, kubelet::persistent_volume(world, &request.object()).to_string());
    }
    if !request.is_write() {
        let (code, answer) = world.api.read(request);
        world.reads.note_request(request);
        if let Some(cluster) = world.cluster().filter(|_| request.kind == "EtcdCluster") {
            known.spec = cluster["spec"].clone();
        }
        remember(world, request, code, &answer);
        return (code, users::state::plant_bug_in_answer(&world.users, request, answer));
    }
    let now = world.clock();
    if request.kind == "Event" {
        let word = |field: &str| request.body[field].as_str().unwrap_or_default();
        if !word("note").is_empty() {
            world.note(&format!("  {}: {}", word("reason"), word("note")));
            let time = world.timestamp();
            if let Some(transcript) = &mut world.transcript {
                transcript.add_event(&request.body, time);
            }
        }
        return world.api.respond(request, &now);
    }
    let before = invariants::Truth::of(world);
    let may_end_service =
        before.as_ref().is_some_and(|truth| invariants::may_end_service(world, request, truth));
    if !may_end_service {
        invariants::before_write(world, request);
    }
    let (code, answer) =
        if request.evicts { disruption::asked(world, request) } else { world.api.respond(request, &now) };
    if code == 201 && request.kind == "Pod" && !request.evicts {
        invariants::created(world, &answer, known);
    }
    let what = request.words();
    if code < 300 {
        world.wrote += 1;
        world.note(&what);
        users::checks::after_write(world, request);
        kubelet::restored(world);
        let time = world.timestamp();
        if let Some((transcript, cluster)) =
            world.transcript.as_mut().zip(world.api.get("EtcdCluster", super::CLUSTER))
        {
            transcript.add_status(cluster, time);
        }
    }
    remember(world, request, code, &answer);
    invariants::after_effect(world, before.as_ref().filter(|_| !may_end_service));
    (code, answer)
}

/// The status must report a refused request, unless the same request has succeeded later.
fn remember(world: &mut World, request: &Request, code: u16, answer: &str) {
    let what = || format!("{} {} {}", request.verb(), request.kind, request.object());
    if code < 300 && !world.refused.is_empty() {
        world.refused.remove(&what());
    }
    if code == 403 || code == 422 {
        let (answer, what): (Value, String) = (serde_json::from_str(answer).unwrap(), what());
        world.note(&format!("{what}: refused"));
        if (request.verb(), request.kind) == ("delete", "Pod") {
            invariants::deletion_is_refused(world, &request.object());
        }
        let object = (request.kind, request.object());
        world.refused.insert(what, (object, text(&answer, "/message").unwrap_or_default()));
    }
}

/// The operator's gRPC connections to the members that it can reach.
struct Way(Arc<Gate>);

/// The process behind an address, if the operator can reach it and the Pod has the expected name.
pub(crate) fn process(world: &World, address: &Address) -> Result<String, NoAnswer> {
    let silence = || Err(format!("cannot connect to {}: connection refused", address.dial));
    if let Some(guest) = address.name.split('.').next().filter(|name| super::guests::is_guest(name)) {
        let answers = world.etcd.data(guest).is_some() && !world.unreachable.contains(guest);
        return if answers { Ok(guest.to_owned()) } else { silence() };
    }
    let ip = address.dial.split(':').next().unwrap_or_default();
    let Some(pod) = world.api.all("Pod").find(|pod| pod["status"]["podIP"] == ip) else { return silence() };
    let (name, uid) = (name_of(pod), uid_of(pod));
    let right_name = address.name.split('.').next() == Some(name);
    if !right_name
        || world.unreachable.contains(name)
        || !world.containers.get(uid).is_some_and(|container| container.runs)
    {
        return silence();
    }
    Ok(uid.to_owned())
}

fn listed(members: Vec<etcd::Member>) -> Vec<ListedMember> {
    let row = |member: etcd::Member| ListedMember {
        id: member.id,
        name: if member.published { member.name } else { String::new() },
        client_urls: member
            .published
            .then(|| member.peer_url.replace(":2380", ":2379").replace(":2382", ":2379"))
            .into_iter()
            .collect(),
        peer_urls: vec![member.peer_url],
        learner: member.learner,
    };
    members.into_iter().map(row).collect()
}

fn ask(world: &mut World, address: &Address) -> Result<Answer, MemberError> {
    let process = process(world, address).map_err(MemberError::other)?;
    if super::illness::leader_crawls(world) {
        return Err(quorate_client::survey::no_answer());
    }
    let status =
        world.etcd.status(&process).map_err(|error| MemberError::classify(error.message().to_owned()))?;
    let quorum = match (!status.learner).then(|| ask_quorum(world, &process)) {
        // etcd's own timeout is longer than the survey's, which then loses the status, too.
        Some(Err(Error::Timeout)) => return Err(quorate_client::survey::no_answer()),
        answer => answer.and_then(Result::ok),
    };
    let (size, used) = world.sizes.of(status.member);
    // etcd 3.5 does not tell these.
    let tells = status.minor > Minor::V3_5;
    Ok(Answer {
        cluster_id: status.cluster,
        member_id: status.member,
        leader: status.leader,
        learner: status.learner,
        raft_term: status.term,
        applied_index: status.applied,
        revision: i64::try_from(status.revision).unwrap(),
        db_size_bytes: i64::try_from(size).unwrap(),
        db_used_bytes: i64::try_from(used).unwrap(),
        version: status.minor.newest().to_string(),
        format: tells.then_some(status.format),
        downgrade: status.downgrade.filter(|_| tells),
        errors: Vec::new(),
        quorum,
    })
}

fn ask_quorum(world: &mut World, process: &str) -> Result<QuorumAnswer, Error> {
    world.etcd.read(process)?;
    let members = listed(world.etcd.member_list(process, false)?);
    let alarms = world.etcd.alarms(process)?.into_iter().collect();
    Ok(QuorumAnswer { members, alarms })
}

fn change_error(error: Error) -> ChangeError {
    ChangeError::of(error.message().to_owned())
}

impl Members for Way {
    /// The simulated guests accept every login.
    fn with_login(&self, _: Login) -> Arc<dyn Members> {
        Arc::new(Self(Arc::clone(&self.0)))
    }

    /// The simulator has no TLS.
    fn tls_failure(&self, _: Address, _: ClientIdentity) -> Asked<'_, Option<TlsFailure>> {
        Box::pin(std::future::ready(None))
    }

    fn local_list(&self, member: Address, _: Option<ClientIdentity>) -> Asked<'_, Vec<ListedMember>> {
        let mut world = lock(&self.0.world);
        let members =
            process(&world, &member).ok().and_then(|process| world.etcd.member_list(&process, false).ok());
        Box::pin(std::future::ready(members.map_or_default(listed)))
    }

    fn survey(&self, members: BTreeMap<String, Address>, _: Option<ClientIdentity>) -> Asked<'_, Survey> {
        Box::pin(async move {
            let ruling = self.0.enter(false, || "survey".to_owned()).await;
            let mut world = lock(&self.0.world);
            let mut waits = false;
            let answer = |(name, address): (String, Address)| {
                let answer = if ruling.code.is_some() {
                    Err(quorate_client::survey::no_answer())
                } else {
                    ask(&mut world, &address)
                };
                world
                    .reads
                    .note_answer(address.name.split('.').next().unwrap_or_default(), answer.as_ref().ok());
                let reads = answer.as_ref().is_ok_and(|answer| answer.learner || answer.quorum.is_some());
                waits |= !reads && process(&world, &address).is_ok();
                (name, answer)
            };
            let answers: Survey = members.into_iter().map(answer).collect();
            let serving = answers.values().flatten().filter(|answer| answer.quorum.is_some());
            lock(&self.0.known)
                .durable
                .extend(serving.map(|answer| (answer.member_id, (answer.raft_term, answer.applied_index))));
            if waits && world.unanswered > 0 {
                delay::begins(&mut world);
                let millis = world.unanswered;
                kubelet::wait(&mut world, millis);
            }
            answers
        })
    }

    fn roll(&self, member: Address, _: Option<ClientIdentity>) -> Asked<'_, Result<Roll, ChangeError>> {
        Box::pin(async move {
            let ruling = self.0.enter(false, || "member list".to_owned()).await;
            let mut world = lock(&self.0.world);
            if ruling.code.is_some() {
                return Err(ChangeError::Unknown("no answer".to_owned()));
            }
            world.reads.note(Read::MemberList);
            let process =
                process(&world, &member).map_err(|why| ChangeError::Wait(MemberError::other(why)))?;
            world.etcd.read(&process).map_err(change_error)?;
            let status = world.etcd.status(&process).map_err(change_error)?;
            let members = listed(world.etcd.member_list(&process, false).map_err(change_error)?);
            Ok(Roll { cluster_id: status.cluster, leader: status.leader, members })
        })
    }

    fn hash(
        &self,
        member: Address,
        _: Option<ClientIdentity>,
        revision: i64,
    ) -> Asked<'_, Result<KeyHash, NoAnswer>> {
        Box::pin(async move {
            let ruling = self.0.enter(false, || "hash".to_owned()).await;
            if ruling.code.is_some() {
                return Err("no hash".to_owned());
            }
            if begins_for_ever(&mut lock(&self.0.world), &member)? {
                tokio::time::sleep(HASH_DEADLINE).await;
                return Err("no hash in time".to_owned());
            }
            let mut world = lock(&self.0.world);
            let mut found = hash(&world, &member, revision)?;
            if member.name.starts_with("main-1.") && world.contents.wrong_hashes > 0 {
                world.contents.wrong_hashes -= 1;
                found.hash = !found.hash;
            }
            Ok(found)
        })
    }

    /// One request for each member, each of which may meet a fault.
    fn differing_keys(
        &self,
        members: Participants,
        _: Option<ClientIdentity>,
        limit: usize,
        _: Duration,
    ) -> Asked<'_, Result<DifferingKeys, NoAnswer>> {
        Box::pin(std::future::ready(super::contents::differing_keys(&lock(&self.0.world), &members, limit)))
    }

    fn compare_keys(
        &self,
        members: BTreeMap<MemberId, WithCredentials>,
        revision: i64,
        _: Progress,
    ) -> Asked<'_, Result<Hashes, NoAnswer>> {
        Box::pin(async move {
            for _ in &members {
                if self.0.enter(false, || "keys".to_owned()).await.code.is_some() {
                    return Err("no answer".to_owned());
                }
            }
            super::contents::compare_keys(&lock(&self.0.world), &members, revision)
        })
    }

    /// The simulated etcd has no passwords.
    fn empty_passwords(&self, _: MemberId, _: WithCredentials) -> Asked<'_, Result<Vec<Vec<u8>>, NoAnswer>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn compare(
        &self,
        members: Participants,
        _: Option<ClientIdentity>,
        depth: Depth,
        _: Progress,
    ) -> Asked<'_, Result<Compared, NoAnswer>> {
        Box::pin(async move {
            if self.0.enter(false, || "compare".to_owned()).await.code.is_some() {
                return Err("no answer".to_owned());
            }
            let compare = || super::contents::compare(&mut lock(&self.0.world), &members, depth);
            // Damage during a reading may be in keys that were read already. A member that fails meanwhile ends it.
            let at_start = compare()?;
            if depth == Depth::Keys {
                let end = {
                    let mut world = lock(&self.0.world);
                    world.note("etcd: all keys are read");
                    world.now + world.contents.reading_takes
                };
                while lock(&self.0.world).now < end {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                compare()?;
            }
            Ok(at_start)
        })
    }

    fn compaction_hashes(
        &self,
        voters: Participants,
        _: Option<ClientIdentity>,
        seen: Option<i64>,
    ) -> Asked<'_, Result<Option<CompactionHashes>, NoAnswer>> {
        Box::pin(std::future::ready(super::compactions::hashes(&lock(&self.0.world), &voters, seen)))
    }

    /// It runs beside the reconciles, so it meets none of their faults.
    fn defragment(&self, member: Address, _: Option<ClientIdentity>) -> Asked<'_, Result<(), NoAnswer>> {
        Box::pin(async move {
            let process = process(&lock(&self.0.world), &member)?;
            let end = size::defragments(&mut lock(&self.0.world), &process)?;
            while lock(&self.0.world).now < end {
                tokio::time::sleep(Duration::from_millis(200)).await;
                lock(&self.0.world).etcd.data(&process).ok_or("connection reset")?;
            }
            Ok(())
        })
    }

    fn heard(&self, leader: Address, _: Duration) -> Asked<'_, Result<BTreeSet<MemberId>, NoAnswer>> {
        let world = lock(&self.0.world);
        let heard = process(&world, &leader)
            .map_or_else(|error| Some(Err(error)), |process| super::illness::received(&world, &process));
        Box::pin(async move {
            let Some(heard) = heard else {
                tokio::time::sleep(Duration::from_secs(2)).await;
                return Err("no answer".to_owned());
            };
            heard
        })
    }

    fn peers(&self, members: BTreeMap<String, Address>) -> Asked<'_, Peers> {
        Box::pin(async move {
            let ruling = self.0.enter(false, || "peers".to_owned()).await;
            let world = lock(&self.0.world);
            let answer = |(name, address): (String, Address)| {
                let lost = || Err("no answer".to_owned());
                (name, if ruling.code.is_some() { lost() } else { connected(&world, &address) })
            };
            members.into_iter().map(answer).collect()
        })
    }

    fn resolve(&self, name: String) -> Asked<'_, Vec<std::net::IpAddr>> {
        let world = lock(&self.0.world);
        let published = world.api.all("EndpointSlice").flat_map(|slice| published_hostnames(Some(slice)));
        let found = published.filter(|(hostname, _)| name.starts_with(&format!("{hostname}.")));
        Box::pin(std::future::ready(found.map(|(_, address)| address.parse().unwrap()).collect()))
    }

    fn guest_metrics(
        &self,
        member: Address,
        _: Option<ClientIdentity>,
    ) -> Asked<'_, Result<GuestMetrics, NoAnswer>> {
        let dialled = connected(&lock(&self.0.world), &member);
        Box::pin(async move { Ok(GuestMetrics { quota_bytes: None, dialled: dialled? }) })
    }

    fn inspect(
        &self,
        _: Address,
        _: Option<ClientIdentity>,
        _: (String, String),
    ) -> Asked<'_, Result<Inspection, NoAnswer>> {
        Box::pin(async { Ok(Inspection::default()) })
    }

    fn copies(&self, member: Address) -> Asked<'_, Option<Copies>> {
        let world = lock(&self.0.world);
        let count = process(&world, &member)
            .ok()
            .map(|process| world.contents.copies.get(&process).copied().unwrap_or_default());
        Box::pin(async move { Some(Copies { started: 0.0, count: count?.into() }) })
    }

    /// In the simulator, a kubelet sees at once that etcd is ready.
    /// Only the question about a member that is closed to clients is modelled.
    fn is_ready(&self, member: Address) -> Asked<'_, bool> {
        let name = member.name.split('.').next().unwrap_or_default();
        Box::pin(std::future::ready(lock(&self.0.world).crashes.closed.contains(name)))
    }

    fn is_cut_off(&self, member: Address) -> Asked<'_, bool> {
        let mut world = lock(&self.0.world);
        world.reads.note(Read::LearnerReadiness);
        let is_cut_off = process(&world, &member).is_ok_and(|process| !world.etcd.checks_read(&process));
        Box::pin(async move { is_cut_off })
    }

    fn change(
        &self,
        member: Address,
        _: Option<ClientIdentity>,
        call: Call,
    ) -> Asked<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            let ruling = self.0.enter(true, || call.to_string()).await;
            if ruling.code.is_some() {
                return Err(ChangeError::Unknown("no answer".to_owned()));
            }
            if ruling.held > HANGS_UP {
                return Err(ChangeError::Unknown("none within 8s".to_owned()));
            }
            let result = change(&mut lock(&self.0.world), &member, &call);
            if ruling.lose {
                return Err(ChangeError::Unknown("none within 8s".to_owned()));
            }
            self.0.leave(&ruling).await;
            result
        })
    }
}

/// The members to which a process believes itself connected.
fn connected(world: &World, address: &Address) -> Result<BTreeSet<MemberId>, NoAnswer> {
    let process = process(world, address)?;
    let members = world.etcd.data(&process).ok_or("it has no data")?.store.members.keys();
    Ok(members.filter(|id| world.etcd.is_connected(&process, **id)).copied().collect())
}

/// Whether this member never returns the hash that it is asked for. It computes on after the operator has given up, so
/// no other member may be asked then.
fn begins_for_ever(world: &mut World, member: &Address) -> Result<bool, NoAnswer> {
    let process = process(world, member)?;
    world.hashes += 1;
    size::hashes(world, &process);
    if world.computing.iter().any(|other| world.etcd.disk(other).is_some()) {
        world.violate("I-1 quorum", "a member is asked for its hash while another one computes its own");
    }
    let name = member.name.split('.').next().unwrap_or_default();
    let endless = world.endless.contains(name);
    if endless {
        world.computing.insert(process);
    }
    Ok(endless)
}

/// The world keeps no old revisions: a member that is at another revision by now has to be asked again later.
fn hash(world: &World, address: &Address, revision: i64) -> Result<KeyHash, NoAnswer> {
    let process = process(world, address)?;
    let status = world.etcd.status(&process).map_err(|error| error.message().to_owned())?;
    let data = world.etcd.data(&process).filter(|_| i64::try_from(status.revision) == Ok(revision));
    let data = data.ok_or("etcdserver: mvcc: required revision is a future revision")?;
    Ok(KeyHash { hash: super::contents::digest(&data.store.keys), compact_revision: 0 })
}

fn change(world: &mut World, member: &Address, call: &Call) -> Result<(), ChangeError> {
    let process = process(world, member).map_err(|why| ChangeError::Wait(MemberError::other(why)))?;
    let before = invariants::Truth::of(world);
    invariants::before_call(world, before.as_ref(), call);
    let result = match call {
        Call::AddLearner(url) => world.etcd.add_learner(&process, url).map(drop),
        Call::Update(..) => {
            panic!("the world has one peer URL for each member; the stories of handovers change it")
        }
        Call::Promote(id) => world.etcd.promote(&process, *id).map(drop),
        Call::Remove(id) => world.etcd.remove(&process, *id).map(drop),
        Call::MoveLeader(id) => world.etcd.move_leader(&process, *id),
        Call::Disarm(id, alarm) => world.etcd.disarm(&process, *id, *alarm),
        Call::Nudge(_) => world.etcd.alarms(&process).map(drop),
        Call::Downgrade(to) => world.etcd.downgrade(&process, *to),
    };
    let outcome = match result {
        Ok(()) => format!("etcd: {call}"),
        Err(error) => format!("etcd: {call}: {}", error.message()),
    };
    world.note(&outcome);
    invariants::after_effect(world, before.as_ref());
    result.map_err(change_error)
}
