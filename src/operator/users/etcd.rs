//! Changes the users and roles in one etcd to match the EtcdUsers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use quorate_etcd::ClusterId;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::NoAnswer;
use quorate_etcd::users::{
    AuthChange, AuthStore, Credential, Fences, Grant, PermissionKind, Range, fence_auth_user,
};
use quorate_mirror::keyspace::OWN_KEYS;
use quorate_mirror::switchover::fenced_keys::{Correction, find_corrections, parse_fences};
use quorate_plan::users::changes::{
    Wanted, changes_to_remove, changes_to_update, owned_users, read_only, replacement,
};
use quorate_plan::users::enforcement::{Enforcement, FoundAuth, without_number};
use quorate_plan::users::status::InEtcd;

use super::recorder::{Recorder, Unsynced};
use crate::auth_store::{AuthStoreClient, AuthStoreConnector, RootAccess};
use crate::context::Context;

/// How to reach a cluster as root.
#[derive(Clone)]
pub(super) struct Members {
    pub(super) connector: Arc<dyn AuthStoreConnector>,
    pub(super) cluster_id: ClusterId,
    pub(super) addresses: Vec<Address>,
    pub(super) identity: ClientIdentity,
    /// Whether any member is in the Service.
    pub(super) has_clients: bool,
    pub(super) read_limits: ReadLimits,
}

/// The state of etcd after the last sync.
#[derive(Default)]
pub(super) struct Known {
    /// `None` if the last sync did not reach etcd.
    pub(super) members: Option<Members>,
    /// `None` if the auth revision is unknown.
    auth_revision: Option<(ClusterId, u64)>,
    fenced: Fences,
    /// The credentials that users have at `auth_revision`. Checking one in etcd costs a login.
    credentials: BTreeMap<String, Credential>,
}

impl Members {
    /// Connects to a member that reads with quorum. Also returns the fenced keys.
    pub(super) async fn connect(&self) -> Result<(Box<dyn AuthStoreClient>, Fences), NoAnswer> {
        let mut why = "no member runs".to_owned();
        for address in &self.addresses {
            let asked = async {
                let member = RootAccess { address, identity: &self.identity };
                let admin = self.connector.connect(member, self.has_clients).await?;
                self.read_fences(&*admin).await.map(|fenced| (admin, fenced))
            };
            match asked.await {
                Ok(found) => return Ok(found),
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// A fence's record is there for as long as its auth is on (F5). It is read before and after, since the fence may come or go.
    async fn read_auth(&self, admin: &dyn AuthStoreClient) -> Result<FoundAuth, NoAnswer> {
        let is_of_fence = async || {
            let records = admin.keys(self.cluster_id, &mirror_records()).await?;
            Ok::<_, NoAnswer>(records.iter().any(|(key, _)| fence_auth_user(key).is_some()))
        };
        let was_of_fence = is_of_fence().await?;
        Ok(if !admin.is_auth_on().await? {
            FoundAuth::Off
        } else if was_of_fence || is_of_fence().await? {
            FoundAuth::OfFence
        } else {
            FoundAuth::On
        })
    }

    async fn read_fences(&self, admin: &dyn AuthStoreClient) -> Result<Fences, NoAnswer> {
        Ok(parse_fences(&admin.keys(self.cluster_id, &mirror_records()).await?))
    }
}

/// The keys in which mirrors record their state. The values that approvals have saved follow from `~` on, and may be large.
fn mirror_records() -> Range {
    Range { key: OWN_KEYS.to_vec(), end: [OWN_KEYS, b"~"].concat() }
}

/// The connection and the state of etcd for one sync.
struct Session<'a> {
    context: &'a Context,
    admin: Box<dyn AuthStoreClient>,
    store: AuthStore,
    fenced: Fences,
    has_auth: bool,
    recorder: &'a Recorder<'a>,
}

/// What was done for one user.
struct Applied {
    /// The changes that etcd has confirmed.
    confirmed: Vec<AuthChange>,
    /// `Err` if the user is not as wanted.
    result: Result<(), InEtcd>,
    /// The user's credential in etcd, if it is known for certain.
    credential: Option<Credential>,
}

impl Known {
    /// Whether no user, role or fence has changed since the last sync.
    pub(super) async fn still_holds(&self) -> bool {
        let Some(members) = &self.members else { return true };
        let Ok((admin, fenced)) = members.connect().await else { return false };
        fenced == self.fenced
            && admin
                .auth_revision()
                .await
                .is_some_and(|now| self.auth_revision.is_some_and(|(_, known)| known == now))
    }

    /// Forgets the members, so that nothing is checked until the next sync.
    pub(super) fn disconnect(&mut self) {
        self.members = None;
    }

    /// Updates the wanted users, and removes Quorate's other users except those in `kept`. Returns the state of each user that was
    /// updated or removed.
    pub(super) async fn sync(
        &mut self,
        members: Members,
        mut wanted: BTreeMap<String, Wanted>,
        kept: &BTreeSet<String>,
        enforcement: &Enforcement,
        recorder: &Recorder<'_>,
    ) -> Result<BTreeMap<String, InEtcd>, Unsynced> {
        let context = recorder.context;
        let (admin, _) = members.connect().await?;
        let before = admin.auth_revision().await.map(|revision| (members.cluster_id, revision));
        if before.is_none() || before != self.auth_revision.take() {
            self.credentials.clear();
        }
        let mut store = admin.read(&wanted.keys().cloned().collect()).await?;
        recorder.recover_revocations(&store).await?;
        let unwanted =
            owned_users(&store).filter(|name| !wanted.contains_key(*name) && !kept.contains(*name));
        let unwanted: BTreeSet<String> = unwanted.map(str::to_owned).collect();
        let has_users = !wanted.is_empty() || !unwanted.is_empty();
        let auth = if has_users { members.read_auth(&*admin).await? } else { FoundAuth::Off };
        let has_auth = auth != FoundAuth::Off;
        let gap = enforcement.gap(auth);
        let mut states = BTreeMap::new();
        if let Some(gap) = &gap
            && !enforcement.is_migrating
        {
            // U-12
            let existing: BTreeSet<&str> = owned_users(&store).map(without_number).collect();
            let withheld = wanted.extract_if(.., |name, _| !existing.contains(without_number(name)));
            states.extend(withheld.map(|(name, _)| (name, InEtcd::Withheld(gap.clone()))));
        }
        let names: Vec<String> = wanted.keys().chain(&unwanted).cloned().collect();
        // The permissions of a user that is removed show why it loses them.
        if has_auth && !unwanted.is_empty() {
            let details = admin.read(&unwanted).await?;
            store.roles_of.extend(details.roles_of);
            store.grants_of.extend(details.grants_of);
        }
        let is_withdrawn = |role: &str, range: &Range| {
            let mut grants = wanted.get(role).into_iter().flat_map(|wanted| &wanted.grants);
            owned_users(&store).any(|name| name == role)
                && !kept.contains(role)
                && !grants.any(|grant| grant.range == *range && grant.kind != PermissionKind::Read)
        };
        correct_fences(context, &*admin, members.cluster_id, is_withdrawn, &[]).await?;
        let session = Session {
            context,
            fenced: members.read_fences(&*admin).await?,
            admin,
            store,
            has_auth,
            recorder,
        };

        let each: Vec<_> = names
            .iter()
            .map(|name| session.sync_user(name, wanted.get(name), self.credentials.get(name)))
            .collect();
        let mut applied = join_all(each).await;

        // A fence that has closed meanwhile may not have seen the new permissions (U-4).
        self.fenced = members.read_fences(&*session.admin).await?;
        for Applied { confirmed, result, .. } in &mut applied {
            let undo = confirmed.iter().filter_map(|change| {
                let AuthChange::Grant(role, grant) = change else { return None };
                self.fenced.forbid(grant).then(|| AuthChange::Grant(role.clone(), read_only(grant)))
            });
            let undo: Vec<AuthChange> = undo.collect();
            let undone = session.apply(undo, confirmed).await;
            *result = result.clone().and(undone);
        }

        let synced = names.iter().zip(&applied).filter(|(_, applied)| applied.result.is_ok());
        let withheld: Vec<(&str, &Grant)> = synced
            .filter_map(|(name, _)| {
                wanted.get_key_value(name).filter(|(_, wanted)| wanted.credential.is_some())
            })
            .flat_map(|(name, wanted)| wanted.grants.iter().map(move |grant| (name.as_str(), grant)))
            .filter(|(role, grant)| self.fenced.withholds_unrecorded(role, grant))
            .collect();
        if !withheld.is_empty() {
            correct_fences(context, &*session.admin, members.cluster_id, |_, _| false, &withheld).await?;
        }

        let has_changed = applied.iter().any(|applied| !applied.confirmed.is_empty());
        let role_changes = recorder.announce_role_changes(&session.store, has_changed).await;
        for change in &role_changes {
            session.send(change).await?;
        }

        let changes = applied.iter().flat_map(|applied| &applied.confirmed).chain(&role_changes);
        let change_count: u64 = changes.map(|_| 1).sum();
        self.auth_revision = before.map(|(id, revision)| (id, revision + change_count));
        self.credentials.clear();
        for (name, Applied { result, credential, .. }) in names.into_iter().zip(applied) {
            self.credentials.extend(credential.map(|credential| (name.clone(), credential)));
            let exists =
                |wanted: &&Wanted| wanted.credential.is_some() || session.store.users.contains(&name);
            let state = wanted.get(&name).filter(exists).map_or(InEtcd::Absent, |wanted| InEtcd::Present {
                cluster_id: members.cluster_id.to_string(),
                gap: gap.clone(),
                is_fenced: wanted.grants.iter().any(|grant| self.fenced.forbid(grant)),
            });
            states.insert(name, result.err().unwrap_or(state));
        }
        self.members = Some(members);
        Ok(states)
    }
}

/// Makes the mirrors' fences list what Quorate's users may write, because lifting a fence grants exactly that, also without the operator.
async fn correct_fences(
    context: &Context,
    admin: &dyn AuthStoreClient,
    cluster: ClusterId,
    is_withdrawn: impl Fn(&str, &Range) -> bool,
    withheld: &[(&str, &Grant)],
) -> Result<(), NoAnswer> {
    for Correction { key, stored, corrected } in
        find_corrections(&admin.keys(cluster, &mirror_records()).await?, is_withdrawn, withheld)
    {
        context.may_write().map_err(|error| error.to_string())?;
        admin.replace(&key, &stored, &corrected).await?;
    }
    Ok(())
}

impl Session<'_> {
    async fn sync_user(&self, name: &str, wanted: Option<&Wanted>, known: Option<&Credential>) -> Applied {
        let mut confirmed = Vec::new();
        let mut credential = None;
        let result = async {
            let Some(wanted) = wanted else {
                self.announce_loss(name, &[]).await;
                return self.apply(changes_to_remove(&self.store, name), &mut confirmed).await;
            };
            let changes =
                changes_to_update(&self.store, name, wanted, &self.fenced).map_err(|_| InEtcd::Taken)?;
            self.announce_loss(name, &wanted.grants).await;
            self.apply(changes, &mut confirmed).await?;
            // Logins run one at a time, so they come after the permissions.
            let Some(wanted) = &wanted.credential else { return Ok(()) };
            let has_wanted_credential =
                self.has_credential(name, wanted, known).await.map_err(InEtcd::Failed)?;
            if has_wanted_credential == Some(false) {
                if self.has_auth {
                    self.recorder.before_replacement(name).await;
                }
                self.apply(replacement(name, wanted.clone()), &mut confirmed).await?;
            }
            credential = has_wanted_credential.map(|_| wanted.clone());
            Ok(())
        };
        let result = result.await;
        Applied { confirmed, result, credential }
    }

    /// Without auth a user loses nothing that a new connection would not get again.
    async fn announce_loss(&self, name: &str, wanted: &[Grant]) {
        if self.has_auth {
            self.recorder.before_update(&self.store, name, wanted).await;
        }
    }

    /// Whether the user has this credential in etcd; `None` if that cannot be found out, and does not matter.
    async fn has_credential(
        &self,
        name: &str,
        credential: &Credential,
        known: Option<&Credential>,
    ) -> Result<Option<bool>, NoAnswer> {
        Ok(match known {
            // The user has just been added.
            _ if !self.store.users.contains(name) => Some(true),
            Some(known) => Some(known == credential),
            None if self.has_auth => Some(self.admin.has_credential(name, credential).await?),
            // Without auth a replacement disturbs no client, and the password is right when auth is turned on.
            None => (*credential != Credential::Certificate).then_some(false),
        })
    }

    /// Sends changes in order, until one fails.
    async fn apply(&self, changes: Vec<AuthChange>, confirmed: &mut Vec<AuthChange>) -> Result<(), InEtcd> {
        for change in changes {
            self.send(&change).await.map_err(InEtcd::Failed)?;
            confirmed.push(change);
        }
        Ok(())
    }

    async fn send(&self, change: &AuthChange) -> Result<(), NoAnswer> {
        self.context.may_write().map_err(|error| error.to_string())?;
        self.admin.change(change).await?;
        tracing::debug!(?change, "changed in etcd");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_values_are_not_read_with_the_fences() {
        let is_read = |key: &str| mirror_records().overlaps(&Range::key(key));
        assert!(is_read("/__quorate/mirror/claims") && is_read("/__quorate/mirror/zz/fence"));
        assert!(!is_read("/__quorate/mirror/~saved/dc/app/fence"));
    }
}
