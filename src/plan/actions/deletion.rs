//! Why a Pod or volume is deleted, as the event reports it. A healthy member restarts for a `RestartCause` instead.

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum PodDeletion<'a> {
    #[error("it has ended ({phase}) and is recreated on its volume")]
    Ended { phase: &'a str },
    #[error("spec.startFrom was edited")]
    BackupEdited,
    #[error("its node cannot mount the guard from its image; in the new Pod an init container copies it")]
    GuardNotMounted,
    #[error(
        "etcd reports that some member's data differ: this member is restarted without etcd's own check, and serves no client until all members' data are compared"
    )]
    DataComparison,
    #[error("it is joining, and the member list has changed since it was created")]
    MemberListChanged,
    #[error("it cannot start, and the spec has changed since it was created")]
    CannotStart,
    #[error(
        "its etcd defragments at every start, and the volume lacks the space for that; in the new Pod it does not"
    )]
    NoSpaceToDefragment,
    #[error("it does not vote, and the voter {0} needs a node first")]
    GivesWay(&'a str),
    #[error("its volume is adopted, and the new Pod starts on its data")]
    Adopted,
    #[error("its member leaves the cluster, and first ends its clients' connections")]
    Leaves,
    #[error("its member is replaced on the same volume, and must be stopped before it is removed")]
    VolumeReused,
    #[error("its member does not answer and leaves the cluster, and must be stopped before it is removed")]
    MemberDown,
    #[error("its member was removed, and a new one starts on its volume")]
    MemberRemoved,
    #[error("its member has left the cluster")]
    MemberLeft,
    #[error("it belongs to a bootstrap that has failed")]
    FailedBootstrap,
    #[error("spec.state is Hibernated")]
    Hibernation,
    /// The members stop for the EtcdRestore with this name.
    #[error("the members stop for the EtcdRestore {0}")]
    Restore(&'a str),
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum VolumeDeletion {
    #[error("it was never bound, and the spec has another storage class, size or access mode now")]
    WrongRequest,
    #[error("its member has left the cluster, and the time for which it was kept has passed")]
    Expired,
    #[error("its member never voted")]
    NeverVoted,
    #[error("it belongs to a bootstrap that has failed, and never had a member")]
    FailedBootstrap,
}
