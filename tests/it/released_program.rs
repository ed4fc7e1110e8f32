//! A program that was written against the library of 0.2.0. The expected text is what it prints with that release.

#![allow(deprecated, reason = "it uses the released paths")]

use quorate::api::{EtcdBackupSchedule, EtcdCluster};
use quorate::operator::backup::task::Asks as _;
use quorate::operator::cluster::desired::Desired;
use quorate::operator::installation::Installation;
use quorate::operator::{backup, cluster, manifest, snapshots};
use serde_json::json;

const RELEASED: &str = r#""65df853d5088579d"
{"app.kubernetes.io/managed-by":"quorate","app.kubernetes.io/name":"etcd","quorate.dev/cluster":"main","quorate.dev/cluster-uid":"u1"}
"main-trial"
{"fsGroup":65532,"runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
[{"fsGroup":7,"runAsGroup":7,"runAsNonRoot":true,"runAsUser":7,"seccompProfile":{"type":"RuntimeDefault"}},[{"name":"pull"}],{"name":"A","value":"b"}]
"59438c6e0b5610e3"
"1,234,567"
"19700101T000000Z"
"/a%FF"
1
[5400,null,null]
"#;

fn output() -> String {
    let object = |kind: &str, spec| {
        let metadata = json!({"name": "main", "namespace": "shop", "uid": "u1"});
        json!({"apiVersion": "quorate.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
    };
    let etcd: EtcdCluster =
        serde_json::from_value(object("EtcdCluster", json!({"version": "3.6.16"}))).unwrap();
    let spec =
        json!({"clusterRef": {"name": "main"}, "schedule": "@daily", "store": {"claimName": "backups"}});
    let schedule: EtcdBackupSchedule = serde_json::from_value(object("EtcdBackupSchedule", spec)).unwrap();
    let installation = Installation::of("quorate:1");
    let desired = Desired::of(&etcd, &installation).unwrap();
    let job = backup::manifests::job(&schedule.task(), &etcd, &installation, "first");
    let mut pod = json!({"metadata": {"labels": {}}, "spec": {}});
    snapshots::gather(&mut pod, &schedule.spec.store);
    let lines = [
        json!(cluster::settings::hash(&desired)),
        json!(cluster::manifests::labels(&desired)),
        cluster::manifests::trial::trial(&desired, "main-0", None)["metadata"]["name"].clone(),
        job["spec"]["template"]["spec"]["securityContext"].clone(),
        json!([
            manifest::run_as(Some(7)),
            manifest::secrets(&["pull".to_owned()]),
            snapshots::variable("A", "b")
        ]),
        json!(manifest::digest(&pod.to_string())),
        json!(quorate::operator::mirror::status::thousands(1_234_567)),
        json!(quorate::backup::series::stamp(0)),
        json!(quorate::mirror::text::shown(b"/a\xff")),
        json!(quorate::etcd::quorum::margin(5, 4)),
        json!(
            ["1h30m", "500ms", "1d"]
                .map(|text| quorate::api::duration::parse_duration(text).ok().map(|time| time.as_secs()))
        ),
    ];
    lines.map(|line| line.to_string() + "\n").concat()
}

#[test]
fn a_program_of_the_last_release_prints_the_same() {
    // No snapshot test, so that UPDATE_EXPECT cannot change what the release printed.
    assert_eq!(output(), RELEASED);
}
