//! What Kubernetes has of a cluster, besides its members' Pods and volumes and its certificates.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::cluster::RollOutStatus;
use serde_json::Value;

use super::member_pod::MemberPod;
use super::node::Nodes;
use super::replacement::Replacement;
use crate::kind::ObjectKind;
use crate::ownership::Holder;
use crate::tls::loaded_files::ObservedFiles;

#[derive(Clone, Debug)]
pub struct Objects {
    /// The roll-out as of the last status.
    pub roll_out: Option<RollOutStatus>,
    /// The canary Pod, which tests an edited spec during a roll-out, or a backup before a restore.
    pub canary_pod: Option<MemberPod>,
    /// The cluster's Services, EndpointSlices, PodDisruptionBudget and ConfigMaps, by kind and name.
    pub children: BTreeMap<(ObjectKind, String), Value>,
    /// Objects of other owners that have a name which the cluster needs, by kind and name.
    pub taken: BTreeMap<(ObjectKind, String), Holder>,
    /// Hashes of manifests that were applied without effect to the objects in their current version, because an
    /// admission policy reverts them.
    pub reverted_manifests: BTreeMap<(ObjectKind, String), u64>,
    /// The CAs and the token key in the user's Secrets.
    pub files: ObservedFiles,
    /// The storage class of a volume, if that class does not exist.
    pub missing_storage_class: Option<String>,
    /// Storage classes that allow expansion, among those of volumes that should grow.
    pub expandable_classes: BTreeSet<String>,
    /// EtcdMemberReplacements of this cluster, oldest first.
    pub replacements: Vec<Replacement>,
    /// Storage classes that do not exist, among those that pending EtcdMemberReplacements request, and the spec's if volumes are outdated.
    pub missing_classes: BTreeSet<String>,
    /// Names of EtcdMemberReplacements that request node labels which no node has.
    pub replacements_without_node: BTreeSet<String>,
    /// Nodes of the Pods; only read with `spec.disruption.surge`.
    pub nodes: Nodes,
}
