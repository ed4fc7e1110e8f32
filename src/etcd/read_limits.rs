//! How many keys one request may ask of a member.
//!
//! A range request has no limit in bytes. etcd decodes one key more than was asked for, and then encodes the whole answer, so it holds
//! each value twice (`rangeKeys` in server/storage/mvcc/kvstore_txn.go). No request returns the sizes of values without loading them.
//! So a page is sized as if all its values were as large as etcd permits.

use crate::flags::LARGEST_ENTRY;

/// Larger pages are hardly faster.
pub const MOST_KEYS: u64 = 512;
/// One answer may take a quarter of the memory limit. The log may take half.
const SHARE: u64 = 4;
/// A member without a limit is read as if it had this one.
const WITHOUT_LIMIT: u64 = 2 << 30;
/// An unknown limit is assumed to be the size of the data, within these bounds.
const ASSUMED: (u64, u64) = (256 << 20, 768 << 20);

/// The settings that limit the pages of a cluster. The default stands for an etcd whose settings are unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadLimits {
    memory_bytes: Option<u64>,
    request_bytes: Option<u64>,
}

impl ReadLimits {
    /// Adds a member, with its memory limit and its `--max-request-bytes`, if it has them. The strictest member counts.
    #[must_use]
    pub fn with_member(self, memory_bytes: Option<u64>, request_bytes: Option<u64>) -> Self {
        let memory_bytes = memory_bytes.unwrap_or(WITHOUT_LIMIT).min(self.memory_bytes.unwrap_or(u64::MAX));
        Self { memory_bytes: Some(memory_bytes), request_bytes: self.request_bytes.max(request_bytes) }
    }

    /// For unknown settings where no user waits, as in the check of a backup. It also spares members with very little memory.
    pub fn cautious(used_bytes: u64) -> Self {
        Self::default().with_member(Some(used_bytes.clamp(ASSUMED.0 / 2, ASSUMED.1)), None)
    }

    /// The most keys in one page, for a database in which so many bytes are in use.
    pub fn page_keys(self, used_bytes: u64) -> u64 {
        let memory_bytes = self.memory_bytes.unwrap_or(used_bytes.clamp(ASSUMED.0, ASSUMED.1));
        let answer_bytes = memory_bytes / SHARE / 2;
        // Old releases of etcd report 0.
        if (1..=answer_bytes).contains(&used_bytes) {
            return MOST_KEYS;
        }
        // Values that were written before the flag was lowered keep their size.
        let largest_value = self.request_bytes.unwrap_or_default().max(LARGEST_ENTRY);
        (answer_bytes / largest_value).saturating_sub(1).clamp(1, MOST_KEYS)
    }
}

#[cfg(test)]
mod tests {
    use super::ReadLimits;

    #[test]
    fn a_page_of_the_largest_values_takes_at_most_a_quarter_of_the_memory() {
        let keys = |mebibytes: u64, request, used: u64| {
            let limits = ReadLimits::default().with_member(Some(mebibytes << 20), request);
            limits.with_member(None, None).page_keys(used << 20)
        };
        assert_eq!([128, 512, 1024].map(|limit| keys(limit, None, 200)), [9, 41, 84]);
        assert_eq!([1 << 10, 10 << 20, u64::MAX].map(|bytes| keys(1024, Some(bytes), 200)), [84, 11, 1]);
        assert_eq!([0, 16, 17].map(|used| keys(128, None, used)), [9, 512, 9]);
        assert_eq!([44 << 20, 8 << 30].map(|used| ReadLimits::default().page_keys(used)), [20, 63]);
    }
}
