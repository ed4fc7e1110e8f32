//! The text that Prometheus scrapes: names and labels, and that deleted objects leave no series.

use std::collections::{BTreeMap, BTreeSet};

use expect_test::expect;
use quorate_etcd::defects::Defect;
use quorate_mirror::metrics::{METRICS, SWITCHOVER_READY};
use quorate_operator::backup::metrics::ScheduleSample;
use quorate_operator::cluster::metrics::ClusterSample;
use quorate_operator::metrics::{Metrics, ReconcileLabels};
use quorate_operator::mirror::metrics::MirrorSample;
use quorate_plan::versions::defects::KnownDefects;

fn sample() -> ClusterSample {
    let condition =
        |type_: &str, status: &str, reason: &str| (type_.to_owned(), status.to_owned(), reason.to_owned());
    ClusterSample {
        ready: true,
        access_enforced: Some(true),
        known: 3,
        healthy: 2,
        margin: 0,
        conditions: vec![
            condition("Ready", "True", "Healthy"),
            condition("QuorumSafe", "False", "OneFailureFromOutage"),
        ],
        db_size_bytes: Some(20_480),
        db_quota_bytes: Some(2_147_483_648),
        certificate_ends: BTreeMap::from([
            ("client", 1_800_000_000),
            ("member", 1_800_000_001),
            ("operator", 1_800_000_002),
        ]),
        repairs: BTreeMap::from([("DataDiffer".to_owned(), 2)]),
        ill: vec![["main-1", "node-b", "Disk"].map(str::to_owned)],
        defects: Some(KnownDefects {
            version: "3.6.16".parse().unwrap(),
            fixed_in: "3.6.18".parse().unwrap(),
            defects: vec![Defect::RangeBypassesAuth],
            affects_users: true,
        }),
    }
}

fn mirror() -> MirrorSample {
    MirrorSample {
        up: true,
        state: "Running",
        ready: true,
        lag_revisions: Some(7),
        lag_seconds: Some(0.5),
        lag_objective_seconds: Some(60),
        history_margin: Some(0.75),
        mismatched_keys: Some(0),
        conditions: vec![("Ready".to_owned(), "True".to_owned(), "Healthy".to_owned())],
    }
}

/// Metrics with at least one series of every name.
pub(crate) fn all() -> Metrics {
    let metrics = Metrics::new();
    metrics.leader.set(1);
    metrics.duration.observe(0.2);
    metrics
        .reconciles
        .get_or_create(&ReconcileLabels { kind: "EtcdCluster".to_owned(), result: "success" })
        .inc();
    metrics.set_sample("team", "main", &sample());
    metrics.set_sample(
        "team",
        "shop",
        &quorate_operator::users::UserSample { ready: true, enforced: true, size_bytes: 7 },
    );
    metrics.set_sample("team", "dc", &mirror());
    metrics.set_sample(
        "team",
        "main",
        &ScheduleSample {
            cluster: "main".to_owned(),
            ready: true,
            made: Some(1_800_000_000),
            due: Some(2),
            changes_kept: Some(true),
            retention_failed: false,
            store_too_small: false,
        },
    );
    metrics
}

/// The series of mirrors, without the lines for help and type.
fn of_mirrors(metrics: &Metrics) -> String {
    let text = metrics.text().unwrap();
    let lines = text.lines().filter(|line| line.starts_with("quorate_mirror"));
    lines.fold(String::new(), |text, line| text + line + "\n")
}

#[test]
fn a_mirror_has_these_series_and_unknown_values_are_absent() {
    let metrics = all();
    expect![[r#"
        quorate_mirror_up{namespace="team",name="dc"} 1
        quorate_mirror_state{namespace="team",name="dc",state="Running"} 1
        quorate_mirror_ready{namespace="team",name="dc"} 1
        quorate_mirror_lag_revisions{namespace="team",name="dc"} 7
        quorate_mirror_lag_seconds{namespace="team",name="dc"} 0.5
        quorate_mirror_lag_objective_seconds{namespace="team",name="dc"} 60
        quorate_mirror_history_margin_ratio{namespace="team",name="dc"} 0.75
        quorate_mirror_mismatched_keys{namespace="team",name="dc"} 0
        quorate_mirror_condition{namespace="team",name="dc",type="Ready",status="True",reason="Healthy"} 1
    "#]]
    .assert_eq(&of_mirrors(&metrics));
    let paused = MirrorSample { state: "Paused", lag_objective_seconds: Some(60), ..MirrorSample::default() };
    metrics.set_sample("team", "dc", &paused);
    expect![[r#"
        quorate_mirror_up{namespace="team",name="dc"} 0
        quorate_mirror_state{namespace="team",name="dc",state="Paused"} 1
        quorate_mirror_ready{namespace="team",name="dc"} 0
        quorate_mirror_lag_objective_seconds{namespace="team",name="dc"} 60
    "#]]
    .assert_eq(&of_mirrors(&metrics));
    metrics.forget("EtcdMirror", "team", "dc");
    assert_eq!(of_mirrors(&metrics), "");
}

/// A dashboard or an alert finds a metric before the first object exists.
#[test]
fn a_kind_without_objects_has_its_metrics() {
    let metrics = Metrics::new();
    metrics.introduce::<MirrorSample>();
    assert!(metrics.text().unwrap().contains("# TYPE quorate_mirror_up gauge"));
    assert_eq!(of_mirrors(&metrics), "");
}

/// The series of clusters, without the lines for help and type.
fn of_clusters(metrics: &Metrics) -> String {
    let text = metrics.text().unwrap();
    let lines = text.lines().filter(|line| line.starts_with("quorate_cluster"));
    lines.fold(String::new(), |text, line| text + line + "\n")
}

#[test]
fn a_cluster_has_these_series() {
    expect![[r#"
        quorate_cluster_ready{namespace="team",name="main"} 1
        quorate_cluster_members{namespace="team",name="main",state="known"} 3
        quorate_cluster_members{namespace="team",name="main",state="healthy"} 2
        quorate_cluster_member_ill{namespace="team",name="main",member="main-1",member_node="node-b",cause="Disk"} 1
        quorate_cluster_quorum_margin{namespace="team",name="main"} 0
        quorate_cluster_access_enforced{namespace="team",name="main"} 1
        quorate_cluster_condition{namespace="team",name="main",type="Ready",status="True",reason="Healthy"} 1
        quorate_cluster_condition{namespace="team",name="main",type="QuorumSafe",status="False",reason="OneFailureFromOutage"} 1
        quorate_cluster_db_bytes{namespace="team",name="main",type="size"} 20480
        quorate_cluster_db_bytes{namespace="team",name="main",type="quota"} 2147483648
        quorate_cluster_cert_expiry_timestamp_seconds{namespace="team",name="main",use="client"} 1800000000
        quorate_cluster_cert_expiry_timestamp_seconds{namespace="team",name="main",use="member"} 1800000001
        quorate_cluster_cert_expiry_timestamp_seconds{namespace="team",name="main",use="operator"} 1800000002
        quorate_cluster_repairs_total{namespace="team",name="main",cause="DataDiffer"} 2
        quorate_cluster_repairs_total{namespace="team",name="main",cause="DataUnusable"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="VolumeLost"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="MemberDown"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="MemberSlow"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="MemberCrashed"} 0
        quorate_cluster_known_defect{namespace="team",name="main",defect="RangeBypassesAuth",etcd_version="3.6.16",fixed_in="3.6.18",affects_users="true"} 1
    "#]].assert_eq(&of_clusters(&all()));
}

#[test]
fn a_new_sample_replaces_all_earlier_series() {
    let metrics = all();
    let lost = ClusterSample {
        margin: -1,
        conditions: vec![("Ready".to_owned(), "False".to_owned(), "QuorumLost".to_owned())],
        ..ClusterSample::default()
    };
    metrics.set_sample("team", "main", &lost);
    expect![[r#"
        quorate_cluster_ready{namespace="team",name="main"} 0
        quorate_cluster_members{namespace="team",name="main",state="known"} 0
        quorate_cluster_members{namespace="team",name="main",state="healthy"} 0
        quorate_cluster_quorum_margin{namespace="team",name="main"} -1
        quorate_cluster_condition{namespace="team",name="main",type="Ready",status="False",reason="QuorumLost"} 1
        quorate_cluster_repairs_total{namespace="team",name="main",cause="DataDiffer"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="DataUnusable"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="VolumeLost"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="MemberDown"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="MemberSlow"} 0
        quorate_cluster_repairs_total{namespace="team",name="main",cause="MemberCrashed"} 0
    "#]].assert_eq(&of_clusters(&metrics));
}

#[test]
fn a_deleted_cluster_leaves_no_series_and_the_others_stay() {
    let metrics = all();
    let before = of_clusters(&metrics);
    metrics.set_sample("team", "other", &sample());
    metrics.set_sample("another-team", "main", &sample());
    metrics.forget("EtcdCluster", "team", "other");
    metrics.forget("EtcdCluster", "another-team", "main");
    assert_eq!(of_clusters(&metrics), before);
    metrics.forget("EtcdCluster", "team", "main");
    assert_eq!(of_clusters(&metrics), "");
}

#[test]
fn the_reference_is_current() {
    let text = all().text().unwrap();
    let comments =
        |mark: &'static str| text.lines().filter_map(move |line| line.strip_prefix(mark)?.split_once(' '));
    let operator: BTreeMap<&str, String> = comments("# HELP ")
        .zip(comments("# TYPE "))
        .map(|((name, help), (_, kind))| {
            let labels = Vec::from_iter(labels(&text, name)).join(", ");
            (
                name,
                format!(
                    "| `{name}{}` | {kind} | {labels} | {help} |\n",
                    if kind == "counter" { "_total" } else { "" }
                ),
            )
        })
        .collect();
    let agent: Vec<String> = METRICS
        .iter()
        .map(|(name, kind, help, _)| (*name, *kind, *help))
        .chain([(SWITCHOVER_READY.0, "gauge", SWITCHOVER_READY.1)])
        .map(|(name, kind, help)| format!("| `quorate_mirror_{name}` | {kind} | {help} |\n"))
        .collect();
    let page = format!(
        "The operator serves `/metrics` on port 8080. Only the leader exports the metrics of clusters, mirrors and backups; the other replica has\n\
         `quorate_leader 0`. Labels never contain keys or UIDs, and deleted objects leave no series. [monitoring.md](../guides/monitoring.md) covers scraping.\n\n\
         | metric | type | labels | meaning |\n|---|---|---|---|\n{}\n\
         ## Mirror agents\n\n\
         `quorate mirror` and the agent of an EtcdMirror (port 8080) export these. The chart's PodMonitor adds the EtcdMirror's `namespace` and `name`.\n\n\
         | metric | type | meaning |\n|---|---|---|\n{}\n\
         ## Continuous backups\n\n\
         `quorate backup follow --listen`, and the Pod of a continuous schedule (port 8080), export the time of the last stored state as\n\
         `quorate_backup_changes_kept_timestamp_seconds`.\n",
        operator.into_values().collect::<String>(),
        agent.concat()
    );
    crate::reference::check("metrics.md", "Metrics", "the metrics' help texts", &page);
}

/// The labels of a metric's series, without a histogram's own label `le`.
fn labels(text: &str, name: &str) -> BTreeSet<String> {
    let series = text.lines().filter(|line| line.starts_with(name));
    let inside = series.filter_map(|line| Some(line.split_once('{')?.1.split_once('}')?.0));
    let pairs = inside.flat_map(|labels| labels.split("\","));
    let names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0.to_owned()));
    names.filter(|label| label != "le").collect()
}
