//! The configuration file of a mirror's agent, and its `/status`.

pub mod config;
pub mod leases;
pub mod status;
