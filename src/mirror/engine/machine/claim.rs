//! This mirror's entry in the target's key `claims`: the keys that it writes there, and their origins.
//!
//! **Invariant:** all mirrors share this key. It is written only by the owner, and only if it is unchanged since it was
//! read.

use quorate_etcd::ClusterId;

use super::{Command, Machine, SourceSample, Stop, TargetRequest};
use crate::config::claims_key;
use crate::engine::transaction::{Guard, Lease, Node, Transaction, TxnAnswer};
use crate::store::checkpoint::{Claim, Claims, claims_text, parse_claims};
use crate::store::loop_detection::{find_loop, kept, origins};
use crate::store::origin::{Hop, Origin};
use crate::text::shown;

impl Machine {
    /// A reason to stop, if keys of the target would return to it.
    pub(super) fn replication_loop(&self, sample: &SourceSample) -> Option<Stop> {
        find_loop(ClusterId(self.own.cluster), self.origins(sample)).map(Stop::ReplicationLoop)
    }

    fn origins(&self, sample: &SourceSample) -> Vec<Origin> {
        let hop = Hop { mirror: self.settings.id.as_str().to_owned(), source: sample.identity.cluster };
        let none = Claims::new();
        origins(&hop, &self.settings.config.mappings, sample.claims.as_ref().unwrap_or(&none))
    }

    /// The new value of the key `claims`, with this mirror's entry; `None` if it needs no change. Fails if another mirror
    /// has claimed an overlapping prefix.
    pub(super) fn updated_claims(&self) -> Result<Option<Vec<u8>>, Box<Stop>> {
        let Some(sample) = &self.sample else { return Ok(None) };
        let stored = self.own.claims.as_ref().map(|stored| parse_claims(&stored.value)).transpose();
        let mut claims: Claims = stored
            .map_err(|problem| Stop::Unreadable { key: shown(&claims_key()), problem: problem.to_string() })?
            .unwrap_or_default();
        let prefixes = self.settings.config.target_prefixes();
        let id = self.settings.id.as_str();
        for (other, claim) in claims.iter().filter(|(other, _)| *other != id) {
            let overlaps = |prefix: &&String| {
                prefixes.iter().any(|own| own.starts_with(prefix.as_str()) || prefix.starts_with(own))
            };
            if let Some(prefix) = claim.prefixes.iter().find(overlaps) {
                return Err(Box::new(Stop::Claimed { id: other.clone(), prefix: prefix.clone() }));
            }
        }
        let origins = kept(self.origins(sample));
        let own_claim = Claim { prefixes, source: sample.identity.cluster, origins };
        if claims.get(id) == Some(&own_claim) {
            return Ok(None);
        }
        claims.insert(id.to_owned(), own_claim);
        Ok(Some(claims_text(&claims)))
    }

    /// Sends the updated claim if its origins have changed. Returns `false` if there was nothing to do.
    pub(super) fn update_claim(&mut self) -> bool {
        if !std::mem::take(&mut self.claim_due) {
            return false;
        }
        let claims = match self.updated_claims() {
            Ok(None) => return false,
            Ok(Some(claims)) => claims,
            Err(stop) => {
                self.stop(*stop);
                return true;
            }
        };
        let owner = self.settings.id.key("owner");
        let modified = self.own.claims.as_ref().map_or(0, |stored| stored.modified);
        let read = [Node::Get(owner.clone()), Node::Get(claims_key())];
        let put = Node::Put { key: claims_key(), value: claims, lease: Lease::None };
        let transaction = Transaction {
            when: vec![Guard::Value(owner, self.owner.clone()), Guard::Modified(claims_key(), modified)],
            then: [put].into_iter().chain(read.clone()).collect(),
            otherwise: read.to_vec(),
        };
        self.ask_target(TargetRequest::UpdateClaim, Command::Commit(transaction));
        true
    }

    pub(super) fn on_claim_answer(&mut self, answer: &TxnAnswer) {
        let mut read = answer.read().into_iter();
        let owner = read.next().flatten();
        let claims = read.next().flatten();
        if owner.is_none_or(|owner| owner.value != self.owner) {
            return self.ask_target(TargetRequest::ReadOwnKeys, Command::ReadOwnKeys);
        }
        self.own.claims = claims;
        // Another mirror was faster, or an earlier attempt succeeded and its answer was lost. The current claims show
        // which.
        self.claim_due |= !answer.succeeded;
    }
}
