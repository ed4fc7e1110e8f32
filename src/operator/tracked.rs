//! The objects of one kind that the operator knows of, and why each is to be reconciled next.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::cache::Cache;
use crate::change::{Change, Key, ObjectVersion};
use crate::cluster::monitor::Monitor;
use crate::lock::lock;
use crate::pace::{Pace, SETTLING_PERIOD, STAGGER_INTERVAL};
use crate::queue::Urgency;
use crate::repair_priority::RepairPriority;

/// Why an object is reconciled. The greatest of several causes counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A routine check is due, or an object has changed that many custom resources read.
    Check,
    /// The object has a new resourceVersion, perhaps only because the operator has written its status.
    Version,
    /// One of the object's members or Kubernetes objects has changed.
    Change,
    /// A check from the cache has found something to do, or the object was deleted.
    Work,
    /// The object is new, or its spec, labels or annotations were edited.
    Edit,
}

/// What the controller keeps for one custom resource: its cache, its heartbeats, and when it is reconciled next.
#[derive(Default)]
pub struct Tracked {
    pub cache: Cache,
    pub(crate) monitor: Monitor,
    pub(crate) repair_priority: RepairPriority,
    state: Mutex<State>,
    woken: Notify,
}

#[derive(Default)]
struct State {
    cause: Option<Cause>,
    /// When the next check is due.
    due: Option<Instant>,
    /// The object as the watch has last reported it; `None` if it does not exist.
    version: Option<ObjectVersion>,
    /// The resourceVersion after the last status that only reported, and so needs no further reconcile.
    reported_version: Option<String>,
    edited_at: Option<Instant>,
    changed_at: Option<Instant>,
    /// Whether the last reconcile has left the object waiting for something.
    waits: bool,
    /// Whether a member's heartbeat has changed since the last reconcile began.
    has_new_heartbeat: bool,
}

impl State {
    /// The time since the last change. What happened before the operator's start counts as long ago.
    fn time_since_change(&self) -> Duration {
        self.changed_at.map_or(SETTLING_PERIOD * 10, |changed_at| changed_at.elapsed())
    }
}

impl Tracked {
    pub(crate) fn wake(&self, cause: Cause) {
        let mut state = lock(&self.state);
        let now = Some(Instant::now());
        state.cause = state.cause.max(Some(cause));
        match cause {
            Cause::Edit => {
                state.edited_at = now;
                state.changed_at = now;
            }
            Cause::Change => state.changed_at = now,
            Cause::Check | Cause::Version | Cause::Work => {}
        }
        self.woken.notify_one();
    }

    /// Takes note that a member answers its heartbeat differently than before, and wakes the reconcile.
    pub(crate) fn note_heartbeat_change(&self) {
        self.repair_priority.note_heartbeat_change();
        lock(&self.state).has_new_heartbeat = true;
        self.wake(Cause::Change);
    }

    /// Schedules a check of the object after this time at the latest.
    pub(crate) fn schedule_check(&self, pause: Duration) {
        let mut state = lock(&self.state);
        let due = Instant::now() + pause;
        state.due = Some(state.due.map_or(due, |earlier| earlier.min(due)));
        self.woken.notify_one();
    }

    /// Takes note that a reconcile has changed something, perhaps without any watch event.
    pub(crate) fn mark_changed(&self) {
        lock(&self.state).changed_at = Some(Instant::now());
    }

    pub(crate) fn note_reported_version(&self, resource_version: Option<String>) {
        lock(&self.state).reported_version = resource_version;
    }

    /// Returns when there is a cause for a reconcile.
    pub(crate) async fn wait_until_due(&self) {
        loop {
            let due = {
                let mut state = lock(&self.state);
                let version = state.version.as_ref().map(|version| &version.resource_version);
                if state.cause == Some(Cause::Version) && version == state.reported_version.as_ref() {
                    state.cause = None;
                }
                if state.cause.is_some() {
                    return;
                }
                state.due
            };
            let Some(due) = due else {
                self.woken.notified().await;
                continue;
            };
            if tokio::time::timeout_at(due, self.woken.notified()).await.is_err() {
                return;
            }
        }
    }

    /// Returns when the object has been edited, or a heartbeat has changed, since the last reconcile began.
    pub(crate) async fn wait_for_edit_or_heartbeat(&self) {
        let has_happened = || {
            let state = lock(&self.state);
            state.cause == Some(Cause::Edit) || state.has_new_heartbeat
        };
        while !has_happened() {
            self.woken.notified().await;
        }
    }

    pub(crate) fn is_recently_edited(&self) -> bool {
        lock(&self.state).edited_at.is_some_and(|edited_at| edited_at.elapsed() < SETTLING_PERIOD)
    }

    pub(crate) fn urgency(&self) -> Urgency {
        if self.repair_priority.is_active() {
            Urgency::Repair
        } else if self.is_recently_edited() {
            Urgency::Edited
        } else if lock(&self.state).cause > Some(Cause::Check) {
            Urgency::Changed
        } else {
            Urgency::Routine
        }
    }

    /// Takes all causes so far for a reconcile that begins. Returns the greatest cause, and the object's UID.
    pub(crate) fn begin(&self) -> (Cause, Option<String>) {
        let mut state = lock(&self.state);
        state.due = None;
        state.has_new_heartbeat = false;
        (state.cause.take().unwrap_or(Cause::Check), state.version.as_ref().map(|seen| seen.uid.clone()))
    }

    pub(crate) fn set_waiting(&self, waits: bool) {
        let mut state = lock(&self.state);
        if waits && !state.waits {
            state.changed_at = Some(Instant::now());
        }
        state.waits = waits;
    }
}

/// All tracked objects of one kind. There is one entry and one task for each object, which bounds the queue.
pub(crate) struct Objects {
    kind: String,
    all: Mutex<BTreeMap<Key, Arc<Tracked>>>,
    /// Gets each new object, so that a task is started for it.
    new: mpsc::UnboundedSender<(Key, Arc<Tracked>)>,
}

impl Objects {
    pub(crate) fn new(kind: &str) -> (Self, mpsc::UnboundedReceiver<(Key, Arc<Tracked>)>) {
        let (new, receiver) = mpsc::unbounded_channel();
        (Self { kind: kind.to_owned(), all: Mutex::default(), new }, receiver)
    }

    /// Takes note of what a watch reports.
    pub(crate) fn apply(&self, change: Change) {
        let mut all = lock(&self.all);
        let delay = STAGGER_INTERVAL * u32::try_from(all.len()).unwrap_or(u32::MAX);
        let mut tracked = |key: Key| {
            let track = |key: &Key| {
                let object = Arc::<Tracked>::default();
                drop(self.new.send((key.clone(), object.clone())));
                object
            };
            all.entry(key).or_insert_with_key(track).clone()
        };
        match change {
            Change::Listed { key, version, is_quiet } => {
                let object = tracked(key);
                let before = lock(&object.state).version.replace(version.clone());
                match before {
                    Some(before) if before.has_same_spec_and_metadata(&version) => {}
                    Some(_) => object.wake(Cause::Edit),
                    None if is_quiet => object.schedule_check(delay),
                    None => object.wake(Cause::Change),
                }
            }
            Change::Own { key, version } => {
                let object = tracked(key);
                object.cache.forget(&self.kind);
                let before = std::mem::replace(&mut lock(&object.state).version, version.clone());
                object.wake(match (before, version) {
                    (Some(before), Some(version)) if before.has_same_spec_and_metadata(&version) => {
                        Cause::Version
                    }
                    (_, Some(_)) => Cause::Edit,
                    (_, None) => Cause::Work,
                });
            }
            Change::Child { kind, owner } => {
                let object = tracked(owner);
                object.cache.forget(&kind);
                object.wake(Cause::Change);
            }
            Change::Shared { kind, namespace, name } => {
                let in_namespace =
                    all.iter().filter(|(key, _)| namespace.as_ref().is_none_or(|own| *own == key.namespace));
                for (_, object) in in_namespace.filter(|(_, object)| object.cache.has_asked(&kind, &name)) {
                    object.cache.forget(&kind);
                    object.schedule_check(Duration::ZERO);
                }
            }
            Change::Unwatched { kind } => all.values().for_each(|object| object.cache.forget(&kind)),
            Change::Watched { kind } => {
                for (number, object) in (0..).zip(all.values()) {
                    object.cache.forget(&kind);
                    object.schedule_check(STAGGER_INTERVAL * number);
                }
            }
        }
    }

    pub(crate) fn pace(&self, object: &Tracked) -> Pace {
        let count = |objects: usize| u32::try_from(objects).unwrap_or(u32::MAX);
        let waits = |object: &&Arc<Tracked>| {
            let state = lock(&object.state);
            state.waits || state.time_since_change() < SETTLING_PERIOD
        };
        let all = lock(&self.all);
        let objects = count(all.len());
        let waiting = count(all.values().filter(waits).count());
        let state = lock(&object.state);
        Pace { is_quiet: !state.waits, unchanged: state.time_since_change(), objects, waiting }
    }

    /// Stops tracking an object that does not exist, unless it has a new cause for a reconcile. Returns whether it was removed.
    pub(crate) fn remove(&self, key: &Key) -> bool {
        let mut all = lock(&self.all);
        let is_removable = all.get(key).is_none_or(|object| lock(&object.state).cause.is_none());
        if is_removable {
            all.remove(key);
        }
        is_removable
    }
}

#[cfg(test)]
mod tests {
    use quorate_api::reason::Reason;
    use tokio::time::timeout;

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn key(name: &str) -> Key {
        Key { namespace: "test".to_owned(), name: name.to_owned() }
    }

    fn version(generation: i64, resource_version: &str) -> ObjectVersion {
        ObjectVersion {
            uid: "uid".to_owned(),
            generation: Some(generation),
            metadata_hash: 0,
            resource_version: resource_version.to_owned(),
        }
    }

    /// After how many milliseconds the object is reconciled, and why.
    async fn next(object: &Tracked) -> Option<(u128, Urgency, Cause)> {
        let begun = Instant::now();
        timeout(HOUR, object.wait_until_due()).await.ok()?;
        Some((begun.elapsed().as_millis(), object.urgency(), object.begin().0))
    }

    #[tokio::test(start_paused = true)]
    async fn at_a_start_trouble_goes_first_and_quiet_objects_one_after_another() {
        let (objects, mut new) = Objects::new("EtcdCluster");
        for (name, is_quiet) in [("a", true), ("b", true), ("c", false)] {
            objects.apply(Change::Listed { key: key(name), version: version(1, "1"), is_quiet });
        }
        objects.apply(Change::Watched { kind: "EtcdCluster".to_owned() });
        let [a, b, c] = [(); 3].map(|()| new.try_recv().unwrap().1);
        assert_eq!(next(&c).await, Some((0, Urgency::Changed, Cause::Change)));
        assert_eq!(next(&a).await, Some((0, Urgency::Routine, Cause::Check)));
        assert_eq!(next(&b).await, Some((100, Urgency::Routine, Cause::Check)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_heartbeat_ends_one_pause_after_a_failure_and_goes_before_edits() {
        let object = Tracked::default();
        object.repair_priority.note_members(3, Reason::Healthy);
        object.wake(Cause::Change);
        assert!(timeout(HOUR, object.wait_for_edit_or_heartbeat()).await.is_err());
        object.note_heartbeat_change();
        assert!(timeout(HOUR, object.wait_for_edit_or_heartbeat()).await.is_ok());
        assert_eq!(next(&object).await, Some((0, Urgency::Repair, Cause::Change)));
        assert!(timeout(HOUR, object.wait_for_edit_or_heartbeat()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_operators_own_report_causes_no_reconcile() {
        let (objects, mut new) = Objects::new("EtcdCluster");
        let seen = |generation, at| {
            objects.apply(Change::Own { key: key("a"), version: Some(version(generation, at)) });
        };
        seen(1, "1");
        let (_, object) = new.try_recv().unwrap();
        assert_eq!(next(&object).await, Some((0, Urgency::Edited, Cause::Edit)));
        // The event may come before the answer to the write.
        seen(1, "2");
        object.note_reported_version(Some("2".to_owned()));
        assert_eq!(next(&object).await, None);
        seen(1, "3");
        assert_eq!(next(&object).await, Some((0, Urgency::Changed, Cause::Version)));
        // A watch that begins again may have missed a deletion.
        objects.apply(Change::Watched { kind: "EtcdCluster".to_owned() });
        assert_eq!(next(&object).await, Some((0, Urgency::Routine, Cause::Check)));
        seen(2, "4");
        assert!(!objects.remove(&key("a")), "it was created again during the reconcile that found it gone");
    }
}
