//! The configuration file of a mirror's agent, and its `/status`.

pub mod config;
pub mod leases;
pub mod status;

/// The largest gap of revisions that an agent closes by puts. At a few thousand puts a second, that takes minutes.
pub const LARGEST_GAP: i64 = 1_000_000;
