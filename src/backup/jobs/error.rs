//! Why a job has failed.

use std::error::Error;

use quorate_client::connect::ConnectError;
use quorate_client::reached::NoQuorum;

use crate::encryption::OpenError;
use crate::follow::FollowError;
use crate::inspect::InvalidSnapshot;
use crate::rebuild::RebuildError;
use crate::store::StoreError;
use quorate_etcd::bolt::Damage;

#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// The data are not what they must be.
    #[error("{0}")]
    Refused(String),
    /// A member has not answered in time.
    #[error("{0}")]
    Late(String),
    /// What was tried, and the cause.
    #[error("{0}")]
    Failed(String, #[source] Box<dyn Error + Send + Sync>),
    /// With data of this size, the restored member would refuse writes.
    #[error("its data exceed the quota")]
    OverQuota { bytes: u64, quota: u64 },
    #[error("it does not fit the volume")]
    OverVolume { needed: u64, volume: u64 },
    #[error(transparent)]
    NoQuorum(#[from] NoQuorum),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Etcd(#[from] etcd_client::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Damage(#[from] Damage),
    #[error(transparent)]
    Invalid(#[from] InvalidSnapshot),
    #[error(transparent)]
    Rebuild(#[from] RebuildError),
    #[error(transparent)]
    Follow(#[from] FollowError),
}

impl JobError {
    /// Whether a file could not be checked, because the store does not return it or the key is missing. It may still be whole.
    pub fn is_unread(&self) -> bool {
        let (Self::Store(error) | Self::Rebuild(RebuildError::Store(error))) = self else { return false };
        !matches!(error, StoreError::Sealed { source: OpenError::Damaged, .. })
    }
}

/// Adds to an error what was tried.
pub(super) fn failure_of<E: Error + Send + Sync + 'static>(
    what: impl Into<String>,
) -> impl FnOnce(E) -> JobError {
    |cause| JobError::Failed(what.into(), Box::new(cause))
}
