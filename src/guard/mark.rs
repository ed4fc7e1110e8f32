//! The high-water mark in the Pod's emptyDir: the highest log position known to be on disk.
//!
//! The mark is not on the volume, because a rollback of the volume would roll the mark back, too.

use serde::{Deserialize, Serialize};

use crate::identity::{HexId, Identity};
use crate::wal::Summary;

/// File name of the mark in the state directory.
pub const MARK: &str = "mark.json";

/// The log position of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    #[serde(rename = "clusterID")]
    pub cluster_id: HexId,
    #[serde(rename = "memberID")]
    pub member_id: HexId,
    /// The term of the hard state, which never decreases.
    #[serde(rename = "hardTerm")]
    pub hard_term: u64,
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
}

impl Mark {
    pub fn of(summary: &Summary) -> Self {
        Self {
            cluster_id: summary.identity.cluster,
            member_id: summary.identity.member,
            hard_term: summary.hard.term,
            term: summary.last.term,
            index: summary.last.index,
        }
    }

    pub fn identity(&self) -> Identity {
        Identity { cluster: self.cluster_id, member: self.member_id }
    }

    /// The order of marks. The hard term comes first: a leader of a higher term may legitimately cut off a follower's
    /// unacknowledged entries, and a copy from before the mark never has a higher hard term than the mark.
    pub fn order(&self) -> (u64, u64, u64) {
        (self.hard_term, self.term, self.index)
    }
}
