//! Which Pods give way to a voter that needs a node, or room in a quota.
//!
//! **Invariant (I-19):** no learner and no canary Pod keeps a voter from running. The scheduler gives a free node to the Pod that has
//! waited longest, and knows nothing of votes. So these Pods are deleted, and not created, while a voter waits. That needs no quorum.

use jiff::SignedDuration;
use quorate_etcd::quorum::quorum;

use super::owned::{is_usable, owns_pod};
use super::roster::Roster;
use super::scaling::next_leaving_voters;
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::VolumeState;

/// A voter that has no Pod after this time is refused one, perhaps by a quota.
const CREATION_TIMEOUT: SignedDuration = SignedDuration::from_secs(10);
/// A voter that has waited for this time, although all other Pods gave way, waits for another reason.
const PRECEDENCE_PERIOD: SignedDuration = SignedDuration::from_mins(2);

/// A voter whose next Pod has no node yet.
#[derive(Clone, Copy)]
pub(crate) struct WaitingVoter<'a> {
    pub(crate) name: &'a str,
    /// Whether Kubernetes has found no room for the Pod.
    is_blocked: bool,
}

impl<'a> WaitingVoter<'a> {
    /// The waiting voter, if there is one. A blocked one comes first.
    pub(crate) fn find(inputs: Inputs<'a>, roster: Option<&Roster>) -> Option<Self> {
        let Inputs { desired, observed } = inputs;
        let leaves = |name: &str| {
            roster.is_some_and(|roster| next_leaving_voters(roster).iter().any(|member| member.name == name))
        };
        let waiting = observed.record.members.keys().filter_map(|name| {
            let pod = observed.pods.get(name);
            let needs_node = pod.is_none_or(|pod| {
                owns_pod(desired, pod)
                    && (pod.node.is_none() && !pod.running || pod.deleting && !pod.is_overdue(observed.now))
            });
            let has_volume = observed.volumes.get(name).is_some_and(|volume| is_usable(desired, volume));
            if !needs_node || !has_volume || !may_vote(inputs, roster, name) || leaves(name) {
                return None;
            }
            let since =
                pod.and_then(|pod| pod.created).max(observed.record.unhealthy_since.get(name).copied());
            let waited = since.map_or_default(|since| observed.now.duration_since(since));
            if waited >= PRECEDENCE_PERIOD && roster.is_some_and(gains_margin_by_learner) {
                return None;
            }
            let is_blocked = pod.map_or(waited >= CREATION_TIMEOUT, |pod| pod.unschedulable.is_some());
            Some(Self { name, is_blocked })
        });
        waiting.max_by_key(|voter| voter.is_blocked)
    }

    /// Whether a Pod that does not vote is deleted for this voter. One that has a node keeps it while the voter may find its own.
    pub(crate) fn displaces(self, pod: &MemberPod) -> bool {
        !pod.deleting && !pod.ended() && (pod.node.is_none() || self.is_blocked)
    }
}

/// Whether a learner would be promoted although a voter is down: it completes an even number of voters.
fn gains_margin_by_learner(roster: &Roster) -> bool {
    let voters = roster.voter_count();
    voters.is_multiple_of(2) && roster.healthy_voter_count() >= quorum(voters + 1)
}

/// Whether a member votes. Without the member list, a learner may have been promoted, but only if its volume was marked for that (I-4).
pub(crate) fn may_vote(Inputs { observed, .. }: Inputs, roster: Option<&Roster>, name: &str) -> bool {
    if let Some(roster) = roster {
        return roster.voters.iter().any(|voter| voter.name == name);
    }
    let record = &observed.record;
    record.members.contains_key(name) && !record.joining.contains(name)
        || observed.volumes.get(name).is_none_or(|volume| volume.state == VolumeState::Member)
}
