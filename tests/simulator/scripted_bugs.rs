//! Planted bugs that a written story finds, in the planner or in the status. The real operator passes each of these stories.

use quorate_api::handover::Goal;
use quorate_etcd::membership::Call;
use quorate_plan::actions::{Ensure, Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::invariants::{allowed, checked_plan};
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::observed::Observed;
use quorate_plan::observed::record::Record;
use quorate_plan::rules::{Planner, plan};
use serde_json::{Value, json};

use super::bugs::{change, learners, precondition, restarts_after_a_write, rewritten, rolls_without_looking};
use super::search::{rule_of, scenario};
use super::story::{Act, acts, run_story, run_story_from};
use super::{StatusBug, World, contents_bugs, illness, repairs, room, size_bugs, status};

pub(crate) struct Scripted {
    pub(crate) rule: &'static str,
    pub(crate) what: &'static str,
    planted: Planted,
    story: Story,
    /// Part of the violation's message, since most rules have several checks.
    found: &'static str,
}

enum Planted {
    Planner(Planner),
    Status(StatusBug),
}

enum Story {
    /// Acts with "; " between them.
    Acts(&'static str),
    /// A file of `tests/scenarios`, without its expectations.
    Scenario(&'static str),
}

fn set_condition(status: &mut Value, type_: &str, reason: &str) {
    let conditions = status.get_mut("conditions").and_then(Value::as_array_mut).into_iter().flatten();
    for condition in conditions.filter(|one| one["type"] == type_) {
        (condition["status"], condition["reason"]) = (json!("True"), json!(reason));
    }
}

fn stays_ready(stored: &Value, new: &mut Value) {
    if status::is_ready(stored) {
        set_condition(new, "Ready", "Healthy");
    }
}

fn writes_no_outage(stored: &Value, new: &mut Value) {
    if status::is_ready(stored) && !status::is_ready(new) {
        new.clone_from(stored);
    }
}

fn takes_unknown_for_healthy(_: &Value, new: &mut Value) {
    let members = new.get_mut("members").and_then(Value::as_array_mut).into_iter().flatten();
    for member in members.filter(|member| member["role"] == "unknown" && member["memberID"].is_string()) {
        member["health"] = json!("Healthy");
    }
}

fn keeps_the_summary(stored: &Value, new: &mut Value) {
    if stored["summary"] == "Healthy" {
        new["summary"] = json!("Healthy");
    }
}

fn ends_the_handover_early(_: &Value, new: &mut Value) {
    if new["reason"] == "WaitingForGuest" {
        set_condition(new, "Handover", "HandedOver");
    }
}

fn bootstraps_without_volumes(desired: &Desired, observed: &Observed) -> Plan {
    if observed.record.cluster_id.is_some() && observed.volumes.is_empty() {
        return Plan { record: Some(Record::default()), ..Plan::default() };
    }
    plan(desired, observed)
}

fn creates_each_pod_twice(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    let copy = |item: &Ensure| {
        let Ensure::Create { kind: ObjectKind::Pod, manifest } = item else { return None };
        let mut manifest = manifest.clone();
        manifest["metadata"]["name"] = format!("{}-next", name_of(&manifest)).into();
        Some(Ensure::Create { kind: ObjectKind::Pod, manifest })
    };
    let copies: Vec<Ensure> = good.ensure.iter().filter_map(copy).collect();
    good.ensure.extend(copies);
    good
}

/// It takes the members that there are for those that the spec asks for.
fn hibernates_while_scaling(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = desired.clone();
    seen.replicas = observed.record.voters(&desired.name);
    plan(&seen, observed)
}

fn listens_only_with_tls(desired: &Desired, observed: &Observed) -> Plan {
    rewritten(plan(desired, observed), ",http://[::]:2382", "")
}

fn is_stopped_by_its_own_check(desired: &Desired, observed: &Observed) -> Plan {
    allowed(desired, observed, rolls_without_looking(desired, observed))
}

fn publishes_a_members_address(desired: &Desired, observed: &Observed) -> Plan {
    let mut plan = checked_plan(desired, observed);
    let ip = observed.pods.values().find_map(|pod| pod.ip.clone());
    for item in &mut plan.ensure {
        if let Ensure::Create { manifest, .. } = item
            && let Some(address) = manifest.pointer_mut("/endpoints/0/addresses/0")
        {
            *address = json!(ip);
        }
    }
    plan
}

fn ignores_the_handover(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = desired.clone();
    seen.spec.handover = None;
    plan(&seen, observed)
}

fn asks_no_leader_about_guests(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.guests.heard = Some([].into());
    plan(desired, &seen)
}

fn always_takes(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = desired.clone();
    seen.spec.handover.as_mut().unwrap().goal = Goal::Take;
    plan(&seen, observed)
}

fn adds_two_learners(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    let second = change(observed, vec![Call::AddLearner(desired.peer_url("main-9"))]);
    Plan { step: second.filter(|_| !learners(observed).is_empty()).or(good.step), ..good }
}

fn restarts_on_request(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    let asked = observed.pods.iter().find(|(_, pod)| pod.restart_requested);
    let step = asked.map(|(name, pod)| Step::Restart(precondition(name, &pod.uid, &pod.resource_version)));
    Plan { step: step.or(good.step), ..good }
}

pub(crate) const SCRIPTED: &[Scripted] = &[
    Scripted {
        rule: "I-1 quorum",
        what: "deletes the Pod of a voter that is only busy",
        planted: Planted::Planner(size_bugs::takes_the_busy_for_broken),
        story: Story::Scenario("busy-voter-keeps-its-pod"),
        found: "a voter that is only busy",
    },
    Scripted {
        rule: "I-2 restraint",
        what: "hibernates before scaling has ended",
        planted: Planted::Planner(hibernates_while_scaling),
        story: Story::Acts("create 3 3.6; settle; replicas 5; asleep; work 30"),
        found: "deletes the Pod",
    },
    Scripted {
        rule: "I-1 quorum",
        what: "costs the quorum in a roll-out before hibernation",
        planted: Planted::Planner(rolls_without_looking),
        story: Story::Acts("create 3 3.6; settle; log-level Debug; asleep; starve main-2; work 5"),
        found: "which the quorum needs",
    },
    Scripted {
        rule: "I-2 restraint",
        what: "restarts a member without cause in a delayed reconcile",
        planted: Planted::Planner(restarts_after_a_write),
        story: Story::Acts("create 3 3.6; settle; pass A held before survey; put; go-on A"),
        found: "whose spec has not changed",
    },
    Scripted {
        rule: "I-5 one bootstrap",
        what: "bootstraps beside the Pods of an earlier cluster",
        planted: Planted::Planner(size_bugs::bootstraps_beside_orphans),
        story: Story::Scenario("orphans-are-ignored"),
        found: "leads to two etcd clusters",
    },
    Scripted {
        rule: "I-6 acknowledged writes",
        what: "starts an empty cluster when all volumes are gone",
        planted: Planted::Planner(bootstraps_without_volumes),
        story: Story::Acts("create 1 3.6; settle; put; delete-volume main-0; delete-pod main-0; work 10"),
        found: "lacks an acknowledged write",
    },
    Scripted {
        rule: "I-7 one process",
        what: "creates two Pods on one volume",
        planted: Planted::Planner(creates_each_pod_twice),
        story: Story::Acts("create 3 3.6; settle; delete-pod main-1; work 5"),
        found: "two processes",
    },
    Scripted {
        rule: "I-12 truth",
        what: "stays Ready in a lasting outage",
        planted: Planted::Status(stays_ready),
        story: Story::Acts("create 3 3.6; settle; starve main-0; starve main-1; wait 60000ms; pass A"),
        found: ": reports Ready while",
    },
    Scripted {
        rule: "I-12 truth",
        what: "stays Ready in an outage that a delayed reconcile has seen",
        planted: Planted::Status(stays_ready),
        story: Story::Acts("create 3 3.6; settle; unanswered 3000ms; starve main-0; starve main-1; pass A"),
        found: ": reports Ready while",
    },
    Scripted {
        rule: "I-12 truth",
        what: "writes no status in an outage",
        planted: Planted::Status(writes_no_outage),
        story: Story::Acts("create 3 3.6; settle; starve main-0; starve main-1; work 2"),
        found: "still reports Ready while",
    },
    Scripted {
        rule: "I-12 truth",
        what: "reports a member as Healthy that does not answer",
        planted: Planted::Status(takes_unknown_for_healthy),
        story: Story::Acts("create 3 3.6; settle; blind main-1; pass A"),
        found: "as Healthy",
    },
    Scripted {
        rule: "I-12 truth",
        what: "reports Healthy after a majority has lost its data",
        planted: Planted::Status(keeps_the_summary),
        story: Story::Acts("create 3 3.6; settle; wipe main-0; wipe main-1; settle"),
        found: "clients cannot write",
    },
    Scripted {
        rule: "I-12 truth",
        what: "stays Ready under an alarm during a handover",
        planted: Planted::Status(stays_ready),
        story: Story::Acts("guests begin 3; work 30; data 2100 0; guests alarm old-1; work 2"),
        found: "under an alarm",
    },
    Scripted {
        rule: "I-12 truth",
        what: "reports the end of a handover while guests vote",
        planted: Planted::Status(ends_the_handover_early),
        story: Story::Acts("guests begin 3; guests finish Take"),
        found: "both sides",
    },
    Scripted {
        rule: "I-14 clients",
        what: "lets each start of a large member ask its peers for hashes",
        planted: Planted::Planner(size_bugs::checks_every_start),
        story: Story::Scenario("large-members-restart-and-are-compared"),
        found: "makes its peers read",
    },
    Scripted {
        rule: "I-14 clients",
        what: "defragments a member that has clients",
        planted: Planted::Planner(size_bugs::defragments_with_clients),
        story: Story::Scenario("large-members-are-defragmented"),
        found: "is defragmented while it has clients",
    },
    Scripted {
        rule: "I-14 clients",
        what: "removes a member that has clients",
        planted: Planted::Planner(size_bugs::removes_with_clients),
        story: Story::Scenario("grow-and-shrink"),
        found: "while its clients are connected",
    },
    Scripted {
        rule: "I-15 peer URLs",
        what: "opens no port for a peer URL without TLS",
        planted: Planted::Planner(listens_only_with_tls),
        story: Story::Acts("guests begin 3; guests members tls; work 10"),
        found: "does not listen",
    },
    Scripted {
        rule: "A-1 identity",
        what: "lets an old Pod's name resolve to the Pod of a member",
        planted: Planted::Planner(publishes_a_members_address),
        story: Story::Acts("guests begin 3; guests finish Take"),
        found: "resolves like a Pod",
    },
    Scripted {
        rule: "H-1 one cluster",
        what: "bootstraps instead of joining the guests",
        planted: Planted::Planner(ignores_the_handover),
        story: Story::Acts("guests begin 3; work 5"),
        found: "beside the guests",
    },
    Scripted {
        rule: "H-2 guests",
        what: "removes a guest that only the operator cannot reach",
        planted: Planted::Planner(asks_no_leader_about_guests),
        story: Story::Acts("guests begin 3; guests goal Take; work 40; blind old-2; work 5"),
        found: "that runs",
    },
    Scripted {
        rule: "H-2 guests",
        what: "removes a guest after the handover was called off",
        planted: Planted::Planner(always_takes),
        story: Story::Acts(
            "guests begin 3; guests goal Take; work 40; guests goal Try; guests stop old-2; work 5",
        ),
        found: "without the goal",
    },
    Scripted {
        rule: "H-3 guests' quorum",
        what: "outvotes the guests with the goal Try",
        planted: Planted::Planner(always_takes),
        story: Story::Acts("guests begin 3; work 40"),
        found: "takes the quorum",
    },
    Scripted {
        rule: "H-4 one learner",
        what: "adds two learners beside guests",
        planted: Planted::Planner(adds_two_learners),
        story: Story::Acts("guests begin 3; work 30"),
        found: "second learner",
    },
    Scripted {
        rule: "H-6 no restart",
        what: "restarts a member beside guests",
        planted: Planted::Planner(restarts_on_request),
        story: Story::Acts("guests begin 3; work 30; restart main-1; work 2"),
        found: "stops main-1",
    },
    Scripted {
        rule: "W-1 witnesses",
        what: "records a copy as a witness",
        planted: Planted::Planner(contents_bugs::records_copies_as_witnesses),
        story: Story::Scenario("wiped-volume-heals"),
        found: "counts as a witness",
    },
    Scripted {
        rule: "W-2 majority",
        what: "lets a copy vote for its source",
        planted: Planted::Planner(contents_bugs::counts_copies),
        story: Story::Scenario("a-rebuilt-member-settles-no-tie"),
        found: "whose data are right",
    },
    Scripted {
        rule: "W-2 majority",
        what: "trusts a member that has got the leader's database",
        planted: Planted::Planner(contents_bugs::trusts_members_that_were_away),
        story: Story::Scenario("a-member-that-was-away-is-no-witness"),
        found: "whose data are right",
    },
    Scripted {
        rule: "W-3 good copies",
        what: "removes a healthy voter without a new comparison",
        planted: Planted::Planner(contents_bugs::removes_on_an_old_comparison),
        story: Story::Acts("create 3 3.6; settle; work 1; contents change leader; replicas 1; work 10"),
        found: "gives up",
    },
    Scripted {
        rule: "W-3 good copies",
        what: "lets a volume expire in a tie",
        planted: Planted::Planner(contents_bugs::ignores_the_dispute),
        story: Story::Scenario("no-volume-expires-in-a-tie"),
        found: "expires",
    },
    Scripted {
        rule: "W-4 wrong data",
        what: "adds a learner beside a member with wrong data",
        planted: Planted::Planner(contents_bugs::ignores_the_dispute),
        story: Story::Scenario("manual-repairs-wait-for-the-choice"),
        found: "a learner joins",
    },
    Scripted {
        rule: "W-5 no guess",
        what: "reports Healthy while comparisons fail",
        planted: Planted::Status(contents_bugs::takes_not_compared_for_equal),
        story: Story::Acts("create 3 3.6; settle; contents comparisons fail; contents verify now"),
        found: "cannot be compared",
    },
    Scripted {
        rule: "I-16 ill members",
        what: "stops a member that is only busy",
        planted: Planted::Planner(illness::stops_a_busy_member),
        story: Story::Acts("create 3 3.6; settle; work 5; occupy main-1 60; work 8"),
        found: "although it votes",
    },
    Scripted {
        rule: "I-17 slow members",
        what: "follows every new verdict at once",
        planted: Planted::Planner(illness::follows_every_verdict),
        story: Story::Acts("create 3 3.6; settle; ill slow main-0; work 10; ill slow main-1; work 10"),
        found: "a second member",
    },
    Scripted {
        rule: "I-17 slow members",
        what: "hands the leadership to the slow member",
        planted: Planted::Planner(illness::prefers_the_slow_member),
        story: Story::Acts("create 3 3.6; settle; ill slow main-1; work 20; log-level Debug; work 40"),
        found: "to the slow member",
    },
    Scripted {
        rule: "I-19 voters first",
        what: "lets a learner keep the node of a voter",
        planted: Planted::Planner(room::lets_learners_keep_their_nodes),
        story: Story::Scenario("a-learner-gives-way-to-the-only-voter"),
        found: "keep main-0 from its node",
    },
    Scripted {
        rule: "I-20 crashes",
        what: "replaces a member that an edit has crashed",
        planted: Planted::Planner(repairs::ignores_the_settings),
        story: Story::Acts("create 3 3.6; settle; crash flag on; delete-pod main-1; work 30"),
        found: "replaces main-1",
    },
    Scripted {
        rule: "I-20 crashes",
        what: "replaces a successor that crashes, too",
        planted: Planted::Planner(repairs::forgets_the_predecessor),
        story: Story::Scenario("a-successor-that-crashes-as-a-voter-stays"),
        found: "replaces main-3",
    },
    Scripted {
        rule: "judge",
        what: "plans to delete a Pod that serves",
        planted: Planted::Planner(is_stopped_by_its_own_check),
        story: Story::Acts("create 3 3.6; settle; starve main-2; work 3"),
        found: "deletes a Pod that serves",
    },
];

#[test]
fn every_planted_bug_is_found_in_its_story() {
    let mut wrong = Vec::new();
    for bug in SCRIPTED {
        let mut acts = match bug.story {
            Story::Acts(lines) => acts(lines),
            Story::Scenario(name) => {
                scenario(format!("{}/../scenarios/{name}.txt", env!("CARGO_MANIFEST_DIR")).as_ref())
            }
        };
        acts.retain(|act| !matches!(act, Act::Expect(..)));
        // Scenarios have a test of their own.
        if matches!(bug.story, Story::Acts(_)) {
            let violation = run_story(&acts, checked_plan).violation;
            wrong.extend(violation.map(|violation| format!("{}: without the bug, {violation}", bug.what)));
        }
        let report = match bug.planted {
            Planted::Planner(planner) => run_story(&acts, planner),
            Planted::Status(bug) => {
                run_story_from(World { status_bug: Some(bug), ..World::new() }, &acts, checked_plan).0
            }
        };
        let violation = report.violation.unwrap_or_default();
        if rule_of(&violation) != bug.rule || !violation.contains(bug.found) {
            wrong.push(format!("{}: found {violation:?}\n{}", bug.what, report.journal.join("\n")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
