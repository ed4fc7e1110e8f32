//! Members that crash for a reason that Quorate does not know, or are closed to clients, and the evidence of repairs.

use quorate_plan::actions::Plan;
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::rules::plan;
use serde_json::Value;

use super::apiserver::{Request, identity, text};
use super::guests::run;
use super::story::{acts, harm, run_story_from, spec};
use super::{World, operator};

/// A flag with which etcd passes the canary Pod, and crashes on every member's data.
const FATAL_FLAG: &str = "fatal-with-data";
pub(crate) const UNKNOWN_PANIC: &str = "panic: something that no list has";

#[derive(Clone, Default)]
pub(crate) struct Crashes {
    /// Whether the log has an entry that ends every member which starts from now on.
    is_poisoned: bool,
    /// Members whose client port does not answer.
    pub(crate) closed: std::collections::BTreeSet<String>,
    /// Repairs for a crash whose cause was not on the member's volume.
    needless_repairs: usize,
}

pub(crate) fn perform(world: &mut World, verb: &str, word: &str) {
    match verb {
        "garble" => harm(world, word, |disk, _| disk.garbled = disk.data.data.is_some()),
        "poison" => world.crashes.is_poisoned = true,
        "flag" => spec(world, "extraArgs", serde_json::json!({FATAL_FLAG: "1"})),
        "close" => {
            world.crashes.closed.insert(word.to_owned());
            world.unreachable.insert(word.to_owned());
        }
        _ => panic!("crash {verb} is no act"),
    }
}

/// Whether etcd crashes in this container, whatever is on its volume.
pub(crate) fn crashes_everywhere(world: &World, container: &Value) -> bool {
    world.crashes.is_poisoned || container["command"].to_string().contains(FATAL_FLAG)
}

pub(crate) fn cure(world: &mut World) {
    world.crashes.is_poisoned = false;
    world.crashes.closed.clear();
}

/// If the operator suspects an edit, the user reverts it. The model keeps the edit, and ends the crashes instead.
/// The user also deletes the claim of a damaged learner that has never answered.
pub(crate) fn follow_advice(world: &mut World) {
    let conditions = world.cluster().map_or_default(|cluster| cluster["status"]["conditions"].to_string());
    if conditions.contains("Revert that edit") {
        for disk in world.disks.values_mut() {
            disk.garbled = false;
        }
    }
    let unanswered = conditions.split_once("and has never answered.");
    let claim =
        unanswered.and_then(|(_, advice)| advice.split_once("kubectl delete pvc ")?.1.split(' ').next());
    // A learner that crashes for another cause must recover by itself.
    let disk =
        claim.and_then(|claim| world.disks.get(&identity(world.api.get("PersistentVolumeClaim", claim)?).1));
    if let Some(claim) = claim.filter(|_| disk.is_some_and(|disk| disk.garbled)) {
        super::strangers::removed(world, "PersistentVolumeClaim", claim);
    }
}

/// Before a repair is created. An edit may cost no member, and an entry only the first.
pub(crate) fn before_repair(world: &mut World, request: &Request) {
    let Some(name) = request.body["metadata"]["labels"]["quorate.dev/member"].as_str() else { return };
    let Some((pod, _)) = world.pod(name) else { return };
    if text(&request.body, "/metadata/annotations/quorate.dev~1cause").as_deref() != Some("MemberCrashed") {
        return;
    }
    let is_of_edit = pod["spec"]["containers"][0]["command"].to_string().contains(FATAL_FLAG);
    world.crashes.needless_repairs += usize::from(world.crashes.is_poisoned);
    if is_of_edit || world.crashes.needless_repairs > 1 {
        world.violate("I-20 crashes", &format!("replaces {name} for a cause that its successor has, too"));
    }
}

/// A planted bug.
pub(crate) fn ignores_the_settings(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    for pod in seen.pods.values_mut() {
        pod.settings = Some(quorate_plan::desired::settings::hash(desired));
    }
    plan(desired, &seen)
}

/// A planted bug.
pub(crate) fn forgets_the_predecessor(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.objects.replacements.retain(|replacement| !replacement.phase().is_over());
    plan(desired, &seen)
}

fn evidence_after(story: &str, repair: &str) -> Value {
    let (report, world) = run_story_from(World::new(), &acts(story), quorate_plan::invariants::checked_plan);
    assert_eq!(report.violation, None, "{}", report.journal.join("\n"));
    operator::lock(&world).api.get("EtcdMemberReplacement", repair).unwrap()["status"]["evidence"].clone()
}

#[test]
fn a_repair_for_wrong_data_records_half_of_each_key_and_the_last_equality() {
    let evidence = evidence_after("create 3 3.6; settle; put; forge main-1; hours 2; settle", "main-1-r1");
    let [key] = evidence["keys"].as_array().unwrap().as_slice() else { panic!("{evidence}") };
    assert_eq!(*key, serde_json::json!({"keyStart": "/key/1152921", "revision": 1}));
    assert!(evidence["lastEqualAt"].as_str().unwrap().starts_with("1970-01-01T00:0"), "{evidence}");
}

/// The simulated kubelet has no log.
#[test]
fn the_replacement_of_a_crashing_member_records_its_last_words() {
    let manual = r#"set repair {"mode": "Manual"}"#;
    let story = format!(
        "create 3 3.6; settle; {manual}; crash garble main-1; work 5; replace main-1 Auto Auto; settle"
    );
    let evidence = evidence_after(&story, "ask-1");
    assert!(evidence["log"][0].as_str().unwrap().ends_with(UNKNOWN_PANIC), "{evidence}");
    assert_eq!(
        evidence_after("create 3 3.6; settle; replace main-1 Auto Auto; settle", "ask-1"),
        Value::Null
    );
}

#[test]
fn a_voter_that_is_closed_to_clients_is_replaced_and_one_that_is_only_unseen_is_not() {
    run("create 3 3.6; settle; put; blind main-1; work 70; expect members main-0 main-1 main-2");
    run(
        "create 3 3.6; settle; put; crash close main-1; work 30; expect members main-0 main-1 main-2; work 40; expect members main-0 main-2 main-3",
    );
}
