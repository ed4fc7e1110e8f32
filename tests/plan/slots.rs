//! Which clusters get a slot for their roll-out, and when they release it.

use jiff::SignedDuration;
use quorate_api::cluster::{RollOutSlot, RollOutStatus};
use quorate_fixtures::desired;
use quorate_plan::desired::{Desired, settings};
use quorate_plan::facts::slot::{SlotChange, change};
use quorate_plan::installation::RollOutLimit;
use quorate_plan::manifests::pod::template_hash;
use quorate_plan::observed::node::NodeState;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::rules::plan;
use serde_json::{Value, json};

use crate::rollout::running;

const SOAK: SignedDuration = SignedDuration::from_mins(5);

fn limited(spec: &Value, has_slot: bool) -> Desired {
    let mut desired = desired(&json!({}), spec);
    desired.installation.roll_outs = Some(RollOutLimit { at_once: 2, soak: SOAK });
    desired.slot = has_slot.then(|| RollOutSlot { since: Some(String::new()), former: None });
    desired
}

/// A healthy cluster whose canary Pod has run with this spec.
fn tried(desired: &Desired) -> Observed {
    let roll_out = RollOutStatus {
        target: settings::hash(desired),
        passed: Some(template_hash(desired)),
        ..RollOutStatus::default()
    };
    let mut observed = running();
    observed.objects.roll_out = Some(roll_out);
    observed
}

fn next(desired: &Desired, observed: &Observed) -> &'static str {
    match change(Inputs { desired, observed }) {
        None => "nothing",
        Some(SlotChange::Request(..)) => "request",
        Some(SlotChange::Take(_)) => "take",
        Some(SlotChange::Release(_)) => "release",
    }
}

#[test]
fn members_restart_only_with_a_slot_which_is_requested_after_the_canary_pod() {
    let [waits, has] = [false, true].map(|has_slot| limited(&json!({"logLevel": "Warn"}), has_slot));
    assert_eq!(
        [next(&waits, &running()), next(&waits, &tried(&waits)), next(&has, &tried(&has))],
        ["nothing", "request", "nothing"]
    );
    assert_eq!([&waits, &has].map(|desired| plan(desired, &tried(desired)).step.is_some()), [false, true]);
}

#[test]
fn a_slot_is_kept_until_the_cluster_has_been_healthy_for_a_while() {
    let (done, mut observed) = (limited(&json!({}), true), running());
    observed.pods.get_mut("main-1").unwrap().ready_changed = Some(observed.now);
    assert_eq!(next(&done, &observed), "nothing");
    observed.now += SOAK;
    assert_eq!(next(&done, &observed), "release");
    let paused = limited(&json!({"logLevel": "Warn", "paused": true}), true);
    assert_eq!(next(&paused, &observed), "release");
    observed.survey.remove("main-1");
    assert_eq!([next(&done, &observed), next(&paused, &observed)], ["nothing"; 2]);
}

#[test]
fn a_revert_a_requested_restart_and_the_remedy_for_a_member_do_not_wait() {
    let mut waits = limited(&json!({"logLevel": "Warn"}), false);
    let mut requested = running();
    requested.pods.get_mut("main-1").unwrap().restart_requested = true;
    let mut down = running();
    let pod = down.pods.get_mut("main-1").unwrap();
    (pod.ready, pod.running) = (false, false);
    assert_eq!(next(&waits, &down), "nothing", "a drain");
    let pod = down.pods.get_mut("main-1").unwrap();
    (pod.is_late, pod.ended_recently, pod.ready_changed) = (true, true, Some(down.now));
    assert_eq!(next(&waits, &down), "nothing", "a short outage");
    down.now += SOAK;
    requested.pods.values_mut().for_each(|pod| pod.restart_requested = true);
    assert_eq!(
        next(&limited(&json!({"logLevel": "Warn"}), true), &requested),
        "nothing",
        "it would be taken again"
    );
    assert_eq!([next(&waits, &requested), next(&waits, &down)], ["take"; 2]);
    waits.slot = Some(RollOutSlot { since: None, former: Some(settings::hash(&waits)) });
    assert_eq!(next(&waits, &running()), "take");
}

#[test]
fn members_that_wait_for_another_node_hold_no_slot() {
    let edit = json!({"logLevel": "Warn", "disruption": {"surge": true}});
    let (has, mut observed) = (limited(&edit, true), running());
    observed.now += SOAK;
    observed.pods.values_mut().for_each(|pod| pod.node = Some("n1".to_owned()));
    assert_eq!(next(&has, &observed), "nothing");
    observed.objects.nodes =
        Ok([("n1".to_owned(), NodeState { cordoned: true, ..NodeState::default() })].into());
    assert_eq!(next(&has, &observed), "release");
    observed.pods.values_mut().for_each(|pod| pod.restart_requested = true);
    assert_eq!([next(&has, &observed), next(&limited(&edit, false), &observed)], ["release", "nothing"]);
}
