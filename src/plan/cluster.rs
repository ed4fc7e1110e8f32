//! A cluster as rules and status see it: the inputs, and what is derived from them once.

use quorate_api::reason::Reason;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::facts::defragmentation::is_requested;
use crate::facts::hibernation::unfinished_work;
use crate::facts::restart_cause::find_restart_cause;
use crate::facts::roster::Roster;
use crate::facts::{handover, refusal, restore};
use crate::mode::{Mode, Permit, Work};
use crate::observed::Inputs;
use crate::tls::credentials::{Auth, SecretState};

pub(crate) struct Cluster<'a> {
    pub(crate) inputs: Inputs<'a>,
    pub(crate) mode: Mode,
    /// `None` if no member has answered a linearizable read.
    pub(crate) roster: Option<Roster<'a>>,
}

impl<'a> Cluster<'a> {
    pub(crate) fn of(inputs: Inputs<'a>) -> Self {
        Self { inputs, mode: Mode::of(inputs), roster: Roster::of(inputs) }
    }

    /// The member list, if members may be added, removed or restarted: the list has quorum and no unknown member, and a handover
    /// in progress is not refused. Otherwise the rules `health` and `handover` report why.
    pub(crate) fn roster_if_changeable(&self) -> Option<&Roster<'a>> {
        let roster = self.roster.as_ref()?;
        let is_refused = self.mode == Mode::Handover
            && (refusal::find_for_recorded_cluster(self.inputs).is_some()
                || handover::removed_by_others(roster).is_some());
        (roster.unknown_ids.is_empty() && roster.has_quorum() && !is_refused).then_some(roster)
    }

    pub(crate) fn permits(&self, work: Work) -> bool {
        self.mode.permits(work) == Permit::Runs
    }

    /// Until when the mode defers this work, as the end of a sentence. `None` if the work is not deferred.
    pub(crate) fn deferred_until(&self, work: Work) -> Option<&'static str> {
        if self.mode.permits(work) != Permit::Waits {
            return None;
        }
        match self.mode {
            Mode::Bootstrap => Some("the bootstrap has finished"),
            Mode::Serving => unfinished_work(self.inputs),
            Mode::HandoverCheck | Mode::Handover => Some("the handover has no guest left"),
            Mode::Stopping | Mode::Hibernated => Some("spec.state of the EtcdCluster is Running"),
            Mode::RestoreStop | Mode::RestoreTest => Some("the restore has ended"),
            Mode::Paused => Some("spec.paused of the EtcdCluster is false"),
            Mode::Deleting => None,
        }
    }

    /// A sentence for each request of a user that the mode defers. For an edit of the spec, also the reason of the condition UpToDate.
    pub(crate) fn deferral_messages(&self) -> impl Iterator<Item = (Option<Reason>, String)> {
        Work::ALL.into_iter().filter_map(|work| {
            let until = self.deferred_until(work)?;
            let (reason, what) = self.requested_work(work)?;
            Some((reason, format!("{what} waits until {until}.")))
        })
    }

    /// What a user has requested of this work, if anything: the reason for UpToDate, and the subject of a sentence.
    fn requested_work(&self, work: Work) -> Option<(Option<Reason>, &'static str)> {
        let Inputs { desired, observed } = self.inputs;
        let record = &observed.record;
        let credentials = &observed.credentials;
        let mut members = record.members.keys();
        match work {
            Work::Scaling => (record.cluster_id.is_some()
                && record.voters(&desired.name) != desired.replicas)
                .then_some((Some(Reason::Scaling), "The change of spec.replicas")),
            Work::RollOut => members
                .any(|name| {
                    observed
                        .pods
                        .get(name)
                        .is_some_and(|pod| find_restart_cause(self.inputs, name, pod).is_some())
                })
                .then_some((Some(Reason::RollOutPending), "The roll-out")),
            Work::Auth => credentials
                .auth
                .is_some_and(|auth| {
                    let is_on = matches!(auth, Auth::Unfinished | Auth::On);
                    desired.tls() && desired.spec.auth.enabled.is_some_and(|enabled| enabled != is_on)
                })
                .then_some((Some(Reason::AuthPending), "The change of spec.auth.enabled")),
            Work::Pods => members
                .any(|name| {
                    observed
                        .volumes
                        .get(name)
                        .is_some_and(|volume| volume.is_smaller_than(&desired.spec.storage.size))
                })
                .then_some((Some(Reason::RollOutPending), "The expansion of the volumes")),
            Work::Defragmentation => members
                .any(|name| is_requested(self.inputs, name))
                .then_some((None, "The requested defragmentation")),
            Work::CaRotation => {
                let SecretState::Usable(ca) = &credentials.authority else { return None };
                (desired.rotation_request.is_some() && desired.rotation_request != ca.handled_request)
                    .then_some((None, "The requested rotation of the CAs"))
            }
            // The rules themselves report that a stop, a replacement, a repair or an object waits. No user asks for the other work.
            Work::Stop
            | Work::Replacement
            | Work::Repair
            | Work::Objects
            | Work::IllMembers
            | Work::Bootstrap
            | Work::Records
            | Work::Handover
            | Work::Restore
            | Work::Alarms
            | Work::Cleanup
            | Work::Health
            | Work::Status => None,
        }
    }

    /// Why the members are stopped on purpose, or are being stopped.
    pub(crate) fn why_stopped(&self) -> Option<Stopped<'a>> {
        let Inputs { desired, observed } = self.inputs;
        let for_restore = restore::ordered_by(desired).map(Stopped::ForRestore);
        let by_mode = match self.mode {
            Mode::Stopping if !observed.pods.is_empty() => {
                Stopped::Stopping(observed.pods.keys().map(String::as_str).collect())
            }
            Mode::Stopping | Mode::Hibernated | Mode::RestoreStop => Stopped::Hibernated,
            Mode::RestoreTest if restore::test_failure(self.inputs).is_some() => Stopped::DataKept,
            Mode::RestoreTest => Stopped::Testing,
            Mode::Paused
                if desired.stops_members()
                    && observed.record.cluster_id.is_some()
                    && observed.pods.is_empty() =>
            {
                Stopped::Hibernated
            }
            // A delayed reconcile has created a Pod, which the EtcdRestore stops again.
            Mode::Serving if restore::finds_members_running(self.inputs) => return for_restore,
            Mode::Bootstrap
            | Mode::Serving
            | Mode::HandoverCheck
            | Mode::Handover
            | Mode::Paused
            | Mode::Deleting => return None,
        };
        Some(for_restore.unwrap_or(by_mode))
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Stopped<'a> {
    #[error(
        "spec.state is Hibernated: no member runs, and the volumes are kept. To wake the cluster, set spec.state to Running."
    )]
    Hibernated,
    #[error("spec.state is Hibernated, and the members are being stopped. These Pods have not ended yet: {}. If that lasts, check their disks and nodes.", .0.join(", "))]
    Stopping(Vec<&'a str>),
    #[error(
        "The members are stopped for the EtcdRestore {0}, which goes on by itself. Only to cancel it and keep the current data, delete that EtcdRestore."
    )]
    ForRestore(&'a str),
    #[error("No member runs, because spec.startFrom replaces the data. It is tested first.")]
    Testing,
    #[error(
        "No member runs, because spec.startFrom replaces the data. It cannot be restored, so the current data are kept."
    )]
    DataKept,
}

impl From<Stopped<'_>> for Finding {
    fn from(stopped: Stopped) -> Self {
        // Users rely on this reason during a restore, too.
        Self::waiting(ClusterReason::Hibernated, stopped)
    }
}
