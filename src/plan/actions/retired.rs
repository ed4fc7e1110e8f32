//! What becomes of a volume that no member uses any more.

use jiff::Timestamp;

use super::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::names;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Retired<'a> {
    #[error("{name} was replaced. Its volume is kept with its data until {at}. To keep it longer, remove its annotation {}.", names::DELETE_AFTER, name = .0, at = .1)]
    KeptUntil(&'a str, Timestamp),
    #[error(
        "{0} has left the cluster. Its volume is kept with its data, and no member uses it. Delete it if you do not need the data."
    )]
    Kept(&'a str),
    #[error("{0} has left the cluster, and its volume is deleted, because spec.storage.onDelete is Delete.")]
    Deleted(&'a str),
    #[error("The volume of the former member {name} is deleted, because the time in its annotation {} has passed.", names::DELETE_AFTER, name = .0)]
    Expired(&'a str),
    /// The claim is not needed, but its volume is not known to be empty.
    #[error(
        "The PersistentVolumeClaim {0} is bound to a volume that existed before it and may hold other data. So it is kept, and no member uses it. Delete it if you do not need the data."
    )]
    MayHoldOtherData(&'a str),
}

impl From<Retired<'_>> for Finding {
    fn from(state: Retired) -> Self {
        Self::waiting(ClusterReason::VolumeRetired, state)
    }
}
