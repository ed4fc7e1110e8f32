//! The stamp, which is the identity file `quorate.json` on the volume: which member owns the volume, and how far its first
//! boot came.

use serde::{Deserialize, Serialize};

use crate::identity::HexId;

/// File name of the stamp in the volume's root.
pub const STAMP: &str = "quorate.json";

/// Progress of the member's first boot; the crate's documentation describes what each phase allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The volume is claimed, but etcd was never started on it at this incarnation.
    Fresh,
    /// etcd was started, or is about to be; its log was missing or blank when last seen.
    Starting,
    /// The log was more than blank, so the member may have voted.
    Started,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// UID of the EtcdCluster.
    #[serde(rename = "clusterUID")]
    pub cluster_uid: String,
    /// The member's name.
    pub member: String,
    /// Increases when the member is wiped in place, or when a bootstrap starts over.
    pub incarnation: u32,
    /// Progress of the first boot.
    pub phase: Phase,
    /// Cluster ID from the log, once there is one.
    #[serde(rename = "clusterID")]
    pub cluster_id: Option<HexId>,
    /// Member ID from the log, once there is one.
    #[serde(rename = "memberID")]
    pub member_id: Option<HexId>,
}
