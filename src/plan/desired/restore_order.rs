//! The order of an EtcdRestore: one annotation on the EtcdCluster, which replaces `spec.startFrom` and determines whether members
//! run. The spec stays unchanged, so a GitOps tool finds no edit to revert.
//!
//! | stage | written by | mode of the cluster |
//! |---|---|---|
//! | `Stop` | the reconcile of the EtcdRestore | `RestoreStop` |
//! | `Start` | the reconcile of the EtcdRestore, when no member has a Pod | `RestoreTest`, then `Bootstrap` |
//! | `Failed` | the reconcile of the cluster, which alone sees every failure | by the spec |
//! | no order | the reconcile of the cluster, when the EtcdRestore has ended or is gone | by the spec |
//!
//! **Invariants:**
//! - An order applies only to the data that it discards, and to the bootstrap that `status.restore` records for it.
//! - A reconcile of the cluster follows an order only after it has seen that the EtcdRestore runs. So an order has no effect if a
//!   delayed reconcile wrote it, or an old copy of the EtcdCluster brought it back.
//! - Losing an order acts like removing `spec.startFrom`: the cluster continues with its former data, or with the backup if a member
//!   has begun to restore it (the rule `bootstrap`). An older `spec.startFrom` does not take the order's place.

use kube::ResourceExt;
use quorate_api::backup::StartFrom;
use quorate_api::cluster::{EtcdCluster, EtcdClusterSpec};
use quorate_api::restore::RestoreRecord;
use serde::{Deserialize, Serialize};

use crate::manifests::backup_store::mark;
use crate::names;
use crate::observed::record::Record;

/// The value of the annotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrder {
    /// Name of the EtcdRestore.
    pub name: String,
    /// UID of the EtcdRestore.
    pub uid: String,
    pub stage: RestoreStage,
    /// The backup, and the cluster ID of the data that are discarded.
    pub from: StartFrom,
}

/// What the cluster should do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStage {
    /// All members stop.
    Stop,
    /// The cluster restarts from the backup.
    Start,
    /// The restore has failed for this reason, and the cluster continues with its former data.
    Failed(String),
}

impl RestoreOrder {
    /// The order in a cluster's annotation; `None` if it is missing or cannot be parsed.
    pub fn on(cluster: &EtcdCluster) -> Option<Self> {
        serde_json::from_str(cluster.annotations().get(names::RESTORE_ORDER)?).ok()
    }

    /// The order in a cluster's annotation, if it applies to the current data and has not failed.
    pub fn running(cluster: &EtcdCluster) -> Option<Self> {
        let applies = |order: &Self| match cluster.cluster_id() {
            Some(id) => order.from.gives_up.as_deref() == Some(id),
            None => begun_restore(cluster).is_some_and(|begun| begun.uid == order.uid),
        };
        Self::on(cluster).filter(|order| !matches!(order.stage, RestoreStage::Failed(_)) && applies(order))
    }
}

/// The restore for which the cluster has begun to discard its data.
fn begun_restore(cluster: &EtcdCluster) -> Option<&RestoreRecord> {
    let status = cluster.status.as_ref();
    let restore = status?.restore.as_ref()?;
    if Record::of(status).discards_data() { Some(restore) } else { None }
}

/// The spec with the running order's backup as `startFrom`, and that order's EtcdRestore and stage.
pub(crate) fn spec_with_restore_order(
    cluster: &EtcdCluster,
) -> (EtcdClusterSpec, Option<(RestoreRecord, RestoreStage)>) {
    let mut spec = cluster.spec.clone();
    let overrules = spec.start_from.as_ref().map(mark);
    if begun_restore(cluster).is_some_and(|begun| begun.overrules == overrules) {
        spec.start_from = None;
    }
    let Some(RestoreOrder { name, uid, stage, from }) = RestoreOrder::running(cluster) else {
        return (spec, None);
    };
    spec.start_from = Some(from);
    (spec, Some((RestoreRecord { name, uid, overrules }, stage)))
}
