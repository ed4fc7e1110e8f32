//! Decides what an agent does next, from the sites' records in etcd and from its file. Pure: both were read before.
//!
//! **Invariant:** the records say which site is active; the file only says which one should be. If the records do not
//! fit any state of a switch, the agent changes nothing.
//!
//! **Invariant:** only a change of `active` in the file requests a switch. A file that has named the same site since
//! before the other one became active is outdated, or another Kubernetes cluster has switched the sites. If it were
//! obeyed, two files that differ would switch the sites back and forth for ever. A change is recognised by the last
//! term in which the file and the records agreed, or by a switch that has already begun.

use super::config::{ActiveSite, AgentConfig, Fence};
use super::status::{Problem, ProblemReason, Switch};
use crate::store::checkpoint::{SiteRecord, SiteRole};

/// The mirror's own keys at one site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteKeys {
    /// Value of the key `site`.
    pub site: SiteRecord,
    /// Whether the key `fence` exists: writers there may have lost permissions.
    pub fenced: bool,
    /// Whether the key `switch` exists: an agent has begun to make this site active, or to make an active one follow.
    pub begun: bool,
    /// Whether the key `unsent` is that of this agent's attempt: it has not sent the promotion of the other site.
    pub unsent: bool,
}

/// What the agent does next.
#[derive(Clone, Debug, PartialEq)]
pub enum NextAction {
    /// Copy with this configuration.
    Follow(Box<AgentConfig>),
    /// Copy in the old direction: the file requests a switch, but its confirmation of stopped writers is void.
    NoFence(Box<AgentConfig>),
    /// Copy in the old direction: the file names the other site, but has done so since before the current one became
    /// active.
    NotAsked(Box<AgentConfig>),
    /// Cancel a switch that is no longer wanted, and let the writers of the active site in.
    TakeBack {
        /// The configuration of the current direction.
        old: Box<AgentConfig>,
        /// The site that remains the follower.
        to: String,
    },
    /// Switch to the other site.
    Switch {
        /// The configuration of the current direction.
        old: Box<AgentConfig>,
        /// The site that becomes active.
        to: String,
    },
    /// Finish a switch whose promotion is done.
    Reverse {
        /// The configuration of the old direction.
        old: Box<AgentConfig>,
        /// The active site.
        to: String,
        term: u64,
    },
    /// Handle a site that returned after a user promoted the other one: list the changes that only it has, and let it
    /// follow once a user has approved that.
    Return {
        /// The configuration of the old direction.
        old: Box<AgentConfig>,
        /// The active site.
        to: String,
        term: u64,
    },
}

/// Chooses the next action. `records` are in the order of the file's sites; `None` if a record is missing or cannot be read.
/// `agreed` is the last term in which the records and the file named the same site.
pub fn next_action(config: &AgentConfig, records: &[Option<SiteKeys>; 2], agreed: Option<u64>) -> NextAction {
    let config_with_active = |active: &str| Box::new(config.with_active(active));
    let ([first, second], [Some(here), Some(there)]) = (&config.sites, records) else {
        // Writers need not wait for a silent follower that cannot have become active.
        let is_fenced_but_not_promoted =
            |record: &SiteKeys| record.site.role == SiteRole::Active && record.fenced && record.unsent;
        let can_lift_fence = config.fences_roles();
        return match only_answering_site(config, records)
            .filter(|(.., record)| can_lift_fence && is_fenced_but_not_promoted(record))
        {
            Some((active, other, _)) => {
                NextAction::TakeBack { old: config_with_active(active), to: other.clone() }
            }
            None => NextAction::Follow(Box::new(config.clone())),
        };
    };
    let Some([(active, from), (other, to)]) = active_and_follower(config, records) else {
        return match (here.site.role, there.site.role) {
            (SiteRole::Active, SiteRole::Active) if here.site.term < there.site.term => {
                action_after_promotion(
                    config,
                    config_with_active(&first.name),
                    &here.site,
                    &second.name,
                    &there.site,
                )
            }
            (SiteRole::Active, SiteRole::Active) if there.site.term < here.site.term => {
                action_after_promotion(
                    config,
                    config_with_active(&second.name),
                    &there.site,
                    &first.name,
                    &here.site,
                )
            }
            (SiteRole::Active | SiteRole::Follower, SiteRole::Active | SiteRole::Follower) => {
                NextAction::Follow(Box::new(config.clone()))
            }
        };
    };
    let file_names_follower = config.active == *other;
    let is_requested = to.begun || agreed == Some(from.site.term);
    // A user who has given up the active site has not stopped its writers.
    let confirmation_is_void = config.fence == Some(Fence::Manual)
        && config.gives_up.as_ref().is_some_and(|gives_up| gives_up.term >= from.site.term);
    if file_names_follower && is_requested && !confirmation_is_void {
        return NextAction::Switch { old: config_with_active(active), to: other.clone() };
    }
    // This also covers a switch whose confirmation of stopped writers no longer applies.
    if from.fenced || to.begun {
        return NextAction::TakeBack { old: config_with_active(active), to: other.clone() };
    }
    match (file_names_follower, is_requested) {
        (true, true) => NextAction::NoFence(config_with_active(active)),
        (true, false) => NextAction::NotAsked(config_with_active(active)),
        (false, _) => NextAction::Follow(config_with_active(active)),
    }
}

/// The active site and its follower, with their records; `None` if the records contradict each other.
fn active_and_follower<'a>(
    config: &'a AgentConfig,
    records: &'a [Option<SiteKeys>; 2],
) -> Option<[(&'a String, &'a SiteKeys); 2]> {
    let ([first, second], [Some(here), Some(there)]) = (&config.sites, records) else { return None };
    let sides = [(&first.name, here), (&second.name, there)];
    match (here.site.role, there.site.role) {
        (SiteRole::Active, SiteRole::Follower) if here.site.term == there.site.term => Some(sides),
        (SiteRole::Follower, SiteRole::Active) if here.site.term == there.site.term => {
            let [first, second] = sides;
            Some([second, first])
        }
        (SiteRole::Active | SiteRole::Follower, SiteRole::Active | SiteRole::Follower) => None,
    }
}

/// If exactly one site answers: its name, the other site's name, and its record.
fn only_answering_site<'a>(
    config: &'a AgentConfig,
    records: &'a [Option<SiteKeys>; 2],
) -> Option<(&'a String, &'a String, &'a SiteKeys)> {
    let [first, second] = &config.sites;
    match records {
        [Some(record), None] => Some((&first.name, &second.name, record)),
        [None, Some(record)] => Some((&second.name, &first.name, record)),
        [Some(_), Some(_)] | [None, None] => None,
    }
}

/// The term of the records, if they name the same active site as the file.
pub fn agreed_term(config: &AgentConfig, records: &[Option<SiteKeys>; 2]) -> Option<u64> {
    let [(active, record), _] = active_and_follower(config, records)?;
    (config.active == *active).then_some(record.site.term)
}

/// What an agent remembers to recognise a change of `active`.
///
/// The file may change again while a switchover ends, before the agent has seen it agree with the new records. So a switchover
/// that the file has requested counts as an agreement once it has happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    /// The last term in which the file and the records named the same site.
    agreed: Option<u64>,
    /// The site that the file has asked for, and the term in which it would become active.
    asked: Option<ActiveSite>,
}

impl Agreement {
    /// Takes in the newest file and records. Returns the last agreed term: from memory, else from the file.
    pub fn update(&mut self, config: &AgentConfig, records: &[Option<SiteKeys>; 2]) -> Option<u64> {
        let is_granted = |asked: &mut ActiveSite| {
            let keys = config.of_site(&asked.site, records.each_ref()).as_ref();
            keys.is_some_and(|keys| keys.site.role == SiteRole::Active && keys.site.term == asked.term)
        };
        let granted = self.asked.take_if(is_granted).map(|asked| asked.term);
        self.agreed = agreed_term(config, records).or(granted).or(self.agreed);
        let agreed = self.agreed.or(config.agreed_term);
        if let Some([(_, from), (follower, to)]) = active_and_follower(config, records) {
            if config.active == *follower && agreed == Some(from.site.term) {
                self.asked = Some(ActiveSite { site: follower.clone(), term: from.site.term + 1 });
            } else if !to.begun {
                self.asked = None;
            }
        }
        agreed
    }

    /// Notes a term in which the file and the records are known to have agreed.
    pub fn note(&mut self, term: Option<u64>) {
        self.agreed = term.or(self.agreed);
    }
}

/// Both sites are active, `to` in the later term: either a switch has not ended, or a user promoted `to` by hand. A
/// manual promotion leaves `handled_active` as it was; then the old site may have changes of its own, which must not be
/// overwritten without approval.
fn action_after_promotion(
    config: &AgentConfig,
    old: Box<AgentConfig>,
    old_record: &SiteRecord,
    to: &str,
    new_record: &SiteRecord,
) -> NextAction {
    if new_record.handled_active == to && old_record.term + 1 == new_record.term {
        return NextAction::Reverse { old, to: to.to_owned(), term: new_record.term };
    }
    // A site returns without a fence, too: the approval covers what its writers have written. In a pair the other agent already sends
    // users here, whatever this file says.
    if config.site.is_some() || config.active == to {
        return NextAction::Return { old, to: to.to_owned(), term: new_record.term };
    }
    NextAction::Follow(Box::new(config.clone()))
}

/// The problem to report while the records of one site cannot be read, since no switchover can be finished then. `switch` is
/// the last switchover that the agent knows of.
pub(crate) fn silent_site_problem(
    config: &AgentConfig,
    records: &[Option<SiteKeys>; 2],
    switch: Option<&Switch>,
) -> Option<Problem> {
    let (active, other, record) = only_answering_site(config, records)?;
    if record.site.role != SiteRole::Active {
        return None;
    }
    if record.fenced {
        let why = format!(
            "a switch removed their permissions, and {other} does not answer, which may have become active since"
        );
        return Some(kept_out(active, &why));
    }
    let promoted = switch.is_some_and(|switch| switch.is_promoted() && switch.to == *active);
    promoted.then(|| unfinished_switchover_problem(active, other, "it does not answer"))
}

/// The problem that writers of the active site are still fenced.
pub(super) fn kept_out(active: &str, why: &str) -> Problem {
    let message = format!(
        "Writers of {active} are still kept out: {why}. The agent keeps retrying. Solve the problem; or grant by hand \
         the permissions that the key fence of {active} lists, and delete that key."
    );
    Problem { reason: ProblemReason::WritersKeptOut, message }
}

/// The problem that the new site is active, but the old one does not follow it yet.
pub(super) fn unfinished_switchover_problem(active: &str, old: &str, why: &str) -> Problem {
    let message = format!(
        "{active} is active, and {old} does not follow it yet: {why}. Until then new writes exist only at {active}. \
         The agent keeps retrying. Solve the problem."
    );
    Problem { reason: ProblemReason::SwitchUnfinished, message }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::config::Fence;
    use crate::agent::status::{SwitchResult, SwitchStep};

    fn config(active: &str, fence: Option<Fence>) -> AgentConfig {
        let text = r#"{"fingerprint": "f", "id": "default", "active": "", "sites": [
            {"name": "a", "endpoints": ["http://a:1"]}, {"name": "b", "endpoints": ["http://b:1"]}]}"#;
        let config: AgentConfig = serde_json::from_str(text).unwrap();
        AgentConfig { active: active.to_owned(), fence, ..config }
    }

    fn record(role: SiteRole, term: u64, handled: &str) -> SiteKeys {
        let site = SiteRecord::new(term, role, String::new(), handled.to_owned());
        SiteKeys { site, fenced: false, begun: false, unsent: false }
    }

    const MANUAL: Option<Fence> = Some(Fence::Manual);

    #[test]
    fn the_records_decide_the_direction_and_the_file_requests_a_switch() {
        let old = || Box::new(config("a", MANUAL));
        let active = record(SiteRole::Active, 1, "a");
        let follower = record(SiteRole::Follower, 1, "a");
        let records = [Some(active.clone()), Some(follower)];
        assert_eq!(next_action(&config("a", MANUAL), &records, Some(1)), NextAction::Follow(old()));
        assert_eq!(
            next_action(&config("b", None), &records, Some(1)),
            NextAction::Switch { old: Box::new(config("a", None)), to: "b".to_owned() }
        );
        let switch = NextAction::Switch { old: old(), to: "b".to_owned() };
        assert_eq!(next_action(&config("b", MANUAL), &records, Some(1)), switch);
        // A promotion by a switch is always followed by the reversal, whatever the file says by then.
        let promoted = [Some(active), Some(record(SiteRole::Active, 2, "b"))];
        for wished in ["a", "b"] {
            let reverse = NextAction::Reverse { old: old(), to: "b".to_owned(), term: 2 };
            assert_eq!(next_action(&config(wished, MANUAL), &promoted, None), reverse);
        }
    }

    #[test]
    fn a_change_of_active_counts_although_it_arrives_as_a_switch_ends() {
        let before = [Some(record(SiteRole::Active, 1, "a")), Some(record(SiteRole::Follower, 1, "a"))];
        let begun = [before[0].clone(), Some(SiteKeys { begun: true, ..record(SiteRole::Follower, 1, "a") })];
        let after = [Some(record(SiteRole::Follower, 2, "b")), Some(record(SiteRole::Active, 2, "b"))];
        let agreed_after = |meanwhile: &[Option<SiteKeys>; 2]| {
            let mut agreement = Agreement::default();
            agreement.update(&config("a", MANUAL), &before);
            agreement.update(&config("b", MANUAL), &before);
            agreement.update(&config("a", MANUAL), meanwhile);
            agreement.update(&config("a", MANUAL), &after)
        };
        assert_eq!(agreed_after(&after), Some(2));
        assert_eq!(agreed_after(&begun), Some(2));
        assert_eq!(agreed_after(&before), Some(1), "the request was withdrawn, so another file has switched");
    }

    #[test]
    fn an_unchanged_file_requests_no_switch() {
        let active = record(SiteRole::Active, 2, "b");
        let follower = record(SiteRole::Follower, 2, "b");
        let records = [Some(follower.clone()), Some(active.clone())];
        let as_before = |fence| NextAction::NotAsked(Box::new(config("b", fence)));
        for agreed in [None, Some(1)] {
            for fence in [None, MANUAL] {
                assert_eq!(next_action(&config("a", fence.clone()), &records, agreed), as_before(fence));
            }
        }
        let switch = NextAction::Switch { old: Box::new(config("b", MANUAL)), to: "a".to_owned() };
        assert_eq!(next_action(&config("a", MANUAL), &records, Some(2)), switch);
        // The agent that began the switch is gone, and its memory with it.
        let begun = [Some(SiteKeys { begun: true, ..follower }), Some(active)];
        assert_eq!(next_action(&config("a", MANUAL), &begun, None), switch);
        let back = NextAction::TakeBack { old: Box::new(config("b", MANUAL)), to: "a".to_owned() };
        assert_eq!(next_action(&config("b", MANUAL), &begun, Some(2)), back);
    }

    #[test]
    fn stopped_writers_are_confirmed_for_one_switch_only() {
        let stopped = |term| Some(Fence::Stopped { term });
        assert!(config("a", stopped(3)).are_writers_stopped(3));
        for other in [stopped(1), stopped(2), stopped(4), None] {
            assert!(!config("a", other).are_writers_stopped(3));
        }
    }

    #[test]
    fn a_term_is_agreed_on_where_both_records_and_the_file_say_the_same() {
        let of = |active: SiteRole, other: SiteRole, term| {
            let records = [Some(record(active, 2, "a")), Some(record(other, term, "a"))];
            ["a", "b"].map(|wished| agreed_term(&config(wished, None), &records))
        };
        assert_eq!(of(SiteRole::Active, SiteRole::Follower, 2), [Some(2), None]);
        assert_eq!(of(SiteRole::Active, SiteRole::Follower, 1), [None, None]);
        assert_eq!(of(SiteRole::Active, SiteRole::Active, 3), [None, None]);
        assert_eq!(agreed_term(&config("a", None), &[Some(record(SiteRole::Active, 2, "a")), None]), None);
    }

    #[test]
    fn permissions_are_restored_when_a_switch_is_cancelled() {
        let fenced = SiteKeys { fenced: true, ..record(SiteRole::Active, 3, "a") };
        let follower = record(SiteRole::Follower, 3, "a");
        let records = [Some(fenced.clone()), Some(follower.clone())];
        let back = |fence| NextAction::TakeBack { old: Box::new(config("a", fence)), to: "b".to_owned() };
        assert_eq!(next_action(&config("a", MANUAL), &records, Some(1)), back(MANUAL));
        assert_eq!(next_action(&config("b", None), &records, Some(1)), back(None));
        assert!(matches!(next_action(&config("b", MANUAL), &records, Some(3)), NextAction::Switch { .. }));
        assert_eq!(next_action(&config("b", MANUAL), &records, Some(2)), back(MANUAL));
        // The fence of the follower stays.
        let follows =
            [Some(SiteKeys { fenced: false, ..fenced }), Some(SiteKeys { fenced: true, ..follower })];
        assert!(matches!(next_action(&config("a", MANUAL), &follows, None), NextAction::Follow(_)));
    }

    /// A promotion that was sent may have come, and then writers of the old site must stay out.
    #[test]
    fn writers_are_let_in_without_a_silent_follower_if_it_cannot_have_become_active() {
        let roles = Some(Fence::Roles { roles: Vec::new(), root: std::collections::BTreeMap::new() });
        let wished = |active: &str, fence: &Option<Fence>, (fenced, unsent)| {
            let file = config(active, fence.clone());
            let active = SiteKeys { fenced, unsent, ..record(SiteRole::Active, 3, "a") };
            (next_action(&file, &[Some(active), None], Some(3)), NextAction::Follow(Box::new(file)))
        };
        let back = NextAction::TakeBack { old: Box::new(config("a", roles.clone())), to: "b".to_owned() };
        for active in ["a", "b"] {
            assert_eq!(wished(active, &roles, (true, true)).0, back, "{active}");
            for (fence, keys) in [(&roles, (true, false)), (&roles, (false, true)), (&MANUAL, (true, true))] {
                let (next_action, follow) = wished(active, fence, keys);
                assert_eq!(next_action, follow, "{active} {keys:?}");
            }
        }
        let follower = SiteKeys { fenced: true, unsent: true, ..record(SiteRole::Follower, 3, "a") };
        let file = config("a", roles);
        assert_eq!(
            next_action(&file, &[None, Some(follower)], Some(3)),
            NextAction::Follow(Box::new(file.clone()))
        );
    }

    #[test]
    fn a_manual_promotion_starts_no_reverse_mirror() {
        for term in [2, 4] {
            let forced = [Some(record(SiteRole::Active, 1, "a")), Some(record(SiteRole::Active, term, "a"))];
            for fence in [MANUAL, None] {
                let old = Box::new(config("a", fence.clone()));
                assert_eq!(
                    next_action(&old, &forced, None),
                    NextAction::Follow(old.clone()),
                    "the engine refuses it"
                );
                let back = NextAction::Return { old, to: "b".to_owned(), term };
                assert_eq!(next_action(&config("b", fence), &forced, None), back, "it waits for an approval");
            }
        }
    }

    #[test]
    fn without_records_the_file_counts() {
        for records in [[None, None], [Some(record(SiteRole::Active, 1, "a")), None]] {
            let file = config("b", MANUAL);
            assert_eq!(next_action(&file, &records, Some(1)), NextAction::Follow(Box::new(file.clone())));
        }
    }

    #[test]
    fn a_switch_that_waits_for_a_silent_site_is_reported() {
        let known = |role, fenced| Some(SiteKeys { fenced, ..record(role, 2, "b") });
        let step = SwitchStep { name: "Reverse".to_owned(), ..SwitchStep::default() };
        let switch = Switch { to: "b".to_owned(), steps: vec![step], ..Switch::default() };
        let done = Switch { result: Some(SwitchResult::Done), ..switch.clone() };
        let other = Switch { to: "a".to_owned(), ..switch.clone() };
        let reason = |records: [Option<SiteKeys>; 2], switch| {
            silent_site_problem(&config("b", MANUAL), &records, switch).map(|problem| problem.reason)
        };
        let active = |fenced| [None, known(SiteRole::Active, fenced)];
        assert_eq!(reason(active(false), Some(&switch)), Some(ProblemReason::SwitchUnfinished));
        assert_eq!(reason(active(true), Some(&switch)), Some(ProblemReason::WritersKeptOut));
        assert_eq!(reason([known(SiteRole::Active, true), None], None), Some(ProblemReason::WritersKeptOut));
        for switch in [None, Some(&done), Some(&other)] {
            assert_eq!(reason(active(false), switch), None, "a follower that is silent, and nothing else");
        }
        assert_eq!(reason([None, known(SiteRole::Follower, true)], Some(&switch)), None);
        assert_eq!(reason([None, None], Some(&switch)), None);
    }
}
