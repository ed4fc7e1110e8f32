//! Properties of all nodes together. They seldom change, so they are read every few minutes, once for all EtcdClusters.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, NodeSystemInfo};
use kube::ResourceExt;

use super::node::ZONE;

/// The first Kubernetes version whose kubelets mount images by default.
const FIRST_KUBELET_WITH_IMAGE_VOLUMES: (u32, u32) = (1, 35);
/// Container runtimes that can mount images, with the first version.
const RUNTIMES: [(&str, (u32, u32)); 2] = [("containerd", (2, 1)), ("cri-o", (1, 31))];

/// Properties of all nodes. The default stands for nodes that cannot be read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fleet {
    /// Zone of each node that has one.
    pub zones: BTreeMap<String, String>,
    /// Whether every Linux node can mount an image into a container.
    pub mounts_images: bool,
}

impl Fleet {
    /// A fleet without nodes; [`Self::add`] adds them.
    pub fn new() -> Self {
        Self { zones: BTreeMap::new(), mounts_images: true }
    }

    pub fn add(&mut self, node: &Node) {
        let zone = node.labels().get(ZONE);
        self.zones.extend(zone.map(|zone| (node.name_any(), zone.clone())));
        let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
        self.mounts_images &=
            info.is_some_and(|info| info.operating_system == "windows" || mounts_images(info));
    }
}

/// Whether kubelet and container runtime of a node can mount images.
fn mounts_images(info: &NodeSystemInfo) -> bool {
    let runtime = info.container_runtime_version.split_once("://");
    let runtime_mounts_images = runtime.and_then(|(name, version)| {
        let (_, first) = RUNTIMES.iter().find(|(known, _)| *known == name)?;
        Some(parse_minor_version(version)? >= *first)
    });
    parse_minor_version(&info.kubelet_version)
        .is_some_and(|version| version >= FIRST_KUBELET_WITH_IMAGE_VOLUMES)
        && runtime_mounts_images == Some(true)
}

/// Major and minor version: `(1, 35)` for `v1.35.2-gke.100`.
fn parse_minor_version(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.trim_start_matches('v').split(['.', '-', '+']);
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fleet(nodes: &[(&str, &str, &str)]) -> Fleet {
        let mut fleet = Fleet::new();
        for (system, kubelet, runtime) in nodes {
            let info = json!({"operatingSystem": system, "kubeletVersion": kubelet, "containerRuntimeVersion": runtime});
            let node =
                json!({"metadata": {"name": kubelet, "labels": {ZONE: "a"}}, "status": {"nodeInfo": info}});
            fleet.add(&serde_json::from_value(node).unwrap());
        }
        fleet
    }

    #[test]
    fn images_are_mounted_where_every_linux_node_can() {
        let new = ("linux", "v1.35.2-gke.100", "containerd://2.1.4");
        let others = [
            (("linux", "v1.36.0+k3s1", "containerd://2.2.0-k3s1"), true),
            (("linux", "v1.35.1", "cri-o://1.35.0"), true),
            (("windows", "v1.35.1", "containerd://1.7.2"), true),
            (("linux", "v1.34.9", "containerd://2.1.4"), false),
            (("linux", "v1.35.1", "containerd://2.0.5"), false),
            (("linux", "v1.35.1", "docker://28.0"), false),
            (("linux", "", ""), false),
        ];
        for (other, expected) in others {
            assert_eq!(fleet(&[new, other]).mounts_images, expected, "{other:?}");
        }
        assert_eq!(fleet(&[new]).zones, BTreeMap::from([(new.1.to_owned(), "a".to_owned())]));
    }
}
