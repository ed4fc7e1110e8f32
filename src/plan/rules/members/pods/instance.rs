//! One member as the rule `pods` sees it.

use quorate_etcd::{ClusterId, MemberId};

use crate::desired::Desired;
use crate::facts::roster::{Member, Roster};
use crate::facts::{access, budget, defragmentation, illness, last_good};
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::{Intent, Volume};
use crate::versions::desired_for_joiner;

/// A member's volume and Pod, and its place in etcd's list.
pub(crate) struct Instance<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) roster: Option<&'a Roster<'a>>,
    pub(super) name: &'a str,
    /// The volume with the member's name, which may belong to another owner.
    pub(super) volume: Option<&'a Volume>,
    pub(super) pod: Option<&'a MemberPod>,
    pub(super) listed: Option<&'a Member<'a>>,
    /// Whether the member has not voted yet.
    pub(super) joins: bool,
    /// Whether the member leaves next.
    pub(super) leaves: bool,
    /// The spec for the member's Pod, if it differs from that of the cluster.
    pub(super) own_spec: Option<Desired>,
}

impl<'a> Instance<'a> {
    pub(super) fn of(
        inputs: Inputs<'a>,
        roster: Option<&'a Roster<'a>>,
        leaving: &[&Member],
        name: &'a str,
    ) -> Self {
        let Inputs { observed, .. } = inputs;
        let record = &observed.record;
        let joins = record.joining.contains(name)
            || (record.cluster_id.is_some() && !record.members.contains_key(name));
        Self {
            inputs,
            roster,
            name,
            volume: observed.volumes.get(name),
            pod: observed.pods.get(name),
            listed: roster.and_then(|roster| roster.member(name)),
            joins,
            leaves: leaving.iter().any(|member| member.name == name),
            own_spec: joins
                .then(|| desired_for_joiner(inputs))
                .flatten()
                .or_else(|| last_good::spec_with_verified_settings(inputs)),
        }
    }

    /// The spec from which the member's Pod is created.
    pub(super) fn desired(&self) -> &Desired {
        self.own_spec.as_ref().unwrap_or(self.inputs.desired)
    }

    /// The members for etcd's `--initial-cluster`. The flag only matters to a member without data, for which it must be exactly the
    /// current member list (`ValidateClusterAndAssignIDs`). A member with data starts also if the list is unknown: it may have been
    /// promoted without the operator's knowledge, and be the voter that quorum lacks.
    pub(super) fn initial_cluster(&self, volume: &Volume) -> Option<Vec<(String, String)>> {
        let Inputs { desired, observed } = self.inputs;
        let with_url = |name: &str| (name.to_owned(), desired.peer_url(name));
        if !self.joins || volume.started {
            return Some(
                observed.record.member_names(&desired.name).iter().map(|name| with_url(name)).collect(),
            );
        }
        let mut members = self.roster?.peer_urls();
        members.extend(self.listed.is_none().then(|| with_url(self.name)));
        Some(members.into_iter().collect())
    }

    /// Cluster ID and member ID by the member list.
    pub(super) fn listed_identity(&self) -> Option<(ClusterId, MemberId)> {
        Some((self.roster?.cluster_id, self.listed?.id))
    }

    /// Whether the member votes, or can be promoted next with the ID that is recorded on its volume.
    pub(super) fn will_vote(&self, identity: Option<(ClusterId, MemberId)>) -> bool {
        let has_caught_up = || {
            let (Some(roster), Some(listed)) = (self.roster, self.listed) else { return false };
            identity == self.listed_identity() && roster.has_caught_up(listed)
        };
        !self.joins || has_caught_up()
    }

    /// Whether clients may reach the member: it is a recorded voter in the member list, does not answer as another member, is up, and
    /// its data are neither being compared nor discarded. It must neither leave next nor be kept out of the Service. `None` if the
    /// member list is unknown.
    pub(super) fn serves(&self, volume: &Volume) -> Option<bool> {
        let roster = self.roster?;
        let observed = self.inputs.observed;
        let is_recorded =
            volume.identity.is_some_and(|(_, id)| observed.record.members.get(self.name) == Some(&id));
        let votes = roster.voters.iter().any(|member| member.name == self.name);
        let awaits_no_comparison = !matches!(volume.intent, Some(Intent::Compare(_)));
        let answer = observed.survey.get(self.name).and_then(|answer| answer.as_ref().ok());
        let answers_as_another =
            answer.is_some_and(|answer| Some((answer.cluster_id, answer.member_id)) != volume.identity);
        let is_discarded = self.listed.is_some_and(|listed| listed.discarded);
        let is_withdrawn = is_discarded || self.leaves || self.stays_out_of_service();
        // A Pod loses the label only if the leader does not hear its member, and gets it back only when the member serves.
        let is_up = match self.pod {
            Some(pod) if pod.voter_label => !observed.inquiries.is_unheard(self.name),
            Some(_) | None => observed.serves(self.name),
        };
        Some(is_recorded && votes && !answers_as_another && awaits_no_comparison && !is_withdrawn && is_up)
    }

    /// Whether the member is the only voter. Its Pod then gets the Service's label only by a patch, which names the Pod's UID. A request
    /// that creates a Pod has no precondition: if it arrived after a restore, the member would serve its former data.
    pub(super) fn has_quorum_alone(&self) -> bool {
        let record = &self.inputs.observed.record;
        record.voters(&self.inputs.desired.name) == 1 && record.guests.is_empty()
    }

    /// Whether the member's new Pod gets the Service's label before it answers, so that only its readiness decides. That is safe, because
    /// the guard starts nothing in the Pod but this recorded voter.
    pub(super) fn serves_from_start(&self, volume: &Volume) -> bool {
        let record = &self.inputs.observed.record;
        let recorded = record.cluster_id.zip(record.members.get(self.name).copied());
        let is_known = volume.started && recorded.is_some() && volume.identity == recorded;
        // An adoption takes a learner for a voter if its volume was marked for the promotion. Only a voter gets a high-water mark.
        let may_be_learner =
            self.inputs.desired.adopt.is_some() && !record.high_water.contains_key(self.name);
        is_known
            && !may_be_learner
            && !self.joins
            && volume.intent.is_none()
            && !recorded.is_some_and(|(_, id)| record.is_discarded(id))
            && !self.stays_out_of_service()
    }

    /// Whether the member stays out of the Service until auth is on, for a defragmentation, or because it is ill.
    fn stays_out_of_service(&self) -> bool {
        access::is_closed_until_auth(self.inputs.observed)
            || defragmentation::is_withdrawn(self.inputs, self.name)
            || illness::avoided_member(self.inputs) == Some(self.name)
    }

    /// Whether the PodDisruptionBudget must select the member's Pod: that of each voter, and that of a learner that is promoted next,
    /// once the budget allows for it.
    pub(super) fn must_be_counted(&self) -> bool {
        let Some(roster) = self.roster else { return false };
        let votes_next = |member: &Member| budget::is_about_to_vote(roster, member);
        let joins = roster.learners.iter().any(|member| member.name == self.name && votes_next(member));
        roster.voters.iter().any(|member| member.name == self.name)
            || (joins && budget::is_budget_sufficient(roster))
    }

    /// Size of the largest voter's database.
    pub(super) fn database_bytes(&self) -> Option<i64> {
        self.roster?.voters.iter().filter_map(|member| Some(member.answer?.db_size_bytes)).max()
    }
}
