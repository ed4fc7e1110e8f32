//! Records what one sync withdraws (U-9), and exchanges revocations between the ledger and etcd (U-11).

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::access::NamespaceAccess;
use quorate_etcd::survey::NoAnswer;
use quorate_etcd::users::{AuthChange, AuthStore, Grant};
use quorate_plan::desired::Desired;
use quorate_plan::facts::access::keeps_ledger;
use quorate_plan::tls::revocation::Ledger;
use quorate_plan::users::status::{InEtcd, Obstacle};
use quorate_plan::users::withdrawals::{Cause, cause_of_loss};
use tokio::sync::Mutex;

use crate::context::Context;
use crate::ledger::{describe_missing_ledger, update_ledger};

/// Why a sync has not brought etcd up to date.
pub(super) enum Unsynced {
    Failed(NoAnswer),
    /// The ledger has got revocations from etcd, so users may need other names (U-6). etcd was not changed.
    LedgerChanged,
}

impl From<NoAnswer> for Unsynced {
    fn from(why: NoAnswer) -> Self {
        Self::Failed(why)
    }
}

pub(super) struct Recorder<'a> {
    pub(super) context: &'a Context,
    pub(super) cluster: &'a Desired,
    /// The ledger at the start of the sync, as [`update_ledger`] has returned it.
    pub(super) ledger: &'a Result<Option<Ledger>, String>,
    pub(super) consents: &'a [NamespaceAccess],
    /// The users that ask for a revocation, by their names in etcd.
    pub(super) requesting: BTreeSet<String>,
    /// Whether the cluster gets its first clients only after this sync (U-8).
    pub(super) is_closed: bool,
    pub(super) notes: Mutex<Notes>,
}

#[derive(Default)]
pub(super) struct Notes {
    causes: BTreeSet<Cause>,
    /// The users that lose access.
    users: BTreeSet<String>,
    adds_roles: bool,
}

impl Recorder<'_> {
    fn usable_ledger(&self) -> Option<&Ledger> {
        self.ledger.as_ref().ok()?.as_ref()
    }

    async fn update(&self, change: impl Fn(&mut Ledger)) -> Result<(), String> {
        let updated = update_ledger(self.context, self.cluster, change).await?;
        updated.map(drop).ok_or_else(|| describe_missing_ledger(self.cluster))
    }

    /// Adds the revocations that only etcd has to the ledger. Without a ledger only a cluster that is still closed waits: in one that
    /// serves, permissions must still be removed.
    pub(super) async fn recover_revocations(&self, store: &AuthStore) -> Result<(), Unsynced> {
        let now = self.context.now();
        let is_needed = match self.usable_ledger() {
            Some(ledger) => ledger.lacks_revocations_of(&store.roles, now),
            None => {
                self.is_closed
                    && keeps_ledger(self.cluster)
                    && Ledger::default().lacks_revocations_of(&store.roles, now)
            }
        };
        if !is_needed {
            return Ok(());
        }
        self.update(|ledger| ledger.unite(&store.roles, now))
            .await
            .map_err(|why| format!("the revocations in its data cannot be recorded: {why}"))?;
        Err(Unsynced::LedgerChanged)
    }

    /// Announces what a user loses if it keeps only these permissions.
    pub(super) async fn before_update(&self, store: &AuthStore, name: &str, wanted: &[Grant]) {
        if let Some(cause) = cause_of_loss(store, name, wanted, self.consents) {
            self.announce(name, cause).await;
        }
    }

    /// Announces that a user's credential stops working.
    pub(super) async fn before_replacement(&self, name: &str) {
        let cause = if self.requesting.contains(name) { Cause::Request } else { Cause::Edit };
        self.announce(name, cause).await;
    }

    /// A failure does not hold the change in etcd up. [`Self::finish`] records the cause again.
    async fn announce(&self, name: &str, cause: Cause) {
        if self.is_closed {
            return;
        }
        // All users wait for the lock, so none is changed before its cause is written.
        let mut notes = self.notes.lock().await;
        notes.users.insert(name.to_owned());
        if notes.causes.insert(cause)
            && let Err(error) = self.update(|ledger| ledger.withdrawals.announce([cause])).await
        {
            tracing::warn!(user = name, error, "a withdrawal of access is not recorded yet");
        }
    }

    /// The requests that add the roles of revoked certificates, and delete those of expired ones. With signed tokens each change ends
    /// all logins, so these wait for a withdrawal, or until etcd `has_changed` anyway.
    pub(super) async fn announce_role_changes(
        &self,
        store: &AuthStore,
        has_changed: bool,
    ) -> Vec<AuthChange> {
        let Some(ledger) = self.usable_ledger() else { return Vec::new() };
        let withdrawals = &ledger.withdrawals;
        let is_withdrawing = withdrawals.has_announcement() || withdrawals.causes().next().is_some();
        if self.cluster.spec.auth.jwt.is_some() && !(has_changed || self.is_closed || is_withdrawing) {
            return Vec::new();
        }
        let changes = ledger.role_changes(&store.roles, self.context.now());
        if changes.iter().any(|change| matches!(change, AuthChange::AddRole(_))) {
            self.notes.lock().await.adds_roles = true;
            if let Err(error) = self.update(|ledger| ledger.withdrawals.announce_roles()).await {
                tracing::warn!(error, "the need for a backup of new revocations is not recorded yet");
            }
        }
        changes
    }

    /// Confirms what was announced, if etcd has it. `unrecorded` has the causes that earlier syncs could not write, and keeps those that
    /// this one cannot. Returns whether the sync must be repeated.
    pub(super) async fn finish(
        self,
        in_etcd: &Result<BTreeMap<String, InEtcd>, Obstacle>,
        unrecorded: &mut BTreeSet<Cause>,
    ) -> bool {
        let notes = std::mem::take(&mut *self.notes.lock().await);
        unrecorded.extend(notes.causes);
        let was_announced = self.usable_ledger().is_some_and(|ledger| ledger.withdrawals.has_announcement());
        if unrecorded.is_empty() && !notes.adds_roles && !was_announced {
            return false;
        }
        let is_applied = match in_etcd {
            Ok(states) => {
                let mut losing = notes.users.iter().chain(&self.requesting);
                !losing.any(|name| matches!(states.get(name), Some(InEtcd::Failed(_))))
            }
            // No member has clients. What is left to change in etcd is announced again when one has.
            Err(obstacle) => matches!(obstacle, Obstacle::Hibernated | Obstacle::Starting),
        };
        let now = self.context.now();
        let recorded = self.update(|ledger| {
            ledger.withdrawals.announce(unrecorded.iter().copied());
            if notes.adds_roles {
                ledger.withdrawals.announce_roles();
            }
            if is_applied {
                ledger.withdrawals.confirm(now);
            }
        });
        if let Err(error) = recorded.await {
            tracing::warn!(error, "a withdrawal of access is not recorded, so no member restarts for it yet");
            return true;
        }
        unrecorded.clear();
        !is_applied
    }
}
