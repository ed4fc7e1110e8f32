//! Reports what waits while data may differ, and tells the guards whether the data that they have put aside may expire.

use quorate_api::consistency::RemovalCheckState;

use crate::actions::finding::{Finding, Rank};
use crate::actions::{Draft, Ensure};
use crate::cluster::Cluster;
use crate::facts::owned::owns_pod;
use crate::facts::roster::Roster;
use crate::facts::witnesses::messages::{Disputed, removal_waits};
use crate::names;
use crate::observed::Inputs;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let roster = cluster.roster_if_changeable();
    let Inputs { desired, observed } = inputs;
    let record = &observed.record;
    // A dispute is reported only with quorum, because without it no choice of the user could be carried out.
    if roster.is_some()
        && let Some(dispute) = record.dispute.as_ref()
    {
        plan.report(Finding::from(Disputed { inputs, dispute }).ranked(Rank::Dispute));
    }
    if record.removal_state() == Some(RemovalCheckState::Waiting) {
        plan.report(removal_waits());
    }
    let cannot_verify = !record.unverified_voters().is_empty() && !roster.is_some_and(Roster::all_healthy);
    let must_hold = record.dispute.is_some() || observed.comparison.is_not_compared || cannot_verify;
    // The hold ends only after a comparison, which an operator that has just started has not made yet.
    let may_release = !must_hold && roster.is_some_and(Roster::has_equal_voters);
    for (name, pod) in observed.pods.iter().filter(|(_, pod)| owns_pod(desired, pod) && !pod.deleting) {
        let was_wiped = observed.volumes.get(name).is_some_and(|volume| volume.incarnation > 0);
        if was_wiped && if pod.holds_old_data { may_release } else { must_hold } {
            plan.ensure.push(Ensure::Annotate {
                pod: name.clone(),
                uid: pod.uid.clone(),
                annotation: names::HOLD_OLD_DATA,
                value: must_hold.to_string(),
            });
        }
    }
}
