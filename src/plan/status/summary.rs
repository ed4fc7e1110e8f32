//! The counts and findings from which the conditions are made.

use quorate_api::condition::Statement;
use quorate_api::reason::Reason;
use quorate_etcd::quorum::{margin, quorum};
use quorate_etcd::survey::Answer;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::cluster::Cluster;
use crate::facts::foreign;
use crate::facts::replacement::RunningReplacement;
use crate::facts::roster::Roster;
use crate::mode::Work;
use crate::observed::{Inputs, member_pod};

/// Number of refused writes whose messages are in a condition.
const MAX_REFUSALS: usize = 3;

/// The reasons about a member that serves, but needs attention.
pub(super) const SERVING_MEMBER_WARNINGS: [ClusterReason; 2] =
    [ClusterReason::MemberSlow, ClusterReason::MemoryLow];

/// The values from which the conditions are made.
pub(crate) struct Summary<'a> {
    pub(super) cluster: Cluster<'a>,
    pub(super) inputs: Inputs<'a>,
    /// Why the members are stopped on purpose, or are being stopped.
    pub(super) stopped: Option<Finding>,
    /// Names of all members, learners included.
    pub(super) member_names: Vec<String>,
    /// Number of voters.
    pub(super) voters: usize,
    /// Voters that have answered a linearizable read in this observation, with the recorded IDs.
    pub(super) healthy: Vec<(&'a str, &'a Answer)>,
    /// Number of voters that have answered at all.
    pub(super) answering: usize,
    /// Number of ready Pods, except those being deleted and those of members that answer as learners.
    pub(super) ready_pods: usize,
    /// Whether the client Service has any ready Pod.
    pub(super) has_ready_endpoint: bool,
    pub(super) findings: &'a [Finding],
}

impl<'a> Summary<'a> {
    pub(super) fn of(inputs: Inputs<'a>, findings: &'a [Finding]) -> Self {
        let Inputs { desired, observed } = inputs;
        let member_names = observed.record.member_names(&desired.name);
        let has_recorded_ids = |name: &String, answer: &Answer| {
            observed.record.members.get(name) == Some(&answer.member_id)
                && observed.record.cluster_id == Some(answer.cluster_id)
        };
        let answered =
            observed.survey.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
        let answered: Vec<(&String, &Answer)> =
            answered.filter(|(name, answer)| has_recorded_ids(name, answer)).collect();
        let pods = || member_names.iter().filter_map(|name| observed.pods.get(name));
        let may_vote =
            |name: &&String| !answered.iter().any(|(answerer, answer)| answerer == name && answer.learner);
        let voter_pods = member_names.iter().filter(may_vote).filter_map(|name| observed.pods.get(name));
        let cluster = Cluster::of(inputs);
        Self {
            stopped: cluster.why_stopped().map(Finding::from),
            cluster,
            inputs,
            healthy: answered
                .iter()
                .filter(|(_, answer)| answer.quorum.is_some() && !answer.learner)
                .map(|(name, answer)| (name.as_str(), *answer))
                .collect(),
            answering: answered.iter().filter(|(_, answer)| !answer.learner).count(),
            ready_pods: voter_pods.filter(|pod| pod.ready && !pod.deleting).count(),
            has_ready_endpoint: pods().any(|pod| pod.ready && pod.voter_label),
            voters: observed.record.voters(&desired.name),
            member_names,
            findings,
        }
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = &&'a Answer> {
        self.healthy.iter().map(|(_, answer)| answer)
    }

    pub(super) fn stalled(&self) -> Option<&'a Finding> {
        self.findings.iter().find(|finding| finding.stalled)
    }

    /// Why the members are stopped, once no member runs and none should.
    pub(super) fn why_fully_stopped(&self) -> Option<&Finding> {
        let Inputs { desired, observed } = self.inputs;
        if desired.stops_members() && observed.pods.is_empty() { self.stopped.as_ref() } else { None }
    }

    /// Reports that the only member is being restarted or defragmented, while nothing is known to be wrong with it.
    pub(super) fn planned_stop(&self) -> Option<Finding> {
        let observed = self.inputs.observed;
        let [name] = self.member_names.as_slice() else { return None };
        if !self.healthy.is_empty() || observed.record.cluster_id.is_none() {
            return None;
        }
        if let Some(finding) = self.first_of(&[ClusterReason::Defragmenting]) {
            return Some(finding.clone());
        }
        let restarts = observed.pods.get(name).is_none_or(|pod| {
            let is_new = pod
                .created
                .is_some_and(|created| observed.now.duration_since(created) < member_pod::START_TIMEOUT);
            let has_no_kubelet = pod.kubelet_said_ready && !pod.ready || pod.is_overdue(observed.now);
            !has_no_kubelet && (pod.deleting || is_new && !pod.has_served() && pod.last_exit.is_none())
        });
        let message = format!(
            "The only member, {name}, restarts on its volume. The cluster serves again when it has started."
        );
        (restarts && self.stalled().or_else(|| self.first_refusal()).is_none())
            .then(|| Finding::waiting(ClusterReason::Recovering, message))
    }

    /// Where a handover stands.
    pub(super) fn handover_stage(&self) -> Option<&'a Finding> {
        self.first_of(&[
            ClusterReason::RemovedByOthers,
            ClusterReason::HandoverRefused,
            ClusterReason::HandingOver,
            ClusterReason::Trying,
            ClusterReason::WaitingForGuest,
            ClusterReason::HandedOver,
        ])
    }

    /// The handover's stage and the number of voters, while quorum is counted over members and guests. `None` outside a handover.
    pub(super) fn quorum_with_guests(&self) -> Option<HandoverQuorum<'a>> {
        if !self.cluster.permits(Work::Handover) {
            return None;
        }
        let stage = self.handover_stage()?;
        let (healthy, voters) = self
            .cluster
            .roster
            .as_ref()
            .map_or((0, 0), |roster| (roster.healthy_voter_count(), roster.voter_count()));
        let message = match voters {
            0 => stage.message.clone(),
            _ => format!(
                "{healthy} of {voters} voters are healthy, guests included; quorum is {}.",
                quorum(voters)
            ),
        };
        Some(HandoverQuorum { stage, healthy, voters, message })
    }

    /// The quorum while foreign members vote; `None` if there are none.
    pub(super) fn quorum_with_foreign_voters(&self) -> Option<ForeignQuorum> {
        let Inputs { desired, observed } = self.inputs;
        let foreign = foreign::foreign_voters(&observed.record).count();
        let voters = foreign::all_voters(&observed.record, &desired.name);
        let healthy = self.healthy.len() + self.cluster.roster.as_ref().map_or(0, Roster::healthy_guests);
        (foreign > 0).then(|| {
            let message = format!(
                "{healthy} of {voters} voters are known to be healthy; quorum is {}. Foreign voters, whose health is unknown: {foreign}.",
                quorum(voters)
            );
            ForeignQuorum { has_margin: margin(voters, healthy) > Some(0), message }
        })
    }

    pub(super) fn first_of(&self, reasons: &[ClusterReason]) -> Option<&'a Finding> {
        self.findings.iter().find(|finding| reasons.contains(&finding.reason))
    }

    /// Refused writes, and names that belong to other objects.
    pub(super) fn refusals(&self) -> impl Iterator<Item = &'a Finding> {
        let refused = [ClusterReason::ReconcileError, ClusterReason::NameTaken];
        self.findings.iter().filter(move |finding| refused.contains(&finding.reason))
    }

    pub(super) fn first_refusal(&self) -> Option<&'a Finding> {
        self.refusals().next()
    }

    /// The messages of the first [`MAX_REFUSALS`] refusals, and a count of the rest. Several are shown, because each needs its own remedy.
    pub(super) fn describe_refusals(&self) -> String {
        let messages = || self.refusals().map(|finding| finding.message.as_str());
        let shown = messages().take(MAX_REFUSALS).collect::<Vec<_>>().join(" ");
        match messages().skip(MAX_REFUSALS).count() {
            0 => shown,
            more => format!("{shown} Other refused writes: {more}."),
        }
    }

    /// The first finding about this member. A warning is returned only if there is no other finding.
    pub(super) fn main_finding_about(&self, member: &str) -> Option<&'a Finding> {
        let about = self.findings.iter().filter(|finding| finding.member.as_deref() == Some(member));
        about.min_by_key(|finding| SERVING_MEMBER_WARNINGS.contains(&finding.reason))
    }

    /// Progress towards `spec.replicas` voters, and what it waits for. A replacement changes their number, too.
    pub(super) fn describe_scaling(&self) -> String {
        let state = self.first_of(&[ClusterReason::Scaling]).map_or_else(
            || format!("{} of {} voters.", self.voters, self.inputs.desired.replicas),
            |finding| finding.message.clone(),
        );
        let refused =
            self.first_of(&[ClusterReason::MembershipRefused]).map(|refused| refused.message.clone());
        let replacement = RunningReplacement::of(self.inputs.observed).map(
            |RunningReplacement { object, name, .. }| {
                format!("EtcdMemberReplacement {} for {name} is running.", object.name)
            },
        );
        [Some(state), refused, replacement].into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// The finding about the member that matters most: a voter comes before a learner. A warning about a serving member is left out.
    pub(super) fn worst_about_a_member(&self) -> Option<&'a Finding> {
        let about_members = self
            .findings
            .iter()
            .filter(|finding| finding.member.is_some() && !SERVING_MEMBER_WARNINGS.contains(&finding.reason));
        about_members.min_by_key(|finding| finding.member.as_ref().is_some_and(|name| !self.is_voter(name)))
    }

    fn is_voter(&self, name: &String) -> bool {
        self.member_names.contains(name) && !self.inputs.observed.record.joining.contains(name)
    }

    /// A message for each member that is not healthy. The first is about the member whose problem gives the reason, and voters follow.
    pub(super) fn describe_unhealthy_members(&self) -> String {
        self.describe_unhealthy_except(None)
    }

    pub(super) fn describe_unhealthy_except(&self, except: Option<&String>) -> String {
        let others = self.member_names.iter().filter(|name| Some(*name) != except);
        let mut unhealthy: Vec<&String> =
            others.filter(|name| !self.healthy.iter().any(|(healthy, _)| healthy == name)).collect();
        let worst = self.worst_about_a_member().and_then(|finding| finding.member.as_ref());
        unhealthy.sort_by_key(|name| (!self.is_voter(name), Some(*name) != worst));
        let messages = unhealthy.into_iter().map(|name| match self.main_finding_about(name) {
            Some(finding) => finding.message.clone(),
            None if self.is_voter(name) => format!("{name} does not answer."),
            None => format!("{name} does not vote yet."),
        });
        messages.collect::<Vec<_>>().join(" ")
    }
}

pub(crate) fn statement_of(type_: &'static str, status: bool, reason: Reason, message: String) -> Statement {
    Statement { type_, status, reason, message }
}

/// A condition with the reason and the message of a finding.
pub(super) fn condition_from_finding(type_: &'static str, status: bool, finding: &Finding) -> Statement {
    statement_of(type_, status, finding.reason.into(), finding.message.clone())
}

/// The quorum while foreign members vote.
pub(super) struct ForeignQuorum {
    /// Whether quorum would survive the loss of all foreign voters and one more.
    pub(super) has_margin: bool,
    /// The numbers as a sentence.
    pub(super) message: String,
}

/// The quorum during a handover, counted over members and guests.
pub(super) struct HandoverQuorum<'a> {
    pub(super) stage: &'a Finding,
    pub(super) healthy: usize,
    pub(super) voters: usize,
    /// `healthy` and `voters` as a sentence; the stage's message if they are unknown.
    pub(super) message: String,
}
