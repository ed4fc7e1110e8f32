//! Reads the objects that a store refers to.

use jiff::Timestamp;
use quorate_api::backup::BackupStore;
use quorate_plan::backup::store::{References, list_references};
use quorate_plan::backup::task::Task;

use crate::cache::Reads;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::needs::{read_object, reading_interval};

/// The last reading.
#[derive(Clone)]
struct Known {
    at: Timestamp,
    generation: i64,
    references: References,
}

/// The references of a backup or a schedule. A check may take them from the last reading.
pub(super) async fn of_task(context: &Context, task: &Task) -> Result<References, ObserveError> {
    let is_current = |known: &Known| {
        let interval = reading_interval(context, !known.references.missing.is_empty());
        known.generation == task.generation && context.now().duration_since(known.at).abs() < interval
    };
    if context.view.reads == Reads::Cached
        && let Some(known) = context.memory.copy::<Known>(&task.uid).filter(is_current)
    {
        return Ok(known.references);
    }
    let at = context.now();
    let references = read_references(context, &task.namespace, &task.store).await?;
    context.memory.keep(&task.uid, Known { at, generation: task.generation, references: references.clone() });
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
