//! References to other objects, which several kinds have.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An EtcdCluster in the same namespace.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq, Default)]
pub struct ClusterRef {
    /// Name of the EtcdCluster.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
}

/// Reference to a Secret in this namespace.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq, Default)]
pub struct SecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}
