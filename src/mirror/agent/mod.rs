//! An agent: a mirror between two sites that is configured by a file and reports its state at `/status`.
//!
//! The agent is separate from the engine because the file may change at any time. After a change the agent restarts the engine
//! with the new file, and the engine continues from the checkpoint in the target. An invalid file does not end the
//! agent: `/status` reports the problem, so that the file's author sees it.

mod abort;
mod acting;
mod comparison;
mod confirmations;
mod copying;
pub mod duty;
pub mod engine_settings;
pub mod environment;
mod expiry;
mod failover;
pub mod file;
pub(crate) mod follower_fence;
mod handover;
pub mod ignored;
mod logins;
pub mod next_action;
mod observer;
mod opening;
mod problems;
mod progress;
mod readiness;
mod readings;
mod realignment;
pub mod report;
mod reversal;
pub mod run;
pub(crate) mod sites;
mod switchover;
mod withdraw;

pub use quorate_report::mirror::{config, status};
