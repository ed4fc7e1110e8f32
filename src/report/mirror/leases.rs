//! Which lease the copy of a leased key gets.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The longest TTL that etcd grants: 285 years. A holding lease has this TTL, less the number of its class.
const MAX_TTL_SECONDS: i64 = 9_000_000_000;
/// Number of classes of TTLs. The last one has 258 years.
const CLASS_COUNT: u8 = 85;
/// The TTL of the first class.
const SHORTEST_TTL_SECONDS: i64 = 60;
/// Number of holding leases of each class. With 100,000 leased keys, a put checks 400 keys, which takes etcd half a millisecond.
const HOLDING_LEASE_COUNT: i64 = 256;

/// How keys with a lease are copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeasePolicy {
    /// Copied with a holding lease instead of their own. It never expires, and tells a promotion the key's [`TtlClass`].
    #[default]
    Strip,
    /// Not copied.
    Skip,
    /// Copied with a lease of the same ID, which is kept alive as long as the source has it.
    Recreate,
}

impl LeasePolicy {
    /// Whether `copy` is the right kind of lease for a key whose lease in the source is `id`. 0 stands for no lease.
    pub fn fits(self, id: i64, copy: i64, holding: HoldingLeases) -> bool {
        if id == 0 || self == Self::Recreate { copy == id } else { holding.has(copy) }
    }
}

/// The lease for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// No lease.
    None,
    /// One of the mirror's holding leases.
    Holding(TtlClass),
    /// The lease with the same ID as in the source.
    Same(i64),
}

impl Lease {
    /// The lease of a source key; 0 stands for none.
    pub fn of_source(id: i64) -> Self {
        if id == 0 { Self::None } else { Self::Same(id) }
    }
}

/// A TTL, rounded up. The first class has a minute, and each further one a quarter more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TtlClass(u8);

impl TtlClass {
    pub const SHORTEST: Self = Self(0);

    pub fn all() -> impl Iterator<Item = Self> {
        (0..CLASS_COUNT).map(Self)
    }

    /// The class of a lease with this TTL. A holding lease of any mirror has the class that it stands for.
    pub fn of(seconds: i64) -> Self {
        let longer =
            || Self::all().zip(class_seconds()).find(|(_, ttl)| *ttl >= seconds).map(|(class, _)| class);
        Self::of_holding_lease(seconds).or_else(longer).unwrap_or(Self(CLASS_COUNT - 1))
    }

    /// The class of a holding lease that was granted with this TTL; `None` for any other lease.
    pub fn of_holding_lease(seconds: i64) -> Option<Self> {
        u8::try_from(MAX_TTL_SECONDS.checked_sub(seconds)?)
            .ok()
            .filter(|class| *class < CLASS_COUNT)
            .map(Self)
    }

    /// The longest TTL of the class.
    pub fn seconds(self) -> i64 {
        class_seconds().nth(self.0.into()).unwrap_or(SHORTEST_TTL_SECONDS)
    }

    /// The TTL with which a holding lease of this class is granted.
    pub fn holding_seconds(self) -> i64 {
        MAX_TTL_SECONDS - i64::from(self.0)
    }
}

fn class_seconds() -> impl Iterator<Item = i64> {
    std::iter::successors(Some(SHORTEST_TTL_SECONDS), |seconds| Some(seconds + seconds / 4))
        .take(CLASS_COUNT.into())
}

/// The leases to which one mirror attaches copies of leased keys, so that a promotion finds them. They never end.
///
/// With auth on, a put that names a lease makes etcd check all keys of that lease (`checkLeasePutsKeys`), unless the
/// user is root. So the copies of each class are spread over many leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldingLeases {
    /// The first ID; the others follow, class by class. Formats 2 to 5 have all copies in the first class.
    first: i64,
    /// The single holding lease of 0.1.0 (format 1). Keys stay attached to it until they change.
    former: i64,
}

impl HoldingLeases {
    const COUNT: i64 = HOLDING_LEASE_COUNT * CLASS_COUNT as i64;

    /// The IDs depend on the mirror's ID only.
    pub fn of_mirror(id: &str) -> Self {
        let hash = |name: &str| {
            let hash = Sha256::digest([name.as_bytes(), id.as_bytes()].concat());
            // The sign bit is clear, as in etcd's own lease IDs.
            hash.iter().take(8).fold(0_i64, |id, byte| id << 8 | i64::from(*byte)) & i64::MAX
        };
        let first = hash("quorate parking leases ") & !(HOLDING_LEASE_COUNT - 1);
        // 0 means no lease.
        Self {
            first: first.clamp(HOLDING_LEASE_COUNT, i64::MAX - Self::COUNT),
            former: hash("quorate parking lease ").max(1),
        }
    }

    /// The lease for the copy of a key, by its name in the target.
    pub fn of(self, key: &[u8], class: TtlClass) -> i64 {
        self.ids(class).start + i64::from(crc32c::crc32c(key)) % HOLDING_LEASE_COUNT
    }

    /// The class of a holding lease; `None` for any other lease.
    pub fn class_of(self, lease: i64) -> Option<TtlClass> {
        if lease == self.former {
            return Some(TtlClass::SHORTEST);
        }
        let offset = lease.checked_sub(self.first).filter(|offset| (0..Self::COUNT).contains(offset))?;
        u8::try_from(offset / HOLDING_LEASE_COUNT).ok().map(TtlClass)
    }

    /// Whether a lease is one of the holding leases.
    pub fn has(self, lease: i64) -> bool {
        self.class_of(lease).is_some()
    }

    /// The leases for new copies of a class.
    pub fn ids(self, class: TtlClass) -> Range<i64> {
        let first = self.first + i64::from(class.0) * HOLDING_LEASE_COUNT;
        first..first + HOLDING_LEASE_COUNT
    }

    /// The leases of these classes, and that of 0.1.0.
    pub fn of_classes(self, classes: impl IntoIterator<Item = TtlClass>) -> Vec<i64> {
        classes.into_iter().flat_map(|class| self.ids(class)).chain([self.former]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_spread_over_leases_that_only_this_mirror_has() {
        let holding = HoldingLeases::of_mirror("default");
        let other = HoldingLeases::of_mirror("other");
        let used: std::collections::BTreeSet<i64> = (0..10_000)
            .map(|number| holding.of(format!("/k{number}").as_bytes(), TtlClass::SHORTEST))
            .collect();
        assert_eq!(used.len(), 256);
        assert!(used.iter().all(|lease| *lease > 0 && holding.has(*lease) && !other.has(*lease)));
        // The lease that v0.1.0 has used.
        assert!(holding.has(2_519_932_750_970_606_585) && !holding.has(0), "{holding:?}");
    }

    #[test]
    fn a_class_is_at_most_a_quarter_longer_and_is_known_from_its_holding_lease() {
        let holding = HoldingLeases::of_mirror("default");
        assert_eq!([i64::MIN, 0, 60].map(TtlClass::of), [TtlClass::SHORTEST; 3]);
        for seconds in [61, 75, 76, 300, 604_800, 8_000_000_000] {
            let class = TtlClass::of(seconds);
            assert!((seconds..=seconds + seconds / 4).contains(&class.seconds()), "{seconds}");
        }
        for class in TtlClass::all() {
            assert_eq!([class.seconds(), class.holding_seconds()].map(TtlClass::of), [class; 2]);
            assert_eq!(TtlClass::of_holding_lease(class.seconds()), None);
            assert_eq!(holding.class_of(holding.of(b"/k", class)), Some(class));
        }
    }
}
