//! What the reconciles of all kinds share: the loop that repeats them, the status, and its events.

use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{ApiResource, DynamicObject};
use kube::{Api, Resource, ResourceExt};
use quorate_api::condition::STALLED;
use quorate_api::reason::Reason;
use quorate_client::error::chain;
use quorate_plan::json;
use quorate_plan::names::is_name;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cache::Reads;
use crate::change::Watches;
use crate::context::Context;
use crate::failure::{ApplyError, ReconcileError};
use crate::metrics::Sample;
use crate::read::read_or_use_cache;
use crate::requests::REQUEST_DEADLINE;
use crate::scope::Scope;
use crate::write::{Notes, publish_events, put_status, update_inherited};

/// Pause after too many reconciles in a row, and while this replica does not hold the lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// When an object is reconciled next, unless it changes before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The object waits for something: after this time, or later the longer nothing changes.
    Wait(Duration),
    /// The object waits for nothing: after this time, or later the more objects there are.
    Quiet(Duration),
    /// At once, and without the cache: there is something to do, and nothing is decided on cached answers.
    ReadAnew,
    AwaitChange,
    /// Never, because the object does not exist.
    Gone,
}

/// The result of [`Kind::reconcile_once`].
pub enum Outcome {
    /// Something was written, so everything is observed again at once.
    Again,
    /// Nothing is left to do until the action says so, or something changes.
    Done(Action),
}

/// A kind of custom resource.
pub trait Kind:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// The metrics of one object.
    type Sample: Sample;
    type Status: Clone + Default + DeserializeOwned + Serialize + Send + Sync;

    /// The label with the name of the custom resource, which all objects that belong to it have.
    const LABEL: &str;
    /// Maximum number of reconciles without a pause. More mean that two clients keep reverting each other's changes.
    const MAX_RECONCILES_IN_A_ROW: usize;
    /// Whether the status has a record that is needed again, so that it is not overwritten if it cannot be read.
    const HAS_RECORD: bool;
    /// Whether routine checks use the cache. That needs a watch of everything that they read and that changes by itself.
    const IS_CACHED: bool = false;
    /// The conditions whose changes are published as events.
    const CONDITIONS_WITH_EVENTS: &[&str];

    /// The smallest spec that can be parsed.
    fn smallest_spec() -> Value;

    /// The status, as it was read.
    fn status(&self) -> Option<&Self::Status>;

    /// The conditions in a status.
    fn conditions(status: &Self::Status) -> &[Condition];

    /// The status of an object whose spec is invalid.
    fn invalid(&self, why: &dyn Display, now: Timestamp) -> Self::Status;

    /// Whether the change of the status is worth a write.
    fn differs(before: &Self::Status, after: &Self::Status, now: Timestamp) -> bool;

    /// Whether the change only reports what members have just answered. Only such a status is written from the cache.
    fn only_reports(_before: &Self::Status, _after: &Self::Status) -> bool {
        false
    }

    /// Whether the inherited metadata of the resource's existing objects must not be changed now.
    fn defers_inheritance(&self) -> bool {
        false
    }

    /// Events about changes of the status that no condition shows.
    fn events(before: &Self::Status, after: &Self::Status) -> Notes;

    /// Updates the metrics of an object whose spec is invalid.
    fn update_metrics_of_invalid(&self, context: &Context, status: &Self::Status);

    /// Observes, plans, applies and reports once. `scope` is the watched namespace; `None` for all.
    fn reconcile_once(
        &self,
        context: &Context,
        scope: Option<&str>,
    ) -> impl Future<Output = Result<Outcome, ReconcileError>> + Send;

    /// Watches the objects, and what belongs to them.
    fn watch(scope: &Scope, context: &Arc<Context>) -> Watches<Self>;

    /// What is left to do when an object has been deleted.
    fn gone(
        _context: &Context,
        _namespace: &str,
        _name: &str,
    ) -> impl Future<Output = Result<(), ReconcileError>> + Send {
        async { Ok(()) }
    }
}

/// Called when an object has been deleted.
pub async fn gone<K: Kind>(context: &Context, namespace: &str, name: &str) -> Result<(), ReconcileError> {
    context.forget(&K::kind(&()), namespace, name);
    K::gone(context, namespace, name).await
}

/// Called for every change of an object or of what belongs to it, and again after the returned time.
pub async fn reconcile<K: Kind>(
    object: Arc<impl ResourceExt>,
    context: Arc<Context>,
    scope: Option<String>,
) -> Result<Action, ReconcileError> {
    if context.permit.check().is_err() {
        return Ok(Action::Wait(RETRY_INTERVAL));
    }
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let resource = ApiResource::erase::<K>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &namespace, &resource);
    for _ in 0..K::MAX_RECONCILES_IN_A_ROW {
        if context.view.reads == Reads::Anew {
            context.cache().inspect(|cache| cache.clear());
        }
        let get = async {
            // The name may come from the spec of a replacement, and would change the request's path.
            if !is_name(&name) {
                return Ok(None);
            }
            let get = tokio::time::timeout(REQUEST_DEADLINE, api.get_opt(&name)).await;
            get.map_err(|_| ReconcileError::Deadline)?.map_err(ReconcileError::Get)
        };
        let Some(mut found) = read_or_use_cache(&context, &K::kind(&()), &name, get).await? else {
            return read_anew_if_cached(gone::<K>(&context, &namespace, &name).await.map(|()| Action::Gone));
        };
        let uid = found.uid().unwrap_or_default();
        context.memory.register(&K::kind(&()), &namespace, &name, &uid);
        if let (Some(object), Some(status)) = (&context.view.object, found.data.get("status")) {
            object.repair_priority.note_status(status);
        }
        if !K::HAS_RECORD
            && let Some(status) = found.data.get_mut("status")
            && json::parse::<K::Status>(status).is_err()
        {
            status.take();
        }
        let Ok(current) = json::parse::<K>(&found) else {
            return read_anew_if_cached(Box::pin(report_unreadable::<K>(&context, &found)).await);
        };
        // An object may be large, and many are reconciled at once.
        drop(found);
        match Box::pin(reconcile_and_inherit(&current, &context, scope.as_deref())).await {
            Ok(Outcome::Again) => {}
            Ok(Outcome::Done(action)) => return Ok(action),
            Err(ReconcileError::Apply(error)) if error.is_conflict() => {
                tracing::debug!(error = %chain(&error), "another client has changed an object, starting again");
                context.cache().inspect(|cache| cache.forget(&K::kind(&())));
            }
            Err(ReconcileError::Apply(ApplyError::Cached)) => {
                context.memory.reset_question_timers(&uid);
                return Ok(Action::ReadAnew);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Action::Wait(RETRY_INTERVAL))
}

/// Reconciles once, and then updates inherited metadata. That comes last, so that it delays no repair. It also follows a refused
/// write, because an admission policy may refuse every change of an object until the object has its labels.
async fn reconcile_and_inherit<K: Kind>(
    object: &K,
    context: &Context,
    scope: Option<&str>,
) -> Result<Outcome, ReconcileError> {
    let context = context.for_resource(object.meta());
    let result = Box::pin(object.reconcile_once(&context, scope)).await;
    let is_last_in_a_row = match &result {
        Ok(outcome) => matches!(outcome, Outcome::Done(_)),
        Err(error) => matches!(error, ReconcileError::Apply(error) if error.is_refusal()),
    };
    if is_last_in_a_row && !object.defers_inheritance() {
        update_inherited(&context, object).await?;
    }
    result
}

fn read_anew_if_cached(result: Result<Action, ReconcileError>) -> Result<Action, ReconcileError> {
    if matches!(result, Err(ReconcileError::Apply(ApplyError::Cached))) {
        Ok(Action::ReadAnew)
    } else {
        result
    }
}

/// Reports an object that this version cannot read, because it was stored under another version of the CRD. The report
/// is in its status, unless it is the status that cannot be read and has a record.
async fn report_unreadable<K: Kind>(
    context: &Context,
    found: &DynamicObject,
) -> Result<Action, ReconcileError> {
    // Parses the object with the smallest spec and at most one field of its own, to find the field that cannot be read.
    let parse_with = |field: Option<(&String, &Value)>| {
        let mut object = found.clone();
        let mut spec = K::smallest_spec();
        if let (Some(fields), Some((field, value))) = (spec.as_object_mut(), field) {
            fields.insert(field.clone(), value.clone());
        }
        if let Some(fields) = object.data.as_object_mut() {
            fields.insert("spec".to_owned(), spec);
        }
        json::parse::<K>(&object)
    };
    let object = parse_with(None).map_err(|source| ReconcileError::Get(kube::Error::SerdeError(source)))?;
    let mut fields = found.data.get("spec").and_then(Value::as_object).into_iter().flatten();
    let unreadable_field = fields.find_map(|field| Some((field.0, parse_with(Some(field)).err()?)));
    let why = match unreadable_field {
        Some((field, why)) => format!("spec.{field}: {why}"),
        None => "spec: a field is missing".to_owned(),
    };
    report_invalid(
        context,
        &object,
        &format!("{why}. It may have been written for another version of Quorate; change it"),
    )
    .await
}

/// Reports an invalid spec. Only a change of the object ends that.
pub(crate) async fn report_invalid<K: Kind>(
    context: &Context,
    object: &K,
    why: &(dyn Display + Sync),
) -> Result<Action, ReconcileError> {
    let after = object.invalid(why, context.now());
    object.update_metrics_of_invalid(context, &after);
    write_status(context, object, after).await?;
    Ok(Action::AwaitChange)
}

/// Writes the status if it has changed. The write has the resourceVersion of the object, so it is refused if another
/// client, such as a second operator, has changed the object. Then the reconcile starts again. Returns the object's new
/// resourceVersion.
pub(crate) async fn write_status<K: Kind>(
    context: &Context,
    object: &K,
    after: K::Status,
) -> Result<Option<String>, ReconcileError> {
    let before = object.status().cloned().unwrap_or_default();
    if !K::differs(&before, &after, context.now()) {
        return Ok(object.resource_version());
    }
    let only_reports = K::only_reports(&before, &after);
    if !only_reports && context.view.reads == Reads::Cached {
        return Err(ApplyError::Cached.into());
    }
    // The priority is noted first, because the write may fail.
    if let Some(object) = &context.view.object
        && let Ok(status) = serde_json::to_value(&after)
    {
        object.repair_priority.note_status(&status);
    }
    // The events come first, because they result from the difference between the old status and the new one. If the
    // operator ends in between, it publishes them again.
    let mut notes =
        condition_events(K::conditions(&before), K::conditions(&after), K::CONDITIONS_WITH_EVENTS);
    notes.extend(K::events(&before, &after));
    publish_events(context, object, notes).await;
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let version = object.resource_version();
    context.cache().inspect(|cache| cache.forget(&K::kind(&())));
    let version =
        put_status::<K>(context, &namespace, &name, version.as_deref(), &after).await?.resource_version;
    if only_reports && let Some(object) = context.view.object.as_ref() {
        object.note_reported_version(version.clone());
    }
    Ok(version)
}

/// Events for the changed conditions. If an object is stalled, another cause with the same reason is an event, too.
/// Changed numbers alone are not.
fn condition_events(before: &[Condition], after: &[Condition], types: &[&str]) -> Notes {
    let cause = |condition: &Condition| {
        let is_text = |word: &&str| {
            condition.type_ == STALLED && !word.starts_with(|first: char| first.is_ascii_digit())
        };
        condition.message.split_whitespace().filter(is_text).collect::<Vec<_>>().join(" ")
    };
    let mut notes = Notes::new();
    for type_ in types {
        let of = |all: &[Condition]| all.iter().find(|condition| condition.type_ == *type_).cloned();
        let essence =
            |condition: &Condition| (condition.status.clone(), condition.reason.clone(), cause(condition));
        let Some(is) = of(after).filter(|is| of(before).as_ref().map(essence) != Some(essence(is))) else {
            continue;
        };
        let note = Reason::parse(&is.reason).map(|reason| (reason, is.message));
        // Two conditions often have the same cause.
        notes.extend(note.filter(|note| !notes.contains(note)));
    }
    notes
}
