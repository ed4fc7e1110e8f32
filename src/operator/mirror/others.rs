//! The other EtcdMirrors, with which one may be in conflict: from the watch, or from a list.
//!
//! **Invariant:** the watch's outlines only serve a reconcile that has nothing to write. A write follows a list that began
//! after its reconcile had asked for one.

use std::sync::Arc;
use std::time::Instant;

use kube::ResourceExt;
use kube::api::{ApiResource, DynamicObject, ListParams};
use quorate_api::EtcdMirror;
use quorate_plan::json;
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::MirrorOutline;

use crate::change::{Change, Key};
use crate::context::Context;
use crate::failure::ObserveError;
use crate::lock::lock;
use crate::outlines::{Outlines, OutlinesByName};
use crate::read::read;
use crate::requests::REQUEST_DEADLINE;
use crate::scope::Scope;
use crate::watch::EventKind;

/// EtcdMirrors in a page of a list. One may have several hundred KiB.
const MIRRORS_PER_PAGE: u32 = 50;

/// Notes an EtcdMirror that the watch reports.
pub(super) fn note_object(outlines: &Outlines, object: &DynamicObject, event_kind: EventKind) {
    let outline = if event_kind == EventKind::Deleted { None } else { outline(object) };
    let mut watched = lock(&outlines.watched);
    let all = match event_kind {
        EventKind::Listed => &mut watched.incomplete,
        EventKind::Changed | EventKind::Deleted => watched.current.get_or_insert_default(),
    };
    match outline {
        Some(outline) => all.insert(key(object), outline),
        None => all.remove(&key(object)),
    };
}

/// Notes that the watch has begun or failed.
pub(super) fn note_change(outlines: &Outlines, change: &Change) {
    let mut watched = lock(&outlines.watched);
    match change {
        Change::Watched { .. } => watched.current = Some(std::mem::take(&mut watched.incomplete)),
        Change::Unwatched { .. } => watched.incomplete.clear(),
        Change::Listed { .. } | Change::Own { .. } | Change::Child { .. } | Change::Shared { .. } => {}
    }
}

/// The other mirrors as the watch has last reported them; `None` until it has begun.
pub(super) fn watched_others(
    context: &Context,
    desired: &Desired,
    scope: Option<&str>,
) -> Option<Vec<Arc<MirrorOutline>>> {
    let outlines = context.mirror_outlines.of(scope);
    lock(&outlines.watched).current.as_ref().map(|all| others(all, desired))
}

/// The other mirrors, by a linearizable read. All reconciles that wait for a list share the next one.
pub(super) async fn list_others(
    context: &Context,
    desired: &Desired,
    scope: Option<&str>,
) -> Result<Vec<Arc<MirrorOutline>>, ObserveError> {
    let asked_at = Instant::now();
    let outlines = context.mirror_outlines.of(scope);
    // If lists time out, no reconcile waits for the attempts of all others.
    let turn = tokio::time::timeout(2 * REQUEST_DEADLINE, outlines.last_list.lock()).await;
    let mut last_list = turn.map_err(|_| ObserveError::Deadline { what: "EtcdMirrors".to_owned() })?;
    if let Some((_, all)) = last_list.as_ref().filter(|(begun_at, _)| *begun_at > asked_at) {
        return Ok(others(all, desired));
    }
    let begun_at = Instant::now();
    let (_, all) = last_list.insert((begun_at, list(context, scope).await?));
    Ok(others(all, desired))
}

async fn list(context: &Context, scope: Option<&str>) -> Result<OutlinesByName, ObserveError> {
    let scope = scope.map_or(Scope::All, |namespace| Scope::One(namespace.to_owned()));
    let api = scope.untyped(&context.client, &ApiResource::erase::<EtcdMirror>(&()));
    let mut parameters = ListParams::default().limit(MIRRORS_PER_PAGE);
    let mut all = OutlinesByName::new();
    loop {
        let page = read("EtcdMirrors", api.list(&parameters)).await?;
        all.extend(page.items.iter().filter_map(|object| Some((key(object), outline(object)?))));
        parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if parameters.continue_token.is_none() {
            return Ok(all);
        }
    }
}

fn key(object: &DynamicObject) -> Key {
    Key { namespace: object.namespace().unwrap_or_default(), name: object.name_any() }
}

/// `None` if the mirror does not count for conflicts, or was stored under another version of the CRD.
fn outline(object: &DynamicObject) -> Option<Arc<MirrorOutline>> {
    let mirror = json::parse(object).ok().filter(MirrorOutline::counts_for_conflicts)?;
    Some(Arc::new(MirrorOutline::of(&mirror)))
}

fn others(all: &OutlinesByName, desired: &Desired) -> Vec<Arc<MirrorOutline>> {
    let is_other = |key: &Key| key.namespace != desired.namespace || key.name != desired.name;
    all.iter().filter(|(key, _)| is_other(key)).map(|(_, outline)| outline.clone()).collect()
}
