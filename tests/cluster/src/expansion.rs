//! Expands volumes as a CSI driver's resizer and the kubelet do together. A mounted ext4 cannot grow without a capability that many
//! containers lack, so these volumes are in memory.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::disk;
use crate::process::{finish, run};
use crate::state::Cluster;

/// The storage class whose volumes grow while they are in use.
pub(crate) const ONLINE: &str = "expandable";
/// The one whose file systems grow only when the next Pod starts.
pub(crate) const OFFLINE: &str = "expandable-offline";
/// A larger request is refused for good.
const LARGEST_BYTES: u64 = 4 << 30;

/// Mounts an empty file system that only root may write to, so that a Pod needs its `fsGroup`.
pub(crate) fn mount(bytes: u64, folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    if !disk::is_mounted(folder)? {
        run(&[
            "mount",
            "-t",
            "tmpfs",
            "-o",
            &format!("size={bytes},mode=755"),
            "tmpfs",
            &folder.display().to_string(),
        ])?;
    }
    Ok(())
}

/// Takes the next step for a claim that requests more than it has.
pub(crate) fn expand(cluster: &Cluster, claim: &Value) -> Result<()> {
    let (spec, status) = (&claim["spec"], &claim["status"]);
    let (Some(class @ (ONLINE | OFFLINE)), Some(requested), Some(capacity)) = (
        spec["storageClassName"].as_str(),
        spec["resources"]["requests"]["storage"].as_str(),
        status["capacity"]["storage"].as_str(),
    ) else {
        return Ok(());
    };
    let bytes = disk::bytes(requested)?;
    if bytes <= disk::bytes(capacity)? {
        return Ok(());
    }
    let text = |value: &Value| value.as_str().map(str::to_owned).context("a bound claim has this field");
    let (namespace, name) = (text(&claim["metadata"]["namespace"])?, text(&claim["metadata"]["name"])?);
    let kubectl = |arguments: &[&str]| {
        let mut command = std::process::Command::new(cluster.program("kubectl"));
        finish(
            command
                .arg("--kubeconfig")
                .arg(cluster.kubeconfig())
                .args(["--namespace", &namespace])
                .args(arguments),
        )
    };
    let set_status = |state: Option<&str>, conditions: Value, capacity: &str| {
        let patch = json!({"status": {
            "capacity": {"storage": capacity},
            "allocatedResources": {"storage": requested},
            "allocatedResourceStatuses": state.map(|state| json!({"storage": state})),
            "conditions": conditions,
        }});
        kubectl(&[
            "patch",
            "pvc",
            &name,
            "--subresource=status",
            "--type=merge",
            "--patch",
            &patch.to_string(),
        ])
        .map(drop)
    };
    if bytes > LARGEST_BYTES {
        return set_status(Some("ControllerResizeInfeasible"), Value::Null, capacity);
    }
    if class == OFFLINE {
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let pending = conditions.find(|condition| condition["type"] == "FileSystemResizePending");
        let Some(since) = pending.and_then(|condition| condition["lastTransitionTime"].as_str()) else {
            let now = run(&["date", "--utc", "+%FT%TZ"])?;
            let pending = json!([{"type": "FileSystemResizePending", "status": "True", "lastTransitionTime": now.trim()}]);
            return set_status(Some("NodeResizePending"), pending, capacity);
        };
        // A member's Pod has the name of its claim. Times of this form compare as text.
        let started =
            kubectl(&["get", "pod", &name, "--ignore-not-found", "--output=jsonpath={.status.startTime}"])?;
        if started.trim() <= since {
            return Ok(());
        }
    }
    let volume = text(&spec["volumeName"])?;
    let folder = kubectl(&["get", "pv", &volume, "--output=jsonpath={.spec.local.path}"])?;
    run(&["mount", "-o", &format!("remount,size={bytes}"), folder.trim()])?;
    let patch = json!({"spec": {"capacity": {"storage": requested}}}).to_string();
    kubectl(&["patch", "pv", &volume, "--patch", &patch])?;
    set_status(None, Value::Null, requested)
}
