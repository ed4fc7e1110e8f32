//! How the guard gets into the etcd container, whose image has no shell: it is mounted from Quorate's image, or copied
//! by an init container if the node cannot mount images.

use serde_json::{Value, json};

use super::locked_down;
use crate::desired::Desired;

/// Name of the init container that copies the guard.
const CONTAINER: &str = "guard";
/// Name of the volume with the guard's notes, and with the copied guard.
const VOLUME: &str = "guard";
/// Folder of this volume in the etcd container.
const FOLDER: &str = "/quorate";
/// Folder of the mounted image in the etcd container.
pub(crate) const IMAGE_FOLDER: &str = "/guard";
/// Name of the volume with that image.
pub(crate) const IMAGE_VOLUME: &str = "guard-image";
/// Path of the guard in Quorate's image.
pub const PROGRAM: &str = "/usr/local/bin/quorate-guard";

/// Path of the copied guard, which is the etcd container's program.
pub(super) const COPY: &str = "/quorate/quorate-guard";

/// The volume with the guard's notes.
pub(super) fn volume() -> Value {
    json!({"name": VOLUME, "emptyDir": {"sizeLimit": "64Mi"}})
}

/// Mounts this volume into a container.
pub(super) fn mount() -> Value {
    json!({"name": VOLUME, "mountPath": FOLDER})
}

/// The init container that copies the guard.
pub(super) fn copied(desired: &Desired) -> Value {
    json!({
        "name": CONTAINER,
        "image": desired.installation.image,
        "imagePullPolicy": "IfNotPresent",
        "command": [PROGRAM, "install", FOLDER],
        "securityContext": locked_down(),
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}},
        "volumeMounts": [mount()],
    })
}

/// Gives the init containers the resources of the etcd container. Then every quota or LimitRange that allows the etcd
/// container allows all. The Pod needs no more for it, because they never run at the same time.
pub(super) fn with_resources_of_etcd(mut spec: Value) -> Value {
    let etcd = spec.pointer("/containers/0/resources").cloned().unwrap_or_default();
    let before = spec.get_mut("initContainers").and_then(Value::as_array_mut).filter(|_| etcd != json!({}));
    for resources in before.into_iter().flatten().filter_map(|container| container.get_mut("resources")) {
        resources.clone_from(&etcd);
    }
    spec
}

/// The same Pod with the guard mounted from its image. Its member starts a second sooner, because no init container
/// runs first.
pub fn mounted(pod: &Value) -> Value {
    let mut pod = pod.clone();
    let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) else { return pod };
    let Some(Value::Array(containers)) = spec.get_mut("initContainers") else { return pod };
    let Some(at) = containers.iter().position(|container| container["name"] == CONTAINER) else { return pod };
    let copy = containers.remove(at);
    if containers.is_empty() {
        spec.remove("initContainers");
    }
    let image = json!({"reference": copy.get("image"), "pullPolicy": copy.get("imagePullPolicy")});
    let mut add = |list: &str, item: Value| {
        if let Some(items) = pod.pointer_mut(list).and_then(Value::as_array_mut) {
            items.push(item);
        }
    };
    add("/spec/volumes", json!({"name": IMAGE_VOLUME, "image": image}));
    add(
        "/spec/containers/0/volumeMounts",
        json!({"name": IMAGE_VOLUME, "mountPath": IMAGE_FOLDER, "readOnly": true}),
    );
    if let Some(program) = pod.pointer_mut("/spec/containers/0/command/0") {
        *program = format!("{IMAGE_FOLDER}{PROGRAM}").into();
    }
    // A Pod without requests is the first that the kubelet evicts when memory runs out.
    let resources =
        pod.pointer_mut("/spec/containers/0/resources").filter(|resources| **resources == json!({}));
    if let Some(resources) = resources {
        *resources = json!({"requests": copy.pointer("/resources/requests")});
    }
    pod
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mounted_guard_needs_no_container_of_its_own() {
        let pod = json!({"spec": {
            "initContainers": [{"name": CONTAINER, "image": "quorate:1", "imagePullPolicy": "IfNotPresent", "resources": {"requests": {"cpu": "10m"}}}],
            "containers": [{"command": [COPY, "--", "etcd"], "resources": {}, "volumeMounts": [mount()]}],
            "volumes": [volume()],
        }});
        let image = json!({"reference": "quorate:1", "pullPolicy": "IfNotPresent"});
        let image_mount = json!({"name": IMAGE_VOLUME, "mountPath": "/guard", "readOnly": true});
        let mounted_pod = json!({"spec": {
            "containers": [{
                "command": ["/guard/usr/local/bin/quorate-guard", "--", "etcd"],
                "resources": {"requests": {"cpu": "10m"}},
                // The guard's notes stay in the emptyDir.
                "volumeMounts": [mount(), image_mount],
            }],
            "volumes": [volume(), {"name": IMAGE_VOLUME, "image": image}],
        }});
        assert_eq!(mounted(&pod), mounted_pod);
        assert_eq!(mounted(&mounted_pod), mounted_pod);
    }
}
