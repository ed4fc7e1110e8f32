//! Raises the quota of a database that needs more space than it has, up to `spec.maintenance.growQuotaTo`.
//!
//! Only used space counts, because free pages are reclaimed by defragmentation (the rule `defragmentation`). First the volumes
//! grow, if they are too small for the next quota; then the quota is recorded, and it is rolled out like an edit of the spec.

use quorate_api::quantity::parse_bytes;

use crate::desired::volume_for;
use crate::observed::Inputs;

/// The quota that the database needs next, up to `growQuotaTo`. It grows by a half each time, until a fifth of it is free.
pub(crate) fn next_quota(inputs: Inputs) -> Option<u64> {
    let Inputs { desired, observed } = inputs;
    let limit = parse_bytes(desired.spec.maintenance.grow_quota_to.as_ref()?).ok()?;
    let used_bytes = observed.known_answers().map(|(_, answer)| answer.db_used_bytes).max()?;
    let used_bytes = u64::try_from(used_bytes).unwrap_or_default();
    let mut quota = desired.quota_bytes;
    while quota < limit && used_bytes >= quota / 10 * 8 {
        quota = (quota / 2 * 3).clamp(quota + 1, limit);
    }
    (quota > desired.quota_bytes).then_some(quota)
}

/// The grown quota to record: the next quota, as soon as every volume is large enough for it. A grown quota is dropped once the spec's
/// quota has reached it.
pub(crate) fn quota_to_record(inputs: Inputs) -> Option<u64> {
    let Inputs { desired, observed } = inputs;
    let fits = |quota: &u64| {
        let mut volumes = observed.record.members.keys().filter_map(|name| observed.volumes.get(name));
        volumes.all(|volume| volume.bytes().is_some_and(|bytes| bytes >= volume_for(*quota)))
    };
    let recorded_quota = if desired.grown_quota().is_some() { observed.record.grown_quota } else { None };
    next_quota(inputs).filter(fits).or(recorded_quota)
}

/// The size in bytes that every volume needs for the quota, if that has grown or is to grow.
pub(crate) fn needed_volume_bytes(inputs: Inputs) -> Option<u64> {
    next_quota(inputs).or(inputs.desired.grown_quota()).map(volume_for)
}
