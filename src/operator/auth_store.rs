//! The operator's requests about etcd's auth, users and roles. The simulator has its own implementation.

use std::collections::BTreeSet;

use quorate_client::auth::{self, AuthError};
use quorate_client::connect::{Dialer, connect};
use quorate_client::users::Admin;
use quorate_etcd::ClusterId;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::membership::Asked;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::NoAnswer;
use quorate_etcd::users::{AuthChange, AuthStore, Credential, Range};
use quorate_mirror::switchover::fenced_keys::list_own_keys;

/// The address of a member, and root's certificate for the connection.
#[derive(Clone, Copy)]
pub struct RootAccess<'a> {
    pub address: &'a Address,
    pub identity: &'a ClientIdentity,
}

/// Requests that open their own connection.
pub trait AuthStoreConnector: Send + Sync {
    fn is_auth_enabled<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Result<bool, AuthError>>;

    /// Whether the user exists and has a role.
    fn has_role<'a>(&'a self, member: RootAccess<'a>, user: &'a str) -> Asked<'a, Result<bool, AuthError>>;

    /// Turns auth on, after adding `user` with access to every key.
    fn enable_auth<'a>(&'a self, member: RootAccess<'a>, user: &'a str) -> Asked<'a, Result<(), AuthError>>;

    fn disable_auth<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Result<(), AuthError>>;

    /// The names of the keys in which mirrors record their state; `None` without an answer.
    fn list_mirror_keys<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Option<Vec<Vec<u8>>>>;

    /// If the cluster `has_clients`, a series of changes pauses so that they can log in.
    fn connect<'a>(
        &'a self,
        member: RootAccess<'a>,
        has_clients: bool,
    ) -> Asked<'a, Result<Box<dyn AuthStoreClient>, NoAnswer>>;
}

pub type KeyValues = Vec<(Vec<u8>, Vec<u8>)>;

/// A callback that gets each key, the size of its value, and its lease.
pub type KeyVisitor<'a> = &'a mut (dyn FnMut(&[u8], usize, i64) + Send);

/// A connection to one member. [`Admin`] describes the requests.
pub trait AuthStoreClient: Send + Sync {
    fn read<'a>(&'a self, names: &'a BTreeSet<String>) -> Asked<'a, Result<AuthStore, NoAnswer>>;

    fn change<'a>(&'a self, change: &'a AuthChange) -> Asked<'a, Result<(), NoAnswer>>;

    fn has_credential<'a>(
        &'a self,
        user: &'a str,
        credential: &'a Credential,
    ) -> Asked<'a, Result<bool, NoAnswer>>;

    fn is_auth_on(&self) -> Asked<'_, Result<bool, NoAnswer>>;

    fn auth_revision(&self) -> Asked<'_, Option<u64>>;

    fn keys<'a>(&'a self, expected: ClusterId, range: &'a Range) -> Asked<'a, Result<KeyValues, NoAnswer>>;

    fn replace<'a>(
        &'a self,
        key: &'a [u8],
        stored: &'a [u8],
        value: &'a [u8],
    ) -> Asked<'a, Result<(), NoAnswer>>;

    fn position(&self) -> Asked<'_, Result<(i64, u64), NoAnswer>>;

    fn scan<'a>(
        &'a self,
        prefixes: &'a [Vec<u8>],
        limits: ReadLimits,
        visit: KeyVisitor<'a>,
    ) -> Asked<'a, Result<(), NoAnswer>>;
}

/// gRPC to the members' client ports.
pub(crate) struct GrpcConnector;

impl RootAccess<'_> {
    fn dialer(self) -> Dialer {
        Dialer::new(Some(self.identity))
    }
}

impl AuthStoreConnector for GrpcConnector {
    fn is_auth_enabled<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Result<bool, AuthError>> {
        Box::pin(async move { auth::is_enabled(member.address, &member.dialer()).await })
    }

    fn has_role<'a>(&'a self, member: RootAccess<'a>, user: &'a str) -> Asked<'a, Result<bool, AuthError>> {
        Box::pin(async move { auth::has_role(member.address, &member.dialer(), user).await })
    }

    fn enable_auth<'a>(&'a self, member: RootAccess<'a>, user: &'a str) -> Asked<'a, Result<(), AuthError>> {
        Box::pin(async move { auth::turn_on(member.address, &member.dialer(), user).await })
    }

    fn disable_auth<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Result<(), AuthError>> {
        Box::pin(async move { auth::turn_off(member.address, &member.dialer()).await })
    }

    fn list_mirror_keys<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Option<Vec<Vec<u8>>>> {
        Box::pin(async move {
            let client = connect(member.address, Some(member.identity)).await.ok()?;
            list_own_keys(&client).await.ok()
        })
    }

    fn connect<'a>(
        &'a self,
        member: RootAccess<'a>,
        has_clients: bool,
    ) -> Asked<'a, Result<Box<dyn AuthStoreClient>, NoAnswer>> {
        Box::pin(async move {
            let mut admin = Admin::connect(member.address, member.identity).await?;
            admin.pauses_for_logins = has_clients;
            Ok(Box::new(admin) as Box<dyn AuthStoreClient>)
        })
    }
}

impl AuthStoreClient for Admin {
    fn read<'a>(&'a self, names: &'a BTreeSet<String>) -> Asked<'a, Result<AuthStore, NoAnswer>> {
        Box::pin(Admin::read(self, names))
    }

    fn change<'a>(&'a self, change: &'a AuthChange) -> Asked<'a, Result<(), NoAnswer>> {
        Box::pin(Admin::change(self, change))
    }

    fn has_credential<'a>(
        &'a self,
        user: &'a str,
        credential: &'a Credential,
    ) -> Asked<'a, Result<bool, NoAnswer>> {
        Box::pin(Admin::has_credential(self, user, credential))
    }

    fn is_auth_on(&self) -> Asked<'_, Result<bool, NoAnswer>> {
        Box::pin(Admin::is_auth_on(self))
    }

    fn auth_revision(&self) -> Asked<'_, Option<u64>> {
        Box::pin(Admin::auth_revision(self))
    }

    fn keys<'a>(&'a self, expected: ClusterId, range: &'a Range) -> Asked<'a, Result<KeyValues, NoAnswer>> {
        Box::pin(Admin::keys(self, expected, range))
    }

    fn replace<'a>(
        &'a self,
        key: &'a [u8],
        stored: &'a [u8],
        value: &'a [u8],
    ) -> Asked<'a, Result<(), NoAnswer>> {
        Box::pin(Admin::replace(self, key, stored, value))
    }

    fn position(&self) -> Asked<'_, Result<(i64, u64), NoAnswer>> {
        Box::pin(Admin::position(self))
    }

    fn scan<'a>(
        &'a self,
        prefixes: &'a [Vec<u8>],
        limits: ReadLimits,
        visit: KeyVisitor<'a>,
    ) -> Asked<'a, Result<(), NoAnswer>> {
        Box::pin(Admin::scan(self, prefixes, limits, visit))
    }
}
