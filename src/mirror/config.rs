//! The mirror's settings: which keys, what happens to leases, what a first sync may do, how large a batch is.
//!
//! [`Config`] maps the keys, and is named in the checkpoint. A mirror that starts with another configuration
//! scans source and target again.

use quorate_report::mirror::leases::HoldingLeases;
pub use quorate_report::mirror::leases::LeasePolicy;
use serde::{Deserialize, Serialize};

use crate::keyspace::{InvalidKeyspace, Keyspace, Mapping, OWN_KEYS, Side};

/// The mirror's ID in etcd. The ID is never a UID or a hash, so an EtcdMirror that is deleted and created again is the same
/// mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorId(String);

/// Longest ID: the limit of a Kubernetes label value.
const MAX_ID_BYTES: usize = 63;

/// The ID is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the mirror ID {0:?} cannot be used: 1 to 63 of the characters a-z, 0-9 and - are allowed; choose another --id"
)]
pub struct InvalidMirrorId(String);

impl MirrorId {
    /// Checks an ID.
    pub fn new(name: &str) -> Result<Self, InvalidMirrorId> {
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        // The key `claims` is beside the mirrors' directories.
        let is_valid =
            (1..=MAX_ID_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) && name != "claims";
        if is_valid { Ok(Self(name.to_owned())) } else { Err(InvalidMirrorId(name.to_owned())) }
    }

    /// Full name of one of this mirror's own keys.
    pub fn key(&self, name: &str) -> Vec<u8> {
        [OWN_KEYS, self.0.as_bytes(), b"/", name.as_bytes()].concat()
    }

    /// The leases that keep copies of leased keys.
    pub fn holding_leases(&self) -> HoldingLeases {
        HoldingLeases::of_mirror(&self.0)
    }

    /// The ID as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The key that all mirrors into a target share.
pub fn claims_key() -> Vec<u8> {
    [OWN_KEYS, b"claims"].concat()
}

/// Mapping of the keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Config {
    /// Prefixes of both sides; no two overlap on either side.
    pub mappings: Vec<Mapping>,
    /// Patterns of keys that are not mirrored.
    pub ignore: Vec<String>,
    /// The side whose key names the patterns match.
    pub ignore_at: Side,
    /// How keys with a lease are copied.
    pub leases: LeasePolicy,
}

impl Config {
    /// The whole keyspace under the same names.
    pub fn whole() -> Self {
        let all = Mapping { source: String::new(), target: String::new() };
        Self { mappings: vec![all], ignore: Vec::new(), ignore_at: Side::Source, leases: LeasePolicy::Strip }
    }

    /// Sorted and without duplicates, so that equal configurations are equal as text.
    #[must_use]
    pub fn in_order(mut self) -> Self {
        self.mappings.sort();
        self.mappings.dedup();
        self.ignore.sort();
        self.ignore.dedup();
        self
    }

    /// The configuration that mirrors the same keys in the other direction.
    pub(crate) fn reversed(&self) -> Self {
        let back = |Mapping { source, target }: Mapping| Mapping { source: target, target: source };
        let mappings = self.mappings.iter().cloned().map(back).collect();
        Self { mappings, ignore_at: self.ignore_at.other(), ..self.clone() }.in_order()
    }

    /// Checks mappings and compiles patterns.
    pub fn keyspace(&self) -> Result<Keyspace, InvalidKeyspace> {
        Keyspace::new(&self.mappings, &self.ignore, self.ignore_at)
    }

    /// Whether this configuration certainly mirrors every key that `other` mirrors, and under the same name.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        let ignores_no_more = self.ignore.iter().all(|pattern| other.ignore.contains(pattern))
            && (self.ignore.is_empty() || self.ignore_at == other.ignore_at);
        ignores_no_more && other.mappings.iter().all(|mapping| self.mappings.contains(mapping))
    }

    /// Prefixes that the mirror writes in the target.
    pub(crate) fn target_prefixes(&self) -> Vec<String> {
        self.mappings.iter().map(|mapping| mapping.target.clone()).collect()
    }
}

/// What may happen to target keys that no mirror has written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitialSyncPolicy {
    /// Whether keys that differ from the source may be overwritten.
    pub overwrite: bool,
    /// Whether keys that the source lacks may be deleted.
    pub prune: bool,
}

/// Size limits of transactions, which shrink when the target refuses a transaction or answers late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The target's `--max-txn-ops`, as far as it is known: the limit of operations on one level of a nested transaction.
    pub level: usize,
    /// Operations in a transaction of changes. 1,024 operations block etcd's apply loop for 30 ms.
    pub stream_operations: usize,
    /// Operations in a transaction of a scan, or of a mirror that is far behind, where latency does not matter.
    pub scan_operations: usize,
    /// Bytes of a transaction: keys, values and overhead.
    pub bytes: usize,
    /// Bytes of a single revision that is sent whole although it exceeds `bytes`: etcd's default limit is 1.5 MiB.
    pub hard_bytes: usize,
    /// Bytes of waiting changes, above which the source is not read.
    pub queue_bytes: usize,
    /// Keys of a page: as many as one transaction can add.
    pub page_keys: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            level: 128,
            stream_operations: 1024,
            scan_operations: 4032,
            bytes: 1 << 20,
            hard_bytes: 1_400_000,
            queue_bytes: 32 << 20,
            page_keys: 3969,
        }
    }
}

impl Limits {
    /// Limits transactions to what may be written in one second.
    #[must_use]
    pub fn paced(self, keys: Option<u64>) -> Self {
        let max_operations = keys.and_then(|keys| usize::try_from(keys.max(1)).ok()).unwrap_or(usize::MAX);
        Self {
            stream_operations: self.stream_operations.min(max_operations),
            scan_operations: self.scan_operations.min(max_operations),
            ..self
        }
    }
}

/// Number of revisions without a change of mirrored keys after which the checkpoint is moved anyway. If it moved with
/// each such revision, two mirrors in opposite directions would answer each other's checkpoints for ever.
pub(crate) const QUIET_REVISIONS: i64 = 500;

/// Number of deletes that a scan may always make without approval, unless the source is empty.
pub(crate) const FREE_DELETES: u64 = 1000;

/// How many of the target's keys a scan may delete without approval: a fifth, but at least [`FREE_DELETES`].
pub(crate) fn allowed_deletes(target_keys: u64) -> u64 {
    FREE_DELETES.max(target_keys / 5)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::transaction::capacity;

    #[test]
    fn an_id_is_a_label() {
        assert_eq!(MirrorId::new("default").unwrap().key("owner"), b"/__quorate/mirror/default/owner");
        for bad in ["", "claims", "a/b", "A", &"a".repeat(64)] {
            assert!(MirrorId::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_page_is_one_transaction() {
        let limits = Limits::default();
        assert_eq!(limits.page_keys, capacity(limits.level, true));
    }

    #[test]
    fn the_order_of_flags_does_not_matter() {
        let pattern = |text: &str| text.to_owned();
        let one = Config { ignore: vec![pattern("b"), pattern("a"), pattern("b")], ..Config::whole() };
        let other = Config { ignore: vec![pattern("a"), pattern("b")], ..Config::whole() };
        assert_eq!(one.in_order(), other.in_order());
    }
}
