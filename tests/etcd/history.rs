//! A real etcd under load that is killed and restarted.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_client::connect::{Dialer, connect};
use quorate_etcd::address::Address;
use quorate_history::check::{Violation, check};
use quorate_history::history::{Effect, History, Revision, Watched};
use quorate_history::record::{Settings, finish, keep, kept, run};
use quorate_real_etcd::etcd::{Member, copy};
use quorate_real_etcd::programs::{own_addresses, quick_folder};
use tempfile::TempDir;

/// Longer than anything takes on a busy machine with two cores.
const PATIENCE: Duration = Duration::from_mins(1);

/// Members of one cluster; their processes end with this value.
struct Cluster {
    folder: TempDir,
    members: Vec<Member>,
    /// Client addresses of the running members.
    addresses: Addresses,
}

type Addresses = Arc<Mutex<BTreeMap<String, Address>>>;

impl Cluster {
    fn start(size: u8) -> Self {
        let folder = quick_folder();
        let members =
            (0..size).map(|place| Member::new("3.6", folder.path(), &format!("m{place}"))).collect();
        let mut cluster = Self { folder, members, addresses: Addresses::default() };
        for place in 0..cluster.members.len() {
            cluster.start_member(place);
        }
        cluster
    }

    /// Like a Pod that is created again, the member gets a new address.
    fn start_member(&mut self, place: usize) {
        let initial: Vec<String> = self.members.iter().map(Member::initial).collect();
        let member = &mut self.members[place];
        [member.client, _] = own_addresses();
        member.spawn([("initial-cluster", initial.join(","))]);
        let address = Address { dial: member.client.to_string(), name: "localhost".to_owned() };
        self.addresses.lock().unwrap().insert(member.name.clone(), address);
    }

    fn kill(&mut self, place: usize) {
        self.members[place].kill();
        self.addresses.lock().unwrap().remove(&format!("m{place}"));
    }

    fn address(&self, place: usize) -> Address {
        self.addresses.lock().unwrap()[&format!("m{place}")].clone()
    }

    /// Waits until this member's store has this many revisions more than at first.
    async fn goes_on(&self, place: usize, revisions: Revision) -> Revision {
        let address = self.address(place);
        let begun = Instant::now();
        let mut first = None;
        let mut tick = tokio::time::interval(Duration::from_millis(50));
        loop {
            tick.tick().await;
            if let Ok(mut client) = connect(&address, None).await
                && let Ok(status) = client.status().await
                && let Some(header) = status.header()
                && header.revision() >= *first.get_or_insert(header.revision()) + revisions
            {
                return header.revision();
            }
            assert!(begun.elapsed() < PATIENCE, "m{place} does not go on: {}", self.members[place].log());
        }
    }

    fn copy(&self, from: &str, to: &str) {
        copy(&self.folder.path().join(from), &self.folder.path().join(to));
    }

    async fn compact(&self, place: usize, revision: Revision) {
        connect(&self.address(place), None).await.unwrap().compact(revision, None).await.unwrap();
    }
}

/// The history without the events of one revision.
fn without(history: &History, revision: Revision) -> History {
    let mut history = history.clone();
    for watched in history.watchers.values_mut().flatten() {
        if let Watched::Response { events, .. } = watched {
            events.retain(|event| event.revision != revision);
        }
    }
    history
}

/// Puts load on a cluster during the faults, and finishes the history.
async fn under_load(cluster: &mut Cluster, faults: impl AsyncFnOnce(&mut Cluster)) -> History {
    let addresses = cluster.addresses.clone();
    let addresses = move || ready(addresses.lock().unwrap().clone());
    let stop = Arc::new(AtomicBool::new(false));
    let load = tokio::spawn({
        let (stop, addresses) = (stop.clone(), addresses.clone());
        async move { run(addresses, Dialer::default(), Settings::default(), &stop).await }
    });
    faults(cluster).await;
    stop.store(true, Ordering::Relaxed);
    finish(load.await.unwrap(), addresses, Dialer::default(), PATIENCE).await
}

fn is_good(history: &History) {
    let verdict = check(history);
    println!("measured: {}; longest stall {:?}", verdict.summary(), history.longest_stall);
    assert!(verdict.violations.is_empty(), "{verdict}");
    assert!(verdict.acknowledged > 50, "{verdict}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_etcd_that_is_killed_and_started_again_keeps_its_promises() {
    let faults = async |cluster: &mut Cluster| {
        cluster.goes_on(0, 60).await;
        cluster.kill(0);
        cluster.start_member(0);
        cluster.goes_on(0, 60).await;
    };
    let history = under_load(&mut Cluster::start(1), faults).await;
    is_good(&history);
    let resumed = |watched: &&Watched| matches!(watched, Watched::Resumed { .. });
    assert!(history.watchers["m0"].iter().filter(resumed).count() > 1, "the watch never broke");

    let folder = TempDir::new().unwrap();
    let file = folder.path().join("history.json");
    keep(&history, &file).unwrap();
    assert_eq!(kept(&file).unwrap(), history);

    let mut made = history.operations.iter().map(|operation| operation.call.effect()).enumerate();
    let acknowledged = made.find_map(|(index, effect)| match effect {
        Effect::At(revision) => Some((index, revision)),
        Effect::None | Effect::Unknown => None,
    });
    let (victim, at) = acknowledged.unwrap();
    let found = check(&without(&history, at)).violations;
    let is_lost = |violation: &Violation| matches!(violation, Violation::Lost { which, revision } if which.operation == victim && *revision == at);
    assert!(found.iter().any(is_lost), "{found:?}");
    let is_missed = |violation: &Violation| matches!(violation, Violation::Missed { from, to, .. } if *from == at && *to == at);
    assert!(found.iter().any(is_missed), "{found:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_that_are_killed_in_turn_keep_their_promises() {
    let faults = async |cluster: &mut Cluster| {
        for (place, next) in [(0, 1), (1, 2), (2, 0)] {
            cluster.goes_on(place, 30).await;
            cluster.kill(place);
            // Its watcher must first receive the events that it missed.
            let reached = cluster.goes_on(next, 30).await;
            cluster.compact(next, reached).await;
            cluster.start_member(place);
        }
        cluster.goes_on(2, 30).await;
    };
    let mut cluster = Cluster::start(3);
    let history = under_load(&mut cluster, faults).await;
    is_good(&history);

    let mut forked = history.clone();
    let end = forked.end.as_mut().unwrap().members.get_mut("m1").unwrap().as_mut().unwrap();
    end.hash ^= 1;
    let found = check(&forked).violations;
    let differs = |violation: &Violation| matches!(violation, Violation::HashesDiffer { .. });
    assert!(!found.is_empty() && found.iter().all(differs), "{found:?}");

    // A member that joined late cannot show compacted events; the other watchers have seen them.
    let mut late = history;
    late.watchers.remove("m1");
    let addresses = || ready(cluster.addresses.lock().unwrap().clone());
    let late = finish(late, addresses, Dialer::default(), PATIENCE).await;
    let compacted = |watched: &Watched| matches!(watched, Watched::Compacted { .. });
    assert!(late.watchers["m1"].iter().any(compacted), "{:?}", late.watchers["m1"]);
    assert_eq!(check(&late).violations, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_etcd_whose_volume_is_rolled_back_is_found() {
    let faults = async |cluster: &mut Cluster| {
        cluster.goes_on(0, 30).await;
        cluster.kill(0);
        cluster.copy("m0", "older");
        cluster.start_member(0);
        cluster.goes_on(0, 30).await;
        cluster.kill(0);
        cluster.copy("older", "m0");
        cluster.start_member(0);
        cluster.goes_on(0, 60).await;
    };
    let history = under_load(&mut Cluster::start(1), faults).await;
    let found = check(&history).violations;
    let back = |violation: &Violation| matches!(violation, Violation::BackInTime { .. });
    let shared = |violation: &Violation| matches!(violation, Violation::Shared { .. });
    let lost = |violation: &Violation| matches!(violation, Violation::Lost { .. });
    assert!(found.iter().any(back) && found.iter().any(shared) && found.iter().any(lost), "{found:?}");
}
