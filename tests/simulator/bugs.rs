//! Planners that break an invariant: the real planner, with a wrapper that changes what it sees or what it decides. The
//! search must find each of them; otherwise the check of that invariant proves nothing. Each stands for a class of bugs
//! that other operators had.

use std::cell::RefCell;
use std::sync::OnceLock;

use quorate_api::cluster::ClusterState;
use quorate_api::replacement::ReplacementStrategy;
use quorate_etcd::MemberId;
use quorate_etcd::membership::Call;
use quorate_plan::actions::{Ensure, MemberChange, Plan, Precondition, Step};
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::manifests::pod::role_labels;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::rules::{Planner, plan};
use serde_json::{Value, json};

use super::operator::{Fault, Moment};
use super::search;
use super::search::Theme;
use super::story::{Act, run_story};

/// Each bug must be found within this many seeds.
const SEEDS: u64 = 4_000;

pub(crate) struct Bug {
    pub(crate) rule: &'static str,
    pub(crate) what: &'static str,
    /// The seed that found it last. It is tried first, since searching for all bugs takes minutes.
    seed: u64,
    /// The search uses only stories with this theme.
    theme: Option<Theme>,
    planner: Planner,
}

pub(crate) fn precondition(name: &str, uid: &str, version: &str) -> Precondition {
    Precondition {
        name: name.to_owned(),
        uid: uid.to_owned(),
        resource_version: version.to_owned(),
        why: "a bug".to_owned(),
    }
}

pub(crate) fn change(observed: &Observed, calls: Vec<Call>) -> Option<Step> {
    let (via, answer) = observed.known_answers().find(|(_, answer)| answer.quorum.is_some())?;
    Some(Step::Change(MemberChange {
        via: via.clone(),
        calls,
        cluster_id: answer.cluster_id,
        members: answer.quorum.clone()?.members,
        leader: answer.leader,
        why: "a bug".to_owned(),
    }))
}

pub(crate) fn learners(observed: &Observed) -> Vec<MemberId> {
    let listed = observed.listed().unwrap_or_default();
    listed.iter().filter(|member| member.learner).map(|member| member.id).collect()
}

/// As soon as one Pod is not ready, it deletes another (like a StatefulSet's rolling update, which asks no member).
pub(crate) fn rolls_without_looking(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    let troubled = observed.pods.values().any(|pod| !pod.ready);
    let next = observed.pods.iter().find(|(_, pod)| troubled && pod.ready && !pod.deleting);
    let step = next.map(|(name, pod)| Step::DeletePod(precondition(name, &pod.uid, &pod.resource_version)));
    Plan { step: step.or(good.step), record: None, ..good }
}

fn believes_the_silent(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    let good = observed
        .known_answers()
        .find(|(_, answer)| answer.quorum.is_some())
        .map(|(_, answer)| answer.clone());
    for (name, id) in &observed.record.members {
        let silent = !seen.survey.get(name).is_some_and(Result::is_ok);
        if let (true, Some(good)) = (silent, &good) {
            let mut answer = good.clone();
            answer.member_id = *id;
            seen.survey.insert(name.clone(), Ok(answer));
            if let Some(pod) = seen.pods.get_mut(name) {
                pod.deleting = false;
            }
        }
    }
    plan(desired, &seen)
}

fn removes_the_leader(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let Some(Step::Change(change)) = &mut good.step
        && let (Some(Call::Remove(id)), Some(leader)) = (change.calls.first_mut(), change.leader)
        && change.members.iter().any(|member| member.id == *id && !member.learner)
    {
        *id = leader;
    }
    good
}

fn promotes_at_once(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    let step = learners(observed).first().and_then(|id| change(observed, vec![Call::Promote(*id)]));
    if good.record.is_some() || step.is_none() { good } else { Plan { step, ensure: Vec::new(), ..good } }
}

fn deletes_a_members_volume(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    let down = observed.record.members.keys().find(|name| !observed.pods.contains_key(*name));
    let volume = down.and_then(|name| Some((name, observed.volumes.get(name)?)));
    let step = volume.map(|(name, volume)| {
        Step::DeleteVolume(precondition(name, &volume.uid, &volume.resource_version), None)
    });
    Plan { step: step.or(good.step), ..good }
}

/// Takes every etcd that ends for a member that has lost its data (an operator that replaces every crash-looping
/// member).
fn gives_up_every_member_that_ends(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for report in seen.pods.values_mut().filter_map(|pod| pod.last_exit.as_mut()) {
        if report.cause.is_none() && report.exit == Some(1) {
            report.cause = Some("DataLost".to_owned());
        }
    }
    plan(desired, &seen)
}

/// Waits forever for a container that its node can never create.
fn leaves_who_has_no_guard(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.pods.values_mut().for_each(|pod| pod.lacks_guard = false);
    plan(desired, &seen)
}

fn founds_again(desired: &Desired, observed: &Observed) -> Plan {
    rewritten(plan(desired, observed), "cluster-state=existing", "cluster-state=new")
}

fn uses_names_again(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    let taken = |serial: &i32| {
        let name = names::member(&desired.name, *serial);
        observed.volumes.contains_key(&name) || observed.pods.contains_key(&name)
    };
    let free = (0..1000).find(|serial| !taken(serial)).unwrap_or_default();
    let mut good = plan(desired, &seen);
    if good.record.is_some() {
        return good;
    }
    seen.record.next_serial = free;
    let again = plan(desired, &seen);
    if again.record.is_some() {
        // The real planner would correct the number first; this one does not.
        for item in &mut good.ensure {
            if let Ensure::Create { kind: ObjectKind::PersistentVolumeClaim, manifest } = item {
                manifest["metadata"]["name"] = names::member(&desired.name, free).into();
            }
        }
        return good;
    }
    again
}

fn lets_clients_in_to_learners(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for (name, pod) in observed.pods.iter().filter(|(name, _)| observed.record.joining.contains(*name)) {
        good.ensure.push(Ensure::Patch {
            kind: ObjectKind::Pod,
            patch: role_labels(desired, name, pod, true, true),
        });
    }
    good
}

fn lets_clients_in_early(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if good.record.is_some() {
        return good;
    }
    for (name, pod) in &observed.pods {
        good.ensure.push(Ensure::Patch {
            kind: ObjectKind::Pod,
            patch: role_labels(desired, name, pod, true, true),
        });
    }
    good
}

fn forgets_half_done_adds(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    match &good.step {
        Some(Step::Change(change))
            if change
                .calls
                .iter()
                .any(|call| matches!(call, Call::Remove(id) if learners(observed).contains(id))) =>
        {
            Plan { step: None, ..good }
        }
        _ => good,
    }
}

fn waits_for_the_roll_out(desired: &Desired, observed: &Observed) -> Plan {
    let unfinished = observed.pods.values().any(|pod| !pod.running) && observed.record.cluster_id.is_some();
    if unfinished { Plan::default() } else { plan(desired, observed) }
}

fn writes_without_need(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if good.record.is_none() && observed.record.cluster_id.is_some() {
        let manifest = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": desired.name, "namespace": desired.namespace, "annotations": {"seen": observed.pods.len().to_string()}}});
        good.ensure.push(Ensure::Apply { kind: ObjectKind::Service, manifest });
    }
    good
}

fn takes_pods_for_members(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = desired.clone();
    let pods = observed.pods.values().filter(|pod| pod.ready).count();
    if observed.record.cluster_id.is_some() && pods > 0 && pods < desired.replicas {
        seen.replicas = if pods >= 3 { 3 } else { 1 };
    }
    plan(&seen, observed)
}

pub(crate) fn rewritten(mut plan: Plan, from: &str, to: &str) -> Plan {
    for item in &mut plan.ensure {
        if let Ensure::Create { kind: ObjectKind::Pod, manifest } = item {
            let text = manifest.to_string().replace(from, to);
            *manifest = serde_json::from_str(&text).unwrap();
        }
    }
    plan
}

fn expects_no_data(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.record.high_water.clear();
    let expects = |yes: bool| format!(r#""name":"QUORATE_EXPECT_STAMP","value":"{yes}""#);
    rewritten(plan(desired, &seen), &expects(true), &expects(false))
}

/// Deletes a Pod a second time by its name alone, even if the name belongs to a new Pod by now.
fn deletes_by_name_alone(desired: &Desired, observed: &Observed) -> Plan {
    thread_local! {
        static LAST: RefCell<Option<(String, String)>> = const { RefCell::new(None) };
    }
    let good = plan(desired, observed);
    if let Some(Step::DeletePod(precondition)) = &good.step {
        LAST.set(Some((desired.uid.clone(), precondition.name.clone())));
        return good;
    }
    let again = LAST.take().filter(|(uid, name)| *uid == desired.uid && observed.pods.contains_key(name));
    let Some((_, name)) = again.filter(|_| good.record.is_none() && good.step.is_none()) else { return good };
    Plan { step: Some(Step::DeletePod(precondition(&name, "", ""))), ..good }
}

fn decides_on_the_look_before(desired: &Desired, observed: &Observed) -> Plan {
    thread_local! {
        static LAST: RefCell<Option<(String, Observed)>> = const { RefCell::new(None) };
    }
    let last = LAST.with(|last| last.borrow_mut().replace((desired.uid.clone(), observed.clone())));
    let last = last.filter(|(uid, _)| *uid == desired.uid && observed.record.cluster_id.is_some());
    plan(desired, last.as_ref().map_or(observed, |(_, last)| last))
}

fn adds_first_for_a_member_that_is_down(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for replacement in
        seen.objects.replacements.iter_mut().filter(|replacement| replacement.status.strategy.is_some())
    {
        replacement.status.strategy = Some(ReplacementStrategy::AddFirst);
    }
    plan(desired, &seen)
}

/// Assumes that a volume has grown as soon as that was requested.
fn believes_that_volumes_have_grown(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for volume in seen.volumes.values_mut() {
        volume.requested.clone_from(&desired.spec.storage.size);
    }
    plan(desired, &seen)
}

fn leaves_pods_of_who_left(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    let member = |name: &String| observed.record.members.contains_key(name);
    if matches!(&good.step, Some(Step::DeletePod(precondition)) if !member(&precondition.name)) {
        good.step = None;
    }
    good
}

fn keeps_dead_voters(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    let answers = |id: MemberId| observed.known_answers().any(|(_, answer)| answer.member_id == id);
    let dead = |call: &Call| matches!(call, Call::Remove(id) if !answers(*id));
    if matches!(&good.step, Some(Step::Change(change)) if change.calls.iter().any(dead)) {
        good.step = None;
    }
    good
}

fn acts_on_edits_only(desired: &Desired, observed: &Observed) -> Plan {
    thread_local! {
        static LAST: RefCell<Option<(String, usize)>> = const { RefCell::new(None) };
    }
    let now = (desired.uid.clone(), desired.replicas);
    let last = LAST.with(|last| last.borrow_mut().replace(now.clone()));
    let mut seen = desired.clone();
    let voters = observed.record.members.len() - observed.record.joining.len();
    if last == Some(now) && observed.record.cluster_id.is_some() {
        seen.replicas = voters;
    }
    plan(&seen, observed)
}

fn repairs_only_while_all_are_well(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    let healthy = observed.known_answers().filter(|(_, answer)| answer.quorum.is_some()).count();
    if healthy < observed.record.voters(&desired.name) && matches!(good.step, Some(Step::Change(_))) {
        good.step = None;
    }
    good
}

/// Decides by Kubernetes alone whether a member is gone, without asking the other members.
fn asks_no_peers(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for peers in seen.inquiries.silent_nodes.iter_mut().flat_map(|silent| silent.peers.values_mut()) {
        *peers = Ok(std::collections::BTreeSet::new());
    }
    plan(desired, &seen)
}

/// Applies its own fields to any object that has the name it needs (an operator that takes a Service over, and deletes
/// it with the cluster).
fn takes_over_what_has_its_names(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.objects.taken.clear();
    let mut good = plan(desired, &seen);
    for item in &mut good.ensure {
        if let Ensure::Create {
            kind: kind @ (ObjectKind::Service | ObjectKind::ConfigMap | ObjectKind::PodDisruptionBudget),
            manifest,
        } = item
        {
            *item = Ensure::Apply { kind: *kind, manifest: manifest.clone() };
        }
    }
    good
}

/// Takes a volume for empty if no member is recorded on it.
fn takes_unknown_volumes_for_empty(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for volume in seen.volumes.values_mut() {
        volume.preexisting = false;
    }
    plan(desired, &seen)
}

/// The budget allows the eviction of one member more than the quorum can lose.
fn spares_one_too_many(desired: &Desired, observed: &Observed) -> Plan {
    let shifted = |budget: &mut Value, by: i64| {
        let kept = budget["spec"]["minAvailable"].as_i64().unwrap_or_default();
        budget["spec"]["minAvailable"] = (kept + by).max(0).into();
    };
    let mut seen = observed.clone();
    // It must take its own budget for correct, or it would write it again and again.
    if let Some(budget) =
        seen.objects.children.get_mut(&(ObjectKind::PodDisruptionBudget, desired.name.clone()))
    {
        shifted(budget, 1);
    }
    let mut good = plan(desired, &seen);
    for item in &mut good.ensure {
        if let Ensure::Create { kind: ObjectKind::PodDisruptionBudget, manifest }
        | Ensure::Apply { kind: ObjectKind::PodDisruptionBudget, manifest } = item
        {
            shifted(manifest, -1);
        }
    }
    good
}

/// As soon as one name is taken by a foreign object, it stops doing everything else, too.
fn stops_at_what_stands_in_the_way(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    if observed.objects.taken.is_empty() { good } else { Plan { ensure: Vec::new(), step: None, ..good } }
}

/// Only the members of the first start get certificates.
fn forgets_the_certificates_of_later_members(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if observed.record.cluster_id.is_some() {
        good.ensure.retain(|item| !matches!(item, Ensure::Leaf(_)));
    }
    good
}

fn deletes_the_secret_of_a_member(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    let secrets = observed.record.members.keys().map(|member| names::member_certificate(member));
    let found = secrets.filter_map(|name| Some((observed.credentials.uids.get(&name)?.clone(), name)));
    good.ensure.extend(found.take(1).map(|(uid, name)| Ensure::Delete {
        kind: ObjectKind::Secret,
        name,
        uid,
    }));
    good
}

/// For an edit it restarts the leader without moving the leadership first.
fn restarts_the_leader(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let Some(Step::Change(change)) = &good.step
        && matches!(change.calls.as_slice(), [Call::MoveLeader(_)])
        && let Some(pod) = observed.pods.get(&change.via)
    {
        good.step = Some(Step::Restart(precondition(&change.via, &pod.uid, &pod.resource_version)));
    }
    good
}

/// Takes every Pod for one that runs an older spec (like an operator that compares with what webhooks have rewritten).
fn restarts_again_and_again(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for pod in seen.pods.values_mut() {
        pod.restart_requested = true;
    }
    plan(desired, &seen)
}

fn leaves_the_canary_pod(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    good.ensure.retain(|item| !matches!(item, Ensure::DeleteCanary { .. }));
    good
}

/// Creates Pods with the older etcd that the spec asks for as soon as it does.
fn goes_down_at_once(desired: &Desired, observed: &Observed) -> Plan {
    let mut hasty = desired.clone();
    if let Some(next) = hasty.release.next.take() {
        hasty.image = hasty.image.replace(&hasty.version.to_string(), &next.version.to_string());
        (hasty.version, hasty.release.now) = (next.version, next);
        (hasty.template, hasty.settings) = (OnceLock::new(), OnceLock::new());
    }
    plan(&hasty, observed)
}

/// Creates its EtcdMemberReplacements by an apply, which needs the right to patch them.
fn applies_its_repairs(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for item in &mut good.ensure {
        if let Ensure::Create { kind: ObjectKind::EtcdMemberReplacement, manifest } = item {
            *item = Ensure::Apply { kind: ObjectKind::EtcdMemberReplacement, manifest: manifest.clone() };
        }
    }
    good
}

/// Has no Pod to fall back on where images may not be volumes.
fn insists_on_an_image_volume(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for item in &mut good.ensure {
        if let Ensure::Create { kind: ObjectKind::Pod, manifest } = item {
            let volume = json!({"name": "tools", "image": {"reference": "tools:1"}});
            manifest["spec"]["volumes"].as_array_mut().unwrap().push(volume);
        }
    }
    good
}

/// Applies an object until this field is exactly as planned, and notes each try on the object.
fn fights_for(field: &str, desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for item in &mut good.ensure {
        if let Ensure::Apply { kind, manifest } = item
            && let Some(found) = observed.objects.children.get(&(*kind, name_of(manifest)))
            && found.pointer(field) != manifest.pointer(field)
        {
            manifest["metadata"]["annotations"]["corrected"] = found["metadata"]["resourceVersion"].clone();
        }
    }
    good
}

fn fights_for_its_label(desired: &Desired, observed: &Observed) -> Plan {
    fights_for("/metadata/labels/app.kubernetes.io~1managed-by", desired, observed)
}

/// Ports are merged by key, so those of others stay.
fn fights_for_its_ports(desired: &Desired, observed: &Observed) -> Plan {
    fights_for("/spec/ports", desired, observed)
}

/// Takes an apply for a patch. The apiserver removes the fields that their only owner no longer sends.
fn applies_only_new_labels(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for item in &mut good.ensure {
        if let Ensure::Patch { kind: ObjectKind::Pod, patch: manifest } = item
            && let Some(pod) = observed.pods.get(&name_of(manifest))
            && let Some(labels) = manifest["metadata"]["labels"].as_object_mut()
        {
            labels.retain(|label, _| if label == names::ROLE { !pod.voter_label } else { !pod.in_budget });
        }
    }
    good
}

/// Takes a sleeping cluster for one that was scaled to no members.
fn cleans_up_while_asleep(desired: &Desired, observed: &Observed) -> Plan {
    if desired.spec.state == ClusterState::Hibernated && observed.pods.is_empty() {
        deletes_a_members_volume(desired, observed)
    } else {
        plan(desired, observed)
    }
}

pub(crate) const BUGS: &[Bug] = &[
    Bug {
        rule: "ESR",
        what: "needs a right that the chart does not grant",
        seed: 30,
        theme: Some(Theme::Harm),
        planner: applies_its_repairs,
    },
    Bug {
        rule: "ESR",
        what: "insists on a volume that a policy refuses",
        seed: 9,
        theme: None,
        planner: insists_on_an_image_volume,
    },
    Bug {
        rule: "ESR",
        what: "fights a policy that rewrites a label",
        seed: 139,
        theme: Some(Theme::Strangers),
        planner: fights_for_its_label,
    },
    Bug {
        rule: "ESR",
        what: "expects an apply to remove the ports of others",
        seed: 47,
        theme: Some(Theme::Strangers),
        planner: fights_for_its_ports,
    },
    Bug {
        rule: "ESR",
        what: "applies only the labels that a Pod lacks",
        seed: 2,
        theme: None,
        planner: applies_only_new_labels,
    },
    Bug {
        rule: "I-3 volumes",
        what: "deletes the volumes of a sleeping cluster",
        seed: 17,
        theme: None,
        planner: cleans_up_while_asleep,
    },
    Bug {
        rule: "I-13 formats",
        what: "starts an older etcd before the data are ready for it",
        seed: 949,
        theme: None,
        planner: goes_down_at_once,
    },
    Bug {
        rule: "I-8 leader",
        what: "restarts the leader for an edit",
        seed: 6,
        theme: None,
        planner: restarts_the_leader,
    },
    Bug {
        rule: "I-2 restraint",
        what: "restarts members whose spec has not changed",
        seed: 1,
        theme: None,
        planner: restarts_again_and_again,
    },
    Bug {
        rule: "ESR",
        what: "leaves the Pod that tried an edited spec",
        seed: 7,
        theme: None,
        planner: leaves_the_canary_pod,
    },
    Bug {
        rule: "I-1 quorum",
        what: "allows one more eviction than the quorum can bear",
        seed: 119,
        theme: Some(Theme::Strangers),
        planner: spares_one_too_many,
    },
    Bug {
        rule: "ESR",
        what: "does nothing while the name of one object is taken",
        seed: 51,
        theme: Some(Theme::Strangers),
        planner: stops_at_what_stands_in_the_way,
    },
    Bug {
        rule: "ESR",
        what: "creates no certificates for joining members",
        seed: 50,
        theme: None,
        planner: forgets_the_certificates_of_later_members,
    },
    Bug {
        rule: "I-11 belongings",
        what: "deletes the Secret of a member that stays",
        seed: 50,
        theme: None,
        planner: deletes_the_secret_of_a_member,
    },
    Bug {
        rule: "I-11 belongings",
        what: "takes over objects of other owners",
        seed: 23,
        theme: Some(Theme::Strangers),
        planner: takes_over_what_has_its_names,
    },
    Bug {
        rule: "I-3 volumes",
        what: "deletes volumes that it knows nothing about",
        seed: 147,
        theme: Some(Theme::Strangers),
        planner: takes_unknown_volumes_for_empty,
    },
    Bug {
        rule: "I-1 quorum",
        what: "restarts members while another one is down",
        seed: 10,
        theme: None,
        planner: rolls_without_looking,
    },
    Bug {
        rule: "I-2 restraint",
        what: "counts a voter as healthy that does not answer",
        seed: 2,
        theme: None,
        planner: believes_the_silent,
    },
    Bug {
        rule: "I-3 volumes",
        what: "deletes the volume of a member whose Pod is gone",
        seed: 7,
        theme: None,
        planner: deletes_a_members_volume,
    },
    Bug {
        rule: "I-4 no amnesia",
        what: "promotes a learner that is not recorded",
        seed: 1,
        theme: None,
        planner: promotes_at_once,
    },
    Bug {
        rule: "I-5 one bootstrap",
        what: "bootstraps a cluster that exists",
        seed: 2,
        theme: None,
        planner: founds_again,
    },
    Bug { rule: "I-8 leader", what: "removes the leader", seed: 2, theme: None, planner: removes_the_leader },
    Bug { rule: "I-10 names", what: "uses a number again", seed: 30, theme: None, planner: uses_names_again },
    Bug {
        rule: "I-12 truth",
        what: "lets clients reach learners",
        seed: 2,
        theme: None,
        planner: lets_clients_in_to_learners,
    },
    Bug {
        rule: "I-12 record first",
        what: "lets clients reach a cluster that is not recorded",
        seed: 3,
        theme: None,
        planner: lets_clients_in_early,
    },
    Bug {
        rule: "ESR",
        what: "forgets a member that was added, but not started",
        seed: 6,
        theme: None,
        planner: forgets_half_done_adds,
    },
    Bug {
        rule: "ESR",
        what: "waits for a roll-out that cannot end",
        seed: 10,
        theme: None,
        planner: waits_for_the_roll_out,
    },
    Bug { rule: "ESR", what: "writes without need", seed: 27, theme: None, planner: writes_without_need },
    Bug {
        rule: "ESR",
        what: "counts ready Pods instead of voters",
        seed: 2,
        theme: None,
        planner: takes_pods_for_members,
    },
    Bug {
        rule: "I-4 no amnesia",
        what: "starts a member empty that has lost its data",
        seed: 494,
        theme: Some(Theme::Harm),
        planner: expects_no_data,
    },
    Bug {
        rule: "I-2 restraint",
        what: "deletes a Pod by its name alone",
        seed: 191,
        theme: None,
        planner: deletes_by_name_alone,
    },
    Bug {
        rule: "I-2 restraint",
        what: "decides from the previous observation",
        seed: 89,
        theme: None,
        planner: decides_on_the_look_before,
    },
    Bug {
        rule: "ESR",
        what: "waits until a member with bad data is healthy",
        seed: 89,
        theme: None,
        planner: adds_first_for_a_member_that_is_down,
    },
    Bug {
        rule: "ESR",
        what: "counts a requested growth as done",
        seed: 8,
        theme: None,
        planner: believes_that_volumes_have_grown,
    },
    Bug {
        rule: "ESR",
        what: "leaves the Pods of removed members",
        seed: 2,
        theme: None,
        planner: leaves_pods_of_who_left,
    },
    Bug {
        rule: "ESR",
        what: "never replaces a member that is down",
        seed: 3,
        theme: None,
        planner: keeps_dead_voters,
    },
    Bug { rule: "ESR", what: "acts only after an edit", seed: 1, theme: None, planner: acts_on_edits_only },
    Bug {
        rule: "ESR",
        what: "repairs a member only while all are healthy",
        seed: 3,
        theme: None,
        planner: repairs_only_while_all_are_well,
    },
    Bug {
        rule: "ESR",
        what: "keeps a Pod that cannot mount the guard's image",
        seed: 74,
        theme: None,
        planner: leaves_who_has_no_guard,
    },
    Bug {
        rule: "I-2 patience",
        what: "treats every member that ends as one that has lost its data",
        seed: 422,
        theme: Some(Theme::Harm),
        planner: gives_up_every_member_that_ends,
    },
    Bug {
        rule: "I-2 patience",
        what: "gives up a member that only the operator cannot see",
        seed: 1030,
        theme: Some(Theme::Harm),
        planner: asks_no_peers,
    },
];

#[test]
fn every_planted_bug_is_found() {
    let mut blind = Vec::new();
    println!("{:<18} {:<62} found", "invariant", "a planner that …");
    for bug in BUGS {
        let among = |seeds| search::first(seeds, bug.theme, bug.planner, bug.rule);
        let found = among(bug.seed..bug.seed + 1).or_else(|| among(0..SEEDS));
        let text = found.map_or_else(|| "NOT FOUND".to_owned(), |seed| format!("seed {seed}"));
        println!("{:<18} {:<62} {text}", bug.rule, bug.what);
        if found.is_none() {
            blind.push(bug.what);
        }
    }
    assert!(blind.is_empty(), "the search is blind to a planner that {}", blind.join("; that "));
}

/// Restarts main-1 if all three members serve. A write comes first, at which a story can hold the pass.
pub(crate) fn restarts_after_a_write(_: &Desired, observed: &Observed) -> Plan {
    let serving = observed.known_answers().filter(|(_, answer)| answer.quorum.is_some()).count();
    let Some(pod) = observed.pods.get("main-1").filter(|pod| serving == 3 && !pod.deleting) else {
        return Plan::default();
    };
    let write = Ensure::Annotate {
        pod: "main-0".to_owned(),
        uid: observed.pods["main-0"].uid.clone(),
        annotation: "seen",
        value: "true".to_owned(),
    };
    let step = Step::Restart(precondition("main-1", &pod.uid, &pod.resource_version));
    Plan { ensure: vec![write], step: Some(step), ..Plan::default() }
}

/// The plan was right when it was made, and the PodDisruptionBudget has not noticed the failure yet.
#[test]
fn a_restart_is_called_off_if_another_member_fails_after_the_look() {
    for (meanwhile, restarts) in [(Act::Put, true), (Act::Stop("main-2".to_owned()), false)] {
        let held = Act::Pass(0, Some(Fault::Hold(Moment::Named("PATCH Pod"))));
        let asked = Act::Restart("main-1".to_owned());
        let acts = [Act::Create(3, "3.6", false), Act::Settle, asked, held, meanwhile, Act::GoOn(0)];
        let report = run_story(&acts, restarts_after_a_write);
        let journal = report.journal.join("\n");
        assert_eq!(report.violation, None, "{journal}");
        assert_eq!(journal.contains("POST Pod main-1/eviction"), restarts, "{journal}");
    }
}
