//! Why a Pod or volume is deleted, for the event. A healthy member restarts for a `RestartCause` instead.

use std::fmt;

#[derive(Clone, Copy)]
pub(super) enum PodDeletion<'a> {
    Ended {
        phase: &'a str,
    },
    BackupEdited,
    GuardNotMounted,
    DataComparison,
    MemberListChanged,
    CannotStart,
    NoRoomToDefragment,
    Adopted,
    Leaves,
    VolumeReused,
    MemberDown,
    MemberRemoved,
    MemberLeft,
    FailedBootstrap,
    Hibernation,
    /// The members stop for the EtcdRestore with this name.
    Restore(&'a str),
}

impl fmt::Display for PodDeletion<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Ended { phase } => {
                write!(formatter, "it has ended ({phase}) and is recreated on its volume")
            }
            Self::BackupEdited => write!(formatter, "spec.startFrom was edited"),
            Self::GuardNotMounted => write!(
                formatter,
                "its node cannot mount the guard from its image; in the new Pod an init container copies it"
            ),
            Self::DataComparison => write!(
                formatter,
                "etcd reports that some member's data differ: this member is restarted without etcd's own check, and serves no client until all members' data are compared"
            ),
            Self::MemberListChanged => {
                write!(formatter, "it is joining, and the member list has changed since it was created")
            }
            Self::CannotStart => {
                write!(formatter, "it cannot start, and the spec has changed since it was created")
            }
            Self::NoRoomToDefragment => write!(
                formatter,
                "its etcd defragments at every start, and the volume lacks the space for that; in the new Pod it does not"
            ),
            Self::Adopted => write!(formatter, "its volume is adopted, and the new Pod starts on its data"),
            Self::Leaves => {
                write!(formatter, "its member leaves the cluster, and first ends its clients' connections")
            }
            Self::VolumeReused => write!(
                formatter,
                "its member is replaced on the same volume, and must be stopped before it is removed"
            ),
            Self::MemberDown => write!(
                formatter,
                "its member does not answer and leaves the cluster, and must be stopped before it is removed"
            ),
            Self::MemberRemoved => {
                write!(formatter, "its member was removed, and a new one starts on its volume")
            }
            Self::MemberLeft => write!(formatter, "its member has left the cluster"),
            Self::FailedBootstrap => write!(formatter, "it belongs to a bootstrap that has failed"),
            Self::Hibernation => write!(formatter, "spec.state is Hibernated"),
            Self::Restore(restore) => write!(formatter, "the members stop for the EtcdRestore {restore}"),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum VolumeDeletion {
    WrongClass,
    Expired,
    NeverVoted,
    FailedBootstrap,
}

impl fmt::Display for VolumeDeletion {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(match self {
            Self::WrongClass => "it was never bound, and the spec has another storage class now",
            Self::Expired => "its member has left the cluster, and the time for which it was kept has passed",
            Self::NeverVoted => "its member never voted",
            Self::FailedBootstrap => "it belongs to a bootstrap that has failed, and never had a member",
        })
    }
}
