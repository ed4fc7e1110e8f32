//! Turns etcd's auth on and off.
//!
//! Users are the common names of client certificates. `AuthEnable` comes last: until then etcd asks no client for
//! credentials, so a crash in between does no harm, and every call can be repeated. Roles and users that already exist
//! with permissions are left unchanged.

use std::time::Duration;

use etcd_client::{Client, Permission, UserAddOptions};
use quorate_etcd::address::Address;

use crate::connect::{ConnectError, Dialer};
use crate::error::{EtcdError, classify};

/// How long all calls may take together.
const DEADLINE: Duration = Duration::from_secs(5);
/// The superuser, and the role with all permissions.
const ROOT: &str = "root";
/// A user that is never created; see [`is_enabled`].
const PROBE_USER: &str = "quorate-asks-whether-auth-is-on";

/// Auth could not be queried, enabled or disabled. Whether the change took effect is unknown.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    #[error("no member was reached")]
    Connect(#[from] ConnectError),
    #[error("etcd refused to {what}")]
    Refused { what: &'static str, source: etcd_client::Error },
    #[error("no answer within {}s", DEADLINE.as_secs())]
    Deadline,
}

/// Whether auth is on. etcd's `AuthStatus` goes through the raft log, and our client does not offer it. Instead a user
/// that does not exist asks for a token, and the error shows whether auth is on. While it is, the member logs a warning with
/// the user's name, so the name explains the request.
pub async fn is_enabled(address: &Address, dialer: &Dialer) -> Result<bool, AuthError> {
    let asked = async {
        let client = dialer.connect(address).await?;
        is_on(&client).await.map_err(refusal_of("report whether auth is on"))
    };
    tokio::time::timeout(DEADLINE, asked).await.map_err(|_| AuthError::Deadline)?
}

/// Like [`is_enabled`], on an existing connection.
pub async fn is_on(client: &Client) -> Result<bool, etcd_client::Error> {
    match client.auth_client().authenticate(PROBE_USER.to_owned(), String::new()).await {
        Ok(_) => Ok(true),
        Err(error) if classify(&error) == Some(EtcdError::AuthNotEnabled) => Ok(false),
        Err(error) if classify(&error) == Some(EtcdError::InvalidLogin) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Whether the user exists and has a role.
pub async fn has_role(address: &Address, dialer: &Dialer, user: &str) -> Result<bool, AuthError> {
    let asked = async {
        let client = dialer.connect(address).await?;
        match client.auth_client().user_get(user).await {
            Ok(details) => Ok(!details.roles().is_empty()),
            Err(error) if classify(&error) == Some(EtcdError::UserNotFound) => Ok(false),
            Err(error) => Err(refusal_of("show a user")(error)),
        }
    };
    tokio::time::timeout(DEADLINE, asked).await.map_err(|_| AuthError::Deadline)?
}

/// Turns auth on. `user` gets read and write access to every key, unless it or its role already has permissions.
pub async fn turn_on(address: &Address, dialer: &Dialer, user: &str) -> Result<(), AuthError> {
    let request = async {
        let mut client = dialer.connect(address).await?;
        add_users(&mut client, user).await?;
        client.auth_enable().await.map(|_| ()).map_err(refusal_of("turn auth on"))
    };
    tokio::time::timeout(DEADLINE, request).await.map_err(|_| AuthError::Deadline)?
}

/// Adds the users that [`turn_on`] needs. The caller sets the deadline.
pub async fn add_users(client: &mut Client, user: &str) -> Result<(), AuthError> {
    ensure_user(client, ROOT, ROOT).await?;
    ensure_role(client, user).await?;
    ensure_user(client, user, user).await
}

/// Turns auth off. Users and roles stay.
pub async fn turn_off(address: &Address, dialer: &Dialer) -> Result<(), AuthError> {
    let request = async {
        let mut client = dialer.connect(address).await?;
        client.auth_disable().await.map(|_| ()).map_err(refusal_of("turn auth off"))
    };
    tokio::time::timeout(DEADLINE, request).await.map_err(|_| AuthError::Deadline)?
}

/// Creates a role for every key, unless a role of that name already has permissions.
async fn ensure_role(client: &mut Client, role: &str) -> Result<(), AuthError> {
    let roles = client.role_list().await.map_err(refusal_of("list roles"))?;
    if !roles.roles().iter().any(|known| known == role) {
        client.role_add(role).await.map_err(refusal_of("make a role"))?;
    }
    let details = client.role_get(role).await.map_err(refusal_of("show a role"))?;
    if details.permissions().is_empty() {
        let everything = Permission::read_write(vec![0]).with_all_keys();
        client.role_grant_permission(role, everything).await.map_err(refusal_of("grant a permission"))?;
    }
    Ok(())
}

/// Creates a user without a password, who can log in with a certificate only. The user gets `role` if it has no role yet; `root`
/// gets its role even if it has others.
async fn ensure_user(client: &mut Client, user: &str, role: &str) -> Result<(), AuthError> {
    let users = client.user_list().await.map_err(refusal_of("list users"))?;
    if !users.users().iter().any(|known| known == user) {
        let options = UserAddOptions::new().with_no_pwd();
        client.user_add(user, "", Some(options)).await.map_err(refusal_of("make a user"))?;
    }
    let details = client.user_get(user).await.map_err(refusal_of("show a user"))?;
    let roles = details.roles();
    if roles.is_empty() || (role == ROOT && !roles.iter().any(|known| known == ROOT)) {
        client.user_grant_role(user, role).await.map_err(refusal_of("grant a role"))?;
    }
    Ok(())
}

fn refusal_of(what: &'static str) -> impl Fn(etcd_client::Error) -> AuthError {
    move |source| AuthError::Refused { what, source }
}
