//! What platforms ask of members: sidecars, variables, labels, a fixed port, and an etcdctl that works in the Pod.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use kube::ResourceExt;
use serde_json::json;

use crate::support::{eventually, kubectl, processes, story};

#[tokio::test]
async fn members_get_what_the_spec_adds_to_pods_volumes_and_the_service() {
    story("platform", async |story| {
        let namespace = story.namespace.as_str();
        kubectl(&["-n", namespace, "create", "serviceaccount", "members"]);
        let sidecar = json!({
            "name": "gateway",
            "image": "gcr.io/etcd-development/etcd:v3.6.18",
            "command": ["/usr/local/bin/etcd", "gateway", "start", "--endpoints=127.0.0.1:2379"],
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        });
        let service = json!({"type": "LoadBalancer", "nodePort": 30079, "sourceRanges": ["192.0.2.0/24"]});
        story
            .create(json!({
                "replicas": 1,
                "resources": {"limits": {"memory": "500Mi"}},
                "storage": {"metadata": {"labels": {"team": "storage"}}},
                "access": {"service": service},
                "podTemplate": {
                    "serviceAccountName": "members",
                    "env": [{"name": "GOGC", "value": "50"}],
                    "sidecars": [sidecar],
                    "volumes": [{"name": "scratch", "emptyDir": {}}],
                    "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
                },
            }))
            .await;
        story.healthy().await;
        let pod = story.pod("main-0").await.unwrap();
        let etcd = processes(&pod.uid().unwrap(), "--data-dir").into_iter();
        let variables: String =
            etcd.map(|process| std::fs::read_to_string(process.join("environ")).unwrap()).collect();
        let limit = format!("GOMEMLIMIT={}\0", 400 << 20);
        assert!(variables.contains(&limit) && variables.contains("GOGC=50\0"), "{variables:?}");
        assert_eq!(pod.spec.unwrap().service_account_name.as_deref(), Some("members"));
        kubectl(&[
            "-n",
            namespace,
            "exec",
            "main-0",
            "--",
            "/usr/local/bin/etcdctl",
            "snapshot",
            "save",
            "/scratch/db",
        ]);
        let endpoints = kubectl(&[
            "-n",
            namespace,
            "get",
            "cm",
            "main-connection",
            "-o",
            "jsonpath={.data.memberEndpoints}",
        ]);
        assert_eq!(endpoints, format!("https://main-0.main-peers.{namespace}.svc:2379"));
        let service = async || story.api::<Service>().get("main").await.unwrap().spec.unwrap();
        assert_eq!(service().await.ports.unwrap()[0].node_port, Some(30079));
        assert_eq!(service().await.load_balancer_source_ranges.unwrap(), ["192.0.2.0/24"]);

        story
            .patch(json!({
                "storage": {"metadata": {"annotations": {"example.com/owner": "platform"}}},
                "access": {"service": {"type": "ClusterIP", "nodePort": null, "sourceRanges": null}},
                "podTemplate": {"env": null},
            }))
            .await;
        let restarted = async || story.pod("main-0").await.filter(|new| new.uid() != pod.metadata.uid);
        eventually("the member has restarted", restarted).await;
        story.healthy().await;
        assert_eq!(
            (service().await.type_.as_deref(), service().await.load_balancer_source_ranges),
            (Some("ClusterIP"), None)
        );
        let claim = story.api::<PersistentVolumeClaim>().get("main-0").await.unwrap();
        assert_eq!(
            [&claim.labels()["team"], &claim.annotations()["example.com/owner"]],
            ["storage", "platform"]
        );
        let warnings = kubectl(&["-n", namespace, "get", "events", "-o", "jsonpath={.items[*].reason}"]);
        assert!(
            !warnings.contains("QuorumLost") && !warnings.contains("Unreachable"),
            "a planned stop: {warnings}"
        );
    })
    .await;
}

#[tokio::test]
async fn an_edit_cures_a_sidecar_that_never_starts() {
    story("sidecar", async |story| {
        let security = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        let sidecar = json!({"name": "typo", "image": "registry.example/typo", "imagePullPolicy": "Never", "securityContext": security});
        story.create(json!({"podTemplate": {"sidecars": [sidecar]}})).await;
        story.condition("AllMembersHealthy", "Healthy").await;
        story.patch(json!({"podTemplate": null})).await;
        story.healthy().await;
    })
    .await;
}
