//! The status of a cluster with a handover. Quorum is counted over members and guests.

use quorate_api::condition::{
    ALL_MEMBERS_HEALTHY, HANDOVER, QUORUM_SAFE, READY, RECONCILING, Statement, UP_TO_DATE,
};
use quorate_api::handover::{GuestStatus, HandoverStatus, ReplayStatus};
use quorate_api::reason::Reason;
use quorate_etcd::quorum::{margin, quorum};

use crate::observed::Inputs;
use crate::observed::record::Record;
use crate::rules::Finding;
use crate::rules::handover::has_not_begun;
use crate::rules::roster::Roster;

/// The record, with what was known of each guest before.
pub(crate) fn recorded(before: Option<&HandoverStatus>, record: &Record) -> Option<HandoverStatus> {
    let guests = record.guests.iter().map(|(id, url)| {
        let mut known = before.iter().flat_map(|before| &before.guests);
        let known = known.find(|guest| guest.member_id == id.to_string()).cloned().unwrap_or_default();
        GuestStatus { member_id: id.to_string(), client_url: url.clone(), ..known }
    });
    let replay = record.replay.map(|(id, index)| ReplayStatus {
        member_id: id.to_string(),
        raft_index: i64::try_from(index).unwrap_or(i64::MAX),
    });
    (!record.guests.is_empty()).then(|| HandoverStatus {
        guests: guests.collect(),
        leaving: record.leaving.map(|id| id.to_string()),
        replay,
    })
}

/// Adds what the guests have answered.
pub(crate) fn report(inputs: Inputs, status: &mut HandoverStatus) {
    let roster = Roster::of(inputs);
    for row in &mut status.guests {
        let guest = roster
            .iter()
            .flat_map(|roster| &roster.guests)
            .find(|guest| guest.listed.id.to_string() == row.member_id);
        let answer = guest.and_then(|guest| guest.answer);
        let role = match answer {
            _ if guest.is_some_and(|guest| guest.listed.learner) => "learner",
            None => "unknown",
            Some(answer) if answer.leader == Some(answer.member_id) => "leader",
            Some(_) => "follower",
        };
        (row.role, row.healthy) = (role.to_owned(), guest.is_some_and(|guest| guest.healthy));
        row.name = guest.map_or_else(|| row.name.clone(), |guest| guest.name.clone());
        row.version = answer.map(|answer| answer.version.clone()).or(row.version.take());
    }
}

/// The condition Handover.
pub(crate) fn stage(findings: &[Finding]) -> Option<Statement> {
    let reasons = [
        Reason::RemovedByOthers,
        Reason::HandoverRefused,
        Reason::HandingOver,
        Reason::Trying,
        Reason::WaitingForGuest,
        Reason::HandedOver,
    ];
    let finding = findings.iter().find(|finding| reasons.contains(&finding.reason))?;
    Some(Statement {
        type_: HANDOVER,
        status: true,
        reason: finding.reason,
        message: finding.message.clone(),
    })
}

/// The conditions that count members, while there are guests; the last one is Reconciling, if the operator is at work.
pub(crate) fn beside_guests(
    inputs: Inputs,
    findings: &[Finding],
) -> Option<(Vec<Statement>, Option<Statement>)> {
    let observed = inputs.observed;
    let stage = stage(findings).filter(|_| !observed.record.guests.is_empty() || has_not_begun(inputs))?;
    let roster = Roster::of(inputs);
    let (healthy, voters) = roster.as_ref().map_or((0, 0), |roster| (roster.healthy(), roster.size()));
    let count =
        format!("{healthy} of {voters} voters are healthy, guests included; quorum is {}.", quorum(voters));
    let of = |type_, holds: bool, otherwise: Reason, message: &str| Statement {
        type_,
        status: holds,
        reason: if holds { Reason::Healthy } else { otherwise },
        message: message.to_owned(),
    };
    let serves =
        observed.pods.iter().any(|(name, pod)| pod.ready && pod.voter_label && observed.serves(name));
    let is_lost = roster.is_none() && !observed.record.members.is_empty();
    let trouble = findings.iter().find(|finding| {
        finding.member.is_some() && finding.reason != Reason::Recovering
            || matches!(finding.reason, Reason::ReconcileError | Reason::MembershipRefused)
    });
    let health = if voters > 0 { &count } else { &stage.message };
    let alarm =
        findings.iter().find(|finding| matches!(finding.reason, Reason::NoSpaceAlarm | Reason::CorruptAlarm));
    let ready = match alarm {
        Some(alarm) if serves => of(READY, false, alarm.reason, &alarm.message),
        Some(_) | None => of(
            READY,
            serves,
            if is_lost { Reason::QuorumLost } else { stage.reason },
            if serves { &count } else { &stage.message },
        ),
    };
    let statements = vec![
        ready,
        of(ALL_MEMBERS_HEALTHY, healthy == voters && voters > 0, stage.reason, health),
        of(UP_TO_DATE, false, stage.reason, &stage.message),
        of(
            QUORUM_SAFE,
            margin(voters, healthy).is_some_and(|margin| margin > 0),
            Reason::OneFailureFromOutage,
            health,
        ),
    ];
    let at_work = (stage.reason == Reason::HandingOver).then_some((stage.reason, &stage.message));
    let works = trouble.map(|trouble| (trouble.reason, &trouble.message)).or(at_work);
    let works = works.map(|(reason, message)| Statement {
        type_: RECONCILING,
        status: true,
        reason,
        message: message.clone(),
    });
    Some((statements, works))
}
