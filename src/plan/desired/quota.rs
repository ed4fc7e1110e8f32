//! The quota that the members' databases get: the spec's, as soon as the members' volumes are larger than it.
//!
//! **Invariants:**
//! - No member gets a quota that the smallest volume of a member cannot hold. All members have the same data, so the smallest
//!   volume would be full first, and the others soon after. Until the volumes have grown, members keep the quota that they have.
//! - No member gets a lower quota before the databases are known to fit into it: etcd would refuse all writes.
//! - An upgrade of Quorate restarts no member: running Pods of 0.1.0 (format 1) keep their quota even if it exceeds their volumes.

use super::Desired;
use crate::observed::drift::Drift;
use crate::observed::{Inputs, Observed};

/// The space that etcd needs for its log beside the database. Used only if the members' current quota is unknown.
const WAL_RESERVE_BYTES: u64 = 200 << 20;

/// Name and size in bytes of the smallest volume of a member.
pub(crate) fn smallest_volume(inputs: Inputs<'_>) -> Option<(&str, u64)> {
    let Inputs { desired, observed } = inputs;
    let members = observed.record.member_names(&desired.name);
    let volumes = observed.volumes.iter().filter(|(name, _)| members.contains(name));
    let sizes = volumes.filter_map(|(name, volume)| Some((name.as_str(), volume.bytes()?)));
    sizes.min_by_key(|(_, bytes)| *bytes)
}

/// Size in bytes of the largest database of the members that answer.
pub(crate) fn largest_database(observed: &Observed) -> Option<u64> {
    observed.known_answers().filter_map(|(_, answer)| u64::try_from(answer.db_size_bytes).ok()).max()
}

/// The largest quota in bytes that members of the recorded cluster have, or had last.
pub(crate) fn quota_of_members(observed: &Observed) -> Option<u64> {
    let record = &observed.record;
    let quotas = record.members.keys().filter_map(|name| observed.pods.get(name)?.quota);
    if record.cluster_id.is_some() { quotas.max().or(record.member_quota) } else { None }
}

/// The members' current quota, if they must keep it because their data may not fit into the spec's lower one.
fn quota_kept_for_data(desired: &Desired, observed: &Observed) -> Option<u64> {
    let current = quota_of_members(observed).filter(|current| *current > desired.quota_bytes)?;
    // While the only member restarts for the lower quota, no member reports its size.
    let did_fit = observed.record.member_quota.is_some_and(|quota| quota <= desired.quota_bytes);
    let fits = largest_database(observed).map_or(did_fit, |bytes| bytes < desired.quota_bytes / 10 * 9);
    // An edit from before an upgrade of Quorate waits for the user. Changing the quota would look like a new edit.
    let edit_awaits_user =
        observed.pods.values().any(|pod| Drift::of(desired, pod) == Some(Drift::EditedBefore));
    (!fits && !edit_awaits_user).then_some(current)
}

/// The spec, with the quota adjusted to what the members' data and volumes permit now.
pub fn fitting(desired: Desired, observed: &Observed) -> Desired {
    if let Some(quota_bytes) = quota_kept_for_data(&desired, observed) {
        let lower_quota = Some(desired.quota_bytes);
        return Desired { quota_bytes, lower_quota, ..desired }.without_cached_hashes();
    }
    let smallest = smallest_volume(Inputs { desired: &desired, observed }).map(|(_, bytes)| bytes);
    let Some(smallest) = smallest.filter(|smallest| *smallest <= desired.quota_bytes) else { return desired };
    let quotas = || observed.pods.values().filter_map(|pod| pod.quota).chain(quota_of_members(observed));
    let current = quotas().filter(|quota| *quota < smallest).max();
    // Pods of 0.1.0 (format 1) may already run with a quota that exceeds their volumes.
    if current.is_none() && quotas().any(|quota| quota == desired.quota_bytes) {
        return desired;
    }
    let quota_bytes = current.unwrap_or_else(|| smallest.saturating_sub(WAL_RESERVE_BYTES).max(smallest / 2));
    Desired { quota_bytes, ..desired }.without_cached_hashes()
}

/// The effective quota in bytes: the smallest of any member, because etcd refuses all writes when one member reaches its quota.
pub fn effective_quota(inputs: Inputs) -> u64 {
    let Inputs { desired, observed } = inputs;
    let quotas = observed.record.members.keys().filter_map(|name| observed.pods.get(name)?.quota);
    quotas.min().unwrap_or(desired.quota_bytes)
}
