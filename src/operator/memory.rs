//! What the operator remembers between reconciles. It is lost at a restart, so safety never depends on it alone.
//!
//! Each object has one [`ObjectState`], which is dropped with the object.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, Taint};
use quorate_etcd::{ClusterId, MemberId};
use quorate_plan::actions::finding::Finding;
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::observed::fleet::Fleet;
use quorate_plan::observed::high_water;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::nat::Translated;

use crate::clock::Clock;
use crate::cluster::examiner::Measurements;
use crate::lock::lock;
use crate::state::{ObjectState, Question, RevertedManifest};

/// There is one temporary slot per this number of EtcdClusters. So an edit that reaches all of them at once, such as one in Git,
/// does not make all of them elect leaders together.
const CLUSTERS_PER_SLOT: usize = 10;
const MIN_SLOTS: usize = 3;
/// An EtcdCluster whose next member does not restart or move within this time leaves its temporary slot to others.
const TEMPORARY_SLOT_LIFETIME: SignedDuration = SignedDuration::from_mins(2);
/// Pause before an apply that changed nothing is repeated: the admission policy that reverted it may be gone by then.
const REVERTED_MANIFEST_PAUSE: SignedDuration = SignedDuration::from_mins(10);

/// The state of all custom resources, and what is known about the nodes.
pub struct Memory {
    clock: Clock,
    objects: Mutex<Objects>,
    nodes: Mutex<Nodes>,
    /// Whether the controller of EtcdUsers runs, which needs their CRD and permissions.
    pub(crate) has_users: AtomicBool,
    /// Held while all nodes are read.
    pub(crate) reading_nodes: tokio::sync::Mutex<()>,
    /// The clusters that had a slot for a roll-out at the given time, or may have got one since. Held while a slot is granted.
    pub(crate) slots: tokio::sync::Mutex<Option<(Timestamp, BTreeSet<String>)>>,
}

#[derive(Default)]
struct Objects {
    /// UIDs by kind, namespace and name, because a deletion reports only the name.
    uids: HashMap<(String, String, String), String>,
    /// By UID.
    states: HashMap<String, ObjectState>,
}

/// What is known about the nodes, for all clusters.
#[derive(Default)]
struct Nodes {
    /// The state of all nodes, and when it was read.
    fleet: Option<(Timestamp, Fleet)>,
    /// Since when the members' nodes have had their taints, by node.
    taints: BTreeMap<String, Vec<(Taint, Timestamp)>>,
    /// Namespaces in which a Pod with the guard mounted from its image was refused, or could not start.
    namespaces_copying_guard: BTreeSet<String>,
}

impl Memory {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            clock,
            objects: Mutex::default(),
            nodes: Mutex::default(),
            has_users: AtomicBool::default(),
            reading_nodes: tokio::sync::Mutex::default(),
            slots: tokio::sync::Mutex::default(),
        }
    }

    /// Reads an object's state, if it has one.
    pub(crate) fn read<T>(&self, uid: &str, read: impl FnOnce(&ObjectState) -> Option<T>) -> Option<T> {
        lock(&self.objects).states.get(uid).and_then(read)
    }

    /// Changes an object's state, which is created if it does not exist.
    pub(crate) fn change<T>(&self, uid: &str, change: impl FnOnce(&mut ObjectState) -> T) -> T {
        change(lock(&self.objects).states.entry(uid.to_owned()).or_default())
    }

    /// Moves a field out of an object's state, so that it can be used across an `await`. [`Self::change`] puts it back.
    pub(crate) fn take<T: Default>(&self, uid: &str, field: impl FnOnce(&mut ObjectState) -> &mut T) -> T {
        self.change(uid, |state| std::mem::take(field(state)))
    }

    /// Changes an object's state if it has one. No state is created, because the object may have been forgotten.
    fn change_existing(&self, uid: &str, change: impl FnOnce(&mut ObjectState)) {
        if let Some(state) = lock(&self.objects).states.get_mut(uid) {
            change(state);
        }
    }

    /// Records the UID of an object. If an earlier object had the same name, the state of that one is dropped.
    pub(crate) fn register(&self, kind: &str, namespace: &str, name: &str, uid: &str) {
        let key = (kind.to_owned(), namespace.to_owned(), name.to_owned());
        let mut objects = lock(&self.objects);
        if let Some(earlier) = objects.uids.insert(key, uid.to_owned()).filter(|earlier| earlier != uid) {
            objects.states.remove(&earlier);
        }
    }

    /// Drops the state of a deleted object.
    pub(crate) fn forget(&self, kind: &str, namespace: &str, name: &str) {
        let mut objects = lock(&self.objects);
        if let Some(uid) = objects.uids.remove(&(kind.to_owned(), namespace.to_owned(), name.to_owned())) {
            objects.states.remove(&uid);
        }
    }

    /// Raises the high-water mark of a member, its highest known (term, index), and returns the mark.
    pub(crate) fn raise_high_water_mark(&self, uid: &str, member: MemberId, mark: (u64, u64)) -> (u64, u64) {
        self.change(uid, |state| {
            let known = state.high_water_marks.entry(member).or_default();
            *known = (*known).max(mark);
            *known
        })
    }

    /// Remembers where a member's raft log ended when its Pod stopped. The Pod may be gone before any reconcile reads it.
    pub fn note_end(&self, pod: &Pod) {
        let pod = MemberPod::of(pod, (self.clock)());
        let (Some(uid), Some((member, end))) = (&pod.owner_uid, high_water::reported(&pod)) else { return };
        self.change_existing(uid, |state| {
            let known = state.high_water_marks.entry(member).or_default();
            *known = (*known).max(end);
        });
    }

    /// What is known about the speed and the memory of a cluster's members.
    pub fn measurements(&self, uid: &str) -> Arc<Measurements> {
        self.change(uid, |state| state.measurements.clone())
    }

    /// Whether it is time to ask a question about a cluster again. If so, the question counts as asked now.
    pub(crate) fn is_due(&self, uid: &str, question: Question, pause: SignedDuration) -> bool {
        let now = (self.clock)();
        self.change(uid, |state| {
            let due = state.asked.get(&question).is_none_or(|last| now.duration_since(*last) >= pause);
            if due {
                state.asked.insert(question, now);
            }
            due
        })
    }

    pub(crate) fn members_without_secret(&self, uid: &str) -> BTreeSet<String> {
        self.read(uid, |state| Some(state.members_without_secret.clone())).unwrap_or_default()
    }

    pub(crate) fn set_members_without_secret(&self, uid: &str, members: BTreeSet<String>) {
        self.change(uid, |state| state.members_without_secret = members);
    }

    pub(crate) fn note_users_synced(&self, uid: &str, cluster: ClusterId) {
        self.change(uid, |state| {
            state.users_synced = Some(cluster);
            state.users_failure = None;
        });
    }

    pub(crate) fn note_users_failure(&self, uid: &str, why: String) {
        self.change_existing(uid, |state| state.users_failure = Some(why));
    }

    pub(crate) fn users_failure(&self, uid: &str) -> Option<String> {
        self.read(uid, |state| state.users_failure.clone())
    }

    /// Whether the controller of EtcdUsers has yet to sync the users of the etcd cluster with this ID.
    pub(crate) fn awaits_users(&self, uid: &str, cluster: Option<ClusterId>) -> bool {
        self.has_users.load(Ordering::Relaxed) && self.read(uid, |state| state.users_synced) != cluster
    }

    pub(crate) fn note_taken_claim(&self, uid: &str, name: String) {
        self.change(uid, |state| state.taken_claims.insert(name));
    }

    pub(crate) fn taken_claims(&self, uid: &str) -> BTreeSet<String> {
        self.read(uid, |state| Some(state.taken_claims.clone())).unwrap_or_default()
    }

    /// Makes every [`Question`] due again, because the answers were discarded with their observation.
    pub(crate) fn reset_question_timers(&self, uid: &str) {
        self.change_existing(uid, |state| state.asked.clear());
    }

    /// Takes or renews a temporary slot for a roll-out (`quorate_plan::facts::slot`). If none is free, returns the clusters that
    /// have one.
    pub fn take_temporary_slot(&self, uid: &str) -> Result<(), Vec<String>> {
        let now = (self.clock)();
        let mut objects = lock(&self.objects);
        let Objects { uids, states } = &mut *objects;
        for state in states.values_mut() {
            state.temporary_slot.take_if(|since| now.duration_since(*since) >= TEMPORARY_SLOT_LIFETIME);
        }
        let clusters = uids.iter().filter(|((kind, ..), _)| kind == ObjectKind::EtcdCluster.name());
        let slots = (clusters.clone().count() / CLUSTERS_PER_SLOT).max(MIN_SLOTS);
        let holders: BTreeSet<&str> = states
            .iter()
            .filter(|(_, state)| state.temporary_slot.is_some())
            .map(|(uid, _)| uid.as_str())
            .collect();
        if holders.len() >= slots && !holders.contains(uid) {
            let names: HashMap<&str, _> = clusters.map(|(key, uid)| (uid.as_str(), key)).collect();
            let name_of = |uid: &str| {
                names
                    .get(uid)
                    .map_or_else(|| uid.to_owned(), |(_, namespace, name)| format!("{namespace}/{name}"))
            };
            return Err(holders.into_iter().map(name_of).collect());
        }
        states.entry(uid.to_owned()).or_default().temporary_slot = Some(now);
        Ok(())
    }

    pub(crate) fn free_temporary_slot(&self, uid: &str) {
        self.change_existing(uid, |state| state.temporary_slot = None);
    }

    /// What a member's log showed about refused peers, unless it was read `max_age` ago or earlier.
    #[expect(clippy::option_option, reason = "the log may be unread, or have said nothing")]
    pub(crate) fn cached_translated_peer(
        &self,
        uid: &str,
        max_age: SignedDuration,
    ) -> Option<Option<Translated>> {
        let (read, found) = self.read(uid, |state| state.translated_peer.clone())?;
        ((self.clock)().duration_since(read) < max_age).then_some(found)
    }

    pub(crate) fn store_translated_peer(&self, uid: &str, found: Option<Translated>) {
        let now = (self.clock)();
        self.change(uid, |state| state.translated_peer = Some((now, found)));
    }

    /// The refusal of an earlier write, while it is too early to repeat the write.
    pub(crate) fn standing_refusal(&self, desired: &Desired, what: &str) -> Option<Finding> {
        let now = (self.clock)();
        self.read(&desired.uid, |state| state.refusals.standing(what, desired.generation, now))
    }

    /// Records that a write was refused. Returns whether the finding is new.
    pub(crate) fn note_refusal(&self, desired: &Desired, what: &str, finding: Finding) -> bool {
        let now = (self.clock)();
        self.change(&desired.uid, |state| state.refusals.note_refusal(what, desired.generation, now, finding))
    }

    pub(crate) fn note_accepted(&self, desired: &Desired, what: &str) {
        self.change_existing(&desired.uid, |state| state.refusals.note_accepted(what));
    }

    /// Records that an apply has not changed the object's resourceVersion, because an admission policy reverts it.
    pub(crate) fn note_reverted_manifest(
        &self,
        uid: &str,
        object: (ObjectKind, String),
        fingerprint: u64,
        version: &str,
    ) {
        let reverted =
            RevertedManifest { at: (self.clock)(), fingerprint, resource_version: version.to_owned() };
        self.change(uid, |state| state.reverted_manifests.insert(object, reverted));
    }

    /// The hash of a recent apply that changed nothing, if the object still has the same resourceVersion.
    pub(crate) fn reverted_manifest_hash(
        &self,
        uid: &str,
        object: &(ObjectKind, String),
        version: &str,
    ) -> Option<u64> {
        let now = (self.clock)();
        self.read(uid, |state| {
            let reverted = state.reverted_manifests.get(object)?;
            let is_current = reverted.resource_version == version
                && now.duration_since(reverted.at) < REVERTED_MANIFEST_PAUSE;
            is_current.then_some(reverted.fingerprint)
        })
    }

    /// The state of all nodes, unless it is older than `max_age`.
    pub(crate) fn cached_fleet(&self, max_age: SignedDuration) -> Option<Fleet> {
        let (read, fleet) = lock(&self.nodes).fleet.clone()?;
        ((self.clock)().duration_since(read) < max_age).then_some(fleet)
    }

    pub(crate) fn store_fleet(&self, fleet: Fleet) -> Fleet {
        let now = (self.clock)();
        lock(&self.nodes).fleet = Some((now, fleet.clone()));
        fleet
    }

    /// The taints that a node has had for at least `min_age`: network plugins, for example, set some for a moment.
    pub(crate) fn lasting_taints(
        &self,
        node: &str,
        taints: Vec<Taint>,
        min_age: SignedDuration,
    ) -> Vec<Taint> {
        let now = (self.clock)();
        let mut nodes = lock(&self.nodes);
        let before = nodes.taints.remove(node).unwrap_or_default();
        let since = |taint: Taint| {
            let since = before.iter().find(|(known, _)| *known == taint).map_or(now, |(_, since)| *since);
            (taint, since)
        };
        let seen: Vec<_> = taints.into_iter().map(since).collect();
        let lasting = seen.iter().filter(|(_, since)| now.duration_since(*since) >= min_age);
        let lasting = lasting.map(|(taint, _)| taint.clone()).collect();
        if !seen.is_empty() {
            nodes.taints.insert(node.to_owned(), seen);
        }
        lasting
    }

    /// Whether new members in this namespace get the guard mounted from its image.
    pub(crate) fn mounts_guard(&self, namespace: &str) -> bool {
        let nodes = lock(&self.nodes);
        nodes.fleet.as_ref().is_some_and(|(_, fleet)| fleet.mounts_images)
            && !nodes.namespaces_copying_guard.contains(namespace)
    }

    /// From now on, an init container copies the guard into new members in this namespace.
    pub(crate) fn note_guard_must_be_copied(&self, namespace: &str) {
        lock(&self.nodes).namespaces_copying_guard.insert(namespace.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_an_object_goes_with_it() {
        let memory = Memory::new(Arc::new(|| Timestamp::UNIX_EPOCH));
        let uids = || lock(&memory.objects).states.keys().cloned().collect::<Vec<_>>();
        for uid in ["first", "second"] {
            memory.register("EtcdCluster", "test", "main", uid);
            assert_eq!(memory.raise_high_water_mark(uid, MemberId(1), (2, 3)), (2, 3));
            assert_eq!(uids(), [uid], "an object of the same name replaces the earlier one");
        }
        memory.forget("EtcdCluster", "test", "main");
        memory.reset_question_timers("second");
        assert!(uids().is_empty());
    }
}
