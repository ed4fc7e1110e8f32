//! An agent: a mirror between two sites that is configured by a file and reports its state at `/status`.
//!
//! It is separate from the engine because the file may change at any time. After a change the agent restarts the engine
//! with the new file, and the engine continues from the checkpoint in the target. An invalid file does not end the
//! agent: `/status` reports the problem, so that the file's author sees it.

pub mod duty;
pub mod engine_settings;
mod failover;
mod ignored;
pub mod next_action;
mod observer;
mod readiness;
pub mod report;
pub mod run;
pub mod sites;
mod transitions;
mod withdraw;

pub use quorate_report::mirror::{config, status};
