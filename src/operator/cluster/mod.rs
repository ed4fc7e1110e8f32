//! EtcdCluster: the operator is the only writer of its members.
//!
//! [`mod@reconcile`] has the main path: [`observe`] reads Kubernetes and etcd, `quorate-plan` decides and makes the status,
//! and [`apply`] writes.

pub mod apply;
pub(crate) mod defragmentation;
mod events;
pub(crate) mod examiner;
mod finalizer;
pub mod metrics;
pub(crate) mod monitor;
mod next_pod;
pub mod observe;
mod planning;
pub mod reconcile;
mod report;
pub(crate) mod restore_order;
mod slots;
mod timeouts;
pub(crate) mod watch;
