//! Under a policy that demands labels, the operator and an application with its etcd are installed by Helm, as the guide says.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::json;

use crate::alone_chart::scale_default_operator;
use crate::handover::old::{shell, try_shell};
use crate::manual::block;
use crate::support::{Story, eventually, kubectl, story_alone};

const POLICY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/company/policy.yaml");
const GUIDE: &str = "docs/guides/helm.md";
/// Helm's record of a release is an object, too.
const HELM_LABELS: &str = "--labels=team=shop,app.kubernetes.io/part-of=shop";
const CHILDREN: &str = "pods,pvc,services,configmaps,secrets,pdb,cronjobs,deployments";

#[tokio::test]
async fn an_application_installs_backs_up_restores_mirrors_and_upgrades_its_etcd() {
    story_alone("labels", async |story| {
        scale_default_operator(story, 0).await;
        let outcome = AssertUnwindSafe(Box::pin(under_the_policy(story))).catch_unwind().await;
        kubectl(&["delete", "--ignore-not-found", "-f", POLICY]);
        try_shell(story, "helm uninstall quorate --wait").await;
        scale_default_operator(story, 2).await;
        if let Err(panic) = outcome {
            std::panic::resume_unwind(panic);
        }
    })
    .await;
}

async fn under_the_policy(story: &Story) {
    let namespace = &story.namespace;
    shell(story, &format!("kubectl apply -f {POLICY}; kubectl label namespace {namespace} policy=labels"))
        .await;
    let is_refused =
        async || (!try_shell(story, "kubectl create configmap bare --dry-run=server").await.0).then_some(());
    eventually("the policy is active", is_refused).await;
    let operator = format!(
        "helm install quorate deploy/chart {HELM_LABELS} --wait --timeout=150s --values - \
         --set 'watchNamespaces={{{namespace}}},crds.enabled=false,aggregateRoles=false,podDisruptionBudget.enabled=true' \
         --set 'allowedEndpoints.enabled=true,allowedEndpoints.hosts={{*.north.example:2379}},allowedEndpoints.handoverNamespaces={{{namespace}}}' <<'END'\n{}\nEND",
        block(GUIDE, "commonLabels:")
    );
    shell(story, &operator).await;

    let chart = tempfile::tempdir().unwrap();
    let dependency = block(GUIDE, "dependencies:").replace(
        "oci://registry.example/charts",
        concat!("file://", env!("CARGO_MANIFEST_DIR"), "/deploy/cluster-chart"),
    );
    std::fs::write(
        chart.path().join("Chart.yaml"),
        format!("apiVersion: v2\nname: shop\nversion: 1.0.0\n{dependency}"),
    )
    .unwrap();
    std::fs::write(chart.path().join("values.yaml"), block(GUIDE, "etcd:")).unwrap();
    let chart = chart.path().display();
    let upgrade = async |values: &str| {
        let command = format!(
            "helm upgrade --install shop {chart} {HELM_LABELS} --reuse-values --wait --timeout=8m --set {values}"
        );
        shell(story, &command).await;
    };
    shell(story, &format!("helm dependency build --skip-refresh {chart}")).await;
    upgrade("etcd.name=main,etcd.backups.spec.continuous=true --set-string etcd.cluster.version=3.5").await;
    shell(story, "quorate ctl main --as shop -- put /shop/kept yes; quorate backup now main; quorate replace main main-1 --wait").await;
    shell(story, "quorate restore main --gives-up=$(kubectl get ec main -o jsonpath='{.status.clusterID}')")
        .await;
    story.healthy().await;
    mirror(story).await;
    upgrade("etcd.enabled=true --set-string etcd.cluster.version=3.6").await;
    let status = story.healthy().await;
    assert!(status.members.iter().all(|member| member.version.as_ref().unwrap().starts_with("3.6.")));
    assert!(shell(story, "quorate ctl main --as shop -- get /shop/kept").await.contains("yes"));

    let before = members(story).await;
    upgrade("etcd.commonLabels.team=bank").await;
    let former = format!(
        "kubectl get {CHILDREN} -o name -l 'team=shop,app.kubernetes.io/managed-by=quorate,!quorate.dev/mirror,quorate.dev/cluster!=standby'"
    );
    eventually("all objects have the new label", async || {
        shell(story, &former).await.trim().is_empty().then_some(())
    })
    .await;
    assert_eq!(members(story).await, before);
    limit_of_endpoints(story).await;
    shell(story, &format!("helm upgrade quorate deploy/chart {HELM_LABELS} --reuse-values --set 'allowedEndpoints.handoverNamespaces={{other}}'")).await;
    let give = r#"kubectl patch ec main --dry-run=server --type=merge --patch '{"spec": {"handover": {"goal": "Give", "clusterID": "1", "voters": 3, "peers": ["http://*.north.example:2379"]}}}'"#;
    eventually("a handover is refused", async || {
        try_shell(story, give).await.1.contains("not allowed in this namespace").then_some(())
    })
    .await;
}

async fn members(story: &Story) -> Vec<Option<String>> {
    let pods = story
        .api::<Pod>()
        .list(&ListParams::default().labels("quorate.dev/cluster=main,quorate.dev/member"))
        .await;
    pods.unwrap().iter().map(ResourceExt::uid).collect()
}

async fn mirror(story: &Story) {
    let script = "kubectl label --local -f deploy/examples/mirror-to-standby.yaml team=shop app.kubernetes.io/part-of=shop -o json | kubectl apply -f -
        kubectl wait etcdmirrors --all --for=condition=Ready --timeout=5m
        quorate ctl standby -- get /shop/kept";
    assert!(shell(story, script).await.contains("yes"));
}

async fn limit_of_endpoints(story: &Story) {
    for (endpoint, is_allowed) in [
        ("http://etcd-0.north.example:2379", true),
        ("http://etcd-0.north.example:2380", false),
        ("http://etcd-0.north.example.other.example:2379", false),
        ("http://etcd.db.svc:2379", false),
    ] {
        let metadata =
            json!({"name": "other", "labels": {"team": "shop", "app.kubernetes.io/part-of": "shop"}});
        let sites = json!([{"name": "a", "external": {"endpoints": [endpoint]}}, {"name": "b", "clusterRef": {"name": "standby"}}]);
        let handover = json!({"goal": "Try", "clusterID": "1", "voters": 3, "endpoints": [endpoint], "peers": ["http://*.north.example:2379"]});
        for (kind, spec) in [
            ("EtcdMirror", json!({"sites": sites, "active": "a"})),
            ("EtcdCluster", json!({"handover": handover, "tls": {"mode": "Disabled"}})),
        ] {
            let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec});
            let (accepted, said) =
                try_shell(story, &format!("echo '{object}' | kubectl create --dry-run=server -f -")).await;
            assert_eq!(accepted, is_allowed, "{kind} {endpoint}: {said}");
            assert_eq!(said.contains(&format!("may not connect to {endpoint}")), !is_allowed, "{said}");
        }
    }
}
