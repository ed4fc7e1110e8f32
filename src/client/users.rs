//! Reads and changes users and roles, as root. In etcd even a read of them goes through the log, so many requests are sent at once.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, Error, GetOptions, Permission, PermissionType, RoleRevokePermissionOptions,
    Txn, TxnOp, UserAddOptions,
};
use futures::future::try_join_all;
use quorate_etcd::ClusterId;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::hash::Participant;
use quorate_etcd::key::escaped;
use quorate_etcd::metrics::Metrics;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::NoAnswer;
use quorate_etcd::users::{AuthChange, AuthStore, Credential, Grant, PermissionKind, Range};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

use crate::auth::is_on;
use crate::compare::{Connected, Lockstep, NotCompared};
use crate::connect::{Dialer, connect};
use crate::error::{EtcdError, chain, classify, error_message};
use crate::http::read_from;
use crate::key_ranges::KeyRanges;
use crate::pace::{LONG_DEADLINE, wait_for_turn};
use crate::survey::survey_one;

/// Longer than etcd's own timeout.
const DEADLINE: Duration = Duration::from_secs(10);
/// A password costs the member a bcrypt hash. With one at a time it keeps a processor for its clients.
const MAX_CONCURRENT_PASSWORD_HASHES: usize = 1;
/// Changes of users and roles are sent for this long, and then pause.
const CHANGE_BURST_DURATION: Duration = Duration::from_secs(2);
/// etcd starts a login again if any user has changed during its bcrypt hash. Without pauses no client could log in until the last change.
const LOGIN_PAUSE: Duration = Duration::from_secs(1);

/// A connection to one member.
pub struct Admin {
    client: Client,
    address: Address,
    identity: ClientIdentity,
    password_hashes: Semaphore,
    /// Whether changes pause so that clients can log in. Without clients the pauses would only prolong an outage.
    pub pauses_for_logins: bool,
    /// When the first change since the last pause was sent.
    changing_since: Mutex<Option<Instant>>,
}

async fn with_deadline<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, NoAnswer> {
    let answer = tokio::time::timeout(DEADLINE, request).await;
    answer
        .map_err(|_| format!("no answer within {}s", DEADLINE.as_secs()))?
        .map_err(|error| error_message(&error))
}

impl Admin {
    pub async fn connect(address: &Address, identity: &ClientIdentity) -> Result<Self, NoAnswer> {
        let client = connect(address, Some(identity)).await.map_err(|error| chain(&error))?;
        Ok(Self {
            client,
            address: address.clone(),
            identity: identity.clone(),
            password_hashes: Semaphore::new(MAX_CONCURRENT_PASSWORD_HASHES),
            pauses_for_logins: true,
            changing_since: Mutex::default(),
        })
    }

    /// The keys in a range and their values, by a linearizable read. It fails in another cluster than `expected`.
    pub async fn keys(
        &self,
        expected: ClusterId,
        range: &Range,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>, NoAnswer> {
        let options = GetOptions::new().with_range(range.end.as_slice());
        let found = with_deadline(self.client.kv_client().get(range.key.as_slice(), Some(options))).await?;
        if found.header().map(|header| ClusterId(header.cluster_id())) != Some(expected) {
            return Err(format!("{} is not a member of cluster {expected}", self.address.name));
        }
        Ok(found.kvs().iter().map(|pair| (pair.key().to_vec(), pair.value().to_vec())).collect())
    }

    /// Replaces the value of a key, and fails if it has another one than `stored`.
    pub async fn replace(&self, key: &[u8], stored: &[u8], value: &[u8]) -> Result<(), NoAnswer> {
        let unchanged = Compare::value(key, CompareOp::Equal, stored);
        let put = Txn::new().when([unchanged]).and_then([TxnOp::put(key, value, None)]);
        let is_done = with_deadline(self.client.kv_client().txn(put)).await?.succeeded();
        is_done.then_some(()).ok_or_else(|| format!("{} has changed meanwhile", escaped(key)))
    }

    /// The number of changes of users and roles, from the member's metrics: etcd's `AuthStatus` would write to the log.
    pub async fn auth_revision(&self) -> Option<u64> {
        let metrics = match read_from(&self.address, Some(&self.identity), "/metrics").await {
            Ok(page) => Metrics::parse(&String::from_utf8_lossy(&page)),
            // The client port may have only gRPC.
            Err(_) => crate::survey::metrics(&self.address).await.ok()?,
        };
        metrics.whole("etcd_debugging_auth_revision")
    }

    /// The member's revision, and the bytes in use in its database.
    pub async fn position(&self) -> Result<(i64, u64), NoAnswer> {
        let status = with_deadline(self.client.maintenance_client().status()).await?;
        Ok((
            status.header().map_or(0, etcd_client::ResponseHeader::revision),
            status.raft_used_db_size().unsigned_abs(),
        ))
    }

    /// Reads the keys with these prefixes, as a comparison does. `visit` gets each, the size of its value, and its lease.
    pub async fn scan(
        &self,
        prefixes: &[Vec<u8>],
        limits: ReadLimits,
        mut visit: impl FnMut(&[u8], usize, i64),
    ) -> Result<(), NoAnswer> {
        let dialer = Dialer::new(Some(&self.identity));
        let answer = survey_one(&self.address, &dialer).await.map_err(|error| error.message)?;
        // A snapshot for each prefix could cost more than it saves.
        let participant =
            Participant { sizing: None, ..Participant::new(self.address.clone(), &answer, limits) };
        let member = [(answer.member_id, (participant, dialer))];
        let _turn = wait_for_turn(1, answer.is_large()).await;
        let failed = |error: NotCompared| error.message(|_| Some(self.address.name.clone()));
        let all = async {
            let member = Connected::with_dialers(member.into()).await.map_err(failed)?;
            for prefix in prefixes {
                let mut pages = Lockstep::new(&member, KeyRanges::of(prefix), Some(answer.revision));
                while let Some(page) = pages.next_page().await.map_err(failed)? {
                    for key in page.values().flatten() {
                        visit(key.key(), key.value().len(), key.lease());
                    }
                }
            }
            Ok(())
        };
        let on_timeout = |_| Err(format!("the keys were not read within {}s", LONG_DEADLINE.as_secs()));
        tokio::time::timeout(LONG_DEADLINE, all).await.unwrap_or_else(on_timeout)
    }

    pub async fn is_auth_on(&self) -> Result<bool, NoAnswer> {
        with_deadline(is_on(&self.client)).await
    }

    /// All names, and the details of the users and roles with these names.
    pub async fn read(&self, names: &BTreeSet<String>) -> Result<AuthStore, NoAnswer> {
        let auth = || self.client.auth_client();
        let users: BTreeSet<String> =
            with_deadline(auth().user_list()).await?.users().iter().cloned().collect();
        let roles: BTreeSet<String> =
            with_deadline(auth().role_list()).await?.roles().iter().cloned().collect();
        let roles_of = names.intersection(&users).cloned().map(|user| async move {
            let found = with_deadline(auth().user_get(user.as_str())).await?;
            Ok::<_, NoAnswer>((user, found.roles().to_vec()))
        });
        let roles_of = try_join_all(roles_of.collect::<Vec<_>>()).await?.into_iter().collect();
        let grants_of = names.intersection(&roles).cloned().map(|role| async move {
            let found = with_deadline(auth().role_get(role.as_str())).await?;
            Ok::<_, NoAnswer>((role, found.permissions().iter().map(grant_of).collect()))
        });
        let grants_of = try_join_all(grants_of.collect::<Vec<_>>()).await?.into_iter().collect();
        Ok(AuthStore { users, roles, roles_of, grants_of })
    }

    /// Whether an existing user has this credential. Only a login shows that, so auth must be on. A user without a password is
    /// recognized by etcd's error, which differs from that for a wrong password.
    pub async fn has_credential(&self, user: &str, credential: &Credential) -> Result<bool, NoAnswer> {
        let password = match credential {
            Credential::Certificate => "",
            Credential::Password(password) => password,
        };
        let _turn = if password.is_empty() { None } else { Some(self.password_hashes.acquire().await) };
        with_deadline(async {
            match self.client.auth_client().authenticate(user.to_owned(), password.to_owned()).await {
                Ok(_) => Ok(*credential != Credential::Certificate),
                Err(error) if classify(&error) == Some(EtcdError::InvalidLogin) => Ok(false),
                Err(error) if classify(&error) == Some(EtcdError::Unauthenticated) => {
                    Ok(*credential == Credential::Certificate)
                }
                Err(error) => Err(error),
            }
        })
        .await
    }

    pub async fn change(&self, change: &AuthChange) -> Result<(), NoAnswer> {
        let is_hashed = matches!(change, AuthChange::AddUser(_, Credential::Password(_)));
        let _turn = if is_hashed { Some(self.password_hashes.acquire().await) } else { None };
        if self.pauses_for_logins {
            self.leave_time_for_logins().await;
        }
        let mut auth = self.client.auth_client();
        match change.clone() {
            AuthChange::AddUser(user, Credential::Certificate) => {
                with_deadline(auth.user_add(user, "", Some(UserAddOptions::new().with_no_pwd())))
                    .await
                    .map(drop)
            }
            AuthChange::AddUser(user, Credential::Password(password)) => {
                with_deadline(auth.user_add(user, password, Some(UserAddOptions::new()))).await.map(drop)
            }
            AuthChange::DeleteUser(user) => with_deadline(auth.user_delete(user)).await.map(drop),
            AuthChange::AddRole(role) => with_deadline(auth.role_add(role)).await.map(drop),
            AuthChange::DeleteRole(role) => with_deadline(auth.role_delete(role)).await.map(drop),
            AuthChange::GrantRole { user, role } => {
                with_deadline(auth.user_grant_role(user, role)).await.map(drop)
            }
            AuthChange::RevokeRole { user, role } => {
                with_deadline(auth.user_revoke_role(user, role)).await.map(drop)
            }
            AuthChange::Grant(role, grant) => {
                with_deadline(auth.role_grant_permission(role, permission_of(&grant))).await.map(drop)
            }
            AuthChange::Revoke(role, Range { key, end }) => {
                let options = RoleRevokePermissionOptions::new().with_range_end(end);
                with_deadline(auth.role_revoke_permission(role, key, Some(options))).await.map(drop)
            }
        }
    }

    /// Pauses after a burst of changes. All changes wait for the lock, so one pause holds them all.
    async fn leave_time_for_logins(&self) {
        let mut since = self.changing_since.lock().await;
        if since.take_if(|since| since.elapsed() >= CHANGE_BURST_DURATION).is_some() {
            tokio::time::sleep(LOGIN_PAUSE).await;
        }
        since.get_or_insert_with(Instant::now);
    }
}

pub fn grant_of(permission: &Permission) -> Grant {
    let range = Range { key: permission.key().to_vec(), end: permission.range_end().to_vec() };
    // Numbers from etcd's definition. An unknown kind counts as the strongest one.
    let kind = match permission.get_type() {
        0 => PermissionKind::Read,
        1 => PermissionKind::Write,
        _ => PermissionKind::ReadWrite,
    };
    Grant { kind, range }
}

pub fn permission_of(Grant { kind, range }: &Grant) -> Permission {
    let kind = match kind {
        PermissionKind::Read => PermissionType::Read,
        PermissionKind::Write => PermissionType::Write,
        PermissionKind::ReadWrite => PermissionType::Readwrite,
    };
    Permission::new(kind, range.key.clone()).with_range_end(range.end.clone())
}
