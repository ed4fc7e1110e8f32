//! I-18: whatever keeps the next Pod of a member from running, no cause of a restart takes that member down. And no other problem holds
//! a remedy back without a word.

use quorate_plan::actions::Plan;
use quorate_plan::desired::Desired;
use quorate_plan::invariants::checked_plan;
use quorate_plan::observed::Observed;
use quorate_plan::rules::Planner;
use serde_json::{Value, json};

use super::apiserver::Key;
use super::guests::run;
use super::operator::lock;
use super::story::{acts, formed, key, run_story_from, spec};
use super::{NAMESPACE, World};

/// What a user or a platform takes away.
#[derive(Clone, Copy, Debug)]
enum Loss {
    Object(&'static str),
    /// Acts that cause it, and acts that end it.
    Acts(&'static str, &'static str),
}

/// Each with the words by which the status names it.
const LOSSES: [(Loss, &str); 9] = [
    (Loss::Object("Secret"), "the Secret own does not exist"),
    (Loss::Object("ConfigMap"), "the ConfigMap own does not exist"),
    (Loss::Object("ServiceAccount"), "ServiceAccount own"),
    (Loss::Object("PriorityClass"), "PriorityClass own"),
    (Loss::Acts("quota Pod", "permit"), "exceeded quota: team"),
    (Loss::Acts("refuse create Pod", "permit"), "rules.example"),
    (Loss::Acts("revoke create Pod", "permit"), "cannot create resource"),
    (Loss::Acts("cordon n1; cordon n2; cordon n3", "uncordon n1; uncordon n2; uncordon n3"), "is cordoned"),
    (
        Loss::Acts("taint n1; taint n2; taint n3", "untaint n1; untaint n2; untaint n3"),
        "has the taint maintenance",
    ),
];

/// Acts that cause a restart, and the words of its event.
const CAUSES: [(&str, &str); 4] = [
    ("restart main-1", "a user has requested"),
    ("log-level Debug", "the spec was edited"),
    ("data 1400 500; hours 2", "before it is defragmented"),
    ("ill slow main-1", "its member is slow"),
];

fn own(kind: &'static str) -> Key {
    (kind, if kind == "PriorityClass" { "" } else { NAMESPACE }.to_owned(), "own".to_owned())
}

fn create(world: &mut World, kind: &'static str) {
    let now = world.clock();
    world.api.create(&own(kind), json!({"metadata": {}}), &now);
}

/// Runs acts, and returns the world after them, and their journal or the violation.
fn after(world: World, lines: &str, planner: Planner) -> Result<(World, String), String> {
    let (report, world) = run_story_from(world, &acts(lines), planner);
    let journal = report.journal.join("\n");
    match report.violation {
        Some(violation) => Err(format!("{violation}\n{journal}")),
        None => Ok((lock(&world).clone(), journal)),
    }
}

/// A cluster whose Pods need one object of each kind.
fn with_needs() -> World {
    let mut world = formed(3, "3.6", false);
    for kind in ["Secret", "ConfigMap", "ServiceAccount", "PriorityClass"] {
        create(&mut world, kind);
    }
    let volumes =
        json!([{"name": "a", "secret": {"secretName": "own"}}, {"name": "b", "configMap": {"name": "own"}}]);
    spec(
        &mut world,
        "podTemplate",
        json!({"serviceAccountName": "own", "priorityClassName": "own", "volumes": volumes}),
    );
    after(world, "settle; put", checked_plan).unwrap().0
}

fn cell(
    mut world: World,
    (loss, named): (Loss, &str),
    (cause, event): (&str, &str),
    planner: Planner,
) -> Result<(), String> {
    let (begin, end) = match loss {
        Loss::Object(kind) => {
            world.api.remove(&own(kind));
            ("put", "put")
        }
        Loss::Acts(begin, end) => (begin, end),
    };
    let blocked = format!("{begin}; {cause}; work 20; expect stops 0; expect conditions {named}");
    let (mut world, _) = after(world, &blocked, planner)?;
    if let Loss::Object(kind) = loss {
        create(&mut world, kind);
    }
    after(world, &format!("{end}; work 12; expect events {event}"), planner).map(drop)
}

#[test]
fn no_restart_takes_a_member_down_and_each_follows_when_its_obstacle_is_gone() {
    let world = with_needs();
    for loss in LOSSES {
        for cause in CAUSES {
            if let Err(failure) = cell(world.clone(), loss, cause, checked_plan) {
                panic!("{loss:?}, {cause:?}: {failure}");
            }
        }
    }
}

fn trusts_the_running_pod(desired: &Desired, observed: &Observed) -> Plan {
    let mut observed = observed.clone();
    observed.checks.next_pods.obstacles.clear();
    checked_plan(desired, &observed)
}

#[test]
fn a_planner_that_trusts_the_running_pod_is_found() {
    let world = with_needs();
    for loss in LOSSES {
        let failure = cell(world.clone(), loss, CAUSES[0], trusts_the_running_pod).unwrap_err();
        assert!(failure.starts_with("story: stops is"), "{loss:?}: {failure}");
    }
}

#[test]
fn the_same_operator_goes_on_within_half_a_minute_and_moves_no_leadership_meanwhile() {
    let blocked = "quota Pod; restart main-0; restart main-1; restart main-2; work 100; expect stops 0";
    let (_, journal) = after(formed(3, "3.6", false), blocked, checked_plan).unwrap();
    assert!(!journal.contains("the leadership moves"), "{journal}");
    run(&format!("create 3 3.6; settle; {blocked}; permit; work 60; expect stops 3"));
}

#[test]
fn a_missing_object_is_reported_before_any_restart_and_an_unreadable_one_changes_nothing() {
    let mut world = with_needs();
    let forbidden = "revoke get ServiceAccount; restart main-1; work 20; expect stops 1; expect summary Healthy; \
                     expect conditions may not read the ServiceAccount";
    after(world.clone(), forbidden, checked_plan).unwrap();
    world.api.remove(&own("ServiceAccount"));
    after(world, "work 1; expect Stalled RollOutStopped; expect summary ServiceAccount own", checked_plan)
        .unwrap();
}

#[test]
fn a_member_on_a_cordoned_node_holds_up_no_other_and_restarts_as_before_if_volumes_cannot_be_read() {
    let cordoned = "create 3 3.6; settle; cordon n2; log-level Debug";
    run(&format!("{cordoned}; work 40; expect log-levels debug info debug; uncordon n2; settle"));
    run(&format!(
        "{cordoned}; revoke get PersistentVolume; work 5; expect events may not read: PersistentVolume; expect stops 1"
    ));
}

#[test]
fn a_healthy_cluster_causes_no_dry_run() {
    let (_, journal) = after(with_needs(), "work 5; hours 1; work 5", checked_plan).unwrap();
    assert!(!journal.contains("dry run"), "{journal}");
    let (_, journal) = after(with_needs(), "restart main-1; work 5", checked_plan).unwrap();
    assert!(journal.contains("dry run"), "{journal}");
}

#[test]
fn the_log_fits_into_the_memory_limit_that_admission_sets_and_that_restarts_no_member() {
    let flags = |world: &World, name: &str| -> Vec<Value> {
        let command =
            world.api.get("Pod", name).unwrap()["spec"]["containers"][0]["command"].as_array().unwrap();
        command.iter().filter(|flag| flag.to_string().contains("--snapshot-c")).cloned().collect()
    };
    let lines =
        "default-memory-limit; work 5; delete-pod main-1; work 20; expect stops 0; expect UpToDate Healthy";
    let (admitted, _) = after(formed(3, "3.6", false), lines, checked_plan).unwrap();
    let mut own = formed(3, "3.6", false);
    own.api.change(&key("EtcdCluster", "main"), |cluster| {
        cluster["spec"]["resources"] = json!({"limits": {"memory": "512Mi"}});
    });
    let (own, _) = after(own, "work 40", checked_plan).unwrap();
    assert_eq!(flags(&admitted, "main-1"), flags(&own, "main-1"));
    assert_ne!(flags(&admitted, "main-1"), flags(&admitted, "main-2"));
}

#[test]
fn the_limit_for_the_fleet_names_its_holders_and_delays_no_urgent_restart() {
    let busy = "create 3 3.6; settle; others-roll-out";
    run(&format!("{busy}; log-level Debug; work 20; expect stops 0; expect conditions finished: another-0"));
    for cause in ["restart main-1", "ill slow main-1", "data 1400 500; hours 2; others-roll-out"] {
        run(&format!("{busy}; {cause}; work 15; expect stops 1"));
    }
    run(&format!("{busy}; data 1900 0; size 16Gi; database-quota 10Gi; work 20; expect stops 1"));
}
