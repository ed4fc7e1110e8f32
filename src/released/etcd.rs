//! `quorate::etcd`.

pub use quorate_etcd::{ClusterId, MemberId};
pub mod authorize { pub use quorate_client::auth::{AuthError, has_role, is_enabled, is_on, turn_off, turn_on}; }
pub mod change { pub use quorate_client::members::Dialled; }
pub mod connect {
    pub use quorate_client::connect::{ConnectError, connect, connect_to_watch, log_in_as};
    pub use quorate_etcd::address::{Address, ClientIdentity};
}
pub mod failure { pub use quorate_etcd::failure::{Exit, Failure, Remedy, telling}; }
pub mod flags {
    pub use quorate_etcd::flags::{CLIENT_PORT, DATA_DIR, Flags, InitialState, METRICS_PORT, PEER_PORT, PLAIN_PEER_PORT, PeerPorts,
        SMALL_DATABASE, TLS_DIR, alone, heartbeat, is_checked, is_defragmented, most_entries_of_a_snapshot, much_free_space, quota,
        snapshot_count, url};
    pub use crate::released::etcd::removed::defragmentation;
}
pub mod hash { pub use quorate_etcd::hash::{Comparison, Hashes, KeyHash, compare}; }
pub mod identity { pub use quorate_etcd::identity::{ClusterId, InvalidId, MemberId, bootstrap_cluster_id, bootstrap_member_id}; }
pub mod membership { pub use quorate_etcd::membership::{Asked, Call, ChangeError, Members, Roll}; }
pub mod probe { pub use quorate_client::handshake::{Handshake, probe}; }
pub mod quorum { pub use quorate_etcd::quorum::{Needed, can_do_without, margin, may_be_replaced, others_have_quorum, quorum}; }
pub mod read { pub use quorate_client::http::{read, read_from}; }
pub mod survey {
    pub use quorate_client::error::chain;
    pub use quorate_client::survey::{HASH_DEADLINE, PATIENCE, hash, hashes, survey};
    pub use quorate_etcd::survey::{Alarm, Answer, GuestMetrics, Inspection, ListedMember, Peers, QuorumAnswer, Silence, Survey, Tokens};
}
pub mod version { pub use quorate_etcd::version::{InvalidVersion, Minor, Version}; }

/// Items that the program no longer has.
mod removed {
    use std::collections::BTreeMap;

    use quorate_etcd::flags::much_free_space;
    use quorate_etcd::version::Minor;

    /// The flag that makes etcd defragment its database when it starts, unless `extra` has it. Members no longer get it.
    pub fn defragmentation(minor: Minor, quota_bytes: u64, extra: &BTreeMap<String, String>) -> Option<String> {
        const NAME: &str = "bootstrap-defrag-threshold-megabytes";
        let prefix = if minor == Minor::V3_5 { "experimental-" } else { "" };
        (!extra.keys().any(|flag| flag.ends_with(NAME)))
            .then(|| format!("--{prefix}{NAME}={}", much_free_space(quota_bytes) >> 20))
    }
}
