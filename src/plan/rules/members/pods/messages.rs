//! What users read about the volume and the Pod of a member.

use quorate_etcd::MemberId;
use quorate_etcd::survey::Answer;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::observed::member_volume::Volume;

#[derive(Debug, thiserror::Error)]
pub(super) enum MemberState<'a> {
    #[error(
        "All volumes of the cluster are gone ({missing}). Nothing is started empty. Unless a retained PersistentVolume has the data, restore a backup: `kubectl quorate restore {cluster} -n {namespace} --at latest` shows how; without a schedule, add --from. Or delete this EtcdCluster, with spec.deletionProtection false, and recreate it."
    )]
    AllVolumesLost { cluster: &'a str, namespace: &'a str, missing: usize },
    #[error(
        "The volume {name} is gone, and the member's data with it. The member is not started empty, because it has voted. It is replaced by one with a new volume as soon as the others have quorum and spec.repair allows it."
    )]
    VolumeGone { name: &'a str },
    /// `owner` is the UID of the volume's EtcdCluster, and `uid` that of this one.
    #[error(
        "The volume {name} belongs to {owner}, not to this EtcdCluster ({uid}). It is not mounted, changed or deleted. Delete it if you do not need its data."
    )]
    VolumeForeign { name: &'a str, owner: &'a str, uid: &'a str },
    #[error("The volume {name} is being deleted. Its member has not voted yet, so a new volume is created.")]
    UnusedVolumeDeleting { name: &'a str },
    #[error(
        "The volume {name} is being deleted, and exists only as long as its Pod runs. Keep the Pod running. The member is replaced by one with a new volume while all members are healthy and spec.repair allows it."
    )]
    VolumeDeleting { name: &'a str },
    #[error(
        "The volume {name} is being deleted, and exists only as long as its Pod runs. During a handover the member is replaced when you delete that Pod. Do so while all other voters are healthy."
    )]
    VolumeDeletingBesideGuests { name: &'a str },
    #[error("The volume {name} grows from {} to {wanted}.", .volume.requested)]
    VolumeGrows { name: &'a str, volume: &'a Volume, wanted: &'a str },
    #[error("The volume {name} has {}, and the data need a quota whose volumes have {wanted}, but its storage class {class} does not allow volume expansion. Allow that in the class, or replace the member: kubectl quorate replace {cluster} {name} --size {wanted}.", .volume.requested)]
    VolumeBelowQuota { name: &'a str, cluster: &'a str, volume: &'a Volume, class: &'a str, wanted: &'a str },
    #[error("The volume {name} has {}, spec.storage.size is {wanted}, but its storage class {class} does not allow volume expansion. The member keeps its volume, and new members get {wanted}. Set spec.storage.size back, allow volume expansion in the class, or replace the members (kubectl quorate replace).", .volume.requested)]
    VolumeBelowSpec { name: &'a str, volume: &'a Volume, class: &'a str, wanted: &'a str },
    #[error("The storage driver refuses to expand the volume {name} to {}; `kubectl describe pvc {name}` says why. The member keeps running. Lower spec.storage.size or spec.maintenance.growQuotaTo again.", .volume.requested)]
    ExpansionRefused { name: &'a str, volume: &'a Volume },
    #[error("{name} reports that it is member {} of cluster {}, but it should be {expected}. It is not recorded and serves no client. Check how it was started.", .answer.member_id, .answer.cluster_id)]
    OtherIdentity { name: &'a str, answer: &'a Answer, expected: MemberId },
    #[error("The Pod {name} was gone. It is recreated on its volume.")]
    PodRecreated { name: &'a str },
    #[error(
        "A Pod {name} of another owner exists. The operator waits until it is gone. Delete it if its owner does not."
    )]
    PodForeign { name: &'a str },
    #[error("The Pod {name} is being deleted. After that it is recreated on its volume.")]
    PodDeleting { name: &'a str },
    #[error("{name} does not vote yet, and gets no Pod until the voter {voter} has a node.")]
    GivesWay { name: &'a str, voter: &'a str },
}

impl From<MemberState<'_>> for Finding {
    fn from(state: MemberState) -> Self {
        use MemberState as State;
        match state {
            State::AllVolumesLost { .. } => Self::stalled(ClusterReason::AllMembersLost, state),
            State::VolumeGone { name } => Self::stalled(ClusterReason::VolumeMissing, state).about(name),
            State::VolumeForeign { name, .. } => {
                Self::stalled(ClusterReason::ForeignVolume, state).about(name)
            }
            State::UnusedVolumeDeleting { name } => {
                Self::waiting(ClusterReason::VolumeTerminating, state).about(name)
            }
            State::VolumeDeleting { name } | State::VolumeDeletingBesideGuests { name } => {
                Self::stalled(ClusterReason::VolumeTerminating, state).about(name)
            }
            State::VolumeGrows { name, .. } => Self::waiting(ClusterReason::VolumeGrowing, state).about(name),
            State::VolumeBelowQuota { name, .. }
            | State::VolumeBelowSpec { name, .. }
            | State::ExpansionRefused { name, .. } => {
                Self::stalled(ClusterReason::VolumeCannotGrow, state).about(name)
            }
            State::OtherIdentity { name, .. } => {
                Self::stalled(ClusterReason::ClusterIDMismatch, state).about(name)
            }
            State::PodRecreated { name } | State::PodDeleting { name } => {
                Self::waiting(ClusterReason::Recovering, state).about(name)
            }
            State::GivesWay { name, .. } => Self::waiting(ClusterReason::Scaling, state).about(name),
            State::PodForeign { name } => Self::waiting(ClusterReason::Deleting, state).about(name),
        }
    }
}
