//! What a requested or running defragmentation means for a member.

use jiff::SignedDuration;
use quorate_api::cluster::DefragmentationStatus;

use crate::observed::member_pod::MemberPod;
use crate::observed::{Inputs, Observed};

/// The shortest time between routine defragmentations of a member: if space becomes free again and again, etcd needs that space.
pub(crate) const MIN_ROUTINE_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

pub(crate) fn recorded_defragmentation<'a>(
    observed: &'a Observed,
    name: &str,
) -> Option<&'a DefragmentationStatus> {
    observed.record.defragmentation.as_ref().filter(|record| record.member == name)
}

/// Whether this Pod must restart before its member is defragmented, in order to close its clients' connections.
pub(crate) fn must_restart(observed: &Observed, name: &str, pod: &MemberPod) -> bool {
    recorded_defragmentation(observed, name)
        .is_some_and(|record| record.restart_pod_uid.as_ref() == Some(&pod.uid))
}

/// Whether a member stays out of the Service for its defragmentation.
pub(crate) fn is_withdrawn(Inputs { desired, observed }: Inputs, name: &str) -> bool {
    let restarts = observed.pods.get(name).is_some_and(|pod| must_restart(observed, name, pod));
    recorded_defragmentation(observed, name).is_some()
        && !restarts
        && observed.record.voters(&desired.name) > 1
}

/// Whether a member may be unresponsive only because it is being defragmented, possibly by another operator.
pub(crate) fn may_be_defragmenting(observed: &Observed, name: &str, pod: &MemberPod) -> bool {
    recorded_defragmentation(observed, name).is_some()
        && pod.running
        && !pod.deleting
        && !pod.has_fallen_silent()
}

/// Whether a user has requested a defragmentation of this member. A request expires, so that an annotation which stays in Git does not
/// apply to later members.
pub(crate) fn is_requested(Inputs { desired, observed }: Inputs, name: &str) -> bool {
    desired.defragmentation_request.is_some_and(|at| {
        at <= observed.now
            && observed.now.duration_since(at) < MIN_ROUTINE_INTERVAL
            && observed.record.defragmented.get(name).is_none_or(|last| *last < at)
    })
}
