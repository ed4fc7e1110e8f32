//! Reads the Services of aliases and their EndpointSlices. Those of others are not watched, so none of this is cached.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use quorate_client::error::chain;
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::observed::alias::AliasState;
use quorate_plan::ownership::{Holder, holder};
use serde_json::json;

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read};

pub(super) async fn observe(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    let services: Api<Service> = Api::namespaced(context.client.clone(), &desired.namespace);
    let slices: Api<EndpointSlice> = Api::namespaced(context.client.clone(), &desired.namespace);
    for name in observed.record.aliases.clone() {
        let (what, of_it) = (
            format!("Service {name}"),
            ListParams::default().labels(&format!("{}={name}", names::SERVICE_NAME)),
        );
        let state = match tokio::try_join!(
            read(&what, services.get_opt(&name)),
            list("EndpointSlices", &slices, &of_it)
        ) {
            Err(error) if error.is_forbidden() => Err(chain(&error)),
            found => {
                let (service, mut all) = found?;
                let own = names::slice(&desired.name, &name);
                if let Some(slice) = all.extract_if(.., |slice| slice.name_any() == own).next() {
                    let key = (ObjectKind::EndpointSlice, own.clone());
                    match holder(&desired.name, &desired.uid, &slice.metadata) {
                        Holder::Cluster => drop(observed.children.insert(key, json!(slice))),
                        other @ (Holder::Earlier | Holder::Other(_)) => {
                            observed.taken.insert(key, other);
                        }
                    }
                }
                Ok(AliasState::of(service.as_ref(), &all))
            }
        };
        observed.aliases.insert(name, state);
    }
    Ok(())
}
