//! Each kind of fault in each mode, and what the status says about the work that a mode defers.

use std::cell::Cell;

use quorate_plan::actions::Plan;
use quorate_plan::desired::Desired;
use quorate_plan::invariants::checked_plan;
use quorate_plan::mode::Mode;
use quorate_plan::observed::{Inputs, Observed};

use super::guests::run;
use super::story::{acts, run_story};

/// Faults of a member, its volume, its node, the network, Kubernetes and the operator; and requests of a user.
const FAULTS: [&str; 34] = [
    "kill main-1",
    "stop main-1",
    "starve main-1",
    "wait 4000ms; ill stall main-1",
    "wait 4000ms; ill isolate main-1",
    "ill slow main-0",
    "delete-pod main-1",
    "evict main-1",
    "guests alarm main-1",
    "wipe main-1",
    "lose-data main-1",
    "damage main-1",
    "capacity 1",
    "copy main-1; put; work 3; roll-back main-1",
    "delete-volume main-1",
    "fill-disk main-1",
    "node-dies n2",
    "mute n2",
    "drain n2",
    "cut main-0 main-1",
    "blind main-1",
    "sever main-1",
    "remove Service main",
    "stranger Pod main-3",
    "refuse create Pod",
    "clock A 3000000ms",
    "pass A crashes after write 1",
    "pass A loses reply to write 1",
    "pass A fails at request 2 with 500",
    "pass B held before request 8",
    "replace main-1 Auto Auto",
    "restart main-1",
    "log-level Debug",
    "replicas 5",
];

/// The acts that lead into a mode, and those that lead out of it.
fn path(mode: Mode) -> (String, &'static str) {
    let serving = |acts: &str| format!("create 3 3.6; settle; put; {acts}");
    match mode {
        Mode::Bootstrap => ("create 3 3.6; pass A".to_owned(), "settle"),
        Mode::Serving => (serving("pass A"), "settle"),
        Mode::HandoverCheck => (
            "guests begin 3; blind old-1; pass A".to_owned(),
            "permit; remove Pod main-3; guests finish Take; settle",
        ),
        Mode::Handover => {
            ("guests begin 3; work 60".to_owned(), "permit; remove Pod main-3; guests finish Take; settle")
        }
        Mode::Stopping => (serving("asleep; pass A"), "awake; settle"),
        Mode::Hibernated => (serving("asleep; work 30"), "awake; settle"),
        Mode::RestoreStop => (serving("give-up; pass A"), "remove Pod main-3; work 30; begin-again; settle"),
        Mode::RestoreTest => (serving("asleep; work 30; begin-again; pass A"), "settle"),
        Mode::Paused => (serving("set paused true; pass A"), "set paused false; settle"),
        Mode::Deleting => (serving("guests delete now; pass A"), "delete; create 3 3.6; settle"),
    }
}

thread_local! {
    static LAST: Cell<Option<Mode>> = const { Cell::new(None) };
}

fn noting_the_mode(desired: &Desired, observed: &Observed) -> Plan {
    LAST.set(Some(Mode::of(Inputs { desired, observed })));
    checked_plan(desired, observed)
}

#[test]
fn no_fault_breaks_an_invariant_in_any_mode() {
    let mut failed = Vec::new();
    for mode in Mode::ALL {
        let (enter, leave) = path(mode);
        run_story(&acts(&enter), noting_the_mode);
        assert_eq!(LAST.take(), Some(mode), "{enter}");
        for fault in FAULTS {
            let lines = format!("{enter}; {fault}; work 15; put; {leave}");
            let violation = run_story(&acts(&lines), checked_plan).violation;
            failed.extend(violation.map(|violation| format!("{mode:?}: {lines}\n  {violation}")));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn deferred_work_says_until_when_it_waits() {
    for (mode, request, said) in [
        (Mode::Paused, "log-level Debug", "The roll-out waits until spec.paused of the EtcdCluster is false"),
        (
            Mode::Paused,
            r#"set access {"service": {"type": "NodePort"}}"#,
            "or the ConfigMap wait until spec.paused",
        ),
        (Mode::Paused, "size 16Gi", "The expansion of the volumes waits until spec.paused"),
        (Mode::Hibernated, "fixed; size 16Gi", "does not allow volume expansion"),
        (Mode::Handover, "log-level Debug", "The roll-out waits until the handover has no guest left"),
        (
            Mode::Hibernated,
            "replicas 5",
            "The change of spec.replicas waits until spec.state of the EtcdCluster is Running",
        ),
    ] {
        let (enter, leave) = path(mode);
        run(&format!(
            "{enter}; {request}; work 2; expect conditions {said}; {leave}; expect UpToDate Healthy"
        ));
    }
}
