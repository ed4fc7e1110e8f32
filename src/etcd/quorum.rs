//! Majority arithmetic (raft thesis, section 3.3).

use std::fmt;

/// How many of `voters` form a quorum.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// How many more voters may fail before quorum is lost; `None` if it is already lost.
pub fn margin(voters: usize, healthy: usize) -> Option<usize> {
    healthy.checked_sub(quorum(voters))
}

/// Why a cluster cannot do without a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needed {
    /// The other healthy voters have no quorum.
    Quorum {
        /// The number of other healthy voters.
        healthy_others: usize,
        /// How many voters must be healthy.
        quorum: usize,
    },
    /// The voter is healthy, and another voter is not.
    OtherDown {
        /// How many voters are healthy, including this one.
        healthy: usize,
        /// How many voters there are.
        voters: usize,
    },
}

impl fmt::Display for Needed {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Quorum { healthy_others, quorum } => {
                write!(
                    formatter,
                    "without it only {healthy_others} voters would be healthy, and quorum is {quorum}"
                )
            }
            Self::OtherDown { healthy, voters } => write!(
                formatter,
                "only {healthy} of {voters} voters are healthy, and a healthy one leaves only while all are"
            ),
        }
    }
}

/// Checks that `healthy_others`, the healthy voters other than one, have quorum in a list of `list_size` voters.
pub fn others_have_quorum(healthy_others: usize, list_size: usize) -> Result<(), Needed> {
    let quorum = quorum(list_size);
    if healthy_others < quorum { Err(Needed::Quorum { healthy_others, quorum }) } else { Ok(()) }
}

/// Checks whether a cluster can do without a voter. The others must have quorum in a list of `list_size` voters, and a healthy
/// voter leaves only while all are healthy. Returns the number of other healthy voters. `healthy` counts all healthy
/// voters, including this one.
pub fn can_do_without(
    is_healthy: bool,
    healthy: usize,
    voters: usize,
    list_size: usize,
) -> Result<usize, Needed> {
    let healthy_others = healthy.saturating_sub(usize::from(is_healthy));
    if is_healthy && healthy < voters {
        return Err(Needed::OtherDown { healthy, voters });
    }
    others_have_quorum(healthy_others, list_size)?;
    Ok(healthy_others)
}

/// Checks whether a voter may be replaced. With `joins_first` (strategy `AddFirst`) the new member joins before the old
/// one leaves. Returns the number of other healthy voters, or the reason against it with the numbers. `healthy` counts
/// all healthy voters, including this one.
pub fn may_be_replaced(
    name: &str,
    is_healthy: bool,
    healthy: usize,
    voters: usize,
    joins_first: bool,
) -> Result<usize, String> {
    if joins_first && !is_healthy {
        return Err(format!(
            "The strategy AddFirst is only for a healthy member, and {name} is not healthy. Use RemoveFirst or Auto."
        ));
    }
    if joins_first && healthy < voters {
        return Err(format!(
            "The strategy AddFirst needs all voters to be healthy, and only {healthy} of {voters} are. Bring the others back first."
        ));
    }
    if joins_first {
        return Ok(voters.saturating_sub(1));
    }
    can_do_without(is_healthy, healthy, voters, voters).map_err(|needed| match needed {
        Needed::OtherDown { healthy, voters } => format!(
            "{name} is healthy, but only {healthy} of {voters} voters are. A healthy member is replaced only while all others are healthy. Bring the others back first."
        ),
        Needed::Quorum { healthy_others, quorum } => format!(
            "Without {name} only {healthy_others} of {voters} voters would be healthy, and quorum is {quorum}. Bring the others back first."
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_replaced_only_if_the_others_have_quorum() {
        let may =
            |is_healthy, healthy, voters, first| may_be_replaced("m", is_healthy, healthy, voters, first);
        assert_eq!(
            (may(true, 3, 3, true), may(false, 2, 3, false), may(true, 1, 1, true)),
            (Ok(2), Ok(2), Ok(0))
        );
        for (is_healthy, healthy, voters, first) in [
            (false, 2, 3, true),
            (true, 2, 3, true),
            (true, 2, 3, false),
            (false, 1, 3, false),
            (true, 1, 1, false),
        ] {
            assert!(
                may(is_healthy, healthy, voters, first).is_err(),
                "{is_healthy} {healthy} {voters} {first}"
            );
        }
    }

    #[test]
    fn an_even_count_tolerates_no_more_than_one_fewer() {
        let table: Vec<(usize, usize)> =
            (1..=7).map(|voters| (quorum(voters), voters - quorum(voters))).collect();
        assert_eq!(table, [(1, 0), (2, 0), (2, 1), (3, 1), (3, 2), (4, 2), (4, 3)]);
    }

    #[test]
    fn a_lost_quorum_has_no_margin() {
        assert_eq!((margin(3, 3), margin(3, 2), margin(3, 1)), (Some(1), Some(0), None));
    }
}
