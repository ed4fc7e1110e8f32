//! Tells two etcds with the same cluster ID apart. etcd derives the ID from its flags, so all with default flags have the same.

use etcd_client::{Error, LeaseGrantOptions};

use super::connect::{Access, reach};
use super::target::with_deadline;

/// TTL of the lease, in case it cannot be revoked.
const LEASE_SECONDS: i64 = 120;

/// Grants a lease at the target, and returns whether the source certainly lacks it. A lease needs no permission, and makes no
/// revision. A full target grants none.
pub(crate) async fn prove_distinct(source: &Access, target: &Access) -> bool {
    let Ok((source, target)) = tokio::try_join!(reach(source), reach(target)) else { return false };
    let id = rand::random_range(1..i64::MAX);
    let asked = async {
        let options = LeaseGrantOptions::new().with_id(id);
        with_deadline(target.lease_client().grant(LEASE_SECONDS, Some(options))).await?;
        // The leader answers both requests. The first shows that it has applied the grant.
        let at_target = with_deadline(target.lease_client().time_to_live(id, None)).await?;
        let at_source = with_deadline(source.lease_client().time_to_live(id, None)).await;
        with_deadline(target.lease_client().revoke(id)).await?;
        Ok::<_, Error>(at_target.ttl() > 0 && at_source?.ttl() < 0)
    };
    asked
        .await
        .inspect_err(|error| tracing::warn!("cannot tell source and target apart: {error}"))
        .unwrap_or(false)
}
