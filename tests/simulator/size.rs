//! Large databases. A member that starts, hashes or is defragmented votes, but answers nothing for a time, and its clients wait.
//!
//! The check here is I-14: nothing that the operator does by plan keeps the clients of a large database waiting, or cuts them off.

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::MemberId;
use quorate_etcd::flags::{SMALL_DATABASE, is_checked};
use serde_json::Value;

use super::apiserver::{has_voter_label, name_of, uid_of};
use super::delay::{Excuse, Read, excuses};
use super::etcd::Millis;
use super::invariants::Truth;
use super::{CLUSTER, World, kubelet};

/// Bytes that a member reads or copies in a millisecond. So 1.5 GiB take more than a minute.
const SPEED: u64 = 20 << 10;
const RULE: &str = "I-14 clients";

#[derive(Clone, Default)]
pub(crate) struct Sizes {
    /// Bytes in use, the same on all members.
    pub(crate) used: u64,
    /// Free pages in each member's file.
    pub(crate) free: BTreeMap<MemberId, u64>,
    /// Whether a defragmentation finds no room, although the volume's size promises it.
    pub(crate) is_cramped: bool,
    /// Processes that have been in the Service. Their clients stay connected until they end.
    with_clients: BTreeSet<String>,
}

impl Sizes {
    pub(crate) fn is_large(&self) -> bool {
        self.used > SMALL_DATABASE
    }

    /// The size of a member's file, and the part in use.
    pub(crate) fn of(&self, member: MemberId) -> (u64, u64) {
        let used = self.used.max(4096);
        (used + self.free.get(&member).copied().unwrap_or_default(), used)
    }

    fn keeps_clients_waiting(&self, process: &str) -> bool {
        self.is_large() && self.with_clients.contains(process)
    }

    fn reading_time(&self) -> Millis {
        self.used / SPEED
    }
}

/// After every step of time.
pub(crate) fn note_clients(world: &mut World) {
    let serves = |pod: &&Value| has_voter_label(pod) && kubelet::is_ready(pod);
    let new = world
        .api
        .all("Pod")
        .filter(serves)
        .map(uid_of)
        .filter(|uid| !world.sizes.with_clients.contains(*uid));
    let new: Vec<String> = new.map(str::to_owned).collect();
    world.sizes.with_clients.extend(new);
}

/// A process has started with these arguments. With a large database it has missed so much that it gets the leader's file.
pub(crate) fn started(world: &mut World, process: &str, arguments: &[String]) {
    world.sizes.with_clients.remove(process);
    if !world.sizes.is_large() {
        return;
    }
    if is_checked(arguments) {
        world.violate(RULE, "a member's start makes its peers read their whole databases");
    }
    let leader = Truth::of(world).and_then(|truth| truth.leader);
    let free = leader.and_then(|leader| world.sizes.free.get(&leader).copied());
    if let Some((data, free)) = world.etcd.data(process).zip(free) {
        world.sizes.free.insert(data.member, free);
    }
    world.etcd.occupy(process, world.now + world.sizes.reading_time());
}

/// A process is asked for etcd's own hash.
pub(crate) fn hashes(world: &mut World, process: &str) {
    if world.sizes.keeps_clients_waiting(process)
        && !excuses(world, Excuse::ClientsArrived, &Read::Observation, |then, _| {
            !then.sizes.keeps_clients_waiting(process)
        })
    {
        world.violate(RULE, "a member that has clients is asked for its hash");
    }
}

/// A process is asked to defragment. Returns when it is done.
pub(crate) fn defragments(world: &mut World, process: &str) -> Result<Millis, String> {
    let status = world.etcd.status(process).map_err(|error| error.message().to_owned())?;
    let is_needed = |world: &World| {
        let leads = world.etcd.status(process).is_ok_and(|status| status.leader == Some(status.member));
        // A removed member whose process hangs on its disk has no vote and no clients.
        let truth = Truth::of(world);
        let is_removed = |other: &str| {
            truth.as_ref().zip(world.etcd.data(other)).is_some_and(|(truth, data)| {
                !truth.voters.contains_key(&data.member) && !truth.learners.contains_key(&data.member)
            })
        };
        let is_another_busy =
            world.etcd.running().any(|other| world.etcd.is_occupied(other) && !is_removed(other));
        world.sizes.keeps_clients_waiting(process) || leads || is_another_busy
    };
    if is_needed(world)
        && !excuses(world, Excuse::ClientsArrived, &Read::Observation, |then, _| !is_needed(then))
    {
        world.violate(
            RULE,
            &format!("{} is defragmented while it has clients or leads, or another is busy", status.member),
        );
    }
    world.note(&format!("etcd: defragment {}", status.member));
    if world.sizes.is_cramped {
        return Err("write db.tmp: no space left on device".to_owned());
    }
    world.sizes.free.remove(&status.member);
    let end = world.now + world.sizes.reading_time();
    world.etcd.occupy(process, end);
    Ok(end)
}

/// A voter is about to be removed, which ends its etcd at once.
pub(crate) fn removes(world: &mut World, truth: &Truth, id: MemberId) {
    if cuts_clients_off(world, truth, id)
        && !excuses(world, Excuse::ClientsArrived, &Read::Observation, |then, truth| {
            !cuts_clients_off(then, truth, id)
        })
    {
        world.violate(RULE, &format!("removes {} while its clients are connected", truth.voters[&id]));
    }
}

fn cuts_clients_off(world: &World, truth: &Truth, id: MemberId) -> bool {
    let Some(name) = truth.voters.get(&id).filter(|_| truth.alive.contains(&id) && truth.voters.len() > 2)
    else {
        return false;
    };
    let claim = world.api.get("PersistentVolumeClaim", name);
    let could_return = claim.is_some_and(|claim| claim["metadata"]["deletionTimestamp"].is_null());
    let has_clients = world.pod(name).is_some_and(|(_, process)| world.sizes.with_clients.contains(&process));
    has_clients && could_return && truth.alive.len() == truth.voters.len()
}

/// A Pod is about to be deleted. One whose etcd has served and is only busy goes only when its member leaves.
pub(crate) fn deletes(world: &mut World, truth: &Truth, process: &str) {
    if is_only_busy(world, truth, process)
        && !excuses(world, Excuse::CauseReverted, &Read::Observation, |then, truth| {
            !is_only_busy(then, truth, process)
        })
    {
        world.violate("I-1 quorum", "deletes the Pod of a voter that is only busy");
    }
}

fn is_only_busy(world: &World, truth: &Truth, process: &str) -> bool {
    let is_busy = world.etcd.is_occupied(process) && world.sizes.with_clients.contains(process);
    let replicas =
        world.cluster().and_then(|cluster| cluster["spec"]["replicas"].as_u64()).unwrap_or_default();
    let is_replaced = world.api.all("EtcdMemberReplacement").any(|one| one["status"]["phase"] == "Running");
    let votes = world.etcd.data(process).is_some_and(|data| truth.voters.contains_key(&data.member));
    is_busy && votes && !is_replaced && truth.voters.len() as u64 <= replicas
}

/// The Service for clients leads to the members of one etcd cluster at most.
pub(crate) fn check_service(world: &mut World) {
    let Some(selector) =
        world.api.get("Service", CLUSTER).and_then(|service| service["spec"]["selector"].as_object())
    else {
        return;
    };
    let is_selected = |pod: &&Value| {
        selector.iter().all(|(label, value)| pod["metadata"]["labels"][label] == *value)
            && kubelet::is_ready(pod)
    };
    let reached = world.api.all("Pod").filter(is_selected);
    let clusters: BTreeMap<_, _> =
        reached.filter_map(|pod| Some((world.etcd.data(uid_of(pod))?.cluster, name_of(pod)))).collect();
    if clusters.len() > 1 {
        let what = format!("the Service leads to two etcd clusters: {:?}", clusters.values());
        world.violate("I-5 one bootstrap", &what);
    }
}
