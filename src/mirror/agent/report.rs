//! Converts the engine's report to an [`AgentStatus`]. Pure: the time is an argument.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jiff::Timestamp;

use super::config::{ActiveSite, AgentConfig, ForeignWrites, Requests, RunState};
use super::duty::{Situation, Verdict};
use super::engine_settings::sites;
use super::sites::Reading;
use super::status::{
    AgentPhase, AgentStatus, Counters, Leftovers, Problem, ProblemReason, Readiness, Resync, ScanProgress,
    SiteSeen, Switch, Verification, WaitingPlan,
};
use crate::client::denial::Denial;
use crate::engine::machine::{Phase, Resynced, View};
use crate::engine::plan::{describe, describe_saving, name_keys, without_keys};
use crate::engine::resync::Counts;
use crate::run::{Report, Trouble};
use crate::stop::Stop;
use crate::store::checkpoint::SiteRole;
use crate::switchover::revisions::MARGIN;
use crate::text::hidden_names;

/// How long a side may be silent before it is reported: a leader election or a member's restart takes this long.
const SILENCE_BEFORE_REPORT: Duration = Duration::from_secs(5);
/// How long etcd may refuse writes before that is reported, since permissions may be changing just then. The time is short so
/// that an operator that polls every five seconds learns of the refusal within ten.
const REFUSAL_BEFORE_REPORT: Duration = Duration::from_secs(2);

/// The reasons that are reported for a site that answers, but has lost its data.
const LOST_DATA_REASONS: [ProblemReason; 2] = [ProblemReason::PairIncomplete, ProblemReason::ActiveMismatch];

/// What an observer sees the other agent do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    Copy,
    Switch,
}

/// What the agent knows in addition to the engine's report.
#[derive(Clone, Debug, Default)]
pub struct AgentFacts {
    /// When the agent was started.
    pub started_at: Option<Timestamp>,
    /// What keeps the agent from copying: a file that cannot be used, a step that has failed, or a plan that waits.
    pub problem: Option<Problem>,
    /// A problem that does not stop copying, such as a part of the file that is not applied; or one that an observer has
    /// found.
    pub notice: Option<Problem>,
    /// The source according to etcd's records; `None` while the file's `active` applies.
    pub recorded: Option<String>,
    /// The last comparison of both sides.
    pub verification: Option<Verification>,
    /// The last resync, as the engine reported it and as the status shows it.
    pub resync: Option<(Resynced, Resync)>,
    /// Whether the target has ever been equal to the source.
    pub synced: bool,
    /// Whether a switch is under way.
    pub switching: bool,
    /// The current switch, or the last one.
    pub switch: Option<Switch>,
    /// What a resync would write to a returned site.
    pub plan: Option<WaitingPlan>,
    /// Requests that are done.
    pub done: Requests,
    /// The last readings of both sites, in the order of the file.
    pub readings: [Reading; 2],
    /// The site that applications were last sent to.
    pub published: Option<ActiveSite>,
    /// What the other agent of a pair does, while this one observes.
    pub observes: Option<Observation>,
    /// The last check whether a switch would be refused.
    pub readiness: Option<Readiness>,
    /// Number of keys that each `ignore` pattern matches.
    pub ignored: BTreeMap<String, u64>,
    /// Why the newest content of the file cannot be read.
    pub file_error: Option<String>,
    /// By the name of a site: whether the agent may compact it.
    pub may_compact: BTreeMap<String, bool>,
}

impl AgentFacts {
    /// Stores the engine's last resync with its time. The engine reports the same resync repeatedly.
    pub(crate) fn resynced(&mut self, resynced: Option<Resynced>, now: Timestamp) {
        let Some(resynced) = resynced else { return };
        if self.resync.as_ref().is_none_or(|(known, _)| *known != resynced) {
            let Resynced { why, operations, deletes, .. } = resynced;
            let puts = operations.saturating_sub(deletes);
            self.resync = Some((resynced, Resync { reason: why.to_owned(), puts, deletes, time: now }));
        }
    }

    pub(super) fn situation<'a>(&'a self, config: &'a AgentConfig) -> Situation<'a> {
        let sights = self.readings.each_ref().map(|reading| &reading.sight);
        let revision_rises = config
            .sites
            .each_ref()
            .map(|site| config.raises_revisions() && self.may_compact.get(&site.name) != Some(&false));
        Situation { config, sights, remembered: self.published.as_ref(), revision_rises }
    }

    /// Whether the readings allow conclusions about the pair. A site that has not been read yet is not known to be silent.
    pub(super) fn is_read(&self) -> bool {
        let [first, second] = &self.readings;
        [(first, second), (second, first)]
            .iter()
            .all(|(own, other)| own.at.is_some() && !own.is_outdated_by(other))
    }

    pub(super) fn reading(&self, config: &AgentConfig, site: &str) -> &Reading {
        config.of_site(site, self.readings.each_ref())
    }

    /// The active site and its term, while both sites answer and agree.
    pub(super) fn direction(&self, config: &AgentConfig) -> Option<ActiveSite> {
        let active = self.situation(config).latest()?;
        let records =
            |site: &str| self.reading(config, site).sight.records().filter(|own| own.term() == active.term);
        (records(&active.site)?.is_active() && !records(config.other(&active.site))?.is_active())
            .then_some(active)
    }

    /// Revisions by which the follower is behind the active site, beyond what the padding leaves.
    pub(super) fn revision_gap(&self, config: &AgentConfig) -> Option<i64> {
        let active = self.direction(config)?.site;
        let slack = if config.raises_revisions() { MARGIN } else { 0 };
        let goal = self.reading(config, &active).revision - slack;
        Some(goal.saturating_sub(self.reading(config, config.other(&active)).revision).max(0))
    }

    /// The configuration in effect: its source is the site that etcd's records call active.
    pub fn config_in_effect(&self, config: &AgentConfig) -> AgentConfig {
        config.with_active(self.recorded.as_ref().unwrap_or(&config.active))
    }
}

/// The complete status.
pub fn status(config: &AgentConfig, report: &Report, known: &AgentFacts, now: Instant) -> AgentStatus {
    let situation = known.situation(config);
    let revision_gap = known.revision_gap(config);
    let is_read = known.is_read();
    let failover = if is_read { situation.offered_failover() } else { None };
    let config = &known.config_in_effect(config);
    // While a site is silent, the engine tries the direction of the file, whichever site is active.
    let is_reversed = known.published.as_ref().is_some_and(|active| is_read && active.site != config.active);
    let blocking = || blocking_problem(config, report, now).map(|problem| name_side(problem, is_reversed));
    let problem = known.problem.clone().or_else(blocking);
    let urgent_notice =
        known.notice.clone().filter(|notice| known.observes.is_some() && notice.reason.keeps_writers_out());
    let switching = known.switching || known.observes == Some(Observation::Switch);
    let is_blocked = problem.is_some() || urgent_notice.is_some();
    let refusal = || if is_read && !known.switching { why_failover_is_refused(&situation) } else { None };
    let overriding_problem = known.problem.clone().or_else(refusal).or(urgent_notice);
    let counted_keys = known.readings.iter().find_map(|reading| reading.mirrored_keys);
    let mut status = AgentStatus {
        fingerprint: config.fingerprint.clone(),
        started_at: known.started_at,
        // A switch that is stuck is not reported as switching, because alerts are silent in that phase.
        phase: agent_phase(
            config,
            report,
            switching && known.problem.is_none() && (known.switching || !is_blocked),
            is_blocked,
        ),
        problem: overriding_problem
            .or(problem)
            .or_else(|| known.notice.clone())
            .or_else(|| waiting_plan_problem(config, report))
            .or_else(|| foreign_writes_problem(config, report)),
        active: known.recorded.clone(),
        switch: known.switch.clone(),
        done: known.done.clone(),
        initial_sync_done: known.synced,
        verification: known.verification.clone(),
        last_resync: known.resync.as_ref().map(|(_, resync)| resync.clone()),
        plan: known
            .plan
            .clone()
            .or_else(|| report.stopped.as_ref().and_then(Stop::plan).or(report.waiting_plan()).cloned())
            .map(|plan| without_keys(&plan)),
        sites: observed_sites(config, report, known),
        observes: known.observes.is_some(),
        withdrawn: is_read && situation.is_withdrawn(),
        failover,
        readiness: known.readiness.clone(),
        revision_gap,
        ignored: known.ignored.clone(),
        file_error: known.file_error.clone(),
        keys: counted_keys.or(known.verification.as_ref().map(|verification| verification.keys)),
        ..AgentStatus::default()
    };
    if let Some(view) = &report.view {
        fill_numbers(&mut status, config, report, view);
    }
    if is_read && let Some(ActiveSite { site, term }) = known.published.clone() {
        // An engine knows no checkpoint until its source has answered, and a failover needs it most then.
        let follower = known.reading(config, config.other(&site));
        let follows = follower.sight.records().is_some_and(|follower| !follower.is_active());
        let stored = if follows && status.failover.is_some() { follower.checkpoint.as_ref() } else { None };
        let stored = stored.map(|stored| stored.position.whole()).filter(|revision| *revision > 0);
        status.checkpoint_revision = status.checkpoint_revision.or(stored);
        status.active = Some(site);
        status.term = Some(term);
    }
    // The follower's record alone would name an active site that may have lost its data.
    if config.site.is_some() && !is_read {
        status.active = None;
        status.term = None;
        if status.observes && status.phase == AgentPhase::Streaming {
            status.phase = AgentPhase::Starting;
        }
    }
    // In Kubernetes the operator adds this advice.
    if let (Some(problem), Some(failover)) = (&mut status.problem, &status.failover)
        && !config.is_in_kubernetes()
        && (problem.reason.may_pass() || LOST_DATA_REASONS.contains(&problem.reason))
    {
        let lost = &failover.site;
        let remaining = config.other(&failover.site);
        let message = problem.message.trim_end_matches('.');
        problem.message =
            format!("{message}. If {lost} is lost for good, write active: {remaining} and {failover}.");
    }
    status
}

/// Why the file's `givesUp` is not carried out.
fn why_failover_is_refused(situation: &Situation) -> Option<Problem> {
    let lost = &situation.config.gives_up.as_ref()?.site;
    let remaining = situation.other(lost);
    let new_gives_up = situation.failover(remaining);
    let Some(verdict) = situation.verdict() else {
        let new_gives_up = situation
            .offered_failover()
            .filter(|new_gives_up| new_gives_up.site == *lost && situation.sight(lost).is_lost())?;
        let message = format!(
            "This givesUp has no effect, because its term is over. To give up {lost} now, write {new_gives_up}."
        );
        return Some(Problem { reason: ProblemReason::FailoverRefused, message });
    };
    let message = match (verdict, new_gives_up) {
        (Verdict::Accepted(_) | Verdict::Refused, _) => return None,
        (Verdict::UnfinishedScan, new_gives_up) => format!(
            "{lost} is not given up yet, because a scan has not ended: {remaining} has a mix of old and new keys. To accept \
             that, write {}.",
            new_gives_up?
        ),
        (Verdict::RestartUnconfirmed, new_gives_up) => format!(
            "{lost} is not given up yet, because {remaining} has unrelated revisions: a resumed watch would silently miss changes. Restart all clients after the failover, and confirm that with {}.",
            new_gives_up?
        ),
        (Verdict::Recorded, Some(new_gives_up)) => format!(
            "This givesUp was refused, because {lost} answered then or the term was another one, and a refusal is final. To \
             give up {lost} now, write {new_gives_up}."
        ),
        (Verdict::Recorded, None) => format!(
            "{lost} is not given up, because it answers or the term is another one. Remove givesUp. A site that answers is \
             switched over without loss, by active and a fence."
        ),
    };
    Some(Problem { reason: ProblemReason::FailoverRefused, message })
}

fn agent_phase(config: &AgentConfig, report: &Report, switching: bool, is_blocked: bool) -> AgentPhase {
    if config.state == RunState::Paused {
        return AgentPhase::Paused;
    }
    if switching {
        return AgentPhase::Switching;
    }
    if is_blocked {
        return AgentPhase::Stopped;
    }
    match report.view.as_ref().map_or(Phase::Starting, |view| view.phase) {
        Phase::First => AgentPhase::InitialSync,
        Phase::Resync => AgentPhase::Resyncing,
        Phase::Stream => AgentPhase::Streaming,
        Phase::Starting | Phase::Counting | Phase::Stopped => AgentPhase::Starting,
    }
}

fn fill_numbers(status: &mut AgentStatus, config: &AgentConfig, report: &Report, view: &View) {
    let if_positive = |revision: i64| (revision > 0).then_some(revision);
    status.checkpoint_revision = if_positive(view.revision);
    status.source_revision = if_positive(view.head);
    status.lag_revisions = if_positive(view.revision).map(|revision| (view.head - revision).max(0));
    status.lag_seconds = Some(report.lag_seconds);
    status.lag_is_unknown = report.lag.is_none();
    status.leftovers =
        view.leftovers.as_ref().map(|plan| Leftovers { keys: plan.deletes, hash: plan.hash.clone() });
    status.history_margin = report.history_margin();
    let Counts { equal, missing, differing, .. } = view.counts;
    let done = equal + missing + differing;
    if matches!(view.phase, Phase::First | Phase::Resync) {
        status.scan = report.source_keys.map(|total| ScanProgress { done, total: total.max(done) });
    }
    status.counters = Counters {
        puts: view.stats.operations.saturating_sub(view.stats.deletes),
        deletes: view.stats.deletes,
        ignored: view.stats.ignored,
        bytes: view.stats.bytes,
        resyncs: view.stats.scans,
        foreign_writes: view.stats.foreign,
    };
    if let (Some(site), Ok((source, target))) = (&view.site, sites(config)) {
        status.term = Some(site.term);
        let active = if site.role == SiteRole::Active { target } else { source };
        status.active.get_or_insert_with(|| active.name.clone());
    }
}

/// Both sites, in the order of the file; empty while paused, because then no engine polls them.
fn observed_sites(config: &AgentConfig, report: &Report, known: &AgentFacts) -> Vec<SiteSeen> {
    if config.state == RunState::Paused {
        return Vec::new();
    }
    let (source_cluster, target_cluster) = report.view.as_ref().map_or((None, None), |view| view.clusters);
    let refusal = report.target_refusal.as_ref();
    // A write without any answer is not a refusal.
    let target_trouble =
        report.target_problem.as_ref().or(refusal.filter(|trouble| denied_reason(trouble.denial).is_none()));
    let site = |name: &String| {
        let is_source = *name == config.active;
        let (cluster, trouble) = if is_source {
            (source_cluster, report.source_problem.as_ref())
        } else {
            (target_cluster, target_trouble)
        };
        // An engine that has stopped no longer asks, and it does not ask the source before the target has answered.
        let reading = known.reading(config, name);
        let of_engine = if report.stopped.is_none() { trouble } else { None };
        let trouble = of_engine.or(reading.trouble.as_ref());
        let cluster = reading.cluster.or(cluster);
        let message = if is_source { trouble } else { trouble.or(refusal) };
        SiteSeen {
            name: name.clone(),
            cluster_id: cluster.map(|id| id.to_string()),
            reachable: cluster.is_some() && trouble.is_none(),
            fenced: reading.sight.records().is_some_and(|records| records.keys.fenced),
            message: message.map(|trouble| trouble.text.clone()),
        }
    };
    config.sites.iter().map(|each| site(&each.name)).collect()
}

/// Names an unreachable site by its role in the records, if the engine has the opposite direction.
fn name_side(mut problem: Problem, is_reversed: bool) -> Problem {
    if is_reversed && problem.reason == ProblemReason::TargetUnreachable {
        problem.reason = ProblemReason::SourceUnreachable;
    } else if is_reversed && problem.reason == ProblemReason::SourceUnreachable {
        problem.reason = ProblemReason::TargetUnreachable;
    }
    problem
}

/// The problem that keeps the mirror from copying.
fn blocking_problem(config: &AgentConfig, report: &Report, now: Instant) -> Option<Problem> {
    if config.state == RunState::Paused {
        return None;
    }
    if let Some(stop) = &report.stopped {
        return Some(Problem { reason: reason(stop), message: stop_message(config, stop) });
    }
    let lasting_problem = |trouble: &Option<Trouble>, unreachable| {
        let trouble =
            trouble.as_ref().filter(|trouble| now.duration_since(trouble.since) >= SILENCE_BEFORE_REPORT)?;
        Some(Problem {
            reason: denied_reason(trouble.denial).unwrap_or(unreachable),
            message: trouble.text.clone(),
        })
    };
    lasting_problem(&report.source_problem, ProblemReason::SourceUnreachable)
        .or_else(|| lasting_problem(&report.target_problem, ProblemReason::TargetUnreachable))
        .or_else(|| unwritable_target_problem(config, report.target_refusal.as_ref()?, now))
}

/// The target answers, but refuses writes.
fn unwritable_target_problem(config: &AgentConfig, trouble: &Trouble, now: Instant) -> Option<Problem> {
    let reason = denied_reason(trouble.denial);
    let report_after = if reason.is_some() { REFUSAL_BEFORE_REPORT } else { SILENCE_BEFORE_REPORT };
    if now.duration_since(trouble.since) < report_after {
        return None;
    }
    let reason = reason.unwrap_or(ProblemReason::TargetUnreachable);
    let remedy = if reason == ProblemReason::TargetNoSpace {
        "Its database is full: compact and defragment it, or raise its quota; then disarm its alarm"
    } else if reason == ProblemReason::PermissionDenied {
        "Grant the mirror's user READWRITE there, on the mapped prefixes and on /__quorate/"
    } else {
        "Check its members"
    };
    let target = follower_name(config);
    let message = format!(
        "{target} takes no writes: {}. Nothing is copied; the agent retries every few seconds. {remedy}.",
        trouble.text
    );
    Some(Problem { reason, message })
}

/// Name of the target site.
fn follower_name(config: &AgentConfig) -> &str {
    config.other(&config.active)
}

/// Some keys wait for an approval. The mirror copies all others.
fn waiting_plan_problem(config: &AgentConfig, report: &Report) -> Option<Problem> {
    let plan = &without_keys(report.waiting_plan()?);
    let follower = follower_name(config);
    let (cause, alternative) = if report.refused_edit.is_some() {
        (
            format!(
                "The edit adds keys in which {follower} differs from {}, so only the former keys are copied",
                config.active
            ),
            "Add an ignore pattern for the keys that are to stay",
        )
    } else {
        (
            format!(
                "Other clients have written keys at {follower} that a scan has left as they are; all other keys are copied"
            ),
            "Put the values that you need at the active site, and request a resync",
        )
    };
    let message = format!(
        "{cause}. A scan would {}{}. {alternative}; or approve: {}.",
        describe(plan),
        describe_saving(plan),
        describe_approval(config)
    );
    Some(Problem { reason: ProblemReason::TargetDiffers, message })
}

/// Another client writes keys that only the mirror may write. The mirror continues.
fn foreign_writes_problem(config: &AgentConfig, report: &Report) -> Option<Problem> {
    let unrepaired = &report.view.as_ref()?.foreign;
    if unrepaired.writes == 0 {
        return None;
    }
    let (_, target) = sites(config).ok()?;

    let advice = match config.foreign_writes {
        ForeignWrites::Report => {
            "They stay until the source changes the same keys. Find the writer, then request a resync: it \
             restores deleted keys, and shows a plan for the others"
        }
        ForeignWrites::Repair => {
            "A scan restores the source's values, at most once a minute. Find the writer"
        }
    };
    Some(Problem {
        reason: ProblemReason::ForeignWrites,
        message: format!(
            "Another client has written to mirrored keys of {}, which only this mirror may write, among them {}. {advice}.",
            target.name,
            hidden_names(&unrepaired.keys).join(", ")
        ),
    })
}

/// The reason for a denial by a reachable server; `None` for denials that are reported as an unreachable site.
fn denied_reason(denial: Option<Denial>) -> Option<ProblemReason> {
    Some(match denial? {
        Denial::Space => ProblemReason::TargetNoSpace,
        Denial::Permission => ProblemReason::PermissionDenied,
        Denial::Credentials => ProblemReason::CredentialsRefused,
        Denial::Certificate => ProblemReason::CertificateRefused,
        Denial::Protocol | Denial::File => return None,
    })
}

/// The API's reason for an engine's stop.
pub fn reason(stop: &Stop) -> ProblemReason {
    match stop {
        Stop::Fenced | Stop::Done | Stop::Counted(_) => ProblemReason::AnotherAgent,
        Stop::Promoted | Stop::Site(_) => ProblemReason::ActiveMismatch,
        Stop::SameCluster(_) => ProblemReason::SameCluster,
        Stop::Claimed { .. } => ProblemReason::ClaimOverlaps,
        Stop::ReplicationLoop(_) => ProblemReason::MirrorLoop,
        Stop::Unreadable { .. } | Stop::CheckpointLost | Stop::CheckpointChanged => {
            ProblemReason::CheckpointDamaged
        }
        Stop::TargetDiffers { .. } => ProblemReason::TargetDiffers,
        Stop::SourceChanged { .. } => ProblemReason::SourceChanged,
        Stop::SourceRewound { .. } => ProblemReason::SourceRewound,
        Stop::PruneGuard { .. } => ProblemReason::PruneRefused,
        Stop::ValueTooLarge { .. } => ProblemReason::ValueTooLarge,
        Stop::Nameless(_) => ProblemReason::MappingInvalid,
        Stop::TooFewOperations => ProblemReason::TooFewOperations,
        Stop::TooManyLeases(_) => ProblemReason::TooManyLeases,
        Stop::Denied(_, denial) => denied_reason(*denial).unwrap_or(ProblemReason::SourceUnreachable),
        Stop::RoleTooNarrow(_) => ProblemReason::PermissionDenied,
        Stop::EndpointsDisagree(_) => ProblemReason::EndpointsDisagree,
        Stop::Agent(problem) => problem.reason,
    }
}

/// How a user approves the plan that waits.
pub(super) fn describe_approval(config: &AgentConfig) -> String {
    if config.is_in_kubernetes() {
        let name = &config.name;
        return format!("kubectl quorate mirror resync {name} --approve, with the hash of status.plan");
    }
    "write requests: {resync: HASH} into the agent's file, with the hash of plan in /status".to_owned()
}

/// Message for a stop, in terms of the file: the engine's own messages speak of flags.
pub fn stop_message(config: &AgentConfig, stop: &Stop) -> String {
    let follower = follower_name(config);
    match stop {
        Stop::TargetDiffers { plan, .. } => format!(
            "{follower} differs from {} (keys with other values: {}, only in {follower}: {}, missing there: {}): {}. \
             Nothing was changed{}. Check that active names the right site; then approve: {}.",
            config.active,
            plan.overwrites,
            plan.deletes,
            plan.adds,
            name_keys(plan),
            describe_saving(plan),
            describe_approval(config)
        ),
        Stop::Site(why) => format!(
            "{why}. The setting active is {}, but etcd's own records decide. Nothing is copied.",
            config.active
        ),
        Stop::Promoted => format!(
            "{follower} was promoted: clients write to it, and nothing is copied into it. The setting active is still {}: \
                 set it to {follower}.",
            config.active
        ),
        Stop::SourceChanged { .. } | Stop::SourceRewound { .. } | Stop::PruneGuard { .. } => {
            format!("{}. If that is meant: {}.", stop.description(), describe_approval(config))
        }
        Stop::Done
        | Stop::Counted(_)
        | Stop::Fenced
        | Stop::SameCluster(_)
        | Stop::Claimed { .. }
        | Stop::ReplicationLoop(_)
        | Stop::Unreadable { .. }
        | Stop::CheckpointLost
        | Stop::CheckpointChanged
        | Stop::ValueTooLarge { .. }
        | Stop::Nameless(_)
        | Stop::TooFewOperations
        | Stop::TooManyLeases(_)
        | Stop::Denied(..)
        | Stop::RoleTooNarrow(_)
        | Stop::EndpointsDisagree(_)
        | Stop::Agent(_) => stop.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_etcd::ClusterId;

    use super::*;
    use crate::client::error::{ErrorKind, RequestError};

    fn trouble(message: &str, since: Instant) -> Trouble {
        Trouble::new(RequestError::new(ErrorKind::of(message), message), since)
    }

    fn config() -> AgentConfig {
        let text = r#"{"fingerprint": "f", "id": "default", "active": "a", "sites": [
            {"name": "a", "endpoints": ["http://a:1"]}, {"name": "b", "endpoints": ["http://b:1"]}]}"#;
        serde_json::from_str(text).unwrap()
    }

    fn reported(report: &Report, now: Instant) -> (AgentPhase, Option<ProblemReason>) {
        let status = status(&config(), report, &AgentFacts::default(), now);
        (status.phase, status.problem.map(|problem| problem.reason))
    }

    #[test]
    fn a_side_that_is_silent_for_a_moment_is_no_problem() {
        let since = Instant::now();
        let silent = |text: &str| Some(trouble(text, since));
        let report = Report { source_problem: silent("a:1: connection refused"), ..Report::default() };
        assert_eq!(reported(&report, since), (AgentPhase::Starting, None));
        let later = since + SILENCE_BEFORE_REPORT;
        assert_eq!(reported(&report, later), (AgentPhase::Stopped, Some(ProblemReason::SourceUnreachable)));
        for (text, reason) in [
            ("b:1: etcdserver: permission denied", ProblemReason::PermissionDenied),
            ("b:1: etcdserver: mvcc: database space exceeded", ProblemReason::TargetNoSpace),
            ("b:1: invalid peer certificate: UnknownIssuer", ProblemReason::CertificateRefused),
            ("b:1: no answer within 5s", ProblemReason::TargetUnreachable),
        ] {
            let report = Report { target_problem: silent(text), ..Report::default() };
            assert_eq!(reported(&report, later), (AgentPhase::Stopped, Some(reason)), "{text}");
        }
    }

    #[test]
    fn a_target_that_answers_and_takes_no_writes_is_a_problem() {
        let since = Instant::now();
        let view = View { phase: Phase::Stream, clusters: (None, Some(ClusterId(1))), ..View::default() };
        let refusing = |text: &str| Report {
            target_refusal: Some(trouble(text, since)),
            view: Some(view.clone()),
            ..Report::default()
        };
        let full = "b:1: etcdserver: mvcc: database space exceeded";
        let late = "b:1: no answer within 12s";
        let reported_after = |text: &str, patience| reported(&refusing(text), since + patience);
        assert_eq!(reported_after(full, Duration::ZERO), (AgentPhase::Streaming, None));
        let problem = Some(ProblemReason::TargetNoSpace);
        assert_eq!(reported_after(full, REFUSAL_BEFORE_REPORT), (AgentPhase::Stopped, problem));
        assert_eq!(reported_after(late, REFUSAL_BEFORE_REPORT), (AgentPhase::Streaming, None));
        let problem = Some(ProblemReason::TargetUnreachable);
        assert_eq!(reported_after(late, SILENCE_BEFORE_REPORT), (AgentPhase::Stopped, problem));
        let reachable =
            |text: &str| status(&config(), &refusing(text), &AgentFacts::default(), since).sites[1].reachable;
        assert!(reachable(full) && !reachable(late));
    }

    /// Users on hosts have no kubectl, and their file has other fields than an EtcdMirror.
    #[test]
    fn messages_name_what_the_user_has() {
        let reported = |name: &str, stop: Stop| {
            let config = AgentConfig { name: name.to_owned(), ..config() };
            let report = Report { stopped: Some(stop), ..Report::default() };
            status(&config, &report, &AgentFacts::default(), Instant::now()).problem.unwrap().message
        };
        let of_host = "requests: {resync: HASH}";
        let of_kubernetes = "kubectl quorate mirror resync dc --approve";
        for stop in [
            Stop::TargetDiffers { plan: WaitingPlan::default(), former: None },
            Stop::PruneGuard { deleted: 0, plan: WaitingPlan::default() },
        ] {
            let host = reported("", stop.clone());
            let kubernetes = reported("dc", stop);
            assert!(host.contains(of_host) && !host.contains(of_kubernetes), "{host}");
            assert!(kubernetes.contains(of_kubernetes) && !kubernetes.contains(of_host), "{kubernetes}");
        }
    }

    #[test]
    fn a_problem_that_needs_approval_has_a_plan_and_names_no_flags() {
        let keys = vec!["/a".to_owned()];
        let plan = WaitingPlan { hash: "0123456789ab".to_owned(), adds: 2, overwrites: 3, deletes: 4, keys };
        let stop = Stop::SourceChanged { stored: ClusterId(1), seen: ClusterId(2), plan: plan.clone() };
        let report = Report { stopped: Some(stop), ..Report::default() };
        let status = status(&config(), &report, &AgentFacts::default(), Instant::now());
        assert_eq!(status.plan, Some(WaitingPlan { keys: vec!["/...".to_owned()], ..plan }));
        let problem = status.problem.unwrap();
        assert_eq!(problem.reason, ProblemReason::SourceChanged);
        assert!(
            !problem.message.contains("--resync") && problem.message.contains("If that is meant: "),
            "{}",
            problem.message
        );
    }

    #[test]
    fn a_switch_in_which_something_is_in_the_way_is_told_as_stopped() {
        let switching = AgentFacts { switching: true, ..AgentFacts::default() };
        let problem =
            Problem { reason: ProblemReason::SwitchUnfinished, message: "a does not answer".to_owned() };
        let waits = AgentFacts { problem: Some(problem), ..switching.clone() };
        let phase = |known: &AgentFacts| status(&config(), &Report::default(), known, Instant::now()).phase;
        assert_eq!((phase(&switching), phase(&waits)), (AgentPhase::Switching, AgentPhase::Stopped));
    }

    #[test]
    fn a_paused_agent_is_no_problem() {
        let paused = AgentConfig { state: RunState::Paused, ..config() };
        let status = status(&paused, &Report::default(), &AgentFacts::default(), Instant::now());
        assert_eq!((status.phase, status.problem), (AgentPhase::Paused, None));
        assert!(status.sites.is_empty(), "no site was polled");
    }
}
