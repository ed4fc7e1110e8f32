//! Mirrors that break an invariant: the real machine with wrappers around its events and commands. The search must find
//! each bug, or its checker is useless. Each is a bug that a mirror once had, or that its design must prevent.

use quorate_mirror::config::{Config, LeasePolicy, MirrorId};
use quorate_mirror::engine::assembler::{Response, STREAM};
use quorate_mirror::engine::machine::{Command, Event, GapCheck, SourceSample};
use quorate_mirror::engine::resync::Page;
use quorate_mirror::engine::transaction::{Guard, Node, Transaction, TxnAnswer};
use quorate_mirror::keyspace::{Fate, SAVED_KEYS};
use quorate_mirror::store::checkpoint::SourceIdentity;
use quorate_mirror::store::ledger::{Ledger, RevisionSet};

use super::etcd::Etcd;
use super::keyspace;
use super::pair::put_of;

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    None,
    HeaderIsProgress,
    CheckpointAlone,
    WithinARevision,
    OldPage,
    NoCompareOnRetry,
    IgnoredKeys,
    SilenceIsSuccess,
    OneLate,
    AfterTheKnown,
    NeverRewound,
    AddUnasked,
    VacantUnasked,
    CompactionUnseen,
    ForeignUnseen,
    GrantSkipped,
    NotKept,
    LossUnseen,
    ForgottenEarly,
    /// Of a key's lease it is compared only whether it has one.
    LeaseOrNone,
    /// A page of the target is read although another agent is the owner.
    PageOfAnother,
    NotCounted,
    NotSaved,
    HaltForgotten,
    HistoryUnchecked,
    LedgerForgotten,
    TtlUnread,
}

/// Each bug with the seed that found it last. That seed is tried first, because a search for all bugs takes minutes.
/// The two bugs that few seeds find have written histories instead.
pub(super) const ALL: [(Bug, u64, &str); 24] = [
    (Bug::HeaderIsProgress, 0, "the header of an answer with events is believed as progress"),
    (Bug::CheckpointAlone, 0, "the checkpoint is a transaction of its own"),
    (Bug::WithinARevision, 0, "fragments are taken for whole answers, so a batch ends within a revision"),
    (Bug::OldPage, 1, "changes that a page holds already are applied after it"),
    (Bug::NoCompareOnRetry, 7, "a transaction is repeated without its conditions"),
    (Bug::IgnoredKeys, 5, "a scan knows no ignore patterns"),
    (Bug::SilenceIsSuccess, 42, "no answer is taken for a good one"),
    (Bug::OneLate, 0, "a watch begins one revision too late"),
    (Bug::AfterTheKnown, 272, "a watch begins after what is known, where an old etcd has forgotten a delete"),
    (Bug::NeverRewound, 1, "a source that was set back is taken for the same"),
    (Bug::AddUnasked, 210, "keys are added whether they are there or not"),
    (Bug::VacantUnasked, 62, "where there was nothing it is believed that there is still nothing"),
    (Bug::CompactionUnseen, 1, "after a compaction the watch goes on at the oldest revision that is left"),
    (Bug::ForeignUnseen, 14, "others' writes are looked for and not found"),
    (Bug::GrantSkipped, 1, "a lease is believed to be granted, and is not"),
    (Bug::NotKept, 1, "leases are not kept alive in the target"),
    (Bug::LossUnseen, 1, "a lease that has ended in the target is believed to live"),
    (Bug::ForgottenEarly, 1, "leases are forgotten although the source has them"),
    (Bug::NotCounted, 9, "a first sync writes before it has compared all keys"),
    (Bug::NotSaved, 0, "an approved scan does not save the values that it discards"),
    (
        Bug::HaltForgotten,
        269,
        "a stop at a rolled-back source ends when the source's counters have caught up",
    ),
    (Bug::HistoryUnchecked, 252, "a source whose counters are high enough is taken for the same"),
    (Bug::LedgerForgotten, 0, "a restarted agent takes other clients' keys for its own"),
    (Bug::TtlUnread, 0, "every copy of a leased key would expire a minute after a promotion"),
];

impl Bug {
    /// The mapping that the machine uses.
    pub(super) fn keyspace(self, config: &Config) -> Config {
        if self == Self::IgnoredKeys {
            return Config { ignore: Vec::new(), ..config.clone() };
        }
        config.clone()
    }

    /// The events that the machine gets.
    pub(super) fn events(self, event: Event) -> Vec<Event> {
        match (self, event) {
            (Self::HeaderIsProgress, Event::WatchAnswer(number, response)) if !response.events.is_empty() => {
                let progress = Response { watcher: STREAM, events: Vec::new(), ..response.clone() };
                vec![Event::WatchAnswer(number, response), Event::WatchAnswer(number, progress)]
            }
            (Self::WithinARevision, Event::WatchAnswer(number, response)) => {
                vec![Event::WatchAnswer(number, Response { fragment: false, ..response })]
            }
            (Self::OldPage, Event::SourcePage(number, mut page)) => {
                page.revision = (page.revision - 2).max(1);
                vec![Event::SourcePage(number, page)]
            }
            (Self::NeverRewound, Event::Sample(sample)) => {
                let identity = SourceIdentity { term: 9, applied: 1 << 40, ..sample.identity };
                vec![Event::Sample(SourceSample { identity, head: i64::MAX / 2, ..sample })]
            }
            (Self::CompactionUnseen, Event::WatchAnswer(number, mut response)) => {
                // The machine assumes that everything before is known.
                match response.canceled.take() {
                    Some(canceled) => {
                        let head = canceled.compacted - 1;
                        let progress = Response { created: false, watcher: STREAM, head, ..response.clone() };
                        let created = Response { created: true, ..response };
                        let heard = [created, progress].map(|response| Event::WatchAnswer(number, response));
                        heard.into_iter().chain([Event::WatchEnded(number)]).collect()
                    }
                    None => vec![Event::WatchAnswer(number, response)],
                }
            }
            (Self::ForeignUnseen, Event::GapChecked(number, _)) => {
                vec![Event::GapChecked(number, GapCheck::default())]
            }
            (Self::HaltForgotten | Self::LedgerForgotten, Event::OwnKeys(mut own)) => {
                if let Some(stored) = &mut own.ledger {
                    let mut ledger = Ledger::parse(&stored.value).unwrap();
                    if self == Self::HaltForgotten {
                        ledger.halt = None;
                    } else {
                        ledger.foreign = RevisionSet::default();
                    }
                    stored.value = ledger.text();
                }
                vec![Event::OwnKeys(own)]
            }
            (_, event) => vec![event],
        }
    }

    /// Changes the leases that the machine sees in a page of the target.
    pub(super) fn leases_of(self, page: &mut Page, source: &Etcd, config: &Config) {
        if self != Self::LeaseOrNone || config.leases != LeasePolicy::Recreate {
            return;
        }
        let keyspace = keyspace(config);
        for entry in page.entries.iter_mut().filter(|entry| entry.lease != 0) {
            if let Fate::Mirrored(key) = keyspace.of_target(&entry.key)
                && let Some(value) = source.keys.get(&key).filter(|value| value.lease != 0)
            {
                entry.lease = value.lease;
            }
        }
    }

    /// How often an answer or a request is lost: more often if the bug shows only when keys are added.
    pub(super) fn loss_chance(self) -> f64 {
        if self == Self::SilenceIsSuccess { 0.2 } else { 0.03 }
    }

    /// The event that the machine gets for a lost answer.
    pub(super) fn silence(self, command: &Command, silent: Event) -> Event {
        match (self, command) {
            (Self::SilenceIsSuccess, Command::Commit(_)) => {
                Event::Committed(TxnAnswer { revision: 0, succeeded: true, results: Vec::new() })
            }
            _ => silent,
        }
    }

    /// The revision at which the machine's watches really begin.
    pub(super) fn watch_from(self, from: i64) -> i64 {
        from + i64::from(self == Self::AfterTheKnown) + 2 * i64::from(self == Self::OneLate)
    }

    /// The part of a transaction that reaches the target.
    pub(super) fn transactions(self, transaction: Transaction, again: bool) -> Vec<Transaction> {
        let key = MirrorId::new("default").unwrap().key("checkpoint");
        if self == Self::CheckpointAlone && put_of(&transaction.then, &key).is_some() {
            let last = transaction.then.len() - 1;
            let mut nodes = transaction.then.clone();
            let checkpoint = nodes.split_off(last);
            let first = Transaction { when: transaction.when.clone(), then: nodes, otherwise: Vec::new() };
            return vec![first, Transaction { then: checkpoint, ..transaction }];
        }
        if self == Self::NoCompareOnRetry && again {
            return vec![Transaction { when: Vec::new(), ..transaction }];
        }
        if self == Self::VacantUnasked {
            let when = transaction.when.into_iter().filter(|guard| !matches!(guard, Guard::Vacant(..)));
            return vec![Transaction { when: when.collect(), ..transaction }];
        }
        if self == Self::NotSaved {
            let is_saved = |node: &Node| matches!(node, Node::Put { key, .. } if key.starts_with(SAVED_KEYS));
            let then = transaction.then.into_iter().filter(|node| !is_saved(node)).collect();
            return vec![Transaction { then, ..transaction }];
        }
        if self == Self::AddUnasked {
            return vec![Transaction { then: unconditional(transaction.then), ..transaction }];
        }
        vec![transaction]
    }
}

fn unconditional(nodes: Vec<Node>) -> Vec<Node> {
    let nested = nodes.into_iter().map(|node| match node {
        Node::Nested(nested) => {
            let then = unconditional(nested.then);
            Node::Nested(Transaction { when: Vec::new(), then, ..nested })
        }
        other @ (Node::Put { .. } | Node::Delete(_) | Node::Get(_)) => other,
    });
    nested.collect()
}
