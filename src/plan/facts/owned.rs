//! Which Pods and volumes are this cluster's (I-11).

use crate::desired::Desired;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;

/// Whether a Pod belongs to this EtcdCluster. A Pod with a member's name may belong to another owner.
pub(crate) fn owns_pod(desired: &Desired, pod: &MemberPod) -> bool {
    pod.owner_uid.as_deref() == Some(desired.uid.as_str())
}

/// Whether a volume can run a member, now and later.
pub(crate) fn is_usable(desired: &Desired, volume: &Volume) -> bool {
    is_ours(desired, volume) && !volume.deleting
}

/// Whether a volume has the UID of this EtcdCluster. A volume that is being adopted does not have it yet.
pub(crate) fn is_labelled(desired: &Desired, volume: &Volume) -> bool {
    volume.cluster_uid.as_deref() == Some(desired.uid.as_str())
}

/// Whether a volume belongs to this EtcdCluster, or was adopted by it.
pub(crate) fn is_ours(desired: &Desired, volume: &Volume) -> bool {
    is_labelled(desired, volume) || (volume.cluster_uid.is_some() && volume.cluster_uid == desired.adopt)
}
