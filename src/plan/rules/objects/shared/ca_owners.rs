//! The Secret with the CAs is owned by the members' volumes, too, so Kubernetes deletes it only with the last of them. Clients that
//! trust the CAs go on working when a new EtcdCluster adopts the volumes.

use quorate_api::cluster::OnDelete;
use serde_json::{Value, json};

use crate::actions::Ensure;
use crate::facts::owned::is_usable;
use crate::kind::ObjectKind;
use crate::manifests::owner;
use crate::observed::Inputs;

/// Adds the owners that the Secret lacks.
pub(crate) fn add_missing_owners(Inputs { desired, observed }: Inputs) -> Option<Ensure> {
    let owners = observed.credentials.owners.as_ref()?;
    let is_kept = desired.spec.storage.on_delete == OnDelete::Retain && observed.record.cluster_id.is_some();
    let has_owner = |uid: &str| owners.references.iter().any(|owner| owner.uid == uid);
    let volumes = observed.record.members.keys().filter_map(|name| observed.volumes.get_key_value(name));
    let volumes = volumes.filter(|(_, volume)| {
        is_kept && is_usable(desired, volume) && volume.started && !has_owner(&volume.uid)
    });
    let mut references: Vec<Value> = volumes
        .map(|(name, volume)| json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "name": name, "uid": volume.uid}))
        .collect();
    if references.is_empty() && has_owner(&desired.uid) {
        return None;
    }
    references.extend(
        owners.references.iter().filter(|owner| owner.kind != "EtcdCluster").map(|owner| json!(owner)),
    );
    references.extend(owner(desired).as_array().into_iter().flatten().cloned());
    let metadata = json!({"name": owners.secret, "resourceVersion": owners.resource_version, "ownerReferences": references});
    Some(Ensure::Patch { kind: ObjectKind::Secret, patch: json!({"metadata": metadata}) })
}

/// Whether Kubernetes may be about to delete the Secret, because only an earlier EtcdCluster and its volumes own it. A new cluster
/// must not get certificates of a CA that is about to disappear.
pub(crate) fn may_be_collected(Inputs { desired, observed }: Inputs) -> bool {
    let owners = observed.credentials.owners.as_ref().map_or(&[][..], |owners| &owners.references);
    observed.record.cluster_id.is_none()
        && !owners.is_empty()
        && owners.iter().all(|owner| owner.uid != desired.uid)
}
