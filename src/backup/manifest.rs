//! What a snapshot holds, in a small file beside it, so that a list needs no look into the snapshots.

use serde::{Deserialize, Serialize};

use crate::recovery_chain::Window;

/// The content of the file.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// Name of the snapshot.
    pub file: String,
    /// etcd's revision.
    pub revision: i64,
    /// Number of keys.
    pub keys: usize,
    /// Size of the database.
    pub bytes: u64,
    /// How the snapshot was compared with another member, or why not.
    pub proof: String,
    /// Whether it was compared, or there was no other member.
    pub proven: bool,
    /// Only in the report of a command: the last revisions that can come back, where changes are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<Window>,
}

/// Ends the name of such a file.
pub const END: &str = ".json";

/// The name of the file beside a snapshot.
pub fn beside(snapshot: &str) -> String {
    format!("{}{END}", snapshot.trim_end_matches(crate::series::END))
}
