//! Reads the leases of a site with their keys, at the cost of one request for each lease, whatever the number of keys.

use etcd_client::{Client, Error, LeaseStatus, LeaseTimeToLiveOptions};
use futures::{StreamExt, TryStreamExt};
use quorate_client::error::{EtcdError, classify};

use crate::client::target::with_deadline;
use crate::config::MirrorId;
use crate::engine::transaction::TtlClass;
use crate::keyspace::{Fate, Keyspace, Side};

/// Limit of the requests that run at the same time: 10,000 take about a second at a distance of 30 ms.
pub(super) const MAX_CONCURRENT_REQUESTS: usize = 256;

/// A lease that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    pub id: i64,
    /// The TTL in seconds that the lease gets with each renewal.
    pub granted_ttl: i64,
    /// Seconds until the lease expires, unless it is renewed.
    pub remaining_ttl: i64,
    pub keys: AttachedKeys,
}

/// The keys of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttachedKeys {
    Listed(Vec<Vec<u8>>),
    /// The keys do not fit into an answer.
    TooMany,
    /// The user may not read one of the keys, which is therefore not mirrored.
    Denied,
}

impl LeaseInfo {
    /// The lease's keys, as far as they are known.
    pub(crate) fn listed_keys(&self) -> &[Vec<u8>] {
        match &self.keys {
            AttachedKeys::Listed(keys) => keys,
            AttachedKeys::TooMany | AttachedKeys::Denied => &[],
        }
    }

    /// The lease's keys that the mirror copies. `side` says whether the lease is in the source or the target.
    pub(crate) fn mirrored_keys<'a>(
        &'a self,
        keyspace: &'a Keyspace,
        side: Side,
    ) -> impl Iterator<Item = &'a [u8]> {
        self.listed_keys().iter().map(Vec::as_slice).filter(move |key| {
            let fate = if side == Side::Source { keyspace.of_source(key) } else { keyspace.of_target(key) };
            matches!(fate, Fate::Mirrored(_))
        })
    }
}

/// The IDs of all leases except the mirror's holding leases. With auth, the user must be allowed to read all leased keys.
pub(crate) async fn list_ids(client: &Client, id: &MirrorId) -> Result<Vec<i64>, Error> {
    let holding = id.holding_leases();
    let listed = with_deadline(client.lease_client().leases()).await?;
    Ok(listed.leases().iter().map(LeaseStatus::id).filter(|lease| !holding.has(*lease)).collect())
}

/// Whether a retry cannot list the leases: the user may not, or there are more than about 350,000.
pub(crate) fn is_unlistable(error: &Error) -> bool {
    matches!(classify(error), Some(EtcdError::PermissionDenied | EtcdError::ResponseTooLarge))
}

/// Reads the leases with these IDs that still exist, in any order.
pub(crate) async fn read_lease_details(client: &Client, ids: Vec<i64>) -> Result<Vec<LeaseInfo>, Error> {
    let described = futures::stream::iter(ids).map(|id| describe_one(client, id));
    let described: Vec<_> = described.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
    Ok(described.into_iter().flatten().collect())
}

/// All leases except the mirror's holding leases.
pub(crate) async fn describe_all(client: &Client, id: &MirrorId) -> Result<Vec<LeaseInfo>, Error> {
    read_lease_details(client, list_ids(client, id).await?).await
}

/// The IDs of the mirror's holding leases that may have keys. The leases of a class are granted together, so the first one shows
/// whether the class is in use.
pub(crate) async fn list_holding_ids(client: &Client, id: &MirrorId) -> Result<Vec<i64>, Error> {
    let holding = id.holding_leases();
    let probes = TtlClass::all().map(async |class| {
        let first = with_deadline(client.lease_client().time_to_live(holding.ids(class).start, None)).await?;
        Ok::<_, Error>((first.granted_ttl() > 0).then_some(class))
    });
    Ok(holding.of_classes(futures::future::try_join_all(probes).await?.into_iter().flatten()))
}

async fn describe_one(client: &Client, id: i64) -> Result<Option<LeaseInfo>, Error> {
    let mut leases = client.lease_client();
    let (answer, keys) =
        match with_deadline(leases.time_to_live(id, Some(LeaseTimeToLiveOptions::new().with_keys()))).await {
            Ok(answer) => {
                let keys = AttachedKeys::Listed(answer.keys().to_vec());
                (answer, keys)
            }
            Err(error) if classify(&error) == Some(EtcdError::ResponseTooLarge) => {
                (with_deadline(leases.time_to_live(id, None)).await?, AttachedKeys::TooMany)
            }
            Err(error) if classify(&error) == Some(EtcdError::PermissionDenied) => {
                (with_deadline(leases.time_to_live(id, None)).await?, AttachedKeys::Denied)
            }
            Err(error) => return Err(error),
        };
    let exists = answer.granted_ttl() > 0;
    Ok(exists.then(|| LeaseInfo { id, granted_ttl: answer.granted_ttl(), remaining_ttl: answer.ttl(), keys }))
}
