//! The reasons that a cluster's findings can have, and which work each of them blocks.

use std::fmt;

use quorate_api::reason::Reason;

/// Which interruptions of a serving member have to wait ([`crate::waits`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blocks {
    Nothing,
    Restarts,
    /// Restarts and defragmentations.
    Everything,
}

/// Declares [`ClusterReason`] from one table, in which each reason stands under what it blocks.
macro_rules! cluster_reasons {
    ($($blocks:ident: [$($name:ident,)*])*) => {
        /// The reason of a finding about an EtcdCluster. Each converts into the [`Reason`] of the same name, which describes it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ClusterReason {
            $($($name,)*)*
        }

        impl ClusterReason {
            pub const ALL: &[Self] = &[$($(Self::$name,)*)*];

            /// What is blocked while the cluster is stalled for this reason.
            pub(crate) fn blocks(self) -> Blocks {
                match self {
                    $($(Self::$name)|* => Blocks::$blocks,)*
                }
            }
        }

        impl From<ClusterReason> for Reason {
            fn from(reason: ClusterReason) -> Self {
                match reason {
                    $($(ClusterReason::$name => Self::$name,)*)*
                }
            }
        }
    };
}

cluster_reasons! {
    // A member, or its data, are in doubt. So the cluster cannot do without another one.
    Everything: [
        QuorumLost, AllMembersLost, VolumeMissing, ForeignVolume, DataLost, RolledBack, WalDamaged, VolumeInUse,
        VolumeUnwritable, VolumeFull, EtcdFailed, ClusterIDMismatch, UnknownMember, RemovedByOthers, CorruptAlarm,
        DataDiffer, InvariantViolated,
    ]
    // A running member serves, but a new Pod might lack its files, its volume or its peers.
    Restarts: [
        SecretDamaged, CertificateExpired, CertificateRefused, NameTaken, VolumeTerminating, NameUnresolved,
        AddressTranslated, BadConfiguration,
    ]
    // Members that serve are not affected, or the interruption is the remedy.
    Nothing: [
        Recovering, MemberDown, MemberIll, MemberSlow, MemoryLow, RestoreFailed, Unschedulable,
        ImagePullFailed, StorageClassMissing, VolumeUnbound, CertificateExpiring, AuthPending, InvalidSpec, Scaling,
        MembershipRefused, VolumeGrowing, VolumeCannotGrow, VolumeRetired, Replacing, RepairRefused, RollingOut,
        RollOutStopped, RollOutPending, Defragmenting, Defragmented, DefragmentationFailed, Hibernated, Hibernating,
        HandingOver, Trying, WaitingForGuest, HandedOver, HandoverRefused, OthersBehindAlias, NothingToAdopt,
        NoSpaceAlarm, ComparingData, Deleting, ReconcileError, BootstrapRestarted, BackupRunning, NotEnforced,
    ]
}

/// The reasons of a Pod that waits for its node, volume or image.
pub(crate) const PENDING_POD: [ClusterReason; 3] =
    [ClusterReason::Unschedulable, ClusterReason::VolumeUnbound, ClusterReason::ImagePullFailed];

impl fmt::Display for ClusterReason {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        Reason::from(*self).fmt(formatter)
    }
}
