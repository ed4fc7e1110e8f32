//! Why the operator calls etcd, and how far a change of the member list has come.

use std::fmt;

use quorate_api::reason::Reason;
use quorate_etcd::MemberId;
use quorate_etcd::version::Minor;

use crate::rules::finding::IntoFinding;
use crate::rules::roster::Unwanted;
use crate::rules::safety::Stays;

/// Why etcd is called, for the event.
pub(crate) enum ChangeCause<'a> {
    Join { voters: usize, wanted: usize, names: &'a [&'a str] },
    Promote(&'a [&'a str]),
    LearnerRemoved { name: &'a str, why: &'a Unwanted },
    PeerUrl { name: &'a str, url: &'a str },
    GuestRemoved(&'a str),
    GuestLeads { successor: &'a str, guest: &'a str },
    NudgeVoter(&'a str),
    NudgeLearner(&'a str),
    LeaderLeaves { successor: &'a str, why: Departure<'a> },
    LeaderRestarts { successor: &'a str, leader: &'a str },
    LeaderDefragments { successor: &'a str, leader: &'a str },
    SpaceFreed(&'a str),
    AlarmOfRemoved(MemberId),
    Downgrade(Minor),
    DowngradeCancelled(Minor),
}

impl fmt::Display for ChangeCause<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Join { voters, wanted, names } => {
                let join = if names.len() == 1 { "joins as a learner" } else { "join as learners" };
                write!(formatter, "{voters} of {wanted} voters: {} {join}", names.join(" and "))
            }
            Self::Promote(names) => {
                let vote = if names.len() == 1 {
                    "has the data and becomes a voter"
                } else {
                    "have the data and become voters"
                };
                write!(formatter, "{} {vote}", names.join(" and "))
            }
            Self::LearnerRemoved { name, why } => write!(formatter, "the learner {name} is removed: {why}"),
            Self::PeerUrl { name, url } => write!(formatter, "{name} gets the peer URL {url}"),
            Self::GuestRemoved(name) => write!(formatter, "the guest {name} is removed: it was stopped"),
            Self::GuestLeads { successor, guest } => {
                write!(formatter, "the leadership moves from the guest {guest} to {successor}")
            }
            Self::NudgeVoter(name) => write!(formatter, "{name} may need one more log entry to serve"),
            Self::NudgeLearner(name) => {
                write!(formatter, "the learner {name} needs one more log entry to serve")
            }
            Self::LeaderLeaves { successor, why } => {
                write!(formatter, "the leadership moves to {successor}: {why}")
            }
            Self::LeaderRestarts { successor, leader } => {
                write!(formatter, "the leadership moves to {successor}, because {leader} is restarted")
            }
            Self::LeaderDefragments { successor, leader } => {
                write!(formatter, "the leadership moves to {successor}, because {leader} is defragmented")
            }
            Self::SpaceFreed(name) => {
                write!(formatter, "the alarm of {name} is disarmed: all databases are below the quota again")
            }
            Self::AlarmOfRemoved(id) => write!(formatter, "the alarm of the removed member {id} is disarmed"),
            Self::Downgrade(minor) => {
                write!(formatter, "etcd stores the data in the format of {}", minor.text())
            }
            Self::DowngradeCancelled(minor) => {
                write!(formatter, "the spec does not ask for etcd {}", minor.text())
            }
        }
    }
}

/// Why voters leave.
#[derive(Clone, Copy)]
pub(crate) enum Departure<'a> {
    HandedOver(&'a str),
    Replaced(&'a str),
    Discarded(&'a str),
    ScaledDown { names: &'a [&'a str], wanted: usize },
}

impl fmt::Display for Departure<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::HandedOver(name) => {
                write!(formatter, "{name} leaves the cluster that it shares with guests")
            }
            Self::Replaced(name) => write!(formatter, "{name} is replaced by another member"),
            Self::Discarded(name) => write!(formatter, "{name} must leave, because its data differ"),
            Self::ScaledDown { names, wanted } => {
                let names = names.join(" and ");
                write!(formatter, "{names} leave, because spec.replicas is {wanted}")
            }
        }
    }
}

/// How far a change of the number of voters has come.
pub(super) enum Scaling<'a> {
    CannotGrow { voters: usize, wanted: usize, healthy: usize },
    Growing { voters: usize, wanted: usize, states: Vec<JoinerState<'a>> },
    CannotShrink { voters: usize, wanted: usize, healthy: usize },
    Held { voters: usize, wanted: usize, why: Stays },
    Shrinking { voters: usize, wanted: usize, names: &'a [&'a str] },
    ReplacedLeaves(Departure<'a>),
    PeerUrls,
}

impl IntoFinding for Scaling<'_> {
    fn reason(&self) -> Reason {
        match self {
            Self::ReplacedLeaves(_) => Reason::Replacing,
            Self::PeerUrls => Reason::RollingOut,
            Self::CannotGrow { .. }
            | Self::Growing { .. }
            | Self::CannotShrink { .. }
            | Self::Held { .. }
            | Self::Shrinking { .. } => Reason::Scaling,
        }
    }

    fn is_stalled(&self) -> bool {
        false
    }
}

impl fmt::Display for Scaling<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::CannotGrow { voters, wanted, healthy } => write!(
                formatter,
                "{voters} of {wanted} voters: no member joins, because only {healthy} of the {voters} voters are healthy. The operator continues when all are."
            ),
            Self::Growing { voters, wanted, states } => {
                let states: Vec<String> = states.iter().map(ToString::to_string).collect();
                write!(formatter, "{voters} of {wanted} voters: {}.", states.join("; "))
            }
            Self::CannotShrink { voters, wanted, healthy } => write!(
                formatter,
                "{voters} voters instead of {wanted}: no member leaves, because only {healthy} of them answer, although all their Pods are ready. The operator continues when all answer."
            ),
            Self::Held { voters, wanted, why } => {
                write!(formatter, "{voters} voters instead of {wanted}: the change waits, because {why}.")
            }
            Self::Shrinking { voters, wanted, names } => {
                let names = names.join(" and ");
                write!(formatter, "{voters} voters instead of {wanted}: {names} leave next.")
            }
            Self::PeerUrls => write!(
                formatter,
                "The members get the peer URLs of spec.tls one at a time, once all listen there."
            ),
            Self::ReplacedLeaves(why) => write!(formatter, "{why}: it leaves next."),
        }
    }
}

/// How far a member that joins has come.
pub(super) enum JoinerState<'a> {
    NoVolume,
    Next(&'a str),
    NoPod(&'a str),
    Starting(&'a str),
    Compared(&'a str),
    /// It lacks so many log entries.
    Lags(&'a str, u64),
}

impl fmt::Display for JoinerState<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::NoVolume => write!(formatter, "a new volume is being created"),
            Self::Next(name) => write!(formatter, "{name} joins next"),
            Self::NoPod(name) => write!(formatter, "{name} is a learner, and its Pod is being created"),
            Self::Starting(name) => write!(formatter, "{name} is a learner and is starting"),
            Self::Compared(name) => {
                write!(formatter, "{name} is a learner, and its data are compared with the others'")
            }
            Self::Lags(name, lag) => write!(formatter, "{name} is a learner and lacks {lag} entries"),
        }
    }
}
