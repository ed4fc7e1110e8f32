//! Desired + Observed → Plan. The result depends only on these two, and there is always one.
//!
//! The rules, in their order. The first three end the plan if they apply; the others add to it:
//!
//! 1. The EtcdCluster is paused or being deleted: nothing is changed but EtcdMemberReplacements: their status, and old
//!    ones of the operator are deleted.
//! 2. [`restore`]: a hibernated cluster starts again from a backup. [`records`]: what must be recorded before anything else
//!    happens (adopted volumes, the question of [`existing_volumes`], the first start and its repetition, the IDs of the formed cluster). A pass that stores a
//!    record does nothing else.
//! 3. [`failed_bootstrap`]: Pods and empty volumes of a failed first start are deleted.
//! 4. [`shared_objects`]: certificates, Services, PodDisruptionBudget, ConfigMap and etcd's auth.
//!    [`aliases`]: other Services that lead to the members.
//! 5. [`handover`]: while there are guests, it alone changes the member list. [`hibernation`]: all members stop. In both cases the
//!    plan ends there.
//! 6. [`replacement`]: the running replacement of a member, and [`replacement_status`]: the status of EtcdMemberReplacements.
//! 7. [`members`]: volumes and Pods. All missing Pods are created at once, also without quorum, because a Pod on an
//!    existing volume can only help. At most one Pod or volume is deleted in a pass, and none that serves.
//! 8. [`trial`]: the Pod in which an edited spec was tried is deleted.
//! 9. [`membership`]: the members that join and leave. Its states and invariants are in that file.
//! 10. [`downgrade`]: etcd stores the data in the format of a lower minor version.
//! 11. [`restart`]: members that are restarted for an edit of the spec, on request, or to forget an old CA; and
//!     [`defragmentation`]. Some of that waits for the window of [`maintenance`].
//! 12. [`health`]: everything else that users need to know; [`witnesses`]: what waits while data may differ.
//! 13. [`repair`]: the member that the operator replaces by itself, also because of its node ([`surge`]), or because it
//!     shares a node or zone with others ([`rebalance`]).
//! 14. [`retire`]: Pods and volumes of members that have left the cluster.
//!
//! A plan has at most one [`Step`]: that of the first rule that needs one.
//!
//! Rules decide with values. The wording of a value is in its `Display`, at the end of the rule's file or in its
//! `messages.rs`; `IntoFinding` adds the reason.

mod actions;
pub mod aliases;
mod authority_owners;
mod budget;
pub mod defragmentation;
mod deletion;
mod downgrade;
mod existing_volumes;
mod failed_bootstrap;
mod finding;
pub mod handover;
mod health;
mod hibernation;
pub mod last_good;
mod maintenance;
mod members;
pub mod membership;
mod quota_growth;
pub mod rebalance;
mod records;
pub mod repair;
pub mod replacement;
pub mod replacement_status;
mod restart;
pub mod restart_cause;
pub mod restore;
mod retire;
pub mod roster;
pub mod safety;
pub mod scaling;
mod shared_objects;
mod surge;
pub mod trial;
pub mod upgrade_backup;
pub(crate) mod witnesses;

use jiff::SignedDuration;
use quorate_api::duration::parse_duration;

pub use self::actions::{Ensure, MemberChange, Plan, Precondition, StatusUpdate, Step, Unlisted};
pub(crate) use self::existing_volumes::question;
pub use self::finding::Finding;
use self::roster::Roster;
use crate::desired::Desired;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;
use crate::observed::{Inputs, Observed};

/// Desired + Observed → Plan.
pub type Planner = fn(&Desired, &Observed) -> Plan;

pub fn plan(desired: &Desired, observed: &Observed) -> Plan {
    let inputs = Inputs { desired, observed };
    let roster = Roster::of(inputs);
    let roster = roster.as_ref();
    // Members are added, removed, replaced or restarted only while this is known. Otherwise `health` reports the reason.
    let in_order = roster.filter(|roster| roster.unknown_ids.is_empty() && roster.has_quorum());
    let mut plan = Plan::default();
    if desired.deleting || desired.spec.paused {
        replacement_status::rule(inputs, roster, &mut plan);
        return Plan { findings: hibernation::idle_finding(inputs).into_iter().collect(), ..plan };
    }
    if let Some(plan) = restore::rule(inputs) {
        return plan;
    }
    if let Some(plan) = records::rule(inputs, roster) {
        return plan;
    }
    if let Some(mut plan) = failed_bootstrap::rule(inputs) {
        // Kubernetes may refuse the deletion for long, and the user has to solve both.
        plan.findings.extend(shared_objects::taken_names(inputs));
        return plan;
    }
    if let Some(plan) = defragmentation::end(inputs, roster) {
        return plan;
    }
    shared_objects::rule(inputs, roster, &mut plan);
    if handover::rule(inputs, roster, &mut plan) {
        plan.findings.sort_by_key(|finding| !finding.stalled);
        return plan;
    }
    if hibernation::rule(inputs, roster, &mut plan) {
        replacement_status::rule(inputs, roster, &mut plan);
        hibernation::wait_for_new_replacement(inputs, &mut plan);
        return plan;
    }
    if let Some(roster) = in_order {
        replacement::rule(roster, &mut plan);
    }
    replacement_status::rule(inputs, roster, &mut plan);
    members::rule(inputs, roster, &mut plan);
    trial::rule(inputs, &mut plan);
    if let Some(roster) = in_order {
        membership::rule(roster, &mut plan);
        downgrade::rule(roster, &mut plan);
        restart::rule(roster, &mut plan);
        defragmentation::rule(roster, &mut plan);
    }
    defragmentation::report(inputs, &mut plan);
    health::rule(inputs, roster, &mut plan);
    witnesses::rule(inputs, in_order, &mut plan);
    surge::rule(observed, &mut plan);
    if let Some(roster) = in_order {
        repair::rule(roster, &mut plan);
        // This rule is last, so that all other steps continue if Kubernetes refuses to delete what is left over.
        retire::rule(roster, &mut plan);
    }
    if let Some(begun) = in_order.and_then(|roster| defragmentation::begin(roster, &mut plan)) {
        return begun;
    }
    plan.findings.sort_by_key(|finding| !finding.stalled);
    plan
}

/// Whether a Pod belongs to this EtcdCluster. A Pod with a member's name may belong to another owner.
fn owns(desired: &Desired, pod: &MemberPod) -> bool {
    pod.owner_uid.as_deref() == Some(desired.uid.as_str())
}

/// Whether a volume can run a member, now and later.
fn is_usable(desired: &Desired, volume: &Volume) -> bool {
    is_ours(desired, volume) && !volume.deleting
}

/// A duration from the spec; `otherwise` if it is invalid, which the schema does not allow.
fn duration_or(text: &str, otherwise: SignedDuration) -> SignedDuration {
    let given = parse_duration(text).ok().and_then(|given| SignedDuration::try_from(given).ok());
    given.unwrap_or(otherwise)
}

/// Whether a volume belongs to this EtcdCluster, or was adopted by it.
pub(crate) fn is_ours(desired: &Desired, volume: &Volume) -> bool {
    let owner = volume.cluster_uid.as_deref();
    owner == Some(desired.uid.as_str()) || (owner.is_some() && owner == desired.adopt.as_deref())
}
