//! What holds back a restart or a defragmentation, apart from the state of the members ([`crate::facts::safety`]).
//!
//! A problem blocks only the work that it makes unsafe. Each reason is declared with what it blocks ([`crate::actions::reason`]), and the
//! table of writes here is exhaustive. So a new reason or write needs a decision, and a new message changes nothing that other rules do.

use crate::actions::reason::Blocks;
use crate::actions::wait::Wait;
use crate::actions::{Draft, Ensure, Plan};
use crate::facts::maintenance::{awaits_window, lacks_slot};
use crate::facts::next_pod::awaits_restart;
use crate::kind::ObjectKind;
use crate::manifests::common::name_of;
use crate::names;
use crate::observed::{Inputs, Observed};

/// How the operator interrupts a member that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interruption {
    Restart,
    /// A defragmentation in the member's running Pod, without a restart.
    Defragmentation,
}

impl Blocks {
    fn includes(self, interruption: Interruption) -> bool {
        self == Self::Everything || (self, interruption) == (Self::Restarts, Interruption::Restart)
    }
}

/// What must wait for a write of the same plan, and the purpose of that write, for [`Wait::OtherWrite`].
fn blocked_by_write(inputs: Inputs, ensure: &Ensure) -> (Blocks, &'static str) {
    const NOTHING: (Blocks, &str) = (Blocks::Nothing, "");
    match ensure {
        Ensure::Authority | Ensure::Leaf(_) | Ensure::ChangeAuthority(_) => {
            (Blocks::Restarts, "writes certificates")
        }
        Ensure::Revocations(_) => (Blocks::Restarts, "writes the revocation list"),
        Ensure::CreateCanary { .. } => (Blocks::Restarts, "creates the canary Pod"),
        Ensure::Auth(_) => (Blocks::Restarts, "turns auth on or off"),
        // A policy may refuse the annotation about the loaded files, and the restart may be the remedy.
        Ensure::Annotate { annotation: names::LOADED_FILES, .. }
        | Ensure::DeleteCanary { .. }
        | Ensure::Delete { .. }
        | Ensure::Grow { .. } => NOTHING,
        Ensure::Patch { .. } if ensure.is_metadata_patch() => NOTHING,
        Ensure::Annotate { .. } => (Blocks::Restarts, "annotates a member's Pod"),
        Ensure::Disconnect { .. } => (Blocks::Everything, "stops a member that does not serve"),
        Ensure::Resize { .. } => (Blocks::Everything, "resizes a member"),
        Ensure::Move { .. } => (Blocks::Everything, "replaces a member"),
        Ensure::Apply { kind, manifest }
        | Ensure::Patch { kind, patch: manifest }
        | Ensure::Create { kind, manifest } => match kind {
            ObjectKind::Pod => (Blocks::Everything, "writes a member's Pod"),
            ObjectKind::PersistentVolumeClaim => (Blocks::Everything, "writes a member's volume"),
            ObjectKind::EtcdMemberReplacement => (Blocks::Everything, "replaces a member"),
            ObjectKind::PodDisruptionBudget => (Blocks::Restarts, "writes the PodDisruptionBudget"),
            // etcd starts only when its name resolves.
            ObjectKind::Service
                if matches!(ensure, Ensure::Create { .. })
                    && name_of(manifest) == names::peers(&inputs.desired.name) =>
            {
                (Blocks::Restarts, "creates the Service of the peers")
            }
            ObjectKind::Service
            | ObjectKind::EndpointSlice
            | ObjectKind::ConfigMap
            | ObjectKind::Secret
            | ObjectKind::CronJob
            | ObjectKind::Deployment
            | ObjectKind::Job
            | ObjectKind::EtcdCluster
            | ObjectKind::EtcdRestore => NOTHING,
        },
    }
}

/// Checks that no earlier rule has found a problem that both needs a user and could be made worse by this interruption.
pub(crate) fn check_problems(plan: &Draft, interruption: Interruption) -> Result<(), Wait> {
    let blockers = plan.stalled_findings().filter(|finding| finding.reason.blocks().includes(interruption));
    blockers.min_by_key(|finding| finding.rank).map_or(Ok(()), |finding| Err(Wait::Problem(finding.reason)))
}

/// Checks that no earlier rule has planned something that must be done first.
pub(crate) fn check_other_work(inputs: Inputs, plan: &Plan, interruption: Interruption) -> Result<(), Wait> {
    if plan.step.is_some() {
        return Err(Wait::OtherStep);
    }
    let mut writes = plan.ensure.iter().map(|ensure| blocked_by_write(inputs, ensure));
    let blocker = writes.find(|(blocks, _)| blocks.includes(interruption));
    blocker.map_or(Ok(()), |(_, what)| Err(Wait::OtherWrite(what)))
}

/// Checks that no obstacle is known for the member's next Pod. The operator searches for obstacles before it carries out a restart.
pub(crate) fn check_next_pod(observed: &Observed, member: &str) -> Result<(), Wait> {
    match observed.checks.next_pods.obstacles.get(member) {
        Some(obstacle) => Err(Wait::NextPod { member: member.to_owned(), obstacle: obstacle.clone() }),
        None => Ok(()),
    }
}

/// Checks that no roll-out or downgrade is pending, because a restart for another cause would apply the edit to its member.
pub(crate) fn check_no_edit_waits(inputs: Inputs) -> Result<(), Wait> {
    let is_due = inputs.observed.record.members.keys().any(|name| awaits_restart(inputs, name));
    if is_due || inputs.desired.release.next.is_some() { Err(Wait::RollOut) } else { Ok(()) }
}

/// Checks that the maintenance window is open and the cluster has a slot. Members need both to restart or move for an edit
/// that is not urgent.
pub(crate) fn check_edit(inputs: Inputs) -> Result<(), Wait> {
    let holders = &inputs.observed.checks.slot_holders;
    if awaits_window(inputs) {
        Err(Wait::Window)
    } else if lacks_slot(inputs) || !holders.is_empty() {
        Err(Wait::Slot(holders.clone()))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::finding::{Finding, Rank};
    use crate::actions::reason::ClusterReason;

    #[test]
    fn a_member_in_repair_blocks_nothing_and_the_rank_orders_the_findings() {
        let mut draft = Draft::default();
        draft.member_in_repair = Some("main-0".to_owned());
        draft.report(Finding::stalled(ClusterReason::DataLost, "repaired").about("main-0"));
        assert_eq!(check_problems(&draft, Interruption::Restart), Ok(()));

        draft.report(Finding::stalled(ClusterReason::VolumeFull, "ordinary").about("main-1"));
        draft.report(Finding::stalled(ClusterReason::UnknownMember, "ranked").ranked(Rank::ForeignMembers));
        assert_eq!(
            check_problems(&draft, Interruption::Restart),
            Err(Wait::Problem(ClusterReason::UnknownMember))
        );
        let findings = draft.finish().findings;
        let order: Vec<_> =
            findings.iter().map(|finding| (finding.message.as_str(), finding.stalled)).collect();
        assert_eq!(order, [("ranked", true), ("ordinary", true), ("repaired", false)]);
    }

    #[test]
    fn only_a_stalled_reason_blocks_and_the_wait_names_it() {
        for reason in ClusterReason::ALL.iter().copied() {
            let check = |finding: Finding, interruption| {
                let mut draft = Draft::default();
                draft.report(finding);
                check_problems(&draft, interruption)
            };
            for interruption in [Interruption::Restart, Interruption::Defragmentation] {
                assert_eq!(check(Finding::waiting(reason, ""), interruption), Ok(()));
                let blocked = check(Finding::stalled(reason, ""), interruption);
                if reason.blocks() == Blocks::Restarts {
                    assert_eq!(blocked.is_err(), interruption == Interruption::Restart, "{reason}");
                }
                if let Err(wait) = blocked {
                    assert!(wait.to_string().contains(&reason.to_string()) && !wait.is_routine(), "{wait}");
                    assert!(!matches!(
                        reason,
                        ClusterReason::NoSpaceAlarm
                            | ClusterReason::CertificateExpiring
                            | ClusterReason::MemberSlow
                    ));
                }
            }
        }
    }
}
