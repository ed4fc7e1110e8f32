//! Reads and writes the records of all fences at one site: the keys `fence`, `grants` and `auth/<user>`.

use std::collections::BTreeSet;

use etcd_client::{Client, Compare, CompareOp, DeleteOptions, Error, Txn, TxnOp};
use futures::future::try_join_all;
use quorate_etcd::users::FENCE_AUTH;

use super::fence::{Closure, FenceRecord, Rest};
use super::fenced_keys::{fence_ids, list_own_keys};
use crate::client::keys::read_keys;
use crate::client::target::with_deadline;
use crate::config::{MirrorId, claims_key};
use crate::store::json::{Unreadable, to_json};

#[derive(Debug, thiserror::Error)]
pub(super) enum RecordError {
    #[error(transparent)]
    Request(#[from] Error),
    #[error("the record of removed permissions: {0}")]
    Unreadable(#[from] Unreadable),
    #[error("another agent fences or promotes the same side")]
    Changed,
}

/// The keys `fence` and `grants` of one mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredClosure {
    id: MirrorId,
    pub(super) closure: Closure,
    /// Revision of the key `fence`; 0 without one.
    pub(super) modified: i64,
}

impl StoredClosure {
    pub(super) async fn read(client: &Client, id: MirrorId) -> Result<Self, RecordError> {
        let names = ["fence", "grants"].map(|name| id.key(name));
        let mut values = with_deadline(read_keys(&client.kv_client(), &names)).await?.values.into_iter();
        let fence = values.next().flatten();
        let grants = values.next().flatten();
        let record = fence.as_ref().map(|stored| FenceRecord::parse(&stored.value)).transpose()?;
        let grants = grants.map(|stored| serde_json::from_slice(&stored.value)).transpose();
        let grants = grants.map_err(|error| Unreadable::Form(error.to_string()))?;
        let closure = Closure { record: record.unwrap_or_default(), grants: grants.unwrap_or_default() };
        Ok(Self { id, closure, modified: fence.map_or(0, |stored| stored.modified) })
    }

    fn is_unchanged(&self) -> Compare {
        Compare::mod_revision(self.id.key("fence"), CompareOp::Equal, self.modified)
    }

    fn puts(&self) -> [TxnOp; 2] {
        [
            TxnOp::put(self.id.key("fence"), self.closure.record.text(), None),
            TxnOp::put(self.id.key("grants"), to_json(&self.closure.grants), None),
        ]
    }
}

/// The fences of a site, as one mirror sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Records {
    pub(super) own: StoredClosure,
    others: Vec<StoredClosure>,
    /// Whether another mirror uses the site, with or without a fence.
    pub(super) has_other_mirrors: bool,
    /// Whether this mirror's fence has turned auth on, or is about to.
    pub(super) has_enabled_auth: bool,
}

/// A change of this mirror's records.
pub(super) struct Update<'a> {
    pub(super) closure: Closure,
    /// Rests that the other fences get, if they list one of the same permissions.
    pub(super) handed_over: &'a BTreeSet<Rest>,
    /// The user for whom the fence has auth on.
    pub(super) auth_user: Option<&'a str>,
    /// The value that the key `site` must have.
    pub(super) site: Option<&'a [u8]>,
}

impl Records {
    pub(super) async fn read(client: &Client, id: &MirrorId) -> Result<Self, RecordError> {
        let (own, names) = tokio::join!(StoredClosure::read(client, id.clone()), list_own_keys(client));
        let (own_names, other_names): (Vec<_>, Vec<_>) = names?
            .into_iter()
            .filter(|name| *name != claims_key())
            .partition(|name| name.starts_with(&id.key("")));
        let ids = fence_ids(other_names.iter().map(Vec::as_slice));
        let ids = ids.iter().filter_map(|id| MirrorId::new(id).ok());
        Ok(Self {
            own: own?,
            others: try_join_all(ids.map(|id| StoredClosure::read(client, id))).await?,
            has_other_mirrors: !other_names.is_empty(),
            has_enabled_auth: own_names.iter().any(|name| name.starts_with(&id.key(FENCE_AUTH))),
        })
    }

    /// The closures of the other mirrors.
    pub(super) fn others(&self) -> Vec<&Closure> {
        self.others.iter().map(|other| &other.closure).collect()
    }

    /// Whether another mirror's fence has changed since these records were read.
    pub(super) async fn are_outdated(&self, client: &Client) -> Result<bool, RecordError> {
        Ok(self.has_other_mirrors && Self::read(client, &self.own.id).await?.others() != self.others())
    }

    /// Like [`Self::are_outdated`], but a confirmation with the same value counts, because it fails [`Self::write`] too.
    pub(super) async fn were_rewritten(&self, client: &Client) -> Result<bool, RecordError> {
        Ok(self.has_other_mirrors && Self::read(client, &self.own.id).await?.others != self.others)
    }

    /// Fails if a record has changed that this one depends on.
    pub(super) async fn write(&mut self, client: &Client, update: Update<'_>) -> Result<(), RecordError> {
        let id = self.own.id.clone();
        let mut when = self.are_unchanged();
        when.extend(update.site.map(|site| Compare::value(id.key("site"), CompareOp::Equal, site)));
        let former = std::mem::replace(&mut self.own.closure, update.closure);
        let mut written = vec![&mut self.own];
        for other in self.others.iter_mut().filter(|other| other.closure.shares_permission(&former)) {
            if !update.handed_over.is_subset(&other.closure.grants.rests) {
                other.closure.grants.rests.extend(update.handed_over.iter().cloned());
                written.push(other);
            }
        }
        let mut then: Vec<TxnOp> = written.iter().flat_map(|stored| stored.puts()).collect();
        then.push(match update.auth_user {
            Some(user) => TxnOp::put(id.key(&format!("{FENCE_AUTH}{user}")), "", None),
            None => delete_auth_keys(&id),
        });
        let revision = commit(client, when, then).await?;
        for stored in written {
            stored.modified = revision;
        }
        self.has_enabled_auth = update.auth_user.is_some();
        Ok(())
    }

    /// Deletes this mirror's records. Of two fences that list one permission, only one can leave it to the other.
    pub(super) async fn delete(&self, client: &Client) -> Result<(), RecordError> {
        let id = &self.own.id;
        let deletes = ["fence", "grants"].map(|name| TxnOp::delete(id.key(name), None));
        commit(client, self.are_unchanged(), deletes.into_iter().chain([delete_auth_keys(id)]).collect())
            .await
            .map(drop)
    }

    fn are_unchanged(&self) -> Vec<Compare> {
        let sharing = self.others.iter().filter(|other| other.closure.shares_permission(&self.own.closure));
        sharing.chain([&self.own]).map(StoredClosure::is_unchanged).collect()
    }
}

fn delete_auth_keys(id: &MirrorId) -> TxnOp {
    TxnOp::delete(id.key(FENCE_AUTH), Some(DeleteOptions::new().with_prefix()))
}

/// Returns the revision of the transaction.
async fn commit(client: &Client, when: Vec<Compare>, then: Vec<TxnOp>) -> Result<i64, RecordError> {
    let answer = with_deadline(client.kv_client().txn(Txn::new().when(when).and_then(then))).await?;
    if !answer.succeeded() {
        return Err(RecordError::Changed);
    }
    answer.header().map(etcd_client::ResponseHeader::revision).ok_or(RecordError::Changed)
}
