//! Makes the target the active site: the fence, the promotion, and the writes that a lost site did not hand over.

pub mod etcd_site;
pub mod fence;
mod fence_records;
pub mod fenced_keys;
pub mod leases;
pub mod loss;
pub mod lost_writes;
pub mod permissions;
pub mod promote;
pub(crate) mod returned_site;
pub mod revisions;
pub mod site;
pub mod steps;
