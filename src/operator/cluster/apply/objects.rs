//! Writes single objects of a cluster. An object of another owner is never changed.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::core::PartialObjectMetaExt as _;
use quorate_api::replacement::EtcdMemberReplacement;
use quorate_plan::actions::{Precondition, StatusUpdate};
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::manifests::{contains_all_values, guard, metadata};
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::ownership::{Holder, holder};
use quorate_plan::tls::credentials;
use quorate_plan::tls::credentials::{CertificateAuthority, Leaf, SecretState};
use serde_json::{Value, json};

use super::issue::{issue_authority, issue_leaf};
use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::read::read;
use crate::write;
use crate::write::{dynamic_api, publish_events, put_status, write};

/// Result of a write that was not refused.
pub(crate) enum WriteOutcome {
    Changed,
    Unchanged,
    /// The name belongs to an object of another owner.
    Taken(Holder),
}

pub(crate) async fn create_authority(
    context: &Context,
    inputs: Inputs<'_>,
) -> Result<WriteOutcome, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let mut data = issue_authority(desired, context.now())?;
    if let Some(SecretState::Usable(kept)) = &observed.credentials.kept_ca {
        data.insert("client-ca.crt".to_owned(), kept.certificate.clone());
        data.insert("client-ca.key".to_owned(), kept.key.clone());
    }
    let manifest = secret_manifest(desired, &names::authority(&desired.name), "Opaque", &data);
    create_object(context, desired, ObjectKind::Secret, &manifest).await
}

pub(crate) async fn stored_authority(
    context: &Context,
    desired: &Desired,
) -> SecretState<CertificateAuthority> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &desired.namespace);
    let name = names::authority(&desired.name);
    let found = read(&format!("Secret {name}"), api.get_opt(&name)).await.ok().flatten();
    let ours =
        found.filter(|secret| holder(&desired.name, &desired.uid, &secret.metadata) == Holder::Cluster);
    credentials::authority(ours.as_ref())
}

/// Creates the certificates of a leaf Secret, in a new Secret or in the observed one.
pub(crate) async fn put_leaf(
    context: &Context,
    inputs: Inputs<'_>,
    leaf: &Leaf,
    authority: &CertificateAuthority,
) -> Result<WriteOutcome, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let data = issue_leaf(desired, leaf, authority, context.now())?;
    let type_ = if data.contains_key("tls.crt") { "kubernetes.io/tls" } else { "Opaque" };
    let mut manifest = secret_manifest(desired, &leaf.secret, type_, &data);
    match observed.credentials.uids.get(&leaf.secret) {
        None => create_object(context, desired, ObjectKind::Secret, &manifest).await,
        Some(uid) => {
            set_uid(&mut manifest, uid);
            let api = dynamic_api(context, &desired.namespace, ObjectKind::Secret);
            write::server_side_apply(context, &api, &desired.uid, ObjectKind::Secret, &manifest, None)
                .await?;
            Ok(WriteOutcome::Changed)
        }
    }
}

fn secret_manifest(desired: &Desired, name: &str, type_: &str, data: &BTreeMap<String, String>) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata(desired, name), "type": type_, "stringData": data})
}

/// Writes the status of an EtcdMemberReplacement, if the object has not changed since it was read.
pub(crate) async fn write_replacement_status(
    context: &Context,
    namespace: &str,
    update: &StatusUpdate,
) -> Result<(), ApplyError> {
    let StatusUpdate { name, resource_version, status, note } = update;
    // Later steps depend on this status, so only the replica that may write stores it.
    context.may_write()?;
    let written =
        put_status::<EtcdMemberReplacement>(context, namespace, name, Some(resource_version), status).await?;
    // The EtcdCluster gets the same event, and keeps it when the replacement is deleted.
    publish_events(
        context,
        &written.into_response_partial::<EtcdMemberReplacement>(),
        Vec::from_iter(note.clone()),
    )
    .await;
    Ok(())
}

/// Server-side apply to an observed object.
pub(crate) async fn apply_object(
    context: &Context,
    inputs: Inputs<'_>,
    kind: ObjectKind,
    manifest: &Value,
) -> Result<WriteOutcome, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let before = observed.version_of(kind, &name_of(manifest));
    let api = dynamic_api(context, &desired.namespace, kind);
    let changed = write::server_side_apply(context, &api, &desired.uid, kind, manifest, before).await?;
    Ok(if changed { WriteOutcome::Changed } else { WriteOutcome::Unchanged })
}

/// A merge patch for an observed object. It is not repeated if an admission policy reverts it.
pub(crate) async fn patch_object(
    context: &Context,
    inputs: Inputs<'_>,
    kind: ObjectKind,
    patch: &Value,
) -> Result<WriteOutcome, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let before = observed.version_of(kind, &name_of(patch));
    let api = dynamic_api(context, &desired.namespace, kind);
    let changed = write::patch_unless_reverted(context, &api, &desired.uid, kind, patch, before).await?;
    Ok(if changed { WriteOutcome::Changed } else { WriteOutcome::Unchanged })
}

/// A patch for the fields of a Secret, if the Secret still has this version; `None` removes a field.
pub(crate) fn fields_patch(version: &str, fields: &BTreeMap<String, Option<String>>) -> Value {
    let removed = fields.iter().filter(|(_, value)| value.is_none());
    let data: serde_json::Map<String, Value> = removed.map(|(name, _)| (name.clone(), Value::Null)).collect();
    let set: serde_json::Map<String, Value> =
        fields.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?.into()))).collect();
    json!({"metadata": {"resourceVersion": version}, "data": data, "stringData": set})
}

/// Merge patch. Fields that it does not contain stay as they are. It is refused if it has another UID or
/// resourceVersion than the object.
pub(crate) async fn merge_patch(
    context: &Context,
    desired: &Desired,
    kind: ObjectKind,
    name: &str,
    patch: &Value,
) -> Result<WriteOutcome, ApplyError> {
    let parameters = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let api = dynamic_api(context, &desired.namespace, kind);
    write(
        context,
        Verb::Change,
        format!("{kind} {name}"),
        api.patch(name, &parameters, &Patch::Merge(patch)),
    )
    .await?;
    Ok(WriteOutcome::Changed)
}

/// Creates an object. An existing object of that name is not changed, except that missing labels are restored.
pub(crate) async fn create_object(
    context: &Context,
    desired: &Desired,
    kind: ObjectKind,
    manifest: &Value,
) -> Result<WriteOutcome, ApplyError> {
    let name = name_of(manifest);
    match write::create_with_inherited(context, &desired.namespace, kind, manifest).await {
        Err(error) if error.is_conflict() && kind == ObjectKind::PersistentVolumeClaim => {
            // The next observation reads the claim by its name.
            context.memory.note_taken_claim(&desired.uid, name);
            Err(error)
        }
        Err(error) if error.is_conflict() => {
            handle_existing_object(context, desired, kind, manifest, error).await
        }
        result => result.map(|()| WriteOutcome::Changed),
    }
}

/// Creates a member's Pod. The guard is mounted from its image if the nodes support that. An admission policy may
/// refuse this kind of volume; then an init container copies the guard.
pub(crate) async fn create_pod(
    context: &Context,
    desired: &Desired,
    manifest: &Value,
) -> Result<WriteOutcome, ApplyError> {
    let tries_mount = context.memory.mounts_guard(&desired.namespace);
    if tries_mount {
        match create_object(context, desired, ObjectKind::Pod, &guard::mounted(manifest)).await {
            Err(error) if error.is_refusal() => {}
            result => return result,
        }
    }
    let outcome = create_object(context, desired, ObjectKind::Pod, manifest).await?;
    if tries_mount {
        context.memory.note_guard_must_be_copied(&desired.namespace);
    }
    Ok(outcome)
}

/// Finds the owner of an existing object that was to be created. If it belongs to this cluster, but was not observed,
/// its labels are missing and are restored.
async fn handle_existing_object(
    context: &Context,
    desired: &Desired,
    kind: ObjectKind,
    manifest: &Value,
    conflict: ApplyError,
) -> Result<WriteOutcome, ApplyError> {
    let name = name_of(manifest);
    let api = dynamic_api(context, &desired.namespace, kind);
    let found = match read(&format!("{kind} {name}"), api.get_metadata_opt(&name)).await {
        Ok(Some(found)) => found.metadata,
        // The object was deleted meanwhile, or cannot be read: the next observation decides.
        Ok(None) | Err(_) => return Err(conflict),
    };
    let is_of_earlier_cluster = found
        .labels
        .as_ref()
        .and_then(|labels| labels.get(names::CLUSTER_UID))
        .is_some_and(|uid| *uid != desired.uid);
    match holder(&desired.name, &desired.uid, &found) {
        // A volume of an earlier EtcdCluster keeps its labels; the next observation decides.
        Holder::Cluster if is_of_earlier_cluster => Err(conflict),
        Holder::Cluster => {
            let labels = manifest.pointer("/metadata/labels").cloned().unwrap_or_default();
            let actual_labels = json!(found.labels);
            if contains_all_values(&labels, &actual_labels) {
                return Ok(WriteOutcome::Unchanged);
            }
            let patch = json!({"metadata": {"uid": found.uid, "labels": labels}});
            merge_patch(context, desired, kind, &name, &patch).await
        }
        other @ (Holder::Earlier | Holder::Other(_)) => Ok(WriteOutcome::Taken(other)),
    }
}

pub(crate) async fn delete_object(
    context: &Context,
    desired: &Desired,
    kind: ObjectKind,
    precondition: &Precondition,
) -> Result<Precondition, ApplyError> {
    let uid = Some(precondition.uid.clone());
    let resource_version = Some(precondition.resource_version.clone());
    let preconditions = Preconditions { uid, resource_version };
    let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    let api = dynamic_api(context, &desired.namespace, kind);
    let name = &precondition.name;
    write(context, Verb::Delete, format!("{kind} {name}"), api.delete(name, &parameters)).await?;
    Ok(precondition.clone())
}

fn set_uid(manifest: &mut Value, uid: &str) {
    if let Some(metadata) = manifest.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.insert("uid".to_owned(), uid.into());
    }
}
