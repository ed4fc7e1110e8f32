//! Reads the objects that a store refers to.

use quorate_api::backup::BackupStore;
use quorate_plan::backup::store::{References, list_references};
use quorate_plan::backup::task::Task;

use crate::cache::Reads;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::needs::{read_object, reading_interval};
use crate::state::KnownReferences;

/// The references of a backup or a schedule. A reconcile that uses the cache may get those that were last read.
pub(super) async fn of_task(context: &Context, task: &Task) -> Result<References, ObserveError> {
    let is_current = |known: &KnownReferences| {
        let interval = reading_interval(context, !known.references.missing.is_empty());
        known.generation == task.generation && context.now().duration_since(known.at).abs() < interval
    };
    if context.view.reads == Reads::Cached
        && let Some(known) =
            context.memory.read(&task.uid, |state| state.store_references.clone()).filter(is_current)
    {
        return Ok(known.references);
    }
    let at = context.now();
    let references = read_references(context, &task.namespace, &task.store).await?;
    let known = KnownReferences { at, generation: task.generation, references: references.clone() };
    context.memory.change(&task.uid, |state| state.store_references = Some(known));
    Ok(references)
}

/// An object that the operator may not read counts as present.
pub(super) async fn read_references(
    context: &Context,
    namespace: &str,
    store: &BackupStore,
) -> Result<References, ObserveError> {
    let mut references = References::default();
    for (kind, name) in list_references(store) {
        match read_object(context, namespace, kind, name).await {
            Err(error) if error.is_forbidden() => {}
            object => references.add(kind, name, object?.as_ref()),
        }
    }
    Ok(references)
}
