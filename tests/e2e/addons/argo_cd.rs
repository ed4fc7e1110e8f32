//! Argo CD syncs, heals and prunes Quorate's objects. What the operator does by itself is never a difference to Git.

use std::time::Duration;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use quorate::api::EtcdCluster;
use quorate::api::schema::all_crds;
use quorate_real_etcd::programs::{Running, own_addresses};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::repository::Repository;
use super::{apply, command, install, read};
use crate::handover::old::shell;
use crate::support::{Story, eventually, kubectl, measured, story};

/// Argo CD compares again at this interval.
const RESYNC: Duration = Duration::from_secs(3);

#[tokio::test]
async fn no_diff_lasts_through_a_repair_a_replacement_and_a_switchover() {
    story("argo", async |story| {
        let argo = ArgoCd::start(story);
        let cluster = |name: &str, spec: Value| {
            json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": name}, "spec": spec}).to_string()
        };
        argo.commit("main", Some(&cluster("main", json!({"repair": {"maxPerHour": 5}}))), "Healthy").await;
        assert_eq!(story.status().await.ready.as_deref(), Some("3/3"), "Argo CD has waited for the members");
        story.write("kept-", 10).await;
        argo.commit("backup", Some(&read("deploy/examples/backup.yaml")), "Healthy").await;

        story.patch(json!({"repair": {"maxPerHour": 2}})).await;
        let is_healed = async || (json!(story.cluster().await.spec)["repair"]["maxPerHour"] == 5).then_some(());
        eventually("Argo CD has reverted the edit", is_healed).await;

        argo.stays_synced(async {
            shell(story, "kubectl delete pvc main-1 --wait=false; kubectl delete pod main-1").await;
            is_replaced(story, "main-1").await;
        })
        .await;
        let members = story.healthy().await.members;
        let replacement = read("deploy/examples/replacement.yaml").replace("91bc3c398fb3c146", members[0].member_id.as_ref().unwrap());
        argo.commit("replacement", Some(&replacement), "Healthy").await;
        argo.stays_synced(is_replaced(story, &members[0].name)).await;

        let mirror = read("deploy/examples/mirror-to-standby.yaml") + "  fence: {mode: Manual}\n";
        argo.commit("mirror", Some(&mirror), "Healthy").await;
        argo.commit("mirror", Some(&mirror.replace("active: south", "active: north")), "Healthy").await;
        argo.stays_synced(async {
            shell(story, "kubectl wait configmap/dc-active --for=jsonpath='{.data.site}'=north --timeout=2m").await;
        })
        .await;
        assert!(shell(story, "quorate ctl standby -- get kept-9").await.contains("kept-9"));

        let nowhere = json!({"replicas": 1, "progressDeadline": "1m", "placement": {"nodeSelector": {"example.com/no-such": "node"}}});
        argo.commit("broken", Some(&cluster("broken", nowhere)), "Degraded").await;
        argo.commit("broken", None, "Healthy").await;
        argo.commit("mirror", None, "Healthy").await;
        assert!(story.api::<EtcdCluster>().get_opt("standby").await.unwrap().is_none());
        let claim = story.api::<PersistentVolumeClaim>().get("standby-0").await.unwrap();
        assert!(claim.metadata.deletion_timestamp.is_none(), "the volumes are not pruned");
        measured("Argo CD synced, healed and pruned, and saw no diff through a repair, a replacement and a switchover");
    })
    .await;
}

async fn is_replaced(story: &Story, member: &str) {
    let is_gone = async || {
        let status = story.status().await;
        (status.ready.as_deref() == Some("3/3") && status.members.iter().all(|one| one.name != member))
            .then_some(())
    };
    eventually(&format!("{member} is replaced"), is_gone).await;
}

struct ArgoCd<'a> {
    story: &'a Story,
    _processes: [Running; 3],
    _files: TempDir,
    repository: Repository,
}

impl<'a> ArgoCd<'a> {
    fn start(story: &'a Story) -> Self {
        let (namespace, files, repository) = (&story.namespace, TempDir::new().unwrap(), Repository::start());
        let mut controller = install("argocd");
        let health = all_crds().into_iter().map(|crd| {
            (
                format!("resource.customizations.health.quorate.dev_{}", crd.spec.names.kind),
                json!(read("deploy/argocd/health.lua")),
            )
        });
        let metadata = |name: &str| json!({"name": name, "labels": {"app.kubernetes.io/part-of": "argocd"}});
        let destination = json!({"server": "https://kubernetes.default.svc", "namespace": namespace});
        let objects = [
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata("argocd-cm"), "data": health.collect::<Value>()}),
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata("argocd-secret"), "stringData": {"server.secretkey": "test"}}),
            json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": {"name": "default"},
                "spec": {"sourceRepos": [repository.url], "destinations": [destination]}}),
            // It has the name of the cluster, as it does with the chart.
            json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "main"}, "spec": {
                "project": "default",
                "source": {"repoURL": repository.url, "targetRevision": "main", "path": "."},
                "destination": destination,
                "syncPolicy": {"automated": {"selfHeal": true, "prune": true}, "syncOptions": ["ServerSideApply=true"]},
            }}),
        ];
        repository.commit("begin");
        apply(story, &objects.map(|object| object.to_string()).join("\n"));

        let [cache, source] = own_addresses();
        let common =
            [format!("--redis={cache}"), "--metrics-port=0".to_owned(), "--loglevel=error".to_owned()];
        let variables = [("ARGOCD_FAKE_IN_CLUSTER", "true"), ("ARGOCD_GPG_ENABLED", "false")];
        let mut server = command("argocd");
        server.arg("repo-server").args(&common).args(["--disable-tls", "--revision-cache-expiration=1s"]);
        server.args([format!("--address={}", source.ip()), format!("--port={}", source.port())]);
        server.arg(format!("--metrics-address={}", source.ip()));
        server.env("TMPDIR", files.path()).env("ARGOCD_ASK_PASS_SOCK", files.path().join("askpass"));
        controller.arg("controller").args(&common).args([
            "--namespace",
            namespace,
            "--repo-server-plaintext",
        ]);
        controller.args([format!("--repo-server={source}"), format!("--app-resync={}", RESYNC.as_secs())]);
        controller.arg("--app-resync-jitter=0").env("TMPDIR", files.path());
        let processes = [
            Running::start(command("argocd").args(["cache", &cache.to_string()])),
            Running::start(server.envs(variables)),
            Running::start(controller.envs(variables)),
        ];
        Self { story, _processes: processes, _files: files, repository }
    }

    fn status(&self) -> Value {
        let application = kubectl(&["get", "-n", &self.story.namespace, "application/main", "-o", "json"]);
        serde_json::from_str::<Value>(&application).unwrap()["status"].take()
    }

    /// Writes or removes a file, and waits until Argo CD has synced that commit and reports this health.
    async fn commit(&self, name: &str, text: Option<&str>, health: &str) {
        let (commit, mut last) = (self.repository.commit_file(name, text), String::new());
        // The stand-in for Redis lets nothing expire, so the branch is resolved again only on request.
        kubectl(&[
            "annotate",
            "-n",
            &self.story.namespace,
            "application/main",
            "--overwrite",
            "argocd.argoproj.io/refresh=normal",
        ]);
        let is_reported = async || {
            let status = self.status();
            let (sync, operation) = (&status["sync"], &status["operationState"]);
            let now = format!(
                "{} {} {} {}",
                sync["status"], status["health"]["status"], operation["message"], status["conditions"]
            );
            if last != now {
                println!("{name}: {now}");
                last = now;
            }
            let is_synced =
                sync["revision"] == commit && sync["status"] == "Synced" && operation["phase"] == "Succeeded";
            (is_synced && status["health"]["status"] == health).then_some(())
        };
        eventually(&format!("Argo CD calls {name} synced and {health}"), is_reported).await;
    }

    /// Argo CD must not begin a sync while something happens, or in the comparisons after it.
    async fn stays_synced(&self, happens: impl Future<Output = ()>) {
        eventually("the last sync has ended", async || {
            let status = self.status();
            (status["sync"]["status"] == "Synced" && status["operationState"]["phase"] == "Succeeded")
                .then_some(())
        })
        .await;
        let last_sync = self.status()["operationState"]["startedAt"].clone();
        happens.await;
        eventually("Argo CD calls it healthy", async || {
            (self.status()["health"]["status"] == "Healthy").then_some(())
        })
        .await;
        tokio::time::sleep(3 * RESYNC).await;
        let status = self.status();
        assert_eq!(
            (&status["sync"]["status"], &status["operationState"]["startedAt"]),
            (&json!("Synced"), &last_sync)
        );
    }
}
