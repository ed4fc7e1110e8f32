//! What a member needs to join.

use quorate_etcd::MemberId;

use crate::actions::{Ensure, Plan};
use crate::facts::replacement::RunningReplacement;
use crate::facts::roster::{Member, Roster};
use crate::facts::scaling::Joiners;
use crate::kind::ObjectKind;
use crate::manifests::volume as volumes;
use crate::names;
use crate::observed::{Inputs, Observed};

/// Plans the volumes of members that do not exist yet. The volume is the first object of a new member.
pub(crate) fn new_volumes(inputs: Inputs, joiners: &Joiners, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let first = observed.record.next_serial;
    let mut replacement =
        RunningReplacement::of(observed).filter(|replacement| !replacement.has_volume(observed));
    for serial in (first..).take(joiners.lacking) {
        let name = names::member(&desired.name, serial);
        let overrides = replacement
            .take()
            .map_or_else(volumes::VolumeOverrides::default, |replacement| volume_overrides(&replacement));
        plan.ensure.push(Ensure::Create {
            kind: ObjectKind::PersistentVolumeClaim,
            manifest: volumes::volume(desired, &name, 0, &overrides),
        });
    }
}

fn volume_overrides<'a>(replacement: &RunningReplacement<'a>) -> volumes::VolumeOverrides<'a> {
    let spec = &replacement.object.spec;
    volumes::VolumeOverrides {
        replaces: Some(replacement.id),
        storage: spec.storage.as_ref(),
        node_selector: spec.placement.as_ref().map_or_default(|placement| placement.node_selector.clone()),
    }
}

/// Time within which a running learner answers.
const LEARNER_ANSWER_TIMEOUT: jiff::SignedDuration = jiff::SignedDuration::from_secs(2);

/// Whether a learner has been running for a while, but does not answer. It may need one more log entry
/// ([`quorate_etcd::membership::Call::Nudge`]).
pub(crate) fn is_silent(observed: &Observed, learner: &Member) -> bool {
    let since = learner.pod.filter(|pod| !pod.deleting).and_then(|pod| pod.running_since);
    learner.answer.is_none() && since.is_some_and(|since| since + LEARNER_ANSWER_TIMEOUT <= observed.now)
}

/// Whether the PodDisruptionBudget selects the Pods of these learners, so that none is evicted after its first vote
/// without the budget's permission.
pub(crate) fn is_counted(roster: &Roster, learners: &[MemberId]) -> bool {
    let mut promoted = roster.learners.iter().filter(|member| learners.contains(&member.id));
    promoted.all(|member| member.pod.is_some_and(|pod| pod.in_budget))
}
