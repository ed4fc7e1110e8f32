//! Plans: what a scan would change, and the hash by which a user approves that.

use quorate_report::mirror::status::WaitingPlan;

use super::resync::{Counts, Differing};
use crate::store::json::short_digest;
use crate::store::saved::MAX_SAVED_BYTES;
use crate::text::{hidden_names, shown};

/// Hex digits of a plan's hash: enough that no other plan is approved by chance, few enough to type.
const HASH_DIGITS: usize = 12;
/// Begins the hash of a plan whose values cannot be saved. With such a hash a user states that there is a backup.
const BACKED_UP: &str = "backed-up-";
/// Limit of the keys that a plan names.
const MAX_NAMES: usize = 100;
/// Limit of the characters of a name.
const MAX_NAME_LENGTH: usize = 256;
/// Limit of the keys that a message names.
const MAX_NAMES_IN_MESSAGE: usize = 10;
/// Bytes that a saved value needs beside its key and itself.
const SAVED_OVERHEAD_BYTES: usize = 64;
/// Largest key and value that can be saved under a longer name, given etcd's default limit of 1.5 MiB.
const MAX_SAVED_ENTRY_BYTES: usize = 1_500_000;

/// The size of values that are to be saved.
#[derive(Clone, Copy, Debug, Default)]
pub struct SavedSize {
    total: usize,
    largest: usize,
}

impl SavedSize {
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        let bytes = key.len() + value.len() + SAVED_OVERHEAD_BYTES;
        self.total += bytes;
        self.largest = self.largest.max(bytes);
    }

    /// Whether one approval can save the values.
    pub fn fits(self) -> bool {
        self.total <= MAX_SAVED_BYTES && self.largest <= MAX_SAVED_ENTRY_BYTES
    }

    /// The hash of a plan that discards these values, from its hex digits.
    pub fn hash(self, digits: &str) -> String {
        if self.fits() { digits.to_owned() } else { format!("{BACKED_UP}{digits}") }
    }
}

/// Collects the differences of a plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub counts: Counts,
    discarded: Vec<String>,
    added: Vec<String>,
    size: SavedSize,
    /// Sum of a checksum of each target key that the plan depends on, with its revision.
    pins: u64,
}

impl Tally {
    pub(crate) fn add(&mut self, key: &Differing) {
        self.counts.add(std::slice::from_ref(key));
        let names = if key.discards() { &mut self.discarded } else { &mut self.added };
        if names.len() < MAX_NAMES {
            names.push(short_name(&key.target));
        }
        if key.discards() {
            self.size.add(&key.target, &key.held);
        }
    }

    /// Makes the plan's hash depend on this state of a target key.
    pub(crate) fn pin(&mut self, key: &[u8], modified: i64) {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(key), &modified.to_be_bytes());
        self.pins = self.pins.wrapping_add(u64::from(checksum) << 32 ^ modified.cast_unsigned());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.discarded.is_empty() && self.added.is_empty()
    }

    /// The plan. `scope` is all else that its approval rests on.
    pub(crate) fn plan(&self, scope: &str) -> WaitingPlan {
        WaitingPlan {
            hash: self.size.hash(&short_digest(&format!("{} {scope}", self.pins), HASH_DIGITS)),
            adds: self.counts.missing,
            overwrites: self.counts.differing,
            deletes: self.counts.extra,
            keys: self.discarded.iter().chain(&self.added).take(MAX_NAMES).cloned().collect(),
        }
    }
}

/// A key as text of limited length.
pub(crate) fn short_name(key: &[u8]) -> String {
    let name = shown(key);
    name.get(..MAX_NAME_LENGTH).map_or_else(|| name.clone(), |start| format!("{start}…"))
}

/// Whether a request for a resync has the form of a plan's hash.
pub(crate) fn is_hash(request: &str) -> bool {
    let digits = request.strip_prefix(BACKED_UP).unwrap_or(request);
    digits.len() == HASH_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether the approval of the plan with this hash saves the values that it discards.
pub fn saves_values(hash: &str) -> bool {
    !hash.starts_with(BACKED_UP)
}

/// The plan with the parent prefixes of its keys instead of their names.
pub(crate) fn without_keys(plan: &WaitingPlan) -> WaitingPlan {
    WaitingPlan { keys: hidden_names(&plan.keys), ..plan.clone() }
}

/// The first keys of a plan, for a message.
pub fn name_keys(plan: &WaitingPlan) -> String {
    let named: Vec<&str> = plan.keys.iter().take(MAX_NAMES_IN_MESSAGE).map(String::as_str).collect();
    let is_complete = plan.adds + plan.overwrites + plan.deletes <= named.len() as u64;
    format!("{}{}", named.join(", "), if is_complete { "" } else { ", …" })
}

/// What a plan does, to follow "would".
pub fn describe(plan: &WaitingPlan) -> String {
    let WaitingPlan { adds, overwrites, deletes, .. } = plan;
    let keys = if plan.keys.is_empty() { String::new() } else { format!(" ({})", name_keys(plan)) };
    format!("put {adds} keys, overwrite {overwrites} and delete {deletes}{keys}")
}

/// What becomes of the values that a plan discards, as a sentence that follows another one; empty if it discards none.
pub fn describe_saving(plan: &WaitingPlan) -> &'static str {
    match (plan.overwrites + plan.deletes, saves_values(&plan.hash)) {
        (0, _) => "",
        (_, true) => ". An approval saves the old values, and quorate mirror lost prints them",
        (_, false) => ". The old values are too large to be saved, so back up the target before you approve",
    }
}
