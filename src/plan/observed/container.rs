//! etcd's container in a member's Pod.

use k8s_openapi::api::core::v1::{Container, Pod};

pub(super) fn etcd_of(pod: &Pod) -> Option<&Container> {
    pod.spec.as_ref()?.containers.iter().find(|container| container.name == "etcd")
}

/// Command line of the etcd container.
pub(super) fn etcd_command(pod: &Pod) -> Vec<String> {
    etcd_of(pod).and_then(|etcd| etcd.command.clone()).unwrap_or_default()
}
