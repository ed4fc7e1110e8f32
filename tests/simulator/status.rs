//! I-12: the status reports only what the members have answered in this observation.

use serde_json::Value;

use super::World;
use super::apiserver::Request;
use super::delay::{self, Excuse};
use super::invariants::{Truth, reads_with_quorum};

const RULE: &str = "I-12 truth";
const NOT_SERVING: &str = "Ready while no member has read with quorum";

pub(crate) fn is_ready(status: &Value) -> bool {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}

/// The claims of a status that the answers do not support.
fn unverified(world: &World, status: &Value) -> Vec<String> {
    let answers =
        || world.reads.served.values().filter(|answer| status["clusterID"] == answer.cluster_id.to_string());
    let mut claims = Vec::new();
    if is_ready(status) && answers().next().is_none() {
        claims.push(NOT_SERVING.to_owned());
    } else if is_ready(status)
        && answers().flat_map(|answer| &answer.quorum).all(|quorum| !quorum.alarms.is_empty())
    {
        claims.push("Ready under an alarm".to_owned());
    }
    for member in status["members"].as_array().into_iter().flatten() {
        if member["health"] == "Healthy"
            && answers().all(|answer| member["memberID"] != answer.member_id.to_string())
        {
            claims.push(format!("{} as Healthy, which has not read with quorum", member["name"]));
        }
    }
    claims
}

/// Before a write of the status. One that stores a record repeats the earlier claims, except Ready without a member that serves.
pub(crate) fn before_write(world: &mut World, request: &Request, truth: &Truth) {
    let (Some(cluster), status) = (world.cluster(), &request.body["status"]) else { return };
    if cluster["metadata"]["resourceVersion"] != request.body["metadata"]["resourceVersion"]
        || cluster["status"] == *status
    {
        return;
    }
    let earlier = unverified(world, &cluster["status"]);
    let is_new = |claim: &String| claim == NOT_SERVING || !earlier.contains(claim);
    if let Some(claim) = unverified(world, status).into_iter().find(is_new) {
        world.violate(RULE, &format!("reports {claim}"));
    } else if is_ready(status) && !world.reads.are_current() {
        let has_ended = !truth.voters.keys().any(|id| reads_with_quorum(world, *id));
        delay::count_if(world, Excuse::ServiceEnded, has_ended);
    }
}

/// After a reconcile without a fault. A status can also be wrong because it was not written.
pub(crate) fn after_reconcile(world: &mut World) {
    let Some(cluster) = world.cluster().filter(|_| world.reads.are_current()) else { return };
    if let Some(claim) = unverified(world, &cluster["status"]).first() {
        world.violate(RULE, &format!("still reports {claim}"));
    }
}
