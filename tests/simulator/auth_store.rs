//! The operator's client for etcd's auth, users and roles. Its requests pass the same gate as all others.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use quorate_client::auth::AuthError;
use quorate_etcd::ClusterId;
use quorate_etcd::address::Address;
use quorate_etcd::membership::Asked;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::NoAnswer;
use quorate_etcd::users::{AuthChange, AuthStore, Credential, MARKER, Range};
use quorate_operator::auth_store::{AuthStoreClient, AuthStoreConnector, KeyValues, KeyVisitor, RootAccess};

use super::World;
use super::operator::{Gate, lock, process};
use super::users::checks;
use super::users::state::ClientBug;

const NO_ANSWER: &str = "no answer within 10s";

pub(crate) struct Connector(pub(crate) Arc<Gate>);

struct Connection {
    gate: Arc<Gate>,
    address: Address,
    /// For a planted bug.
    first_keys: Mutex<Option<KeyValues>>,
}

impl Connector {
    fn connection(&self, member: RootAccess) -> Connection {
        Connection { gate: self.0.clone(), address: member.address.clone(), first_keys: Mutex::default() }
    }
}

impl Connection {
    /// Executes a request if the member has quorum and the gate lets it pass.
    async fn send<T>(
        &self,
        is_write: bool,
        description: &str,
        execute: impl FnOnce(&mut World) -> Result<T, NoAnswer>,
    ) -> Result<T, NoAnswer> {
        if self.gate.has_crashed.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        let ruling = self.gate.enter(is_write, || description.to_owned()).await;
        if ruling.code.is_some() {
            return Err(NO_ANSWER.to_owned());
        }
        let result = {
            let world = &mut *lock(&self.gate.world);
            let process = process(world, &self.address)?;
            world.etcd.read(&process).map_err(|error| error.message().to_owned())?;
            if is_write {
                world.note(&format!("etcd: {description}"));
            }
            execute(world)
        };
        if ruling.lose {
            return Err(NO_ANSWER.to_owned());
        }
        self.gate.leave(&ruling).await;
        result
    }
}

impl AuthStoreConnector for Connector {
    fn is_auth_enabled<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Result<bool, AuthError>> {
        Box::pin(async move { self.connection(member).is_auth_on().await.map_err(|_| AuthError::Deadline) })
    }

    fn has_role<'a>(&'a self, member: RootAccess<'a>, user: &'a str) -> Asked<'a, Result<bool, AuthError>> {
        let has_role = |world: &mut World| {
            Ok(world.users.etcd.users.get(user).is_some_and(|user| !user.roles.is_empty()))
        };
        Box::pin(async move {
            self.connection(member).send(false, "get user", has_role).await.map_err(|_| AuthError::Deadline)
        })
    }

    fn enable_auth<'a>(&'a self, member: RootAccess<'a>, user: &'a str) -> Asked<'a, Result<(), AuthError>> {
        let enable = |world: &mut World| {
            world.users.etcd.add_user(user, "");
            world.users.etcd.is_enabled = true;
            Ok(())
        };
        Box::pin(async move {
            self.connection(member).send(true, "enable auth", enable).await.map_err(|_| AuthError::Deadline)
        })
    }

    fn disable_auth<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Result<(), AuthError>> {
        let disable = |world: &mut World| {
            world.users.etcd.is_enabled = false;
            Ok(())
        };
        Box::pin(async move {
            self.connection(member).send(true, "disable auth", disable).await.map_err(|_| AuthError::Deadline)
        })
    }

    fn list_mirror_keys<'a>(&'a self, member: RootAccess<'a>) -> Asked<'a, Option<Vec<Vec<u8>>>> {
        let list = |world: &mut World| Ok(world.users.etcd.own_keys.keys().cloned().collect());
        Box::pin(async move { self.connection(member).send(false, "list fences", list).await.ok() })
    }

    fn connect<'a>(
        &'a self,
        member: RootAccess<'a>,
        _: bool,
    ) -> Asked<'a, Result<Box<dyn AuthStoreClient>, NoAnswer>> {
        Box::pin(async move { Ok(Box::new(self.connection(member)) as Box<dyn AuthStoreClient>) })
    }
}

impl AuthStoreClient for Connection {
    fn read<'a>(&'a self, names: &'a BTreeSet<String>) -> Asked<'a, Result<AuthStore, NoAnswer>> {
        Box::pin(self.send(false, "read users and roles", move |world| {
            let mut store = world.users.etcd.read(names);
            if world.users.bug == Some(ClientBug::AssumesMarkers) {
                store.roles.extend(names.iter().map(|name| format!("{MARKER}{name}")));
            }
            Ok(store)
        }))
    }

    fn change<'a>(&'a self, change: &'a AuthChange) -> Asked<'a, Result<(), NoAnswer>> {
        let execute = move |world: &mut World| {
            let is_about_user = matches!(change, AuthChange::AddUser(..) | AuthChange::GrantRole { .. });
            if is_about_user && world.users.bug == Some(ClientBug::SkipsNewUsers) {
                return Ok(());
            }
            checks::before_auth_change(world, change);
            world.users.etcd.change(change).map_err(str::to_owned)
        };
        Box::pin(async move { self.send(true, &format!("{change:?}"), execute).await })
    }

    fn has_credential<'a>(
        &'a self,
        user: &'a str,
        credential: &'a Credential,
    ) -> Asked<'a, Result<bool, NoAnswer>> {
        Box::pin(self.send(false, "log in", move |world| {
            Ok(world.users.etcd.users.get(user).is_some_and(|user| user.credential == *credential))
        }))
    }

    fn is_auth_on(&self) -> Asked<'_, Result<bool, NoAnswer>> {
        Box::pin(self.send(false, "auth status", |world| {
            Ok(world.users.etcd.is_enabled || world.users.bug == Some(ClientBug::AssumesAuth))
        }))
    }

    fn auth_revision(&self) -> Asked<'_, Option<u64>> {
        Box::pin(async {
            self.send(false, "auth revision", |world| Ok(world.users.etcd.revision)).await.ok()
        })
    }

    fn keys<'a>(&'a self, _: ClusterId, range: &'a Range) -> Asked<'a, Result<KeyValues, NoAnswer>> {
        Box::pin(self.send(false, "read fences", move |world| {
            let all = world.users.etcd.own_keys.clone().into_iter();
            let found: KeyValues = all.filter(|(key, _)| (&range.key..&range.end).contains(&key)).collect();
            if world.users.bug == Some(ClientBug::ReadsFencesOnce) {
                return Ok(lock(&self.first_keys).get_or_insert(found).clone());
            }
            Ok(found)
        }))
    }

    fn replace<'a>(
        &'a self,
        key: &'a [u8],
        stored: &'a [u8],
        value: &'a [u8],
    ) -> Asked<'a, Result<(), NoAnswer>> {
        Box::pin(self.send(true, "correct a fence", move |world| {
            let found = world.users.etcd.own_keys.get_mut(key).filter(|found| *found == stored);
            *found.ok_or("it has changed meanwhile")? = value.to_vec();
            Ok(())
        }))
    }

    fn position(&self) -> Asked<'_, Result<(i64, u64), NoAnswer>> {
        panic!("the simulator does not measure the keys of users")
    }

    fn scan<'a>(
        &'a self,
        _: &'a [Vec<u8>],
        _: ReadLimits,
        _: KeyVisitor<'a>,
    ) -> Asked<'a, Result<(), NoAnswer>> {
        panic!("the simulator does not measure the keys of users")
    }
}
