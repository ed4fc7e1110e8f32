//! Agents that break an invariant: the real agent, with wrappers around its file and its requests. Each bug is one that an agent
//! once had, or that its design must prevent. [`scenarios`](super::scenarios) has a history that shows each.

use quorate_mirror::agent::config::AgentConfig;
use quorate_mirror::agent::engine_settings::run_request;
use quorate_mirror::engine::transaction::{Node, Outcome, Transaction, TxnAnswer};
use quorate_mirror::store::checkpoint::Checkpoint;
use quorate_mirror::store::configs::StoredConfig;
use quorate_mirror::switchover::revisions::MARGIN;
use quorate_mirror::switchover::site::Keys;

use super::site::Request;
use super::world::{Data, own_key};

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    None,
    /// Each agent is responsible for both sites.
    BothAct,
    /// An active site counts only beside its follower's record, as in an earlier release.
    PublishesByFollower,
    /// A refusal is not recorded.
    RefusalForgotten,
    /// A site that stays active keeps its term.
    KeepsTerm,
    /// A returned site is overwritten without approval.
    NoApproval,
    /// The observer lifts a fence although a promotion can follow.
    LiftsAtOnce,
    /// Writers are let in before the revision is raised.
    NotRaised,
    /// A site that has taken over lifts whatever fence it finds.
    OpensAtOnce,
    /// A site that has taken over may still open while it returns.
    NotRetired,
    /// Records that do not fit stay so, as in an earlier release.
    NoRealignment,
    /// A realignment overwrites the other site without approval.
    RealignsUnasked,
    /// A site that begins to follow gives the mirror all keys of the current file, also those that were never compared, as in an
    /// earlier release.
    OwnsUnlistedKeys,
    /// A comparison reads the follower at the revision of its checkpoint, as in an earlier release.
    ReadsAtCheckpoint,
    /// The follower's changes since the comparison are not checked, as in an earlier release.
    FollowerUnchecked,
    /// The revisions between the last check of the follower and its promotion are not checked.
    PromotionUnchecked,
    /// A site is fenced only by a switchover, as in an earlier release.
    FollowerUnfenced,
    /// The fence of a follower is recorded although the site was promoted meanwhile.
    FencesPromoted,
    /// The follower is padded ahead of the active site, as in an earlier release.
    PadsAhead,
    /// Sites with unrelated revisions are switched although no user has confirmed that all clients restart.
    RestartUnasked,
}

impl Bug {
    /// The answer to a transaction that is not sent; `None` if it is.
    pub(super) fn answer_without_effect(self, request: Request, is_own_site: bool) -> Option<TxnAnswer> {
        let succeeded = match (self, request) {
            (Self::RefusalForgotten, Request::Refuse)
            | (Self::OpensAtOnce, Request::BeginOpening)
            | (Self::NotRetired, Request::Retire) => true,
            (Self::LiftsAtOnce, Request::Cancel) if !is_own_site => true,
            (Self::NoRealignment, Request::Realign) => false,
            (_, _) => return None,
        };
        // A nested transaction writes if its condition fails.
        Some(TxnAnswer { revision: 0, succeeded, results: vec![Outcome::Nested(TxnAnswer::default())] })
    }

    /// The part of a transaction that reaches a site.
    pub(super) fn change_transaction(
        self,
        request: Request,
        mut transaction: Transaction,
        site: &Data,
    ) -> Transaction {
        if self == Self::KeepsTerm && request == Request::TakeOver && site.is_active() {
            transaction.then.retain(|node| !matches!(node, Node::Put { key, .. } if *key == own_key("site")));
        }
        if self == Self::FencesPromoted && request == Request::FenceFollower {
            transaction.when.truncate(1);
        }
        transaction
    }

    pub(super) fn change_padding(self, goal: i64) -> i64 {
        if self == Self::PadsAhead { goal + 2 * MARGIN } else { goal }
    }

    /// Changes what a step has read.
    pub(super) fn change_read(self, keys: &[Vec<u8>], read: &mut Keys, site: &Data, file: &AgentConfig) {
        if self != Self::OwnsUnlistedKeys || !site.is_active() {
            return;
        }
        let place = keys.iter().position(|key| *key == own_key("checkpoint"));
        if let Some(stored) = place.and_then(|place| read.values[place].as_mut()) {
            let config =
                run_request(&file.with_active(file.other(&file.active)), false).unwrap().settings.config;
            stored.value = Checkpoint {
                config: StoredConfig::Inline(config),
                ..Checkpoint::parse(&stored.value).unwrap()
            }
            .text();
        }
    }

    /// The revision at which a step really reads a site.
    pub(super) fn read_revision(self, revision: i64, site: &Data) -> i64 {
        let checkpoint = site.etcd.stored(&own_key("checkpoint"));
        match checkpoint {
            Some(stored) if self == Self::ReadsAtCheckpoint && !site.is_active() => {
                stored.modified.min(revision)
            }
            Some(_) | None => revision,
        }
    }

    /// Whether a step's watch of the agent's own site lacks the mirrored keys.
    pub(super) fn hides_changes(self, site: &Data) -> bool {
        self == Self::FollowerUnchecked || (self == Self::PromotionUnchecked && site.is_active())
    }

    /// Whether a switchover learns nothing of the foreign writes that the engine would find.
    pub(super) fn hides_foreign_writes(self) -> bool {
        matches!(self, Self::ReadsAtCheckpoint | Self::FollowerUnchecked)
    }

    pub(super) fn hides_lone_site(self) -> bool {
        self == Self::PublishesByFollower
    }

    pub(super) fn skips_compaction(self) -> bool {
        self == Self::NotRaised
    }

    /// Whether each plan is approved although no user has seen it.
    pub(super) fn approves_unasked(self) -> bool {
        matches!(self, Self::NoApproval | Self::RealignsUnasked)
    }
}
