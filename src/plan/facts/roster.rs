//! etcd's member list, with what Kubernetes and the members themselves report about each member.
//!
//! **Invariant (I-1):** quorum is counted from this list, never from the spec or from Pods.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_api::replacement::ReplacementVolume;
use quorate_etcd::failure::Remedy;
use quorate_etcd::quorum::quorum;
use quorate_etcd::survey::{Answer, ListedMember};
use quorate_etcd::{ClusterId, MemberId};

use super::illness::is_suspect;
use super::owned::is_ours;
use crate::names;
use crate::observed::guard_report::GuardReport;
use crate::observed::guests::{AskedGuest, host};
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::{Intent, Volume, VolumeState};
use crate::observed::{Inputs, Observed};

/// A learner that lacks fewer entries than this has caught up, because the rest arrives within milliseconds. (etcd
/// itself promotes a learner with 90 % of the leader's log, which may still lack a million entries.)
const MAX_LEARNER_LAG: u64 = 1_000;

/// The members in etcd's member list, grouped by their role.
pub(crate) struct Roster<'a> {
    pub(crate) inputs: Inputs<'a>,
    /// The member list, from a linearizable read.
    pub(crate) listed: &'a [ListedMember],
    pub(crate) cluster_id: ClusterId,
    /// The leader, if the healthy voters agree.
    pub(crate) leader: Option<MemberId>,
    /// Voters, by number.
    pub(crate) voters: Vec<Member<'a>>,
    /// Learners, by number.
    pub(crate) learners: Vec<Member<'a>>,
    /// The guests of a handover, in the order of a StatefulSet.
    pub(crate) guests: Vec<Guest<'a>>,
    /// IDs of unknown members, whose peer URLs are not those of this cluster's Pods.
    pub(crate) unknown_ids: Vec<MemberId>,
}

/// A member of the list.
#[expect(clippy::struct_excessive_bools, reason = "properties that do not depend on each other")]
pub(crate) struct Member<'a> {
    pub(crate) name: String,
    pub(crate) serial: i32,
    pub(crate) id: MemberId,
    pub(crate) answer: Option<&'a Answer>,
    /// Whether the member has answered a linearizable read in this observation, and its Pod is not being deleted.
    pub(crate) healthy: bool,
    pub(crate) volume: Option<&'a Volume>,
    pub(crate) pod: Option<&'a MemberPod>,
    /// Whether the status has the member under this ID.
    pub(crate) recorded: bool,
    /// Whether a dispute has decided that the member's data are wrong.
    pub(crate) discarded: bool,
    pub(crate) unhealthy_since: Option<Timestamp>,
    /// Whether its client port has long failed, although the operator reaches its Pod.
    is_closed_to_clients: bool,
}

/// A member of the list that matches `spec.handover.peers`.
pub(crate) struct Guest<'a> {
    pub(crate) listed: &'a ListedMember,
    pub(crate) name: String,
    pub(crate) asked: Option<&'a AskedGuest>,
    pub(crate) answer: Option<&'a Answer>,
    pub(crate) healthy: bool,
}

impl<'a> Guest<'a> {
    fn of(observed: &'a Observed, listed: &'a ListedMember) -> Self {
        let answer = observed.guest_answer(listed.id);
        Self {
            listed,
            name: if listed.name.is_empty() { host(listed) } else { listed.name.clone() },
            asked: observed.guests.asked.get(&listed.id),
            answer,
            healthy: !listed.learner && answer.is_some_and(|answer| answer.quorum.is_some()),
        }
    }
}

impl<'a> Roster<'a> {
    /// Returns `None` if no recorded member has answered a linearizable read, because the list is then unknown.
    pub(crate) fn of(inputs: Inputs<'a>) -> Option<Self> {
        let observed = inputs.observed;
        let listed = observed.listed()?;
        let mut roster = Self {
            inputs,
            listed,
            cluster_id: observed.record.cluster_id?,
            leader: agreed_leader(observed),
            voters: Vec::new(),
            learners: Vec::new(),
            unknown_ids: Vec::new(),
            guests: Vec::new(),
        };
        for entry in listed {
            match Member::of(inputs, roster.cluster_id, entry) {
                None if inputs.desired.is_guest(&entry.peer_urls) => {
                    roster.guests.push(Guest::of(observed, entry));
                }
                None => roster.unknown_ids.push(entry.id),
                Some(member) if entry.learner => roster.learners.push(member),
                Some(member) => roster.voters.push(member),
            }
        }
        roster.voters.sort_by_key(|member| member.serial);
        roster.learners.sort_by_key(|member| member.serial);
        roster.guests.sort_by_key(|guest| (host(guest.listed).len(), host(guest.listed)));
        Some(roster)
    }

    /// Number of voters, guests included.
    pub(crate) fn voter_count(&self) -> usize {
        self.voters.len() + self.guests.iter().filter(|guest| !guest.listed.learner).count()
    }

    /// Number of healthy guests. A learner is never among them.
    pub(crate) fn healthy_guests(&self) -> usize {
        self.guests.iter().filter(|guest| guest.healthy).count()
    }

    /// Number of healthy voters, guests included.
    pub(crate) fn healthy_voter_count(&self) -> usize {
        self.voters.iter().filter(|member| member.healthy).count() + self.healthy_guests()
    }

    /// Number of healthy voters without this member.
    pub(crate) fn healthy_voters_except(&self, member: &Member) -> usize {
        self.voters.iter().filter(|other| other.healthy && other.id != member.id).count()
            + self.healthy_guests()
    }

    pub(crate) fn all_healthy(&self) -> bool {
        self.healthy_voter_count() == self.voter_count()
    }

    /// Whether the healthy voters have quorum.
    pub(crate) fn has_quorum(&self) -> bool {
        self.healthy_voter_count() >= quorum(self.voter_count())
    }

    /// Whether the voters had the same data at their last comparison. Always true for a single voter.
    pub(crate) fn has_equal_voters(&self) -> bool {
        self.voters.len() == 1 || self.inputs.observed.are_equal(self.voters.iter().map(|voter| voter.id))
    }

    /// All known members in the list.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member<'a>> {
        self.voters.iter().chain(&self.learners)
    }

    pub(crate) fn member(&self, name: &str) -> Option<&Member<'a>> {
        self.members().find(|member| member.name == name)
    }

    /// Whether the list has this ID.
    pub(crate) fn lists(&self, id: MemberId) -> bool {
        self.listed.iter().any(|entry| entry.id == id)
    }

    /// The member that is asked for changes: the leader if it is healthy, otherwise any healthy voter.
    pub(crate) fn member_to_ask(&self) -> Option<&Member<'a>> {
        let healthy = || self.voters.iter().filter(|member| member.healthy);
        healthy().find(|member| Some(member.id) == self.leader).or_else(|| healthy().next())
    }

    /// The voter that gets the leadership: the first healthy candidate whose data are not discarded. An ill voter is the last choice.
    pub(crate) fn next_leader(&self, is_candidate: impl Fn(&Member) -> bool) -> Option<&Member<'a>> {
        let candidates =
            self.voters.iter().filter(|member| member.healthy && !member.discarded && is_candidate(member));
        candidates.min_by_key(|member| is_suspect(self.inputs.observed, &member.name))
    }

    /// How many log entries the learner lacks; `None` if it does not answer.
    pub(crate) fn lag(&self, learner: &Member) -> Option<u64> {
        let answers = self
            .voters
            .iter()
            .map(|member| member.answer)
            .chain(self.guests.iter().map(|guest| guest.answer));
        let newest = answers.flatten().map(|answer| answer.applied_index).max()?;
        Some(newest.saturating_sub(learner.answer?.applied_index))
    }

    /// Whether a learner can be promoted. Its volume must already be marked as that of a voter, with the member's ID.
    /// Then every later start treats it as one, and the guard never starts it without its data (I-4).
    pub(crate) fn is_promotable(&self, learner: &Member) -> bool {
        let own_ids = Some((self.cluster_id, learner.id));
        let is_volume_marked = learner.volume.is_some_and(|volume| {
            volume.state == VolumeState::Member && volume.started && volume.identity == own_ids
        });
        is_volume_marked && self.has_caught_up(learner)
    }

    /// Whether a learner has copied the data, is recorded in the status, and its Pod is not being deleted.
    pub(crate) fn has_caught_up(&self, learner: &Member) -> bool {
        let stays = learner.pod.is_some_and(|pod| !pod.deleting);
        stays && learner.recorded && self.lag(learner).is_some_and(|lag| lag < MAX_LEARNER_LAG)
    }

    /// Names and peer URLs of all members and guests. A guest is named by its ID, because it may have a member's name or none.
    pub(crate) fn peer_urls(&self) -> BTreeSet<(String, String)> {
        let known = self.listed.iter().filter(|entry| !self.unknown_ids.contains(&entry.id));
        known
            .flat_map(|entry| {
                let name = self.inputs.member_of(entry).unwrap_or_else(|| format!("guest-{}", entry.id));
                entry.peer_urls.iter().map(move |url| (name.clone(), url.clone()))
            })
            .collect()
    }
}

impl<'a> Member<'a> {
    fn of(inputs: Inputs<'a>, cluster: ClusterId, entry: &ListedMember) -> Option<Self> {
        let Inputs { desired, observed } = inputs;
        let name = inputs.member_of(entry)?;
        let serial = names::serial(&desired.name, &name)?;
        let answer = observed
            .survey
            .get(&name)
            .and_then(|answer| answer.as_ref().ok())
            .filter(|answer| (answer.cluster_id, answer.member_id) == (cluster, entry.id));
        Some(Self {
            serial,
            id: entry.id,
            healthy: answer.is_some_and(|answer| answer.quorum.is_some())
                && observed.pods.get(&name).is_some_and(|pod| !pod.deleting),
            answer,
            volume: observed.volumes.get(&name).filter(|volume| is_ours(desired, volume)),
            pod: observed.pods.get(&name),
            recorded: observed.record.members.get(&name) == Some(&entry.id),
            discarded: observed.record.is_discarded(entry.id),
            unhealthy_since: observed.record.unhealthy_since.get(&name).copied(),
            is_closed_to_clients: observed.inquiries.closed_to_clients.contains(&name),
            name,
        })
    }

    /// The planned change of the member, which is recorded on its volume.
    pub(crate) fn intent(&self) -> Option<Intent> {
        self.volume.and_then(|volume| volume.intent)
    }

    /// Whether the member is also down according to its Pod. A member that only the operator cannot reach does not
    /// count as down.
    pub(crate) fn is_down(&self) -> bool {
        !self.healthy && (self.is_closed_to_clients || self.pod.is_none_or(|pod| !pod.ready || pod.deleting))
    }

    /// The failure that the guard or etcd has reported, if a replacement remedies it: whether the volume can be kept, and a message.
    pub(crate) fn replaceable_failure(&self) -> Option<(ReplacementVolume, String)> {
        let pod = self.pod?;
        let failure = pod.failure()?;
        let volume = match failure.remedy() {
            Remedy::Wipe => ReplacementVolume::Keep,
            Remedy::Replace => ReplacementVolume::New,
            Remedy::Wait | Remedy::Ask => return None,
        };
        let sentence = pod.last_exit.as_ref().map_or_default(GuardReport::short_sentence);
        Some((volume, format!("{}: {sentence}", failure.name())))
    }

    /// Whether the member's data are known to be unusable, while its volume works.
    pub(crate) fn has_bad_data(&self) -> bool {
        let keeps_volume = |(volume, _)| volume == ReplacementVolume::Keep;
        !self.healthy && self.replaceable_failure().is_some_and(keeps_volume)
    }

    /// Whether the member has bad data, or is unhealthy and its volume is gone or being deleted.
    pub(crate) fn has_lost_data(&self) -> bool {
        self.has_bad_data() || !self.healthy && self.volume.is_none_or(|volume| volume.deleting)
    }

    /// The reason why this learner will never vote, if there is one: its data are lost or discarded, or etcd can never start on them.
    pub(crate) fn why_it_never_votes(&self) -> Option<LearnerRemovalCause> {
        if self.discarded {
            return Some(LearnerRemovalCause::Discarded);
        }
        let Some(volume) = self.volume else { return Some(LearnerRemovalCause::VolumeGone) };
        if volume.deleting {
            return Some(LearnerRemovalCause::VolumeDeleting);
        }
        if volume.identity.is_some_and(|(_, id)| id != self.id) {
            return Some(LearnerRemovalCause::VolumeOfAnother);
        }
        // A Pod that is being deleted may still be that of the previous member on the same volume.
        let pod = self.pod.filter(|pod| !pod.deleting)?;
        // The learner may have got a voter's node, and has given way (I-19). No new node helps it then.
        let is_tied = volume.bound && volume.incarnation == 0 && (volume.started || volume.was_placed);
        if is_tied && pod.unschedulable.is_some() && !pod.may_wait {
            return Some(LearnerRemovalCause::NoNodeAtVolume);
        }
        pod.fatal_failure()
            .and(pod.last_exit.as_ref())
            .map(|report| LearnerRemovalCause::Failed(report.sentence()))
    }
}

/// The leader that all healthy voters report; `None` while they do not agree.
fn agreed_leader(observed: &Observed) -> Option<MemberId> {
    let leader = observed.serving().find_map(|answer| answer.leader)?;
    observed.serving().all(|answer| answer.leader == Some(leader)).then_some(leader)
}

/// Why a learner is removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LearnerRemovalCause {
    #[error("its volume is gone")]
    VolumeGone,
    #[error("its volume is being deleted")]
    VolumeDeleting,
    #[error("its volume belongs to another member")]
    VolumeOfAnother,
    /// What the guard or etcd has reported.
    #[error("{0}")]
    Failed(String),
    #[error("it has found no node at its volume, and the next one gets a volume where there is room")]
    NoNodeAtVolume,
    #[error("it did not catch up in time")]
    TooSlow,
    #[error("its volume or node was requested for a replacement that is over")]
    ReplacementOver,
    #[error("it is no longer needed")]
    NotNeeded,
    #[error("it has made other data of the guests' log; the next one gets a snapshot")]
    OtherData,
    #[error("it may have copied wrong data")]
    Discarded,
}
