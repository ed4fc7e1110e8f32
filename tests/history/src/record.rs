//! Writes, reads and watches while the cluster is disturbed, and records the results without judging them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::path::Path;
use std::process;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use etcd_client::{Client, Compare, CompareOp, GetOptions, Txn, TxnOp, TxnOpResponse, WatchOptions};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use quorate_client::connect::Dialer;
use quorate_client::error::chain;
use quorate_etcd::address::Address;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use crate::check::agreement;
use crate::history::{
    Call, End, Event, History, Listed, MemberEnd, Operation, Outcome, Revision, Stored, Swapped, Watched,
};

/// Interval at which the addresses are read, which shows new and removed members.
const LOOK: Duration = Duration::from_millis(250);
/// Deadline of reading the addresses; after it the old ones are kept.
const LOOK_DEADLINE: Duration = Duration::from_secs(5);
/// Interval at which the recorder checks that it runs: the resolution of `longest_stall`.
const PULSE: Duration = Duration::from_millis(20);
/// A watcher without any answer for this long reconnects: a member that vanished with its node closes no connection.
const SILENCE: Duration = Duration::from_secs(2);
/// Deadline of a call after the load. Nothing is measured then, and a hash takes longer than a write.
const CALM_DEADLINE: Duration = Duration::from_secs(5);
/// One in this many writes is a delete.
const DELETE_EVERY: usize = 8;
/// One in this many swaps expects a value that never existed.
const VAIN_EVERY: usize = 6;
/// Answers by which etcd says that it proposed nothing. "Database space exceeded" is not one of them: if the quota runs
/// out between proposal and apply, a put that took effect gets it, too (quotaApplierV3 of server/etcdserver).
const REFUSALS: [&str; 4] = [
    "etcdserver: too many requests",
    "etcdserver: rpc not supported for learner",
    "etcdserver: permission denied",
    "etcdserver: request is too large",
];

/// Amount of load.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Number of clients that put and delete; one more client swaps, and one reads.
    pub writers: usize,
    /// Number of keys that the writers share.
    pub keys: usize,
    /// Pause of each client between its calls.
    pub pause_ms: u64,
    /// Deadline of a call; after it the outcome is unknown.
    pub deadline: Duration,
}

impl Default for Settings {
    /// About 25 writes and 6 reads a second: a write costs three members 3 ms of processor time, and a machine with two
    /// cores also has to run the clusters under test.
    fn default() -> Self {
        Self { writers: 3, keys: 12, pause_ms: 160, deadline: Duration::from_secs(1) }
    }
}

/// Puts load on the current members until `stop` is set.
pub async fn run(
    addresses: impl AsyncFn() -> BTreeMap<String, Address>,
    dialer: Dialer,
    settings: Settings,
    stop: &AtomicBool,
) -> History {
    let history = History { prefix: new_prefix(), ..History::default() };
    let recorder = Recorder::new(history, dialer, settings.deadline);
    let load = async {
        if recorder.begin(stop).await {
            let writers =
                join_all((0..settings.writers).map(|writer| recorder.write(writer, settings, stop)));
            let (swapper, reader) = (recorder.swap(settings, stop), recorder.read_all(settings, stop));
            tokio::join!(writers, swapper, reader, recorder.watch_all(stop));
        }
    };
    tokio::join!(load, recorder.look(&addresses, stop), recorder.pulse(stop));
    recorder.into_history()
}

/// Waits until all members answer and agree, for at most `patience`, and records the data of each.
pub async fn finish(
    history: History,
    addresses: impl AsyncFn() -> BTreeMap<String, Address>,
    dialer: Dialer,
    patience: Duration,
) -> History {
    let recorder = Recorder::new(history, dialer, CALM_DEADLINE);
    let begun = Instant::now();
    let mut tick = interval(LOOK);
    loop {
        tick.tick().await;
        if let Ok(members) = timeout(LOOK_DEADLINE, addresses()).await {
            let end = recorder.end(members).await;
            let calm = !end.members.is_empty() && agreement(&end).is_empty();
            recorder.history().end = Some(end);
            if calm {
                break;
            }
        }
        if begun.elapsed() > patience {
            break;
        }
    }
    recorder.into_history()
}

/// Writes a history to a file.
pub fn keep(history: &History, path: &Path) -> io::Result<()> {
    let file = BufWriter::new(File::create(path)?);
    serde_json::to_writer(file, history).map_err(io::Error::from)
}

/// Reads what [`keep`] wrote.
pub fn kept(path: &Path) -> io::Result<History> {
    serde_json::from_reader(BufReader::new(File::open(path)?)).map_err(io::Error::from)
}

/// A prefix that no other client has ever used.
fn new_prefix() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("history/{:x}-{:x}/", since.as_nanos(), process::id())
}

fn is_set(stop: &AtomicBool) -> bool {
    stop.load(Ordering::Relaxed)
}

/// The pace of one client; delayed calls are not made up for.
fn pace(settings: Settings) -> Interval {
    let mut tick = interval(Duration::from_millis(settings.pause_ms.max(1)));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tick
}

/// What all clients share.
struct Recorder {
    begun: Instant,
    /// Time of the history's clock at the start.
    offset: Duration,
    dialer: Dialer,
    deadline: Duration,
    members: Mutex<BTreeMap<String, Address>>,
    history: Mutex<History>,
}

impl Recorder {
    fn new(history: History, dialer: Dialer, deadline: Duration) -> Self {
        let offset = history.latest();
        let (members, history) = (Mutex::default(), Mutex::new(history));
        Self { begun: Instant::now(), offset, dialer, deadline, members, history }
    }

    fn into_history(self) -> History {
        self.history.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Duration {
        self.offset + self.begun.elapsed()
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn members(&self) -> MutexGuard<'_, BTreeMap<String, Address>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn prefix(&self) -> String {
        self.history().prefix.clone()
    }

    /// Refreshes the addresses: a new Pod has a new IP.
    async fn look(&self, addresses: &impl AsyncFn() -> BTreeMap<String, Address>, stop: &AtomicBool) {
        let mut tick = interval(LOOK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_set(stop) {
            tick.tick().await;
            if let Ok(members) = timeout(LOOK_DEADLINE, addresses()).await {
                *self.members() = members;
            }
        }
    }

    /// Measures how long the recorder itself did not run, and when it was stopped.
    async fn pulse(&self, stop: &AtomicBool) {
        let mut tick = interval(PULSE);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = self.now();
        while !is_set(stop) {
            tick.tick().await;
            let now = self.now();
            let stall = now.saturating_sub(last + PULSE);
            let mut history = self.history();
            history.longest_stall = history.longest_stall.max(stall);
            drop(history);
            last = now;
        }
        self.history().ended = self.now();
    }

    /// Records the revision before the first write; `false` if it was stopped before any member answered.
    async fn begin(&self, stop: &AtomicBool) -> bool {
        let mut caller = Caller::new(self, "start", 0);
        let mut tick = interval(PULSE);
        while !is_set(stop) {
            tick.tick().await;
            let Some((_, mut client)) = caller.client().await else { continue };
            let everything = GetOptions::new().with_all_keys().with_count_only();
            let answer = self.within(client.get("", Some(everything))).await;
            if let Some(revision) = answer.ok().and_then(|answer| Some(answer.header()?.revision())) {
                self.history().start = revision;
                return true;
            }
            caller.turn += 1;
        }
        false
    }

    async fn write(&self, writer: usize, settings: Settings, stop: &AtomicBool) {
        let (name, prefix) = (format!("writer-{writer}"), self.prefix());
        let mut caller = Caller::new(self, &name, writer);
        let mut tick = pace(settings);
        for number in 0_usize.. {
            tick.tick().await;
            if is_set(stop) {
                return;
            }
            let key = format!("{prefix}{}", (number + writer) % settings.keys.max(1));
            if number % DELETE_EVERY == DELETE_EVERY - 1 {
                caller.delete(key).await;
            } else {
                caller.put(key, format!("{name}/{number}")).await;
            }
        }
    }

    async fn swap(&self, settings: Settings, stop: &AtomicBool) {
        let mut caller = Caller::new(self, "swapper", settings.writers);
        let mut tick = pace(settings);
        let mut held: Option<String> = None;
        for number in 0_usize.. {
            tick.tick().await;
            if is_set(stop) {
                return;
            }
            let value = format!("swapper/{number}");
            let vain = number % VAIN_EVERY == VAIN_EVERY - 1;
            let expected = if vain { Some("never".to_owned()) } else { held.clone() };
            match caller.swap(expected, value.clone()).await {
                Some(Outcome::Acknowledged { answer: Swapped::Done, .. }) => held = Some(value),
                Some(Outcome::Acknowledged { answer: Swapped::Held(found), .. }) => held = found,
                Some(Outcome::Failed(_) | Outcome::Unknown(_)) | None => {}
            }
        }
    }

    /// Reads from one member after the other, linearizably and serializably.
    async fn read_all(&self, settings: Settings, stop: &AtomicBool) {
        let mut caller = Caller::new(self, "reader", 0);
        let mut tick = pace(settings);
        while !is_set(stop) {
            for linearizable in [true, false] {
                tick.tick().await;
                caller.read(linearizable).await;
            }
            caller.turn += 1;
        }
    }

    /// One watcher per member, as long as a member of that name exists.
    async fn watch_all(&self, stop: &AtomicBool) {
        let mut watched = BTreeSet::new();
        let mut running = FuturesUnordered::new();
        let mut tick = interval(LOOK);
        while !is_set(stop) {
            let names: Vec<String> = self.members().keys().cloned().collect();
            for name in names {
                if watched.insert(name.clone()) {
                    running.push(self.watch(name, stop));
                }
            }
            tokio::select! {
                Some(gone) = running.next() => {
                    watched.remove(&gone);
                }
                _ = tick.tick() => {}
            }
        }
    }

    /// Follows one member through its restarts; returns its name when it is gone.
    async fn watch(&self, name: String, stop: &AtomicBool) -> String {
        let address = || self.members().get(&name).cloned();
        let mut tick = interval(LOOK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while let (Some(dialled), false) = (address(), is_set(stop)) {
            tick.tick().await;
            let Ok(client) = self.dialer.connect(&dialled).await else { continue };
            let over = |_: Revision| is_set(stop) || address().as_ref() != Some(&dialled);
            // The reason is not recorded: the history shows where the watch continued.
            drop(self.follow(&name, client, over).await);
        }
        name
    }

    /// Watches all keys from where this member's watcher stopped, until the end or an error. `over` gets the next
    /// revision.
    async fn follow(
        &self,
        member: &str,
        mut client: Client,
        over: impl Fn(Revision) -> bool,
    ) -> Result<(), String> {
        let from = self.history().next_revision(member);
        if over(from) {
            return Ok(());
        }
        let everything = WatchOptions::new().with_all_keys().with_start_revision(from);
        let mut stream = self.within(client.watch("", Some(everything))).await?;
        self.saw(member, Watched::Resumed { at: self.now(), from });
        let (mut next, mut heard, prefix) = (from, Instant::now(), self.prefix());
        while !over(next) {
            let Ok(message) = timeout(LOOK, stream.message()).await else {
                if heard.elapsed() > SILENCE {
                    return Err(format!("its watcher waits for revision {next} in vain"));
                }
                continue;
            };
            heard = Instant::now();
            let response = message.map_err(|error| words(&error))?.ok_or("its watch ended")?;
            let at = self.now();
            if response.compact_revision() > 0 {
                self.saw(member, Watched::Compacted { at, revision: response.compact_revision() });
            }
            if response.canceled() {
                return Err(format!("its watch was cancelled: {}", response.cancel_reason()));
            }
            let events: Vec<Event> =
                response.events().iter().filter_map(|event| noted(event, &prefix)).collect();
            if let Some(last) = events.last() {
                next = last.revision + 1;
                self.saw(member, Watched::Response { at, events });
            }
        }
        Ok(())
    }

    fn saw(&self, member: &str, watched: Watched) {
        self.history().watchers.entry(member.to_owned()).or_default().push(watched);
    }

    /// Data of all members, compared at the highest revision that any of them reported.
    async fn end(&self, members: BTreeMap<String, Address>) -> End {
        let ask = async |(name, address): (String, Address)| {
            let reached = self.reach(&name, &address).await;
            (name, reached)
        };
        let reached = join_all(members.into_iter().map(ask)).await;
        let revisions = reached.iter().filter_map(|(_, reached)| Some(reached.as_ref().ok()?.1));
        let revision = revisions.max().unwrap_or(self.history().start);
        let ask = async |(name, reached): (String, Result<(Client, Revision), String>)| {
            let end = match reached {
                Ok((client, _)) => self.member_end(&name, client, revision).await,
                Err(why) => Err(why),
            };
            (name, end)
        };
        let members = join_all(reached.into_iter().map(ask)).await.into_iter().collect();
        End { revision, members }
    }

    /// A last linearizable read through one member, which must show everything that was acknowledged.
    async fn reach(&self, member: &str, address: &Address) -> Result<(Client, Revision), String> {
        let mut client = self.dialer.connect(address).await.map_err(|error| chain(&error))?;
        match self.read(("end", member), &mut client, true).await {
            Outcome::Acknowledged { revision, .. } => Ok((client, revision)),
            Outcome::Failed(why) | Outcome::Unknown(why) => Err(why),
        }
    }

    async fn member_end(
        &self,
        member: &str,
        mut client: Client,
        revision: Revision,
    ) -> Result<MemberEnd, String> {
        self.follow(member, client.clone(), |next| next > revision).await?;
        let hash = self.within(client.hash_kv(revision)).await?;
        let list = self.within(client.member_list()).await?;
        let row = |member: &etcd_client::Member| {
            let listed = Listed {
                name: member.name().to_owned(),
                peer_urls: member.peer_urls().to_vec(),
                client_urls: member.client_urls().to_vec(),
                learner: member.is_learner(),
            };
            (member.id(), listed)
        };
        Ok(MemberEnd {
            cluster_id: hash.header().ok_or("a hash without a header")?.cluster_id(),
            hash: hash.hash(),
            compact_revision: hash.compact_version(),
            listed: list.members().iter().map(row).collect(),
        })
    }

    /// Makes and records one call; `who` is the client's name and the member's.
    async fn call<A: Clone>(
        &self,
        who: (&str, &str),
        ask: impl Future<Output = Result<Option<(Revision, A)>, etcd_client::Error>>,
        call: impl FnOnce(Outcome<A>) -> Call,
    ) -> Outcome<A> {
        let invoked = self.now();
        let answer = timeout(self.deadline, ask).await;
        let returned = self.now();
        let outcome = match answer {
            Err(_) => Outcome::Unknown("no answer in time".to_owned()),
            Ok(Ok(Some((revision, answer)))) => Outcome::Acknowledged { revision, answer },
            Ok(Ok(None)) => Outcome::Unknown("an answer without what was asked".to_owned()),
            Ok(Err(error)) => {
                let why = words(&error);
                if REFUSALS.contains(&why.as_str()) { Outcome::Failed(why) } else { Outcome::Unknown(why) }
            }
        };
        let (client, member) = (who.0.to_owned(), who.1.to_owned());
        let call = call(outcome.clone());
        self.history().operations.push(Operation { client, member, invoked, returned, call });
        outcome
    }

    async fn read(
        &self,
        who: (&str, &str),
        client: &mut Client,
        linearizable: bool,
    ) -> Outcome<BTreeMap<String, Stored>> {
        let below = GetOptions::new().with_prefix();
        let options = if linearizable { below } else { below.with_serializable() };
        let prefix = self.prefix();
        let ask = async {
            let answer = client.get(prefix, Some(options)).await?;
            let stored = answer.kvs().iter().map(|pair| {
                let stored = Stored { value: text(pair.value()), revision: pair.mod_revision() };
                (text(pair.key()), stored)
            });
            Ok(answer.header().map(|header| (header.revision(), stored.collect())))
        };
        self.call(who, ask, |outcome| Call::Read { linearizable, outcome }).await
    }

    /// The answer, or an error text after the deadline.
    async fn within<A>(&self, ask: impl Future<Output = Result<A, etcd_client::Error>>) -> Result<A, String> {
        match timeout(self.deadline, ask).await {
            Err(_) => Err(format!("no answer within {} s", self.deadline.as_secs_f64())),
            Ok(answer) => answer.map_err(|error| words(&error)),
        }
    }
}

/// One client. It uses the same member until a call fails.
struct Caller<'r> {
    recorder: &'r Recorder,
    name: String,
    /// Number of the current member, modulo their count.
    turn: usize,
    clients: BTreeMap<String, (Address, Client)>,
}

impl<'r> Caller<'r> {
    fn new(recorder: &'r Recorder, name: &str, turn: usize) -> Self {
        Self { recorder, name: name.to_owned(), turn, clients: BTreeMap::new() }
    }

    /// The current member, and a client of it. If the member cannot be reached, it is the next one's turn.
    async fn client(&mut self) -> Option<(String, Client)> {
        let (member, address) = {
            let members = self.recorder.members();
            let turn = self.turn.checked_rem(members.len())?;
            members.iter().nth(turn).map(|(name, address)| (name.clone(), address.clone()))?
        };
        if let Some((dialled, client)) = self.clients.get(&member)
            && *dialled == address
        {
            return Some((member, client.clone()));
        }
        let dial = self.recorder.dialer.connect(&address);
        let Ok(Ok(client)) = timeout(self.recorder.deadline, dial).await else {
            self.turn += 1;
            return None;
        };
        self.clients.insert(member.clone(), (address, client.clone()));
        Some((member, client))
    }

    /// After a call without acknowledgement the client uses the next member.
    fn note<A>(&mut self, member: &str, outcome: &Outcome<A>) {
        if outcome.revision().is_none() {
            self.clients.remove(member);
            self.turn += 1;
        }
    }

    async fn put(&mut self, key: String, value: String) {
        let Some((member, mut client)) = self.client().await else { return };
        let (put_key, put_value) = (key.clone(), value.clone());
        let ask = async {
            let answer = client.put(put_key, put_value, None).await?;
            Ok(answer.header().map(|header| (header.revision(), ())))
        };
        let call = |outcome| Call::Put { key, value, outcome };
        let outcome = self.recorder.call((&self.name, &member), ask, call).await;
        self.note(&member, &outcome);
    }

    async fn delete(&mut self, key: String) {
        let Some((member, mut client)) = self.client().await else { return };
        let deleted_key = key.clone();
        let ask = async {
            let answer = client.delete(deleted_key, None).await?;
            Ok(answer.header().map(|header| (header.revision(), answer.deleted() > 0)))
        };
        let call = |outcome| Call::Delete { key, outcome };
        let outcome = self.recorder.call((&self.name, &member), ask, call).await;
        self.note(&member, &outcome);
    }

    async fn swap(&mut self, expected: Option<String>, value: String) -> Option<Outcome<Swapped>> {
        let (member, mut client) = self.client().await?;
        let prefix = self.recorder.prefix();
        let (key, witness) = (format!("{prefix}register"), format!("{prefix}witness"));
        let compare = match &expected {
            Some(expected) => Compare::value(key.as_str(), CompareOp::Equal, expected.as_str()),
            // A missing key has no value to compare with.
            None => Compare::create_revision(key.as_str(), CompareOp::Equal, 0),
        };
        let puts = [&key, &witness].map(|key| TxnOp::put(key.as_str(), value.as_str(), None));
        let txn = Txn::new().when([compare]).and_then(puts).or_else([TxnOp::get(key.as_str(), None)]);
        let ask = async {
            let answer = client.txn(txn).await?;
            let swapped =
                if answer.succeeded() { Some(Swapped::Done) } else { found(&answer.op_responses()) };
            Ok(answer.header().map(etcd_client::ResponseHeader::revision).zip(swapped))
        };
        let call = |outcome| Call::Swap { key, witness, expected, value, outcome };
        let outcome = self.recorder.call((&self.name, &member), ask, call).await;
        self.note(&member, &outcome);
        Some(outcome)
    }

    async fn read(&mut self, linearizable: bool) {
        let Some((member, mut client)) = self.client().await else { return };
        let outcome = self.recorder.read((&self.name, &member), &mut client, linearizable).await;
        self.note(&member, &outcome);
    }
}

/// The value found by a failed swap.
fn found(answers: &[TxnOpResponse]) -> Option<Swapped> {
    let Some(TxnOpResponse::Get(answer)) = answers.first() else { return None };
    Some(Swapped::Held(answer.kvs().first().map(|pair| text(pair.value()))))
}

/// Values of other keys are left out: tests change such values in one member's database, and a watcher that catches up
/// there would see them. The members' data are compared by hashes at the end.
fn noted(event: &etcd_client::Event, prefix: &str) -> Option<Event> {
    let pair = event.kv()?;
    let key = text(pair.key());
    let value = match event.event_type() {
        etcd_client::EventType::Put if key.starts_with(prefix) => Some(text(pair.value())),
        etcd_client::EventType::Put => Some(String::new()),
        etcd_client::EventType::Delete => None,
    };
    Some(Event { revision: pair.mod_revision(), key, value })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// etcd's message, or the transport's.
fn words(error: &etcd_client::Error) -> String {
    if let etcd_client::Error::GRpcStatus(status) = error {
        return status.message().to_owned();
    }
    chain(error)
}
