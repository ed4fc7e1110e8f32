//! The chart for one cluster passes its specs through. `tests/e2e/company` installs it as the dependency of an application.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::chart::helm;
use crate::manifests::{documents, path};

fn render(values: &Value) -> Result<BTreeMap<String, Value>, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values.to_string()).unwrap();
    let (chart, file) = (path("deploy/cluster-chart"), file.path().to_str().unwrap());
    helm(&["template", "shop", chart.to_str().unwrap(), "--namespace=db", "--values", file])
        .map(|text| documents(&text))
}

#[test]
fn by_default_there_is_one_cluster_with_the_name_that_bitnamis_chart_gives() {
    let all = render(&json!({"enabled": true, "global": {}})).unwrap();
    assert_eq!(all.keys().collect::<Vec<_>>(), ["EtcdCluster db shop-etcd"]);
    assert_eq!(all["EtcdCluster db shop-etcd"]["spec"], json!({}));
    let chart = path("deploy/cluster-chart");
    helm(&["lint", "--strict", chart.to_str().unwrap()]).unwrap();
    let version = format!("\nversion: {}\nappVersion: v{0}\n", env!("CARGO_PKG_VERSION"));
    assert!(std::fs::read_to_string(chart.join("Chart.yaml")).unwrap().contains(&version));
}

#[test]
fn specs_arrive_unchanged_and_every_object_has_the_common_metadata() {
    let cluster = json!({"version": "3.6", "quotaBackend": 2_147_483_648_u64, "extraArgs": {"a": "{{ on }}"}, "paused": false});
    let all = render(&json!({
        "name": "main",
        "commonLabels": {"cost": "7"},
        "commonAnnotations": {"note": "a: b"},
        "cluster": cluster,
        "users": {"app": {"password": false, "permissions": [{"prefix": "/ü/"}]}},
        "backups": {"enabled": true, "spec": {"keep": 3}},
        "networkPolicy": {"enabled": true},
    }))
    .unwrap();
    assert_eq!(all.len(), 5, "{:?}", all.keys());
    for (name, object) in &all {
        assert_eq!(object["metadata"]["labels"], json!({"cost": "7"}), "{name}");
        assert_eq!(object["metadata"]["annotations"]["note"], "a: b", "{name}");
    }
    let main = json!({"name": "main"});
    let mut with_consent = cluster;
    with_consent["access"] = json!({"namespaces": [{"name": "db", "prefixes": ["/ü/"]}]});
    with_consent["auth"]["enabled"] = json!(true);
    assert_eq!(all["EtcdCluster db main"]["spec"], with_consent);
    with_consent["auth"]["enabled"] = json!(false);
    let users = json!({"app": {"permissions": [{"prefix": "/other/"}]}});
    let own_consent = render(&json!({"cluster": with_consent, "users": users})).unwrap();
    assert_eq!(own_consent["EtcdCluster db shop-etcd"]["spec"], with_consent);
    let user = json!({"clusterRef": main, "password": false, "permissions": [{"prefix": "/ü/"}]});
    assert_eq!(all["EtcdUser db app"]["spec"], user);
    let schedule = json!({"clusterRef": main, "keep": 3, "store": {"claimName": "main-backups"}});
    assert_eq!(all["EtcdBackupSchedule db main"]["spec"], schedule);
    let claim = &all["PersistentVolumeClaim db main-backups"];
    assert_eq!(claim["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");
}

#[test]
fn a_bucket_needs_no_volume_and_values_of_bitnamis_chart_are_refused() {
    let all = render(&json!({"backups": {"enabled": true, "spec": {"store": {"url": "s3://backups/shop"}}}}))
        .unwrap();
    assert_eq!(
        all.keys().collect::<Vec<_>>(),
        ["EtcdBackupSchedule db shop-etcd", "EtcdCluster db shop-etcd"]
    );
    for wrong in [json!({"replicaCount": 3}), json!({"users": {"app": {"clusterRef": {"name": "other"}}}})] {
        assert!(render(&wrong).is_err_and(|said| said.contains("schema")), "{wrong}");
    }
}
