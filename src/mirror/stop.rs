//! The reasons why a mirror stops by itself. Each has one message that says what to do.

use quorate_etcd::ClusterId;
use quorate_report::mirror::status::{Problem, WaitingPlan};

use crate::client::denial::Denial;
use crate::client::quirks::WITHOUT_QUIRKS;
use crate::config::{Config, claims_key};
use crate::engine::plan::{describe, describe_saving, name_keys, without_keys};

use crate::store::origin::Origin;
use crate::text::{hidden, shown};

/// Why a mirror has stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    /// The target has caught up, and the mirror was asked to stop then.
    #[error("the target has what the source had")]
    Done,
    /// Differences were counted, and nothing else was requested.
    #[error("a scan would {}; nothing was written (plan {})", describe(.0), .0.hash)]
    Counted(WaitingPlan),
    /// Another agent has taken over. This has nothing to do with the fence that keeps writers out.
    #[error(
        "another agent of this mirror has taken over, so this one has stopped writing. Run only one agent per \
         mirror"
    )]
    Fenced,
    /// The target was promoted.
    #[error(
        "the target was promoted: clients write to it, and the mirror copies nothing into it. To mirror in the \
         other direction, exchange --source and --target"
    )]
    Promoted,
    /// The keys `site` of both sides do not allow this direction.
    #[error("{}{}", .0, self.flag_advice())]
    Site(SiteConflict),
    /// Source and target are the same cluster.
    #[error("source and target are the same cluster, {0}; set two different clusters")]
    SameCluster(ClusterId),
    /// Another mirror writes to an overlapping key range.
    #[error(
        "the mirror {id:?} already writes keys below {prefix:?} in this target; map to another prefix, or use \
         that mirror's --id to replace it. If that mirror was deleted: quorate mirror release --id {id} with \
         this target"
    )]
    Claimed {
        /// ID of the other mirror.
        id: String,
        /// The overlapping prefix.
        prefix: String,
    },
    /// Keys of the target would return to it through other mirrors.
    #[error(
        "mirrors form a replication loop: {0}, where keys below {from:?} come back below {to:?}. Old values would \
         overwrite newer ones without end, so nothing is copied. Give each direction prefixes of its own; to \
         swap the roles of two etcds, promote the target instead. If one of these mirrors was deleted, remove \
         its claim: quorate mirror release --id with its name, and --target with the etcd that it copied into", from = .0.from, to = .0.to
    )]
    ReplicationLoop(Origin),
    /// One of the mirror's own keys has an invalid value.
    #[error(
        "the key {key} of the target has an invalid value: {problem}. Restore its former value, or delete the \
         mirror's keys to begin with a first sync"
    )]
    Unreadable {
        /// Name of the key.
        key: String,
        /// What is wrong with the value.
        problem: String,
    },
    /// The checkpoint has disappeared while the mirror was running.
    #[error(
        "the checkpoint in the target is gone: was the target emptied or restored? Nothing is written. \
         To start with a first sync, delete the mirror's key `owner` there, if it exists, and restart the \
         mirror"
    )]
    CheckpointLost,
    /// The checkpoint was changed, but not by another agent.
    #[error(
        "the checkpoint in the target has changed: the target was restored, or another client wrote the key; \
         the mirror continues from the new checkpoint in a few seconds"
    )]
    CheckpointChanged,
    /// The target has keys that no mirror has written, and differs from the source.
    #[error(
        "the target differs from the source (keys with other values: {}, only in the target: {}, missing there: {}): {}. \
         None of these keys was changed{}. Check that source and target are not swapped{}",
        plan.overwrites, plan.deletes, plan.adds, name_keys(plan), describe_saving(plan), self.flag_advice()
    )]
    TargetDiffers {
        plan: WaitingPlan,
        /// The configuration from before an edit that has added these keys. It can go on meanwhile.
        former: Option<Config>,
    },
    /// The source is a different cluster than before.
    #[error(
        "the source is the cluster {seen}, but the target is a copy of {stored}. A scan would {}{}{}",
        describe(plan), describe_saving(plan), self.flag_advice()
    )]
    SourceChanged {
        /// Cluster ID in the checkpoint.
        stored: ClusterId,
        /// Current cluster ID.
        seen: ClusterId,
        plan: WaitingPlan,
    },
    /// The source has lost a part of the history that was already copied.
    #[error(
        "the source was restored to an older state: {what}. The target may have the only copy of the lost \
         data. A scan would {}{}{}", describe(plan), describe_saving(plan), self.flag_advice()
    )]
    SourceRewound {
        /// How that was found.
        what: String,
        plan: WaitingPlan,
    },
    /// A scan would delete too many keys.
    #[error(
        "a scan has deleted {deleted} keys and would {}: this is above the limit{}. Check that the source is the \
         right one{}", describe(plan), describe_saving(plan), self.flag_advice()
    )]
    PruneGuard {
        /// Number of keys deleted so far.
        deleted: u64,
        plan: WaitingPlan,
    },
    /// The target rejects a value because of its size.
    #[error("{}", too_large(.key, *.bytes))]
    ValueTooLarge {
        /// Name of the key.
        key: Vec<u8>,
        /// Size in bytes.
        bytes: usize,
    },
    /// The key would have an empty name in the target.
    #[error(
        "the key {} would have an empty name in the target, which etcd refuses; delete it, ignore it, or map \
         it to another prefix", shown(.0)
    )]
    Nameless(Vec<u8>),
    /// The target's `--max-txn-ops` is too low.
    #[error("the target allows too few operations in a transaction; raise its --max-txn-ops to at least 6")]
    TooFewOperations,
    /// Mirrored keys have more leases than one mirror can keep alive.
    #[error(
        "mirrored keys have {0} leases, more than one mirror can keep alive; ignore some of these keys, or \
         do not recreate leases"
    )]
    TooManyLeases(usize),
    /// Source or target denies what the mirror needs, so a run that is meant to end cannot finish.
    #[error("{0}")]
    Denied(String, Option<Denial>),
    /// The endpoints of the source, or of the target, belong to different clusters, and none is the recorded one.
    #[error("{0}")]
    EndpointsDisagree(String),
    /// The user may watch the mapped ranges only one by one, and this etcd release of the source does not report whether
    /// several watches have caught up.
    #[error(
        "the user may not read the keys between the mapped prefixes, and the source, {0}, does not report whether several watches have caught up. Grant it READ on the whole range, run one mirror for each prefix, \
         or upgrade the source to {WITHOUT_QUIRKS}"
    )]
    RoleTooNarrow(String),
    /// An agent's own problem, such as a file that cannot be used, a missing decision, or writers that are still kept
    /// out. Also a refused ignore pattern, with or without an agent.
    #[error("{}", .0.message)]
    Agent(Problem),
}

/// Why the keys `site` do not allow this direction. The numbers are terms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SiteConflict {
    #[error("the source's key `site` is not as it was written: {0}")]
    Damaged(String),
    #[error(
        "the source's key `site` is of term {source_term} and the target's of term {target_term}: a switch has not ended, or \
         one side was restored. Nothing is copied until both agree"
    )]
    Terms { source_term: u64, target_term: u64 },
    #[error("the target is the active site since term {0}: it is written to directly")]
    TargetIsActive(u64),
    #[error("the source is a follower since term {0}: writes go to the other site")]
    SourceIsFollower(u64),
    #[error(
        "the target follows in term {0}, and the user's role may not read the source's key `site`; grant it to read \
         /__quorate/mirror/"
    )]
    SourceKeyDenied(u64),
    #[error(
        "the target follows in term {0}, and the source has no key `site`: it is another cluster than the one of the \
         switch, or was restored"
    )]
    SourceKeyMissing(u64),
    #[error(
        "the source is the active site of term {0}, and the target has no key `site`: it is another cluster than the \
         follower, or was restored. If this is another mirror, give it an --id of its own"
    )]
    TargetKeyMissing(u64),
}

impl Stop {
    /// A stable name for labels and scripts.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Done => "Done",
            Self::Counted(_) => "Counted",
            Self::Fenced => "Fenced",
            Self::Promoted => "Promoted",
            Self::Site(_) => "SiteMismatch",
            Self::SameCluster(_) => "SameCluster",
            Self::Claimed { .. } => "RangeClaimed",
            Self::ReplicationLoop(_) => "MirrorLoop",
            Self::Unreadable { .. } => "CheckpointUnreadable",
            Self::CheckpointLost => "CheckpointLost",
            Self::CheckpointChanged => "CheckpointChanged",
            Self::TargetDiffers { .. } => "TargetDiffers",
            Self::SourceChanged { .. } => "SourceChanged",
            Self::SourceRewound { .. } => "SourceRewound",
            Self::PruneGuard { .. } => "ResyncApprovalRequired",
            Self::ValueTooLarge { .. } => "ValueTooLarge",
            Self::Nameless(_) => "EmptyKey",
            Self::TooFewOperations => "TooFewOperations",
            Self::TooManyLeases(_) => "TooManyLeases",
            Self::Denied(..) => "Denied",
            Self::EndpointsDisagree(_) => "EndpointsDisagree",
            Self::RoleTooNarrow(_) => "RoleTooNarrow",
            Self::Agent(_) => "AgentWaits",
        }
    }

    /// Whether retrying is useless, because this run is complete or replaced. All other problems can be solved while
    /// the mirror waits.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Done | Self::Counted(_) | Self::Fenced)
    }

    /// The plan that waits for approval. Both sides are read in full to make it again.
    pub fn plan(&self) -> Option<&WaitingPlan> {
        let (Self::TargetDiffers { plan, .. }
        | Self::SourceChanged { plan, .. }
        | Self::SourceRewound { plan, .. }
        | Self::PruneGuard { plan, .. }) = self
        else {
            return None;
        };
        Some(plan)
    }

    /// The stop as a mirror's port may show it: with parent prefixes instead of the names of users' keys.
    pub(crate) fn without_keys(&self) -> Self {
        let mut stop = self.clone();
        if let Self::Counted(plan)
        | Self::TargetDiffers { plan, .. }
        | Self::SourceChanged { plan, .. }
        | Self::SourceRewound { plan, .. }
        | Self::PruneGuard { plan, .. } = &mut stop
        {
            *plan = without_keys(plan);
        } else if let Self::ValueTooLarge { key, .. } | Self::Nameless(key) = &mut stop
            && *key != claims_key()
        {
            *key = hidden(key);
        }
        stop
    }

    /// The message without its [`flag_advice`](Self::flag_advice). An agent names its own remedy.
    pub(crate) fn description(&self) -> String {
        let mut message = self.to_string();
        message.truncate(message.len() - self.flag_advice().len());
        message
    }

    /// The end of a message that names the flags which approve a plan or reverse the direction.
    fn flag_advice(&self) -> String {
        if let Self::SourceChanged { plan, .. } | Self::SourceRewound { plan, .. } = self {
            format!("; if that is meant, permit it with --resync={}", plan.hash)
        } else if let Self::PruneGuard { plan, .. } | Self::TargetDiffers { plan, .. } = self {
            format!("; then permit it with --resync={}", plan.hash)
        } else if let Self::Site(SiteConflict::TargetIsActive(_) | SiteConflict::SourceIsFollower(_)) = self {
            ". To mirror the other way, exchange --source and --target".to_owned()
        } else {
            String::new()
        }
    }
}

fn too_large(key: &[u8], bytes: usize) -> String {
    let name = shown(key);
    if key == claims_key() {
        format!(
            "the target refuses the list of all mirrors, {name}, because of its {bytes} bytes; raise its \
             --max-request-bytes, or map fewer prefixes"
        )
    } else {
        format!(
            "the target refuses the key {name} because of its {bytes} bytes; raise its --max-request-bytes to 64 KiB more \
             than that of the source, or ignore the key. If the source no longer has that value, request a resync"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_full_message_names_the_flags() {
        let plan = WaitingPlan { hash: "ab".to_owned(), ..WaitingPlan::default() };
        for (stop, remedy) in [
            (
                Stop::Site(SiteConflict::TargetIsActive(2)),
                ". To mirror the other way, exchange --source and --target",
            ),
            (Stop::PruneGuard { deleted: 1, plan: plan.clone() }, "; then permit it with --resync=ab"),
            (
                Stop::SourceRewound { what: String::new(), plan },
                "; if that is meant, permit it with --resync=ab",
            ),
        ] {
            let description = stop.description();
            assert!(!description.contains("--"), "{description}");
            assert_eq!(stop.to_string(), description + remedy);
        }
    }
}
