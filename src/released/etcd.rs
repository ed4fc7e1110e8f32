//! `quorate::etcd`.

pub use quorate_etcd::{ClusterId, MemberId};
pub mod authorize {
    pub use quorate_client::auth::{AuthError, is_on};
    pub use super::login::{has_role, is_enabled, turn_off, turn_on};
}
pub mod change { pub use super::login::Dialled; }
pub mod connect {
    pub use quorate_client::connect::ConnectError;
    pub use super::login::{connect, connect_to_watch, log_in_as};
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
    pub use quorate_client::survey::{HASH_DEADLINE, PATIENCE};
    pub use super::login::{hash, hashes, survey};
    pub use quorate_etcd::survey::{Alarm, Answer, GuestMetrics, Inspection, ListedMember, Peers, QuorumAnswer, NoAnswer as Silence, Survey, Tokens};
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

/// `log_in_as` sets one login for the process, and these use it. The program passes its logins as values.
mod login {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::{Arc, LazyLock, OnceLock};
    use std::time::Duration;

    use etcd_client::Client;
    use quorate_client::auth::{self, AuthError};
    use quorate_client::connect::{ConnectError, Dialer};
    use quorate_client::{members, survey};
    use quorate_etcd::MemberId;
    use quorate_etcd::address::{Address, ClientIdentity, Login};
    use quorate_etcd::hash::{CompactionHashes, Compared, Depth, Hashes, KeyHash, Participants, WithCredentials};
    use quorate_etcd::membership::{Asked, Call, ChangeError, Members, Roll};
    use quorate_etcd::progress::Progress;
    use quorate_etcd::survey::{GuestMetrics, Inspection, NoAnswer as Silence, Peers, Survey};

    type Addresses = BTreeMap<String, Address>;
    type Identity = Option<ClientIdentity>;

    static LOGIN: OnceLock<Login> = OnceLock::new();
    static MEMBERS: LazyLock<members::Dialled> = LazyLock::new(members::Dialled::default);

    /// Makes all further connections log in with a password. The first call counts.
    pub fn log_in_as(user: String, password: String) { LOGIN.get_or_init(|| Login { user, password }); }
    fn dialer(identity: Option<&ClientIdentity>) -> Dialer { Dialer { login: LOGIN.get().cloned(), ..Dialer::new(identity) } }

    pub async fn connect(address: &Address, identity: Option<&ClientIdentity>) -> Result<Client, ConnectError> { dialer(identity).connect(address).await }
    pub async fn connect_to_watch(address: &Address, identity: Option<&ClientIdentity>) -> Result<Client, ConnectError> { dialer(identity).connect_to_watch(address).await }
    pub async fn is_enabled(address: &Address, identity: &ClientIdentity) -> Result<bool, AuthError> { auth::is_enabled(address, &dialer(Some(identity))).await }
    pub async fn has_role(address: &Address, identity: &ClientIdentity, user: &str) -> Result<bool, AuthError> { auth::has_role(address, &dialer(Some(identity)), user).await }
    pub async fn turn_on(address: &Address, identity: &ClientIdentity, user: &str) -> Result<(), AuthError> { auth::turn_on(address, &dialer(Some(identity)), user).await }
    pub async fn turn_off(address: &Address, identity: &ClientIdentity) -> Result<(), AuthError> { auth::turn_off(address, &dialer(Some(identity))).await }
    pub async fn survey(members: Addresses, identity: Option<&ClientIdentity>) -> Survey { survey::survey(members, &dialer(identity)).await }
    pub async fn hashes(members: Addresses, identity: Option<&ClientIdentity>, revision: i64) -> BTreeMap<String, Result<KeyHash, Silence>> {
        survey::hashes(members, &dialer(identity), revision).await
    }
    pub async fn hash(address: &Address, identity: Option<&ClientIdentity>, revision: i64, member: Option<MemberId>, deadline: Duration) -> Result<KeyHash, Silence> {
        survey::hash(address, &dialer(identity), revision, member, deadline).await
    }

    /// gRPC to the members' client ports.
    pub struct Dialled;

    macro_rules! delegate {
        ($($method:ident($($name:ident: $type:ty),*) -> $answer:ty;)*) => {$(
            fn $method(&self, $($name: $type),*) -> Asked<'_, $answer> {
                Box::pin(async move { MEMBERS.logged_in(LOGIN.get().cloned()).$method($($name),*).await })
            }
        )*};
    }

    impl Members for Dialled {
        fn with_login(&self, login: Login) -> Option<Arc<dyn Members>> { MEMBERS.with_login(login) }
        delegate! {
            survey(members: Addresses, identity: Identity) -> Survey;
            roll(member: Address, identity: Identity) -> Result<Roll, ChangeError>;
            hash(member: Address, identity: Identity, revision: i64) -> Result<KeyHash, Silence>;
            hash_keys(member: Address, identity: Identity, revision: i64) -> Result<KeyHash, Silence>;
            compare(members: Participants, identity: Identity, depth: Depth) -> Result<Compared, Silence>;
            resume_comparison(members: Participants, identity: Identity, depth: Depth, progress: Progress) -> Result<Compared, Silence>;
            compare_keys(members: BTreeMap<MemberId, WithCredentials>, revision: i64, progress: Progress) -> Result<Option<Hashes>, Silence>;
            compaction_hashes(voters: Participants, identity: Identity, seen: Option<i64>) -> Result<Option<CompactionHashes>, Silence>;
            copies(member: Address) -> Option<quorate_etcd::hash::Copies>;
            defragment(member: Address, identity: Identity) -> Result<(), Silence>;
            heard(leader: Address, within: Duration) -> Result<BTreeSet<MemberId>, Silence>;
            peers(members: Addresses) -> Peers;
            tls_failure(member: Address, identity: ClientIdentity) -> Option<quorate_etcd::tls_failure::TlsFailure>;
            is_ready(member: Address) -> bool;
            is_cut_off(member: Address) -> bool;
            guest_metrics(member: Address, identity: Identity) -> Result<GuestMetrics, Silence>;
            inspect(member: Address, identity: Identity, object: (String, String)) -> Result<Inspection, Silence>;
            change(member: Address, identity: Identity, call: Call) -> Result<(), ChangeError>;
        }
    }
}
