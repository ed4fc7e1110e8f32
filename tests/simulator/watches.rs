//! The operator's cache, with watches that lag or break. Until a story says how its watches behave, an operator reads everything anew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_operator::cache::Reads;
use quorate_operator::context::View;
use quorate_operator::pace::Pace;
use quorate_operator::tracked::Tracked;
use quorate_plan::invariants::checked_plan;

use super::World;
use super::apiserver::{name_of, text};
use super::etcd::Millis;
use super::search::scenario;
use super::story::{Act, run_story};

/// `work`: every event arrives before the next reconcile. `lag`: events are late. `break`: they are lost, and the watch begins again
/// with a list.
pub(crate) const BEHAVIOURS: [&str; 3] = ["work", "lag", "break"];
/// Planted bugs. `decide`: they lag, and the cache also answers the reads before a write. `forget`: they break, and neither
/// their new beginning nor age empties the cache.
pub(crate) const BUGS: [&str; 2] = ["decide", "forget"];
const WATCHED: [&str; 8] = [
    "EtcdCluster",
    "Pod",
    "PersistentVolumeClaim",
    "Service",
    "ConfigMap",
    "PodDisruptionBudget",
    "EtcdMemberReplacement",
    "Node",
];

#[derive(Default)]
pub(crate) struct Watches {
    pub(crate) behaviour: &'static str,
    object: Arc<Tracked>,
    /// The names and versions that have been reported, by kind.
    reported: BTreeMap<&'static str, Vec<(String, Option<String>)>>,
    read_anew: Option<Millis>,
}

impl Watches {
    pub(crate) fn behave(&mut self, behaviour: &'static str) {
        if BUGS.contains(&self.behaviour) {
            return;
        }
        if self.behaviour == "break" {
            for kind in WATCHED {
                self.object.cache.forget(kind);
            }
        }
        self.behaviour = behaviour;
    }

    /// Delivers the events, and returns the view of a check. While the watches fail, the cache gets as old as among a thousand clusters.
    pub(crate) fn check(&mut self, world: &World) -> View {
        for kind in WATCHED.into_iter().filter(|_| ["work", "break"].contains(&self.behaviour)) {
            let version = |object| (name_of(object).to_owned(), text(object, "/metadata/resourceVersion"));
            let versions: Vec<_> = world.api.all(kind).map(version).collect();
            if self.reported.insert(kind, versions.clone()) != Some(versions) && self.behaviour == "work" {
                self.object.cache.forget(kind);
            }
        }
        let objects = if self.behaviour == "work" { 1 } else { 1000 };
        let oldest =
            Pace { is_quiet: false, unchanged: Duration::ZERO, objects, waiting: objects }.max_cache_age();
        let is_recent =
            |at: Millis| Duration::from_millis(world.now - at) < oldest || self.behaviour == "forget";
        if self.read_anew.is_some_and(is_recent) { self.view(Reads::Cached) } else { self.anew(world) }
    }

    pub(crate) fn anew(&mut self, world: &World) -> View {
        self.read_anew = Some(world.now);
        self.view(Reads::Anew)
    }

    fn view(&self, reads: Reads) -> View {
        View { reads, object: Some(self.object.clone()), ..View::default() }
    }
}

#[test]
fn a_decision_on_the_cache_and_a_cache_that_outlives_its_watch_are_found() {
    for (behaviour, bug, rule) in [("lag", "decide", "I-"), ("break", "forget", "ESR")] {
        let mut acts =
            scenario(format!("{}/../scenarios/watches-{behaviour}.txt", env!("CARGO_MANIFEST_DIR")).as_ref());
        acts.retain(|act| !matches!(act, Act::Expect(..)));
        for act in acts.iter_mut().filter(|act| **act == Act::Watches(0, behaviour)) {
            *act = Act::Watches(0, bug);
        }
        let report = run_story(&acts, checked_plan);
        let violation = report.violation.unwrap_or_default();
        assert!(violation.starts_with(rule), "{bug}: {violation:?}\n{}", report.journal.join("\n"));
        println!("{bug}: {violation}");
    }
}
