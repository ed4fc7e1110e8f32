//! The engine as a state machine: events in, commands out. It uses no clock, no connection and no randomness, so the
//! tests run this same code against a model of etcd that delays, loses and repeats answers.
//!
//! Only one request to the target runs at a time ([`Asked`]), except reads of the pages that a scan needs next. If the
//! answer to a write is lost, the write is never repeated blindly: the mirror first reads its own keys, which tell
//! whether the write took effect.
//!
//! ```text
//! own keys ─► sample of the source ─► take over ─► scan ──► stream
//!                 │                                 ▲          │ compacted, another configuration
//!                 └─► another source: count, stop   └──────────┘
//! ```

mod begin;
mod claim;
mod foreign;
mod foreign_checks;
mod late;
mod lease_requests;
mod leases;
mod pages;
mod scan;
mod source;
mod stream;
mod target;

use std::collections::VecDeque;

pub use foreign::{GapCheck, KEYS, Standing};
pub use leases::{LeaseAnswer, LeaseRequest};
use quorate_etcd::ClusterId;

use super::assembler::{Assembler, Canceled, Response};
use super::batch::Revision;
use super::resync::{Counts, Page};
use super::transaction::{OwnKey, Transaction, TxnAnswer};
use crate::config::{Config, InitialSyncPolicy, Limits, MirrorId};
use crate::keyspace::{Keyspace, Side, Span};
use crate::stop::Stop;
use crate::store::checkpoint::{Checkpoint, Claims, Owner, Position, Role, SiteRecord, SourceIdentity};

/// Settings of one run.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct RunSettings {
    /// The mirror's ID.
    pub id: MirrorId,
    /// Mapping of the keys.
    pub config: Config,
    /// What the first sync may change; absent: as stored in the checkpoint.
    pub policy: Option<InitialSyncPolicy>,
    /// Sizes of transactions.
    pub limits: Limits,
    /// A unique name for this run.
    pub epoch: String,
    /// Whether to scan both sides, whatever the checkpoint says.
    pub resync: bool,
    /// Hash of the plan that a user has approved.
    pub approved: Option<String>,
    /// When to stop.
    pub mode: Mode,
    /// Whether an earlier turn of this run has seen the checkpoint. If it is missing then, the target was emptied.
    pub ran: bool,
    /// Name of the source site; absent for a mirror without sites.
    pub active: Option<String>,
    /// Whether to repair other clients' writes to mirrored keys in the target.
    pub repair: bool,
    /// Whether another agent reads the lag from the checkpoint. Then that follows every revision of the source.
    pub observed: bool,
}

/// When a run stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Never.
    Follow,
    /// When the target has what the source had at the start.
    Once,
    /// After counting what a scan would change.
    DryRun,
}

/// A request of the machine. All except `Watch`, `Progress` and `Stop` are answered by one event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Read the mirror's own keys in the target: [`Event::Own`].
    ReadOwn,
    /// Send a transaction to the target: [`Event::Committed`].
    Commit(Transaction),
    /// Read part of the target, linearizably: [`Event::TargetPage`] with this number, or an event that there is none.
    /// It is [`Event::TargetPageLost`] if the owner at the page's revision is not [`Machine::page_owner`].
    ReadTarget(u64, Span, usize),
    /// Count the keys of the mapped part of the target: [`Event::TargetCount`].
    CountTarget,
    /// Find other clients' writes in these target revisions: [`Event::GapChecked`] with this number, or
    /// [`Event::LookLost`].
    CheckGap {
        /// Tells its answer from that of an older request.
        number: u64,
        /// First revision.
        from: i64,
        /// Last revision.
        through: i64,
    },
    /// Make sure that the holding lease exists: [`Event::HoldingLeaseGranted`].
    GrantHoldingLease,
    /// Make a linearizable read of the source, and then get its status, on the same connection: [`Event::Sample`].
    Probe {
        /// Whether to use another endpoint and a new connection.
        elsewhere: bool,
    },
    /// Read part of the source, linearizably: [`Event::SourcePage`] with this number.
    ReadSource(u64, Span, usize),
    /// Watch on the connection of the last sample, and end the previous watch: [`Event::Watched`] with this number.
    Watch {
        /// Tells its answers from those of an older watch.
        number: u64,
        /// First revision: the last one that is already known.
        from: i64,
        /// How to divide the keys.
        watchers: Watchers,
    },
    /// Request the progress of the watch.
    Progress,
    /// Write the source's key `site` unless it exists: [`Event::SiteKeyWritten`].
    WriteSite(Vec<u8>),
    /// A request about leases, independent of all other requests: [`Event::Lease`].
    Lease(LeaseRequest),
    /// The run has ended.
    Stop(Box<Stop>),
}

/// How a watch is divided among watchers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watchers {
    /// One watcher over all mappings.
    One,
    /// One watcher over all mappings. Several may read history that lies far behind, if the result is the same.
    Windows,
    /// One watcher per mapping, joined to one.
    Ranges,
}

/// An input of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The mirror's own keys in the target.
    Own(Own),
    /// The answer to a transaction.
    Committed(TxnAnswer),
    /// The target refused a request, which had no effect.
    Refused(Refusal),
    /// A request to the target has no answer. It may have taken effect, or may still do so.
    TargetSilent,
    /// A page of the target.
    TargetPage(u64, Page),
    /// A page of the target exceeds the maximal message size.
    TargetPageTooLarge(u64),
    /// A page of the target could not be read.
    TargetPageLost(u64),
    /// Number of keys in the mapped part of the target.
    TargetCount(u64),
    /// Other clients' writes in a gap.
    GapChecked(u64, GapCheck),
    /// A gap could not be checked yet.
    LookLost(u64),
    /// The holding lease exists.
    HoldingLeaseGranted,
    /// The current state of the source.
    Sample(SourceSample),
    /// A page of the source.
    SourcePage(u64, Page),
    /// A page of the source exceeds the maximal message size.
    SourcePageTooLarge(u64),
    /// The source has a key `site`: this mirror's, or another one.
    SiteKeyWritten,
    /// The connection to the source has failed; all requests on it stay without an answer.
    SourceSilent,
    /// An answer of a watch.
    Watched(u64, Response),
    /// A watch has ended.
    WatchEnded(u64),
    /// The user's role does not allow this watch.
    WatchDenied(u64),
    /// Results about leases, and the side that did not answer completely.
    Lease(LeaseAnswer, Option<Side>),
    /// 0.1 s have passed.
    Tick,
}

/// Why the target refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// More operations than its `--max-txn-ops`.
    TooManyOperations,
    /// More bytes than its `--max-request-bytes`.
    TooLarge,
    /// A lease of the transaction does not exist.
    NoLease,
}

/// The mirror's own keys in the target, read at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Own {
    /// Cluster ID of the target.
    pub cluster: u64,
    /// Revision of the target at the read.
    pub revision: i64,
    /// The key `owner`.
    pub owner: Option<OwnKey>,
    /// The key `checkpoint`.
    pub checkpoint: Option<OwnKey>,
    /// The key `site`.
    pub site: Option<OwnKey>,
    /// The key `claims`, which all mirrors share.
    pub claims: Option<OwnKey>,
}

/// State of the source at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSample {
    /// Its cluster ID and raft position.
    pub identity: SourceIdentity,
    /// Its store's revision.
    pub head: i64,
    /// The source's key `site`.
    pub site: SeenSite,
    /// Claims of the mirrors that copy into the source; absent if the user's role may not read them.
    pub claims: Option<Claims>,
    /// etcd version of the member that answered.
    pub version: String,
}

/// The key `site` of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeenSite {
    /// It does not exist.
    Absent,
    /// The user's role may not read it.
    Unreadable,
    Value(Vec<u8>),
}

/// The running request to the target, except those for pages.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Asked {
    Own,
    Take,
    Claim,
    Data,
    Count,
    GrantHoldingLease,
}

/// State of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// Reads the mirror's own keys and the state of the source.
    ReadingOwnKeys,
    /// Becomes the owner of the target.
    Taking,
    /// Copies.
    Running,
    /// Reads both sides without writing, and then stops for this reason.
    Counting(Why),
    /// Has stopped.
    Over,
}

/// Why the machine only counts.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Why {
    DryRun,
    TargetDiffers,
    PruneGuard,
    SourceChanged(ClusterId, ClusterId),
    SourceRewound(String),
}

/// The connection to the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    /// No usable connection.
    Down,
    /// A sample has arrived on the connection.
    Up,
    /// A watch runs on the connection.
    Watching,
}

/// Lower limits for samples that were requested at this state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Floor {
    head: i64,
    identity: Option<SourceIdentity>,
}

/// The running transaction with data.
#[derive(Clone, Debug)]
struct Flight {
    next: Checkpoint,
    /// The value of the checkpoint `next`.
    value: Vec<u8>,
    transaction: Transaction,
    /// Number of changes, and their bytes.
    size: (usize, usize),
    /// Number of deletes among them.
    deletes: usize,
    /// Key and size of the largest change.
    largest: (Vec<u8>, usize),
    effect: Effect,
    /// The checkpoint that withdraws it, and its value. Then `transaction` writes only that: see `late`.
    withdrawal: Option<(Checkpoint, Vec<u8>)>,
    attempt: Attempt,
}

/// How often a transaction was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    First,
    /// An earlier attempt got no answer, and may still take effect.
    Repeated,
    /// The repetition was refused, but the earlier attempt may find its lease again.
    Refused,
}

/// What is done once the transaction has succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Effect {
    /// This many waiting revisions are done.
    Stream(usize),
    /// This many of the revisions before the page are done, and this many changes of the next one.
    Behind(usize, usize),
    /// This many of the page's differences are done.
    Page(usize),
    /// This many keys were put into a range that had to be empty.
    Settled(usize),
    /// This many keys were added, except those that another client has created meanwhile.
    Added(usize),
    /// Only the revision has moved, or the scan has ended.
    Moved,
}

#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a thing of its own to remember")]
pub struct Machine {
    settings: RunSettings,
    keyspace: Keyspace,
    owner: Vec<u8>,
    limits: Limits,
    stage: Stage,
    asked: Option<Asked>,
    own: Own,
    /// The checkpoint in the target, and its stored value.
    stored: Option<(Checkpoint, Vec<u8>)>,
    /// Position of the target. It can be ahead of `stored` when nothing had to be written.
    position: Position,
    policy: InitialSyncPolicy,
    flight: Option<Flight>,
    parked: bool,
    leases: leases::Ledger,
    link: Link,
    probing: Option<Floor>,
    sample: Option<SourceSample>,
    /// The claims in the source have changed since this mirror's claim was last checked.
    claim_due: bool,
    watch: u64,
    assembler: Assembler,
    waiting: VecDeque<Revision>,
    waiting_bytes: usize,
    /// History that is needed was compacted, or keys of the target were lost.
    compacted: bool,
    /// Changes of other keys have moved the source's revision since the checkpoint was written.
    others: bool,
    /// The checkpoint is moved because of them.
    checkpoint_when_quiet: bool,
    /// The highest known revision of the source; a newer sample cannot be lower.
    base: i64,
    /// The next sample uses another endpoint.
    elsewhere: bool,
    /// The watch has one watcher per mapping.
    ranges: bool,
    /// Ticks since the last answer of the watch.
    silent_ticks: u32,
    /// The last watch has not said how far it is.
    unanswered: bool,
    /// With [`Mode::Once`], the run ends when the target has reached this revision.
    goal: Option<i64>,
    ticks: u32,
    scan: pages::Pages,
    foreign: foreign::Foreign,
    /// Target revision of the last transaction with a checkpoint.
    last_landed: i64,
    /// Why the scan began, and the counters at that time.
    scanning: (&'static str, Stats),
    resynced: Option<Resynced>,
    counts: Counts,
    commands: Vec<Command>,
    stats: Stats,
}

/// Counters for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Transactions with data or a checkpoint.
    pub transactions: u64,
    /// Changes in these transactions.
    pub operations: u64,
    /// Deletes among the changes.
    pub deletes: u64,
    /// Bytes of the changes.
    pub bytes: u64,
    /// Events of ignored keys.
    pub ignored: u64,
    /// Events that arrived repeatedly.
    pub stale: u64,
    /// Transactions with only a part of a revision.
    pub split: u64,
    /// Scans that began.
    pub scans: u64,
    /// Watches opened.
    pub watches: u64,
    /// Other clients' changes of mirrored keys in the target.
    pub foreign: u64,
}

/// A resync in this run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resynced {
    /// Number of the resync.
    pub number: u64,
    /// Why it was made.
    pub why: &'static str,
    /// Changes written.
    pub operations: u64,
    /// Deletes among them.
    pub deletes: u64,
}

/// What the machine is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// It reads its own keys, and takes over the target.
    #[default]
    Starting,
    /// The initial sync.
    First,
    Resync,
    /// It follows the source's changes.
    Stream,
    /// It counts differences, and writes nothing.
    Counting,
    Stopped,
}

/// The names in the output of `quorate mirror`.
impl std::fmt::Display for Phase {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        to.pad(match self {
            Self::Starting => "looking",
            Self::First => "first",
            Self::Resync => "resync",
            Self::Stream => "stream",
            Self::Counting => "counting",
            Self::Stopped => "over",
        })
    }
}

/// The visible state of the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub phase: Phase,
    /// The source revision that the target has; 0 if none is known.
    pub revision: i64,
    /// The newest known revision of the source.
    pub head: i64,
    /// Whether the target equals the source at `revision`.
    pub exact: bool,
    /// Keys compared in the current scan.
    pub counts: Counts,
    /// Counters of this run.
    pub stats: Stats,
    /// Cluster IDs of source and target.
    pub clusters: (Option<ClusterId>, Option<ClusterId>),
    /// The target's key `site`.
    pub site: Option<SiteRecord>,
    /// Whether the target has ever been equal to the source, according to the checkpoint.
    pub synced: bool,
    /// Other clients' writes to mirrored keys in the target that are not repaired yet.
    pub foreign: Standing,
    /// Number of target leases that are kept alive.
    pub leases: usize,
    /// The last completed resync.
    pub resynced: Option<Resynced>,
}

impl Machine {
    /// Creates a machine, and returns its first commands.
    pub fn start(settings: RunSettings, keyspace: Keyspace) -> (Self, Vec<Command>) {
        let owner = Owner { epoch: settings.epoch.clone(), role: Role::Agent };
        let mut machine = Self {
            owner: owner.text(),
            limits: settings.limits,
            policy: settings.policy.unwrap_or_default(),
            settings,
            keyspace,
            stage: Stage::ReadingOwnKeys,
            asked: None,
            own: Own::default(),
            stored: None,
            position: Position::Stream { revision: 0, offset: 0 },
            flight: None,
            parked: false,
            leases: leases::Ledger::default(),
            link: Link::Down,
            probing: None,
            sample: None,
            claim_due: false,
            watch: 0,
            assembler: Assembler::new(0),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            compacted: false,
            others: false,
            checkpoint_when_quiet: false,
            base: 0,
            elsewhere: false,
            ranges: false,
            silent_ticks: 0,
            unanswered: false,
            goal: None,
            ticks: 0,
            scan: pages::Pages::default(),
            foreign: foreign::Foreign::default(),
            last_landed: 0,
            scanning: ("the sites were switched, or an earlier scan was interrupted", Stats::default()),
            resynced: None,
            counts: Counts::default(),
            commands: Vec::new(),
            stats: Stats::default(),
        };
        machine.ask(Asked::Own, Command::ReadOwn);
        let commands = std::mem::take(&mut machine.commands);
        (machine, commands)
    }

    /// Takes an event and returns the resulting commands.
    pub fn handle(&mut self, event: Event) -> Vec<Command> {
        if self.stage != Stage::Over {
            self.take(event);
            self.go_on();
        }
        std::mem::take(&mut self.commands)
    }

    /// Whether to read more events of the watch. This limits the changes that wait for the target.
    pub fn wants_events(&self) -> bool {
        self.waiting_bytes < self.limits.queue_bytes
    }

    /// Whether the stream of changes is left unread because the target is slow.
    pub fn is_held_up(&self) -> bool {
        self.link == Link::Watching && self.position.scan().is_none() && !self.wants_events()
    }

    /// Whether the machine has read or written a checkpoint.
    pub fn has_checkpoint(&self) -> bool {
        self.stored.is_some()
    }

    /// Whether the source does not tell the progress of a watch.
    pub fn is_unanswered(&self) -> bool {
        self.unanswered
    }

    /// Whether a write is outstanding that the target has not accepted yet. Successful reads say nothing about that.
    pub fn owes(&self) -> bool {
        let writes = |asked: &Asked| match asked {
            Asked::Take | Asked::Claim | Asked::Data | Asked::GrantHoldingLease => true,
            Asked::Own | Asked::Count => false,
        };
        let begins = matches!(self.stage, Stage::ReadingOwnKeys | Stage::Taking);
        begins || self.flight.is_some() || self.asked.as_ref().is_some_and(writes)
    }

    /// The visible state.
    pub fn view(&self) -> View {
        let phase = match &self.stage {
            Stage::ReadingOwnKeys | Stage::Taking => Phase::Starting,
            Stage::Counting(_) => Phase::Counting,
            Stage::Over => Phase::Stopped,
            Stage::Running => match self.position {
                Position::First(_) => Phase::First,
                Position::Resync(_) => Phase::Resync,
                Position::Stream { .. } => Phase::Stream,
            },
        };
        // The revision of such a scan says what was read, not what the target has.
        let unwritten =
            matches!(self.stage, Stage::Counting(_) | Stage::Over) && self.position.scan().is_some();
        View {
            phase,
            revision: if unwritten { 0 } else { self.position.revision() },
            head: self.sample.as_ref().map_or(0, |sample| sample.head).max(self.assembler.known()),
            exact: matches!(self.position, Position::Stream { offset: 0, .. })
                && self.stage == Stage::Running,
            counts: self.counts,
            stats: Stats { stale: self.assembler.stale, ..self.stats },
            clusters: (
                self.sample.as_ref().map(|sample| sample.identity.cluster),
                (self.own.cluster != 0).then_some(ClusterId(self.own.cluster)),
            ),
            site: self.own.site.as_ref().and_then(|stored| SiteRecord::parse(&stored.value).ok()),
            synced: self
                .stored
                .as_ref()
                .is_some_and(|(checkpoint, _)| !matches!(checkpoint.position, Position::First(_))),
            foreign: self.foreign.standing(),
            leases: self.leases.count(),
            resynced: self.resynced,
        }
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Own(own) => self.on_own(own),
            Event::Committed(answer) => self.on_committed(&answer),
            Event::Refused(refusal) => self.on_refused(refusal),
            Event::TargetSilent => self.on_target_silent(),
            Event::TargetPage(number, page) => self.on_target_page(number, page),
            Event::TargetPageTooLarge(number) => self.on_target_page_too_large(number),
            Event::TargetPageLost(number) => self.on_target_page_lost(number),
            Event::TargetCount(count) => self.on_target_count(count),
            Event::GapChecked(number, gap) => self.on_gap_checked(number, gap),
            Event::LookLost(number) => self.on_gap_check_lost(number),
            Event::HoldingLeaseGranted => self.on_parked(),
            Event::Sample(sample) => self.on_sample(sample),
            Event::SourcePage(number, page) => self.on_source_page(number, page),
            Event::SourcePageTooLarge(number) => self.on_source_page_too_large(number),
            Event::SiteKeyWritten => self.on_site_key_written(),
            Event::SourceSilent => self.on_source_silent(),
            Event::Watched(number, response) if number == self.watch => self.on_watched(response),
            Event::WatchEnded(number) if number == self.watch => self.on_source_silent(),
            Event::WatchDenied(number) if number == self.watch => self.on_watch_denied(),
            Event::Watched(..) | Event::WatchEnded(_) | Event::WatchDenied(_) => {}
            Event::Lease(answer, silent) => self.on_leases(answer, silent),
            Event::Tick => self.on_tick(),
        }
    }

    /// Issues the next requests to both sides.
    fn go_on(&mut self) {
        if self.stage == Stage::Over {
            return;
        }
        self.go_on_at_source();
        if self.asked.is_none() && !self.leases.is_awaited() {
            self.go_on_at_target();
        }
        self.ask_target_pages();
        if self.stage == Stage::Running {
            self.check_gap();
        }
        self.go_on_with_leases();
    }

    fn ask(&mut self, asked: Asked, command: Command) {
        self.asked = Some(asked);
        self.commands.push(command);
    }

    fn stop(&mut self, stop: Stop) {
        self.stage = Stage::Over;
        self.commands.push(Command::Stop(Box::new(stop)));
    }
}
