//! `status.handover`.

use quorate_api::handover::{Goal, GuestStatus, HandoverStatus, ReplayStatus};

use super::summary::Summary;
use crate::actions::reason::ClusterReason;
use crate::observed::record::Record;

/// `status.handover` by the record, with what the former status knew of each guest.
pub(crate) fn handover_record(before: Option<&HandoverStatus>, record: &Record) -> Option<HandoverStatus> {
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
        stop: None,
        leaving: record.leaving.map(|id| id.to_string()),
        replay,
    })
}

/// Adds what the guests have answered.
pub(crate) fn add_guest_answers(summary: &Summary, status: &mut HandoverStatus) {
    let roster = &summary.cluster.roster;
    let awaits_stop_of_guest = summary.inputs.desired.goal() == Some(Goal::Take)
        && summary.handover_stage().is_some_and(|stage| stage.reason == ClusterReason::WaitingForGuest);
    status.stop = if awaits_stop_of_guest {
        roster.as_ref().and_then(|roster| Some(roster.guests.last()?.listed.id.to_string()))
    } else {
        None
    };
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
        role.clone_into(&mut row.role);
        row.healthy = guest.is_some_and(|guest| guest.healthy);
        row.name = guest.map_or_else(|| row.name.clone(), |guest| guest.name.clone());
        row.version = answer.map(|answer| answer.version.clone()).or(row.version.take());
    }
}
