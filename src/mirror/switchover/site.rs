//! The requests that a switchover, a failover, a return, a realignment and a comparison send to one site.
//!
//! [`EtcdSite`](super::etcd_site::EtcdSite) sends them to etcd, and the simulator to its model, so both run the same steps.

use std::rc::Rc;

use futures::future::LocalBoxFuture;
use futures::stream::LocalBoxStream;

use super::leases::listing::LeaseInfo;
use super::permissions::Purpose;
use super::permissions::{FenceError, Removed, Writers};
pub use crate::client::error::RequestError;
pub use crate::client::keys::Keys;
use crate::client::target::{own_key_names, own_keys_of};
use crate::config::{Config, MirrorId};
use crate::engine::assembler::Response;
use crate::engine::machine::OwnKeys;
use crate::engine::resync::{Page, PageEntry};
use crate::engine::transaction::{Guard, Lease, Node, OwnKey, Transaction, TxnAnswer};
use crate::keyspace::{InvalidKeyspace, Keyspace, Span};
use crate::store::checkpoint::SourceIdentity;
use crate::switchover::promote::Expiry;

/// The result of a request. It is boxed, so that the steps are compiled once.
pub type Reply<'a, T, E = RequestError> = LocalBoxFuture<'a, Result<T, E>>;
/// The answers of a watch. The caller sets their deadline.
pub type WatchAnswers = LocalBoxStream<'static, Result<Response, RequestError>>;

/// A site's identity, as it is at `revision` or later.
#[derive(Clone, Copy, Debug)]
pub struct Head {
    pub identity: SourceIdentity,
    pub revision: i64,
}

/// A member's status. All is empty if the member reports it only to root.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// These name the alarms of all members.
    pub errors: Vec<String>,
    /// Bytes of the database that are in use.
    pub used_bytes: i64,
    /// 0 before etcd 3.6.
    pub quota_bytes: i64,
}

/// One site of a mirror, as one user reaches it. Every request has a deadline. After an error, a request that writes may have
/// taken effect, or may still do so.
pub trait Site {
    /// The mirror's ID.
    fn id(&self) -> &MirrorId;

    /// Reads keys linearizably, all at one revision.
    fn read(&self, keys: Vec<Vec<u8>>) -> Reply<'_, Keys>;
    /// Like [`read`](Self::read), for regular readings: the deadline is shorter, and the key `fence` may lack its value.
    fn poll(&self, keys: Vec<Vec<u8>>) -> Reply<'_, Keys>;
    /// Makes the next request ask all endpoints again.
    fn disconnect(&self);
    fn transact(&self, transaction: Transaction) -> Reply<'_, TxnAnswer>;
    /// Reads up to `keys` keys of a span at a revision; with 0, at the newest.
    fn page(&self, span: Span, keys: usize, revision: i64) -> Reply<'_, Page>;
    /// Reads single keys at a revision.
    fn entries(&self, keys: Vec<Vec<u8>>, revision: i64) -> Reply<'_, Vec<Option<PageEntry>>>;
    /// Watches each span from a revision on.
    fn watch(&self, spans: Vec<Span>, from: i64) -> Reply<'_, WatchAnswers>;
    fn head(&self) -> Reply<'_, Head>;
    fn health(&self) -> Reply<'_, Health>;

    /// Checks that the writers could be fenced, and returns the mirrored ranges that they can write, each with its role.
    fn list_writable<'a>(&'a self, writers: &'a Writers) -> Reply<'a, Vec<(String, Span)>, FenceError>;
    /// Writes the key `fence`, and removes the writers' permissions.
    fn remove_permissions<'a>(
        &'a self,
        writers: &'a Writers,
        purpose: Purpose<'a>,
    ) -> Reply<'a, Removed, FenceError>;
    /// Writes the key `fence` again. If the key is gone, restores the permissions and fails.
    fn confirm_fence<'a>(&'a self, writers: &'a Writers, removed: &'a Removed) -> Reply<'a, (), FenceError>;
    /// Checks that the fence holds: no writer is left.
    fn check_fence<'a>(&'a self, writers: &'a Writers) -> Reply<'a, (), FenceError>;
    /// Restores the permissions that the key `fence` lists, and deletes it. Returns whether it existed.
    fn restore_permissions(&self, turns_auth_off: bool) -> Reply<'_, bool, FenceError>;

    /// Raises the revision from `head` to at least `goal`, and returns the new revision.
    fn raise_revision(&self, head: i64, goal: i64) -> Reply<'_, i64>;
    fn compact(&self, revision: i64) -> Reply<'_, ()>;

    /// The leases that have mirrored keys; none if they cannot be listed. This site is the target of `keyspace`.
    fn list_sessions<'a>(&'a self, keyspace: &'a Keyspace) -> Reply<'a, Vec<LeaseInfo>>;
    /// Revokes the leases in the key `sessions` that have no keys left. This site is the target of `keyspace`.
    fn revoke_empty_sessions<'a>(&'a self, keyspace: &'a Keyspace) -> Reply<'a, ()>;
    /// Lets the copies of leased keys expire. This site is the source of `keyspace`.
    fn expire_copies<'a>(&'a self, keyspace: &'a Keyspace, expiry: &'a Expiry) -> Reply<'a, ()>;
    /// Restores the order of the lock queues. This site is the source of `keyspace`.
    fn order_queues<'a>(&'a self, keyspace: &'a Keyspace) -> Reply<'a, ()>;
}

/// Requests about the mirror's own keys, which are named without their prefix.
impl dyn Site + '_ {
    /// Reads the keys that say who owns the site, and how far it is copied.
    pub async fn read_own_keys(&self) -> Result<OwnKeys, RequestError> {
        Ok(own_keys_of(self.read(own_key_names(self.id())).await?))
    }

    pub(crate) async fn read_own_key(&self, name: &str) -> Result<Option<OwnKey>, RequestError> {
        let keys = self.read(vec![self.id().key(name)]).await?;
        Ok(keys.values.into_iter().next().flatten())
    }

    pub(crate) async fn read_revision(&self) -> Result<i64, RequestError> {
        Ok(self.read(vec![self.id().key("site")]).await?.revision)
    }

    /// Makes changes without a condition, and returns their revision.
    pub(crate) async fn write(&self, then: Vec<Node>) -> Result<i64, RequestError> {
        Ok(self.transact(Transaction { then, ..Transaction::default() }).await?.revision)
    }

    /// Makes changes if all conditions hold, and returns whether they did.
    pub(crate) async fn write_if(&self, when: Vec<Guard>, then: Vec<Node>) -> Result<bool, RequestError> {
        Ok(self.transact(Transaction { when, then, otherwise: Vec::new() }).await?.succeeded)
    }

    pub(crate) fn put_op(&self, name: &str, value: impl Into<Vec<u8>>) -> Node {
        Node::Put { key: self.id().key(name), value: value.into(), lease: Lease::None }
    }

    pub(crate) fn delete_op(&self, name: &str) -> Node {
        Node::Delete(self.id().key(name))
    }

    pub(crate) fn has_value(&self, name: &str, value: impl Into<Vec<u8>>) -> Guard {
        Guard::Value(self.id().key(name), value.into())
    }

    pub(crate) fn is_absent(&self, name: &str) -> Guard {
        Guard::Created(self.id().key(name), 0)
    }

    /// The condition that a key was not written since it was read as `stored`.
    pub(crate) fn is_unwritten(&self, name: &str, stored: Option<&OwnKey>) -> Guard {
        Guard::Modified(self.id().key(name), stored.map_or(0, |stored| stored.modified))
    }
}

/// One site, with each user that the agent has there.
#[derive(Clone)]
pub struct Logins {
    own: Rc<dyn Site>,
    root: Option<Rc<dyn Site>>,
}

impl Logins {
    pub fn new(own: Rc<dyn Site>, root: Option<Rc<dyn Site>>) -> Self {
        Self { own, root }
    }

    /// The site as the mirror's own user.
    pub fn own(&self) -> &dyn Site {
        self.own.as_ref()
    }

    /// The site as root if the file has its credentials, else as the mirror's own user.
    pub fn strongest(&self) -> &dyn Site {
        self.root.as_ref().unwrap_or(&self.own).as_ref()
    }

    /// Makes requests that root may always make, and the mirror's own user often: as root, and if that fails as the own user.
    pub(crate) async fn as_either<T, E>(
        &self,
        requests: impl AsyncFn(&dyn Site) -> Result<T, E>,
    ) -> Result<T, E> {
        match Box::pin(requests(self.strongest())).await {
            Err(_) if self.root.is_some() => Box::pin(requests(self.own())).await,
            result => result,
        }
    }
}

/// Both sites of a mirror.
#[derive(Clone)]
pub struct BothSides {
    /// The site that was active.
    pub old: Logins,
    /// The site that becomes active.
    pub new: Logins,
    /// Which keys are where, seen from the new site.
    pub back: Config,
}

impl BothSides {
    /// The mirror's ID.
    pub fn id(&self) -> &MirrorId {
        self.old.own().id()
    }

    /// The keyspace of the mirror from the new site.
    pub(crate) fn keyspace(&self) -> Result<Keyspace, InvalidKeyspace> {
        self.back.keyspace()
    }

    /// The keyspace of the mirror from the old site.
    pub(crate) fn forward_keyspace(&self) -> Result<Keyspace, InvalidKeyspace> {
        self.back.reversed().keyspace()
    }
}
