//! The mode of a cluster, and the table of the work that each mode permits. A new mode or a new kind of work does not compile until
//! the table has all of its cells. The manual's table is generated from this one.

use crate::facts::handover::has_not_begun;
use crate::facts::hibernation::unfinished_work;
use crate::facts::owned::owns_pod;
use crate::facts::restore;
use crate::observed::Inputs;

/// The phase of a cluster's life. It is derived from the spec and the observation, and never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// The cluster ID is not recorded yet.
    Bootstrap,
    Serving,
    /// The running etcd of `spec.handover` is examined. No member has joined it.
    HandoverCheck,
    /// etcd's member list has guests.
    Handover,
    /// The members stop for hibernation.
    Stopping,
    Hibernated,
    /// The members stop, because a backup is to replace their data.
    RestoreStop,
    /// No member runs, and the backup is tested in the canary Pod.
    RestoreTest,
    Paused,
    Deleting,
}

impl Mode {
    pub const ALL: [Self; 10] = [
        Self::Bootstrap,
        Self::Serving,
        Self::HandoverCheck,
        Self::Handover,
        Self::Stopping,
        Self::Hibernated,
        Self::RestoreStop,
        Self::RestoreTest,
        Self::Paused,
        Self::Deleting,
    ];

    /// The mode of this cluster: the first arm below that applies.
    pub fn of(inputs: Inputs) -> Self {
        let Inputs { desired, observed } = inputs;
        let record = &observed.record;
        let is_stopped = observed.pods.is_empty() && !record.members.is_empty();
        match () {
            () if desired.deleting => Self::Deleting,
            () if desired.spec.paused => Self::Paused,
            () if is_stopped && restore::wanted(desired, observed).is_some() => Self::RestoreTest,
            () if has_not_begun(inputs) => Self::HandoverCheck,
            () if record.bootstrap.is_none() || record.cluster_id.is_none() => Self::Bootstrap,
            () if !record.guests.is_empty() => Self::Handover,
            () if !desired.stops_members() => Self::Serving,
            () if restore::requested_backup(desired, observed).is_some() => Self::RestoreStop,
            () if !observed.pods.values().any(|pod| owns_pod(desired, pod)) => Self::Hibernated,
            () if unfinished_work(inputs).is_some() => Self::Serving,
            () => Self::Stopping,
        }
    }

    /// Whether this work runs in this mode, waits, or is not needed.
    pub fn permits(self, work: Work) -> Permit {
        let [bootstrap, serving, check, handover, stopping, hibernated, stop, test, paused, deleting] =
            permits_by_mode(work);
        match self {
            Self::Bootstrap => bootstrap,
            Self::Serving => serving,
            Self::HandoverCheck => check,
            Self::Handover => handover,
            Self::Stopping => stopping,
            Self::Hibernated => hibernated,
            Self::RestoreStop => stop,
            Self::RestoreTest => test,
            Self::Paused => paused,
            Self::Deleting => deleting,
        }
    }
}

/// What rules do. Each rule belongs to one kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Adopts volumes, or records the first members.
    Bootstrap,
    /// Records changes of the member list in the status.
    Records,
    /// Certificates, Services, PodDisruptionBudget, ConfigMap and aliases.
    Objects,
    CaRotation,
    Auth,
    Handover,
    /// Stops all members.
    Stop,
    /// Tests a backup, and starts the cluster from it.
    Restore,
    /// Recreates and labels the members' Pods, and expands their volumes.
    Pods,
    /// Members join and leave, for `spec.replicas` or for a running replacement.
    Scaling,
    /// Starts an EtcdMemberReplacement.
    Replacement,
    /// Creates an EtcdMemberReplacement without a user.
    Repair,
    /// Takes the clients and the leadership from members that are slow or do not serve.
    IllMembers,
    RollOut,
    Defragmentation,
    /// Disarms alarms that are over.
    Alarms,
    /// Deletes the Pods and volumes that nothing uses any more.
    Cleanup,
    /// Reports the problems of members.
    Health,
    /// Reports on EtcdMemberReplacements, alarms, and stopped members.
    Status,
}

impl Work {
    pub const ALL: [Self; 19] = [
        Self::Bootstrap,
        Self::Records,
        Self::Objects,
        Self::CaRotation,
        Self::Auth,
        Self::Handover,
        Self::Stop,
        Self::Restore,
        Self::Pods,
        Self::Scaling,
        Self::Replacement,
        Self::Repair,
        Self::IllMembers,
        Self::RollOut,
        Self::Defragmentation,
        Self::Alarms,
        Self::Cleanup,
        Self::Health,
        Self::Status,
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permit {
    Runs,
    /// The work runs after this mode has ended. If a user has asked for it, the status reports that it waits.
    Waits,
    /// There is no such work in this mode.
    Unneeded,
}

#[rustfmt::skip]
#[expect(clippy::match_same_arms, reason = "a table")]
fn permits_by_mode(work: Work) -> [Permit; Mode::ALL.len()] {
    const RUN: Permit = Permit::Runs;
    const WAIT: Permit = Permit::Waits;
    const NO: Permit = Permit::Unneeded;
    match work {
        //                        Boot-  Serving  Handover    Hibernation    Restore     Paused  Deleting
        //                        strap           check       stop.  done    stop  test
        Work::Bootstrap       => [RUN,   NO,      RUN,  NO,   NO,    NO,     NO,   NO,   WAIT,   NO],
        Work::Records         => [NO,    RUN,     NO,   RUN,  RUN,   RUN,    RUN,  NO,   WAIT,   NO],
        Work::Objects         => [RUN,   RUN,     RUN,  RUN,  RUN,   RUN,    RUN,  WAIT, WAIT,   NO],
        Work::CaRotation      => [NO,    RUN,     NO,   WAIT, RUN,   RUN,    RUN,  WAIT, WAIT,   NO],
        Work::Auth            => [RUN,   RUN,     NO,   WAIT, RUN,   RUN,    RUN,  WAIT, WAIT,   NO],
        Work::Handover        => [NO,    NO,      RUN,  RUN,  NO,    NO,     NO,   NO,   WAIT,   NO],
        Work::Stop            => [WAIT,  WAIT,    NO,   WAIT, RUN,   RUN,    RUN,  NO,   WAIT,   NO],
        Work::Restore         => [NO,    NO,      NO,   NO,   NO,    NO,     NO,   RUN,  WAIT,   NO],
        Work::Pods            => [RUN,   RUN,     NO,   RUN,  NO,    NO,     NO,   NO,   WAIT,   NO],
        Work::Scaling         => [NO,    RUN,     NO,   NO,   WAIT,  WAIT,   WAIT, WAIT, WAIT,   NO],
        Work::Replacement     => [WAIT,  RUN,     WAIT, WAIT, RUN,   WAIT,   WAIT, WAIT, WAIT,   NO],
        Work::Repair          => [NO,    RUN,     NO,   WAIT, WAIT,  WAIT,   WAIT, WAIT, WAIT,   NO],
        Work::IllMembers      => [NO,    RUN,     NO,   WAIT, NO,    NO,     NO,   NO,   WAIT,   NO],
        Work::RollOut         => [NO,    RUN,     NO,   WAIT, NO,    NO,     NO,   NO,   WAIT,   NO],
        Work::Defragmentation => [NO,    RUN,     NO,   WAIT, WAIT,  WAIT,   WAIT, WAIT, WAIT,   NO],
        Work::Alarms          => [NO,    RUN,     NO,   RUN,  NO,    NO,     NO,   NO,   WAIT,   NO],
        Work::Cleanup         => [RUN,   RUN,     NO,   RUN,  WAIT,  WAIT,   WAIT, WAIT, WAIT,   NO],
        Work::Health          => [RUN,   RUN,     NO,   RUN,  NO,    NO,     NO,   NO,   NO,     NO],
        Work::Status          => [RUN,   RUN,     RUN,  RUN,  RUN,   RUN,    RUN,  RUN,  RUN,    RUN],
    }
}
