//! How GitOps tools judge every status that the operator writes.

use jiff::Timestamp;
use quorate::api::EtcdCluster;
use quorate::api::cluster::EtcdClusterStatus;
use quorate_etcd::error::MemberError;
use quorate_fakes::gitops::{argo, kstatus};
use quorate_fixtures::{healthy, nothing, pod};
use quorate_plan::desired::Desired;
use quorate_plan::installation::Installation;
use quorate_plan::observed::Observed;
use quorate_plan::rules::plan;
use quorate_plan::status::{before_record, recorded, status};
use serde_json::{Value, json};

fn object(spec: &Value, deleting: bool) -> EtcdCluster {
    let mut metadata = json!({"name": "main", "namespace": "test", "uid": "uid-of-ours", "generation": 3});
    if deleting {
        metadata["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    }
    let mut spec = spec.clone();
    spec["tls"] = json!({"mode": "Disabled"});
    let object = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": metadata, "spec": spec,
    });
    serde_json::from_value(object).unwrap()
}

/// The object with the status that the operator writes for these observations, `minutes` after its first one.
fn with_status(spec: &Value, observed: &Observed, minutes: i64) -> Value {
    let mut object = object(spec, false);
    let desired = Desired::of(&object, &Installation::of("quorate:test")).unwrap();
    let findings = plan(&desired, observed).findings;
    let begin = Timestamp::UNIX_EPOCH;
    let first = status(&EtcdClusterStatus::default(), &desired, observed, &findings, begin);
    let now = begin + jiff::Span::new().minutes(minutes);
    object.status = Some(status(&first, &desired, observed, &findings, now));
    serde_json::to_value(&object).unwrap()
}

fn health(object: &Value) -> (&'static str, String) {
    (kstatus(object), argo(object).0)
}

#[test]
fn a_new_object_is_in_progress() {
    let mut new = serde_json::to_value(object(&json!({}), false)).unwrap();
    assert_eq!(argo(&new), ("Progressing".to_owned(), "Waiting for the operator".to_owned()));
    new["status"] = json!({"observedGeneration": -1});
    assert_eq!(health(&new), ("InProgress", "Progressing".to_owned()));
}

#[test]
fn an_edit_is_in_progress_until_the_operator_has_seen_it() {
    let mut edited = with_status(&json!({}), &healthy(), 0);
    assert_eq!(health(&edited), ("Current", "Healthy".to_owned()));
    edited["metadata"]["generation"] = 4.into();
    assert_eq!(health(&edited), ("InProgress", "Progressing".to_owned()));
}

/// The operator may act only seconds after it has written the record. A tool that waits must not go on in between.
#[test]
fn a_cluster_is_in_progress_between_a_record_and_its_action() {
    let mut object = object(&json!({}), false);
    let desired = Desired::of(&object, &Installation::of("quorate:test")).unwrap();
    let finished = with_status(&json!({}), &healthy(), 0);
    let finished: EtcdClusterStatus = serde_json::from_value(finished["status"].clone()).unwrap();
    let edited = EtcdClusterStatus { observed_generation: Some(2), ..finished };
    for before in [EtcdClusterStatus::default(), edited] {
        object.status = Some(recorded(&before, &desired, &healthy().record));
        let object = serde_json::to_value(&object).unwrap();
        assert_eq!(health(&object), ("InProgress", "Progressing".to_owned()), "{}", object["status"]);
    }
}

#[test]
fn a_record_changes_no_condition_but_ready_and_that_only_if_no_member_serves() {
    let stored = with_status(&json!({}), &healthy(), 0)["status"].clone();
    let stored: EtcdClusterStatus = serde_json::from_value(stored).unwrap();
    let mut observed = healthy();
    assert_eq!(before_record(&stored, &observed, Timestamp::UNIX_EPOCH), stored);

    observed.survey.values_mut().flatten().for_each(|answer| answer.quorum = None);
    let written = before_record(&stored, &observed, Timestamp::UNIX_EPOCH);
    let changed = written.conditions.iter().filter(|condition| !stored.conditions.contains(condition));
    let changed: Vec<_> = changed.map(|one| (one.type_.as_str(), one.status.as_str())).collect();
    assert_eq!((changed, written.conditions.len()), (vec![("Ready", "False")], stored.conditions.len()));
    assert_eq!(written.summary.unwrap(), "MemberDown: No member can read with quorum.");
}

#[test]
fn a_first_start_is_in_progress_and_fails_after_its_deadline() {
    assert_eq!(health(&with_status(&json!({}), &nothing(), 1)), ("InProgress", "Progressing".to_owned()));
    assert_eq!(health(&with_status(&json!({}), &nothing(), 16)), ("Failed", "Degraded".to_owned()));
}

#[test]
fn a_member_without_a_node_is_a_failure_with_the_operators_message() {
    let mut observed = healthy();
    observed.survey.remove("main-2");
    let waits = quorate_plan::observed::member_pod::MemberPod {
        phase: "Pending".to_owned(),
        ready: false,
        running: false,
        ran: false,
        unschedulable: Some("0/3 nodes are available".to_owned()),
        ..pod("main-2")
    };
    observed.pods.insert("main-2".to_owned(), waits);
    let object = with_status(&json!({}), &observed, 0);
    assert_eq!(health(&object), ("Failed", "Degraded".to_owned()));
    let message = argo(&object).1;
    assert!(message.starts_with("main-2 finds no node: 0/3 nodes are available."), "{message}");
}

#[test]
fn a_member_that_is_down_is_in_progress_and_a_pause_is_no_failure() {
    let mut observed = healthy();
    observed.survey.insert("main-2".to_owned(), Err(MemberError::other("connection refused")));
    assert_eq!(health(&with_status(&json!({}), &observed, 0)), ("InProgress", "Progressing".to_owned()));
    let (verdict, shown) = health(&with_status(&json!({"paused": true}), &healthy(), 0));
    assert_eq!((verdict, shown.as_str()), ("Current", "Suspended"));
}

/// Otherwise Flux waits until its deadline, and Argo CD calls the cluster degraded.
#[test]
fn a_cluster_that_sleeps_is_finished_and_never_ready() {
    let stopping = with_status(&json!({"state": "Hibernated"}), &healthy(), 0);
    assert_eq!(health(&stopping), ("InProgress", "Progressing".to_owned()));
    let mut hibernated = healthy();
    hibernated.pods.clear();
    hibernated.survey.clear();
    for spec in [json!({"state": "Hibernated"}), json!({"state": "Hibernated", "paused": true})] {
        let object = with_status(&spec, &hibernated, 60);
        assert_eq!(health(&object), ("Current", "Suspended".to_owned()), "{object}");
        let conditions = object["status"]["conditions"].as_array().unwrap();
        // `kubectl wait --for=condition=Ready` succeeds only if there is one.
        assert!(conditions.iter().all(|condition| condition["type"] != "Ready"), "{object}");
    }
}

#[test]
fn an_unusable_spec_is_a_failure() {
    let mut object = object(&json!({"version": "3.4.1"}), false);
    let error = Desired::of(&object, &Installation::of("quorate:test")).unwrap_err();
    let before = EtcdClusterStatus::default();
    let status = quorate_plan::status::invalid(&before, &object, &error, Timestamp::UNIX_EPOCH);
    object.status = Some(status);
    assert_eq!(health(&serde_json::to_value(&object).unwrap()), ("Failed", "Degraded".to_owned()));
}

#[test]
fn folders_in_the_examples_for_argo_cd_and_flux_exist() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = 0;
    for file in ["argocd/applications.yaml", "flux/kustomizations.yaml", "flux/operator/release.yaml"] {
        let text = std::fs::read_to_string(root.join("deploy").join(file)).unwrap();
        for part in text.split("\n---\n") {
            let object = quorate_fakes::schema::yaml(part);
            let folder = ["/spec/source/path", "/spec/path", "/spec/chart/spec/chart"];
            for folder in folder.iter().filter_map(|pointer| object.pointer(pointer)?.as_str()) {
                // The user's own repository has the clusters.
                assert!(folder == "./clusters" || root.join(folder).is_dir(), "{file}: there is no {folder}");
                folders += 1;
            }
        }
    }
    assert_eq!(folders, 5);
}

/// The rules of kstatus, taken from its own tests.
#[test]
fn the_port_of_kstatus_follows_its_rules() {
    let of = |status: Value| kstatus(&json!({"metadata": {"generation": 1}, "status": status}));
    let with = |conditions: &[(&str, &str)]| {
        let conditions: Vec<Value> =
            conditions.iter().map(|(type_, status)| json!({"type": type_, "status": status})).collect();
        of(json!({"observedGeneration": 1, "conditions": conditions}))
    };
    assert_eq!(kstatus(&json!({"metadata": {}})), "Current", "an object without a status");
    assert_eq!(of(json!({})), "Current", "without observedGeneration the generation does not matter");
    assert_eq!(of(json!({"observedGeneration": 2})), "InProgress");
    assert_eq!(with(&[("Reconciling", "True"), ("Stalled", "True")]), "InProgress");
    assert_eq!(with(&[("Stalled", "True"), ("Reconciling", "True")]), "Failed");
    assert_eq!(with(&[("Reconciling", "False"), ("Stalled", "False"), ("Ready", "True")]), "Current");
    assert_eq!((with(&[("Ready", "False")]), with(&[("Ready", "Unknown")])), ("InProgress", "InProgress"));
    let deleted = json!({"metadata": {"generation": 1, "deletionTimestamp": "2026-01-01T00:00:00Z"}});
    assert_eq!(kstatus(&deleted), "Terminating");
}
