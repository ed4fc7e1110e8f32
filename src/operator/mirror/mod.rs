//! Reads and writes for an EtcdMirror. `quorate_plan::mirror` decides.
//!
//! `observe` reads Kubernetes and asks the agent for its status by HTTP, and `apply` writes the objects with the agent's
//! configuration file.

pub mod apply;
mod certificates;
pub mod metrics;
pub mod observe;
mod others;
pub mod probe;
pub mod reconcile;
#[cfg(test)]
mod tests;
pub(crate) mod watch;
