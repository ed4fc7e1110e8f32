//! Checks every plan against the invariants of docs/contributing/architecture.md before it is carried out.
//!
//! The planner's rules decide independently of each other. This check verifies their common result by code of its own. A
//! plan that breaks an invariant is a bug of the planner: nothing of it is done, and the status reports it.

use std::collections::BTreeSet;

use quorate_api::handover::Goal;
use quorate_api::replacement::{Phase, ReplacementStrategy};
use quorate_etcd::MemberId;
use quorate_etcd::membership::Call;
use quorate_etcd::quorum::quorum;
use quorate_etcd::survey::{Alarm, Answer, ListedMember};
use quorate_etcd::version::Minor;
use serde_json::Value;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Ensure, MemberChange, Plan, Precondition, Step, Unlisted};
use crate::desired::{Desired, settings};
use crate::facts::access::withdrawals;
use crate::facts::owned::is_ours;
use crate::kind::ObjectKind;
use crate::manifests::backup_store::mark;
use crate::manifests::common::name_of;
use crate::names;
use crate::observed::member_volume::VolumeState;
use crate::observed::{Inputs, Observed};
use crate::rules::plan;
use crate::tls::credentials::{RotationStage, SecretState};

/// A check, which returns the invariant that a plan breaks, if any.
type Rule = fn(&Desired, &Observed, &Plan) -> Option<Violation>;

/// Maximum number of learners at the same time (etcd's `--max-learners`).
const MAX_LEARNERS: usize = 2;

/// Makes a plan, and returns it if it breaks no invariant.
pub fn checked_plan(desired: &Desired, observed: &Observed) -> Plan {
    allowed(desired, observed, plan(desired, observed))
}

/// Returns the plan, or one that only reports the bug if the plan breaks an invariant.
pub fn allowed(desired: &Desired, observed: &Observed, plan: Plan) -> Plan {
    let Some(broken) = violation(desired, observed, &plan) else { return plan };
    tracing::error!(broken, step = ?plan.step, record = ?plan.record, "a plan breaks an invariant and is not carried out");
    let message = format!(
        "A bug in the operator: its plan {broken}. Nothing was done, and the members stay as they are. Please report the bug with the operator's log."
    );
    let finding = Finding::stalled(ClusterReason::InvariantViolated, message);
    Plan { findings: vec![finding], ..Plan::default() }
}

/// Describes the first invariant that a plan breaks.
pub fn violation(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<&'static str> {
    check(desired, observed, plan).map(Violation::description)
}

/// Returns the first invariant that a plan breaks.
pub fn check(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    let rules: [Rule; 8] = [
        check_inaction,
        check_bootstrap,
        check_handover,
        check_deletions,
        check_creations,
        check_object_changes,
        check_membership,
        check_disconnections,
    ];
    rules.iter().find_map(|rule| rule(desired, observed, plan))
}

fn violation_if(broken: bool, violation: Violation) -> Option<Violation> {
    broken.then_some(violation)
}

/// Nothing is done while the cluster is paused or being deleted, and nothing else together with a record.
fn check_inaction(desired: &Desired, _: &Observed, plan: &Plan) -> Option<Violation> {
    let writes_or_steps = !plan.ensure.is_empty() || plan.step.is_some();
    let acts = plan.record.is_some() || writes_or_steps;
    violation_if((desired.deleting || desired.spec.paused) && acts, Violation::ActsWhilePaused)
        .or_else(|| violation_if(plan.record.is_some() && writes_or_steps, Violation::ActsWithRecord))
}

/// I-5: a cluster is bootstrapped once, and its recorded ID never changes.
fn check_bootstrap(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    let record = &observed.record;
    let has_identity = |name: &String| {
        let volume = observed.volumes.get(name).filter(|volume| is_ours(desired, volume));
        volume.is_some_and(|volume| volume.identity.is_some())
    };
    let joins_guests = desired.spec.handover.is_some() && record.bootstrap.is_none();
    let cluster_exists = joins_guests
        || record.cluster_id.is_some()
        || record.member_names(&desired.name).iter().any(has_identity);
    let bootstraps =
        created_manifests(plan, ObjectKind::Pod).any(|pod| pod.to_string().contains("cluster-state=new"));
    let new_record = plan.record.as_ref();
    // A user may discard the data of a stopped cluster for a backup that the canary Pod has tested.
    let may_begin_again = desired.spec.start_from.as_ref().is_some_and(|from| {
        let consents = from.gives_up.is_some() && from.gives_up == record.cluster_id.map(|id| id.to_string());
        let tested_canary = observed
            .objects
            .canary_pod
            .as_ref()
            .filter(|pod| pod.ready && pod.starts_from == Some(mark(from)));
        consents && tested_canary.is_some() && observed.pods.is_empty()
    });
    let changes_cluster_id = new_record.is_some_and(|new_record| {
        let begins_again = may_begin_again && new_record.cluster_id.is_none();
        record.cluster_id.is_some() && new_record.cluster_id != record.cluster_id && !begins_again
    });
    let records_unverified_id = record.cluster_id.is_none()
        && new_record.and_then(|new_record| new_record.cluster_id).is_some_and(|id| {
            let is_in_spec =
                desired.spec.handover.as_ref().is_some_and(|handover| handover.cluster_id.parse() == Ok(id));
            let guests_report_it =
                is_in_spec && observed.guests.answers().any(|answer| answer.cluster_id == id);
            !guests_report_it
                && !observed
                    .volumes
                    .values()
                    .any(|volume| volume.identity.is_some_and(|(cluster, _)| cluster == id))
        });
    violation_if(cluster_exists && bootstraps, Violation::SecondBootstrap)
        .or_else(|| violation_if(changes_cluster_id, Violation::ClusterIdChanged))
        .or_else(|| violation_if(records_unverified_id, Violation::ClusterIdUnverified))
}

/// H-2 to H-6: the invariants of a handover, while the member list has guests.
fn check_handover(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    let listed = observed.listed().unwrap_or_default();
    let guests: Vec<&ListedMember> =
        listed.iter().filter(|member| desired.is_guest(&member.peer_urls)).collect();
    if guests.is_empty() {
        return None;
    }
    let step = plan.step.as_ref()?;
    let Step::Change(change) = step else {
        return violation_if(
            matches!(step, Step::Restart(_) | Step::Stop(_) | Step::Defragment(_) | Step::Resign { .. }),
            Violation::StopsBesideGuests,
        );
    };
    let keys = observed.guests.keys.as_ref();
    let are_equal = keys.is_some_and(|keys| keys.values().collect::<BTreeSet<_>>().len() == 1);
    change.calls.iter().find_map(|call| match call {
        Call::Remove(id) if guests.iter().any(|guest| guest.id == *id) => {
            let answers = observed.guests.answers().any(|answer| answer.member_id == *id);
            let is_unheard = observed.guests.heard.as_ref().is_some_and(|heard| !heard.contains(id));
            violation_if(
                desired.goal() != Some(Goal::Take) || answers || !is_unheard,
                Violation::RunningGuestRemoved,
            )
            .or_else(|| violation_if(!are_equal, Violation::KeysNotCompared))
        }
        Call::Promote(id) => {
            let voters = listed.iter().filter(|member| !member.learner).count() + 1;
            let outvoted = desired.goal() != Some(Goal::Take) && guests.len() < quorum(voters);
            violation_if(outvoted, Violation::GuestsOutvoted).or_else(|| {
                violation_if(
                    !are_equal || !keys.is_some_and(|keys| keys.contains_key(id)),
                    Violation::KeysNotCompared,
                )
            })
        }
        Call::AddLearner(_) => {
            violation_if(listed.iter().any(|member| member.learner), Violation::SecondLearnerBesideGuests)
        }
        Call::Remove(_)
        | Call::Update(..)
        | Call::MoveLeader(_)
        | Call::Disarm(..)
        | Call::Nudge(_)
        | Call::Downgrade(_) => None,
    })
}

/// I-1 and I-3: a deleted object serves no client, contains no member's data, and is the observed one.
fn check_deletions(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    match plan.step.as_ref()? {
        Step::DeletePod(precondition) => check_pod_identity(desired, observed, precondition)
            .or_else(|| check_pod_deletion(observed, precondition)),
        Step::Restart(precondition) => check_pod_identity(desired, observed, precondition)
            .or_else(|| check_restart(desired, observed, precondition)),
        Step::Drain { pod, .. } => {
            check_pod_identity(desired, observed, pod).or_else(|| check_drain(desired, observed, pod))
        }
        Step::Defragment(name) => check_defragmentation(observed, name),
        Step::Stop(precondition) => {
            let spec_stops_members = desired.stops_members();
            check_pod_identity(desired, observed, precondition)
                .or_else(|| violation_if(!spec_stops_members, Violation::StopsRunningCluster))
        }
        Step::DeleteVolume(precondition, unlisted) => {
            check_volume_deletion(desired, observed, precondition, unlisted.as_ref())
        }
        Step::Resign { .. } | Step::Change(_) => None,
    }
}

/// Checks that a deleted Pod is the observed one, and belongs to this EtcdCluster.
fn check_pod_identity(
    desired: &Desired,
    observed: &Observed,
    precondition: &Precondition,
) -> Option<Violation> {
    let Some(pod) = observed.pods.get(&precondition.name) else {
        return Some(Violation::PodNotObserved);
    };
    violation_if(pod.owner_uid.as_deref() != Some(desired.uid.as_str()), Violation::ForeignPodDeleted)
        .or_else(|| violation_if(pod.uid != precondition.uid, Violation::UidMismatch))
        .or_else(|| {
            violation_if(pod.resource_version != precondition.resource_version, Violation::PodChanged)
        })
}

fn check_pod_deletion(observed: &Observed, precondition: &Precondition) -> Option<Violation> {
    let pod = observed.pods.get(&precondition.name)?;
    let listed = observed.listed().unwrap_or_default();
    let member = listed.iter().find(|member| member.name == precondition.name);
    let record = &observed.record;
    let name = &precondition.name;
    let is_no_recorded_voter = record.joining.contains(name) || !record.members.contains_key(name);
    let cannot_vote = is_no_recorded_voter
        && observed.volumes.get(name).is_some_and(|volume| volume.state != VolumeState::Member);
    let votes = if listed.is_empty() { !cannot_vote } else { member.is_some_and(|member| !member.learner) };
    let answer = observed.survey.get(&precondition.name).and_then(|answer| answer.as_ref().ok());
    // A member that is cut off from the others may still answer, but reads nothing with quorum.
    let serves = votes && (pod.ready || answer.is_some_and(|answer| answer.quorum.is_some()));
    let is_useless =
        pod.phase == "Succeeded" || pod.phase == "Failed" || observed.record.cluster_id.is_none();
    let may_stop = is_useless || is_replaced(observed, member);
    violation_if(serves && !may_stop, Violation::ServingPodDeleted)
}

/// Whether this member may be stopped before a new one joins: its data are discarded, or a running replacement removes it first.
fn is_replaced(observed: &Observed, member: Option<&ListedMember>) -> bool {
    if member.is_some_and(|member| observed.record.is_discarded(member.id)) {
        return true;
    }
    let Some(id) = member.map(|member| member.id.to_string()) else { return false };
    observed.objects.replacements.iter().any(|replacement| {
        let status = &replacement.status;
        let removes_first = status.strategy == Some(ReplacementStrategy::RemoveFirst);
        replacement.phase() == Phase::Running && removes_first && status.member_id.as_deref() == Some(&id)
    })
}

/// I-1 and I-8: a voter is stopped for its removal only if it is to leave and does not lead, while at least three voters
/// exist and all serve.
fn check_drain(desired: &Desired, observed: &Observed, precondition: &Precondition) -> Option<Violation> {
    let listed = observed.listed().unwrap_or_default();
    let healthy = healthy_member_ids(observed);
    let voters: Vec<&ListedMember> = listed.iter().filter(|member| !member.learner).collect();
    let member = voters.iter().copied().find(|member| member.name == precondition.name);
    let leaves = voters.len() > desired.replicas
        || desired.goal() == Some(Goal::Give)
        || is_replaced(observed, member);
    let is_spare = voters.len() > 2 && voters.iter().all(|voter| healthy.contains(&voter.id));
    violation_if(
        !leaves || !is_spare || member.is_none_or(|member| is_leader(observed, member.id)),
        Violation::ServingPodDeleted,
    )
}

/// I-14: only the recorded member is defragmented, while all serve, and unless it is alone not while it leads or is in the Service.
fn check_defragmentation(observed: &Observed, name: &str) -> Option<Violation> {
    let listed = observed.listed().unwrap_or_default();
    let healthy = healthy_member_ids(observed);
    let is_recorded = observed.record.defragmentation.as_ref().is_some_and(|record| record.member == name);
    let all_serve = !listed.is_empty() && listed.iter().all(|member| healthy.contains(&member.id));
    let has_clients = observed.pods.get(name).is_none_or(|pod| pod.voter_label);
    let leads = listed.iter().any(|member| member.name == name && is_leader(observed, member.id));
    violation_if(
        !is_recorded || !all_serve || listed.len() > 1 && (has_clients || leads),
        Violation::ServingMemberDefragmented,
    )
}

/// I-1 and I-8: a healthy member is restarted only for a reason, while every member serves, and the leader only if it is
/// alone. A slow member need not serve itself.
fn check_restart(desired: &Desired, observed: &Observed, precondition: &Precondition) -> Option<Violation> {
    let pod = observed.pods.get(&precondition.name)?;
    let listed = observed.listed().unwrap_or_default();
    let healthy = healthy_member_ids(observed);
    let is_slow =
        observed.record.slow.as_ref().is_some_and(|slow| slow.restart_pod_uid.as_ref() == Some(&pod.uid));
    let may_be_unhealthy =
        |member: &ListedMember| is_slow && member.name == precondition.name && listed.len() > 2;
    let all_serve = !listed.is_empty()
        && listed.iter().all(|member| healthy.contains(&member.id) || may_be_unhealthy(member));
    let member = listed.iter().find(|member| member.name == precondition.name);
    let leads = member.is_some_and(|member| is_leader(observed, member.id));
    let retiring = matches!(
        &observed.credentials.authority,
        SecretState::Usable(authority) if authority.stage == RotationStage::Retiring
    );
    let edited = pod.settings.as_deref() != Some(&settings::hash(desired));
    let defragments = observed
        .record
        .defragmentation
        .as_ref()
        .is_some_and(|record| record.restart_pod_uid.as_ref() == Some(&pod.uid));
    let expands =
        observed.volumes.get(&precondition.name).is_some_and(|volume| volume.resize_pending.is_some());
    let ends_access = withdrawals(Inputs { desired, observed }).restarts(pod.withdrawal_stamp);
    let files = &observed.objects.files;
    let has_older_cas =
        pod.loaded_files.as_ref().zip(files.in_secrets.as_ref()).is_some_and(|(note, in_secrets)| {
            !note.files(Some(in_secrets), pod.running_since).has_same_cas(in_secrets)
        });
    let wanted = desired.version.minor;
    let runs_higher = |(_, answer): (_, &Answer)| Minor::of(&answer.version) > Some(wanted);
    let has_newer_format = |(_, answer): (_, &Answer)| answer.format.is_none_or(|format| format > wanted);
    let data_too_new =
        observed.known_answers().all(runs_higher) && observed.known_answers().any(has_newer_format);
    violation_if(!all_serve, Violation::RestartWhileDegraded)
        .or_else(|| violation_if(data_too_new, Violation::RestartWithOldEtcd))
        .or_else(|| violation_if(leads && listed.len() > 1, Violation::LeaderRestarted))
        .or_else(|| {
            let causes = [
                edited,
                pod.restart_requested,
                retiring,
                has_older_cas,
                defragments,
                is_slow,
                expands,
                ends_access,
            ];
            violation_if(!causes.contains(&true), Violation::RestartWithoutCause)
        })
}

fn check_volume_deletion(
    desired: &Desired,
    observed: &Observed,
    precondition: &Precondition,
    unlisted: Option<&Unlisted>,
) -> Option<Violation> {
    let Some(volume) = observed.volumes.get(&precondition.name) else {
        return Some(Violation::VolumeNotObserved);
    };
    let is_of_listed_member = observed.listed().unwrap_or_default().iter().any(|member| {
        member.name == precondition.name || volume.identity.is_some_and(|(_, id)| id == member.id)
    });
    let lacks_list_check = unlisted.is_none_or(|unlisted| unlisted.peer_url.is_empty());
    // The ID of a new member is recorded on its volume before that is bound.
    let holds_data = volume.identity.is_some() && volume.bound;
    violation_if(is_of_listed_member && holds_data, Violation::MemberVolumeDeleted)
        .or_else(|| violation_if(holds_data && lacks_list_check, Violation::MemberListUnchecked))
        .or_else(|| {
            violation_if(
                volume.cluster_uid.as_deref() != Some(desired.uid.as_str()),
                Violation::ForeignVolumeDeleted,
            )
        })
        .or_else(|| violation_if(volume.uid != precondition.uid, Violation::UidMismatch))
}

/// I-4 and I-10: Pods and volumes are created for members only, and a member never starts without its recorded data.
fn check_creations(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    let record = &observed.record;
    let is_recorded = record.cluster_id.is_some();
    let members = record.member_names(&desired.name);
    let volume = |manifest: &Value| observed.volumes.get(&name_of(manifest));
    let of_no_member = |manifest: &Value| {
        let name = name_of(manifest);
        let is_new = names::serial(&desired.name, &name).is_some_and(|serial| serial >= record.next_serial);
        let joins = volume(manifest).is_some_and(|volume| volume.state == VolumeState::Joining);
        !(is_recorded && (is_new || joins)) && !members.contains(&name)
    };
    let starts_empty = |claim: &Value| is_recorded && record.members.contains_key(&name_of(claim));
    let unusable =
        |pod: &Value| !volume(pod).is_some_and(|volume| is_ours(desired, volume) && !volume.deleting);
    let exists = |pod: &Value| observed.pods.contains_key(&name_of(pod));
    // A learner's ID is recorded before etcd has run on the volume. From the first run on the data must be there.
    let expects_no_data = |pod: &Value| {
        let Some(volume) = volume(pod) else { return false };
        let id = volume.identity.map(|(_, id)| id.to_string());
        volume.started && environment_variable(pod, "QUORATE_EXPECT_STAMP") != Some("true")
            || id.is_some() && environment_variable(pod, "QUORATE_MEMBER_ID") != id.as_deref()
    };
    let claims = || created_manifests(plan, ObjectKind::PersistentVolumeClaim);
    let pods = || created_manifests(plan, ObjectKind::Pod);
    violation_if(claims().chain(pods()).any(of_no_member), Violation::ObjectOfNoMember)
        .or_else(|| violation_if(claims().any(starts_empty), Violation::StartsEmpty))
        .or_else(|| violation_if(pods().any(unusable), Violation::UnusableVolume))
        .or_else(|| violation_if(pods().any(exists), Violation::PodExists))
        .or_else(|| violation_if(pods().any(expects_no_data), Violation::DataNotExpected))
}

/// Clients reach only recorded members, and volumes of other owners are not changed.
fn check_object_changes(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    let is_learner = |name: &str| {
        let listed = observed.listed().unwrap_or_default();
        listed.iter().any(|member| member.name == name && member.learner)
    };
    plan.ensure.iter().find_map(|ensure| {
        let (Ensure::Apply { kind, manifest }
        | Ensure::Patch { kind, patch: manifest }
        | Ensure::Create { kind: kind @ ObjectKind::Pod, manifest }) = ensure
        else {
            return None;
        };
        let name = name_of(manifest);
        let volume = observed.volumes.get(&name);
        match *kind {
            ObjectKind::Pod => {
                let serves_clients = manifest
                    .pointer("/metadata/labels")
                    .and_then(|labels| labels.get(names::ROLE))
                    .is_some_and(|role| role == names::VOTER);
                let has_identity = volume.is_some_and(|volume| volume.identity.is_some());
                let recorded = observed.record.cluster_id.is_some() && has_identity && !is_learner(&name);
                violation_if(serves_clients && !recorded, Violation::UnrecordedMemberServes)
            }
            ObjectKind::PersistentVolumeClaim => {
                let ours = volume.is_some_and(|volume| is_ours(desired, volume));
                violation_if(!ours, Violation::ForeignVolumeChanged)
            }
            ObjectKind::ConfigMap
            | ObjectKind::CronJob
            | ObjectKind::Deployment
            | ObjectKind::EndpointSlice
            | ObjectKind::EtcdCluster
            | ObjectKind::EtcdMemberReplacement
            | ObjectKind::EtcdRestore
            | ObjectKind::Job
            | ObjectKind::PodDisruptionBudget
            | ObjectKind::Secret
            | ObjectKind::Service => None,
        }
    })
}

/// I-1: changes of the member list never cost quorum. Voters are added and removed only while all others are healthy, a
/// learner is promoted only if it is recorded, and the leader is never removed.
fn check_membership(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    if let Step::Resign { successor, .. } = plan.step.as_ref()? {
        let is_silent = observed.listed().is_some() && !healthy_member_ids(observed).contains(successor);
        return violation_if(is_silent, Violation::LeaderMovedToSilent);
    }
    let Step::Change(change) = plan.step.as_ref()? else { return None };
    let listed = observed.listed().unwrap_or_default();
    let has_unknown_member = listed.iter().any(|member| {
        !observed.record.has(member.id)
            && desired.member_of(&member.peer_urls).is_none()
            && !desired.is_guest(&member.peer_urls)
    });
    violation_if(change.members != listed, Violation::StaleMemberList)
        .or_else(|| violation_if(has_unknown_member, Violation::UnknownMember))
        .or_else(|| {
            let mut list = ProjectedList::of(observed, listed);
            change.calls.iter().find_map(|call| list.apply_call(desired, observed, change, call))
        })
}

/// I-16: a guard is ordered to stop only a member that does not vote, while the others are a quorum. A plan has at most one such order.
fn check_disconnections(_: &Desired, observed: &Observed, plan: &Plan) -> Option<Violation> {
    let mut orders = plan.ensure.iter().filter_map(|ensure| {
        let Ensure::Disconnect { member, witnesses, .. } = ensure else { return None };
        Some((member, witnesses))
    });
    let (member, witnesses) = orders.next()?;
    let is_ready = observed.pods.get(member).is_none_or(|pod| pod.ready);
    let votes = observed.serves(member) || is_ready && !observed.inquiries.is_unheard(member);
    let voters = observed.listed().unwrap_or_default().iter().filter(|listed| !listed.learner).count();
    let serving = witnesses.iter().filter(|witness| observed.serves(witness)).collect::<BTreeSet<_>>().len();
    violation_if(votes, Violation::VoterDisconnected).or_else(|| {
        violation_if(
            serving < quorum(voters) || orders.next().is_some(),
            Violation::DisconnectionWithoutQuorum,
        )
    })
}

/// IDs of the members that have answered a linearizable read in this observation.
fn healthy_member_ids(observed: &Observed) -> BTreeSet<MemberId> {
    observed.serving().map(|answer| answer.member_id).collect()
}

/// Whether the healthy members report this member as their leader. A member that was stopped for a while may still take itself for
/// the leader.
fn is_leader(observed: &Observed, id: MemberId) -> bool {
    observed.serving().any(|answer| answer.leader == Some(id))
}

/// The member list as it will be after the calls that were checked so far.
struct ProjectedList {
    members: Vec<ListedMember>,
    healthy: BTreeSet<MemberId>,
    all_voters_were_healthy: bool,
}

impl ProjectedList {
    fn of(observed: &Observed, listed: &[ListedMember]) -> Self {
        let healthy = healthy_member_ids(observed);
        let all_voters_were_healthy =
            listed.iter().all(|member| member.learner || healthy.contains(&member.id));
        Self { members: listed.to_vec(), healthy, all_voters_were_healthy }
    }

    fn voters(&self) -> impl Iterator<Item = &ListedMember> {
        self.members.iter().filter(|member| !member.learner)
    }

    fn has_quorum(&self) -> bool {
        let alive = self.voters().filter(|member| self.healthy.contains(&member.id)).count();
        alive >= quorum(self.voters().count())
    }

    /// Applies one call to the list. Returns the invariant that it breaks, if any.
    fn apply_call(
        &mut self,
        desired: &Desired,
        observed: &Observed,
        change: &MemberChange,
        call: &Call,
    ) -> Option<Violation> {
        match call {
            Call::AddLearner(url) => {
                let learners = self.members.len() - self.voters().count();
                let listed = self.members.iter().any(|member| member.peer_urls.contains(url));
                let grows = self.voters().count() % 2 == 1;
                self.members.push(ListedMember {
                    id: MemberId(0),
                    name: String::new(),
                    peer_urls: vec![url.clone()],
                    client_urls: Vec::new(),
                    learner: true,
                });
                violation_if(learners >= MAX_LEARNERS, Violation::ThirdLearner)
                    .or_else(|| violation_if(listed, Violation::AddedTwice))
                    .or_else(|| {
                        violation_if(!self.all_voters_were_healthy && grows, Violation::GrowsWhileDegraded)
                    })
            }
            Call::Promote(id) => {
                let member = self.members.iter_mut().find(|member| member.id == *id)?;
                member.learner = false;
                let name = member.name.clone();
                let identity = observed.volumes.get(&name).and_then(|volume| volume.identity);
                let recorded = identity == Some((change.cluster_id, *id))
                    && observed.record.members.get(&name) == Some(id);
                let answer = observed.survey.get(&name).and_then(|answer| answer.as_ref().ok());
                let has_data = answer.is_some_and(|answer| answer.applied_index > 0);
                if has_data {
                    self.healthy.insert(*id);
                }
                violation_if(!recorded, Violation::UnrecordedPromotion)
                    .or_else(|| violation_if(!has_data, Violation::PromotionWithoutData))
                    .or_else(|| violation_if(!self.has_quorum(), Violation::PromotionLosesQuorum))
            }
            Call::Remove(id) => {
                let voted = self.voters().any(|member| member.id == *id);
                self.members.retain(|member| member.id != *id);
                let leads = is_leader(observed, *id);
                let another_down = self.voters().any(|member| !self.healthy.contains(&member.id));
                violation_if(voted && self.voters().next().is_none(), Violation::LastVoterRemoved)
                    .or_else(|| violation_if(voted && leads, Violation::LeaderRemoved))
                    .or_else(|| {
                        let healthy = voted && self.healthy.contains(id);
                        violation_if(healthy && another_down, Violation::RemovalWhileDegraded)
                    })
                    .or_else(|| violation_if(!self.has_quorum(), Violation::RemovalLosesQuorum))
            }
            Call::Update(id, _) => violation_if(
                !self.all_voters_were_healthy || !self.voters().any(|member| member.id == *id),
                Violation::UnsafePeerUrl,
            ),
            Call::MoveLeader(id) => violation_if(!self.healthy.contains(id), Violation::LeaderMovedToSilent),
            Call::Disarm(id, alarm) => {
                let listed = self.members.iter().any(|member| member.id == *id);
                let is_full = |answer: &Answer| {
                    u64::try_from(answer.db_size_bytes).is_ok_and(|bytes| bytes >= desired.quota_bytes)
                };
                let still_applies = *alarm == Alarm::Corrupt
                    || observed
                        .known_answers()
                        .map(|(_, answer)| answer)
                        .chain(observed.serving())
                        .any(is_full);
                violation_if(listed && still_applies, Violation::AlarmNotOver)
            }
            Call::Downgrade(_) => {
                violation_if(!self.all_voters_were_healthy, Violation::DowngradeWhileDegraded)
            }
            Call::Nudge(_) => None,
        }
    }
}

/// Manifests of the objects of one kind that a plan creates.
fn created_manifests(plan: &Plan, wanted: ObjectKind) -> impl Iterator<Item = &Value> {
    plan.ensure.iter().filter_map(move |ensure| {
        let Ensure::Create { kind, manifest } = ensure else { return None };
        (*kind == wanted).then_some(manifest)
    })
}

/// An environment variable of a Pod's containers.
fn environment_variable<'a>(pod: &'a Value, name: &str) -> Option<&'a str> {
    let list = |value: Option<&'a Value>| value.and_then(Value::as_array).into_iter().flatten();
    let containers = list(pod.pointer("/spec/containers"));
    let mut variables = containers.flat_map(|container| list(container.get("env")));
    variables.find(|variable| variable.get("name").is_some_and(|found| found == name))?.get("value")?.as_str()
}

/// Declares [`Violation`] from one table, so that [`Violation::ALL`] cannot miss a variant: a test plants a bug for each.
macro_rules! violations {
    ($($name:ident: $description:literal,)*) => {
        /// How a plan breaks an invariant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Violation {
            $($name,)*
        }

        impl Violation {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// What the plan does, for the status and the log.
            pub fn description(self) -> &'static str {
                match self {
                    $(Self::$name => $description,)*
                }
            }
        }
    };
}

violations! {
    ActsWhilePaused: "acts while the cluster is paused or deleted",
    ActsWithRecord: "does more than store a record",
    SecondBootstrap: "bootstraps a cluster that exists",
    ClusterIdChanged: "changes the recorded cluster ID",
    ClusterIdUnverified: "records a cluster ID that no volume has",
    StopsRunningCluster: "stops a cluster that should run",
    PodNotObserved: "deletes a Pod that was not observed",
    ForeignPodDeleted: "deletes the Pod of another owner",
    UidMismatch: "deletes an object without its UID",
    PodChanged: "deletes a Pod that has changed",
    ServingPodDeleted: "deletes a Pod that serves",
    RestartWhileDegraded: "restarts a member while another one does not serve",
    RestartWithOldEtcd: "restarts a member with an etcd that cannot open its data",
    LeaderRestarted: "restarts the leader",
    RestartWithoutCause: "restarts a member without a reason",
    ServingMemberDefragmented: "defragments a member that clients need",
        VoterDisconnected: "orders the guard to stop a member that may vote",
    DisconnectionWithoutQuorum: "orders the guard to stop a member without a quorum of others, or two at once",
    VolumeNotObserved:  "deletes a volume that was not observed",
    MemberVolumeDeleted: "deletes the volume of a member",
    MemberListUnchecked: "deletes a volume without checking the member list",
    ForeignVolumeDeleted: "deletes the volume of another owner",
    ObjectOfNoMember: "creates a Pod or volume that belongs to no member",
    StartsEmpty: "starts a member empty",
    UnusableVolume: "creates a Pod on a volume that must not be used",
    PodExists: "creates a Pod that exists",
    DataNotExpected: "lets a member start without its recorded data",
    UnrecordedMemberServes: "lets clients reach a member that is not recorded",
    ForeignVolumeChanged: "changes the volume of another owner",
    StaleMemberList: "changes a member list that is not the observed one",
    UnknownMember: "changes a member list that has an unknown member",
    ThirdLearner: "adds a third learner",
    AddedTwice: "adds a member twice",
    GrowsWhileDegraded: "grows while a voter is down",
    UnrecordedPromotion: "promotes a member that is not recorded",
    PromotionWithoutData: "promotes a member that lacks the data",
    PromotionLosesQuorum: "loses quorum by a promotion",
    LastVoterRemoved: "removes the last voter",
    LeaderRemoved: "removes the leader",
    RemovalWhileDegraded: "removes a healthy voter while another is down",
    RemovalLosesQuorum: "loses quorum by a removal",
    LeaderMovedToSilent: "moves the leadership to a member that does not answer",
    AlarmNotOver: "disarms an alarm that is not over",
    DowngradeWhileDegraded: "changes the data format while a voter is down",
    UnsafePeerUrl: "changes the peer URL of a learner, or while a voter is down",
    StopsBesideGuests: "stops a member while there are guests",
    RunningGuestRemoved: "removes a guest that may run, or without the goal Take",
    KeysNotCompared: "promotes a member or removes a guest before their keys are known to be equal",
    GuestsOutvoted: "takes the quorum from the guests without the goal Take",
    SecondLearnerBesideGuests: "adds a second learner beside guests",
}
