//! Converts the status of an agent on a host to that of an EtcdMirror, so that one command shows and evaluates both. Pure.

use jiff::Timestamp;
use quorate_api::condition::{self, PAUSED, READY, STALLED, SWITCHOVER_READY, Statement, VERIFIED};
use quorate_api::mirror::{EtcdMirrorStatus, PatternStatus};
use quorate_api::reason::Reason;
use quorate_report::mirror::status::{AgentPhase, AgentStatus};

use super::readiness::{checked_by_agent, waiting_plan_condition};
use super::reason::api_reason;
use super::status::{
    UNKNOWN_LAG, agent_activity, fill_numbers, new_statement, pattern_warning, phase_name, set_summary,
    to_status_count,
};

/// A file has no objective for the lag. This is the default of an EtcdMirror, and the limit of the alert for hosts.
const LAG_OBJECTIVE_SECONDS: f64 = 60.0;

/// The EtcdMirror status that corresponds to the agent's answer.
pub fn status(agent: &AgentStatus, now: Timestamp) -> EtcdMirrorStatus {
    let mut status = EtcdMirrorStatus { source: agent.active.clone(), ..EtcdMirrorStatus::default() };
    fill_numbers(&mut status, agent, now);
    if let Some(source) = &agent.active {
        status.target = agent.sites.iter().map(|site| site.name.clone()).find(|name| name != source);
    }
    let pattern = |(pattern, keys): (&String, &u64)| PatternStatus {
        pattern: pattern.clone(),
        keys: Some(to_status_count(*keys)),
        warning: pattern_warning(pattern),
    };
    status.ignored = agent.ignored.iter().map(pattern).collect();
    let stalled = stalled_condition(agent);
    let is_stalled = stalled.is_some() && !agent.phase.copies();
    status.phase = Some(if is_stalled { "Stalled" } else { phase_name(agent.phase) }.to_owned());
    let statements: Vec<Statement> =
        [stalled, Some(ready_or_paused(agent)), mismatch_condition(agent), switchover_condition(agent)]
            .into_iter()
            .flatten()
            .collect();
    status.conditions = condition::set(&[], &statements, 0, now);
    set_summary(&mut status, &statements);
    status
}

fn stalled_condition(agent: &AgentStatus) -> Option<Statement> {
    if let Some(problem) = agent.problem.as_ref().filter(|problem| !problem.reason.may_pass()) {
        return Some(new_statement(STALLED, true, api_reason(problem.reason), problem.message.clone()));
    }
    let message = format!(
        "The agent's file cannot be read: {}. The agent continues with the last valid one. Correct the file.",
        agent.file_error.as_ref()?.trim_end_matches('.')
    );
    Some(new_statement(STALLED, true, Reason::InvalidSpec, message))
}

fn ready_or_paused(agent: &AgentStatus) -> Statement {
    if agent.phase == AgentPhase::Paused {
        let message = "The agent's file has state: Paused, so nothing is copied. Remove that to continue.";
        return new_statement(PAUSED, true, Reason::PausedByUser, message.to_owned());
    }
    if let Some(problem) = &agent.problem
        && !agent.phase.copies()
    {
        return new_statement(READY, false, api_reason(problem.reason), problem.message.clone());
    }
    let (reason, message) = match agent_activity(agent.phase) {
        Some(activity) => activity,
        None if agent.lag_seconds.is_some_and(|lag| lag > LAG_OBJECTIVE_SECONDS) => (
            Reason::LagHigh,
            "The target is more than a minute behind. Check the load of both sites and of the network between them.",
        ),
        None if agent.lag_is_unknown => (Reason::AgentStarting, UNKNOWN_LAG),
        None => (Reason::Healthy, "The target follows."),
    };
    new_statement(READY, reason == Reason::Healthy, reason, message.to_owned())
}

fn mismatch_condition(agent: &AgentStatus) -> Option<Statement> {
    let message = "The sites differed when they were last compared. Find the client that writes to the target; then write \
                   requests: {resync: WORD} into the agent's file.";
    (agent.verification.as_ref()?.mismatched() > 0)
        .then(|| new_statement(VERIFIED, false, Reason::MismatchFound, message.to_owned()))
}

/// The condition SwitchoverReady, only while the mirror streams: the agent's last check is outdated once it has stopped.
fn switchover_condition(agent: &AgentStatus) -> Option<Statement> {
    if agent.phase != AgentPhase::Streaming {
        return None;
    }
    if let Some(waiting) = waiting_plan_condition(agent) {
        return Some(waiting);
    }
    let refusal = match &agent.problem {
        Some(problem) => Some(api_reason(problem.reason)),
        None => mismatch_condition(agent).map(|mismatch| mismatch.reason),
    };
    if let Some(reason) = refusal {
        let message = format!("A switchover would not succeed now: {reason}.");
        return Some(new_statement(SWITCHOVER_READY, false, reason, message));
    }
    let message = "The last check found nothing that would refuse a switchover.".to_owned();
    Some(checked_by_agent(
        agent.readiness.as_ref()?,
        new_statement(SWITCHOVER_READY, true, Reason::Healthy, message),
    ))
}
