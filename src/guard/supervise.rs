//! Runs etcd: passes its log on, keeps the mark up to date, and reports its end.
//!
//! The supervisor's thread uses the volume, and so may hang. Other threads copy etcd's log and [send it signals](crate::stop).
//!
//! **Invariant:** as process 1 of the container the guard reaps every orphan, and never misses etcd's own end among
//! them.

use std::ffi::OsString;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io, thread};

use rustix::process::{Pid, Signal, WaitOptions, wait};
use signal_hook::consts::SIGCHLD;

use crate::config::{Config, DATA};
use crate::decide::check_new_log;
use crate::identity::Identity;
use crate::lines::{self, Lines, refuses_flags};
use crate::mark::{MARK, Mark};
use crate::refusal::{Cause, Refusal};
use crate::stamp::{Phase, Stamp};
use crate::steps::{finish_discarding, perform_step, steps_to_discard_data, steps_to_write_stamp};
use crate::stop::Stopper;
use crate::tail::{Tail, TailError};
use crate::{durable, log, output, volume};

/// Interval of the checks for the log of a first boot. A member can vote for this long before its stamp says so.
const FIRST_BOOT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Interval at which the mark is updated, so the longest time by which it lags behind.
const MARK_INTERVAL: Duration = Duration::from_secs(2);

/// Old data are deleted only after etcd has run on the new ones for this long, or for their retention time if that is
/// shorter.
const MAX_FIRST_PRUNE_DELAY: Duration = Duration::from_mins(10);

/// Interval of the later checks for expired data.
const PRUNE_INTERVAL: Duration = Duration::from_mins(10);

/// Pause before a failed first boot is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Number of first boots within one container. After that the container ends, because the operator can read the cause
/// only from ended containers; the kubelet then restarts it.
const MAX_FIRST_BOOTS: u32 = 10;

/// How long after a snapshot a new member normally publishes its name: ten times the round trip to the leader for which
/// etcd's default election timeout is made.
const PUBLICATION_TIME: Duration = Duration::from_secs(1);

/// etcd publishes its name again after about 7 s. A restart is faster only if the database is not larger than this:
/// etcd took 2.9 s to read 280 MB of small keys.
const MAX_QUICK_START_BYTES: u64 = 500_000_000;

/// Interval of the checks whether the name is published.
const PUBLICATION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a process that inherited etcd's log may keep it open after etcd has ended.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Limit of orphans reaped at a time; the others wait for the next round.
const MAX_REAPED: usize = 1000;

/// An event for the supervisor.
#[derive(Debug)]
pub enum Event {
    /// The guard has received a signal.
    Signal(i32),
    /// One of etcd's two log streams was closed.
    LogClosed,
    /// Result of the DNS query: success, or what was found instead.
    Answer(Result<(), String>),
    /// Why etcd cannot keep running with the backup that this Pod verifies.
    CheckFailed(String),
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// With this exit code.
    Exit(i32),
    /// By this signal.
    Signal(i32),
}

/// How etcd ended.
#[derive(Debug)]
pub(crate) struct Ended {
    /// Exit code or signal.
    pub status: Status,
    /// Running time of the last attempt.
    pub ran_for: Duration,
    /// etcd's last fatal lines.
    pub lines: Vec<String>,
    /// The reason if the guard stopped etcd.
    pub refusal: Option<Refusal>,
}

/// What is known about a volume on which etcd may start.
#[derive(Debug)]
pub(crate) struct CheckedVolume {
    pub stamp: Stamp,
    /// The log as far as it was read.
    pub tail: Tail,
    pub mark: Option<Mark>,
}

/// A running etcd and its state.
#[derive(Debug)]
pub(crate) struct Supervisor<'a> {
    config: &'a Config,
    events: &'a Receiver<Event>,
    sender: &'a Sender<Event>,
    tail: Tail,
    stamp: Stamp,
    mark: Option<Mark>,
    lines: Arc<Mutex<Lines>>,
    open_logs: u32,
    stopper: &'a Stopper,
    refusal: Option<Refusal>,
    publication: Publication,
}

/// Whether a new member has published its name to the cluster.
///
/// etcd proposes its name after its start, and serves clients only when it has seen that entry committed. A snapshot
/// that arrives at that moment may already include the entry. Then etcd never sees it, and proposes it again only after
/// 5 s plus two election timeouts (`publishV3` in server/etcdserver/server.go). After a restart etcd already has the
/// data, and publishes its name at once. A learner does not vote, so the restart costs no quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Publication {
    /// Nothing to wait for: this is not the first boot on the volume, or the name is published.
    Done,
    /// This is the first boot, and the name is not published yet.
    Awaited,
    /// etcd was stopped, to be restarted once.
    Lost,
}

impl<'a> Supervisor<'a> {
    /// Prepares to start etcd on a checked volume.
    pub(crate) fn new(
        config: &'a Config,
        events: &'a Receiver<Event>,
        sender: &'a Sender<Event>,
        stopper: &'a Stopper,
        volume: CheckedVolume,
    ) -> Self {
        let CheckedVolume { stamp, tail, mark } = volume;
        let lines = Arc::new(Mutex::new(Lines::default()));
        let publication =
            if stamp.phase == Phase::Started { Publication::Done } else { Publication::Awaited };
        Self {
            config,
            events,
            sender,
            tail,
            stamp,
            mark,
            lines,
            open_logs: 0,
            stopper,
            refusal: None,
            publication,
        }
    }

    /// Whether the volume ever had a log.
    pub(crate) fn has_started(&self) -> bool {
        self.stamp.phase == Phase::Started
    }

    /// The log as far as it was read.
    pub(crate) fn tail(&self) -> &Tail {
        &self.tail
    }

    /// Runs etcd to its end. If etcd fails before it has a log, the guard retries without the kubelet's back-off.
    pub(crate) fn run(&mut self) -> Result<Ended, Refusal> {
        if self.stamp.phase == Phase::Fresh {
            self.write_stamp(Stamp { phase: Phase::Starting, ..self.stamp.clone() })?;
        }
        self.record_wal_progress();
        let mut boots_left = MAX_FIRST_BOOTS;
        loop {
            let ended = self.run_once()?;
            if self.publication == Publication::Lost && !self.stopper.is_ending() && ended.refusal.is_none() {
                self.publication = Publication::Done;
                continue;
            }
            boots_left -= 1;
            let is_retry_useless =
                ended.status == Status::Exit(0) || ended.lines.last().is_some_and(|line| refuses_flags(line));
            if is_retry_useless || self.has_started() || self.stopper.is_ending() || boots_left == 0 {
                return Ok(ended);
            }
            log::warn("etcd ended before it wrote an entry; it is tried again in a second");
            if self.wait_before_retry() {
                return Ok(ended);
            }
            self.remove_failed_boot()?;
        }
    }

    fn run_once(&mut self) -> Result<Ended, Refusal> {
        let begun = Instant::now();
        let mut child = self.spawn().map_err(|error| {
            let program = self.config.command.first().map_or_default(|program| program.to_string_lossy());
            Refusal::new(Cause::BadConfiguration, format!("could not start {program}: {error}"))
        })?;
        let pid = Pid::from_child(&child);
        self.stopper.watch(pid);
        self.open_logs = 2;
        // Lines of an earlier attempt do not explain this attempt's end.
        self.lines = Arc::default();
        self.copy_log(&mut child);
        let status = self.watch(pid);
        let ran_for = begun.elapsed();
        self.wait_for_log();
        self.record_wal_progress();
        let lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner).kept();
        Ok(Ended { status, ran_for, lines, refusal: self.refusal.take() })
    }

    fn spawn(&self) -> io::Result<Child> {
        let database = fs::metadata(volume::database(self.config));
        let command = self.config.command_for(database.map_or(0, |database| database.len()));
        let (program, arguments) = command.split_first().unwrap_or((const { &OsString::new() }, &[]));
        Command::new(program)
            .args(arguments)
            .envs(self.config.go_memory_limit().map(|limit| ("GOMEMLIMIT", limit)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
    }

    fn copy_log(&self, child: &mut Child) {
        if let Some(source) = child.stdout.take() {
            let lines = Arc::clone(&self.lines);
            let sender = self.sender.clone();
            thread::spawn(move || {
                lines::copy_lines(source, |line| output::STDOUT.push(line), &lines);
                drop(sender.send(Event::LogClosed));
            });
        }
        if let Some(source) = child.stderr.take() {
            let lines = Arc::clone(&self.lines);
            let sender = self.sender.clone();
            thread::spawn(move || {
                lines::copy_lines(source, |line| output::STDERR.push(line), &lines);
                drop(sender.send(Event::LogClosed));
            });
        }
    }

    /// Waits for etcd's end. Every path calls `reap` at least every [`MARK_INTERVAL`].
    fn watch(&mut self, etcd: Pid) -> Status {
        let mut poll_at = Instant::now() + self.poll_interval();
        let mut prune_at =
            self.config.keep_old_data.map(|kept| Instant::now() + kept.min(MAX_FIRST_PRUNE_DELAY));
        loop {
            if let Some(status) = self.stopper.reap(|| reap_children(etcd)) {
                return status;
            }
            let now = Instant::now();
            if now >= poll_at {
                self.record_wal_progress();
                poll_at = Instant::now() + self.poll_interval();
            }
            if prune_at.is_some_and(|prune_at| now >= prune_at) {
                self.prune();
                prune_at = Some(Instant::now() + PRUNE_INTERVAL);
            }
            self.restart_if_publication_is_lost();
            if self.refusal.is_some() {
                self.stopper.send(Signal::KILL);
            }
            let publication =
                (self.publication == Publication::Awaited).then(|| now + PUBLICATION_POLL_INTERVAL);
            let next = publication.map_or(poll_at, |at| at.min(poll_at));
            match self.events.recv_timeout(next.saturating_duration_since(now)) {
                Ok(Event::LogClosed) => self.open_logs = self.open_logs.saturating_sub(1),
                Ok(Event::CheckFailed(why)) => self.refusal = Some(Refusal::new(Cause::RestoreFailed, why)),
                Ok(Event::Signal(_) | Event::Answer(_)) | Err(_) => (),
            }
        }
    }

    /// Stops an etcd that has missed its publication, so that [`Self::run`] starts it once more.
    fn restart_if_publication_is_lost(&mut self) {
        if self.publication != Publication::Awaited {
            return;
        }
        let lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let lost = lines.unpublished_since().is_some_and(|since| since.elapsed() >= PUBLICATION_TIME);
        let has_published = lines.has_published();
        // The lock is released before the volume is read, so that the threads that copy etcd's log never wait for the volume.
        drop(lines);
        if has_published || (lost && !self.starts_quickly()) {
            self.publication = Publication::Done;
        } else if lost {
            self.publication = Publication::Lost;
            log::info(
                "etcd has the data and does not serve: it lost its publication to the snapshot; it is started once more",
            );
            self.stopper.send(Signal::TERM);
        }
    }

    fn starts_quickly(&self) -> bool {
        let database = fs::metadata(volume::database(self.config));
        database.is_ok_and(|database| database.len() <= MAX_QUICK_START_BYTES)
    }

    fn poll_interval(&self) -> Duration {
        if self.has_started() { MARK_INTERVAL } else { FIRST_BOOT_POLL_INTERVAL }
    }

    /// Waits a second between two first boots; returns `true` if a signal tells the guard to end.
    fn wait_before_retry(&self) -> bool {
        let end = Instant::now() + RETRY_PAUSE;
        loop {
            match self.events.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(Event::Signal(signal)) if signal != SIGCHLD => return true,
                Ok(_) => (),
                Err(_) => return false,
            }
        }
    }

    /// Removes the remains of a failed first boot, whose log was missing or blank.
    fn remove_failed_boot(&mut self) -> Result<(), Refusal> {
        let data = self.config.data();
        let unusable = |error| {
            Refusal::new(Cause::VolumeUnwritable, format!("could not inspect {}: {error}", data.display()))
        };
        if fs::exists(&data).map_err(unusable)? {
            steps_to_discard_data(DATA).iter().try_for_each(|step| perform_step(step, self.config))?;
        }
        self.tail = Tail::new(volume::log_directory(self.config));
        Ok(())
    }

    fn wait_for_log(&mut self) {
        let end = Instant::now() + OUTPUT_DRAIN_TIMEOUT;
        while self.open_logs > 0 {
            match self.events.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(Event::LogClosed) => self.open_logs -= 1,
                Ok(Event::Signal(_) | Event::Answer(_) | Event::CheckFailed(_)) => (),
                Err(_) => return,
            }
        }
    }

    /// Reads the log, sets the stamp to `started` as soon as the log is more than blank, and raises the mark. Failures
    /// are retried at the next check; they are no reason to stop a database.
    fn record_wal_progress(&mut self) {
        let unreadable = match self.tail.advance() {
            Err(TailError::Absent(_)) => return,
            Err(_) => true,
            Ok(()) => false,
        };
        let summary = self.tail.log().summary();
        if !self.has_started() {
            self.refusal = summary.and_then(|summary| check_new_log(self.config, summary.identity));
            let blank = summary.is_none_or(|summary| summary.is_blank()) && !unreadable;
            if blank || !self.stamp_started(summary.map(|summary| summary.identity)) {
                return;
            }
        }
        if let Some(mark) = summary.as_ref().map(Mark::of) {
            self.raise_mark(mark);
        }
    }

    /// Deletes expired old data. Failures are retried; they are no reason to stop a database.
    fn prune(&self) {
        let Some(kept_for) = self.config.keep_old_data else { return };
        if !self.has_started() {
            return;
        }
        let volume = self.config.volume.as_path();
        if let Some(file) = &self.config.hold_file
            && !std::fs::read(file).is_ok_and(|text| text != b"true")
        {
            return log::info("old data that were put aside are kept: the members' data may differ");
        }
        let steps = volume::is_discarding(volume).and_then(|discarding| {
            let rest = if discarding { finish_discarding().to_vec() } else { Vec::new() };
            let old = volume::expired_set_aside_data(volume, kept_for, SystemTime::now())?;
            Ok(rest
                .into_iter()
                .chain(old.iter().flat_map(|name| steps_to_discard_data(name)))
                .collect::<Vec<_>>())
        });
        match steps {
            Err(error) => log::warn(&log::chain(&error)),
            Ok(steps) if steps.is_empty() => (),
            Ok(steps) => match steps.iter().try_for_each(|step| perform_step(step, self.config)) {
                Err(refusal) => log::warn(&refusal.sentence),
                Ok(()) => log::info("old data that were put aside are deleted: their time is over"),
            },
        }
    }

    fn stamp_started(&mut self, identity: Option<Identity>) -> bool {
        let stamp = Stamp {
            phase: Phase::Started,
            cluster_id: identity.map(|identity| identity.cluster),
            member_id: identity.map(|identity| identity.member),
            ..self.stamp.clone()
        };
        if let Err(refusal) = self.write_stamp(stamp) {
            log::warn(&refusal.sentence);
            return false;
        }
        if let Some(identity) = identity {
            log::info(&format!("etcd has written its first entries, as {identity}"));
        }
        true
    }

    fn raise_mark(&mut self, mark: Mark) {
        let higher = |old: &Mark| old.identity() == mark.identity() && old.order() < mark.order();
        if self.mark.as_ref().is_some_and(|old| !higher(old)) {
            return;
        }
        match durable::replace_atomically(&self.config.state, MARK, &mark) {
            Ok(()) => self.mark = Some(mark),
            Err(error) => log::warn(&format!("could not write the mark: {error}")),
        }
    }

    fn write_stamp(&mut self, stamp: Stamp) -> Result<(), Refusal> {
        steps_to_write_stamp(&stamp).iter().try_for_each(|step| perform_step(step, self.config))?;
        self.stamp = stamp;
        Ok(())
    }
}

/// Reaps all children that have ended: etcd and orphans.
fn reap_children(etcd: Pid) -> Option<Status> {
    let mut found = None;
    for _ in 0..MAX_REAPED {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid == etcd => {
                let code = status.exit_status().map(Status::Exit);
                found = code.or(status.terminating_signal().map(Status::Signal));
            }
            Ok(Some(_)) => (),
            Ok(None) | Err(_) => break,
        }
    }
    found
}
