//! The controllers: observe → plan → apply → status, for every kind. Kinds share data only through the apiserver.

pub mod backup;
pub mod clock;
pub mod cluster;
pub mod context;
pub mod failure;
pub mod lease;
pub mod listen;
pub mod memory;
pub mod metrics;
pub mod mirror;
pub mod permit;
pub mod read;
pub mod reconcile;
pub mod refusals;
pub mod remedy;
pub mod run;
pub mod scope;
pub mod serve;
pub mod watch;
pub mod write;
