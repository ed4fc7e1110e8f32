//! Decides what an agent is responsible for, from what it has read at both sites. Pure.
//!
//! A pair has an agent at each site, and the two never talk to each other. An agent without `site` is responsible for both
//! sites. The invariants are in [`loss`](crate::switchover::loss); these three are decided here:
//!
//! - **Invariant (P1), one agent acts:** the agent beside the follower copies and switches, and the other one observes. If both
//!   sites are active, the agent beside the later term acts. No election is needed: if the follower is lost, there is nowhere
//!   to copy to.
//! - **Invariant (P2), applications are not sent back:** the published site is the active one of the latest term that the agent
//!   knows, whether or not the other site answers. An agent does not publish its own site while that may have been given up.
//! - **Invariant (R1), every state has a way out:** the records are part of the data, so a restore can leave two that no switch
//!   or failover has written together. Then the agent beside the site in `active` offers one plan, which makes that site the
//!   source in a new term. It changes nothing until a user approves, because `active` may be outdated.

use super::config::{ActiveSite, AgentConfig, GivesUp};
use super::next_action::SiteKeys;
use crate::store::checkpoint::{Opening, Refusals, SiteRole};
use crate::switchover::loss::Unsent;

/// What was read at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Sight {
    /// The site does not answer with quorum.
    #[default]
    Silent,
    /// The site answers, but denies access to the mirror's keys, or those keys are damaged.
    Unreadable,
    /// The site answers, and has no record of this pair.
    Empty,
    Recorded(Records),
}

/// The mirror's own keys at a site that belongs to the pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records {
    pub keys: SiteKeys,
    /// Revision at which the key `fence` was written; 0 without one.
    pub fenced_at: i64,
    pub unsent: Option<Unsent>,
    /// What is left to do since the site became active in its term.
    pub opening: Option<Opening>,
    pub refusals: Refusals,
    /// Whether the site's checkpoint says that it equals the other site at one revision.
    pub is_exact: bool,
}

/// What an agent does until the records change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Duty {
    /// Copy or switch, as [`next_action`](super::next_action) says.
    Act,
    /// Write nothing.
    Observe,
    /// Make this site active in this term, because the other one is given up.
    TakeOver { site: String, term: u64 },
    /// Record that the file's `givesUp` is refused.
    Refuse,
    /// Raise the revision of this site and let its writers in: it became active while the other one was away.
    Open { site: String },
    /// Move this follower to the term in which the other site went on without it.
    Rejoin { site: String, term: u64 },
    /// Offer to make this site the source in this term, because the sites' records do not fit.
    Realign { site: String, term: u64 },
    /// Keep writers out of this site: it is given up, or the other one is active in a later term.
    Withdraw { site: String, fenced: bool },
    /// Lift the fence of this site if it stays, because the agent that closed it may be gone.
    Lift { site: String, fenced_at: i64 },
}

impl Sight {
    pub fn records(&self) -> Option<&Records> {
        match self {
            Self::Recorded(records) => Some(records),
            Self::Silent | Self::Unreadable | Self::Empty => None,
        }
    }

    /// Whether the site is silent or empty. Only such a site, or one that competes for being active, can be given up.
    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Self::Silent | Self::Empty)
    }

    /// Whether the site has answered, with records or without.
    fn is_known(&self) -> bool {
        matches!(self, Self::Recorded(_) | Self::Empty)
    }
}

impl Records {
    pub fn term(&self) -> u64 {
        self.keys.site.term
    }

    pub fn is_active(&self) -> bool {
        self.keys.site.role == SiteRole::Active
    }

    /// Whether this site follows `active`, in the same term or in one from before `active` continued alone.
    fn follows(&self, active: &Self) -> bool {
        let continued_alone = active.keys.site.active_since.is_some() && active.term() > self.term();
        !self.is_active() && active.is_active() && (active.term() == self.term() || continued_alone)
    }

    /// Whether this site has recorded a refusal of this `givesUp`, or of a later attempt in its term.
    fn has_refused(&self, gives_up: &GivesUp) -> bool {
        gives_up.attempt <= self.refusals.of(gives_up.term)
    }

    /// Whether the site's own agent has work left from its promotion.
    fn has_opening_left(&self) -> bool {
        self.must_be_raised() || (self.opening.is_some() && !self.keys.begun)
    }

    /// Whether the promotion is incomplete: the site's revision must still be raised, or its lock queues put in order.
    fn must_be_raised(&self) -> bool {
        self.opening.is_some_and(|opening| opening.above.is_some())
    }
}

/// An agent's file, with what it has read and what it remembers.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    pub config: &'a AgentConfig,
    /// In the order of the file.
    pub sights: [&'a Sight; 2],
    /// The site that was last known to be active.
    pub remembered: Option<&'a ActiveSite>,
    /// For each site: whether it can be raised above the other one if it takes over, as far as the agent knows.
    pub revision_rises: [bool; 2],
}

/// What becomes of the file's `givesUp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The remaining site becomes active in this term.
    Accepted(u64),
    /// The decision is refused for good, and the refusal is not recorded yet.
    Refused,
    /// The decision was refused before.
    Recorded,
    /// The decision waits, because the remaining site has a mix of old and new keys.
    UnfinishedScan,
    /// The decision waits, because the revision cannot rise.
    RestartUnconfirmed,
}

impl<'a> Situation<'a> {
    pub fn sight(&self, site: &str) -> &'a Sight {
        self.config.of_site(site, self.sights)
    }

    pub fn other(&self, site: &str) -> &'a str {
        self.config.other(site)
    }

    /// The sites that this agent is responsible for.
    fn own_sites(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let config = self.config;
        let names = config.sites.iter().map(|site| site.name.as_str());
        names.filter(|name| config.site.as_deref().is_none_or(|own| own == *name))
    }

    /// The active site of the latest term. If both sites answer, the remembered site is ignored, because both may have been restored.
    pub fn latest(&self) -> Option<ActiveSite> {
        let recorded = self.config.sites.iter().filter_map(|site| {
            let records = self.sight(&site.name).records()?;
            let active = if records.is_active() { &site.name } else { self.other(&site.name) };
            Some(ActiveSite { site: active.to_owned(), term: records.term() })
        });
        let all_known = self.sights.iter().all(|sight| sight.is_known());
        let remembered = if all_known { None } else { self.remembered };
        recorded
            .chain(remembered.cloned())
            .max_by_key(|active| (active.term, active.site == self.config.active))
    }

    /// The site that applications should use. Until the new site's revision is raised, that is still the former site.
    pub fn published(&self) -> Option<ActiveSite> {
        let latest = self.latest()?;
        let Some(own) = self.sight(&latest.site).records().filter(|own| own.must_be_raised()) else {
            return Some(latest);
        };
        let site = self.other(&latest.site).to_owned();
        if own.keys.site.active_since.is_none() {
            return Some(ActiveSite { site, term: latest.term.saturating_sub(1) });
        }
        // The site has given up its follower, which counts as the former site only if it is known to have become active.
        let other = self.sight(&site).records().filter(|other| other.is_active() && !other.must_be_raised());
        let other = other.map(|other| ActiveSite { site, term: other.term() });
        other.into_iter().chain(self.remembered.cloned()).max_by_key(|active| active.term)
    }

    /// Whether applications should use no site: the active one has lost its data, or it is this agent's and is given up.
    pub fn is_withdrawn(&self) -> bool {
        self.config.site.is_some()
            && self.published().is_some_and(|active| {
                *self.sight(&active.site) == Sight::Empty || self.is_given_up(&active.site)
            })
    }

    /// Whether the other agent may have taken over from this agent's site without being seen. A follower that is given up may
    /// have been promoted to the next term.
    pub(crate) fn is_given_up(&self, site: &str) -> bool {
        let (Some(gives_up), Some(latest)) = (&self.config.gives_up, self.latest()) else { return false };
        self.config.site.as_deref() == Some(site)
            && gives_up.site == site
            && latest.site == site
            && latest.term.checked_sub(gives_up.term).is_some_and(|later| later <= 1)
            && self.sight(site).records().is_none_or(|own| !own.has_refused(gives_up))
            && !self.sight(self.other(site)).is_known()
    }

    /// The verdict on `givesUp`; `None` if the file gives up no site, if the failover is done, or if the other agent decides.
    pub fn verdict(&self) -> Option<Verdict> {
        let gives_up = self.config.gives_up.as_ref()?;
        let remaining = self.own_sites().find(|site| *site != gives_up.site)?;
        let own = self.sight(remaining).records().filter(|own| own.term() <= gives_up.term)?;
        if own.has_refused(gives_up) {
            return Some(Verdict::Recorded);
        }
        if self.failover(remaining).is_none_or(|possible| possible.term != gives_up.term) {
            return Some(Verdict::Refused);
        }
        if !own.is_active() && !own.is_exact && !gives_up.unfinished_scan {
            return Some(Verdict::UnfinishedScan);
        }
        if self.must_clients_restart(remaining) && !gives_up.clients_restart {
            return Some(Verdict::RestartUnconfirmed);
        }
        // One site takes the even terms and the other one the odd ones, so that no two are active in the same term (S1).
        let is_active_in_named_term = own.is_active() == (gives_up.term - own.term()).is_multiple_of(2);
        Some(Verdict::Accepted(gives_up.term.saturating_add(if is_active_in_named_term { 2 } else { 1 })))
    }

    /// The `givesUp` that would make this site the only active one. That is possible if the other site is lost, or if both are
    /// active and this one is not in the later term.
    pub fn failover(&self, remaining: &str) -> Option<GivesUp> {
        let own = self.sight(remaining).records()?;
        let site = self.other(remaining);
        let competes = |other: &Records| own.is_active() && other.is_active() && other.term() >= own.term();
        if !self.sight(site).is_lost() && !self.sight(site).records().is_some_and(competes) {
            return None;
        }
        let term = self.latest()?.term;
        let refused = own.refusals.of(term);
        let unfinished_scan = !own.is_active() && !own.is_exact;
        let clients_restart = self.must_clients_restart(remaining);
        Some(GivesUp {
            site: site.to_owned(),
            term,
            attempt: refused.saturating_add(1),
            unfinished_scan,
            clients_restart,
        })
    }

    /// Whether clients would come to the remaining site with revisions of the other one.
    fn must_clients_restart(&self, remaining: &str) -> bool {
        let is_active = |site| self.sight(site).records().is_some_and(Records::is_active);
        !self.config.of_site(remaining, self.revision_rises)
            && (!is_active(remaining) || is_active(self.other(remaining)))
    }

    /// The `givesUp` to offer in the status: only if writers have no usable site without it, or if each site went on without the
    /// other. A site that has merely returned is not offered to give up the one that replaced it.
    pub fn offered_failover(&self) -> Option<GivesUp> {
        let latest = self.latest()?;
        let is_needed =
            |site: &&str| match (self.sight(site).records(), self.sight(self.other(site)).records()) {
                (Some(own), Some(other)) => other.keys.site.promoted_in() != own.term().saturating_add(1),
                (Some(own), None) => latest.site != *site || (own.keys.fenced && !own.has_opening_left()),
                (None, _) => false,
            };
        self.own_sites().filter(is_needed).find_map(|site| self.failover(site))
    }

    pub fn duty(&self) -> Duty {
        match (self.verdict(), &self.config.gives_up) {
            (Some(Verdict::Accepted(term)), Some(gives_up)) => {
                return Duty::TakeOver { site: self.other(&gives_up.site).to_owned(), term };
            }
            (Some(Verdict::Refused), _) => return Duty::Refuse,
            (
                Some(
                    Verdict::Accepted(_)
                    | Verdict::Recorded
                    | Verdict::UnfinishedScan
                    | Verdict::RestartUnconfirmed,
                )
                | None,
                _,
            ) => {}
        }
        if let Some(duty) = self.own_sites().find_map(|site| self.duty_at(site)) {
            return duty;
        }
        let wanted = &self.config.active;
        match self.realignment_term() {
            Some(term) if self.own_sites().any(|site| site == wanted) => {
                Duty::Realign { site: wanted.clone(), term }
            }
            None if self.acts() => Duty::Act,
            Some(_) | None => Duty::Observe,
        }
    }

    /// The term in which the site in `active` would become the source, if both sites answer and their records do not fit.
    pub(crate) fn realignment_term(&self) -> Option<u64> {
        let other = self.sight(self.other(&self.config.active)).records()?;
        // A term in which the wanted site is or would be active: each site has the even terms or the odd ones.
        let (fits, own_term) = match self.sight(&self.config.active) {
            Sight::Recorded(own) => {
                let one_has_returned = own.is_active() && other.is_active() && own.term() != other.term();
                let fits = one_has_returned || own.follows(other) || other.follows(own);
                (fits, own.term().saturating_add(u64::from(!own.is_active())))
            }
            Sight::Empty => (other.is_active(), other.term()),
            Sight::Silent | Sight::Unreadable => return None,
        };
        if fits {
            return None;
        }
        let given_up_term = self.config.gives_up.as_ref().map_or(0, |gives_up| gives_up.term);
        let remembered_term = self.remembered.map_or(0, |active| active.term);
        let next = own_term.max(other.term()).max(given_up_term).max(remembered_term).saturating_add(1);
        Some(next.saturating_add((next - own_term) % 2))
    }

    /// What one of the agent's own sites needs before anything is copied.
    fn duty_at(&self, name: &str) -> Option<Duty> {
        let own = self.sight(name).records()?;
        let other = self.sight(self.other(name)).records();
        let site = name.to_owned();
        if !own.is_active() {
            let term = other.filter(|other| own.follows(other))?.term();
            return (term > own.term()).then_some(Duty::Rejoin { site, term });
        }
        // A later term that names this site itself dates from before the site was restored.
        let latest = self.latest()?;
        if (latest.term > own.term() && latest.site != name) || self.is_given_up(name) {
            return self.config.site.is_some().then_some(Duty::Withdraw { site, fenced: own.keys.fenced });
        }
        // If the other site is active too, the steps for its return open this site.
        if other.map_or(own.has_opening_left(), |other| own.must_be_raised() && !other.is_active()) {
            return Some(Duty::Open { site });
        }
        // A switch cannot be cancelled at an active site. The steps of that site's return lift the fence instead.
        if other.is_some_and(Records::is_active) {
            return None;
        }
        // The other agent fences this site for a realignment.
        if self.config.active != name && self.realignment_term().is_some() {
            return None;
        }
        let can_cancel = own.unsent.is_some() || other.is_some();
        let is_fence_abandoned = own.keys.fenced && can_cancel && !self.acts();
        (is_fence_abandoned || own.unsent == Some(Unsent::Lifting))
            .then_some(Duty::Lift { site, fenced_at: own.fenced_at })
    }

    /// Whether this agent is the one that copies and switches (P1).
    fn acts(&self) -> bool {
        let Some(site) = &self.config.site else { return true };
        let file_names_own_site = self.config.active == *site;
        match (self.sight(site), self.sight(self.other(site))) {
            (Sight::Recorded(own), _) if !own.is_active() => true,
            (Sight::Recorded(own), Sight::Recorded(other)) => other.is_active() && own.term() > other.term(),
            (Sight::Empty, Sight::Recorded(other)) => other.is_active(),
            (Sight::Empty, Sight::Empty) => !file_names_own_site,
            (Sight::Recorded(_) | Sight::Empty | Sight::Silent | Sight::Unreadable, _) => false,
        }
    }
}
