//! This mirror's entry in the target's key `claims`: the keys that it writes there, and their origins.
//!
//! **Invariant:** all mirrors share this key. It is written only by the owner, and only if it is unchanged since it was
//! read.

use quorate_etcd::ClusterId;

use super::{Machine, SourceSample, Stop};
use crate::config::claims_key;

use crate::store::checkpoint::{Claim, Claims, claims_text, parse_claims};
use crate::store::loop_detection::{find_loop, kept, origins};
use crate::store::origin::{Hop, Origin};
use crate::text::shown;

impl Machine {
    /// A reason to stop, if keys of the target would return to it.
    pub(super) fn replication_loop(&self, sample: &SourceSample) -> Option<Stop> {
        let mut origins = self.origins(sample);
        // The source itself is not the target, even if it has the same cluster ID.
        origins.retain(|origin| origin.path.len() > 1);
        find_loop(ClusterId(self.own.cluster), origins).map(Stop::ReplicationLoop)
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
}
