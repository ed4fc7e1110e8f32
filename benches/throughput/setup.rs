//! The clusters that are compared, each in a namespace of its own.

use std::net::SocketAddr;

use etcd_client::{Txn, TxnOp};
use futures::StreamExt;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt};
use quorate::api::EtcdCluster;
use quorate_etcd::flags::{GATEWAY_PORT, GC_PERCENT};
use quorate_etcd::version::{Minor, Version};
use serde_json::json;
use tempfile::TempDir;

use crate::members::dial;
use crate::pods::is_ready;
use crate::shared::{Bench, until};

/// The keys that reads and lists ask for. They are there in an otherwise empty cluster, too.
pub(crate) const LISTED: (&str, u32) = ("/listed/", 500);
/// etcd's default for `--max-txn-ops`.
const BATCH: u32 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A StatefulSet with etcd's defaults.
    Plain,
    /// The same with the settings that Quorate makes for speed.
    Tuned,
    /// An EtcdCluster with nothing but the version.
    Empty,
    /// The same with `access.gateway: OwnPort`.
    OwnPort,
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Plain, Self::Tuned, Self::Empty, Self::OwnPort];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain StatefulSet",
            Self::Tuned => "tuned StatefulSet",
            Self::Empty => "Quorate, empty spec",
            Self::OwnPort => "Quorate, OwnPort",
        }
    }
}

pub(crate) struct Setup {
    pub(crate) kind: Kind,
    pub(crate) namespace: String,
    /// Has the files of the clients' Secret.
    pub(crate) secret: TempDir,
    pods: Vec<Pod>,
}

impl Setup {
    /// A StatefulSet has the names of an EtcdCluster before it, so that the certificates of that one fit.
    pub(crate) async fn start(bench: &Bench, kind: Kind, version: Version) -> Self {
        let namespace = format!("throughput-{kind:?}").to_lowercase();
        let kubectl = |arguments: &[&str]| bench.kubectl(&[&["-n", &namespace], arguments].concat());
        kubectl(&["create", "namespace", &namespace]);
        let access = (kind == Kind::OwnPort).then(|| json!({"gateway": "OwnPort"}));
        let spec = json!({"version": version.to_string(), "access": access});
        let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "main"}, "spec": spec});
        let clusters: Api<EtcdCluster> = Api::namespaced(bench.client.clone(), &namespace);
        clusters.create(&PostParams::default(), &serde_json::from_value(object).unwrap()).await.unwrap();
        kubectl(&["wait", "ec/main", "--for=condition=Ready", "--timeout=5m"]);
        let secrets: Api<Secret> = Api::namespaced(bench.client.clone(), &namespace);
        let secret = TempDir::new().unwrap();
        for (name, content) in secrets.get("main-client").await.unwrap().data.unwrap() {
            std::fs::write(secret.path().join(name), content.0).unwrap();
        }
        if let Some(manifest) = stateful_set(kind, version) {
            let kept = secrets.list(&ListParams::default()).await.unwrap();
            for kinds in ["ec", "pvc,secrets,services"] {
                kubectl(&["delete", kinds, "--all", "--cascade=foreground"]);
            }
            for secret in kept {
                let copy = json!({"metadata": {"name": secret.name_any()}, "data": secret.data});
                secrets.create(&PostParams::default(), &serde_json::from_value(copy).unwrap()).await.unwrap();
            }
            let file = secret.path().join("statefulset.yaml");
            std::fs::write(&file, manifest).unwrap();
            kubectl(&["apply", "-f", file.to_str().unwrap()]);
        }
        let (api, mut pods) = (Api::<Pod>::namespaced(bench.client.clone(), &namespace), Vec::new());
        until("three members are ready", async || {
            pods = api.list(&ListParams::default()).await.unwrap().items;
            pods.len() == 3 && pods.iter().all(is_ready)
        })
        .await;
        Self { kind, namespace, secret, pods }
    }

    /// Writes this many keys, and those of [`LISTED`].
    pub(crate) async fn fill(&self, bench: &Bench, keys: u32) {
        let etcd = dial(&bench.client, "main", self.pods.first().unwrap()).await.unwrap();
        for (prefix, count) in [LISTED, ("/other/", keys)] {
            let write = async |first: u32| {
                let put = |number| TxnOp::put(format!("{prefix}{number:07}"), [b'x'; 256], None);
                let puts: Vec<TxnOp> = (first..count.min(first + BATCH)).map(put).collect();
                etcd.kv_client().txn(Txn::new().and_then(puts)).await.unwrap();
            };
            futures::stream::iter((0..count).step_by(BATCH as usize)).for_each_concurrent(4, write).await;
        }
    }

    /// This port of each member.
    pub(crate) fn addresses(&self, port: u16) -> Vec<SocketAddr> {
        let address =
            |pod: &Pod| Some(SocketAddr::new(pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?, port));
        self.pods.iter().map(|pod| address(pod).unwrap()).collect()
    }
}

fn stateful_set(kind: Kind, version: Version) -> Option<String> {
    let replaced = |text: &str, old: &str, new: &str| {
        assert!(text.contains(old), "floor-tls-statefulset.yaml has no {old}");
        text.replace(old, new)
    };
    let floor = include_str!("../floor-tls-statefulset.yaml");
    let plain = replaced(floor, &Minor::V3_6.newest().to_string(), &version.to_string());
    match kind {
        Kind::Plain => Some(plain),
        Kind::Tuned => {
            let flag = format!("--listen-client-http-urls=https://0.0.0.0:{GATEWAY_PORT}");
            let tuned = replaced(&plain, "- --name=", &format!("- {flag}\n            - --name="));
            Some(replaced(
                &tuned,
                "env:",
                &format!("env:\n            - {{name: GOGC, value: \"{GC_PERCENT}\"}}"),
            ))
        }
        Kind::Empty | Kind::OwnPort => None,
    }
}
