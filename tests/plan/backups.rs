//! What the status of a schedule says when nothing happens, and which Pods it makes.

use jiff::Timestamp;
use quorate_api::backup::BackupStatus;
use quorate_api::{EtcdBackupSchedule, EtcdCluster};
use quorate_plan::backup::manifests::Workloads;
use quorate_plan::backup::observed::{End, Observed, Run};
use quorate_plan::backup::store::StoreId;
use quorate_plan::backup::task::{HasTask as _, Task};
use quorate_plan::backup::{restore_test, status};
use quorate_plan::installation::Installation;
use serde_json::{Value, json};

use crate::object;

/// From a full hour.
fn at(minute: i64) -> Timestamp {
    Timestamp::from_second(1_789_948_800 + minute * 60).unwrap()
}

fn hourly(mut spec: Value) -> Task {
    let usual =
        json!({"clusterRef": {"name": "main"}, "store": {"claimName": "backups"}, "schedule": "30 * * * *"});
    for (field, value) in usual.as_object().unwrap() {
        spec.as_object_mut().unwrap().entry(field).or_insert_with(|| value.clone());
    }
    object::<EtcdBackupSchedule>("EtcdBackupSchedule", &spec, &json!({})).task()
}

/// A cluster whose members have this reason, and the Pod of a backup that has ended in a minute.
fn backed_up(minute: i64, reason: &str) -> Observed {
    let condition = json!({"type": "AllMembersHealthy", "status": "True", "reason": reason, "message": "", "lastTransitionTime": at(0)});
    let cluster = object("EtcdCluster", &json!({}), &json!({"clusterID": "a", "conditions": [condition]}));
    let made = quorate_report::backup::manifest::Manifest {
        file: format!("{minute}.db"),
        proven: true,
        ..Default::default()
    };
    let run =
        Run { created: Some(at(minute)), end: Some(End { at: at(minute), result: Ok(made) }), waits: None };
    Observed { cluster: Some(cluster), runs: vec![run], ..Observed::default() }
}

/// The reasons after a reconcile in each of these minutes.
fn reasons(task: &Task, looks: &[(i64, &Observed)]) -> Vec<String> {
    let mut now = BackupStatus::default();
    let mut next = |(minute, observed): &(i64, &Observed)| {
        now = status::status(&now, task, observed, None, at(*minute));
        now.reason.clone().unwrap()
    };
    looks.iter().map(&mut next).collect()
}

#[test]
fn a_backup_that_is_an_hour_late_stalls_the_schedule_whatever_its_pods_say() {
    let (old, new) = (backed_up(0, "Healthy"), backed_up(95, "Healthy"));
    let found = reasons(&hourly(json!({})), &[(1, &old), (90, &old), (91, &old), (96, &new), (97, &old)]);
    assert_eq!(found, ["BackupDone", "BackupDone", "BackupFailed", "BackupDone", "BackupDone"]);
    assert_eq!(reasons(&hourly(json!({"schedule": "0 3 30 2 *"})), &[(1, &old)]), ["InvalidSpec"]);
}

#[test]
fn a_schedule_waits_for_its_hibernated_cluster_and_is_not_late_afterwards() {
    let (running, stopped) = (backed_up(0, "Healthy"), backed_up(0, "Hibernated"));
    let found =
        reasons(&hourly(json!({})), &[(1, &running), (500, &stopped), (900, &running), (1000, &running)]);
    assert_eq!(found, ["BackupDone", "Hibernated", "BackupDone", "BackupFailed"]);
}

#[test]
fn a_follower_that_runs_and_keeps_nothing_stalls_the_schedule() {
    let with = |ready: i32| Observed {
        follower: Some(json!({"status": {"availableReplicas": ready}})),
        ..backed_up(0, "Healthy")
    };
    let found = reasons(
        &hourly(json!({"continuous": true})),
        &[(1, &with(1)), (5, &with(0)), (8, &with(0)), (9, &with(1))],
    );
    assert_eq!(found, ["BackupDone", "BackupDone", "BackupFailed", "BackupDone"]);
    let edited = Observed { stuck: Some("AGE_RECIPIENT is not known".to_owned()), ..with(1) };
    assert_eq!(reasons(&hourly(json!({"continuous": true})), &[(1, &edited)]), ["BackupFailed"]);
}

#[test]
fn every_pod_that_touches_a_store_has_its_identity_and_the_members_user() {
    let tolerations = json!([{"key": "etcd", "operator": "Exists"}]);
    let spec = json!({"podTemplate": {"runAsUser": 1001}, "placement": {"tolerations": tolerations}});
    let cluster: EtcdCluster = object("EtcdCluster", &spec, &json!({"members": [{"name": "main-0"}]}));
    let template = json!({"serviceAccountName": "backups", "metadata": {"labels": {"identity": "true"}}});
    let task =
        hourly(json!({"store": {"url": "gs://backups", "workloadIdentity": true, "podTemplate": template}}));
    let (installation, schedule) = (Installation::of("quorate:1"), task.schedule.as_ref().unwrap());
    let [check, _] = restore_test::test_pod_manifests(
        &task,
        "check",
        &cluster,
        &installation,
        &restore_test::backup(task.store.clone(), None),
    )
    .unwrap();
    let workloads =
        Workloads { task: &task, cluster: &cluster, installation: &installation, store: &StoreId::default() };
    let job = workloads.job("first");
    let follower = workloads.deployment(schedule);
    for pod in [&job["spec"]["template"], &follower["spec"]["template"], &check] {
        let spec = &pod["spec"];
        let found = json!([
            spec["serviceAccountName"],
            spec["securityContext"]["runAsUser"],
            spec["tolerations"],
            pod["metadata"]["labels"]["identity"]
        ]);
        assert_eq!(found, json!(["backups", 1001, tolerations, "true"]));
        assert!(spec.to_string().contains("QUORATE_WORKLOAD_IDENTITY"), "{spec}");
    }
}

#[test]
fn a_schedule_with_an_interval_has_no_starting_deadline() {
    let (cluster, installation) = (backed_up(0, "Healthy").cluster.unwrap(), Installation::of("quorate:1"));
    for (line, has_deadline) in [("@hourly", true), ("@every 1h", false)] {
        let task = hourly(json!({"schedule": line}));
        let workloads = Workloads {
            task: &task,
            cluster: &cluster,
            installation: &installation,
            store: &StoreId::default(),
        };
        let job = workloads.cron_job(task.schedule.as_ref().unwrap());
        assert_eq!(job["spec"]["startingDeadlineSeconds"].is_number(), has_deadline);
    }
}

#[test]
fn a_schedule_keeps_fourteen_days_unless_it_says_otherwise() {
    let installation = Installation::of("quorate:1");
    let cluster = object("EtcdCluster", &json!({}), &json!({}));
    for (spec, flag) in [(json!({}), "--keep-daily=14"), (json!({"keepDaily": 0}), "--keep-daily=0")] {
        let task = hourly(spec);
        let store = StoreId::default();
        let workloads =
            Workloads { task: &task, cluster: &cluster, installation: &installation, store: &store };
        let job = workloads.cron_job(task.schedule.as_ref().unwrap()).to_string();
        assert!(job.contains(flag), "{job}");
    }
}

#[test]
fn during_a_dispute_no_backup_is_deleted_or_made_of_a_discarded_member() {
    let (task, installation) = (hourly(json!({"keepDaily": 7})), Installation::of("quorate:1"));
    let members = |discarded: bool| json!([{"name": "main-0", "memberID": "a"}, {"name": "main-1", "memberID": "b", "discarded": discarded}]);
    let dispute =
        |discarded| json!({"since": "", "subject": "keys", "witnesses": 2, "members": members(discarded)});
    for (dispute, keeps, endpoints) in [(Value::Null, 2, 2), (dispute(false), 0, 2), (dispute(true), 0, 1)] {
        let cluster =
            object("EtcdCluster", &json!({}), &json!({"members": members(false), "dispute": dispute}));
        let schedule = task.schedule.as_ref().unwrap();
        let workloads = Workloads {
            task: &task,
            cluster: &cluster,
            installation: &installation,
            store: &StoreId::default(),
        };
        let job = workloads.cron_job(schedule).to_string();
        assert_eq!(job.matches("--keep").count(), keeps, "{job}");
        assert_eq!(job.contains("QUORATE_DISPUTE"), keeps == 0, "{job}");
        assert_eq!(job.contains("--tie"), (keeps, endpoints) == (0, 2), "{job}");
        for manifest in [job, workloads.deployment(schedule).to_string()] {
            assert_eq!(manifest.matches("--endpoints").count(), endpoints, "{manifest}");
            assert_eq!(manifest.contains("--endpoints=https://main-0."), endpoints == 1, "{manifest}");
        }
    }
}
