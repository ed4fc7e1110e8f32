//! Keeps both agents running, and does what users do after reading their status.

use std::sync::Arc;
use std::time::Duration;

use quorate_mirror::agent::config::{ActiveSite, ClientsRestart, GivesUp};
use quorate_mirror::agent::run::Agent;
use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason};
use quorate_mirror::run::SharedReport;
use tokio::time::{Instant, sleep};

use super::bugs::Bug;
use super::engine::Simulated;
use super::judge::published;
use super::world::{Commit, NAMES, Shared, World, index};

/// How often the agents' status is read.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// How often a user looks at a pair that has not settled.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);
/// How long a user waits for a remedy to work before trying it again.
const REMEDY_INTERVAL: Duration = Duration::from_secs(20);
/// Time within which a healed pair must settle. A failed switchover is retried after up to five minutes.
const SETTLE_LIMIT: Duration = Duration::from_mins(8);

/// Runs the agent of one site, and starts it again whenever it has ended.
pub(super) async fn supervise(world: Shared, side: usize) {
    let kill = world.get().places[side].kill.clone();
    let read_file = || {
        let place = &mut world.get().places[side];
        place.read_gives_up.clone_from(&place.file.gives_up);
        Ok::<_, String>(place.file.clone())
    };
    loop {
        if world.get().places[side].is_up {
            let environment = Arc::new(Simulated { world: world.clone(), agent: side });
            let agent = Agent::in_environment(read_file().unwrap(), SharedReport::default(), environment);
            world.get().places[side].agent = Some(agent.clone());
            tokio::select! {
                biased;
                () = kill.notified() => {}
                _ = agent.run_duties(&read_file) => {}
            }
            world.get().end_agent(side);
        }
        let longest = if world.get().has_faults { 30_000 } else { 1_000 };
        let longest = if world.get().chance(0.8) { 1_000 } else { longest };
        let pause = world.get().up_to(longest);
        sleep(pause).await;
    }
}

/// Reads both agents' status, as an operator does.
pub(super) async fn watch_status(world: Shared) {
    loop {
        sleep(STATUS_INTERVAL).await;
        let mut world = world.get();
        for side in 0..2 {
            let Some(status) = world.status(side) else { continue };
            world.judge_status(side, &status);
            if world.bug == Bug::RestartUnasked {
                world.confirm_restart(side);
            }
            if let Some(plan) = status.plan.filter(|_| world.bug.approves_unasked()) {
                world.places[side].file.requests.resync = Some(plan.hash);
            }
        }
    }
}

impl World {
    pub(super) fn status(&self, side: usize) -> Option<AgentStatus> {
        self.places[side].agent.as_ref().map(Agent::status)
    }

    /// The operator keeps the published site and the agreed term; on a host they may be lost.
    fn end_agent(&mut self, side: usize) {
        self.note(format!("the agent at {} ends", NAMES[side]));
        let status = self.status(side).unwrap();
        let remembers = !self.has_faults || self.chance(0.5);
        self.forget_readings(side);
        let place = &mut self.places[side];
        place.agent = None;
        let file = &mut place.file;
        let active = status.active.clone().zip(status.term);
        let active = active.map(|(site, term)| ActiveSite { site, term });
        file.last_active = active.or(file.last_active.take()).filter(|_| remembers);
        file.agreed_term = status.agreed_term(&file.active).or(file.agreed_term).filter(|_| remembers);
        file.done = status.done;
    }

    /// Writes into an agent's file that all clients restart, if its status asks for that. Returns the term.
    fn confirm_restart(&mut self, side: usize) -> Option<u64> {
        let status = self.status(side)?;
        let term = status.term.filter(|_| {
            status.problem.is_some_and(|problem| problem.reason == ProblemReason::RestartUnconfirmed)
        })?;
        self.places[side].file.clients_restart = Some(ClientsRestart { term });
        Some(term)
    }

    /// A user approves the plan that an agent shows, and confirms what it asks for.
    pub(super) fn approve(&mut self, side: usize) {
        let confirmed = self.confirm_restart(side);
        self.confirmed_restarts.extend(confirmed);
        let Some(status) = self.status(side) else { return };
        let Some(plan) = status.plan else { return };
        if self.places[side].file.requests.resync.as_ref() == Some(&plan.hash) {
            return;
        }
        self.note(format!(
            "a user approves at {}: {:?}",
            NAMES[side],
            status.problem.map(|problem| problem.reason)
        ));
        // The plan of an engine is about the agent's own site, and that of a return or a realignment about the other one.
        let is_of_engine = self.data(1 - side).is_active() && !self.data(side).is_active();
        let is_of_engine = is_of_engine
            && (self.data(side).follows(self.data(1 - side)) || self.data(side).record().is_none());
        self.agree_to_lose(side, if is_of_engine { side } else { 1 - side });
        self.places[side].file.requests.resync = Some(plan.hash);
    }

    /// A user gives up the other site: as the status offers it, or with any term, also if that site answers.
    pub(super) fn give_up(&mut self, remaining: usize) {
        let is_wrong = self.has_faults && self.chance(0.2);
        let term = self.data(remaining).record().map_or(1, |record| record.term) + u64::from(is_wrong);
        let guess = GivesUp {
            site: NAMES[1 - remaining].to_owned(),
            term,
            attempt: 1,
            unfinished_scan: true,
            clients_restart: false,
        };
        let offered = self.status(remaining).and_then(|status| status.failover);
        self.commit(remaining, Some(offered.unwrap_or(guess)));
    }

    pub(super) fn request_resync(&mut self, side: usize) {
        self.note(format!("a user requests a resync at {}", NAMES[side]));
        self.places[side].file.requests.resync = Some(format!("again {}", self.next_number()));
    }

    /// What the status asks for: the site that the records name, else the one in the file. An empty site is given up.
    fn advised_commit(&self) -> Commit {
        let named = |active| Commit { active, gives_up: None };
        let [north, south] = [self.data(0), self.data(1)];
        let (Some(north_record), Some(south_record)) = (north.record(), south.record()) else {
            let unrecorded = usize::from(north.record().is_some());
            let other = 1 - unrecorded;
            if self.data(other).is_active() {
                return named(other);
            }
            if self.data(unrecorded).values().next().is_none() {
                return Commit {
                    active: other,
                    gives_up: self.status(other).and_then(|status| status.failover),
                };
            }
            return named(unrecorded);
        };
        let has_return = north.is_active() && south.is_active() && north_record.term != south_record.term;
        if self.judge.was_restored && !has_return && !north.follows(south) && !south.follows(north) {
            return named(self.commit.active);
        }
        let latest = usize::from(south_record.term > north_record.term);
        named(if self.data(latest).is_active() { latest } else { 1 - latest })
    }

    /// Whether the site in the commit takes writes, the other one follows with the same keys, and both agents publish that.
    pub(super) fn is_settled(&self) -> bool {
        let active = self.commit.active;
        let is_calm = |side| {
            self.status(side).is_some_and(|status| {
                let is_published = published(&status).is_some_and(|(site, _)| site == active);
                is_published && status.phase == AgentPhase::Streaming
            })
        };
        let source = self.data(active);
        self.data(1 - active).follows(source)
            && !source.is_closed
            && self.data(1 - active).is_closed
            && self.are_equal()
            && (0..2).all(is_calm)
    }

    fn are_equal(&self) -> bool {
        let mirrored = |site| self.data(site).values().filter(|(key, _)| key.starts_with(b"/k/"));
        mirrored(0).eq(mirrored(1))
    }

    /// Requests a resync of a follower that another client has changed, unless a plan waits.
    fn remedy(&mut self, follower: usize) {
        let is_streaming =
            |status: AgentStatus| status.plan.is_none() && status.phase == AgentPhase::Streaming;
        if self.status(follower).is_some_and(is_streaming) && !self.are_equal() {
            self.request_resync(follower);
        }
    }

    fn describe_status(&mut self) {
        for (side, name) in NAMES.iter().enumerate() {
            let status =
                self.status(side).map(|status| (status.phase, status.active, status.term, status.problem));
            self.note(format!("{name} says {status:?}"));
        }
    }
}

/// With all faults over, and a user who approves and commits what the status says, the pair must settle.
pub(super) async fn settle(shared: &Shared) {
    {
        let mut world = shared.get();
        world.has_faults = false;
        world.heal();
        let ignore = world.places[0].file.ignore.clone();
        world.places[1].file.ignore = ignore;
    }
    let begun = Instant::now();
    let mut remedied_at = begun;
    while begun.elapsed() < SETTLE_LIMIT {
        sleep(LOOK_INTERVAL).await;
        let mut world = shared.get();
        let advised = world.advised_commit();
        if world.judge.violation.is_some() || (world.commit == advised && world.is_settled()) {
            return;
        }
        if world.commit != advised {
            world.commit(advised.active, advised.gives_up);
        }
        for side in 0..2 {
            world.sync(side);
            world.approve(side);
        }
        if remedied_at.elapsed() > REMEDY_INTERVAL {
            remedied_at = Instant::now();
            let follower = 1 - index(&world.places[0].file.active);
            world.remedy(follower);
        }
    }
    let mut world = shared.get();
    world.describe_status();
    world.violate("R1: the pair does not settle");
}
