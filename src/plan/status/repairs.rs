//! `status.repairs`.

use jiff::Timestamp;
use quorate_api::repair::{Repair, RepairCause, RepairsStatus};
use quorate_api::replacement::Phase;

use crate::facts::replacement::RunningReplacement;
use crate::observed::Observed;
use crate::observed::member_volume::Intent;
use crate::observed::replacement::Replacement;

/// Adds the repairs that are newer than the last counted one. The counts are in the status, so that they outlast both the operator
/// and the EtcdMemberReplacements.
pub(crate) fn count_new_repairs(
    mut status: Option<RepairsStatus>,
    observed: &Observed,
) -> Option<RepairsStatus> {
    let sort_key = |repair: &Repair| (repair.time.parse::<Timestamp>().ok(), repair.replacement.clone());
    // A repair is complete without a start if a user's replacement has removed the member first.
    let happened = |one: &&Replacement| one.has_started() || one.phase() == Phase::Complete;
    let is_new =
        |repair: &Repair| status.as_ref().is_none_or(|status| status.last.member_id != repair.member_id);
    let rebuilt = without_replacement(observed).filter(is_new);
    for repair in observed
        .objects
        .replacements
        .iter()
        .filter(happened)
        .filter_map(|one| one.repair.as_ref())
        .chain(&rebuilt)
    {
        let RepairsStatus { counts, last } = status.get_or_insert_default();
        if sort_key(repair) <= sort_key(last) {
            continue;
        }
        // Another attempt to repair the same member is not counted again.
        if repair.member_id != last.member_id {
            let count = counts.entry(repair.cause.clone()).or_default();
            *count = count.saturating_add(1);
        }
        last.clone_from(repair);
    }
    status
}

/// The repair of a witness whose data are discarded, if it has no EtcdMemberReplacement. A member that has only copied those data
/// counts as no further failure.
fn without_replacement(observed: &Observed) -> Option<Repair> {
    let record = &observed.record;
    let (name, id) = record.members.iter().find(|(name, id)| {
        let is_wiped =
            observed.volumes.get(*name).is_some_and(|volume| volume.intent == Some(Intent::Wipe(**id)));
        is_wiped && record.is_discarded(**id) && record.is_witness(**id)
    })?;
    RunningReplacement::of(observed).is_none_or(|replacement| replacement.id != *id).then(|| Repair {
        time: observed.now.to_string(),
        member: name.clone(),
        member_id: id.to_string(),
        node: observed.pods.get(name).and_then(|pod| pod.node.clone()),
        cause: RepairCause::DataDiffer.to_string(),
        message: "its data differ from those that are kept".to_owned(),
        replacement: String::new(),
    })
}
