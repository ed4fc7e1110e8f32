//! The decisions of an EtcdRestore. Whole restores are in `tests/simulator/restores.rs`.

use jiff::Timestamp;
use quorate_api::EtcdRestore;
use quorate_api::restore::RestorePhase as Phase;
use quorate_plan::backup::observed::RestoreTestPod;
use quorate_plan::desired::restore_order::{RestoreOrder, RestoreStage};
use quorate_plan::installation::Installation;
use quorate_plan::restore::plan::{Next, Observed, next};
use serde_json::{Value, json};

use crate::object;

fn at(minute: i64) -> Timestamp {
    Timestamp::from_second(1_790_000_000 + minute * 60).unwrap()
}

fn store() -> Value {
    json!({"claimName": "backups"})
}

fn restore(from: &Value, status: &Value) -> EtcdRestore {
    object("EtcdRestore", &json!({"clusterRef": {"name": "main"}, "from": from, "givesUp": "a1"}), status)
}

fn running(spec: &Value, id: Option<&str>) -> Observed {
    let cluster = object("EtcdCluster", spec, &json!({"clusterID": id, "members": [{"name": "main-0"}]}));
    Observed { cluster: Some(cluster), members: vec!["main-0".to_owned()], ..Observed::default() }
}

fn usual() -> Observed {
    running(&json!({}), Some("a1"))
}

fn step(restore: &EtcdRestore, observed: &Observed, minute: i64) -> Next {
    next(restore, observed, &Installation::of("quorate:1"), at(minute))
}

fn assert_reports(next: &Next, phase: Phase, text: &str) {
    assert!(
        matches!(next, Next::Report(is, message) if *is == phase && message.contains(text)),
        "{text}: {next:?}"
    );
}

#[test]
fn each_mistake_is_rejected_with_its_own_sentence() {
    let other = json!({"name": "other", "uid": "other", "stage": "Stop", "from": {"store": store()}});
    let rejects = |observed: Observed, text| {
        assert_reports(
            &step(&restore(&json!({"store": store()}), &json!({})), &observed, 0),
            Phase::Rejected,
            text,
        );
    };
    rejects(Observed { deleted_volumes: vec!["main-0".to_owned()], ..usual() }, "is being deleted");
    rejects(Observed::default(), "no EtcdCluster main");
    rejects(running(&json!({}), None), "no cluster ID yet");
    rejects(running(&json!({}), Some("b2")), "has the cluster ID b2");
    rejects(running(&json!({"paused": true}), Some("a1")), "is paused");
    rejects(running(&json!({"replicas": 9}), Some("a1")), "is invalid");
    rejects(
        running(&json!({"startFrom": {"store": store(), "givesUp": "a1"}}), Some("a1")),
        "another restore",
    );
    rejects(Observed { order: serde_json::from_value(other).unwrap(), ..usual() }, "EtcdRestore other");
    for (field, text) in [("backupRef", "no EtcdBackup x"), ("scheduleRef", "no EtcdBackupSchedule x")] {
        assert_reports(
            &step(&restore(&json!({field: {"name": "x"}}), &json!({})), &usual(), 0),
            Phase::Rejected,
            text,
        );
    }
    let rejected = restore(&json!({"store": store()}), &json!({"phase": "Rejected"}));
    assert_eq!(step(&rejected, &usual(), 0), Next::Idle);
}

#[test]
fn an_etcd_backup_means_its_own_file_and_never_the_newest() {
    let with = |status: Value| {
        let backup =
            object("EtcdBackup", &json!({"clusterRef": {"name": "main"}, "store": store()}), &status);
        let observed = Observed { backup: Some(backup), ..usual() };
        step(&restore(&json!({"backupRef": {"name": "main"}}), &json!({})), &observed, 0)
    };
    assert_reports(&with(json!({})), Phase::Rejected, "no verified backup");
    let last = json!({"file": "own.db", "time": "", "revision": 7, "keys": 3, "size": "", "proof": ""});
    let Next::BeginTest([pod, _]) = with(json!({"last": last})) else { panic!("no Pod") };
    assert!(
        pod.to_string().contains("/backups/own.db") && !pod.to_string().contains("--from-changes"),
        "{pod}"
    );
}

/// The Pod that checks the backup, once etcd serves there. The init container has ended with this termination message.
fn served(restore: &EtcdRestore, message: &str) -> Observed {
    let Next::BeginTest([mut pod, _]) = step(restore, &usual(), 0) else {
        unreachable!("the check begins with a Pod")
    };
    assert!(
        pod["spec"]["initContainers"].to_string().contains(quorate_report::backup::fetched::REPORT_VARIABLE)
    );
    pod["metadata"]["creationTimestamp"] = json!(at(0));
    pod["status"] = json!({
        "phase": "Running",
        "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": at(1)}],
        "initContainerStatuses": [{
            "name": quorate_plan::manifests::restore::CONTAINER, "image": "", "imageID": "", "ready": true, "restartCount": 0,
            "state": {"terminated": {"exitCode": 0, "message": message}},
        }],
    });
    Observed { check: RestoreTestPod::of(pod, at(1)), ..usual() }
}

#[test]
fn a_time_is_pinned_by_its_revision() {
    let asked = restore(&json!({"store": store(), "time": "2026-12-24T14:03:00Z"}), &json!({}));
    let report = json!({"file": "a.db", "revision": 7, "contents": "Revision 7, 3 keys, 20Ki."});
    let observed = served(&asked, &report.to_string());
    let Next::Pin(backup) = step(&asked, &observed, 1) else { panic!("not pinned") };
    assert_eq!((backup.file.as_deref(), backup.revision), (Some("a.db"), Some(7)));
    let moved = restore(&json!({"store": {"claimName": "other"}}), &json!({}));
    assert!(matches!(step(&moved, &observed, 1), Next::EndTest(_)), "the Pod has tried another backup");
}

#[test]
fn a_backup_is_pinned_by_the_termination_message_and_rejected_without_one() {
    let asked = restore(&json!({"store": store()}), &json!({}));
    let report = json!({"file": "a.db", "contents": "Revision 7, 3 keys, 20Ki."});
    let Next::Pin(backup) = step(&asked, &served(&asked, &report.to_string()), 1) else {
        panic!("not pinned")
    };
    assert_eq!((backup.file.as_deref(), backup.revision), (Some("a.db"), None));
    assert_reports(&step(&asked, &served(&asked, ""), 1), Phase::Rejected, "does not report which backup");
}

#[test]
fn members_that_do_not_stop_and_a_restore_by_other_means_are_failures() {
    let backup = json!({"store": store(), "file": "a.db", "contents": "", "checked": at(0)});
    let checked = restore(&json!({"store": store()}), &json!({"phase": "Stopping", "backup": backup}));
    let Next::Order(stop) = step(&checked, &usual(), 0) else { panic!("no order") };
    let woken =
        Observed { order: Some(RestoreOrder { stage: RestoreStage::Start, ..stop.clone() }), ..usual() };
    assert_eq!(step(&checked, &woken, 1), Next::Order(stop.clone()));
    let stuck = Observed { order: Some(stop), ..usual() };
    assert_reports(&step(&checked, &stuck, 10), Phase::Stopping, "main-0");
    assert_reports(&step(&checked, &stuck, 11), Phase::Failed, "main-0");
    assert_reports(&step(&checked, &running(&json!({}), Some("b2")), 1), Phase::Failed, "b2");
}

/// A cluster whose voter main-0 has a volume, and whose learner is main-1.
fn recoverable(id: &str, ready: &str) -> Observed {
    let ready =
        json!({"type": "Ready", "status": ready, "reason": "", "message": "", "lastTransitionTime": at(0)});
    let members = json!([{"name": "main-0"}, {"name": "main-1", "joining": true}, {"name": "main-2"}]);
    let cluster = object(
        "EtcdCluster",
        &json!({}),
        &json!({"clusterID": id, "members": members, "conditions": [ready]}),
    );
    Observed {
        cluster: Some(cluster),
        volumes: ["main-0", "main-1", "other-0"].map(str::to_owned).into(),
        ..usual()
    }
}

#[test]
fn only_the_volume_of_a_voter_of_a_cluster_without_quorum_is_a_survivor() {
    let from = |member: &str| restore(&json!({"survivor": member}), &json!({}));
    let lost = || recoverable("a1", "False");
    assert_reports(&step(&from("main-0"), &lost(), 0), Phase::Stopping, "the volume main-0");
    let mut without_consent = from("main-0");
    without_consent.spec.gives_up.clear();
    let rejects = |restore: EtcdRestore, observed: Observed, text| {
        assert_reports(&step(&restore, &observed, 0), Phase::Rejected, text);
    };
    rejects(from("main-0"), recoverable("a1", "True"), "has quorum");
    rejects(from("main-0"), recoverable("b2", "False"), "has the cluster ID b2");
    rejects(
        from("main-0"),
        Observed { deleted_volumes: vec!["main-0".to_owned()], ..lost() },
        "is being deleted",
    );
    rejects(from("main-1"), lost(), "not a voter");
    rejects(from("other-0"), lost(), "not a voter");
    rejects(from("main-2"), lost(), "has no volume main-2");
    rejects(without_consent, lost(), "needs spec.givesUp");
}

#[test]
fn a_recovery_orders_its_survivor_until_quorum_is_back_or_the_members_do_not_stop() {
    let mut checked = restore(&json!({"survivor": "main-0"}), &json!({"phase": "Stopping"}));
    checked.metadata.creation_timestamp = Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(at(0)));
    let Next::Order(stop) = step(&checked, &recoverable("a1", "False"), 0) else { panic!("no order") };
    assert_eq!(json!([stop.stage, stop.from]), json!(["Stop", {"survivor": "main-0", "givesUp": "a1"}]));
    for order in [None, Some(stop.clone()), Some(RestoreOrder { stage: RestoreStage::Start, ..stop })] {
        let with = |ready| Observed { order: order.clone(), ..recoverable("a1", ready) };
        assert_reports(&step(&checked, &with("True"), 1), Phase::Failed, "has quorum");
        assert_reports(&step(&checked, &with("False"), 11), Phase::Failed, "still there");
    }
}

#[test]
fn the_newest_state_waits_for_the_last_writes() {
    let mut asked = restore(&json!({"scheduleRef": {"name": "main"}}), &json!({}));
    asked.metadata.creation_timestamp = serde_json::from_value(json!(at(0))).unwrap();
    let ready = json!({"type": "Ready", "status": "True", "reason": "Healthy", "message": "", "lastTransitionTime": at(0)});
    let status = json!({"clusterID": "a1", "members": [{"name": "main-0"}], "conditions": [ready]});
    let spec = json!({"clusterRef": {"name": "main"}, "store": store(), "continuous": true});
    let observed = Observed {
        cluster: Some(object("EtcdCluster", &json!({}), &status)),
        schedule: Some(object("EtcdBackupSchedule", &spec, &json!({}))),
        ..usual()
    };
    assert_reports(&step(&asked, &observed, 0), Phase::Checking, "the last writes");
    assert!(matches!(step(&asked, &observed, 1), Next::BeginTest(_)));
    let mut by_store = restore(&json!({"store": store()}), &json!({}));
    by_store.metadata.creation_timestamp.clone_from(&asked.metadata.creation_timestamp);
    let without_schedule = Observed { cluster: observed.cluster.clone(), ..usual() };
    assert_reports(&step(&by_store, &without_schedule, 0), Phase::Checking, "the last writes");
    let mut named = asked.clone();
    named.spec.from.file = Some("main.db".to_owned());
    assert!(matches!(step(&named, &observed, 0), Next::BeginTest(_)));
    named.spec.from.time = Some("latest".to_owned());
    assert_reports(&step(&named, &observed, 0), Phase::Checking, "the last writes");
    asked.metadata.annotations =
        Some([(quorate_plan::names::AWAIT_REVISION.to_owned(), "306".to_owned())].into());
    let Next::BeginTest([pod, _]) = step(&asked, &observed, 0) else { panic!("no Pod") };
    assert!(pod.to_string().contains(r#"{"name":"QUORATE_AWAIT_REVISION","value":"306"}"#), "{pod}");
}
