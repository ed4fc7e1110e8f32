//! Desired + Observed + findings → status. The time is an argument, so the result depends on nothing else.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use quorate_api::backup::RestoredFrom;
use quorate_api::cluster::{
    AuthorityStatus, ClusterState, EtcdCluster, EtcdClusterStatus, ExistingVolumes, MemberStatus,
    RollOutStatus, VersionStatus,
};
use quorate_api::condition;
use quorate_api::condition::{
    ALL_MEMBERS_HEALTHY, CERTIFICATES_VALID, DATA_CONSISTENT, FOREIGN_VOLUMES, HANDOVER, PAUSED, QUORUM_SAFE,
    READY, RECONCILING, STALLED, Statement, UP_TO_DATE,
};
use quorate_api::db_usage::DbUsage;
use quorate_api::quantity::format_bytes;
use quorate_api::reason::Reason;
use quorate_etcd::quorum::{margin, quorum};
use quorate_etcd::survey::{Alarm, Answer};

use crate::desired::quota::{in_force, of_members};
use crate::desired::{Desired, settings};
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::Volume;
use crate::observed::record::Record;
use crate::observed::topology::single_point_of_failure;
use crate::observed::{Inputs, Observed, member_pod};
use crate::rules::replacement::Running;
use crate::rules::upgrade_backup::awaited_backup;
use crate::rules::{Finding, last_good, question, rebalance, restart_cause, restore, trial};
use crate::tls::credentials::{Auth, LeafState, RotationStage, SecretState};
use crate::{consistency_status, handover_status, names, repair_status};

/// Number of refused writes whose messages are in a condition.
const MOST_REFUSALS: usize = 3;
/// Members that wake up or were adopted have lost no quorum while they start, for at most so long.
const STARTING: SignedDuration = SignedDuration::from_mins(2);

/// The new status, after an observation and a plan.
pub fn status(
    before: &EtcdClusterStatus,
    desired: &Desired,
    observed: &Observed,
    findings: &[Finding],
    now: Timestamp,
) -> EtcdClusterStatus {
    let facts = Facts::of(Inputs { desired, observed }, findings);
    let mut status = recorded(before, desired, &observed.record);
    status.observed_generation = Some(desired.generation);
    let members = members(&status, &facts);
    let leader = members.iter().find(|member| member.role == "leader");
    status.leader = leader.map(|member| member.name.clone());
    status.raft_term = leader.and_then(|member| member.raft_term);
    status.revision = facts.answers().map(|answer| answer.revision).max().or(before.revision);
    status.db = db(facts.inputs, &members).or_else(|| before.db.clone());
    status.member_quota =
        of_members(observed).and_then(|bytes| i64::try_from(bytes.min(desired.quota_bytes)).ok());
    status.alarms = observed
        .alarms()
        .into_iter()
        .map(|(member, alarm)| format!("{} {member}", alarm_name(alarm)))
        .collect();
    status.ready_replicas = i32::try_from(facts.healthy.len()).unwrap_or_default();
    status.replicas = i32::try_from(facts.names.len()).unwrap_or_default();
    status.ready = Some(format!("{}/{}", facts.healthy.len(), facts.voters.max(desired.replicas)));
    let running: BTreeSet<&str> = members.iter().filter_map(|member| member.version.as_deref()).collect();
    let running = (!running.is_empty()).then(|| running.into_iter().collect::<Vec<_>>().join(", "));
    status.version = status.version.map(|version| VersionStatus {
        running: running.or(version.running),
        ..desired.release.status(observed)
    });
    status.members = members;
    if let Some(handover) = &mut status.handover {
        handover_status::report(facts.inputs, handover);
        let leads = handover.guests.iter().find(|guest| guest.role == "leader");
        status.leader = status.leader.or(leads.map(|guest| guest.name.clone()));
        status.raft_term = observed.serving().filter_map(|answer| i64::try_from(answer.raft_term).ok()).max();
    }
    status.repairs = repair_status::counted(status.repairs, observed);
    status.roll_out = roll_out(&facts);
    status.proven_settings = last_good::recorded(facts.inputs);
    status.authority = authority(before, observed);
    status.auth = observed.credentials.auth.map(Auth::word).map(str::to_owned).or(status.auth);
    status.fenced_by = observed.credentials.fenced_by.clone().unwrap_or(status.fenced_by);
    status.restored_from = status.restored_from.or_else(|| {
        let from =
            observed.record.members.keys().find_map(|name| observed.pods.get(name)?.restored_from.clone())?;
        Some(RestoredFrom { cluster_id: observed.record.cluster_id?.to_string(), ..from })
    });
    let statements = statements(before, &facts, now);
    status.conditions = condition::set(&before.conditions, &statements, desired.generation, now);
    set_summary(&mut status, &statements);
    status
}

/// The status on which a new record is written: the stored one, but not `Ready` if no member serves. The other conditions need the
/// findings of a plan without a record, so the next reconcile reports them, and the cause.
pub fn before_record(stored: &EtcdClusterStatus, observed: &Observed, now: Timestamp) -> EtcdClusterStatus {
    let mut status = stored.clone();
    let serves = observed.survey.keys().any(|name| observed.serves(name));
    let is_ready = |condition: &&mut Condition| condition.type_ == READY && condition.status == "True";
    let Some(ready) = status.conditions.iter_mut().find(is_ready).filter(|_| !serves) else { return status };
    let statement =
        statement_of(READY, false, Reason::MemberDown, "No member can read with quorum.".to_owned());
    *ready = statement.condition(ready.observed_generation, Time(now));
    if !condition::is_true(&status.conditions, STALLED) {
        set_summary(&mut status, &[statement]);
    }
    status
}

/// The status with only the record changed. It is written before the action that depends on the record. The observed
/// generation stays the old one, because with the new one and old or missing conditions the EtcdCluster would look
/// finished.
pub fn recorded(before: &EtcdClusterStatus, desired: &Desired, record: &Record) -> EtcdClusterStatus {
    let mut status = before.clone();
    status.observed_generation = before.observed_generation.or(Some(-1));
    status.bootstrap.clone_from(&record.bootstrap);
    status.cluster_id = record.cluster_id.map(|id| id.to_string());
    status.selector = Some(format!("{}={}", names::CLUSTER, desired.name));
    status.defragmentation.clone_from(&record.defragmentation);
    status.dispute.clone_from(&record.dispute);
    status.removal_check.clone_from(&record.removal_check);
    status.handover = handover_status::recorded(before.handover.as_ref(), record);
    status.plain_peer_port = record.plain_peer_port.or(desired.wanted_plain_port());
    status.aliases = record.aliases.iter().cloned().collect();
    status.version = Some(VersionStatus {
        running: before.version.as_ref().and_then(|version| version.running.clone()),
        ..desired.release.recorded()
    });
    status.next_serial = record.cluster_id.map(|_| record.next_serial);
    status.grown_quota = record.grown_quota.and_then(|bytes| i64::try_from(bytes).ok());
    if before.cluster_id.is_some() && record.cluster_id.is_none() {
        // The cluster begins anew, with other members.
        status.members.clear();
        status.restore.clone_from(&desired.restore);
    }
    if let Some(id) = status.cluster_id.as_ref().filter(|_| before.cluster_id.is_none()) {
        // What was seen of other data does not hold for these.
        status.auth = None;
        status.fenced_by.clear();
        status.restored_from = status.restored_from.filter(|from| from.cluster_id == *id);
    }
    if !record.members.is_empty() || !record.guests.is_empty() {
        status.members = record
            .members
            .iter()
            .map(|(name, id)| {
                let known = before.members.iter().find(|member| member.name == *name).cloned();
                let known = known.unwrap_or_default();
                let member_id = Some(id.to_string());
                MemberStatus {
                    name: name.clone(),
                    // A member that was replaced on its volume has other data.
                    version: known.version.clone().filter(|_| known.member_id == member_id),
                    member_id,
                    joining: record.joining.contains(name),
                    unverified: record.unverified.contains(id),
                    last_defragmentation: record.defragmented.get(name).map(ToString::to_string),
                    ..known
                }
            })
            .collect();
    }
    status
}

/// The status of a cluster with an invalid spec. The record in it stays as it is.
pub fn invalid(
    before: &EtcdClusterStatus,
    object: &EtcdCluster,
    error: &dyn std::fmt::Display,
    now: Timestamp,
) -> EtcdClusterStatus {
    let generation = object.metadata.generation.unwrap_or_default();
    let message = format!(
        "{error}. The running members stay as they are, but until the spec is valid none is repaired, and no certificate is renewed."
    );
    let mut statements: Vec<Statement> =
        vec![statement_of(STALLED, true, Reason::InvalidSpec, message.clone())];
    statements.push(statement_of(READY, false, Reason::InvalidSpec, message));
    let mut status = before.clone();
    status.observed_generation = Some(generation);
    set_summary(&mut status, &statements);
    status.conditions = condition::set(&before.conditions, &statements, generation, now);
    status
}

/// Whether the status has changed. Numbers that always change count only if they have changed by more than a tenth, so
/// that a healthy cluster causes no writes.
pub fn differs(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> bool {
    let still = |status: &EtcdClusterStatus| {
        let mut status = status.clone();
        (status.revision, status.db) = (None, None);
        for member in &mut status.members {
            (member.db_size, member.raft_index) = (None, None);
        }
        status
    };
    still(before) != still(after)
        || moved(before.revision, after.revision, 0)
        || before.members.iter().zip(&after.members).any(|(before, after)| {
            // The index also rises without a write of a client.
            moved(before.raft_index, after.raft_index, 100) || moved(before.db_size, after.db_size, 0)
        })
}

/// Whether the two differ only in what they say about the members' answers, and not in what was decided or is read from Kubernetes.
pub fn only_reports(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> bool {
    let decided = |status: &EtcdClusterStatus| {
        let recorded = |member: &MemberStatus| MemberStatus {
            name: member.name.clone(),
            member_id: member.member_id.clone(),
            joining: member.joining,
            unverified: member.unverified,
            last_defragmentation: member.last_defragmentation.clone(),
            ..MemberStatus::default()
        };
        EtcdClusterStatus {
            ready: None,
            summary: None,
            reason: None,
            ready_replicas: 0,
            leader: None,
            raft_term: None,
            revision: None,
            db: None,
            alarms: Vec::new(),
            members: status.members.iter().map(recorded).collect(),
            conditions: Vec::new(),
            ..status.clone()
        }
    };
    decided(before) == decided(after)
}

/// Whether a number has changed by more than a tenth of itself, and of `least`.
fn moved(before: Option<i64>, after: Option<i64>, least: u64) -> bool {
    match (before, after) {
        (Some(before), Some(after)) => before.abs_diff(after) * 10 > before.unsigned_abs().max(least),
        (before, after) => before != after,
    }
}

/// The values from which the conditions are made.
struct Facts<'a> {
    inputs: Inputs<'a>,
    names: Vec<String>,
    /// Number of voters.
    voters: usize,
    /// Voters that have answered a linearizable read in this observation, with the recorded IDs.
    healthy: Vec<(&'a str, &'a Answer)>,
    /// Number of voters that have answered at all.
    answering: usize,
    /// Number of ready Pods.
    ready_pods: usize,
    /// Whether the client Service has any ready Pod.
    served: bool,
    findings: &'a [Finding],
}

impl<'a> Facts<'a> {
    fn of(inputs: Inputs<'a>, findings: &'a [Finding]) -> Self {
        let Inputs { desired, observed } = inputs;
        let names = observed.record.member_names(&desired.name);
        let known = |name: &String, answer: &Answer| {
            observed.record.members.get(name) == Some(&answer.member_id)
                && observed.record.cluster_id == Some(answer.cluster_id)
        };
        let answered =
            observed.survey.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
        let answered: Vec<(&String, &Answer)> =
            answered.filter(|(name, answer)| known(name, answer)).collect();
        let pods = || names.iter().filter_map(|name| observed.pods.get(name));
        Self {
            inputs,
            healthy: answered
                .iter()
                .filter(|(_, answer)| answer.quorum.is_some() && !answer.learner)
                .map(|(name, answer)| (name.as_str(), *answer))
                .collect(),
            answering: answered.iter().filter(|(_, answer)| !answer.learner).count(),
            ready_pods: pods().filter(|pod| pod.ready && !pod.deleting).count(),
            served: pods().any(|pod| pod.ready && pod.voter_label),
            voters: observed.record.voters(&desired.name),
            names,
            findings,
        }
    }

    fn answers(&self) -> impl Iterator<Item = &&'a Answer> {
        self.healthy.iter().map(|(_, answer)| answer)
    }

    fn stalled(&self) -> Option<&'a Finding> {
        self.findings.iter().find(|finding| finding.stalled)
    }

    /// Set while the members are stopped, or are being stopped.
    fn hibernated(&self) -> Option<&'a Finding> {
        self.findings.iter().find(|finding| finding.reason == Reason::Hibernated)
    }

    /// Set while no member runs, as the spec says.
    fn fully_hibernated(&self) -> Option<&'a Finding> {
        let Inputs { desired, observed } = self.inputs;
        let rests = desired.spec.state == ClusterState::Hibernated && observed.pods.is_empty();
        self.hibernated().filter(|_| rests)
    }

    /// Refused writes, and names that belong to other objects.
    fn refusals(&self) -> impl Iterator<Item = &'a Finding> {
        let refused = [Reason::ReconcileError, Reason::NameTaken];
        self.findings.iter().filter(move |finding| refused.contains(&finding.reason))
    }

    fn refused(&self) -> Option<&'a Finding> {
        self.refusals().next()
    }

    /// All of their messages, because each problem needs its own solution.
    fn all_refusals(&self) -> String {
        let messages = || self.refusals().map(|finding| finding.message.as_str());
        let shown = messages().take(MOST_REFUSALS).collect::<Vec<_>>().join(" ");
        match messages().skip(MOST_REFUSALS).count() {
            0 => shown,
            more => format!("{shown} Other refused writes: {more}."),
        }
    }

    fn finding(&self, member: &str) -> Option<&'a Finding> {
        self.findings.iter().find(|finding| finding.member.as_deref() == Some(member))
    }

    /// Progress towards `spec.replicas` voters, and what it waits for. A replacement changes their number, too.
    fn scaling(&self) -> String {
        let found = |reason: Reason| self.findings.iter().find(|finding| finding.reason == reason);
        let state = found(Reason::Scaling).map_or_else(
            || format!("{} of {} voters.", self.voters, self.inputs.desired.replicas),
            |finding| finding.message.clone(),
        );
        let refused = found(Reason::MembershipRefused).map(|refused| refused.message.clone());
        let replacement = Running::of(self.inputs.observed).map(|Running { object, name, .. }| {
            format!("EtcdMemberReplacement {} for {name} is running.", object.name)
        });
        [Some(state), refused, replacement].into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// A message for each member that is not healthy.
    fn trouble(&self) -> String {
        self.trouble_beside(None)
    }

    fn trouble_beside(&self, except: Option<&String>) -> String {
        let others = self.names.iter().filter(|name| Some(*name) != except);
        let silent = others.filter(|name| !self.healthy.iter().any(|(healthy, _)| healthy == name));
        let messages = silent.map(|name| {
            self.finding(name)
                .map_or_else(|| format!("{name} does not answer."), |finding| finding.message.clone())
        });
        messages.collect::<Vec<_>>().join(" ")
    }
}

fn statement_of(type_: &'static str, status: bool, reason: Reason, message: String) -> Statement {
    Statement { type_, status, reason, message }
}

fn statements(before: &EtcdClusterStatus, facts: &Facts, now: Timestamp) -> Vec<Statement> {
    if let Some((mut statements, works)) = handover_status::beside_guests(facts.inputs, facts.findings) {
        statements.extend(certificates(facts).into_iter().chain(handover_status::stage(facts.findings)));
        statements.extend(standstill(facts).or(works));
        return statements;
    }
    let unless_hibernated = |type_, of: fn(&Facts) -> Statement| match facts.hibernated() {
        Some(finding) => statement_of(type_, false, finding.reason, finding.message.clone()),
        None => of(facts),
    };
    let ready = starting(before, facts, now).unwrap_or_else(|| unless_hibernated(READY, ready));
    let members = unless_hibernated(ALL_MEMBERS_HEALTHY, all_members);
    let mut statements = vec![members.clone(), up_to_date(facts)];
    // A cluster that sleeps on purpose is neither ready nor in trouble, and kstatus waits for a `Ready` that is False.
    if facts.fully_hibernated().is_none() {
        statements.insert(0, ready.clone());
    }
    statements.push(match planned_stop(facts).filter(|_| facts.hibernated().is_none()) {
        Some(stop) => Statement { type_: QUORUM_SAFE, ..stop },
        None => unless_hibernated(QUORUM_SAFE, quorum_safe),
    });
    statements.extend(consistency_status::statement(before, facts.inputs));
    statements.extend(certificates(facts));
    statements.extend(foreign_volumes(facts.inputs));
    statements.extend(handover_status::stage(facts.findings));
    let stands = standstill(facts);
    statements.extend(stands.or_else(|| progress(before, facts, &ready, &members, now)));
    statements
}

/// Reports members that start on their kept volumes, unless something is known to be wrong with them.
fn starting(before: &EtcdClusterStatus, facts: &Facts, now: Timestamp) -> Option<Statement> {
    let Inputs { desired, observed } = facts.inputs;
    let message = "The members start on their kept volumes, as soon as their former Pods have ended.";
    let starts = match before.conditions.iter().find(|condition| condition.type_ == READY) {
        None => desired.adopt.is_some() || before.reason == Some(Reason::Hibernated.to_string()),
        // The user has answered the question about the volumes.
        Some(ready) if ready.reason == Reason::ForeignVolume.to_string() => {
            desired.adopt.is_some() || desired.spec.storage.existing_volumes == ExistingVolumes::Adopt
        }
        Some(ready) => {
            was_starting(before, &ready.reason) && now.duration_since(ready.last_transition_time.0) < STARTING
        }
    };
    let usual = [Reason::Recovering, Reason::MemberDown, Reason::Deleting, Reason::NameTaken];
    let is_usual = |finding: &Finding| match finding.member {
        Some(_) => usual.contains(&finding.reason),
        None => !matches!(finding.reason, Reason::ReconcileError | Reason::Hibernated),
    };
    let all_is_usual = facts.stalled().is_none() && facts.findings.iter().all(is_usual);
    let waits = observed.record.cluster_id.is_some() && facts.healthy.is_empty() && !desired.deleting;
    (starts && waits && all_is_usual)
        .then(|| statement_of(READY, false, Reason::Recovering, message.to_owned()))
}

/// Whether [`starting`] made the `Ready` condition of this status. [`ready`] gives the reason Recovering, too, but only while a
/// member is healthy, or during the first start, when no member counts as unhealthy yet.
fn was_starting(status: &EtcdClusterStatus, reason_of_ready: &str) -> bool {
    reason_of_ready == Reason::Recovering.to_string()
        && status.ready_replicas == 0
        && status.members.iter().any(|member| member.unhealthy_since.is_some())
}

fn ready(facts: &Facts) -> Statement {
    let Inputs { desired, observed } = facts.inputs;
    if desired.deleting {
        return statement_of(
            READY,
            false,
            Reason::Deleting,
            "The EtcdCluster is being deleted. Its volumes stay unless spec.storage.onDelete is Delete."
                .to_owned(),
        );
    }
    let worst = || {
        let stalled_or_refused = facts.stalled().or_else(|| facts.refused());
        stalled_or_refused.or_else(|| facts.findings.iter().find(|finding| finding.member.is_some()))
    };
    if observed.record.cluster_id.is_none() {
        return match worst() {
            Some(finding) => statement_of(READY, false, finding.reason, finding.message.clone()),
            None => statement_of(
                READY,
                false,
                Reason::Bootstrapping,
                format!("The bootstrap of {} members is under way.", facts.names.len().max(1)),
            ),
        };
    }
    let (healthy, voters) = (facts.healthy.len(), facts.voters);
    if healthy == 0 {
        return no_service(facts);
    }
    if let Some(alarm) = facts
        .findings
        .iter()
        .find(|finding| matches!(finding.reason, Reason::NoSpaceAlarm | Reason::CorruptAlarm))
    {
        return statement_of(READY, false, alarm.reason, alarm.message.clone());
    }
    if !facts.served {
        return statement_of(
            READY,
            false,
            Reason::Recovering,
            format!(
                "{healthy} of {voters} members are healthy, but none of their Pods is ready for clients yet."
            ),
        );
    }
    let rest = if healthy == voters { String::new() } else { format!(" {}", facts.trouble()) };
    statement_of(
        READY,
        true,
        Reason::Healthy,
        if healthy < quorum(voters) {
            format!(
                "The cluster has quorum, but only {healthy} of {voters} members answer the operator.{rest}"
            )
        } else {
            format!("{healthy} of {voters} members are healthy; quorum is {}.{rest}", quorum(voters))
        },
    )
}

/// Reports that the only member is being restarted or defragmented, while nothing is known to be wrong with it.
fn planned_stop(facts: &Facts) -> Option<Statement> {
    let observed = facts.inputs.observed;
    let [name] = facts.names.as_slice() else { return None };
    if !facts.healthy.is_empty() || observed.record.cluster_id.is_none() {
        return None;
    }
    if let Some(finding) = facts.findings.iter().find(|finding| finding.reason == Reason::Defragmenting) {
        return Some(statement_of(READY, false, finding.reason, finding.message.clone()));
    }
    let restarts = observed.pods.get(name).is_none_or(|pod| {
        let is_new =
            pod.created.is_some_and(|created| observed.now.duration_since(created) < member_pod::STARTING);
        let has_no_kubelet = pod.last_called_ready && !pod.ready || pod.is_overdue(observed.now);
        !has_no_kubelet && (pod.deleting || is_new && !pod.has_served() && pod.last_exit.is_none())
    });
    let message = format!(
        "The only member, {name}, restarts on its volume. The cluster serves again when it has started."
    );
    (restarts && facts.stalled().or_else(|| facts.refused()).is_none())
        .then(|| statement_of(READY, false, Reason::Recovering, message))
}

/// The reason why no member has answered a linearizable read.
fn no_service(facts: &Facts) -> Statement {
    let (answering, voters) = (facts.answering, facts.voters);
    let needed = quorum(voters);
    if let Some(stop) = planned_stop(facts) {
        return stop;
    }
    let causes = [Reason::AllMembersLost, Reason::QuorumLost, Reason::CertificateRefused, Reason::VolumeFull];
    if let Some(cause) =
        causes.iter().find_map(|cause| facts.findings.iter().find(|finding| finding.reason == *cause))
    {
        return statement_of(READY, false, cause.reason, cause.message.clone());
    }
    if answering >= needed {
        return statement_of(
            READY,
            false,
            Reason::NoLeader,
            format!(
                "{answering} of {voters} members answer, but none of them sees a leader. The operator waits for the end of the election. If it takes long, check the members' disks and network."
            ),
        );
    }
    if facts.ready_pods >= needed {
        return statement_of(
            READY,
            false,
            Reason::Unreachable,
            format!(
                "{} Pods are ready, but the operator reaches no member. It changes nothing. Check the NetworkPolicies between the operator and port 2379.",
                facts.ready_pods
            ),
        );
    }
    statement_of(READY, false, Reason::QuorumLost, lost_quorum(facts))
}

/// A cause that a user can remove stands in the first sentence, which is the summary.
fn lost_quorum(facts: &Facts) -> String {
    let (answering, voters) = (facts.answering, facts.voters);
    let count = format!("{answering} of {voters} members answer; quorum is {}", quorum(voters));
    let of_member = |finding: &&Finding| finding.reason == Reason::ReconcileError && finding.member.is_some();
    if let Some(refused) = facts.refusals().find(of_member) {
        let others = facts.trouble_beside(refused.member.as_ref());
        return format!("{count}, and {} {others}", refused.message).trim_end().to_owned();
    }
    let starved = facts.inputs.observed.pods.values().any(|pod| pod.out_of_memory && pod.ended_recently);
    let cause = if starved { ", and etcd needs more memory" } else { "" };
    // In both cases no data are lost.
    let backup = if starved || facts.refused().is_some() {
        ""
    } else {
        " If too few members can return, rebuild the cluster from the remaining data: `kubectl quorate recover` shows the plan and changes nothing."
    };
    format!(
        "{count}{cause}. Missing Pods are recreated on their volumes; no member is added, removed or started empty. {}{backup}",
        facts.trouble()
    )
}

fn all_members(facts: &Facts) -> Statement {
    let desired = facts.inputs.desired;
    let (healthy, wanted) = (facts.healthy.len(), facts.names.len().max(desired.replicas));
    if healthy == wanted && facts.voters == desired.replicas {
        if let Some((reason, message)) = repair_status::in_progress(facts.inputs.observed) {
            return statement_of(ALL_MEMBERS_HEALTHY, false, reason, message);
        }
        let cramped = facts.findings.iter().find(|finding| finding.reason == Reason::DefragmentationFailed);
        let mut sentences = vec![format!("All {wanted} members are healthy.")];
        sentences.extend(cramped.map(|finding| finding.message.clone()));
        return statement_of(ALL_MEMBERS_HEALTHY, true, Reason::Healthy, sentences.join(" "));
    }
    if healthy == facts.voters && facts.voters != desired.replicas && healthy > 0 {
        return statement_of(ALL_MEMBERS_HEALTHY, false, Reason::Scaling, facts.scaling());
    }
    let of = |reason: Reason| facts.findings.iter().find(|finding| finding.reason == reason);
    if let Some(replacing) = of(Reason::Replacing).filter(|_| facts.stalled().is_none()) {
        let rest =
            of(Reason::MembershipRefused).map(|refused| format!(" {}", refused.message)).unwrap_or_default();
        return statement_of(
            ALL_MEMBERS_HEALTHY,
            false,
            Reason::Replacing,
            format!("{}{rest}", replacing.message),
        );
    }
    let worst = facts.findings.iter().find(|finding| finding.member.is_some());
    let reason = worst.map_or(Reason::MemberDown, |finding| finding.reason);
    statement_of(
        ALL_MEMBERS_HEALTHY,
        false,
        reason,
        format!("{healthy} of {wanted} members are healthy. {}", facts.trouble()),
    )
}

/// Everything that the spec asks for and that is not done yet, so that one wish hides no other.
fn waiting(facts: &Facts) -> Vec<(Reason, String)> {
    let Inputs { desired, observed } = facts.inputs;
    let of = |finding: &Finding| (finding.reason, finding.message.clone());
    let mut waiting = Vec::from_iter(facts.refused().map(|refused| (refused.reason, facts.all_refusals())));
    let scales = observed.record.cluster_id.is_some() && facts.voters != desired.replicas;
    waiting.extend(scales.then(|| (Reason::Scaling, facts.scaling())));
    waiting.extend(facts.findings.iter().filter(|finding| finding.reason == Reason::BackupRunning).map(of));
    let pending = facts.findings.iter().filter(|finding| {
        let rolls_out = matches!(
            finding.reason,
            Reason::RollingOut | Reason::RollOutStopped | Reason::RollOutPending | Reason::AuthPending
        );
        // That a single volume cannot grow changes nothing for its member.
        let waits_for_volumes = finding.member.is_none()
            && matches!(finding.reason, Reason::VolumeGrowing | Reason::VolumeCannotGrow);
        rolls_out || waits_for_volumes
    });
    waiting.extend(pending.map(of));
    if !waiting.is_empty() {
        let is_told = |finding: &&Finding| {
            finding.reason == Reason::Hibernating || finding.reason == Reason::MembershipRefused && !scales
        };
        waiting.extend(facts.findings.iter().filter(is_told).map(of));
    }
    waiting
}

fn up_to_date(facts: &Facts) -> Statement {
    let Inputs { desired, observed } = facts.inputs;
    let waiting = waiting(facts);
    if let Some((reason, _)) = waiting.first() {
        let messages: Vec<&str> = waiting.iter().map(|(_, message)| message.as_str()).collect();
        return statement_of(UP_TO_DATE, false, *reason, messages.join(" "));
    }
    if let Some(finding) = facts.hibernated() {
        return statement_of(
            UP_TO_DATE,
            true,
            finding.reason,
            "The members start with this spec.".to_owned(),
        );
    }
    let (pods, wanted) = (observed.pods.len(), facts.names.len());
    if pods < wanted || wanted == 0 {
        let reason =
            if observed.record.cluster_id.is_some() { Reason::Recovering } else { Reason::Bootstrapping };
        return statement_of(UP_TO_DATE, false, reason, format!("{pods} of {wanted} Pods exist."));
    }
    if observed.roll_out.is_some()
        && facts.healthy.len() < facts.voters
        && observed.record.defragmentation.is_none()
    {
        return statement_of(
            UP_TO_DATE,
            false,
            Reason::RollingOut,
            "The roll-out ends when all members serve again.".to_owned(),
        );
    }
    let minor = |(_, pod): &(&String, &MemberPod)| Drift::of(desired, pod) == Some(Drift::AtNextRestart);
    let minor: Vec<&str> = observed.pods.iter().filter(minor).map(|(name, _)| name.as_str()).collect();
    let mut message = "All members run the observed spec.".to_owned();
    if !minor.is_empty() {
        message = format!(
            "{message} {} were created by another release of Quorate, or with another spec.placement: their next restart changes that (kubectl quorate restart {}).",
            minor.join(", "),
            desired.name
        );
    }
    statement_of(UP_TO_DATE, true, Reason::Healthy, message)
}

fn quorum_safe(facts: &Facts) -> Statement {
    let (healthy, voters) = (facts.healthy.len(), facts.voters);
    let names: Vec<&str> = facts.healthy.iter().map(|(name, _)| *name).collect();
    match margin(voters, healthy) {
        Some(margin)
            if margin > 0
                && let Some(shared) = shared_place(facts.inputs, &names, voters) =>
        {
            statement_of(QUORUM_SAFE, false, Reason::OneFailureFromOutage, shared)
        }
        Some(margin) if margin > 0 => {
            statement_of(QUORUM_SAFE, true, Reason::Healthy, format!("{margin} more of {voters} members may fail."))
        }
        Some(_) if voters == 1 && facts.inputs.desired.spec.disruption.surge => statement_of(
            QUORUM_SAFE,
            false,
            Reason::OneFailureFromOutage,
            "The only member is a single point of failure. A drain waits until a member on another node has replaced it. Use three members to survive a failure.".to_owned(),
        ),
        Some(_) if voters == 1 => statement_of(
            QUORUM_SAFE,
            false,
            Reason::OneFailureFromOutage,
            "The only member is a single point of failure. A drain evicts it, and the cluster does not serve until its Pod runs again. Use three members, or set spec.disruption.surge, so that the member is replaced before a drain.".to_owned(),
        ),
        Some(_) => statement_of(
            QUORUM_SAFE,
            false,
            Reason::OneFailureFromOutage,
            format!("{healthy} of {voters} members are healthy; one more failure stops writes."),
        ),
        // A linearizable read proves a quorum.
None if healthy > 0 => statement_of(QUORUM_SAFE, false, Reason::OneFailureFromOutage, format!("Only {healthy} of {voters} members answer the operator; one more failure may stop writes.")),
None => statement_of(
            QUORUM_SAFE,
            false,
            Reason::QuorumLost,
            format!("{healthy} of {voters} members are healthy; quorum is {}.", quorum(voters)),
        ),
    }
}

/// Reports a node or zone whose failure stops writes.
fn shared_place(inputs: Inputs, healthy: &[&str], voters: usize) -> Option<String> {
    let shared = single_point_of_failure(inputs, healthy, voters)?;
    let (place, members) = (shared.words(), shared.members.join(", "));
    let next = rebalance::outlook(inputs, shared.what, shared.members.last()?);
    Some(format!("{members} run {place}: if it fails, writes stop. {next}"))
}

fn certificates(facts: &Facts) -> Option<Statement> {
    let Inputs { desired, observed } = facts.inputs;
    if !desired.tls() {
        return None;
    }
    let bad = [
        Reason::SecretDamaged,
        Reason::CertificateRefused,
        Reason::CertificateExpired,
        Reason::CertificateExpiring,
    ];
    if let Some(found) = facts.findings.iter().find(|finding| bad.contains(&finding.reason)) {
        return Some(statement_of(CERTIFICATES_VALID, false, found.reason, found.message.clone()));
    }
    let before = &desired.spec.tls.rotation.renew_before;
    if desired.secrets().is_some() {
        let mut message = format!("The certificates of spec.tls.secrets are valid for more than {before}.");
        for hint in &observed.credentials.hints {
            message = format!("{message} {hint}");
        }
        return Some(statement_of(CERTIFICATES_VALID, true, Reason::Healthy, message));
    }
    let good = observed.credentials.leafs.values().filter(|leaf| matches!(leaf, LeafState::Good(_))).count();
    let wanted = facts.names.len() + 2;
    if good < wanted {
        let message = format!(
            "{good} of {wanted} certificates are valid for more than {before}; the others are being created."
        );
        return Some(statement_of(CERTIFICATES_VALID, false, Reason::CertificateExpiring, message));
    }
    let SecretState::Usable(authority) = &observed.credentials.authority else { return None };
    let (reason, message) = match authority.stage {
        RotationStage::Settled => {
            (Reason::Healthy, format!("All {good} certificates are valid for more than {before}."))
        }
        RotationStage::Overlap(since) => (
            Reason::AuthorityRotating,
            format!("The certificate authorities were replaced at {since}, and the new ones have signed all certificates. The old ones stay trusted for {before} after that, and until every member serves its new certificate."),
        ),
        RotationStage::Retiring => (
            Reason::AuthorityRotating,
            "The old certificate authorities are being retired. Members that still trust them are restarted one at a time, while all members are healthy.".to_owned(),
        ),
    };
    Some(statement_of(CERTIFICATES_VALID, true, reason, message))
}

/// The members that are restarted next. It also stays while the trial Pod exists, so that the operator looks for that.
fn roll_out(facts: &Facts) -> Option<RollOutStatus> {
    let Inputs { desired, observed } = facts.inputs;
    let waits = |name: &&String| {
        let pod = observed.pods.get(*name);
        pod.is_some_and(|pod| restart_cause::cause(facts.inputs, name, pod).is_some())
    };
    let waiting: Vec<String> = observed.record.members.keys().filter(waits).cloned().collect();
    let target = settings::hash(desired);
    let begun = observed.roll_out.as_ref().filter(|before| before.target == target);
    let now = || observed.known_answers().map(|(_, answer)| answer.applied_index).max();
    let raft_index = begun.and_then(|begun| begun.raft_index).or_else(|| i64::try_from(now()?).ok());
    // It ends one look later than the last restart, so that a single look that misses the trial Pod does not leave it.
    // And not before the last member serves.
    let is_down = facts.healthy.len() < facts.voters
        && facts.hibernated().is_none()
        && observed.record.cluster_id.is_some();
    let just_ended = observed.roll_out.as_ref().is_some_and(|before| !before.waiting.is_empty() || is_down);
    let tries_backup = restore::wanted(desired, observed).is_some();
    // While the only member restarts, nothing else remembers that the backup is made.
    let backup = awaited_backup(facts.inputs);
    let goes_on = !waiting.is_empty()
        || backup.is_some()
        || observed.trial.as_ref().is_some_and(|pod| pod.starts_from.is_none() || !tries_backup)
        || just_ended;
    let failed = last_good::failed(facts.inputs);
    goes_on.then_some(RollOutStatus {
        waiting,
        target,
        failed,
        passed: trial::passed(facts.inputs),
        raft_index,
        backup,
    })
}

/// State of the authorities for the status. It stays as it is if they cannot be read.
fn authority(before: &EtcdClusterStatus, observed: &Observed) -> Option<AuthorityStatus> {
    let SecretState::Usable(authority) = &observed.credentials.authority else {
        return before.authority.clone();
    };
    let rotation = match authority.stage {
        RotationStage::Settled => None,
        RotationStage::Overlap(_) => Some("Overlap"),
        RotationStage::Retiring => Some("Retiring"),
    };
    Some(AuthorityStatus {
        ends: authority.ends.to_string(),
        rotation: rotation.map(str::to_owned),
        handled_request: authority.handled_request.clone(),
    })
}

fn foreign_volumes(inputs: Inputs) -> Option<Statement> {
    let Inputs { desired, observed } = inputs;
    if let Some(question) = question(inputs).filter(|_| observed.record.bootstrap.is_none()) {
        return Some(statement_of(FOREIGN_VOLUMES, true, question.reason, question.message));
    }
    let of_ours = |volume: &&Volume| volume.cluster_uid.as_deref() == Some(desired.uid.as_str());
    let foreign = || observed.volumes.iter().filter(|(_, volume)| !of_ours(volume));
    let members = observed.record.member_names(&desired.name);
    // Adopted volumes are recorded before they get this cluster's label.
    let earlier: Vec<String> = foreign()
        .filter(|(name, _)| !observed.record.members.contains_key(*name))
        .filter_map(|(name, volume)| Some(format!("{name} (of {})", volume.cluster_uid.as_ref()?)))
        .collect();
    let unowned: Vec<&str> =
        foreign().filter(|(_, volume)| volume.cluster_uid.is_none()).map(|(name, _)| name.as_str()).collect();
    // Claims of this cluster that Kubernetes has bound to a volume with data. Their members were given new volumes.
    let not_empty: Vec<&str> = observed
        .volumes
        .iter()
        .filter(|(name, volume)| {
            of_ours(volume) && volume.bound && !volume.is_known_to_be_ours() && !members.contains(name)
        })
        .map(|(name, _)| name.as_str())
        .collect();
    let mut sentences = Vec::new();
    if !not_empty.is_empty() {
        sentences.push(format!("The PersistentVolumeClaims {} are bound to volumes that were not empty, so no member uses them. Check the data on them, and delete the claims if you do not need it.", not_empty.join(", ")));
    }
    if !earlier.is_empty() {
        let name = &desired.name;
        let keep = if desired.begins_empty {
            "Delete them if you do not need the data."
        } else {
            "To keep them unused, set spec.storage.existingVolumes to Ignore. Or delete them."
        };
        sentences.push(format!("Volumes of an earlier EtcdCluster {name} exist: {}. No member uses them. To use their data, delete this EtcdCluster and recreate it with the annotation quorate.dev/adopt: <their UID>. {keep}", earlier.join(", ")));
    }
    if !unowned.is_empty() {
        sentences.push(format!("PersistentVolumeClaims that Quorate has not created have names of members: {}. They stay as they are, and new members get other names.", unowned.join(", ")));
    }
    (!sentences.is_empty())
        .then(|| statement_of(FOREIGN_VOLUMES, true, Reason::ForeignVolume, sentences.join(" ")))
}

/// Reports a cluster that an earlier release has started empty beside the volumes of another one. Only the user knows whether that
/// was intended.
fn undecided(inputs: Inputs) -> Option<Statement> {
    let Inputs { desired, observed } = inputs;
    let beside = observed.record.bootstrap.iter().flat_map(|bootstrap| &bootstrap.beside);
    let mut kept = beside.filter(|name| observed.volumes.contains_key(*name));
    (!desired.begins_empty && kept.next().is_some()).then(|| foreign_volumes(inputs))?.map(|found| {
        Statement {
            message: format!("This cluster has started empty. {}", found.message),
            type_: STALLED,
            ..found
        }
    })
}

/// At most one of the conditions Paused, Stalled and Reconciling exists, and only while it is true (kstatus). This
/// function returns those that need a user's action.
fn standstill(facts: &Facts) -> Option<Statement> {
    let desired = facts.inputs.desired;
    if desired.spec.paused {
        return Some(statement_of(
            PAUSED,
            true,
            Reason::PausedByUser,
            "spec.paused is true: the operator changes nothing. Set it to false to continue.".to_owned(),
        ));
    }
    if let Some(finding) = facts.stalled() {
        return Some(statement_of(STALLED, true, finding.reason, finding.message.clone()));
    }
    undecided(facts.inputs)
}

/// Reports what the operator is doing, and whether it has taken too long; or that the cluster sleeps.
fn progress(
    before: &EtcdClusterStatus,
    facts: &Facts,
    ready: &Statement,
    members: &Statement,
    now: Timestamp,
) -> Option<Statement> {
    let desired = facts.inputs.desired;
    let refused = facts
        .refused()
        .map(|refused| statement_of(RECONCILING, true, refused.reason, refused.message.clone()));
    if facts.hibernated().is_some() && facts.inputs.observed.pods.is_empty() && refused.is_none() {
        return facts
            .fully_hibernated()
            .map(|finding| statement_of(PAUSED, true, finding.reason, finding.message.clone()));
    }
    let under_way =
        |reasons: &[Reason]| facts.findings.iter().find(|finding| reasons.contains(&finding.reason));
    let rolling =
        under_way(&[Reason::BackupRunning]).or_else(|| under_way(&[Reason::RollingOut, Reason::Hibernating]));
    let rolling = rolling.or_else(|| under_way(&[Reason::VolumeGrowing, Reason::Defragmenting]));
    let rolling = under_way(&[Reason::DataDiffer, Reason::ComparingData]).or(rolling);
    let rolling =
        rolling.map(|finding| statement_of(RECONCILING, true, finding.reason, finding.message.clone()));
    if ready.status && members.status && refused.is_none() && rolling.is_none() {
        return None;
    }
    let since = before
        .conditions
        .iter()
        .find(|condition| condition.type_ == RECONCILING)
        .map(|condition| condition.last_transition_time.0);
    let already = before.conditions.iter().any(|condition| {
        condition.type_ == STALLED && condition.reason == Reason::ProgressDeadlineExceeded.to_string()
    });
    // Each restart of a member is progress.
    let restarted = facts.inputs.observed.pods.values().filter_map(|pod| pod.created).max();
    let since = since.map(|since| restarted.filter(|_| rolling.is_some()).map_or(since, |at| since.max(at)));
    let overdue =
        since.is_some_and(|since| now.duration_since(since).unsigned_abs() > desired.progress_deadline);
    let cause = match (&refused, &rolling) {
        (Some(refused), _) => refused,
        (None, _) if !ready.status => ready,
        (None, Some(rolling)) if members.status => rolling,
        (None, _) => members,
    };
    Some(if overdue || already {
        statement_of(
            STALLED,
            true,
            Reason::ProgressDeadlineExceeded,
            format!("No progress for more than {}. {}", desired.spec.progress_deadline, cause.message),
        )
    } else {
        statement_of(RECONCILING, true, cause.reason, cause.message.clone())
    })
}

/// Sets the summary, and the reason at its beginning.
fn set_summary(status: &mut EtcdClusterStatus, statements: &[Statement]) {
    let (reason, summary) = condition::headline(worst(statements));
    (status.reason, status.summary) = (Some(reason), Some(summary));
}

/// The most serious statement, if there is a problem.
fn worst(statements: &[Statement]) -> Option<&Statement> {
    let of = |type_: &str| statements.iter().find(|statement| statement.type_ == type_);
    of(PAUSED)
        .or_else(|| of(STALLED))
        .or_else(|| of(READY).filter(|ready| !ready.status))
        .or_else(|| of(RECONCILING))
        .or_else(|| of(DATA_CONSISTENT).filter(|data| !data.status && data.reason != Reason::ComparingData))
        .or_else(|| of(HANDOVER))
}

fn members(recorded: &EtcdClusterStatus, facts: &Facts) -> Vec<MemberStatus> {
    let last_version =
        |name: &String| recorded.members.iter().find(|member| member.name == *name)?.version.clone();
    let of = |name: &String| member(facts, name, last_version(name));
    facts.names.iter().map(of).collect()
}

/// The etcd version that a member runs, or has run last. Its data have that version, so a change back to it is allowed
/// (`api/rules.rs`). A member that has never run, such as one whose image does not exist, has none.
fn release(observed: &Observed, name: &str, before: Option<String>) -> Option<String> {
    match (observed.survey.get(name), observed.pods.get(name)) {
        (Some(Ok(answer)), _) => Some(answer.version.clone()),
        (_, Some(pod)) if pod.has_opened_data() => pod.release.clone(),
        (_, _) => before,
    }
}

fn member(facts: &Facts, name: &str, ran: Option<String>) -> MemberStatus {
    let observed = facts.inputs.observed;
    let answer = observed.survey.get(name).and_then(|answer| answer.as_ref().ok());
    let healthy = facts.healthy.iter().any(|(healthy, _)| *healthy == name);
    let finding = facts.finding(name);
    let role = match answer {
        None => "unknown",
        Some(answer) if answer.learner => "learner",
        Some(answer) if answer.leader == Some(answer.member_id) => "leader",
        Some(_) => "follower",
    };
    let mark = observed.record.high_water.get(name);
    let since = observed.record.unhealthy_since.get(name).unwrap_or(&observed.now);
    let health = match finding {
        _ if healthy => Reason::Healthy,
        None if facts.hibernated().is_some() => Reason::Hibernated,
        Some(finding) => finding.reason,
        None if observed.record.cluster_id.is_none() => Reason::Bootstrapping,
        None if observed.record.joining.contains(name) && !observed.record.guests.is_empty() => {
            Reason::HandingOver
        }
        None if observed.record.joining.contains(name) => Reason::Scaling,
        None => Reason::MemberDown,
    };
    MemberStatus {
        name: name.to_owned(),
        member_id: observed.record.members.get(name).map(ToString::to_string),
        role: role.to_owned(),
        joining: observed.record.joining.contains(name),
        unverified: observed
            .record
            .members
            .get(name)
            .is_some_and(|id| observed.record.unverified.contains(id)),
        health: health.to_string(),
        // A member that slept has not been down.
        unhealthy_since: (!healthy && observed.record.cluster_id.is_some() && facts.hibernated().is_none())
            .then(|| since.to_string()),
        message: finding.filter(|_| !healthy).map(|finding| finding.message.clone()),
        node: observed.pods.get(name).and_then(|pod| pod.node.clone()),
        version: release(observed, name, ran),
        db_size: answer.map(|answer| answer.db_size_bytes),
        last_defragmentation: observed.record.defragmented.get(name).map(ToString::to_string),
        raft_term: mark.and_then(|(term, _)| i64::try_from(*term).ok()),
        raft_index: mark.and_then(|(_, index)| i64::try_from(*index).ok()),
    }
}

/// The size of the largest database, and the quota that the members have.
fn db(inputs: Inputs, members: &[MemberStatus]) -> Option<String> {
    let largest = members.iter().filter_map(|member| member.db_size).max()?;
    let bytes = u64::try_from(largest).unwrap_or_default();
    Some(
        DbUsage { used: &format_bytes(bytes), quota: &inputs.desired.quota_text(in_force(inputs)) }
            .to_string(),
    )
}

fn alarm_name(alarm: Alarm) -> &'static str {
    match alarm {
        Alarm::NoSpace => "NOSPACE",
        Alarm::Corrupt => "CORRUPT",
    }
}
