//! What is left to do until all members run the spec.

use quorate_etcd::failure::Failure;
use quorate_etcd::version::Version;

use super::pods::{ImageField, image_field};
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::wait::Wait;
use crate::desired::Desired;
use crate::desired::window::opens_next;
use crate::facts::restart_cause::RestartCause;
use crate::facts::{access, canary, maintenance, restart_cause};
use crate::observed::Inputs;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::versions::supports_downgrade;
use crate::{names, waits};

/// Maximum number of clusters with a slot that a message names.
const MAX_NAMED_CLUSTERS: usize = 5;

/// What users can do about a failed canary Pod.
fn canary_remedy(pod: &MemberPod) -> CanaryRemedy {
    match pod.lacks_image() {
        _ if pod.finds_no_room() => CanaryRemedy::Capacity,
        Some(waiting) => CanaryRemedy::Image(image_field(pod, waiting)),
        _ if pod.unschedulable.is_some() => CanaryRemedy::Placement,
        _ if pod.stuck.is_some() => CanaryRemedy::Events,
        _ if pod.out_of_memory => CanaryRemedy::Memory,
        _ if pod.failure() == Some(Failure::BadFlags) => CanaryRemedy::Flags,
        _ => CanaryRemedy::Unknown,
    }
}

/// Reports what remains until all members run the spec: restarts, resizes, new volumes, the canary Pod, and what they wait for.
pub(crate) fn roll_out(inputs: Inputs<'_>, restart_wait: Option<Wait>) -> Option<RollOut<'_>> {
    let Inputs { desired, observed } = inputs;
    // A downgrade and a move to new volumes also wait for the window and a slot, before any restart is due.
    let has_other_edit = desired.release.next.is_some() || pending_volume_moves(inputs).is_some();
    let wait = match restart_wait {
        None if has_other_edit => waits::check_edit(inputs).err(),
        wait => wait,
    };
    if let Some(state) =
        wait.as_ref().and_then(|wait| explain_wait(inputs, wait)).or_else(|| pending_downgrade(inputs))
    {
        return Some(state);
    }
    let recorded = observed.record.members.keys();
    let pods = recorded.clone().filter_map(|name| Some((name.as_str(), observed.pods.get(name)?)));
    let (ending, pods): (Vec<_>, Vec<_>) = pods.partition(|(_, pod)| pod.deleting);
    // The last restart is still reported while its Pod is being deleted: the member answers and is ready until its kubelet acts.
    let last_restarting = ending.iter().find(|(_, pod)| {
        matches!(Drift::of(desired, pod), Some(Drift::Edited | Drift::Requested))
            || access::restarts_for_withdrawal(inputs, pod)
    });
    let due: Vec<(&str, RestartCause)> = pods
        .iter()
        .filter_map(|(name, pod)| Some((*name, restart_cause::find_restart_cause(inputs, name, pod)?)))
        .collect();
    let cluster = desired.name.as_str();
    let is_listed = |cause: &RestartCause| {
        matches!(cause, RestartCause::Edited | RestartCause::Requested | RestartCause::Withdrawal)
    };
    let has_due_restart = due.iter().any(|(_, cause)| is_listed(cause));
    let resizing = pods.iter().find_map(|(name, pod)| Some((*name, pod.resizing.as_ref()?)));
    if !has_due_restart && let Some((name, why)) = resizing {
        return Some(RollOut::ResizePending { cluster, name, why });
    }
    let outdated_count = due
        .iter()
        .filter(|(_, cause)| matches!(cause, RestartCause::Edited | RestartCause::Resources))
        .count();
    let to_resize: Vec<&str> =
        due.iter().filter(|(_, cause)| *cause == RestartCause::Resources).map(|(name, _)| *name).collect();
    let (replaced, to_restart): (Vec<&str>, Vec<&str>) = due
        .iter()
        .filter(|(_, cause)| is_listed(cause))
        .map(|(name, _)| *name)
        .partition(|name| restart_cause::is_replaced_instead(inputs, name));
    let members = recorded.len();
    // The cause `Requested` hides that a member also lacks the edit.
    let lacks_edit = |pod: &MemberPod| {
        let unrequested = || MemberPod { restart_requested: false, ..pod.clone() };
        pod.restart_requested
            && matches!(Drift::of(desired, &unrequested()), Some(Drift::Edited | Drift::Resources))
    };
    let done = members - outdated_count - pods.iter().filter(|(_, pod)| lacks_edit(pod)).count();
    // The rule `restart` has reported these two waits with messages of their own.
    let wait = wait.filter(|wait| !matches!(wait, Wait::NextPod { .. } | Wait::Backup));
    if to_restart.is_empty() && !replaced.is_empty() {
        Some(RollOut::Replaced(replaced))
    } else if !to_restart.is_empty() {
        let why = match outdated_count {
            0 if due.iter().any(|(_, cause)| *cause == RestartCause::Withdrawal) => {
                "Access was withdrawn".to_owned()
            }
            0 => "A user has requested a restart".to_owned(),
            _ => format!("The roll-out has reached {done} of {members} members"),
        };
        Some(RollOut::Restarts { why, names: to_restart, wait })
    } else if let Some(wait) = wait.filter(|wait| !wait.is_routine()) {
        Some(RollOut::Blocked { names: due.iter().map(|(name, _)| *name).collect(), wait })
    } else if !to_resize.is_empty() {
        Some(RollOut::Resizes { done, members, names: to_resize })
    } else if let Some((name, _)) = last_restarting {
        Some(RollOut::LastRestart(name))
    } else if let Some(moving) = pending_volume_moves(inputs) {
        Some(moving)
    } else if observed.objects.canary_pod.is_none() {
        edited_before_upgrade(desired, &pods)
    } else if due.is_empty() {
        Some(RollOut::CanaryEnds { cluster })
    } else {
        Some(RollOut::CanaryRuns { cluster })
    }
}

/// Explains a wait that has a message of its own, because it needs a user, or can last for long.
fn explain_wait<'a>(Inputs { desired, observed }: Inputs<'a>, wait: &Wait) -> Option<RollOut<'a>> {
    let cluster = desired.name.as_str();
    if *wait == Wait::Canary {
        let pod = observed.objects.canary_pod.as_ref()?;
        let failed = canary::failure(pod).map(|why| RollOut::CanaryFailed {
            cluster,
            why,
            remedy: canary_remedy(pod),
        });
        return failed.or_else(|| Some(RollOut::CanaryWaits { cluster, what: pod.awaited()? }));
    }
    if *wait == Wait::Window {
        let opens = opens_next(desired.spec.maintenance.window.as_ref()?, observed.now);
        return Some(
            opens.map_or(RollOut::UnknownTimeZone, |opens| RollOut::AwaitsWindow { cluster, opens }),
        );
    }
    let Wait::Slot(holders) = wait else { return None };
    let named: Vec<String> = holders.iter().take(MAX_NAMED_CLUSTERS).cloned().collect();
    if named.is_empty() {
        None
    } else if desired.installation.roll_outs.is_some() {
        Some(RollOut::AwaitsSlot(named))
    } else {
        Some(RollOut::AwaitsTemporarySlot(named))
    }
}

fn pending_volume_moves(inputs: Inputs<'_>) -> Option<RollOut<'_>> {
    let outdated = maintenance::outdated_volumes(inputs);
    (!outdated.is_empty()).then_some(RollOut::NewVolumes(outdated))
}

fn edited_before_upgrade<'a>(desired: &'a Desired, pods: &[(&'a str, &MemberPod)]) -> Option<RollOut<'a>> {
    let is_older = |pod: &MemberPod| Drift::of(desired, pod) == Some(Drift::EditedBefore);
    let older: Vec<&str> = pods.iter().filter(|(_, pod)| is_older(pod)).map(|(name, _)| *name).collect();
    (!older.is_empty()).then_some(RollOut::EditedBefore { cluster: &desired.name, older })
}

/// Reports that the data are not yet in the format of the lower version that the spec asks for.
fn pending_downgrade(inputs: Inputs<'_>) -> Option<RollOut<'_>> {
    let Inputs { desired, observed } = inputs;
    let present = desired.version;
    let next = desired.release.next.as_ref()?.version;
    let first = if supports_downgrade(observed) {
        format!(
            "etcd stores their data in the format of {}, for which all members must be healthy",
            next.minor.text()
        )
    } else {
        format!("all of them take {present}")
    };
    Some(if present.supports_downgrade() {
        RollOut::Downgrade { present, next, first }
    } else {
        RollOut::UnsafeDowngrade { present, next }
    })
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RollOut<'a> {
    #[error("The Pod {canary} tries this spec, because members that are restarted take it over.", canary = names::canary_pod(.cluster))]
    CanaryRuns { cluster: &'a str },
    #[error("etcd does not start with this spec: {}. It was tried in the Pod {canary}, and no member was restarted for it. {remedy}, or revert the edit. To try the same spec again, as after a change of a Secret, delete that Pod.", .why.trim_end_matches('.'), canary = names::canary_pod(.cluster))]
    CanaryFailed { cluster: &'a str, why: String, remedy: CanaryRemedy },
    #[error("All members run this spec. The Pod {canary} is deleted.", canary = names::canary_pod(.cluster))]
    CanaryEnds { cluster: &'a str },
    #[error("The Pod {}, which tries this spec, {what}. No member is restarted before it has run.", names::canary_pod(.cluster))]
    CanaryWaits { cluster: &'a str, what: String },
    #[error("The edit waits for a slot, because the operator's rollOuts.atOnce limits the clusters that roll out. It goes on when one of these has finished and stayed healthy: {}.", .0.join(", "))]
    AwaitsSlot(Vec<String>),
    #[error("The roll-out waits for a slot, because at most a tenth of all clusters, or three, restart members at the same time. It goes on when one of these has finished: {}.", .0.join(", "))]
    AwaitsTemporarySlot(Vec<String>),
    #[error(
        "The edit waits for spec.maintenance.window, which opens at {opens}. To roll it out now, set rollOuts of the window to false, or restart the members: kubectl quorate restart {cluster}."
    )]
    AwaitsWindow { cluster: &'a str, opens: jiff::Timestamp },
    #[error(
        "The edit waits for spec.maintenance.window, whose time zone the operator does not know. Choose another one."
    )]
    UnknownTimeZone,
    #[error(
        "The members go down from {present} to {next}. First {first}; after that they restart one at a time."
    )]
    Downgrade { present: Version, next: Version, first: String },
    #[error("The members cannot go down from {present} to {next}, because etcd {present} may prepare the data from an outdated snapshot. Set spec.version to {newest} first.", newest = .present.minor.newest())]
    UnsafeDowngrade { present: Version, next: Version },
    #[error("{name} does not have the resources of the spec yet{}. If its node lacks the capacity, request less, or let the member look for another node: kubectl quorate restart {cluster} {name}.", in_parentheses(.why))]
    ResizePending { cluster: &'a str, name: &'a str, why: &'a str },
    #[error("{why}. Still to restart, one at a time, the leader last, and only while all members are healthy: {}.{}", .names.join(", "), next_waits(.wait.as_ref()))]
    Restarts { why: String, names: Vec<&'a str>, wait: Option<Wait> },
    #[error("The restart or resize of {} waits, because {wait}.", .names.join(", "))]
    Blocked { names: Vec<&'a str>, wait: Wait },
    #[error("{} of {members} members have the resources of the spec. The others get them one at a time, without a restart where Kubernetes can resize them: {}.", .done, .names.join(", "))]
    Resizes { done: usize, members: usize, names: Vec<&'a str> },
    #[error("Members that are being replaced, or must leave their node, are not restarted. The roll-out waits for the replacement of {}. If that cannot succeed, make room for one more member, or undo the cordon, taint or placement that makes it move.", .0.join(", "))]
    Replaced(Vec<&'a str>),
    #[error("{0} is the last member that restarts.")]
    LastRestart(&'a str),
    #[error("spec.storage asks for another storage class or access mode. Still to be replaced by members with new volumes, one at a time, and only while all members are healthy: {}.", .0.join(", "))]
    NewVolumes(Vec<&'a str>),
    #[error("{} run an older spec: it was edited before Quorate was upgraded, and an upgrade restarts no member. Restart them: kubectl quorate restart {cluster}.", .older.join(", "))]
    EditedBefore { cluster: &'a str, older: Vec<&'a str> },
}

fn next_waits(wait: Option<&Wait>) -> String {
    wait.map_or_default(|wait| format!(" The next restart waits, because {wait}."))
}

/// The kubelet's message in parentheses, or nothing if it is empty.
fn in_parentheses(why: &str) -> String {
    if why.is_empty() { String::new() } else { format!(" ({})", why.trim_end_matches('.')) }
}

impl From<RollOut<'_>> for Finding {
    fn from(state: RollOut) -> Self {
        match state {
            RollOut::CanaryFailed { .. } | RollOut::UnknownTimeZone | RollOut::UnsafeDowngrade { .. } => {
                Self::stalled(ClusterReason::RollOutStopped, state)
            }
            RollOut::EditedBefore { .. } | RollOut::AwaitsWindow { .. } | RollOut::AwaitsSlot(_) => {
                Self::waiting(ClusterReason::RollOutPending, state)
            }
            RollOut::CanaryRuns { .. }
            | RollOut::CanaryEnds { .. }
            | RollOut::CanaryWaits { .. }
            | RollOut::Downgrade { .. }
            | RollOut::ResizePending { .. }
            | RollOut::Restarts { .. }
            | RollOut::Blocked { .. }
            | RollOut::AwaitsTemporarySlot(_)
            | RollOut::Resizes { .. }
            | RollOut::Replaced(_)
            | RollOut::LastRestart(_)
            | RollOut::NewVolumes(_) => Self::waiting(ClusterReason::RollingOut, state),
        }
    }
}

/// What users can do about a canary Pod that has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CanaryRemedy {
    #[error(
        "That Pod needs capacity beside the members. Free a node, request less in spec.resources, edit spec.resources alone first (members get them while they run)"
    )]
    Capacity,
    #[error("Correct {0}")]
    Image(ImageField),
    #[error("Correct spec.placement")]
    Placement,
    #[error("Correct what its events name")]
    Events,
    #[error("Correct the memory in spec.resources")]
    Memory,
    #[error("Correct spec.extraArgs")]
    Flags,
    #[error("Correct spec.image, spec.extraArgs, spec.podTemplate or spec.auth.jwt")]
    Unknown,
}
