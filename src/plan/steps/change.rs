//! A call to etcd as the step of a plan, and its cause for the event.

use std::fmt::Display;

use quorate_etcd::MemberId;
use quorate_etcd::membership::Call;
use quorate_etcd::version::Minor;

use crate::actions::{MemberChange, Plan, Step};
use crate::facts::roster::{LearnerRemovalCause, Member, Roster};

/// Makes these calls the step of the plan, unless the plan has a step already or no member can be asked.
pub(crate) fn plan_membership_change(roster: &Roster, plan: &mut Plan, calls: Vec<Call>, why: impl Display) {
    if plan.step.is_none() {
        plan.step = membership_step(roster, calls, why);
    }
}

/// The step that sends these calls to etcd. `None` if no member can be asked.
pub(super) fn membership_step(roster: &Roster, calls: Vec<Call>, why: impl Display) -> Option<Step> {
    // Only the leader can move the leadership, even if its Pod is being deleted.
    let leads = |member: &&Member| Some(member.id) == roster.leader && member.answer.is_some();
    let leader = roster.voters.iter().find(leads);
    let moves_leader = calls.iter().any(|call| matches!(call, Call::MoveLeader(_)));
    let guests = || roster.guests.iter().filter(|guest| guest.healthy).map(|guest| guest.listed.id);
    let own_member = if moves_leader && leader.is_some() { leader } else { roster.member_to_ask() };
    let own_member = own_member.map(|member| member.name.clone());
    // A guest that leads is asked itself, because a follower would pass a promotion on without the caller's credentials.
    let leading_guest = guests().find(|id| Some(*id) == roster.leader).map(|id| id.to_string());
    Some(Step::Change(MemberChange {
        via: leading_guest.or(own_member)?,
        calls,
        cluster_id: roster.cluster_id,
        members: roster.listed.to_vec(),
        leader: roster.leader,
        why: why.to_string(),
    }))
}

/// Why etcd is called, for the event.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeCause<'a> {
    #[error("{voters} of {wanted} voters: {} {}", .names.join(" and "), if .names.len() == 1 { "joins as a learner" } else { "join as learners" })]
    Join { voters: usize, wanted: usize, names: &'a [&'a str] },
    #[error("{} {}", .0.join(" and "), if .0.len() == 1 { "has the data and becomes a voter" } else { "have the data and become voters" })]
    Promote(&'a [&'a str]),
    #[error("the learner {name} is removed: {why}")]
    LearnerRemoved { name: &'a str, why: &'a LearnerRemovalCause },
    #[error("{name} gets the peer URL {url}")]
    PeerUrl { name: &'a str, url: &'a str },
    #[error("the guest {0} is removed: it was stopped")]
    GuestRemoved(&'a str),
    #[error("the leadership moves from the guest {guest} to {successor}")]
    GuestLeads { successor: &'a str, guest: &'a str },
    #[error("{0} may need one more log entry to serve")]
    NudgeVoter(&'a str),
    #[error("the learner {0} needs one more log entry to serve")]
    NudgeLearner(&'a str),
    #[error("the leadership moves to {successor}: {why}")]
    LeaderLeaves { successor: &'a str, why: Departure<'a> },
    #[error("the leadership moves to {successor}, because {leader} is restarted")]
    LeaderRestarts { successor: &'a str, leader: &'a str },
    #[error("the leadership moves to {successor}, because {leader} is defragmented")]
    LeaderDefragments { successor: &'a str, leader: &'a str },
    #[error("the leadership moves to {successor}, because {leader} is slow")]
    LeaderIsSlow { successor: &'a str, leader: &'a str },
    #[error("the alarm of {0} is disarmed: all databases are below the quota again")]
    SpaceFreed(&'a str),
    #[error("the alarm of the removed member {0} is disarmed")]
    AlarmOfRemoved(MemberId),
    #[error("etcd stores the data in the format of {}", .0.text())]
    Downgrade(Minor),
    #[error("the spec does not ask for etcd {}", .0.text())]
    DowngradeCancelled(Minor),
}

/// Why voters leave.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Departure<'a> {
    #[error("{0} leaves the cluster that it shares with guests")]
    HandedOver(&'a str),
    #[error("{0} is replaced by another member")]
    Replaced(&'a str),
    #[error("{0} must leave, because its data differ")]
    Discarded(&'a str),
    #[error("{} {}, because spec.replicas is {wanted}", .names.join(" and "), if .names.len() == 1 { "leaves" } else { "leave" })]
    ScaledDown { names: &'a [&'a str], wanted: usize },
}
