//! An agent of a pair: the real decisions, and a model of each request that carries them out.

use std::collections::{BTreeSet, VecDeque};

use quorate_mirror::agent::config::{ActiveSite, AgentConfig};
use quorate_mirror::agent::duty::{Duty, Sight, Situation};
use quorate_mirror::agent::next_action::{NextAction, agreed_term, next_action};
use quorate_mirror::store::checkpoint::{Opening, SiteRecord, SiteRole};
use quorate_mirror::switchover::loss::taken_over;

use super::{Bug, LIFTING, NAMES, World};

/// The numbers that stand for each site's local keys in a plan.
const LOCAL_KEYS: [u64; 2] = [u64::MAX, u64::MAX - 1];

pub(super) struct Agent {
    pub(super) config: AgentConfig,
    sights: [Sight; 2],
    published: Option<ActiveSite>,
    agreed: Option<u64>,
    attempt: Option<u64>,
    duty: Duty,
    /// Whether a change of the agent's duty must wait, as during a switchover.
    is_switching: bool,
    /// Whether the steps go on because of an approval.
    is_approved: bool,
    steps: VecDeque<(usize, Step)>,
    /// The term and the writes that wait for approval, and those that were approved here.
    plan: Option<(u64, BTreeSet<u64>)>,
    approval: Option<(u64, BTreeSet<u64>)>,
}

/// One request to a site. If the request fails, the agent reads both sites again.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Read,
    Decide,
    /// One transaction of the engine, into this site.
    Copy,
    Attempt,
    NoteUnsent,
    /// Restores the permissions of the fence that is there, and deletes its record.
    GiveBack,
    Grant,
    DeleteFence(i64),
    NoteFence,
    Close,
    /// The fence still holds, and the follower has all writes.
    Holds,
    Sends,
    Promote,
    Raise,
    /// Goes on only if neither a switchover nor its retirement has begun since the site became active.
    BeginOpening,
    /// Ends the opening of this site, if it is active in a term before the given one.
    Retire(u64),
    EndOpening,
    ForgetUnsent,
    /// Goes on only if the follower is still one.
    TakeBack,
    /// Goes on only if this agent's token is still in the key `unsent`.
    IsUnsent,
    /// Goes on only with an approval of this site's own writes, or if it has none after a planned promotion.
    List,
    /// Goes on only with an approval of all that this site loses if it follows in that term.
    ListAll(u64),
    /// Makes this site active in that term, if it still has this record.
    Realign(Option<SiteRecord>, u64),
    /// From the first term to the second.
    Reverse(u64, u64),
    TakeOver(SiteRecord, u64),
    Refuse,
    Rejoin(SiteRecord, u64),
    /// Asks the follower, before the fence of that revision is lifted.
    Cancel(i64),
    BeginLifting(i64, bool),
}

fn index(name: &str) -> usize {
    usize::from(name == NAMES[1])
}

impl Agent {
    pub(super) fn new(site: usize, bug: Bug) -> Self {
        let text = r#"{"id": "default", "active": "north", "revisions": "Rising", "fence": {"Roles": {"root": {}}},
            "ignore": ["/local/.*"], "sites": [{"name": "north", "endpoints": []}, {"name": "south", "endpoints": []}]}"#;
        let site = (bug != Bug::BothAct).then(|| NAMES[site].to_owned());
        Self::started(AgentConfig { site, ..serde_json::from_str(text).unwrap() }, None, None)
    }

    fn started(config: AgentConfig, published: Option<ActiveSite>, agreed: Option<u64>) -> Self {
        Self {
            config,
            sights: Default::default(),
            published,
            agreed,
            attempt: None,
            duty: Duty::Observe,
            is_switching: false,
            is_approved: false,
            steps: VecDeque::new(),
            plan: None,
            approval: None,
        }
    }

    pub(super) fn situation(&self) -> Situation<'_> {
        Situation {
            config: &self.config,
            sights: self.sights.each_ref(),
            remembered: self.published.as_ref(),
        }
    }

    /// The site that this agent's applications are sent to.
    pub(super) fn publishes(&self) -> Option<usize> {
        self.published.as_ref().filter(|_| !self.situation().is_withdrawn()).map(|active| index(&active.site))
    }

    pub(super) fn is_calm(&self) -> bool {
        !self.is_switching && matches!(self.situation().duty(), Duty::Act | Duty::Observe)
    }

    pub(super) fn is_about_to(&self, is_meant: fn(&Step) -> bool) -> bool {
        self.steps.front().is_some_and(|(_, step)| is_meant(step))
    }

    fn mirrors_local_keys(&self) -> bool {
        self.config.ignore.is_empty()
    }

    /// Returns whether this plan is approved. Otherwise the agent keeps the plan, and waits for its approval.
    fn has_approval(&mut self, plan: (u64, BTreeSet<u64>)) -> bool {
        self.is_approved = self.approval.as_ref() == Some(&plan);
        self.plan = (!self.is_approved).then_some(plan);
        self.is_approved
    }

    fn interrupt(&mut self) {
        self.steps.clear();
        self.is_switching = false;
    }
}

impl World {
    /// A declaration gets the newest commit.
    pub(super) fn sync(&mut self, side: usize) {
        let active = NAMES[self.commit.0].to_owned();
        let gives_up = self.commit.1.clone();
        let config = AgentConfig { active, gives_up, ..self.agents[side].config.clone() };
        if self.sites[side].is_up && config != self.agents[side].config {
            self.journal.push(format!("{} gets the commit", NAMES[side]));
            self.abandon(side);
            self.agents[side].config = config;
        }
    }

    /// The pattern for the local keys is removed from a declaration, or added again.
    pub(super) fn edit(&mut self, side: usize) {
        self.abandon(side);
        let ignore = &mut self.agents[side].config.ignore;
        if ignore.pop().is_none() {
            ignore.push("/local/.*".to_owned());
        }
        self.journal.push(format!("{} ignores {ignore:?}", NAMES[side]));
    }

    /// The operator keeps the published site and the agreed term; on a host they may be lost.
    pub(super) fn crash(&mut self, side: usize) {
        self.journal.push(format!("the agent at {} ends", NAMES[side]));
        self.abandon(side);
        let old = &self.agents[side];
        let remembers = self.clock.is_multiple_of(2);
        let published = old.published.clone().filter(|_| remembers);
        let agreed = old.agreed.filter(|_| remembers);
        self.agents[side] = Agent::started(old.config.clone(), published, agreed);
    }

    /// Interrupts an agent's steps. A promotion that was sent may still arrive.
    pub(super) fn abandon(&mut self, side: usize) {
        let agent = &mut self.agents[side];
        if let (Some((site, Step::Promote)), Some(attempt)) = (agent.steps.front(), agent.attempt) {
            self.abandoned.push((*site, attempt));
        }
        agent.interrupt();
    }

    pub(super) fn deliver_late(&mut self) {
        if let Some((site, attempt)) = self.abandoned.pop().filter(|(site, _)| self.sites[*site].is_up) {
            self.journal.push("a promotion arrives late".to_owned());
            self.promote(site, attempt);
        }
    }

    pub(super) fn approve(&mut self, side: usize) {
        if let Some(plan) = self.agents[side].plan.take() {
            // A person takes longer to read a list than the deadline of the other agent's current step.
            self.abandon(1 - side);
            self.approved.extend(&plan.1);
            self.agents[side].approval = Some(plan);
        }
    }

    pub(super) fn read(&mut self, side: usize, site: usize) {
        if !self.sites[side].is_up {
            return;
        }
        let sight = if self.reaches(side, site) {
            self.sites[site].sight(self.agents[side].attempt)
        } else {
            Sight::Silent
        };
        let agent = &mut self.agents[side];
        agent.sights[site] = sight;
        let before = agent.published.as_ref().map_or(0, |active| active.term);
        let has_follower =
            agent.sights.iter().any(|sight| sight.records().is_some_and(|own| !own.is_active()));
        if self.bug != Bug::PublishesByFollower || has_follower {
            agent.published = agent.situation().published();
        }
        let after = agent.published.as_ref().map_or(0, |active| active.term);
        let opened = agent
            .sights
            .iter()
            .filter_map(Sight::records)
            .filter(|own| own.is_active() && own.opening.is_none());
        let is_behind = opened.into_iter().any(|own| own.term() > after);
        let is_silent = agent.sights.contains(&Sight::Silent);
        let publishes = agent.publishes();
        if is_behind || (is_silent && after < before) {
            self.violate("P2: an earlier term is published than the agent has seen");
        }
        if let Some(site) = publishes.filter(|site| !self.sites[*site].has_clients) {
            self.sites[site].has_clients = true;
            if !self.sites[site].is_raised {
                self.violate("P6: a site is published before its revision is raised");
            }
        }
    }

    pub(super) fn step(&mut self, side: usize) {
        if !self.sites[side].is_up {
            return;
        }
        let agent = &mut self.agents[side];
        let is_reading = matches!(agent.steps.front(), Some((_, Step::Read | Step::Decide)));
        if !is_reading && !agent.is_switching && agent.situation().duty() != agent.duty {
            agent.interrupt();
        }
        let Some((site, step)) = agent.steps.front().cloned() else {
            agent.is_switching = false;
            return agent.steps.extend([(0, Step::Read), (1, Step::Read), (side, Step::Decide)]);
        };
        let is_optional = matches!(step, Step::Read | Step::Cancel(_) | Step::Refuse);
        if !is_optional && !self.reaches(side, site) {
            return self.abandon(side);
        }
        self.agents[side].steps.pop_front();
        if !matches!(step, Step::Read | Step::Decide | Step::Copy) {
            self.journal.push(format!("{} at {}: {step:?}", NAMES[side], NAMES[site]));
        }
        if !self.carry_out(side, site, step) {
            self.agents[side].interrupt();
        }
    }

    fn decide(&mut self, side: usize) {
        let agent = &mut self.agents[side];
        let other = 1 - side;
        let records =
            agent.sights.each_ref().map(|sight| sight.records().map(|records| records.keys.clone()));
        agent.agreed = agreed_term(&agent.config, &records).or(agent.agreed);
        agent.duty = agent.situation().duty();
        let seen = |site: &str| records[index(site)].clone().unwrap().site;
        let fence = |site| vec![(site, Step::ForgetUnsent), (site, Step::NoteFence), (site, Step::Close)];
        let open = |site| vec![(site, Step::Raise), (site, Step::GiveBack), (site, Step::EndOpening)];
        let open_alone = |site| {
            let mut steps = open(site);
            if self.bug != Bug::OpensAtOnce {
                steps.insert(1, (site, Step::BeginOpening));
            }
            steps
        };
        let steps = match agent.duty.clone() {
            Duty::Observe => Vec::new(),
            Duty::Realign { site, .. } if self.bug == Bug::NoRealignment => {
                vec![(1 - index(&site), Step::Copy)]
            }
            Duty::Realign { site, term } => {
                let new = index(&site);
                let old = 1 - new;
                agent.is_switching = true;
                let record = records[new].clone().map(|keys| keys.site);
                let promoted = vec![(new, Step::Realign(record, term))];
                let reversed = vec![(old, Step::Reverse(seen(NAMES[old]).term, term))];
                let listed = vec![(old, Step::ListAll(term))];
                [listed.clone(), fence(old), listed, promoted, open(new), reversed].concat()
            }
            Duty::TakeOver { site, term } => {
                agent.is_switching = true;
                [vec![(index(&site), Step::TakeOver(seen(&site), term))], open_alone(index(&site))].concat()
            }
            Duty::Refuse => vec![(other, Step::Refuse), (side, Step::Refuse)],
            Duty::Open { site } => open_alone(index(&site)),
            Duty::Rejoin { site, term } => vec![(index(&site), Step::Rejoin(seen(&site), term))],
            Duty::Withdraw { site, .. } => fence(index(&site)),
            Duty::Lift { site, .. } if self.bug == Bug::LiftsAtOnce => vec![(index(&site), Step::GiveBack)],
            Duty::Lift { site, fenced_at } => vec![(1 - index(&site), Step::Cancel(fenced_at))],
            Duty::Act => match next_action(&agent.config, &records, agent.agreed) {
                NextAction::Follow(by) | NextAction::NoFence(by) | NextAction::NotAsked(by) => {
                    vec![(1 - index(&by.active), Step::Copy)]
                }
                NextAction::TakeBack { to, .. } => {
                    let new = index(&to);
                    let old = 1 - new;
                    let first =
                        if records[new].is_some() { (new, Step::TakeBack) } else { (old, Step::IsUnsent) };
                    vec![first, (old, Step::GiveBack)]
                }
                NextAction::Switch { to, .. } => {
                    let new = index(&to);
                    let old = 1 - new;
                    agent.is_switching = true;
                    let fenced = [Step::NoteUnsent, Step::GiveBack, Step::NoteFence, Step::Close]
                        .map(|step| (old, step));
                    let promoted =
                        vec![(new, Step::Copy), (old, Step::Holds), (old, Step::Sends), (new, Step::Promote)];
                    let reversed =
                        vec![(old, Step::List), (old, Step::Reverse(seen(&to).term, seen(&to).term + 1))];
                    [vec![(new, Step::Attempt)], fenced.to_vec(), promoted, open(new), reversed].concat()
                }
                NextAction::Reverse { to, term, .. } if self.bug == Bug::KeepsTerm => {
                    vec![(1 - index(&to), Step::Reverse(term - 1, term))]
                }
                NextAction::Reverse { to, term, .. } | NextAction::Return { to, term, .. } => {
                    let new = index(&to);
                    let old = 1 - new;
                    agent.is_switching = true;
                    let retire = (self.bug != Bug::NotRetired).then_some((old, Step::Retire(term)));
                    [
                        retire.into_iter().collect(),
                        fence(old),
                        open(new),
                        vec![(old, Step::List), (old, Step::Reverse(seen(NAMES[old]).term, term))],
                    ]
                    .concat()
                }
            },
        };
        agent.steps = steps.into();
    }

    /// Returns whether the agent goes on with its next step.
    #[expect(clippy::match_same_arms, reason = "each step has its own arms, in the order of the protocol")]
    fn carry_out(&mut self, side: usize, at: usize, step: Step) -> bool {
        let now = self.tick();
        let attempt = self.agents[side].attempt;
        let other = self.sites[1 - at].clone();
        let site = &mut self.sites[at];
        match step {
            Step::Read => self.read(side, at),
            Step::Decide => self.decide(side),
            Step::Copy => return self.copy(side, at),
            Step::Attempt if site.is_active() || !site.has_record => return false,
            Step::Attempt => {
                site.switch = Some(now);
                self.agents[side].attempt = Some(now);
            }
            Step::NoteUnsent if site.unsent == Some(LIFTING) => return false,
            Step::NoteUnsent => {
                site.unsent = attempt;
                site.opening = None;
                return other.switch == attempt;
            }
            Step::GiveBack if site.fenced_at > 0 && site.is_active() => {
                let fence = site.fenced_at;
                let steps = &mut self.agents[side].steps;
                steps.push_front((at, Step::DeleteFence(fence)));
                steps.push_front((at, Step::Grant));
            }
            Step::GiveBack => {}
            Step::Grant => site.is_closed = false,
            Step::DeleteFence(fence) if site.fenced_at != fence => return false,
            Step::DeleteFence(_) => site.fenced_at = 0,
            Step::NoteFence if site.fenced_at == 0 => site.fenced_at = now.cast_signed(),
            Step::NoteFence => {}
            // The step writes the record again, or restores the permissions if the record is gone. The real agent needs a second
            // request for that, so a crash between the two, while the other agent lifts the same fence, is not covered.
            Step::Close if site.fenced_at == 0 => return false,
            Step::Close => {
                site.is_closed = true;
                site.fenced_at = now.cast_signed();
            }
            Step::Holds => return site.fenced_at > 0 && site.is_closed && site.writes == other.writes,
            Step::Sends => return site.unsent.take_if(|token| Some(*token) == attempt).is_some(),
            Step::IsUnsent => return site.unsent.is_some() && site.unsent == attempt,
            Step::Promote => return attempt.is_some_and(|attempt| self.promote(at, attempt)),
            Step::Raise => {
                site.is_raised |= self.bug != Bug::NotRaised;
                site.opening.iter_mut().for_each(|opening| opening.above = None);
            }
            Step::Retire(term) if site.is_active() && site.record.term < term && site.opening.is_some() => {
                site.switch = Some(now);
            }
            Step::Retire(_) => {}
            Step::BeginOpening if site.opening.is_none() || site.switch.is_some() => return false,
            Step::BeginOpening => site.unsent = Some(LIFTING),
            Step::EndOpening => {
                site.opening = None;
                site.unsent = site.unsent.filter(|token| *token != LIFTING);
            }
            Step::ForgetUnsent => site.unsent = None,
            Step::TakeBack if site.is_active() => return false,
            Step::TakeBack => site.switch = None,
            Step::List => {
                let is_planned =
                    other.record.handled_active == NAMES[1 - at] && site.writes.is_subset(&other.writes);
                if is_planned || self.bug == Bug::NoApproval {
                    self.agents[side].plan = None;
                    self.agents[side].is_approved = false;
                    return true;
                }
                let plan = (other.record.term, self.losses(side, at));
                return self.agents[side].has_approval(plan);
            }
            Step::ListAll(_) if !other.has_record && other.writes.is_empty() => return false,
            Step::ListAll(_) if self.bug == Bug::RealignsUnasked => self.agents[side].is_approved = true,
            Step::ListAll(term) => {
                let plan = (term, self.losses(side, at));
                return self.agents[side].has_approval(plan);
            }
            Step::Realign(seen, _) if site.has_record.then_some(&site.record) != seen.as_ref() => {
                return false;
            }
            Step::Realign(_, term) => {
                site.record = SiteRecord::new(term, SiteRole::Active, String::new(), String::new());
                site.has_record = true;
                site.unsent = None;
                site.switch = None;
                site.opening = Some(Opening { term, above: None });
                self.seen.realignments += 1;
            }
            Step::Reverse(from, _) if site.record.term != from => return false,
            Step::Reverse(..) if !site.is_active() && !self.agents[side].is_approved => return false,
            Step::Reverse(_, term) => {
                let agent = &self.agents[side];
                site.owns_local_keys =
                    agent.mirrors_local_keys() && (agent.is_approved || self.bug == Bug::OwnsUnlistedKeys);
                site.copied_history = other.history;
                site.record =
                    SiteRecord::new(term, SiteRole::Follower, String::new(), NAMES[1 - at].to_owned());
                site.is_exact = false;
                site.is_raised = false;
                site.switch = None;
                self.seen.returns += u64::from(other.record.handled_active.is_empty());
            }
            Step::TakeOver(seen, _) | Step::Rejoin(seen, _) if site.record != seen => return false,
            Step::TakeOver(seen, term) => self.take_over(side, at, &seen, term),
            Step::Rejoin(_, term) => {
                site.record.term = term;
                site.switch = None;
                self.seen.rejoins += 1;
            }
            Step::Refuse => self.refuse(side, at),
            Step::Cancel(fence) => {
                let is_cancelled = self.reaches(side, at);
                if is_cancelled && !self.carry_out(side, at, Step::TakeBack) {
                    return false;
                }
                self.agents[side].steps.push_back((1 - at, Step::BeginLifting(fence, is_cancelled)));
            }
            Step::BeginLifting(fence, is_cancelled)
                if site.fenced_at != fence || !(is_cancelled || site.unsent.is_some()) =>
            {
                return false;
            }
            Step::BeginLifting(..) => {
                site.unsent = Some(LIFTING);
                self.seen.lifts += 1;
                self.agents[side].is_switching = true;
                self.agents[side].steps.extend([(at, Step::GiveBack), (at, Step::ForgetUnsent)]);
            }
        }
        true
    }

    /// The engine copies only from an active site into its follower of the same term.
    fn copy(&mut self, side: usize, at: usize) -> bool {
        let source = self.sites[1 - at].clone();
        let target = self.sites[at].clone();
        let is_new = source.is_active() && !target.has_record;
        if !(is_new || target.follows(&source)) || !self.reaches(side, 1 - at) {
            return false;
        }
        let overwritten: BTreeSet<u64> = target.writes.difference(&source.writes).copied().collect();
        // The engine stops at a new target with keys of its own, and at a source that was restored.
        let is_stopped = (is_new || target.copied_history != source.history) && !overwritten.is_empty();
        if is_stopped && !self.agents[side].has_approval((0, overwritten.clone())) {
            return false;
        }
        if !overwritten.is_subset(&self.approved) {
            self.violate("P4: an acknowledged write is overwritten without approval");
        }
        if target.has_local_keys && target.owns_local_keys && self.agents[side].mirrors_local_keys() {
            self.sites[at].has_local_keys = false;
            if !self.approved.contains(&LOCAL_KEYS[at]) {
                self.violate("R2: keys are deleted that no plan has counted");
            }
        }
        let site = &mut self.sites[at];
        if is_new {
            site.record =
                SiteRecord::new(source.record.term, SiteRole::Follower, String::new(), String::new());
        }
        site.has_record = true;
        site.is_exact = true;
        site.writes = source.writes;
        site.copied_history = source.history;
        true
    }

    /// What a site loses if it follows the other one, by this agent's file.
    fn losses(&self, side: usize, at: usize) -> BTreeSet<u64> {
        let site = &self.sites[at];
        let other = &self.sites[1 - at];
        let mut losses: BTreeSet<u64> = site.writes.difference(&other.writes).copied().collect();
        if site.has_local_keys && self.agents[side].mirrors_local_keys() && self.bug != Bug::OwnsUnlistedKeys
        {
            losses.insert(LOCAL_KEYS[at]);
        }
        losses
    }

    fn promote(&mut self, at: usize, attempt: u64) -> bool {
        let old = self.sites[1 - at].clone();
        let site = &mut self.sites[at];
        if site.is_active() || site.switch != Some(attempt) {
            return false;
        }
        let is_of_this_term = old.record.term == site.record.term;
        let term = site.record.term + 1;
        site.record = SiteRecord::new(term, SiteRole::Active, String::new(), NAMES[at].to_owned());
        site.switch = None;
        site.opening = Some(Opening { term, above: Some(1) });
        self.seen.promotions += 1;
        // A user who has given up this site has accepted two active ones.
        if is_of_this_term && (!old.is_closed || old.writes != self.sites[at].writes) {
            self.violate("P5: a switch promotes a site while the old one takes writes");
        }
        true
    }

    fn take_over(&mut self, side: usize, at: usize, seen: &SiteRecord, term: u64) {
        let gives_up = self.agents[side].config.gives_up.clone().unwrap();
        if !self.decided.insert((at, gives_up.term, gives_up.attempt)) {
            self.violate("P3: a givesUp counts that was refused or carried out before");
        }
        let site = &mut self.sites[at];
        if self.bug != Bug::KeepsTerm || !site.is_active() {
            site.record = taken_over(seen, term);
        }
        site.opening = Some(Opening { term, above: Some(1) });
        site.unsent = None;
        site.switch = None;
        self.seen.failovers += 1;
    }

    fn refuse(&mut self, side: usize, at: usize) {
        let gives_up = self.agents[side].config.gives_up.clone().unwrap();
        if !self.reaches(side, at) {
            return;
        }
        if self.bug != Bug::RefusalForgotten {
            self.sites[at].refusals.add(gives_up.term, gives_up.attempt);
        }
        if at == side {
            self.decided.insert((at, gives_up.term, gives_up.attempt));
            self.seen.refusals += 1;
        }
    }
}
