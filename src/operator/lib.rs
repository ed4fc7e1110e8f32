//! The controllers: observe → plan → apply → status, for every kind. Kinds share data only through the apiserver.

pub mod backup;
pub mod cache;
pub mod clock;
pub mod cluster;
pub mod context;
mod control;
pub mod failure;
pub mod lease;
pub mod listen;
pub mod memory;
pub mod metrics;
pub mod mirror;
pub mod pace;
pub mod permit;
mod queue;
pub mod read;
pub mod reconcile;
pub mod refusals;
pub mod remedy;
pub mod requests;
pub mod run;
pub mod scope;
pub mod serve;
pub mod tracked;
pub mod users;
pub mod watch;
pub mod write;
