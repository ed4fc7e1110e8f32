//! The operator: observe → plan → apply → status, for every kind.
//!
//! **Invariant:** the code of one kind does not use another kind's folder. Kinds share data only through the apiserver.

pub mod backup;
pub mod clock;
pub mod cluster;
pub mod context;
pub mod cure;
pub mod failure;
pub mod installation;
pub mod lead;
pub mod listen;
pub mod manifest;
pub mod metrics;
pub mod mirror;
pub mod names;
pub mod ownership;
pub mod read;
pub mod reconcile;
pub mod refusals;
pub mod run;
pub mod scope;
pub mod serve;
pub mod snapshots;
pub mod watch;
pub mod write;
