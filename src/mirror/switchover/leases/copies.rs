//! Hands the leases over in a switchover with `leases: Recreate`.
//!
//! The engine copies a lease only with a key, and renews it only three times in its TTL. But a session that holds no lock has no
//! key, and a fenced client believes in its lock for a whole TTL. So all leases are copied and renewed before the fence, the new
//! ones under it, and all are renewed again after the promotion.
//!
//! The contenders' leases are also renewed at the old site. A holder that has moved no longer renews its lease there, and if that
//! expired before the reverse mirror keeps it alive, it would elect a waiter that has stayed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcd_client::{Client, Error, GetOptions, LeaseGrantOptions, ResponseHeader};
use futures::{StreamExt, TryStreamExt};
use quorate_client::error::{EtcdError, classify};

use super::listing::{MAX_CONCURRENT_REQUESTS, describe_all, list_ids, read_lease_details};
use super::order;
use super::queues::{Contenders, RecordedOrder};
use crate::client::changes::Changes;
use crate::client::leases::renew_lease;
use crate::client::target::with_deadline;
use crate::config::MirrorId;
use crate::engine::transaction::TtlClass;
use crate::keyspace::{Keyspace, Side};

/// How long writers wait for the renewal of the contenders' leases. The renewal matters only if the agent ends right after the
/// promotion.
const MAX_RENEWAL_UNDER_FENCE: Duration = Duration::from_millis(300);
/// etcd's client notices up to a second late that its lease is over.
const CLIENT_DELAY: Duration = Duration::from_secs(2);

/// The leases and contenders of the active site.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActiveLeases {
    /// A revision from before the leases were read.
    pub(crate) revision: i64,
    /// Granted TTLs by lease.
    ttls: BTreeMap<i64, i64>,
    contenders: Contenders,
}

impl ActiveLeases {
    pub(crate) async fn read(active: &Client, id: &MirrorId, keyspace: &Keyspace) -> Result<Self, Error> {
        let head =
            with_deadline(active.kv_client().get(id.key("site"), Some(GetOptions::new().with_count_only())))
                .await?;
        let leases = describe_all(active, id).await?;
        Ok(Self {
            revision: head.header().map_or(0, ResponseHeader::revision),
            ttls: leases.iter().map(|lease| (lease.id, lease.granted_ttl)).collect(),
            contenders: order::read_contenders(active, &leases, keyspace, Side::Source).await?,
        })
    }

    pub(crate) fn order(&self, keyspace: &Keyspace, is_final: bool) -> RecordedOrder {
        RecordedOrder::of(&self.contenders, keyspace, is_final)
    }

    /// Applies the changes since `revision`.
    pub(crate) fn apply(&mut self, changes: &Changes) {
        changes.events.iter().for_each(|event| self.contenders.apply(event));
    }

    /// Grants the leases that the active site has now and the follower lacks.
    pub(crate) async fn copy_missing(
        &mut self,
        active: &Client,
        follower: &Client,
        id: &MirrorId,
    ) -> Result<(), Error> {
        let (current, copied) = tokio::try_join!(list_ids(active, id), list_ids(follower, id))?;
        let current = BTreeSet::from_iter(current);
        let copied = BTreeSet::from_iter(copied);
        self.ttls.retain(|lease, _| current.contains(lease));
        let new = current.into_iter().filter(|lease| !self.ttls.contains_key(lease)).collect();
        self.ttls
            .extend(read_lease_details(active, new).await?.iter().map(|lease| (lease.id, lease.granted_ttl)));
        let missing: Vec<_> = self.copied_leases().filter(|(lease, _)| !copied.contains(lease)).collect();
        let grants = futures::stream::iter(missing).map(|(lease, ttl)| grant_copy(follower, lease, ttl));
        grants.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }

    /// All leases with their TTLs, except the holding leases of other mirrors.
    fn copied_leases(&self) -> impl Iterator<Item = (i64, i64)> {
        self.ttls
            .iter()
            .map(|(lease, ttl)| (*lease, *ttl))
            .filter(|(_, ttl)| TtlClass::of_holding_lease(*ttl).is_none())
    }

    /// Renews the copies of all leases.
    pub(crate) async fn renew_all(&self, follower: &Client) -> Result<(), Error> {
        renew_each(follower, self.copied_leases().map(|(lease, _)| lease).collect()).await
    }

    /// The leases of all contenders, those of the holders first.
    fn contenders_leases(&self) -> Vec<i64> {
        let queues = self.contenders.queues();
        let mut by_place: Vec<_> = queues.values().flat_map(|queue| queue.iter().enumerate()).collect();
        by_place.sort_by_key(|(place, _)| *place);
        by_place.iter().map(|(_, contender)| contender.lease).collect()
    }

    /// Renews the contenders' leases at one site, as many as writers can wait for.
    pub(crate) async fn renew_contenders(&self, site: &Client) -> Result<(), Error> {
        let renewed = renew_each(site, self.contenders_leases());
        tokio::time::timeout(MAX_RENEWAL_UNDER_FENCE, renewed).await.unwrap_or(Ok(()))
    }

    /// Renews the leases after the promotion, so that they outlive the sessions of the fenced clients.
    pub(crate) async fn outlive_sessions(&self, old: &Client, promoted: &Client) -> Result<(), Error> {
        let renew_both = async || {
            let (here, there) =
                tokio::join!(self.renew_all(promoted), renew_each(old, self.contenders_leases()));
            here.and(there)
        };
        let (renewed, ()) = tokio::join!(renew_both(), tokio::time::sleep(CLIENT_DELAY));
        renewed.and(renew_both().await)
    }
}

async fn grant_copy(follower: &Client, lease: i64, ttl: i64) -> Result<(), Error> {
    match with_deadline(follower.lease_client().grant(ttl, Some(LeaseGrantOptions::new().with_id(lease))))
        .await
    {
        // The engine was faster.
        Err(error) if classify(&error) == Some(EtcdError::LeaseExists) => Ok(()),
        granted => granted.map(drop),
    }
}

/// Renews these leases, except those that no longer exist, and those with a key that this user may not write.
async fn renew_each(site: &Client, leases: Vec<i64>) -> Result<(), Error> {
    let renewals = futures::stream::iter(leases).map(|lease| async move {
        match with_deadline(renew_lease(&mut site.lease_client(), lease)).await {
            Err(error) if classify(&error) == Some(EtcdError::PermissionDenied) => Ok(()),
            renewed => renewed.map(drop),
        }
    });
    renewals.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
}
