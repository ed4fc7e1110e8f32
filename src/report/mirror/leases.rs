//! Which lease the copy of a leased key gets.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Number of holding leases. With 100,000 leased keys, a put checks 400 keys, which takes etcd half a millisecond.
const HOLDING_LEASE_COUNT: i64 = 256;

/// How keys with a lease are copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeasePolicy {
    /// Copied with a holding lease, which never expires, instead of their own, so that a promotion finds them.
    #[default]
    Strip,
    /// Not copied.
    Skip,
    /// Copied with a lease of the same ID, which is kept alive as long as the source has it.
    Recreate,
}

impl LeasePolicy {
    /// The lease for the copy of a key. `id` is the key's lease in the source, or 0 if it has none.
    pub fn of(self, id: i64) -> Lease {
        match (self, id) {
            (_, 0) => Lease::None,
            (Self::Recreate, id) => Lease::Same(id),
            (Self::Strip | Self::Skip, _) => Lease::Holding,
        }
    }

    /// Whether the lease `copy` is the right one for a key whose lease in the source is `id`. 0 stands for no lease.
    pub fn fits(self, id: i64, copy: i64, holding: HoldingLeases) -> bool {
        match self.of(id) {
            Lease::None => copy == 0,
            Lease::Holding => holding.has(copy),
            Lease::Same(id) => copy == id,
        }
    }
}

/// The lease for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// No lease.
    None,
    /// The mirror's holding lease.
    Holding,
    /// The lease with the same ID as in the source.
    Same(i64),
}

/// The leases to which one mirror attaches copies of leased keys, so that a promotion finds them. They never end.
///
/// With auth on, a put that names a lease makes etcd check all keys of that lease (`checkLeasePutsKeys`), unless the
/// user is root. So the copies are spread over many leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldingLeases {
    /// The first ID; the others follow.
    first: i64,
    /// The single holding lease of 0.1.0 (format 1). Keys stay attached to it until they change.
    former: i64,
}

impl HoldingLeases {
    /// The IDs depend on the mirror's ID only.
    pub fn of_mirror(id: &str) -> Self {
        let hash = |name: &str| {
            let hash = Sha256::digest([name.as_bytes(), id.as_bytes()].concat());
            // The sign bit is clear, as in etcd's own lease IDs.
            hash.iter().take(8).fold(0_i64, |id, byte| id << 8 | i64::from(*byte)) & i64::MAX
        };
        // 0 means no lease.
        let former = hash("quorate parking lease ").max(1);
        Self {
            first: (hash("quorate parking leases ") & !(HOLDING_LEASE_COUNT - 1)).max(HOLDING_LEASE_COUNT),
            former,
        }
    }

    /// The lease for the copy of a key, by its name in the target.
    pub fn of(self, key: &[u8]) -> i64 {
        self.first + i64::from(crc32c::crc32c(key)) % HOLDING_LEASE_COUNT
    }

    /// Whether a lease is one of the holding leases.
    pub fn has(self, lease: i64) -> bool {
        lease == self.former || self.ids().contains(&lease)
    }

    /// The leases for new copies.
    pub fn ids(self) -> Range<i64> {
        self.first..self.first + HOLDING_LEASE_COUNT
    }

    /// All leases that may have keys.
    pub fn all(self) -> impl Iterator<Item = i64> {
        self.ids().chain([self.former])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_spread_over_leases_that_only_this_mirror_has() {
        let holding = HoldingLeases::of_mirror("default");
        let other = HoldingLeases::of_mirror("other");
        let used: std::collections::BTreeSet<i64> =
            (0..10_000).map(|number| holding.of(format!("/k{number}").as_bytes())).collect();
        assert_eq!(used.len(), 256);
        assert!(used.iter().all(|lease| *lease > 0 && holding.has(*lease) && !other.has(*lease)));
        // The lease that v0.1.0 has used.
        assert!(holding.has(2_519_932_750_970_606_585) && !holding.has(0), "{holding:?}");
    }
}
