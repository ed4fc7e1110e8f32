//! Connections to the members of an EtcdCluster, at the addresses of their Pods.

use etcd_client::Client as Etcd;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{Api, Client, ResourceExt};
use quorate_client::connect::{ConnectError, connect};
use quorate_etcd::address::{Address, ClientIdentity};

/// Connects to the member of this Pod with the cluster's client certificate.
pub(crate) async fn dial(client: &Client, cluster: &str, pod: &Pod) -> Result<Etcd, ConnectError> {
    let namespace = pod.namespace().unwrap();
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let data = secrets.get(&format!("{cluster}-client")).await.unwrap().data.unwrap();
    let field = |name: &str| data.get(name).unwrap().0.clone();
    let identity =
        ClientIdentity { authority: field("ca.crt"), certificate: field("tls.crt"), key: field("tls.key") };
    let ip = pod.status.as_ref().and_then(|status| status.pod_ip.clone()).unwrap();
    let name = format!("{}.{cluster}-peers.{namespace}.svc", pod.name_any());
    connect(&Address { dial: format!("{ip}:2379"), name }, Some(&identity)).await
}
