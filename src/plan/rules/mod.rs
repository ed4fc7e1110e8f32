//! Desired + Observed → Plan. The result depends only on these two, and there is always one.
//!
//! A rule runs if the cluster's mode permits its work ([`crate::mode`]). No rule imports another: questions that they share are in
//! [`crate::facts`], and shared actions in `steps`. Rules decide with enums, whose variants carry their messages.

mod health;
pub mod lifecycle;
mod maintenance;
pub mod members;
mod objects;

use self::lifecycle::{bootstrap, handover, records, restore, stop};
use self::maintenance::{alarms, canary, defragmentation, downgrade, restart};
use self::members::{
    membership, old_data, pods, repair, replacement, replacement_status, retire, silent, slow,
};
use self::objects::{aliases, auth, revocations, shared};
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Plan};
use crate::cluster::Cluster;
use crate::desired::Desired;
use crate::mode::{Mode, Work};
use crate::observed::{Inputs, Observed};

/// Desired + Observed → Plan.
pub type Planner = fn(&Desired, &Observed) -> Plan;

type Rule = fn(&Cluster, &mut Draft);

/// The rules in their order. A plan has at most one step, that of the first rule that needs one. A restart or a defragmentation
/// waits for what the rules before it have planned or found ([`crate::waits`]). Which finding comes first is decided by its rank.
const RULES: &[(Work, Rule)] = &[
    // A plan that stores a record does nothing else.
    (Work::Restore, restore::rule),
    (Work::Bootstrap, bootstrap::rule),
    (Work::Records, records::rule),
    (Work::Records, defragmentation::end_defragmentation),
    (Work::IllMembers, slow::record_slow_member),
    (Work::Objects, shared::rule),
    (Work::Objects, aliases::rule),
    (Work::Objects, shared::certificates::refresh_in_pods),
    (Work::Objects, revocations::rule),
    (Work::Auth, auth::rule),
    (Work::Health, handover::report_without_guests),
    (Work::Status, stop::report_stop),
    (Work::Scaling, replacement::rule),
    (Work::Status, replacement_status::rule),
    (Work::Stop, pods::grow_stopped_volumes),
    (Work::Stop, stop::rule),
    // All missing Pods are created at once, also without quorum, because a Pod on an existing volume can only help.
    (Work::Pods, pods::rule),
    (Work::IllMembers, silent::rule),
    (Work::Cleanup, canary::rule),
    (Work::Scaling, membership::rule),
    (Work::Alarms, alarms::rule),
    (Work::Handover, handover::rule),
    (Work::IllMembers, slow::rule),
    (Work::RollOut, downgrade::rule),
    (Work::RollOut, restart::rule),
    (Work::Defragmentation, defragmentation::rule),
    (Work::Health, health::illness::rule),
    (Work::Health, health::report_members),
    (Work::Status, health::alarms::rule),
    (Work::Health, health::report_cluster),
    (Work::Repair, old_data::rule),
    (Work::Repair, repair::rule),
    // This rule is late, so that all other steps continue if Kubernetes refuses to delete what is left over.
    (Work::Cleanup, retire::rule),
    (Work::Defragmentation, defragmentation::record_next_member),
    (Work::Objects, shared::report_client_secret),
];

pub fn plan(desired: &Desired, observed: &Observed) -> Plan {
    plan_with_findings(desired, observed, Vec::new())
}

/// The plan as if an earlier rule had found these problems. Tests use it to show what each reason blocks.
pub fn plan_with_findings(desired: &Desired, observed: &Observed, problems: Vec<Finding>) -> Plan {
    let cluster = Cluster::of(Inputs { desired, observed });
    let mut draft = Draft::default();
    draft.findings = problems;
    for (_, rule) in RULES.iter().filter(|(work, _)| cluster.permits(*work)) {
        rule(&cluster, &mut draft);
        if draft.is_final() {
            break;
        }
    }
    if let Some(until) = cluster.deferred_until(Work::Objects)
        && cluster.mode == Mode::Paused
        && changes_objects(&cluster)
    {
        draft.report(Finding::waiting(ClusterReason::RollOutPending, ObjectsWait { until }));
    }
    draft.finish()
}

#[derive(Debug, thiserror::Error)]
#[error("Changes of certificates, Services, the PodDisruptionBudget or the ConfigMap wait until {until}.")]
struct ObjectsWait {
    until: &'static str,
}

/// Whether the rules for objects would change one. Only their plan shows that.
fn changes_objects(cluster: &Cluster) -> bool {
    let mut scratch = Draft::default();
    for (_, rule) in RULES.iter().filter(|(work, _)| *work == Work::Objects) {
        rule(cluster, &mut scratch);
    }
    !scratch.ensure.is_empty()
}
