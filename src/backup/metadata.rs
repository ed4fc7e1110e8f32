//! What a database of etcd holds besides keys: leases, members, users, roles, whether auth is on, and alarms. No hash of etcd covers these.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorate_etcd::users::MARKER;

use crate::contents::{KEYS, decode_record};
use quorate_etcd::bolt::{Damage, Database, ReadAt};

pub const LEASES: &[u8] = b"lease";
pub(crate) const ALARMS: &[u8] = b"alarm";
const MEMBERS: &[u8] = b"members";
const REMOVED_MEMBERS: &[u8] = b"members_removed";
const AUTH: &[u8] = b"auth";
const USERS: &[u8] = b"authUsers";
const ROLES: &[u8] = b"authRoles";
/// Keys in [`AUTH`].
const ENABLED: &[u8] = b"authEnabled";
const AUTH_REVISION: &[u8] = b"authRevision";
/// etcd's superuser, and the role with all permissions.
const ROOT: &str = "root";
/// `authpb.Permission_READWRITE`.
const READ_WRITE: i32 = 2;
/// `etcdserverpb.AlarmType_CORRUPT`.
const CORRUPT: i32 = 2;

/// New values by bucket and key.
pub(crate) type Entries = BTreeMap<&'static [u8], BTreeMap<Vec<u8>, Vec<u8>>>;

/// `leasepb.Lease`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) seconds: i64,
}

/// `etcdserverpb.AlarmMember`, which is a key in [`ALARMS`].
#[derive(Clone, PartialEq, Message)]
struct Alarm {
    #[prost(int32, tag = "2")]
    kind: i32,
}

/// `authpb.User`.
#[derive(Clone, PartialEq, Message)]
struct User {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    password: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    roles: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "4")]
    options: Option<UserOptions>,
}

#[derive(Clone, PartialEq, Message)]
struct UserOptions {
    #[prost(bool, tag = "1")]
    no_password: bool,
}

/// `authpb.Role`.
#[derive(Clone, PartialEq, Message)]
struct Role {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

#[derive(Clone, PartialEq, Message)]
struct Permission {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    range_end: Vec<u8>,
}

/// How auth must be in a restored cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Auth {
    /// Users and roles stay.
    Off,
    /// Auth as the operator turns it on: `root` is the superuser, and this user may read and write every key unless it has a role
    /// already. The users of EtcdUsers lose role and password, which the operator gives back to those that still exist.
    On { user: String },
}

/// All of a database but its keys.
#[derive(Debug, Default)]
pub struct Metadata {
    pub leases: usize,
    pub alarms: usize,
    /// Whether one of the alarms is CORRUPT.
    pub corrupt_alarm: bool,
    pub auth_enabled: bool,
    /// The IDs of all present and former members. A database does not have its cluster's ID.
    pub(crate) members: BTreeSet<Vec<u8>>,
    auth_revision: u64,
    users: BTreeMap<Vec<u8>, User>,
    roles: BTreeMap<Vec<u8>, Role>,
}

impl Metadata {
    /// Reads every bucket but that of the keys, also unknown ones: etcd opens a database only if it can walk them all.
    pub fn of<P: ReadAt>(database: &Database<P>) -> Result<Self, Damage> {
        let mut metadata = Self::default();
        for bucket in database.buckets()?.iter().filter(|bucket| *bucket != KEYS) {
            database.for_each(bucket, &mut |key, value| metadata.add(bucket, key, value))?;
        }
        Ok(metadata)
    }

    fn add(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) -> Result<(), Damage> {
        match (bucket, key) {
            (LEASES, _) => {
                decode_record::<Lease>(value)?;
                self.leases += 1;
            }
            (ALARMS, _) => {
                self.alarms += 1;
                self.corrupt_alarm |= Alarm::decode(key).is_ok_and(|alarm| alarm.kind == CORRUPT);
            }
            (MEMBERS | REMOVED_MEMBERS, _) => drop(self.members.insert(key.to_vec())),
            (USERS, _) => drop(self.users.insert(key.to_vec(), decode_record(value)?)),
            (ROLES, _) => drop(self.roles.insert(key.to_vec(), decode_record(value)?)),
            (AUTH, ENABLED) => self.auth_enabled = value == [1],
            (AUTH, AUTH_REVISION) => {
                self.auth_revision = u64::from_be_bytes(value.try_into().map_err(|_| Damage::Record)?);
            }
            _ => {}
        }
        Ok(())
    }

    pub fn users(&self) -> usize {
        self.users.len()
    }

    pub fn roles(&self) -> usize {
        self.roles.len()
    }

    pub fn has_role(&self, user: &str) -> bool {
        self.users.get(user.as_bytes()).is_some_and(|user| !user.roles.is_empty())
    }

    /// Whether auth is already as wanted.
    pub fn has(&self, auth: &Auth) -> bool {
        self.entries_for(auth).is_empty()
    }

    /// The entries that must be written for auth to be as wanted.
    pub(crate) fn entries_for(&self, auth: &Auth) -> Entries {
        let mut entries = Entries::new();
        let mut put =
            |bucket, key: &[u8], value| entries.entry(bucket).or_default().insert(key.to_vec(), value);
        if self.auth_enabled != (*auth != Auth::Off) {
            put(AUTH, ENABLED, vec![u8::from(!self.auth_enabled)]);
        }
        if let Auth::On { user } = auth {
            let name = user.as_bytes();
            let has_role = self.has_role(user);
            if !has_role {
                put(USERS, name, self.with_own_role(name).encode_to_vec());
            }
            if !has_role && self.roles.get(name).is_none_or(|role| role.permissions.is_empty()) {
                let all = Permission { kind: READ_WRITE, key: vec![0], range_end: vec![0] };
                put(ROLES, name, Role { name: name.to_vec(), permissions: vec![all] }.encode_to_vec());
            }
            let root = ROOT.as_bytes();
            if !self.users.get(root).is_some_and(|user| user.roles.iter().any(|role| role == root)) {
                put(USERS, root, self.with_own_role(root).encode_to_vec());
            }
            for (name, user) in self.users.iter().filter(|(name, _)| self.is_of_etcd_user(name)) {
                let locked = User { password: Vec::new(), roles: Vec::new(), ..user.clone() };
                if locked != *user {
                    put(USERS, name, locked.encode_to_vec());
                }
            }
        }
        if !entries.is_empty() {
            // Tokens of an earlier revision are refused.
            let revision = self.auth_revision.saturating_add(1).to_be_bytes();
            entries.entry(AUTH).or_default().insert(AUTH_REVISION.to_vec(), revision.to_vec());
        }
        entries
    }

    fn is_of_etcd_user(&self, name: &[u8]) -> bool {
        name.contains(&b'/') && self.roles.contains_key(&[MARKER.as_bytes(), name].concat())
    }

    /// A user with the role of its name. A new one has no password, and logs in with a certificate.
    fn with_own_role(&self, name: &[u8]) -> User {
        let options = Some(UserOptions { no_password: true });
        let new = || User { name: name.to_vec(), options, ..User::default() };
        let mut user = self.users.get(name).cloned().unwrap_or_else(new);
        user.roles.push(name.to_vec());
        // etcd finds a user's role by binary search.
        user.roles.sort_unstable();
        user
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_locks_the_users_of_etcd_users_and_no_other() {
        let mut metadata = Metadata::default();
        for name in ["shop/app", "by/hand"].map(str::as_bytes) {
            let user = User { password: b"hash".to_vec(), ..metadata.with_own_role(name) };
            metadata.add(USERS, name, &user.encode_to_vec()).unwrap();
        }
        metadata.add(ROLES, format!("{MARKER}shop/app").as_bytes(), &[]).unwrap();
        let auth = Auth::On { user: "main-client".to_owned() };
        for (bucket, entries) in metadata.entries_for(&auth) {
            for (key, value) in entries {
                metadata.add(bucket, &key, &value).unwrap();
            }
        }
        let has =
            |name: &str| (metadata.has_role(name), !metadata.users[name.as_bytes()].password.is_empty());
        assert_eq!([has("shop/app"), has("by/hand")], [(false, false), (true, true)]);
        assert!(metadata.has(&auth));
    }
}
