//! Grants the slots for roll-outs (`quorate_plan::facts::slot`), one at a time.
//!
//! **Invariant:** a slot is granted only directly after all EtcdClusters were read from the apiserver, so a new leader knows those of
//! the old one. Only a refusal rests on an earlier list.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::api::{ApiResource, ListParams};
use quorate_api::cluster::{EtcdCluster, EtcdClusterStatus, RollOutSlot};
use quorate_plan::facts::slot::SlotChange;

use crate::context::Context;
use crate::failure::{ObserveError, ReconcileError};
use crate::read::read;
use crate::reconcile::write_status;

/// How long a list of the slots' holders is valid. That is longer than a write whose answer was lost can take.
const LIST_VALIDITY: SignedDuration = SignedDuration::from_secs(30);
/// EtcdClusters per request.
const CLUSTERS_PER_PAGE: u32 = 200;
/// Maximum number of requests for each watched namespace, or for all together.
const MAX_PAGES: u16 = 500;

pub(super) enum Outcome {
    Written,
    /// No slot is free. The value names the clusters that have one.
    Refused(Vec<String>),
}

/// Writes the change of a slot into the status, unless it requests a slot and none is free.
pub(super) async fn carry_out(
    context: &Context,
    object: &EtcdCluster,
    change: SlotChange,
) -> Result<Outcome, ReconcileError> {
    let own_name = format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any());
    let mut known = context.memory.slots.lock().await;
    let recent = known.as_ref().filter(|(at, _)| context.now().duration_since(*at) < LIST_VALIDITY);
    let mut holders = recent.map_or_default(|(_, holders)| holders.clone());
    let mut at: Timestamp = recent.map_or_else(|| context.now(), |(at, _)| *at);
    holders.remove(&own_name);
    let slot: RollOutSlot = match change {
        SlotChange::Request(slot, limit) => {
            if holders.len() < limit {
                holders.extend(list_slot_holders(context).await?);
                holders.remove(&own_name);
            }
            if holders.len() >= limit {
                *known = Some((at, holders.clone()));
                return Ok(Outcome::Refused(holders.into_iter().collect()));
            }
            slot
        }
        SlotChange::Take(slot) | SlotChange::Release(slot) => slot,
    };
    context.may_write()?;
    if slot.since.is_some() {
        // The slot counts as taken before the write, because a write that reports an error may still take effect.
        holders.insert(own_name);
        at = context.now();
    }
    *known = Some((at, holders));
    let status = EtcdClusterStatus { roll_out_slot: Some(slot), ..object.status.clone().unwrap_or_default() };
    write_status(context, object, status).await?;
    Ok(Outcome::Written)
}

/// Namespaces and names of the clusters that have a slot.
async fn list_slot_holders(context: &Context) -> Result<BTreeSet<String>, ObserveError> {
    let mut holders = BTreeSet::new();
    for scope in context.scopes.iter() {
        let api = scope.untyped(&context.client, &ApiResource::erase::<EtcdCluster>(&()));
        let mut parameters = ListParams::default().limit(CLUSTERS_PER_PAGE);
        for _ in 0..MAX_PAGES {
            let page = read("EtcdClusters", api.list(&parameters)).await?;
            let held = page
                .items
                .iter()
                .filter(|cluster| cluster.data.pointer("/status/rollOutSlot/since").is_some());
            holders.extend(held.map(|cluster| {
                format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any())
            }));
            parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if parameters.continue_token.is_none() {
                break;
            }
        }
    }
    Ok(holders)
}
