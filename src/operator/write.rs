//! All writes of the operator, including events, go through [`send_if_leader`], which checks the permit to write.

use std::hash::{DefaultHasher, Hash, Hasher};

use futures::future::BoxFuture;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ObjectMeta, Patch, PatchParams, PostParams, Preconditions,
};
use kube::runtime::events::{Event, EventType};
use kube::{Api, Resource, ResourceExt};
use quorate_api::reason::Reason;
use quorate_client::error::chain;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::{fingerprint, name_of};
use quorate_plan::names;
use serde::Serialize;
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::requests::REQUEST_DEADLINE;

/// Sends a write request, if this reconcile may write. It is boxed for the same reason as in [`crate::read::read`].
pub(crate) fn write<'a, T>(
    context: &'a Context,
    verb: Verb,
    what: String,
    request: impl Future<Output = kube::Result<T>> + Send + 'a,
) -> impl Future<Output = Result<T, ApplyError>> {
    write_boxed(context, verb, what, Box::pin(request))
}

async fn write_boxed<T>(
    context: &Context,
    verb: Verb,
    what: String,
    request: BoxFuture<'_, kube::Result<T>>,
) -> Result<T, ApplyError> {
    context.may_write()?;
    send_if_leader(context, verb, what, request).await
}

/// Sends a request if this replica still holds the lease. Statuses and events use it directly, so a cached reconcile may send them.
async fn send_if_leader<T>(
    context: &Context,
    verb: Verb,
    what: String,
    request: BoxFuture<'_, kube::Result<T>>,
) -> Result<T, ApplyError> {
    context.permit.check()?;
    match tokio::time::timeout(REQUEST_DEADLINE, request).await {
        Err(_) => Err(ApplyError::Deadline { verb, what }),
        Ok(Err(source)) => Err(ApplyError::Refused { verb, what, source }),
        Ok(Ok(done)) => Ok(done),
    }
}

/// The objects of a kind that Quorate writes.
pub(crate) fn dynamic_api(context: &Context, namespace: &str, kind: ObjectKind) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&kind.gvk());
    Api::namespaced_with(context.client.clone(), namespace, &resource)
}

/// Server-side apply for the custom resource with the UID `owner`, by force if other clients have set the same fields. Returns
/// whether anything has changed. `before` is the observed resourceVersion.
pub(crate) async fn server_side_apply(
    context: &Context,
    api: &Api<DynamicObject>,
    owner: &str,
    kind: ObjectKind,
    manifest: &Value,
    before: Option<&str>,
) -> Result<bool, ApplyError> {
    let name = name_of(manifest);
    let what = format!("{kind} {name}");
    let object = (kind, name.clone());
    let request = std::pin::pin!(async {
        // The apply replaces the record of inherited keys, so former ones must be removed first.
        if let Some(patch) = context.inheritance.take_patch(&object) {
            patch_inherited(context, api, &object, &patch).await?;
        }
        let parameters = &PatchParams::apply(names::MANAGER).force();
        let name = &name;
        let what = &what;
        let apply = |manifest| async move {
            write(context, Verb::Apply, what.clone(), api.patch(name, parameters, &Patch::Apply(manifest)))
                .await
        };
        with_inherited(context, kind, manifest, apply).await
    });
    unless_reverted(context, owner, kind, manifest, before, request).await
}

/// A merge patch for the custom resource with the UID `owner`. Unlike an apply, it can remove what was set when the object was
/// created. Returns whether anything has changed. `before` is the observed resourceVersion.
pub(crate) async fn patch_unless_reverted(
    context: &Context,
    api: &Api<DynamicObject>,
    owner: &str,
    kind: ObjectKind,
    patch: &Value,
    before: Option<&str>,
) -> Result<bool, ApplyError> {
    let name = name_of(patch);
    let what = format!("{kind} {name}");
    let request = std::pin::pin!(async {
        write(context, Verb::Apply, what, api.patch(&name, &merge_parameters(), &Patch::Merge(patch))).await
    });
    unless_reverted(context, owner, kind, patch, before, request).await
}

/// Sends a request that writes `manifest`. An admission policy may revert a write, so one that changed nothing is not repeated
/// while the object keeps the resourceVersion `before`.
async fn unless_reverted(
    context: &Context,
    owner: &str,
    kind: ObjectKind,
    manifest: &Value,
    before: Option<&str>,
    request: impl Future<Output = Result<DynamicObject, ApplyError>>,
) -> Result<bool, ApplyError> {
    let object = (kind, name_of(manifest));
    let hash = fingerprint(manifest);
    if before
        .is_some_and(|before| context.memory.reverted_manifest_hash(owner, &object, before) == Some(hash))
    {
        return Ok(false);
    }
    let after = request.await?;
    let unchanged_version = before.filter(|before| after.resource_version().as_deref() == Some(*before));
    if let Some(unchanged_version) = unchanged_version {
        context.memory.note_reverted_manifest(owner, object, hash, unchanged_version);
    }
    Ok(unchanged_version.is_none())
}

/// Creates an object, with the metadata that it inherits.
pub(crate) async fn create_with_inherited(
    context: &Context,
    namespace: &str,
    kind: ObjectKind,
    manifest: &Value,
) -> Result<(), ApplyError> {
    let parameters = &PostParams { field_manager: Some(names::MANAGER.to_owned()), ..PostParams::default() };
    let api = &dynamic_api(context, namespace, kind);
    let what = &format!("{kind} {}", name_of(manifest));
    let create = |manifest| {
        write(context, Verb::Create, what.clone(), async move {
            api.create(parameters, &serde_json::from_value(manifest).map_err(kube::Error::SerdeError)?).await
        })
    };
    with_inherited(context, kind, manifest, create).await.map(drop)
}

/// Sends a manifest with the metadata that it inherits. If that is refused, it is sent without, so that a label never blocks a
/// repair; [`update_inherited`] then reports the refusal.
async fn with_inherited<Sent>(
    context: &Context,
    kind: ObjectKind,
    manifest: &Value,
    send: impl Fn(Value) -> Sent,
) -> Result<DynamicObject, ApplyError>
where
    Sent: Future<Output = Result<DynamicObject, ApplyError>>,
{
    let full_manifest = context.inheritance.added_to(kind, manifest);
    let inherits = full_manifest != *manifest;
    match send(full_manifest).await {
        Err(error) if inherits && error.is_refusal() && !error.is_conflict_or_gone() => {
            send(manifest.clone())
                .await
                .map_err(|second| if second.is_conflict_or_gone() { second } else { error })
        }
        result => result,
    }
}

fn merge_parameters() -> PatchParams {
    PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() }
}

/// Patches the objects that this reconcile has read with other metadata than they inherit. A refusal is only an event, because the
/// objects work all the same.
pub(crate) async fn update_inherited<K>(context: &Context, resource: &K) -> Result<(), ApplyError>
where
    K: Resource<DynamicType = ()>,
{
    let namespace = resource.namespace().unwrap_or_default();
    let mut refusals = Vec::new();
    for (object, patch) in context.inheritance.take_patches() {
        refusals.extend(
            patch_inherited(context, &dynamic_api(context, &namespace, object.0), &object, &patch).await?,
        );
    }
    if let Some(refusal) = refusals.first() {
        let note = format!(
            "Inherited labels and annotations are not written: {}. Correct them on this {}.",
            refusal.trim_end_matches('.'),
            K::kind(&())
        );
        publish_events(context, resource, vec![(Reason::ReconcileError, note)]).await;
    }
    Ok(())
}

/// Returns Kubernetes' refusal, if any. A patch that is refused or reverted is not repeated at once.
async fn patch_inherited(
    context: &Context,
    api: &Api<DynamicObject>,
    (kind, name): &(ObjectKind, String),
    patch: &Value,
) -> Result<Option<String>, ApplyError> {
    let owner = context.inheritance.owner.as_deref().unwrap_or_default();
    let version = patch.pointer("/metadata/resourceVersion").and_then(Value::as_str).unwrap_or_default();
    let key = (*kind, format!("{name}/inherited"));
    let hash = fingerprint(patch);
    if context.memory.reverted_manifest_hash(owner, &key, version) == Some(hash) {
        return Ok(None);
    }
    let parameters = merge_parameters();
    let patch = Patch::Merge(patch);
    let refused =
        match write(context, Verb::Label, format!("{kind} {name}"), api.patch(name, &parameters, &patch))
            .await
        {
            Ok(after) if after.resource_version().as_deref() == Some(version) => None,
            Ok(_) => return Ok(None),
            // The object has changed or is gone, and the next reconcile compares it again.
            Err(error) if error.is_conflict_or_gone() => return Ok(None),
            Err(error) if error.is_refusal() => Some(apiserver_message(&error)),
            Err(error) => return Err(error),
        };
    context.memory.note_reverted_manifest(owner, key, hash, version);
    Ok(refused)
}

/// Adds or removes one finalizer of an object, unless that has changed since it was read.
pub(crate) async fn set_finalizer<K>(
    context: &Context,
    object: &mut K,
    finalizer: &str,
    on: bool,
) -> Result<(), ApplyError>
where
    K: Resource<DynamicType = ()>,
{
    if object.finalizers().iter().any(|set| set == finalizer) == on {
        return Ok(());
    }
    let others = object.finalizers().iter().map(String::as_str).filter(|set| *set != finalizer);
    let finalizers: Vec<&str> = others.chain(on.then_some(finalizer)).collect();
    let patch = Patch::Merge(
        json!({"metadata": {"resourceVersion": object.resource_version(), "finalizers": finalizers}}),
    );
    let name = object.name_any();
    let namespace = object.namespace().unwrap_or_default();
    let api: Api<DynamicObject> =
        Api::namespaced_with(context.client.clone(), &namespace, &ApiResource::erase::<K>(&()));
    let parameters = merge_parameters();
    let what = format!("{} {name}", K::kind(&()));
    let patched = write(context, Verb::ChangeFinalizers, what, api.patch(&name, &parameters, &patch)).await?;
    *object.meta_mut() = patched.metadata;
    Ok(())
}

/// Deletes a canary Pod, or the Pod of a restore test, without a grace period: its etcd has no data worth writing to disk.
pub(crate) async fn delete_pod_at_once(
    context: &Context,
    namespace: &str,
    name: &str,
    uid: &str,
) -> Result<(), ApplyError> {
    let preconditions = Some(Preconditions { uid: Some(uid.to_owned()), resource_version: None });
    let parameters = DeleteParams { preconditions, ..DeleteParams::default().grace_period(0) };
    let api = dynamic_api(context, namespace, ObjectKind::Pod);
    write(context, Verb::Delete, format!("Pod {name}"), api.delete(name, &parameters)).await.map(drop)
}

/// Writes the status of a custom resource, if it has not changed since it was read. Otherwise another operator, or a user,
/// was faster, and the caller observes again. Returns the object's new metadata.
pub(crate) async fn put_status<K>(
    context: &Context,
    namespace: &str,
    name: &str,
    resource_version: Option<&str>,
    status: &impl Serialize,
) -> Result<ObjectMeta, ApplyError>
where
    K: Resource<DynamicType = ()>,
{
    let kind = K::kind(&());
    // The answer is the whole object, whose spec may be unreadable.
    let resource = ApiResource::erase::<K>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), namespace, &resource);
    let patch = Patch::Apply(json!({
        "apiVersion": K::api_version(&()),
        "kind": kind,
        "metadata": {"name": name, "resourceVersion": resource_version},
        "status": status,
    }));
    let parameters = PatchParams::apply(names::MANAGER).force();
    let request = Box::pin(api.patch_status(name, &parameters, &patch));
    let written = send_if_leader(context, Verb::WriteStatus, format!("{kind} {name}"), request).await?;
    Ok(written.metadata)
}

/// The apiserver's message, without the rest of its answer.
pub(crate) fn apiserver_message(error: &ApplyError) -> String {
    if let ApplyError::Refused { source: kube::Error::Api(status), .. } = error {
        return format!("{error}: {}", status.message);
    }
    chain(error)
}

/// Reasons and texts for events.
pub type Notes = Vec<(Reason, String)>;

/// Publishes events for users. An event that cannot be published is only logged.
pub(crate) async fn publish_events<K>(context: &Context, object: &K, notes: Notes)
where
    K: Resource<DynamicType = ()>,
{
    for (reason, note) in notes {
        tracing::info!(%reason, note, "event");
        // The recorder merges events that differ only in their text, and keeps the first text. So the action contains a
        // hash of the text.
        let mut hash = DefaultHasher::new();
        note.hash(&mut hash);
        let event = Event {
            type_: if reason.is_good_news() { EventType::Normal } else { EventType::Warning },
            reason: reason.to_string(),
            note: Some(note.chars().take(1000).collect()),
            action: format!("Reconcile-{:016x}", hash.finish()),
            secondary: None,
        };
        let reference = object.object_ref(&());
        let request = Box::pin(context.recorder.publish(&event, &reference));
        if let Err(error) = send_if_leader(context, Verb::PublishEvent, object.name_any(), request).await {
            tracing::warn!(error = %chain(&error), "cannot publish an event");
        }
    }
}

/// Reports a bug of the operator as an event, because users of the object may not see the operator's log.
pub async fn publish_bug<K>(context: &Context, object: &K, what: &str)
where
    K: Resource<DynamicType = ()>,
{
    let note = format!(
        "A bug in the operator has stopped its work on this object: {what}. Running Pods stay as they are, and the operator retries. Please report the bug with the operator's log."
    );
    publish_events(context, object, vec![(Reason::InvariantViolated, note)]).await;
}
