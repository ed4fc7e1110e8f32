//! Manifests of a cluster's Kubernetes objects. Each is a pure function of the desired state.

pub mod affinity;
pub mod backup_store;
pub(crate) mod base;
pub mod canary;
pub mod common;
pub mod guard;
pub(crate) mod network;
pub mod pod;
pub mod restore;
pub(crate) mod scratch;
pub mod volume;

use std::collections::BTreeMap;

use quorate_api::EtcdCluster;
use serde_json::{Value, json};

use crate::desired::Desired;
pub use crate::manifests::common::contains_all_values;
use crate::names;

/// Labels of all objects.
pub fn labels(desired: &Desired) -> BTreeMap<String, String> {
    common::labels("etcd", (names::CLUSTER, &desired.name), (names::CLUSTER_UID, &desired.uid))
}

/// The owner reference to the EtcdCluster.
pub fn owner(desired: &Desired) -> Value {
    common::owner::<EtcdCluster>(&desired.name, &desired.uid)
}

/// Metadata of an object that Kubernetes deletes together with its EtcdCluster.
pub fn metadata(desired: &Desired, name: &str) -> Value {
    json!({
        "name": name,
        "namespace": desired.namespace,
        "labels": labels(desired),
        "ownerReferences": owner(desired),
    })
}
