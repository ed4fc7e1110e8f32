//! Reads the Services of aliases and their EndpointSlices. Objects of other owners are not watched, so none of this is cached.

use std::collections::BTreeSet;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use quorate_client::error::chain;
use quorate_plan::desired::Desired;
use quorate_plan::facts::aliases::{published_hostnames, slice};
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::alias::{AliasState, selects_stateful_set};
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::ownership::{Holder, holder};
use serde::Serialize;
use serde_json::json;

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read};

/// A missing RBAC permission is reported for the alias, and does not stop the other work on the cluster.
pub(super) async fn observe_aliases(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    for name in observed.record.aliases.clone() {
        let state = match observe_alias(context, desired, observed, &name).await {
            Err(error) if error.is_forbidden() => Err(chain(&error)),
            state => Ok(state?),
        };
        observed.aliases.insert(name, state);
    }
    Ok(())
}

/// Reads the Service `name`, and adds the objects that the operator has created for this alias to `observed`.
async fn observe_alias(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
    name: &str,
) -> Result<AliasState, ObserveError> {
    let services: Api<Service> = Api::namespaced(context.client.clone(), &desired.namespace);
    let slices: Api<EndpointSlice> = Api::namespaced(context.client.clone(), &desired.namespace);
    let with_labels = |labels: String| ListParams::default().labels(&labels);
    let what = format!("Service {name}");
    let of_service = with_labels(format!("{}={name}", names::SERVICE_NAME));
    let of_alias = with_labels(format!("{}={name},{}={}", names::ALIAS, names::CLUSTER, desired.name));
    let (service, mut found_slices, addresses) = tokio::try_join!(
        read(&what, services.get_opt(name)),
        list("EndpointSlices", &slices, &of_service),
        list("Services", &services, &of_alias)
    )?;
    let stateful_sets = match &service {
        Some(service) if desired.spec.handover.is_none() => {
            list_selected_sets(context, desired, service).await?
        }
        Some(_) | None => Vec::new(),
    };

    let own_slice = names::slice(&desired.name, name);
    for slice in found_slices.extract_if(.., |slice| slice.name_any() == own_slice) {
        context.inheritance.check_inherited_metadata(ObjectKind::EndpointSlice.name(), &slice);
        add_child(desired, observed, ObjectKind::EndpointSlice, &slice);
    }
    for address in &addresses {
        context.inheritance.check_inherited_metadata(ObjectKind::Service.name(), address);
        add_child(desired, observed, ObjectKind::Service, address);
    }
    let mut state = AliasState::of(service.as_ref(), &found_slices);
    state.stateful_sets = stateful_sets;
    if !observed.record.guests.is_empty() {
        state.resolved = resolve_published_names(context, Inputs { desired, observed }, name).await;
    }
    Ok(state)
}

/// The names of the StatefulSets whose Pods the Service selects.
async fn list_selected_sets(
    context: &Context,
    desired: &Desired,
    service: &Service,
) -> Result<Vec<String>, ObserveError> {
    let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &desired.namespace);
    let sets = list("StatefulSets", &api, &ListParams::default()).await?;
    Ok(sets.iter().filter(|set| selects_stateful_set(service, set)).map(ResourceExt::name_any).collect())
}

fn add_child<K: ResourceExt + Serialize>(
    desired: &Desired,
    observed: &mut Observed,
    kind: ObjectKind,
    object: &K,
) {
    let key = (kind, object.name_any());
    match holder(&desired.name, &desired.uid, object.meta()) {
        Holder::Cluster => drop(observed.objects.children.insert(key, json!(object))),
        other @ (Holder::Earlier | Holder::Other(_)) => drop(observed.objects.taken.insert(key, other)),
    }
}

/// Only published names are looked up, because DNS also caches that a name does not exist.
async fn resolve_published_names(context: &Context, inputs: Inputs<'_>, service: &str) -> BTreeSet<String> {
    let check = async |(hostname, address): (String, String)| {
        let found =
            context.etcd.resolve(format!("{hostname}.{service}.{}.svc", inputs.desired.namespace)).await;
        found.contains(&address.parse().ok()?).then_some(hostname)
    };
    let names: Vec<_> = published_hostnames(slice(inputs, service))
        .map(|(name, ip)| (name.to_owned(), ip.to_owned()))
        .collect();
    join_all(names.into_iter().map(check)).await.into_iter().flatten().collect()
}
