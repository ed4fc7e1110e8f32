//! What must hold while there are guests. The numbers are those of `src/plan/rules/lifecycle/handover/mod.rs`.

use quorate_etcd::membership::Call;
use quorate_etcd::quorum::quorum;
use quorate_plan::facts::aliases::published_hostnames;
use serde_json::Value;

use super::World;
use super::delay::{Excuse, Read, excuses};
use super::etcd::Start;
use super::guests::is_guest;
use super::invariants::Truth;

fn guests(truth: &Truth) -> usize {
    truth.voters.values().filter(|name| is_guest(name)).count()
}

/// Whether this is the goal, now or as it was read. A deletion means Give.
fn has_goal(world: &mut World, goal: &str) -> bool {
    let has = |world: &World| {
        world.cluster().is_some_and(|cluster| {
            if cluster["metadata"]["deletionTimestamp"].is_null() {
                cluster["spec"]["handover"]["goal"] == goal
            } else {
                goal == "Give"
            }
        })
    };
    has(world) || excuses(world, Excuse::GoalChanged, &Read::Observation, |then, _| has(then))
}

pub(crate) fn process_starts(world: &mut World, start: &Start) {
    if start.new && world.etcd.running().any(is_guest) {
        world.violate("H-1 one cluster", &format!("{} bootstraps a cluster beside the guests", start.name));
    }
}

/// A-1 of `src/plan/rules/objects/aliases.rs`.
pub(crate) fn publishes(world: &mut World, slice: &Value) {
    let is_shared = |(name, address): &(&str, &str)| {
        world.api.all("Pod").any(|pod| pod["status"]["podIP"] == *address)
            || published_hostnames(Some(slice)).any(|(other, same)| other != *name && same == *address)
    };
    if let Some((name, _)) = published_hostnames(Some(slice)).find(is_shared) {
        world.violate("A-1 identity", &format!("{name} resolves like a Pod or another name"));
    }
}

/// Before a member that serves is stopped.
pub(crate) fn stops(world: &mut World, truth: &Truth, name: &str) {
    if guests(truth) > 0
        && !has_goal(world, "Give")
        && !excuses(world, Excuse::MemberListChanged, &Read::Observation, |_, truth| guests(truth) == 0)
    {
        world.violate("H-6 no restart", &format!("stops {name} while there are guests"));
    }
}

pub(crate) fn before_call(world: &mut World, truth: &Truth, call: &Call) {
    if guests(truth) == 0 {
        return;
    }
    if let Call::Remove(id) = call
        && let Some(name) = truth.voters.get(id).filter(|name| is_guest(name))
    {
        // Of a guest that the operator cannot reach, only the leader has told it.
        let last = Read::Member(name.clone());
        let when_asked = world.reads.since(&last).first().map_or(&*world, |then| then);
        let read = if when_asked.unreachable.contains(name) { Read::Observation } else { last };
        if truth.alive.contains(id)
            && !excuses(world, Excuse::MemberReturned, &read, |_, truth| !truth.alive.contains(id))
        {
            world.violate("H-2 guests", "removes a guest that runs");
        } else if !has_goal(world, "Take") {
            world.violate("H-2 guests", "removes a guest without the goal Take");
        }
    }
    let promotes = matches!(call, Call::Promote(id) if truth.learners.contains_key(id));
    let keep_quorum = |truth: &Truth| guests(truth) >= quorum(truth.voters.len() + 1);
    if promotes
        && !keep_quorum(truth)
        && !has_goal(world, "Take")
        && !excuses(world, Excuse::MemberListChanged, &Read::MemberList, |_, truth| keep_quorum(truth))
    {
        world.violate("H-3 guests' quorum", "takes the quorum from the guests without the goal Take");
    }
    if matches!(call, Call::AddLearner(_))
        && !truth.learners.is_empty()
        && !excuses(world, Excuse::MemberListChanged, &Read::MemberList, |_, truth| truth.learners.is_empty())
    {
        world.violate("H-4 one learner", "adds a second learner beside guests");
    }
}
