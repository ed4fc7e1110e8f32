//! What users read about the volume and the Pod of a member.

use std::fmt;

use quorate_api::reason::Reason;
use quorate_etcd::MemberId;
use quorate_etcd::survey::Answer;

use crate::observed::member_volume::Volume;
use crate::rules::finding::IntoFinding;

pub(super) struct AllVolumesLost<'a> {
    pub(super) cluster: &'a str,
    pub(super) volumes: usize,
}

impl IntoFinding for AllVolumesLost<'_> {
    fn reason(&self) -> Reason {
        Reason::AllMembersLost
    }

    fn is_stalled(&self) -> bool {
        true
    }
}

impl fmt::Display for AllVolumesLost<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Self { cluster, volumes: missing } = self;
        write!(
            formatter,
            "All {missing} volumes of the cluster are gone, and its data with them. Nothing is started empty. Delete this EtcdCluster, and recreate it with a backup in spec.startFrom. `kubectl quorate backups {cluster}` lists them."
        )
    }
}

pub(super) enum MemberState<'a> {
    VolumeGone,
    /// With the UIDs of the volume's EtcdCluster and of this one.
    VolumeForeign {
        owner: Option<&'a str>,
        uid: &'a str,
    },
    /// The member has not voted yet.
    UnusedVolumeDeleting,
    VolumeDeleting,
    VolumeGrows {
        volume: &'a Volume,
        wanted: &'a str,
    },
    VolumeBelowQuota {
        cluster: &'a str,
        volume: &'a Volume,
        class: &'a str,
        wanted: &'a str,
    },
    VolumeBelowSpec {
        volume: &'a Volume,
        class: &'a str,
        wanted: &'a str,
    },
    OtherIdentity {
        answer: &'a Answer,
        expected: MemberId,
    },
    PodRecreated,
    PodForeign,
    PodDeleting,
}

impl<'a> MemberState<'a> {
    pub(super) fn of(self, name: &'a str) -> MemberReport<'a> {
        MemberReport { name, state: self }
    }
}

pub(super) struct MemberReport<'a> {
    name: &'a str,
    state: MemberState<'a>,
}

impl IntoFinding for MemberReport<'_> {
    fn reason(&self) -> Reason {
        match self.state {
            MemberState::VolumeGone => Reason::VolumeMissing,
            MemberState::VolumeForeign { .. } => Reason::ForeignVolume,
            MemberState::UnusedVolumeDeleting | MemberState::VolumeDeleting => Reason::VolumeTerminating,
            MemberState::VolumeGrows { .. } => Reason::VolumeGrowing,
            MemberState::VolumeBelowQuota { .. } | MemberState::VolumeBelowSpec { .. } => {
                Reason::VolumeCannotGrow
            }
            MemberState::OtherIdentity { .. } => Reason::ClusterIDMismatch,
            MemberState::PodRecreated | MemberState::PodDeleting => Reason::Recovering,
            MemberState::PodForeign => Reason::Deleting,
        }
    }

    fn is_stalled(&self) -> bool {
        match self.state {
            MemberState::VolumeGone
            | MemberState::VolumeForeign { .. }
            | MemberState::VolumeDeleting
            | MemberState::VolumeBelowQuota { .. }
            | MemberState::VolumeBelowSpec { .. }
            | MemberState::OtherIdentity { .. } => true,
            MemberState::UnusedVolumeDeleting
            | MemberState::VolumeGrows { .. }
            | MemberState::PodRecreated
            | MemberState::PodForeign
            | MemberState::PodDeleting => false,
        }
    }

    fn member(&self) -> Option<&str> {
        Some(self.name)
    }
}

impl fmt::Display for MemberReport<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let name = self.name;
        match self.state {
            MemberState::VolumeGone => write!(
                formatter,
                "The volume {name} is gone, and the member's data with it. The member is not started empty, because it has voted. It is replaced by one with a new volume as soon as the others have quorum and spec.repair allows it."
            ),
            MemberState::VolumeForeign { owner, uid } => {
                let owner = owner.unwrap_or("an unknown owner");
                write!(
                    formatter,
                    "The volume {name} belongs to {owner}, not to this EtcdCluster ({uid}). It is not mounted, changed or deleted. Delete it if you do not need its data."
                )
            }
            MemberState::UnusedVolumeDeleting => write!(
                formatter,
                "The volume {name} is being deleted. Its member has not voted yet, so a new volume is created."
            ),
            MemberState::VolumeDeleting => write!(
                formatter,
                "The volume {name} is being deleted, and exists only as long as its Pod runs. Keep the Pod running. The member is replaced by one with a new volume while all members are healthy and spec.repair allows it."
            ),
            MemberState::VolumeGrows { volume, wanted } => {
                write!(formatter, "The volume {name} grows from {} to {wanted}.", volume.requested)
            }
            MemberState::VolumeBelowQuota { cluster, volume, class, wanted } => write!(
                formatter,
                "The volume {name} has {}, and the data need a quota whose volumes have {wanted}, but its storage class {class} does not allow volume expansion. Allow that in the class, or replace the member: kubectl quorate replace {cluster} {name} --size {wanted}.",
                volume.requested
            ),
            MemberState::VolumeBelowSpec { volume, class, wanted } => write!(
                formatter,
                "The volume {name} has {}, spec.storage.size is {wanted}, but its storage class {class} does not allow volume expansion. The member keeps its volume, and new members get {wanted}. Set spec.storage.size back, allow volume expansion in the class, or replace the members (kubectl quorate replace).",
                volume.requested
            ),
            MemberState::OtherIdentity { answer, expected } => write!(
                formatter,
                "{name} reports that it is member {} of cluster {}, but it should be {expected}. It is not recorded and serves no client. Check how it was started.",
                answer.member_id, answer.cluster_id
            ),
            MemberState::PodRecreated => {
                write!(formatter, "The Pod {name} was gone. It is recreated on its volume.")
            }
            MemberState::PodForeign => write!(
                formatter,
                "A Pod {name} of another owner exists. The operator waits until it is gone. Delete it if its owner does not."
            ),
            MemberState::PodDeleting => write!(
                formatter,
                "The Pod {name} is being deleted. After that it is recreated on its volume."
            ),
        }
    }
}
