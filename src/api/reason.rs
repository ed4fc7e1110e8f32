//! All reasons that conditions, events and metrics can have.
//!
//! **Invariant:** `docs/operations.md` has a heading for each reason (a test compares them).

/// Declares the reasons, and the list of all of them.
macro_rules! reasons {
    ($($(#[$text:meta])* $reason:ident,)*) => {
        /// The reason for a condition or an event. It is printed as it is spelt here, and users may rely on it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Reason {
            $($(#[$text])* $reason,)*
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &[Self] = &[$(Self::$reason,)*];
        }
    };
}

reasons! {
    /// Everything is as it should be.
    Healthy,
    /// The cluster starts for the first time.
    Bootstrapping,
    /// Pods are recreated on their volumes.
    Recovering,
    /// A member is down; the others have quorum.
    MemberDown,
    /// A running member lacks its disk, CPU, network or memory.
    MemberIll,
    /// A member is much slower than the others.
    MemberSlow,
    /// A member is close to its memory limit.
    MemoryLow,
    /// Too few voters answer.
    QuorumLost,
    /// Members answer, but none of them sees a leader.
    NoLeader,
    /// No member answers the operator, although Pods are ready.
    Unreachable,
    /// All volumes of the cluster are gone.
    AllMembersLost,
    /// A member's volume is gone.
    VolumeMissing,
    /// A member's volume is being deleted.
    VolumeTerminating,
    /// A volume, or the data on it, belongs to another EtcdCluster or member.
    ForeignVolume,
    /// The guard found that the member's data are missing.
    DataLost,
    /// The guard found data that are older than the member had before.
    RolledBack,
    /// The guard found damage in the write-ahead log.
    WalDamaged,
    /// Another process uses the volume.
    VolumeInUse,
    /// The member's DNS name does not resolve to its Pod's address.
    NameUnresolved,
    /// Members refuse each other, because their addresses are translated on the way.
    AddressTranslated,
    /// The guard cannot read or write the volume.
    VolumeUnwritable,
    /// The guard was given invalid settings.
    BadConfiguration,
    /// The backup from which the cluster starts cannot be restored.
    RestoreFailed,
    /// The etcd process has ended by itself.
    EtcdFailed,
    /// A member's volume is full, so etcd cannot run.
    VolumeFull,
    /// The scheduler finds no node for the Pod.
    Unschedulable,
    /// The image cannot be pulled.
    ImagePullFailed,
    /// The storage class does not exist.
    StorageClassMissing,
    /// The volume cannot be bound.
    VolumeUnbound,
    /// A Secret cannot be used.
    SecretDamaged,
    /// A certificate expires soon.
    CertificateExpiring,
    /// A certificate has expired.
    CertificateExpired,
    /// The CAs are being replaced.
    AuthorityRotating,
    /// The CAs were replaced.
    AuthorityRotated,
    /// etcd's access control does not match `spec.auth` yet.
    AuthPending,
    /// etcd's access control was turned on.
    AuthEnabled,
    /// etcd's access control was turned off.
    AuthDisabled,
    /// The spec is invalid.
    InvalidSpec,
    /// Members join or leave, because `spec.replicas` was changed.
    Scaling,
    /// etcd refuses a change of its member list for now.
    MembershipRefused,
    /// The member list was changed, or the leadership was moved.
    MembershipChanged,
    /// A volume is being expanded.
    VolumeGrowing,
    /// The storage class does not allow volume expansion.
    VolumeCannotGrow,
    /// The volume of a member that has left the cluster is kept.
    VolumeRetired,
    /// A member is being replaced.
    Replacing,
    /// A member was replaced.
    Replaced,
    /// A replacement waits for its turn.
    ReplacementPending,
    /// A replacement is impossible; nothing was changed.
    ReplacementRejected,
    /// A replacement was started and could not be finished.
    ReplacementFailed,
    /// The operator replaces a member that has failed.
    RepairStarted,
    /// A member should be replaced, but the operator does not do it by itself.
    RepairRefused,
    /// Members are restarted one at a time, because the spec was edited or a user requested it.
    RollingOut,
    /// etcd does not start with the edited spec, so no member is restarted for it.
    RollOutStopped,
    /// Some members run an older spec until a user requests their restart.
    RollOutPending,
    /// A member is being defragmented, and serves no client meanwhile.
    Defragmenting,
    /// A member was defragmented.
    Defragmented,
    /// A member should be defragmented, but that has failed, or its volume lacks the space.
    DefragmentationFailed,
    /// The members are stopped, because `spec.state` is Hibernated.
    Hibernated,
    /// The members will stop when they have finished what they are doing.
    Hibernating,
    /// No progress within `spec.progressDeadline`.
    ProgressDeadlineExceeded,
    /// A member reports another cluster ID or member ID than recorded.
    ClusterIDMismatch,
    /// etcd's member list has a member that Quorate did not add.
    UnknownMember,
    /// Members join the guests of a handover, or leave them.
    HandingOver,
    /// Members run beside the guests, which alone keep quorum.
    Trying,
    /// A handover waits until the user has stopped a guest, or has brought one back.
    WaitingForGuest,
    /// A handover is complete: only members or only guests are left.
    HandedOver,
    /// A handover cannot begin or continue.
    HandoverRefused,
    /// Another client has removed a member during a handover.
    RemovedByOthers,
    /// The Service of an alias also leads to Pods that are not of this etcd cluster.
    OthersBehindAlias,
    /// The annotation `quorate.dev/adopt` names a UID of which no volume exists.
    NothingToAdopt,
    /// The operator's plan would break one of its own invariants.
    InvariantViolated,
    /// etcd has raised the alarm NOSPACE and refuses writes.
    NoSpaceAlarm,
    /// etcd has raised the alarm CORRUPT: the data of its members differ.
    CorruptAlarm,
    /// Members have different data.
    DataDiffer,
    /// The members' data could not be compared.
    DataNotCompared,
    /// The members' data are being compared.
    ComparingData,
    /// The failure of one more member costs quorum.
    OneFailureFromOutage,
    /// Paused by `spec.paused` of a cluster or `spec.state` of a mirror.
    PausedByUser,
    /// The object is being deleted.
    Deleting,
    /// The Kubernetes API has refused a request.
    ReconcileError,
    /// The cluster has formed.
    Bootstrapped,
    /// The bootstrap has failed and was begun again.
    BootstrapRestarted,
    /// A Pod was created. Not used.
    PodCreated,
    /// A Pod was deleted, to recreate it or because its member leaves.
    PodDeleted,
    /// A volume that is no longer needed was deleted.
    VolumeDeleted,
    /// Certificates were renewed.
    CertificateRenewed,
    /// Another member is the leader.
    LeaderChanged,
    /// Quorum is back. Not used.
    QuorumRegained,
    /// Volumes of an earlier EtcdCluster were taken over.
    VolumesAdopted,
    /// The agent of a mirror is starting.
    AgentStarting,
    /// The agent of a mirror does not answer.
    AgentDown,
    /// Another agent has taken over the target.
    AnotherAgent,
    /// A mirror fills its target for the first time.
    InitialSync,
    /// The target of a mirror was equal to the source once.
    InitialSyncDone,
    /// A mirror scans source and target, and writes the differences.
    Resyncing,
    /// A mirror has scanned source and target, and written the differences.
    Resynced,
    /// A mirror's lag is above `spec.lagObjective`.
    LagHigh,
    /// The source may compact changes that the target still lacks.
    HistoryAtRisk,
    /// `spec.state` is Stopped.
    StoppedByUser,
    /// The sites of a mirror are being switched.
    Switching,
    /// Another site of a mirror is active.
    Switched,
    /// The source and the target of a mirror have not been compared yet.
    NeverVerified,
    /// The source and the target of a mirror differed when they were last compared.
    MismatchFound,
    /// The EtcdCluster of a site does not exist.
    SiteMissing,
    /// The EtcdCluster of a site has not formed yet.
    SiteNotReady,
    /// The EtcdCluster of a site is in another namespace and has not consented.
    ConsentMissing,
    /// An object that Quorate needs would have the name of another application's object.
    NameTaken,
    /// The source and the target of a mirror are the same cluster.
    SameCluster,
    /// Mirrors form a replication loop.
    MirrorLoop,
    /// Another mirror writes part of the same key range.
    ClaimOverlaps,
    /// The mappings of a mirror are invalid.
    MappingInvalid,
    /// An ignore pattern is invalid.
    PatternInvalid,
    /// `active` or `ignoreSite` names no site.
    UnknownSite,
    /// No endpoint of the source answers with quorum.
    SourceUnreachable,
    /// No endpoint of the target answers with quorum.
    TargetUnreachable,
    /// The certificate of one side of a connection between Quorate and etcd is not accepted.
    CertificateRefused,
    /// etcd does not accept the user name and password.
    CredentialsRefused,
    /// etcd's roles do not allow the agent's reads or writes.
    PermissionDenied,
    /// The target differs from the source at a first sync.
    TargetDiffers,
    /// The source is empty and the target is not. Not used.
    SourceEmpty,
    /// The source is another etcd cluster than before.
    SourceChanged,
    /// The source is older than before: it was restored or has lost data.
    SourceRewound,
    /// etcd's records have another active site than `spec.active`.
    ActiveMismatch,
    /// The target refuses a value because of its size.
    ValueTooLarge,
    /// The database of the target is full.
    TargetNoSpace,
    /// The target allows too few operations in a transaction.
    TooFewOperations,
    /// Mirrored keys have more leases than one mirror can keep alive.
    TooManyLeases,
    /// The checkpoint in the target is missing or invalid.
    CheckpointDamaged,
    /// A resync would delete more keys than it may without approval.
    PruneRefused,
    /// A switchover was requested, but nothing stops the writers of the old site.
    FenceMissing,
    /// A switchover was requested in which the revision cannot rise, and no user has confirmed that all clients restart.
    RestartUnconfirmed,
    /// The writers of the old site cannot be stopped as `spec.fence` says.
    FenceRefused,
    /// A step of a switchover has failed, and the old site stays active.
    SwitchRefused,
    /// The new site is active, and the old one does not follow it yet.
    SwitchUnfinished,
    /// Writers of the active site are still kept out after a switchover.
    WritersKeptOut,
    /// A site is back after the other one was promoted without it.
    SiteReturned,
    /// Another client writes to mirrored keys of the target.
    ForeignWrites,
    /// `spec.givesUp` of a mirror is not carried out.
    FailoverRefused,
    /// The site of this declaration is given up, and the other site does not answer. As an event: a failover.
    SiteGivenUp,
    /// The other declaration of a mirror pair is missing, or differs from this one.
    PairIncomplete,
    /// The endpoints of one site belong to different clusters.
    EndpointsDisagree,
    /// The EtcdCluster that should be backed up does not exist.
    ClusterMissing,
    /// A backup waits, or is being made.
    BackupRunning,
    /// A backup was made and verified.
    BackupDone,
    /// No backup could be made.
    BackupFailed,
    /// A backup was made, but no other member could compare it.
    BackupUnproven,
    /// Backups are made, but a new cluster could not start from their store.
    RecoveryBlocked,
    /// A cluster with `startFrom.orEmpty` has found no backup.
    StartedEmpty,
    /// A cluster has started from an older state than the newest in its store.
    OlderStateRestored,
    /// An EtcdRestore checks its backup, or restores it.
    RestoreRunning,
    /// The cluster has the data of an EtcdRestore's backup.
    RestoreDone,
    /// The backup of an EtcdRestore without `givesUp` has passed the check.
    RestoreChecked,
    /// An EtcdRestore is impossible, and has changed nothing.
    RestoreRejected,
    /// An EtcdUser exists, but auth is off; or clients can get past auth or a revocation.
    NotEnforced,
    /// An EtcdUser cannot write while its namespace exceeds its budget.
    OverBudget,
    /// An EtcdUser cannot write while a mirror's fence is closed.
    Fenced,
    /// An EtcdUser waits for its cluster.
    ClusterNotReady,
    /// The cluster of an EtcdUser has no TLS.
    TlsDisabled,
}

impl Reason {
    /// Finds a reason by its name.
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.to_string() == word)
    }

    /// Whether events with this reason have the type Normal.
    pub fn is_good_news(self) -> bool {
        use Reason as R;
        matches!(
            self,
            R::Healthy
                | R::Bootstrapping
                | R::Bootstrapped
                | R::PodCreated
                | R::PodDeleted
                | R::VolumeDeleted
                | R::Scaling
                | R::HandingOver
                | R::Trying
                | R::WaitingForGuest
                | R::HandedOver
                | R::MembershipChanged
                | R::VolumeGrowing
                | R::VolumeRetired
                | R::LeaderChanged
                | R::QuorumRegained
                | R::VolumesAdopted
                | R::CertificateRenewed
                | R::AuthorityRotating
                | R::AuthorityRotated
                | R::AuthPending
                | R::AuthEnabled
                | R::AuthDisabled
                | R::PausedByUser
                | R::Recovering
                | R::Replacing
                | R::Replaced
                | R::ReplacementPending
                | R::RollingOut
                | R::RollOutPending
                | R::Defragmenting
                | R::Defragmented
                | R::ComparingData
                | R::Hibernated
                | R::Hibernating
                | R::Deleting
                | R::AgentStarting
                | R::InitialSync
                | R::InitialSyncDone
                | R::Resyncing
                | R::Resynced
                | R::StoppedByUser
                | R::Switching
                | R::Switched
                | R::NeverVerified
                | R::BackupRunning
                | R::BackupDone
                | R::RestoreRunning
                | R::RestoreDone
                | R::RestoreChecked
                | R::Fenced
        )
    }
}

impl std::fmt::Display for Reason {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The variant's name is the text, so conditions, events, metrics and the manual have the same spelling.
        write!(formatter, "{self:?}")
    }
}
