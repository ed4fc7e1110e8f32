//! Settings of Pods, which several kinds have.

#![expect(
    unreachable_pub,
    reason = "kube's KubeSchema derive repeats each struct, as pub, inside a function"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::rules;

/// Additional labels and annotations of Pods.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
pub struct PodMetadata {
    /// Additional labels of the Pods. Names that begin with quorate.dev/ are refused, and so are
    /// app.kubernetes.io/name, component, managed-by and instance. Default:
    /// none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = rules::keys_are_free("podTemplate.metadata.labels"))]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations of the Pods. Names that begin with quorate.dev/ are refused, and so are
    /// app.kubernetes.io/name, component, managed-by and instance.
    /// Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = rules::keys_are_free("podTemplate.metadata.annotations"))]
    pub annotations: BTreeMap<String, String>,
}
