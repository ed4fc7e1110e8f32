//! The PodDisruptionBudget. **It counts every voter in etcd's member list until the voter has left that list.**
//!
//! A Pod gets the label `quorate.dev/in-budget` before its member votes, and keeps it until the Pod is gone. So there
//! is no moment between two labels at which a voter may be evicted. Some labelled Pods do not vote yet, or no longer;
//! as many additional Pods must stay. With C labelled Pods and M members that may be missing, `minAvailable` is C - M.
//! M is the lower value of two: that of the current voters, and that of the voters after the next step. So the budget
//! is raised before a step, and lowered after it.

use std::collections::BTreeSet;

use quorate_etcd::quorum::margin;

use super::owned::owns_pod;
use super::replacement::wanted_voters;
use super::roster::{Member, Roster};
use super::scaling::{is_promotion_next, next_leaving_voters, next_size};
use crate::kind::ObjectKind;
use crate::manifests::network::Budget;
use crate::names;
use crate::observed::Inputs;

/// The budget that the cluster needs now.
pub(crate) fn wanted_budget(inputs: Inputs, roster: Option<&Roster>) -> Budget {
    let Inputs { desired, observed } = inputs;
    let mut counted_pods = pods_in_budget(inputs);
    let may_be_missing = match roster {
        None => {
            counted_pods.extend(recorded_voters(inputs));
            let voters = observed.record.voters(&desired.name);
            tolerated_failures(voters).max(allowance_for_only_member(&counted_pods, voters, voters))
        }
        Some(roster) => {
            let next_voters = roster.learners.iter().filter(|member| is_about_to_vote(roster, member));
            counted_pods.extend(roster.voters.iter().chain(next_voters).map(|member| member.name.clone()));
            let voters_now = roster.voters.len();
            let voters_next = if is_promotion_next(roster) {
                next_size(voters_now, wanted_voters(roster))
            } else {
                voters_now - next_leaving_voters(roster).len()
            };
            tolerated_failures(voters_now)
                .min(tolerated_failures(voters_next))
                .max(allowance_for_only_member(&counted_pods, voters_now, voters_next))
        }
    };
    let may_be_missing = if desired.forbids_evictions() { 0 } else { may_be_missing };
    let hibernated = desired.stops_members() && observed.pods.is_empty();
    Budget {
        min_available: if hibernated { 0 } else { counted_pods.len().saturating_sub(may_be_missing) },
        labelled: can_select_by_budget_label(inputs, roster),
    }
}

/// Whether the existing PodDisruptionBudget already protects enough Pods for the next step.
///
/// True if there is no budget: it is created in the same reconcile, and if its name is taken or the apiserver refuses it, a new voter
/// is worth more than a budget. Also true while the number of voters is even, because then a voter is missing.
pub(crate) fn is_budget_sufficient(roster: &Roster) -> bool {
    let Inputs { desired, observed } = roster.inputs;
    let wanted = wanted_budget(roster.inputs, Some(roster));
    let one_is_missing = observed.record.voters(&desired.name).is_multiple_of(2);
    let Some(budget) =
        observed.objects.children.get(&(ObjectKind::PodDisruptionBudget, desired.name.clone()))
    else {
        return true;
    };
    let min_available = budget.pointer("/spec/minAvailable").and_then(serde_json::Value::as_u64);
    let selector = budget.pointer("/spec/selector/matchLabels").and_then(serde_json::Value::as_object);
    let selects_by_label = selector.is_some_and(|labels| labels.contains_key(names::IN_BUDGET));
    one_is_missing
        || selects_by_label
            && min_available.is_some_and(|min_available| {
                usize::try_from(min_available)
                    .is_ok_and(|min_available| min_available >= wanted.min_available)
            })
}

/// Whether the wanted budget allows any member to be evicted.
pub(crate) fn permits_evictions(roster: &Roster) -> bool {
    wanted_budget(roster.inputs, Some(roster)).min_available < pods_in_budget(roster.inputs).len()
}

/// Whether a learner has caught up, and its volume has its IDs. It is then promoted soon, so the budget must count it.
pub(crate) fn is_about_to_vote(roster: &Roster, learner: &Member) -> bool {
    let own_ids = Some((roster.cluster_id, learner.id));
    let volume_has_ids = learner.volume.is_some_and(|volume| volume.identity == own_ids);
    volume_has_ids && roster.has_caught_up(learner)
}

/// The only member of a cluster may be missing while its node is drained, because the drain would never end otherwise.
fn allowance_for_only_member(
    counted_pods: &BTreeSet<String>,
    voters_now: usize,
    voters_next: usize,
) -> usize {
    usize::from((counted_pods.len(), voters_now, voters_next) == (1, 1, 1))
}

/// How many of `voters` may be missing without losing quorum.
fn tolerated_failures(voters: usize) -> usize {
    margin(voters, voters).unwrap_or_default()
}

/// The Pods with the label `quorate.dev/in-budget`, except those that are being deleted.
fn pods_in_budget(inputs: Inputs) -> BTreeSet<String> {
    let Inputs { desired, observed } = inputs;
    let labelled =
        observed.pods.iter().filter(|(_, pod)| pod.in_budget && !pod.deleting && owns_pod(desired, pod));
    labelled.map(|(name, _)| name.clone()).collect()
}

fn recorded_voters(inputs: Inputs<'_>) -> impl Iterator<Item = String> {
    let Inputs { desired, observed } = inputs;
    let names = observed.record.member_names(&desired.name);
    names.into_iter().filter(|name| !observed.record.joining.contains(name))
}

/// Whether the budget can select Pods by `quorate.dev/in-budget`. Only a budget of 0.1.0 (format 1), which selects by
/// `quorate.dev/role`, cannot, for as long as the Pod of a voter lacks the new label.
fn can_select_by_budget_label(inputs: Inputs, roster: Option<&Roster>) -> bool {
    let Inputs { desired, observed } = inputs;
    let budget = observed.objects.children.get(&(ObjectKind::PodDisruptionBudget, desired.name.clone()));
    let role_selector =
        budget.and_then(|budget| budget.pointer("/spec/selector/matchLabels/quorate.dev~1role"));
    let voters: Vec<String> = match roster {
        Some(roster) => roster.voters.iter().map(|member| member.name.clone()).collect(),
        None => recorded_voters(inputs).collect(),
    };
    let lacks_label =
        |name: &String| observed.pods.get(name).is_some_and(|pod| !pod.in_budget && !pod.deleting);
    role_selector.is_none() || !voters.iter().any(lacks_label)
}
