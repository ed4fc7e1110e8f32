//! Plays scheduler, provisioner and kubelets: binds volumes and Pods at once, and starts a fake member for each Pod.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod, Secret};
use kube::api::{Patch, PatchParams, PostParams};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::NAMESPACE;
use crate::members::Members;

/// The addresses of Pods, which all lead to this process.
pub(crate) const NETWORK: &str = "10.200.0.1/16";
const FIRST_ADDRESS: u32 = Ipv4Addr::new(10, 200, 1, 0).to_bits();
const AT_ONCE: usize = 16;

/// Never returns.
pub(crate) async fn run(client: Client, members: Arc<Members>) {
    for number in 0..3 {
        let name = format!("n{number}");
        let labels = json!({"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "topology.kubernetes.io/zone": name});
        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let node = json!({"metadata": {"name": name, "labels": labels}, "status": status});
        let nodes = Api::<Node>::all(client.clone());
        nodes.create(&PostParams::default(), &serde_json::from_value(node).unwrap()).await.unwrap();
    }
    let pods = new(&client).zip(futures::stream::iter(FIRST_ADDRESS..));
    let pods =
        pods.for_each_concurrent(AT_ONCE, |(pod, address)| start(&client, &members, pod, address.into()));
    tokio::join!(pods, new(&client).for_each_concurrent(AT_ONCE, |claim| bind(&client, claim)));
}

fn api<K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>>(
    client: &Client,
) -> Api<K> {
    Api::namespaced(client.clone(), NAMESPACE)
}

/// Each object once.
fn new<K>(client: &Client) -> impl Stream<Item = K> + use<K>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    K: Clone + std::fmt::Debug + DeserializeOwned + Send + 'static,
{
    let mut known = HashSet::new();
    let objects = watcher(api::<K>(client), watcher::Config::default()).default_backoff().applied_objects();
    objects
        .filter_map(move |object| std::future::ready(object.ok().filter(|object| known.insert(object.uid()))))
}

async fn bind(client: &Client, claim: PersistentVolumeClaim) {
    let (api, name, parameters) =
        (api::<PersistentVolumeClaim>(client), claim.name_any(), PatchParams::default());
    let spec = json!({"spec": {"volumeName": format!("pvc-{}", claim.uid().unwrap())}});
    api.patch(&name, &parameters, &Patch::Merge(spec)).await.unwrap();
    let capacity = claim.spec.unwrap().resources.unwrap().requests;
    let status = json!({"status": {"phase": "Bound", "capacity": capacity}});
    api.patch_status(&name, &parameters, &Patch::Merge(status)).await.unwrap();
}

async fn start(client: &Client, members: &Members, pod: Pod, address: Ipv4Addr) {
    let (pods, name, spec) = (api::<Pod>(client), pod.name_any(), pod.spec.unwrap_or_default());
    let now = jiff::Timestamp::now().strftime("%FT%TZ").to_string();
    let condition = |type_: &str| json!({"type": type_, "status": "True", "lastTransitionTime": now});
    let status = if spec.node_selector.is_some_and(|labels| labels.contains_key("pool")) {
        let message = "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector.";
        json!({"conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message, "lastTransitionTime": now}
        ]})
    } else {
        let node = format!("n{}", name.rsplit_once('-').unwrap().1);
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": node}});
        pods.create_subresource::<_, Value>("binding", &name, &PostParams::default(), &binding)
            .await
            .unwrap();
        let mut secret = None;
        let has_secret = async || {
            secret = api::<Secret>(client).get_opt(&format!("{name}-tls")).await.unwrap();
            secret.is_some()
        };
        crate::within(crate::PATIENCE, has_secret).await.unwrap();
        let etcd = spec.containers.into_iter().next().unwrap();
        members.start(address, &name, &etcd.command.unwrap(), &secret.unwrap());
        let container = json!({
            "name": "etcd", "image": etcd.image, "imageID": "", "ready": true, "started": true, "restartCount": 0,
            "state": {"running": {"startedAt": now}},
        });
        json!({
            "phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "containerStatuses": [container],
            "conditions": [condition("PodScheduled"), condition("Ready")],
        })
    };
    pods.patch_status(&name, &PatchParams::default(), &Patch::Merge(json!({"status": status})))
        .await
        .unwrap();
}
