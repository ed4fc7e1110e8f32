//! The agent beside the active site of a pair. It writes nothing, and reports the mirror from both sites' records.

use std::time::Duration;

use tokio::time::Instant;

use super::config::AgentConfig;
use super::duty::{Records, Sight, Situation};
use super::engine_settings::run_request;
use super::next_action::silent_site_problem;
use super::progress::close_finished_switchover;
use super::report::Observation;
use super::run::Agent;
use super::sites::Reading;
use super::status::{Problem, ProblemReason};
use crate::config::Config;
use crate::engine::lag::Lag;
use crate::engine::machine::{Phase, View};
use crate::run::Report;
use crate::store::checkpoint::{Checkpoint, Position};

/// How often the report is rebuilt from the newest readings.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// How long the other agent may take to start, to get the same edit, or to finish a switch.
const OTHER_AGENT_TIMEOUT: Duration = Duration::from_secs(30);

/// If the lag is at least this long, a checkpoint that does not move is a problem.
const MIN_LAG_FOR_PROGRESS: Duration = Duration::from_secs(5);

/// A problem that the observer has found, by how soon it is reported.
#[derive(Debug, PartialEq, Eq)]
enum Finding {
    /// A user must act, so the problem is reported at once.
    Certain(Problem),
    /// The problem occurs briefly in every switchover, and is reported only if it lasts.
    Switching(Problem),
    /// The other agent may just be late, so the problem is reported only if it lasts.
    OtherAgentLate(Problem),
}

/// What an observer keeps from one report to the next.
struct ObserverState {
    started_at: Instant,
    lag: Lag,
    /// Time of the last reading of the source that `lag` has.
    sampled_at: Option<Instant>,
    /// The current problem, and when it was first seen.
    current_problem: Option<(Problem, Instant)>,
    /// The mappings, patterns and lease policy of this agent's file.
    declared_keys: Option<Config>,
}

impl Agent {
    /// Keeps the report current until the future is dropped.
    pub(super) async fn observe(&self, config: &AgentConfig) -> ! {
        let declared_keys = run_request(config, false).ok().map(|request| request.settings.config);
        let mut memory = ObserverState {
            started_at: Instant::now(),
            lag: Lag::default(),
            sampled_at: None,
            current_problem: None,
            declared_keys,
        };
        loop {
            self.observe_once(config, &mut memory);
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    fn observe_once(
        &self,
        config: &AgentConfig,
        ObserverState { started_at, lag, sampled_at, current_problem, declared_keys }: &mut ObserverState,
    ) {
        let mut state = self.state();
        state.agree(config);
        let known = &mut state.known;
        let situation = known.situation(config);
        let active = situation.latest().map_or_else(|| config.active.clone(), |latest| latest.site);
        let source = known.reading(config, &active);
        let target = known.reading(config, config.other(&active));
        if source.trouble.is_none() && source.at > *sampled_at {
            *sampled_at = source.at;
            lag.add_sample(
                source.at.map_or(Duration::ZERO, |at| at.saturating_duration_since(*started_at)),
                source.revision,
            );
        }
        let view = view_of_other_agent(source, target);
        let reached = if view.exact { view.revision } else { 0 };
        lag.reached(reached);
        let lag_seconds = lag.seconds(started_at.elapsed(), reached);
        *self.shared_report.read() = Report {
            lag: lag.age(started_at.elapsed(), reached),
            lag_seconds,
            source_problem: source.trouble.clone(),
            target_problem: target.trouble.clone(),
            view: Some(view),
            ..Report::default()
        };
        let follows = target.sight.records().is_some_and(|follower| !follower.is_active());
        let is_lagging =
            follows && source.trouble.is_none() && lag_seconds >= MIN_LAG_FOR_PROGRESS.as_secs_f64();
        let not_copying = || {
            if is_lagging && let Some(stored) = &target.checkpoint {
                Some(Finding::OtherAgentLate(not_copying_problem(config, &active, stored)))
            } else {
                None
            }
        };
        let finding = if known.is_read() {
            find_problem(&situation, &active, target, declared_keys.as_ref()).or_else(not_copying)
        } else {
            None
        };
        let needs_realignment = situation.realignment_term().is_some() && known.is_read();
        let (problem, is_certain, is_switching) = match finding {
            Some(Finding::Certain(problem)) => (Some(problem), true, false),
            Some(Finding::Switching(problem)) => (Some(problem), false, true),
            Some(Finding::OtherAgentLate(problem)) => (Some(problem), false, false),
            None => (None, false, false),
        };
        current_problem.take_if(|(earlier, _)| Some(&*earlier) != problem.as_ref());
        let since = problem
            .as_ref()
            .map(|problem| current_problem.get_or_insert((problem.clone(), Instant::now())).1);
        let is_due = is_certain || since.is_some_and(|since| since.elapsed() >= OTHER_AGENT_TIMEOUT);
        // The follower's checkpoint would otherwise be reported as that of a mirror that streams.
        if needs_realignment {
            known.problem.clone_from(&problem);
        } else {
            known.problem.take_if(|problem| problem.reason == ProblemReason::PairIncomplete);
        }
        known.notice = if is_due { problem } else { None };
        known.observes = Some(if is_switching && !is_due { Observation::Switch } else { Observation::Copy });
        // Requests are for the agent that copies. This agent must not repeat them when it takes over the copying.
        known.done = config.requests.clone();
        known.plan = None;
        if follows {
            close_finished_switchover(known, &active);
        }
        known.recorded = Some(active);
    }
}

/// What the engine of the other agent would report, as far as the records show it.
fn view_of_other_agent(source: &Reading, target: &Reading) -> View {
    let is_active = target.sight.records().is_some_and(Records::is_active);
    // The checkpoint of an active site is left from before its promotion.
    let checkpoint = if is_active { None } else { target.checkpoint.as_ref() };
    let position = checkpoint.map(|checkpoint| &checkpoint.position);
    View {
        phase: match position {
            None => Phase::Starting,
            Some(Position::First(_)) => Phase::First,
            Some(Position::Resync(_)) => Phase::Resync,
            Some(Position::Stream { .. }) => Phase::Stream,
        },
        revision: position.map_or(0, Position::whole),
        head: source.revision,
        exact: matches!(position, Some(Position::Stream { .. })),
        clusters: (source.cluster, target.cluster),
        synced: matches!(position, Some(Position::Stream { .. } | Position::Resync(_))),
        ..View::default()
    }
}

fn find_problem(
    situation: &Situation,
    active: &str,
    follower: &Reading,
    declared_keys: Option<&Config>,
) -> Option<Finding> {
    let config = situation.config;
    let site = config.site.as_deref()?;
    let other = config.other(site);
    let problem = |reason, message| Problem { reason, message };
    let incomplete = |what: String| problem(ProblemReason::PairIncomplete, what);
    match (situation.sight(site), situation.sight(other)) {
        _ if situation.is_given_up(site) => {
            return Some(Finding::Certain(given_up_problem(
                config,
                site,
                situation.sight(site).records().is_some_and(|own| own.keys.fenced),
            )));
        }
        (Sight::Recorded(_), Sight::Recorded(_)) if situation.realignment_term().is_some() => {
            return Some(Finding::Certain(incomplete(format!(
                "The records of {site} and {other} do not fit, as after a restore. Nothing is copied. Set the same active in \
                 both declarations; the mirror at that site, now {}, shows a plan to approve.",
                config.active
            ))));
        }
        (Sight::Recorded(own), Sight::Empty) if !own.is_active() => {
            return Some(Finding::Certain(incomplete(format!(
                "{other} was the active site, and has lost the mirror's keys. Nothing is copied. If it was restored, the \
                 mirror at {other} shows a plan to approve; if it is a new, empty etcd, restore it or give it up."
            ))));
        }
        (Sight::Recorded(own), there) if active != site => {
            let is_switchover = there.records().is_some_and(|there| there.keys.site.handled_active == other);
            let message = format!(
                "{other} is active in a later term, and {site} does not follow it yet. {} The mirror at {other} lists the \
                 changes that only {site} has: read its status, and approve there.",
                describe_writers(own, site)
            );
            let returned = problem(ProblemReason::SiteReturned, message);
            return Some(if is_switchover {
                Finding::Switching(returned)
            } else {
                Finding::Certain(returned)
            });
        }
        (Sight::Empty, Sight::Recorded(_)) => {
            return Some(Finding::Certain(incomplete(format!(
                "{site} was the active site, and has lost the mirror's keys: it may be a new, empty etcd. Applications are \
                 sent to no site. Restore {site} and approve the plan that follows, or give it up with the line that the mirror at {other} shows."
            ))));
        }
        (Sight::Empty | Sight::Recorded(_), Sight::Empty) => {
            return Some(Finding::OtherAgentLate(incomplete(format!(
                "Nothing has been copied to {other} yet, which is the job of the agent there. Declare this mirror at {other}, \
                 with the same id and active: {site}; if it is declared, read its status."
            ))));
        }
        (Sight::Recorded(_) | Sight::Empty | Sight::Silent | Sight::Unreadable, _) => {}
    }
    let keys = situation.sights.map(|sight| sight.records().map(|records| records.keys.clone()));
    let can_lift = situation.sight(site).records().is_some_and(|own| own.unsent.is_some());
    if !can_lift && let Some(problem) = silent_site_problem(config, &keys, None) {
        return Some(Finding::Certain(problem));
    }
    let is_begun = follower.sight.records().is_some_and(|follower| follower.keys.begun);
    if config.active != active || is_begun {
        let message = if is_begun {
            format!(
                "The agent at {other} has begun a switch to {other}, and has not finished it. Read the status there."
            )
        } else {
            format!(
                "{active} is active, although this declaration says {}. The agent at {other} carries out a switch: set the \
                 same active in both declarations, and read the status there.",
                config.active
            )
        };
        let reason = if is_begun { ProblemReason::SwitchUnfinished } else { ProblemReason::ActiveMismatch };
        return Some(Finding::Switching(problem(reason, message)));
    }
    let declared_keys = declared_keys?;
    follower.checkpoint.as_ref().filter(|stored| !stored.config.is(declared_keys) && follower.sight.records().is_some()).map(|_| {
        Finding::OtherAgentLate(incomplete(format!(
            "The declaration at {other} copies other keys than this one would after a switch. Use the same mappings, ignore, \
             ignoreSite and leases in both."
        )))
    })
}

/// The message changes with every checkpoint, which restarts the wait for [`OTHER_AGENT_TIMEOUT`]. So the problem is
/// reported only if the checkpoint does not move.
fn not_copying_problem(config: &AgentConfig, active: &str, checkpoint: &Checkpoint) -> Problem {
    let follower = config.other(active);
    let message = format!(
        "Nothing has been copied to {follower} since its checkpoint number {}. That is the job of the agent there: check that \
         it runs, is not paused or stalled, and has {follower} as its site.",
        checkpoint.counter
    );
    Problem { reason: ProblemReason::PairIncomplete, message }
}

fn given_up_problem(config: &AgentConfig, site: &str, is_fenced: bool) -> Problem {
    let other = config.other(site);
    let message = format!(
        "{site} is given up, and {other} does not answer, which may be active by now. Applications here are sent to no \
         site{}. This ends when {other} answers. If {other} is the site that is lost, give up that one instead.",
        if is_fenced { ", and their roles are fenced" } else { ": stop those that still write" }
    );
    Problem { reason: ProblemReason::SiteGivenUp, message }
}

fn describe_writers(own: &Records, site: &str) -> String {
    if own.keys.fenced {
        format!("Writers of {site} are fenced.")
    } else {
        format!("Stop the writers of {site}.")
    }
}
