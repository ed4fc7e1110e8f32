//! Nodes that are full, and the voters' precedence on them (I-19).

use quorate_plan::actions::{Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::rules::plan;
use serde_json::Value;

use super::apiserver::{name_of, uid_of};
use super::guests::run;
use super::invariants::Truth;
use super::operator::{Operator, Shared, lock};
use super::{World, kubelet};

/// Seconds for which a voter may wait for Pods that do not vote.
const PATIENCE: u32 = 30;

fn pods_on<'a>(world: &'a World, node: &'a str) -> impl Iterator<Item = &'a Value> {
    world
        .api
        .all("Pod")
        .filter(move |pod| pod["spec"]["nodeName"] == node && pod["status"]["phase"] != "Failed")
}

pub(crate) fn has_room(world: &World, node: &str) -> bool {
    world.capacity.is_none_or(|capacity| pods_on(world, node).count() < capacity)
}

/// A voter without a node, whose volume's node would have room if only voters ran there.
fn displaced_voter(world: &World) -> Option<String> {
    let truth = Truth::of(world)?;
    let capacity = world.capacity?;
    let votes = |pod: &&Value| truth.voters.values().any(|name| name == name_of(pod));
    let mut waiting = world.api.all("Pod").filter(votes).filter(|pod| pod["spec"]["nodeName"].is_null());
    let is_displaced = |pod: &&Value| {
        let claim = world.api.get("PersistentVolumeClaim", name_of(pod));
        let claim = claim.filter(|claim| claim["metadata"]["deletionTimestamp"].is_null());
        let node = claim.and_then(|claim| world.disks.get(uid_of(claim))?.node.as_deref());
        node.is_some_and(|node| {
            !has_room(world, node) && pods_on(world, node).filter(votes).count() < capacity
        })
    };
    waiting.find(is_displaced).map(|pod| name_of(pod).to_owned())
}

/// Lets the operator work while the nodes stay full, and then gives them room.
pub(crate) async fn endure_full_nodes(shared: &Shared, operator: &mut Operator) {
    let mut waited = 0;
    for _ in 0..2 * PATIENCE {
        if lock(shared).capacity.is_none() {
            return;
        }
        operator.passes(None).await;
        let world = &mut *lock(shared);
        kubelet::wait(world, 1000);
        let displaced = displaced_voter(world);
        waited = if displaced.is_some() { waited + 1 } else { 0 };
        if let Some(voter) = displaced.filter(|_| waited > PATIENCE) {
            world.violate("I-19 voters first", &format!("Pods that do not vote keep {voter} from its node"));
        }
    }
    lock(shared).capacity = None;
}

/// A planted bug.
pub(crate) fn lets_learners_keep_their_nodes(desired: &Desired, observed: &Observed) -> Plan {
    let mut plan = plan(desired, observed);
    plan.step
        .take_if(|step| matches!(step, Step::DeletePod(pod) if observed.record.joining.contains(&pod.name)));
    plan
}

/// The operator sees the deletion either at once, or only when a learner runs on the voter's node.
#[test]
fn each_voter_gets_its_node_back_from_members_that_wait_for_one() {
    let operations = ["replicas 5", "replace main-1 AddFirst New", "surge; cordon n2"];
    for version in ["3.5", "3.6"] {
        for (operation, delay) in
            operations.into_iter().flat_map(|one| [(one, "pass A"), (one, "wait 5000ms")])
        {
            let in_turn = ["main-0", "main-2"].map(|voter| {
                format!("delete-pod {voter}; {delay}; work 14; expect in-service main-0 main-1 main-2; expect Ready Healthy")
            });
            let in_turn = in_turn.join("; ");
            run(&format!(
                "create 3 {version}; settle; put; capacity 1; cordon n4; {operation}; work 8; {in_turn}; settle; put"
            ));
        }
    }
}
