//! The condition QuorumSafe: whether one more member may fail.

use quorate_api::condition::{QUORUM_SAFE, Statement};
use quorate_api::reason::Reason;
use quorate_etcd::quorum::{margin, quorum};

use crate::facts::rebalance;
use crate::observed::Inputs;
use crate::observed::topology::single_point_of_failure;
use crate::status::summary::{ForeignQuorum, HandoverQuorum, Summary, condition_from_finding, statement_of};

pub(super) fn quorum_safe(summary: &Summary, ready: &Statement) -> Statement {
    let at_risk = |message| statement_of(QUORUM_SAFE, false, Reason::OneFailureFromOutage, message);
    let safe = |message| statement_of(QUORUM_SAFE, true, Reason::Healthy, message);
    if summary.stopped.is_none()
        && let Some(ForeignQuorum { has_margin, message }) = summary.quorum_with_foreign_voters()
    {
        return if has_margin {
            safe(message)
        } else {
            statement_of(QUORUM_SAFE, false, Reason::UnknownMember, message)
        };
    }
    if let Some(HandoverQuorum { healthy, voters, message, .. }) = summary.quorum_with_guests() {
        return if margin(voters, healthy) > Some(0) { safe(message) } else { at_risk(message) };
    }
    if let Some(stopped) = &summary.stopped {
        return condition_from_finding(QUORUM_SAFE, false, stopped);
    }
    if let Some(stop) = summary.planned_stop() {
        return condition_from_finding(QUORUM_SAFE, false, &stop);
    }
    let healthy = summary.healthy.len();
    let voters = summary.voters;
    let names: Vec<&str> = summary.healthy.iter().map(|(name, _)| *name).collect();
    match margin(voters, healthy) {
        Some(margin @ 1..) => shared_place(summary.inputs, &names, voters)
            .map_or_else(|| safe(format!("{margin} more of {voters} members may fail.")), at_risk),
        Some(_) if voters == 1 && summary.inputs.desired.spec.disruption.surge => {
            at_risk(SINGLE_MEMBER_WITH_SURGE.to_owned())
        }
        Some(_) if voters == 1 => at_risk(SINGLE_MEMBER.to_owned()),
        Some(_) => {
            at_risk(format!("{healthy} of {voters} members are healthy; one more failure stops writes."))
        }
        // A linearizable read proves a quorum.
        None if healthy > 0 => at_risk(format!(
            "Only {healthy} of {voters} members answer the operator; one more failure may stop writes."
        )),
        // The Pods are ready, so they may have quorum.
        None if ready.reason == Reason::Unreachable => Statement { type_: QUORUM_SAFE, ..ready.clone() },
        None => {
            let message = format!("{healthy} of {voters} members are healthy; quorum is {}.", quorum(voters));
            statement_of(QUORUM_SAFE, false, Reason::QuorumLost, message)
        }
    }
}

const SINGLE_MEMBER: &str = "The only member is a single point of failure. A drain evicts it, and the cluster does not serve until its Pod runs again. Use three members, or set spec.disruption.surge, so that the member is replaced before a drain.";
const SINGLE_MEMBER_WITH_SURGE: &str = "The only member is a single point of failure. A drain waits until a member on another node has replaced it. Use three members to survive a failure.";

/// Reports a node or zone whose failure stops writes.
fn shared_place(inputs: Inputs, healthy: &[&str], voters: usize) -> Option<String> {
    let shared = single_point_of_failure(inputs, healthy, voters)?;
    let place = shared.words();
    let members = shared.members.join(", ");
    let next = rebalance::describe_outlook(inputs, shared.what, shared.members.last()?);
    Some(format!("{members} run {place}: if it fails, writes stop. {next}"))
}
