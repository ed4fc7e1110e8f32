//! How a story ends: all faults are repaired, and the operator must bring the cluster to the state that its spec asks
//! for and then stop writing (ESR: eventually stable reconciliation). Foreign objects and policies stay in the way at
//! first: until they are removed, the operator must do everything that does not need them, and report them in the
//! status.

use quorate_api::EtcdCluster;
use quorate_operator::reconcile::Kind as _;
use quorate_plan::names;
use serde_json::{Value, json};

use super::apiserver::{Key, has_voter_label, name_of, text, uid_of};
use super::invariants::{self, Truth};
use super::operator::{Operator, Shared, lock};
use super::story::{cordon, spec, storage, taint};
use super::{CLUSTER, World, kubelet, status, strangers};

/// After this many seconds without faults the cluster must be at rest.
const PATIENCE: u64 = 240;
/// The longest pause in seconds between two passes while nothing changes.
const LONGEST: u64 = 5;
/// An operator that writes in every pass of this many consecutive reconciles fights for something, and will not come to rest.
const FIGHT_RECONCILES: u32 = 30;

/// Counts the consecutive reconciles that have a write for each of their passes. Those are the costliest to simulate.
#[derive(Default)]
struct BusyReconciles(u32);

impl BusyReconciles {
    fn count(&mut self, writes: usize) {
        self.0 = if writes >= EtcdCluster::MAX_RECONCILES_IN_A_ROW { self.0 + 1 } else { 0 };
    }

    fn is_fight(&self) -> bool {
        self.0 >= FIGHT_RECONCILES
    }
}

/// Repairs all faults, then lets the operator work until it writes nothing more, and checks that the cluster is as it
/// should be and stays so.
pub(crate) async fn settle(shared: &Shared, operators: &mut [Operator; 2]) {
    remove_faults(&mut lock(shared));
    for operator in operators.iter_mut() {
        operator.goes_on().await;
        operator.repair_watches();
    }
    if is_obstructed(&lock(shared)) {
        endure(shared, &mut operators[0]).await;
        clear(&mut lock(shared));
    }
    super::room::endure_full_nodes(shared, &mut operators[0]).await;
    let (mut quiet, mut passed, mut pause) = (0, 0, 1);
    let mut probations = 0;
    // Every start of a large member takes more than a minute.
    let patience = PATIENCE * if lock(shared).sizes.is_large() { 10 } else { 1 };
    let mut busy = BusyReconciles::default();
    while passed < patience && !busy.is_fight() {
        let before = lock(shared).api.version();
        operators[0].passes(None).await;
        let wrote = operators[0].writes();
        let world = &mut *lock(shared);
        if world.violation.is_some() {
            return;
        }
        take_back(world);
        super::repairs::follow_advice(world);
        super::contents::decide_tie(world);
        name_backup_again(world);
        choose_volumes(world);
        // If the cluster is beyond repair, removed members start and end again and again, and the operator
        // keeps reporting it.
        let calm = wrote == 0 || invariants::is_beyond_repair(world);
        busy.count(if calm { 0 } else { wrote });
        quiet = if calm && at_rest(world).is_none() { quiet + 1 } else { 0 };
        end_probation(world, &mut probations);
        if quiet >= 3 {
            return at_last(world);
        }
        kubelet::wait(world, pause * 1000);
        if world.violation.is_some() {
            return;
        }
        passed += pause;
        // Most of this time a member only waits for its turn.
        pause = if world.api.version() == before { LONGEST.min(pause + 1) } else { 1 };
    }
    let world = &mut *lock(shared);
    let why = at_rest(world).unwrap_or_else(|| "it goes on writing".to_owned());
    world.violate("ESR", &format!("not at rest after {passed} s: {why}"));
}

/// A pass that was held while the cluster slept may have woken it. Then its data are kept, and the user follows the message.
fn take_back(world: &mut World) {
    let summary = world.cluster().and_then(|cluster| text(cluster, "/status/summary")).unwrap_or_default();
    if summary.contains("names the data of this running cluster") {
        spec(world, "startFrom", Value::Null);
    }
}

/// A user who has deleted the former volumes and then taken the backup back has no other data, and follows the message.
fn name_backup_again(world: &mut World) {
    let is_asked = world.cluster().is_some_and(|cluster| {
        cluster["status"]["reason"] == "RestoreFailed"
            && cluster["status"]["conditions"].to_string().contains("the former data are gone")
    });
    if is_asked {
        spec(world, "startFrom", json!({"store": {"claimName": "backups"}}));
        invariants::data_are_given_up(world);
    }
}

/// A user who is asked about the volumes and Pods of earlier EtcdClusters names the one that was applied again, or else chooses to
/// start without them.
fn choose_volumes(world: &mut World) {
    let is_asked = world.cluster().is_some_and(|cluster| {
        cluster["status"]["reason"] == "ForeignVolume"
            && cluster["status"]["clusterID"].is_null()
            && cluster["status"]["observedGeneration"] == cluster["metadata"]["generation"]
    });
    if !is_asked {
        return;
    }
    if let Some(uid) = world.witness.reapplied.clone() {
        let cluster = ("EtcdCluster", super::NAMESPACE.to_owned(), CLUSTER.to_owned());
        world.api.change(&cluster, |cluster| cluster["metadata"]["annotations"][names::ADOPT] = json!(uid));
        return;
    }
    storage(world, "existingVolumes", "Ignore");
    let is_orphan = |pod: &&Value| {
        pod["metadata"]["ownerReferences"].is_null()
            && !pod["metadata"]["labels"][names::CLUSTER_UID].is_null()
    };
    let orphans: Vec<String> =
        world.api.all("Pod").filter(is_orphan).map(|pod| name_of(pod).to_owned()).collect();
    for pod in orphans {
        strangers::removed(world, "Pod", &pod);
    }
}

pub(crate) fn remove_faults(world: &mut World) {
    world.attaching = 0;
    world.contents.comparisons_fail = false;
    for up in world.nodes.values_mut() {
        *up = true;
    }
    let nodes: Vec<String> = world.nodes.keys().cloned().collect();
    for node in nodes {
        cordon(world, &node, false);
        taint(world, &node, false);
    }
    world.unreachable.clear();
    world.backup_is_lost = false;
    world.starving.clear();
    world.illnesses.cure();
    super::repairs::cure(world);
    world.skews.clear();
    for disk in world.disks.values_mut() {
        disk.full = false;
    }
    let processes: Vec<String> = world.etcd.running().map(str::to_owned).collect();
    for process in &processes {
        world.etcd.resume(process);
    }
    world.etcd.heal_all();
    let class = ("StorageClass", String::new(), "standard".to_owned());
    world.api.change(&class, |class| class["allowVolumeExpansion"] = json!(true));
    if world.cluster().is_some() {
        spec(world, "placement", json!({}));
        spec(world, "image", Value::Null);
        spec(world, "extraArgs", json!({}));
        spec(world, "state", json!("Running"));
    }
}

/// Whether foreign objects or policies are in the way.
fn is_obstructed(world: &World) -> bool {
    !(world.foreign_objects.is_empty() && world.api.policies.is_empty())
}

fn clear(world: &mut World) {
    for (kind, _, name) in std::mem::take(&mut world.foreign_objects).into_keys() {
        world.api.remove(&(kind, super::NAMESPACE.to_owned(), name));
    }
    world.api.policies.clear();
    world.restored.clear();
}

/// A member that was ill stays out of the Service for a while, and another one may recover after it.
fn end_probation(world: &mut World, count: &mut u8) {
    let waits = |cluster: &Value| cluster["status"]["conditions"].to_string().contains("has recovered");
    if *count < 3 && world.cluster().is_some_and(waits) {
        (*count, world.now) = (*count + 1, world.now + super::illness::PROBATION);
    }
}

/// While they are in the way, the operator must do everything that does not need them, report them, and stop writing.
async fn endure(shared: &Shared, operator: &mut Operator) {
    /// Seconds within which the operator repeats a refused write.
    const REPEATED: u64 = 35;
    lock(shared).refused.clear();
    let (mut quiet, mut not_before, mut probations) = (0, 0, 0);
    let mut busy = BusyReconciles::default();
    for second in 0..PATIENCE {
        if busy.is_fight() {
            break;
        }
        lock(shared).wrote = 0;
        operator.passes(None).await;
        let world = &mut *lock(shared);
        name_backup_again(world);
        choose_volumes(world);
        end_probation(world, &mut probations);
        busy.count(world.wrote as usize);
        quiet = if world.wrote == 0 { quiet + 1 } else { 0 };
        // While a taken name holds the cluster up, an earlier write may no longer be needed. One that is needed is repeated.
        if second == PATIENCE / 2 && !world.foreign_objects.is_empty() {
            world.refused.clear();
            not_before = second + REPEATED;
        }
        if world.violation.is_some() || (quiet >= 3 && second >= not_before && complaint(world).is_none()) {
            return;
        }
        kubelet::wait(world, 1000);
    }
    let world = &mut *lock(shared);
    let why = complaint(world).unwrap_or_else(|| "it goes on writing".to_owned());
    world.violate("ESR", &format!("beside what stands in the way: {why}"));
}

/// What the operator could have done or reported, but has not.
fn complaint(world: &World) -> Option<String> {
    let cluster = world.cluster()?;
    if invariants::is_beyond_repair(world) {
        return None;
    }
    if let Some(name) = missing_pod(world) {
        return Some(format!("no policy refuses the Pod {name}, and it is not made"));
    }
    if !has_formed(world) {
        return Some("nothing that it needs to form is in the way, and it does not form".to_owned());
    }
    if world.api.policies.iter().any(|policy| policy.silences("EtcdCluster")) {
        return None;
    }
    let conditions = cluster["status"]["conditions"].as_array().into_iter().flatten();
    let word = |condition: &Value, field: &str| condition[field].as_str().unwrap_or_default().to_owned();
    let reported: String =
        conditions.map(|one| word(one, "reason") + " " + &word(one, "message") + "\n").collect();
    if let Some(taken) = strangers::in_the_way(world).first()
        && !reported.contains("NameTaken")
        && !waits_for_canary(world)
    {
        return Some(format!("the status does not say that {taken} belongs to another application"));
    }
    let why = at_rest(world)?;
    // A refused request for an object that is gone holds nothing up.
    // Nor does one for a name that a foreign object has taken meanwhile: that is reported instead.
    let stands = |what: &&String| {
        let (kind, name) = &world.refused[*what].0;
        let is_taken = world.foreign_objects.keys().any(|(of, _, taken)| (of, taken) == (kind, name));
        // Nor does the deletion of a Pod that serves by now.
        let serves =
            what.starts_with("delete Pod") && world.api.get(kind, name).is_some_and(kubelet::is_ready);
        // Nor does the Pod of a member that has left.
        let has_left = what.starts_with("create Pod")
            && names::serial(CLUSTER, name).is_some()
            && Truth::of(world).is_some_and(|truth| !truth.names().contains(name));
        // Nor does a higher budget for a promotion that is over.
        let is_over = what.starts_with("patch PodDisruptionBudget") && budget_keeps_quorum(world);
        !(is_taken && reported.contains("NameTaken") || serves || has_left || is_over)
            && (what.starts_with("create ") || world.api.get(kind, name).is_some())
    };
    let what = world.refused.keys().find(stands)?;
    if text(cluster, "/status/summary").as_deref() == Some("Healthy") {
        return Some(format!("it says Healthy: {why}; {what} was refused"));
    }
    // The status has the words of three obstacles, and counts the others.
    let counted = reported
        .split_once("Other refused writes: ")
        .and_then(|(_, rest)| rest.split('.').next()?.parse::<usize>().ok());
    let is_counted = counted.is_some_and(|others| 3 + others >= world.refused.keys().filter(stands).count());
    let is_reported = is_counted || world.refused.values().any(|(_, words)| reported.contains(words));
    (!is_reported).then(|| format!("the status does not say that {what} was refused: {why}"))
}

/// Whether the budget is the one for these voters at rest.
fn budget_keeps_quorum(world: &World) -> bool {
    let Some((truth, budget)) = Truth::of(world).zip(world.api.get("PodDisruptionBudget", CLUSTER)) else {
        return false;
    };
    let voters = truth.voters.len();
    truth.learners.is_empty() && voters % 2 == 1 && budget["spec"]["minAvailable"] == voters / 2 + 1
}

/// Before a cluster restarts from a backup, that is tried in a Pod of its own.
fn is_canary_refused(world: &World) -> bool {
    let canary = ("Pod", names::canary_pod(CLUSTER));
    world.refused.values().any(|(object, _)| *object == canary)
}

/// Whether a sleeping cluster cannot begin anew yet. It needs no other object until then.
fn waits_for_canary(world: &World) -> bool {
    let gives_up = world.cluster().and_then(|cluster| text(cluster, "/spec/startFrom/givesUp"));
    let recorded = world.cluster().and_then(|cluster| text(cluster, "/status/clusterID"));
    gives_up.is_some() && gives_up == recorded && is_canary_refused(world)
}

/// Whether the cluster has formed, or may lack something that its members need for that.
fn has_formed(world: &World) -> bool {
    let is_needed = |(kind, _, name): &Key| match *kind {
        "PodDisruptionBudget" | "ConfigMap" => false,
        "Service" => name != CLUSTER,
        _ => true,
    };
    let hindered = !world.api.policies.is_empty() || !world.restored.is_empty();
    hindered || world.foreign_objects.keys().any(is_needed) || Truth::of(world).is_some()
}

/// A voter without a Pod although its volume exists and nothing prevents the Pod.
fn missing_pod(world: &World) -> Option<String> {
    let needed = ["Pod", "PersistentVolumeClaim", "Secret", "EtcdCluster"];
    if needed.iter().any(|kind| world.api.policies.iter().any(|policy| policy.hinders_pods(kind))) {
        return None;
    }
    if is_canary_refused(world) {
        return None;
    }
    let uid = uid_of(world.cluster()?);
    let is_usable = |name: &&String| {
        world.api.get("PersistentVolumeClaim", name).is_some_and(|claim| {
            claim["metadata"]["labels"][names::CLUSTER_UID] == *uid
                && claim["metadata"]["deletionTimestamp"].is_null()
        })
    };
    // A member with damaged data gets a new Pod only after its claim was marked, so that the guard puts the data aside.
    let is_replaced = |name: &&String| {
        let claim = ("PersistentVolumeClaim", (*name).clone());
        let refused = world.refused.values().any(|(object, _)| *object == claim);
        let runs = |replacement: &Value| {
            replacement["status"]["phase"] == "Running" && replacement["status"]["member"] == **name
        };
        refused && world.api.all("EtcdMemberReplacement").any(runs)
    };
    let truth = Truth::of(world)?;
    // Members that are down leave first in a shrink, and are not started again for that.
    let wanted =
        world.cluster()?["spec"]["replicas"].as_u64().and_then(|replicas| usize::try_from(replicas).ok());
    let leaving = truth.voters.len().saturating_sub(wanted.unwrap_or_default());
    let needed = truth.voters.values().filter(|name| is_usable(name) && !is_replaced(name));
    needed.filter(|name| world.pod(name).is_none()).nth(leaving).cloned()
}

/// What differs from the state that the spec asks for.
fn at_rest(world: &World) -> Option<String> {
    let cluster = world.cluster()?;
    if invariants::is_beyond_repair(world) {
        let reported = cluster["status"]["conditions"].to_string();
        let blocked =
            ["QuorumLost", "AllMembersLost", "RepairRefused"].iter().any(|word| reported.contains(word));
        // `at_last` demands a write then.
        let unnoticed = text(cluster, "/status/summary").as_deref() == Some("Healthy");
        return (!blocked && !unnoticed)
            .then(|| "it is beyond repair, and the status does not say so".to_owned());
    }
    let wanted =
        cluster["spec"]["replicas"].as_u64().and_then(|count| usize::try_from(count).ok()).unwrap_or(3);
    let Some(truth) = Truth::of(world) else { return Some("the cluster is not on record".to_owned()) };
    if (truth.voters.len(), truth.learners.len()) != (wanted, 0) {
        return Some(format!(
            "{} voters and {} learners, wanted {wanted}",
            truth.voters.len(),
            truth.learners.len()
        ));
    }
    let summary = text(cluster, "/status/summary").unwrap_or_default();
    if summary != "Healthy" {
        return Some(summary);
    }
    let own = |object: &&Value| object["metadata"]["labels"][names::CLUSTER_UID] == uid_of(cluster);
    let pods = world.api.all("Pod").filter(own).count();
    if pods != wanted {
        return Some(format!("{pods} Pods, wanted {wanted}"));
    }
    let (version, resources) =
        (text(cluster, "/spec/version").unwrap_or_default(), &cluster["spec"]["resources"]);
    let is_old = |pod: &Value| {
        let etcd = &pod["spec"]["containers"][0];
        let image = text(etcd, "/image").unwrap_or_default();
        // The edit was made before an upgrade from the first release, and waits for the user.
        let settings = pod["metadata"]["annotations"][names::SETTINGS].as_str().unwrap_or_default();
        if settings.starts_with("before-") {
            return false;
        }
        !image.contains(&format!(":v{version}."))
            || (!resources.is_null()
                && etcd["resources"]["requests"]["memory"] != resources["requests"]["memory"])
    };
    if let Some(pod) = world.api.all("Pod").filter(own).find(|pod| is_old(pod)) {
        return Some(format!("{} does not run the spec", name_of(pod)));
    }
    let labelled = world.api.all("Pod").filter(|pod| has_voter_label(pod)).count();
    if labelled != wanted {
        return Some(format!("{labelled} Pods serve, wanted {wanted}"));
    }
    let (peers, connection) = (names::peers(CLUSTER), names::connection(CLUSTER));
    let needed = [
        ("Service", CLUSTER),
        ("Service", peers.as_str()),
        ("PodDisruptionBudget", CLUSTER),
        ("ConfigMap", connection.as_str()),
    ];
    let exists = |kind: &'static str, name: &str| world.api.get(kind, name).is_some_and(|one| own(&one));
    if let Some((kind, name)) = needed.iter().find(|(kind, name)| !exists(kind, name)) {
        return Some(format!("there is no {kind} {name} of its own"));
    }
    let size = text(cluster, "/spec/storage/size");
    let small = world.api.all("PersistentVolumeClaim").any(|claim| {
        let member = truth.names().contains(name_of(claim));
        member && size.is_some() && text(claim, "/spec/resources/requests/storage") != size
    });
    small.then(|| "a volume has not grown".to_owned())
}

/// At rest no acknowledged write may be lost, and clients can write, unless the cluster is beyond repair and reports an outage.
fn at_last(world: &mut World) {
    invariants::after_time(world);
    let Some(status) = world.cluster().map(|cluster| &cluster["status"]) else { return };
    if !invariants::is_beyond_repair(world) {
        if !world.put() {
            world.violate("ESR", "clients cannot write");
        }
    } else if (status["summary"] == "Healthy" || status::is_ready(status)) && !world.put() {
        world.violate("I-12 truth", "reports Healthy or Ready beyond repair, and clients cannot write");
    }
}
