//! Requests to members that Quorate does not run. They may need a password, and have their metrics at the client port.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::{Client, GetOptions};
use quorate_etcd::address::{Address, ClientIdentity, Login};
use quorate_etcd::survey::{GuestMetrics, Inspection, Silence, Tokens};

use crate::auth::is_on;
use crate::connect::connect;
use crate::error::{EtcdError, chain, classify, error_message};
use crate::http::read_from;

const DEADLINE: Duration = Duration::from_secs(8);
/// A login costs the member a bcrypt hash and the cluster a log entry, so a connection with one is used for this time.
const SESSION: Duration = Duration::from_secs(30);
/// How long the check of an open connection's token may delay a request.
const CHECK_DEADLINE: Duration = Duration::from_millis(500);

tokio::task_local! {
    static LOGIN: Option<Login>;
}

/// Address, certificate and login of a connection.
type SessionKey = (String, Vec<u8>, Login);

static SESSIONS: Mutex<BTreeMap<SessionKey, Client>> = Mutex::new(BTreeMap::new());

fn sessions() -> MutexGuard<'static, BTreeMap<SessionKey, Client>> {
    SESSIONS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes all connections of `requests` log in with a password.
pub async fn with_login<T>(login: Option<Login>, requests: impl Future<Output = T>) -> T {
    LOGIN.scope(login, requests).await
}

pub(crate) fn login() -> Option<Login> {
    LOGIN.try_with(Clone::clone).ok().flatten()
}

/// The open connection with this login if it still works, or else a new one.
pub(crate) async fn session<E>(
    key: SessionKey,
    open: impl Future<Output = Result<Client, E>>,
) -> Result<Client, E> {
    let known = sessions().get(&key).cloned();
    if let Some(client) = known {
        if is_accepted(&client).await {
            return Ok(client);
        }
        sessions().remove(&key);
    }
    let client = open.await?;
    sessions().insert(key.clone(), client.clone());
    tokio::spawn(async move {
        tokio::time::sleep(SESSION).await;
        sessions().remove(&key);
    });
    Ok(client)
}

/// Any change of users or roles outdates all signed tokens, and the client logs in again only when one has expired.
async fn is_accepted(client: &Client) -> bool {
    let mut keys = client.kv_client();
    let read = keys.get("\0", Some(GetOptions::new().with_serializable().with_count_only()));
    match tokio::time::timeout(CHECK_DEADLINE, read).await {
        Ok(Err(error)) => classify(&error) == Some(EtcdError::PermissionDenied),
        // A slow member is even less likely to answer a new login.
        Ok(Ok(_)) | Err(_) => true,
    }
}

pub async fn metrics(address: &Address, identity: Option<&ClientIdentity>) -> Result<GuestMetrics, Silence> {
    Ok(parse(&String::from_utf8_lossy(&read_from(address, identity, "/metrics").await?)))
}

/// The round trip to a peer that cannot be dialled is recorded as 0 (server/etcdserver/api/rafthttp/probing_status.go).
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a number of bytes, and the cast saturates"
)]
fn parse(metrics: &str) -> GuestMetrics {
    let quota = metrics
        .lines()
        .find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes ")?.parse::<f64>().ok());
    let dialled = |line: &str| {
        let (id, seconds) =
            line.strip_prefix("etcd_network_peer_round_trip_time_seconds_sum{To=\"")?.split_once("\"} ")?;
        id.parse().ok().filter(|_| seconds != "0")
    };
    GuestMetrics {
        quota_bytes: quota.map(|bytes| bytes as u64),
        dialled: metrics.lines().filter_map(dialled).collect(),
    }
}

pub async fn inspect(
    address: &Address,
    identity: Option<&ClientIdentity>,
    (key, uid): (String, String),
) -> Result<Inspection, Silence> {
    let asked = async {
        let mut client = connect(address, identity).await.map_err(|error| chain(&error))?;
        let failed = |error| error_message(&error);
        let tokens = match login() {
            Some(Login { user, password }) => {
                let answer = client.auth_client().authenticate(user, password).await.map_err(failed)?;
                Some(if answer.token().split('.').count() == 3 { Tokens::Signed } else { Tokens::Simple })
            }
            None => None,
        };
        let auth = tokens.is_some() || is_on(&client).await.map_err(failed)?;
        // Without the permission to read, the survey reports the member.
        let found = client.get(key, Some(GetOptions::new().with_serializable())).await;
        let is_it =
            |value: &[u8]| value.starts_with(b"k8s:enc:") || String::from_utf8_lossy(value).contains(&uid);
        let holds_object = found.is_ok_and(|found| found.kvs().iter().any(|pair| is_it(pair.value())));
        let v2 = read_from(address, identity, "/v2/keys").await.unwrap_or_default();
        Ok(Inspection {
            auth,
            tokens,
            has_v2_keys: String::from_utf8_lossy(&v2).contains("\"nodes\""),
            holds_object,
        })
    };
    tokio::time::timeout(DEADLINE, asked)
        .await
        .unwrap_or_else(|_| Err(format!("no answer within {}s", DEADLINE.as_secs())))
}

#[cfg(test)]
mod tests {
    use quorate_etcd::MemberId;

    #[test]
    fn a_peer_without_a_round_trip_was_not_dialled() {
        let found = super::parse(
            "etcd_server_quota_backend_bytes 2.147483648e+09\n\
             etcd_network_peer_round_trip_time_seconds_sum{To=\"a\"} 0\n\
             etcd_network_peer_round_trip_time_seconds_sum{To=\"b\"} 0.0004\n",
        );
        assert_eq!((found.quota_bytes, found.dialled), (Some(2 << 30), [MemberId(0xb)].into()));
    }
}
