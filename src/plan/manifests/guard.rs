//! How the guard gets into the etcd container, whose image has no shell: it is mounted from Quorate's image, or copied
//! by an init container if the node cannot mount images.

use k8s_openapi::api::core::v1::{
    Container, ImageVolumeSource, PodSpec, ResourceRequirements, Volume, VolumeMount,
};
use serde_json::Value;

use super::base::{
    self, PodManifest, empty_dir, non_empty, read_only_mount, resource_requirements, restricted_container,
};
use crate::desired::Desired;

/// Name of the init container that copies the guard.
const CONTAINER: &str = "guard";
/// Name of the volume with the guard's state files, and with the copied guard.
const VOLUME: &str = "guard";
/// Mount path of [`VOLUME`] in the etcd container.
const STATE_DIR: &str = "/quorate";
/// Mount path of Quorate's image in the etcd container.
pub(crate) const IMAGE_DIR: &str = "/guard";
/// Name of the volume with Quorate's image.
pub(crate) const IMAGE_VOLUME: &str = "guard-image";
/// Path of the guard in Quorate's image.
pub const PROGRAM: &str = "/usr/local/bin/quorate-guard";

/// Path of the copied guard, which is the etcd container's program.
pub(super) const BINARY_PATH: &str = "/quorate/quorate-guard";

/// The volume with the guard's state files.
pub(super) fn state_volume() -> Volume {
    empty_dir(VOLUME, Some("64Mi"))
}

/// The mount of the [`state_volume`].
pub(super) fn state_mount() -> VolumeMount {
    base::volume_mount(VOLUME, STATE_DIR)
}

/// The init container that copies the guard.
pub(super) fn copy_container(desired: &Desired) -> Container {
    Container {
        command: Some([PROGRAM, "install", STATE_DIR].map(str::to_owned).into()),
        resources: Some(resource_requirements(&[("cpu", "10m"), ("memory", "16Mi")], &[("memory", "64Mi")])),
        volume_mounts: Some(vec![state_mount()]),
        termination_message_policy: None,
        ..restricted_container(CONTAINER, &desired.installation.image)
    }
}

/// Gives the init containers the resources of the etcd container, so that every quota or LimitRange that allows the etcd container
/// allows them, too. The Pod needs no more resources for that, because the containers never run at the same time.
pub(super) fn share_resources_of_etcd(spec: &mut PodSpec) {
    let Some(etcd) = spec.containers.first().and_then(|etcd| non_empty(etcd.resources.as_ref()?)) else {
        return;
    };
    for container in spec.init_containers.iter_mut().flatten() {
        container.resources = Some(etcd.clone());
    }
}

/// Changes a Pod so that it mounts the guard from Quorate's image. The member then starts a second sooner, because no init container
/// runs first.
pub fn mounted(pod: &Value) -> Value {
    PodManifest::edited(pod, |PodManifest { spec, .. }| {
        let Some((containers, etcd)) = spec.init_containers.as_mut().zip(spec.containers.first_mut()) else {
            return;
        };
        let Some(position) = containers.iter().position(|container| container.name == CONTAINER) else {
            return;
        };
        let copy = containers.remove(position);
        spec.init_containers.take_if(|others| others.is_empty());
        let image = Some(ImageVolumeSource { reference: copy.image, pull_policy: copy.image_pull_policy });
        spec.volumes
            .get_or_insert_default()
            .push(Volume { image, ..base::volume_without_source(IMAGE_VOLUME) });
        etcd.volume_mounts.get_or_insert_default().push(read_only_mount(IMAGE_VOLUME, IMAGE_DIR));
        if let Some(program) = etcd.command.iter_mut().flatten().next() {
            *program = format!("{IMAGE_DIR}{PROGRAM}");
        }
        // A Pod without requests is the first that the kubelet evicts when memory runs out.
        if let Some(resources) =
            etcd.resources.as_mut().filter(|own| **own == ResourceRequirements::default())
        {
            resources.requests = copy.resources.and_then(|copy| copy.requests);
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_mounted_guard_needs_no_container_of_its_own() {
        let pod = json!({"spec": {
            "initContainers": [{"name": CONTAINER, "image": "quorate:1", "imagePullPolicy": "IfNotPresent", "resources": {"requests": {"cpu": "10m"}}}],
            "containers": [{"name": "etcd", "command": [BINARY_PATH, "--", "etcd"], "resources": {}, "volumeMounts": [state_mount()]}],
            "volumes": [state_volume()],
        }});
        let image = json!({"reference": "quorate:1", "pullPolicy": "IfNotPresent"});
        let image_mount = json!({"name": IMAGE_VOLUME, "mountPath": "/guard", "readOnly": true});
        let mounted_pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {}, "spec": {
            "containers": [{
                "name": "etcd",
                "command": ["/guard/usr/local/bin/quorate-guard", "--", "etcd"],
                "resources": {"requests": {"cpu": "10m"}},
                // The guard's state files stay in the emptyDir.
                "volumeMounts": [state_mount(), image_mount],
            }],
            "volumes": [state_volume(), {"name": IMAGE_VOLUME, "image": image}],
        }});
        assert_eq!(mounted(&pod), mounted_pod);
        assert_eq!(mounted(&mounted_pod), mounted_pod);
    }
}
