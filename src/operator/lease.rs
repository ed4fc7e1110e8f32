//! Only one replica is active: the one that holds the Lease. Its [`WritePermit`] ends before the Lease does.
//!
//! The rules are those of client-go's leaderelection. A Lease has expired if it has not changed for its duration by
//! this replica's own clock, so clocks are never compared. Every write has the resourceVersion that was read. The
//! identity is the Pod's name, so a restarted container can release its own Lease at once. It then lets the other
//! replicas go first, because it may crash again.
//!
//! A Lease does not guarantee that only one replica writes, because a paused process may resume in the middle of a
//! request. So writes that could do harm also have the UID and the resourceVersion of their object.

use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use quorate_plan::names;
use tokio::time::timeout;

use crate::permit::WritePermit;

/// Other replicas take over this long after the last renewal that they saw.
const LEASE: Duration = Duration::from_secs(15);
/// The holder stops writing this long after its last renewal, which is before another replica starts.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_secs(2);
/// A restarted replica waits this long after it has released its Lease, in which every other replica makes an attempt.
const HEAD_START: Duration = Duration::from_secs(3);
/// Deadline of one request: so short that a second attempt fits in before the permit ends.
const REQUEST_DEADLINE: Duration = Duration::from_secs(3);
/// Name of the Lease.
const NAME: &str = "quorate-operator";

/// A replica that wants to hold the Lease.
pub struct Candidate {
    leases: Api<Lease>,
    identity: String,
    authority: Arc<WritePermit>,
    /// The resourceVersion of the Lease when last read, and when this replica saw it first.
    seen: Option<(String, Instant)>,
}

#[derive(Debug, thiserror::Error)]
enum LeadError {
    #[error("the apiserver did not answer within {}s", REQUEST_DEADLINE.as_secs())]
    Deadline,
    #[error("the apiserver refused the request")]
    Refused(#[from] kube::Error),
}

impl Candidate {
    /// Creates a candidate that does not hold the Lease yet.
    pub fn new(client: Client, namespace: &str, identity: String, authority: Arc<WritePermit>) -> Self {
        Self { leases: Api::namespaced(client, namespace), identity, authority, seen: None }
    }

    /// Returns when this replica holds the Lease.
    pub async fn acquire(&mut self) {
        if self.release_if_held().await {
            tracing::info!("this replica held the lease before its restart; another one may take it first");
            tokio::time::sleep(HEAD_START).await;
        }
        loop {
            match self.attempt().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(error = %quorate_client::error::chain(&error), "cannot read or take the lease");
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Renews the Lease until it is lost. After that nothing is written.
    pub async fn hold(&mut self) {
        let mut next = tokio::time::Instant::now() + RETRY;
        loop {
            // An attempt that has taken long is followed by the next one at once.
            tokio::time::sleep_until(next).await;
            next = tokio::time::Instant::now() + RETRY;
            let held = match self.attempt().await {
                Ok(true) => true,
                // Another client has changed the Lease since it was read, perhaps only a label. The second attempt
                // shows who holds it.
                Ok(false) => matches!(self.attempt().await, Ok(true)),
                Err(error) => {
                    tracing::warn!(error = %quorate_client::error::chain(&error), "cannot renew the lease");
                    self.authority.check().is_ok()
                }
            };
            if !held {
                self.authority.revoke();
                return;
            }
        }
    }

    /// Releases the Lease, so that another replica can take over at once. Call this only after the last write.
    pub async fn release(&self) {
        self.release_if_held().await;
    }

    /// Returns whether the Lease had this replica's identity, and is free now.
    async fn release_if_held(&self) -> bool {
        self.authority.revoke();
        let release = async {
            let Some(mut lease) = self.leases.get_opt(NAME).await? else { return Ok(false) };
            let spec = lease.spec.get_or_insert_default();
            if spec.holder_identity.as_ref() != Some(&self.identity) {
                return Ok(false);
            }
            spec.holder_identity = None;
            spec.lease_duration_seconds = Some(1);
            self.leases.replace(NAME, &parameters(), &lease).await?;
            Ok(true)
        };
        in_time(Box::pin(release)).await.unwrap_or_else(|error| {
            tracing::warn!(error = %quorate_client::error::chain(&error), "cannot read or release the lease");
            false
        })
    }

    /// Takes or renews the Lease if it is free or held by this replica. The right to write counts from before the
    /// request.
    async fn attempt(&mut self) -> Result<bool, LeadError> {
        let begun = Instant::now();
        let held = Box::pin(self.take()).await?;
        if held {
            self.authority.extend(begun + RENEW_DEADLINE);
        }
        Ok(held)
    }

    async fn take(&mut self) -> Result<bool, LeadError> {
        let Some(lease) = in_time(self.leases.get_opt(NAME)).await? else {
            return written(in_time(self.leases.create(&parameters(), &self.renewed(None))).await);
        };
        if !self.is_free(&lease) {
            return Ok(false);
        }
        written(in_time(self.leases.replace(NAME, &parameters(), &self.renewed(Some(lease)))).await)
    }

    fn is_free(&mut self, lease: &Lease) -> bool {
        let spec = lease.spec.clone().unwrap_or_default();
        let holder = spec.holder_identity.unwrap_or_default();
        if holder.is_empty() || holder == self.identity {
            return true;
        }
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        let life = spec
            .lease_duration_seconds
            .and_then(|seconds| u64::try_from(seconds).ok())
            .map_or(LEASE, Duration::from_secs);
        match &self.seen {
            Some((seen, since)) if *seen == version => since.elapsed() > life,
            Some(_) | None => {
                self.seen = Some((version, Instant::now()));
                false
            }
        }
    }

    fn renewed(&self, lease: Option<Lease>) -> Lease {
        let metadata = ObjectMeta { name: Some(NAME.to_owned()), ..ObjectMeta::default() };
        let mut lease = lease.unwrap_or(Lease { metadata, spec: None });
        let before = lease.spec.take().unwrap_or_default();
        let now = MicroTime(jiff::Timestamp::now());
        let ours = before.holder_identity.as_deref() == Some(&self.identity);
        let acquired = before.acquire_time.filter(|_| ours).unwrap_or_else(|| now.clone());
        let transitions = before.lease_transitions.unwrap_or_default() + i32::from(!ours);
        lease.spec = Some(LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(LEASE.as_secs()).ok(),
            acquire_time: Some(acquired),
            renew_time: Some(now),
            lease_transitions: Some(transitions),
            ..LeaseSpec::default()
        });
        lease
    }
}

async fn in_time<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, LeadError> {
    Ok(timeout(REQUEST_DEADLINE, request).await.map_err(|_| LeadError::Deadline)??)
}

fn parameters() -> PostParams {
    PostParams { field_manager: Some(names::MANAGER.to_owned()), ..PostParams::default() }
}

/// Turns a conflict into `false`, because it only means that another client was faster.
fn written(result: Result<Lease, LeadError>) -> Result<bool, LeadError> {
    match result {
        Ok(_) => Ok(true),
        Err(LeadError::Refused(kube::Error::Api(status))) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}
