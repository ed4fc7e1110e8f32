//! etcd's users, roles and fences, and what the checks remember. All members share one copy, which needs a quorum.

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::users::{AuthChange, AuthStore, Credential, Grant, MARKER, PermissionKind, Range};
use quorate_mirror::config::claims_key;
use quorate_mirror::keyspace::OWN_KEYS;
use quorate_mirror::switchover::fence::{FenceRecord, RevokedPermission};
use quorate_plan::users::withdrawals::WITHDRAWALS;
use serde_json::{Value, json};

use crate::apiserver::Request;
use crate::etcd::Millis;

/// The keys that the mirror fences.
pub(crate) const MIRRORED: &str = "/a/";

#[derive(Clone, Default)]
pub(crate) struct UserState {
    pub(crate) has_controller: bool,
    pub(crate) etcd: AuthModel,
    pub(crate) backup: AuthModel,
    /// The EtcdCluster's spec when the running sync began.
    pub(crate) spec_at_start: Value,
    /// The users that etcd has ever had with their marker.
    pub(crate) ever_marked: BTreeSet<String>,
    /// Each certificate that a Secret has had, with the UID of its EtcdUser.
    pub(crate) issued: BTreeMap<String, String>,
    pub(crate) revoked: BTreeSet<String>,
    /// Certificates whose EtcdUser was deleted, or has asked for a revocation.
    pub(crate) to_revoke: BTreeSet<String>,
    /// The passwords that their Secrets had then.
    pub(crate) passwords_to_replace: BTreeSet<String>,
    /// Whether a member has been in the client Service.
    pub(crate) has_had_clients: bool,
    /// The Pods that have run when access was withdrawn, by UID.
    pub(crate) exposed: BTreeMap<String, Exposure>,
    /// How many certificates the revocation list has.
    pub(crate) listed: usize,
    /// The UIDs of the members' Pods that the operator has stopped.
    pub(crate) restarted: BTreeSet<String>,
    /// When each member was last restarted.
    pub(crate) last_restart: BTreeMap<String, Millis>,
    /// When each member was restarted since the owner's last change.
    pub(crate) restarts_for_tenants: BTreeMap<String, Vec<Millis>>,
    /// The certificates that were revoked in the backup from which the cluster has started.
    pub(crate) revoked_in_backup: BTreeSet<String>,
    /// The UIDs of the Pods that were created when the list had all of those.
    pub(crate) created_with_list: BTreeSet<String>,
    pub(crate) bug: Option<ClientBug>,
}

/// How long a Pod may go on serving the watches of withdrawn users.
#[derive(Clone, Copy)]
pub(crate) struct Exposure {
    pub(crate) limit: Millis,
    /// When the operator was first at rest after the withdrawal that sets the limit.
    pub(crate) since: Option<Millis>,
}

/// A planted bug. It is put into the operator's requests and their answers, so that the operator needs no code for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientBug {
    IgnoresConsent,
    AssumesMarkers,
    SkipsNewUsers,
    ReadsFencesOnce,
    IgnoresHandover,
    SkipsLedger,
    IgnoresRevokedNames,
    SkipsWithdrawals,
    TakesConsentForEdit,
    ForgetsLastRollOut,
    ForgetsLastRequest,
    AssumesAuth,
}

pub(crate) fn plant_bug_in_request(state: &UserState, request: &mut Request) {
    if state.bug == Some(ClientBug::SkipsLedger) && request.kind == "ConfigMap" && request.is_write() {
        request.is_dry_run = true;
    }
    let Some(record) = request.body.get_mut("data").and_then(|data| data.get_mut(WITHDRAWALS)) else {
        return;
    };
    let replaced = |from, to| json!(record.as_str().map(|text| text.replace(from, to)));
    *record = match state.bug {
        Some(ClientBug::SkipsWithdrawals) => Value::Null,
        Some(ClientBug::TakesConsentForEdit) => replaced("consent", "edit"),
        Some(ClientBug::ForgetsLastRollOut) => replaced("lastRollOutEnded", "unread"),
        Some(ClientBug::ForgetsLastRequest) => replaced("lastRequestServed", "unread"),
        _ => return,
    };
}

pub(crate) fn plant_bug_in_answer(state: &UserState, request: &Request, answer: String) -> String {
    let edited = |field: &str, value: Value| {
        let mut cluster: Value = serde_json::from_str(&answer).unwrap();
        cluster["spec"][field] = value;
        cluster.to_string()
    };
    match (state.bug, request.kind) {
        (Some(ClientBug::IgnoresConsent), "EtcdCluster") => {
            edited("access", json!({"namespaces": [{"name": crate::NAMESPACE, "prefixes": ["/"]}]}))
        }
        (Some(ClientBug::IgnoresHandover), "EtcdCluster") => edited("handover", Value::Null),
        (Some(ClientBug::IgnoresRevokedNames), "ConfigMap") => answer.replace("login", "unread"),
        _ => answer,
    }
}

#[derive(Clone, Default)]
pub(crate) struct AuthModel {
    pub(crate) is_enabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<String, User>,
    pub(crate) roles: BTreeMap<String, Vec<Grant>>,
    /// The keys below [`OWN_KEYS`].
    pub(crate) own_keys: BTreeMap<Vec<u8>, Vec<u8>>,
}

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) credential: Credential,
    pub(crate) roles: BTreeSet<String>,
}

fn fence_key() -> Vec<u8> {
    [OWN_KEYS, b"dc/fence"].concat()
}

impl AuthModel {
    pub(crate) fn has_marker(&self, name: &str) -> bool {
        self.roles.contains_key(&format!("{MARKER}{name}"))
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.own_keys.contains_key(&fence_key())
    }

    pub(crate) fn read(&self, names: &BTreeSet<String>) -> AuthStore {
        let users = self.users.iter().filter(|(name, _)| names.contains(*name));
        let roles = self.roles.iter().filter(|(name, _)| names.contains(*name));
        AuthStore {
            users: self.users.keys().cloned().collect(),
            roles: self.roles.keys().cloned().collect(),
            roles_of: users
                .map(|(name, user)| (name.clone(), user.roles.iter().cloned().collect()))
                .collect(),
            grants_of: roles.map(|(name, grants)| (name.clone(), grants.clone())).collect(),
        }
    }

    /// Returns etcd's error if it refuses the change (server/auth/store.go).
    pub(crate) fn change(&mut self, change: &AuthChange) -> Result<(), &'static str> {
        const NO_USER: &str = "etcdserver: user name not found";
        const NO_ROLE: &str = "etcdserver: role name not found";
        match change.clone() {
            AuthChange::AddUser(name, _) if self.users.contains_key(&name) => {
                return Err("etcdserver: user name already exists");
            }
            AuthChange::AddUser(name, credential) => {
                self.users.insert(name, User { credential, roles: BTreeSet::new() });
            }
            AuthChange::DeleteUser(name) => drop(self.users.remove(&name).ok_or(NO_USER)?),
            AuthChange::AddRole(name) if self.roles.contains_key(&name) => {
                return Err("etcdserver: role name already exists");
            }
            AuthChange::AddRole(name) => drop(self.roles.insert(name, Vec::new())),
            AuthChange::DeleteRole(name) => {
                self.roles.remove(&name).ok_or(NO_ROLE)?;
                for user in self.users.values_mut() {
                    user.roles.remove(&name);
                }
            }
            AuthChange::GrantRole { user, role } => {
                let user = self.users.get_mut(&user).ok_or(NO_USER)?;
                self.roles.get(&role).ok_or(NO_ROLE)?;
                if !user.roles.insert(role) {
                    return Ok(());
                }
            }
            AuthChange::RevokeRole { user, role } => {
                if !self.users.get_mut(&user).ok_or(NO_USER)?.roles.remove(&role) {
                    return Err("etcdserver: role is not granted to the user");
                }
            }
            AuthChange::Grant(role, grant) => {
                let grants = self.roles.get_mut(&role).ok_or(NO_ROLE)?;
                match grants.iter_mut().find(|known| known.range.key == grant.range.key) {
                    Some(known) if known.range == grant.range => known.kind = grant.kind,
                    Some(_) | None => grants.push(grant),
                }
            }
            AuthChange::Revoke(role, range) => {
                let grants = self.roles.get_mut(&role).ok_or(NO_ROLE)?;
                if grants.extract_if(.., |grant| grant.range == range).count() == 0 {
                    return Err("etcdserver: permission is not granted to the role");
                }
            }
        }
        self.revision += 1;
        Ok(())
    }

    /// Adds a user with a role of the same name.
    pub(crate) fn add_user(&mut self, name: &str, prefix: &str) {
        let grant = Grant { kind: PermissionKind::ReadWrite, range: Range::prefix(prefix) };
        self.roles.insert(name.to_owned(), vec![grant]);
        let user = User { credential: Credential::Certificate, roles: [name.to_owned()].into() };
        self.users.insert(name.to_owned(), user);
        self.revision += 1;
    }

    /// A mirror records the permissions of Quorate's users to write its keys, and leaves them those to read.
    pub(crate) fn close_fence(&mut self) {
        if self.is_fenced() {
            return;
        }
        let marked: Vec<String> = self.roles.keys().filter(|role| self.has_marker(role)).cloned().collect();
        let mut record = FenceRecord::default();
        for role in marked {
            for grant in self.roles.get_mut(&role).unwrap() {
                if grant.kind != PermissionKind::Read && grant.range.overlaps(&Range::prefix(MIRRORED)) {
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                    let (key, end) = (text(&grant.range.key), text(&grant.range.end));
                    record.taken.push(RevokedPermission { role: role.clone(), kind: grant.kind, key, end });
                    grant.kind = PermissionKind::Read;
                    self.revision += 1;
                }
            }
        }
        let claims = json!({"dc": {"prefixes": [MIRRORED], "source": "1f"}});
        self.own_keys.insert(claims_key(), claims.to_string().into());
        self.own_keys.insert(fence_key(), record.text());
    }

    /// The mirror grants all that its record lists.
    pub(crate) fn open_fence(&mut self) {
        let Some(record) = self.own_keys.remove(&fence_key()) else { return };
        for taken in FenceRecord::parse(&record).unwrap().taken {
            if self.roles.contains_key(&taken.role) {
                let grant = Grant { kind: taken.kind, range: taken.range().unwrap() };
                self.change(&AuthChange::Grant(taken.role, grant)).unwrap();
            }
        }
    }
}
