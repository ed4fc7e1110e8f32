//! Reads from the apiserver: each has a deadline, and its error names the object.

use futures::future::BoxFuture;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Resource};
use quorate_plan::kind::ObjectKind;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use crate::cache::Found;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::requests::REQUEST_DEADLINE;

/// Sends one read request.
///
/// The future of a request has several KiB. It is boxed before an `async fn` gets it, because each caller's future would
/// otherwise contain copies of it, and without optimisation their stack frames, too.
pub(crate) fn read<'a, T>(
    what: &'a str,
    request: impl Future<Output = kube::Result<T>> + Send + 'a,
) -> impl Future<Output = Result<T, ObserveError>> {
    read_boxed(what, Box::pin(request))
}

async fn read_boxed<T>(what: &str, request: BoxFuture<'_, kube::Result<T>>) -> Result<T, ObserveError> {
    match tokio::time::timeout(REQUEST_DEADLINE, request).await {
        Err(_) => Err(ObserveError::Deadline { what: what.to_owned() }),
        Ok(Err(source)) => Err(ObserveError::Read { what: what.to_owned(), source }),
        Ok(Ok(found)) => Ok(found),
    }
}

/// Reads one object of an observation, or takes it from the cache.
pub(crate) async fn get<K>(context: &Context, api: &Api<K>, name: &str) -> Result<Option<K>, ObserveError>
where
    K: Resource<DynamicType = ()> + Clone + std::fmt::Debug + DeserializeOwned + Serialize,
{
    let kind = K::kind(&());
    read_or_use_cache(context, &kind, name, read(&format!("{kind} {name}"), api.get_opt(name))).await
}

/// Reads the objects of one list.
pub(crate) async fn list<K>(what: &str, api: &Api<K>, parameters: &ListParams) -> Result<Vec<K>, ObserveError>
where
    K: Clone + std::fmt::Debug + DeserializeOwned,
{
    Ok(read(what, api.list(parameters)).await?.items)
}

/// An object: its kind and name, its metadata, and all of it as JSON.
pub(crate) type Child = ((ObjectKind, String), ObjectMeta, Value);

/// Reads one object. The answer to a get has no kind, so `kind` is returned with it.
pub(crate) async fn read_child<K>(
    context: &Context,
    namespace: &str,
    kind: ObjectKind,
    name: String,
) -> Result<Option<Child>, ObserveError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned
        + Serialize,
{
    let api: Api<K> = Api::namespaced(context.client.clone(), namespace);
    let Some(found) = get(context, &api, &name).await? else { return Ok(None) };
    let json = serde_json::to_value(&found).ok();
    Ok(json.map(|json| ((kind, name), found.meta().clone(), json)))
}

/// Sends a read request of an observation, unless the reconcile may use the last answer to it.
pub(crate) async fn read_or_use_cache<T: Found, E>(
    context: &Context,
    kind: &str,
    what: &str,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let view = &context.view;
    let request = async {
        let begun = Instant::now();
        let repair = view.object.as_ref().map(|object| &object.repair_priority);
        let turn = view.requests.wait_for_turn(view.is_edited, repair).await;
        context.metrics.observe_read_wait(turn.priority, begun.elapsed());
        request.await
    };
    // Boxed, because a request is large, and most are never sent.
    let found = match &view.object {
        Some(object) => object.cache.answer(view.reads, kind, what, Box::pin(request)).await?,
        None => Box::pin(request).await?,
    };
    found.compare_inherited(kind, &context.inheritance);
    Ok(found)
}
