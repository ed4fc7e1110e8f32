//! The volume and the Pod of each member.

mod messages;

use std::collections::BTreeSet;

use quorate_api::backup::StartFrom;
use quorate_api::quantity::parse_bytes;
use quorate_etcd::failure::Failure;
use quorate_etcd::flags::InitialState;
use quorate_etcd::identity::bootstrap_member_id;
use quorate_etcd::{ClusterId, MemberId};

use self::messages::{AllVolumesLost, MemberState};
use super::deletion::{PodDeletion, VolumeDeletion};
use super::roster::{Member, Roster};
use super::scaling::{Joiners, learners_at_once, leaving, waits_for_its_turn};
use super::{
    Ensure, Plan, Step, budget, defragmentation, is_ours, last_good, owns, quota_growth, rebalance,
    replacement, safety,
};
use crate::desired::{Desired, mebibytes};
use crate::kind::ObjectKind;
use crate::manifests::backup_store::mark as mark_of_backup;
use crate::manifests::network::would_select;
use crate::manifests::{pod as pods, volume as volumes};
use crate::names;
use crate::observed::drift::mark;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::{Intent, Volume, VolumeState};
use crate::observed::{Inputs, Observed};
use crate::tls::credentials::LeafState;
use crate::versions::of_joiner;

/// Time within which a running etcd answers, if it has a majority of its peers. Without them it answers nothing.
const COMING_UP: jiff::SignedDuration = jiff::SignedDuration::from_mins(1);

pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let names = observed.record.member_names(&desired.name);
    let missing = names.iter().filter(|name| !observed.volumes.contains_key(*name)).count();
    if observed.record.cluster_id.is_some() && observed.record.guests.is_empty() && missing == names.len() {
        plan.report(AllVolumesLost { cluster: &desired.name, volumes: missing });
        return;
    }
    let leaving = roster.map(leaving).unwrap_or_default();
    for name in &names {
        member(&Instance::of(inputs, roster, &leaving, name), plan);
    }
    for name in roster.map(waiting_for_their_turn).unwrap_or_default() {
        member(&Instance::of(inputs, roster, &leaving, &name), plan);
    }
}

/// Requests larger volumes for members that are stopped. Some storage drivers enlarge only volumes that no Pod uses.
pub(super) fn grow_volumes(inputs: Inputs) -> impl Iterator<Item = Ensure> {
    let mut plan = Plan::default();
    for name in inputs.observed.record.members.keys() {
        let member = Instance::of(inputs, None, &[], name);
        if let Some(volume) = usable_volume(&member, &mut plan) {
            record(&member, volume, &mut plan);
        }
    }
    plan.ensure.into_iter()
}

/// Members that will join, and whose Pods are created before they are in etcd's member list. Only where etcd allows one
/// learner at a time, so that the second one is not slower for that.
fn waiting_for_their_turn(roster: &Roster) -> Vec<String> {
    if learners_at_once(roster) > 1 || !roster.all_healthy() || roster.learners.is_empty() {
        return Vec::new();
    }
    // On a volume whose old data must be put aside, the guard needs the new member's ID, which does not exist yet.
    let is_new = |name: &String| {
        let volume = roster.inputs.observed.volumes.get(name);
        volume.is_some_and(|volume| volume.incarnation == 0 && volume.identity.is_none())
    };
    let joiners = Joiners::of(roster);
    joiners.names.into_iter().filter(|name| roster.member(name).is_none() && is_new(name)).collect()
}

/// A member's volume and Pod, and its place in etcd's list.
struct Instance<'a> {
    inputs: Inputs<'a>,
    roster: Option<&'a Roster<'a>>,
    name: &'a str,
    /// The volume with the member's name, which may belong to another owner.
    volume: Option<&'a Volume>,
    pod: Option<&'a MemberPod>,
    listed: Option<&'a Member<'a>>,
    /// Whether the member has not voted yet.
    joins: bool,
    /// Whether the member leaves next.
    leaves: bool,
    /// The spec of its Pod, if it is not that of the cluster.
    own: Option<Desired>,
}

impl<'a> Instance<'a> {
    fn of(inputs: Inputs<'a>, roster: Option<&'a Roster<'a>>, leaving: &[&Member], name: &'a str) -> Self {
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
            own: joins.then(|| of_joiner(inputs)).flatten().or_else(|| last_good::instead(inputs)),
        }
    }

    /// The spec from which its Pod is created.
    fn desired(&self) -> &Desired {
        self.own.as_ref().unwrap_or(self.inputs.desired)
    }

    /// The members for etcd's `--initial-cluster`. It only matters to a member without data. Then it must be exactly
    /// the current member list (`ValidateClusterAndAssignIDs`). A member with data starts also if the list is unknown:
    /// it may have been promoted without the operator's knowledge, and be the voter that quorum lacks.
    fn initial(&self, volume: &Volume) -> Option<Vec<(String, String)>> {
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
    fn listed_identity(&self) -> Option<(ClusterId, MemberId)> {
        Some((self.roster?.cluster_id, self.listed?.id))
    }

    /// Whether the member votes, or can be promoted next with the ID that is recorded on its volume.
    fn will_vote(&self, identity: Option<(ClusterId, MemberId)>) -> bool {
        let has_caught_up = || {
            let (Some(roster), Some(listed)) = (self.roster, self.listed) else { return false };
            identity == self.listed_identity() && roster.has_caught_up(listed)
        };
        !self.joins || has_caught_up()
    }

    /// Whether clients may reach the member: it is a recorded voter in the member list and answers as that member, its
    /// data are not being compared, and it does not leave next. `None` if the member list is unknown.
    fn serves(&self, volume: &Volume) -> Option<bool> {
        let (roster, observed) = (self.roster?, self.inputs.observed);
        let known =
            volume.identity.is_some_and(|(_, id)| observed.record.members.get(self.name) == Some(&id));
        let votes = roster.voters.iter().any(|member| member.name == self.name);
        let is_compared = !matches!(volume.intent, Some(Intent::Compare(_)));
        let answer = observed.survey.get(self.name).and_then(|answer| answer.as_ref().ok());
        let is_another =
            answer.is_some_and(|answer| Some((answer.cluster_id, answer.member_id)) != volume.identity);
        let differs = self.listed.is_some_and(|listed| listed.discarded);
        let is_withdrawn = differs || self.leaves || defragmentation::is_withdrawn(self.inputs, self.name);
        // A label that the operator has removed returns when the member serves. It is removed only on the leader's evidence.
        let is_up = match self.pod {
            Some(pod) if pod.voter_label => !observed.unheard.contains(self.name),
            Some(_) | None => observed.serves(self.name),
        };
        Some(known && votes && !is_another && is_compared && !is_withdrawn && is_up)
    }

    /// The Pod of such a member gets the Service's label only by a patch, which names its UID. A request that creates a Pod has no
    /// precondition: if it arrived after a restore, this member would serve its former data.
    fn has_quorum_alone(&self) -> bool {
        let record = &self.inputs.observed.record;
        record.voters(&self.inputs.desired.name) == 1 && record.guests.is_empty()
    }

    /// Whether its new Pod gets the Service's label before it answers, so that only its readiness decides. The guard starts nothing on
    /// it but this recorded voter.
    fn serves_from_start(&self, volume: &Volume) -> bool {
        let record = &self.inputs.observed.record;
        let recorded = record.cluster_id.zip(record.members.get(self.name).copied());
        let is_known = volume.started && recorded.is_some() && volume.identity == recorded;
        is_known
            && !self.joins
            && volume.intent.is_none()
            && !recorded.is_some_and(|(_, id)| record.is_discarded(id))
            && !defragmentation::is_withdrawn(self.inputs, self.name)
    }

    /// Whether the PodDisruptionBudget must select its Pod: each voter, and a learner that is promoted next, once the
    /// budget has room for it.
    fn must_be_counted(&self) -> bool {
        let Some(roster) = self.roster else { return false };
        let votes_next = |member: &Member| budget::is_about_to_vote(roster, member);
        let joins = roster.learners.iter().any(|member| member.name == self.name && votes_next(member));
        roster.voters.iter().any(|member| member.name == self.name) || (joins && budget::is_in_force(roster))
    }

    /// Size of the largest voter's database.
    fn database_bytes(&self) -> Option<i64> {
        self.roster?.voters.iter().filter_map(|member| Some(member.answer?.db_size_bytes)).max()
    }
}

fn member(member: &Instance, plan: &mut Plan) {
    // If the volume cannot be used, an existing Pod stays: it may wait in vain, but does no harm.
    let Some(volume) = usable_volume(member, plan) else { return ending(member, plan) };
    record(member, volume, plan);
    match member.pod {
        // A member that is down and leaves next is not started again.
        None if member.leaves => {}
        None if member.roster.is_some_and(|roster| waits_for_its_turn(roster, member.name)) => {}
        None => create(member, volume, plan),
        Some(pod) => existing(member, pod, volume, plan),
    }
}

/// A member whose volume is being deleted serves until it leaves.
fn ending(member: &Instance, plan: &mut Plan) {
    let volume = member.volume.filter(|volume| is_ours(member.inputs.desired, volume));
    if let (Some(volume), Some(pod)) = (volume, member.pod)
        && !adopt(member, pod, plan)
        && owns(member.inputs.desired, pod)
        && !pod.deleting
    {
        label(member, pod, volume, plan);
    }
}

/// Sets the labels by which the client Service and the PodDisruptionBudget select the Pod.
fn label(member: &Instance, pod: &MemberPod, volume: &Volume, plan: &mut Plan) {
    // A Pod that is deleted next is not changed before, because its kubelet would then need a second longer to end it.
    if member.leaves && member.listed.is_some_and(|listed| !listed.healthy) {
        return;
    }
    let starts_alone = member.has_quorum_alone() && member.serves_from_start(volume);
    let serves = member.serves(volume).unwrap_or(pod.voter_label || starts_alone);
    let counts = pod.in_budget || member.must_be_counted();
    if (serves, counts) != (pod.voter_label, pod.in_budget) {
        let manifest = pods::role_labels(member.inputs.desired, member.name, pod, serves, counts);
        plan.ensure.push(Ensure::Apply { kind: ObjectKind::Pod, manifest });
    }
}

/// Returns the member's volume if it can run a Pod. Creates it if the member never had one.
fn usable_volume<'a>(member: &Instance<'a>, plan: &mut Plan) -> Option<&'a Volume> {
    let (Inputs { desired, observed }, name) = (member.inputs, member.name);
    let Some(volume) = member.volume else {
        if member.joins {
            return None; // It has never voted: `membership` removes it and adds another one.
        }
        if observed.record.cluster_id.is_some() {
            plan.report(MemberState::VolumeGone.of(name));
        } else {
            let incarnation = observed.record.bootstrap.as_ref().map_or(0, |bootstrap| bootstrap.incarnation);
            plan.ensure.push(Ensure::Create {
                kind: ObjectKind::PersistentVolumeClaim,
                manifest: volumes::volume(desired, name, incarnation, &volumes::Special::default()),
            });
        }
        return None;
    };
    if !is_ours(desired, volume) {
        let owner = volume.cluster_uid.as_deref();
        plan.report(MemberState::VolumeForeign { owner, uid: &desired.uid }.of(name));
        return None;
    }
    if volume.deleting && (volume.identity.is_none() || member.joins) {
        plan.report(MemberState::UnusedVolumeDeleting.of(name));
        return None;
    }
    if volume.deleting {
        plan.report(MemberState::VolumeDeleting.of(name));
        return None;
    }
    Some(volume)
}

/// Updates the record on the member's volume: its owner, the member's IDs as soon as the member has reported them,
/// whether it votes, and the requested size.
fn record(member: &Instance, volume: &Volume, plan: &mut Plan) {
    let (desired, name) = (member.inputs.desired, member.name);
    let reported = if volume.started { None } else { reported_identity(member, plan) };
    // The ID of a new member is recorded at once. If the member is removed before it starts, no other member may use
    // its volume.
    let identity = volume.identity.or(reported).or_else(|| member.listed_identity());
    let started = volume.started || (reported.is_some() && reported == identity);
    let votes = volume.state == VolumeState::Member || member.will_vote(identity);
    let state = if started && votes { VolumeState::Member } else { VolumeState::Joining };
    let size = size(member.inputs, name, volume, plan);
    let intent = member.roster.map_or(volume.intent, |roster| replacement::intent(roster, name, volume));
    let unchanged = volume.cluster_uid.as_deref() == Some(desired.uid.as_str())
        && volume.owned == volumes::is_owned(desired, volume)
        && (volume.identity, volume.started) == (identity, started)
        && volume.state == state
        && volume.intent == intent
        && volume.asked.is_some()
        && (volume.metadata == volumes::metadata_hash(desired)
            || volume.metadata.is_some() && desired.spec.storage.metadata.is_none());
    if unchanged && volume.requested == size {
        return;
    }
    // A larger size is requested separately, because a quota may refuse it, and then the record must be written all the
    // same.
    let (grows, requested) = (unchanged, volume.requested.clone());
    let (incarnation, delete_after) = (volume.incarnation, None);
    let size = if grows { size } else { requested };
    let known = volumes::VolumeRecord { identity, started, state, size, incarnation, intent, delete_after };
    let manifest = volumes::record(desired, name, volume, &known);
    plan.ensure.push(if grows {
        Ensure::Grow { manifest }
    } else {
        Ensure::Apply { kind: ObjectKind::PersistentVolumeClaim, manifest }
    });
}

/// The IDs that the member reports, if they are the expected ones: by the hash of the first start, or by the member
/// list.
fn reported_identity(member: &Instance, plan: &mut Plan) -> Option<(ClusterId, MemberId)> {
    let (Inputs { desired, observed }, name) = (member.inputs, member.name);
    let answer = observed.survey.get(name)?.as_ref().ok()?;
    let expected = if observed.record.cluster_id.is_some() {
        member.listed?.id
    } else {
        // `tls.plain` may have been edited since the member started.
        let token = &observed.record.bootstrap.as_ref()?.token;
        let mut ids = desired.peer_urls(name).into_iter().map(|url| bootstrap_member_id(&url, token));
        ids.find(|id| *id == answer.member_id)
            .unwrap_or_else(|| bootstrap_member_id(&desired.peer_url(name), token))
    };
    let another_cluster = observed.record.cluster_id.is_some_and(|cluster| cluster != answer.cluster_id);
    if answer.member_id == expected && !another_cluster {
        return Some((answer.cluster_id, answer.member_id));
    }
    plan.report(MemberState::OtherIdentity { answer, expected }.of(name));
    None
}

/// The size to request: that of the spec or for a larger quota, if the volume can grow to it.
fn size(inputs: Inputs, name: &str, volume: &Volume, plan: &mut Plan) -> String {
    let Inputs { desired, observed } = inputs;
    let has = parse_bytes(&volume.requested).unwrap_or(u64::MAX);
    let for_quota = quota_growth::needed(inputs).filter(|bytes| *bytes > has).map(mebibytes);
    let of_spec = Some(desired.spec.storage.size.clone()).filter(|size| volume.is_smaller_than(size));
    let is_for_quota = for_quota.is_some();
    let larger = |size: &String| parse_bytes(size).unwrap_or_default();
    let Some(wanted) = for_quota.into_iter().chain(of_spec).max_by_key(larger).filter(|_| volume.bound)
    else {
        return volume.requested.clone();
    };
    let class = volume.storage_class.as_deref().unwrap_or_default();
    if observed.expandable_classes.contains(class) {
        plan.report(MemberState::VolumeGrows { volume, wanted: &wanted }.of(name));
        return wanted;
    }
    if is_for_quota {
        plan.report(
            MemberState::VolumeBelowQuota { cluster: &desired.name, volume, class, wanted: &wanted }.of(name),
        );
        return volume.requested.clone();
    }
    plan.report(MemberState::VolumeBelowSpec { volume, class, wanted: &wanted }.of(name));
    volume.requested.clone()
}

/// Creates a Pod on the volume, as soon as its certificates exist.
fn create(member: &Instance, volume: &Volume, plan: &mut Plan) {
    let (Inputs { desired, observed }, name) = (member.inputs, member.name);
    if desired.tls() && !certificates_exist(observed, name) {
        return;
    }
    // It may have data even if its volume is not marked yet: etcd may have ended before the operator saw it run.
    if !member.joins && desired.release.is_too_old(observed) {
        return;
    }
    let (Some(bootstrap), Some(initial)) = (&observed.record.bootstrap, member.initial(volume)) else {
        return;
    };
    let anyone_on_record = observed.record.cluster_id.is_some()
        || initial
            .iter()
            .any(|(name, _)| observed.volumes.get(name).is_some_and(|volume| volume.identity.is_some()));
    let manifest = pods::pod(
        member.desired(),
        &pods::PodIdentity {
            name,
            initial: &initial,
            state: if anyone_on_record { InitialState::Existing } else { InitialState::New },
            token: &bootstrap.token,
            incarnation: volume.incarnation,
            identity: volume.identity.or_else(|| member.listed_identity()),
            has_data: volume.started,
            high_water: observed.record.high_water.get(name).copied().filter(|_| volume.started),
            checked: observed.record.dispute.is_none() && !matches!(volume.intent, Some(Intent::Compare(_))),
            node_selector: &volume.node_selector,
            avoids: &rebalance::avoided(member.inputs, volume),
            replaces: replacement::Running::waiting_for(observed, volume).map(|running| running.name),
            database_bytes: member.database_bytes().filter(|_| volume.incarnation > 0),
            votes: !member.joins,
            serves: member.serves_from_start(volume) && !member.has_quorum_alone(),
            is_template: false,
            volume_bytes: volume.bytes(),
            placed: volume.bound,
            starts_from: backup(member, volume),
        },
    );
    plan.ensure.push(Ensure::Create { kind: ObjectKind::Pod, manifest });
    if observed.record.cluster_id.is_some() && !member.joins {
        plan.report(MemberState::PodRecreated.of(name));
    }
}

/// The backup from which a member founds the cluster. Once etcd has run on its volume, it has its own data.
fn backup<'a>(member: &Instance<'a>, volume: &Volume) -> Option<&'a StartFrom> {
    let Inputs { desired, observed } = member.inputs;
    let bootstrap = observed.record.bootstrap.as_ref()?;
    // Several members could restore different backups.
    let bootstraps = observed.record.cluster_id.is_none() && bootstrap.serials.len() == 1;
    desired.spec.start_from.as_ref().filter(|_| bootstraps && !volume.started && volume.identity.is_none())
}

fn certificates_exist(observed: &Observed, member: &str) -> bool {
    let leaf = observed.credentials.leafs.get(&names::member_certificate(member));
    matches!(leaf, Some(LeafState::Good(_) | LeafState::Unjudged))
}

/// Adopts a Pod that has lost its owner. Returns whether it is such a one.
fn adopt(member: &Instance, pod: &MemberPod, plan: &mut Plan) -> bool {
    let desired = member.inputs.desired;
    let was_ours = pod
        .cluster_uid
        .as_ref()
        .is_some_and(|uid| *uid == desired.uid || Some(uid) == desired.adopt.as_ref());
    let is_orphan = pod.owner_uid.is_none() && was_ours && !pod.deleting;
    if is_orphan && would_select(member.inputs) {
        let manifest = pods::adoption(desired, member.name, pod);
        plan.ensure.push(Ensure::Apply { kind: ObjectKind::Pod, manifest });
    }
    is_orphan
}

fn existing(member: &Instance, pod: &MemberPod, volume: &Volume, plan: &mut Plan) {
    let (desired, name) = (member.inputs.desired, member.name);
    if adopt(member, pod, plan) {
        return;
    }
    if !owns(desired, pod) {
        plan.report(MemberState::PodForeign.of(name));
        return;
    }
    if pod.deleting {
        plan.report(MemberState::PodDeleting.of(name));
        return;
    }
    label(member, pod, volume, plan);
    if pod.settings.is_none() {
        plan.ensure.push(Ensure::Annotate {
            pod: name.to_owned(),
            uid: pod.uid.clone(),
            annotation: names::SETTINGS,
            value: mark(desired, pod),
        });
    }
    if let Some(why) = replaceable(member, pod, volume) {
        plan.step.get_or_insert(why);
    }
}

/// Whether a volume was never bound, and has another storage class than the spec.
fn has_wrong_class(inputs: Inputs, volume: &Volume) -> bool {
    let Inputs { desired, observed } = inputs;
    let wanted = desired.spec.storage.storage_class_name.as_ref();
    let missing =
        observed.missing_storage_class.is_some() && observed.missing_storage_class == volume.storage_class;
    // An empty class is never the default one, so the spec had it before, and has it no longer.
    let empty = volume.storage_class.as_deref() == Some("");
    let differs = volume.storage_class.as_ref() != wanted && (wanted.is_some() || missing || empty);
    let own = volume.cluster_uid.as_deref() == Some(desired.uid.as_str());
    // A user has named another class for this member.
    let special = match volume.asked.as_deref() {
        Some(asked) => asked == names::OWN,
        None => replacement::is_asked_for(observed, volume),
    };
    own && !volume.bound
        && volume.is_known_to_be_ours()
        && !volume.started
        && (differs || volume.is_outdated(desired))
        && !special
}

/// Plans to delete a Pod that does not serve, if a new one is better.
fn replaceable(member: &Instance, pod: &MemberPod, volume: &Volume) -> Option<Step> {
    let (Inputs { observed, .. }, name) = (member.inputs, member.name);
    let delete = |why: PodDeletion| Some(Step::DeletePod(pod.precondition(name, why)));
    if pod.ended() {
        return delete(PodDeletion::Ended { phase: &pod.phase });
    }
    let answers = observed.survey.get(name).is_some_and(Result::is_ok);
    if pod.ready || answers {
        return None;
    }
    let not_restored = pod.lacks_backup.is_some() || pod.failure() == Some(Failure::RestoreFailed);
    if not_restored && pod.starts_from != backup(member, volume).map(mark_of_backup) {
        return delete(PodDeletion::BackupEdited);
    }
    if pod.lacks_guard {
        return delete(PodDeletion::GuardNotMounted);
    }
    let is_known = observed.record.dispute.is_some() && pod.failure() == Some(Failure::PeersDiffer);
    if pod.checked && (is_known || matches!(volume.intent, Some(Intent::Compare(_)))) {
        return delete(PodDeletion::DataComparison);
    }
    if has_wrong_class(member.inputs, volume) {
        return Some(Step::DeleteVolume(volume.precondition(name, VolumeDeletion::WrongClass), None));
    }
    // A learner without data can only join if its `--initial-cluster` is the current member list.
    let behind = member.joins
        && !volume.started
        && member.initial(volume).is_some_and(|initial| {
            initial.into_iter().map(|(_, url)| url).collect::<BTreeSet<_>>() != pod.initial
        });
    // A delayed reconcile may create the Pod of the former member on a volume that is to be wiped.
    let is_of_former = pod.member_id.zip(member.listed).is_some_and(|(id, listed)| id != listed.id);
    if behind || member.joins && is_of_former {
        return delete(PodDeletion::MemberListChanged);
    }
    if pod.defragments && !pod.drains && pod.failure() == Some(Failure::DiskFull) {
        return delete(PodDeletion::NoRoomToDefragment);
    }
    // A member also counts as unable to start if etcd runs, but has not served within a minute after its start, such as when its peers
    // refuse it. Until then it may vote, even if only the operator cannot reach it, and also if etcd ended a moment ago: one that
    // cannot start ends again, and is deleted then. A member that has served may be busy, or only its kubelet may be silent.
    let may_come_up = pod.running_since.is_none_or(|since| observed.now.duration_since(since) < COMING_UP);
    let may_vote = may_come_up
        || pod.has_served()
        || pod.has_fallen_silent()
        || !safety::may_stop_starting(member.inputs, name);
    let cannot_start = !pod.running || !may_vote;
    let outdated = pod.template.as_deref() != Some(pods::template_hash(member.desired()).as_str());
    // A new Pod would not free any space on the volume, and the report of the old one prevents that the member is
    // replaced.
    let lacks_room = pod.failure() == Some(Failure::DiskFull);
    // Nor would it find lost data. The report of the old one is the proof for the member's replacement, and the guard's
    // mark, by which it knows that data are missing, goes with the Pod.
    let has_bad_data = pod.fatal_failure().is_some();
    (outdated && cannot_start && !lacks_room && !has_bad_data)
        .then(|| Step::DeletePod(pod.precondition(name, PodDeletion::CannotStart)))
}
