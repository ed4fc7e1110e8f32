//! Reads the operator's image from its own Pod. So one override of that image, as by kustomize or an admission policy, reaches all
//! Pods that the operator creates.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};

/// The operator's container in the chart.
const CONTAINER: &str = "operator";
const DEADLINE: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The HTTP codes that an apiserver gives for good: forbidden, and not found.
const REFUSALS: [u16; 2] = [403, 404];
/// An apiserver that has just started refuses requests until it has loaded the roles.
const MAX_REFUSALS: u32 = 5;

#[derive(Debug, thiserror::Error)]
#[error("cannot read the operator's image from its Pod {pod}; permit that, or set QUORATE_IMAGE: {why}")]
pub struct OwnImageError {
    pod: String,
    why: String,
}

/// Waits for as long as the apiserver is down.
pub(crate) async fn read(client: &Client, namespace: &str, name: &str) -> Result<String, OwnImageError> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let failure = |why| OwnImageError { pod: format!("{namespace}/{name}"), why };
    let mut refusals = 0;
    loop {
        match tokio::time::timeout(DEADLINE, pods.get(name)).await {
            Ok(Ok(pod)) => {
                let own = pod
                    .spec
                    .unwrap_or_default()
                    .containers
                    .into_iter()
                    .find(|container| container.name == CONTAINER);
                return own
                    .and_then(|container| container.image)
                    .ok_or_else(|| failure(format!("it has no container {CONTAINER}")));
            }
            Ok(Err(kube::Error::Api(answer))) if REFUSALS.contains(&answer.code) => {
                refusals += 1;
                if refusals == MAX_REFUSALS {
                    return Err(failure(answer.message));
                }
            }
            Ok(Err(error)) => tracing::warn!(%error, "waiting for the apiserver"),
            Err(error) => tracing::warn!(%error, "waiting for the apiserver"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
