//! How far a change of the member list has come.

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::facts::safety::DisruptionBlocker;
use crate::steps::change::Departure;

/// How far a change of the number of voters has come.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Scaling<'a> {
    #[error(
        "{voters} of {wanted} voters: no member joins, because only {healthy} of the {voters} voters are healthy. The operator continues when all are."
    )]
    CannotGrow { voters: usize, wanted: usize, healthy: usize },
    #[error("{voters} of {wanted} voters: {}.", .states.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Growing { voters: usize, wanted: usize, states: Vec<JoinerState<'a>> },
    #[error(
        "{voters} voters instead of {wanted}: no member leaves, because only {healthy} of them answer, although all their Pods are ready. The operator continues when all answer."
    )]
    CannotShrink { voters: usize, wanted: usize, healthy: usize },
    #[error("{voters} voters instead of {wanted}: the change waits, because {why}.")]
    Held { voters: usize, wanted: usize, why: DisruptionBlocker },
    #[error("{voters} voters instead of {wanted}: {} {} next.", .names.join(" and "), if .names.len() == 1 { "leaves" } else { "leave" })]
    Shrinking { voters: usize, wanted: usize, names: &'a [&'a str] },
    #[error("{0}: it leaves next.")]
    ReplacedLeaves(Departure<'a>),
    #[error("The members get the peer URLs of spec.tls one at a time, once all listen there.")]
    PeerUrls,
    #[error("The peer URL of {0} was changed by hand. It is set back while all members are healthy.")]
    PeerUrlByHand(&'a str),
}

impl From<Scaling<'_>> for Finding {
    fn from(state: Scaling) -> Self {
        match state {
            Scaling::ReplacedLeaves(_) => Self::waiting(ClusterReason::Replacing, state),
            Scaling::PeerUrls | Scaling::PeerUrlByHand(_) => Self::waiting(ClusterReason::RollingOut, state),
            Scaling::CannotGrow { .. }
            | Scaling::Growing { .. }
            | Scaling::CannotShrink { .. }
            | Scaling::Held { .. }
            | Scaling::Shrinking { .. } => Self::waiting(ClusterReason::Scaling, state),
        }
    }
}

/// How far a member that joins has come.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinerState<'a> {
    #[error("a new volume is being created")]
    NoVolume,
    #[error("{0} joins next")]
    Next(&'a str),
    #[error("{0} is a learner, and its Pod is being created")]
    NoPod(&'a str),
    #[error("{0} is a learner and waits for a node")]
    NoNode(&'a str),
    #[error("{0} is a learner and is starting")]
    Starting(&'a str),
    #[error("{0} is a learner, and its data are compared with the others'")]
    Compared(&'a str),
    /// The learner lacks this number of log entries.
    #[error("{} is a learner and {}", .0, match .1 { 0 => "has the data".to_owned(), 1 => "lacks 1 entry".to_owned(), count => format!("lacks {count} entries") })]
    Lags(&'a str, u64),
}
