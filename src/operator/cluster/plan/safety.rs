//! Whether the cluster can do without a member: the answer for every rule that stops a voter or removes it.
//!
//! - A healthy voter leaves or is restarted only while all others are healthy.
//! - A voter that is down leaves while the healthy ones have quorum.
//! - A voter that only the operator cannot reach stays, because it may still vote.
//!
//! The numbers are compared in `etcd/quorum.rs`, which the command line uses, too. Directly before the step `apply` asks
//! the members once more.

use std::fmt;

use super::super::observed::Look;
use super::owns;
use super::roster::{Member, Roster};
use crate::etcd::hash::{Comparison, compare};
use crate::etcd::quorum::{Needed, can_do_without, quorum};
use crate::etcd::survey::Alarm;

/// Why a voter stays for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Stays {
    /// Its Pod is ready, and only the operator does not reach it.
    MayVote,
    /// The others cannot do without it.
    Needed(Needed),
}

impl fmt::Display for Stays {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::MayVote => formatter.write_str("its Pod is ready, although the operator does not reach it"),
            Self::Needed(Needed::Quorum { beside, quorum }) => {
                write!(formatter, "without it only {beside} voters would be healthy, and quorum is {quorum}")
            }
            Self::Needed(Needed::OtherDown { healthy, voters }) => write!(
                formatter,
                "only {healthy} of {voters} voters are healthy, and a healthy one leaves only while all are"
            ),
        }
    }
}

/// Checks whether a voter may leave, if the others must have quorum in a list of `list` voters.
pub(in super::super) fn may_leave(roster: &Roster, member: &Member, list: usize) -> Result<(), Stays> {
    if !member.healthy && !member.is_down() {
        return Err(Stays::MayVote);
    }
    let (healthy, voters) = (roster.healthy(), roster.voters.len());
    can_do_without(member.healthy, healthy, voters, list).map(drop).map_err(Stays::Needed)
}

/// Whether the other healthy voters have quorum in the present list.
pub(in super::super) fn has_quorum_without(roster: &Roster, member: &Member) -> bool {
    roster.healthy_beside(member) >= quorum(roster.voters.len())
}

/// Whether voters may be removed together now. A member that answers also votes, whatever Kubernetes reports about its
/// Pod. So it stays while a voter that is to remain does not answer.
pub(in super::super) fn may_be_removed(roster: &Roster, leaving: &[&Member]) -> bool {
    let votes = |member: &Member| member.answer.is_some_and(|answer| answer.quorum.is_some());
    let stays = |member: &&Member| !leaving.iter().any(|left| left.id == member.id);
    !leaving.iter().any(|member| votes(member)) || roster.voters.iter().filter(stays).all(votes)
}

/// Whether a healthy member may be restarted: the recorded members, and no others, are in etcd's list; each of them votes,
/// is healthy, and serves clients; they agree on the leader, and neither an alarm nor their hashes say that data differ:
/// etcd compares them when it starts, and may end on a member whose data are right. (A database that is
/// full needs a restart to get a larger quota.)
pub(in super::super) fn may_restart(roster: &Roster) -> bool {
    let Look { desired, observed } = roster.look;
    let serves =
        |member: &Member| member.pod.is_some_and(|pod| owns(desired, pod) && pod.ready && pod.voter_label);
    let voters = &roster.voters;
    let no_others = roster.learners.is_empty()
        && roster.strangers.is_empty()
        && voters.len() == observed.record.members.len()
        && voters.len() == observed.pods.len();
    let differ =
        matches!(observed.hashes.as_ref().map(compare), Some(Comparison::Differ(_) | Comparison::NoMajority));
    no_others
        && !differ
        && roster.leader.is_some()
        && roster.all_healthy()
        && !observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::Corrupt)
        && voters.iter().all(|member| member.recorded && serves(member))
}
